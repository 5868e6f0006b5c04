import { describe, expect, test } from 'vitest';
import { Coordinator, START_MS } from './coordinator.ts';
import { Member, settle } from './member.ts';
import type { MemberOptions } from './member.ts';

/** A coordinator with the topic "orders" of 6 partitions. */
function withOrders(): Coordinator {
  const coordinator = new Coordinator();
  coordinator.topics.set('orders', 6);
  return coordinator;
}

const join = (coordinator: Coordinator, id: string, options?: MemberOptions): Member =>
  new Member(coordinator, id, options).join();

const stateOf = (coordinator: Coordinator): string => coordinator.describe('billing').state;

const ownerOf = (coordinator: Coordinator, partition: number): string | undefined =>
  coordinator.describe('billing').partitions.find((one) => one.partition === partition)?.memberId;

describe('members share the partitions of their topics', () => {
  test('the first member gets all partitions with its first heartbeat', () => {
    const a = join(withOrders(), 'a');
    expect(a.epoch).toBe(1);
    expect(a.reads).toBe('orders 0 1 2 3 4 5');
    expect(a.reason).toBe('member a joined');
  });

  test('a partition passes on only when its owner has given it up', () => {
    const coordinator = withOrders();
    const a = join(coordinator, 'a', { isSlow: true });
    a.catchUp();
    const b = join(coordinator, 'b');
    expect(b.reads).toBe('');
    expect(coordinator.notices).toEqual([{ group: 'billing', memberId: 'a' }]);

    a.heartbeat();
    expect(a.assigned).toMatchObject([{ partitions: [0, 1, 2] }]);
    expect(a.epoch).toBe(1); // until it has given up the others
    b.heartbeat();
    expect(b.reads).toBe('');
    expect(stateOf(coordinator)).toBe('Reconciling');

    a.catchUp();
    a.heartbeat();
    expect(a.epoch).toBe(2);
    b.heartbeat();
    expect(b.reads).toBe('orders 3 4 5');
    expect(stateOf(coordinator)).toBe('Stable');
  });

  test('a change within an epoch is repeated until the member reports it', () => {
    const coordinator = withOrders();
    const a = join(coordinator, 'a', { isSlow: true });
    a.catchUp();
    const b = join(coordinator, 'b', { isSlow: true });
    for (const [member, partitions] of [
      [a, [0, 1, 2]],
      [b, [3, 4, 5]],
    ]) {
      // librdkafka asks like this again when an answer has come too late.
      for (let asked = 0; asked < 2; asked++)
        expect(member.heartbeat({ owned: undefined }).assignment).toMatchObject([{ partitions }]);
      member.catchUp();
      member.heartbeat();
      expect(member.heartbeat({ owned: undefined }).assignment).toBeUndefined();
    }
  });

  test('members are told when it is their turn, so a rebalance takes round trips only', () => {
    const coordinator = withOrders();
    const a = join(coordinator, 'a');
    const b = join(coordinator, 'b');
    settle(coordinator, a, b);
    const c = join(coordinator, 'c');
    expect(settle(coordinator, a, b, c)).toBeLessThanOrEqual(8);
    expect([a, b, c].map(({ owned }) => owned[0]?.partitions.length)).toEqual([2, 2, 2]);
  });

  test('a heartbeat in which nothing changes writes nothing', () => {
    const coordinator = withOrders();
    const a = join(coordinator, 'a');
    const written = coordinator.log.length;
    expect(a.heartbeat({ owned: undefined })).toMatchObject({ assignment: undefined, reason: '' });
    expect(coordinator.log).toHaveLength(written);
  });

  test('a member that leaves passes its partitions on at once', () => {
    const coordinator = withOrders();
    const [a, b] = [join(coordinator, 'a'), join(coordinator, 'b')];
    settle(coordinator, a, b);
    a.leave();
    expect(coordinator.notices).toEqual([{ group: 'billing', memberId: 'b' }]);
    settle(coordinator, b);
    expect(b.reads).toBe('orders 0 1 2 3 4 5');
    expect(b.reason).toBe('member a left');
  });

  test('a member can change what it reads', () => {
    const coordinator = withOrders();
    coordinator.topics.set('payments', 2);
    const a = join(coordinator, 'a');
    a.heartbeat({ subscription: { topics: ['payments'], topicPattern: '' } });
    settle(coordinator, a);
    a.heartbeat();
    expect(a.reads).toBe('payments 0 1');
    expect(a.reason).toBe('member a changed its subscription');
  });
});

describe('answers get lost', () => {
  test('a member that did not hear of its new epoch may repeat its heartbeat', () => {
    const coordinator = withOrders();
    const [a, b] = [join(coordinator, 'a'), join(coordinator, 'b')];
    a.heartbeat();
    const { epoch } = a;
    const answer = coordinator.call('consumerHeartbeat', a.full({ memberEpoch: epoch }));
    expect(answer.memberEpoch).toBe(2);
    // The answer is lost: `a` still has epoch 1.
    expect(a.heartbeat()).toMatchObject({
      memberEpoch: 2,
      assignment: [{ partitions: [0, 1, 2] }],
    });
    settle(coordinator, a, b);
    expect(b.reads).toBe('orders 3 4 5');
  });

  test('with partitions that are not its own, it may not', () => {
    const coordinator = withOrders();
    const [a, b] = [join(coordinator, 'a'), join(coordinator, 'b')];
    const before = a.owned;
    settle(coordinator, a, b);
    expect(a.epoch).toBe(2);
    const zombie = a.full({ memberEpoch: 1, owned: before });
    expect(coordinator.refusal('consumerHeartbeat', zombie)).toMatch(/^FENCED_MEMBER_EPOCH: /);
  });
});

describe('members disappear', () => {
  test('a silent member is removed after the session timeout', () => {
    const coordinator = withOrders();
    const [a, b] = [join(coordinator, 'a'), join(coordinator, 'b')];
    settle(coordinator, a, b);
    for (let second = 0; second < 44; second++) {
      coordinator.advance(1000);
      b.heartbeat({ owned: undefined });
    }
    expect(ownerOf(coordinator, 0)).toBe('a');
    coordinator.advance(1000);
    settle(coordinator, b);
    expect(b.reads).toBe('orders 0 1 2 3 4 5');
    expect(b.reason).toBe('member a sent no heartbeat for 45000 ms');
    const late = a.full();
    expect(coordinator.refusal('consumerHeartbeat', late)).toMatch(/^UNKNOWN_MEMBER_ID: /);
  });

  test('a member that ended its connection is removed after the grace', () => {
    const coordinator = withOrders();
    const [a, b] = [join(coordinator, 'a'), join(coordinator, 'b')];
    settle(coordinator, a, b);
    a.disconnect();
    expect(coordinator.describe('billing').members[0]).toMatchObject({ isDisconnected: true });
    coordinator.advance(2999);
    expect(ownerOf(coordinator, 0)).toBe('a');
    coordinator.advance(1);
    settle(coordinator, b);
    expect(b.reads).toBe('orders 0 1 2 3 4 5');
    expect(b.reason).toBe('the connection of member a ended, and it did not return');
  });

  test('a heartbeat ends the grace', () => {
    const coordinator = withOrders();
    const a = join(coordinator, 'a');
    a.disconnect();
    coordinator.advance(2000);
    a.heartbeat();
    coordinator.advance(40_000);
    expect(stateOf(coordinator)).toBe('Stable');
    coordinator.advance(5000);
    expect(stateOf(coordinator)).toBe('Empty');
  });

  test('a member that keeps what it should give up is removed after its rebalance timeout', () => {
    const coordinator = withOrders();
    const a = join(coordinator, 'a', { isSlow: true, rebalanceTimeoutMs: 10_000 });
    a.catchUp();
    const b = join(coordinator, 'b');
    settle(coordinator, a, b);
    for (let second = 0; second < 9; second++) {
      coordinator.advance(1000);
      a.heartbeat();
      b.heartbeat();
    }
    expect(b.reads).toBe('');
    coordinator.advance(1000);
    settle(coordinator, b);
    expect(b.reads).toBe('orders 0 1 2 3 4 5');
    expect(b.reason).toBe('member a did not give up partitions for 10000 ms');
  });

  test('an administrator can remove a member', () => {
    const coordinator = withOrders();
    const [a, b] = [join(coordinator, 'a'), join(coordinator, 'b')];
    settle(coordinator, a, b);
    const request = { group: 'billing', memberId: 'a', instanceId: undefined };
    coordinator.call('removeMember', request);
    settle(coordinator, b);
    expect(b.reason).toBe('member a was removed by an administrator');
    expect(coordinator.refusal('removeMember', request)).toMatch(/^UNKNOWN_MEMBER_ID: /);
  });
});

describe('static members', () => {
  const TILL = { instanceId: 'till-1' };

  test('one that leaves for a restart gets its partitions back', () => {
    const coordinator = withOrders();
    const [a, b] = [join(coordinator, 'a', TILL), join(coordinator, 'b')];
    settle(coordinator, a, b);
    a.leave(-2);
    coordinator.advance(30_000);
    b.heartbeat();
    expect(b.reads).toBe('orders 3 4 5');
    const back = join(coordinator, 'a2', TILL);
    expect(back.reads).toBe('orders 0 1 2');
    expect(stateOf(coordinator)).toBe('Stable');
    expect(coordinator.describe('billing').epoch).toBe(2);
  });

  test('one that does not come back within the session timeout is removed', () => {
    const coordinator = withOrders();
    const [a, b] = [join(coordinator, 'a', TILL), join(coordinator, 'b')];
    settle(coordinator, a, b);
    a.leave(-2);
    coordinator.advance(30_000);
    b.heartbeat();
    coordinator.advance(15_000);
    settle(coordinator, b);
    expect(b.reads).toBe('orders 0 1 2 3 4 5');
    expect(b.reason).toBe('member till-1 did not come back for 45000 ms');
  });

  test('one that was killed can be replaced after the grace, not before', () => {
    const coordinator = withOrders();
    const [a, b] = [join(coordinator, 'a', TILL), join(coordinator, 'b')];
    settle(coordinator, a, b);
    a.disconnect();
    const next = new Member(coordinator, 'a2', TILL);
    const refusal = coordinator.refusal('consumerHeartbeat', next.full());
    expect(refusal).toMatch(/^UNRELEASED_INSTANCE_ID: instance id "till-1" belongs to member a/);
    coordinator.advance(3000);
    expect(ownerOf(coordinator, 0)).toBe('a');
    expect(next.join().reads).toBe('orders 0 1 2');
    expect(coordinator.refusal('consumerHeartbeat', a.full())).toMatch(/^FENCED_INSTANCE_ID: /);
  });
});

describe('topics appear, grow and go', () => {
  test('members get the partitions of new topics, and give up those of deleted ones', () => {
    const coordinator = withOrders();
    const a = join(coordinator, 'a', { topics: ['orders', 'payments'] });
    coordinator.changeTopics((topics) => topics.set('payments', 2), 'payments');
    settle(coordinator, a);
    expect(a.reads).toBe('orders 0 1 2 3 4 5, payments 0 1');
    expect(a.reason).toBe('topic "payments" has 2 partitions now');
    coordinator.changeTopics((topics) => topics.set('payments', 3), 'payments');
    settle(coordinator, a);
    expect(a.reads).toBe('orders 0 1 2 3 4 5, payments 0 1 2');
    coordinator.changeTopics((topics) => topics.delete('orders'), 'orders');
    settle(coordinator, a);
    expect(a.reads).toBe('payments 0 1 2');
    expect(stateOf(coordinator)).toBe('Stable');
  });

  test('a change that a new coordinator was not told of is noticed when it has loaded the group', () => {
    const coordinator = withOrders();
    const a = join(coordinator, 'a');
    coordinator.topics.set('orders', 8);
    coordinator.failOver();
    settle(coordinator, a);
    expect(a.reads).toBe('orders 0 1 2 3 4 5 6 7');
  });
});

describe('topic patterns', () => {
  test('a member reads the topics that match, also those that come later', () => {
    const coordinator = new Coordinator();
    coordinator.topics.set('logs-eu', 1);
    coordinator.topics.set('old-logs-eu', 1);
    const a = join(coordinator, 'a', { topics: [], topicPattern: 'logs-.*' });
    expect(a.reads).toBe('logs-eu 0');
    coordinator.changeTopics((topics) => topics.set('logs-us', 1), 'logs-us');
    settle(coordinator, a);
    expect(a.reads).toBe('logs-eu 0, logs-us 0');
    expect(a.reason).toBe('other topics match "logs-.*" now');
    coordinator.changeTopics((topics) => topics.delete('logs-eu'), 'logs-eu');
    settle(coordinator, a);
    expect(a.reads).toBe('logs-us 0');
  });

  test('10,000 topics are searched in slices, and heartbeats are answered meanwhile', () => {
    const coordinator = new Coordinator();
    for (let i = 0; i < 10_000; i++) coordinator.topics.set(`logs-${i}`, 1);
    const a = join(coordinator, 'a', { topics: [], topicPattern: 'logs-..' });
    expect(a.reads).toBe('');
    let ticks = 0;
    for (; coordinator.shard.nextDeadlineMs() === 0; ticks++) {
      expect(a.heartbeat().memberEpoch).toBe(1);
      coordinator.tick();
    }
    expect(ticks).toBeGreaterThan(0);
    settle(coordinator, a);
    expect(a.owned).toHaveLength(90);
  });

  test('topics that appear during a search are found, and the next coordinator continues it', () => {
    const coordinator = new Coordinator();
    for (let i = 0; i < 10_000; i++) coordinator.topics.set(`logs-${i}`, 1);
    const a = join(coordinator, 'a', { topics: [], topicPattern: 'logs-..|late' });
    coordinator.changeTopics((topics) => topics.set('late', 1), 'late');
    settle(coordinator, a);
    expect(a.owned).toHaveLength(91);
    const b = join(coordinator, 'b', { topics: [], topicPattern: 'logs-...1' });
    coordinator.failOver();
    settle(coordinator, a, b);
    expect(b.owned).toHaveLength(900);
  });

  test('a pattern that would hang other engines does not', () => {
    const coordinator = new Coordinator();
    coordinator.topics.set('a'.repeat(200), 1);
    const a = join(coordinator, 'a', { topics: [], topicPattern: '(a+)+b' });
    expect(a.reads).toBe('');
  });
});

describe('after a failover', () => {
  test('members continue, with a full session', () => {
    const coordinator = withOrders();
    const [a, b] = [join(coordinator, 'a'), join(coordinator, 'b')];
    settle(coordinator, a, b);
    coordinator.advance(30_000);
    coordinator.failOver();
    coordinator.advance(44_000);
    expect(a.heartbeat()).toMatchObject({ memberEpoch: 2 });
    b.heartbeat();
    expect(coordinator.notices).toEqual([]);
    expect([a.reads, b.reads]).toEqual(['orders 0 1 2', 'orders 3 4 5']);
  });

  test('a rebalance that had begun is completed', () => {
    const coordinator = withOrders();
    const a = join(coordinator, 'a', { isSlow: true });
    a.catchUp();
    const b = join(coordinator, 'b');
    a.heartbeat();
    coordinator.failOver();
    a.catchUp();
    a.heartbeat();
    settle(coordinator, b);
    expect(b.reads).toBe('orders 3 4 5');
    expect(coordinator.describe('billing').rebalances[0]?.tookMs).toBe(0);
  });

  test('it is still known why a partition moved, and when', () => {
    const coordinator = withOrders();
    const a = join(coordinator, 'a');
    coordinator.advance(10_000);
    const b = join(coordinator, 'b');
    coordinator.advance(500);
    settle(coordinator, a, b);
    coordinator.advance(20_000);
    const before = coordinator.describe('billing');
    coordinator.failOver();
    const after = coordinator.describe('billing');
    expect(after.partitions).toEqual(before.partitions);
    expect(after.rebalances).toEqual(before.rebalances);
    expect(after.members.map(({ joinedMs }) => joinedMs)).toEqual([START_MS, START_MS + 10_000]);
  });
});

describe('a group explains itself', () => {
  test('who has each partition, since when and why; how long a rebalance took and who waited', () => {
    const coordinator = withOrders();
    const a = join(coordinator, 'a', { isSlow: true });
    a.catchUp();
    coordinator.advance(10_000);
    const b = join(coordinator, 'b');
    settle(coordinator, a, b);
    coordinator.advance(700);
    a.catchUp();
    a.heartbeat();
    settle(coordinator, b);

    const { partitions, rebalances } = coordinator.describe('billing');
    expect(partitions[0]).toMatchObject({
      topic: 'orders',
      partition: 0,
      memberId: 'a',
      assignedMs: START_MS,
      reason: 'member a joined',
    });
    expect(partitions[3]).toMatchObject({
      memberId: 'b',
      assignedMs: START_MS + 10_700,
      reason: 'member b joined',
    });
    expect(rebalances).toMatchObject([
      {
        epoch: 2,
        startedMs: START_MS + 10_000,
        tookMs: 700,
        reason: 'member b joined',
        waits: [{ memberId: 'a', forMemberId: 'b', ms: 700 }],
        movedPartitions: 3,
      },
      { epoch: 1, tookMs: 0, reason: 'member a joined', waits: [], movedPartitions: 6 },
    ]);
  });

  test('the last 100 rebalances are kept, and the reason of the last move for ever', () => {
    const coordinator = withOrders();
    coordinator.topics.set('payments', 1);
    const a = join(coordinator, 'a');
    for (let i = 0; i < 150; i++) {
      const b = join(coordinator, `b${i}`, { topics: ['payments'] });
      settle(coordinator, a, b);
      b.leave();
    }
    coordinator.failOver();
    const { partitions, rebalances } = coordinator.describe('billing');
    expect(rebalances).toHaveLength(100);
    expect(rebalances[0]?.reason).toBe('member b149 left');
    expect(partitions[0]).toMatchObject({ reason: 'member a joined', assignedMs: START_MS });
  });
});

test('a member that an administrator removes is told first', () => {
  const coordinator = new Coordinator();
  coordinator.topics.set('orders', 2);
  settle(coordinator, new Member(coordinator, 'a').join(), new Member(coordinator, 'b').join());
  coordinator.call('removeMember', { group: 'billing', memberId: 'a', instanceId: undefined });
  expect(coordinator.notices.map(({ memberId }) => memberId)).toEqual(['a', 'b']);
});
