/**
 * One partition of a consumer: the next offset to fetch, the fetched records, and the read position.
 *
 *   fetched chunks (whole batches) -> one decompressed batch -> its records one by one
 *
 * Markers, batches of aborted transactions and copies for other readers are skipped, and the position moves past them.
 *
 * `generation` increases when in-flight requests become irrelevant (a seek, a new leader). Answers to
 * requests of an older generation are dropped.
 */
import { Buffer } from 'node:buffer';
import { Fifo } from '@relevo/base/fifo';
import { partitionName } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { Crc32c, TimerHandle } from '@relevo/base/ports';
import { COPY_FOR_HEADER } from '@relevo/domain/queue-headers';
import { readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { BatchError } from '@relevo/record/batch-error';
import { ReadBatchFilter } from '@relevo/record/batch-filter';
import type { AbortedTransaction } from '@relevo/record/batch-filter';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { COPY_FOR_HEADER_NAME_BYTES, isCopyForOthers } from '@relevo/record/job-copies';
import { RecordCursor, recordsSection } from '@relevo/record/records';
import type { RecordView } from '@relevo/record/records';
import { batchesOf, verifyCrc } from '@relevo/record/validate';
import type { BatchByteRange } from '@relevo/record/validate';
import { RelevoError } from '@relevo/client-connection/errors';
import type { StartPosition } from './consumer-options.ts';

/** How many times a corrupt batch is fetched again before the consumer fails. */
const REFETCHES_MAX = 5;

/** The maximum length of the leader epoch history that a reader keeps to detect log truncation. */
const EPOCHS_MAX = 64;

export interface ConsumerPartitionReaderDeps {
  readonly crc32c: Crc32c;
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
  readonly checkCrc: boolean;
  readonly group: string;
  readonly includeCopies: boolean;
}

interface EpochStart {
  readonly epoch: number;
  readonly offset: number;
}

interface Chunk {
  readonly bytes: Buffer;
  readonly filter: ReadBatchFilter;
  readonly slices: Iterator<BatchByteRange, void, undefined>;
}

/** A batch whose records are being read. */
interface OpenBatch {
  readonly header: BatchHeader;
  readonly cursor: RecordCursor;
  /** Whether the cursor is on a record that has not been returned. */
  isOnRecord: boolean;
}

/** The result of `load`. A promise means that a batch is being decompressed: call `load` again after it. */
export type FetchedBatchLoadResult = 'loaded' | 'empty' | Promise<void>;

export class PartitionReader {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly name: string;
  /** Where to start reading, such as `earliest`. It is cleared once that has been resolved to an offset. */
  start: StartPosition | undefined;
  /** The next offset to fetch; undefined until the start offset is known. */
  fetchOffset: number | undefined;
  /** The next offset to return; undefined until the start offset is known. */
  position: number | undefined;
  generation = 0;
  isPaused = false;
  /** While true, no records are returned to the consumer. Unlike with `isPaused`, fetching continues. */
  isHeld = false;
  /** Set while the current record is being handled as invalid, or waits for its schema; nothing after it is read. */
  pendingInvalidRecord: Promise<void> | undefined;
  /** Set if the records after the fetched ones were deleted. Reading fails with it when it gets there. */
  gapError: RelevoError | undefined;
  /** Whether a fetch request for this partition is in flight. */
  isFetching = false;
  /** Whether this partition is in the consumer's queue of partitions that have fetched records to return. */
  isQueued = false;
  retryTimer: TimerHandle | undefined;
  failedInARow = 0;
  /** The leader has named this follower to read from (KIP-392). */
  follower: BrokerId | undefined;
  followerFailuresInARow = 0;
  /** Until this time (monotonic ms), fetch only from the leader, and not from a follower (KIP-392). */
  leaderOnlyUntilMs: number = -Infinity;
  /** Set while fetches of this partition keep failing. `tellMs` is when to report that next, in monotonic ms. */
  stall: { readonly sinceMs: number; why: string; tellMs: number; isTold: boolean } | undefined;
  /** From the leader's last answer: the last stable offset, or the high watermark with read_uncommitted. */
  endOffset = -1;
  highWatermark = -1;
  /** Set while an open transaction blocks reading. `sinceMs` is monotonic; `isTold` means a warning was logged. */
  block: { readonly sinceMs: number; isTold: boolean } | undefined;
  /** Records from this offset on are not returned. */
  until: number = Infinity;
  /** After a log truncation, the offset from which the leader's log is known to differ from the records we read. */
  divergence: number | undefined;
  bufferedBytes = 0;
  readonly #deps: ConsumerPartitionReaderDeps;
  readonly #chunks = new Fifo<Chunk>();
  #chunk: Chunk | undefined;
  #batch: OpenBatch | undefined;
  #decompressing = false;
  #seeks = 0;
  /** The offset after the last fetched batch, including transaction markers and aborted batches. */
  #fetchedEnd = 0;
  #visibleEnd = 0;
  /** The offset after the last record that was read, or where reading began. No record lies between it and `position`. */
  #recordsEnd = 0;
  /** The leader epochs seen in fetched batches, each with its first offset. They are used to detect log truncation. */
  #epochs: EpochStart[] = [];
  /** The fetch offset that was out of range. */
  #outOfRangeOffset: number | undefined;
  /** Whether the last out-of-range fetch offset was below the log start offset, rather than beyond the log end. */
  #wasDeleted = false;
  /** The offset at which the last corrupt batch was found, and how many times that batch was fetched again. */
  #corruptBatch: { readonly position: number; readonly times: number } | undefined;
  #mustReportCorruption = false;
  #isClosed = false;
  /** Whether the current record has the header that says whom a copy is for. */
  #isOnCopy = false;

  constructor(
    topic: string,
    topicId: string,
    partition: number,
    deps: ConsumerPartitionReaderDeps,
  ) {
    this.topic = topic;
    this.topicId = topicId;
    this.partition = partition;
    this.name = partitionName(topic, partition);
    this.#deps = deps;
  }

  /** Whether the consumer may take records. */
  get isOpen(): boolean {
    return (
      !this.isPaused && !this.isHeld && !this.#isClosed && this.pendingInvalidRecord === undefined
    );
  }

  /** The number of unread offsets that an open transaction holds back. */
  get blocked(): number {
    return Math.max(0, this.highWatermark - Math.max(this.endOffset, this.position ?? 0));
  }

  get whyBlocked(): string {
    return `${this.blocked} records wait behind an open transaction that begins at offset ${this.endOffset}; "relevo transaction producers ${this.topic}" names its producer`;
  }

  get isDecompressing(): boolean {
    return this.#decompressing;
  }

  get hasData(): boolean {
    return this.bufferedBytes > 0 && !this.#decompressing;
  }

  /** The leader epoch of the last fetched record; undefined: none. */
  get lastEpoch(): number | undefined {
    return this.#epochs.at(-1)?.epoch;
  }

  /** The leader epoch of the last returned record; undefined: none. */
  get positionEpoch(): number | undefined {
    return this.epochBefore(this.position ?? 0);
  }

  /** Returns the position if it lies beyond `offset`, with only markers and other skipped records in between. */
  pastSkipped(offset: number): number {
    const { position = offset, divergence } = this;
    return offset < this.#recordsEnd || divergence !== undefined
      ? offset
      : Math.max(offset, position);
  }

  /** Returns the leader epoch at `offset - 1`, or undefined if it is unknown. */
  epochBefore(offset: number): number | undefined {
    // Use a plain loop: this runs for every record, and `findLast` would allocate a closure.
    for (let at = this.#epochs.length - 1; at >= 0; at--) {
      const start = this.#epochs[at];
      if (start !== undefined && start.offset < offset) return start.epoch;
    }
    return undefined;
  }

  /**
   * Returns the offset at which the fetched records diverge from the leader's log. `leader` is the
   * diverging epoch from the fetch response, with that epoch's end offset in the leader's log.
   */
  divergenceOffset(leader: { readonly epoch: number; readonly endOffset: number }): number {
    const at = this.#epochs.findLastIndex(({ epoch }) => epoch <= leader.epoch);
    const ownEnd = this.#epochs[at + 1]?.offset ?? this.fetchOffset ?? 0;
    const isShared = at < 0 || this.#epochs[at]?.epoch === leader.epoch;
    return isShared ? Math.min(leader.endOffset, ownEnd) : ownEnd;
  }

  /** Rewinds to fetch a corrupt batch again. Returns the number of earlier retries, or undefined at the limit. */
  refetch(): number | undefined {
    const { position = 0 } = this;
    const attempt = this.#corruptBatch?.position === position ? this.#corruptBatch.times : 0;
    if (attempt >= REFETCHES_MAX) {
      this.#corruptBatch = undefined;
      return undefined;
    }
    this.#corruptBatch = { position, times: attempt + 1 };
    this.rewind();
    this.#mustReportCorruption = true;
    return attempt;
  }

  /** Whether the next fetch must report a corrupt batch to the leader. It is reported once. */
  takeCorruptionReport(): boolean {
    const must = this.#mustReportCorruption;
    this.#mustReportCorruption = false;
    return must;
  }

  /** Drops the prefetched records and fetches them again. */
  rewind(): void {
    const { position, positionEpoch } = this;
    if (position !== undefined) this.moveTo(position, positionEpoch);
  }

  /**
   * Seeks to `offset` and drops the fetched records. `lastEpoch` is the leader epoch of the record
   * before `offset`. The next fetch sends it, so that the leader can detect a truncated log.
   */
  moveTo(offset: number, lastEpoch?: number): void {
    this.abandonFetch();
    if (offset === this.divergence) lastEpoch ??= this.epochBefore(offset);
    if (offset !== this.position) {
      this.divergence = undefined;
      this.#recordsEnd = offset;
    }
    const known = this.#epochs.filter((start) => start.offset < offset);
    // Keep the leader epoch history below the new offset only if it ends with `lastEpoch`.
    if (lastEpoch === undefined || lastEpoch < 0) this.#epochs = [];
    else if (known.at(-1)?.epoch === lastEpoch) this.#epochs = known;
    else this.#epochs = [{ epoch: lastEpoch, offset: offset - 1 }];
    this.#seeks++;
    this.#outOfRangeOffset = undefined;
    this.gapError = undefined;
    this.pendingInvalidRecord = undefined;
    this.start = undefined;
    this.fetchOffset = offset;
    this.position = offset;
    this.#fetchedEnd = offset;
    this.#visibleEnd = offset;
    this.#chunks.clear();
    this.#chunk = undefined;
    this.#batch = undefined;
    this.#decompressing = false;
    this.bufferedBytes = 0;
  }

  /** Drops the fetched records and the read position. Nothing is fetched until a new start offset is set. */
  reset(): void {
    this.moveTo(0);
    this.position = undefined;
    this.fetchOffset = undefined;
  }

  /** Drops the fetched records, and reads nothing more. The position stays. */
  close(): void {
    this.rewind();
    this.abandonFetch();
    this.#isClosed = true;
    this.start = undefined;
    this.fetchOffset = undefined;
  }

  /**
   * The fetch offset is not in the log. Records fetched before it can still be read. Fetching stops until
   * `resumeFetch` or `moveTo`.
   */
  loseFetchOffset(logStartOffset: number): void {
    this.abandonFetch();
    this.#outOfRangeOffset = this.fetchOffset;
    this.#wasDeleted = (this.fetchOffset ?? Infinity) < logStartOffset;
    this.fetchOffset = undefined;
  }

  /** Continues fetching at `offset`. Returns the gap, if records are skipped. */
  resumeFetch(offset: number): { readonly from: number; readonly to: number } | undefined {
    const from = this.#outOfRangeOffset;
    this.#outOfRangeOffset = undefined;
    // A fetch said that offset `from` was deleted, but the offset lookup that followed shows that
    // the leader still has it. So continue at `from`, and skip nothing.
    if (from !== undefined && this.#wasDeleted && offset <= from) {
      this.fetchOffset = from;
      this.start = undefined;
      return undefined;
    }
    // Seek and clear the buffer, unless records before the gap are still to be read.
    if (from === undefined || offset < from || this.position === from) this.moveTo(offset);
    else {
      this.fetchOffset = offset;
      this.#epochs = [];
    }
    this.start = undefined;
    return from === undefined ? undefined : { from, to: offset };
  }

  /** Ignores the answer to the in-flight request. */
  abandonFetch(): void {
    this.generation++;
    this.isFetching = false;
    this.retryTimer?.cancel();
    this.retryTimer = undefined;
  }

  /** Buffers fetched batches and advances the fetch offset, so the next request can be sent before they are read. */
  push(batches: Uint8Array, aborted: readonly AbortedTransaction[]): void {
    const filter = new ReadBatchFilter(aborted);
    const bytes = asBuffer(batches);
    let next = this.fetchOffset ?? 0;
    let end = 0;
    try {
      for (const slice of batchesOf(bytes)) {
        const { at, sizeInBytes, complete } = slice;
        if (!complete) break;
        const header = readBatchHeader(bytes, at);
        const { nextOffset, baseOffset, partitionLeaderEpoch } = header;
        // If compaction left a gap before this batch, count the gap as part of its leader epoch.
        this.#noteEpoch(partitionLeaderEpoch, Math.min(baseOffset, next));
        next = Math.max(next, nextOffset);
        // Do not skip a corrupt batch, even if it looks like a transaction marker: it must be
        // reported.
        if (filter.isVisible(header) || !this.#isIntact(bytes, slice)) this.#visibleEnd = next;
        end = at + sizeInBytes;
      }
    } catch (error) {
      throw this.#corruptRecordsError(error);
    }
    if (end === 0) return;
    this.fetchOffset = next;
    this.bufferedBytes += end;
    this.#fetchedEnd = next;
    const whole = bytes.subarray(0, end);
    this.#chunks.push({ bytes: whole, filter, slices: batchesOf(whole) });
  }

  /**
   * Returns the current batch's next record without consuming it, or undefined if the next batch
   * must be loaded first. The returned object is reused for later records. Throws CORRUPT_RECORDS.
   */
  peek(): RecordCursor | undefined {
    const batch = this.#batch;
    if (batch === undefined) return undefined;
    if (batch.isOnRecord) return batch.cursor;
    try {
      // A fetch returns whole batches, so skip the records before the requested offset.
      const wanted = this.position ?? 0;
      while (batch.cursor.next()) {
        if (batch.cursor.offset < wanted || batch.cursor.offset >= this.until) continue;
        if (this.#passesOver(batch.cursor)) continue;
        batch.isOnRecord = true;
        return batch.cursor;
      }
    } catch (error) {
      throw this.#corruptRecordsError(error);
    }
    this.#closeBatch();
    return undefined;
  }

  /** Returns the current record's headers. A handler must not pass on to a new record whom a copy is for. */
  headersOf({ headers }: RecordView): RecordView['headers'] {
    return this.#isOnCopy ? headers.filter(([name]) => name !== COPY_FOR_HEADER) : headers;
  }

  /** Leader epoch of the current batch. */
  get leaderEpoch(): number {
    return this.#batch?.header.partitionLeaderEpoch ?? -1;
  }

  /** Moves past the current record. */
  advance(): void {
    const batch = this.#batch;
    if (batch?.isOnRecord !== true) return;
    batch.isOnRecord = false;
    const next = batch.cursor.offset + 1;
    this.#recordsEnd = next;
    // If only markers and aborted batches follow, move past them now, so that the lag reaches 0.
    this.position = next === this.#visibleEnd ? this.#fetchedEnd : next;
  }

  /** Opens the next batch with unread records. Throws CORRUPT_RECORDS. */
  load(): FetchedBatchLoadResult {
    for (;;) {
      this.#closeBatch();
      const slice = this.#nextSlice();
      const chunk = this.#chunk;
      if (slice === undefined || chunk === undefined) return 'empty';
      const { bytes } = chunk;
      try {
        const header = readBatchHeader(bytes, slice.at);
        if (header.nextOffset <= (this.position ?? 0)) continue;
        if (!this.#isIntact(bytes, slice)) {
          throw new BatchError('BAD_CRC', `the batch at offset ${header.baseOffset}`);
        }
        if (!chunk.filter.isVisible(header)) {
          this.position = header.nextOffset;
          continue;
        }
        if (header.compression !== 'none') return this.#decompress(bytes, slice.at, header);
        this.#openBatch(header, new RecordCursor(bytes, slice.at, header));
      } catch (error) {
        throw this.#corruptRecordsError(error);
      }
      if (this.peek() !== undefined) return 'loaded';
    }
  }

  #passesOver(record: RecordCursor): boolean {
    const { group, includeCopies } = this.#deps;
    const header =
      record.hasHeaders && !includeCopies ? record.lastHeader(COPY_FOR_HEADER_NAME_BYTES) : null;
    this.#isOnCopy = header !== null;
    return (
      header !== null &&
      isCopyForOthers(header, { topic: this.topic, partition: this.partition, group })
    );
  }

  #noteEpoch(epoch: number, offset: number): void {
    if (epoch <= (this.lastEpoch ?? -1)) return;
    this.#epochs.push({ epoch, offset });
    if (this.#epochs.length > EPOCHS_MAX) this.#epochs.shift();
  }

  #nextSlice(): BatchByteRange | undefined {
    for (;;) {
      const next = this.#chunk?.slices.next();
      if (next?.done === false) return next.value;
      if (this.#chunk !== undefined) this.bufferedBytes -= this.#chunk.bytes.length;
      this.#chunk = this.#chunks.shift();
      if (this.#chunk === undefined) return undefined;
    }
  }

  /** Moves the read position to the batch's end offset, which after compaction can lie beyond its last record. */
  #closeBatch(): void {
    const batch = this.#batch;
    if (batch === undefined) return;
    this.position = Math.max(this.position ?? 0, batch.header.nextOffset);
    this.#batch = undefined;
  }

  #openBatch(header: BatchHeader, cursor: RecordCursor): void {
    this.#batch = { header, cursor, isOnRecord: false };
  }

  #isIntact(bytes: Buffer, { at, sizeInBytes }: BatchByteRange): boolean {
    return !this.#deps.checkCrc || verifyCrc(bytes, at, sizeInBytes, this.#deps.crc32c);
  }

  async #decompress(bytes: Buffer, at: number, header: BatchHeader): Promise<void> {
    const seeks = this.#seeks;
    const { compression } = header;
    this.#decompressing = true;
    try {
      const packed = recordsSection(bytes, at, header);
      const plain = await this.#deps.codecs.decompress(compression, packed, DECOMPRESSED_BYTES_MAX);
      // Keys and values are views into this buffer. The consumer's types promise Buffers, but codecs may
      // return a plain Uint8Array.
      const cursor = new RecordCursor(bytes, at, header, asBuffer(plain));
      if (seeks === this.#seeks) this.#openBatch(header, cursor);
    } catch (error) {
      if (seeks !== this.#seeks) return;
      // The codec's library is missing here. Fetching again, as for corrupt records, would not help.
      if (error instanceof BatchError && error.code === 'BAD_COMPRESSION') {
        const message = `cannot read ${this.name}: ${error.message}`;
        throw new RelevoError('UNSUPPORTED_COMPRESSION_TYPE', message, { cause: error });
      }
      throw this.#corruptRecordsError(error);
    } finally {
      if (seeks === this.#seeks) this.#decompressing = false;
    }
  }

  #corruptRecordsError(error: unknown): RelevoError {
    if (!(error instanceof BatchError)) throw error;
    return new RelevoError(
      'CORRUPT_RECORDS',
      `${this.name} at offset ${this.position ?? this.fetchOffset ?? -1}: ${error.message} (${error.code})`,
      { cause: error },
    );
  }
}

const asBuffer = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
