/** `--mutations` runs each mutation with its seed. `--repin` also replaces the seeds that a change of timing has made useless. */
import { readFileSync, writeFileSync } from 'node:fs';
import { errorMessageOf } from '@relevo/base/errors';
import type { SimulationOutcome, SimulationJobRunner } from '@relevo/simulation/tools/job';
import { changeSince, changedMutations } from './changed-mutations.ts';
import { allMutations, withSeed } from './mutation-list.ts';
import type { Mutation } from './mutation-list.ts';
import { chosenMutations } from './options.ts';
import type { Options } from './options.ts';
import { inWorkers } from './workers.ts';

/** Returns whether every mutation is caught. Writes each new seed at once, so it may be interrupted. */
export async function runMutations(options: Options): Promise<boolean> {
  const { job, isScenarioGiven, jobs, repin, since, atMost } = options;
  const matching = chosenMutations(allMutations(), options)
    .filter(({ name }) => job.mutation === undefined || name === job.mutation)
    .filter(({ caughtBy }) => !isScenarioGiven || caughtBy.scenario === job.scenario);
  const due = since === undefined ? matching : changedMutations(matching, changeSince(since));
  if (due.length === 0 && matching.length > 0) {
    console.log(`no mutation is new, or edits a file that has changed since ${since}`);
    return true;
  }
  const chosen = due.slice(0, atMost);
  const left = due.slice(atMost).map(({ name }) => name);
  if (left.length > 0) {
    console.log(`NOTE: ${left.length} of ${due.length} mutations are left out: ${left.join(' ')}`);
    const all = `npm run simulate -- --mutations${since === undefined ? '' : ` --since ${since}`}`;
    console.log(`NOTE: this runs them too: ${all}`);
  }
  const outcomes = new Map<string, Promise<SimulationOutcome>>();
  let caught = 0;
  const tryOut = async (mutation: Mutation, run: SimulationJobRunner): Promise<void> => {
    const { name, listedIn, caughtBy } = mutation;
    try {
      const seed = await catchingSeed(mutation, cached(run, outcomes), repin ? options.seeds : 0);
      const isNew = seed !== caughtBy.seed;
      if (isNew) writeFileSync(listedIn, withSeed(readFileSync(listedIn, 'utf8'), name, seed));
      console.log(`${name.padEnd(36)} seed ${seed}${isNew ? `, was ${caughtBy.seed}` : ''}`);
      caught++;
    } catch (error) {
      console.log(`${name.padEnd(36)} NOT CAUGHT: ${errorMessageOf(error)}`);
    }
  };
  await inWorkers(jobs, chosen.values(), tryOut, { mutations: chosen });
  console.log(`${caught} of ${chosen.length} matching mutations are caught`);
  if (caught < chosen.length && !repin)
    console.log('after a change of timing, "npm run simulate -- --repin" finds new seeds');
  return caught > 0 && caught === chosen.length;
}

/** The wrong text of a mutation is not type-checked. These errors mean that it no longer fits the code around it. */
const OUTDATED = / is not defined| is not a function/;

/**
 * A seed that fails with the mutation as its entry says, and passes without it: that of the entry,
 * or else the lowest one up to `seedsMax`. Rejects if there is none, or if the seed also fails
 * without the mutation.
 */
async function catchingSeed(
  mutation: Mutation,
  run: SimulationJobRunner,
  seedsMax: number,
): Promise<number> {
  const { name, caughtBy, says } = mutation;
  const { scenario, profile, seed: listed } = caughtBy;
  let other = '';
  for (const seed of new Set([listed, ...Array.from({ length: seedsMax }, (_, at) => at + 1)])) {
    const { failure } = await run({ scenario, profile, seed, mutation: name });
    if (failure === undefined) continue;
    if (OUTDATED.test(failure.message))
      throw new Error(`update its wrong text: ${failure.message}`);
    other ||= `; another failure was: ${failure.message}`;
    if (!new RegExp(says).test(failure.message)) continue;
    const plain = await run({ scenario, profile, seed });
    if (plain.failure === undefined) return seed;
    throw new Error(`${scenario} fails without the mutation too: ${plain.failure.message}`);
  }
  const tried = seedsMax === 0 ? `seed ${listed}` : `seeds 1 to ${seedsMax}`;
  throw new Error(`${scenario}, ${tried}: no failure matches /${says}/${other}`);
}

/** Many mutations have the same seed. Its run without a mutation always ends the same way, so once is enough. */
function cached(
  run: SimulationJobRunner,
  outcomes: Map<string, Promise<SimulationOutcome>>,
): SimulationJobRunner {
  return (job) => {
    if (job.mutation !== undefined) return run(job);
    const key = JSON.stringify(job);
    const outcome = outcomes.get(key) ?? run(job);
    outcomes.set(key, outcome);
    return outcome;
  };
}
