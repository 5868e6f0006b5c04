/**
 * Chooses a share group member's next jobs (invariant S9). They wait in two lines, which take turns:
 * the due jobs, whose delay has ended, by their time, and the new ones by offset.
 */
import { isDelayedJobRangeNowAvailable } from './job-intake.ts';
import { NO_KEY_HASH } from './job-window.ts';
import type { JobRange } from './job-window.ts';
import { offsetsInRange, singleOffsetRange, offsetRangeSize } from './offset-ranges.ts';
import type { ShareDeliveryRules } from './share-rules.ts';
import type { OffsetRange } from './share-types.ts';
import type { UnfinishedJobs } from './unfinished-jobs.ts';

export interface JobAcquireRequest {
  readonly member: string;
  /** The current leader epoch, if the member can present its jobs to the next leader. */
  readonly claimEpoch?: number | undefined;
  readonly maxRecords: number;
  /** Whether `maxRecords` is a hard limit. If false, it may be exceeded to complete a record batch. */
  readonly isStrict: boolean;
  /** Only jobs below this offset are handed out. A new leader's high watermark can briefly lag behind its jobs. */
  readonly highWatermark: number;
}

export interface JobChoice {
  /** The chosen jobs, in order of offset. */
  readonly ranges: readonly OffsetRange[];
  /** Whether no job is left for any member once the chosen ones are taken. */
  readonly isExhausted: boolean;
}

/** Each line gets half of the wanted jobs, and what the other leaves. `isDueNext` decides about an odd one. */
export function chooseJobs(
  jobs: UnfinishedJobs,
  demand: JobAcquireRequest,
  rules: ShareDeliveryRules,
  isDueNext = true,
): JobChoice {
  const { window } = jobs;
  const locks = rules.locksMax - window.counts.acquired;
  const wanted = Math.min(demand.maxRecords, locks);
  const ranges: OffsetRange[] = [];
  let taken = 0;
  let isExhausted = true;
  let hasSuspect: boolean | undefined;
  const take = (range: JobRange): void => {
    const room = (range.isInOneBatch && !demand.isStrict ? locks : wanted) - taken;
    const { firstOffset } = range;
    let count = Math.min(offsetRangeSize(range), room, demand.highWatermark - firstOffset);
    if (isSuspect(range, rules)) {
      hasSuspect ??= window.ranges.some(
        (each) => each.member === demand.member && isSuspect(each, rules),
      );
      count = Math.min(count, hasSuspect ? 0 : 1);
      hasSuspect = true;
    }
    if (count > 0) {
      ranges.push({ firstOffset, lastOffset: firstOffset + count - 1 });
      taken += count;
    }
    if (count < offsetRangeSize(range)) isExhausted = false;
  };
  const { due, others } = linesOf(jobs, rules);
  const takeDue = (upTo: number): void => {
    for (let job = due.at(-1); job !== undefined && taken < upTo; job = due.at(-1)) {
      take(job);
      due.pop();
    }
  };
  takeDue(isDueNext ? Math.ceil(wanted / 2) : Math.floor(wanted / 2));
  for (const range of others) {
    if (taken >= wanted) break;
    if (isNew(range)) take(range);
  }
  takeDue(wanted);
  isExhausted &&= taken < wanted;
  return { ranges: ranges.sort((a, b) => a.firstOffset - b.firstOffset), isExhausted };
}

/** Whether some job could be handed out, if a member asked and a lock were free. */
export function hasFreeJob(jobs: UnfinishedJobs, rules: ShareDeliveryRules): boolean {
  const { due, others } = linesOf(jobs, rules);
  if (due.length > 0) return true;
  for (const range of others) if (isNew(range)) return true;
  return false;
}

/**
 * Whether a job may be crashing its workers: its last delivery was never acknowledged, and it has
 * failed three times, or has only one attempt left (two, if the delivery limit is four). A worker gets
 * such jobs one at a time, so that a crash caused by one does not use up the attempts of the others.
 */
function isSuspect(
  { wasAbandoned, deliveryCount, state }: JobRange,
  rules: ShareDeliveryRules,
): boolean {
  const failures = state === 'acquired' ? deliveryCount - 1 : deliveryCount;
  const limit = rules.deliveryCountLimit;
  return wasAbandoned && failures >= Math.min(3, limit - (limit > 3 ? 2 : 1));
}

/** `due` has single jobs, the earliest last. The new jobs are among `others`. */
function linesOf(
  jobs: UnfinishedJobs,
  rules: ShareDeliveryRules,
): { readonly due: JobRange[]; readonly others: Iterable<JobRange> } {
  const ranges = rules.isOrderedByKey ? firstOfFreeKeys(jobs) : jobs.window.ranges;
  if (jobs.window.counts.due === 0) return { due: [], others: ranges };
  const others = [...ranges];
  const due = others.filter(isDelayedJobRangeNowAvailable).flatMap(singleJobsOf);
  return { due: due.sort((a, b) => a.dueMs - b.dueMs).reverse(), others };
}

/** A new leader loads neighbouring due jobs as one range. */
const singleJobsOf = (range: JobRange): JobRange | JobRange[] =>
  offsetRangeSize(range) === 1
    ? range
    : offsetsInRange(range).map((offset) => ({ ...range, ...singleOffsetRange(offset) }));

const isNew = ({ state, dueMs }: JobRange): boolean => state === 'available' && dueMs === 0;

/** Yields each record key's first available job, unless a job with that key is acquired or awaits a retry. */
function* firstOfFreeKeys({ window, delayed }: UnfinishedJobs): Iterable<JobRange> {
  const taken = new Set<number>();
  for (const { state, key } of window.ranges) if (state === 'acquired') taken.add(key);
  for (const range of window.ranges) {
    const { state, key } = range;
    if (state !== 'available' || (key !== NO_KEY_HASH && taken.has(key))) continue;
    taken.add(key);
    if (delayed.retryMsOf(key) === undefined) yield range;
  }
}
