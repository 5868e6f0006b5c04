/** The settings of producers and transactions. They have Kafka's names if Kafka has them. */
import { PARTITIONS_PER_TOPIC_MAX } from '@relevo/controller/topic-commands';
import type { z } from 'zod';
import { GIB, KIB, MIB, integer } from './setting-types.ts';

const INT32_MAX = 2 ** 31 - 1;

/** The transaction setting whose default depends on another setting. */
type Derived = 'transaction.state.log.replication.factor';
type Fields = Readonly<Record<Exclude<keyof TransactionConfig, Derived>, z.ZodType<number>>> &
  Readonly<Record<Derived, z.ZodType<number | undefined>>>;

export const transactionFields: Fields = {
  'producer.id.expiration.ms': integer(1000, INT32_MAX).default(86_400_000),
  'producer.id.min.age.ms': integer(1000, INT32_MAX).default(900_000),
  'transaction.state.log.num.partitions': integer(1, PARTITIONS_PER_TOPIC_MAX).default(3),
  'transaction.state.log.replication.factor': integer(1, 32_767).optional(),
  'transaction.state.log.segment.bytes': integer(64 * KIB, 2 * GIB - 1).default(16 * MIB),
  'transaction.max.timeout.ms': integer(1, INT32_MAX).default(900_000),
  'transaction.stall.ms': integer(1000, INT32_MAX).default(60_000),
  'transactional.id.expiration.ms': integer(1000, INT32_MAX).default(604_800_000),
  'transactional.ids.per.partition.max': integer(1, 10_000_000).default(250_000),
};

export interface TransactionConfig {
  /**
   * A partition forgets a producer this long after its last batch or marker, unless its transaction is open. Keep it
   * above the delivery timeout of all producers, or a repeated batch may be written twice. Default: 86,400,000.
   */
  readonly 'producer.id.expiration.ms': number;
  /**
   * When the memory budget for producers is full, a partition may forget those that have been idle this long. Keep it
   * above their delivery timeout. If `producer.id.expiration.ms` is set, that value replaces this one. Default: 900,000.
   */
  readonly 'producer.id.min.age.ms': number;
  /**
   * Partitions of `__transaction_state`, the topic with the state of all transactions. Only used when
   * the topic is created. The transactions of a partition share their syncs, so one per broker is enough. Default: 3.
   */
  readonly 'transaction.state.log.num.partitions': number;
  /**
   * Replicas of `__transaction_state`. Transactions work once this many brokers are up, because only then
   * the topic is created. A lower `default.replication.factor` also applies here. Default: 3.
   */
  readonly 'transaction.state.log.replication.factor': number;
  /**
   * The segment size of `__transaction_state`, set when it is created. Small segments are compacted
   * sooner, so a new coordinator loads faster. Default: 16 MiB.
   */
  readonly 'transaction.state.log.segment.bytes': number;
  /** The highest transaction timeout that producers may ask for. Default: 900,000. */
  readonly 'transaction.max.timeout.ms': number;
  /**
   * A transaction counts as stalled if it has held back the last stable offset of a partition for this
   * long. A log line, a metric and an alert then name it. Default: 60,000.
   */
  readonly 'transaction.stall.ms': number;
  /** Coordinators forget a transactional id this long after its last transaction. Default: 604,800,000. */
  readonly 'transactional.id.expiration.ms': number;
  /**
   * The maximum number of transactional ids in one partition of `__transaction_state`. New ids above
   * it are refused. Default: 250,000.
   */
  readonly 'transactional.ids.per.partition.max': number;
}
