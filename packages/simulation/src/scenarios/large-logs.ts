/**
 * Restarts brokers with large logs after kills and power cuts. To keep the test small, simulated
 * CPU time is scaled so that recovering 1 MB takes as long as about 100 MB would. During recovery,
 * heartbeats must be on time and no broker may be fenced. No acknowledged record may be lost.
 */
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { killNodesAtOnce } from '../faults/outages.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';

/** Heartbeats may be late by at most this much. */
const LATE_MS_MAX = 300;
const VALUE_BYTES = 60_000;
/** Interval of a broker's checkpoints. */
const CHECKPOINT_MS = 5_000;

export const largeLogsScenario: Scenario = scriptedScenario(
  'large-logs',
  async ({ world, prng, start }) => {
    const partitions = prng.integer(2, 5);
    // With small segments, recovery can skip the older ones. With one large segment it reads it all.
    const settings = { 'log.segment.bytes': String(prng.pick([1_000_000, 2 ** 30])) };
    const rig = await start({ settings: () => settings });
    const { cluster } = rig;
    const topic = await TopicUnderWriteLoad.create(rig, {
      topic: 'large',
      partitions,
      replicationFactor: 3,
    });
    const fill = (bytes: number): Promise<unknown> =>
      Promise.all(
        topic.partitions.map(async (partition) => {
          for (let sent = 0; sent < bytes; sent += VALUE_BYTES)
            await topic.write(partition, VALUE_BYTES);
        }),
      );
    await fill(prng.integer(1_000_000, 2_500_000));
    for (let round = prng.integer(1, 2); round > 0; round--) {
      // A random wait, so that the crash comes before or after the next checkpoint.
      await world.sleep(prng.between(0, 2 * CHECKPOINT_MS));
      const one = prng.integer(0, 2);
      const ids = prng.chance(0.6) ? cluster.ids : [one];
      await killNodesAtOnce(cluster, ids, prng.pick(['keep', 'lose']));
      const nsPerByte = prng.integer(150, 300);
      for (const id of ids) cluster.process(id).cpuNsPerByte = nsPerByte;
      await world.sleep(prng.between(100, 3_000));
      const lines = world.recordLines();
      for (const id of ids) cluster.boot(id);
      const areOpen = (id: number): boolean =>
        lines.some(
          ({ event, process }) => event === 'logs are open' && process === simulatedBrokerHost(id),
        );
      await world.until('the logs are open', () => ids.every(areOpen), 2 * LIVENESS_TIMEOUT_MS);
      for (const id of ids) cluster.process(id).cpuNsPerByte = 0;
      await fill(VALUE_BYTES);
      for (const { event, fields, process } of lines) {
        assertInSimulation(event !== 'broker fenced', 'a broker was fenced during its recovery');
        const lateMs = event.startsWith('a heartbeat is late') ? Number(fields['lateMs']) : 0;
        assertInSimulation(
          lateMs <= LATE_MS_MAX,
          `a heartbeat of ${process} was ${lateMs} ms late during its recovery`,
        );
      }
      await fill(prng.integer(0, 300_000));
    }
    await topic.readAll();
  },
);
