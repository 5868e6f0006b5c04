import { brokerEpoch, brokerId } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import {
  MIN_COMMITTED_OFFSET_REPORT_TTL_MS,
  MinCommittedOffsets,
} from '#compiled/min-committed-offsets';
import type { MinOffsetReport } from '#compiled/min-committed-offsets';
import { describe, expect, test } from 'vitest';

const epochs = (...all: number[]): LeaderEpoch[] => all as LeaderEpoch[];
const report = (
  coordinators: Readonly<Record<number, number>>,
  offset: number | undefined,
  more: { readonly sequence?: number; readonly epoch?: number } = {},
): MinOffsetReport => ({
  brokerEpoch: brokerEpoch(more.epoch ?? 1),
  sequence: more.sequence ?? 1,
  coordinators: new Map(
    Object.entries(coordinators).map(([at, epoch]) => [Number(at), epoch as LeaderEpoch]),
  ),
  minOffset: offset === undefined ? undefined : { offset: offset as Offset, group: `at-${offset}` },
});
const [one, two] = [brokerId(1), brokerId(2)];

describe('the lowest offset that a group needs', () => {
  test('is known when all coordinators have reported', () => {
    const minOffsets = new MinCommittedOffsets();
    const lowest = (): unknown => minOffsets.lowest(epochs(0, 3), 0);
    expect(lowest()).toEqual({ kind: 'unknown' });
    minOffsets.onReport(one, report({ 0: 0 }, 50), 0);
    expect(lowest()).toEqual({ kind: 'unknown' });
    minOffsets.onReport(two, report({ 1: 3 }, 20), 0);
    expect(lowest()).toEqual({ kind: 'known', offset: 20, group: 'at-20' });
    minOffsets.onReport(two, report({ 1: 3 }, undefined, { sequence: 2 }), 0);
    expect(lowest()).toEqual({ kind: 'known', offset: 50, group: 'at-50' });
    minOffsets.onReport(one, report({ 0: 0 }, undefined, { sequence: 2 }), 0);
    expect(lowest()).toEqual({ kind: 'none' });
  });

  test('does not exist in a cluster without groups', () => {
    expect(new MinCommittedOffsets().lowest([], 0)).toEqual({ kind: 'none' });
  });

  test('is unknown after a coordinator has moved, until the new one has reported', () => {
    const minOffsets = new MinCommittedOffsets();
    minOffsets.onReport(one, report({ 0: 5 }, 50), 0);
    expect(minOffsets.lowest(epochs(6), 0)).toEqual({ kind: 'unknown' });
    minOffsets.onReport(two, report({ 0: 6 }, 70), 0);
    // The old coordinator may have spoken for other groups, too.
    expect(minOffsets.lowest(epochs(6), 0)).toMatchObject({ offset: 50 });
    expect(minOffsets.lowest(epochs(6), MIN_COMMITTED_OFFSET_REPORT_TTL_MS - 1)).toMatchObject({
      offset: 50,
    });
  });

  test('is unknown when a coordinator has been silent for long', () => {
    const minOffsets = new MinCommittedOffsets();
    minOffsets.onReport(one, report({ 0: 0 }, 50), 1000);
    expect(minOffsets.lowest(epochs(0), 999 + MIN_COMMITTED_OFFSET_REPORT_TTL_MS)).toMatchObject({
      offset: 50,
    });
    expect(minOffsets.lowest(epochs(0), 1000 + MIN_COMMITTED_OFFSET_REPORT_TTL_MS)).toEqual({
      kind: 'unknown',
    });
  });

  test('does not change when a report arrives late', () => {
    const minOffsets = new MinCommittedOffsets();
    const lowest = (): unknown => minOffsets.lowest(epochs(0), 0);
    minOffsets.onReport(one, report({ 0: 0 }, 10, { sequence: 2 }), 0);
    minOffsets.onReport(one, report({ 0: 0 }, undefined, { sequence: 1 }), 0);
    expect(lowest()).toMatchObject({ offset: 10 });
    minOffsets.onReport(one, report({ 0: 0 }, 30, { epoch: 2, sequence: 1 }), 0);
    minOffsets.onReport(one, report({ 0: 0 }, undefined, { sequence: 9 }), 0);
    expect(lowest()).toMatchObject({ offset: 30 });
  });
});
