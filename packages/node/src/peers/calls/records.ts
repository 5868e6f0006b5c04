/** Declares the calls with which a broker forwards its clients' writes and reads to partition leaders. */
import type { PartitionAddress } from '@relevo/replicas/partition-io';
import type {
  LeaderAppendResponse,
  ProxyFetchResult,
  LeaderAppendRequest,
  ProxyFetchRequest,
  LeaderOffsetLookUps,
  OffsetLookUpResult,
} from '../leaders.ts';
import { PARTITION_ADDRESS_SCHEMA, CALLER_SCHEMA, REFUSAL_SCHEMA } from './common.ts';
import type { Caller } from './common.ts';
import { array, boolean, bytes, number, object, oneOf, optional, string, union } from './schema.ts';
import type { BrokerCallDefinition, BrokerCallSchema } from './schema.ts';

export interface RecordHeader {
  readonly key: string;
  readonly value: Uint8Array | undefined;
}

/**
 * A decoded record for a consumer. Consumers share these objects and their bytes: do not change
 * them.
 */
export interface ConsumedRecord {
  readonly partition: number;
  readonly offset: number;
  readonly leaderEpoch: number;
  readonly timestampMs: number;
  readonly key: Uint8Array | undefined;
  readonly value: Uint8Array | undefined;
  readonly headers: readonly RecordHeader[];
}

export interface DeleteRecordsTarget extends RequestedTopicPartition {
  /** The first offset to keep; -1: the high watermark. */
  readonly before: number;
}

/** A partition as a client's request names it, which need not exist. */
export type RequestedTopicPartition = PartitionAddress & TopicRef;

/** Identifies the topic that a client has asked for. That topic may not exist. */
export interface TopicRef {
  /** The topic's id, or empty if the client has asked by name for a topic that does not exist. */
  readonly topicId: string;
  /** The topic's name, if the client has sent one. */
  readonly topic?: string;
}

export const CONSUMED_RECORD_CALL_SCHEMA: BrokerCallSchema<ConsumedRecord> = object({
  partition: number,
  offset: number,
  leaderEpoch: number,
  timestampMs: number,
  key: optional(bytes),
  value: optional(bytes),
  headers: array(object({ key: string, value: optional(bytes) })),
});

const refused = { kind: oneOf('refused'), ...REFUSAL_SCHEMA };
const upTo = oneOf('committed', 'stable');

export const LEADER_RELAY_APPEND_CALL: BrokerCallDefinition<
  LeaderAppendRequest,
  LeaderAppendResponse
> = {
  name: 'relay.append',
  request: object({
    ...PARTITION_ADDRESS_SCHEMA,
    acks: number,
    timeoutMs: number,
    batch: bytes,
    transactionalId: optional(string),
    invalid: optional(string),
    fence: optional(object({ writers: array(object([string, number])), guard: optional(string) })),
  }),
  response: union(
    object({
      kind: oneOf('appended'),
      baseOffset: number,
      leaderEpoch: number,
      logAppendTimeMs: number,
      repeatedTimestampMs: optional(number),
      syncedOn: array(number),
    }),
    object({ ...refused, written: oneOf('no', 'unknown'), guard: optional(string) }),
  ),
};

const position = object({
  ...PARTITION_ADDRESS_SCHEMA,
  offset: number,
  lastEpoch: optional(number),
  maxBytes: number,
  damaged: boolean,
});
const aborted = array(object({ producerId: number, firstOffset: number, lastOffset: number }));

export const LEADER_RELAY_FETCH_CALL: BrokerCallDefinition<
  ProxyFetchRequest,
  readonly ProxyFetchResult[]
> = {
  name: 'relay.fetch',
  request: object({ partitions: array(position), upTo, maxWaitMs: number, maxBytes: number }),
  response: array(
    union(
      object({ kind: oneOf('records'), ...PARTITION_ADDRESS_SCHEMA, batches: bytes, aborted }),
      object({ kind: oneOf('diverging'), ...PARTITION_ADDRESS_SCHEMA, endOffset: number }),
      object({ ...refused, ...PARTITION_ADDRESS_SCHEMA }),
    ),
  ),
};

export const LEADER_RELAY_OFFSETS_CALL: BrokerCallDefinition<
  LeaderOffsetLookUps,
  readonly OffsetLookUpResult[]
> = {
  name: 'relay.offsets',
  request: object({
    lookUps: array(
      object({
        ...PARTITION_ADDRESS_SCHEMA,
        spec: union(number, oneOf('earliest', 'latest')),
        isHidden: optional(boolean),
        endOfEpoch: optional(number),
      }),
    ),
    upTo,
  }),
  response: array(union(object({ kind: oneOf('found'), offset: number }), object(refused))),
};

/**
 * Asks a leader to delete the records before an offset. The response is the new log start offset.
 */
export const DELETE_RECORDS_CALL: BrokerCallDefinition<
  { caller: Caller; deletion: DeleteRecordsTarget },
  number
> = {
  name: 'deleteRecords',
  request: object({
    caller: CALLER_SCHEMA,
    deletion: object({ ...PARTITION_ADDRESS_SCHEMA, topic: optional(string), before: number }),
  }),
  response: number,
};

export const APPEND_AUDIT_RECORDS_CALL: BrokerCallDefinition<
  { readonly batch: Uint8Array },
  object
> = {
  name: 'audit.append',
  request: object({ batch: bytes }),
  response: object({}),
};
