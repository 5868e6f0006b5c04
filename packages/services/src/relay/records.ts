/**
 * The types for the relay, which produces and consumes inside the broker for clients that do not
 * connect to partition leaders. An undefined key or value stands for Kafka's null.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { ConsumedRecord, RecordHeader } from '@relevo/node/peers/calls/records';
import type { ReadIsolation } from '@relevo/replicas/partition-io';

export interface RecordToProduce {
  readonly key?: Uint8Array | undefined;
  readonly value?: Uint8Array | undefined;
  readonly headers?: readonly RecordHeader[];
  /** The record's timestamp. Default: the time on this broker's clock. */
  readonly timestampMs?: number | undefined;
  /**
   * The partition to write to. By default the key chooses it (murmur2); without a key, partitions
   * take turns.
   */
  readonly partition?: number | undefined;
  /** Whether `partition` says where the record was read. It is then refused if its key belongs in another one. */
  readonly isForwarded?: boolean;
}

/** The W3C trace context of a produce request. It is added as headers to records that have no trace context. */
export interface TraceContext {
  readonly headers: Readonly<Record<string, string>>;
  /** Called once if some records get no trace headers, because those would make the records too large. */
  readonly onNoRoom: () => void;
}

export interface SendRequest {
  readonly topic: string;
  readonly records: readonly RecordToProduce[];
  /** Who must have the records: -1 for all in-sync replicas (the default), or 1 for the leader. */
  readonly acks?: number | undefined;
  /** How long to keep trying. Default, or 0: 30 s. */
  readonly timeoutMs?: number | undefined;
  /** Whether to return a token for each record, with which the client can later verify that it is still stored. */
  readonly receiptTokens?: boolean;
  /**
   * Set `producerId`, `producerEpoch`, `partition` and `sequence` together to make the call
   * idempotent: see `client-sequenced-send-forwarder.ts`. -1 counts as absent.
   */
  readonly producerId?: number | undefined;
  readonly producerEpoch?: number | undefined;
  readonly partition?: number | undefined;
  readonly sequence?: number | undefined;
}

export interface ProducedRecordReceipt {
  readonly partition: number;
  readonly offset: number;
  readonly leaderEpoch: number;
  readonly timestampMs: number;
  readonly syncedOn: readonly number[];
  readonly token: string | undefined;
}

/** Where a consumer continues in a partition. */
export interface ConsumerNextOffset {
  readonly offset: number;
  /** The leader epoch of the last record consumed before `offset`, or -1 if unknown. */
  readonly leaderEpoch: number;
}

export interface ConsumeRequest {
  readonly topic: string;
  /** The partitions to read. If absent or empty, all are read. */
  readonly partitions?: readonly number[];
  /** Where to start in each partition. Default: latest. */
  readonly from?: 'earliest' | 'latest' | ConsumerNextOffset | { readonly timestampMs: number };
  /** Start positions by partition, which override `from`. */
  readonly positions?: ReadonlyMap<number, ConsumerNextOffset>;
  /** How far to read. Default: `stable`, the last stable offset, as with read_committed. */
  readonly upTo?: ReadIsolation;
  /** The consumer stops after this many records. If absent or 0, there is no limit. */
  readonly maxRecords?: number;
  /** Whether to stop at the end offsets that the partitions had when consuming began. */
  readonly stopAtEnd?: boolean;
}

export interface ProxyConsumerRecordSink {
  /**
   * Receives up to about 1 MiB of records from one partition. If it returns false, no more are sent
   * until `ProxyConsumerHandle.drained`.
   */
  records(records: readonly ConsumedRecord[]): boolean;
  /**
   * Reports the offset at which to resume the partition. It can be further on than the last
   * delivered record, because transaction markers and aborted records are skipped.
   */
  advanced?(next: ConsumerNextOffset, partition: number): void;
  /** Called when the client has stopped reading and memory is short. The sink should drop its buffered records. */
  reclaim?(): void;
  /** Called when the consumer ends: with an error, or without one if all requested records were delivered. */
  end(error?: ApiError): void;
}

export interface ProxyConsumerHandle {
  drained(): void;
  /** Stops consuming. The sink is not called any more. */
  stop(): void;
}

/** An error that ends a consumer because a partition is unavailable, or a record is corrupt or too large. */
export class PartitionReadError extends ApiError {
  /** Why the read failed. After `unavailable`, retry. Otherwise the message explains how to skip the bad records. */
  readonly kind: 'unavailable' | 'damaged' | 'tooLarge';

  constructor(kind: PartitionReadError['kind'], code: ErrorCode, message: string) {
    super(code, message);
    this.kind = kind;
  }
}

/** The error for a consumer that has received records which were since truncated from the log. */
export class LogTruncatedError extends ApiError {
  /** The offset at which the log was truncated. Records that the consumer got from this offset on are lost. */
  readonly offset: number;

  constructor(partitionName: string, offset: number) {
    super(
      'LOG_TRUNCATED',
      `${partitionName}: records that were already read are no longer in the log (after an ` +
        'unclean election, or because a disk lost unsynced records): start again at offset ' +
        `${offset}, without leader_epoch, to read the records that replaced them`,
    );
    this.offset = offset;
  }
}
