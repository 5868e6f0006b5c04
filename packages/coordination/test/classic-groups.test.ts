import {
  decodeCoordinatorRecordValue,
  coordinatorRecordType,
} from '@relevo/kafka-protocol/coordinator-record';
import { ConsumerProtocolSubscriptionCodec } from '@relevo/kafka-protocol/gen/consumer-protocol-subscription';
import { groupMetadataRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import { describe, expect, test } from 'vitest';
import { ClassicConsumer } from './classic-consumer.ts';
import { ClassicMember, outcomeOf } from './classic-member.ts';
import type { ClassicOptions } from './classic-member.ts';
import { Coordinator, SETTINGS } from './coordinator.ts';

const INITIAL_DELAY_MS = SETTINGS.classicInitialRebalanceDelayMs;

/** A group in which all have their assignment. */
function stableGroup(
  names: readonly string[],
  options: (name: string) => ClassicOptions = () => ({}),
): { coordinator: Coordinator; members: ClassicMember[] } {
  const coordinator = new Coordinator();
  const members = names.map((name) => new ClassicMember(coordinator, name, options(name)).join());
  coordinator.advance(2 * INITIAL_DELAY_MS);
  syncAll(members);
  return { coordinator, members };
}

function syncAll(members: readonly ClassicMember[]): void {
  for (const member of members) member.sync();
  for (const member of members) {
    expect(member.assignment).toBe(`${member.generation} of ${member.id}`);
  }
}

const stateOf = (coordinator: Coordinator, group = 'billing'): string =>
  coordinator.describe(group).state;

describe('joining', () => {
  test('the first rebalance waits for more members, and again for each that comes meanwhile', () => {
    const coordinator = new Coordinator();
    const a = new ClassicMember(coordinator, 'a').join();
    coordinator.advance(INITIAL_DELAY_MS - 1);
    const b = new ClassicMember(coordinator, 'b').join();
    coordinator.advance(INITIAL_DELAY_MS);
    expect([outcomeOf(a.joining), outcomeOf(b.joining)]).toEqual(['waits', 'waits']);
    coordinator.advance(INITIAL_DELAY_MS);
    expect(a.joined).toMatchObject({ generation: 1, leaderId: a.id, protocol: 'range' });
    expect(a.joined?.members.map(({ memberId }) => memberId)).toEqual([a.id, b.id]);
    expect(b.joined).toMatchObject({ generation: 1, leaderId: a.id, members: [] });
  });

  test('followers get their assignment when the leader has sent it', () => {
    const coordinator = new Coordinator();
    const members = ['a', 'b'].map((name) => new ClassicMember(coordinator, name).join());
    coordinator.advance(2 * INITIAL_DELAY_MS);
    const [leader, follower] = members;
    follower?.sync();
    expect(follower?.assignment).toBeUndefined();
    leader?.sync();
    expect(follower?.assignment).toBe(`1 of ${follower?.id}`);
    expect(stateOf(coordinator)).toBe('Stable');
  });

  test('a new member makes the others join again; all get the next generation at once', () => {
    const { coordinator, members } = stableGroup(['a', 'b']);
    const c = new ClassicMember(coordinator, 'c').join();
    expect(members.map((member) => member.heartbeat())).toEqual([
      'REBALANCE_IN_PROGRESS',
      'REBALANCE_IN_PROGRESS',
    ]);
    members[0]?.join();
    expect(outcomeOf(c.joining)).toBe('waits');
    members[1]?.join();
    expect(c.joined?.generation).toBe(2);
    syncAll([...members, c]);
  });

  test('members that do not join again within the rebalance timeout are removed', () => {
    const { coordinator, members } = stableGroup(['a', 'b'], () => ({
      rebalanceTimeoutMs: 20_000,
      sessionTimeoutMs: 30_000,
    }));
    const [a, b] = members;
    const c = new ClassicMember(coordinator, 'c').join();
    b?.join();
    coordinator.advance(60_000);
    expect(b?.joined?.leaderId).toBe(b?.id);
    const joined = new Set(b?.joined?.members.map(({ memberId }) => memberId));
    expect(joined).toEqual(new Set([b?.id, c.id]));
    expect(a?.heartbeat()).toBe('UNKNOWN_MEMBER_ID');
  });

  test('old clients join without an id, and get one with the answer', () => {
    const coordinator = new Coordinator();
    const old = new ClassicMember(coordinator, 'old', { acceptsMemberId: false }).join();
    expect(old.id).toBe('');
    coordinator.advance(INITIAL_DELAY_MS);
    expect(old.sync().assignment).toMatch(/^1 of old-/);
  });

  test('an id that nobody uses is forgotten after the session timeout, and holds nobody up', () => {
    const { coordinator, members } = stableGroup(['a']);
    const lost = coordinator.ask('joinGroup', new ClassicMember(coordinator, 'lost').request());
    expect(outcomeOf(lost)).toBe('ok');
    const [a] = members;
    a?.join();
    expect(outcomeOf(a?.joining)).toBe('waits');
    coordinator.advance(10_000);
    expect(a?.joined?.generation).toBe(2);
  });

  test('a member whose answer was lost gets it again', () => {
    const { coordinator, members } = stableGroup(['a', 'b']);
    const [a, b] = members;
    expect(b?.join().joined).toMatchObject({ generation: 1, leaderId: a?.id });
    expect(stateOf(coordinator)).toBe('Stable');
    b?.sync();
    expect(b?.assignment).toBe(`1 of ${b?.id}`);
  });

  test('the leader, or a member with another subscription, starts a rebalance', () => {
    for (const which of [0, 1]) {
      const { coordinator, members } = stableGroup(['a', 'b']);
      const metadata = new Uint8Array([which]);
      members[which]?.join(which === 0 ? {} : { protocols: [{ name: 'range', metadata }] });
      expect(stateOf(coordinator)).toBe('PreparingRebalance');
    }
  });

  test('the protocol that most members prefer is used, of those that all know', () => {
    const protocols: Readonly<Record<string, readonly string[]>> = {
      a: ['own', 'sticky', 'range'],
      b: ['range', 'sticky'],
      c: ['range', 'sticky'],
    };
    const { members } = stableGroup(['a', 'b', 'c'], (name) => ({
      protocols: protocols[name] ?? [],
    }));
    expect(members[0]?.joined?.protocol).toBe('range');
  });
});

test('the topics of a consumer are known if its subscription has fewer fields than its version', () => {
  const coordinator = new Coordinator();
  for (const topic of ['orders', 'refunds']) coordinator.topics.set(topic, 1);
  const subscription = {
    topics: ['orders'],
    userData: null,
    ownedPartitions: [],
    generationId: -1,
    rackId: null,
  };
  const metadata = ConsumerProtocolSubscriptionCodec.encodeAfter(1, subscription, 0);
  const member = new ClassicMember(coordinator, 'a', { protocolType: 'consumer' });
  member.join({ protocols: [{ name: 'range', metadata }] });
  coordinator.advance(2 * INITIAL_DELAY_MS);
  syncAll([member]);
  const topics = ['orders', 'refunds'].map((topic) => ({ topic, partitions: [0] }));
  expect(coordinator.call('deleteOffsets', { group: 'billing', topics })).toMatchObject([
    { topic: 'orders', code: 'GROUP_SUBSCRIBED_TO_TOPIC' },
  ]);
});

describe('leaving', () => {
  test('a member that leaves makes the others join again', () => {
    const { coordinator, members } = stableGroup(['a', 'b']);
    const [a, b] = members;
    a?.leave();
    expect(b?.heartbeat()).toBe('REBALANCE_IN_PROGRESS');
    expect(b?.join().joined).toMatchObject({ generation: 2, leaderId: b?.id });
    expect(coordinator.describe('billing').memberCount).toBe(1);
  });

  test('a silent member is removed after its session timeout', () => {
    const { coordinator, members } = stableGroup(['a', 'b']);
    const [a, b] = members;
    for (let second = 0; second < 9; second++) {
      coordinator.advance(1000);
      expect(a?.heartbeat()).toBe('ok');
    }
    coordinator.advance(999);
    expect(a?.heartbeat()).toBe('ok');
    coordinator.advance(1);
    expect(a?.heartbeat()).toBe('REBALANCE_IN_PROGRESS');
    expect(b?.heartbeat()).toBe('UNKNOWN_MEMBER_ID');
  });

  test('a member that waits for others is not silent, however long they take', () => {
    const { coordinator, members } = stableGroup(['a', 'b'], (name) => ({
      sessionTimeoutMs: name === 'a' ? 10_000 : 6000,
    }));
    const [a, b] = members;
    a?.join();
    for (let second = 0; second < 30; second += 5) {
      coordinator.advance(5000);
      expect(b?.heartbeat()).toBe('REBALANCE_IN_PROGRESS');
    }
    b?.join();
    expect(a?.joined).toMatchObject({ generation: 2, leaderId: a?.id });
    // It waits for the leader now.
    b?.sync();
    coordinator.advance(9999);
    a?.sync();
    expect(b?.assignment).toBe(`2 of ${b?.id}`);
  });

  test('a member that never asks for its assignment is removed', () => {
    const coordinator = new Coordinator();
    const options = { rebalanceTimeoutMs: 8000 };
    const members = ['a', 'b'].map((name) => new ClassicMember(coordinator, name, options).join());
    coordinator.advance(2 * INITIAL_DELAY_MS);
    const [a, b] = members;
    a?.sync();
    coordinator.advance(8000);
    expect(a?.heartbeat()).toBe('REBALANCE_IN_PROGRESS');
    expect(b?.joined?.generation).toBe(1);
    expect(coordinator.describe('billing').memberCount).toBe(1);
  });

  test('several members can leave at once; unknown ones are named', () => {
    const { coordinator, members } = stableGroup(['a', 'b', 'c'], (name) => ({
      instanceId: `i-${name}`,
    }));
    const [a, b] = members;
    const leaving = [
      { memberId: '', instanceId: 'i-a', reason: '' },
      { memberId: b?.id ?? '', instanceId: 'i-b', reason: '' },
      { memberId: b?.id ?? '', instanceId: 'i-c', reason: '' },
      { memberId: 'nobody', instanceId: undefined, reason: '' },
    ];
    const left = coordinator.call('leaveGroup', { group: 'billing', members: leaving });
    expect(left.map(({ code }) => code)).toEqual([
      'NONE',
      'NONE',
      'FENCED_INSTANCE_ID',
      'UNKNOWN_MEMBER_ID',
    ]);
    expect(coordinator.describe('billing').memberCount).toBe(1);
    expect(a?.heartbeat()).toBe('UNKNOWN_MEMBER_ID');
  });

  test('an administrator can remove a member', () => {
    const { coordinator, members } = stableGroup(['a', 'b']);
    const [a, b] = members;
    const remove = { group: 'billing', memberId: a?.id, instanceId: undefined };
    coordinator.call('removeMember', remove);
    expect(a?.heartbeat()).toBe('UNKNOWN_MEMBER_ID');
    expect(b?.heartbeat()).toBe('REBALANCE_IN_PROGRESS');
    expect(coordinator.refusal('removeMember', remove)).toMatch(/^UNKNOWN_MEMBER_ID/);
  });

  test('a group without members is empty, and can be used again', () => {
    const { coordinator, members } = stableGroup(['a']);
    members[0]?.leave();
    expect(stateOf(coordinator)).toBe('Empty');
    const next = new ClassicMember(coordinator, 'next', { protocolType: 'other' }).join();
    coordinator.advance(INITIAL_DELAY_MS);
    expect(next.joined).toMatchObject({ generation: 3, protocolType: 'other' });
  });
});

describe('static members', () => {
  const withInstance = (name: string): ClassicOptions => ({ instanceId: `i-${name}` });

  test('one that restarts gets its assignment without a rebalance', () => {
    const { coordinator, members } = stableGroup(['a', 'b'], withInstance);
    const [, b] = members;
    const again = new ClassicMember(coordinator, 'b', withInstance('b')).join().sync();
    expect(again.id).not.toBe(b?.id);
    expect(again.assignment).toBe(`1 of ${b?.id}`);
    expect(stateOf(coordinator)).toBe('Stable');
    expect(b?.heartbeat()).toBe('FENCED_INSTANCE_ID');
  });

  test('a leader that restarts does not assign again', () => {
    for (const canSkipAssignment of [true, false]) {
      const { coordinator, members } = stableGroup(['a', 'b'], withInstance);
      const options = { ...withInstance('a'), canSkipAssignment };
      const again = new ClassicMember(coordinator, 'a', options).join();
      expect(again.joined).toMatchObject({ skipAssignment: canSkipAssignment });
      // An older client must not see that it is the leader.
      expect(again.joined?.leaderId === again.joined?.memberId).toBe(canSkipAssignment);
      expect(again.sync().assignment).toBe(`1 of ${members[0]?.id}`);
    }
  });

  test('the one that it replaces stops waiting', () => {
    const { coordinator, members } = stableGroup(['a', 'b'], withInstance);
    members[0]?.join();
    expect(outcomeOf(members[0]?.joining)).toBe('waits');
    new ClassicMember(coordinator, 'a', withInstance('a')).join();
    expect(outcomeOf(members[0]?.joining)).toBe('FENCED_INSTANCE_ID');
  });
});

describe('another coordinator', () => {
  test('knows the members and their assignments, and gives them a full session', () => {
    const { coordinator, members } = stableGroup(['a', 'b']);
    coordinator.advance(9000);
    coordinator.failOver();
    coordinator.advance(9000);
    expect(members.map((member) => member.heartbeat())).toEqual(['ok', 'ok']);
    expect(members[1]?.sync().assignment).toBe(`1 of ${members[1]?.id}`);
  });

  test('lets the members of an unfinished rebalance join again', () => {
    const { coordinator, members } = stableGroup(['a', 'b']);
    const c = new ClassicMember(coordinator, 'c').join();
    members[0]?.join();
    coordinator.failOver();
    expect(outcomeOf(new ClassicMember(coordinator, 'c').join({ memberId: c.id }).joining)).toBe(
      'UNKNOWN_MEMBER_ID',
    );
    expect(members[1]?.heartbeat()).toBe('ok');
  });

  test('reads what Kafka would read', () => {
    const { coordinator, members } = stableGroup(['a']);
    const last = coordinator.log.findLast(({ key }) => coordinatorRecordType(key) === 2);
    expect(
      decodeCoordinatorRecordValue(groupMetadataRecord, last?.value ?? new Uint8Array()),
    ).toMatchObject({
      protocolType: 'test',
      generation: 1,
      protocol: 'range',
      leader: members[0]?.id,
      members: [{ memberId: members[0]?.id, clientId: 'a', sessionTimeout: 10_000 }],
    });
  });
});

describe('offsets', () => {
  const commit = (coordinator: Coordinator, claim: ClassicMember['claim']): string =>
    outcomeOf(
      coordinator.ask('commitOffsets', {
        ...claim,
        offsets: [{ topic: 'orders', partition: 0, offset: 7, leaderEpoch: -1, metadata: '' }],
      }),
    );

  test('only members of the current generation commit', () => {
    const { coordinator, members } = stableGroup(['a', 'b']);
    coordinator.topics.set('orders', 1);
    const [a] = members;
    if (a === undefined) return;
    const nobody = { memberId: '', memberEpoch: -1 };
    expect(commit(coordinator, a.claim)).toBe('ok');
    expect(commit(coordinator, { ...a.claim, memberEpoch: 0 })).toBe('ILLEGAL_GENERATION');
    expect(commit(coordinator, { ...a.claim, memberId: 'x' })).toBe('UNKNOWN_MEMBER_ID');
    expect(commit(coordinator, { ...a.claim, ...nobody })).toBe('UNKNOWN_MEMBER_ID');
    // While the others join, members may still commit what they had.
    a.join();
    expect(commit(coordinator, a.claim)).toBe('ok');
    members[1]?.join();
    expect(commit(coordinator, { ...a.claim, memberEpoch: 2 })).toBe('REBALANCE_IN_PROGRESS');
  });

  test('are kept while the group has members, and 7 days longer; then the group goes too', () => {
    const sessionTimeoutMs = SETTINGS.classicMaxSessionTimeoutMs;
    const { coordinator, members } = stableGroup(['a'], () => ({ sessionTimeoutMs }));
    coordinator.topics.set('orders', 1);
    const [a] = members;
    if (a === undefined) return;
    commit(coordinator, a.claim);
    for (let ms = 0; ms < 2 * SETTINGS.offsetsRetentionMs; ms += sessionTimeoutMs - 1) {
      coordinator.advance(sessionTimeoutMs - 1);
      expect(a.heartbeat()).toBe('ok');
    }
    a.leave();
    coordinator.advance(SETTINGS.offsetsRetentionMs - 1);
    expect(coordinator.describe('billing').partitions).toHaveLength(1);
    coordinator.advance(2 * SETTINGS.offsetsRetentionCheckIntervalMs);
    expect(coordinator.call('listGroups', undefined)).toEqual([]);
  });

  test('a member that commits is alive', () => {
    const { coordinator, members } = stableGroup(['a']);
    coordinator.topics.set('orders', 1);
    const [a] = members;
    if (a === undefined) return;
    coordinator.advance(9000);
    commit(coordinator, a.claim);
    coordinator.advance(9000);
    expect(a.heartbeat()).toBe('ok');
  });
});

describe('what is refused', () => {
  test.each([
    ['a session timeout of 1 s', { sessionTimeoutMs: 1000 }, 'INVALID_SESSION_TIMEOUT'],
    ['a group without a name', { group: '' }, 'INVALID_GROUP_ID'],
    ['a group id of 10 KiB', { group: 'g'.repeat(10_240) }, 'INVALID_GROUP_ID'],
    ['another protocol type', { protocolType: 'connect' }, 'INCONSISTENT_GROUP_PROTOCOL'],
    ['protocols that others do not know', { protocols: ['own'] }, 'INCONSISTENT_GROUP_PROTOCOL'],
    ['no protocol', { protocols: [] }, 'INCONSISTENT_GROUP_PROTOCOL'],
  ] as const)('a member with %s', (_, options, code) => {
    const { coordinator } = stableGroup(['a']);
    const written = coordinator.log.length;
    expect(outcomeOf(new ClassicMember(coordinator, 'b', options).join().joining)).toBe(code);
    expect(coordinator.log).toHaveLength(written);
  });

  test('an assignment that does not fit into a batch; the group rebalances', () => {
    const coordinator = new Coordinator();
    const members = ['a', 'b'].map((name) => new ClassicMember(coordinator, name).join());
    coordinator.advance(2 * INITIAL_DELAY_MS);
    const [leader, follower] = members;
    follower?.sync();
    const written = coordinator.log.length;
    const asked = coordinator.ask('syncGroup', {
      group: 'billing',
      memberId: leader?.id ?? '',
      memberEpoch: 1,
      instanceId: undefined,
      protocolType: undefined,
      protocol: undefined,
      assignments: [{ memberId: leader?.id ?? '', assignment: new Uint8Array(1_000_000) }],
    });
    expect(asked.outcome).toMatchObject({ refusal: { code: 'UNKNOWN_SERVER_ERROR' } });
    expect(outcomeOf(follower?.syncing)).toBe('UNKNOWN_SERVER_ERROR');
    expect(coordinator.log).toHaveLength(written);
    expect(stateOf(coordinator)).toBe('PreparingRebalance');
  });

  test('more members than group.max.size', () => {
    const coordinator = new Coordinator({ classicMaxSize: 2 });
    const members = ['a', 'b', 'c'].map((name) => new ClassicMember(coordinator, name).join());
    coordinator.advance(3 * INITIAL_DELAY_MS);
    expect(members.map(({ joining }) => outcomeOf(joining))).toEqual([
      'ok',
      'ok',
      'GROUP_MAX_SIZE_REACHED',
    ]);
  });
});

describe('a description', () => {
  test('says who has each partition, why, and who waited for whom', () => {
    const coordinator = new Coordinator();
    coordinator.topics.set('orders', 2);
    const a = new ClassicConsumer(coordinator, 'a').join();
    const run = (...consumers: readonly ClassicConsumer[]): void => {
      for (let step = 0; step < 20; step++) {
        for (const consumer of consumers) consumer.step();
        coordinator.advance(500);
      }
    };
    run(a);
    const b = new ClassicConsumer(coordinator, 'b').join();
    coordinator.advance(700);
    run(a, b);
    expect(coordinator.describe('billing')).toMatchObject({
      type: 'classic',
      state: 'Stable',
      protocolType: 'consumer',
      epoch: 2,
      assignor: 'range',
      partitions: [
        { topic: 'orders', partition: 0, memberId: a.id, reason: `member ${a.id} joined` },
        { topic: 'orders', partition: 1, memberId: b.id, reason: `member ${b.id} joined` },
      ],
      rebalances: [
        { epoch: 2, movedPartitions: 1, waits: [{ memberId: a.id, forMemberId: b.id, ms: 700 }] },
        { epoch: 1, movedPartitions: 2, waits: [] },
      ],
    });
  });
});
