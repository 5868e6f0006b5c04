/** The settings of share coordinators. They have Kafka's names if Kafka has them. */
import { PARTITIONS_PER_TOPIC_MAX } from '@relevo/controller/topic-commands';
import type { z } from 'zod';
import { GIB, KIB, MIB, integer } from './setting-types.ts';

type Fields = {
  readonly [Name in keyof Required<ShareCoordinatorConfig>]: z.ZodType<
    ShareCoordinatorConfig[Name]
  >;
};

export const shareCoordinatorFields: Fields = {
  'share.coordinator.state.topic.num.partitions': integer(1, PARTITIONS_PER_TOPIC_MAX).default(3),
  'share.coordinator.state.topic.replication.factor': integer(1, 32_767).optional(),
  'share.coordinator.state.topic.segment.bytes': integer(64 * KIB, 2 * GIB - 1).default(16 * MIB),
  'share.coordinator.results.max.bytes': integer(64 * KIB, GIB).default(32 * MIB),
};

export interface ShareCoordinatorConfig {
  /**
   * Partitions of `__share_group_state`, the topic with the state of all queues. Only used when the
   * topic is created, with the first share group. Default: 3.
   */
  readonly 'share.coordinator.state.topic.num.partitions': number;
  /**
   * Replicas of `__share_group_state`. Share groups work once this many brokers are up. Default:
   * `offsets.topic.replication.factor`.
   */
  readonly 'share.coordinator.state.topic.replication.factor'?: number | undefined;
  /** The segment size of `__share_group_state`, set when it is created. Default: 16 MiB. */
  readonly 'share.coordinator.state.topic.segment.bytes': number;
  /**
   * The memory for results, progress and errors of jobs, per partition of `__share_group_state`.
   * Each needs 512 bytes besides its data. Above this limit the oldest are deleted. Default: 32 MiB.
   */
  readonly 'share.coordinator.results.max.bytes': number;
}
