/**
 * Branded identifiers. The brand exists only at compile time: at run time these are plain numbers
 * and strings. Offsets are 64-bit integers on the wire and JavaScript numbers here, exact up to
 * 2^53.
 */
declare const brand: unique symbol;
export type Brand<Value, Name extends string> = Value & { readonly [brand]: Name };

/** A broker's configured id, unique in the cluster, 0 to 2^31-1. */
export type BrokerId = Brand<number, 'BrokerId'>;
/**
 * Assigned by the controller at each registration. Every registration, of any broker, gets a higher
 * one.
 */
export type BrokerEpoch = Brand<number, 'BrokerEpoch'>;
/** Position of a record in a partition, starting at 0. */
export type Offset = Brand<number, 'Offset'>;
/** Incremented with every leader election of a partition (KIP-101). */
export type LeaderEpoch = Brand<number, 'LeaderEpoch'>;
/** Incremented with every change of a partition's leader, ISR or replicas. */
export type PartitionEpoch = Brand<number, 'PartitionEpoch'>;
/** Raft term. */
export type Term = Brand<number, 'Term'>;
/** Position of an entry in the Raft log, starting at 1; 0 means "before the first". */
export type LogIndex = Brand<number, 'LogIndex'>;
/** Identifies a producer; -1 means none. */
export type ProducerId = Brand<number, 'ProducerId'>;
/** The epoch of a producer id, 0 to 32767; -1 means none. */
export type ProducerEpoch = Brand<number, 'ProducerEpoch'>;
/** A 128-bit id as 22 characters of URL-safe base64, as Kafka prints it. */
export type Uuid = Brand<string, 'Uuid'>;

/** Means "no broker", for example as the leader of a partition without one. */
export const NO_BROKER: BrokerId = -1 as BrokerId;
export const NO_PRODUCER_ID: ProducerId = -1 as ProducerId;
export const NO_PRODUCER_EPOCH: ProducerEpoch = -1 as ProducerEpoch;
export const NO_LEADER_EPOCH: LeaderEpoch = -1 as LeaderEpoch;

const INT32_MAX = 2 ** 31 - 1;

function integer(value: number, min: number, max: number, what: string): number {
  if (!Number.isInteger(value) || value < min || value > max) {
    throw new RangeError(`${what} must be an integer from ${min} to ${max}, got ${value}`);
  }
  return value;
}

export const brokerId = (value: number): BrokerId =>
  integer(value, -1, INT32_MAX, 'broker id') as BrokerId;
export const brokerEpoch = (value: number): BrokerEpoch =>
  integer(value, -1, Number.MAX_SAFE_INTEGER, 'broker epoch') as BrokerEpoch;
export const offset = (value: number): Offset =>
  integer(value, -1, Number.MAX_SAFE_INTEGER, 'offset') as Offset;
export const leaderEpoch = (value: number): LeaderEpoch =>
  integer(value, -1, INT32_MAX, 'leader epoch') as LeaderEpoch;
export const partitionEpoch = (value: number): PartitionEpoch =>
  integer(value, -1, INT32_MAX, 'partition epoch') as PartitionEpoch;
export const term = (value: number): Term => integer(value, 0, INT32_MAX, 'term') as Term;
export const logIndex = (value: number): LogIndex =>
  integer(value, 0, Number.MAX_SAFE_INTEGER, 'log index') as LogIndex;
export const producerId = (value: number): ProducerId =>
  integer(value, -1, Number.MAX_SAFE_INTEGER, 'producer id') as ProducerId;
export const producerEpoch = (value: number): ProducerEpoch =>
  integer(value, -1, 32767, 'producer epoch') as ProducerEpoch;

const UUID_PATTERN = /^[A-Za-z0-9_-]{22}$/;

export function uuid(value: string): Uuid {
  if (!UUID_PATTERN.test(value)) {
    throw new RangeError(`an id must be 22 characters of URL-safe base64, got "${value}"`);
  }
  return value as Uuid;
}

/** Means "no id" in Kafka's formats. */
export const ZERO_UUID: Uuid = uuid('AAAAAAAAAAAAAAAAAAAAAA');
/** The topic id of the metadata log, the same as Kafka's. */
export const METADATA_LOG_TOPIC_ID: Uuid = uuid('AAAAAAAAAAAAAAAAAAAAAQ');

const UUID_ENCODING = { alphabet: 'base64url', omitPadding: true } as const;

/** Makes an id from 16 bytes, most significant first. */
export function uuidFromBytes(bytes: Uint8Array): Uuid {
  if (bytes.length !== 16) throw new RangeError(`an id has 16 bytes, got ${bytes.length}`);
  return bytes.toBase64(UUID_ENCODING) as Uuid;
}

/** The 16 bytes of an id. Throws a RangeError for any other text. */
export const bytesOfUuid = (id: string): Uint8Array =>
  Uint8Array.fromBase64(uuid(id), UUID_ENCODING);

/** `orders-3`: the name of a partition in logs, errors and on disk. */
export const partitionName = (topic: string, partition: number): string => `${topic}-${partition}`;

/** Returns `NODE_ID@CLUSTER_ID`, which identifies a node across clusters. A missing id is written as `unknown`. */
export const clusterQualifiedNodeId = (clusterId: string, id: number | undefined): string =>
  `${id ?? 'unknown'}@${encodeURIComponent(clusterId)}`;
