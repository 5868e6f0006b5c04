/** Splits the records that a client sends to one partition into batches within the topic's size limit. */
import { ApiError } from '@relevo/base/errors';
import type { Crc32c } from '@relevo/base/ports';
import type { BatchProducerFields } from '@relevo/client-core/partition-producer';
import type { SizeLimitWithAdvice } from '@relevo/controller/cluster/size-limits';
import { DELIVER_AT_HEADER, JOB_ORIGIN_HEADER } from '@relevo/domain/queue-headers';
import type { LeaderAppendResult, ClientConnectionEpochFence } from '@relevo/node/peers/leaders';
import { BatchBuilder, type HeaderInput } from '@relevo/record/batch-builder';
import { BATCH_OVERHEAD, TIMESTAMP_MAX_MS, TIMESTAMP_MIN_MS } from '@relevo/record/batch-header';
import { validateDeliverAtHeader } from '@relevo/record/deliver-at';
import { COPY_HEADERS_BYTES_MAX } from '@relevo/record/job-copies';
import type { RecordToProduce } from './records.ts';

/** Target size of a batch that combines the records of several send requests. */
const BATCH_BYTES = 64 * 1024;
/**
 * Upper limit of the extra bytes of a record that is not the first of its batch: 2 for the offset
 * delta, 9 for the timestamp delta, 1 for the length.
 */
const NOT_FIRST_BYTES = 12;
/** A builder that is only used to compute the sizes of records. */
const MEASURE = new BatchBuilder();

export interface MeasuredRecord {
  /** The record's index in its send request. */
  readonly index: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly HeaderInput[];
  readonly timestampMs: number;
  /** An upper bound for the record's size in a batch. */
  readonly bytes: number;
}

/** The options of one send request, which all its parts (`PartitionWrite`) share. */
export interface RelaySendRequestOptions {
  readonly acks: number;
  readonly endMs: number;
  /**
   * Whether to add a token to each record's acknowledgement, with which `Admin.VerifyReceipts` can
   * find the record later. Default: false.
   */
  readonly receiptTokens?: boolean;
  /**
   * The id and epoch of each client whose records these are, so that the leader can refuse records
   * from a replaced MQTT connection. Set it only if this request gets a batch of its own.
   */
  readonly fence?: ClientConnectionEpochFence | undefined;
  /**
   * The error message, if the records have failed schema validation. Set it only if the client
   * chose the sequence numbers. The request may then be a retry of a batch that was accepted
   * earlier, so it still goes to the leader, which acknowledges a duplicate and refuses anything
   * else.
   */
  readonly invalid?: string | undefined;
  /** Whether an earlier attempt may have written the batch. Set it only with fixed sequence numbers. Default: false. */
  readonly isInDoubt?: boolean;
}

/** The leader's answer to an append, for the records that one send request has in the batch. */
export interface PartitionWriteResult extends LeaderAppendResult {
  /** If requested, a token for each record, with which the client can later verify that it is still stored. */
  readonly tokens: readonly string[] | undefined;
}

/** The records of one send request that go to one partition, in a single batch. */
export interface PartitionWrite {
  readonly call: RelaySendRequestOptions;
  readonly records: readonly MeasuredRecord[];
  readonly bytes: number;
  /** `max.message.bytes` of the topic. */
  readonly batchBytesMax: number;
  /** The state of this write. `withdrawn` means that it was cancelled while queued, as after a timeout. */
  state: 'queued' | 'underWay' | 'withdrawn';
  /** Reports that `records` are written. `baseOffset` is the offset of the first of them. */
  readonly resolve: (response: PartitionWriteResult) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * A topic's limit for the size of a batch. A record that needs more is refused, with an error that
 * names `topic`.
 */
export interface TopicBatchSizeLimit extends SizeLimitWithAdvice {
  readonly topic: string;
}

/** Validates and measures a record. Throws an ApiError if it is invalid, or fits into no batch. */
export function measureRecord(
  record: RecordToProduce,
  index: number,
  wallMs: number,
  limit: TopicBatchSizeLimit,
): MeasuredRecord {
  const timestampMs = record.timestampMs ?? wallMs;
  if (!(timestampMs >= TIMESTAMP_MIN_MS && timestampMs <= TIMESTAMP_MAX_MS)) {
    const message = `record ${index} of the call: timestamp_ms is ${timestampMs}: use ms since 1970, from ${TIMESTAMP_MIN_MS} to ${TIMESTAMP_MAX_MS}`;
    throw new ApiError('INVALID_TIMESTAMP', message);
  }
  // Validate the record's header for delayed delivery before batching. If it were invalid, the
  // leader would refuse the whole batch, including the records of other requests.
  for (const header of record.headers ?? []) {
    if (header.key !== DELIVER_AT_HEADER) continue;
    const why = validateDeliverAtHeader(header.value ?? null, wallMs);
    if (why !== undefined)
      throw new ApiError('INVALID_RECORD', `record ${index} of the call: ${why}`);
  }
  const key = record.key ?? null;
  const value = record.value ?? null;
  const headers = (record.headers ?? []).map((header): HeaderInput => [
    header.key,
    header.value ?? null,
  ]);
  const alone = MEASURE.sizeAfter(key, value, headers, timestampMs);
  const isCopy = alone > limit.bytes && headers.some(([name]) => name === JOB_ORIGIN_HEADER);
  if (alone > limit.bytes + (isCopy ? COPY_HEADERS_BYTES_MAX : 0)) {
    const message =
      `record ${index} of the call needs a batch of ${alone} bytes, but "${limit.topic}" accepts at most ` +
      `${limit.bytes}; ${limit.advice}`;
    throw new ApiError('MESSAGE_TOO_LARGE', message);
  }
  const bytes = alone - BATCH_OVERHEAD + NOT_FIRST_BYTES;
  return { index, key, value, headers, timestampMs, bytes };
}

/** Splits the records, in order, into runs that each fit into a batch of `maxBytes`. */
export function splitByBatchSize(
  records: readonly MeasuredRecord[],
  maxBytes: number,
): { readonly records: readonly MeasuredRecord[]; readonly bytes: number }[] {
  const runs: { records: MeasuredRecord[]; bytes: number }[] = [];
  let run: { records: MeasuredRecord[]; bytes: number } | undefined;
  for (const record of records) {
    if (run === undefined || BATCH_OVERHEAD + run.bytes + record.bytes > maxBytes) {
      run = { records: [], bytes: 0 };
      runs.push(run);
    }
    run.records.push(record);
    run.bytes += record.bytes;
  }
  return runs;
}

/** Dequeues the writes for the next batch: the first, and those after it that fit and have the same `acks`. */
export function takeWritesForBatch(queue: PartitionWrite[]): PartitionWrite[] {
  const taken: PartitionWrite[] = [];
  let bytes = BATCH_OVERHEAD;
  for (const job of queue) {
    const fits = bytes + job.bytes <= Math.min(BATCH_BYTES, job.batchBytesMax);
    if (taken.length > 0 && !(fits && job.call.acks === taken[0]?.call.acks)) break;
    bytes += job.bytes;
    taken.push(job);
  }
  queue.splice(0, taken.length);
  return taken;
}

export function buildBatch(
  jobs: readonly Pick<PartitionWrite, 'records'>[],
  numbers: BatchProducerFields | undefined,
  crc32c: Crc32c,
): Uint8Array {
  const records = jobs.flatMap((job) => job.records);
  return filled(new BatchBuilder(capacityOf(records)), records).build({ ...numbers }, crc32c);
}

/** Builds a batch for each job. They share one buffer, because a buffer costs more than a small batch. */
export function buildBatches(
  jobs: readonly (Pick<PartitionWrite, 'records'> & { readonly numbers: BatchProducerFields })[],
  crc32c: Crc32c,
): Uint8Array[] {
  const shared = new Uint8Array(jobs.reduce((sum, { records }) => sum + capacityOf(records), 0));
  let used = 0;
  const allocate = (size: number): Uint8Array =>
    used + size > shared.length ? new Uint8Array(size) : shared.subarray(used, (used += size));
  return jobs.map(({ records, numbers }) =>
    filled(new BatchBuilder(capacityOf(records), allocate), records).build(numbers, crc32c),
  );
}

/**
 * The size of the buffer for a batch. It is tight: if this broker is the leader, it keeps a
 * reference to the batch, which keeps the unused part of the buffer in memory too.
 */
const capacityOf = (records: readonly MeasuredRecord[]): number =>
  records.reduce((sum, { bytes }) => sum + bytes, 2 * BATCH_OVERHEAD);

function filled(builder: BatchBuilder, records: readonly MeasuredRecord[]): BatchBuilder {
  for (const { key, value, headers, timestampMs } of records) {
    builder.append(key, value, headers, timestampMs);
  }
  return builder;
}
