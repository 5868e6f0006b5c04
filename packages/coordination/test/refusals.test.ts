/** What is refused, with its code, and changes nothing (`refusal` checks that). */
import type { ConsumerHeartbeat } from '#compiled/groups/group-calls';
import { describe, expect, test } from 'vitest';
import { ClassicMember } from './classic-member.ts';
import { Coordinator } from './coordinator.ts';
import { Member } from './member.ts';

const LONG = 'x'.repeat(10_240);

function prepared(): { coordinator: Coordinator; a: Member } {
  const coordinator = new Coordinator({ consumerMaxSize: 2 });
  coordinator.topics.set('orders', 6);
  return { coordinator, a: new Member(coordinator, 'a').join() };
}

describe('heartbeats', () => {
  const joins: readonly [string, Partial<ConsumerHeartbeat>, string][] = [
    ['an empty group id', { group: '' }, 'INVALID_GROUP_ID: the group id is empty'],
    [
      'a group id of 10 KiB',
      { group: LONG },
      'INVALID_GROUP_ID: the group id has 10240 characters; up to 1024 are allowed',
    ],
    ['an empty member id', { memberId: '' }, 'INVALID_REQUEST: the member id is empty'],
    ['a member id of 10 KiB', { memberId: LONG }, 'INVALID_REQUEST: the member id has 10240'],
    ['an empty instance id', { instanceId: '' }, 'INVALID_REQUEST: the instance id is empty'],
    [
      'an unknown assignor',
      { assignor: 'sticky' },
      'UNSUPPORTED_ASSIGNOR: there is no assignor "sticky"; use uniform or range',
    ],
    [
      'a pattern that is no regular expression',
      { subscription: { topics: [], topicPattern: 'logs-(' } },
      'INVALID_REGULAR_EXPRESSION: "logs-(" is not a regular expression in RE2 syntax',
    ],
    [
      'a pattern that only backtracking engines know',
      { subscription: { topics: [], topicPattern: '(a)\\1' } },
      'INVALID_REGULAR_EXPRESSION: ',
    ],
    [
      'a pattern that is small but takes minutes',
      { subscription: { topics: [], topicPattern: '.{0,999}'.repeat(60) } },
      'INVALID_REGULAR_EXPRESSION: the topic pattern ".{0,999}.{0,999}',
    ],
    [
      'a topic name that cannot exist',
      { subscription: { topics: ['a/b'], topicPattern: '' } },
      'INVALID_TOPIC_EXCEPTION: "a/b" is not a valid name for a topic',
    ],
    [
      'no subscription',
      { subscription: undefined },
      'INVALID_REQUEST: the first heartbeat must say',
    ],
    [
      'no rebalance timeout',
      { rebalanceTimeoutMs: undefined },
      'INVALID_REQUEST: the first heartbeat must have a rebalance timeout',
    ],
    ['a rebalance timeout of 0', { rebalanceTimeoutMs: 0 }, 'INVALID_REQUEST: '],
    ['a rebalance timeout of 2^40', { rebalanceTimeoutMs: 2 ** 40 }, 'INVALID_REQUEST: '],
    [
      'partitions that it still has',
      { owned: [{ topicId: 'T', partitions: [0] }] },
      'INVALID_REQUEST: a member that joins must have given up all partitions',
    ],
    ['epoch -3', { memberEpoch: -3 }, 'INVALID_REQUEST: -3 is not a valid member epoch'],
    [
      'epoch 2^31',
      { memberEpoch: 2 ** 31 },
      'INVALID_REQUEST: 2147483648 is not a valid member epoch',
    ],
    ['epoch 0.5', { memberEpoch: 0.5 }, 'INVALID_REQUEST: 0.5 is not a valid member epoch'],
    [
      'epoch -2, as a member without an instance id',
      { memberId: 'a', memberEpoch: -2 },
      'INVALID_REQUEST: member a has no instance id, so it cannot leave with epoch -2; use -1',
    ],
    [
      'an epoch, in a group that does not exist',
      { group: 'b', memberEpoch: 1 },
      'GROUP_ID_NOT_FOUND: ',
    ],
    ['an epoch, as a member that is unknown', { memberEpoch: 1 }, 'UNKNOWN_MEMBER_ID: '],
    ['goodbye, as a member that is unknown', { memberEpoch: -1 }, 'UNKNOWN_MEMBER_ID: '],
  ];

  test.each(joins)('with %s', (_what, wrong, refusal) => {
    const { coordinator } = prepared();
    const request = new Member(coordinator, 'b').full(wrong);
    expect(coordinator.refusal('consumerHeartbeat', request)).toMatch(
      new RegExp(`^${refusal.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`)}`),
    );
  });

  test('with an epoch that is not the member’s', () => {
    const { coordinator, a } = prepared();
    for (const memberEpoch of [2, 2 ** 31 - 1]) {
      expect(coordinator.refusal('consumerHeartbeat', a.full({ memberEpoch }))).toBe(
        `FENCED_MEMBER_EPOCH: member a is in epoch 1, not ${memberEpoch}; give up all partitions and join again with epoch 0`,
      );
    }
  });

  test('when the group is full', () => {
    const { coordinator, a } = prepared();
    new Member(coordinator, 'b').join();
    const request = new Member(coordinator, 'c').full();
    expect(coordinator.refusal('consumerHeartbeat', request)).toMatch(
      /^GROUP_MAX_SIZE_REACHED: group "billing" already has 2 members/,
    );
    a.heartbeat();
  });
});

describe('groups', () => {
  test('one that does not exist can be neither described nor deleted', () => {
    const { coordinator } = prepared();
    const request = { group: 'b' };
    expect(coordinator.refusal('describeGroup', request)).toBe(
      'GROUP_ID_NOT_FOUND: group "b" does not exist',
    );
    expect(coordinator.refusal('deleteGroup', request)).toMatch(/^GROUP_ID_NOT_FOUND: /);
  });

  test('one with members cannot be deleted', () => {
    const { coordinator, a } = prepared();
    const request = { group: 'billing' };
    expect(coordinator.refusal('deleteGroup', request)).toBe(
      'NON_EMPTY_GROUP: group "billing" has 1 member; stop them first',
    );
    a.leave();
    expect(coordinator.refusal('deleteGroup', request)).toBe('accepted');
    expect(coordinator.refusal('describeGroup', request)).toMatch(/^GROUP_ID_NOT_FOUND: /);
    coordinator.failOver();
    expect(coordinator.call('listGroups', undefined)).toEqual([]);
  });
});

describe('what old versions of the Kafka protocol could not carry', () => {
  test.each([
    ['protocol type', { protocolType: 'p'.repeat(40_000) }],
    ['protocol name', { protocols: ['range', 'p'.repeat(40_000)] }],
  ])('a long %s', (what, options) => {
    const coordinator = new Coordinator();
    const request = new ClassicMember(coordinator, 'a', options).request();
    expect(coordinator.refusal('joinGroup', request)).toBe(
      `INVALID_REQUEST: the ${what} has 40000 characters; up to 1024 are allowed`,
    );
  });

  test('long metadata of an offset, whatever the setting allows', () => {
    const coordinator = new Coordinator({ offsetMetadataMaxBytes: 20_000 });
    coordinator.topics.set('orders', 1);
    const metadata = '€'.repeat(11_000);
    const refusals = coordinator.call('commitOffsets', {
      group: 'billing',
      memberId: '',
      memberEpoch: -1,
      instanceId: undefined,
      offsets: [{ topic: 'orders', partition: 0, offset: 1, leaderEpoch: -1, metadata }],
    });
    expect(refusals).toMatchObject([{ code: 'OFFSET_METADATA_TOO_LARGE' }]);
  });
});

test.each([
  ['consumerHeartbeat', { memberEpoch: -1 }, true],
  ['consumerHeartbeat', { memberEpoch: -2 }, true],
  ['consumerHeartbeat', { memberEpoch: 0 }, false],
  ['consumerHeartbeat', { memberEpoch: -1, rack: LONG }, false],
  ['shareHeartbeat', { memberEpoch: -1 }, true],
  ['commitOffsets', { memberEpoch: -1 }, false],
  ['leaveGroup', { members: [{ memberId: 'a' }] }, true],
  ['leaveGroup', { members: [{ memberId: '', instanceId: 'a' }] }, false],
])(
  "only a member's own leave outlasts a coordinator's refusal: %s (%#)",
  (kind, request, isKept) => {
    expect(new Coordinator().shard.isNeverRetried({ kind, request } as never)).toBe(isKept);
  },
);
