/** Chooses jobs, runs them, remembers their results, and prints a line for each. */
import { readFileSync } from 'node:fs';
import { errorMessageOf } from '@relevo/base/errors';
import { CAUSES_FILE, Causes } from './causes.ts';
import type { History } from './history.ts';
import { minutesOf } from './job.ts';
import type { Job } from './job.ts';
import { USAGE, readCommand } from './options.ts';
import type { RunOptions } from './options.ts';
import { runJob } from './run-job.ts';
import type { Result, Workplace } from './run-job.ts';
import { heaviestFirst, schedule } from './schedule.ts';
import type { Sources } from './sources.ts';

const LOG_LINES_SHOWN = 120;
const TIMER_MS_MAX = 2 ** 31 - 1;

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
  let options: RunOptions | undefined;
  try {
    options = answerOrChoose(args, setup);
  } catch (error) {
    setup.print(`${errorMessageOf(error).trim()}\n.ci/run --help lists the options`);
    return 2;
  }
  if (options === undefined) return 0;
  const { since } = options;
  const env = { ...setup.env, ...(since !== undefined && { SINCE: since }) };
  return runChosen(options, { ...setup, env });
}

/** Answers a command that runs no job. For any other, returns its options with the jobs that `--since` leaves. */
function answerOrChoose(args: string[], setup: Setup): RunOptions | undefined {
  const { print, sources } = setup;
  if (args.includes('--help')) {
    print(USAGE);
    return undefined;
  }
  const command = readCommand(args, setup.table);
  const causes = new Causes(setup.root, setup.history);
  // A malformed record must stop a run at its start, and not when it is summed up.
  causes.unexplained();
  if (command.mode === 'cause') {
    const run = causes.record(command.job, command.cause, command.what);
    const which = run === undefined ? 'a failure of this moment' : `the run of ${run.endedAt}`;
    print(`recorded for ${which}; commit ${CAUSES_FILE}`);
    remindOfCauses(setup);
    return undefined;
  }
  const { since } = command;
  if (command.mode === 'failures') {
    for (const line of causes.counts(since === undefined ? 0 : sources.timeOf(since))) print(line);
    return undefined;
  }
  const changed = since === undefined ? undefined : sources.changedSince(since);
  const reasonsFor = (job: Job): string[] =>
    changed === undefined || job.inHour ? [] : sources.aboutWhich(job, changed);
  const jobs = command.jobs.filter(
    (job) => changed === undefined || job.inHour || reasonsFor(job).length > 0,
  );
  if (!command.list) return { ...command, jobs };
  for (const job of jobs) {
    const minutes = `${minutesOf([job]).toFixed(1).padStart(4)} min`;
    const [reason, ...more] = reasonsFor(job);
    const why = reason === undefined ? '' : `; for ${reason}`;
    const others = more.length === 0 ? '' : ` and ${more.length} more`;
    print(`${columns(job, job.seconds)}  ${minutes}  ${stateOf(job, setup)}${why}${others}`);
  }
  print(sizeOf(jobs));
  return undefined;
}

function stateOf(job: Job, { history, sources }: Setup): string {
  const here = history.latest(job.name, sources.fingerprint(job));
  if (here !== undefined)
    return `${here.hasPassed ? 'passed' : 'FAILED'} in ${here.seconds} s, ${here.endedAt}`;
  const elsewhere = history.latest(job.name);
  return elsewhere === undefined ? 'never ran' : `changed since its run of ${elsewhere.endedAt}`;
}

const sizeOf = (jobs: readonly Job[]): string =>
  `${jobs.length} jobs, ${minutesOf(jobs).toFixed(1)} minutes by the table`;

async function runChosen(options: RunOptions, setup: Setup): Promise<number> {
  const { print, sources, history } = setup;
  const { mode, jobs } = options;
  const hasPassed = (job: Job): boolean =>
    history.latest(job.name, sources.fingerprint(job))?.hasPassed === true;
  const isAnyDue = (): boolean => !jobs.every(hasPassed);
  if (mode === 'gate' || mode === 'named') {
    if (jobs.length === 0) print('none of these jobs is about a changed file');
    return runAll([{ jobs }], options, setup, () => false);
  }
  if (mode === 'hour') {
    // Beside the gate, light jobs would keep its heavy ones waiting, and its time would mean nothing.
    const gate = { title: 'the gate', jobs: jobs.filter(({ inGate }) => inGate) };
    const rest = { title: 'the hour', jobs: heaviestFirst(jobs.filter(({ inGate }) => !inGate)) };
    return runAll([gate, rest], options, setup, isAnyDue);
  }
  const due = options.again ? jobs : jobs.filter((job) => !hasPassed(job));
  print(`to run: ${sizeOf(due)}; ${jobs.length - due.length} have passed on this source`);
  const endedAt = new Map(due.map((job) => [job, history.latest(job.name)?.endedAt ?? '']));
  const oldestFirst = (a: Job, b: Job): number =>
    String(endedAt.get(a)).localeCompare(String(endedAt.get(b)));
  return runAll([{ jobs: due.toSorted(oldestFirst) }], options, setup, isAnyDue);
}

/** Jobs that run side by side. The next stage starts when all of them have ended. */
interface Stage {
  /** If set, the summary says how long the run has taken up to this stage's end. */
  readonly title?: string;
  readonly jobs: readonly Job[];
}

/** `isAnyDue` is asked at the end, because files may have changed during the run. */
async function runAll(
  stages: readonly Stage[],
  options: RunOptions,
  setup: Setup,
  isAnyDue: () => boolean,
): Promise<number> {
  const { print, cores } = setup;
  const elapsedSeconds = (): number => (Date.now() - setup.startedAtMs) / 1000;
  const timeIsUp = new AbortController();
  const signal = AbortSignal.any([setup.signal, timeIsUp.signal]);
  const secondsLeft = (): number => (signal.aborted ? -1 : 60 * options.minutes - elapsedSeconds());
  const timer = setTimeout(() => timeIsUp.abort(), Math.min(1000 * secondsLeft(), TIMER_MS_MAX));
  const results = new Map<Job, Result>();
  const times: string[] = [];
  const commit = setup.sources.commit();
  print(`commit ${commit}, logs: ${setup.logs}, FRESH_SEED=${setup.env['FRESH_SEED']}`);

  for (const { title, jobs } of stages) {
    await schedule(jobs, { cores, secondsLeft }, async (job) => {
      const result = await runAndRemember(job, { ...setup, signal });
      if (result.verdict !== 'stopped') results.set(job, result);
    });
    if (title !== undefined) times.push(`${title} took ${(elapsedSeconds() / 60).toFixed(1)} min`);
  }
  clearTimeout(timer);

  const left = stages.flatMap(({ jobs }) => jobs).filter((job) => !results.has(job));
  // The gate must work on any machine, so there a loud skip is enough.
  const isFailure = ({ verdict }: Result): boolean =>
    verdict === 'failed' || (verdict === 'incomplete' && options.mode !== 'gate');
  const failures = [...results].filter(([, result]) => isFailure(result));
  const names = (some: readonly Job[]): string => some.map(({ name }) => name).join(' ');
  const isOutdated = left.length + failures.length === 0 && isAnyDue();
  if (isOutdated) print('files have changed during the run, so some jobs are due again');
  if (left.length > 0) print(`not run: ${names(left)}`);
  if (failures.length > 0) print(`failed: ${names(failures.map(([job]) => job))}`);
  remindOfCauses(setup);
  print(`${results.size} jobs in ${Math.round(elapsedSeconds())} s`);
  if (times.length > 0) print(`on ${commit}, ${times.join(', and ')}`);
  const passed = sum([...results.values()].map((result) => result.passed));
  const skipped = sum([...results.values()].map((result) => result.skipped));
  const failed = sum(failures.map(([, result]) => Math.max(result.failed, 1)));
  print(`${passed} passed, ${failed} failed, ${skipped} skipped`);
  if (failed > 0) return 1;
  return left.length > 0 || isOutdated ? 3 : 0;
}

async function runAndRemember(job: Job, setup: Setup): Promise<Result> {
  const { print, sources, history } = setup;
  const [source, stamp, commit] = [sources.fingerprint(job), sources.stamp(job), sources.commit()];
  const result = await runJob(job, setup);
  printResult(job, result, print);
  if (result.verdict === 'stopped') return result;
  const isSameSource = sources.stamp(job) === stamp;
  if (!isSameSource) print('    its files have changed meanwhile, so it is due again');
  const seed = setup.env['FRESH_SEED'] ?? '-';
  history.add({
    job: job.name,
    source: isSameSource ? source : 'changing',
    hasPassed: result.verdict === 'passed',
    ...(result.verdict === 'failed' && { failure: { commit, seed } }),
    endedAt: new Date().toISOString(),
    seconds: Math.round(result.seconds),
  });
  return result;
}

function remindOfCauses({ root, history, print }: Setup): void {
  const jobs = new Causes(root, history).unexplained().map(({ job }) => job);
  if (jobs.length === 0) return;
  print(`failures without a cause: ${jobs.join(' ')}`);
  print('    record each with: .ci/run cause JOB product|test|machine WHAT');
}

function printResult(job: Job, result: Result, print: Setup['print']): void {
  const { verdict, seconds, cpuSeconds, log } = result;
  const word = { passed: 'ok', failed: 'FAILED', incomplete: 'SKIPPED', stopped: 'stopped' };
  const tests = job.tests === undefined ? '' : `, ${result.passed} tests`;
  const load = `${(cpuSeconds / seconds).toFixed(1)} cores`;
  print(`${columns(job, seconds)}  ${load}  ${word[verdict]}${tests}`);
  const leftOut = verdict === 'incomplete' ? result.leftOut : [];
  for (const line of [...leftOut, ...result.notes]) print(`    | ${line}`);
  if (verdict !== 'failed') return;
  const lines = readFileSync(log, 'utf8').trimEnd().split('\n').slice(-LOG_LINES_SHOWN);
  for (const line of [...lines, `the whole log: ${log}`]) print(`    | ${line}`);
}

const columns = ({ name }: Job, seconds: number): string =>
  `${name.padEnd(28)} ${String(Math.round(seconds)).padStart(4)} s`;

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
