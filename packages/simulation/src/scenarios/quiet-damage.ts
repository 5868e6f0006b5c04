/**
 * Flips bits in logs that no client reads. The background scrub must find each flip, and the log
 * must be repaired as soon as another replica is running.
 *
 * In half of the rounds, a disk error makes the repair fail. The damaged replica must then go
 * offline and be copied again, but only once other replicas can take over. Until then it serves its
 * intact records. No acknowledged record may be lost.
 */
import { defined } from '@relevo/base/assert';
import { partitionName } from '@relevo/base/ids';
import type { PartitionImage } from '@relevo/controller/parts/partitions';
import { formatPartitionState } from '../checkers/partition-metadata-invariant-checker.ts';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { flipBitInBatch } from '../faults/replica-damage.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';

const REPLICAS: readonly number[] = [0, 1, 2];
/** A replica that is damaged repeatedly is copied again after delays that double, starting at 10 s. */
const WHOLE_WITHIN_MS = 180_000;
const LEAVES = 'a replica is offline';
const STAYS_IN_USE = 'a damaged replica stays in use: no other replica can replace it';
const NO_COPY = 'no intact copy of damaged records was found';
const REPAIRED = 'repaired a damaged segment';

export const idleReplicaDamageScenario: Scenario = scriptedScenario(
  'quiet-damage',
  async ({ world, prng, start }) => {
    const repairs = world.prng.split('repairs');
    const minIsr = prng.pick([1, 2]);
    const settings = {
      'log.young.bytes.max': '0',
      'log.scrub.interval.ms': String(prng.integer(500, 5000)),
      'log.scrub.io.max.bytes.per.second': String(prng.pick([65_536, 2 ** 20])),
    };
    /** The brokers' log messages about errors and repairs that the scenario has not checked yet. */
    const fresh: string[] = [];
    world.logListeners.add(({ level, event, process }) => {
      if (level === 'error' || event === REPAIRED) fresh.push(`${process}: ${event}`);
    });
    // Use five brokers, so that the quorum still works while two replicas are down.
    const rig = await start({ brokers: 5, settings: () => settings });
    const { cluster } = rig;
    const config = {
      'segment.bytes': prng.pick([65_536, 2 ** 20]),
      'index.interval.bytes': 256,
      'min.insync.replicas': minIsr,
    };
    const topic = await TopicUnderWriteLoad.create(rig, {
      topic: DEFAULT_WORKLOAD_TOPIC,
      assignment: [REPLICAS],
      config,
    });
    const state = (): PartitionImage =>
      defined(cluster.partitions(DEFAULT_WORKLOAD_TOPIC)[0], 'the partition');
    const isInSync = (id: number): boolean => state().isr.some((each) => each === id);
    const why = (): string => formatPartitionState(state());

    async function write(min: number, max: number): Promise<void> {
      for (let left = prng.integer(min, max); left > 0; left--)
        await topic.write(0, prng.integer(0, 2000));
    }

    async function untilLogged(id: number, event: string): Promise<void> {
      const wanted = `${simulatedBrokerHost(id)}: ${event}`;
      await world.until(`"${wanted}" is logged`, () => fresh.length > 0, LIVENESS_TIMEOUT_MS, why);
      const logged = fresh.shift();
      assertInSimulation(
        logged === wanted,
        `the error lines were [${logged}], expected [${wanted}]: ${why()}`,
      );
    }

    /** Checks that the damaged replica stays in the ISR, the leader is unchanged, and new records can be read. */
    async function checkKeepsServing(victim: number, mayWrite: boolean): Promise<void> {
      const { leader } = state();
      await world.sleep(prng.integer(0, 10_000));
      assertInSimulation(
        isInSync(victim) && state().leader === leader,
        `${simulatedBrokerHost(victim)} has damage, but should have kept its role: ${why()}`,
      );
      const from = topic.end(0);
      if (mayWrite) await write(1, 5);
      await topic.read(0, from);
    }

    async function damage(): Promise<void> {
      const victim = prng.pick(REPLICAS);
      const others = REPLICAS.filter((id) => id !== victim);
      const away = prng.pick([[], [prng.pick(others)], others, others]);
      for (const id of away) {
        await cluster.process(id).kill({ unsynced: 'keep' });
        await world.until(
          `broker ${id} has left the in-sync set`,
          () => !isInSync(id) && state().leader >= 0,
          LIVENESS_TIMEOUT_MS,
          why,
        );
      }
      const mayWrite = REPLICAS.length - away.length >= minIsr;
      const leads = state().leader === victim;
      const isRepaired = repairs.chance(0.5);
      if (!isRepaired) cluster.process(victim).disk.fail({ operation: 'open', path: /\.repaired/ });
      flipBitInBatch(cluster, victim, partitionName(DEFAULT_WORKLOAD_TOPIC, 0), prng);
      // Write only after flipping the bit, so that it hits a record of which the stopped replicas
      // have a copy.
      if (mayWrite) await write(0, 10);
      const staysInUse = leads || isRepaired ? away.length === 2 : 2 - away.length < minIsr;
      const [waits, ends] = isRepaired ? [NO_COPY, REPAIRED] : [STAYS_IN_USE, LEAVES];
      await untilLogged(victim, staysInUse ? waits : ends);
      if (staysInUse) await checkKeepsServing(victim, mayWrite);
      for (const id of prng.chance(0.5) ? away : away.toReversed()) {
        cluster.boot(id);
        if (prng.chance(0.5)) await world.sleep(prng.integer(0, 5000));
      }
      if (staysInUse) await untilLogged(victim, ends);
      await cluster.untilFullyHealthy(WHOLE_WITHIN_MS);
      assertInSimulation(
        fresh.length === 0,
        `the error lines were [${fresh.join('; ')}], expected none: ${why()}`,
      );
    }

    await cluster.untilFullyHealthy();
    await write(5, 60);
    // Wait for replication, so that each record that gets damaged has an intact copy elsewhere.
    await topic.untilCopied();
    for (let round = prng.integer(2, 4); round > 0; round--) {
      await damage();
      await write(1, 20);
      await topic.untilCopied();
    }
    await topic.readAll();
  },
);
