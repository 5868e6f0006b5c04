/** All brokers lose their power at the same instant. */
import type { Prng } from '@relevo/simulation/prng';
import { nowMs, type BrokerProcess } from '../../lib/cluster.ts';
import { QuietTopic } from '../../lib/quiet-topic.ts';
import { hasTails } from '../../lib/tails.ts';
import { pause, until } from '../../lib/wait.ts';
import { Churn } from './churn.ts';
import { BROKER_IDS, type FaultyDisks, type Operation } from './faulty-disks.ts';
import type { Stage } from './stage.ts';

/** The moments of half of the cuts under load. The others follow a write. */
const TARGETS: readonly Operation[] = ['fsync', 'fsyncdir', 'rename', 'mknod', 'mkdir', 'unlink'];
/** The power is cut anyway if the operation does not happen within this time. */
const TARGET_WAIT_MS = 5000;
/** Every fourth cut hits the recovery from the cut before. */
const RECOVERY_CUT_EVERY = 4;
/** About the number of changes that three brokers make until they serve. */
const RECOVERY_CHANGES = 200;
/** Before every tenth cut, the brokers run long enough to write checkpoints and to compact. */
const LONG_RUN_EVERY = 10;
/** Before every second cut, quiet replicas close their files, and one of `INJURED` is damaged. */
const QUIET_EVERY = 2;
const INJURED = 'injured';
/** A power cut is not damage. Healing from another replica would hide a missing sync. */
const DAMAGE = /offline|has lost|log is unreadable|damaged replica|is damaged|unclean leader/;

interface PowerCutOptions {
  readonly cuts: number;
  readonly prng: Prng;
  /** The broker that is degraded during all cuts. Default: none. */
  readonly degraded?: number;
}

/** Nothing that was acknowledged may be lost, not even in a topic with one replica. */
export async function powerCuts(
  stage: Stage,
  disks: FaultyDisks,
  { cuts, prng, degraded }: PowerCutOptions,
): Promise<void> {
  await stage.start([3, 1]);
  const quiet = new QuietTopic(stage.relevo, stage.cluster.brokers, 'quiet');
  const injured = new QuietTopic(stage.relevo, stage.cluster.brokers, INJURED);
  await Promise.all([quiet.create(1), injured.create(3)]);
  const { admin } = stage.relevo;
  if (degraded !== undefined) await admin.brokers.degrade(degraded);
  let waking: Promise<unknown> = Promise.resolve();
  const churn = new Churn(stage);
  for (let cut = 1; cut <= cuts && stage.problems.length === 0; cut++) {
    const inRecovery = cut % RECOVERY_CUT_EVERY === 0;
    if (!inRecovery) await stage.untilAcknowledged();
    if (!inRecovery && degraded !== undefined) await untilSpared(stage, degraded);
    if (cut % LONG_RUN_EVERY === 1) await pause(prng.integer(4000, 7000));
    if (cut % QUIET_EVERY === 1) {
      const random = prng.split(`quiet/${cut}`);
      await waking;
      await injured.injure(random);
      await quiet.untilClosed(random);
      stage.count('cutsAfterQuietInjuries');
      // The cut comes while these replicas wake, or soon after.
      waking = Promise.all([quiet.wake(), injured.wake()]).catch((error: unknown) =>
        stage.problems.push(String(error)),
      );
    }
    const operation = inRecovery ? 'change' : prng.pick<Operation>(['write', prng.pick(TARGETS)]);
    const count = prng.integer(1, inRecovery ? RECOVERY_CHANGES : 6);
    const isOnTarget = await stopAfter(disks, operation, count);
    for (const { id, running } of stage.cluster.brokers) {
      if (!running) throw new Error(`broker ${id} has ended by itself: see its log`);
    }
    const losesAll = prng.chance(0.3);
    const sizes = await disks.cutPower(stage.cluster.brokers, () =>
      losesAll ? 0 : prng.pick([0, 0.5, 0.5, 0.9]),
    );
    stage.count('cuts');
    const hadTails = ({ id, directory }: BrokerProcess): boolean =>
      hasTails(directory, (file) => sizes[`/${id}/relevo/data/${file}`]);
    stage.count('cutsWithTails', Number(stage.cluster.brokers.some(hadTails)));
    if (inRecovery) stage.count('cutsInRecovery');
    console.log(`  cut ${cut}: ${isOnTarget ? 'at' : 'before'} ${operation} number ${count}`);
    stage.startBrokers();
  }
  await stage.untilAcknowledged();
  if (degraded !== undefined) await admin.brokers.endDegradation(degraded);
  await churn.finish();
  await waking;
  await Promise.all([quiet.verify(), injured.verify()]);
  await stage.verify();
  Object.assign(stage.figures, disks.losses);
  stage.count('tornTails', stage.logged(/^removed an incomplete write/).length);
  stage.problems.push(...stage.logged(DAMAGE).filter((line) => !line.includes(`${INJURED}-`)));
}

/** Shows that the test can fail: if fsync does nothing, the checker must find lost records. */
export async function ignoredSyncs(stage: Stage, disks: FaultyDisks): Promise<void> {
  await stage.start([3]);
  await disks.fail(BROKER_IDS, 'ignored-syncs');
  await stage.untilAcknowledged();
  await stage.stopSending();
  await disks.cutPower(stage.cluster.brokers, () => 0);
  stage.startBrokers();
  await stage.untilHealthy();
  const lost = (await stage.anomalies()).filter((text) => /^lost: .* acknowledged/.test(text));
  stage.count('lostRecords', lost.length);
  if (lost.length === 0)
    stage.problems.push('no loss was found: the disks or the checker do not work');
}

/** Waits until records are acknowledged without the degraded broker. */
async function untilSpared(stage: Stage, degraded: number): Promise<void> {
  await until(`broker ${degraded} to leave the in-sync sets`, async () => {
    const { partitions } = await stage.relevo.admin.describeTopic('copies-3');
    return partitions.every(({ isr }) => !isr.includes(degraded));
  });
  await stage.untilAcknowledged();
}

/** Returns whether the disks have stopped. */
async function stopAfter(
  disks: FaultyDisks,
  operation: Operation,
  count: number,
): Promise<boolean> {
  await disks.stopAfter(operation, count);
  for (const endMs = nowMs() + TARGET_WAIT_MS; nowMs() < endMs;) {
    await pause(20);
    if (!(await disks.hasPower())) return true;
  }
  return false;
}
