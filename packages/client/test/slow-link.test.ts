/** The SDK on a link with a long round trip, and before the cluster is there. */
import { Relevo } from '@relevo/client';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

function scene() {
  const world = new SimulationWorld({ seed: 1, limitMs: 600_000 });
  const cluster = new SimulatedCluster(world, {
    settings: () => ({ 'offsets.topic.num.partitions': '1' }),
  });
  const { network } = world;
  const connect = async (options = {}) =>
    Relevo.over(
      { ...(await world.boot('app')), codecs: simulatedCodecs },
      { brokers: cluster.addresses, ...options },
    );
  const slowDown = (roundTripMs: number) => {
    const app = network.host('app');
    for (const broker of cluster.hosts.map((name) => network.host(name))) {
      for (const link of [network.link(app, broker), network.link(broker, app)])
        link.profile = { ...link.profile, minMs: roundTripMs / 2 };
    }
  };
  return { world, cluster, connect, slowDown };
}

test.each([
  { roundTripMs: 1_300, since: 'the start' },
  { roundTripMs: 3_000, since: 'the start' },
  { roundTripMs: 1_300, since: 'connecting' },
])('records flow at a round trip of $roundTripMs ms since $since', ({ roundTripMs, since }) => {
  const { world, cluster, connect, slowDown } = scene();
  return world.run(async () => {
    await cluster.start();
    if (since === 'the start') slowDown(roundTripMs);
    const client = await connect({ connectTimeoutMs: 20_000 });
    slowDown(roundTripMs);
    await client.admin.createTopic({ topic: 'orders', partitions: 1 });
    await client.producer({ deliveryTimeoutMs: 30_000 }).send({ topic: 'orders', value: 'one' });
    const values = [];
    for await (const { value } of client.consumer({
      group: 'shop',
      topics: ['orders'],
      from: 'earliest',
    })) {
      values.push(String(value));
      break;
    }
    expect(values).toEqual(['one']);
    expect((await client.admin.describeGroup('shop')).members).toEqual([]);
  });
});

test('a refusal that comes late still ends the attempt to connect', () => {
  const { world, connect, slowDown } = scene();
  return world.run(async () => {
    slowDown(1_300);
    await expect(connect({ connectTimeoutMs: 20_000 })).rejects.toThrow(/^no broker is running/);
    expect(world.nowMs).toBeLessThan(6_000);
  });
});

test('without a time limit, the client waits for the cluster and says why', () => {
  const { world, cluster, connect } = scene();
  const lines = world.recordLines();
  return world.run(async () => {
    const connecting = connect({ waitForBrokers: true, connectTimeoutMs: Infinity });
    await Promise.race([connecting, world.sleep(60_000)]);
    expect(lines.find(({ level }) => level === 'warn')?.fields['why']).toContain('refused');
    await cluster.start();
    expect((await connecting).status.state).toBe('connected');
  });
});
