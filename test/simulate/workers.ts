/** Runs jobs in other processes. If one crashes or hangs, its seed has failed, and the next job gets a new process. */
import { fork } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { rmSync } from 'node:fs';
import { getPriority } from 'node:os';
import { setFlagsFromString } from 'node:v8';
import { defined } from '@relevo/base/assert';
import { failedOutcome, runJob } from '@relevo/simulation/tools/job';
import type { Job, Outcome, RunJob } from '@relevo/simulation/tools/job';
import { bundleSimulator } from '../../scripts/bundle-simulator.mjs';
import { readRecorded, recordingsIn } from '../upgrade/recorded-cluster.ts';
import type { RecordedCluster } from '../upgrade/recorded-cluster.ts';
import { allMutations, mutatedSources } from './mutation-list.ts';

export const WORKER_ARGUMENT = '--worker';
/**
 * A seed takes seconds. One that takes this long is in an endless loop. With a low priority, as
 * beside other jobs of `.ci/run`, it may get only a twentieth of a core.
 */
const JOB_MINUTES_MAX = getPriority() > 0 ? 60 : 10;

/** The program of a worker. */
export function serveJobs(): void {
  // A run spreads over thousands of functions, and optimizing the lukewarm ones costs more than it saves.
  // Later versions do not have this flag.
  if (process.versions.node.startsWith('20.')) setFlagsFromString('--interrupt-budget=250000');
  let loaded: RecordedCluster[] | undefined;
  const recordings = (): RecordedCluster[] =>
    (loaded ??= recordingsIn('test/upgrade/recordings').map(readRecorded));
  process.on('disconnect', () => process.exit());
  process.on(
    'message',
    (job: Job) => void runJob(job, { recordings }).then((outcome) => process.send?.(outcome)),
  );
}

/** Gives `body` a worker for one job at a time. `node`: the path of its Node.js binary. */
export async function withWorker<Result>(
  body: (run: RunJob) => Promise<Result>,
  node: string = process.execPath,
): Promise<Result> {
  let plain: ChildProcess | undefined;
  let mutant: Mutant | undefined;
  const running = (child: ChildProcess | undefined, program: string): ChildProcess =>
    child?.connected === true && !child.killed ? child : start(program, node);
  try {
    return await body(async (job) => {
      if (job.mutation === undefined) {
        plain = running(plain, process.argv[1] ?? '');
        return ask(plain, job);
      }
      if (mutant?.name !== job.mutation) {
        discard(mutant);
        mutant = await bundleMutant(job.mutation);
      }
      mutant.child = running(mutant.child, mutant.program);
      return ask(mutant.child, job);
    });
  } finally {
    plain?.kill('SIGKILL');
    discard(mutant);
  }
}

/** A bundle of the simulator with one mutation, and the process that runs it. */
interface Mutant {
  readonly name: string;
  readonly program: string;
  child?: ChildProcess;
}

async function bundleMutant(name: string): Promise<Mutant> {
  const mutation = allMutations().find((one) => one.name === name);
  const replaced = mutatedSources(defined(mutation, `mutation ${name}`));
  return { name, program: await bundleSimulator(process.cwd(), replaced) };
}

function discard(mutant: Mutant | undefined): void {
  mutant?.child?.kill('SIGKILL');
  if (mutant !== undefined) rmSync(mutant.program, { force: true });
}

/** Handles the items in order, with up to `jobs` workers at once. */
export async function inWorkers<Item>(
  jobs: number,
  items: IterableIterator<Item>,
  handle: (item: Item, run: RunJob) => Promise<void>,
): Promise<void> {
  const work = async (run: RunJob): Promise<void> => {
    for (const item of items) await handle(item, run);
  };
  await Promise.all(Array.from({ length: jobs }, () => withWorker(work)));
}

const start = (program: string, execPath: string): ChildProcess =>
  fork(program, [WORKER_ARGUMENT], {
    execPath,
    // Most objects of a run die young.
    execArgv: [...process.execArgv, '--max-semi-space-size=64'],
  });

function ask(child: ChildProcess, job: Job): Promise<Outcome> {
  return new Promise((resolve) => {
    const settle = (outcome: Outcome): void => {
      clearTimeout(timer);
      child.off('message', settle).off('exit', onExit).off('error', onError);
      resolve(outcome);
    };
    const fail = (what: string): void => {
      settle(failedOutcome(`the worker process ${what}`));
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
