/** Tracks calls that have not returned, so that a stall can name the call. */
import { partitionName } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import type { RawClientHealth, HealthProblem } from './health.ts';

type Place = Pick<HealthProblem, 'topic' | 'partition' | 'offset'>;

/** What was called, such as `onAssigned`, and for which record if there is one. */
export interface PendingCallLabel extends Place {
  readonly call: string;
  /** What to report if the call is slow. Default: `hanging`, which blames the application's code. */
  readonly cause?: HealthProblem['cause'];
}

/** A call that takes this long is reported as hanging. It is half the default of `group.stall.ms`. */
export const SLOW_CALL_MS = 30_000;

export const SCHEMA_LOOKUP_PENDING_CALL_LABEL: PendingCallLabel = {
  call: 'the lookup of a schema',
  cause: 'unavailable',
};

export class HangingCallTracker {
  readonly #clock: Clock;
  readonly #pending = new Set<{
    readonly at: PendingCallLabel;
    readonly sinceMs: number;
    isTaken: boolean;
  }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Counts the call as pending until `result` settles. */
  async track<Result>(at: PendingCallLabel, result: Result): Promise<Awaited<Result>> {
    const entry = { at, sinceMs: this.#clock.monotonicMs(), isTaken: false };
    this.#pending.add(entry);
    try {
      return await result;
    } finally {
      this.#pending.delete(entry);
    }
  }

  get isEmpty(): boolean {
    return this.#pending.size === 0;
  }

  /** Returns each slow call once, for a warning. */
  takeSlow(): PendingCallLabel[] {
    const limitMs = this.#clock.monotonicMs() - SLOW_CALL_MS;
    const slow = [...this.#pending].filter(
      ({ sinceMs, isTaken }) => !isTaken && sinceMs <= limitMs,
    );
    for (const entry of slow) entry.isTaken = true;
    return slow.map(({ at }) => at);
  }

  /** Returns `activity` with the pending calls counted as unfinished work, and the slow ones as problems. */
  addTo(activity: RawClientHealth): RawClientHealth {
    const nowMs = this.#clock.monotonicMs();
    const calls = [...this.#pending].map(({ at, sinceMs }) => ({ at, forMs: nowMs - sinceMs }));
    const problems = calls.flatMap(({ at, forMs }) =>
      forMs < SLOW_CALL_MS ? [] : slowCallProblem(at, forMs),
    );
    return addUnfinishedWorkToActivity(activity, calls[0]?.forMs, problems);
  }
}

/** Adds unfinished work of this age, if there is any, and its problems to an activity. */
export function addUnfinishedWorkToActivity(
  activity: RawClientHealth,
  ageMs: number | undefined,
  problems: readonly HealthProblem[] = [],
): RawClientHealth {
  const all = { ...activity, problems: activity.problems.concat(problems) };
  if (ageMs === undefined) return all;
  const { state, oldestUnfinishedMs = 0 } = activity;
  return {
    ...all,
    state: state === 'idle' ? 'working' : state,
    oldestUnfinishedMs: Math.max(ageMs, oldestUnfinishedMs),
  };
}

export function slowCallProblem(at: PendingCallLabel, forMs: number): HealthProblem {
  const message = `${recordLocationText(at)}${at.call} has not returned`;
  return { cause: 'hanging', message, forMs, ...at };
}

/** The start of a problem's message, such as `orders-0 at offset 7: `. It is empty if the partition is unknown. */
export function recordLocationText({ topic, partition, offset }: Place): string {
  if (topic === undefined || partition === undefined) return '';
  return `${partitionName(topic, partition)}${offset === undefined ? '' : ` at offset ${offset}`}: `;
}
