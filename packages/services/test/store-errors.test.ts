import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { FetchRequestHandler } from '#compiled/core/fetch-request-handler';
import { INTERNAL_CALLER } from '#compiled/core/access';
import { expect, test } from 'vitest';

test('a client without back-off does not spin while the store is down', async () => {
  const world = new SimulationWorld({ seed: 1 });
  const store = new SimulatedObjectStore(world);
  const settings = () => ({ 'log.retention.check.interval.ms': '500' });
  const cluster = new SimulatedCluster(world, { store, brokers: 1, settings });
  const outcomes: object[] = [];
  await world.run(async () => {
    await cluster.start();
    const relevo = await bootSimulatedClient(world, 'client', cluster.addresses);
    const config = { 'remote.storage.enable': true, 'local.retention.ms': 1 };
    const { topicId } = await relevo.admin.createTopic({ topic: 't', assignment: [[0]], config });
    await relevo.producer().send({ topic: 't', value: 'old' });
    const broker = { ...(await world.boot('door')), ...cluster.parts(0) };
    const at = { topicId, partition: 0, offset: 0, leaderEpoch: -1, maxBytes: 0 };
    await world.until(
      'it is remote',
      () => broker.partitions.led(at).localLogStartOffset > 0,
      5000,
    );
    store.outage();

    const fetches = new FetchRequestHandler({ ...broker, topics: { refusal: () => undefined } });
    const request = { partitions: [at], maxWaitMs: 30_000, minBytes: 1, maxBytes: 0 };
    const fetch = () =>
      fetches.fetch(INTERNAL_CALLER, request, ([{ outcome }]) => {
        if (outcomes.push(outcome) < 20) fetch();
      });
    fetch();
    await world.sleep(2000);
  });
  expect(outcomes.length).toBeLessThan(10);
  expect(outcomes).toContainEqual(expect.objectContaining({ code: 'STORAGE_ERROR' }));
});
