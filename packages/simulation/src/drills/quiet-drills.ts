/** Scripted failures of idle replicas, which have closed their files (invariant L7). */
import { defined } from '@relevo/base/assert';
import type { Partition } from '@relevo/replicas/partition';
import { isIdleWithClosedFiles, openReplicasOnBroker } from '../checkers/quiet-checker.ts';
import { assertInSimulation } from '../cluster/run.ts';
import { IDLE_REPLICA_DAMAGE, damageIdleReplica } from '../faults/idle-replica-damage.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

const REPLICAS = [1, 2, 0];
const RETENTION_MS = 5_000;
const STAGE = {
  hasOneVoter: true,
  settings: { 'replica.quiet.ms': '500', 'log.retention.check.interval.ms': '200' },
};

export const IDLE_PARTITION_DRILLS: Readonly<Record<string, DrillScript>> = {
  'quiet-append': { ...STAGE, run: appendAfterDamage },
  'quiet-successor': { ...STAGE, run: (drill) => failoverAfterDamage(drill, 2) },
  'quiet-follower': { ...STAGE, run: (drill) => failoverAfterDamage(drill, 0) },
  'quiet-retention': { ...STAGE, run: retention },
  'quiet-new-copy': {
    ...STAGE,
    settings: { ...STAGE.settings, 'log.scrub.interval.ms': '1000' },
    run: newCopyWhileCutOff,
  },
};

const replicaOn = ({ cluster }: FailureDrillFixture, id: number): Partition =>
  defined(
    openReplicasOnBroker(cluster, id).find(({ topic }) => topic === DEFAULT_WORKLOAD_TOPIC),
    `the replica on broker ${id}`,
  );

const untilClosed = (drill: FailureDrillFixture): Promise<void> =>
  drill.until('all replicas have closed their files', () =>
    REPLICAS.every((id) => isIdleWithClosedFiles(replicaOn(drill, id))),
  );

async function damageWhileQuiet(drill: FailureDrillFixture, id: number): Promise<void> {
  const { cluster, prng } = drill;
  await drill.createTopic(REPLICAS);
  await untilClosed(drill);
  drill.expectLosses();
  const injury = prng.pick(
    IDLE_REPLICA_DAMAGE.filter((each) => each !== 'flipped bit in any batch'),
  );
  damageIdleReplica(cluster, id, replicaOn(drill, id), injury, prng);
}

async function untilHealed(drill: FailureDrillFixture): Promise<void> {
  await drill.send();
  await drill.cluster.until(() => drill.cluster.healthProblems());
  await drill.until('the damage is repaired', () =>
    REPLICAS.every((id) => !replicaOn(drill, id).isPartlyDamaged),
  );
  await drill.untilFullyReplicated();
}

/** An idle replica's closed files are damaged, and the next append makes it reopen them. */
async function appendAfterDamage(drill: FailureDrillFixture): Promise<void> {
  await damageWhileQuiet(drill, drill.prng.pick(REPLICAS));
  await untilHealed(drill);
}

/** Damages an idle replica's files and restarts the leader, so that a leader change makes the replica reopen them. */
async function failoverAfterDamage(drill: FailureDrillFixture, damaged: number): Promise<void> {
  await damageWhileQuiet(drill, damaged);
  await drill.cluster.stop(1);
  await drill.boot(1);
  await drill.untilInSync(REPLICAS.length);
  await untilHealed(drill);
}

/**
 * A follower loses its log and begins a new copy, but cannot reach its leader. The end that it
 * reported for the old log must not bring it back into the in-sync set (invariant P4).
 */
async function newCopyWhileCutOff(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic(REPLICAS);
  await untilClosed(drill);
  const heal = drill.cut(1, 2);
  drill.expectLosses();
  damageIdleReplica(drill.cluster, 2, replicaOn(drill, 2), 'lost directory', drill.prng);
  await drill.untilInSync(2);
  await drill.until('the new copy is usable', () => {
    const topic = drill.cluster.image.topicsByName.get(DEFAULT_WORKLOAD_TOPIC);
    return topic?.partitions[0]?.offline.length === 0;
  });
  await drill.world.sleep(2_000);
  assertInSimulation(
    !drill.partition.isr.includes(2),
    'P4: a replica with an empty log is in sync',
  );
  heal();
  await drill.untilFullyReplicated();
}

/** Retention must delete expired records even if the idle replicas have closed their files. */
async function retention(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic(REPLICAS, { 'retention.ms': RETENTION_MS });
  await untilClosed(drill);
  await drill.cluster.until(
    () =>
      REPLICAS.filter((id) => replicaOn(drill, id).log.sizeBytes > 0).map(
        (id) => `L7: broker ${id} keeps expired records`,
      ),
    RETENTION_MS + 1_000,
  );
}
