import { InvariantCheckedCluster } from '#compiled/cluster/checked-cluster';
import { SimulatedCluster } from '#compiled/cluster/simulated-cluster';
import { plannedRestartsScenario } from '#compiled/scenarios/planned-restarts';
import { bootSimulatedClient } from '#compiled/workloads/workload';
import { RpcError, createRpcRoute } from '@relevo/base/ports';
import { withExpectedNodeId } from '@relevo/node/peers/own-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const CHANGES = { ttlMs: 500, changeChance: 1, reuseChance: 0 };
const DNS_CACHE_MS = 5_000;

/** Brokers 0 to 2 run, and their setting assumes longer caching than DNS has. */
function withCluster(options, script): Promise<void> {
  const world = new SimulationWorld({ seed: 1 });
  const settings = () => ({ 'dns.cache.ms': String(DNS_CACHE_MS) });
  const cluster = new InvariantCheckedCluster(world, {
    addressChanges: CHANGES,
    settings,
    ...options,
  });
  /** Resolves with the time until the nodes are ready. */
  const start = async (...ids: number[]): Promise<number> => {
    const sinceMs = world.nowMs;
    for (const id of ids) cluster.boot(id);
    await cluster.until(() => cluster.notReadyReasons(ids), 70_000);
    return world.nowMs - sinceMs;
  };
  return world.run(async () => {
    await cluster.start();
    const client = await bootSimulatedClient(world, 'client', cluster.addresses);
    await client.admin.createTopic({ topic: 'orders', assignment: [[2, 1, 0]] });
    await script({ world, cluster, client, start });
  });
}

test('an old address is silent until another host takes it, and DNS follows within its TTL', async () => {
  const world = new SimulationWorld({ seed: 1 });
  world.network.addresses.changeAtRestarts(['a', 'b'], {
    ...CHANGES,
    ttlMs: 30_000,
    reuseChance: 1,
  });
  await world.run(async () => {
    const [{ transport }] = await Promise.all(['client', 'a', 'b'].map((name) => world.boot(name)));
    const restart = (name: string) =>
      world
        .process(name)
        .kill({ unsynced: 'keep' })
        .then(() => world.boot(name));
    await (await restart('a')).transport.listen('a:1', []);
    expect(await transport.probe('a:1', 10)).toBe('silent');
    await (await restart('b')).transport.listen('b:2', []);
    expect(await transport.probe('a:2', 10)).toBe('accepted');
    await world.process('b').kill({ unsynced: 'keep' });
    await world.sleep(30_000);
    const results = await Promise.all(['a:1', 'a:2', 'b:2'].map((to) => transport.probe(to, 10)));
    expect(results).toEqual(['accepted', 'refused', 'unknown']);
  });
});

test('a rolling restart at new addresses delays no write', async () => {
  expect((await plannedRestartsScenario(5)).acknowledged).toBeGreaterThan(0);
});

test('a broker that is no voter stays fenced while DNS may be stale', () =>
  withCluster({ voters: [0] }, async ({ world, cluster, start }) => {
    await cluster.stop(2);
    const started = start(2);
    await world.sleep(DNS_CACHE_MS - 100);
    expect(cluster.image.brokers.get(2).fenced).toBe(true);
    expect(cluster.node(2).unready()).toContain('dns.cache.ms');
    expect(await started).toBeLessThan(DNS_CACHE_MS + 1_000);
  }));

test('a broker that a partition needs serves it at once, but gets nothing back, and no other may stop', () =>
  withCluster({}, async ({ world, cluster, client, start }) => {
    await client.admin.createTopic({ topic: 'single', assignment: [[2]] });
    await cluster.stop(2);
    const started = start(2);
    const sent = client.producer().send({ topic: 'single', value: 'v' });
    await Promise.all([world.within('a write', 2_000, sent), world.sleep(DNS_CACHE_MS - 200)]);
    expect(cluster.partitions('orders')[0]).toMatchObject({ leader: 1, isr: [2, 1, 0] });
    expect((await client.admin.brokers.canStop(0)).reasons).toEqual([
      'broker 2 has a new IP address, and not all can reach it yet',
    ]);
    expect(await started).toBeGreaterThanOrEqual(DNS_CACHE_MS);
    await cluster.untilFullyHealthy();
    expect((await client.admin.brokers.canStop(0)).canStop).toBe(true);
  }));

test('nobody waits if the whole cluster has moved', () =>
  withCluster({}, async ({ cluster, start }) => {
    for (const id of cluster.ids) await cluster.process(id).kill({ unsynced: 'keep' });
    expect(await start(0, 1, 2)).toBeLessThan(DNS_CACHE_MS);
  }));

test('a broker that has kept its address does not wait', () =>
  withCluster({ addressChanges: { ...CHANGES, changeChance: 0 } }, async ({ cluster, start }) => {
    await cluster.stop(2);
    expect(await start(2)).toBeLessThan(1_000);
  }));

test('a node that cannot call back delays a broker by a minute, and is named', () =>
  withCluster({ voters: [0] }, async ({ world, cluster, start }) => {
    await cluster.stop(2);
    world.cut('broker-1', ['broker-2']);
    const lines = world.recordLines();
    expect(Math.floor(((await start(2)) - DNS_CACHE_MS) / 1_000)).toBe(60);
    const warning = lines.find(({ event }) => event.startsWith('going on, although'));
    expect(warning.fields.nodes).toEqual([1]);
  }));

/** For two seconds, DNS leads `host` to broker 1 in place of the other brokers. No metadata changes. */
function misdirect(world: SimulationWorld, host: string): void {
  const { addresses } = world.network;
  const resolve = addresses.resolve.bind(addresses);
  const endMs = world.nowMs + 2_000;
  addresses.resolve = (asker, name) =>
    resolve(asker, asker === host && name !== host && world.nowMs < endMs ? 'broker-1' : name);
}

test.each([
  ['unary', 'call'],
  ['serverStream', 'subscribe'],
  ['bidi', 'open'],
])('a node leaves the wrong node after a failed %s call', async (kind, how) => {
  const world = new SimulationWorld({ seed: 1 });
  const empty = { encode: () => new Uint8Array(0), decode: () => ({}) };
  const method = {
    path: '/test.Test/Ask',
    kind,
    audience: 'cluster',
    request: empty,
    response: empty,
  };
  await world.run(async () => {
    for (const name of ['broker-1', 'broker-2']) {
      const refusing = createRpcRoute(method, () => {
        throw new RpcError('UNAVAILABLE', `refused by ${name}`);
      });
      await (await world.boot(name)).transport.listen(`${name}:1`, [refusing]);
    }
    const channel = withExpectedNodeId((await world.boot('node')).transport, 'test', () => 2).dial(
      'broker-2:1',
    );
    const ask = () =>
      new Promise((onEnd) => {
        if (how === 'call') channel.call(method, {}, { deadlineMs: 1000 }).catch(onEnd);
        else if (how === 'open') channel.open(method, { onEnd });
        else channel.subscribe(method, {}, { onEnd });
      });
    misdirect(world, 'node');
    // DNS is right again before the second call, whose failure ends the connection.
    for (const name of ['broker-1', 'broker-1', 'broker-2']) {
      expect(await ask()).toMatchObject({ message: `refused by ${name}` });
      await world.sleep(3_000);
    }
  });
});

test('a worker leaves a broker that it took for the leader', () =>
  withCluster({}, async ({ world, cluster, client }) => {
    await client.producer().send({ topic: 'orders', value: 'v' });
    misdirect(world, 'worker');
    const worker = await bootSimulatedClient(world, 'worker', cluster.addresses);
    const jobs = worker.queue({ group: 'q', topics: ['orders'], from: 'earliest' });
    const { value: job } = await world.within('a job', 15_000, jobs[Symbol.asyncIterator]().next());
    expect(String(job.value)).toBe('v');
  }));

test('a leader leaves a broker that it took for the coordinator of a transaction', () =>
  withCluster({}, async ({ world, client }) => {
    const write = (topic: string, transactionalId: string) =>
      client.producer({ transactionalId }).transaction((tx) => tx.send({ topic, value: 'v' }));
    await client.admin.createTopic({ topic: 'first', assignment: [[1]] });
    await write('first', 'first');
    misdirect(world, 'broker-2');
    const writes = Promise.all(['a', 'b', 'c', 'd', 'e', 'f'].map((id) => write('orders', id)));
    expect(await world.within('the commits', 15_000, writes)).toHaveLength(6);
  }));

test('a transaction and a group go on after they took a controller for a broker', async () => {
  const world = new SimulationWorld({ seed: 1 });
  const settings = (id: number) => (id === 1 ? { 'process.roles': 'controller' } : {});
  const cluster = new SimulatedCluster(world, { brokers: 4, addressChanges: CHANGES, settings });
  await world.run(async () => {
    for (const id of cluster.ids) cluster.boot(id);
    await world.sleep(3_000);
    const { admin } = await bootSimulatedClient(world, 'admin', ['broker-0:9093']);
    await admin.createTopic({ topic: 'orders', partitions: 1 });
    misdirect(world, 'writer');
    const writer = await bootSimulatedClient(world, 'writer', ['broker-0:9093']);
    await writer
      .producer({ transactionalId: 'a' })
      .transaction((tx) => tx.send({ topic: 'orders', value: 'v' }));
    misdirect(world, 'reader');
    const reader = await bootSimulatedClient(world, 'reader', ['broker-0:9093']);
    const records = reader.consumer({ group: 'g', topics: ['orders'], from: 'earliest' });
    const { value } = await world.within(
      'a record',
      15_000,
      records[Symbol.asyncIterator]().next(),
    );
    expect(String(value.value)).toBe('v');
  });
});
