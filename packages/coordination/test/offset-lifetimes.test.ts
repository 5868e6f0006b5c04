import type { CommitOffsets } from '#compiled/groups/group-calls';
import { expect, test } from 'vitest';
import { Coordinator } from './coordinator.ts';
import { Member } from './member.ts';

const DAY_MS = 24 * 3_600_000;
const UUID = 'mC1r8o-0Qh2n_5Yk7Lw3Zg';
const NOBODY = { group: 'billing', memberId: '', memberEpoch: -1, instanceId: undefined };
const OFFSET = { topic: 'orders', partition: 0, offset: 5, leaderEpoch: 7, metadata: '' };

function withOrders(): Coordinator {
  const coordinator = new Coordinator({ offsetsRetentionCheckIntervalMs: DAY_MS / 4 });
  coordinator.topics.set('orders', 2);
  return coordinator;
}

/** A member joins, commits and leaves. */
function visit(coordinator: Coordinator, id: string, more: Partial<CommitOffsets> = {}): void {
  const member = new Member(coordinator, id).join();
  const claim = { ...NOBODY, memberId: id, memberEpoch: member.epoch };
  expect(coordinator.call('commitOffsets', { ...claim, offsets: [OFFSET], ...more })).toEqual([]);
  member.leave();
}

function afterTenDays(coordinator: Coordinator) {
  coordinator.failOver();
  coordinator.advance(10 * DAY_MS);
  coordinator.failOver();
  return coordinator.call('fetchOffsets', { ...NOBODY, topics: undefined });
}

test.each([
  ['lasting', UUID, 'lasting', [OFFSET]],
  ['temporary', `shop-${UUID}`, 'temporary', []],
  ['committed by the SDK at an older broker', `shop-${UUID}`, undefined, [OFFSET]],
  ["committed by Kafka's Java client", UUID, undefined, []],
  [
    'committed by a member with a UUID in hex',
    '3f2b8c1e-7a4d-4e0b-9c55-0d1e2f3a4b5c',
    undefined,
    [],
  ],
] as const)('ten days after an offset that is %s', (_, memberId, lifetime, kept) => {
  const coordinator = withOrders();
  visit(coordinator, memberId, { lifetime });
  expect(afterTenDays(coordinator)).toEqual(kept);
});

test('an older offset is stored as lasting, so that mirrors copy it as such', () => {
  const coordinator = withOrders();
  const offsets = [{ ...OFFSET, metadata: UUID }];
  coordinator.call('commitOffsets', { ...NOBODY, offsets });
  expect(afterTenDays(coordinator)).toEqual(offsets);
  const marked = { ...NOBODY, topics: undefined, marksPermanent: true };
  expect(coordinator.call('fetchOffsets', marked)).toMatchObject([{ leaderEpoch: -4 }]);
});

test("a reset by Kafka's tools leaves an offset lasting, and a commit by a Kafka member does not", () => {
  const coordinator = withOrders();
  visit(coordinator, UUID, { lifetime: 'lasting' });
  coordinator.call('commitOffsets', { ...NOBODY, offsets: [{ ...OFFSET, offset: 1 }] });
  expect(afterTenDays(coordinator)).toMatchObject([{ offset: 1 }]);
  visit(coordinator, UUID);
  expect(afterTenDays(coordinator)).toEqual([]);
});
