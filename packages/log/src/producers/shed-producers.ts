/**
 * What a log keeps of the producers that it had to forget before their minimum age: the highest of
 * their numbers. A batch with any higher number cannot be a repeat of theirs.
 *
 * The summary has the form of a producer, whose one batch has the highest id as its timestamp. So
 * it ages like one, and each snapshot that lacks those producers has it, in a form that all versions read.
 */
import type { Offset, ProducerEpoch, ProducerId } from '@relevo/base/ids';
import type { ProducerBatchHeader, ProducerEntry } from './producer-entry.ts';

/** No batch has this id. */
export const SUMMARY_ID = -2 as ProducerId;

export function summaryWith(
  summary: ProducerEntry | undefined,
  entry: ProducerEntry,
): ProducerEntry {
  const batches = [...(summary?.batches ?? []), ...entry.batches];
  const sequence = Math.max(0, ...batches.map(({ firstSequence }) => firstSequence));
  const offset = Math.max(0, ...batches.map(({ lastOffset }) => lastOffset)) as Offset;
  const timestamp = Math.max(highestId(summary), highestId(entry));
  const sequences = { firstSequence: sequence, lastSequence: sequence };
  return {
    producerId: SUMMARY_ID,
    epoch: Math.max(summary?.epoch ?? 0, entry.epoch) as ProducerEpoch,
    batches: [{ firstOffset: offset, lastOffset: offset, timestamp, ...sequences }],
    receivedMs: Math.max(summary?.receivedMs ?? -Infinity, entry.receivedMs),
  };
}

const highestId = (entry: ProducerEntry | undefined): number =>
  (entry?.producerId === SUMMARY_ID ? entry.batches[0]?.timestamp : entry?.producerId) ?? 0;

export const mayRepeat = ({ epoch, batches }: ProducerEntry, batch: ProducerBatchHeader): boolean =>
  batch.producerEpoch <= epoch &&
  batches.some(
    (most) => batch.producerId <= most.timestamp && batch.baseSequence <= most.firstSequence,
  );
