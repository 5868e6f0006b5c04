/** `--kept`: runs the seeds that once found a bug. */
import { readFileSync } from 'node:fs';
import type { ScenarioName } from '@relevo/simulation/scenarios';
import { printFailure } from './failures.ts';
import type { Options } from './options.ts';
import { inWorkers } from './workers.ts';

const FILE = 'packages/simulation/kept-seeds.json';

interface KeptSeed {
  readonly scenario: ScenarioName;
  readonly seed: number;
  /** What it found. */
  readonly why: string;
}

/** Returns whether all of them pass. */
export async function runKeptSeeds({ jobs }: Options): Promise<boolean> {
  const kept = JSON.parse(readFileSync(FILE, 'utf8')) as readonly KeptSeed[];
  let passed = 0;
  await inWorkers(jobs, kept.values(), async ({ scenario, seed, why }, run) => {
    const outcome = await run({ scenario, seed });
    const hasPassed = (outcome.figures?.acknowledged ?? 0) > 0;
    console.log(`${hasPassed ? 'passed' : 'FAILED'}  ${scenario}, seed ${seed}: ${why}`);
    if (hasPassed) passed++;
    else if (outcome.failure === undefined) console.log('no record was acknowledged');
    else printFailure({ scenario, seed }, outcome, undefined);
  });
  console.log(`${passed} of ${kept.length} seeds in ${FILE} have passed`);
  return passed > 0 && passed === kept.length;
}
