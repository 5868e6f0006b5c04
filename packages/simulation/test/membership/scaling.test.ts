/** The whole cluster is replaced under its clients, who know only the first three brokers. */
import { utf8Decode } from '@relevo/base/bytes';
import { leftoverReplicaLogs } from '#compiled/checkers/move-checker';
import { InvariantCheckedCluster } from '#compiled/cluster/checked-cluster';
import { simulatedBrokerGrpcAddress } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { repeatUntilStopped } from '#compiled/workloads/rig';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const FIRST = [0, 1, 2];
const LATER = [3, 4, 5];
const SETTINGS = {
  'process.roles': 'broker,controller',
  'balancer.moves.per.broker': '100',
  'offsets.topic.num.partitions': '2',
  'transaction.state.log.num.partitions': '2',
  'share.coordinator.state.topic.num.partitions': '2',
};

test('no call of the SDK fails while all brokers are replaced, and nothing is lost or repeated', async () => {
  const world = new SimulationWorld({ seed: 1 });
  await world.run(async () => {
    const cluster: InvariantCheckedCluster = new InvariantCheckedCluster(world, {
      brokers: 6,
      voters: FIRST,
      settings: () => SETTINGS,
      onEnded: (id, reason) => {
        expect(reason).toMatchObject({ kind: 'decommissioned' });
        cluster.absent.add(id);
        void cluster.stop(id);
      },
    });
    await cluster.start(FIRST);
    const client = await bootSimulatedClient(
      world,
      'client',
      FIRST.map(simulatedBrokerGrpcAddress),
    );
    const topic = 'orders';
    await client.admin.createTopic({ topic, partitions: 2 });

    const sent: string[] = [];
    const read: string[] = [];
    const worked = new Set<string>();
    const text = (value: Uint8Array | null): string => utf8Decode(value ?? new Uint8Array(0));
    const group = client.consumer({ group: 'readers', topics: [topic], from: 'earliest' });
    const queue = client.queue({ group: 'workers', topics: [topic] });
    const running = Promise.all([
      group.run({ handler: ({ value }) => void read.push(text(value)) }),
      queue.run({ handler: ({ value }) => void worked.add(text(value)) }),
    ]);
    const producer = client.producer();
    const stop = repeatUntilStopped(async () => {
      const [plain, atomic] = [`p${sent.length}`, `t${sent.length}`];
      await producer.send({ topic, key: 'k', value: plain });
      await producer.transaction((tx) => tx.send({ topic, key: 'k', value: atomic }));
      sent.push(plain, atomic);
      await world.sleep(100);
    });
    const untilRead = (count: number): Promise<void> =>
      world.until('all is read', () => read.length >= count && worked.size >= count, 30_000);
    await untilRead(4);

    await cluster.start(LATER);
    for (const id of FIRST) await client.admin.brokers.decommission(id);
    await world.until('the first brokers have left', () => cluster.absent.size === 3, 60_000);
    await untilRead(sent.length + 4);
    await client.admin.createTopic({ topic: 'later', partitions: 1 });
    await stop();
    await untilRead(sent.length);
    await client.close();
    await running;

    expect(read).toEqual(sent);
    expect([...worked].sort()).toEqual(sent.toSorted());
    expect(new Set(cluster.image.brokers.keys())).toEqual(new Set(LATER));
    expect(cluster.replicas().flatMap((disk) => leftoverReplicaLogs(cluster.image, disk))).toEqual(
      [],
    );
  });
});
