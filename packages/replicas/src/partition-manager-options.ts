/** The options and dependencies of `PartitionManager`, which runs a broker's replicas. */
import type { ArchiveObjectStoreClient } from '@relevo/archive/archive-object-store-client';
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import type { BrokerEpoch, BrokerId } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { ReplicationThrottleLookup } from '@relevo/controller/moves/copy-limits';
import type { ClusterImage } from '@relevo/controller/image';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { CompressionCodecs } from '@relevo/record/compression';
import type {
  ReportReplicasRequest,
  ReportReplicasResponse,
} from '@relevo/rpc/gen/cluster/controller';
import type { ArchiveEnvironment, ArchiveOptions } from './archive/archive-parts.ts';
import type { ArchivePointerCommitQueueDeps } from './archive/archive-pointer-commit-queue.ts';
import type { LogCleanerOptions } from './cleanup/log-cleaner.ts';
import type { DeletedRecordEraserOptions } from './cleanup/deleted-record-eraser.ts';
import type { AlterPartitionsSender } from './replication/isr-proposals.ts';
import type { BrokerLease } from './lease.ts';
import type { LogScrubberOptions } from './integrity/log-scrubber.ts';

export interface PartitionManagerDeps extends InjectableIoPorts, ArchivePointerCommitQueueDeps {
  readonly expiry: ExpiryClock;
  readonly objects: ArchiveObjectStoreClient;
  readonly recordHistory: ArchiveEnvironment['recordHistory'];
  readonly codecs: CompressionCodecs;
  /** The broker's data directory. The caller opens and closes it. */
  readonly directory: LogDirectory;
  /** Proposes in-sync sets to the active controller. Rejects if the outcome is unknown. */
  readonly alterPartitions: AlterPartitionsSender;
  /**
   * Reports offline replicas of this broker to the active controller. Rejects if the outcome is
   * unknown.
   */
  readonly reportReplicas: (request: ReportReplicasRequest) => Promise<ReportReplicasResponse>;
  readonly image: () => ClusterImage;
  /** This broker's epoch; undefined until the running process has registered with the controller. */
  readonly brokerEpoch: () => BrokerEpoch | undefined;
  /** Valid while the controller has answered a heartbeat within the session timeout. */
  readonly lease: BrokerLease;
  /** Called with the duration of a successful sync of a log, which shows that the disk works. */
  readonly synced: (tookMs: number) => void;
  /** Makes an asynchronous test write, and returns its duration. By default, the disk is assumed to be fast. */
  readonly writeMs?: () => Promise<number>;
  /** Whether the disk is too slow for this broker to be unfenced. Default: never. */
  readonly diskHangs?: () => boolean;
  /** Looks up a broker's throttle for reassignments. Default: no broker has a throttle. */
  readonly throttleOf?: ReplicationThrottleLookup;
}

export interface PartitionManagerOptions {
  readonly brokerId: BrokerId;
  readonly clusterId: string;
  readonly topicDefaults: TopicSettings;
  /** `replica.lag.time.max.ms`. */
  readonly replicaLagMs: number;
  /** `broker.session.timeout.ms`. */
  readonly sessionTimeoutMs: number;
  /** Whether `replica.selector.class` lets clients read from followers. Default: false. */
  readonly hasFollowerReads?: boolean;
  /** `replica.quiet.ms`. */
  readonly quietMs: number;
  /** `log.retention.check.interval.ms`. */
  readonly retentionCheckMs: number;
  /** `producer.id.expiration.ms`. */
  readonly producerIdExpirationMs: number;
  /**
   * How long the leftover directory of a deleted topic is kept
   * (`deleted.topic.directory.retention.ms`).
   */
  readonly strayDelayMs: number;
  readonly scrub: LogScrubberOptions;
  readonly clean: LogCleanerOptions;
  /** Options for erasing deleted records from the disk within a deadline. Default: no deadline. */
  readonly erase?: DeletedRecordEraserOptions;
  readonly archive: ArchiveOptions;
  /** `metrics.topics.max`. */
  readonly topicMetricsMax: number;
}
