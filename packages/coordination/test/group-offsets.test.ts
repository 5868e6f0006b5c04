import type {
  TransactionalOffsetCommit,
  CommitOffsets,
  CommittedOffset,
} from '#compiled/groups/group-calls';
import type { GroupCoordinatorSettings } from '#compiled/groups/group-settings';
import { describe, expect, test } from 'vitest';
import { ClassicConsumer } from './classic-consumer.ts';
import { Coordinator } from './coordinator.ts';
import type { Asked } from './coordinator.ts';
import { Member, settle } from './member.ts';

const DAY_MS = 24 * 3_600_000;

function withOrders(settings?: Partial<GroupCoordinatorSettings>): Coordinator {
  const coordinator = new Coordinator(settings);
  coordinator.topics.set('orders', 6);
  return coordinator;
}

const at = (
  partition: number,
  offset: number,
  more: Partial<CommittedOffset> = {},
): CommittedOffset => ({
  topic: 'orders',
  partition,
  offset,
  leaderEpoch: -1,
  metadata: '',
  ...more,
});

/** A commit by somebody who is not a member. */
const commit = (...offsets: CommittedOffset[]): CommitOffsets => ({
  group: 'billing',
  memberId: '',
  memberEpoch: -1,
  instanceId: undefined,
  offsets,
});

const by = (member: Member, ...offsets: CommittedOffset[]): CommitOffsets => ({
  ...commit(...offsets),
  memberId: member.id,
  memberEpoch: member.epoch,
});

const stored = (
  coordinator: Coordinator,
  topics?: { topic: string; partitions: number[] }[],
): string[] =>
  coordinator
    .call('fetchOffsets', { ...commit(), topics })
    .map(({ topic, partition, offset }) => `${topic}-${partition}: ${offset}`);

describe('committed offsets', () => {
  test('are kept with leader epoch and metadata, also by the next coordinator', () => {
    const coordinator = withOrders();
    const offset = at(3, 2 ** 40, { leaderEpoch: 7, metadata: 'bis hierher ✓' });
    expect(coordinator.call('commitOffsets', commit(at(0, 1), offset))).toEqual([]);
    coordinator.call('commitOffsets', commit(at(0, 2)));
    const fetch = { ...commit(), topics: undefined };
    expect(coordinator.call('fetchOffsets', fetch)).toEqual([at(0, 2), offset]);
    coordinator.failOver();
    expect(coordinator.call('fetchOffsets', fetch)).toEqual([at(0, 2), offset]);
    expect(stored(coordinator, [{ topic: 'orders', partitions: [3, 4] }])).toEqual([
      `orders-3: ${2 ** 40}`,
    ]);
    expect(coordinator.call('listGroups', undefined)).toMatchObject([
      { group: 'billing', type: 'offsets', state: 'Empty', memberCount: 0 },
    ]);
  });

  test('are refused one by one if they make no sense', () => {
    const coordinator = withOrders();
    const refusals = coordinator.call(
      'commitOffsets',
      commit(
        at(0, 5),
        at(6, 5),
        at(-1, 5),
        at(2 ** 40, 5),
        at(0, 5, { topic: 'order' }),
        at(1, -1),
        at(1, 2 ** 53),
        at(1, Number.NaN),
        at(1, 5, { leaderEpoch: -2 }),
        at(1, 5, { metadata: 'x'.repeat(4097) }),
      ),
    );
    expect(refusals.map(({ code, message }) => `${code}: ${message}`)).toEqual([
      'UNKNOWN_TOPIC_OR_PARTITION: partition orders-6 does not exist',
      'UNKNOWN_TOPIC_OR_PARTITION: partition orders--1 does not exist',
      'UNKNOWN_TOPIC_OR_PARTITION: partition orders-1099511627776 does not exist',
      'UNKNOWN_TOPIC_OR_PARTITION: partition order-0 does not exist',
      'INVALID_REQUEST: -1 is not a valid offset',
      'INVALID_REQUEST: 9007199254740992 is not a valid offset',
      'INVALID_REQUEST: NaN is not a valid offset',
      'INVALID_REQUEST: -2 is not a valid leader epoch',
      'OFFSET_METADATA_TOO_LARGE: the metadata has 4097 characters; offset.metadata.max.bytes allows 4096',
    ]);
    expect(stored(coordinator)).toEqual(['orders-0: 5']);
  });

  test('are refused if they are of a deleted topic whose name another one has', () => {
    const coordinator = withOrders();
    const old = { topicId: 'the-old-one' };
    expect(coordinator.call('commitOffsets', commit({ ...at(0, 5), ...old }))).toMatchObject([
      { topic: 'orders', partition: 0, code: 'UNKNOWN_TOPIC_OR_PARTITION' },
    ]);
    expect(stored(coordinator)).toEqual([]);
  });

  test('are refused together if they do not fit into one batch', () => {
    const coordinator = withOrders();
    const offsets = Array.from({ length: 300 }, () => at(0, 1, { metadata: 'x'.repeat(4096) }));
    expect(coordinator.refusal('commitOffsets', commit(...offsets))).toMatch(
      /^INVALID_COMMIT_OFFSET_SIZE: the 300 offsets take \d+ bytes/,
    );
  });

  test('can be deleted while no member reads the topic', () => {
    const coordinator = withOrders();
    coordinator.call('commitOffsets', commit(at(0, 1), at(1, 1), at(2, 1)));
    const request = { group: 'billing', topics: [{ topic: 'orders', partitions: [0, 5] }] };
    const a = new Member(coordinator, 'a').join();
    expect(coordinator.call('deleteOffsets', request)).toMatchObject([
      { partition: 0, code: 'GROUP_SUBSCRIBED_TO_TOPIC' },
      { partition: 5, code: 'GROUP_SUBSCRIBED_TO_TOPIC' },
    ]);
    a.leave();
    expect(coordinator.call('deleteOffsets', request)).toEqual([]);
    expect(stored(coordinator)).toEqual(['orders-1: 1', 'orders-2: 1']);
    coordinator.failOver();
    expect(stored(coordinator)).toEqual(['orders-1: 1', 'orders-2: 1']);
  });
});

describe('a group with more offsets than fit into one decision', () => {
  const PARTITIONS = 20_000;
  const large = (): { coordinator: Coordinator; deletion: Asked } => {
    const coordinator = withOrders();
    coordinator.topics.set('large', PARTITIONS);
    for (let from = 0; from < PARTITIONS; from += 5000) {
      const offsets = Array.from({ length: 5000 }, (_, each) =>
        at(from + each, 1, { topic: 'large' }),
      );
      coordinator.call('commitOffsets', commit(...offsets));
    }
    const deletion = coordinator.ask('deleteGroup', { group: 'billing' });
    expect(deletion.outcome).toBeUndefined();
    return { coordinator, deletion };
  };

  test('is deleted step by step', () => {
    const { coordinator, deletion } = large();
    coordinator.advance(0);
    expect(deletion.outcome).toEqual({ response: undefined });
    expect(coordinator.call('listGroups', undefined)).toEqual([]);
    coordinator.failOver();
    expect(coordinator.call('listGroups', undefined)).toEqual([]);
  });

  test('stays if a member joins meanwhile', () => {
    const { coordinator, deletion } = large();
    new Member(coordinator, 'a').join();
    coordinator.advance(0);
    expect(deletion.outcome).toMatchObject({ refusal: { code: 'NON_EMPTY_GROUP' } });
    expect(coordinator.describe('billing').members).toHaveLength(1);
  });
});

describe('partitions that are added to a topic', () => {
  const grow = (coordinator: Coordinator): void =>
    coordinator.changeTopics((topics) => topics.set('orders', 8), 'orders');

  test.each(['while the group runs', 'while it has no members', 'while it has no coordinator'])(
    'are read from their beginning: %s',
    (when) => {
      const coordinator = withOrders();
      const a = new Member(coordinator, 'a').join();
      expect(stored(coordinator)).toEqual([]);
      if (when === 'while it has no coordinator') coordinator.topics.set('orders', 8);
      if (when !== 'while the group runs') a.leave();
      if (when === 'while it has no coordinator') coordinator.failOver();
      grow(coordinator);
      if (when !== 'while the group runs') a.join();
      expect(stored(coordinator)).toEqual(['orders-6: 0', 'orders-7: 0']);
    },
  );

  test.each([false, true])(
    'are read from their beginning: by members that assign them themselves (new coordinator: %s)',
    (isMoved) => {
      const coordinator = withOrders();
      const a = new ClassicConsumer(coordinator, 'a').join();
      coordinator.advance(5000);
      while (a.step()) coordinator.advance(0);
      if (isMoved) coordinator.failOver();
      grow(coordinator);
      a.join();
      while (a.step()) coordinator.advance(0);
      expect(stored(coordinator)).toEqual(['orders-6: 0', 'orders-7: 0']);
    },
  );

  test('are not those that a cooperative group moves while its coordinator fails', () => {
    const coordinator = withOrders();
    const a = new ClassicConsumer(coordinator, 'a', true).join();
    coordinator.advance(5000);
    while (a.step()) coordinator.advance(0);
    const b = new ClassicConsumer(coordinator, 'b', true).join();
    // Until `a` has less, and nobody has the rest.
    while (a.owned.length === 6) {
      a.step();
      b.step();
      coordinator.advance(0);
    }
    coordinator.failOver();
    for (let round = 0; round < 20; round++) {
      a.step();
      b.step();
      coordinator.advance(1000);
    }
    expect([...a.owned, ...b.owned].toSorted((x, y) => x - y)).toEqual([0, 1, 2, 3, 4, 5]);
    expect(stored(coordinator)).toEqual([]);
  });

  test('keep the offset that somebody has committed', () => {
    const coordinator = withOrders();
    new Member(coordinator, 'a').join().leave();
    grow(coordinator);
    coordinator.call('commitOffsets', commit(at(6, 100)));
    new Member(coordinator, 'b').join();
    expect(stored(coordinator)).toEqual(['orders-6: 100', 'orders-7: 0']);
  });

  test('are not known from another group or topic', () => {
    const coordinator = withOrders();
    new Member(coordinator, 'a').join().leave();
    coordinator.topics.set('payments', 3);
    new Member(coordinator, 'b', { topics: ['orders', 'payments'] }).join();
    expect(stored(coordinator)).toEqual([]);
  });
});

describe('members commit (G2)', () => {
  test('only in an epoch in which they have the partition', () => {
    const coordinator = withOrders();
    const a = new Member(coordinator, 'a').join();
    const old = by(a, at(0, 10), at(3, 10));
    expect(coordinator.call('commitOffsets', old)).toEqual([]);
    const b = new Member(coordinator, 'b').join();
    settle(coordinator, a, b);

    // `a` is in epoch 2 now. It had partition 0 in epoch 1, and lost partition 3.
    expect(coordinator.call('commitOffsets', { ...old, offsets: [at(0, 11), at(3, 11)] })).toEqual([
      {
        topic: 'orders',
        partition: 3,
        code: 'STALE_MEMBER_EPOCH',
        message: 'member a is in epoch 2, not 1',
      },
    ]);
    expect(coordinator.refusal('commitOffsets', { ...old, memberEpoch: 3 })).toMatch(
      /^STALE_MEMBER_EPOCH: /,
    );
    // `b` got partition 3 in epoch 2.
    const early = { ...by(b, at(3, 12)), memberEpoch: 1 };
    expect(coordinator.call('commitOffsets', early)).toHaveLength(1);
    expect(stored(coordinator)).toEqual(['orders-0: 11', 'orders-3: 10']);
  });

  test('while they have to give a partition up', () => {
    const coordinator = withOrders();
    const a = new Member(coordinator, 'a', { isSlow: true }).join();
    a.catchUp();
    const b = new Member(coordinator, 'b').join();
    a.heartbeat();
    expect(coordinator.call('commitOffsets', by(a, at(3, 7)))).toEqual([]);
    a.catchUp();
    settle(coordinator, a, b);
  });

  test('not after they were removed, and nobody else while there are members', () => {
    const coordinator = withOrders();
    const a = new Member(coordinator, 'a').join();
    expect(coordinator.refusal('commitOffsets', commit(at(0, 1)))).toBe(
      'UNKNOWN_MEMBER_ID: group "billing" has 1 member, and only members can commit; stop them first',
    );
    coordinator.advance(45_000);
    expect(coordinator.refusal('commitOffsets', by(a, at(0, 1)))).toMatch(/^UNKNOWN_MEMBER_ID: /);
    expect(coordinator.refusal('fetchOffsets', { ...by(a), topics: undefined })).toMatch(
      /^UNKNOWN_MEMBER_ID: /,
    );
    expect(coordinator.refusal('commitOffsets', { ...by(a, at(0, 1)), group: 'b' })).toMatch(
      /^GROUP_ID_NOT_FOUND: /,
    );
    expect(coordinator.call('commitOffsets', commit(at(0, 1)))).toEqual([]);
  });
});

describe('offsets expire', () => {
  test('7 days after the last commit, if the group has no members', () => {
    const coordinator = withOrders();
    coordinator.call('commitOffsets', commit(at(0, 1)));
    coordinator.advance(3 * DAY_MS);
    coordinator.call('commitOffsets', commit(at(1, 1)));
    coordinator.advance(4 * DAY_MS - 600_001);
    expect(stored(coordinator)).toEqual(['orders-0: 1', 'orders-1: 1']);
    coordinator.advance(1_200_000);
    expect(stored(coordinator)).toEqual(['orders-1: 1']);
    coordinator.advance(3 * DAY_MS);
    expect(coordinator.call('listGroups', undefined)).toEqual([]);
  });

  test('never while members read the topic, and 7 days after the last one has left', () => {
    const coordinator = withOrders({ consumerSessionTimeoutMs: 2 * DAY_MS });
    const a = new Member(coordinator, 'a').join();
    coordinator.call('commitOffsets', by(a, at(0, 1)));
    for (let day = 0; day < 20; day++) {
      coordinator.advance(DAY_MS);
      a.heartbeat();
    }
    expect(stored(coordinator)).toEqual(['orders-0: 1']);
    a.leave();
    coordinator.advance(7 * DAY_MS - 600_001);
    expect(stored(coordinator)).toEqual(['orders-0: 1']);
    coordinator.failOver();
    expect(stored(coordinator)).toEqual(['orders-0: 1']);
    coordinator.advance(1_200_000);
    expect(coordinator.refusal('describeGroup', { group: 'billing' })).toMatch(
      /^GROUP_ID_NOT_FOUND/,
    );
    coordinator.failOver();
    expect(coordinator.call('listGroups', undefined)).toEqual([]);
  });

  test('not if a member begins to read the topic while others are deleted', () => {
    const coordinator = withOrders({
      offsetsRetentionMs: 1000,
      offsetsRetentionCheckIntervalMs: 5000,
    });
    for (const topic of ['t1', 't2']) {
      coordinator.topics.set(topic, 3000);
      const offsets = Array.from({ length: 3000 }, (_, partition) => at(partition, 1, { topic }));
      coordinator.call('commitOffsets', commit(...offsets));
    }
    coordinator.nowMs += 5000;
    coordinator.tick();
    expect(stored(coordinator)).toHaveLength(3000);
    new Member(coordinator, 'a', { topics: ['t2'] }).join();
    coordinator.advance(1000);
    expect(stored(coordinator, [{ topic: 't2', partitions: [] }])).toHaveLength(3000);
  });

  test('not if they have a retention time, and so no topic id, when a commit with one follows', () => {
    const coordinator = withOrders();
    coordinator.call('commitOffsets', { ...commit(at(0, 7)), retentionMs: DAY_MS });
    coordinator.call('commitOffsets', commit(at(1, 3)));
    expect(stored(coordinator)).toEqual(['orders-0: 7', 'orders-1: 3']);
    coordinator.failOver();
    expect(stored(coordinator)).toEqual(['orders-0: 7', 'orders-1: 3']);
  });

  test.each([
    ['both commits', DAY_MS, false],
    ['both commits, and a new coordinator', DAY_MS, true],
    ['the later commit', undefined, false],
  ])('with their topic, also with a retention time in %s', (_, retentionMs, failsOver) => {
    const coordinator = withOrders();
    coordinator.call('commitOffsets', { ...commit(at(0, 7)), retentionMs });
    if (failsOver) coordinator.failOver();
    coordinator.topics.delete('orders');
    coordinator.topics.set('orders', 6);
    expect(stored(coordinator)).toEqual([]);
    coordinator.call('commitOffsets', { ...commit(at(1, 2)), retentionMs: DAY_MS });
    expect(stored(coordinator)).toEqual(['orders-1: 2']);
    coordinator.failOver();
    expect(stored(coordinator)).toEqual(['orders-1: 2']);
  });

  test('with their topic; a new topic of that name starts without offsets', () => {
    const coordinator = withOrders();
    coordinator.topics.set('payments', 1);
    coordinator.call('commitOffsets', commit(at(0, 5), at(0, 6, { topic: 'payments' })));
    coordinator.topics.delete('orders');
    coordinator.topics.set('orders', 6);
    expect(stored(coordinator)).toEqual(['payments-0: 6']);
    coordinator.call('commitOffsets', commit(at(1, 1)));
    coordinator.failOver();
    expect(stored(coordinator)).toEqual(['orders-1: 1', 'payments-0: 6']);
    coordinator.changeTopics((topics) => topics.delete('payments'), 'payments');
    coordinator.advance(10_000);
    coordinator.topics.set('payments', 1);
    expect(stored(coordinator)).toEqual(['orders-1: 1']);
  });
});

test('an empty group outlasts the deletion of other topics, until the regular check', () => {
  const coordinator = withOrders();
  new Member(coordinator, 'a').join().leave();
  const groups = [];
  for (let round = 0; round < 3; round++) {
    coordinator.topics.set('other', 1);
    coordinator.changeTopics((topics) => topics.delete('other'), 'other');
    coordinator.advance(4 * 60_000);
    groups.push(coordinator.call('listGroups', undefined).length);
  }
  expect(groups).toEqual([1, 1, 0]);
});

test('records of unknown types do no harm', () => {
  const coordinator = withOrders();
  const record = { key: new Uint8Array([0, 99, 1]), value: new Uint8Array([0, 0]) };
  const at0 = { offset: 0, timestampMs: 0, producerId: -1, producerEpoch: -1 };
  coordinator.shard.replay(record, at0);
  coordinator.shard.replay({ ...record, value: null }, at0);
});

describe('offsets in a transaction', () => {
  const by7 = (request: CommitOffsets, producerEpoch = 0): TransactionalOffsetCommit => ({
    ...request,
    producer: { producerId: 7, producerEpoch },
    isAnonymous: false,
  });
  const COMMIT = {
    producerId: 7,
    producerEpoch: 1,
    result: 'commit',
    coordinatorEpoch: 3,
    transactionVersion: 2,
  } as const;
  const unstable = (coordinator: Coordinator, partitions?: number[]): number[] => {
    const topics = partitions && [{ topic: 'orders', partitions }];
    return coordinator
      .call('fetchOffsets', { ...commit(), topics, requireStable: true })
      .flatMap(({ partition, isUnstable }) => (isUnstable === true ? [partition] : []));
  };

  test.for([
    ['commit', ['orders-0: 5', 'orders-1: 6']],
    ['abort', ['orders-0: 1']],
  ] as const)('are invisible and unstable until the marker: %s', ([result, expected]) => {
    const coordinator = withOrders();
    coordinator.call('commitOffsets', commit(at(0, 1)));
    coordinator.call('commitInTransaction', by7(commit(at(0, 5), at(1, 6))));
    expect(stored(coordinator)).toEqual(['orders-0: 1']);
    expect(unstable(coordinator)).toEqual([0, 1]);
    expect(unstable(coordinator, [1, 2])).toEqual([1]);
    coordinator.call('writeMarker', { ...COMMIT, result });
    expect(stored(coordinator)).toEqual(expected);
    expect(unstable(coordinator)).toEqual([]);
  });

  test('do not replace offsets that were written after them', () => {
    const coordinator = withOrders();
    coordinator.call('commitInTransaction', by7(commit(at(0, 5), at(1, 5), at(2, 5))));
    coordinator.call('commitOffsets', commit(at(0, 8)));
    const producer = { producerId: 8, producerEpoch: 0 };
    coordinator.call('commitInTransaction', { ...by7(commit(at(1, 9))), producer });
    coordinator.call('writeMarker', { ...COMMIT, producerId: 8 });
    coordinator.call('writeMarker', COMMIT);
    expect(stored(coordinator)).toEqual(['orders-0: 8', 'orders-1: 9', 'orders-2: 5']);
  });

  test('are not ended by a repeated marker or a deposed coordinator', () => {
    const coordinator = withOrders();
    coordinator.call('commitInTransaction', by7(commit(at(0, 5))));
    coordinator.call('writeMarker', COMMIT);
    expect(coordinator.refusal('commitInTransaction', by7(commit(at(0, 6))))).toMatch(
      /^INVALID_PRODUCER_EPOCH/,
    );
    coordinator.call('commitInTransaction', by7(commit(at(0, 9)), 1));
    coordinator.call('writeMarker', COMMIT);
    const deposed = { ...COMMIT, transactionVersion: 1, coordinatorEpoch: 2 };
    expect(coordinator.refusal('writeMarker', deposed)).toMatch(/^TRANSACTION_COORDINATOR_FENCED/);
    expect([coordinator.markers, stored(coordinator)]).toEqual([1, ['orders-0: 5']]);
  });

  test('need a current member, unless the client is too old to name one', () => {
    const coordinator = withOrders();
    const member = new Member(coordinator, 'a').join();
    const request = by7(by(member, at(0, 5)));
    const refusal = (more: Partial<TransactionalOffsetCommit>): string =>
      coordinator.refusal('commitInTransaction', { ...request, ...more });
    expect(refusal({ memberId: 'zombie' })).toMatch(/^UNKNOWN_MEMBER_ID/);
    expect(refusal({ memberEpoch: member.epoch + 1 })).toMatch(/^STALE_MEMBER_EPOCH/);
    expect(refusal({})).toBe('accepted');
    expect(refusal({ memberId: '', memberEpoch: -1, isAnonymous: true })).toBe('accepted');
  });

  test('outlast the expiry of the offset before them, but not the deletion of the group', () => {
    const coordinator = withOrders();
    coordinator.call('commitOffsets', commit(at(0, 1)));
    coordinator.advance(6 * DAY_MS);
    coordinator.call('commitInTransaction', by7(commit(at(0, 5))));
    coordinator.advance(2 * DAY_MS);
    coordinator.call('writeMarker', COMMIT);
    expect(stored(coordinator)).toEqual(['orders-0: 5']);
    coordinator.call('commitInTransaction', by7(commit(at(1, 5)), 1));
    coordinator.call('deleteGroup', { group: 'billing' });
    coordinator.call('writeMarker', { ...COMMIT, producerEpoch: 2 });
    expect(stored(coordinator)).toEqual([]);
  });
});
