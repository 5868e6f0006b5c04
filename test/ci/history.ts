/**
 * The jobs that have run to their end on this machine, one line of JSON for each. A line is only
 * written when a job ends by itself, so a job that was killed has not run.
 */
import { appendFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';

export interface Run {
  readonly job: string;
  /** The fingerprint of its sources. */
  readonly source: string;
  readonly hasPassed: boolean;
  /** Set if it has failed. A job that has left something out has neither passed nor failed. */
  readonly failure?: { readonly commit: string; readonly seed: string };
  readonly endedAt: string;
  readonly seconds: number;
}

export class History {
  readonly #file: string;

  constructor(file: string) {
    this.#file = file;
  }

  add(run: Run): void {
    mkdirSync(dirname(this.#file), { recursive: true });
    // The break comes first, so that a line that a crash has cut cannot swallow this one.
    appendFileSync(this.#file, `\n${JSON.stringify(run)}`);
  }

  /** The latest run of a job: on this source, or on any. */
  latest(job: string, source?: string): Run | undefined {
    return this.runs().findLast(
      (run) => run.job === job && (source === undefined || run.source === source),
    );
  }

  /** The oldest first. */
  runs(): Run[] {
    const lines = existsSync(this.#file) ? readFileSync(this.#file, 'utf8').split('\n') : [];
    return lines.flatMap((line) => parsed(line) ?? []);
  }
}

/** Undefined: the line is empty or cut. */
function parsed(line: string): Run | undefined {
  try {
    return JSON.parse(line);
  } catch {
    return undefined;
  }
}
