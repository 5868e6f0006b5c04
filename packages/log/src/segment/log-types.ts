/** Options, dependencies and results of partition logs. */
import type { Offset, Uuid } from '@relevo/base/ids';
import type { Clock, Crc32c, Disk, Logger } from '@relevo/base/ports';
import type { Semaphore } from '@relevo/base/semaphore';
import type { DiskSpaceReserveGuard } from '../files/disk-space-reserve-guard.ts';
import type { LogConfig } from '../files/log-config.ts';
import type { LogError } from '../files/log-error.ts';
import type { WrittenBytesCounter } from '../files/page-cache-residency-tracker.ts';
import type { OpenSegmentFileCache } from './open-segment-file-cache.ts';
import type { DiskIoStep } from '../files/steps.ts';
import type { Decompressor } from './time-lookup.ts';
import type { PerLogJournalEntryTracker } from '../journal/per-log-journal-entry-tracker.ts';
import type { AppendBufferMemoryManager } from '../journal/append-buffer-memory-manager.ts';
import type {
  JournalBackedInMemoryFile,
  JournalBackedMemory,
} from '../journal/journal-backed-in-memory-file.ts';

export interface LogRecoveryOptions {
  readonly directory: string;
  readonly topicId: Uuid;
  /**
   * The topic name. It is stored in `partition.metadata` if the directory name does not contain it.
   */
  readonly topic?: string | undefined;
  readonly config: LogConfig;
  /** The last shutdown was clean: all logs were closed. */
  readonly cleanShutdown: boolean;
  /**
   * Everything below this offset was synced. Default: 0, or the end of the log after a clean
   * shutdown.
   */
  readonly recoveryPoint?: Offset | undefined;
  /** Whether the log is known to have had synced records. If so, a missing or empty directory is an error. */
  readonly heldRecords?: boolean | undefined;
  /** The first readable offset on the local disk. Default: the base offset of the first segment. */
  readonly localLogStartOffset?: Offset | undefined;
  /**
   * The checkpointed log start offset, if known. It is always saved before segments are deleted, so
   * if the first segment starts above this offset, segments were lost.
   */
  readonly startProof?: Offset | undefined;
  /** The checkpointed high watermark, if known. Recovery assumes that all records below it were synced. */
  readonly highWatermark?: Offset | undefined;
  /**
   * Whether an operator has accepted data loss. Recovery then keeps the records before the first
   * damaged or missing part of the log, and drops the rest. Default: false.
   */
  readonly acceptsLoss?: boolean | undefined;
  /**
   * If the log does not exist, create its files only at `prepareForAppends` or the first append. Default: false.
   */
  readonly makeLater?: boolean | undefined;
  /** For a new log that has no directory yet: its single segment, loaded into memory from the shared journal. */
  readonly journalBacked?: JournalBackedInMemoryFile | undefined;
}

export interface PartitionLogOptions extends LogRecoveryOptions {
  /** Wall clock time, only for messages. */
  readonly nowMs: number;
}

export interface PartitionLogDeps {
  /** Whether to buffer small appends in memory until the next sync, even without a journal. Default: false. */
  readonly buffersAppends?: boolean;
  readonly disk: Disk;
  readonly crc32c: Crc32c;
  readonly logger: Logger;
  /** The clock by which idempotent producers expire. Default: they never expire. */
  readonly clock?: Pick<Clock, 'monotonicMs'>;
  /** Limits the open segments of all logs of a broker. Default: the log has its own cache. */
  readonly cache?: OpenSegmentFileCache;
  readonly writes?: WrittenBytesCounter;
  /** Tracks free disk space, to reject appends before the disk is completely full. Default: no such check. */
  readonly space?: DiskSpaceReserveGuard;
  /**
   * Decompresses batches for look-ups by timestamp. Without it, a look-up finds only the compressed
   * batch, not the record in it.
   */
  readonly codecs?: Decompressor | undefined;
  /** Limits how many new logs are created or first synced at once. Default: no limit. */
  readonly newLogSlots?: Semaphore;
  /**
   * The write-ahead journal that all logs of the broker share. Default: the log gets its own files
   * immediately, and syncs each append there.
   */
  readonly journal?: PerLogJournalHandle;
  /** Syncs the data directory. Default: the log syncs it itself. */
  readonly syncParent?: () => Promise<void>;
  /**
   * Called after the first sync of new records, before they count as synced. Must record durably
   * that the log has records. Default: nothing.
   */
  holdsRecords?(): Promise<void>;
  /**
   * Must durably save `start` as the log start offset, so that recovery can tell deleted segments
   * from lost ones. Called when the log gets a second segment, and before old segments are deleted.
   * Without this callback, each segment's deletion is synced separately.
   */
  beginsAt?(start: Offset): Promise<void>;
  /**
   * Called before recovery truncates invalid data. Returns an I/O step for recovery to run, which
   * must record on disk that the log may now lack synced records. Default: does nothing.
   */
  beforeTruncation?(): DiskIoStep;
  /**
   * Called after a write or sync of the log has failed. The callback must record on disk that the
   * log has failed. Default: does nothing.
   */
  writeFailed?(): void;
  /**
   * Called whenever a read finds damage. If it returns true, the log stays online, and only reads
   * of damaged data fail. Default: the log goes offline.
   */
  continuesAfterDamage?(damage: LogError): boolean;
  /** Called once, when the log goes offline. */
  onOffline?(reason: LogError): void;
}

/** One log's access to the write-ahead journal that all logs of the broker share. */
export interface PerLogJournalHandle {
  readonly account: PerLogJournalEntryTracker;
  readonly journalBackedMemory: JournalBackedMemory;
  readonly tails: AppendBufferMemoryManager;
  /**
   * Called when a new log gets its first records and stores them only in the shared journal,
   * because it has no files of its own yet.
   */
  readonly onJournalBacked: (name: string) => void;
}

/**
 * Whether closing a log saves its indexes, producer snapshot and leader epochs. `all` always does,
 * `needed` skips them if they are cheap to rebuild, and `none` never does.
 */
export type FilesSavedOnLogClose = 'all' | 'needed' | 'none';

export interface AppendedBatchResult {
  readonly kind: 'appended';
  readonly baseOffset: Offset;
  readonly nextOffset: Offset;
  readonly bytes: number;
}

/** The result of an append that repeats an earlier batch. Nothing was written. */
export interface DuplicateBatchResult {
  readonly kind: 'duplicate';
  readonly baseOffset: Offset;
  readonly nextOffset: Offset;
  /** The maximum record timestamp of the batch that is already in the log. */
  readonly timestamp: number;
}

export type AppendResult = AppendedBatchResult | DuplicateBatchResult;

/** What to write to the checkpoints of the data directory for a log. */
export interface LogCheckpoint {
  readonly recoveryPoint: Offset;
  readonly localLogStartOffset: Offset;
  /** Call it once the checkpoint files that contain these offsets are durable. */
  readonly written: () => void;
}

export interface SegmentInfo {
  readonly baseOffset: Offset;
  readonly nextOffset: Offset;
  readonly sizeBytes: number;
}

export const appendedBatchResult = (
  baseOffset: Offset,
  nextOffset: Offset,
  bytes: number,
): AppendedBatchResult => ({
  kind: 'appended',
  baseOffset,
  nextOffset,
  bytes,
});
