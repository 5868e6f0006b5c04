/** Tracks calls of the application's code that have not returned, so that a stall can name the call. */
import { partitionName } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import type { Activity, HealthProblem } from './health.ts';

/** What was called, such as `onAssign`, and for which record if there is one. */
export type Call = Pick<HealthProblem, 'topic' | 'partition' | 'offset'> & {
  readonly call: string;
};

/** A call that takes this long is reported as hanging. It is half the default of `group.stall.ms`. */
export const SLOW_MS = 30_000;

export class PendingCalls {
  readonly #clock: Clock;
  readonly #pending = new Set<{ readonly at: Call; readonly sinceMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Counts the call as pending until `result` settles. */
  async track<Result>(at: Call, result: Result): Promise<Awaited<Result>> {
    const entry = { at, sinceMs: this.#clock.monotonicMs() };
    this.#pending.add(entry);
    try {
      return await result;
    } finally {
      this.#pending.delete(entry);
    }
  }

  /** Returns `activity` with the pending calls counted as unfinished work, and the slow ones as problems. */
  addTo(activity: Activity): Activity {
    const nowMs = this.#clock.monotonicMs();
    const calls = [...this.#pending].map(({ at, sinceMs }) => ({ at, forMs: nowMs - sinceMs }));
    const [oldest] = calls;
    if (oldest === undefined) return activity;
    const slow = calls.filter(({ forMs }) => forMs >= SLOW_MS);
    return {
      state: activity.state === 'idle' ? 'working' : activity.state,
      oldestUnfinishedMs: Math.max(oldest.forMs, activity.oldestUnfinishedMs ?? 0),
      problems: [...slow.map(({ at, forMs }) => hanging(at, forMs)), ...activity.problems],
    };
  }
}

function hanging(at: Call, forMs: number): HealthProblem {
  const { call, topic, partition, offset } = at;
  const where =
    topic === undefined || partition === undefined
      ? ''
      : `${partitionName(topic, partition)}${offset === undefined ? '' : ` at offset ${offset}`}: `;
  return { cause: 'hanging', message: `${where}${call} has not returned`, forMs, ...at };
}
