/** Calls the user's asynchronous function: one call at a time for each key, with a time limit and retries. */
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessageOf } from '@relevo/base/errors';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { Semaphore } from '@relevo/base/semaphore';
import { errorClassAndCodeText, isSkipRetriesError, onAbort } from '@relevo/client/internal';
import type { AsyncCall, RecordInfo } from '../api.ts';
import { DeepCopiedValueSnapshot } from '../copy.ts';
import { durationText } from '../durations.ts';
import type { RunningUserCallback } from '../task/running-calls.ts';
import { eventWithComputedValue, eventWithPreservedValue } from './operator.ts';
import type { StreamOperatorFactory, StreamEvent, OperatorContext } from './operator.ts';
import { OrderedAsyncCalls } from './ordered-calls.ts';

export type MapAsyncHandler = (value: unknown, record: RecordInfo & AsyncCall) => unknown;

interface AsyncStep {
  readonly handler: MapAsyncHandler;
  readonly concurrency: number;
  readonly timeoutMs: number | undefined;
  readonly attempts: number;
  readonly backoff: RetryPolicy;
}

/** How many events `mapAsync` may hold, running or queued, as a multiple of its concurrency. */
const BACKLOG_FACTOR = 4;
const RANDOM = { float: Math.random };

export function mapAsync(step: AsyncStep): StreamOperatorFactory {
  const allTasks = new Semaphore(step.concurrency);
  return (context) => {
    const calls = new OrderedAsyncCalls(context, step.concurrency * BACKLOG_FACTOR);
    const lastByKey = new Map<string | null, Promise<void>>();

    const run = async (event: StreamEvent): Promise<DeepCopiedValueSnapshot> => {
      const input = new DeepCopiedValueSnapshot(event.value);
      await lastByKey.get(event.key);
      return allTasks.runEagerly(() => callWithRetries(step, event, input, context));
    };

    return {
      onEvent(event) {
        const ended: Promise<void> = calls
          .add(event, run(event), (output) =>
            context.emit(eventWithComputedValue(event, output.get())),
          )
          .then(() => {
            if (lastByKey.get(event.key) === ended) lastByKey.delete(event.key);
          });
        if (event.key !== null) lastByKey.set(event.key, ended);
      },
      onWatermark: (timeMs) => calls.addWatermark(timeMs),
    };
  };
}

async function callWithRetries(
  step: AsyncStep,
  event: StreamEvent,
  input: DeepCopiedValueSnapshot,
  context: OperatorContext,
): Promise<DeepCopiedValueSnapshot> {
  const { signal, calls } = context.task;
  const hasTimeout = step.timeoutMs !== undefined;
  const running: RunningUserCallback = { call: 'mapAsync', origin: event.origin, hasTimeout };
  calls.add(running);
  try {
    for (let attempt = 1; ; attempt++) {
      try {
        signal.throwIfAborted();
        // An attempt that has timed out may still run, and change its value.
        const value = attempt > 1 && hasTimeout ? input.copy() : input.get();
        return await callOnce(step, eventWithPreservedValue(event, value), attempt, signal);
      } catch (error) {
        if (attempt === step.attempts || signal.aborted || isSkipRetriesError(error)) throw error;
        context.warn('a call failed, trying again', errorMessageOf(error), error);
        running.failed = { attempts: attempt, error: errorClassAndCodeText(error) };
      }
      running.attemptSinceMs = Infinity;
      await sleep(backoffMs(step.backoff, attempt - 1, RANDOM), undefined, { signal });
      running.attemptSinceMs = undefined;
    }
  } finally {
    calls.delete(running);
  }
}

/** Makes one attempt. Rejects at an abort, so that a handler that ignores its signal frees its concurrency slot. */
async function callOnce(
  { handler, timeoutMs }: AsyncStep,
  event: StreamEvent,
  attempt: number,
  taskEnded: AbortSignal,
): Promise<DeepCopiedValueSnapshot> {
  const controller = new AbortController();
  const outcome = Promise.withResolvers<DeepCopiedValueSnapshot>();
  const abort = (reason: Error): void => {
    outcome.reject(reason);
    controller.abort(reason);
  };
  const stopListening = onAbort(taskEnded, () => abort(taskEnded.reason));
  // At the timeout, let pending I/O run before aborting (`setImmediate`). If the event loop was
  // blocked, the response that the user's function waits for may already have arrived.
  let expiry: NodeJS.Immediate | undefined;
  const timer =
    timeoutMs &&
    setTimeout(() => (expiry = setImmediate(abort, timeoutError(timeoutMs))), timeoutMs);
  try {
    const result = handler(event.value, new CallInfo(event, attempt, controller));
    Promise.resolve(result)
      .then((value) => outcome.resolve(new DeepCopiedValueSnapshot(value)))
      .catch((error: Error) => outcome.reject(error));
    return await outcome.promise;
  } finally {
    clearTimeout(timer);
    clearImmediate(expiry);
    stopListening();
  }
}

class CallInfo implements RecordInfo, AsyncCall {
  readonly key: StreamEvent['key'];
  readonly timestamp: number;
  readonly headers: StreamEvent['headers'];
  readonly attempt: number;
  readonly #controller: AbortController;

  constructor(
    { key, timestamp, headers }: StreamEvent,
    attempt: number,
    controller: AbortController,
  ) {
    this.key = key;
    this.timestamp = timestamp;
    this.headers = headers;
    this.attempt = attempt;
    this.#controller = controller;
  }

  /** This is a getter because Node creates the signal on first use, which is slow. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }
}

const timeoutError = (timeoutMs: number): Error =>
  new DOMException(`the call exceeded its timeout of ${durationText(timeoutMs)}`, 'TimeoutError');
