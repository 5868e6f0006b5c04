/** The dependencies that all share partitions of one broker use. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import type { ShareSettings } from '@relevo/controller/settings/group-config';
import type { ClusterImage } from '@relevo/controller/image';
import type { CoordinatorTime } from '@relevo/coordination/shard';
import type { ShareCoordinatorCalls } from '@relevo/coordination/shares/share-calls';
import type { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { CompressionCodecs } from '@relevo/record/compression';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import type { QueueRateLimits } from '../rate/rate-limits.ts';
import type { SharePartitionBatchCache } from './share-partition-batch-cache.ts';
import type { DeadLetterTopicAppender } from './dead-letter-topic-appender.ts';
import type { LeaderJobDeliveryLease } from './leader-job-delivery-lease.ts';
import type { ShareReadLimiter } from './read-limiter.ts';
import type { CancelledOrOrphanedJobListener } from './share-io.ts';
import type { ShareMetrics } from './share-metrics.ts';

export interface SharePartitionDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'random' | 'logger' | 'memory' | 'crc32c'
> {
  readonly stateBudgets: StateMemoryBudgets;
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
  readonly image: () => ClusterImage;
  readonly partitions: PartitionIo;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
  readonly producerIds: { take(kind: { isLasting: true }): Promise<{ readonly id: number }> };
  readonly coordinators: Pick<
    InternalTopicCoordinatorRouter<ShareCoordinatorCalls>,
    'call' | 'callHere' | 'callShard' | 'locate' | 'topic'
  >;
  readonly settingsOf: (group: string) => ShareSettings;
  /**
   * How long a share group member keeps its acquired records after its connection has broken
   * (`group.consumer.disconnect.grace.ms`).
   */
  readonly graceMs: number;
  readonly deliveryLease: LeaderJobDeliveryLease;
  readonly rateLimits: QueueRateLimits;
  readonly lockWatchers: Set<CancelledOrOrphanedJobListener>;
  readonly cache: SharePartitionBatchCache;
  readonly reads: ShareReadLimiter;
  /** Returns the byte limit for the records in one fetch response. It is lower while memory is short. */
  readonly readBytes: () => number;
  readonly deadLetterTopics: DeadLetterTopicAppender;
  readonly shareMetrics: ShareMetrics;
}

export const readMonotonicAndWallTime = ({ clock }: SharePartitionDeps): CoordinatorTime => ({
  monotonicMs: clock.monotonicMs(),
  wallMs: clock.wallMs(),
});
