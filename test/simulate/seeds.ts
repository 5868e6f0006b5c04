/** Runs seeds, and prints progress, failures and figures. */
import { writeFileSync } from 'node:fs';
import { Coverage } from '@relevo/simulation/tools/coverage';
import { runTwice } from '@relevo/simulation/tools/job';
import type { Job, Outcome } from '@relevo/simulation/tools/job';
import { Totals } from '@relevo/simulation/tools/summary';
import { printFailure, shrinkFailure } from './failures.ts';
import { seedsOf } from './options.ts';
import type { Options } from './options.ts';
import { inWorkers } from './workers.ts';

/** One in this many seeds runs twice, to check determinism. */
const REPEAT_EVERY = 25;
const PROGRESS_EVERY_MS = 5_000;

/** Returns whether all seeds have passed. */
export async function runSeeds(options: Options): Promise<boolean> {
  const startedMs = performance.now();
  const seconds = (): number => (performance.now() - startedMs) / 1000;
  const totals = new Totals();
  const coverage = new Coverage();
  const isSingle = options.seed !== undefined;
  let failed: { job: Job; outcome: Outcome } | undefined;
  let started = 0;

  function* jobs(): Generator<Job> {
    for (const seed of seedsOf(options)) {
      if (seconds() > 60 * options.minutes || (options.bail && failed !== undefined)) return;
      yield { ...options.job, seed };
    }
  }

  if (!isSingle)
    console.log(`${options.job.scenario}: seeds from ${options.from}, workers: ${options.jobs}`);
  const progress = setInterval(() => console.log(totals.progress(seconds())), PROGRESS_EVERY_MS);
  await inWorkers(options.jobs, jobs(), async (job, run) => {
    const isRepeated = !isSingle && started++ % REPEAT_EVERY === 0;
    const outcome = await (isRepeated ? runTwice(job, run) : run(job));
    const { figures } = outcome;
    totals.add(outcome, isRepeated);
    coverage.add(figures?.coverage ?? {});
    if (figures === undefined) {
      failed ??= { job, outcome };
      if (!options.shrink) printFailure(job, outcome, options.planFile);
    } else if (isSingle || options.verbose) {
      const { acknowledged, events, fingerprint } = figures;
      const line = `seed ${job.seed} passed: ${acknowledged} acknowledged, ${events} events, trace ${fingerprint}`;
      console.log([...outcome.transcript, line].join('\n'));
    }
  });
  clearInterval(progress);

  const summary = totals.summary(seconds());
  if (options.job.hasCoverage === true) console.log(`\n${coverage.lines().join('\n')}\n`);
  if (!isSingle) {
    for (const [name, value] of Object.entries<number>({ ...summary })) {
      console.log(
        `  ${name.padEnd(18)} ${value.toFixed(Number.isInteger(value) ? 0 : 1).padStart(12)}`,
      );
    }
    console.log(totals.progress(seconds()));
  }
  if (options.json !== undefined)
    writeFileSync(options.json, `${JSON.stringify(summary, null, 2)}\n`);
  if (options.shrink && failed !== undefined) await shrinkFailure(failed.job, failed.outcome);
  return failed === undefined;
}
