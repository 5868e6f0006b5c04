/** Runs seeds, and prints progress, failures and figures. */
import { writeFileSync } from 'node:fs';
import { SimulationCoverageTotals } from '@relevo/simulation/tools/coverage';
import { runTwiceToCheckDeterminism } from '@relevo/simulation/tools/job';
import type { SimulationJob, SimulationOutcome } from '@relevo/simulation/tools/job';
import { SimulationRunTotals } from '@relevo/simulation/tools/summary';
import { printFailure, shrinkFailure } from './failures.ts';
import type { Options } from './options.ts';
import { VARIANTS, nameOf, nextShare } from './variants.ts';
import type { Share } from './variants.ts';
import { inWorkers } from './workers.ts';

/** One in this many seeds runs twice, to check determinism. */
const REPEAT_EVERY = 25;
const PROGRESS_EVERY_MS = 5_000;

/** Returns whether all seeds have passed. */
export async function runSeeds(options: Options): Promise<boolean> {
  const startedMs = performance.now();
  const seconds = (): number => (performance.now() - startedMs) / 1000;
  const totals = new SimulationRunTotals();
  const coverage = new SimulationCoverageTotals();
  const isSingle = options.seed !== undefined;
  let failed: { job: SimulationJob; outcome: SimulationOutcome } | undefined;
  let started = 0;

  const { scenario, profile } = options.job;
  const variants = options.all ? VARIANTS : [{ scenario, profile }];
  const shares = variants.map((variant): Share => ({ variant, seeds: 0, usedMs: 0 }));

  function* jobs(): Generator<[SimulationJob, Share]> {
    for (;;) {
      const isTimeOver = seconds() > 60 * options.minutes;
      const share = nextShare(shares, { seeds: options.seeds, isTimeOver });
      if (share === undefined || (options.bail && failed !== undefined)) return;
      const seed = options.seed ?? options.from + share.seeds;
      share.seeds++;
      yield [{ ...options.job, ...share.variant, seed }, share];
    }
  }

  const what = options.all ? `${variants.length} variants` : scenario;
  if (!isSingle) console.log(`${what}: seeds from ${options.from}, workers: ${options.jobs}`);
  const progress = setInterval(() => console.log(totals.progress(seconds())), PROGRESS_EVERY_MS);
  await inWorkers(options.jobs, jobs(), async ([job, share], run) => {
    const isRepeated = !isSingle && started++ % REPEAT_EVERY === 0;
    const beforeMs = performance.now();
    const outcome = await (isRepeated ? runTwiceToCheckDeterminism(job, run) : run(job));
    // A worker that crashes reports no CPU time, and its variant would get every turn.
    share.usedMs += performance.now() - beforeMs;
    const { figures } = outcome;
    totals.add(outcome, isRepeated);
    coverage.add(figures?.coverage ?? {});
    if (figures === undefined) {
      failed ??= { job, outcome };
      if (!options.shrink) printFailure(job, outcome, options.planFile);
    } else if (isSingle || options.verbose) {
      const { acknowledged, events, fingerprint } = figures;
      const line = `${options.all ? `${nameOf(share.variant)} ` : ''}seed ${job.seed} passed: ${acknowledged} acknowledged, ${events} events, trace ${fingerprint}`;
      console.log([...outcome.transcript, line].join('\n'));
    }
  });
  clearInterval(progress);

  const summary = totals.summary(seconds());
  if (options.job.hasCoverage === true) console.log(`\n${coverage.lines().join('\n')}\n`);
  if (options.all) printShares(shares);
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

function printShares(shares: readonly Share[]): void {
  for (const { variant, seeds, usedMs } of shares) {
    const time = (usedMs / 1000).toFixed(1).padStart(8);
    console.log(`  ${nameOf(variant).padEnd(40)} ${String(seeds).padStart(6)} seeds ${time} s`);
  }
}
