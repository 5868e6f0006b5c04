/** The settings of share coordinators. They have Kafka's names if Kafka has them. */
import { PARTITIONS_PER_TOPIC_MAX } from '@relevo/controller/topics/topic-commands';
import {
  GIB,
  KIB,
  MIB,
  integerRangeSettingSchema,
  millisecondsSettingSchema,
} from './setting-types.ts';
import type { SettingDefinitions } from './setting-types.ts';

export const shareCoordinatorSettingDefinitions = {
  'share.coordinator.state.topic.num.partitions': {
    schema: integerRangeSettingSchema(1, PARTITIONS_PER_TOPIC_MAX).default(3),
    text:
      'Partitions of `__share_group_state`, the topic with the state of all queues. Only used when ' +
      'the topic is created, with the first share group.',
  },
  'share.coordinator.state.topic.replication.factor': {
    schema: integerRangeSettingSchema(1, 32_767).optional(),
    text: 'Replicas of `__share_group_state`. Share groups work once this many brokers are up.',
    defaultText: '`offsets.topic.replication.factor`',
  },
  'share.coordinator.state.topic.segment.bytes': {
    schema: integerRangeSettingSchema(64 * KIB, 2 * GIB - 1).default(16 * MIB),
    text: 'The segment size of `__share_group_state`, set when it is created.',
  },
  'share.coordinator.results.max.bytes': {
    schema: integerRangeSettingSchema(64 * KIB, GIB).default(32 * MIB),
    text:
      'The memory for results, progress and errors of jobs, per partition of ' +
      '`__share_group_state`. Each needs 512 bytes besides its data. Above this limit the oldest ' +
      'are deleted. For each 256 bytes, it also keeps one range of failed, cancelled or deleted jobs.',
  },
  'share.job.names.retention.ms': {
    schema: millisecondsSettingSchema(1000).default(3_600_000),
    text: 'For at least this long, a job keeps its `jobId` after all queues of its topic have finished it.',
  },
  'share.job.names.max.bytes': {
    schema: integerRangeSettingSchema(KIB, GIB).default(256 * MIB),
    text:
      'The memory for the names of jobs in each of the three partitions of `__relevo_idempotency`. ' +
      'Above it, new names are refused.',
  },
} satisfies SettingDefinitions;
