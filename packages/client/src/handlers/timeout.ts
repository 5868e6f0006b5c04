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
  const running = new Set<TimerHandle>();
  void closed.then(() => running.forEach((timer) => timer.cancel()));
  return async (input, context) => {
    const controller = controllerOf(input);
    const follow = (): void => controller.abort(context.signal.reason);
    if (context.signal.aborted) follow();
    const stopListening = onAbort(context.signal, follow);
    const late = deferred<never>();
    const timer = timers.after(timeoutMs, () => {
      const message = `the handler took longer than its timeoutMs of ${timeoutMs}`;
      const error = new RelevoError('TIMED_OUT', message, { outcomeUnknown: true });
      late.reject(error);
      controller.abort(error);
    });
    running.add(timer);
    try {
      await Promise.race([late.promise, handler(input, { ...context, signal: controller.signal })]);
    } finally {
      timer.cancel();
      running.delete(timer);
      stopListening();
    }
  };
}
