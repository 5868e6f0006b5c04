/** One run of one seed. Jobs and outcomes are plain data, so that worker processes can run them. */
import { errorMessageOf } from '@relevo/base/errors';
import type { SimulationRunStats } from '../cluster/run.ts';
import { SCENARIOS } from '../scenarios.ts';
import type { ScenarioName } from '../scenarios.ts';
import type { SwarmOptions } from '../swarm/swarm-run.ts';
import { withSimulationObserver } from '../world/observer.ts';
import type { SimulationObserver } from '../world/observer.ts';
import { SimulationFailure } from '../world/simulation-world.ts';
import type { LogLine } from '../world/simulation-world.ts';
import { SimulationRunCoverage } from './coverage.ts';
import { scenarioPlannerOf } from './planners.ts';
import { SimulationTranscript } from './transcript.ts';

export interface SimulationJob {
  readonly scenario: ScenarioName;
  readonly seed: number | string;
  readonly profile?: string | undefined;
  /** The name of a deliberate bug, for mutation testing. The job must run on a build that contains this bug. */
  readonly mutation?: string | undefined;
  /** Replaces the plan that the seed would draw. */
  readonly plan?: unknown;
  /** Which transcript to return. Default: a short one, and only if the run fails. */
  readonly transcript?: 'short' | 'full' | undefined;
  /** Whether to count the run's error codes and state changes for the coverage report. Default: false. */
  readonly hasCoverage?: boolean;
}

/** The result of one job. It has either `figures` or a `failure`. */
export interface SimulationOutcome {
  readonly figures?: SimulationRunStats;
  readonly failure?: { readonly message: string; readonly stack: string };
  readonly transcript: readonly string[];
  readonly cpuMs: number;
}

export type SimulationJobRunner = (job: SimulationJob) => Promise<SimulationOutcome>;

/** Runs the job in this process. Never rejects. */
export async function runSimulationJob(
  job: SimulationJob,
  { recordings }: Pick<SwarmOptions, 'recordings'> = {},
): Promise<SimulationOutcome> {
  const { scenario, seed, profile, plan } = job;
  const transcript = new SimulationTranscript(job.transcript === 'full');
  const coverage = job.hasCoverage === true ? new SimulationRunCoverage() : undefined;
  const observer: SimulationObserver = {
    note: (timeMs, kind, target, text) => transcript.add({ timeMs, kind, target, text }),
    received: (message) => coverage?.received(message),
  };
  const options = { profile, recordings, onLog: (line: LogLine) => coverage?.logged(line) };
  const run = (): Promise<SimulationRunStats> =>
    plan === undefined
      ? SCENARIOS[scenario](seed, options)
      : scenarioPlannerOf(scenario).run(seed, plan, options);
  const before = cpuMs();
  try {
    const figures = await withSimulationObserver(observer, run);
    return {
      figures: { ...figures, coverage: { ...figures.coverage, ...coverage?.counts() } },
      transcript: job.transcript === undefined ? [] : transcript.lines(),
      cpuMs: cpuMs() - before,
    };
  } catch (error) {
    const { cause, transcript: own } =
      error instanceof SimulationFailure ? error : { cause: error, transcript: [] };
    const lines = transcript.lines();
    return {
      failure: {
        message: errorMessageOf(error),
        stack: cause instanceof Error ? (cause.stack ?? '') : '',
      },
      // If no lines were captured, use the transcript that came with the scenario's error.
      transcript: lines.length > 0 ? lines : own,
      cpuMs: cpuMs() - before,
    };
  }
}

/** The outcome of a run that failed outside the simulated world. */
export const failedSimulationOutcome = (message: string): SimulationOutcome => ({
  failure: { message, stack: '' },
  transcript: [],
  cpuMs: 0,
});

/** Runs the job twice. Returns the first outcome, or a failure if the second one differs. */
export async function runTwiceToCheckDeterminism(
  job: SimulationJob,
  run: SimulationJobRunner,
): Promise<SimulationOutcome> {
  const first = await run(job);
  const [one, other] = [first, await run(job)].map(
    ({ figures, failure }) => figures?.fingerprint ?? failure?.message,
  );
  if (one === other) return first;
  return failedSimulationOutcome(
    `two runs of the same seed differ: ${one} and ${other}; something bypasses the ports, ` +
      'or keeps state between runs',
  );
}

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}
