/** The command line of `.ci/run`. */
import { parseArgs } from 'node:util';
import type { Job } from './job.ts';

export const USAGE = `.ci/run                 the gate: what must pass before a merge
.ci/run full            all jobs that have not passed on this source; first those that ran longest ago
.ci/run JOB…            only these jobs, in this order

  --since COMMIT        only jobs that cover a file that this branch has changed since that commit
  --minutes N           ends within N minutes; the next run goes on with the jobs that are left
  --again               with full: also the jobs that have passed
  --list                runs nothing, and shows the jobs with their state

Exit codes: 0 all have passed, 1 a job has failed, 2 wrong options, 3 jobs are left.
Logs go to $CI_LOGS (default: a new temporary folder). $FRESH_SEED repeats the seeds of an earlier run.`;

export interface Options {
  readonly mode: 'gate' | 'full' | 'named';
  readonly jobs: readonly Job[];
  readonly since: string | undefined;
  readonly minutes: number;
  readonly again: boolean;
  readonly list: boolean;
}

/** Throws if the command line is wrong. */
export function readOptions(args: string[], table: readonly Job[]): Options {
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
  const minutes = Number(values.minutes ?? Infinity);
  if (!(minutes > 0))
    throw new Error(`--minutes must be a number above 0, not "${values.minutes}"`);
  const common = { since: values.since, minutes, again: values.again, list: values.list };
  if (positionals.length === 0)
    return { ...common, mode: 'gate', jobs: table.filter(({ inGate }) => inGate) };
  if (positionals.join() === 'full') return { ...common, mode: 'full', jobs: table };
  const unknown = positionals.find((name) => !table.some((job) => job.name === name));
  if (unknown !== undefined)
    throw new Error(`there is no job "${unknown}"; .ci/run full --list shows all`);
  return {
    ...common,
    mode: 'named',
    jobs: [...new Set(positionals)].flatMap((name) => table.filter((job) => job.name === name)),
  };
}
