import { expect, test } from 'vitest';
import { SimulatedCluster, addressOf } from '@relevo/simulation/simulated-cluster';
import { World } from '@relevo/simulation/world';
import { connectClient } from '@relevo/simulation/workload';

const ROUND_TRIP_MS = 400;

test('with cluster.round.trip.ms, distant nodes keep their leaders and survive a failure', async () => {
  const world = new World({ seed: 1 });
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
      const { admin } = await connectClient(world, `admin-${id}`, [addressOf(id)]);
      expect((await admin.describeCluster()).controllerId).not.toBe(-1);
    }
    const client = await connectClient(world, 'client', cluster.ids.map(addressOf));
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
