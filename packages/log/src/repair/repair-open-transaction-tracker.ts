/**
 * A repair rebuilds a damaged segment, with batches from other replicas in place of the damaged
 * ones. This file tracks which transactions are open in the part rebuilt so far, so that the repair
 * leaves no transaction without its commit or abort marker. See `peer-range.ts`.
 */
import type { Offset } from '@relevo/base/ids';
import { readBatchHeader } from '@relevo/record/batch-header';
import { IntactBatchScanner } from './intact-batch-scanner.ts';
import type { Segment } from '../segment/segment.ts';
import type { StoredBatchValidationContext } from '../segment/stored-batch.ts';

/**
 * By producer id, the base offset of the producer's latest transactional batch. The value is
 * undefined if that batch was a marker, so that no transaction is open.
 */
type Latest = Map<number, Offset | undefined>;

export class RepairOpenTransactionTracker {
  readonly #check: StoredBatchValidationContext;
  readonly #ofPeers = new Set<number>();
  #latest: Latest = new Map();
  #unread: readonly Segment[];

  /** `earlier`: the segments before the damaged one. */
  constructor(earlier: readonly Segment[], check: StoredBatchValidationContext) {
    this.#unread = earlier;
    this.#check = check;
  }

  /** Whether the repaired segment so far has an open transaction whose latest batch came from another replica. */
  get hasOneOfPeers(): boolean {
    return this.#ofPeers.size > 0;
  }

  /**
   * Call it for each batch that is written to the repaired segment. `isOwn` is true if the damaged
   * local segment had the batch, and false if only another replica had it.
   */
  note(batch: Uint8Array, isOwn: boolean): void {
    const producerId = noteIn(this.#latest, batch);
    if (producerId === undefined) return;
    if (isOwn || this.#latest.get(producerId) === undefined) this.#ofPeers.delete(producerId);
    else this.#ofPeers.add(producerId);
  }

  /**
   * Returns the base offset of the latest batch of each open transaction. The first call reads all
   * segments before the one under repair. Returns undefined if any of those is damaged too.
   */
  async latestBatches(): Promise<Offset[] | undefined> {
    const earlier: Latest = new Map();
    for (const segment of this.#unread) {
      const start = { position: 0, offset: segment.baseOffset };
      let bytes = 0;
      for await (const { batch } of new IntactBatchScanner(segment, this.#check).from(start)) {
        noteIn(earlier, batch);
        bytes += batch.length;
      }
      if (bytes < segment.sizeBytes && !segment.isRemoved) return undefined;
    }
    this.#unread = [];
    const all = [...new Map([...earlier, ...this.#latest])];
    this.#latest = new Map(all.filter(([, offset]) => offset !== undefined));
    return [...this.#latest.values()].filter((offset) => offset !== undefined);
  }
}

/** If the batch is transactional, records it as its producer's latest batch and returns the producer id. */
function noteIn(latest: Latest, batch: Uint8Array): number | undefined {
  const { isTransactional, isControl, producerId, baseOffset } = readBatchHeader(batch);
  if (!isTransactional) return undefined;
  latest.set(producerId, isControl ? undefined : baseOffset);
  return producerId;
}
