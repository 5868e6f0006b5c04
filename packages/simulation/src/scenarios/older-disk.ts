/**
 * Restarts a broker on an outdated copy of its data directory. The cluster detects that by the
 * number of starts stored there, and must refuse the broker until its disk is wiped. A broker that
 * was merely killed during startup must not be refused.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { runOutage } from '../faults/outages.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';

/** Four brokers, of which the first three are also controllers. */
const NODES = { brokers: 4, voters: [0, 1, 2] };

export const olderDiskCopyScenario: Scenario = scriptedScenario(
  'older-disk',
  async ({ world, prng, start }) => {
    let isRefused = false;
    const rig: SimulatedClusterFixture = await start({
      ...NODES,
      onEnded: (id, reason) => {
        isRefused =
          rig.cluster.damage.olderCopies.has(id) && errorMessageOf(reason).includes('older copy');
        if (!isRefused) world.fail(reason);
      },
    });
    const { cluster } = rig;
    const topic = await TopicUnderWriteLoad.create(rig, {
      topic: DEFAULT_WORKLOAD_TOPIC,
      partitions: 3,
      replicationFactor: 3,
    });

    /** Restarts a broker on an older copy of its disk. The monitor fails the run if the broker then serves. */
    async function comeBackOlder(id: number): Promise<void> {
      const process = cluster.process(id);
      const older = process.disk.snapshot();
      await runOutage(cluster, id, 'powerCut', 0);
      await cluster.untilFullyHealthy();
      await topic.writeSome(prng, prng.integer(5, 40));
      await process.kill({ unsynced: prng.chance(0.5) ? 'lose' : 'keep' });
      await world.sleep(prng.between(0, 3000));
      world.note('injury', simulatedBrokerHost(id), 'the disk was replaced by an older copy');
      process.disk.restore(older);
      cluster.damage.markCorrupted(id);
      cluster.damage.olderCopies.add(id);
      isRefused = false;
      cluster.boot(id);
      await world.until('the broker is refused (L6)', () => isRefused, LIVENESS_TIMEOUT_MS);
      await process.kill({ unsynced: 'lose' });
      cluster.wipe(id);
      cluster.boot(id);
    }

    /** Kills a starting broker repeatedly, sometimes after it has recorded its start but before it has registered. */
    async function interruptStarts(id: number): Promise<void> {
      for (let left = prng.integer(1, 6); left > 0; left--) {
        await cluster.process(id).kill({ unsynced: 'lose' });
        cluster.boot(id);
        await world.sleep(prng.exponential(20));
      }
    }

    for (let round = prng.integer(1, 3); round > 0; round--) {
      await topic.writeSome(prng, prng.integer(5, 40));
      const victim = prng.pick([...cluster.ids, NODES.brokers - 1]);
      await (prng.chance(0.7) ? comeBackOlder(victim) : interruptStarts(victim));
      await cluster.untilFullyHealthy();
    }
    await topic.untilCopied();
  },
);
