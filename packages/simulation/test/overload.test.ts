/** Nodes that stall again and again wait longer for each other, but only where that is safe. */
import { defined } from '@relevo/base/assert';
import { uuid } from '@relevo/base/ids';
import { overloadRun, stallRepeatedly } from '@relevo/simulation/scenarios/overload';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { connectClient } from '@relevo/simulation/workload';
import { World } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test('records keep arriving while all nodes stall', { timeout: 60_000 }, async () => {
  const { elections, failed, unknown } = await overloadRun(3);
  expect(elections).toBeLessThan(10);
  expect(failed + unknown).toBe(0);
});

test.each([
  { when: 'just after stalls', calmMs: 3_000, isExtended: true },
  { when: 'with unclean elections', calmMs: 3_000, isExtended: false, isUnclean: true },
  { when: 'long after stalls', calmMs: 35_000, isExtended: false },
])('a leader that is cut off $when loses its lease in time', async (row) => {
  const { calmMs, isExtended, isUnclean = false } = row;
  const world = new World({ seed: 1 });
  const cluster = new SimulatedCluster(world);
  await world.run(async () => {
    cluster.bootAll();
    const client = await connectClient(world, 'client', cluster.addresses);
    const config = { 'unclean.leader.election.enable': String(isUnclean) };
    await client.admin.createTopic({
      topic: 'orders',
      partitions: 1,
      replicationFactor: 3,
      config,
    });
    const stalls = { forMs: 15_000, stallMaxMs: 3_000 };
    await Promise.all(cluster.ids.map((id) => stallRepeatedly(world, cluster.process(id), stalls)));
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

    cluster.cut(leader, { out: true, into: true });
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
