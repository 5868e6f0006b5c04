/**
 * A cluster's disks are copied at a random moment, and both histories use one store. They run
 * together or in turns, for seconds or for days, and the copy deletes and erases what it likes. The
 * original must still read its records and restore its points, and both must report the dispute (B4).
 *
 *   - `copy`: the copy runs on other machines, with the original's host names or with its own.
 *   - `rollback`: the copy replaces the original's disks. The points of the lost history must restore.
 *   - `no-fork`: the same faults without a copy must raise no alarm, and garbage must be collected.
 */
import { defined } from '@relevo/base/assert';
import { simulate } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { ForkRun } from '../workloads/forks/fork-run.ts';

const ALARM = 'the folder in the store has two histories';

export const FORK_PROFILES: Readonly<Record<string, (run: ForkRun) => Promise<void>>> = {
  copy: runCopy,
  rollback: runRollback,
  'no-fork': runWithoutFork,
};

export const forksScenario: Scenario = (seed, { onLog, profile } = {}) =>
  simulate({ seed, onLog }, async (world) => {
    const run = new ForkRun(world);
    const name = profile ?? run.prng.pick(['copy', 'copy', 'copy', 'rollback', 'no-fork']);
    world.count(`forks: ${name}`);
    await run.begin();
    await defined(FORK_PROFILES[name], 'a profile of the scenario')(run);
  });

async function runCopy(run: ForkRun): Promise<void> {
  const { prng, world, original } = run;
  const copy = await run.fork(run.otherMachines());
  for (let turns = prng.integer(1, 3); turns > 0; turns--) {
    const running = prng.pick([[original, copy], [copy], [copy], [original]]);
    world.count(`forks: running: ${running.map(({ name }) => name).join(' and ')}`);
    await run.switchTo(running);
    await run.live(running);
  }
  await run.switchTo([original, copy]);
  await run.live([original, copy], 0);
  await run.checkRecords();
  await Promise.all([original, copy].map((one) => run.untilAlarm(one, true)));
  if (prng.chance(0.4)) {
    await run.keepFolder(original);
    await run.checkRecords();
  }
  await run.checkPoints(run.clocks.trueMs);
}

async function runRollback(run: ForkRun): Promise<void> {
  const { original, clocks } = run;
  const copy = await run.fork(original.cluster);
  const [isShown, lostMs] = [run.isOriginalShown, clocks.trueMs];
  await run.switchTo([copy]);
  await run.live([copy]);
  await run.checkPoints(isShown ? lostMs : clocks.trueMs);
  if (!isShown) return;
  await run.untilAlarm(copy, true);
  await run.keepFolder(copy);
}

async function runWithoutFork(run: ForkRun): Promise<void> {
  const { prng, world, original } = run;
  world.logListeners.add(({ event, fields }) => {
    if (event === ALARM) world.fail(new Error(`B4: a false alarm: ${String(fields['why'])}`));
  });
  for (let turns = prng.integer(2, 4); turns > 0; turns--) {
    await run.disturb(original);
    await run.live([original], prng.integer(0, 1));
    await run.untilAlarm(original, false);
  }
  await run.checkRecords();
  await run.checkPoints(run.clocks.trueMs);
  await run.checkCollection(original);
}
