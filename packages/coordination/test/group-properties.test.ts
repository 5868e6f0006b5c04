/**
 * Whatever members, topics and coordinators do: a partition has one owner at a time (G1), in the
 * end all partitions are shared out, and the log alone gives the same state.
 */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { Coordinator, Refused } from './coordinator.ts';
import { Member } from './member.ts';

const TOPICS = ['orders', 'payments', 'clicks'];
const SEATS = 5;
/** Longer than a test: who is removed for being slow must have stopped reading in time. */
const REBALANCE_TIMEOUT_MS = 2 ** 30;

class World {
  readonly coordinator: Coordinator = new Coordinator();
  /** By seat; a member that comes back has a new id, and the same instance id if it is static. */
  readonly members: (Member | undefined)[] = Array.from({ length: SEATS }, () => undefined);
  #joined = 0;

  constructor() {
    for (const topic of TOPICS) this.coordinator.topics.set(topic, 3);
  }

  join(seat: number, topics: readonly string[], assignor: string): void {
    const instanceId = seat === 0 ? 'static' : undefined;
    const options = {
      topics,
      assignor,
      isSlow: seat % 2 === 1,
      rebalanceTimeoutMs: REBALANCE_TIMEOUT_MS,
      ...(instanceId !== undefined && { instanceId }),
    };
    const member = new Member(this.coordinator, `m${++this.#joined}`, options);
    // Like the SDK, it stops reading when it is refused.
    this.members[seat] = attempt(() => member.join()) ? member : undefined;
  }

  /** A topic that was deleted and created again is another one. */
  check(): void {
    const readers = new Map<string, string>();
    for (const member of this.members) {
      for (const { topicId, partitions } of member?.owned ?? []) {
        for (const partition of partitions) {
          const key = `${topicId}-${partition}`;
          expect(readers.get(key), `${key} is read by two members`).toBeUndefined();
          readers.set(key, member?.id ?? '');
        }
      }
    }
  }
}

function attempt(action: () => unknown): boolean {
  try {
    action();
    return true;
  } catch (error) {
    if (error instanceof Refused) return false;
    throw error;
  }
}

type Step = (world: World) => void;

const seat = fc.nat({ max: SEATS - 1 });
const subscription = fc.subarray(TOPICS, { minLength: 1 });

/** A member that is refused loses its partitions and joins again. */
const withMember =
  (act: (member: Member) => void) =>
  (at: number): Step =>
  (world) => {
    const member = world.members[at];
    if (member !== undefined && !attempt(() => act(member))) world.members[at] = undefined;
  };

const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 4, arbitrary: seat.map(withMember((member) => member.heartbeat())) },
  {
    weight: 3,
    arbitrary: seat.map(
      withMember((member) => {
        member.catchUp();
        member.heartbeat();
      }),
    ),
  },
  {
    weight: 3,
    arbitrary: fc
      .tuple(seat, subscription, fc.constantFrom('uniform', 'range'))
      .map(([at, topics, assignor]): Step => (world) => {
        if (world.members[at] === undefined) world.join(at, topics, assignor);
      }),
  },
  fc
    .tuple(seat, subscription)
    .map(([at, topics]) =>
      withMember((member) => member.heartbeat({ subscription: { topics, topicPattern: '' } }))(at),
    ),
  fc.tuple(seat, fc.boolean()).map(([at, returns]): Step => (world) => {
    const member = world.members[at];
    if (member === undefined) return;
    const isAway = returns && member.options.instanceId !== undefined;
    attempt(() => member.leave(isAway ? -2 : -1));
    world.members[at] = undefined;
  }),
  // Killed: it reads no more, and the coordinator sees the end of its connection, or nothing.
  fc.tuple(seat, fc.boolean()).map(([at, isSeen]): Step => (world) => {
    if (isSeen) world.members[at]?.disconnect();
    world.members[at] = undefined;
  }),
  fc.integer({ min: 1, max: 20_000 }).map((ms): Step => (world) => {
    // Members that are alive keep their sessions.
    for (let left = ms; left > 0; left -= 2000) {
      world.coordinator.advance(Math.min(left, 2000));
      world.members.forEach((_, at) => {
        withMember((member) => member.heartbeat({ owned: undefined }))(at)(world);
      });
    }
  }),
  fc
    .tuple(
      fc.constantFrom(...TOPICS),
      fc.option(fc.integer({ min: 1, max: 5 }), { nil: undefined }),
    )
    .map(([topic, count]): Step => ({ coordinator }) => {
      const before = coordinator.topics.find(topic)?.partitionCount ?? 0;
      coordinator.changeTopics((topics) => {
        if (count === undefined) topics.delete(topic);
        else topics.set(topic, Math.max(before, count));
      }, topic);
    }),
  fc.constant<Step>(({ coordinator }) => coordinator.failOver()),
);

const steps = fc.array(step, { minLength: 1, maxLength: 60, size: 'max' });

test('a partition never has two readers, and in the end each has one', async () => {
  await fc.assert(
    fc.property(steps, (taken) => {
      const world = new World();
      for (const take of taken) {
        take(world);
        world.check();
      }
      const { coordinator, members } = world;
      // Those that are dead are noticed, and the others catch up.
      for (let round = 0; round < 60; round++) {
        coordinator.advance(1000);
        members.forEach((_, at) => {
          withMember((member) => {
            member.catchUp();
            member.heartbeat();
          })(at)(world);
        });
        world.check();
      }
      const alive = members.filter((member) => member !== undefined);
      const written = coordinator.log.length;
      for (const member of alive) member.heartbeat();
      expect(coordinator.log).toHaveLength(written);
      if (alive.length === 0) return;
      const { state, partitions, rebalances } = coordinator.describe('billing');
      expect(state).toBe('Stable');
      expect(rebalances.filter(({ tookMs }) => tookMs === undefined)).toEqual([]);
      const read = new Set(
        coordinator.describe('billing').members.flatMap((one) => one.subscription.topics),
      );
      let expected = 0;
      for (const topic of read) expected += coordinator.topics.find(topic)?.partitionCount ?? 0;
      expect(partitions.filter(({ memberId }) => memberId !== undefined)).toHaveLength(expected);
    }),
    { numRuns: 60 },
  );
});

test('a coordinator that reads the log, compacted or not, knows what the last one knew', async () => {
  await fc.assert(
    fc.property(steps, (taken) => {
      const world = new World();
      for (const take of taken) take(world);
      const { coordinator } = world;
      const before = describeAll(coordinator);
      coordinator.failOver();
      expect(describeAll(coordinator)).toEqual(before);
    }),
    { numRuns: 40 },
  );
});

function describeAll(coordinator: Coordinator): unknown {
  return coordinator.call('listGroups', undefined).map(({ group }) => {
    const description = coordinator.describe(group);
    // Sessions start anew.
    const members = description.members.map((member) => ({
      ...member,
      silentMs: 0,
      isDisconnected: false,
    }));
    return {
      ...description,
      members: members.toSorted((a, b) => (a.memberId < b.memberId ? -1 : 1)),
    };
  });
}
