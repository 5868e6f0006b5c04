/** What `relevo group` prints, and how it reads options. */
import type { DescribedGroup, DescribedGroupPartition, DescribedMember } from '@relevo/client';
import {
  groupText,
  groupLagOf,
  groupLagTable,
  assignmentReasonsText,
} from '#compiled/group/group-view';
import { parseOffsetResetPosition, parseTopicPartitions } from '#compiled/group/reset-options';
import { NO_STYLE } from '#compiled/style';
import { expect, test } from 'vitest';

const NOW_MS = new Date(2026, 10, 21, 14, 30, 0).getTime();
const ANNA = 'shop-5f0c1c7e-3b51-4bd2-9f39-0a6f1f6f2c11';
const BEN = 'b2a4d9aa-77e0-4c1f-8d55-6a0a1d8d2e22';

const member = (memberId: string, more: Partial<DescribedMember> = {}): DescribedMember => ({
  memberId,
  instanceId: undefined,
  clientId: 'billing',
  host: '10.0.0.7',
  rack: undefined,
  memberEpoch: 7,
  topics: ['orders'],
  topicPattern: undefined,
  owned: [],
  target: [],
  joinedMs: NOW_MS - 90_000,
  silentMs: 400,
  isDisconnected: false,
  ...more,
});

const partition = (
  number: number,
  more: Partial<DescribedGroupPartition> = {},
): DescribedGroupPartition => ({
  topic: 'orders',
  partition: number,
  offset: 120,
  committedMs: NOW_MS,
  metadata: '',
  logStartOffset: 0,
  highWatermark: 130,
  lag: 10,
  lagMs: 2_300,
  memberId: ANNA,
  assignedMs: NOW_MS - 60_000,
  reason: `member ${BEN} left`,
  stall: undefined,
  ...more,
});

const GROUP: DescribedGroup = {
  group: 'billing',
  type: 'consumer',
  state: 'Stable',
  coordinator: 2,
  epoch: 7,
  assignor: 'uniform',
  members: [member(ANNA), member(BEN, { instanceId: 'billing-2' })],
  partitions: [
    partition(0),
    partition(1, {
      memberId: BEN,
      stall: { sinceMs: NOW_MS - 720_000, offset: 120, key: Buffer.from('k1') },
    }),
    partition(2, { memberId: undefined, offset: undefined, lag: undefined, lagMs: undefined }),
  ],
  rebalances: [
    {
      epoch: 7,
      startedMs: NOW_MS - 60_000,
      tookMs: 1_250,
      movedPartitions: 1,
      reason: `member ${BEN} left`,
      waits: [{ memberId: BEN, forMemberId: ANNA, ms: 1_200 }],
    },
  ],
};

test('describe names the records that were deleted before the group had read them', () => {
  const partitions = [partition(0, { logStartOffset: 120 }), partition(1, { logStartOffset: 125 })];
  expect(groupText({ ...GROUP, partitions }, NOW_MS, NO_STYLE)).toMatch(
    /\n\nretention has deleted records that the group had not read: orders-1 \(offsets 120 to 124\)\n.*run: relevo group skip-gaps billing --execute$/,
  );
  expect(groupText(GROUP, NOW_MS, NO_STYLE)).not.toContain('deleted');
});

test('describe shows who reads what, and names the record where a partition is stalled', () => {
  const text = groupText(GROUP, NOW_MS, NO_STYLE);
  expect(text).toContain(
    'billing: Stable, 2 members, epoch 7, uniform assignor, coordinated by broker 2',
  );
  expect(text).toMatch(/^orders +0 +120 +130 +10 +2\.3 s +shop-5f0c1c7e$/m);
  expect(text).toMatch(/^orders +2 +- +130 +- +- +-$/m);
  expect(text).toContain(
    'billing-2 has been stalled for 12 min 0 s, although it is alive: orders-1 at offset 120, key "k1"',
  );
});

test('describe --why says in sentences who has each partition and what moved it', () => {
  const text = assignmentReasonsText(GROUP, NOW_MS, NO_STYLE);
  expect(text).toContain(
    'orders-0: shop-5f0c1c7e has had it since 14:29:00 (1 min 0 s): member billing-2 left',
  );
  expect(text).toContain('orders-2: nobody has it');
  expect(text).toContain('14:29:00  member billing-2 left: 1 partition moved, took 1.3 s');
  expect(text).toContain('shop-5f0c1c7e waited 1.2 s for billing-2 to give up partitions');
});

test('the lag of a group is the sum of what is known', () => {
  expect(groupLagOf(GROUP)).toEqual({
    group: 'billing',
    state: 'Stable',
    members: 2,
    lag: 20,
    lagMs: 2_300,
    stalledPartitions: 1,
    unknownPartitions: 1,
    uncommittedPartitions: 0,
    unavailablePartitions: 1,
    blockedPartitions: 0,
    blockedBy: [],
  });
});

test('a bound is shown as one, and a blocking transaction is named', () => {
  const blockedBy = {
    transactionalId: 'pay-1',
    producerId: 4,
    firstOffset: 120,
    sinceMs: NOW_MS - 180_000,
  };
  const partitions = [
    partition(0, { maxLag: 10, blockedBy }),
    partition(1, { offset: undefined, lag: undefined, lagMs: undefined, maxLag: 130 }),
  ];
  const text = groupText({ ...GROUP, partitions }, NOW_MS, NO_STYLE);
  expect(text).toMatch(/^orders +1 +- +130 +no commit yet, up to 130 unread +- /m);
  expect(text).toContain(
    'blocked by transaction "pay-1", open for 3 min 0 s: orders-0 at offset 120',
  );
  const lines = groupLagTable([groupLagOf({ ...GROUP, partitions }), groupLagOf(GROUP)], NO_STYLE);
  expect(lines).toMatch(
    /up to 140 +at least 2.3 s +blocked by transaction pay-1, no commit yet in 1 partition/,
  );
  expect(lines).toMatch(/at least 20 .* 1 not known/);
});

test('reset-offsets takes one target', () => {
  expect(parseOffsetResetPosition({ to: 'earliest' }, NOW_MS)).toBe('earliest');
  expect(parseOffsetResetPosition({ to: '42' }, NOW_MS)).toEqual({ offset: 42 });
  expect(parseOffsetResetPosition({ shiftBy: -5 }, NOW_MS)).toEqual({ shiftBy: -5 });
  for (const [byDuration, ms] of [
    ['2h', 7_200_000],
    ['P1DT30M', 88_200_000],
  ] as const) {
    expect(parseOffsetResetPosition({ byDuration }, NOW_MS)).toEqual({ timestamp: NOW_MS - ms });
  }
  expect(() => parseOffsetResetPosition({}, NOW_MS)).toThrow('--to earliest');
  expect(() => parseOffsetResetPosition({ to: 'latest', shiftBy: 1 }, NOW_MS)).toThrow(
    'with one of these',
  );
  expect(() => parseOffsetResetPosition({ byDuration: 'P' }, NOW_MS)).toThrow('--by-duration P');
});

test('--topic selects a topic or some of its partitions', () => {
  expect(parseTopicPartitions('orders')).toEqual({ topic: 'orders' });
  expect(parseTopicPartitions('orders:0,3')).toEqual({ topic: 'orders', partitions: [0, 3] });
  expect(() => parseTopicPartitions('orders:x')).toThrow('--topic orders:x');
});

test('describe says plainly that a group has nothing but offsets', () => {
  const group = { ...GROUP, type: 'offsets', state: 'Empty', members: [] } as const;
  expect(groupText(group, NOW_MS, NO_STYLE)).toContain('0 members, only committed offsets,');
});
