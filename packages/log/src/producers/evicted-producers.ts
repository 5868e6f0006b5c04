/**
 * When memory is very short, a log evicts even producers that may still retry a batch. It could no
 * longer recognise such a retry as a duplicate, so it must refuse any batch that may be one. For
 * that, it remembers the highest producer id, epoch and sequence number that it has evicted. A
 * batch that exceeds any of the three cannot be such a retry.
 *
 * The values are stored as a fake producer with one batch, whose timestamp field holds the highest
 * id. That way they expire like a producer, and need no change to the snapshot format.
 */
import type { Offset, ProducerEpoch, ProducerId } from '@relevo/base/ids';
import type { ProducerBatchHeader, ProducerStateEntry } from './producer-entry.ts';

/** The id of a fake producer, whose state summarises all the active producers that were evicted to save memory. */
export const EVICTED_PRODUCERS_SUMMARY_ID = -2 as ProducerId;

export function addToEvictedProducersSummary(
  summary: ProducerStateEntry | undefined,
  entry: ProducerStateEntry,
): ProducerStateEntry {
  const batches = [...(summary?.batches ?? []), ...entry.batches];
  const sequence = Math.max(0, ...batches.map(({ firstSequence }) => firstSequence));
  const offset = Math.max(0, ...batches.map(({ lastOffset }) => lastOffset)) as Offset;
  const timestamp = Math.max(highestId(summary), highestId(entry));
  const sequences = { firstSequence: sequence, lastSequence: sequence };
  return {
    producerId: EVICTED_PRODUCERS_SUMMARY_ID,
    epoch: Math.max(summary?.epoch ?? 0, entry.epoch) as ProducerEpoch,
    batches: [{ firstOffset: offset, lastOffset: offset, timestamp, ...sequences }],
    receivedMs: Math.max(summary?.receivedMs ?? -Infinity, entry.receivedMs),
  };
}

const highestId = (entry: ProducerStateEntry | undefined): number =>
  (entry?.producerId === EVICTED_PRODUCERS_SUMMARY_ID
    ? entry.batches[0]?.timestamp
    : entry?.producerId) ?? 0;

export const mayRepeatEvictedBatch = (
  { epoch, batches }: ProducerStateEntry,
  batch: ProducerBatchHeader,
): boolean =>
  batch.producerEpoch <= epoch &&
  batches.some(
    (most) => batch.producerId <= most.timestamp && batch.baseSequence <= most.firstSequence,
  );
