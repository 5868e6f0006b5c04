/** Writes and reads the plan's topics with the SDK, with Kafka clients and with raw gRPC calls, and checks them. */
import { partitionName } from '@relevo/base/ids';
import { compareReplicas, tieredAndLocalBatches } from '../checkers/replica-checker.ts';
import { failOnAnomalies } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { checkTopicsCreatedAndDeleted } from '../workloads/check-tidy.ts';
import { ConsumeRpcReader } from '../workloads/plain-reader.ts';
import { TopicsWorkload } from '../workloads/topics.ts';
import type { PartitionOffsetRange, WorkloadTopicState } from '../workloads/topics.ts';
import type { SwarmContext } from './steps/step-context.ts';
import type { FinishWorkload } from './workloads.ts';

export function createTopicsWorkload({
  world,
  plan,
  cluster,
  client,
}: Pick<SwarmContext, 'world' | 'plan' | 'cluster' | 'client'>): TopicsWorkload {
  return new TopicsWorkload({
    world,
    client,
    prng: world.prng.split('topics'),
    plan: {
      ...plan.load,
      producers: plan.workloads.includes('sdk') ? plan.load.producers : 0,
    },
    kafka: plan.workloads.includes('kafka') ? { producers: 1 } : undefined,
    mayBeDamaged: () => cluster.damage.corruptedNodes.size > 0,
    onAck: ({ name, topicId, isBeingDeleted }, { partition, offset }) => {
      const place = `${partitionName(name, partition)}@${offset}`;
      if (
        !isBeingDeleted &&
        !cluster.monitor.partitions.isCommitted({ topicId, partition }, offset)
      )
        world.fail(new Error(`P6: ${place} is acknowledged, but not committed`));
    },
  });
}

export async function startRecordWorkload(swarm: SwarmContext): Promise<FinishWorkload> {
  const { world, plan, cluster, client, topics } = swarm;
  for (const { replicationFactor = 3, ...topic } of plan.topics)
    await topics.create({ ...topic, replicationFactor: Math.min(plan.brokers, replicationFactor) });
  await topics.start();
  const plain = plan.workloads.includes('plain')
    ? new ConsumeRpcReader({
        world,
        addresses: cluster.bootstrap,
        topics: () => topics.live,
        prng: world.prng.split('plain'),
      })
    : undefined;
  return async () => {
    await world.within(
      'every send has an outcome',
      plan.load.deliveryTimeoutMs + LIVENESS_TIMEOUT_MS,
      topics.stop(),
    );
    await plain?.stop();
    const extents = await topics.check(plain && ((topic) => plain.readAll(topic)));
    // The reads may have uncovered damage, so wait for its repair.
    await cluster.untilFullyHealthy();
    for (const [topic, all] of extents)
      failOnAnomalies(all.flatMap((extent) => differences(swarm, topic, extent)));
    const replicas = cluster.members
      .filter((id) => plan.isInspected === true || !cluster.damage.corruptedNodes.has(id))
      .map((id) => cluster.replica(id));
    const isLogged = (id: number, directory: string): boolean =>
      cluster.damage.corruptedNodes.has(id) &&
      cluster.monitor.lines.kept.has(`${simulatedBrokerHost(id)} ${directory}`);
    for (const { id: topicId, deletion } of cluster.image.hiddenTopics.values()) {
      if (!topics.deletedIds.has(topicId)) continue;
      await client.admin.purgeTopic(deletion.name, { topicId }).catch((error: unknown) => {
        // Ignore the error if the cluster has just purged the soft-deleted topic by itself.
        if (!cluster.image.deletedTopics.has(topicId)) throw error;
      });
    }
    await checkTopicsCreatedAndDeleted(world, {
      topics,
      client,
      replicas,
      isLogged,
      stored: () => cluster.image.storedTopics.values(),
    });
  };
}

function differences(
  { cluster }: SwarmContext,
  topic: WorkloadTopicState,
  { partition, start, end }: PartitionOffsetRange,
): string[] {
  const stored = cluster.image.topicsByName.get(topic.name)?.storageName ?? topic.name;
  const name = partitionName(stored, partition);
  const replicas = cluster.intactReplicas(name);
  // Replicas apply retention at different times, so compare from the highest log start offset.
  const starts = replicas.map(
    (replica) => tieredAndLocalBatches(replica, name)[0]?.baseOffset ?? end,
  );
  const from = topic.isTrimmed ? Math.max(start, ...starts) : 0;
  return compareReplicas(replicas, stored, partition, end, from).map((text) => `P1: ${text}`);
}
