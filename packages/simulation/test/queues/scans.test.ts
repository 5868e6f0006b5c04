/** Searches and the views of dead letters scan topics, and pause so that producers keep their speed. */
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const CALLER = {
  principal: ANONYMOUS_PRINCIPAL,
  listener: '',
  address: '',
  clientId: '',
  protocol: 'http',
};
const ROUND_TRIP_MS = 60;
const PARTITIONS = 6;

/** A broker that takes writes summarizes one dead letter in each partition of a distant leader. */
function summaryOfLetters(valueBytes: number) {
  const world = new SimulationWorld({ seed: 1 });
  world.network.setProfile({
    minMs: ROUND_TRIP_MS / 2,
    meanMs: 1,
    tailChance: 0,
    tailMs: 0,
    breakChance: 0,
    bytesPerMs: 100_000,
  });
  const cluster = new SimulatedCluster(world, {
    settings: () => ({ 'cluster.round.trip.ms': String(ROUND_TRIP_MS) }),
  });
  return world.run(async () => {
    await cluster.start();
    const [busy, distant] = cluster.ids;
    const client = await bootSimulatedClient(world, 'client', cluster.addresses);
    const assignment = Array.from({ length: PARTITIONS }, () => [distant]);
    await client.admin.createTopic({ topic: 'dead', assignment });
    await client.admin.createTopic({ topic: 'orders', assignment: [[busy]] });
    const producer = client.producer({ compression: 'none' });
    const headers = { 'dead-letter.topic': 'orders', 'dead-letter.partition': '0' };
    const letter = { topic: 'dead', value: 'x'.repeat(valueBytes), headers };
    await producer.send(assignment.map((_, partition) => ({ ...letter, partition })));
    const write = () => producer.send({ topic: 'orders', value: 'paid' });
    await write();
    const summary = cluster.parts(busy).inspection.deadLetters.summarize(CALLER, { topic: 'dead' });
    for (const endMs = world.nowMs + 3_000; world.nowMs < endMs;) await write();
    return summary;
  });
}

test('waiting for a distant leader does not use up the time for a few dead letters', async () => {
  expect(await summaryOfLetters(100)).toMatchObject({
    isComplete: true,
    errors: [{ count: PARTITIONS }],
  });
});

test('large reads are throttled, and the summary says where it has stopped', async () => {
  expect(await summaryOfLetters(512 * 1024)).toMatchObject({
    isComplete: false,
    notes: [expect.stringContaining('reached its limit')],
  });
});
