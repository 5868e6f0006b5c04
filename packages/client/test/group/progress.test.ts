import { HandlerLaneScheduler } from '../../src/group/lane-scheduler.ts';
import { PartitionProcessingProgress } from '../../src/group/progress.ts';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';

describe('the offset to commit', () => {
  test('is the position when everything is finished', () => {
    const progress = new PartitionProcessingProgress();
    const end = { offset: 8, leaderEpoch: 2 };
    expect(progress.reached(end)).toEqual(end);
    progress.finish(progress.open(7, 2));
    expect(progress.reached(end)).toEqual(end);
  });

  test('never passes a record that is not finished, in whatever order they finish', async () => {
    await fc.assert(
      fc.property(fc.shuffledSubarray([0, 1, 2, 3, 4, 5, 6, 7], { minLength: 0 }), (order) => {
        const progress = new PartitionProcessingProgress();
        const records = [0, 1, 2, 3, 4, 5, 6, 7].map((offset) => progress.open(offset, 0));
        for (const index of order) {
          const record = records[index];
          if (record !== undefined) progress.finish(record);
        }
        const first = records.findIndex((_, index) => !order.includes(index));
        const { offset } = progress.reached({ offset: 8, leaderEpoch: 0 });
        expect(offset).toBe(first < 0 ? 8 : first);
      }),
    );
  });

  test('has the leader epoch of the record before it', () => {
    const progress = new PartitionProcessingProgress();
    const first = progress.open(10, 3);
    const second = progress.open(11, 3);
    progress.open(12, 4);
    const end = { offset: 13, leaderEpoch: 5 };
    expect(progress.reached(end)).toEqual({ offset: 10, leaderEpoch: 3 });
    progress.finish(second);
    expect(progress.reached(end)).toEqual({ offset: 10, leaderEpoch: 3 });
    progress.finish(first);
    expect(progress.reached(end)).toEqual({ offset: 12, leaderEpoch: 4 });
  });

  test('is the new position after a seek', () => {
    const progress = new PartitionProcessingProgress();
    const old = progress.open(5, 0);
    progress.drop();
    progress.finish(old);
    expect(old.isDropped).toBe(true);
    expect(progress.reached({ offset: 2, leaderEpoch: -1 })).toEqual({
      offset: 2,
      leaderEpoch: -1,
    });
  });
});

describe('lanes', () => {
  test('work on one item of a lane at a time, in order, and on all lanes', () => {
    const lanes = new HandlerLaneScheduler<string>();
    for (const item of ['a1', 'a2', 'b1', 'a3']) lanes.add(item.slice(0, 1), item);
    const first = lanes.next(1);
    const second = lanes.next(1);
    expect([first?.items, second?.items]).toEqual([['a1'], ['b1']]);
    expect(lanes.next(1)).toBeUndefined();
    if (first !== undefined) lanes.done(first);
    expect(lanes.next(5)?.items).toEqual(['a2', 'a3']);
  });

  test('are forgotten when they are empty', () => {
    const lanes = new HandlerLaneScheduler<number>();
    for (const item of [1, 2]) {
      lanes.add('a', item);
      const work = lanes.next(1);
      expect(work?.items).toEqual([item]);
      if (work !== undefined) lanes.done(work);
    }
    expect(lanes.next(1)).toBeUndefined();
  });
});
