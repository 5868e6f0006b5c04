/** Prints a failed seed with the command that replays it, and shrinks its plan. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { SimulationJob, SimulationOutcome } from '@relevo/simulation/tools/job';
import { scenarioPlannerOf } from '@relevo/simulation/tools/planners';
import { simulationFailureSignatureOf, shrinkPlan } from '@relevo/simulation/tools/shrink';
import { withWorker } from './workers.ts';

/** How many lines a failure among many seeds prints. Its replay prints all. */
const TRANSCRIPT_LINES = 60;

export function printFailure(
  job: SimulationJob,
  { failure, transcript }: SimulationOutcome,
  planFile: string | undefined,
): void {
  const { scenario, profile, mutation, seed } = job;
  const replay = Object.entries({ scenario, profile, mutation, seed, plan: planFile }).flatMap(
    ([name, value]) => (value === undefined ? [] : [`--${name} ${value}`]),
  );
  const lines = [
    '',
    ...(job.transcript === undefined ? transcript.slice(-TRANSCRIPT_LINES) : transcript),
    `seed ${seed} FAILED: ${failure?.message}`,
    ...(failure?.stack.match(/^ +at .*/gm) ?? []),
    `commit ${commit()}, Node.js ${process.version}`,
    `replay: npm run simulate -- ${replay.join(' ')}`,
    '',
  ];
  console.log(lines.join('\n'));
}

export async function shrinkFailure(job: SimulationJob, outcome: SimulationOutcome): Promise<void> {
  const planner = scenarioPlannerOf(job.scenario);
  const checker = simulationFailureSignatureOf(outcome.failure?.message ?? '');
  const drawn = job.plan ?? planner.draw(job.seed, job.profile);
  console.log(
    `shrinking seed ${job.seed}, a plan of ${planner.describe(drawn).length} lines that fails with: ${checker}`,
  );
  let last = outcome;
  const { plan, runs, isMinimal } = await withWorker((run) =>
    shrinkPlan(
      drawn,
      (each) => planner.smaller(each),
      async (each) => {
        const next = await run({ ...job, plan: each });
        if (
          next.failure === undefined ||
          simulationFailureSignatureOf(next.failure.message) !== checker
        )
          return false;
        console.log(`  a smaller plan of ${planner.describe(each).length} lines fails too`);
        last = next;
        return true;
      },
    ),
  );
  const file = join(mkdtempSync(join(tmpdir(), 'relevo-plan-')), 'plan.json');
  writeFileSync(file, `${JSON.stringify(plan, null, 2)}\n`);
  printFailure(job, last, file);
  console.log([`the plan after ${runs} runs:`, ...planner.describe(plan)].join('\n  '));
  if (!isMinimal) console.log('It may shrink further: replay it with --shrink.');
}

function commit(): string {
  const { status, stdout } = spawnSync('git', ['describe', '--always', '--dirty'], {
    encoding: 'utf8',
  });
  return status === 0 ? stdout.trim() : 'unknown (not a git checkout)';
}
