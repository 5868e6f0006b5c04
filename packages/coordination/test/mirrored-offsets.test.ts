import { beforeEach, expect, test } from 'vitest';
import { ClassicMember } from './classic-member.ts';
import { Coordinator } from './coordinator.ts';
import { Member } from './member.ts';

const DAY_MS = 24 * 3_600_000;
const CLAIM = { group: 'billing', memberId: '', memberEpoch: -1, instanceId: undefined };
let coordinator: Coordinator;
let isMirrored: boolean;

beforeEach(() => {
  coordinator = new Coordinator({ offsetsRetentionCheckIntervalMs: DAY_MS / 4 });
  isMirrored = true;
  Object.assign(coordinator.topics, { isMirrored: () => isMirrored }).set('orders', 600);
  begin();
});

const begin = (round = 'first') => coordinator.call('beginOffsetRound', { mirror: 'old', round });
const copy = (offset: number, { metadata = '', partition = 0, ...more } = {}) =>
  coordinator.call('copyOffsets', {
    mirror: 'old',
    round: 'first',
    group: 'billing',
    offsets: [{ partition, offset, metadata }],
    topicId: coordinator.topics.find('orders')?.topicId ?? '',
    ...more,
  });
const own = (offset: number, partition = 0) => ({
  ...CLAIM,
  offsets: [{ topic: 'orders', partition, offset, leaderEpoch: 3, metadata: '' }],
});
const stored = () => coordinator.call('fetchOffsets', { ...CLAIM, topics: undefined });

test('a copy follows in both directions, also at the next coordinator, and a repeat writes nothing', () => {
  copy(5);
  coordinator.failOver();
  begin();
  for (const metadata of ['a', 'b', 'b']) expect(copy(0, { metadata })).toEqual([]);
  expect(stored()).toMatchObject([{ offset: 0, metadata: 'b', leaderEpoch: -1 }]);
  expect(coordinator.log).toHaveLength(3);
});

test.for<[string, () => unknown]>([
  ['a later round has begun', () => begin('second')],
  ['the coordinator has moved', () => coordinator.failOver()],
  ['the promotion', () => (isMirrored = false)],
])('a late copy is refused after %s', ([, happen]) => {
  copy(5);
  happen();
  expect(() => copy(4)).toThrow('has changed meanwhile');
  expect(stored()).toMatchObject([{ offset: 5 }]);
});

test('what a group has committed here is raised, but never rewound', () => {
  coordinator.call('commitOffsets', own(7));
  expect(copy(6)).toEqual([expect.stringContaining('does not rewind')]);
  copy(9);
  coordinator.failOver();
  begin();
  expect(copy(2)).toHaveLength(1);
  expect(stored()).toMatchObject([{ offset: 9, leaderEpoch: -1 }]);
});

test('a copy does not cancel the offset of an open transaction', () => {
  const producer = { producerId: 7, producerEpoch: 0 };
  coordinator.call('commitInTransaction', { ...own(7), producer, isAnonymous: true });
  copy(3);
  coordinator.call('writeMarker', {
    ...producer,
    result: 'commit',
    coordinatorEpoch: 0,
    transactionVersion: 1,
  });
  expect(stored()).toMatchObject([{ offset: 7 }]);
});

test('members keep a copy out only if they read the topic', () => {
  coordinator.topics.set('other', 1);
  new Member(coordinator, 'a', { topics: ['other'] }).join();
  expect(copy(3)).toEqual([]);
  new Member(coordinator, 'b', { topics: ['orders'] }).join();
  expect(copy(4)).toEqual([expect.stringContaining('has members here')]);
  expect(stored()).toMatchObject([{ offset: 3 }]);
});

test('a copy fails while the topics of the members are unknown, or if its metadata is too long', () => {
  expect(() => copy(3, { metadata: 'x'.repeat(5000) })).toThrow('offset.metadata.max.bytes');
  new ClassicMember(coordinator, 'a').join();
  expect(() => copy(3)).toThrow('rebalancing');
});

test('offsets do not expire while mirrored, and get a full retention time afterwards', () => {
  coordinator.call('commitOffsets', own(7));
  for (let partition = 1; partition < 200; partition++)
    copy(1, { partition, metadata: 'x'.repeat(4000) });
  coordinator.advance(30 * DAY_MS);
  expect(coordinator.log).toHaveLength(201);
  isMirrored = false;
  coordinator.failOver();
  coordinator.advance(7 * DAY_MS);
  expect(stored()).toHaveLength(200);
  coordinator.advance(DAY_MS);
  expect(stored()).toEqual([]);
});

test('a permanent offset stays, with its topic id', () => {
  isMirrored = false;
  commitForGood();
  expect(coordinator.log.at(-1).value[1]).toBe(4);
  coordinator.failOver();
  coordinator.advance(30 * DAY_MS);
  expect(stored()).toMatchObject([{ offset: 36, leaderEpoch: -1 }]);
});

test('a permanent offset does not pass to a new topic of the same name', () => {
  commitForGood();
  coordinator.topics.delete('orders');
  coordinator.topics.set('orders', 1);
  coordinator.failOver();
  expect(stored()).toEqual([]);
  begin();
  expect(copy(8)).toEqual([]);
  expect(stored()).toMatchObject([{ offset: 8 }]);
});

function commitForGood() {
  coordinator.call('commitOffsets', { ...own(36), retentionMs: Number.MAX_SAFE_INTEGER });
}
