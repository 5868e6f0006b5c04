/** `--compare`: a seed must give the same trace hash in two processes, whatever each of them has run before. */
import { SCENARIOS, isScenarioName } from '@relevo/simulation/scenarios';
import type { SimulationJob, SimulationOutcome } from '@relevo/simulation/tools/job';
import { seedsOf } from './options.ts';
import type { Options } from './options.ts';
import { withWorker } from './workers.ts';

/** Returns whether all seeds pass with equal hashes. */
export async function compareNodes(options: Options): Promise<boolean> {
  const scenarios = options.isScenarioGiven
    ? [options.job.scenario]
    : Object.keys(SCENARIOS).filter(isScenarioName);
  const jobs = scenarios.flatMap((scenario) =>
    [...seedsOf(options)].map((seed) => ({ ...options.job, scenario, seed })),
  );
  const [here, there] = await Promise.all([
    runAll(jobs, process.execPath),
    runAll(jobs.toReversed(), options.compare),
  ]);
  let equal = 0;
  for (const job of jobs) {
    const [one, other] = [here.get(job), there.get(job)];
    const isEqual = one?.figures !== undefined && courseOf(one) === courseOf(other);
    if (isEqual) equal++;
    const verdict = isEqual
      ? courseOf(one)
      : `FAILED: ${courseOf(one)} here, ${courseOf(other)} there`;
    console.log(`${job.scenario.padEnd(20)} seed ${job.seed}  ${verdict}`);
  }
  console.log(
    `${equal} of ${jobs.length} runs are equal with Node.js ${process.version} and ${options.compare}`,
  );
  return equal === jobs.length;
}

const courseOf = (outcome: SimulationOutcome | undefined): string | undefined =>
  outcome?.figures?.fingerprint ?? outcome?.failure?.message;

const runAll = (
  jobs: readonly SimulationJob[],
  node: string | undefined,
): Promise<Map<SimulationJob, SimulationOutcome>> =>
  withWorker(
    async (run) => {
      const outcomes = new Map<SimulationJob, SimulationOutcome>();
      for (const job of jobs) outcomes.set(job, await run(job));
      return outcomes;
    },
    { node },
  );
