/**
 * Cancels jobs (invariant S6). A waiting or delayed job is removed at once. Two kinds must be
 * remembered in `jobs.cancelled`: jobs that the queue has not read from the log yet, and running
 * jobs. A running job keeps its lock until its worker has stopped, so that the next job with its
 * key does not start beside it.
 */
import { ApiError } from '@relevo/base/errors';
import { firstIndexWhere, singleOffsetRange } from './offset-ranges.ts';
import type { UnfinishedJobs } from './unfinished-jobs.ts';

/** The most cancelled jobs of one share partition that the queue has not reached yet. */
const CANCELLED_MAX = 10_000;

/** Cancels the job at `offset`. Returns false if it was already finished or cancelled. Throws an ApiError at the limit. */
export function markJobCancelled(jobs: UnfinishedJobs, offset: number): boolean {
  const { cancelled } = jobs;
  const { state, deliveryCount } = jobs.statusOf(offset, Infinity);
  if (state === 'done' || state === 'failed' || jobs.isCancelled(offset)) return false;
  if (offset >= jobs.endOffset && cancelled.length >= CANCELLED_MAX) {
    const message = `the partition already has ${CANCELLED_MAX} cancelled jobs that the queue has not reached: let the workers catch up, or skip the backlog with a reset`;
    throw new ApiError('POLICY_VIOLATION', message);
  }
  jobs.window.isolate(singleOffsetRange(offset));
  cancelled.splice(
    firstIndexWhere(cancelled, (each) => each > offset),
    0,
    offset,
  );
  jobs.reportCancellation(offset, 'cancelling', deliveryCount);
  jobs.changed();
  return true;
}

/** Finishes the cancelled jobs that the queue has read and that no worker runs. Returns how many. */
export function dropCancelledJobs(jobs: UnfinishedJobs): number {
  const { cancelled, window, delayed } = jobs;
  const before = cancelled.length;
  for (const offset of jobs.cancelledInReach()) {
    const [range] = window.isolate(singleOffsetRange(offset));
    if (range?.state === 'acquired' && range.grant === 0) continue;
    if (range === undefined) delayed.removeSome(offset, offset + 1);
    else window.remove(range);
    clearJobCancellationMark(jobs, offset, 'cancelled');
    jobs.changed();
  }
  return before - cancelled.length;
}

/** Takes an offset out of `jobs.cancelled`. With `done`, the cancellation has had no effect, and leaves no trace. */
export function clearJobCancellationMark(
  jobs: UnfinishedJobs,
  offset: number,
  type: 'cancelled' | 'done',
): void {
  jobs.cancelled.splice(jobs.cancelled.indexOf(offset), 1);
  jobs.reportCancellation(offset, type === 'done' ? undefined : type);
}
