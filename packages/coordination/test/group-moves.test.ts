import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { ClassicConsumer } from './classic-consumer.ts';
import { outcomeOf } from './classic-member.ts';
import { Coordinator, START_MS } from './coordinator.ts';
import { Member, settle } from './member.ts';

const PARTITIONS = 6;
const STEPS_MAX = 200;
/** Session timeout of classic members. */
const SESSION_SECONDS = 10;

type Consumer = ClassicConsumer | Member;

const readBy = (consumer: Consumer): readonly number[] =>
  consumer instanceof ClassicConsumer ? consumer.owned : (consumer.owned[0]?.partitions ?? []);

/** All go on until nothing happens any more. At no time do two read the same partition. */
function goOn(
  coordinator: Coordinator,
  consumers: readonly Consumer[],
  stepsMax: number = Infinity,
): void {
  const members = consumers.filter((consumer) => consumer instanceof Member);
  for (let steps = 0; steps < STEPS_MAX; steps++) {
    if (steps === stepsMax) return;
    let isBusy = settle(coordinator, ...members) > 0;
    for (const consumer of consumers) {
      if (consumer instanceof ClassicConsumer && consumer.step()) isBusy = true;
      const read = consumers.flatMap(readBy);
      expect(new Set(read).size, `two read the same of ${read.join()}`).toBe(read.length);
    }
    coordinator.advance(0);
    if (!isBusy && !consumers.some((one) => one instanceof ClassicConsumer && one.isWaiting)) {
      return;
    }
    if (!isBusy) coordinator.advance(1000);
  }
  throw new Error('the group never settles');
}

const expectShared = (consumers: readonly Consumer[]): void => {
  const shares = consumers.map((consumer) => readBy(consumer).length);
  expect(shares).toEqual(consumers.map(() => PARTITIONS / consumers.length));
};

const committed = (coordinator: Coordinator): number[] =>
  coordinator
    .call('fetchOffsets', {
      group: 'billing',
      memberId: '',
      memberEpoch: -1,
      instanceId: undefined,
      topics: undefined,
    })
    .map(({ offset }) => offset);

describe.each([
  ['eager', false],
  ['cooperative', true],
])('a group with %s members', (_, isCooperative) => {
  test('moves to the consumer protocol member by member, and back, and keeps its offsets', () => {
    const coordinator = new Coordinator();
    coordinator.topics.set('orders', PARTITIONS);
    const a = new ClassicConsumer(coordinator, 'a', isCooperative).join();
    const b = new ClassicConsumer(coordinator, 'b', isCooperative).join();
    goOn(coordinator, [a, b]);
    expectShared([a, b]);
    expect(a.commit(a.owned[0] ?? -1, 42)).toBe('ok');

    const c = new Member(coordinator, 'c').join();
    expect(coordinator.describe('billing').type).toBe('consumer');
    goOn(coordinator, [a, b, c]);
    expectShared([a, b, c]);
    expect(committed(coordinator)).toEqual([42]);
    expect(b.commit(b.owned[0] ?? -1, 43)).toBe('ok');

    a.leave();
    b.leave();
    const d = new Member(coordinator, 'd').join();
    goOn(coordinator, [c, d]);
    expectShared([c, d]);

    const e = new ClassicConsumer(coordinator, 'e', isCooperative).join();
    goOn(coordinator, [c, d, e]);
    expectShared([c, d, e]);
    c.leave();
    const f = new ClassicConsumer(coordinator, 'f', isCooperative).join();
    goOn(coordinator, [d, e, f]);
    d.leave();
    goOn(coordinator, [e, f]);
    expect(coordinator.describe('billing')).toMatchObject({ type: 'classic', memberCount: 2 });
    expectShared([e, f]);
    expect(committed(coordinator).toSorted((x, y) => x - y)).toEqual([42, 43]);
  });

  test('reads all partitions if the coordinator fails just after the move back', () => {
    const coordinator = new Coordinator();
    coordinator.topics.set('orders', PARTITIONS);
    const a = new ClassicConsumer(coordinator, 'a', isCooperative).join();
    goOn(coordinator, [a]);
    const b = new Member(coordinator, 'b').join();
    goOn(coordinator, [a, b]);
    b.leave();
    coordinator.advance(0);
    expect(coordinator.describe('billing').type).toBe('classic');
    coordinator.failOver();
    goOn(coordinator, [a]);
    expectShared([a]);
  });

  test('survives the coordinator in the middle of a move', () => {
    const coordinator = new Coordinator();
    coordinator.topics.set('orders', PARTITIONS);
    const a = new ClassicConsumer(coordinator, 'a', isCooperative).join();
    const b = new ClassicConsumer(coordinator, 'b', isCooperative).join();
    goOn(coordinator, [a, b]);
    const c = new Member(coordinator, 'c').join();
    coordinator.failOver();
    goOn(coordinator, [a, b, c]);
    expectShared([a, b, c]);
    c.leave();
    coordinator.failOver();
    goOn(coordinator, [a, b]);
    expect(coordinator.describe('billing').type).toBe('classic');
    expectShared([a, b]);
  });
});

test('an empty group becomes what its next member needs, and its epochs rise', () => {
  const coordinator = new Coordinator();
  coordinator.topics.set('orders', PARTITIONS);
  const seen = ['classic', 'consumer', 'classic'].map((type) => {
    const member =
      type === 'classic' ? new ClassicConsumer(coordinator, 'a') : new Member(coordinator, 'm');
    member.join();
    goOn(coordinator, [member]);
    expectShared([member]);
    const described = coordinator.describe('billing');
    member.leave();
    return described;
  });
  expect(seen.map(({ type }) => type)).toEqual(['classic', 'consumer', 'classic']);
  const epochs = seen.map(({ epoch }) => epoch);
  expect(epochs).toEqual([...new Set(epochs)].toSorted((a, b) => a - b));
});

test('a group of another protocol type stays what it is', () => {
  const coordinator = new Coordinator();
  coordinator.ask('joinGroup', {
    group: 'billing',
    memberId: '',
    instanceId: 'worker',
    caller: { clientId: 'connect', host: '' },
    sessionTimeoutMs: 10_000,
    rebalanceTimeoutMs: 10_000,
    protocolType: 'connect',
    protocols: [{ name: 'compatible', metadata: new Uint8Array() }],
    reason: '',
    acceptsMemberId: true,
    canSkipAssignment: true,
  });
  expect(coordinator.refusal('consumerHeartbeat', new Member(coordinator, 'm').full())).toMatch(
    /^GROUP_ID_NOT_FOUND: .*"connect"/,
  );
});

describe('a classic member of a consumer group', () => {
  const mixedGroup = (): { coordinator: Coordinator; a: ClassicConsumer; b: Member } => {
    const coordinator = new Coordinator();
    coordinator.topics.set('orders', PARTITIONS);
    const a = new ClassicConsumer(coordinator, 'a').join();
    goOn(coordinator, [a]);
    const b = new Member(coordinator, 'b').join();
    return { coordinator, a, b };
  };

  test('is removed if it does not join again in time, though it sends heartbeats', () => {
    const { coordinator, a, b } = mixedGroup();
    for (let second = 0; second < 59; second += 5) {
      expect(outcomeOf(coordinator.ask('classicHeartbeat', a.claim))).toBe('REBALANCE_IN_PROGRESS');
      coordinator.advance(5000);
      b.heartbeat();
    }
    expect(outcomeOf(coordinator.ask('classicHeartbeat', a.claim))).toBe('UNKNOWN_MEMBER_ID');
    settle(coordinator, b);
    expectShared([b]);
  });

  test('is removed when its own session timeout is over', () => {
    const { coordinator, a, b } = mixedGroup();
    goOn(coordinator, [a, b]);
    coordinator.advance(9999);
    expect(coordinator.describe('billing').memberCount).toBe(2);
    coordinator.advance(1);
    expect(coordinator.describe('billing').memberCount).toBe(1);
  });

  test('commits in its generation only', () => {
    const { coordinator, a, b } = mixedGroup();
    goOn(coordinator, [a, b]);
    const commit = (memberEpoch: number): string =>
      outcomeOf(
        coordinator.ask('commitOffsets', {
          ...a.claim,
          memberEpoch,
          offsets: [{ topic: 'orders', partition: 0, offset: 1, leaderEpoch: -1, metadata: '' }],
        }),
      );
    expect(commit(a.claim.memberEpoch)).toBe('ok');
    expect(commit(a.claim.memberEpoch - 1)).toBe('ILLEGAL_GENERATION');
  });
});

interface GroupEvent {
  readonly comes: 'classic' | 'consumer';
  readonly leaves: number | undefined;
  readonly steps: number;
  readonly failsOver: boolean;
}

const GIVES_UP_LATE: GroupEvent[] = [
  { comes: 'consumer', leaves: undefined, steps: 0, failsOver: false },
  { comes: 'classic', leaves: undefined, steps: 3, failsOver: false },
  { comes: 'classic', leaves: 0, steps: 1, failsOver: false },
  { comes: 'consumer', leaves: undefined, steps: 0, failsOver: false },
];

test('members of both protocols come and go in any order, and never read the same', async () => {
  const event: fc.Arbitrary<GroupEvent> = fc.record({
    comes: fc.constantFrom('classic', 'consumer'),
    leaves: fc.option(fc.nat(3), { nil: undefined }),
    /** How far the group gets before the next event. */
    steps: fc.nat(6),
    failsOver: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.boolean(), fc.array(event, { maxLength: 8 }), (isCooperative, events) => {
      const coordinator = new Coordinator();
      coordinator.topics.set('orders', PARTITIONS);
      const consumers: Consumer[] = [];
      events.forEach(({ comes, leaves, steps, failsOver }, index) => {
        const consumer =
          comes === 'classic'
            ? new ClassicConsumer(coordinator, `c${index}`, isCooperative)
            : new Member(coordinator, `m${index}`);
        consumers.push(consumer.join());
        if (leaves !== undefined) consumers.splice(leaves, 1)[0]?.leave();
        if (failsOver) coordinator.failOver();
        goOn(coordinator, consumers, steps);
      });
      // Another coordinator does not know who has left a classic group. Their sessions end.
      for (let second = 0; second <= SESSION_SECONDS; second++) {
        goOn(coordinator, consumers);
        coordinator.advance(1000);
      }
      goOn(coordinator, consumers);
      const read = consumers.flatMap(readBy);
      expect(read).toHaveLength(consumers.length === 0 ? 0 : PARTITIONS);
    }),
    {
      numRuns: 25,
      // A cooperative member has not yet given up what it was told to.
      examples: [[true, GIVES_UP_LATE]],
    },
  );
});

describe('partitions that stay with their member', () => {
  function mixed(): { coordinator: Coordinator; a: ClassicConsumer; b: Member } {
    const coordinator = new Coordinator();
    coordinator.topics.set('orders', PARTITIONS);
    const a = new ClassicConsumer(coordinator, 'a').join();
    goOn(coordinator, [a]);
    const b = new Member(coordinator, 'b').join();
    goOn(coordinator, [a, b]);
    return { coordinator, a, b };
  }

  test('have a time and a reason after the change to the consumer protocol', () => {
    for (const { assignedMs, reason } of mixed().coordinator.describe('billing').partitions) {
      expect(assignedMs).toBeGreaterThanOrEqual(START_MS);
      expect(reason).not.toBe('');
    }
  });

  test('do not count as moved after the change back, or after a failover', () => {
    const { coordinator, a, b } = mixed();
    const moved = (): unknown => coordinator.describe('billing').rebalances[0]?.movedPartitions;
    b.leave();
    coordinator.advance(0);
    goOn(coordinator, [a]);
    expect.soft(moved()).toBe(PARTITIONS / 2);
    coordinator.failOver();
    goOn(coordinator, [a, new ClassicConsumer(coordinator, 'c').join()]);
    expect(moved()).toBe(PARTITIONS / 2);
  });
});
