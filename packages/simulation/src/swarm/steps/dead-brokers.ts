/**
 * After the faults, an operator completes the decommissions, as `docs/operating/operations.md` describes.
 * Where partitions wait for a dead broker, the operator allows unclean elections. If those could
 * lose committed records, it revives the broker instead, because the workloads accept no loss.
 */
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { targetReplicasOf } from '@relevo/controller/moves/moves';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import { repeatUntilStopped } from '../../workloads/rig.ts';
import { SWARM_ADMIN_TIMEOUT_OPTIONS, skipStepOnRelevoError } from './operations.ts';
import type { SwarmContext } from './step-context.ts';

const LOOK_MS = 250;
/** If a partition has had no leader for this long, it is assumed to be waiting for the dead broker. */
const STUCK_MS = 5_000;
const UNCLEAN = 'unclean.leader.election.enable';

/** Acts as an operator who gets stuck decommissions to finish, until the returned function is called. */
export function keepUnblockingDecommissions(
  swarm: SwarmContext,
  endFaults: () => Promise<unknown>,
): () => Promise<void> {
  const { world, cluster, client } = swarm;
  const { brokers: admin } = client.admin;
  let ledMs = world.nowMs;
  return repeatUntilStopped(async () => {
    const { brokers, decommissioning, storedTopics } = cluster.image;
    const partitions = [...storedTopics.values()].flatMap((topic) => topic.partitions);
    if (partitions.every(({ leader }) => leader !== NO_BROKER)) ledMs = world.nowMs;
    // Whether some partition has so many replicas that no broker can be removed.
    const lacksBrokers = partitions.some(
      (each) =>
        targetReplicasOf(each).length >= new Set([...brokers.keys(), cluster.spareBroker]).size,
    );
    for (const id of brokers.keys()) {
      if (lacksBrokers) {
        cluster.revive(id);
        if (decommissioning.has(id))
          await skipStepOnRelevoError(() =>
            admin.cancelDecommission(id, SWARM_ADMIN_TIMEOUT_OPTIONS),
          )(swarm);
      }
      if (!cluster.dead.has(id)) continue;
      if (cluster.requested.has(id) || world.nowMs - ledMs > STUCK_MS) {
        await endFaults();
        await skipStepOnRelevoError(() => giveUp(swarm, id))(swarm);
      }
      // With racks, force the decommission: it is refused if the broker was the last of its rack.
      const force = swarm.plan.rackDistanceMs !== undefined;
      if (!decommissioning.has(id) && cluster.dead.has(id))
        await skipStepOnRelevoError(async () => {
          await admin.decommission(id, { ...SWARM_ADMIN_TIMEOUT_OPTIONS, force });
        })(swarm);
    }
    await world.sleep(LOOK_MS);
  });
}

async function giveUp({ world, cluster, client }: SwarmContext, dead: BrokerId): Promise<void> {
  const waiting = [...cluster.image.storedTopics.values()].filter(
    ({ config, partitions }) =>
      config.get(UNCLEAN) !== 'true' &&
      partitions.some(({ isr, elr }) => [...isr, ...elr].includes(dead)),
  );
  const losesNothing = waiting.every(({ id: topicId, partitions }) =>
    partitions.every(({ leader, replicas, move }, partition) => {
      const heirs = (leader === NO_BROKER ? (move?.from ?? replicas) : [leader]).filter(
        (id) => id !== dead,
      );
      return (
        heirs.length > 0 &&
        heirs.every((id) => cluster.monitor.partitions.hasCommitted({ topicId, partition }, id))
      );
    }),
  );
  // Restart the dead broker if an unclean election would lose records. Also do so if a topic that
  // waits for it is soft-deleted, because its settings cannot be changed to allow such an election.
  if (!losesNothing || waiting.some(({ deletion }) => deletion !== undefined)) {
    world.count('dead broker: repaired');
    return cluster.revive(dead);
  }
  for (const topic of waiting.map(topicLabelOf)) {
    world.note('admin', 'scenario', `${topic} gives up broker ${dead}`);
    await client.admin.alterTopicConfig({
      topic,
      set: { [UNCLEAN]: true },
      ...SWARM_ADMIN_TIMEOUT_OPTIONS,
    });
    world.count('dead broker: given up');
  }
}
