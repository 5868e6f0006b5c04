import type { AssignorInput, AssignorMember } from '#compiled/groups/assignors/assignor';
import { ASSIGNORS } from '#compiled/groups/assignors/known-assignors';
import type { PartitionsByTopicId } from '#compiled/groups/partitions';
import { countPartitions, eachPartition, hasPartition } from '#compiled/groups/partitions';
import type { CatalogTopic } from '#compiled/groups/topic-catalog';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';

type Assignment = ReadonlyMap<string, PartitionsByTopicId>;

const topic = (topicId: string, partitionCount: number, racks: string[][] = []): CatalogTopic => ({
  topicId,
  name: topicId,
  partitionCount,
  racks: (partition) => racks[partition] ?? [],
});

const member = (id: string, topics: readonly string[], rack?: string): AssignorMember => ({
  id,
  rack,
  topics: new Set(topics),
  previous: new Map(),
});

const after = (members: readonly AssignorMember[], assignment: Assignment): AssignorMember[] =>
  members.map((one) => ({ ...one, previous: assignment.get(one.id) ?? new Map() }));

function assign(
  name: string,
  members: readonly AssignorMember[],
  topics: readonly CatalogTopic[],
): Assignment {
  const input: AssignorInput = {
    members,
    topics: new Map(topics.map((one) => [one.topicId, one])),
  };
  return ASSIGNORS.get(name)?.(input) ?? new Map();
}

/** `a: orders 0 1 2`, … */
const show = (assignment: Assignment): string[] =>
  [...assignment].map(([id, partitions]) => {
    const topics = [...partitions].map(
      ([topicId, numbers]) => `${topicId} ${[...numbers].toSorted((a, b) => a - b).join(' ')}`,
    );
    return `${id}: ${topics.toSorted().join(', ')}`;
  });

const moved = (before: Assignment, now: Assignment): number => {
  let count = 0;
  for (const [id, partitions] of before) {
    for (const [topicId, partition] of eachPartition(partitions)) {
      if (!hasPartition(now.get(id) ?? new Map(), topicId, partition)) count++;
    }
  }
  return count;
};

describe('range', () => {
  test('members get the same partitions of topics that are equally large', () => {
    const members = ['a', 'b'].map((id) => member(id, ['clicks', 'orders']));
    expect(show(assign('range', members, [topic('clicks', 3), topic('orders', 3)]))).toEqual([
      'a: clicks 0 1, orders 0 1',
      'b: clicks 2, orders 2',
    ]);
  });

  test('with more members than partitions, the last ones get nothing', () => {
    const members = ['a', 'b', 'c'].map((id) => member(id, ['orders']));
    expect(show(assign('range', members, [topic('orders', 2)]))).toEqual([
      'a: orders 0',
      'b: orders 1',
    ]);
  });
});

describe('uniform', () => {
  test('members share each topic', () => {
    const members = ['a', 'b'].map((id) => member(id, ['clicks', 'orders']));
    expect(show(assign('uniform', members, [topic('clicks', 2), topic('orders', 2)]))).toEqual([
      'a: clicks 0, orders 0',
      'b: clicks 1, orders 1',
    ]);
  });

  test('a new member takes as few partitions as possible', () => {
    const topics = [topic('orders', 12)];
    const before = ['a', 'b', 'c'].map((id) => member(id, ['orders']));
    const first = assign('uniform', before, topics);
    const second = assign('uniform', [...after(before, first), member('d', ['orders'])], topics);
    expect(countPartitions(second.get('d') ?? new Map())).toBe(3);
    expect(moved(first, second)).toBe(3);
  });

  test('partitions go to members in the rack of a replica, but do not move for that', () => {
    const racks = [['east'], ['west'], ['east'], ['west']];
    const topics = [topic('orders', 4, racks)];
    const members = [member('a', ['orders'], 'west'), member('b', ['orders'], 'east')];
    const near = assign('uniform', members, topics);
    expect(show(near)).toEqual(['a: orders 1 3', 'b: orders 0 2']);
    const swapped = after(members, near).map((one) => ({
      ...one,
      rack: one.rack === 'west' ? 'east' : 'west',
    }));
    expect(moved(near, assign('uniform', swapped, topics))).toBe(0);
  });

  test('members that read different topics get numbers as equal as their topics allow', () => {
    const members = [
      member('a', ['t1']),
      member('b', ['t1', 't2']),
      member('c', ['t2', 't3']),
      member('d', ['t3']),
    ];
    const assignment = assign('uniform', members, [topic('t1', 6), topic('t2', 1), topic('t3', 1)]);
    const counts = members.map(({ id }) => countPartitions(assignment.get(id) ?? new Map()));
    expect(counts).toEqual([3, 3, 1, 1]);
  });
});

// ----------------------------------------------------------------------------------------- properties

const TOPICS = ['t1', 't2', 't3', 't4'];
const RACKS = ['east', 'west'];

const someTopics = fc.tuple(
  ...TOPICS.map((id) =>
    fc
      .record({ partitions: fc.nat({ max: 12 }), rack: fc.constantFrom(...RACKS) })
      .map(({ partitions, rack }) => topic(id, partitions, [[rack], [], [rack, 'west']])),
  ),
);

const someMembers = (topics: fc.Arbitrary<readonly string[]>): fc.Arbitrary<AssignorMember[]> =>
  fc
    .array(
      fc.record({ reads: topics, rack: fc.option(fc.constantFrom(...RACKS), { nil: undefined }) }),
      { minLength: 1, maxLength: 9 },
    )
    .map((specs) => specs.map(({ reads, rack }, at) => member(`m${at}`, reads, rack)));

/** Existing topics that somebody reads. */
const readBy = (
  members: readonly AssignorMember[],
  topics: readonly CatalogTopic[],
): CatalogTopic[] => topics.filter(({ topicId }) => members.some((one) => one.topics.has(topicId)));

function expectEachPartitionOnce(
  members: readonly AssignorMember[],
  topics: readonly CatalogTopic[],
  assignment: Assignment,
): void {
  const owners = new Map<string, string>();
  for (const [id, partitions] of assignment) {
    const { topics: reads } = members.find((one) => one.id === id) ?? member(id, []);
    for (const [topicId, partition] of eachPartition(partitions)) {
      expect(reads.has(topicId)).toBe(true);
      expect(owners.get(`${topicId} ${partition}`)).toBeUndefined();
      owners.set(`${topicId} ${partition}`, id);
    }
  }
  expect(owners.size).toBe(topics.reduce((sum, { partitionCount }) => sum + partitionCount, 0));
}

/** Nobody could give a partition to a member that has two fewer. */
function expectBalance(members: readonly AssignorMember[], assignment: Assignment): void {
  const partitionsOf = ({ id }: AssignorMember): PartitionsByTopicId =>
    assignment.get(id) ?? new Map();
  for (const rich of members) {
    for (const poor of members) {
      const canGive = [...partitionsOf(rich).keys()].some((topicId) => poor.topics.has(topicId));
      const difference = countPartitions(partitionsOf(rich)) - countPartitions(partitionsOf(poor));
      if (canGive) expect(difference).toBeLessThanOrEqual(1);
    }
  }
}

const subscription = fc.subarray(TOPICS);

test.each([...ASSIGNORS.keys()])(
  '%s gives every partition to one member that reads its topic',
  async (name) => {
    await fc.assert(
      fc.property(
        someMembers(subscription),
        someTopics,
        someMembers(subscription),
        (first, all, next) => {
          const before = assign(name, first, readBy(first, all));
          expectEachPartitionOnce(first, readBy(first, all), before);
          const members = after(next, before);
          const topics = readBy(members, all.toReversed());
          expectEachPartitionOnce(members, topics, assign(name, members, topics));
        },
      ),
    );
  },
);

test('uniform is balanced, and moves nothing if nothing changes', async () => {
  await fc.assert(
    fc.property(
      someMembers(subscription),
      someTopics,
      someMembers(subscription),
      (first, all, next) => {
        const before = assign('uniform', first, readBy(first, all));
        const members = after(next, before);
        const topics = readBy(members, all);
        const assignment = assign('uniform', members, topics);
        expectBalance(members, assignment);
        const again = assign('uniform', after(members, assignment), topics);
        expect(moved(assignment, again)).toBe(0);
      },
    ),
  );
});

test('uniform moves as few partitions as possible between members that read the same', async () => {
  const same = fc.constant(TOPICS);
  await fc.assert(
    fc.property(someMembers(same), someTopics, someMembers(same), (first, topics, next) => {
      const before = assign('uniform', first, topics);
      const members = after(next, before);
      const now = assign('uniform', members, topics);
      const total = topics.reduce((sum, { partitionCount }) => sum + partitionCount, 0);
      const share = Math.floor(total / members.length);
      // Each keeps up to its share, and those that have more keep one more where there is a rest.
      const had = members.map(({ previous }) => countPartitions(previous));
      const kept = had.reduce((sum, count) => sum + Math.min(count, share), 0);
      const withMore = had.filter((count) => count > share).length;
      const possible = kept + Math.min(withMore, total % members.length);
      const stay = had.reduce((sum, count) => sum + count, 0) - moved(mapOf(members), now);
      expect(stay).toBe(possible);
    }),
  );
});

const mapOf = (members: readonly AssignorMember[]): Assignment =>
  new Map(members.map(({ id, previous }) => [id, previous]));
