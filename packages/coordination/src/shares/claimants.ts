/**
 * The claimants of a share partition: the workers that may hold its jobs, and that will present
 * ("claim") them to the partition's next leader. First deliveries are not stored, but this list is.
 * So a new leader knows whom to wait for before it hands out any job (invariant S7).
 */
import type { JobWindow } from './job-window.ts';
import type { PossibleJobLockHolder } from './share-calls.ts';

/** The most characters of member ids in one list: about 2,000 workers. Further workers cannot claim their jobs. */
const MEMBER_IDS_LENGTH_MAX = 64 * 1024;
/** A worker that has held no job for this long is taken off the list, so that no leader waits for it. */
const IDLE_MS = 60_000;

/** A worker holds its locks under one name for each stream: its member id, "/" and a number. Returns the member id. */
export const memberIdOfLockHolder = (holder: string): string =>
  holder.slice(0, holder.lastIndexOf('/'));

export class PossibleJobLockHolders {
  /** The list, if it has changed since the share coordinator last stored it. */
  unstored: readonly PossibleJobLockHolder[] | undefined;
  /** The monotonic time at which this leader stops waiting for claims. Infinity: it does not wait. */
  waitEndMs: number = Infinity;
  readonly #members = new Map<string, { readonly sinceEpoch: number; usedMs: number }>();
  /** The claimants from earlier leaders that have not yet presented their jobs. */
  readonly #awaited = new Set<string>();
  readonly #window: JobWindow;
  readonly #onChanged: () => void;

  constructor(window: JobWindow, onChanged: () => void) {
    this.#window = window;
    this.#onChanged = onChanged;
  }

  get areAwaited(): boolean {
    return this.#awaited.size > 0;
  }

  /** Loads the stored list, and starts to wait for the claims of its workers. */
  restore(stored: readonly PossibleJobLockHolder[], waitEndMs: number): void {
    for (const { memberId, sinceEpoch } of stored) {
      this.#members.set(memberId, { sinceEpoch, usedMs: waitEndMs });
      this.#awaited.add(memberId);
      this.waitEndMs = waitEndMs;
    }
  }

  /** Whether this leader waits for the worker to present the jobs that it got in `leaderEpoch`. */
  awaits(holder: string, leaderEpoch: number = Infinity): boolean {
    if (!this.areAwaited) return false;
    const memberId = memberIdOfLockHolder(holder);
    const sinceEpoch = this.#members.get(memberId)?.sinceEpoch ?? Infinity;
    return this.#awaited.has(memberId) && leaderEpoch >= sinceEpoch;
  }

  reported(holder: string): void {
    this.#awaited.delete(memberIdOfLockHolder(holder));
    if (!this.areAwaited) this.waitEndMs = Infinity;
  }

  /** Ends the wait for claims. Workers that have not reported are removed, so later leaders refuse their claims too. */
  endWait(): void {
    for (const memberId of this.#awaited) this.#members.delete(memberId);
    this.#awaited.clear();
    this.waitEndMs = Infinity;
    this.#changed();
  }

  /** Notes that a worker gets jobs. They must not be sent while `unstored` is set. */
  add(holder: string, leaderEpoch: number, nowMs: number): void {
    const memberId = memberIdOfLockHolder(holder);
    const known = this.#members.get(memberId);
    if (known !== undefined) known.usedMs = nowMs;
    else if ([...this.#members.keys(), memberId].join().length <= MEMBER_IDS_LENGTH_MAX) {
      this.#members.set(memberId, { sinceEpoch: leaderEpoch, usedMs: nowMs });
      this.#changed();
    }
  }

  /** Takes a worker off the list, unless it may still hold a job. */
  remove(memberId: string): void {
    if (!this.#members.has(memberId) || this.#awaited.has(memberId)) return;
    if (
      this.#window.ranges.some(({ member }) => member && memberIdOfLockHolder(member) === memberId)
    )
      return;
    this.#members.delete(memberId);
    this.#changed();
  }

  removeIdle(nowMs: number): void {
    for (const [memberId, member] of this.#members) {
      if (nowMs - member.usedMs < IDLE_MS) continue;
      member.usedMs = nowMs;
      this.remove(memberId);
    }
  }

  #changed(): void {
    this.unstored = [...this.#members].map(([memberId, { sinceEpoch }]) => ({
      memberId,
      sinceEpoch,
    }));
    this.#onChanged();
  }
}
