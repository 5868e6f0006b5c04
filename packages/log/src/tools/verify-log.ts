/**
 * Checks a log's directory without changing it: all batches, indexes, epochs and snapshots. No
 * broker may have the log open.
 *
 *     damage   wrong batches; missing metadata or segments of a log that had records; epochs that
 *              contradict the batches; a missing log that had records
 *     note     data that is rebuilt if it is missing, old or wrong: indexes, producer snapshots, an
 *              unreadable epoch file; a torn tail; data that was never synced
 */
import type { LeaderEpoch, Offset, Uuid } from '@relevo/base/ids';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import type { Crc32c, Disk, DiskFile } from '@relevo/base/ports';
import { BatchError } from '@relevo/record/batch-error';
import { BATCH_OVERHEAD, readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { PERMISSIVE_BATCH_LIMITS, validateBatch } from '@relevo/record/validate';
import { FileWindow } from '../segment/batch-scan.ts';
import { readFile } from '../files/checkpoint-file.ts';
import {
  COMPACTION_GAPS_CHECKPOINT_FILE,
  EPOCH_FILE,
  HIGH_WATERMARKS_FILE,
  LOG_STARTS_FILE,
  LOG_SUFFIX,
  PARTITION_METADATA_FILE,
  OFFSET_INDEX_SUFFIX,
  RECOVERY_POINTS_FILE,
  SYNCED_MARKER_FILE_SUFFIX,
  TIME_INDEX_SUFFIX,
  TRUNCATION_CHECKPOINT_FILE,
  offsetFileName,
  fileOffsetsOf,
} from '../files/file-names.ts';
import type { LostLog, DurableLogEntry } from '../directory/durable-log-registry.ts';
import { readFailedLogs } from '../directory/failed-logs.ts';
import type { FailedLog } from '../directory/failed-logs.ts';
import { COMPACTION_GAPS_ANYWHERE, readCompactionGaps } from '../files/gaps.ts';
import type { CompactionGaps } from '../files/gaps.ts';
import { requiredOffsetRange } from '../recovery/required-range.ts';
import type { RequiredOffsetRange } from '../recovery/required-range.ts';
import { LeaderEpochCache } from '../files/leader-epoch-cache.ts';
import { readOffsetCheckpointFile } from '../directory/offset-checkpoint.ts';
import type { CheckpointedOffsets } from '../directory/offset-checkpoint.ts';
import { OffsetIndex } from '../segment/offset-index.ts';
import { appendMergedOffsetRange } from '../repair/offset-ranges.ts';
import type { OffsetRange } from '../repair/offset-ranges.ts';
import { partitionOfDirectory } from '../files/partition-directory.ts';
import { readTopicIdOfDirectory } from '../files/partition-metadata.ts';
import { readTruncationCheckpoint } from '../recovery/recovery-point.ts';
import { firstSegmentToRecover } from '../recovery/recovery.ts';
import { TimeIndex } from '../segment/time-index.ts';
import { classifyInvalidTail } from '../recovery/torn-tail.ts';
import { validateLogAuxiliaryFiles } from './verify-hints.ts';

const WINDOW_BYTES = 2 ** 20;
/** Maximum number of findings listed per log. The rest is only counted. */
export const LOG_FINDINGS_MAX = 100;

export interface LogVerificationFinding {
  /** `note`: harmless, or repaired at the next start. */
  readonly severity: 'damage' | 'note';
  readonly path: string;
  /** The byte position of the problem in the file. Absent if it concerns the whole file or directory. */
  readonly position?: number;
  readonly message: string;
}

export interface LogVerificationReport {
  readonly directory: string;
  readonly topicId: Uuid | undefined;
  readonly segments: number;
  readonly batches: number;
  readonly records: number;
  readonly bytes: number;
  readonly startOffset: Offset;
  readonly endOffset: Offset;
  readonly latestEpoch: LeaderEpoch;
  /** The problems that were found, at most `LOG_FINDINGS_MAX`. */
  readonly findings: readonly LogVerificationFinding[];
  /** Number of findings with severity `damage`. */
  readonly damages: number;
  /**
   * The first offset at which the log is damaged or has a gap; undefined if there is none. After
   * `relevo log accept-loss`, the broker's next start deletes the records from this offset on.
   */
  readonly brokenAt?: Offset;
  /** The offset ranges that cannot be read: they are damaged, missing, or follow a damaged batch header. */
  readonly unreadable: readonly OffsetRange[];
  /** The operator accepted with `relevo log accept-loss` that the log loses records. */
  readonly isLossAccepted: boolean;
}

export interface SegmentFileBatch {
  readonly path: string;
  readonly position: number;
  readonly header: BatchHeader;
  /** The whole batch. Valid until the next one is read. */
  readonly bytes: Uint8Array;
  readonly error: BatchError | undefined;
}

/** Reads the checkpoint files to find out which offsets the log in `directory` must contain. */
export function requiredOffsetRangeOf(disk: Disk, directory: string): RequiredOffsetRange {
  const slash = directory.lastIndexOf('/');
  const root = directory.slice(0, slash);
  const stored = (file: string): CheckpointedOffsets =>
    readOffsetCheckpointFile(disk, `${root}/${file}`);
  const points = stored(RECOVERY_POINTS_FILE).offsets;
  const found = partitionOfDirectory(disk, root, directory.slice(slash + 1), points?.keys());
  const name = found?.name ?? directory.slice(slash + 1);
  const proof = ({ offsets, unproven }: CheckpointedOffsets): Offset | undefined =>
    unproven.has(name) ? undefined : offsets?.get(name);
  const isTruncated = disk.exists(`${directory}/${TRUNCATION_CHECKPOINT_FILE}`);
  return requiredOffsetRange({
    logStart: proof(stored(LOG_STARTS_FILE)),
    recoveryPoint: points?.get(name),
    highWatermark: proof(stored(HIGH_WATERMARKS_FILE)),
    syncedSegment: fileOffsetsOf(disk, directory, SYNCED_MARKER_FILE_SUFFIX).at(-1),
    truncation: isTruncated ? readTruncationCheckpoint(disk, directory) : undefined,
  });
}

/**
 * What `failed-logs` in the data directory says about the log in `directory`. `failed`: a write or
 * sync failed, or the file is damaged, so that any log may have failed.
 */
export function recordedLogFailure(disk: Disk, directory: string): FailedLog['why'] | undefined {
  const slash = directory.lastIndexOf('/');
  const root = directory.slice(0, slash);
  const failed = readFailedLogs(disk, root);
  if (failed === undefined) return 'failed';
  const found = partitionOfDirectory(disk, root, directory.slice(slash + 1), failed.keys());
  return found && failed.get(found.name)?.why;
}

/** Base offsets of the segments in a directory, in order. */
export const listSegmentBaseOffsets = (disk: Disk, directory: string): Offset[] =>
  fileOffsetsOf(disk, directory, LOG_SUFFIX);

/**
 * Yields the batches of a segment file, even invalid ones, as long as their headers can be parsed.
 * Returns the byte position at which it stopped, with an error if that is not the end of the file.
 */
export function* readSegmentFileBatches(
  file: DiskFile,
  crc32c: Crc32c,
  from = 0,
): Generator<
  SegmentFileBatch,
  { readonly position: number; readonly error?: BatchError },
  undefined
> {
  const end = file.size();
  const window = new FileWindow(file, end);
  let position = from;
  while (position < end) {
    let header: BatchHeader;
    try {
      header = readBatchHeader(window.view(position, BATCH_OVERHEAD, WINDOW_BYTES));
    } catch (error) {
      if (error instanceof BatchError) return { position, error };
      throw error;
    }
    const bytes = window.view(position, header.sizeInBytes, WINDOW_BYTES);
    if (bytes.length < header.sizeInBytes) {
      const message = `the batch has ${header.sizeInBytes} bytes, but only ${bytes.length} are left`;
      return { position, error: new BatchError('TRUNCATED', message) };
    }
    yield { path: file.path, position, header, bytes, error: errorOf(bytes, crc32c) };
    position += header.sizeInBytes;
  }
  return { position };
}

function errorOf(bytes: Uint8Array, crc32c: Crc32c): BatchError | undefined {
  try {
    validateBatch(bytes, 0, bytes.length, crc32c, PERMISSIVE_BATCH_LIMITS);
    return undefined;
  } catch (error) {
    if (error instanceof BatchError) return error;
    throw error;
  }
}

export interface VerifyLogOptions {
  readonly directory: string;
  /** What is known about the offsets that the log must contain. By default, nothing is. */
  readonly known?: RequiredOffsetRange;
  /**
   * The log's entry in `durable-logs`, the file that lists the logs that have had synced records.
   * Default: unknown.
   */
  readonly noted?: DurableLogEntry | undefined;
  /** Why `failed-logs` lists the log, from `recordedLogFailure`. Default: none. */
  readonly failure?: FailedLog['why'] | undefined;
  /**
   * Whether the log has lost synced records whose only copy was in the journal, the write-ahead
   * file that all logs share. Default: false.
   */
  readonly lacksEntries?: boolean;
  /** The last shutdown was clean, so the next start trusts every file. Default: false. */
  readonly cleanShutdown?: boolean;
}

/** The report for a missing log. `root` is its data directory. */
export function verificationReportForMissingLog(root: string, log: LostLog): LogVerificationReport {
  const directory = `${root}/${log.directory}`;
  const held =
    log.recoveryPoint === undefined || log.recoveryPoint === 0
      ? 'it had synced records'
      : `all records below offset ${log.recoveryPoint} were synced`;
  const message = `the log is missing, but ${held}: restore the directory`;
  return {
    directory,
    topicId: log.topicId,
    segments: 0,
    batches: 0,
    records: 0,
    bytes: 0,
    startOffset: 0 as Offset,
    endOffset: 0 as Offset,
    latestEpoch: NO_LEADER_EPOCH,
    findings: [{ severity: 'damage', path: directory, message }],
    damages: 1,
    unreadable: [{ from: 0 as Offset, to: log.recoveryPoint ?? (0 as Offset) }].filter(
      ({ to }) => to > 0,
    ),
    isLossAccepted: false,
  };
}

export const verifyLog = (
  options: VerifyLogOptions,
  deps: { readonly disk: Disk; readonly crc32c: Crc32c },
): LogVerificationReport => new Verification(options, deps).run();

const NO_FACTS = {
  logStart: undefined,
  recoveryPoint: undefined,
  highWatermark: undefined,
  syncedSegment: undefined,
  truncation: undefined,
};

class Verification {
  readonly #directory: string;
  readonly #known: RequiredOffsetRange;
  readonly #heldRecords: boolean;
  readonly #notedId: Uuid | undefined;
  readonly #failure: FailedLog['why'] | undefined;
  readonly #lacksEntries: boolean;
  readonly #isClosed: boolean;
  readonly #disk: Disk;
  readonly #crc32c: Crc32c;
  readonly #gaps: CompactionGaps;
  readonly #findings: LogVerificationFinding[] = [];
  readonly #epochs: LeaderEpochCache = new LeaderEpochCache();
  /**
   * The offset from which crash recovery would read the log. From there on it takes the leader
   * epochs from the batches, not from the epoch file.
   */
  #readFrom: Offset = 0 as Offset;
  readonly #unreadable: OffsetRange[] = [];
  /** The offset after the last intact batch, and how many cases of damage had been found up to that batch. */
  #intact: { readonly to: Offset; readonly damages: number } = { to: 0 as Offset, damages: 0 };
  #damages = 0;
  #brokenAt: Offset | undefined;
  #batches = 0;
  #records = 0;
  #bytes = 0;
  #expected: Offset | undefined;
  #epoch: LeaderEpoch = NO_LEADER_EPOCH;

  constructor(options: VerifyLogOptions, deps: { readonly disk: Disk; readonly crc32c: Crc32c }) {
    this.#directory = options.directory;
    this.#known = options.known ?? requiredOffsetRange(NO_FACTS);
    this.#heldRecords = options.noted !== undefined || this.#known.syncedEnd > 0;
    this.#notedId = options.noted?.topicId;
    this.#failure = options.failure;
    this.#lacksEntries = options.lacksEntries === true;
    this.#isClosed = options.cleanShutdown === true;
    this.#disk = deps.disk;
    this.#crc32c = deps.crc32c;
    this.#gaps = readCompactionGaps(deps.disk, options.directory);
  }

  run(): LogVerificationReport {
    const directory = this.#directory;
    const { start, syncedEnd } = this.#known;
    const bases = this.#basesFrom(start);
    const topicId = readTopicIdOfDirectory(this.#disk, directory);
    this.#intact = { to: start ?? bases[0] ?? (0 as Offset), damages: 0 };
    this.#assertSegments(bases);
    this.#readFrom =
      bases[firstSegmentToRecover(bases, this.#known.recoveryPoint)] ?? (0 as Offset);
    for (const [at, base] of bases.entries()) this.#verifySegment(base, bases[at + 1]);
    const endOffset = this.#expected ?? (0 as Offset);
    if (endOffset < syncedEnd) {
      const message = `the log ends at offset ${endOffset}, but all records below ${syncedEnd} were synced`;
      this.#reportDamage(directory, message);
    }
    this.#noteUnreadable(Math.max(syncedEnd, this.#intact.to + 1) as Offset);
    if (topicId === undefined || bases.length === 0)
      this.#reportMissingFiles(topicId, bases.length);
    if (topicId !== undefined && topicId !== (this.#notedId ?? topicId)) {
      const message = `it has topic id ${topicId}, but durable-logs has ${this.#notedId}`;
      this.#reportDamage(`${directory}/${PARTITION_METADATA_FILE}`, message);
    }
    if (this.#failure === 'failed') {
      const message =
        'a write or sync failed: the log is not opened until it is copied again from another replica, or ' +
        'you accept with relevo log accept-loss that records may be lost';
      this.#reportDamage(directory, message);
    }
    if (this.#lacksEntries) {
      const message = 'some of its records were only in the journal, and are missing there';
      this.#reportDamage(directory, message);
    }
    if (this.#gaps.below === COMPACTION_GAPS_ANYWHERE) {
      this.#note(
        `${directory}/${COMPACTION_GAPS_CHECKPOINT_FILE}`,
        'damaged: gaps are accepted anywhere in the log',
      );
    }
    this.#verifyEpochFile(endOffset);
    const deps = { disk: this.#disk, crc32c: this.#crc32c };
    const neededFrom = Math.max(bases[0] ?? 0, this.#gaps.compactedTo);
    for (const [path, message] of validateLogAuxiliaryFiles(directory, neededFrom, deps))
      this.#note(path, message);
    return {
      directory,
      topicId,
      segments: bases.length,
      batches: this.#batches,
      records: this.#records,
      bytes: this.#bytes,
      startOffset: bases[0] ?? (0 as Offset),
      endOffset,
      latestEpoch: this.#epoch,
      findings: this.#findings,
      damages: this.#damages,
      unreadable: this.#unreadable,
      ...(this.#brokenAt !== undefined && { brokenAt: this.#brokenAt }),
      isLossAccepted: this.#failure === 'accepted',
    };
  }

  /**
   * The base offsets of the log's segments. Leaves out deleted segments that a power cut brought
   * back.
   */
  #basesFrom(start: Offset | undefined): Offset[] {
    const bases = listSegmentBaseOffsets(this.#disk, this.#directory);
    const from = bases.findLastIndex((base) => base <= (start ?? 0));
    return bases.slice(Math.max(0, from));
  }

  #assertSegments(bases: readonly Offset[]): void {
    const { start, segment } = this.#known;
    const [first] = bases;
    if (first !== undefined && start !== undefined && first > start) {
      const message = `the log starts at offset ${start}, but its first segment at ${first}: older segments are missing`;
      this.#reportDamage(this.#directory, message);
    }
    if (segment !== undefined && !bases.includes(segment)) {
      this.#reportDamage(
        this.#path(segment, LOG_SUFFIX),
        'the segment is missing, although it was synced',
      );
    }
  }

  /**
   * Reports that a log has no valid `partition.metadata` or no segments. That counts as damage if
   * the log has ever had records; otherwise it is harmless.
   */
  #reportMissingFiles(topicId: Uuid | undefined, segments: number): void {
    const [path, what] =
      topicId === undefined
        ? [`${this.#directory}/${PARTITION_METADATA_FILE}`, 'missing or damaged']
        : [this.#directory, 'it has no segment'];
    if (this.#heldRecords || this.#batches > 0) {
      this.#reportDamage(path, `${what}: the broker will not open the log`);
    } else {
      this.#note(path, `${what}; no records were synced, so the next start creates an empty log`);
    }
    if (topicId === undefined && segments === 0 && this.#heldRecords) {
      this.#reportDamage(this.#directory, 'it has no segment');
    }
  }

  /** Verifies one segment and its indexes. `nextBase`: where the next segment starts. */
  #verifySegment(base: Offset, nextBase: Offset | undefined): void {
    const path = this.#path(base, LOG_SUFFIX);
    if (this.#expected !== undefined && this.#expected !== base) {
      this.#brokenAt ??= this.#expected;
      const message = `it starts at offset ${base}, but the segment before ends at ${this.#expected}`;
      const isTorn = this.#expected >= this.#known.syncedEnd && this.#expected < base;
      if (isTorn)
        this.#note(
          path,
          `${message} (an incomplete write at the end of the log, which the next start removes)`,
        );
      else this.#reportDamage(path, message);
    }
    this.#expected = base;
    const file = this.#disk.open(path, 'readOnly');
    try {
      const indexes = [this.#offsetIndex(base, file.size()), this.#timeIndex(base)];
      const batches = readSegmentFileBatches(file, this.#crc32c);
      let next = batches.next();
      for (; next.done !== true && this.#expected !== nextBase; next = batches.next()) {
        this.#verifyBatch(next.value, file);
        for (const index of indexes) index.see(next.value);
      }
      const { position, error } = next.value;
      if (next.done !== true) {
        const what = `what follows from offset ${nextBase} on is in the next segment too`;
        const why = 'a power cut has interrupted a compaction or truncation';
        this.#note(path, `${what} (${why}; the next start removes it)`, position);
      } else if (error !== undefined) this.#reportInvalidTail(file, position, error);
      this.#bytes += file.size();
      for (const index of indexes) this.#judgeIndex(index, nextBase === undefined);
    } finally {
      file.close();
    }
  }

  #verifyBatch(batch: SegmentFileBatch, file: DiskFile): void {
    const { header, position, path } = batch;
    const expected = this.#expected ?? header.baseOffset;
    const damages = this.#damages;
    if (batch.error !== undefined)
      this.#reportInvalidBatch(file, position, expected, batch.error.message);
    else if (!this.#gaps.allow(expected, header.baseOffset, header.nextOffset)) {
      this.#brokenAt ??= expected;
      this.#reportDamage(path, `found offset ${header.baseOffset}, expected ${expected}`, position);
    }
    if (header.partitionLeaderEpoch < this.#epoch) {
      this.#brokenAt ??= expected;
      const message = `the leader epoch decreases from ${this.#epoch} to ${header.partitionLeaderEpoch}`;
      this.#reportDamage(path, message, position);
    } else {
      this.#epoch = header.partitionLeaderEpoch;
      this.#epochs.begin(this.#epoch, expected);
    }
    if (batch.error === undefined && damages === this.#damages) {
      this.#noteUnreadable(header.baseOffset);
      this.#intact = { to: header.nextOffset, damages };
    }
    this.#batches++;
    this.#records += header.recordCount;
    this.#expected = header.nextOffset;
  }

  /**
   * If damage was found since the last intact batch, records the offsets from there up to `to` as
   * unreadable.
   */
  #noteUnreadable(to: Offset): void {
    if (this.#damages > this.#intact.damages)
      appendMergedOffsetRange(this.#unreadable, this.#intact.to, to);
  }

  /** Reports invalid bytes at the end of a segment file. */
  #reportInvalidTail(file: DiskFile, position: number, error: BatchError): void {
    this.#reportInvalidBatch(file, position, this.#expected ?? (0 as Offset), error.message);
  }

  #reportInvalidBatch(file: DiskFile, position: number, expected: Offset, message: string): void {
    this.#brokenAt ??= expected;
    const bad = { file, position, fileBytes: file.size(), expected, crc32c: this.#crc32c };
    const isTorn =
      expected >= this.#known.syncedEnd &&
      classifyInvalidTail({ ...bad, gaps: this.#gaps }) === 'torn';
    const what = `the batch at offset ${expected}: ${message}`;
    if (isTorn)
      this.#note(
        file.path,
        `${what} (an incomplete write at the end of the log, which the next start removes)`,
        position,
      );
    else this.#reportDamage(file.path, what, position);
  }

  #offsetIndex(base: Offset, fileBytes: number): IndexCheck {
    const path = this.#path(base, OFFSET_INDEX_SUFFIX);
    const bytes = readFile(this.#disk, path);
    const index = bytes && OffsetIndex.decode(base, bytes, fileBytes);
    return new IndexCheck(path, bytes !== undefined, index?.entries, (at, { position, header }) => {
      const entry = index?.entry(at);
      if (entry === undefined || entry.position > position) return 'later';
      if (entry.position === position && entry.offset === header.lastOffset) return 'right';
      return `entry ${at} is wrong: no batch that ends at offset ${entry.offset} starts at byte ${entry.position}`;
    });
  }

  #timeIndex(base: Offset): IndexCheck {
    const path = this.#path(base, TIME_INDEX_SUFFIX);
    const bytes = readFile(this.#disk, path);
    const index = bytes && TimeIndex.decode(base, bytes);
    return new IndexCheck(path, bytes !== undefined, index?.entries, (at, { header }) => {
      const entry = index?.entry(at);
      if (entry === undefined || entry.offset > header.lastOffset) return 'later';
      const isOf = entry.offset === header.lastOffset;
      if (isOf && entry.timestamp === header.maxTimestamp) return 'right';
      return `entry ${at} is wrong: no batch that ends at offset ${entry.offset} has timestamp ${entry.timestamp}`;
    });
  }

  #judgeIndex(index: IndexCheck, isLast: boolean): void {
    const { path, verdict } = index;
    // The last segment's index files are written only at shutdown, so it is normal if they are
    // missing.
    if (verdict === 'right' || (isLast && verdict === 'missing')) return;
    if (verdict === 'missing') this.#note(path, 'missing; it will be rebuilt when needed');
    else if (isLast)
      this.#note(
        path,
        `${verdict}; it is older than the log and will be rebuilt at the next start`,
      );
    else this.#note(path, `${verdict}; it will be rebuilt when needed`);
  }

  /**
   * Verifies `leader-epoch-checkpoint`. It may lack the latest epochs, but must not contradict the
   * log.
   */
  #verifyEpochFile(endOffset: Offset): void {
    const path = `${this.#directory}/${EPOCH_FILE}`;
    const bytes = readFile(this.#disk, path);
    if (bytes === undefined) return;
    const cache = LeaderEpochCache.decode(bytes);
    if (cache === undefined) {
      return this.#note(path, 'damaged; it will be rebuilt from the log at the next start');
    }
    const start = this.#epochs.entries[0]?.startOffset ?? endOffset;
    const countsBelow = this.#isClosed ? endOffset : this.#readFrom;
    // The leader epoch file must match the batches only below the offset `countsBelow`. From there
    // on, recovery rebuilds the file's entries from the batches.
    const inLog = this.#epochs.entries.filter(({ startOffset }) => startOffset < countsBelow);
    for (const startOffset of new Set(
      [...cache.entries, ...inLog].map((each) => each.startOffset),
    )) {
      const epoch = cache.epochAt(startOffset);
      if (startOffset < start || startOffset >= endOffset || epoch === NO_LEADER_EPOCH) continue;
      const actual = this.#epochs.epochAt(startOffset);
      if (actual === epoch) continue;
      const says = `it has epoch ${epoch} at offset ${startOffset}, but the log has ${actual}`;
      if (startOffset < countsBelow) {
        const isBatchWrong = !cache.entries.some((entry) => entry.epoch === actual);
        const advice = isBatchWrong
          ? 'The batch there is damaged: its CRC does not cover the epoch'
          : 'Delete only this file: the next start rebuilds it from the log';
        this.#reportDamage(path, `${says}. ${advice}`);
      } else {
        this.#note(
          path,
          `${says}; it is older than a truncation, and is ignored from offset ${countsBelow} on`,
        );
      }
    }
  }

  #path(offset: Offset, suffix: string): string {
    return `${this.#directory}/${offsetFileName(offset, suffix)}`;
  }

  #reportDamage(path: string, message: string, position?: number): void {
    this.#damages++;
    this.#add({ severity: 'damage', path, message, ...(position !== undefined && { position }) });
  }

  #note(path: string, message: string, position?: number): void {
    this.#add({ severity: 'note', path, message, ...(position !== undefined && { position }) });
  }

  #add(finding: LogVerificationFinding): void {
    if (this.#findings.length < LOG_FINDINGS_MAX) this.#findings.push(finding);
  }
}

/** Compares the entries of an index with the batches, in order. */
class IndexCheck {
  readonly path: string;
  readonly #exists: boolean;
  readonly #entries: number | undefined;
  readonly #compare: (entry: number, batch: SegmentFileBatch) => string;
  #next = 0;
  #fault: string | undefined;

  /**
   * `compare` checks an index entry against a batch. It returns 'right' if they match, 'later' if
   * the entry belongs to a later batch, and otherwise an error message.
   */
  constructor(
    path: string,
    exists: boolean,
    entries: number | undefined,
    compare: (entry: number, batch: SegmentFileBatch) => string,
  ) {
    this.path = path;
    this.#exists = exists;
    this.#entries = entries;
    this.#compare = compare;
  }

  see(batch: SegmentFileBatch): void {
    if (this.#fault !== undefined || this.#next >= (this.#entries ?? 0)) return;
    const answer = this.#compare(this.#next, batch);
    if (answer === 'later') return;
    if (answer === 'right') this.#next++;
    else this.#fault = answer;
  }

  /** The result of checking the index: 'right', 'missing', or a description of what is wrong. */
  get verdict(): string {
    if (!this.#exists) return 'missing';
    if (this.#entries === undefined) return 'not a valid index of this segment';
    if (this.#fault !== undefined) return this.#fault;
    if (this.#next === this.#entries) return 'right';
    return `entry ${this.#next} of ${this.#entries} does not belong to any batch`;
  }
}
