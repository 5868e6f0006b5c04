/** The command line of `.ci/run`. */
import { parseArgs } from 'node:util';
import { isCause } from './causes.ts';
import type { Cause } from './causes.ts';
import type { Job } from './job.ts';

export const USAGE = `.ci/run                 the gate: what must pass before a merge
.ci/run hour            the gate and a fixed set of jobs: what must pass before a release
.ci/run --since COMMIT  the jobs beyond the hour that are about a file that has changed since then
.ci/run data            the jobs that guard data
.ci/run full            all jobs
.ci/run JOB…            only these jobs, in this order

--since alone, data and full leave out the jobs that have passed on this source, and start with
those that have gone longest without a run.

  --since COMMIT        of the jobs beyond the hour, only those about a changed file; the hour
                        runs the mutations of files changed since then (default: the last release)
  --minutes N           ends within N minutes; the next run goes on with the jobs that are left
  --again               also the jobs that have passed
  --list                runs nothing, and shows the jobs with their minutes and their state

.ci/run cause JOB product|test|machine WHAT   records why the job has failed
.ci/run failures [--since COMMIT]             counts the failures by job and cause

Exit codes: 0 all have passed, 1 a job has failed, 2 wrong options, 3 jobs are left.
Logs go to $CI_LOGS (default: a new temporary folder).
$FRESH_SEED repeats the seeds of an earlier run.`;

export type Command =
  | RunOptions
  | { readonly mode: 'failures'; readonly since: string | undefined }
  | { readonly mode: 'cause'; readonly job: string; readonly cause: Cause; readonly what: string };

export interface RunOptions {
  /** `due` leaves out the jobs that have passed on this source. The others run all of theirs. */
  readonly mode: 'gate' | 'hour' | 'named' | 'due';
  readonly jobs: readonly Job[];
  readonly since: string | undefined;
  readonly minutes: number;
  readonly again: boolean;
  readonly list: boolean;
}

/** Throws if the command line is wrong. */
export function readCommand(args: string[], table: readonly Job[]): Command {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      since: { type: 'string' },
      minutes: { type: 'string' },
      again: { type: 'boolean', default: false },
      list: { type: 'boolean', default: false },
    },
  });
  const { since, again, list } = values;
  if (positionals[0] === 'cause') return readCause(positionals.slice(1), table);
  if (positionals.join() === 'failures') return { mode: 'failures', since };
  const minutes = Number(values.minutes ?? Infinity);
  if (!(minutes > 0))
    throw new Error(`--minutes must be a number above 0, not "${values.minutes}"`);
  return { since, minutes, again, list, ...readJobs(positionals, since !== undefined, table) };
}

function readJobs(
  words: readonly string[],
  hasSince: boolean,
  table: readonly Job[],
): Pick<RunOptions, 'mode' | 'jobs'> {
  switch (words.join()) {
    case '':
      return hasSince
        ? { mode: 'due', jobs: table.filter(({ inHour }) => !inHour) }
        : { mode: 'gate', jobs: table.filter(({ inGate }) => inGate) };
    case 'hour':
      return { mode: 'hour', jobs: table.filter(({ inHour }) => inHour) };
    case 'data':
      return { mode: 'due', jobs: table.filter(({ guardsData }) => guardsData) };
    case 'full':
      return { mode: 'due', jobs: table };
    default:
      return { mode: 'named', jobs: [...new Set(words.map((name) => jobNamed(name, table)))] };
  }
}

function readCause([name, cause, ...words]: readonly string[], table: readonly Job[]): Command {
  const what = words.join(' ').replaceAll(/\s+/g, ' ').trim();
  if (name === undefined || !isCause(cause) || what === '')
    throw new Error(
      'give the job, then product, test or machine, then what has happened. For example:\n' +
        '.ci/run cause doors test "it expected the text of an older error"',
    );
  return { mode: 'cause', job: jobNamed(name, table).name, cause, what };
}

function jobNamed(name: string, table: readonly Job[]): Job {
  const found = table.find((job) => job.name === name);
  if (found === undefined)
    throw new Error(`there is no job "${name}"; .ci/run full --list shows all`);
  return found;
}
