/**
 * Converts a share partition's in-flight jobs to and from Kafka's state batches (KIP-932). Delayed
 * jobs appear as acknowledged in that format, and are stored in separate records.
 */
import type { StateBatch } from '@relevo/kafka-protocol/gen/share-snapshot-value';
import { appendOffsetRange, firstIndexWhere } from './offset-ranges.ts';
import type { JobRangeState, StoredJobRange, StoredJobWindow } from './share-calls.ts';

const NUMBERS: Readonly<Record<JobRangeState, number>> = {
  available: 0,
  acquired: 1,
  archiving: 3,
};
const STATES: readonly (JobRangeState | undefined)[] = [
  'available',
  'acquired',
  undefined,
  'archiving',
];
const ACKNOWLEDGED = 2;
/** A flag in a state batch's `deliveryState` for delayed jobs that have become due. Kafka does not use this bit. */
const DUE_BIT = 0x40;

export function shareStateBatchesOf({
  startOffset,
  endOffset,
  ranges,
}: StoredJobWindow): StateBatch[] {
  const batches: StateBatch[] = [];
  let next = startOffset;
  const finishedUpTo = (end: number): void => {
    if (end <= next) return;
    batches.push({
      firstOffset: next,
      lastOffset: end - 1,
      deliveryState: ACKNOWLEDGED,
      deliveryCount: 0,
    });
  };
  for (const { firstOffset, lastOffset, state, deliveryCount, isDue } of ranges) {
    finishedUpTo(firstOffset);
    const deliveryState = NUMBERS[state] | (isDue ? DUE_BIT : 0);
    batches.push({ firstOffset, lastOffset, deliveryState, deliveryCount });
    next = lastOffset + 1;
  }
  finishedUpTo(endOffset);
  return batches;
}

/** Returns the state batches that differ from the snapshot. */
export function changedShareStateBatches(
  snapshot: readonly StateBatch[],
  batches: readonly StateBatch[],
): StateBatch[] {
  return batches.filter((batch) => {
    const old = snapshot[indexAt(snapshot, batch.firstOffset)];
    if (old === undefined || !areAlike(old, batch)) return true;
    return old.firstOffset > batch.firstOffset || old.lastOffset < batch.lastOffset;
  });
}

/** Rebuilds a share partition's state by applying a ShareUpdate record's offset ranges over a ShareSnapshot's. */
export function jobWindowFromStateBatches(
  startOffset: number,
  snapshot: readonly StateBatch[],
  update: readonly StateBatch[],
): StoredJobWindow {
  const batches: StateBatch[] = [];
  let next = startOffset;
  for (;;) {
    const newer = update[indexAt(update, next)];
    const newerFrom = newer?.firstOffset ?? Infinity;
    const batch = newerFrom <= next ? newer : snapshot[indexAt(snapshot, next)];
    if (batch === undefined) break;
    const lastOffset =
      batch === newer ? batch.lastOffset : Math.min(batch.lastOffset, newerFrom - 1);
    appendOffsetRange(batches, { ...batch, firstOffset: next, lastOffset }, areAlike);
    next = lastOffset + 1;
  }
  const ranges = batches.flatMap(({ deliveryState, ...range }): StoredJobRange[] => {
    const state = STATES[deliveryState & ~DUE_BIT];
    const isDue = (deliveryState & DUE_BIT) === 0 ? undefined : true;
    return state === undefined ? [] : [{ ...range, state, isDue }];
  });
  return { startOffset, endOffset: next, ranges };
}

export const isAwaitingDeadLetter = ({ deliveryState }: StateBatch): boolean =>
  deliveryState === NUMBERS.archiving;

const indexAt = (batches: readonly StateBatch[], offset: number): number =>
  firstIndexWhere(batches, ({ lastOffset }) => lastOffset >= offset);

const areAlike = (a: StateBatch, b: StateBatch): boolean =>
  a.deliveryState === b.deliveryState && a.deliveryCount === b.deliveryCount;
