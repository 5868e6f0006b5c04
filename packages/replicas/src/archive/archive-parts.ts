/**
 * The options, dependencies and helpers shared by a broker's code for tiered storage and backups.
 */
import type { RestorePointCatalog } from '@relevo/archive/restore-point-catalog';
import type {
  UnstoredArchiveObject,
  ArchiveObjectStoreClient,
} from '@relevo/archive/archive-object-store-client';
import type {
  ArchivedLogReader,
  ArchivedLogReaderOptions,
} from '@relevo/archive/archived-log-reader';
import type { RoundTripTimeDeps } from '@relevo/base/connect-latency';
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import type { BrokerId } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { Semaphore } from '@relevo/base/semaphore';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import type { ArchivePointer } from '@relevo/controller/parts/archive';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import type { PointerProposal } from '@relevo/rpc/gen/cluster/archive';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import type { Partition } from '../partition.ts';
import type { HighWatermarkPauses } from '../high-watermark-pauses.ts';

export interface ArchiveOptions extends ArchivedLogReaderOptions {
  /**
   * Whether restore points are made regularly. If so, all topics are uploaded, not only tiered
   * ones.
   */
  readonly backsUp: boolean;
  /**
   * `archive.range.bytes`: a partition uploads its new records as one object when they reach this
   * size.
   */
  readonly rangeBytes: number;
  /**
   * `archive.range.ms`: a partition uploads its new records when they have waited this long, even
   * if they are smaller than `rangeBytes`.
   */
  readonly rangeMs: number;
  /** For how long new backups may still contain records that were deleted from the log (`backup.retention.ms`). */
  readonly refreshMs: number;
  /**
   * `remote.log.manager.copy.max.bytes.per.second`: limits a broker's uploads to the object store.
   */
  readonly copyBytesPerSecond: number;
}

export interface ArchiveEnvironment
  extends
    RoundTripTimeDeps,
    Pick<InjectableIoPorts, 'clock' | 'timers' | 'random' | 'logger' | 'crc32c' | 'memory'> {
  readonly expiry: ExpiryClock;
  readonly localId: BrokerId;
  readonly table: LocalReplicaRegistry;
  readonly holds: HighWatermarkPauses;
  readonly objects: ArchiveObjectStoreClient;
  readonly image: () => ClusterImage;
  /**
   * Has the controller write an entry into the folder's history, after all committed uploads.
   * Rejects if another cluster keeps the folder.
   */
  readonly recordHistory: () => Promise<unknown>;
  readonly settingsOf: (topic: LiveOrSoftDeletedTopic) => TopicSettings;
}

export interface ArchiveUploadDeps extends ArchiveEnvironment {
  readonly options: ArchiveOptions;
  readonly catalog: RestorePointCatalog;
  readonly remote: ArchivedLogReader;
  /**
   * Limits concurrent uploads to the object store. Each range of records that is read into memory
   * for an upload holds one slot.
   */
  readonly slots: Semaphore;
  /**
   * Uploads an object within the broker's rate limit. Rejects if this node's object store is not
   * that of its cluster.
   */
  readonly put: (object: UnstoredArchiveObject) => Promise<void>;
  /**
   * Asks the controller to record which of a partition's records are in the object store. Resolves
   * when the outcome is known or the broker stops. See `ArchivePointerCommitQueue.propose`.
   */
  readonly propose: (proposal: PointerProposal) => Promise<void>;
}

/**
 * Whether the local log is consistent with the partition's records in the object store. False if
 * the log ends before the uploaded records do, or has different records at their offsets, as after
 * an unclean election.
 */
export function isLogConsistentWithArchive(partition: Partition, pointer: ArchivePointer): boolean {
  const { manifest, endOffset, lastEpoch } = pointer;
  if (partition.logEndOffset < endOffset) return false;
  if (manifest === undefined || endOffset <= partition.localLogStartOffset) return true;
  return partition.epochAt(endOffset - 1) === lastEpoch;
}
