/** Validates acknowledgements. All those of a request are checked before any is applied. */
import {
  JOB_DELAY_MAX_MS,
  JOB_CANCELLED_MESSAGE,
  JOB_RESULT_BYTES_MAX,
} from '@relevo/domain/queue-headers';
import type { Acknowledgement, JobReclaimAfterFailover } from './share-types.ts';
import type { UnfinishedJobs } from './unfinished-jobs.ts';

/** Returns why the acknowledgements are malformed, whatever the state of their jobs, or undefined. */
export function whyAcknowledgementsInvalid(
  acknowledgements: readonly Acknowledgement[],
): string | undefined {
  let before = -1;
  for (const each of acknowledgements) {
    const { firstOffset, lastOffset } = each;
    const areWhole = Number.isSafeInteger(firstOffset) && Number.isSafeInteger(lastOffset);
    if (!areWhole || firstOffset <= before || lastOffset < firstOffset) {
      return `the range ${firstOffset} to ${lastOffset} is invalid: send ranges in order of offset, without overlaps`;
    }
    before = lastOffset;
    const delayMs = each.type === 'release' || each.type === 'postpone' ? (each.delayMs ?? 0) : 0;
    if (!(delayMs >= 0 && delayMs <= JOB_DELAY_MAX_MS)) {
      return `offset ${firstOffset} cannot be delayed by ${delayMs} ms: use 0 to ${JOB_DELAY_MAX_MS} ms (30 days)`;
    }
    const data = dataOf(each);
    if (data === undefined) continue;
    if (lastOffset > firstOffset) {
      return `offsets ${firstOffset} to ${lastOffset} cannot share a result or progress: send one for each job`;
    }
    if (data.length > JOB_RESULT_BYTES_MAX) {
      return `the result or progress of offset ${firstOffset} has ${data.length} bytes: use at most ${JOB_RESULT_BYTES_MAX}`;
    }
  }
  return undefined;
}

function dataOf(acknowledgement: Acknowledgement): Uint8Array | undefined {
  if (acknowledgement.type === 'progress') return acknowledgement.progress;
  return acknowledgement.type === 'accept' ? acknowledgement.result : undefined;
}

/** Returns an error text unless the member has acquired all the records that it acknowledges. */
export function whyJobsNotHeldByMember(
  jobs: UnfinishedJobs,
  member: string,
  acknowledgements: readonly Acknowledgement[],
): string | undefined {
  for (const { firstOffset, lastOffset } of acknowledgements) {
    for (let offset = firstOffset; offset <= lastOffset;) {
      const range = jobs.window.find(offset);
      if (range?.member !== member || range.grant !== 0) {
        return `offset ${offset} ${explanation(jobs, member, offset)}`;
      }
      offset = range.lastOffset + 1;
    }
  }
  return undefined;
}

/** Returns why `member` may not keep a job that it got from an earlier leader, or undefined (invariant S7). */
export function whyJobNotReclaimableAfterFailover(
  jobs: UnfinishedJobs,
  member: string,
  { offset, leaderEpoch, attempt }: JobReclaimAfterFailover,
): string | undefined {
  const { state, deliveryCount, member: holder } = jobs.statusOf(offset, 0);
  // The worker repeats a claim that was granted, because it has missed the answer.
  if (holder === member && deliveryCount === attempt && jobs.window.find(offset)?.isClaimed)
    return undefined;
  if (jobs.isCancelled(offset)) return JOB_CANCELLED_MESSAGE;
  if (state === 'done' || state === 'failed') return 'the job is already finished';
  if (!jobs.claimants.awaits(member, leaderEpoch))
    return 'the worker has reported too late, or the queue was reset';
  // Only first deliveries can be missing from the stored state.
  const isLatest =
    state === 'held'
      ? holder === undefined && deliveryCount === attempt
      : deliveryCount === 0 && attempt === 1;
  return isLatest ? undefined : 'the job was released or delivered again';
}

function explanation(jobs: UnfinishedJobs, member: string, offset: number): string {
  const { state, member: holder = member } = jobs.statusOf(offset, 0);
  if (state === 'done' || state === 'failed') {
    return 'is already finished: a job can be accepted or rejected only once';
  }
  if (holder !== member) {
    return `is held by another member, "${holder}": only the holder may acknowledge it`;
  }
  return 'is not held by this member: it was released, its lock has run out, or the leader has changed. The job will be delivered again';
}
