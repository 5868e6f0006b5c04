/** Chooses jobs, runs them, remembers their results, and prints a line for each. */
import { readFileSync } from 'node:fs';
import { messageOf } from '@relevo/base/errors';
import type { History } from './history.ts';
import type { Job } from './job.ts';
import { USAGE, readOptions } from './options.ts';
import type { Options } from './options.ts';
import { runJob } from './run-job.ts';
import type { Result, Workplace } from './run-job.ts';
import { schedule } from './schedule.ts';
import type { Sources } from './sources.ts';

const LOG_LINES_SHOWN = 120;
const TIMER_MS_MAX = 2 ** 31 - 1;
/** A change of the table can change any job. The history then leaves out those that are the same. */
const TABLE = 'test/ci/jobs.ts';

export interface Setup extends Workplace {
  readonly table: readonly Job[];
  readonly sources: Sources;
  readonly history: History;
  readonly cores: number;
  /** When the user gave the command, in ms since 1970. Installing and building count too. */
  readonly startedAtMs: number;
  readonly print: (line: string) => void;
}

/** Resolves to the exit code. */
export async function runCi(args: string[], setup: Setup): Promise<number> {
  const { print, sources, history } = setup;
  if (args.includes('--help')) {
    print(USAGE);
    return 0;
  }
  let options: Options;
  let asked: readonly Job[];
  try {
    options = readOptions(args, setup.table);
    asked = options.since === undefined ? options.jobs : covering(options.since, options, sources);
  } catch (error) {
    print(`${messageOf(error).trim()}\n.ci/run --help lists the options`);
    return 2;
  }
  if (options.list) {
    for (const job of asked) print(`${columns(job, job.seconds)}  ${stateOf(job, setup)}`);
    return 0;
  }
  if (options.mode !== 'full') {
    if (asked.length === 0) print('none of these jobs covers the change; try .ci/run full --since');
    return runAll(asked, options, setup, () => false);
  }

  const hasPassed = (job: Job): boolean =>
    history.latest(job.name, sources.fingerprint(job))?.hasPassed === true;
  const due = options.again ? asked : asked.filter((job) => !hasPassed(job));
  print(`${due.length} jobs to run; ${asked.length - due.length} have passed on this source`);
  const endedAt = new Map(due.map((job) => [job, history.latest(job.name)?.endedAt ?? '']));
  const oldestFirst = (a: Job, b: Job): number =>
    String(endedAt.get(a)).localeCompare(String(endedAt.get(b)));
  return runAll(due.toSorted(oldestFirst), options, setup, () => !asked.every(hasPassed));
}

function covering(commit: string, { jobs }: Options, sources: Sources): Job[] {
  const changed = sources.changedSince(commit);
  return jobs.filter((job) => {
    const covered = sources.coveredBy(job, changed);
    return changed.some((path) => path === TABLE || covered.has(path));
  });
}

function stateOf(job: Job, { history, sources }: Setup): string {
  const here = history.latest(job.name, sources.fingerprint(job));
  if (here !== undefined)
    return `${here.hasPassed ? 'passed' : 'FAILED'} in ${here.seconds} s, ${here.endedAt}`;
  const elsewhere = history.latest(job.name);
  return elsewhere === undefined ? 'never ran' : `changed since its run of ${elsewhere.endedAt}`;
}

/** `isAnyDue` is asked at the end, because files may have changed during the run. */
async function runAll(
  jobs: readonly Job[],
  options: Options,
  setup: Setup,
  isAnyDue: () => boolean,
): Promise<number> {
  const { print, sources, history, cores } = setup;
  const elapsedSeconds = (): number => (Date.now() - setup.startedAtMs) / 1000;
  const timeIsUp = new AbortController();
  const signal = AbortSignal.any([setup.signal, timeIsUp.signal]);
  const secondsLeft = (): number => (signal.aborted ? -1 : 60 * options.minutes - elapsedSeconds());
  const timer = setTimeout(() => timeIsUp.abort(), Math.min(1000 * secondsLeft(), TIMER_MS_MAX));
  const results = new Map<Job, Result>();
  print(`logs: ${setup.logs}, FRESH_SEED=${setup.env['FRESH_SEED']}`);

  await schedule(jobs, { cores, secondsLeft }, async (job) => {
    const [source, stamp] = [sources.fingerprint(job), sources.stamp(job)];
    const result = await runJob(job, { ...setup, signal });
    printResult(job, result, print);
    if (result.verdict === 'stopped') return;
    results.set(job, result);
    const isSameSource = sources.stamp(job) === stamp;
    if (!isSameSource) print('    its files have changed meanwhile, so it is due again');
    history.add({
      job: job.name,
      source: isSameSource ? source : 'changing',
      hasPassed: result.verdict === 'passed',
      endedAt: new Date().toISOString(),
      seconds: Math.round(result.seconds),
    });
  });
  clearTimeout(timer);

  const left = jobs.filter((job) => !results.has(job));
  // The gate must work on any machine, so there a loud skip is enough.
  const isFailure = ({ verdict }: Result): boolean =>
    verdict === 'failed' || (verdict === 'incomplete' && options.mode !== 'gate');
  const failures = [...results].filter(([, result]) => isFailure(result));
  const names = (some: readonly Job[]): string => some.map(({ name }) => name).join(' ');
  const isOutdated = left.length + failures.length === 0 && isAnyDue();
  if (isOutdated) print('files have changed during the run, so some jobs are due again');
  if (left.length > 0) print(`not run: ${names(left)}`);
  if (failures.length > 0) print(`failed: ${names(failures.map(([job]) => job))}`);
  print(`${results.size} jobs in ${Math.round(elapsedSeconds())} s`);
  const passed = sum([...results.values()].map((result) => result.passed));
  const skipped = sum([...results.values()].map((result) => result.skipped));
  const failed = sum(failures.map(([, result]) => Math.max(result.failed, 1)));
  print(`${passed} passed, ${failed} failed, ${skipped} skipped`);
  if (failed > 0) return 1;
  return left.length > 0 || isOutdated ? 3 : 0;
}

function printResult(job: Job, result: Result, print: Setup['print']): void {
  const { verdict, seconds, cpuSeconds, log } = result;
  const word = { passed: 'ok', failed: 'FAILED', incomplete: 'SKIPPED', stopped: 'stopped' };
  const tests = job.tests === undefined ? '' : `, ${result.passed} tests`;
  const load = `${(cpuSeconds / seconds).toFixed(1)} cores`;
  print(`${columns(job, seconds)}  ${load}  ${word[verdict]}${tests}`);
  if (verdict === 'incomplete') for (const line of result.leftOut) print(`    | ${line}`);
  if (verdict !== 'failed') return;
  const lines = readFileSync(log, 'utf8').trimEnd().split('\n').slice(-LOG_LINES_SHOWN);
  for (const line of [...lines, `the whole log: ${log}`]) print(`    | ${line}`);
}

const columns = ({ name }: Job, seconds: number): string =>
  `${name.padEnd(28)} ${String(Math.round(seconds)).padStart(4)} s`;

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
