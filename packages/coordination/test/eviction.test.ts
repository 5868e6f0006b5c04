import { chooseEvictions } from '#compiled/groups/eviction';
import type { CommitOffsets, GroupUsage } from '#compiled/groups/group-calls';
import { expect, test } from 'vitest';
import { Coordinator } from './coordinator.ts';
import { Member } from './member.ts';

const usage = (
  group: string,
  idleSinceMs?: number,
  more: Partial<GroupUsage> = {},
): GroupUsage => ({
  group,
  user: 'shop',
  lifetime: 'lasting',
  bytes: 10,
  idleSinceMs,
  ...more,
});

const chosen = (all: GroupUsage[], wantedBytes: number, excessBytes = 0): string[] =>
  chooseEvictions(all, { excessBytes, wantedBytes }).map(({ group }) => group);

test("temporary groups go first, then Kafka's, then lasting ones, the longest idle first", () => {
  const all = [
    usage('a', 2),
    usage('b', 1),
    usage('c', 8, { lifetime: 'kafka' }),
    usage('d', 9, { lifetime: 'temporary' }),
    usage('e'),
  ];
  expect(chosen(all, 1)).toEqual(['d']);
  expect(chosen(all, Infinity)).toEqual(['d', 'c', 'b', 'a']);
});

test('a user who floods the budget loses only their own groups, even if none of them is idle', () => {
  const victim = usage('billing', 1, { user: 'bank', lifetime: 'kafka' });
  expect(chosen([victim, usage('a', 5), usage('b', 6)], Infinity)).toEqual(['a', 'b']);
  expect(chosen([victim, usage('a'), usage('b')], Infinity)).toEqual([]);
});

test('a flood of names with one prefix spares the other groups of its user', () => {
  const all = [usage('billing', 1), usage('cache-17', 5), usage('cache-4f', 6)];
  expect(chosen(all, Infinity)).toEqual(['cache-17', 'cache-4f']);
});

test('no group goes if that would not make room', () => {
  expect(chosen([usage('a', 1), usage('b'), usage('c')], 1, 15)).toEqual([]);
});

test('a coordinator knows its users after a failover, and evicts only what is idle', () => {
  const coordinator = new Coordinator();
  coordinator.topics.set('orders', 1);
  const commit = (group: string, metadata = ''): CommitOffsets => ({
    group,
    memberId: '',
    memberEpoch: -1,
    instanceId: undefined,
    lifetime: 'lasting',
    user: 'shop',
    offsets: [{ topic: 'orders', partition: 0, offset: 1, leaderEpoch: -1, metadata }],
  });
  const spared = ['billing', 'open', 'recent', 'mailer.redrive'];
  for (const group of ['idle', ...spared])
    coordinator.call('commitOffsets', commit(group, 'A'.repeat(22)));
  coordinator.failOver();
  coordinator.advance(61_000);
  new Member(coordinator, 'a').join();
  const producer = { producerId: 1, producerEpoch: 0 };
  coordinator.call('commitInTransaction', { ...commit('open'), producer, isAnonymous: false });
  coordinator.call('commitOffsets', commit('recent'));

  const all = coordinator.call('groupUsage', undefined);
  expect(all.filter(({ idleSinceMs }) => idleSinceMs !== undefined)).toMatchObject([
    { group: 'idle', user: 'shop', lifetime: 'lasting' },
  ]);
  for (const group of spared)
    expect(coordinator.refusal('evictGroup', { group })).toMatch(/^NON_EMPTY_GROUP/);
  coordinator.call('evictGroup', { group: 'idle' });
  expect(coordinator.call('listGroups', undefined)).toHaveLength(spared.length);
});
