/**
 * Reads of a log: synchronous if the bytes are certainly in memory, otherwise asynchronous. All of
 * them check what they read. If the log was truncated or the segment deleted during an asynchronous
 * read, the read starts again.
 */
import type { Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Crc32c, Disk, DiskFile, Logger } from '@relevo/base/ports';
import { BatchError } from '@relevo/record/batch-error';
import { offsetAfterBatchAt, batchSizeAt } from '@relevo/record/batch-header';
import { LOG_SUFFIX } from '../files/file-names.ts';
import { LogError, isDiskError } from '../files/log-error.ts';
import { retriableReadError } from './log-online-state-tracker.ts';
import { SegmentReadFault, SegmentReadPlan } from './read-plan.ts';
import type { SegmentReadRequest } from './read-plan.ts';
import type { PageCacheResidencyTracker } from '../files/page-cache-residency-tracker.ts';
import type { SegmentList } from './segment-list.ts';
import type { Segment } from './segment.ts';
import type { StoredBatchValidationContext } from './stored-batch.ts';
import { findFirstRecordAtOrAfterTime, maxTimestampInOffsetRange } from './time-lookup.ts';
import type { Decompressor, TimestampedOffset } from './time-lookup.ts';

const NOTHING: Uint8Array = new Uint8Array(0);

/** The parts of a partition's log that the reading code uses. */
export interface LogReadHost {
  readonly directory: string;
  readonly segments: SegmentList;
  readonly recent: PageCacheResidencyTracker;
  readonly deps: {
    readonly disk: Disk;
    readonly crc32c: Crc32c;
    readonly logger: Logger;
    readonly codecs?: Decompressor | undefined;
  };
  /** The leader epoch of the record at `offset`; -1 if unknown. */
  epochAt(offset: number): number;
  /** Returns the local log start offset and the log end offset. Throws if the log is not online. */
  range(): { readonly start: Offset; readonly end: Offset };
  /**
   * Whether the log has files of its own. A new log is at first stored only in the shared journal.
   */
  hasFiles(): boolean;
  /**
   * Writes the appends that are buffered in memory to the active segment; see `LogSharedState.writeBuffered`.
   */
  writeBuffered(): void;
  /** A counter that changes whenever the log is truncated or segments are replaced. */
  generation(): number;
  /** Handles damage or a failed read, and returns the error to throw. */
  damaged(what: string, cause: unknown, segment: Segment): LogError;
}

export type LogReadOptions = Omit<
  SegmentReadRequest,
  'segment' | keyof StoredBatchValidationContext
>;

export class PartitionLogReader {
  readonly #host: LogReadHost;
  readonly #check: StoredBatchValidationContext;

  constructor(host: LogReadHost) {
    this.#host = host;
    const epochAt = (offset: number): number => host.epochAt(offset);
    this.#check = { crc32c: host.deps.crc32c, epochAt };
  }

  /**
   * Reads whole batches; see `PartitionLog.read`. Returns undefined only if the caller's `allocate`
   * refuses the memory.
   */
  read(
    options: LogReadOptions & { readonly allocate?: undefined },
  ): Uint8Array | Promise<Uint8Array>;
  read(options: LogReadOptions): Uint8Array | undefined | Promise<Uint8Array | undefined>;
  read(options: LogReadOptions): Uint8Array | undefined | Promise<Uint8Array | undefined> {
    const { directory, segments, recent } = this.#host;
    const { start, end } = this.#host.range();
    const { from, maxBytes, atLeastOne, byName = false, allocate } = options;
    if (from < start || from > end) {
      const message = `${directory} has offsets ${start} to ${end}, not ${from}`;
      throw new LogError('outOfRange', message);
    }
    const upTo = Math.min(options.upTo, end) as Offset;
    if (from >= upTo) return NOTHING;
    const segment = segments.of(from);
    const { crc32c, epochAt } = this.#check;
    const request = {
      segment,
      from,
      upTo,
      maxBytes,
      atLeastOne,
      byName,
      allocate,
      crc32c,
      epochAt,
    };
    const isRecent = !byName && recent.covers(from);
    return isRecent ? this.#readNow(request) : this.#readLater(request);
  }

  /** Reads one batch from a newly opened segment file; see `PartitionLog.readStored`. */
  async readStored(from: Offset): Promise<Uint8Array> {
    const upTo = this.#host.range().end;
    return this.read({ from, upTo, maxBytes: 1, atLeastOne: true, byName: true });
  }

  /**
   * Reads and checks `maxBytes`, starting with the batch that contains `offset`. Rejects like
   * `read`.
   */
  async check(offset: Offset, maxBytes: number): Promise<void> {
    let from = offset;
    for (let left = maxBytes; left > 0;) {
      const { segments } = this.#host;
      const { start, end: upTo } = this.#host.range();
      if (from < start || from >= upTo) return;
      const segment = segments.of(from);
      const options = { from, upTo, maxBytes: left, atLeastOne: true };
      const found = await this.#readLater({ ...options, ...this.#check, segment });
      if (found === undefined || found.length === 0) return;
      for (let at = 0; at < found.length; at += batchSizeAt(found, at)) {
        from = offsetAfterBatchAt(found, at);
      }
      left -= found.length;
    }
  }

  #readNow(request: SegmentReadRequest): Uint8Array | undefined {
    for (let attempt = 0; ; attempt++) {
      try {
        const plan = new SegmentReadPlan(request);
        for (;;) {
          const bytes = request.allocate
            ? request.allocate(plan.length)
            : new Uint8Array(plan.length);
          if (bytes === undefined) return undefined;
          const length = request.segment.file().readSync(bytes, plan.position);
          const found = plan.take(length === bytes.length ? bytes : bytes.subarray(0, length));
          if (found !== undefined) return found;
        }
      } catch (error) {
        this.#repairOrThrow(request.segment, error, attempt);
      }
    }
  }

  async #readLater(request: SegmentReadRequest): Promise<Uint8Array | undefined> {
    const { segment } = request;
    const generation = this.#host.generation();
    const isStale = (): boolean => this.#host.generation() !== generation || segment.isRemoved;
    for (let attempt = 0; ; attempt++) {
      let opened: DiskFile | undefined;
      try {
        if (request.byName === true) opened = this.#openByName(segment);
        const plan = new SegmentReadPlan(request);
        for (;;) {
          const into = request.allocate?.(plan.length);
          if (request.allocate && into === undefined) return undefined;
          const bytes = await (opened ?? segment.file()).read(plan.position, plan.length, into);
          if (isStale()) return await this.read(request);
          const found = plan.take(bytes);
          if (found !== undefined) return found;
        }
      } catch (error) {
        if (error instanceof LogError) throw error;
        if (isStale()) return this.read(request);
        this.#repairOrThrow(segment, error, attempt);
      } finally {
        opened?.close();
      }
    }
  }

  #openByName(segment: Segment): DiskFile {
    const { deps, directory } = this.#host;
    if (!this.#host.hasFiles()) {
      throw new LogError('offline', `the files in ${directory} are not created yet: try again`);
    }
    if (segment.isActive) this.#host.writeBuffered();
    try {
      return deps.disk.open(segment.path(LOG_SUFFIX), 'readOnly');
    } catch (error) {
      if (isDiskError(error, 'NOT_FOUND')) {
        throw new SegmentReadFault(`the file of segment ${segment.baseOffset} is missing`, false);
      }
      if (!(error instanceof DiskError)) throw error;
      // Too many files may be open. That is not damage, so the log stays online.
      throw retriableReadError(error);
    }
  }

  async offsetForTimestamp(
    wanted: number | 'latest',
    upTo: Offset,
  ): Promise<TimestampedOffset | undefined> {
    const timestampMs = wanted === 'latest' ? await this.#latestBelow(upTo) : wanted;
    if (timestampMs < 0) return undefined;
    const { segments } = this.#host;
    const { start } = this.#host.range();
    const generation = this.#host.generation();
    for (const segment of [...segments.all]) {
      if (segment.isRemoved || segment.nextOffset <= start) continue;
      if (this.#latestIn(segment) < timestampMs) continue;
      const { codecs } = this.#host.deps;
      const found = await this.#lookUp(segment, generation, () =>
        findFirstRecordAtOrAfterTime(
          segment,
          { timestampMs, from: start },
          { ...this.#check, codecs },
        ),
      );
      if (generation !== this.#host.generation()) return this.offsetForTimestamp(wanted, upTo);
      if (found === undefined) continue;
      return found.offset < upTo ? found : undefined;
    }
    return undefined;
  }

  #latestIn(segment: Segment): number {
    try {
      return segment.latest?.timestamp ?? -1;
    } catch (error) {
      if (error instanceof DiskError) throw this.#readFailed(segment, error);
      throw error;
    }
  }

  /** The latest timestamp of the records below `upTo`; -1 if none has one. */
  async #latestBelow(upTo: Offset): Promise<number> {
    const { start } = this.#host.range();
    const generation = this.#host.generation();
    const { codecs } = this.#host.deps;
    let latest = -1;
    for (const segment of [...this.#host.segments.all]) {
      if (segment.isRemoved || segment.nextOffset <= start || segment.baseOffset >= upTo) continue;
      const found = await this.#lookUp(segment, generation, () =>
        maxTimestampInOffsetRange(segment, { from: start, to: upTo }, { ...this.#check, codecs }),
      );
      latest = Math.max(latest, found ?? -1);
    }
    return latest;
  }

  /**
   * Runs `find`. If that fails because the segment's index is corrupt, rebuilds the index and
   * retries. Returns undefined if it fails because the log was truncated or the segment deleted
   * meanwhile.
   */
  async #lookUp<Found>(
    segment: Segment,
    generation: number,
    find: () => Promise<Found>,
  ): Promise<Found | undefined> {
    for (let attempt = 0; ; attempt++) {
      try {
        return await find();
      } catch (error) {
        if (generation !== this.#host.generation() || segment.isRemoved) return undefined;
        this.#repairOrThrow(segment, error, attempt);
      }
    }
  }

  /**
   * Handles a failed read. If the index may be at fault, rebuilds it and returns, so that the
   * caller retries. Otherwise reports the damage and throws.
   */
  #repairOrThrow(segment: Segment, error: unknown, attempt: number): void {
    // Throws if the log was closed in the meantime.
    this.#host.range();
    if (error instanceof SegmentReadFault && error.byIndex && attempt === 0) {
      const { directory } = this.#host;
      const facts = { directory, segment: segment.baseOffset, why: error.message };
      this.#host.deps.logger.warn('rebuilding the indexes of a segment', facts);
      try {
        segment.rebuildIndexes();
      } catch (failure) {
        this.#repairOrThrow(segment, failure, attempt + 1);
      }
    } else if (error instanceof SegmentReadFault || error instanceof BatchError) {
      throw this.#host.damaged('the log is damaged', error, segment);
    } else if (error instanceof DiskError) {
      throw this.#readFailed(segment, error);
    } else {
      throw error;
    }
  }

  #readFailed(segment: Segment, error: DiskError): LogError {
    if (!error.lacksDescriptors) return this.#host.damaged('a read failed', error, segment);
    return retriableReadError(error);
  }
}
