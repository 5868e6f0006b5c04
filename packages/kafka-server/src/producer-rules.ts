/** How a leader must treat the batches of Kafka's producers. */
import type { ProducerRules } from '@relevo/services/core/produce-request-handler';

export const KAFKA_PRODUCER: ProducerRules = {
  kind: 'kafka',
  keepsSequence: true,
  // KafkaJS and franz-go do so.
  mayReuseSequences: true,
  // All Kafka clients retry this code, and know that nothing was written.
  retryLaterCode: 'NOT_ENOUGH_REPLICAS',
  // They would retry CORRUPT_MESSAGE in vain, until their later batches had timed out too.
  malformedBatchCode: 'INVALID_RECORD',
};

/** A producer with `transaction.version` 1, whose epoch and sequence continue across transactions. */
export const KAFKA_TRANSACTIONS_V1_PRODUCER: ProducerRules = {
  ...KAFKA_PRODUCER,
  kind: 'kafkaTransactionsV1',
};
