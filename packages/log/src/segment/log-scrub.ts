/**
 * One pass over all stored data of a log, in pieces. It finds damage in data that nobody reads,
 * while other replicas still have it. Each batch gets the same checks as when it is read for a
 * client (`stored-batch.ts`), and must continue the one before it. The batches of a segment must
 * end where the next segment starts. The indexes of sealed segments are compared with the batches
 * and replaced if they are wrong.
 *
 * When a pass reaches a segment, it reads what is synced at that time; later appends are left for
 * the next pass. It can start with any segment, continues to the last and then wraps around, so
 * that interrupted passes do not always skip the same segments. It opens the files by name, so it
 * notices if a file was removed or replaced, and it does not disturb the file handles of readers.
 */
import { defined } from '@relevo/base/assert';
import type { Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Crc32c, Disk, DiskFile, Logger } from '@relevo/base/ports';
import { BatchError } from '@relevo/record/batch-error';
import {
  BATCH_OVERHEAD,
  baseOffsetAt,
  offsetAfterBatchAt,
  readBatchHeader,
  batchSizeAt,
} from '@relevo/record/batch-header';
import { LOG_SUFFIX } from '../files/file-names.ts';
import { SegmentIndexCheck } from './index-check.ts';
import { LogError, isDiskError, isOutOfFileDescriptors } from '../files/log-error.ts';
import { SegmentReadFault } from './read-plan.ts';
import type { SegmentList } from './segment-list.ts';
import type { Segment } from './segment.ts';
import { NEVER_YIELD, runStepsInTimeSlices } from '../files/steps.ts';
import { validateStoredBatch } from './stored-batch.ts';
import type { StoredBatchValidationContext } from './stored-batch.ts';

/** The view of a log that a scrub (a background check for damage) uses. */
export interface ScrubbableLog {
  readonly directory: string;
  readonly segments: SegmentList;
  readonly deps: { readonly disk: Disk; readonly crc32c: Crc32c; readonly logger: Logger };
  /** The leader epoch of the record at `offset`; -1 if unknown. */
  epochAt(offset: number): number;
  /** Returns the local log start offset and the log end offset. Throws if the log is not online. */
  range(): { readonly start: Offset; readonly end: Offset };
  syncedEnd(): Offset;
  /** False while the log has no files of its own. */
  hasFiles(): boolean;
  /**
   * Writes the appends that are buffered in memory to the active segment; see `LogSharedState.writeBuffered`.
   */
  writeBuffered(): void;
  /** A counter that changes whenever the log is truncated or segments are replaced. */
  generation(): number;
  /** Reports damage that was found. */
  damaged(what: string, cause: unknown, segment: Segment): LogError;
  /**
   * Rewrites `partition.metadata` and `leader-epoch-checkpoint` if they are damaged. Rejects with a
   * LogError.
   */
  repairFiles(): Promise<void>;
}

export interface ScrubbedChunk {
  readonly bytes: number;
  /** The damage that was found, if any. */
  readonly damage: LogError | undefined;
}

/** The segment being read, and the position in it. */
interface Place {
  readonly segment: Segment;
  readonly file: DiskFile;
  readonly generation: number;
  /** The byte position at which the scrub of this segment ends. */
  readonly end: number;
  readonly upTo: Offset;
  /**
   * Compares the segment's index files with its batches. Undefined if there are no index files to
   * check.
   */
  readonly indexes: SegmentIndexCheck | undefined;
  position: number;
  /** The base offset that the next batch should have. Undefined if no preceding batch has been read. */
  expected: Offset | undefined;
  /** The minimum number of bytes for the next read. It is raised if a batch did not fit into the previous read. */
  atLeast: number;
  /**
   * Whether `position` came from the segment's offset index, and no valid batch has been read there
   * yet.
   */
  byIndex: boolean;
}

const NOTHING_READ: ScrubbedChunk = { bytes: 0, damage: undefined };

export class LogScrub {
  readonly #host: ScrubbableLog;
  readonly #check: StoredBatchValidationContext;
  readonly #queue: Segment[];
  /** The segments whose indexes were rebuilt after a failed check. A second failure counts as damage to the log. */
  readonly #reindexed = new Set<Segment>();
  #place: Place | undefined;
  /** The segment that is being opened or read. */
  #segment: Segment | undefined;
  #isDone = false;

  /**
   * Begins a pass that checks all segments of a log for damage. `startAt` picks the segment to
   * check first, as a fraction of the segment count: from 0 (the oldest) to below 1.
   */
  constructor(host: ScrubbableLog, startAt: number) {
    this.#host = host;
    this.#check = { crc32c: host.deps.crc32c, epochAt: (offset) => host.epochAt(offset) };
    const all = host.hasFiles() ? host.segments.all : [];
    const first = Math.floor(startAt * all.length);
    this.#queue = [...all.slice(first), ...all.slice(0, first)];
  }

  get isDone(): boolean {
    return this.#isDone;
  }

  /**
   * Reads the next piece asynchronously: about `maxBytes`, or one larger batch. Damage takes the
   * log offline, unless its owner decides otherwise; then the pass continues with the next segment.
   * One call at a time.
   */
  async next(maxBytes: number): Promise<ScrubbedChunk> {
    if (this.#isDone) return NOTHING_READ;
    let bytes = 0;
    try {
      const place = await this.#current();
      if (place === undefined) return NOTHING_READ;
      const length = Math.min(Math.max(maxBytes, place.atLeast), place.end - place.position);
      const read = await place.file.read(place.position, length);
      bytes = read.length;
      if (!this.#isStale(place)) this.#checkBatches(place, read, length);
      return { bytes, damage: undefined };
    } catch (error) {
      return { bytes, damage: this.#onScrubError(error) };
    }
  }

  close(): void {
    this.#isDone = true;
    this.#queue.length = 0;
    this.#closeCurrentSegment();
  }

  #closeCurrentSegment(): void {
    this.#place?.file.close();
    this.#place = undefined;
  }

  #isStale({ segment, generation }: Place): boolean {
    return segment.isRemoved || this.#host.generation() !== generation;
  }

  /** Returns the segment and byte position to verify next, or undefined once all segments are verified. */
  async #current(): Promise<Place | undefined> {
    this.#host.range();
    const { segment } = this.#place ?? {};
    if (this.#place !== undefined && this.#isStale(this.#place)) {
      this.#closeCurrentSegment();
      // The log was truncated or compacted meanwhile, so check this segment again from its start.
      if (segment !== undefined) this.#queue.unshift(segment);
    }
    while (this.#place === undefined) {
      const next = this.#queue.shift();
      if (next === undefined) {
        this.close();
        if (this.#host.hasFiles()) await this.#host.repairFiles();
        return undefined;
      }
      this.#segment = next;
      if (!next.isRemoved) this.#place = await this.#open(next);
    }
    return this.#place;
  }

  /**
   * Opens a segment for scrubbing. Returns undefined if it has nothing to read or cannot be opened.
   */
  async #open(segment: Segment): Promise<Place | undefined> {
    const before = this.#host.generation();
    const stored = segment.hasIndexFiles
      ? { indexes: await runStepsInTimeSlices(segment.storedIndexes(), NEVER_YIELD) }
      : undefined;
    const { start } = this.#host.range();
    const generation = this.#host.generation();
    const upTo = Math.min(segment.nextOffset, this.#host.syncedEnd()) as Offset;
    if (segment.isRemoved || upTo <= Math.max(start, segment.baseOffset)) return undefined;
    const file = this.#openFile(segment);
    if (file === undefined) return undefined;
    const isWhole = start <= segment.baseOffset;
    const checksIndexes = isWhole && upTo === segment.nextOffset && before === generation;
    const from = segment.locate(isWhole ? segment.baseOffset : start);
    const indexes =
      stored !== undefined && checksIndexes
        ? new SegmentIndexCheck(stored.indexes, segment.emptyIndexes())
        : undefined;
    return {
      segment,
      file,
      generation,
      end: segment.sizeBytes,
      upTo,
      indexes,
      position: from.position,
      expected: from.base,
      atLeast: BATCH_OVERHEAD,
      byIndex: !from.exact,
    };
  }

  /**
   * Opens the segment's file by name. Returns undefined if it cannot be opened. That may not be the
   * log's fault, for example if there are too many open files.
   */
  #openFile(segment: Segment): DiskFile | undefined {
    const { disk, logger } = this.#host.deps;
    if (segment.isActive) this.#host.writeBuffered();
    try {
      return disk.open(segment.path(LOG_SUFFIX), 'readOnly');
    } catch (error) {
      if (isDiskError(error, 'NOT_FOUND')) {
        throw new SegmentReadFault(`the file of segment ${segment.baseOffset} is missing`, false);
      }
      if (!(error instanceof DiskError)) throw error;
      logger.warn('could not scrub a segment', { why: error.message });
      return undefined;
    }
  }

  #checkBatches(place: Place, bytes: Uint8Array, wanted: number): void {
    if (bytes.length < wanted)
      this.#throwReadFault(place, `only ${bytes.length} of ${wanted} bytes could be read`);
    const { start } = this.#host.range();
    const { segment, end, upTo } = place;
    let at = 0;
    const from = place.position;
    while (bytes.length - at >= BATCH_OVERHEAD) {
      place.position = from + at;
      const size = batchSizeAt(bytes, at);
      if (size < BATCH_OVERHEAD || size > end - place.position) {
        this.#throwReadFault(place, `invalid batch size ${size}`);
      }
      if (size > bytes.length - at) break;
      const [base, next] = [baseOffsetAt(bytes, at), offsetAfterBatchAt(bytes, at)];
      const isNext = segment.gaps.allow(place.expected ?? base, base, next);
      if (!isNext || next <= base || next > segment.nextOffset) {
        const expected = place.expected ?? 'an offset of the segment';
        this.#throwReadFault(place, `found offsets ${base} to ${next - 1}, expected ${expected}`);
      }
      if (next > upTo && place.expected === upTo) break;
      if (next > upTo)
        this.#throwReadFault(place, `offsets ${base} to ${next - 1} go beyond ${upTo}`);
      // Batches below the log start are never served, so their content is not checked.
      const problem = next > start ? validateStoredBatch(bytes, at, size, this.#check) : undefined;
      if (problem !== undefined) this.#throwReadFault(place, problem);
      if (place.indexes !== undefined)
        place.indexes.note(readBatchHeader(bytes, at), place.position);
      place.expected = next as Offset;
      place.byIndex = false;
      at += size;
    }
    place.position = from + at;
    place.atLeast = Math.max(BATCH_OVERHEAD, at === 0 ? batchSizeAt(bytes, 0) : 0);
    if ((place.expected ?? 0) >= upTo) this.#finishSegment(place);
    else if (end - place.position < BATCH_OVERHEAD)
      this.#throwReadFault(place, 'unexpected end of the segment');
  }

  /** Finishes a segment that was read to its end, and replaces its indexes if they were wrong. */
  #finishSegment({ segment, indexes }: Place): void {
    this.#closeCurrentSegment();
    const problem = indexes?.problem();
    if (indexes === undefined || problem === undefined || !segment.hasIndexFiles) return;
    const { directory, deps } = this.#host;
    segment.replaceIndexes(indexes.rebuilt);
    const facts = { directory, segment: segment.baseOffset, why: problem };
    deps.logger.warn('rebuilt the damaged indexes of a segment', facts);
  }

  #throwReadFault({ segment, position, byIndex }: Place, what: string): never {
    throw new SegmentReadFault(
      `segment ${segment.baseOffset} at byte ${position}: ${what}`,
      byIndex,
    );
  }

  #onScrubError(error: unknown): LogError | undefined {
    const place = this.#place;
    const isStale = place !== undefined && this.#isStale(place);
    this.#closeCurrentSegment();
    if (error instanceof LogError || isOutOfFileDescriptors(error)) {
      // End the scrub without reporting damage: the log is closed or offline, the disk is full, or
      // too many files are open.
      this.close();
      return undefined;
    }
    const isRead = error instanceof DiskError;
    if (!(isRead || error instanceof SegmentReadFault || error instanceof BatchError)) throw error;
    if (place !== undefined && (isStale || this.#rebuildSuspectIndexes(error, place.segment))) {
      this.#queue.unshift(place.segment);
      return undefined;
    }
    const what = isRead ? 'a read failed' : 'the log is damaged';
    return this.#host.damaged(what, error, defined(this.#segment, 'the scrubbed segment'));
  }

  /**
   * If a wrong index may have caused the error, rebuilds the indexes and returns true. This is
   * tried once per segment.
   */
  #rebuildSuspectIndexes(error: unknown, segment: Segment): boolean {
    if (!(error instanceof SegmentReadFault) || !error.byIndex || this.#reindexed.has(segment))
      return false;
    this.#reindexed.add(segment);
    try {
      segment.rebuildIndexes();
      return true;
    } catch (failure) {
      if (!(failure instanceof DiskError)) throw failure;
      // Without a descriptor nothing was learned, so the segment gets another attempt.
      return failure.lacksDescriptors && this.#reindexed.delete(segment);
    }
  }
}
