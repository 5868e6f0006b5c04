import type { Clock, Crc32c } from '@relevo/base/ports';
import type { CoordinatorRecord } from '@relevo/coordination/shard';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { BATCH_OVERHEAD } from '@relevo/record/batch-header';

/** The most that a record needs besides its key and value, without headers. */
const HEADERLESS_OVERHEAD_MAX = 32;

export interface BuiltBatch {
  readonly bytes: Uint8Array;
  /** The number of records. */
  readonly count: number;
}

/**
 * Collects the records of decisions into record batches. A decision is never split, so that a crash
 * keeps all of it or nothing.
 */
export class DecisionBatches {
  readonly #clock: Clock;
  readonly #crc32c: Crc32c;
  /** Oldest first. */
  readonly #full: BuiltBatch[] = [];
  readonly #builder = new BatchBuilder(1024);

  constructor(deps: { readonly clock: Clock; readonly crc32c: Crc32c }) {
    this.#clock = deps.clock;
    this.#crc32c = deps.crc32c;
  }

  get isEmpty(): boolean {
    return this.#full.length === 0 && this.#builder.count === 0;
  }

  /** False: the records do not fit into one batch, and nothing was added. */
  add(records: readonly CoordinatorRecord[], bytesMax: number): boolean {
    const builder = this.#builder;
    let most = 0;
    for (const { key, value } of records) {
      most += HEADERLESS_OVERHEAD_MAX + key.length + (value?.length ?? 0);
    }
    if (builder.count > 0 && builder.sizeInBytes + most > bytesMax) this.#full.push(this.#build());
    const wallMs = this.#clock.wallMs();
    for (const { key, value } of records) builder.append(key, value, NO_HEADERS, wallMs);
    if (BATCH_OVERHEAD + most <= bytesMax || builder.sizeInBytes <= bytesMax) return true;
    builder.reset();
    return false;
  }

  /** Removes and returns the oldest batch. */
  take(): BuiltBatch | undefined {
    return this.#full.shift() ?? (this.#builder.count > 0 ? this.#build() : undefined);
  }

  #build(): BuiltBatch {
    const { count } = this.#builder;
    return { bytes: this.#builder.build({}, this.#crc32c), count };
  }
}
