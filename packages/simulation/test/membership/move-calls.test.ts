/** The calls about moves, over gRPC and the Kafka protocol. A move to a stopped broker stays. */
import {
  AlterPartitionReassignmentsApi,
  ListPartitionReassignmentsApi,
} from '@relevo/kafka-protocol/gen/apis';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  simulatedKafkaProxySettings,
} from '@relevo/simulation/kafka/kafka-clients';
import { KafkaBrokerConnection } from '@relevo/simulation/kafka/kafka-link';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

/** Topic `t` has one partition on brokers 0 and 1, and broker 3 is stopped. Kafka clients use broker 2. */
function withCluster(
  settings: (id: number) => Record<string, string>,
  check: (stage) => Promise<void>,
): Promise<void> {
  const world = new SimulationWorld({ seed: 1, limitMs: 600_000 });
  const cluster = new SimulatedCluster(world, { brokers: 4, voters: [0, 1, 2], settings });
  return world.run(async () => {
    await cluster.start();
    const relevo = await bootSimulatedClient(world, 'sdk', cluster.addresses.slice(0, 3));
    await relevo.admin.createTopic({ topic: 't', assignment: [[0, 1]] });
    await relevo.producer().send({ topic: 't', value: 'before' });
    await cluster.stop(3);
    const link = await KafkaBrokerConnection.open({
      ports: await world.boot('kafka'),
      address: `${cluster.hosts[2]}:9092`,
      clientId: 'test',
      requestTimeoutMs: 20_000,
      choose: (_key, _min, max) => max,
      onWrong: (error) => world.fail(error),
    });
    const alter = async (replicas: number[] | null, allowReplicationFactorChange = true) => {
      const topics = [{ name: 't', partitions: [{ partitionIndex: 0, replicas }] }];
      const request = { timeoutMs: 1000, allowReplicationFactorChange, topics };
      const { errorCode, responses } = await link.call(AlterPartitionReassignmentsApi, request);
      return errorCode || responses[0].partitions[0].errorCode;
    };
    const list = async (topics = null) =>
      (await link.call(ListPartitionReassignmentsApi, { timeoutMs: 1000, topics })).topics;
    await check({ cluster, relevo, alter, list });
    link.close();
    await relevo.close();
  });
}

test.for([false, true])('Kafka clients start, list and cancel a move (proxy: %s)', (isProxy) =>
  withCluster(
    isProxy ? simulatedKafkaProxySettings : () => SIMULATED_KAFKA_LISTENER_SETTINGS,
    async ({ relevo, alter, list }) => {
      expect([await alter([0, 9]), await alter([0, 0]), await alter([])]).toEqual([39, 39, 39]);
      expect([await alter([0], false), await alter(null), await list()]).toEqual([38, 85, []]);
      expect(await alter([3, 1])).toBe(0);
      const moving = { replicas: [3, 1, 0], addingReplicas: [3], removingReplicas: [0] };
      expect(await list()).toEqual([{ name: 't', partitions: [{ partitionIndex: 0, ...moving }] }]);
      expect(await list([{ name: 't', partitionIndexes: [1] }])).toEqual([]);
      expect((await relevo.admin.moves.list()).moves).toMatchObject([
        { topic: 't', partition: 0, from: [0, 1], to: [3, 1], reason: 'user' },
      ]);
      expect([await alter(null), await list()]).toEqual([0, []]);
      // Through the proxy, every partition seems to be on broker 1 alone.
      expect(await alter([1])).toBe(isProxy ? 39 : 0);
    },
  ),
);

test('the replication factor goes up and, with force, below min.insync.replicas', () =>
  withCluster(
    () => SIMULATED_KAFKA_LISTENER_SETTINGS,
    async ({ relevo }) => {
      const { moves } = relevo.admin;
      const set = (replicationFactor: number, force = false) =>
        moves.setReplicationFactor({ topic: 't', replicationFactor, force });
      await expect(set(4)).rejects.toThrow('use a replication factor up to 3');
      await expect(set(1)).rejects.toThrow('below min.insync.replicas');
      expect((await set(3)).moves).toMatchObject([{ from: [0, 1], to: [0, 1, 2] }]);
      await moves.wait();
      const send = () => relevo.producer().send({ topic: 't', value: 'after' });
      expect(await send()).toMatchObject({ offset: 1 });
      expect((await relevo.admin.describeTopic('t')).partitions[0].isr).toEqual([0, 1, 2]);
      await set(1, true);
      expect(await send()).toMatchObject({ offset: 2 });
      expect((await relevo.admin.describeTopic('t')).partitions[0].replicas).toEqual([0]);
    },
  ));
