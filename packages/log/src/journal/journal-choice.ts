/**
 * Decides how a log's appends are made durable: by syncing the log's own segment, or by copying
 * them to the broker's journal. One sync of the journal serves all logs, but each byte is written
 * twice. So the journal is chosen if the log appended little between its last two syncs.
 */
import type { WrittenBytesCounter } from '../files/page-cache-residency-tracker.ts';

/**
 * A log uses the shared journal only if its batches are at most this large on average. For larger
 * batches, writing them twice (journal and segment) costs more than syncing the segment. If no
 * other log is active, the limit applies to the total that the log appends between two syncs.
 */
const SMALL_BYTES = 48 * 2 ** 10;
/**
 * If a log appends more than this between two syncs, it syncs its own segment instead of using the
 * shared journal. This limit applies while other logs are being written to as well.
 */
const SHARED_BYTES_MAX = 256 * 2 ** 10;

export class JournalUsePolicy {
  readonly #allLogs: WrittenBytesCounter;
  #allBytesBefore: number;
  #bytes = 0;
  #batches = 0;
  #wasShared = false;
  #wasCheaper = true;

  constructor(allLogs: WrittenBytesCounter) {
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
