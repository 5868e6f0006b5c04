import { expect, test } from 'vitest';
import { SimulatedCluster, simulatedBrokerGrpcAddress } from '@relevo/simulation/simulated-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import { bootSimulatedClient } from '@relevo/simulation/workload';

const ROUND_TRIP_MS = 400;

test('with cluster.round.trip.ms, distant nodes keep their leaders and survive a failure', async () => {
  const world = new SimulationWorld({ seed: 1 });
  world.network.setProfile({
    minMs: ROUND_TRIP_MS / 2,
    meanMs: 5,
    tailChance: 0,
    tailMs: 0,
    breakChance: 0,
    bytesPerMs: 100_000,
  });
  const cluster = new SimulatedCluster(world, {
    settings: () => ({ 'cluster.round.trip.ms': String(ROUND_TRIP_MS) }),
  });
  await world.run(async () => {
    await cluster.start();
    for (const id of cluster.ids) {
      const { admin } = await bootSimulatedClient(world, `admin-${id}`, [
        simulatedBrokerGrpcAddress(id),
      ]);
      expect((await admin.describeCluster()).controllerId).not.toBe(-1);
    }
    const client = await bootSimulatedClient(
      world,
      'client',
      cluster.ids.map(simulatedBrokerGrpcAddress),
    );
    await client.admin.createTopic({ topic: 'orders', partitions: 3 });
    const producer = client.producer();
    const leaderEpochs = async (): Promise<number[]> => {
      const sends = [0, 1, 2].map((partition) =>
        producer.send({ topic: 'orders', partition, value: 'v' }),
      );
      const receipts = await world.within('acknowledgements', 30_000, Promise.all(sends));
      return receipts.map(({ leaderEpoch }) => leaderEpoch);
    };
    const before = await leaderEpochs();
    await world.sleep(10_000);
    expect(await leaderEpochs()).toEqual(before);

    const { controllerId } = await client.admin.describeCluster();
    await cluster.process(controllerId).kill({ unsynced: 'lose' });
    const after = await leaderEpochs();
    expect(after.filter((epoch, at) => epoch !== before[at])).toHaveLength(1);
  });
});

test.each([
  { roundTripMs: 100, setting: 0, warns: true },
  { roundTripMs: 100, setting: 100, warns: false },
  { roundTripMs: 20, setting: 0, warns: false },
])(
  'at a round trip of $roundTripMs ms and a setting of $setting, a broker warns: $warns',
  async ({ roundTripMs, setting, warns }) => {
    const warned: string[] = [];
    const world = new SimulationWorld({
      seed: 1,
      onLog: ({ process, level, event }) => {
        if (level === 'warn' && event.includes('cluster.round.trip.ms')) warned.push(process);
      },
    });
    const cluster = new SimulatedCluster(world, {
      settings: () => ({ 'cluster.round.trip.ms': String(setting) }),
    });
    for (const from of cluster.hosts)
      for (const to of cluster.hosts.filter((host) => host !== from))
        world.network.setDistance(from, to, roundTripMs / 2);
    await world.run(async () => {
      await cluster.start();
      await world.sleep(12_000);
    });
    expect(warned.length > 0).toBe(warns);
    expect(warned).toEqual([...new Set(warned)]);
  },
);
