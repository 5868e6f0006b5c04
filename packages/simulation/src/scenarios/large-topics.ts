/**
 * Topics with so many partitions that the metadata log needs several entries for their first
 * leaders. While they are created or extended, the active controller or another broker is killed,
 * loses power or freezes, and comes back. A topic must have all its partitions from the start. In
 * the end every partition must have a leader and accept a record, and that record must be read.
 */
import { RelevoError } from '@relevo/client';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { runOutage } from '../faults/outages.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';

/** The error codes after which an admin call is retried: brokers are not registered yet, or did not answer. */
const AGAIN: ReadonlySet<string> = new Set([
  'INVALID_REPLICATION_FACTOR',
  'LEADER_NOT_AVAILABLE',
  'TIMED_OUT',
  'NO_BROKER',
]);

export const largeTopicsScenario: Scenario = scriptedScenario(
  'large-topics',
  async ({ world, prng, start }) => {
    const defaults = { firstElectionsPerEntry: prng.integer(1, 6) };
    // Half of the runs take frequent metadata snapshots, so that nodes load topics from a snapshot.
    const rig = await start({
      startOptions: () => ({ defaults }),
      snapshotEntries: prng.chance(0.5) ? 10 : undefined,
    });
    const {
      cluster,
      client: { admin },
    } = rig;
    /** The number of partitions of each topic. */
    const topics = new Map<string, number>();
    let made = 0;

    async function call<Result>(ask: () => Promise<Result>): Promise<Result> {
      for (;;) {
        try {
          return await world.within('an admin call is answered', LIVENESS_TIMEOUT_MS, ask());
        } catch (error) {
          if (!(error instanceof RelevoError) || !AGAIN.has(error.code)) throw error;
          await world.sleep(100);
        }
      }
    }

    /** Creates a topic, or adds partitions to one. The call continues through any broker failures. */
    async function make(): Promise<void> {
      const [known] = topics.keys();
      const isGrown = known !== undefined && prng.chance(0.4);
      const topic = isGrown ? known : `large-${made++}`;
      const partitions = (topics.get(topic) ?? 0) + prng.integer(8, 30);
      topics.set(topic, partitions);
      if (isGrown) return call(() => admin.createPartitions(topic, partitions));
      await call(() =>
        admin.createTopic({
          topic,
          partitions,
          replicationFactor: 3,
          timeoutMs: LIVENESS_TIMEOUT_MS,
        }),
      );
      const { length } = (await call(() => admin.describeTopic(topic))).partitions;
      assertInSimulation(
        length === partitions,
        `${topic} was created with ${length} of ${partitions} partitions`,
      );
    }

    async function disturb(): Promise<void> {
      // Aim at the topic's creation, which takes from a few to some dozens of milliseconds.
      await world.sleep(prng.between(0, prng.pick([20, 100, 400])));
      const id = prng.chance(0.7) ? cluster.controller : prng.pick(cluster.ids);
      const kind = prng.pick(['kill', 'powerCut', 'freeze', 'nothing'] as const);
      if (kind !== 'nothing') await runOutage(cluster, id, kind, prng.between(50, 3_000));
    }

    for (let round = prng.integer(1, 3); round > 0; round--) {
      await Promise.all([make(), disturb()]);
      if (topics.size <= 1 || !prng.chance(0.2)) continue;
      const topic = prng.pick([...topics.keys()]);
      topics.delete(topic);
      await call(() => admin.deleteTopic(topic));
    }
    for (const [name, partitions] of topics) {
      const led = (): number => cluster.partitions(name).filter(({ leader }) => leader >= 0).length;
      await cluster.until(() =>
        led() === partitions
          ? []
          : [`${name} lacks leaders after its creation: ${led()} of ${partitions}`],
      );
      const topic = new TopicUnderWriteLoad(rig, name);
      await Promise.all(topic.partitions.map((partition) => topic.write(partition)));
      await topic.follow()();
    }
  },
);
