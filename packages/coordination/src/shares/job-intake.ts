/** Makes a queue's jobs available to workers: new records from the log, and delayed jobs that have become due. */
import { DELIVER_AT_AHEAD_MAX_MS } from '@relevo/domain/queue-headers';
import type { CoordinatorTime } from '../shard.ts';
import { wasJobStarted } from './delay-page.ts';
import type { DelayedJob } from './delay-page.ts';
import { NO_KEY_HASH, UNKNOWN_KEY_HASH } from './job-window.ts';
import type { JobRange } from './job-window.ts';
import {
  appendOffsetRange,
  firstIndexWhere,
  offsetsInRange,
  singleOffsetRange,
} from './offset-ranges.ts';
import type { ShareDeliveryRules } from './share-rules.ts';
import type { OffsetRange } from './share-types.ts';
import type { UnfinishedJobs } from './unfinished-jobs.ts';

/** The leader keeps reading the log while fewer jobs than this are available. */
const READ_AHEAD_JOBS = 1_000;
/** The most jobs that a share partition keeps in memory while they wait to be delivered or dead-lettered. */
const WAITING_JOBS_MAX = 10_000;
/** A queue stops reading its log at this many stored chunks (pages) of delayed jobs: 1.6 to 6.4 million jobs. */
const DELAY_PAGES_MAX = 100_000;
/** The most delayed jobs that are added to a share partition from one record batch at a time. */
const DELAYS_PER_SCAN_MAX = 16_384;
/** The most jobs whose delay has ended that can be available at once. Further ones stay delayed meanwhile. */
const DUE_JOBS_MAX = 200;
const ORDERED_DUE_JOBS_MAX = 2_000;

/** The jobs in one record batch. Markers and aborted batches have none. */
export interface RecordBatchJobs {
  /** The offset after the batch. */
  readonly nextOffset: number;
  readonly offsets: ArrayLike<number>;
  /** The first offset of a marker or an aborted batch. Other offsets without a job have been compacted. */
  readonly hiddenOffset?: number | undefined;
  /** Whether the record is a copy for another queue or group, and so no job here. */
  isForOthersAt?(index: number): boolean;
  /** The time of the first delivery, in ms since 1970; 0: at once. */
  dueMsAt(index: number): number;
  /** A hash of the key below 2^30, or `NO_KEY_HASH`. */
  keyAt(index: number): number;
}

/** Whether to read more jobs from the log. `isStarved` means that a member got fewer jobs than it asked for. */
export function needsMoreJobs(jobs: UnfinishedJobs, isStarved: boolean): boolean {
  if (roomIn(jobs) < READ_AHEAD_JOBS || jobs.delayed.pageCount >= DELAY_PAGES_MAX) return false;
  const { available, due } = jobs.window.counts;
  return isStarved || available - due < READ_AHEAD_JOBS;
}

/** Adds the records of the log's next batch to `jobs`. Returns false if a limit was reached before its end. */
export function addBatchJobs(
  jobs: UnfinishedJobs,
  batch: RecordBatchJobs,
  rules: ShareDeliveryRules,
  wallMs: number,
): boolean {
  const { offsets, nextOffset } = batch;
  const from = jobs.endOffset;
  if (nextOffset <= from) return true;
  const room = roomIn(jobs);
  const delayed: DelayedJob[] = [];
  const runs: OffsetRange[] = [];
  const compacted: OffsetRange[] = [];
  let added = 0;
  let index = firstIndexWhere(offsets, (offset) => offset >= from);
  let next = from;
  for (; index < offsets.length && added < room && delayed.length < DELAYS_PER_SCAN_MAX; index++) {
    const offset = offsets[index] ?? 0;
    if (offset > next) compacted.push({ firstOffset: next, lastOffset: offset - 1 });
    next = offset + 1;
    if (batch.isForOthersAt?.(index) === true) continue;
    const dueMs = Math.min(batch.dueMsAt(index), wallMs + DELIVER_AT_AHEAD_MAX_MS);
    const key = rules.isOrderedByKey ? batch.keyAt(index) : UNKNOWN_KEY_HASH;
    if (dueMs > 0) {
      delayed.push({ offset, dueMs, deliveryCount: 0, key });
      continue;
    }
    added++;
    if (rules.isOrderedByKey) jobs.window.add(singleOffsetRange(offset), { key });
    else appendOffsetRange(runs, singleOffsetRange(offset));
  }
  for (const run of runs) jobs.window.add(run, { isInOneBatch: true });
  if (delayed.length > 0) jobs.delayed.add(delayed);
  jobs.endOffset = offsets[index] ?? nextOffset;
  const lastOffset = (batch.hiddenOffset ?? jobs.endOffset) - 1;
  if (lastOffset >= next) compacted.push({ firstOffset: next, lastOffset });
  for (const range of compacted) jobs.reportDeleted(range, false);
  // Adding undelayed jobs need not be persisted, because the next leader reads them from the log.
  if (delayed.length + compacted.length > 0 || jobs.window.ranges.length === 0) jobs.changed();
  return index === offsets.length;
}

/** In a key-ordered queue, returns the first offset whose record key has yet to be read from the log. */
export function firstOffsetWithUnreadKey(
  { window }: UnfinishedJobs,
  rules: ShareDeliveryRules,
): number | undefined {
  if (!rules.isOrderedByKey || window.counts.unknownKeys === 0) return undefined;
  return window.ranges.find(({ key }) => key === UNKNOWN_KEY_HASH)?.firstOffset;
}

/** Fills in jobs' missing key hashes from `batch`, which must be the log's next batch at the offset `from`. */
export function fillKeyHashes(
  { window }: UnfinishedJobs,
  from: number,
  batch: RecordBatchJobs,
): void {
  const ranges = window.isolate({ firstOffset: from, lastOffset: batch.nextOffset - 1 });
  for (const offset of ranges
    .filter(({ key }) => key === UNKNOWN_KEY_HASH)
    .flatMap(offsetsInRange)) {
    const index = firstIndexWhere(batch.offsets, (each) => each >= offset);
    const key = batch.offsets[index] === offset ? batch.keyAt(index) : NO_KEY_HASH;
    for (const range of window.isolate(singleOffsetRange(offset))) window.change(range, { key });
  }
}

/** Returns when the next delayed job is due, in ms since 1970, or Infinity while too many jobs are waiting. */
export function nextDelayedJobDueMs(jobs: UnfinishedJobs, rules: ShareDeliveryRules): number {
  const { due, archiving } = jobs.window.counts;
  const dueMax = rules.isOrderedByKey ? ORDERED_DUE_JOBS_MAX : DUE_JOBS_MAX;
  return due < dueMax && archiving < WAITING_JOBS_MAX ? jobs.delayed.nextDueMs : Infinity;
}

/** Ends a limited number of back-offs that are dated in the future, and have been counted out. */
export function endFutureDatedJobBackoffs(jobs: UnfinishedJobs, now: CoordinatorTime): void {
  for (let left = DUE_JOBS_MAX; left > 0 && jobs.delayed.endFutureBackoff(now); left--)
    jobs.changed();
}

/** Makes a limited number of delayed jobs whose time has come available to workers, earliest first. */
export function admitDueJobs(
  jobs: UnfinishedJobs,
  rules: ShareDeliveryRules,
  wallMs: number,
): void {
  for (let left = DUE_JOBS_MAX; left > 0 && nextDelayedJobDueMs(jobs, rules) <= wallMs; left--) {
    const job = jobs.delayed.takeDue(wallMs);
    if (job === undefined) return;
    const retryMs = rules.isOrderedByKey ? jobs.delayed.retryMsOf(job.key) : undefined;
    if (retryMs === undefined || wasJobStarted(job))
      jobs.window.add(singleOffsetRange(job.offset), job);
    // A failed job with the same key must be retried first, so delay this job until that retry.
    // Delay it by at least 1 ms, or with equal due times this loop would pick it again.
    else jobs.delayed.add([{ ...job, dueMs: Math.max(retryMs, job.dueMs + 1) }]);
    jobs.changed();
  }
}

/**
 * Postpones jobs whose delay has ended, but which must wait for the retry of a failed job with the
 * same key. Only a limited number of formerly delayed jobs can be available at once, so these
 * blocked jobs could otherwise leave no room for the retry that they wait for.
 */
export function postponeKeyBlockedJobs(jobs: UnfinishedJobs): void {
  const { window, delayed } = jobs;
  if (window.counts.due === 0) return;
  for (const range of window.ranges.filter(isDelayedJobRangeNowAvailable)) {
    const { firstOffset: offset, deliveryCount, key } = range;
    const retryMs = delayed.retryMsOf(key);
    if (retryMs === undefined) continue;
    if (wasJobStarted(range)) window.change(range, { dueMs: 0 });
    else {
      window.remove(range);
      delayed.add([{ offset, deliveryCount, key, dueMs: retryMs }]);
      jobs.changed();
    }
  }
}

export const isDelayedJobRangeNowAvailable = ({ state, dueMs }: JobRange): boolean =>
  state === 'available' && dueMs > 0;

function roomIn({ window }: UnfinishedJobs): number {
  const { available, due, archiving } = window.counts;
  return WAITING_JOBS_MAX - (available - due) - archiving;
}
