/** The settings of producers and transactions. They have Kafka's names if Kafka has them. */
import { PARTITIONS_PER_TOPIC_MAX } from '@relevo/controller/topics/topic-commands';
import { GIB, KIB, MIB, integerRangeSettingSchema } from './setting-types.ts';
import type { SettingDefinitions } from './setting-types.ts';

const INT32_MAX = 2 ** 31 - 1;

export const transactionSettingDefinitions = {
  'producer.id.expiration.ms': {
    schema: integerRangeSettingSchema(1000, INT32_MAX).default(86_400_000),
    text:
      'A partition forgets a producer this long after its last batch or marker, unless its ' +
      'transaction is open. Keep it above the delivery timeout of all producers, or a repeated ' +
      'batch may be written twice.',
  },
  'producer.id.min.age.ms': {
    schema: integerRangeSettingSchema(1000, INT32_MAX).default(900_000),
    text:
      'When the memory budget for producers is full, a partition may forget those that have been ' +
      'idle this long. Keep it above their delivery timeout. If `producer.id.expiration.ms` is ' +
      'set, that value replaces this one.',
  },
  'transaction.state.log.num.partitions': {
    schema: integerRangeSettingSchema(1, PARTITIONS_PER_TOPIC_MAX).default(3),
    text:
      'Partitions of `__transaction_state`, the topic with the state of all transactions. Only ' +
      'used when the topic is created. The transactions of a partition share their syncs, so one ' +
      'per broker is enough.',
  },
  'transaction.state.log.replication.factor': {
    schema: integerRangeSettingSchema(1, 32_767).optional(),
    text:
      'Replicas of `__transaction_state`. Transactions work once this many brokers are up, because ' +
      'only then the topic is created.',
    defaultText: '`default.replication.factor`, at most 3',
  },
  'transaction.state.log.segment.bytes': {
    schema: integerRangeSettingSchema(64 * KIB, 2 * GIB - 1).default(16 * MIB),
    text:
      'The segment size of `__transaction_state`, set when it is created. Small segments are ' +
      'compacted sooner, so a new coordinator loads faster.',
  },
  'transaction.max.timeout.ms': {
    schema: integerRangeSettingSchema(1, INT32_MAX).default(900_000),
    text: 'The highest transaction timeout that producers may ask for.',
  },
  'transaction.stall.ms': {
    schema: integerRangeSettingSchema(1000, INT32_MAX).default(60_000),
    text:
      'A transaction counts as stalled if it has held back the last stable offset of a partition ' +
      'for this long. A log line, a metric and an alert then name it.',
  },
  'transactional.id.expiration.ms': {
    schema: integerRangeSettingSchema(1000, INT32_MAX).default(604_800_000),
    text: 'Coordinators forget a transactional id this long after its last transaction.',
  },
  'transactional.ids.per.partition.max': {
    schema: integerRangeSettingSchema(1, 10_000_000).default(250_000),
    text:
      'The maximum number of transactional ids in one partition of `__transaction_state`. New ids ' +
      'above it are refused.',
  },
} satisfies SettingDefinitions;
