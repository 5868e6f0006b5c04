import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  SimulatedKafkaClientFactory,
} from '@relevo/simulation/kafka/kafka-clients';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test('the simulated Kafka client gets past a host that is silent for ever', async () => {
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new SimulatedCluster(world, {
    settings: () => SIMULATED_KAFKA_LISTENER_SETTINGS,
  });
  await world.run(async () => {
    await cluster.start();
    const client = (await SimulatedKafkaClientFactory.start(world)).connect('a', {
      requestTimeoutsMs: [30_000],
    });
    await client.refresh([]);
    await cluster.process(0).kill({ unsynced: 'keep' });
    await world.sleep(100);
    world.network.setHostUp('broker-0', false);
    const calls = Array.from({ length: 5 }, () => client.call(0, MetadataApi, metadataRequest()));
    const outcomes = await world.within(
      'the calls fail together',
      4_000,
      Promise.allSettled(calls),
    );
    for (const outcome of outcomes) expect(String(outcome.reason)).toContain('cannot connect');
    for (let round = 0; round < 10; round++)
      await world.within('a live broker is asked', 500, client.refresh([]));
  });
});
