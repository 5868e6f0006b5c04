/** How a leader must treat the batches of Kafka's producers. */
import type { ProducerProtocolRules } from '@relevo/services/core/produce-request-handler';

export const KAFKA_PRODUCER_RULES: ProducerProtocolRules = {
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
export const KAFKA_TXN_V1_PRODUCER_RULES: ProducerProtocolRules = {
  ...KAFKA_PRODUCER_RULES,
  kind: 'kafkaTransactionsV1',
};
