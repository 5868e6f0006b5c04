/** The acknowledgements for one leader, until it has answered them. Equal ones for neighbouring offsets become a range. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import type { HeldJob, AcknowledgementFailure, AcknowledgementCallback } from './held-job.ts';
import type {
  JobAction,
  JobAcknowledgementResult,
  JobRangeAcknowledgement,
} from './leader-messages.ts';

/** The most offset ranges acknowledged in one message. Each may carry a 16 KiB job result: 8 MiB in all. */
const RANGES_MAX = 500;

export interface PendingAcknowledgement {
  readonly job: HeldJob;
  readonly action: JobAction;
  done: AcknowledgementCallback | undefined;
  /** Set if the acknowledgement was sent before, and may have taken effect: why that was not confirmed. */
  whyInDoubt?: string;
  /** Set after the first failure that a change of leader can cause: the monotonic time when retries end. */
  retryEndMs?: number;
}

/** Reports the outcome of an acknowledgement, unless that was done before. */
export function settleAcknowledgement(
  entry: PendingAcknowledgement,
  failure: AcknowledgementFailure | undefined,
): void {
  const { done, whyInDoubt, action } = entry;
  entry.done = undefined;
  // A repeated accept or reject may be refused only because its first copy has finished the job.
  const isUnknown = failure !== undefined && whyInDoubt !== undefined && action.case !== 'renew';
  done?.(
    isUnknown
      ? { code: 'REQUEST_TIMED_OUT', message: `${whyInDoubt}; then: ${failure.message}` }
      : failure,
  );
}

/** Whether an action may be sent twice. The others return the job, so a copy could hit its next delivery. */
const isRepeatable = ([{ action }]: Range): boolean =>
  action.case === 'accept' || action.case === 'reject' || action.case === 'renew';

type Range = [PendingAcknowledgement, ...PendingAcknowledgement[]];

export class PendingAcknowledgements {
  /** How long to retry after a failure that a change of leader can cause. 0: the cluster takes no claims. */
  retryForMs = 0;
  #unsent: Range[] = [];
  /** The acknowledgements that the leader could not take for now, until they are retried. */
  #throttled: Range[] = [];
  readonly #sent = new Map<number, Range>();
  /** Sent acknowledgements that also go to a new leader. Only a confirmation from the old leader still counts. */
  readonly #withdrawn = new Map<number, Range>();
  #nextId = 1;
  #size = 0;

  /** The number of acknowledgements that the leader has not answered yet, counted per job. */
  get size(): number {
    return this.#size;
  }

  get hasUnsent(): boolean {
    return this.#unsent.length > 0;
  }

  /** The jobs whose acknowledgements wait for the leader's answer. */
  sentJobs(): HeldJob[] {
    return [...this.#sent.values()].flat().map(({ job }) => job);
  }

  add(entry: PendingAcknowledgement): void {
    this.#size++;
    const last = this.#unsent.at(-1);
    if (last !== undefined && continues(last, entry)) last.push(entry);
    else this.#unsent.push([entry]);
  }

  /** Returns the acknowledgements for the next message to the leader, and marks them as sent. */
  takeUnsent(): JobRangeAcknowledgement[] {
    return this.#unsent.splice(0, RANGES_MAX).map((range) => {
      const [{ job, action }] = range;
      const { partition, offset: firstOffset } = job.record;
      const id = this.#nextId++;
      this.#sent.set(id, range);
      const lastOffset = firstOffset + range.length - 1;
      return { id, action, topicId: job.topicId, partition, firstOffset, lastOffset };
    });
  }

  answered({ id, error, message }: JobAcknowledgementResult, nowMs: number): void {
    const range = this.#sent.get(id);
    if (range === undefined) {
      if (error === 0)
        for (const entry of this.#withdrawn.get(id) ?? []) settleAcknowledgement(entry, undefined);
      this.#withdrawn.delete(id);
      return;
    }
    this.#sent.delete(id);
    const failure = error === 0 ? undefined : { code: errorCodeFromWireNumber(error), message };
    if (failure?.code === 'INVALID_RECORD_STATE' && range.length > 1) {
      // One lost lock makes the leader refuse the whole range, so each job is sent again alone.
      for (const entry of range) this.#unsent.push([{ ...entry, action: { ...entry.action } }]);
    } else if (failure?.code === 'THROTTLED') this.#throttled.push(range);
    else if (failure === undefined) this.#settle(range, failure);
    else this.#retryOrFail(range, failure, nowMs);
  }

  /** Removes and returns the acknowledgements that must go to the new leader of their jobs. */
  takeForHandover(hasMoved: (job: HeldJob) => boolean): PendingAcknowledgement[] {
    const entries: PendingAcknowledgement[] = [];
    for (const [id, range] of this.#sent) {
      if (!hasMoved(range[0].job)) continue;
      if (!isRepeatable(range)) {
        range[0].retryEndMs = -Infinity;
        continue;
      }
      this.#sent.delete(id);
      this.#withdrawn.set(id, range);
      for (const entry of range) {
        entry.whyInDoubt ??= 'its partition got a new leader';
        entries.push(entry);
      }
    }
    this.retryThrottled();
    const unsent = this.#unsent.filter(([{ job }]) => hasMoved(job)).flat();
    this.#unsent = this.#unsent.filter(([{ job }]) => !hasMoved(job));
    this.#size -= entries.length + unsent.length;
    return [...entries, ...unsent];
  }

  /** Queues the throttled acknowledgements again. Call it from a timer. */
  retryThrottled(): void {
    this.#unsent = [...this.#throttled, ...this.#unsent];
    this.#throttled = [];
  }

  /** Fails unsent acknowledgements whose job lock has expired. The leader could apply them to a redelivery. */
  failExpired(nowMs: number, failure: AcknowledgementFailure): void {
    const isExpired = ([{ job }]: Range): boolean => nowMs >= job.lockEndMs;
    const expired = this.#unsent.filter(isExpired);
    if (expired.length > 0) this.#unsent = this.#unsent.filter((range) => !isExpired(range));
    for (const range of expired) this.#settle(range, failure);
  }

  /** Retries or fails the acknowledgements that are in flight. Call it when the stream to the leader has ended. */
  failSent(why: string, nowMs: number): void {
    const ranges = [...this.#sent.values()];
    this.#sent.clear();
    this.#withdrawn.clear();
    for (const range of ranges)
      this.#retryOrFail(range, { code: 'REQUEST_TIMED_OUT', message: why }, nowMs);
  }

  failUnsent(failure: AcknowledgementFailure): void {
    this.retryThrottled();
    const ranges = this.#unsent;
    this.#unsent = [];
    for (const range of ranges) this.#settle(range, failure);
  }

  #retryOrFail(range: Range, failure: AcknowledgementFailure, nowMs: number): void {
    const { code } = failure;
    const isUnknown = code === 'REQUEST_TIMED_OUT';
    const mayWork = isUnknown
      ? isRepeatable(range)
      : code === 'NOT_LEADER_OR_FOLLOWER' || code === 'LEADER_NOT_AVAILABLE';
    if (!mayWork || nowMs >= (range[0].retryEndMs ??= nowMs + this.retryForMs))
      return this.#settle(range, failure);
    if (isUnknown) for (const entry of range) entry.whyInDoubt ??= failure.message;
    this.#throttled.push(range);
  }

  #settle(range: Range, failure: AcknowledgementFailure | undefined): void {
    this.#size -= range.length;
    for (const entry of range) settleAcknowledgement(entry, failure);
  }
}

/**
 * Whether an acknowledgement can be appended to `range`: it is for the next offset, with the same
 * action. `===` is enough to compare actions, because those without a payload are shared constants.
 */
function continues(range: Range, { job, action }: PendingAcknowledgement): boolean {
  const [first] = range;
  return (
    action === first.action &&
    job.lockEndMs === first.job.lockEndMs &&
    job.leaderEpoch === first.job.leaderEpoch &&
    job.record.offset === first.job.record.offset + range.length &&
    job.record.partition === first.job.record.partition &&
    job.topicId === first.job.topicId
  );
}
