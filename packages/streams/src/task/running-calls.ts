/** A task's asynchronous calls of the user's functions that have not ended, for health checks. */
import {
  SLOW_CALL_MS,
  recordLocationText,
  slowCallProblem,
  addUnfinishedWorkToActivity,
} from '@relevo/client/internal';
import type { RawClientHealth } from '@relevo/client/internal';
import type { HealthProblem, TopicPartition } from '@relevo/client';

export interface RunningUserCallback {
  readonly call: 'mapAsync' | 'serialize' | 'deserialize';
  /** The input record, if the call is for one. */
  readonly origin: (TopicPartition & { readonly offset: number }) | undefined;
  /** Whether each attempt has a time limit. If so, the call is never reported as hanging. */
  readonly hasTimeout?: boolean;
  /** How many attempts have failed, and the kind of the last error. */
  failed?: { readonly attempts: number; readonly error: string };
  /** When a sample first saw the call, in monotonic ms. Sampling saves reading the clock for each record. */
  sinceMs?: number;
  /** The same for the current attempt. It is Infinity during the backoff between two attempts. */
  attemptSinceMs?: number | undefined;
}

/** From this failure on, the default back-off is over a second. */
const LASTING_FAILURES = 5;

/** Whether a call keeps failing, and waits for its next attempt. A task that is given up does not wait for such a call. */
export const isBackingOff = (calls: ReadonlySet<RunningUserCallback>): boolean =>
  [...calls].some(
    ({ failed, attemptSinceMs }) =>
      attemptSinceMs === Infinity && (failed?.attempts ?? 0) >= LASTING_FAILURES,
  );

/** Adds the calls to `activity`. A call without an input record, as after a repartition, is located at `place`. */
export function activityWithRunningCallbacks(
  activity: RawClientHealth,
  calls: ReadonlySet<RunningUserCallback>,
  place: Partial<TopicPartition>,
  nowMs: number,
): RawClientHealth {
  let oldestMs: number | undefined;
  const problems = [...calls].flatMap((running): HealthProblem | [] => {
    const { call, origin, hasTimeout, failed } = running;
    const forMs = nowMs - (running.sinceMs ??= nowMs);
    const attemptMs = nowMs - (running.attemptSinceMs ??= nowMs);
    oldestMs ??= forMs;
    // Copy only these fields, because `origin` also has the record's key and value.
    const record = origin && {
      topic: origin.topic,
      partition: origin.partition,
      offset: origin.offset,
    };
    const at = { call, ...(record ?? place) };
    if (attemptMs >= SLOW_CALL_MS && hasTimeout !== true) return slowCallProblem(at, attemptMs);
    if (failed === undefined) return [];
    const what = `${failed.attempts} attempts of ${call} in a row have failed, the last with ${failed.error}`;
    return { cause: 'failing', message: recordLocationText(at) + what, forMs, ...at };
  });
  return addUnfinishedWorkToActivity(activity, oldestMs, problems);
}
