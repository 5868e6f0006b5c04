/** `--mutations` runs each row of MUTATIONS.md. `--repin` also replaces the seeds that a change of timing has made useless. */
import { readFileSync, writeFileSync } from 'node:fs';
import { messageOf } from '@relevo/base/errors';
import type { Outcome, RunJob } from '@relevo/simulation/tools/job';
import { catchingSeed, mutationRows, withSeed } from '@relevo/simulation/tools/mutation-table';
import { rowsOf } from './options.ts';
import type { Options } from './options.ts';
import { inWorkers } from './workers.ts';

const PAGE = 'packages/simulation/MUTATIONS.md';

/** Returns whether every mutation is caught. Writes each new seed at once, so it may be interrupted. */
export async function runMutations(options: Options): Promise<boolean> {
  const { job, isScenarioGiven, jobs, repin } = options;
  const rows = rowsOf(mutationRows(readFileSync(PAGE, 'utf8')), options)
    .filter(({ mutation }) => job.mutation === undefined || mutation === job.mutation)
    .filter(({ scenario }) => !isScenarioGiven || scenario === job.scenario);
  const outcomes = new Map<string, Promise<Outcome>>();
  let caught = 0;
  await inWorkers(jobs, rows.values(), async (row, run) => {
    const name = row.mutation.padEnd(36);
    try {
      const seed = await catchingSeed(row, cached(run, outcomes), repin ? options.seeds : 0);
      if (seed !== row.seed)
        writeFileSync(PAGE, withSeed(readFileSync(PAGE, 'utf8'), row.mutation, seed));
      console.log(`${name} seed ${seed}${seed === row.seed ? '' : `, was ${row.seed}`}`);
      caught++;
    } catch (error) {
      console.log(`${name} NOT CAUGHT: ${messageOf(error)}`);
    }
  });
  console.log(`${caught} of ${rows.length} matching mutations in ${PAGE} are caught`);
  if (caught < rows.length && !repin)
    console.log('after a change of timing, "npm run simulate -- --repin" finds new seeds');
  return caught > 0 && caught === rows.length;
}

/** Many rows have the same seed. Its run without a mutation always ends the same way, so once is enough. */
function cached(run: RunJob, outcomes: Map<string, Promise<Outcome>>): RunJob {
  return (job) => {
    if (job.mutation !== undefined) return run(job);
    const key = JSON.stringify(job);
    const outcome = outcomes.get(key) ?? run(job);
    outcomes.set(key, outcome);
    return outcome;
  };
}
