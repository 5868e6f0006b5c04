/** Runs jobs in other processes. If one crashes or hangs, its seed has failed, and the next job gets a new process. */
import { fork } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { getPriority } from 'node:os';
import { failedSimulationOutcome, runSimulationJob } from '@relevo/simulation/tools/job';
import type {
  SimulationJob,
  SimulationOutcome,
  SimulationJobRunner,
} from '@relevo/simulation/tools/job';
import { MUTATION_VARIABLE } from '../../scripts/bundle-simulator.mjs';
import { readRecorded, recordingsIn } from '../upgrade/recorded-cluster.ts';
import type { RecordedCluster } from '../upgrade/recorded-cluster.ts';
import { MutantPrograms } from './mutant-programs.ts';
import type { Mutation } from './mutation-list.ts';

export const WORKER_ARGUMENT = '--worker';
/**
 * A seed takes seconds. One that takes this long is in an endless loop. With a low priority, as
 * beside other jobs of `.ci/run`, it may get only a twentieth of a core.
 */
const JOB_MINUTES_MAX = getPriority() > 0 ? 60 : 10;

/** The program of a worker. */
export function serveJobs(): void {
  let loaded: RecordedCluster[] | undefined;
  const recordings = (): RecordedCluster[] =>
    (loaded ??= recordingsIn('test/upgrade/recordings').map(readRecorded));
  process.on('disconnect', () => process.exit());
  process.on(
    'message',
    (job: SimulationJob) =>
      void runSimulationJob(job, { recordings }).then((outcome) => process.send?.(outcome)),
  );
}

interface WorkerOptions {
  /** The path of the worker's Node.js binary. Default: that of this process. */
  readonly node?: string | undefined;
  /** The mutations that the jobs will name. They share one bundle, which takes longer to make than most seeds to run. */
  readonly mutations?: readonly Mutation[];
}

/** Gives `body` a worker for one job at a time. */
export async function withWorker<Result>(
  body: (run: SimulationJobRunner) => Promise<Result>,
  { node = process.execPath, mutations = [] }: WorkerOptions = {},
): Promise<Result> {
  let plain: ChildProcess | undefined;
  let mutant: { readonly name: string; readonly child: ChildProcess } | undefined;
  const programs = new MutantPrograms(mutations);
  try {
    return await body(async (job) => {
      const name = job.mutation;
      if (name === undefined) {
        if (plain === undefined || !isRunning(plain)) plain = start(process.argv[1] ?? '', node);
        return ask(plain, job);
      }
      if (mutant?.name !== name || !isRunning(mutant.child)) {
        mutant?.child.kill('SIGKILL');
        mutant = { name, child: start(await programs.with(name), node, name) };
      }
      return ask(mutant.child, job);
    });
  } finally {
    plain?.kill('SIGKILL');
    mutant?.child.kill('SIGKILL');
    programs.delete();
  }
}

/** Handles the items in order, with up to `jobs` workers at once. */
export async function inWorkers<Item>(
  jobs: number,
  items: IterableIterator<Item>,
  handle: (item: Item, run: SimulationJobRunner) => Promise<void>,
  options: WorkerOptions = {},
): Promise<void> {
  const work = async (run: SimulationJobRunner): Promise<void> => {
    for (const item of items) await handle(item, run);
  };
  await Promise.all(Array.from({ length: jobs }, () => withWorker(work, options)));
}

const isRunning = (child: ChildProcess): boolean => child.connected && !child.killed;

const start = (program: string, execPath: string, mutation?: string): ChildProcess =>
  fork(program, [WORKER_ARGUMENT], {
    execPath,
    env: { ...process.env, [MUTATION_VARIABLE]: mutation },
    // Most objects of a run die young.
    execArgv: [...process.execArgv, '--max-semi-space-size=64'],
  });

function ask(child: ChildProcess, job: SimulationJob): Promise<SimulationOutcome> {
  return new Promise((resolve) => {
    const settle = (outcome: SimulationOutcome): void => {
      clearTimeout(timer);
      child.off('message', settle).off('exit', onExit).off('error', onError);
      resolve(outcome);
    };
    const fail = (what: string): void => {
      settle(failedSimulationOutcome(`the worker process ${what}`));
      if (child.pid !== undefined) child.kill('SIGKILL');
    };
    const onExit = (code: number | null, signal: string | null): void =>
      fail(`ended with ${signal ?? `exit code ${code}`}`);
    const onError = (error: Error): void => fail(`cannot be used: ${error.message}`);
    const timer = setTimeout(
      () => fail(`did not finish the seed in ${JOB_MINUTES_MAX} minutes`),
      JOB_MINUTES_MAX * 60_000,
    );
    child.on('message', settle).on('exit', onExit).on('error', onError);
    child.send(job, (error) => error && onError(error));
  });
}
