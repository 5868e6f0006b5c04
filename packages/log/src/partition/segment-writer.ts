/**
 * Writes batches to the active segment of a log and starts a new one when it is full or old. If the
 * disk is full or too many files are open, the log stays unchanged. Any other failure takes the log offline (invariant L3: no
 * appends after a failed write or fsync).
 */
import { assert, defined } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import { NO_TIMESTAMP } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import {
  LogError,
  isDiskError,
  isOutOfFileDescriptors,
  noDescriptorsError,
} from '../files/log-error.ts';
import type { Segment } from '../segment/segment.ts';
import type { WriteBufferOwningLog } from '../journal/write-buffered-file.ts';
import { AppendBufferMemoryManager } from '../journal/append-buffer-memory-manager.ts';
import { JOURNAL_BACKED_LOG_THRESHOLD_BYTES } from '../journal/journal-backed-in-memory-file.ts';
import { toStoredTransactionMarker } from '../producers/partition-transaction-state.ts';
import { decodeTransactionMarkerAt } from '../segment/markers.ts';
import { GaplessOffsetRangeTracker } from './gapless-offset-range-tracker.ts';
import type { LogBounds } from './log-bounds.ts';
import type { LogSharedStateView } from './log-parts.ts';
import type { LogRecoveryCheckpointWriter } from './log-recovery-checkpoint-writer.ts';
import { assertSpareDescriptors } from '../files/descriptor-reserve.ts';

const isMarker = (header: BatchHeader): boolean => header.isControl;

type WriterBounds = Pick<LogBounds, 'advanceEnd'>;

export class SegmentWriter {
  readonly contiguous: GaplessOffsetRangeTracker = new GaplessOffsetRangeTracker();
  readonly #log: LogSharedStateView;
  readonly #bounds: WriterBounds;
  readonly #checkpoints: LogRecoveryCheckpointWriter;
  #tailOwner: WriteBufferOwningLog | undefined;

  constructor(
    log: LogSharedStateView,
    bounds: WriterBounds,
    checkpoints: LogRecoveryCheckpointWriter,
  ) {
    this.#log = log;
    this.#bounds = bounds;
    this.#checkpoints = checkpoints;
  }

  /** Frees the state for buffering appends. Call it when the log becomes idle. */
  quiesce(): void {
    this.#tailOwner = undefined;
  }

  /**
   * Writes complete batches that fit into one segment, and updates epochs and producer state. Throws
   * a LogError: `diskFull` or `noDescriptorsError` if nothing was written, or `offline`.
   */
  append(bytes: Uint8Array, headers: readonly BatchHeader[], nowMs: number): void {
    const log = this.#log;
    const first = defined(headers[0], 'the first batch');
    const last = defined(headers.at(-1), 'the last batch');
    assert(first.baseOffset >= log.endOffset, 'offsets rise (L1)', {
      baseOffset: first.baseOffset,
      logEndOffset: log.endOffset,
    });
    const { space } = log.deps;
    const usesReserve = log.config.usesReserve === true || headers.every(isMarker);
    if (space?.tryReserve(bytes.length, usesReserve) === false)
      throw this.#diskFullError(space.shortage);
    log.files.prepare(bytes.length);
    this.#rollIfNeeded(bytes.length, last.lastOffset, first.maxTimestamp, nowMs);
    const segment = log.segments.active;
    const usesJournal = log.journalChoice.add(bytes.length, headers.length) && this.#mayJournal();
    const buffers = usesJournal || log.deps.buffersAppends === true;
    try {
      segment.write(bytes, nowMs, buffers ? (this.#tailOwner ??= tailOwnerOf(log)) : undefined);
    } catch (error) {
      throw this.#writeFailed(segment, bytes.length, error);
    }
    let at = 0;
    for (const header of headers) {
      segment.note(header);
      // Start a new leader epoch at the log end offset, even if the batch starts later. Compaction
      // never removes an epoch's last batch, so any offsets that are missing in between belonged to
      // the new epoch.
      log.epochs.begin(header.partitionLeaderEpoch, log.endOffset);
      this.contiguous.note(header);
      log.producers.note(
        header,
        toStoredTransactionMarker(segment.baseOffset, decodeTransactionMarkerAt(header, bytes, at)),
      );
      at += header.sizeInBytes;
      this.#bounds.advanceEnd(header.nextOffset);
    }
    log.durability.appended(segment, bytes, usesJournal);
    log.recent.note(first.baseOffset, bytes.length);
    if (log.files.isJournalBacked && segment.sizeBytes > JOURNAL_BACKED_LOG_THRESHOLD_BYTES)
      void log.flush();
  }

  #mayJournal(): boolean {
    const { config, files, deps, durability } = this.#log;
    const syncs = config.flushMode === 'sync';
    return syncs && files.isCreated && deps.space?.isLow !== true && durability.mayJournal;
  }

  /** Starts a new segment. Throws like `append`. */
  roll(): void {
    const { segments, files, deps, health } = this.#log;
    assertSpareDescriptors(deps.disk);
    files.createNow();
    this.#log.writeBuffered();
    try {
      segments.add();
    } catch (error) {
      if (isOutOfFileDescriptors(error)) throw noDescriptorsError(error);
      if (isDiskError(error, 'FULL')) {
        deps.space?.reportNoSpace(0);
        throw this.#diskFullError(errorMessageOf(error));
      }
      throw health.fail('could not create a segment', error);
    }
    try {
      segments.sealPrevious();
      this.#checkpoints.writeSnapshot();
    } catch (error) {
      throw health.fail('could not write the indexes', error);
    }
    if (segments.all.length === 2) this.#saveStart();
  }

  /**
   * Saves the log start offset in the background, when the log gets its second segment. Without the
   * saved offset, a log that has lost its first segment would just seem to start later.
   */
  #saveStart(): void {
    const { deps } = this.#log;
    const start = this.#log.startOffset;
    deps.beginsAt?.(start).catch((error: unknown) => {
      const facts = { start, why: errorMessageOf(error) };
      deps.logger.warn(
        'could not save the log start offset; the next checkpoint will save it',
        facts,
      );
    });
  }

  /**
   * Starts a new segment if the active one is full, too old, or has a truncation that is not
   * durable yet. `timestamp`: the largest timestamp in the first batch to append.
   */
  #rollIfNeeded(bytes: number, lastOffset: Offset, timestamp: number, nowMs: number): void {
    const { segments, files, durability } = this.#log;
    const segment = segments.active;
    if (segment.sizeBytes === 0 && lastOffset - segment.baseOffset < 2 ** 31) return;
    const { segmentBytes, segmentMs } = this.#log.config;
    const fits = segment.hasRoomFor(bytes, lastOffset, segmentBytes);
    const first = segment.firstTimestamp ?? timestamp;
    const ageMs =
      first > NO_TIMESTAMP
        ? timestamp - first
        : nowMs - this.#log.health.reading(() => segment.firstBatchTimestampMs(nowMs));
    // Do not append to a segment whose truncation is not synced yet, because a power cut could mix
    // old and new bytes in its file. That cannot happen to a log that is stored only in the
    // journal.
    const mayGrow = files.isJournalBacked || !durability.isTruncationPending(segment);
    if (!fits || ageMs > segmentMs || !mayGrow || this.#arrivalSpanMs(segment, first) > segmentMs)
      this.roll();
  }

  /** How much later than the segment's first batch the next one arrives. Old timestamps do not show that. */
  #arrivalSpanMs({ baseOffset, nextOffset }: Segment, firstTimestamp: number): number {
    const { arrivals } = this.#log;
    const nextMs = arrivals.latestMs(nextOffset, nextOffset + 1);
    if (nextMs < 0) return 0;
    return nextMs - Math.max(firstTimestamp, arrivals.latestMs(baseOffset, baseOffset + 1));
  }

  #writeFailed(segment: Segment, bytes: number, error: unknown): LogError {
    const { health, durability, deps } = this.#log;
    if (isOutOfFileDescriptors(error)) return noDescriptorsError(error);
    if (!isDiskError(error, 'FULL')) return health.fail('a write failed', error);
    deps.space?.reportNoSpace(bytes);
    // If earlier appends are still buffered in memory, the error came from flushing that buffer.
    // The new append never reached the file, so there is no partial write to remove.
    if (this.#log.hasBufferedAppends) return this.#diskFullError(errorMessageOf(error));
    try {
      segment.discardTornWrite();
      // If a file is appended to before its truncation is synced, a power cut can mix old and new
      // bytes. Rolling the segment avoids that, but an empty segment cannot be rolled, so sync it.
      if (segment.sizeBytes === 0) segment.file().datasyncNow();
    } catch (cause) {
      return health.fail('could not remove a partial write', cause);
    }
    durability.truncated(segment, this.#log.endOffset);
    return this.#diskFullError(errorMessageOf(error));
  }

  #diskFullError(why: string): LogError {
    return new LogError('diskFull', `no room to append to ${this.#log.directory}: ${why}`);
  }
}

function tailOwnerOf(log: LogSharedStateView): WriteBufferOwningLog {
  const { journal } = log.deps;
  return {
    // `AppendBufferMemoryManager` limits the total memory of all logs' append buffers. Without a shared journal, only
    // the size limit of this log's own buffer applies.
    tails: journal?.tails ?? new AppendBufferMemoryManager(Infinity),
    expired: () => log.tryWriteBuffered(),
    leftOver: (position, records) => {
      const segment = log.segments.active.baseOffset;
      if (journal)
        journal.account.unwrittenAppends = { kind: 'append', segment, position, records };
    },
  };
}
