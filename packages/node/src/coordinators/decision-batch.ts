import type { ProducerEpoch, ProducerId } from '@relevo/base/ids';
import type { Clock, Crc32c } from '@relevo/base/ports';
import type {
  CoordinatorRecord,
  ShardTransactionMarker,
  ProducerIdAndEpochOfShardWrite,
} from '@relevo/coordination/shard';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import type { BatchBuilderOptions } from '@relevo/record/batch-builder';
import { BATCH_OVERHEAD } from '@relevo/record/batch-header';
import { encodeControlBatch } from '@relevo/record/control-batch';

/** The most bytes that a record without headers needs besides its key and value. */
const HEADERLESS_OVERHEAD_MAX = 32;

export interface BuiltCoordinatorBatch {
  readonly bytes: Uint8Array;
  readonly count: number;
}

/**
 * Collects the records of a coordinator's decisions into record batches. A decision (the result of
 * one call or timeout) is never split, so that a crash keeps all of it or nothing.
 */
export class CoordinatorBatchBuilder {
  readonly #clock: Clock;
  readonly #crc32c: Crc32c;
  /** The finished batches that have not been taken yet, oldest first. */
  readonly #full: BuiltCoordinatorBatch[] = [];
  readonly #builder = new BatchBuilder(1024);

  constructor(deps: { readonly clock: Clock; readonly crc32c: Crc32c }) {
    this.#clock = deps.clock;
    this.#crc32c = deps.crc32c;
  }

  get isEmpty(): boolean {
    return this.#full.length === 0 && this.#builder.count === 0;
  }

  /**
   * Adds the records of one coordinator decision (the result of a call or timeout), all to the same
   * batch. Returns false, and adds nothing, if they do not fit into a batch of `bytesMax`.
   */
  add(
    records: readonly CoordinatorRecord[],
    bytesMax: number,
    producer?: ProducerIdAndEpochOfShardWrite,
  ): boolean {
    const builder = this.#builder;
    let most = 0;
    for (const { key, value } of records) {
      most += HEADERLESS_OVERHEAD_MAX + key.length + (value?.length ?? 0);
    }
    if (producer !== undefined || builder.sizeInBytes + most > bytesMax) this.#close();
    const wallMs = this.#clock.wallMs();
    for (const { key, value } of records) builder.append(key, value, NO_HEADERS, wallMs);
    const fits = BATCH_OVERHEAD + most <= bytesMax || builder.sizeInBytes <= bytesMax;
    if (!fits) builder.reset();
    else if (producer !== undefined)
      this.#close({ ...identityOf(producer), isTransactional: true });
    return fits;
  }

  addMarker(marker: ShardTransactionMarker): void {
    this.#close();
    const record = { type: marker.result, coordinatorEpoch: marker.coordinatorEpoch };
    const options = { ...identityOf(marker), timestampMs: this.#clock.wallMs() };
    this.#full.push({ bytes: encodeControlBatch(record, options, this.#crc32c), count: 1 });
  }

  /** Removes and returns all batches, oldest first. */
  take(): readonly BuiltCoordinatorBatch[] {
    this.#close();
    return this.#full.splice(0);
  }

  #close(options: BatchBuilderOptions = {}): void {
    const { count } = this.#builder;
    if (count > 0) this.#full.push({ bytes: this.#builder.build(options, this.#crc32c), count });
  }
}

const identityOf = (
  producer: ProducerIdAndEpochOfShardWrite,
): Pick<BatchBuilderOptions, 'producerId' | 'producerEpoch'> => ({
  producerId: producer.producerId as ProducerId,
  producerEpoch: producer.producerEpoch as ProducerEpoch,
});
