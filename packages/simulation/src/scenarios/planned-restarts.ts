/**
 * A rolling restart as Kubernetes does it, and no other fault. Each node stops cleanly and returns at
 * another address, and the next one stops as soon as that node is ready. DNS is stale meanwhile. No
 * running broker may be fenced, and no write may wait long.
 */
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { SIMULATED_CLUSTER_SECRET, LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { repeatUntilStopped, scriptedScenario } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';
import { formatTranscriptFields } from '../world/simulation-world.ts';

const WRITE_MAX_MS = 1_000;

export const plannedRestartsScenario: Scenario = scriptedScenario(
  'restarts',
  async ({ world, prng, start }) => {
    const ttlMs = prng.chance(0.2) ? 30_000 : 5_000;
    const addressChanges = { ttlMs, changeChance: 1, reuseChance: prng.pick([0, 1]) };
    // Sometimes add a fourth broker, which is not a controller.
    const brokers = prng.pick([3, 3, 4]);
    const rig = await start({
      brokers,
      voters: [0, 1, 2],
      secrets: () => [SIMULATED_CLUSTER_SECRET],
      addressChanges,
    });
    const { cluster, client } = rig;
    // Sometimes give each broker a partition without other replicas. It then registers right after
    // its restart, instead of first waiting until the other nodes can reach its new address.
    const isNeeded = prng.chance(0.3);
    if (isNeeded)
      await client.admin.createTopic({
        topic: 'single',
        assignment: cluster.ids.map((id) => [id]),
      });
    world.note(
      'phase',
      'scenario',
      formatTranscriptFields({ brokers, isNeeded, ...addressChanges }),
    );

    const topic = await TopicUnderWriteLoad.create(rig, {
      topic: DEFAULT_WORKLOAD_TOPIC,
      partitions: brokers,
    });
    await cluster.untilFullyHealthy();
    const untilRead = topic.follow();
    const writers = topic.partitions.map((partition) =>
      repeatUntilStopped(async () => {
        const sinceMs = world.nowMs;
        await topic.write(partition);
        const tookMs = Math.round(world.nowMs - sinceMs);
        assertInSimulation(
          tookMs <= WRITE_MAX_MS,
          `slow-write: partition ${partition} took ${tookMs} ms`,
        );
        await world.sleep(prng.between(50, 600));
      }),
    );

    let stopped: number | undefined;
    world.logListeners.add(({ event, fields }) => {
      if (event === 'broker fenced' && fields['broker'] !== stopped)
        world.fail(new Error(`healthy-fenced: ${formatTranscriptFields(fields)}`));
    });
    for (const id of prng.shuffled(cluster.ids)) {
      stopped = id;
      await world.within(`node ${id} has stopped`, LIVENESS_TIMEOUT_MS, cluster.stop(id));
      await world.sleep(prng.pick([100, 1_000, 4_000]) * prng.between(0.5, 1.5));
      const epochs = new Set([...cluster.image.brokers.values()].map(({ epoch }) => epoch));
      cluster.boot(id);
      const isBack = (): boolean =>
        [...cluster.image.brokers.values()].some(({ epoch }) => !epochs.has(epoch));
      await world.until(`broker ${id} has registered`, isBack, LIVENESS_TIMEOUT_MS);
      stopped = undefined;
      await cluster.untilReady([id]);
    }
    await cluster.untilFullyHealthy();
    // Keep writing, so that each partition gets a record after its preferred leader is back.
    await world.sleep(WRITE_MAX_MS);
    await Promise.all(writers.map((stop) => stop()));
    await untilRead();
    await topic.untilCopied();
  },
);
