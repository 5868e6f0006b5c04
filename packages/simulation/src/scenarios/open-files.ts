/**
 * Opens fail with EMFILE on some or all nodes, while segments roll, topics are created, compacted and
 * trimmed, the Raft log takes snapshots, scrubs run, and a restarted node recovers and truncates.
 *
 * No replica may go offline or look damaged, no node may end, and nothing acknowledged may be lost.
 * After a shortage, writes are acknowledged and all replicas are in sync within `RECOVERY_MS`.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { beginFileDescriptorShortage } from '../faults/descriptors.ts';
import { beginOutage } from '../faults/outages.ts';
import { repeatUntilStopped, scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';
import type { Prng } from '../world/prng.ts';

/** A follower retries a refused append after 5 s, and a leader may wait 10 s for eligible leaders. */
const RECOVERY_MS = 20_000;
const SETTINGS = {
  'log.retention.check.interval.ms': '1000',
  'log.cleaner.backoff.ms': '500',
  'log.scrub.interval.ms': '2000',
};
const SMALL_SEGMENTS = { 'segment.bytes': '65536' };
const RECORD_BYTES = 14_000;
const TABLE = 'table';

export const openFileLimitScenario: Scenario = scriptedScenario(
  'open-files',
  async ({ world, prng, start }) => {
    const brokers = prng.pick([1, 3, 3]);
    const snapshotEntries = prng.pick([3, 20]);
    const rig = await start({ brokers, snapshotEntries, settings: () => SETTINGS });
    const { cluster, client } = rig;
    const shape = { partitions: 2, replicationFactor: brokers };
    const topics = [
      await TopicUnderWriteLoad.create(rig, {
        ...shape,
        topic: DEFAULT_WORKLOAD_TOPIC,
        config: SMALL_SEGMENTS,
      }),
    ];
    const config = {
      ...SMALL_SEGMENTS,
      'cleanup.policy': 'compact,delete',
      'retention.bytes': '150000',
    };
    await client.admin.createTopic({ ...shape, partitions: 1, topic: TABLE, config });
    const table = client.producer({ lingerMs: 0 });
    const value = 'x'.repeat(RECORD_BYTES);
    const stopWatching = repeatUntilStopped(() => {
      checkNoneOffline(rig);
      return world.sleep(50);
    });

    for (let round = prng.integer(1, 2); round > 0; round--) {
      const stopWriting = repeatUntilStopped(async () => {
        await Promise.all([
          prng.pick(topics).writeSome(prng, 1, RECORD_BYTES),
          table.send({ topic: TABLE, key: `key-${prng.integer(0, 3)}`, value }),
        ]);
        await world.sleep(prng.between(20, 150));
      });
      await world.sleep(prng.between(0, 1_500));
      const end = await beginShortages(rig, prng);
      const create = (): Promise<TopicUnderWriteLoad> =>
        TopicUnderWriteLoad.create(rig, { ...shape, topic: `new-${round}` });
      const created = create().catch(async (error: unknown) => {
        // A broker that was just restarted does not count yet.
        if (!errorMessageOf(error).includes('live brokers')) throw error;
        await cluster.until(() => cluster.healthProblems());
        return create();
      });
      const written = created.then(async (topic) => {
        topics.push(topic);
        await topic.write(0, prng.pick([0, 300_000]));
      });
      await world.sleep(prng.pick([300, 2_000, 7_000]));
      end();
      const untilMs = world.nowMs + RECOVERY_MS;
      await world.within('writes go on', RECOVERY_MS, Promise.all([stopWriting(), written]));
      await cluster.until(() => cluster.healthProblems(), untilMs - world.nowMs);
    }

    // A restart shows what the shortage has left on the disks.
    const restart = await beginOutage(cluster, prng.pick(cluster.ids), prng.pick(['stop', 'kill']));
    restart();
    await cluster.until(() => cluster.healthProblems());
    for (const topic of topics) {
      await topic.untilCopied();
      await topic.readAll();
    }
    await world.within('the watch ends', LIVENESS_TIMEOUT_MS, stopWatching());
  },
);

/** Lets some nodes run out of descriptors. One of them may have just been killed and started. */
async function beginShortages(
  { world, cluster }: SimulatedClusterFixture,
  prng: Prng,
): Promise<() => void> {
  const first = prng.pick(cluster.ids);
  if (prng.chance(0.4)) {
    const restart = await beginOutage(cluster, first, 'kill');
    await world.sleep(prng.between(0, 300));
    restart();
    await world.sleep(prng.exponential(10));
  }
  const victims = prng.chance(0.5) ? cluster.ids : [first];
  const ends = victims.map((id) => beginFileDescriptorShortage(cluster, id, prng));
  return () => {
    world.note('undo', 'all', 'opens work again');
    for (const end of ends) end();
  };
}

function checkNoneOffline({ cluster }: SimulatedClusterFixture): void {
  for (const id of cluster.ids) {
    const warnings = cluster.process(id).alive ? (cluster.node(id)?.warnings() ?? []) : [];
    assertInSimulation(warnings.length === 0, `failed-open: on node ${id}, ${warnings.join('; ')}`);
  }
}
