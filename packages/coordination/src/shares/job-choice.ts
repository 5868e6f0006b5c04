/** Chooses a share group member's next jobs: first those whose delay has ended, then the others by offset. */
import { isDue } from './job-intake.ts';
import { NO_KEY } from './job-window.ts';
import type { JobRange } from './job-window.ts';
import { sizeOf } from './offset-ranges.ts';
import type { ShareRules } from './share-rules.ts';
import type { OffsetRange } from './share-types.ts';
import type { UnfinishedJobs } from './unfinished-jobs.ts';

export interface Demand {
  readonly member: string;
  /** The current leader epoch, if the member can present its jobs to the next leader. */
  readonly claimEpoch?: number | undefined;
  readonly maxRecords: number;
  /** Whether `maxRecords` is a hard limit. If false, it may be exceeded to complete a record batch. */
  readonly isStrict: boolean;
  /** Only jobs below this offset are handed out. A new leader's high watermark can briefly lag behind its jobs. */
  readonly highWatermark: number;
}

export interface Choice {
  /** The chosen jobs, in order of offset. */
  readonly ranges: readonly OffsetRange[];
  /** Whether no job is left for any member once the chosen ones are taken. */
  readonly isExhausted: boolean;
}

export function choose(jobs: UnfinishedJobs, demand: Demand, rules: ShareRules): Choice {
  const { window } = jobs;
  const locks = rules.locksMax - window.counts.acquired;
  const wanted = Math.min(demand.maxRecords, locks);
  const ranges: OffsetRange[] = [];
  let taken = 0;
  let isExhausted = true;
  let hasSuspect: boolean | undefined;
  for (const range of inTurn(jobs, rules)) {
    const room = (range.isInOneBatch && !demand.isStrict ? locks : wanted) - taken;
    const { firstOffset } = range;
    let count = Math.min(sizeOf(range), room, demand.highWatermark - firstOffset);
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
    if (count < sizeOf(range) || taken >= wanted) isExhausted = false;
    if (taken >= wanted) break;
  }
  return { ranges: ranges.sort((a, b) => a.firstOffset - b.firstOffset), isExhausted };
}

/** Whether some job could be handed out, if a member asked and a lock were free. */
export const hasFreeJob = (jobs: UnfinishedJobs, rules: ShareRules): boolean =>
  inTurn(jobs, rules).next().done !== true;

/**
 * Whether a job may be crashing its workers: its last delivery was never acknowledged, and it has
 * only one attempt left (two, if the delivery limit is above three). A worker gets such jobs one at
 * a time, so that a crash caused by one does not use up the last attempts of the others.
 */
function isSuspect({ wasAbandoned, deliveryCount, state }: JobRange, rules: ShareRules): boolean {
  const failures = state === 'acquired' ? deliveryCount - 1 : deliveryCount;
  const limit = rules.deliveryCountLimit;
  return wasAbandoned && failures >= limit - (limit > 3 ? 2 : 1);
}

function* inTurn(jobs: UnfinishedJobs, rules: ShareRules): Generator<JobRange> {
  let ranges = rules.isOrderedByKey ? firstOfFreeKeys(jobs) : jobs.window.ranges;
  if (jobs.window.counts.due > 0) {
    const all = [...ranges];
    yield* all.filter(isDue).sort((a, b) => a.dueMs - b.dueMs);
    ranges = all;
  }
  for (const range of ranges) if (range.state === 'available' && range.dueMs === 0) yield range;
}

/** Yields each record key's first available job, unless a job with that key is acquired or awaits a retry. */
function* firstOfFreeKeys({ window, delayed }: UnfinishedJobs): Iterable<JobRange> {
  const taken = new Set<number>();
  for (const { state, key } of window.ranges) if (state === 'acquired') taken.add(key);
  for (const range of window.ranges) {
    const { state, key } = range;
    if (state !== 'available' || (key !== NO_KEY && taken.has(key))) continue;
    taken.add(key);
    if (delayed.retryMsOf(key) === undefined) yield range;
  }
}
