/** The log of a partition in the model cluster. */
import { leaderEpoch, offset } from '@relevo/base/ids';
import { patchBaseOffsetAndEpoch, readBatchHeader } from '@relevo/record/batch-header';
import type { EpochEnd, FetchPartition } from '@relevo/rpc/gen/client/fetch';

export interface ModelPartition {
  readonly topicId: string;
  readonly partition: number;
  leader: number;
  leaderEpoch: number;
  readonly batches: Uint8Array[];
  endOffset: number;
  startOffset: number;
  /** By producer id: its epoch, the next sequence and the last batches. */
  readonly producers: Map<number, ProducerEntry>;
}

interface ProducerEntry {
  epoch: number;
  next: number;
  last: { sequence: number; baseOffset: number }[];
}

export function append(model: ModelPartition, batch: Uint8Array): number {
  const baseOffset = model.endOffset;
  patchBaseOffsetAndEpoch(batch, 0, {
    baseOffset: offset(baseOffset),
    leaderEpoch: leaderEpoch(model.leaderEpoch),
  });
  model.batches.push(batch);
  model.endOffset = readBatchHeader(batch).nextOffset;
  return baseOffset;
}

/** Removes the records from `endOffset` on, which must be the end of a batch. */
export function truncate(model: ModelPartition, endOffset: number): void {
  const kept = model.batches.findIndex((batch) => readBatchHeader(batch).baseOffset >= endOffset);
  if (kept >= 0) model.batches.splice(kept);
  model.endOffset = endOffset;
}

export function batchesFrom(
  { batches }: ModelPartition,
  { offset: from, maxBytes }: FetchPartition,
): Uint8Array {
  const found: Uint8Array[] = [];
  let bytes = 0;
  for (const batch of batches) {
    if (readBatchHeader(batch).nextOffset <= from) continue;
    if (bytes > 0 && bytes + batch.length > maxBytes) break;
    found.push(batch);
    bytes += batch.length;
  }
  return Buffer.concat(found);
}

/** Where the log of a reader ends to agree with this one, by the epoch of its last record (KIP-320). */
export function divergence(
  { batches, endOffset }: ModelPartition,
  { offset: from, lastEpoch = -1 }: FetchPartition,
): EpochEnd | undefined {
  const headers = batches.map((batch) => readBatchHeader(batch));
  const last = headers.findLast((header) => header.partitionLeaderEpoch <= lastEpoch);
  if (lastEpoch < 0 || last === undefined) return undefined;
  const next = headers.find((header) => header.partitionLeaderEpoch > lastEpoch);
  const epochEnd = next?.baseOffset ?? endOffset;
  if (last.partitionLeaderEpoch === lastEpoch && epochEnd >= from) return undefined;
  return { epoch: last.partitionLeaderEpoch, endOffset: epochEnd };
}
