/**
 * Why jobs have failed. A run is remembered only on its machine, but its cause goes into a file of
 * the repository, so that the counts add up over all machines. The file has one line for each
 * failure, with tabs between the fields of `COLUMNS`.
 */
import { appendFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { History, Run } from './history.ts';

export const CAUSES_FILE = 'test/ci/failures.tsv';
const COLUMNS = ['ended', 'job', 'cause', 'commit', 'seed', 'what'];

const CAUSES = ['product', 'test', 'machine'] as const;
export type Cause = (typeof CAUSES)[number];
export const isCause = (word: unknown): word is Cause => CAUSES.some((cause) => cause === word);

interface Failure {
  readonly endedAt: string;
  readonly job: string;
  /** Undefined: nobody has recorded it yet. */
  readonly cause: Cause | undefined;
}

export class Causes {
  readonly #file: string;
  readonly #history: History;

  constructor(root: string, history: History) {
    this.#file = join(root, CAUSES_FILE);
    this.#history = history;
  }

  /** The failed runs of this machine that have no cause, the oldest first. */
  unexplained(): Run[] {
    const explained = new Set(this.#recorded().map(({ job, endedAt }) => `${job} ${endedAt}`));
    return this.#history
      .runs()
      .filter(({ job, endedAt, failure }) => failure && !explained.has(`${job} ${endedAt}`));
  }

  /**
   * Explains the job's latest failure that has no cause, and returns that run. Without one, as for a
   * failure on another machine, it records a failure of this moment.
   */
  record(job: string, cause: Cause, what: string): Run | undefined {
    const run = this.unexplained().findLast((each) => each.job === job);
    const { commit = '-', seed = '-' } = run?.failure ?? {};
    const line = [run?.endedAt ?? new Date().toISOString(), job, cause, commit, seed, what];
    const rows = existsSync(this.#file) ? [line] : [COLUMNS, line];
    mkdirSync(dirname(this.#file), { recursive: true });
    appendFileSync(this.#file, rows.map((row) => `${row.join('\t')}\n`).join(''));
    return run;
  }

  /** A table in Markdown: the failures since that time by job and cause, the most frequent first. */
  counts(sinceMs: number): string[] {
    const open = this.unexplained().map(({ job, endedAt }) => ({ job, endedAt, cause: undefined }));
    const failures = [...this.#recorded(), ...open].filter(
      ({ endedAt }) => Date.parse(endedAt) >= sinceMs,
    );
    if (failures.length === 0) return ['no job has failed'];
    const of = (job: string): Failure[] => failures.filter((failure) => failure.job === job);
    const jobs = [...new Set(failures.map(({ job }) => job))]
      .toSorted()
      .toSorted((a, b) => of(b).length - of(a).length);
    const countsIn = (some: readonly Failure[]): number[] =>
      [...CAUSES, undefined].map((cause) => some.filter((each) => each.cause === cause).length);
    return [
      ['job', ...CAUSES, 'no cause yet'],
      ['---', ...CAUSES.map(() => '--:'), '--:'],
      ...jobs.map((job) => [job, ...countsIn(of(job))]),
      ['all', ...countsIn(failures)],
    ].map((cells) => `| ${cells.join(' | ')} |`);
  }

  /** Throws if a line is malformed, because counts without it would be wrong. */
  #recorded(): Failure[] {
    const lines = existsSync(this.#file) ? readFileSync(this.#file, 'utf8').split('\n') : [];
    return lines
      .filter((line) => line !== '' && line !== COLUMNS.join('\t'))
      .map((line) => {
        const [endedAt = '', job = '', cause] = line.split('\t');
        if (isCause(cause) && !Number.isNaN(Date.parse(endedAt))) return { endedAt, job, cause };
        const fields = `${COLUMNS.join(', ')}, with tabs between them`;
        throw new Error(`a line of ${CAUSES_FILE} must have ${fields}; mend this one:\n${line}`);
      });
  }
}
