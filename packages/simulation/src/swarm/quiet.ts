/** A workload whose replicas are so idle that they close their files, and a fault that damages those closed files. */
import type { Partition } from '@relevo/replicas/partition';
import { isIdleWithClosedFiles, openReplicasOnBroker } from '../checkers/quiet-checker.ts';
import { IDLE_REPLICA_DAMAGE, damageIdleReplica } from '../faults/idle-replica-damage.ts';
import { repeatUntilStopped } from '../workloads/rig.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';
import type { SwarmStepAction, SwarmContext } from './steps/step-context.ts';

const TOPIC = 'quiet';
const PARTITIONS = 3;

const replicasOf = ({ cluster }: SwarmContext, id: number): Partition[] =>
  openReplicasOnBroker(cluster, id).filter(({ topic }) => topic === TOPIC);

/** Starts a workload that is mostly idle. Resolves when all its replicas have closed their files. */
export async function startIdleWorkload(swarm: SwarmContext): Promise<() => Promise<void>> {
  const { world, cluster } = swarm;
  const prng = world.prng.split('quiet');
  const topic = await TopicUnderWriteLoad.create(swarm, {
    topic: TOPIC,
    partitions: PARTITIONS,
    replicationFactor: 3,
    config: {
      'segment.bytes': 65_536,
      // Accept timestamps in the future, because faults make the wall clocks jump.
      'message.timestamp.after.max.ms': Number.MAX_SAFE_INTEGER,
    },
  });
  const writeToAll = (): Promise<unknown> =>
    Promise.all(topic.partitions.map((each) => topic.write(each, prng.pick([0, 500, 35_000]))));
  for (let left = prng.integer(1, 4); left > 0; left--) await writeToAll();
  await untilEach(swarm, 'close its files', ({ log }) => log.needsCheck);
  const stop = repeatUntilStopped(async () => {
    await world.sleep(prng.between(100, 1_500));
    const partition = prng.pick(topic.partitions);
    await (prng.chance(0.7) ? topic.write(partition) : topic.read(partition));
  });
  return async () => {
    await stop();
    await writeToAll();
    await topic.readAll();
    await cluster.untilFullyHealthy();
    await untilEach(swarm, 'fall quiet', ({ isAwake }) => !isAwake);
  };
}

export const damageIdleReplicaStep: SwarmStepAction = async (context) => {
  const { cluster, id, prng } = context;
  const quiet = replicasOf(context, id).filter(isIdleWithClosedFiles);
  if (quiet.length === 0) return 'skipped';
  const isDone = damageIdleReplica(
    cluster,
    id,
    prng.pick(quiet),
    prng.pick(IDLE_REPLICA_DAMAGE),
    prng,
  );
  return isDone ? undefined : 'skipped';
};

/** Waits until `holds` has been true once for each replica. It may never be true for all at the same time. */
function untilEach(
  swarm: SwarmContext,
  what: string,
  holds: (one: Partition) => boolean,
): Promise<void> {
  const done = new Set<Partition>();
  return swarm.cluster.until(() =>
    swarm.cluster.members.flatMap((id) =>
      replicasOf(swarm, id).flatMap((one) => {
        if (holds(one)) done.add(one);
        return done.has(one) ? [] : [`${one.name} on broker ${id} does not ${what}`];
      }),
    ),
  );
}
