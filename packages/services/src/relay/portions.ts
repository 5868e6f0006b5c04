/** Assigns the records of a produce request to partitions, and splits them into batches. */
import { ApiError } from '@relevo/base/errors';
import { partitionForKey } from '@relevo/record/murmur2';
import { measureRecord, splitByBatchSize } from './partition-writes.ts';
import type { PartitionWrite, MeasuredRecord, PartitionWriteResult } from './partition-writes.ts';
import type { RecordToProduce, ProducedRecordReceipt } from './records.ts';

/**
 * The parameters by which a broker divides a send request into batches. The same records and layout
 * always give the same batches.
 */
export interface ProxyBatchSplitParameters {
  readonly partitions: number;
  /** The partition for records without a key. */
  readonly unkeyed: number;
  readonly wallMs: number;
  readonly batchBytes: number;
}

/** The share of one send call's records that goes into a single batch of one partition. */
export type BatchPortion = Pick<PartitionWrite, 'records' | 'bytes' | 'batchBytesMax'> & {
  readonly partition: number;
};

/**
 * Divides records into batches, and keeps their order within each partition. `advice` goes into the
 * error for a record that is too large.
 */
export function splitIntoBatches(
  topic: string,
  records: readonly RecordToProduce[],
  layout: ProxyBatchSplitParameters,
  advice = 'see its max.message.bytes',
): BatchPortion[] {
  const limit = { topic, bytes: layout.batchBytes, advice };
  const byPartition = new Map<number, MeasuredRecord[]>();
  records.forEach((record, index) => {
    const partition = choosePartition(topic, record, layout);
    const own = measureRecord(record, index, layout.wallMs, limit);
    byPartition.getOrInsert(partition, []).push(own);
  });
  const portions: BatchPortion[] = [];
  for (const [partition, own] of byPartition) {
    for (const { records: run, bytes } of splitByBatchSize(own, limit.bytes))
      portions.push({ partition, batchBytesMax: limit.bytes, records: run, bytes });
  }
  return portions;
}

export function choosePartition(
  topic: string,
  { partition, key, isForwarded }: RecordToProduce,
  { partitions, unkeyed }: ProxyBatchSplitParameters,
): number {
  if (partition === undefined)
    return key === undefined ? unkeyed : partitionForKey(key, partitions);
  const right = isForwarded === true && key ? partitionForKey(key, partitions) : partition;
  if (right !== partition) {
    const message = `a copied record has its old partition ${partition}, but its key belongs in partition ${right} of ${topic}: remove "partition", or remove "offset" to keep the partition on purpose`;
    throw new ApiError('INVALID_RECORD', message);
  }
  if (partition >= 0 && partition < partitions) return partition;
  const message = `${topic} has no partition ${partition}: it has 0 to ${partitions - 1}`;
  throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message);
}

export const sendReceiptsOfPortion = (
  { partition, records }: BatchPortion,
  {
    baseOffset,
    leaderEpoch,
    logAppendTimeMs,
    syncedOn,
    tokens,
  }: Omit<PartitionWriteResult, 'kind' | 'repeatedTimestampMs'>,
): ProducedRecordReceipt[] =>
  records.map(({ timestampMs: own }, at): ProducedRecordReceipt => {
    const timestampMs = logAppendTimeMs >= 0 ? logAppendTimeMs : own;
    const token = tokens?.[at];
    return { partition, offset: baseOffset + at, leaderEpoch, timestampMs, syncedOn, token };
  });
