import { CommittedOffsets } from '#compiled/groups/committed-offsets';
import { lowestCommittedOffsets } from '#compiled/groups/lowest-offsets';
import type { CatalogTopic, TopicCatalog } from '#compiled/groups/topic-catalog';
import { expect, test } from 'vitest';
import { ClassicConsumer } from './classic-consumer.ts';
import { Coordinator } from './coordinator.ts';
import { Member } from './member.ts';

const topicOf = (name: string, partitionCount: number): CatalogTopic => ({
  name,
  topicId: `id of ${name}`,
  partitionCount,
  racks: () => [],
});
const TOPICS = new Map(
  [topicOf('orders', 3), topicOf('refunds', 1), topicOf('others', 1)].map((each) => [
    each.name,
    each,
  ]),
);
const catalog: TopicCatalog = {
  find: (name) => TOPICS.get(name),
  findByStorageName: (name) => TOPICS.get(name),
  isHidden: () => false,
  byId: (id) => [...TOPICS.values()].find(({ topicId }) => topicId === id),
  names: () => TOPICS.keys(),
};

const commit = (
  committed: CommittedOffsets,
  [group, topic, partition, offset]: readonly [string, string, number, number],
): void => {
  const offsets = committed.topic(group, topic);
  offsets.set(partition, {
    origin: 'client',
    offset,
    leaderEpoch: 0,
    metadata: '',
    committedMs: 0,
    expiresMs: -1,
  });
};

test('names the group that is furthest behind in each partition', () => {
  const committed = new CommittedOffsets();
  for (const each of [
    ['billing', 'orders', 0, 50],
    ['shipping', 'orders', 0, 20],
    ['search', 'orders', 0, 30],
    ['billing', 'orders', 2, 0],
    ['shipping', 'orders', 2, 7],
    ['billing', 'others', 0, 1],
    // It was reset, and will start anew.
    ['billing', 'refunds', 0, -2],
  ] as const) {
    commit(committed, each);
  }
  const of = (...topics: string[]): unknown =>
    lowestCommittedOffsets(committed, catalog, new Set(topics), []);
  const shipping = { topic: 'orders', partition: 0, offset: 20, group: 'shipping' };
  const billing = { topic: 'orders', partition: 2, offset: 0, group: 'billing' };
  expect(of('orders', 'refunds', 'unknown')).toEqual([shipping, billing]);

  committed.delete('shipping', 'orders', 0);
  expect(of('orders')).toEqual([{ ...shipping, offset: 30, group: 'search' }, billing]);

  // The topic was deleted and created again since these commits.
  committed.topic('billing', 'orders').topicId = 'id of the old orders';
  expect(of('orders')).toEqual([
    { ...shipping, offset: 30, group: 'search' },
    { ...billing, offset: 7, group: 'shipping' },
  ]);
});

test.each(['consumer', 'classic'])(
  'a live %s group needs all records where it has not committed',
  (type) => {
    const coordinator = new Coordinator();
    coordinator.topics.set('orders', 2);
    coordinator.topics.set('others', 1);
    coordinator.call('commitOffsets', {
      group: 'billing',
      memberId: '',
      memberEpoch: -1,
      instanceId: undefined,
      offsets: [{ topic: 'orders', partition: 0, offset: 7, leaderEpoch: -1, metadata: '' }],
    });
    const topics = new Set(['orders', 'others']);
    const minOffsets = (): number[] =>
      coordinator.call('lowestOffsets', { topics }).map(({ offset }) => offset);
    const member =
      type === 'classic' ? new ClassicConsumer(coordinator, 'a') : new Member(coordinator, 'a');
    member.join();
    coordinator.advance(7000);
    expect(minOffsets()).toEqual([7, 0]);
    // Its session ends.
    coordinator.advance(120_000);
    expect(minOffsets()).toEqual([7]);
  },
);
