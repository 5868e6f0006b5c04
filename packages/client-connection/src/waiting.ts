/** Promise helpers for waiting with a timeout or an abort signal. */
import type { InjectableIoPorts, Timers, TimerHandle } from '@relevo/base/ports';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { RelevoError, abortedError } from './errors.ts';

interface AbortGroup {
  readonly members: Set<() => void>;
  readonly tell: () => void;
}

const groups = new WeakMap<AbortSignal, AbortGroup>();

/**
 * Calls `listener` when the signal is aborted. Returns a function that removes it. All listeners share one event listener
 * per signal: thousands of records can have the same signal, and Node.js warns of a leak from the eleventh one on.
 */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal === undefined) return () => undefined;
  const group = groups.get(signal) ?? newGroup(signal);
  group.members.add(listener);
  return () => {
    if (!group.members.delete(listener) || group.members.size > 0) return;
    signal.removeEventListener('abort', group.tell);
    groups.delete(signal);
  };
}

function newGroup(signal: AbortSignal): AbortGroup {
  const members = new Set<() => void>();
  const tell = (): void => {
    for (const member of [...members]) member();
  };
  const group = { members, tell };
  groups.set(signal, group);
  signal.addEventListener('abort', tell, { once: true });
  return group;
}

/** Resolves after `ms`; rejects with ABORTED if the signal is aborted first. */
export function sleepUnlessAborted(
  timers: Timers,
  ms: number,
  signal?: AbortSignal,
): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted === true) {
      reject(abortedError('the wait'));
      return;
    }
    const abort = (): void => {
      stopListening();
      timer.cancel();
      reject(abortedError('the wait', { cause: signal?.reason }));
    };
    const timer = timers.after(ms, () => {
      stopListening();
      resolve();
    });
    const stopListening = onAbort(signal, abort);
  });
}

export interface WaitOptions {
  readonly timers: Timers;
  readonly timeoutMs: number;
  /** Creates the error for a timeout. */
  readonly onTimeout: () => Error;
  readonly signal?: AbortSignal | undefined;
}

/** Rejects `wait` on timeout or when the signal is aborted. */
export function withTimeoutAndSignal<Value>(
  wait: { readonly promise: Promise<Value>; reject(error: Error): void },
  options: WaitOptions,
): Promise<Value> {
  const { timers, timeoutMs, onTimeout, signal } = options;
  const abort = (): void => wait.reject(abortedError('the wait', { cause: signal?.reason }));
  if (signal?.aborted === true) abort();
  const timer: TimerHandle | undefined =
    timeoutMs === Infinity ? undefined : timers.after(timeoutMs, () => wait.reject(onTimeout()));
  const stopListening = onAbort(signal, abort);
  return wait.promise.finally(() => {
    timer?.cancel();
    stopListening();
  });
}

/** Waits for `work`. Returns false if `ms` pass, or the signal is aborted, before it has finished. */
export async function isDoneWithin(
  timers: Timers,
  ms: number,
  work: Promise<unknown>,
  signal?: AbortSignal,
): Promise<boolean> {
  const late = Promise.withResolvers<boolean>();
  const timer = timers.after(Math.max(0, ms), () => late.resolve(false));
  const stopListening = onAbort(signal, () => late.resolve(false));
  if (signal?.aborted === true) late.resolve(false);
  try {
    return await Promise.race([work.then(() => true), late.promise]);
  } finally {
    stopListening();
    timer.cancel();
  }
}

/** Waits for `work`. Returns false if the signal is aborted before it has finished. */
export async function isDoneBeforeAbort(
  signal: AbortSignal | undefined,
  work: Promise<unknown>,
): Promise<boolean> {
  const aborted = Promise.withResolvers<boolean>();
  if (signal?.aborted === true) aborted.resolve(false);
  const stopListening = onAbort(signal, () => aborted.resolve(false));
  try {
    return await Promise.race([work.then(() => true), aborted.promise]);
  } finally {
    stopListening();
  }
}

interface PollLimits {
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

const POLLING: RetryPolicy = { initialMs: 20, maxMs: 500 };
/** The minimum timeout of one polling attempt, so that one just before the deadline can still succeed. */
const LOOK_MS_MIN = 1_000;
const LOOK_MS_MAX = 30_000;
const FAILING_MS_MAX = 60_000;

/**
 * Calls `look` repeatedly until it resolves to undefined. A string means "not yet", and becomes the
 * message of the TIMED_OUT error. Retriable errors are tolerated for a while, to outlast an
 * election.
 */
export async function pollUntilDone(
  { clock, timers, random }: Pick<InjectableIoPorts, 'clock' | 'timers' | 'random'>,
  { timeoutMs = Infinity, signal }: PollLimits,
  look: (within: PollLimits) => Promise<string | undefined>,
): Promise<void> {
  const endMs = clock.monotonicMs() + timeoutMs;
  const leftMs = (): number => endMs - clock.monotonicMs();
  let answeredMs = clock.monotonicMs();
  for (let attempt = 0; ; attempt++) {
    const lookMs = Math.min(Math.max(leftMs(), LOOK_MS_MIN), LOOK_MS_MAX);
    let missing: string | undefined;
    try {
      missing = await look({ timeoutMs: lookMs, ...(signal && { signal }) });
      answeredMs = clock.monotonicMs();
    } catch (error) {
      const mayPass =
        error instanceof RelevoError &&
        error.retriable &&
        error.code !== 'UNKNOWN_TOPIC_OR_PARTITION';
      if (!mayPass || clock.monotonicMs() - answeredMs >= FAILING_MS_MAX) throw error;
      missing = `failing: ${error.message}`;
    }
    if (missing === undefined) return;
    if (leftMs() <= 0) throw new RelevoError('TIMED_OUT', `after ${timeoutMs} ms still ${missing}`);
    await sleepUnlessAborted(
      timers,
      Math.min(leftMs(), backoffMs(POLLING, attempt, random)),
      signal,
    );
  }
}
