import type { Receipt } from '@relevo/client-connection/topic-partition';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { COMPRESSION_TYPES } from '@relevo/record/compression';
import type { CompressionType } from '@relevo/record/compression';
import { RelevoError } from '@relevo/client-connection/errors';
import {
  DAY_MS,
  checkFunction,
  checkOptionNames,
  checkedBoolean,
  checkedChoice,
  checkedInteger,
  checkedNumber,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import type { Serializer } from '../serializers.ts';

export type HeaderValue = string | Uint8Array | null;
export type RecordHeaders =
  | Readonly<Record<string, HeaderValue>>
  | readonly (readonly [name: string, value: HeaderValue])[];

/**
 * Unknown fields are rejected, except `offset` and `leaderEpoch` of a consumed record, which are ignored.
 * Optional fields may be `undefined`, except the `value` of a key.
 */
export interface ProducerRecord<Key, Value> {
  /** The topic must exist. */
  readonly topic: string;
  /** Records with the same key go to the same partition, in order. Default: null. */
  readonly key?: Key;
  /** Null is a tombstone: it deletes the key. With a key, `undefined` is refused. Default: null, but a compacted topic needs a value. */
  readonly value?: Value | null;
  /** An object, or a list of `[name, value]` pairs, in which a name may occur more than once. */
  readonly headers?: RecordHeaders;
  /** Default: chosen by the key; without a key, partitions take turns. A consumed record is refused if this is not the partition of its key. */
  readonly partition?: number;
  /** A Date or ms since 1970 UTC. A number that looks like seconds is refused, unless a consumed record is sent as it is. Default: now. */
  readonly timestamp?: number | Date;
  /**
   * Queues deliver the record at this time: a Date or ms since 1970, up to 30 days after `timestamp`. Consumers do not wait.
   * It is sent as the header `relevo-deliver-at`. Default: at once.
   */
  readonly deliverAt?: Date | number;
  /**
   * If this user has sent the id to the topic within the last hour (a broker setting), nothing is written, and the send gets the
   * first receipt. Another key, value or headers fail with DUPLICATE_RESOURCE. Use 1 to 255 characters or a whole
   * number. Not in transactions. Default: none.
   */
  readonly id?: string | number | bigint;
  /**
   * The job's name in the topic, in place of `id`. Nothing is written while a job has the name, whatever its content and sender:
   * until it is cancelled, or has been finished for an hour (a broker setting). Handlers see it, and `admin.queues` takes it in
   * place of a receipt. Use 1 to 255 characters or a whole number. Not in transactions. Default: none.
   */
  readonly jobId?: string | number | bigint;
  /**
   * With `jobId`: the queue in which the job that has this name is cancelled. This record is then written in any case, and takes
   * the name. Other readers of the topic see both records. It needs the right to cancel there. Default: none.
   */
  readonly replaceIn?: string;
}

export type { Receipt };

/** The outcome of a batch of enqueued records. */
export type Delivery =
  | {
      readonly topic: string;
      readonly partition: number;
      readonly recordCount: number;
      /** Offset of the first record; the others follow without gaps. */
      readonly baseOffset: number;
      readonly leaderEpoch: number;
      readonly syncedOn: readonly number[];
      /** With the option `receiptTokens`, one token per record, for `admin.verifyReceipts`. */
      readonly tokens?: readonly string[];
      /** Only for a record with an `id` or a `jobId`, which is reported alone: whether another send has written it. */
      readonly isRepeat?: boolean;
      readonly isCancelled?: Receipt['isCancelled'];
      readonly replaced?: Receipt['replaced'];
      readonly error: undefined;
    }
  | {
      readonly topic: string;
      /** -1: no partition had been chosen yet. */
      readonly partition: number;
      readonly recordCount: number;
      readonly error: RelevoError;
    };

/** Records of one topic that were not acknowledged. */
export interface UnsentRecords {
  readonly topic: string;
  readonly recordCount: number;
  /** Whether the records may have been written anyway, because they were sent but no response arrived. */
  readonly outcomeUnknown: boolean;
}

export type Partitioner<Key, Value> = (
  record: ProducerRecord<Key, Value> & { readonly value: Exclude<Value, undefined> | null },
  partitionCount: number,
) => number | null | undefined;

export interface ProducerOptions<Key, Value> {
  /**
   * When a record is acknowledged: `all`: it is fsynced on every in-sync replica; `leader`: the leader has
   * it; `none`: it was sent. Default: all.
   */
  readonly acks?: 'all' | 'leader' | 'none';
  /** Avoids duplicates and keeps the order across retries. Requires acks "all". Default: true with acks "all". */
  readonly idempotent?: boolean;
  /**
   * The longest time that a batch waits for more records, 0 to 60,000 ms. Default: until no other
   * batch is in flight, but at most 15 ms; with acks "none" 5, and in transactions 0.
   */
  readonly lingerMs?: number;
  /**
   * A batch is sent when it reaches this size, 1 KiB to 32 MiB. An uncompressed batch can grow to
   * four times that while it waits for earlier ones. So can the batches of one `send([...])`, if
   * neither this nor `lingerMs` is set. Default: 64 KiB.
   */
  readonly batchBytes?: number;
  /** Maximum size of a record including the batch header, like the broker's message.max.bytes, up to 32 MiB. Default: 1 MiB. */
  readonly maxRecordBytes?: number;
  /**
   * The memory for unacknowledged records, in bytes. `send` waits while its partition has no room. The last quarter is
   * kept for partitions that hold little, so that a stalled one does not stop them. Default: 32 MiB.
   */
  readonly bufferBytes?: number;
  /** Default: none. */
  readonly compression?: CompressionType;
  /** Time limit from `send` to the acknowledgement, including all waits and retries, ms. Default: 120,000. */
  readonly deliveryTimeoutMs?: number;
  /** How long to wait for a broker's answer before a batch is sent again, ms. Default: 10,000. */
  readonly requestTimeoutMs?: number;
  /** In-flight batches per partition, 1 to 5. Default: 5. */
  readonly maxInFlight?: number;
  /** Adds a `token` to each receipt, to verify the record later. Not with acks "none". Default: false. */
  readonly receiptTokens?: boolean;
  /** How to write keys and values. Default: strings and bytes are sent as they are. */
  readonly serializers?: {
    readonly key?: Serializer<Key, unknown>;
    readonly value?: Serializer<Value, unknown>;
  };
  /** Short for `serializers.key`. */
  readonly key?: Serializer<Key, unknown>;
  /** Short for `serializers.value`. */
  readonly value?: Serializer<Value, unknown>;
  /**
   * Chooses the partition, from 0, of a record without `partition`. Null or undefined: the default, which is chosen by the
   * key as in Kafka.
   */
  readonly partitioner?: Partitioner<Key, Value>;
  /**
   * Names this producer's transactions, up to 1,024 characters. Creating the producer fences all earlier producers with the
   * same id, and aborts the transaction that they left open. Default: a random id, which fences nobody.
   */
  readonly transactionalId?: string;
  /**
   * A transaction is aborted if it takes longer, ms, from 100 to transaction.max.timeout.ms of the brokers. If this process
   * dies, consumers wait up to this long for its open transaction. Default: 30,000.
   */
  readonly transactionTimeoutMs?: number;
  /** Called once for each batch with enqueued records. Required for `enqueue`. */
  readonly onDelivery?: (delivery: Delivery) => void;
}

/** The checked options with defaults. */
export interface ProducerSettings {
  readonly acks: -1 | 0 | 1;
  readonly idempotent: boolean;
  readonly lingerMs: number;
  readonly isLingerAdaptive: boolean;
  /**
   * Whether `send([...])` may fill a batch beyond `batchBytes`. This needs idempotence: the broker
   * may reject the batch as too large, and only sequence numbers keep the order when it is split.
   */
  readonly growsForArrays: boolean;
  readonly batchBytes: number;
  readonly maxRecordBytes: number;
  readonly bufferBytes: number;
  readonly compression: CompressionType;
  readonly deliveryTimeoutMs: number;
  readonly requestTimeoutMs: number;
  readonly maxInFlight: number;
  readonly receiptTokens: boolean;
  /**
   * Whether to retry with compression when `topic` rejects a record as too large. Dead letters need
   * this, because the original record may have met the size limit only in compressed form.
   */
  readonly compressesOversized?: (topic: string) => boolean;
}

const KIB = 1024;
const MIB = 1024 * KIB;
const ACKS = { all: -1, leader: 1, none: 0 } as const;
/** The most in-flight batches per partition. Brokers detect duplicates only among the last five (invariant I2). */
const MAX_IN_FLIGHT = 5;

const NAMES: OptionNames<ProducerOptions<never, never>> = {
  acks: true,
  idempotent: true,
  lingerMs: true,
  batchBytes: true,
  maxRecordBytes: true,
  bufferBytes: true,
  compression: true,
  deliveryTimeoutMs: true,
  requestTimeoutMs: true,
  maxInFlight: true,
  receiptTokens: true,
  serializers: true,
  key: true,
  value: true,
  partitioner: true,
  transactionalId: true,
  transactionTimeoutMs: true,
  onDelivery: true,
};

export const DEFAULT_PRODUCER_SETTINGS: ProducerSettings = producerSettings({});
const DEFAULT_VALUES: readonly unknown[] = Object.values(DEFAULT_PRODUCER_SETTINGS);

/** Whether all of these producer settings have their default values. */
export const areDefaultProducerSettings = (settings: ProducerSettings): boolean =>
  Object.values(settings).every((value, index) => value === DEFAULT_VALUES[index]);

/** Validates a producer's options and fills in defaults. Throws INVALID_ARGUMENT. */
export function producerSettings<Key, Value>(
  options: ProducerOptions<Key, Value>,
): ProducerSettings {
  checkOptionNames('producer', options, NAMES);
  const acks = checkedChoice('acks', options.acks ?? 'all', ['all', 'leader', 'none']);
  const idempotent = checkedBoolean('idempotent', options.idempotent ?? acks === 'all');
  if (idempotent && acks !== 'all') {
    throw new RelevoError('INVALID_ARGUMENT', `idempotent needs acks "all", not "${acks}"`);
  }
  const receiptTokens = checkedBoolean('receiptTokens', options.receiptTokens ?? false);
  if (receiptTokens && acks === 'none') {
    throw new RelevoError(
      'INVALID_ARGUMENT',
      'receiptTokens needs acks "all" or "leader", not "none"',
    );
  }
  checkFunction('partitioner', options.partitioner);
  checkFunction('onDelivery', options.onDelivery);
  const { batchBytes = 64 * KIB, bufferBytes = 32 * MIB } = options;
  checkedInteger('batchBytes', batchBytes, KIB, BATCH_BYTES_MAX);
  const { maxRecordBytes = Math.max(batchBytes, MIB), maxInFlight = MAX_IN_FLIGHT } = options;
  const { deliveryTimeoutMs = 120_000, requestTimeoutMs = 10_000 } = options;
  return {
    acks: ACKS[acks],
    idempotent,
    receiptTokens,
    lingerMs: checkedNumber('lingerMs', options.lingerMs ?? (acks === 'none' ? 5 : 15), 0, 60_000),
    isLingerAdaptive: options.lingerMs === undefined && acks !== 'none',
    growsForArrays:
      idempotent && options.lingerMs === undefined && options.batchBytes === undefined,
    batchBytes,
    maxRecordBytes: checkedInteger('maxRecordBytes', maxRecordBytes, batchBytes, BATCH_BYTES_MAX),
    bufferBytes: checkedInteger('bufferBytes', bufferBytes, batchBytes, 2 ** 36),
    compression: checkedChoice('compression', options.compression ?? 'none', COMPRESSION_TYPES),
    deliveryTimeoutMs: checkedNumber('deliveryTimeoutMs', deliveryTimeoutMs, 1, DAY_MS),
    requestTimeoutMs: checkedInteger('requestTimeoutMs', requestTimeoutMs, 100, DAY_MS),
    maxInFlight: checkedInteger('maxInFlight', maxInFlight, 1, MAX_IN_FLIGHT),
  };
}
