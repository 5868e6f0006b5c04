/**
 * Decides whether a log's appends are made durable through the broker's journal or by syncing the
 * log's own segment. The journal shares one sync among all logs, but each byte is written twice. A
 * *round* is what the log appends between two syncs. The choice assumes that the next round
 * resembles the previous round.
 */
import type { WriteCount } from '../files/recent-writes.ts';

/**
 * Appends go through the journal only if their average batch is at most this large. If no other log
 * is being written to, this also limits their total size between two syncs. Writing this much twice
 * (journal and segment) costs about as much as a separate write or sync of the segment.
 */
const SMALL_BYTES = 48 * 2 ** 10;
/**
 * The most bytes of small batches that a log sends through the journal between two syncs, while
 * other logs share the journal's sync.
 */
const SHARED_BYTES_MAX = 256 * 2 ** 10;

export class JournalChoice {
  readonly #allLogs: WriteCount;
  #allBytesBefore: number;
  #bytes = 0;
  #batches = 0;
  #wasShared = false;
  #wasCheaper = true;

  constructor(allLogs: WriteCount) {
    this.#allLogs = allLogs;
    this.#allBytesBefore = allLogs.bytes;
  }

  /** Counts an append, and returns whether it should go through the journal. */
  add(bytes: number, batches: number): boolean {
    this.#bytes += bytes;
    this.#batches += batches;
    return this.#wasCheaper && this.#isCheaper();
  }

  roundEnds(): void {
    this.#wasShared = this.#allLogs.bytes - this.#allBytesBefore > this.#bytes;
    this.#wasCheaper = this.#isCheaper();
    this.#allBytesBefore = this.#allLogs.bytes;
    this.#bytes = this.#batches = 0;
  }

  #isCheaper(): boolean {
    const bytesMax = this.#wasShared ? SHARED_BYTES_MAX : SMALL_BYTES;
    return this.#bytes <= Math.min(bytesMax, this.#batches * SMALL_BYTES);
  }
}
