import { errorCodeFromWireNumber } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest, metadataRequestTopic } from '@relevo/kafka-protocol/gen/metadata-request';
import { KafkaBrokerConnection } from '@relevo/simulation/kafka/kafka-link';
import { SimulatedCluster, simulatedBrokerHost } from '@relevo/simulation/simulated-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test('a topic that cannot be created until a broker is back does not hold up the connection', () => {
  const world = new SimulationWorld({ seed: 1, limitMs: 120_000 });
  const cluster = new SimulatedCluster(world, {
    brokers: 3,
    settings: (id) => ({ 'listener.kafka': `${simulatedBrokerHost(id)}:9092` }),
  });
  return world.run(async () => {
    cluster.bootAll();
    await world.sleep(15_000);
    await cluster.stop(2);
    await world.sleep(5_000);
    const ports = await new Promise<InjectableIoPorts>((resolve) =>
      world.process('client').boot(resolve),
    );
    const kafka = await KafkaBrokerConnection.open({
      ports,
      address: `${simulatedBrokerHost(0)}:9092`,
      clientId: 'producer',
      requestTimeoutMs: 500,
      choose: (_, __, max) => max,
      onWrong: (error) => world.fail(error),
    });
    const request = metadataRequest({ topics: [metadataRequestTopic({ name: 'new' })] });
    const ask = async () =>
      (await kafka.call(MetadataApi, request)).topics.map((each) =>
        errorCodeFromWireNumber(each.errorCode),
      );
    expect(await ask()).toEqual(['LEADER_NOT_AVAILABLE']);
    cluster.boot(2);
    await world.sleep(5_000);
    expect(await ask()).toEqual(['NONE']);
  });
});
