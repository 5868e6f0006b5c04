import type { Buffer } from 'node:buffer';
import type { ErrorCode } from '@relevo/base/errors';
import { TIMESTAMP_MAX_MS } from '@relevo/record/batch-header';
import { RelevoError } from '@relevo/client-connection/errors';
import {
  checkFunction,
  checkOptionalObjectHasMethods,
  checkOptionNames,
  checkedBoolean,
  invalidArgument,
  checkedArray,
  checkedChoice,
  checkedString,
  checkedInteger,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import type { Gap, TopicPartition, Truncation } from '@relevo/client-connection/topic-partition';
import { checkedIsolation } from '../isolation.ts';
import type { Isolation } from '../isolation.ts';
import type { InvalidRecordPolicy } from './invalid-records.ts';
import { EARLIEST_TIMESTAMP, LATEST_TIMESTAMP } from '../offset-lookup.ts';
import type { Serializer } from '../serializers.ts';

/** Where to start: an end of the log, an offset, or the first record at or after a time. */
export type StartPosition =
  | 'earliest'
  | 'latest'
  | {
      readonly offset: number;
      /** `leaderEpoch` of the last record before the offset. With it, a truncation since then is detected. */
      readonly leaderEpoch?: number;
    }
  /** Ms since 1970 UTC. If no record is that recent, reading starts at the end. */
  | { readonly timestamp: number };

export interface PartitionStart extends TopicPartition {
  /** Default: the consumer's `from`. */
  readonly from?: StartPosition;
  /**
   * Read only the records below this offset. The loop ends when all partitions have reached theirs. Use this instead of
   * waiting for the record at `until - 1`: that offset may be the marker of a transaction. Default: no end.
   */
  readonly until?: number;
}

export interface ConsumedRecord<Key, Value> {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  /** Ms since 1970 UTC. */
  readonly timestamp: number;
  /** Epoch of the leader that accepted the record. */
  readonly leaderEpoch: number;
  readonly key: Key;
  readonly value: Value;
  /** In the producer's order. Names can repeat. */
  readonly headers: readonly (readonly [name: string, value: Uint8Array | null])[];
}

/** A partition that currently cannot be read. The consumer keeps retrying. */
export interface Stall extends TopicPartition {
  /** The reason; LEADER_NOT_AVAILABLE if the partition has no leader. */
  readonly code: ErrorCode;
  /** The reason as text. */
  readonly message: string;
  /** How long the partition could not be read, ms. */
  readonly forMs: number;
}

/** Options of all consumers. */
export interface ReadingOptions<Key, Value> {
  /** Default: latest. Partitions that are added to a topic later are read from their beginning. */
  readonly from?: StartPosition;
  /** Whether records of open and aborted transactions are returned. Default: read_committed, which hides them. */
  readonly isolation?: Isolation;
  /**
   * The `broker.rack` of the zone where this process runs. If the brokers have a `replica.selector.class`, records come
   * from a replica there. A group prefers partitions with such a replica. Default: records come from the leaders.
   */
  readonly rack?: string;
  /** Maximum size of prefetched records, in bytes, 64 KiB to 1 GiB. Default: 16 MiB. */
  readonly bufferBytes?: number;
  /** Maximum size of one partition's records in one answer, in bytes. Default: 1 MiB, and up to 4 MiB for a backlog on a fast link. */
  readonly fetchBytes?: number;
  /** How long a broker may wait for new records before it answers, ms. Default: 500. */
  readonly maxWaitMs?: number;
  /**
   * If the next offset is not in the log: fail with OFFSET_OUT_OF_RANGE, or continue at the start or end of
   * the log. The latter is logged and reported to `onGap`. Default: error.
   */
  readonly onOutOfRange?: 'error' | 'earliest' | 'latest';
  /** Called with the offsets that `onOutOfRange` skips. */
  readonly onGap?: (gap: Gap) => void;
  /**
   * If records that were already read are no longer in the log, for example after an unclean election: fail
   * with LOG_TRUNCATED, or seek to the point of divergence and continue. Default: error.
   */
  readonly onTruncation?: 'error' | 'seek';
  /** Called when a truncation is detected, whatever `onTruncation` is, before the error or the next record. */
  readonly onTruncated?: (truncation: Truncation) => void;
  /**
   * Called when a partition could not be read for 5 s, and then every 30 s, because it has no leader or the
   * leader cannot be reached. The consumer keeps retrying. This is also logged, as is the recovery.
   */
  readonly onStalled?: (stall: Stall) => void;
  /** Whether to check the CRC of batches. Default: true. */
  readonly checkCrc?: boolean;
  /** How to read keys and values. Default: as Buffers. */
  readonly serializers?: {
    readonly key?: Serializer<never, Key>;
    readonly value?: Serializer<never, Value>;
  };
  /** Short for `serializers.key`. */
  readonly key?: Serializer<never, Key>;
  /** Short for `serializers.value`. */
  readonly value?: Serializer<never, Value>;
  /**
   * What to do with a record that cannot be deserialized. `error` fails the consumer with
   * SERIALIZATION_FAILED. A function is called with the record and awaited, and then the record is
   * skipped; if the function throws, the consumer fails. `{ deadLetterTopic }` writes the record to
   * that topic, and then skips it. Default: error.
   */
  readonly onInvalidRecord?: InvalidRecordPolicy;
  /** Aborting it ends the iteration with ABORTED. */
  readonly signal?: AbortSignal;
}

export interface ConsumerOptions<Key, Value> extends ReadingOptions<Key, Value> {
  /** For consumers of a group, see `GroupConsumerOptions`. */
  readonly group?: never;
  /** Read all partitions of these topics, including ones added later. */
  readonly topics?: readonly string[];
  /** Read only these partitions. Use either this or `topics`. */
  readonly partitions?: readonly PartitionStart[];
  /** Whether to also return the copies that retries and redrives have written for a queue or group. Default: false. */
  readonly includeCopies?: boolean;
}

/** Type of keys and values without a deserializer. */
export type DefaultData = Buffer | null;

export interface ConsumerSettings {
  readonly from: StartPosition;
  readonly isolation: Isolation;
  readonly rack: string;
  readonly bufferBytes: number;
  /** The limit for the prefetched records of one partition. Default: half of `bufferBytes`. */
  readonly partitionBufferBytes?: number;
  readonly fetchBytes: number;
  /** A larger `fetchBytes` for catching up over a fast network. It is 0 (off) if the user has set `fetchBytes`. */
  readonly backlogFetchBytes: number;
  readonly maxWaitMs: number;
  readonly onOutOfRange: 'error' | 'earliest' | 'latest';
  /** Replaces `onOutOfRange` for an offset beyond the end of the log. */
  readonly onBeyondEnd?: 'earliest';
  readonly onTruncation: 'error' | 'seek';
  readonly checkCrc: boolean;
  /** The consumer's group, or empty. It passes over the copies for other groups and for queues, unless `includeCopies`. */
  readonly group: string;
  readonly includeCopies: boolean;
  readonly onInvalidRecord: InvalidRecordPolicy;
}

const KIB = 1024;
const MIB = 1024 * KIB;

export const COMMON_CONSUMER_OPTION_NAMES: OptionNames<ReadingOptions<never, never>> = {
  from: true,
  isolation: true,
  rack: true,
  bufferBytes: true,
  fetchBytes: true,
  maxWaitMs: true,
  onOutOfRange: true,
  onGap: true,
  onTruncation: true,
  onTruncated: true,
  onStalled: true,
  checkCrc: true,
  serializers: true,
  key: true,
  value: true,
  onInvalidRecord: true,
  signal: true,
};
const NAMES: OptionNames<Omit<ConsumerOptions<never, never>, 'group'>> = {
  topics: true,
  partitions: true,
  includeCopies: true,
  ...COMMON_CONSUMER_OPTION_NAMES,
};
const START_NAMES: OptionNames<PartitionStart> = {
  topic: true,
  partition: true,
  from: true,
  until: true,
};
const PARTITION_MAX = 2 ** 31 - 1;

/** Validates a consumer's options and fills in defaults. Throws INVALID_ARGUMENT. */
export function consumerSettings<Key, Value>(
  options: ConsumerOptions<Key, Value>,
): ConsumerSettings {
  checkOptionNames('consumer', options, NAMES);
  checkWhat(options);
  const { topics = [], partitions = [] } = options;
  const reads = (wanted: string): boolean =>
    topics.includes(wanted) || partitions.some(({ topic }) => topic === wanted);
  const includeCopies = checkedBoolean('includeCopies', options.includeCopies ?? false);
  return { ...commonConsumerSettings(options, reads), includeCopies };
}

/** Validates the options that consumers with and without a group share, and fills in defaults. */
export function commonConsumerSettings<Key, Value>(
  options: ReadingOptions<Key, Value> & { readonly group?: string },
  reads: (topic: string) => boolean,
): ConsumerSettings {
  checkOptionalObjectHasMethods('signal', options.signal, [
    'addEventListener',
    'removeEventListener',
  ]);
  checkFunction('onGap', options.onGap);
  checkFunction('onTruncated', options.onTruncated);
  checkFunction('onStalled', options.onStalled);
  const { bufferBytes = 16 * MIB, fetchBytes = MIB, maxWaitMs = 500 } = options;
  const { onOutOfRange = 'error', onTruncation = 'error', checkCrc = true } = options;
  return {
    from: checkedStartPosition(options.from ?? 'latest'),
    isolation: checkedIsolation(options.isolation ?? 'read_committed'),
    rack: options.rack === undefined ? '' : checkedString('rack', options.rack),
    bufferBytes: checkedInteger('bufferBytes', bufferBytes, 64 * KIB, 1024 * MIB),
    fetchBytes: checkedInteger('fetchBytes', fetchBytes, KIB, 256 * MIB),
    backlogFetchBytes: options.fetchBytes === undefined ? 4 * MIB : 0,
    maxWaitMs: checkedInteger('maxWaitMs', maxWaitMs, 0, 60_000),
    onOutOfRange: checkedChoice('onOutOfRange', onOutOfRange, ['error', 'earliest', 'latest']),
    onTruncation: checkedChoice('onTruncation', onTruncation, ['error', 'seek']),
    checkCrc: checkedBoolean('checkCrc', checkCrc),
    group: options.group ?? '',
    includeCopies: false,
    onInvalidRecord: checkedPolicy(options.onInvalidRecord ?? 'error', reads),
  };
}

function checkedPolicy(
  policy: InvalidRecordPolicy,
  reads: (topic: string) => boolean,
): InvalidRecordPolicy {
  if (policy === 'error' || typeof policy === 'function') return policy;
  if (typeof policy !== 'object' || policy === null) {
    throw invalidArgument('onInvalidRecord', '"error", a function or { deadLetterTopic }', policy);
  }
  checkOptionNames('dead-letter policy', policy, { deadLetterTopic: true });
  checkDeadLetterTopicNotConsumed(policy.deadLetterTopic, reads);
  return policy;
}

/** Throws if the consumer reads its own dead-letter topic, because a bad record would then circulate forever. */
export function checkDeadLetterTopicNotConsumed(
  deadLetterTopic: string,
  reads: (topic: string) => boolean,
): string {
  if (!reads(checkedString('deadLetterTopic', deadLetterTopic))) return deadLetterTopic;
  const message = `deadLetterTopic must not be "${deadLetterTopic}": the consumer reads it, and would get its own dead letters in an endless loop`;
  throw new RelevoError('INVALID_ARGUMENT', message);
}

type WhatIsRead = Pick<ConsumerOptions<never, never>, 'topics' | 'partitions'>;

function checkWhat({ topics, partitions }: WhatIsRead): void {
  if ((topics === undefined) === (partitions === undefined)) {
    throw new RelevoError('INVALID_ARGUMENT', 'a consumer needs either topics or partitions');
  }
  for (const topic of checkedArray('topics', topics ?? [])) checkedString('a topic', topic);
  for (const start of checkedArray('partitions', partitions ?? [])) {
    checkOptionNames('partition of a consumer', start, START_NAMES);
    checkedString('the topic of a partition', start.topic);
    checkedInteger(`a partition of ${start.topic}`, start.partition, 0, PARTITION_MAX);
    if (start.from !== undefined) checkedStartPosition(start.from);
    if (start.until !== undefined) checkedOffset(start.until);
  }
  if ((topics ?? partitions ?? []).length === 0) {
    throw new RelevoError('INVALID_ARGUMENT', 'a consumer needs at least one topic or partition');
  }
}

/** Returns `from`, or throws INVALID_ARGUMENT. */
export function checkedStartPosition(from: StartPosition): StartPosition {
  if (typeof from !== 'object' || from === null)
    return checkedChoice<'earliest' | 'latest'>('from', from, ['earliest', 'latest']);
  if ('offset' in from) {
    checkOptionNames('start offset', from, { offset: true, leaderEpoch: true });
    checkedOffset(from.offset);
    checkLeaderEpochOption(from.leaderEpoch);
    return from;
  }
  checkOptionNames('start time', from, { timestamp: true });
  checkedInteger('from.timestamp', from.timestamp, 0, TIMESTAMP_MAX_MS);
  return from;
}

export function checkLeaderEpochOption(epoch: number | undefined): void {
  if (epoch === undefined || (Number.isSafeInteger(epoch) && epoch >= -1)) return;
  throw new RelevoError(
    'INVALID_ARGUMENT',
    `${epoch} is not a valid leader epoch: use a whole number`,
  );
}

export function checkedOffset(offset: number): number {
  if (Number.isSafeInteger(offset) && offset >= 0) return offset;
  throw new RelevoError(
    'INVALID_ARGUMENT',
    `${offset} is not a valid offset: use a whole number, 0 or greater`,
  );
}

export function startPositionWireTimestamp(
  start: 'earliest' | 'latest' | { readonly timestamp: number },
): number {
  if (start === 'earliest') return EARLIEST_TIMESTAMP;
  return start === 'latest' ? LATEST_TIMESTAMP : start.timestamp;
}

export function partitionNotSubscribedError({ topic, partition }: TopicPartition): RelevoError {
  return new RelevoError(
    'INVALID_ARGUMENT',
    `the consumer does not read ${topic}-${partition}: it is not in its topics or partitions`,
  );
}
