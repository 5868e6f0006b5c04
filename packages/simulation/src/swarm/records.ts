/** The workloads `sdk`, `kafka` and `plain`: they write and read the topics of the plan, into one history per topic. */
import { partitionName } from '@relevo/base/ids';
import { compareReplicas, storedBatches } from '../checkers/replica-checker.ts';
import { PlainReader } from '../workloads/plain-reader.ts';
import { checkTidy } from '../workloads/check-tidy.ts';
import { HostileTopics } from '../workloads/topics.ts';
import type { Extent, Topic } from '../workloads/topics.ts';
import { report } from '../cluster/run.ts';
import type { Swarm } from './steps/step-context.ts';
import { WITHIN_MS } from './swarm-cluster.ts';
import type { Finish } from './workloads.ts';

export function topicsOf({
  world,
  plan,
  nodes,
  client,
  count,
}: Pick<Swarm, 'world' | 'plan' | 'nodes' | 'client' | 'count'>): HostileTopics {
  return new HostileTopics({
    world,
    client,
    count,
    prng: world.prng.split('topics'),
    plan: {
      ...plan.load,
      producers: plan.workloads.includes('sdk') ? plan.load.producers : 0,
      speaksKafka: plan.workloads.includes('kafka'),
      changes: [],
      changeEveryMs: 0,
    },
    mayBeDamaged: () => nodes.observed.injured.size > 0,
    onAck: ({ name, topicId, isBeingDeleted }, { producer, partition, offset, value }) => {
      const place = `${partitionName(name, partition)}@${offset}`;
      world.note('ack', producer, `${value} at ${place}`);
      if (!isBeingDeleted && !nodes.monitor.partitions.isCommitted({ topicId, partition }, offset))
        world.fail(new Error(`P6: ${place} is acknowledged, but not committed`));
    },
  });
}

export async function startRecords(swarm: Swarm): Promise<Finish> {
  const { world, plan, nodes, client, topics, count } = swarm;
  for (const { replicationFactor = 3, ...topic } of plan.topics)
    await topics.create({ ...topic, replicationFactor: Math.min(plan.brokers, replicationFactor) });
  await topics.start();
  const plain = plan.workloads.includes('plain')
    ? new PlainReader({
        world,
        count,
        addresses: nodes.addresses,
        topics: () => topics.live,
        prng: world.prng.split('plain'),
      })
    : undefined;
  return async () => {
    await world.within(
      'every send has an outcome',
      plan.load.deliveryTimeoutMs + WITHIN_MS,
      topics.stop(),
    );
    await plain?.stop();
    const extents = await topics.check(plain && ((topic) => plain.readAll(topic)));
    // Reading may have found damage.
    await nodes.untilWhole();
    for (const [topic, all] of extents)
      report(all.flatMap((extent) => differences(swarm, topic, extent)));
    const replicas = nodes.members
      .filter((id) => !nodes.observed.injured.has(id))
      .map((id) => nodes.replica(id));
    await checkTidy(world, { topics, client, replicas, isLogged: () => false });
    return {
      acknowledged: topics.count('acknowledged'),
      unknown: topics.count('unknown'),
      failed: topics.count('failed'),
    };
  };
}

function differences({ nodes }: Swarm, topic: Topic, { partition, start, end }: Extent): string[] {
  const name = partitionName(topic.name, partition);
  const replicas = nodes.observed.intactReplicas(name);
  // Each replica deletes old segments by itself.
  const starts = replicas.map(
    ({ disk, dataDir }) => storedBatches(disk, dataDir, name)[0]?.baseOffset ?? end,
  );
  const from = topic.isTrimmed ? Math.max(start, ...starts) : 0;
  return compareReplicas(replicas, topic.name, partition, end, from).map((text) => `P1: ${text}`);
}
