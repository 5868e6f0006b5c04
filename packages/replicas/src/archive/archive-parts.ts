/** The options, dependencies and helpers that the parts of a broker's archive share. */
import type { Catalog } from '@relevo/archive/catalog';
import type { ObjectBuilder, Objects } from '@relevo/archive/objects';
import type { RemoteLogs, RemoteLogsOptions } from '@relevo/archive/remote-logs';
import type { DistanceDeps } from '@relevo/base/distance';
import type { BrokerId } from '@relevo/base/ids';
import type { Ports } from '@relevo/base/ports';
import type { Semaphore } from '@relevo/base/semaphore';
import type { ClusterImage, StoredTopic } from '@relevo/controller/image';
import type { ArchivePointer } from '@relevo/controller/parts/archive';
import type { TopicSettings } from '@relevo/controller/topic-config';
import type { PointerProposal } from '@relevo/rpc/gen/cluster/archive';
import type { PartitionTable } from '../partition-table.ts';
import type { Partition } from '../partition.ts';

export interface ArchiveOptions extends RemoteLogsOptions {
  /**
   * Whether restore points are made regularly. If so, all topics are uploaded, not only tiered
   * ones.
   */
  readonly backsUp: boolean;
  /** `archive.range.bytes`. */
  readonly rangeBytes: number;
  /** `archive.range.ms`. */
  readonly rangeMs: number;
  /** `remote.log.manager.copy.max.bytes.per.second`. */
  readonly copyBytesPerSecond: number;
}

export interface ArchiveEnvironment
  extends
    DistanceDeps,
    Pick<Ports, 'clock' | 'timers' | 'random' | 'logger' | 'crc32c' | 'memory'> {
  readonly localId: BrokerId;
  readonly table: PartitionTable;
  readonly objects: Objects;
  readonly image: () => ClusterImage;
  readonly settingsOf: (topic: StoredTopic) => TopicSettings;
}

export interface ArchiveParts extends ArchiveEnvironment {
  readonly options: ArchiveOptions;
  readonly catalog: Catalog;
  readonly remote: RemoteLogs;
  /** Limits concurrent uploads: each range that is held in memory takes one slot. */
  readonly slots: Semaphore;
  /**
   * Uploads an object within the broker's rate limit. Rejects if this node's object store is not
   * that of its cluster.
   */
  readonly put: (object: ObjectBuilder) => Promise<void>;
  /**
   * Asks the controller to record which of a partition's records are in the object store. Resolves
   * when the outcome is known or the broker stops. See `PointerCommits.propose`.
   */
  readonly propose: (proposal: PointerProposal) => Promise<void>;
}

/**
 * Whether the local log continues the partition's uploaded records. It does not if it lacks
 * uploaded records or has others in their place, as after an unclean election.
 */
export function continuesUploads(partition: Partition, pointer: ArchivePointer): boolean {
  const { manifest, endOffset, lastEpoch } = pointer;
  if (partition.logEndOffset < endOffset) return false;
  if (manifest === undefined || endOffset <= partition.localLogStartOffset) return true;
  return partition.epochAt(endOffset - 1) === lastEpoch;
}
