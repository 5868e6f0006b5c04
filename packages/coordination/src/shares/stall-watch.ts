/**
 * Finds the job that holds up a whole share partition.
 *
 * A leader keeps a limited number of jobs in memory. If that room is full and none of them can be
 * handed out, every later job waits, whatever its key. Below the limit, a job that is postponed or
 * slow delays only its own key, as its user has asked for, so that is no stall. Neither is a busy
 * key that fills the room but moves on.
 */
import type { CoordinatorTime } from '../shard.ts';
import { hasFreeJob } from './job-choice.ts';
import { firstOffsetWithUnreadKey, nextDelayedJobDueMs, needsMoreJobs } from './job-intake.ts';
import { offsetRangeSize } from './offset-ranges.ts';
import type { ShareDeliveryRules } from './share-rules.ts';
import type { SharePartitionBlockingJob } from './share-types.ts';
import type { UnfinishedJobs } from './unfinished-jobs.ts';

/** The time between two looks, each of which can visit 10,000 jobs. */
const LOOK_EVERY_MS = 2_000;
/** A job is reported after this long, like a problem in the SDK's `health()`. */
const LASTING_MS = 5_000;
/** A job that a worker is running gets as long as the SDK gives a handler. */
const RUNNING_MS = 30_000;
/** A job can be free for a moment between two attempts. Its time goes on if it is seen again this soon. */
const GAP_MS = 3 * LOOK_EVERY_MS;

type Blocker = Omit<SharePartitionBlockingJob, 'forMs'>;

export class QueueStallWatch {
  stall: SharePartitionBlockingJob | undefined;
  #lookedMs = -Infinity;
  #last: { readonly offset: number; readonly sinceMs: number; readonly seenMs: number } | undefined;

  /** Brings `stall` up to date, unless that was done a moment ago. */
  refresh(
    jobs: UnfinishedJobs,
    rules: ShareDeliveryRules,
    { monotonicMs: nowMs, wallMs }: CoordinatorTime,
  ): void {
    if (nowMs - this.#lookedMs < LOOK_EVERY_MS) return;
    this.#lookedMs = nowMs;
    this.stall = undefined;
    const blocker = isStarved(jobs, rules, wallMs) ? blockerIn(jobs) : undefined;
    if (blocker === undefined) return;
    const last = this.#last;
    const isSame = last?.offset === blocker.offset && nowMs - last.seenMs <= GAP_MS;
    const sinceMs = isSame ? last.sinceMs : nowMs;
    this.#last = { offset: blocker.offset, sinceMs, seenMs: nowMs };
    const forMs = Math.round(nowMs - sinceMs);
    if (forMs >= (blocker.cause === 'holding' ? RUNNING_MS : LASTING_MS))
      this.stall = { ...blocker, forMs };
  }
}

/** Whether the leader has no job to hand out, and no room for further ones from the log or for those that are due. */
function isStarved(jobs: UnfinishedJobs, rules: ShareDeliveryRules, wallMs: number): boolean {
  const isDueKeptOut =
    jobs.delayed.nextDueMs <= wallMs && nextDelayedJobDueMs(jobs, rules) > wallMs;
  if (needsMoreJobs(jobs, true) && !isDueKeptOut) return false;
  return firstOffsetWithUnreadKey(jobs, rules) === undefined && !hasFreeJob(jobs, rules);
}

/** Returns the job with the most others behind it. */
function blockerIn({ window, delayed }: UnfinishedJobs): Blocker | undefined {
  const counts = new Map<number, number>();
  let [key, waiting] = [0, 0];
  for (const range of window.ranges) {
    if (range.state !== 'available') continue;
    const count = (counts.get(range.key) ?? 0) + offsetRangeSize(range);
    counts.set(range.key, count);
    if (count > waiting) [key, waiting] = [range.key, count];
  }
  const none = { waiting, deliverAtMs: undefined, holder: undefined };
  const { archiving } = window.counts;
  const dead = archiving > waiting && window.ranges.find(({ state }) => state === 'archiving');
  if (dead)
    return { ...none, cause: 'unavailable', offset: dead.firstOffset, waiting: archiving - 1 };
  const held = window.ranges.find((range) => range.state === 'acquired' && range.key === key);
  if (held) return { ...none, cause: 'holding', offset: held.firstOffset, holder: held.member };
  // If no job waits for its key, then delayed jobs have filled the room.
  const [job] = waiting > 0 ? [delayed.retryOf(key)] : delayed.between(0, Infinity);
  if (job === undefined) return undefined;
  const cause = job.deliveryCount > 0 && job.isPostponed !== true ? 'failing' : 'postponed';
  return { ...none, cause, offset: job.offset, deliverAtMs: Math.ceil(job.dueMs) };
}
