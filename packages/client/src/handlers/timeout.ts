import type { TimerHandle, Timers } from '@relevo/base/ports';
import { RelevoError } from '../errors.ts';
import { deferred, onAbort } from '../waiting.ts';
import type { HandlerContext } from './handling-options.ts';

interface TimeLimit {
  readonly timeoutMs: number | undefined;
  readonly timers: Timers;
  /** The end of the reader. After it, the timer of a handler that hangs must not keep the process alive. */
  readonly closed: Promise<void>;
}

/** The time passes in steps, and a block of the event loop takes only one. Otherwise handlers that compute would fail each other. */
const STEPS = 10;

/**
 * Gives each call of a handler a time limit. The call rejects then, so a handler that ignores its signal does not keep its place.
 * Without a limit the handler stays as it is, so records need no timer or signal of their own.
 */
export function withTimeout<Input, Context extends HandlerContext>(
  handler: (input: Input, context: Context) => unknown,
  { timeoutMs, timers, closed }: TimeLimit,
  controllerOf: (input: Input) => AbortController = () => new AbortController(),
): (input: Input, context: Context) => unknown {
  if (timeoutMs === undefined) return handler;
  const stepMs = Math.ceil(timeoutMs / STEPS);
  const running = new Set<() => void>();
  void closed.then(() => running.forEach((cancel) => cancel()));
  return async (input, context) => {
    const controller = controllerOf(input);
    const follow = (): void => controller.abort(context.signal.reason);
    if (context.signal.aborted) follow();
    const stopListening = onAbort(context.signal, follow);
    const late = deferred<never>();
    let timer: TimerHandle | undefined;
    const wait = (leftMs: number): void => {
      if (leftMs > 0) {
        timer = timers.after(Math.min(stepMs, leftMs), () => wait(leftMs - stepMs));
        return;
      }
      const message = `the handler took longer than its timeoutMs of ${timeoutMs}`;
      const error = new RelevoError('TIMED_OUT', message, { outcomeUnknown: true });
      late.reject(error);
      controller.abort(error);
    };
    const cancel = (): void => timer?.cancel();
    wait(timeoutMs);
    running.add(cancel);
    try {
      await Promise.race([late.promise, handler(input, { ...context, signal: controller.signal })]);
    } finally {
      cancel();
      running.delete(cancel);
      stopListening();
    }
  };
}
