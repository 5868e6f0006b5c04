import { ScheduleShard } from '#compiled/schedules/schedule-shard';
import { SCHEDULE_AHEAD_OF_CLOCK_PROBLEM } from '@relevo/domain/schedules';
import { expect, test } from 'vitest';

const HOUR_MS = 3_600_000;
const ID = { topicId: 'id', name: 'hourly' };

test.each([
  ['was declared', 24.5],
  ['has dropped missed ticks', 0],
])('a schedule that %s while the clock was ahead says once that it waits', (_, declaredAt) => {
  const shard = new ScheduleShard({
    nextTime: (_timing, afterMs) => (Math.floor(afterMs / HOUR_MS) + 1) * HOUR_MS,
    isStored: () => true,
    checkChangeable: () => undefined,
    topicProblem: () => undefined,
    ownerProblem: () => undefined,
  });
  const at = (hours: number) => ({ wallMs: hours * HOUR_MS, monotonicMs: 0 });
  const call = (kind: string, request: object, hours: number): void => {
    for (const record of shard.handle({ kind, request }, 1, at(hours)).records)
      shard.replay(record);
  };
  const timing = { everyMs: HOUR_MS };
  call('declare', { ...ID, timing, catchUp: 'none', record: '', owner: {} }, declaredAt);
  call('due', ID, 24.5);

  expect(shard.tick(at(0)).notices).toEqual([{ ...ID, waitsUntilMs: 25 * HOUR_MS }]);
  expect(shard.tick(at(1)).notices).toEqual([]);
  expect(shard.list()).toMatchObject([
    { problem: SCHEDULE_AHEAD_OF_CLOCK_PROBLEM, nextMs: 25 * HOUR_MS },
  ]);
  shard.tick(at(24.6));
  expect(shard.list()).toMatchObject([{ problem: undefined }]);
});
