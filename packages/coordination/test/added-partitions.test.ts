import { expect, test } from 'vitest';
import { Coordinator } from './coordinator.ts';
import { Member } from './member.ts';

test('an added partition starts at 0, also if a deleted topic still has the storage name', () => {
  const coordinator = new Coordinator();
  const { topics } = coordinator;
  const grow = (partitions: number) => {
    topics.set('orders', partitions);
    Object.assign(topics.find('orders'), { storageName: 'orders.second' });
  };
  grow(1);
  new Member(coordinator, 'a', { topics: ['orders'] }).join();
  grow(2);
  new Member(coordinator, 'b', { topics: ['orders'] }).join();
  const claim = { group: 'billing', memberId: '', memberEpoch: -1, instanceId: undefined };
  expect(
    coordinator.call('fetchOffsets', { ...claim, topics: [{ topic: 'orders', partitions: [] }] }),
  ).toMatchObject([{ partition: 1, offset: 0 }]);
});
