/** How far a group is behind, and where it is stalled: with the logs of simulated brokers. */
import type {
  GroupDescription,
  MemberDescription,
  GroupPartitionDescription,
} from '@relevo/coordination/groups/group-calls';
import { fetchBacklogs } from '@relevo/node/peers/backlog-calls';
import { InterBrokerConnections } from '@relevo/node/peers/inter-broker-connections';
import { PartitionBacklogClient } from '#compiled/partition-backlog-client';
import { GroupStatusCalculator } from '#compiled/group-status';
import type { GroupPartitionStatus } from '#compiled/group-status';
import { planOffsetReset } from '#compiled/reset-plan';
import { expect, test } from 'vitest';
import type { PartitionWorld, TestClient } from '../../server/test/partitions/partition-world.ts';
import { TransactionWriter } from '../../server/test/partitions/transaction-writer.ts';
import { withOrders } from '../../server/test/gateway/plain-world.ts';

const STALL_MS = 60_000;
const MEMBER: MemberDescription = {
  memberId: 'm1',
  instanceId: undefined,
  caller: { clientId: 'c', host: 'h' },
  rack: undefined,
  memberEpoch: 1,
  subscription: { topics: ['orders'], topicPattern: '' },
  owned: [],
  target: [],
  joinedMs: 0,
  silentMs: 100,
  isDisconnected: false,
  classic: undefined,
};

type Committed = NonNullable<GroupPartitionDescription['committed']>;

function groupAt(
  offset: number,
  { movedMs, ...more }: Partial<Committed> & Partial<MemberDescription> = {},
): GroupDescription {
  const committed = { offset, leaderEpoch: 0, metadata: '', committedMs: 0, movedMs: movedMs ?? 0 };
  return {
    group: 'billing',
    type: 'consumer',
    state: 'Stable',
    memberCount: 1,
    protocolType: 'consumer',
    epoch: 1,
    assignor: 'uniform',
    rebalances: [],
    members: [{ ...MEMBER, ...more }],
    partitions: [
      { topic: 'orders', partition: 0, memberId: 'm1', assignedMs: 0, reason: '', committed },
    ],
  };
}

async function statusOf(
  world: PartitionWorld,
  { ports }: TestClient,
  description: GroupDescription,
): Promise<GroupPartitionStatus> {
  const deps = { ...ports, image: () => world.image };
  const backlogs = new PartitionBacklogClient({
    ...deps,
    ask: fetchBacklogs(new InterBrokerConnections(deps)),
  });
  const find = async (topic: string, partition: number, fromMs: number): Promise<number> => {
    for (let offset = 0; ; offset++) {
      const found = await backlogs.firstUnread([{ topic, partition, offset }], { withKeys: true });
      const { timestampMs = -1 } = [...found.values()][0] ?? {};
      if (timestampMs <= 0) return -1;
      if (timestampMs >= fromMs) return offset;
    }
  };
  // These brokers have no transaction coordinators.
  const transactionAdmin = { list: async () => ({ transactions: [], missingBrokers: [] }) };
  const statuses = new GroupStatusCalculator(
    { ...deps, backlogs, transactionAdmin, offsets: { find } },
    STALL_MS,
  );
  const [status] = await statuses.of([description]);
  const partition = status?.partitions[0];
  if (partition === undefined) throw new Error('the partition is missing');
  return partition;
}

test('lag is counted in records and in time, from the first record that the group has not read', () =>
  withOrders([1], async (world, client) => {
    await client.produce(1, 'orders', ['a', 'b']);
    await world.world.sleep(5_000);
    await client.produce(1, 'orders', ['c', 'd', 'e']);
    await world.world.sleep(1_000);
    const behind = await statusOf(world, client, groupAt(2));
    expect(behind.lag).toBe(3);
    expect(behind.lagMs).toBeGreaterThanOrEqual(1_000);
    expect(behind.lagMs).toBeLessThan(2_000);
    expect(await statusOf(world, client, groupAt(0))).toMatchObject({ lag: 5 });
    expect(await statusOf(world, client, groupAt(5))).toMatchObject({ lag: 0, lagMs: 0 });
  }));

test('markers, aborted records and an open transaction do not make a group stalled', () =>
  withOrders([1], async (world, client) => {
    const later = async (): Promise<GroupPartitionStatus> => {
      await world.world.sleep(STALL_MS + 1_000);
      return statusOf(world, client, groupAt(1));
    };
    const writer = await TransactionWriter.start(world, client);
    await writer.transaction('read', 'commit');
    await writer.transaction('hidden', 'abort');
    expect(await later()).toMatchObject({ lag: 0, lagMs: 0, stall: undefined });
    await writer.send('open');
    expect(await later()).toMatchObject({ lag: 1, stall: undefined });
    await writer.end('commit');
    // It names the record, not the marker at the committed offset.
    expect((await later()).stall).toMatchObject({ offset: 4 });
  }));

test('a group is stalled if its offset does not move although its member is alive', () =>
  withOrders([1], async (world, client) => {
    const nowMs = (): number => client.ports.clock.wallMs();
    await client.produce(1, 'orders', ['a', 'b']);
    const startMs = nowMs();
    expect((await statusOf(world, client, groupAt(1))).stall).toBeUndefined();
    await world.world.sleep(STALL_MS + 1_000);
    const { stall } = await statusOf(world, client, groupAt(1));
    expect(stall).toMatchObject({ offset: 1 });
    expect(stall?.sinceMs).toBeGreaterThanOrEqual(startMs - 1_000);
    // The offset moved a moment ago, the member is gone, or there is nothing to read.
    const others = [
      groupAt(1, { movedMs: nowMs() - 1_000 }),
      groupAt(1, { isDisconnected: true }),
      groupAt(2),
    ];
    for (const other of others) {
      expect((await statusOf(world, client, other)).stall).toBeUndefined();
    }
  }));

test('before its first commit, a group has a bound and a least age, but is stalled at no record', () =>
  withOrders([1], async (world, client) => {
    await client.produce(1, 'orders', ['a', 'b']);
    const fresh = { assignedMs: client.ports.clock.wallMs(), committed: undefined };
    const group = {
      ...groupAt(0),
      partitions: groupAt(0).partitions.map((at) => ({ ...at, ...fresh })),
    };
    await world.world.sleep(2 * STALL_MS);
    // It may have started at the end.
    expect(await statusOf(world, client, group)).toMatchObject({ maxLag: 2, lagMs: undefined });
    await client.produce(1, 'orders', ['c']);
    await world.world.sleep(STALL_MS + 1_000);
    await client.produce(1, 'orders', ['d']);
    const status = await statusOf(world, client, group);
    expect(status).toMatchObject({ lag: undefined, maxLag: 4, stall: undefined });
    expect(status.lagMs).toBeCloseTo(STALL_MS + 1_000, -3);
  }));

test('after a restart, the lag is exact only for what was written since', () =>
  withOrders([1], async (world, client) => {
    await (await TransactionWriter.start(world, client)).transaction('a', 'commit');
    await world.stop(1);
    await world.boot(1);
    await world.world.until(
      'broker 1 leads',
      () => world.broker(1).manager.status().leading === 1,
      3_000,
    );
    await (await world.client('second')).produce(1, 'orders', ['b']);
    expect(await statusOf(world, client, groupAt(0))).toMatchObject({ maxLag: 3 });
    expect(await statusOf(world, client, groupAt(2))).toMatchObject({ lag: 1, maxLag: undefined });
  }));

test('a leader that does not answer leaves the lag unknown, and is not waited for long', () =>
  withOrders([1], async (world, client) => {
    await client.produce(1, 'orders', ['a']);
    await world.kill(1);
    const startMs = client.ports.clock.monotonicMs();
    expect(await statusOf(world, client, groupAt(0))).toMatchObject({
      log: undefined,
      lag: undefined,
      stall: undefined,
    });
    expect(client.ports.clock.monotonicMs() - startMs).toBeLessThan(5_000);
  }));

test('a reset stays within the log, and says so', () => {
  const bounds = { earliest: 10, latest: 50, atTime: 30 };
  expect(planOffsetReset({ kind: 'earliest' }, 20, bounds)).toEqual({ after: 10, note: '' });
  expect(planOffsetReset({ kind: 'time', timestampMs: 1 }, 20, bounds)).toEqual({
    after: 30,
    note: '',
  });
  expect(planOffsetReset({ kind: 'shift', by: -5 }, 20, bounds)).toEqual({ after: 15, note: '' });
  expect(planOffsetReset({ kind: 'shift', by: -15 }, 20, bounds)).toEqual({
    after: 10,
    note: 'the log starts at 10, not 5',
  });
  expect(planOffsetReset({ kind: 'offset', offset: 99 }, undefined, bounds)).toEqual({
    after: 50,
    note: 'the log ends at 50, not 99',
  });
  const late = planOffsetReset({ kind: 'time', timestampMs: 1 }, 20, { ...bounds, atTime: -1 });
  expect(late).toMatchObject({ after: 50 });
  expect(planOffsetReset({ kind: 'shift', by: 1 }, undefined, bounds)).toHaveProperty('refused');
});
