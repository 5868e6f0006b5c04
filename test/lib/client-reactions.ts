/**
 * What Kafka's clients do with each code, by default. It was read from their sources:
 *
 *     Java 4.3          Sender, TransactionManager, the two FetchCollectors, the coordinators' response handlers
 *     librdkafka 2.12   rdkafka_request.c, rdkafka_fetcher.c, rdkafka_cgrp.c, rdkafka_txnmgr.c
 *     franz-go 1.22     kerr.go, sink.go, source.go, client.go, consumer_group.go, txn.go
 *     sarama 1.62       async_producer.go, consumer.go, consumer_group.go, offset_manager.go, transaction_manager.go
 *     KafkaJS 2.2.4     protocol/error.js, sendMessages.js, eosManager, runner.js, consumerGroup.js, cluster
 *     ruby-kafka 1.5    produce_operation.rb, fetcher.rb, consumer.rb, consumer_group.rb, transaction_manager.rb
 *
 * Fluentd uses ruby-kafka. After an `end`, it waits for 30 s and starts at its last commit.
 */
import type { ErrorCode } from '@relevo/base/errors';

const CLIENTS = ['Java', 'librdkafka', 'franz-go', 'sarama', 'KafkaJS', 'ruby-kafka'] as const;
type Client = (typeof CLIENTS)[number];

/**
 * With `new epoch`, a producer sends its open batches again under other numbers. With `reset`, a
 * consumer follows `auto.offset.reset`. With `rejoin`, it gives up its partitions. With `end`, the
 * client gives the operation up, and tells the application.
 */
type Reaction = 'success' | 'retry' | 'new epoch' | 'reset' | 'rejoin' | 'end';

type Row = readonly [
  apis: RegExp,
  codes: readonly ErrorCode[],
  usual: Reaction,
  exceptions?: Partial<Record<Client, Reaction>>,
];

const PRODUCE = /^(Produce|batches)$/;
const FETCH = /^Fetch$/;
const MEMBERS = /^(JoinGroup|SyncGroup|\w*Heartbeat)$/;
const TRANSACTIONS = /^(AddPartitionsToTxn|AddOffsetsToTxn|EndTxn)$/;
const NO_LEADER = [
  'NOT_LEADER_OR_FOLLOWER',
  'STORAGE_ERROR',
  'UNKNOWN_TOPIC_OR_PARTITION',
] as const;
const OTHER_EPOCH = ['FENCED_LEADER_EPOCH', 'UNKNOWN_LEADER_EPOCH'] as const;
const NO_COORDINATOR = ['COORDINATOR_NOT_AVAILABLE', 'NOT_COORDINATOR'] as const;
const NOT_LOADED = [...NO_COORDINATOR, 'COORDINATOR_LOAD_IN_PROGRESS'] as const;

/** The first row that fits counts. A code without a row counts as the end. */
// prettier-ignore
const REACTIONS: readonly Row[] = [
  [PRODUCE, ['DUPLICATE_SEQUENCE_NUMBER'], 'success', { KafkaJS: 'end', 'ruby-kafka': 'end' }],
  [PRODUCE, ['STORAGE_ERROR'], 'retry', { 'ruby-kafka': 'end' }],
  [PRODUCE, [...NO_LEADER, 'LEADER_NOT_AVAILABLE', 'REQUEST_TIMED_OUT'], 'retry'],
  [PRODUCE, ['NOT_ENOUGH_REPLICAS', 'NOT_ENOUGH_REPLICAS_AFTER_APPEND'], 'retry'],
  [PRODUCE, ['CORRUPT_MESSAGE'], 'retry', { 'franz-go': 'end' }],
  [PRODUCE, NOT_LOADED, 'retry', { sarama: 'end', 'ruby-kafka': 'end' }],
  [PRODUCE, [...OTHER_EPOCH, 'OFFSET_NOT_AVAILABLE', 'CONCURRENT_TRANSACTIONS'], 'retry', { librdkafka: 'end', sarama: 'end', 'ruby-kafka': 'end' }],
  // librdkafka ends after a sequence error of its oldest batch.
  [PRODUCE, ['OUT_OF_ORDER_SEQUENCE_NUMBER', 'UNKNOWN_PRODUCER_ID'], 'new epoch', { sarama: 'end', KafkaJS: 'end', 'ruby-kafka': 'end' }],
  [PRODUCE, ['INVALID_PRODUCER_EPOCH'], 'end', { 'franz-go': 'new epoch' }],

  [FETCH, ['NOT_LEADER_OR_FOLLOWER', 'UNKNOWN_TOPIC_OR_PARTITION'], 'retry'],
  [FETCH, ['STORAGE_ERROR', ...OTHER_EPOCH, 'OFFSET_NOT_AVAILABLE', 'FETCH_SESSION_ID_NOT_FOUND'], 'retry', { 'ruby-kafka': 'end' }],
  [FETCH, ['UNKNOWN_TOPIC_ID'], 'retry', { KafkaJS: 'end', 'ruby-kafka': 'end' }],
  [FETCH, ['LEADER_NOT_AVAILABLE'], 'retry', { Java: 'end' }],
  [FETCH, ['REQUEST_TIMED_OUT', 'NOT_ENOUGH_REPLICAS'], 'retry', { Java: 'end', librdkafka: 'end', 'ruby-kafka': 'end' }],
  [FETCH, ['UNKNOWN_SERVER_ERROR'], 'end', { Java: 'retry', sarama: 'retry' }],
  [FETCH, ['OFFSET_OUT_OF_RANGE'], 'reset', { sarama: 'end' }],

  [/^FindCoordinator$/, ['COORDINATOR_NOT_AVAILABLE'], 'retry'],
  [/^SyncGroup$/, ['COORDINATOR_LOAD_IN_PROGRESS'], 'retry', { Java: 'end', 'ruby-kafka': 'end' }],
  [/^SyncGroup$/, ['UNKNOWN_MEMBER_ID', 'ILLEGAL_GENERATION'], 'rejoin', { 'ruby-kafka': 'end' }],
  [/^Heartbeat$/, ['COORDINATOR_LOAD_IN_PROGRESS'], 'retry', { 'ruby-kafka': 'end' }],
  [/^Heartbeat$/, ['NOT_COORDINATOR'], 'retry', { KafkaJS: 'rejoin' }],
  [/^(JoinGroup|SyncGroup|Heartbeat)$/, ['COORDINATOR_NOT_AVAILABLE'], 'retry', { 'ruby-kafka': 'end' }],
  [MEMBERS, [...NOT_LOADED, 'MEMBER_ID_REQUIRED'], 'retry'],
  [MEMBERS, ['UNKNOWN_MEMBER_ID', 'ILLEGAL_GENERATION', 'FENCED_MEMBER_EPOCH', 'REBALANCE_IN_PROGRESS'], 'rejoin'],
  [/^OffsetFetch$/, NOT_LOADED, 'retry', { 'ruby-kafka': 'end' }],
  [/^OffsetCommit$/, NOT_LOADED, 'retry', { 'ruby-kafka': 'rejoin' }],
  [/^OffsetCommit$/, ['UNKNOWN_TOPIC_OR_PARTITION', 'REQUEST_TIMED_OUT'], 'retry', { 'franz-go': 'end', 'ruby-kafka': 'rejoin' }],
  [/^OffsetCommit$/, ['UNKNOWN_MEMBER_ID', 'ILLEGAL_GENERATION'], 'rejoin', { sarama: 'end' }],

  [/^InitProducerId$/, [...NOT_LOADED, 'CONCURRENT_TRANSACTIONS'], 'retry', { 'ruby-kafka': 'end' }],
  [TRANSACTIONS, [...NOT_LOADED, 'CONCURRENT_TRANSACTIONS'], 'retry', { KafkaJS: 'end', 'ruby-kafka': 'end' }],
  // KafkaJS means to retry these, but looks for them under names that it does not give them.
  [/^TxnOffsetCommit$/, NOT_LOADED, 'retry', { KafkaJS: 'end', 'ruby-kafka': 'end' }],
  [/^TxnOffsetCommit$/, ['UNKNOWN_TOPIC_OR_PARTITION'], 'retry', { 'franz-go': 'end', 'ruby-kafka': 'end' }],
  [/^TxnOffsetCommit$/, ['REQUEST_TIMED_OUT'], 'retry', { 'franz-go': 'end', KafkaJS: 'end', 'ruby-kafka': 'end' }],

  // These rows are from Java and franz-go alone.
  [/^ShareFetch$/, [...NO_LEADER, ...OTHER_EPOCH, 'UNKNOWN_TOPIC_ID', 'SHARE_SESSION_NOT_FOUND'], 'retry'],
  [/^ShareFetch$/, ['UNKNOWN_SERVER_ERROR'], 'retry', { 'franz-go': 'end' }],
  [/^ShareAcknowledge$/, ['REQUEST_TIMED_OUT', 'STORAGE_ERROR'], 'retry'],
];

function reactionOf(client: Client, api: string, code: string | undefined): Reaction {
  if (code === undefined) return 'success';
  const row = REACTIONS.find(
    ([apis, codes]) => apis.test(api) && codes.some((one) => one === code),
  );
  return row?.[3]?.[client] ?? row?.[2] ?? 'end';
}

/** The clients that do not retry this code. */
export const notRetrying = (api: string, code: string | undefined): Client[] =>
  CLIENTS.filter((client) => reactionOf(client, api, code) !== 'retry');

export const codesIn = (answer: string): string[] => [
  ...new Set(answer.match(/\b[A-Z]+_[A-Z_\d]+\b/g)),
];

export interface Harm {
  readonly kind: 'loses' | 'repeats' | 'stops';
  readonly text: string;
}

/** What it costs that a client reacts to a code of Relevo's in another way than to Kafka's answer. */
function costOf(relevo: Reaction, kafka: Reaction): Harm['kind'] | undefined {
  if (relevo === kafka || (relevo === 'rejoin' && kafka === 'end')) return undefined;
  if (relevo === 'success' || relevo === 'reset') return 'loses';
  // A retry that always gets the same answer holds up all that waits behind it.
  return relevo === 'end' || relevo === 'retry' ? 'stops' : 'repeats';
}

/** The harm that each code does which only Relevo's answer has. Answers are compared request by request. */
export function harmsOf(api: string, kafka: string, relevo: string): Harm[] {
  // A request after which Kafka always closes the connection fails in the end, like a code without a row.
  const ofKafka = kafka.replaceAll('closes the connection', 'NO_ANSWER').split(' → ').map(codesIn);
  return relevo.split(' → ').flatMap((answer, step) => {
    const theirs = ofKafka[step] ?? [];
    const ours = codesIn(answer).filter((code) => !theirs.includes(code));
    return ours.flatMap((code) =>
      CLIENTS.flatMap((client) => {
        const [here, there] = [reactionOf(client, api, code), reactionOf(client, api, theirs[0])];
        const kind = costOf(here, there);
        return kind === undefined
          ? []
          : [{ kind, text: `${client} ${kind}: ${here} after ${code}, but ${there} with Kafka` }];
      }),
    );
  });
}
