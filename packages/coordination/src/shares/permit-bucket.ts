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
export const POLL_MIN_MS = 10;
export const POLL_MAX_MS = 1_000;
/** A broker whose poll is this late may be dead, so no permits are kept for it. */
const OVERDUE_MS = 300;

/** `permits.proto` explains the fields of a poll and of its answer. */
export interface PermitPoll {
  readonly group: string;
  readonly broker: number;
  readonly wanted: readonly number[];
  readonly unused: number;
  readonly unusedId: string;
}

export interface PermitAnswer {
  readonly count: number;
  readonly id: string;
  readonly waitMs: number;
}

export const capacityOf = (jobsPerMs: number): number => 1 + jobsPerMs * CAPACITY_MS;

export class PermitBucket {
  readonly #epoch: number;
  /** The last poll of each broker. The broker that was served longest ago comes first. */
  readonly #polls = new Map<number, { wanted: readonly number[]; untilMs: number }>();
  #permits = 0;
  #filledMs: number;
  #lastId = '';
  #grants = 0;

  /** `epoch` is the coordinator's leader epoch. The bucket was empty at `emptyMs`; -Infinity gives a full one. */
  constructor(epoch: number, emptyMs: number) {
    this.#epoch = epoch;
    this.#filledMs = emptyMs;
  }

  take(
    { broker, wanted, unused, unusedId }: PermitPoll,
    jobsPerMs: number,
    nowMs: number,
  ): PermitAnswer {
    // Only the newest permits can be given back. An older one, used now, would put its job too
    // close to the jobs that have started since.
    const added = (nowMs - this.#filledMs) * jobsPerMs + (unusedId === this.#lastId ? unused : 0);
    this.#permits = Math.min(capacityOf(jobsPerMs), this.#permits + added);
    this.#filledMs = nowMs;
    const poll = { wanted, untilMs: Infinity };
    this.#polls.set(broker, poll);
    const count = this.#dueTo(broker, wanted.length, nowMs);
    if (count > 0) {
      this.#permits -= count;
      this.#lastId = `${this.#epoch}/${++this.#grants}`;
      this.#polls.delete(broker);
      this.#polls.set(broker, poll);
    }
    const nextInMs = Math.ceil((1 - this.#permits) / jobsPerMs);
    const isShort = count < wanted.reduce((sum, jobs) => sum + jobs, 0);
    const waitMs = isShort ? Math.min(POLL_MAX_MS, Math.max(POLL_MIN_MS, nextInMs)) : 0;
    poll.untilMs = nowMs + waitMs + OVERDUE_MS;
    return { count, id: this.#lastId, waitMs };
  }

  /** Divides the bucket's permits among all waiting brokers, and returns the part of `asking`. */
  #dueTo(asking: number, ranks: number, nowMs: number): number {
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
