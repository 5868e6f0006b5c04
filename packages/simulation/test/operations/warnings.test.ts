/** Operators alert on warnings: a normal start or stop has none, and a failure has one. */
import { SIMULATED_CLUSTER_SECRET, SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const PARTITIONS = 12;
const SETTLE_MS = 11_000;

/** The warnings and errors that `act` causes in a cluster with records in each partition. */
async function warningsOf(
  seed: number,
  act: (cluster: SimulatedCluster, world: SimulationWorld) => Promise<void>,
) {
  const warnings: string[] = [];
  const world = new SimulationWorld({
    seed,
    onLog: ({ level, process, event }) => {
      if (process !== 'client' && (level === 'warn' || level === 'error')) warnings.push(event);
    },
  });
  const cluster = new SimulatedCluster(world, { secrets: () => [SIMULATED_CLUSTER_SECRET] });
  await world.run(async () => {
    cluster.bootAll();
    const relevo = await bootSimulatedClient(world, 'client', cluster.addresses);
    await relevo.admin.createTopic({ topic: 'orders', partitions: PARTITIONS });
    const producer = relevo.producer();
    for (let partition = 0; partition < PARTITIONS; partition++) {
      await producer.send({ topic: 'orders', partition, value: 'paid' });
    }
    await relevo.close();
    await world.sleep(SETTLE_MS);
    await act(cluster, world);
    await world.sleep(SETTLE_MS);
    expect(cluster.ids.map((id) => cluster.node(id)?.unready())).toEqual(Array(3).fill(undefined));
  });
  // These brokers listen beyond loopback without logins, and say so at each start.
  return warnings.filter((event) => !event.endsWith('without a login'));
}

test('a rolling restart logs no warning', async () => {
  const warnings = await warningsOf(1, async (cluster, world) => {
    for (const id of cluster.ids) {
      await cluster.stop(id);
      await world.sleep(2000);
      cluster.boot(id);
      await world.sleep(4000);
    }
  });
  expect(warnings).toEqual([]);
});

test.each([0, 300, 3000])('nor do all brokers, stopped and started %i ms apart', async (gapMs) => {
  const warnings = await warningsOf(gapMs, async (cluster, world) => {
    // A broker that is left without a majority for longer is right to warn.
    const stopGapMs = Math.min(gapMs, 300);
    await Promise.all(
      cluster.ids.map((id) => world.sleep(id * stopGapMs).then(() => cluster.stop(id))),
    );
    for (const id of cluster.ids) {
      cluster.boot(id);
      await world.sleep(gapMs);
    }
  });
  expect(warnings).toEqual([]);
});

test.each([0, 1, 2])('a kill of broker %i logs one warning', async (id) => {
  const warnings = await warningsOf(1, async (cluster, world) => {
    await cluster.process(id).kill({ unsynced: 'keep' });
    await world.sleep(5000);
    cluster.boot(id);
  });
  expect(warnings).toEqual(['broker fenced']);
});
