/** The acknowledgements for one leader, until it has answered them. Equal ones for neighbouring offsets become a range. */
import { errorCodeOf } from '@relevo/base/errors';
import type { HeldJob, JobFailure, OnOutcome } from './held-job.ts';
import type { JobAction, JobOutcome, RangeAcknowledgement } from './leader-messages.ts';

/** The most offset ranges acknowledged in one message. Each may carry a 16 KiB job result: 8 MiB in all. */
const RANGES_MAX = 500;

interface Entry {
  readonly job: HeldJob;
  readonly action: JobAction;
  readonly done: OnOutcome | undefined;
}

type Range = [Entry, ...Entry[]];

export class PendingAcknowledgements {
  #unsent: Range[] = [];
  /** The acknowledgements that the leader has refused with THROTTLED, until they are retried. */
  #throttled: Range[] = [];
  readonly #sent = new Map<number, Range>();
  #nextId = 1;
  #size = 0;

  /** The number of acknowledgements that the leader has not answered yet, counted per job. */
  get size(): number {
    return this.#size;
  }

  get hasUnsent(): boolean {
    return this.#unsent.length > 0;
  }

  add(entry: Entry): void {
    this.#size++;
    const last = this.#unsent.at(-1);
    if (last !== undefined && continues(last, entry)) last.push(entry);
    else this.#unsent.push([entry]);
  }

  /** Returns the acknowledgements for the next message to the leader, and marks them as sent. */
  take(): RangeAcknowledgement[] {
    return this.#unsent.splice(0, RANGES_MAX).map((range) => {
      const [{ job, action }] = range;
      const { partition, offset: firstOffset } = job.record;
      const id = this.#nextId++;
      this.#sent.set(id, range);
      const lastOffset = firstOffset + range.length - 1;
      return { id, action, topicId: job.topicId, partition, firstOffset, lastOffset };
    });
  }

  answered({ id, error, message }: JobOutcome): void {
    const range = this.#sent.get(id);
    if (range === undefined) return;
    this.#sent.delete(id);
    const failure = error === 0 ? undefined : { code: errorCodeOf(error), message };
    if (failure?.code === 'INVALID_RECORD_STATE' && range.length > 1) {
      // One lost lock makes the leader refuse the whole range, so each job is sent again alone.
      for (const entry of range) this.#unsent.push([{ ...entry, action: { ...entry.action } }]);
    } else if (failure?.code === 'THROTTLED') this.#throttled.push(range);
    else this.#settle(range, failure);
  }

  /** Queues the throttled acknowledgements again. Call it from a timer. */
  retryThrottled(): void {
    this.#unsent = [...this.#throttled, ...this.#unsent];
    this.#throttled = [];
  }

  /** Fails unsent acknowledgements whose job lock has expired. The leader could apply them to a redelivery. */
  failExpired(nowMs: number, failure: JobFailure): void {
    const isExpired = ([{ job }]: Range): boolean => nowMs >= job.lockEndMs;
    const expired = this.#unsent.filter(isExpired);
    if (expired.length > 0) this.#unsent = this.#unsent.filter((range) => !isExpired(range));
    for (const range of expired) this.#settle(range, failure);
  }

  /** Fails the acknowledgements that are in flight. Call it when the stream to the leader has ended. */
  failSent(why: string): void {
    const ranges = [...this.#sent.values()];
    this.#sent.clear();
    for (const range of ranges) this.#settle(range, { code: 'REQUEST_TIMED_OUT', message: why });
  }

  failUnsent(failure: JobFailure): void {
    this.retryThrottled();
    const ranges = this.#unsent;
    this.#unsent = [];
    for (const range of ranges) this.#settle(range, failure);
  }

  #settle(range: Range, failure: JobFailure | undefined): void {
    this.#size -= range.length;
    for (const { done } of range) done?.(failure);
  }
}

/**
 * Whether an acknowledgement can be appended to `range`: it is for the next offset, with the same
 * action. `===` is enough to compare actions, because those without a payload are shared constants.
 */
function continues(range: Range, { job, action }: Entry): boolean {
  const [first] = range;
  return (
    action === first.action &&
    job.lockEndMs === first.job.lockEndMs &&
    job.record.offset === first.job.record.offset + range.length &&
    job.record.partition === first.job.record.partition &&
    job.topicId === first.job.topicId
  );
}
