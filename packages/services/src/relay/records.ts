/**
 * Decoded records, as protocol handlers exchange them with the relay: the broker's own producer and
 * consumer for clients that do not know the leaders. An absent key or value is null.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { ConsumedRecord, RecordHeader } from '@relevo/node/peers/calls/records';
import type { ReadEnd } from '@relevo/replicas/partition-io';

export interface PlainRecord {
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
}

/** The trace context of a call. Records that have none of their own get it. */
export interface Trace {
  readonly headers: Readonly<Record<string, string>>;
  /** Called once if the trace context is left out, because it would make records too large. */
  readonly onNoRoom: () => void;
}

export interface SendRequest {
  readonly topic: string;
  readonly records: readonly PlainRecord[];
  /** Who must have the records: -1 for all in-sync replicas (the default), or 1 for the leader. */
  readonly acks?: number | undefined;
  /** How long to keep trying. Default, or 0: 30 s. */
  readonly timeoutMs?: number | undefined;
  /** Adds a token to each receipt. */
  readonly receiptTokens?: boolean;
  /**
   * Set `producerId`, `producerEpoch`, `partition` and `sequence` together to make the call
   * idempotent: see `numbered-sends.ts`. -1 counts as absent.
   */
  readonly producerId?: number | undefined;
  readonly producerEpoch?: number | undefined;
  readonly partition?: number | undefined;
  readonly sequence?: number | undefined;
}

export interface Receipt {
  readonly partition: number;
  readonly offset: number;
  readonly leaderEpoch: number;
  readonly timestampMs: number;
  readonly syncedOn: readonly number[];
  readonly token: string | undefined;
}

/** Where a consumer continues in a partition. */
export interface NextOffset {
  readonly offset: number;
  /** Leader epoch of the record before the offset; -1: unknown. */
  readonly leaderEpoch: number;
}

export interface ConsumeRequest {
  readonly topic: string;
  /** The partitions to read. If absent or empty, all are read. */
  readonly partitions?: readonly number[];
  /** Where to start in each partition. Default: latest. */
  readonly from?: 'earliest' | 'latest' | NextOffset | { readonly timestampMs: number };
  /** Start positions by partition, which override `from`. */
  readonly positions?: ReadonlyMap<number, NextOffset>;
  /** How far to read. Default: `stable`, the last stable offset, as with read_committed. */
  readonly upTo?: ReadEnd;
  /** Ends after this many records. Default, or 0: no limit. */
  readonly maxRecords?: number;
  /** Whether to stop at the end offsets that the partitions had when consuming began. */
  readonly stopAtEnd?: boolean;
}

export interface RecordSink {
  /**
   * Receives up to about 1 MiB of records from one partition. If it returns false, no more are sent
   * until `Consumer.drained`.
   */
  records(records: readonly ConsumedRecord[]): boolean;
  /**
   * Reports that all records below `next` were sent. `next` also passes markers and aborted
   * records.
   */
  advanced?(next: NextOffset, partition: number): void;
  /**
   * Asks a full sink to drop the records that it holds, because other consumers need the memory.
   */
  reclaim?(): void;
  /** The last call that the sink gets. Without an error, all requested records were sent. */
  end(error?: ApiError): void;
}

export interface Consumer {
  drained(): void;
  /** Stops consuming. The sink is not called any more. */
  stop(): void;
}

/** An error that ends a consumer. Its code names only the cause, and `kind` says how to go on. */
export class ReadError extends ApiError {
  /**
   * After `unavailable`, try again. For `damaged` and `tooLarge`, the message says where to
   * continue.
   */
  readonly kind: 'unavailable' | 'damaged' | 'tooLarge';

  constructor(kind: ReadError['kind'], code: ErrorCode, message: string) {
    super(code, message);
    this.kind = kind;
  }
}

/** The error for a consumer that has received records which were since truncated from the log. */
export class LogTruncated extends ApiError {
  /** The offset of the first record that has replaced the lost records. */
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
