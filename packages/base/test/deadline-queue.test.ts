import { DeadlineQueue } from '@relevo/base/deadline-queue';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';

test('deadlines fall due in order, whatever was put off, brought forward or cancelled before', async () => {
  const step = fc.record({
    key: fc.integer({ min: 0, max: 9 }),
    atMs: fc.option(fc.integer({ min: 0, max: 100 }), { nil: undefined }),
  });
  await fc.assert(
    fc.property(
      fc.array(fc.oneof(step, fc.integer({ min: 0, max: 30 })), { size: '+1' }),
      (steps) => {
        const queue = new DeadlineQueue<number>();
        const expected = new Map<number, number>();
        let nowMs = 0;
        for (const one of steps) {
          if (typeof one === 'number') {
            nowMs += one;
            const due = [...expected].filter(([, atMs]) => atMs <= nowMs).map(([key]) => key);
            const taken: number[] = [];
            for (
              let key = queue.takeExpired(nowMs);
              key !== undefined;
              key = queue.takeExpired(nowMs)
            )
              taken.push(key);
            expect(taken.toSorted((a, b) => a - b)).toEqual(due.toSorted((a, b) => a - b));
            for (const key of due) expected.delete(key);
          } else if (one.atMs === undefined) {
            queue.delete(one.key);
            expected.delete(one.key);
          } else {
            queue.set(one.key, nowMs + one.atMs);
            expected.set(one.key, nowMs + one.atMs);
          }
          const first = Math.min(...expected.values());
          expect(queue.nextMs() ?? Infinity).toBeLessThanOrEqual(first);
          expect(queue.nextMs() === undefined).toBe(expected.size === 0);
        }
      },
    ),
  );
});
