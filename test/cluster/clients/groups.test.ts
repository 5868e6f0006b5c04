/** Groups on real brokers, through the service `Groups`. */
import { createIoPorts } from '@relevo/runtime/ports';
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { GroupConnections, GroupMember } from '../../lib/group-members.ts';
import { DEADLINE_MS, until } from '../../lib/wait.ts';
import { untilHandedBack } from '../../lib/workload.ts';

const GROUP = 'billing';
const ALL = Array.from({ length: 6 }, (_, partition) => `orders-${partition}`);

let cluster: TestCluster;
let relevo: Relevo;
let connections: GroupConnections;
const members: GroupMember[] = [];

const join = (memberId: string): GroupMember => {
  const member = new GroupMember(connections, { group: GROUP, memberId, topics: ['orders'] });
  members.push(member);
  return member;
};

/** Waits until these members have three partitions each. */
const shared = (...of: readonly GroupMember[]): Promise<unknown> =>
  until(
    'the members share the partitions',
    () =>
      of.every(({ partitions }) => partitions.length === ALL.length / of.length) &&
      new Set(of.flatMap(({ partitions }) => partitions)).size === ALL.length,
    { state: () => of.map(({ partitions, epoch }) => ({ partitions, epoch })) },
  );

beforeAll(async () => {
  cluster = await TestCluster.start({ settings: LONG_TIMEOUTS });
  relevo = await Relevo.connect({ brokers: cluster.bootstrap, logger: console });
  connections = new GroupConnections(createIoPorts().transport, cluster.bootstrap);
  await relevo.admin.createTopic({ topic: 'orders', partitions: ALL.length });
});

afterAll(async () => {
  for (const member of members) member.vanish();
  connections.close();
  await relevo.close();
  await cluster.destroy();
});

test('members share the partitions, and go on when their coordinator is killed', async () => {
  const [a, b] = [join('a'), join('b')];
  await shared(a, b);
  const [partition = 0] = a.assignment[0]?.partitions ?? [];
  expect(await a.commit('orders', new Map([[partition, 7]]))).toEqual([]);
  const before = [a, b].map(({ partitions }) => partitions);

  const coordinator = await connections.find(GROUP);
  const broker = cluster.brokers.find(({ address }) => address === coordinator);
  const { heartbeats } = a;
  await broker?.kill();
  expect(await a.commit('orders', new Map([[partition, 8]]))).toEqual([]);
  await until('heartbeats are answered again', () => a.heartbeats > heartbeats + 2);
  expect(await a.committed('orders')).toEqual(new Map([[partition, 8]]));
  expect([a, b].map(({ partitions }) => partitions)).toEqual(before);
  expect([a.fenced, b.fenced]).toEqual([0, 0]);
  console.log(`longest gap between heartbeats: ${Math.round(a.longestGapMs)} ms`);
  broker?.start();
  await cluster.ready();
  // A coordinator that has not seen the stream of a member end waits for its whole session.
  await untilHandedBack(relevo, DEADLINE_MS);
  const answered = b.heartbeats;
  await until('heartbeats at the returned coordinator', () => b.heartbeats > answered + 2);

  b.vanish();
  await shared(a);
  const late = join('late');
  await shared(a, late);
  await late.leave();
  await shared(a);
  expect(a.fenced).toBe(0);
});

test('clients cannot write to the topic with the state of the groups', async () => {
  await expect(
    relevo.producer().send({ topic: '__consumer_offsets', value: 'x' }),
  ).rejects.toMatchObject({ code: 'INVALID_TOPIC_EXCEPTION' });
  await expect(relevo.admin.deleteTopic('__consumer_offsets')).rejects.toMatchObject({
    code: 'INVALID_TOPIC_EXCEPTION',
  });
});
