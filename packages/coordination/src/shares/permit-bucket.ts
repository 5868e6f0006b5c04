/**
 * The token bucket of one queue's rate limit. Each token ("permit") lets a broker send one job.
 *
 * Brokers poll the bucket, and say how many jobs they could send. Permits go to the highest priority
 * first, and among equals to the broker that was served longest ago. Permits that are due to
 * another broker stay in the bucket until that broker polls again, or is overdue.
 */

/** The bucket holds one permit, plus those that accrue in this time. Brokers that poll late lose none of those. */
const CAPACITY_MS = 100;
/** The range of the time between a broker's polls. The maximum bounds how late it notices a changed limit. */
export const PERMIT_POLL_MIN_MS = 10;
export const PERMIT_POLL_MAX_MS = 1_000;
/** A broker whose poll is this late may be dead, so no permits are kept for it. */
const OVERDUE_MS = 300;

/** `permits.proto` explains the fields of a poll and of its answer. */
export interface RateLimitPermitPoll {
  readonly group: string;
  readonly broker: number;
  readonly wanted: readonly number[];
  readonly unused: number;
  readonly unusedId: string;
  readonly extensionMs: number;
  readonly roundTripMs: number;
}

export interface RateLimitPermitAnswer {
  readonly count: number;
  readonly id: string;
  readonly waitMs: number;
}

export const permitBucketCapacity = (jobsPerMs: number): number => 1 + jobsPerMs * CAPACITY_MS;

export class RateLimitPermitBucket {
  readonly #epoch: number;
  /** The last poll of each broker. The broker that was served longest ago comes first. */
  readonly #polls = new Map<number, { wanted: readonly number[]; untilMs: number }>();
  #permits = 0;
  /** Permits accrue from this time on. It is in the future while the bucket is paused. */
  #filledMs: number;
  #lastId = '';
  /** How many of the permits with `#lastId` were given back. */
  #givenBack = 0;
  #grants = 0;

  /** `epoch` is the coordinator's leader epoch. The bucket is empty until `emptyMs`; -Infinity gives a full one. */
  constructor(epoch: number, emptyMs: number) {
    this.#epoch = epoch;
    this.#filledMs = emptyMs;
  }

  /** When the bucket has one whole permit. The time is in the past if it has more. */
  nextPermitMs(jobsPerMs: number): number {
    return this.#filledMs + (1 - this.#permits) / jobsPerMs;
  }

  /** Takes back `total` permits of one answer, less those that earlier calls have given back. */
  giveBack(id: string, total: number): void {
    // Only the newest permits can be given back. An older one, used now, would put its job too
    // close to the jobs that have started since.
    if (id !== this.#lastId || total <= this.#givenBack) return;
    this.#permits += total - this.#givenBack;
    this.#givenBack = total;
  }

  take(
    { broker, wanted, unused, unusedId, extensionMs, roundTripMs }: RateLimitPermitPoll,
    jobsPerMs: number,
    nowMs: number,
  ): RateLimitPermitAnswer {
    this.giveBack(unusedId, unused);
    const accrued = Math.max(0, nowMs - this.#filledMs) * jobsPerMs;
    this.#permits = Math.min(permitBucketCapacity(jobsPerMs), this.#permits + accrued);
    this.#filledMs = Math.max(this.#filledMs, nowMs);
    const poll = { wanted, untilMs: Infinity };
    this.#polls.set(broker, poll);
    const count = this.#permitShareOf(broker, wanted.length, nowMs);
    if (count > 0) {
      this.#permits -= count;
      this.#lastId = `${this.#epoch}/${++this.#grants}`;
      this.#givenBack = 0;
      // Jobs with extended permits may be sent that much later. Pause the bucket for as long, so
      // that the jobs of the next permits keep their distance.
      this.#filledMs = Math.max(this.#filledMs, nowMs + extensionMs);
      this.#polls.delete(broker);
      this.#polls.set(broker, poll);
    }
    const nextInMs = this.#permits < 1 ? Math.ceil(this.nextPermitMs(jobsPerMs) - nowMs) : 0;
    const isShort = count < wanted.reduce((sum, jobs) => sum + jobs, 0);
    const waitMs = isShort
      ? Math.min(PERMIT_POLL_MAX_MS, Math.max(PERMIT_POLL_MIN_MS, nextInMs))
      : 0;
    poll.untilMs = nowMs + waitMs + OVERDUE_MS + roundTripMs;
    return { count, id: this.#lastId, waitMs };
  }

  /** Divides the bucket's permits among all waiting brokers, and returns the part of `asking`. */
  #permitShareOf(asking: number, ranks: number, nowMs: number): number {
    let left = Math.floor(this.#permits);
    let due = 0;
    for (let rank = 0; rank < ranks && left > 0; rank++) {
      for (const [broker, { wanted, untilMs }] of this.#polls) {
        const part = nowMs < untilMs ? Math.min(left, wanted[rank] ?? 0) : 0;
        left -= part;
        if (broker === asking) due += part;
      }
    }
    return due;
  }
}
