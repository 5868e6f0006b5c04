import { ScheduleShard } from '@relevo/coordination/schedules/schedule-shard';
import { applyScheduleDeclaration } from '@relevo/coordination/schedules/stored-schedule';
import { expect, test } from 'vitest';

test.for([
  { isAdmin: true, roles: [] },
  { isAdmin: false, roles: ['writer'] },
])('a schedule of %o waits visibly at a new site, and keeps its ticks', (rights) => {
  const nextTime = (_, afterMs) => afterMs + 1000;
  const shard = new ScheduleShard({
    nextTime,
    isStored: () => true,
    checkChangeable: () => undefined,
    topicProblem: () => undefined,
    ownerProblem: ({ owner }) => (owner.isAdmin || owner.roles.length > 0 ? undefined : 'no right'),
  });
  const owner = { user: 'ann', host: '', epoch: 0, ...rights };
  const wanted = {
    topicId: 'id',
    name: 's',
    timing: { everyMs: 1000 },
    catchUp: 'all',
    record: '',
    owner,
  };
  const topics = new Map([['id', { topicId: 'id', name: 't' }]]);
  const notes = [];
  const steps = shard.importState({
    phase: 'promoting',
    topics,
    copies: topics,
    entries: [{ type: 'schedule', ...applyScheduleDeclaration(undefined, wanted, 0, nextTime) }],
    note: (text, subject) => notes.push(`${text}: ${subject}`),
  });
  for (const record of [...steps].flat()) shard.replay(record);
  const now = { wallMs: 9000, monotonicMs: 0 };
  expect(notes).toEqual([expect.stringMatching(/wait until .* declares them here: t\/s/)]);
  expect(shard.list()).toMatchObject([{ problem: 'no right' }]);
  expect(shard.tick(now).notices).toEqual([]);

  const request = { ...wanted, mayDeleteTopic: false };
  for (const record of shard.handle({ kind: 'declare', request }, 1, now).records)
    shard.replay(record);
  expect(shard.list()).toMatchObject([{ problem: undefined, nextMs: 1000 }]);
  expect(shard.tick(now).notices).toHaveLength(1);
});

test('a stored timing that would be refused as a new one goes on, and can be declared again', () => {
  const nextTime = (_, afterMs) => afterMs + 1000;
  const fine = () => undefined;
  const deps = { isStored: () => true, checkChangeable: fine, topicProblem: fine };
  const shard = new ScheduleShard({ nextTime, ...deps, ownerProblem: fine });
  const owner = { user: 'ann', host: '', epoch: 0, isAdmin: false, roles: [] };
  const timing = { cron: '0 10 * * ? *', timeZone: 'BST' };
  const stored = { topicId: 'id', name: 's', timing, catchUp: 'all', record: '', owner };
  const topics = new Map([['id', { topicId: 'id', name: 't' }]]);
  const entries = [
    { type: 'schedule', ...applyScheduleDeclaration(undefined, stored, 0, nextTime) },
  ];
  const steps = shard.importState({
    phase: 'promoting',
    topics,
    copies: topics,
    entries,
    note() {},
  });
  for (const record of [...steps].flat()) shard.replay(record);
  const now = { wallMs: 9000, monotonicMs: 0 };
  const refusalOf = (change) =>
    shard.handle({ kind: 'declare', request: { ...stored, ...change } }, 1, now).replies[0].outcome
      .refusal?.message;
  expect(shard.tick(now).notices).toHaveLength(1);
  expect([{}, { record: 'new' }].map(refusalOf)).toEqual([undefined, undefined]);
  for (const change of [{ name: 'other' }, { timing: { ...timing, cron: '0 9 * * *' } }])
    expect(refusalOf(change)).toContain('Bangladesh');
});
