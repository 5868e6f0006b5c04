/** Nodes that stall again and again wait longer for each other, but only where that is safe. */
import { defined } from '@relevo/base/assert';
import { uuid } from '@relevo/base/ids';
import {
  overloadScenario,
  stallProcessRepeatedly,
  starveOfCpu,
} from '#compiled/scenarios/overload';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test('records keep arriving while all nodes stall', { timeout: 60_000 }, async () => {
  const { elections, failed, unknown } = await overloadScenario(3);
  expect(elections).toBeLessThan(10);
  expect(failed + unknown).toBe(0);
});

test.each([
  { brokers: 1, waitMaxMs: 4_000 },
  { brokers: 3, waitMaxMs: 1_000 },
])('none of $brokers brokers is fenced if each step waits up to $waitMaxMs ms', async (row) => {
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new SimulatedCluster(world, row);
  const lines = world.recordLines();
  await world.run(async () => {
    await cluster.start();
    const client = await bootSimulatedClient(world, 'client', cluster.addresses);
    await client.admin.createTopic({ topic: 'orders', replicationFactor: row.brokers });
    const producer = client.producer();
    await producer.send({ topic: 'orders', value: 'first' });
    const forMs = 60_000;
    for (const id of cluster.ids) void starveOfCpu(world, cluster.process(id), { ...row, forMs });
    for (const endMs = world.nowMs + forMs; world.nowMs < endMs;) {
      const sent = producer.send({ topic: 'orders', value: 'next' });
      await world.within('a write', 20 * row.waitMaxMs, sent);
    }
    expect(lines.filter(({ event }) => event === 'broker fenced')).toEqual([]);
  });
});

test.each([1, 2, 3, 4])('the start of starvation causes no election (seed %i)', async (seed) => {
  const world = new SimulationWorld({ seed });
  const cluster = new SimulatedCluster(world);
  await world.run(async () => {
    await cluster.start();
    const lines = world.recordLines();
    const starvation = { forMs: 10_000, waitMaxMs: 900 };
    await Promise.all(cluster.ids.map((id) => starveOfCpu(world, cluster.process(id), starvation)));
    expect(lines.filter(({ event }) => event === 'the quorum has no leader')).toEqual([]);
  });
});

test.each([
  { state: 'its controller', stopped: 0 },
  { state: 'no controller once its quorum is lost', stopped: 2 },
])('a starved cluster names $state', async ({ stopped }) => {
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new SimulatedCluster(world);
  const lines = world.recordLines();
  await world.run(async () => {
    await cluster.start();
    const { admin } = await bootSimulatedClient(world, 'client', cluster.addresses);
    const elected = lines.findLast(({ event }) => event === 'leader of the quorum elected');
    for (const id of cluster.ids.slice(0, stopped)) await cluster.stop(id);
    const starvation = { forMs: 300_000, waitMaxMs: 900 };
    for (const id of cluster.ids.slice(stopped))
      void starveOfCpu(world, cluster.process(id), starvation);
    await world.sleep(10_000);
    const named = [];
    while (named.length < 10) named.push((await admin.describeCluster()).controllerId);
    expect(named).toEqual(Array(10).fill(stopped === 0 ? elected?.fields['leader'] : -1));
  });
});

const LONG_TIMEOUTS = {
  settings: () => ({
    'controller.quorum.election.timeout.ms': '5000',
    'broker.session.timeout.ms': '10000',
  }),
};

test('short stalls do not lengthen a long election timeout', async () => {
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new SimulatedCluster(world, LONG_TIMEOUTS);
  const lines = world.recordLines();
  const leader = () =>
    lines.findLast(({ event }) => event === 'leader of the quorum elected')?.fields['leader'];
  await world.run(async () => {
    await cluster.start();
    const starvation = { forMs: 60_000, waitMaxMs: 150 };
    const before = leader();
    for (const id of cluster.ids) {
      if (id === before) cluster.process(id).pause();
      else void starveOfCpu(world, cluster.process(id), starvation);
    }
    await world.until('another voter leads', () => leader() !== before, 22_000);
  });
});

test.each([3, 8])('a starved cluster is soon ready after a restart (seed %i)', async (seed) => {
  const world = new SimulationWorld({ seed });
  const cluster = new SimulatedCluster(world, LONG_TIMEOUTS);
  await world.run(async () => {
    await cluster.start();
    await Promise.all(cluster.ids.map((id) => cluster.stop(id)));
    // The voters ask for votes in vain, and then reach each other at once, so the vote may split.
    for (const id of cluster.ids) cluster.isolate(id, { out: true, into: true });
    cluster.bootAll();
    await world.sleep(200);
    const starvation = { forMs: 60_000, waitMaxMs: 150 };
    for (const id of cluster.ids) void starveOfCpu(world, cluster.process(id), starvation);
    await world.sleep(2_000);
    world.network.heal();
    await world.until(
      'brokers are ready',
      () => cluster.notReadyReasons(cluster.ids).length === 0,
      25_000,
    );
  });
});

test('a broker keeps its stream of heartbeats if only its own stall delays a reply', async () => {
  const world = new SimulationWorld({ seed: 1, logLevel: 'debug' });
  const cluster = new SimulatedCluster(world);
  const lines = world.recordLines();
  await world.run(async () => {
    await cluster.start();
    const elected = lines.findLast(({ event }) => event === 'leader of the quorum elected');
    const other = cluster.ids.find((id) => id !== elected?.fields['leader']);
    const broker = defined(other, 'a broker that is not the controller');
    const before = lines.length;
    // One heartbeat is still on its way when the stall begins, so the timers run before its reply.
    cluster.isolate(broker, { out: true, into: true });
    await world.sleep(250);
    cluster.process(broker).pause();
    await world.sleep(600);
    cluster.process(broker).resume();
    world.network.heal();
    await world.sleep(2_000);
    const events = lines.slice(before).map(({ event }) => event);
    expect(events.filter((event) => /session (stream|timeout)/.test(event))).toEqual([]);
  });
});

test('a lone broker does not fence itself, wherever a stall hits it', async () => {
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new SimulatedCluster(world, { brokers: 1 });
  const lines = world.recordLines();
  await world.run(async () => {
    await cluster.start();
    const process = cluster.process(0);
    // Its timers run, but it does not get to its sockets.
    world.network.setBlocked(process.name, process.name, true);
    world.network.breakConnections(process.name, process.name);
    await world.sleep(3_000);
    world.network.heal();
    await cluster.untilReady();
    // The first stall ends with a heartbeat, which starts an fsync. The second one delays its result.
    for (const stallMs of [600, 3_000]) {
      process.pause();
      await world.sleep(stallMs);
      process.resume();
      await world.sleep(0.01);
    }
    await world.sleep(3_000);
    expect(lines.filter(({ event }) => event === 'broker fenced')).toEqual([]);
  });
});

test.each([
  { when: 'just after stalls', calmMs: 3_000, isExtended: true },
  { when: 'with unclean elections', calmMs: 3_000, isExtended: false, isUnclean: true },
  { when: 'long after stalls', calmMs: 35_000, isExtended: false },
])('a leader that is cut off $when loses its lease in time', async (row) => {
  const { calmMs, isExtended, isUnclean = false } = row;
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new SimulatedCluster(world);
  await world.run(async () => {
    cluster.bootAll();
    const client = await bootSimulatedClient(world, 'client', cluster.addresses);
    const config = { 'unclean.leader.election.enable': String(isUnclean) };
    await client.admin.createTopic({
      topic: 'orders',
      partitions: 1,
      replicationFactor: 3,
      config,
    });
    const stalls = { forMs: 15_000, stallMaxMs: 3_000 };
    await Promise.all(
      cluster.ids.map((id) => stallProcessRepeatedly(world, cluster.process(id), stalls)),
    );
    await world.sleep(calmMs);
    const { topicId, partitions } = await client.admin.describeTopic('orders');
    const leader = partitions[0]?.leader ?? -1;
    const io = defined(cluster.parts(leader)?.partitions, 'the leader');
    const at = { topicId: uuid(topicId), partition: 0 };
    // The batch is invalid, but the lease is checked first.
    const isRefused = async (acks: 1 | -1): Promise<boolean> => {
      const options = { acks, leaderEpoch: -1, timeoutMs: 100, origin: 'client' } as const;
      const outcome = await new Promise((done) => io.append(at, new Uint8Array(0), options, done));
      return JSON.stringify(outcome).includes('LEADER_NOT_AVAILABLE');
    };
    expect(await isRefused(1)).toBe(false);

    cluster.isolate(leader, { out: true, into: true });
    await world.sleep(1_500);
    expect(io.hasLease()).toBe(false);
    expect(await isRefused(1)).toBe(true);
    expect(await isRefused(-1)).toBe(!isExtended);
    const latest = await io.offsetsFor([{ ...at, leaderEpoch: -1, spec: 'latest' }]);
    expect(latest).toMatchObject([{ kind: 'refused' }]);
    await world.sleep(10_500);
    expect(await isRefused(-1)).toBe(true);
  });
});
