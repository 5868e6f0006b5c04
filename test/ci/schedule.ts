/** Runs jobs side by side. Whenever one ends, the first jobs that fit the free cores and the time left start. */
import { coresOf } from './job.ts';
import type { Job } from './job.ts';

/** A job's cores are an average, and its idle moments would be wasted without a little more. */
const OVERCOMMIT = 1.15;
/**
 * How many more jobs than cores may run. Even a job that mostly waits needs whole cores while its
 * brokers start, and the average of a job that was starved is too low.
 */
const EXTRA_JOBS_MAX = 1;

export interface Limits {
  readonly cores: number;
  readonly secondsLeft: () => number;
}

/** `run` must not reject. Jobs that no longer fit the time never start. */
export async function schedule(
  jobs: readonly Job[],
  { cores, secondsLeft }: Limits,
  run: (job: Job) => Promise<void>,
): Promise<void> {
  const waiting = new Set(jobs);
  const running = new Map<Job, Promise<unknown>>();
  do {
    for (const job of waiting) {
      if (job.seconds > secondsLeft() || !fits(job, [...running.keys()], cores)) continue;
      waiting.delete(job);
      running.set(
        job,
        run(job).finally(() => running.delete(job)),
      );
    }
    if (running.size === 0) return;
    await Promise.race(running.values());
  } while (waiting.size + running.size > 0);
}

/** The order for a fixed set of jobs. Light and short ones come last, because they fit into any gap. */
export const heaviestFirst = (jobs: readonly Job[]): Job[] =>
  jobs.toSorted((a, b) => coresOf(b) - coresOf(a) || b.seconds - a.seconds);

function fits(job: Job, running: readonly Job[], cores: number): boolean {
  if (job.occupies !== undefined && running.some(({ occupies }) => occupies === job.occupies))
    return false;
  const isSpare = (each: Job): boolean => each.cores === 'spare';
  if (isSpare(job)) return running.filter(isSpare).length < cores;
  const others = running.filter((each) => !isSpare(each));
  if (others.length >= cores + EXTRA_JOBS_MAX) return false;
  const load = [job, ...others].reduce(
    (sum, each) => sum + (typeof each.cores === 'number' ? each.cores : Infinity),
    0,
  );
  return others.length === 0 || load <= cores * OVERCOMMIT;
}
