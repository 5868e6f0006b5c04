/**
 * Sets and deletes the few keys of a compacted topic again and again. Meanwhile brokers crash
 * during a compaction, stay down for long, or lose a sector or their whole log. Every replica must
 * keep the latest acknowledged record of each key, and no deleted key may come back.
 */
import { replicaDirectoryOf } from '../checkers/replica-checker.ts';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { damageReplica, isReplicaIntact } from '../faults/replica-damage.ts';
import { COMPACTED_PARTITION, CompactionWorkload } from '../workloads/compacted-keys.ts';
import { scriptedScenario } from '../workloads/rig.ts';

const WHOLE_WITHIN_MS = 180_000;
/** A broker writes its checkpoints this often. */
const CHECKPOINT_MS = 5000;
const LATE = { 'log.cleaner.backoff.ms': '20000' };
const FAULTS = [
  ...(['cut', 'cut', 'cut', 'cutAll', 'away', 'away'] as const),
  ...(['lostCopy', 'lostSector', 'lostSector'] as const),
];

export const compactionScenario: Scenario = scriptedScenario(
  'compaction',
  async ({ world, prng, start }) => {
    const lines = world.recordLines();
    const keys = new CompactionWorkload(world, prng);
    const settings = {
      'log.cleaner.backoff.ms': '200',
      'log.scrub.interval.ms': '3000',
      'log.cleaner.dedupe.buffer.size': '65536',
      'log.cleaner.io.max.bytes.per.second': prng.pick(['65536', '1000000', '1000000000']),
    };
    // Pick a broker that compacts much later than the others. Ids 3 to 5 mean that none does.
    const late = prng.integer(0, 5);
    const rig = await start({
      settings: (id) => ({ ...settings, ...(id === late && LATE) }),
    });
    const { cluster, client } = rig;
    await keys.createTopic(client);
    await cluster.untilFullyHealthy();
    const producer = client.producer({
      lingerMs: prng.pick([0, 2]),
      deliveryTimeoutMs: WHOLE_WITHIN_MS,
      compression: prng.chance(0.3) ? 'gzip' : 'none',
    });
    const write = (min: number, max: number): Promise<void> =>
      keys.write(producer, prng.integer(min, max));
    const withLostSector = new Set<string>();

    /** Zeroes a sector in a broker's log, and waits until the broker has repaired or replaced the log. */
    async function loseSector(id: number): Promise<void> {
      const replica = cluster.replica(id);
      await world.sleep(prng.integer(0, 3 * CHECKPOINT_MS));
      withLostSector.add(simulatedBrokerHost(id));
      cluster.damage.markCorrupted(id);
      world.note(
        'injury',
        simulatedBrokerHost(id),
        damageReplica(replica, COMPACTED_PARTITION, 'lostSector', prng) ?? '',
      );
      await cluster.until(
        () =>
          isReplicaIntact(replica, COMPACTED_PARTITION)
            ? []
            : [`the log of ${simulatedBrokerHost(id)} is still damaged`],
        WHOLE_WITHIN_MS,
      );
    }

    async function cutWhileCompacting(id: number, victims: readonly number[]): Promise<void> {
      const writing = write(10, 60);
      const { disk, dataDir } = cluster.replica(id);
      const directory = replicaDirectoryOf(dataDir, COMPACTED_PARTITION);
      const isCompacting = (): boolean =>
        disk.lookup(directory) !== undefined &&
        disk.list(directory).some(({ name }) => name.includes('.compacted'));
      // Wait up to two checkpoint intervals, because only checkpointed records are compacted.
      const endMs = world.nowMs + 2 * CHECKPOINT_MS;
      while (!isCompacting() && world.nowMs < endMs) await world.sleep(0.2);
      world.count('cutsWhileCompacting', Number(isCompacting()));
      await world.sleep(prng.pick([0, 0.1, 0.3, 1, 2, 3, 5]) * prng.float());
      await Promise.all(
        victims.map((each) =>
          cluster.process(each).kill({ unsynced: prng.pick(['keep', 'lose']) }),
        ),
      );
      await world.sleep(prng.integer(0, 500));
      for (const each of victims) cluster.boot(each);
      await writing;
    }

    /** Keeps a broker down while the others write and compact records that it has not seen. */
    async function stayAway(id: number, losesCopy: boolean): Promise<void> {
      await cluster.process(id).kill({ unsynced: 'keep' });
      await write(20, 80);
      await world.sleep(prng.integer(0, 5000));
      await write(0, 40);
      await world.sleep(prng.integer(0, 5000));
      if (losesCopy) {
        cluster.damage.markCorrupted(id);
        damageReplica(cluster.replica(id), COMPACTED_PARTITION, 'lostDirectory', prng);
      }
      cluster.boot(id);
    }

    for (let round = prng.integer(2, 4); round > 0; round--) {
      await write(20, 80);
      const victim = prng.pick(cluster.ids);
      const kind = prng.pick(FAULTS);
      world.note('fault', simulatedBrokerHost(victim), kind);
      if (kind === 'lostSector') await loseSector(victim);
      else if (kind === 'away' || kind === 'lostCopy') await stayAway(victim, kind === 'lostCopy');
      else await cutWhileCompacting(victim, kind === 'cut' ? [victim] : cluster.ids);
      await cluster.until(() => cluster.healthProblems(), WHOLE_WITHIN_MS);
      const upTo = await keys.checkConsumer(rig);
      // Give the replicas time to compact. Each must still have the latest record of every key.
      await world.sleep(prng.integer(0, 3000));
      for (const replica of cluster.replicas()) await keys.checkReplica(replica, upTo);
    }
    world.tally.acknowledged = keys.sent;
    world.count('compactedReplicas', keys.compacted);
    // The only errors that brokers may log are about a log that this run has removed or damaged.
    for (const { process, event, fields } of lines.filter(({ level }) => level === 'error')) {
      const text = JSON.stringify(fields);
      const isExpected =
        text.includes('is lost') || (withLostSector.has(process) && text.includes('damaged'));
      assertInSimulation(isExpected, `"${process}: ${event}" is logged: ${text}`);
    }
  },
);
