/** The timers for the phases of a classic group's rebalance. */
import { DeadlineQueue } from '@relevo/base/deadline-queue';

/** If a rebalance timer fires this late, the broker was probably frozen, so all such timers start over. */
const PAUSE_MS = 1000;

export interface ClassicRebalanceWait {
  /** What the group waits for: more members before its first rebalance, all JoinGroups, or all SyncGroups. */
  readonly for: 'newMembers' | 'joins' | 'syncs';
  readonly delayMs: number;
  /** How much longer new members may delay the first rebalance. */
  readonly remainingMs: number;
}

/** Holds the rebalance timer of each classic group. A group has at most one. */
export class ClassicRebalanceTimers {
  readonly #deadlines = new DeadlineQueue<string>();
  readonly #waits = new Map<string, ClassicRebalanceWait>();

  start(groupId: string, wait: ClassicRebalanceWait, nowMs: number): void {
    this.#waits.set(groupId, wait);
    this.#deadlines.set(groupId, nowMs + wait.delayMs);
  }

  stop(groupId: string): void {
    this.#waits.delete(groupId);
    this.#deadlines.delete(groupId);
  }

  nextMs(): number | undefined {
    return this.#deadlines.nextMs();
  }

  /** Removes one expired rebalance timer, if there is any, and returns it with its group id. */
  take(
    nowMs: number,
  ): { readonly groupId: string; readonly wait: ClassicRebalanceWait } | undefined {
    if (nowMs - (this.#deadlines.nextMs() ?? Infinity) > PAUSE_MS) {
      // A timer is long overdue, so this process was probably paused. Restart all timers. Clear the
      // queue first, or it would still report the overdue deadline, and trigger another restart.
      this.#deadlines.clear();
      for (const [groupId, wait] of this.#waits) this.start(groupId, wait, nowMs);
      return undefined;
    }
    const groupId = this.#deadlines.takeExpired(nowMs);
    const wait = this.#waits.get(groupId ?? '');
    if (groupId === undefined || wait === undefined) return undefined;
    this.#waits.delete(groupId);
    return { groupId, wait };
  }
}
