/** Runs one job: provides what it needs, runs its command, and judges the result. */
import { appendFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Job } from './job.ts';
import { countsOf } from './report.ts';
import type { Counts } from './report.ts';
import { shell } from './shell.ts';

/** A job that takes this long hangs. The fixed part is for its first run, which installs servers. */
const limitSeconds = ({ seconds, cores }: Job): number =>
  cores === 'spare' ? 3 * 3600 : 900 + 3 * seconds;

/** Runs a command with its output in the log of the job that has asked. Resolves to whether it has succeeded. */
export type Try = (command: string) => Promise<boolean>;

/** `missing`: the machine cannot have it, and why. Otherwise the variables that jobs get. */
export type Provided = { readonly missing: string } | { readonly env: NodeJS.ProcessEnv };

export interface Workplace {
  readonly root: string;
  readonly logs: string;
  readonly env: NodeJS.ProcessEnv;
  /** Ends the whole run. */
  readonly signal: AbortSignal;
  /** Rejects if the machine can have it, but the installation fails. */
  readonly provide: (need: string, attempt: Try) => Promise<Provided>;
}

export interface Result extends Counts {
  /** `incomplete`: nothing has failed, but something was left out. `stopped`: it has not run to its end. */
  readonly verdict: 'passed' | 'failed' | 'incomplete' | 'stopped';
  readonly log: string;
  readonly seconds: number;
  readonly cpuSeconds: number;
}

/** Never rejects. */
export async function runJob(job: Job, workplace: Workplace): Promise<Result> {
  const log = join(workplace.logs, `${job.name}.log`);
  const counts: Counts = { passed: 0, failed: 0, skipped: 0, leftOut: [], notes: [] };
  const nothing = { ...counts, log, seconds: 0, cpuSeconds: 0 };
  const startedMs = performance.now();
  const hung = new AbortController();
  const timer = setTimeout(() => hung.abort(), 1000 * limitSeconds(job));
  const signal = AbortSignal.any([workplace.signal, hung.signal]);
  let result: Result;
  try {
    writeFileSync(log, '');
    result = { ...nothing, ...(await provideAndRun(job, { ...workplace, signal }, log)) };
  } catch (error) {
    appendFileSync(log, `${String(error)}\n`);
    result = { ...nothing, verdict: 'failed', failed: 1 };
  }
  clearTimeout(timer);
  if (hung.signal.aborted) appendFileSync(log, `stopped after ${limitSeconds(job)} s: it hangs\n`);
  if (workplace.signal.aborted) result = { ...nothing, verdict: 'stopped' };
  return { ...result, seconds: (performance.now() - startedMs) / 1000 };
}

async function provideAndRun(
  job: Job,
  { root: cwd, logs, signal, provide, env: common }: Workplace,
  log: string,
): Promise<Partial<Result> & Pick<Result, 'verdict'>> {
  const env = { ...common };
  const attempt: Try = async (command) =>
    (await shell(command, { cwd, env, log, signal })).code === 0;
  for (const need of job.needs ?? []) {
    const provided = await provide(need, attempt);
    if ('missing' in provided)
      return { verdict: 'incomplete', skipped: 1, leftOut: [`it needs ${provided.missing}`] };
    Object.assign(env, provided.env);
  }

  const report = job.tests === undefined ? undefined : join(logs, `${job.name}.json`);
  let { command } = job;
  if (report !== undefined) {
    rmSync(report, { force: true });
    env['TEST_REPORT'] = report;
    command += ' --reporter=default --reporter=json --outputFile.json="$TEST_REPORT"';
  }
  const hasLowPriority = job.cores === 'spare';
  const { code, cpuSeconds } = await shell(command, { cwd, env, log, signal, hasLowPriority });
  if (code !== 0)
    appendFileSync(log, `${job.command}: ${code === null ? 'killed' : `exit code ${code}`}\n`);
  const counts = countsOf(code === 0, { log, report });
  if (counts.failed > 0) return { ...counts, cpuSeconds, verdict: 'failed' };
  return { ...counts, cpuSeconds, verdict: counts.leftOut.length > 0 ? 'incomplete' : 'passed' };
}
