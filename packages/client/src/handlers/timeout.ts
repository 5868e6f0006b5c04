import type { TimerHandle, Timers } from '@relevo/base/ports';
import { RelevoError } from '@relevo/client-connection/errors';
import { onAbort } from '@relevo/client-connection/waiting';
import type { HandlerContext } from './handling-options.ts';

interface TimeLimit {
  readonly timeoutMs: number | undefined;
  readonly timers: Timers;
  /** Resolves when the consumer or worker is closed. Timers are then cancelled, so that the process can exit. */
  readonly closed: Promise<void>;
}

/**
 * A handler's timeout runs as this many consecutive timers. However long one handler blocks the
 * event loop, each of the others thus loses only a tenth of its time, instead of timing out.
 */
const STEPS = 10;

/** Wraps a handler so that each call rejects after `timeoutMs`, even if the handler ignores its abort signal. */
export function withHandlerTimeout<Input, Context extends HandlerContext>(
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
    const late = Promise.withResolvers<never>();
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
      return await Promise.race([
        late.promise,
        handler(input, { ...context, signal: controller.signal }),
      ]);
    } finally {
      cancel();
      running.delete(cancel);
      stopListening();
    }
  };
}
