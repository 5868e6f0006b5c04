/** Disks return errors, or hang. */
import { nowMs } from '../../lib/cluster.ts';
import { pause, until } from '../../lib/wait.ts';
import { BROKER_IDS, DISK_FAULTS, type FaultyDisks } from './faulty-disks.ts';
import type { Stage } from './stage.ts';

export const FAILING_SETTINGS = {
  // The scrubber reads the disk even if no client needs it.
  'log.scrub.interval.ms': 1000,
  'broker.session.timeout.ms': 3000,
};
/** Time for the brokers to acknowledge records by mistake. */
const ALL_FAIL_MS = 500;
const SEGMENT_IN_USE = /\/data\/(copies-\d-\d|quorum)\/\d+\.log$/;

/**
 * One disk at a time fails, and the other brokers must go on. When it works again, a restart of its
 * broker must be enough. At the end, fsync fails on all disks and the power is cut: that loses any
 * record that was acknowledged after a failed fsync.
 */
export async function failingDisks(
  stage: Stage,
  disks: FaultyDisks,
  faults: number,
): Promise<void> {
  const { cluster } = stage;
  await stage.start([3]);
  for (let round = 0; round < faults; round++) {
    const fault = DISK_FAULTS[round % DISK_FAULTS.length] ?? 'none';
    const hitsController = Math.floor(round / DISK_FAULTS.length) % 2 === 0;
    const { controllerId } = await stage.relevo.admin.describeCluster();
    const victim = cluster.broker(
      hitsController ? controllerId : (controllerId % BROKER_IDS.length) + 1,
    );
    await disks.fail([victim.id], fault);
    await until(`${fault} to affect a call`, async () => (await disks.hits(victim.id)) > 0);
    const failedMs = nowMs();
    await stage.untilAcknowledged();
    const stallMs = Math.round(nowMs() - failedMs);
    await disks.fail([victim.id], 'none');
    // The page cache survives this restart, with the data that a failed fsync has dropped.
    if (victim.running) await victim.kill();
    victim.start();
    const healthyMs = await stage.untilHealthy();
    for (const path of await disks.withDroppedData(victim.id)) {
      if (!SEGMENT_IN_USE.test(path)) continue;
      stage.problems.push(`broker ${victim.id} is in sync, but its disk lacks a part of ${path}`);
    }
    stage.count('faults');
    console.log(
      `  ${fault} at broker ${victim.id}${hitsController ? ' (the controller)' : ''}: ` +
        `acknowledged after ${stallMs} ms, healthy ${healthyMs} ms after the restart`,
    );
  }
  await disks.fail(BROKER_IDS, 'sync-errors');
  for (const id of BROKER_IDS) {
    await until(`a failed fsync at broker ${id}`, async () => (await disks.hits(id)) > 0);
  }
  await pause(ALL_FAIL_MS);
  await disks.cutPower(cluster.brokers, () => 0);
  stage.startBrokers();
  await stage.untilAcknowledged();
  await stage.verify();
}
