/** Prometheus metrics for the Kafka protocol: open connections, request latencies and errors. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { Counter, Histogram, Metrics } from '@relevo/base/ports';
import type { FetchResponse } from '@relevo/kafka-protocol/gen/fetch-response';
import type { MetadataResponse } from '@relevo/kafka-protocol/gen/metadata-response';
import type { ProduceResponse } from '@relevo/kafka-protocol/gen/produce-response';

const NAMES: Readonly<Record<number, string>> = {
  0: 'Produce',
  1: 'Fetch',
  2: 'ListOffsets',
  3: 'Metadata',
  8: 'OffsetCommit',
  9: 'OffsetFetch',
  10: 'FindCoordinator',
  11: 'JoinGroup',
  12: 'Heartbeat',
  13: 'LeaveGroup',
  14: 'SyncGroup',
  15: 'DescribeGroups',
  16: 'ListGroups',
  17: 'SaslHandshake',
  18: 'ApiVersions',
  19: 'CreateTopics',
  20: 'DeleteTopics',
  21: 'DeleteRecords',
  22: 'InitProducerId',
  23: 'OffsetForLeaderEpoch',
  24: 'AddPartitionsToTxn',
  25: 'AddOffsetsToTxn',
  26: 'EndTxn',
  27: 'WriteTxnMarkers',
  28: 'TxnOffsetCommit',
  29: 'DescribeAcls',
  30: 'CreateAcls',
  31: 'DeleteAcls',
  32: 'DescribeConfigs',
  33: 'AlterConfigs',
  34: 'AlterReplicaLogDirs',
  35: 'DescribeLogDirs',
  36: 'SaslAuthenticate',
  37: 'CreatePartitions',
  38: 'CreateDelegationToken',
  39: 'RenewDelegationToken',
  40: 'ExpireDelegationToken',
  41: 'DescribeDelegationToken',
  42: 'DeleteGroups',
  43: 'ElectLeaders',
  44: 'IncrementalAlterConfigs',
  45: 'AlterPartitionReassignments',
  46: 'ListPartitionReassignments',
  47: 'OffsetDelete',
  48: 'DescribeClientQuotas',
  49: 'AlterClientQuotas',
  50: 'DescribeUserScramCredentials',
  51: 'AlterUserScramCredentials',
  55: 'DescribeQuorum',
  60: 'DescribeCluster',
  61: 'DescribeProducers',
  64: 'UnregisterBroker',
  65: 'DescribeTransactions',
  66: 'ListTransactions',
  68: 'ConsumerGroupHeartbeat',
  69: 'ConsumerGroupDescribe',
  74: 'ListConfigResources',
  75: 'DescribeTopicPartitions',
  76: 'ShareGroupHeartbeat',
  77: 'ShareGroupDescribe',
  78: 'ShareFetch',
  79: 'ShareAcknowledge',
  80: 'AddRaftVoter',
  81: 'RemoveRaftVoter',
  90: 'DescribeShareGroupOffsets',
  91: 'AlterShareGroupOffsets',
  92: 'DeleteShareGroupOffsets',
  17_000: 'MirrorSource',
};
export const apiNameOf = (key: number): string => NAMES[key] ?? String(key);

const ERROR_NAMES: ReadonlyMap<number, string> = new Map(
  Object.entries(ERROR_CODE_TABLE).map(([name, { number }]) => [number, name]),
);

/** Buckets of the request latency histogram: 0.1 ms to 10 s, growing by factors of about three. */
const BUCKETS_S: readonly number[] = [
  0.0001, 0.0003, 0.001, 0.002, 0.003, 0.005, 0.01, 0.03, 0.1, 0.3, 1, 3, 10,
];
/** How many levels of nested lists, such as topics and partitions, are searched for error codes. */
const DEPTH = 3;
/** How many items of each list in a response are searched for error codes. */
const ITEMS_MAX = 1_000;

export class KafkaApiMetrics {
  readonly #metrics: Metrics;
  readonly #seconds = new Map<number, Histogram>();
  readonly #errors = new Map<string, Counter>();

  constructor(metrics: Metrics, connections: () => number) {
    this.#metrics = metrics;
    metrics.measure('relevo_kafka_connections', 'Open connections of Kafka clients.', () => [
      { value: connections() },
    ]);
  }

  answered(key: number, ms: number, response: unknown): void {
    const seconds = this.#seconds.getOrInsertComputed(key, () => {
      const help = 'Time from the arrival of a request of a Kafka client to its response.';
      const labels = { api: apiNameOf(key) };
      return this.#metrics.histogram('relevo_kafka_seconds', help, BUCKETS_S, labels);
    });
    seconds.observe(ms / 1000);
    forEachErrorCode(key, response, (error) => this.#countError(key, error));
  }

  #countError(key: number, error: number): void {
    const code = ERROR_NAMES.get(error) ?? String(error);
    const id = `${key} ${code}`;
    const counter = this.#errors.getOrInsertComputed(id, () => {
      const help = 'Errors in responses to Kafka clients, one for each partition, topic or group.';
      const labels = { api: apiNameOf(key), error: code };
      return this.#metrics.counter('relevo_kafka_errors_total', help, labels);
    });
    counter.add(1);
  }
}

/**
 * Calls `found` for each error code in a response. Produce and Fetch are frequent, and Metadata is
 * large, so their fields are read directly instead of by the generic search.
 */
export function forEachErrorCode(
  key: number,
  response: unknown,
  found: (error: number) => void,
): void {
  if (key === 0) {
    // The cast is safe, because API key 0 is Produce.
    const { responses = [] } = (response ?? {}) as Partial<ProduceResponse>;
    for (const { partitionResponses } of responses) {
      for (const { errorCode } of partitionResponses) if (errorCode !== 0) found(errorCode);
    }
  } else if (key === 1) {
    const { responses = [], errorCode = 0 } = (response ?? {}) as Partial<FetchResponse>;
    if (errorCode !== 0) found(errorCode);
    for (const { partitions } of responses) {
      for (const { errorCode: code } of partitions) if (code !== 0) found(code);
    }
  } else if (key === 3) {
    const { topics = [], errorCode = 0 } = (response ?? {}) as Partial<MetadataResponse>;
    if (errorCode !== 0) found(errorCode);
    for (const topic of topics) {
      if (topic.errorCode !== 0) found(topic.errorCode);
      for (const { errorCode: code } of topic.partitions) if (code !== 0) found(code);
    }
  } else search(response, DEPTH, found);
}

function search(value: unknown, depth: number, found: (error: number) => void): void {
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return;
  for (const [name, field] of Object.entries(value)) {
    if (name === 'errorCode' && typeof field === 'number' && field !== 0) found(field);
    if (!Array.isArray(field) || depth === 0) continue;
    for (const item of field.slice(0, ITEMS_MAX)) search(item, depth - 1, found);
  }
}
