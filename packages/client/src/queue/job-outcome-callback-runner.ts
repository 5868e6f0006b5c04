/**
 * Calls `onCompleted` and `onFailed` for the jobs of `run`, once for each, and only when the end is certain:
 *
 *     the leader confirms an accept                              completed
 *     it confirms a reject, or the release of the last attempt   failed, unless the job was cancelled
 *     the last attempt loses its lock, or a failure is in doubt  an inquiry decides
 *
 * A lost lock proves nothing, because a new leader takes the attempt back. So an _inquiry_ polls the job's
 * status until this worker no longer holds it, and reports the job only if it has failed by this attempt.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { WORKER_JOBS_MAX, jobDisplayName } from '@relevo/client-core/work/held-job';
import type { HeldJob, AcknowledgementFailure } from '@relevo/client-core/work/held-job';
import type { JobAction } from '@relevo/client-core/work/leader-messages';
import { ABANDONED_JOB_ERRORS } from '@relevo/domain/queue-headers';
import { RelevoError, callbackError } from '@relevo/client-connection/errors';
import { isDoneBeforeAbort, sleepUnlessAborted } from '@relevo/client-connection/waiting';
import type { AdminCallOptions } from '../admin-options.ts';
import { errorTextCarriedByJobAction } from './job.ts';
import type { JobAttemptListener, JobAttemptEnding, Job } from './job.ts';
import type { QueueRunOptions } from './queue-options.ts';
import type { JobReceipt, JobStatus } from './queues-admin-types.ts';

const POLLING: RetryPolicy = { initialMs: 50, maxMs: 2_000 };
/** How long an inquiry goes on, so that it outlasts an outage of the network. */
const INQUIRY_MAX_MS = 10 * 60_000;
/** How long a worker that has left its queue waits for its inquiries. */
const CLOSING_MS = 2_000;

interface Deps extends Pick<InjectableIoPorts, 'clock' | 'timers' | 'random' | 'logger'> {
  readonly memberId: string;
  readonly isLastAttempt: (job: HeldJob) => boolean;
  readonly statusOf: (job: JobReceipt, options: AdminCallOptions) => Promise<JobStatus>;
  /** Called when a callback of the application throws or rejects. */
  readonly onThrown: (error: RelevoError) => void;
}

export class JobOutcomeCallbackRunner<Key, Value> implements JobAttemptListener<Key, Value> {
  readonly #callbacks: QueueRunOptions<Key, Value>;
  readonly #deps: Deps;
  /** The running inquiries, by the name of their job. */
  readonly #statusLookups = new Map<string, { stop: AbortController; done: Promise<void> }>();
  #isClosed = false;

  constructor(callbacks: QueueRunOptions<Key, Value>, deps: Deps) {
    this.#callbacks = callbacks;
    this.#deps = deps;
  }

  /** Ends the inquiry about a job that this worker has got again. */
  started(held: HeldJob): void {
    if (this.#statusLookups.size === 0) return;
    this.#statusLookups.get(jobDisplayName(held))?.stop.abort();
    this.#statusLookups.delete(jobDisplayName(held));
  }

  /** Takes the outcome of the acknowledgement that has ended an attempt. */
  ended(
    job: Job<Key, Value>,
    held: HeldJob,
    ending: JobAttemptEnding,
    failure: AcknowledgementFailure | undefined,
  ): void {
    const { action, given } = ending;
    const { onCompleted } = this.#callbacks;
    if (failure !== undefined) return this.lost(job, held, ending);
    if (action.case === 'accept') {
      if (onCompleted) this.#invokeCallback('onCompleted', () => onCompleted(job, given));
    } else if (!held.isCancelled && this.#isFinal(held, action)) {
      this.#callOnFailed(job, given ?? `the handler has called ${action.case} without an error`);
    }
  }

  /** Takes note of an attempt that has lost its lock, or whose `ending` was not confirmed. */
  lost(job: Job<Key, Value>, held: HeldJob, ending?: JobAttemptEnding): void {
    if (this.#callbacks.onFailed === undefined || held.isCancelled || this.#isClosed) return;
    const name = jobDisplayName(held);
    const isInDoubt = ending?.action.case === 'reject' || this.#deps.isLastAttempt(held);
    if (!isInDoubt || this.#statusLookups.has(name)) return;
    if (this.#statusLookups.size >= WORKER_JOBS_MAX)
      return this.#warn(name, 'too many are in doubt');
    const stop = new AbortController();
    const done = this.#lookUpStatus(job, ending, stop.signal)
      .catch((error: unknown) => {
        if (this.#statusLookups.get(name)?.stop === stop) this.#warn(name, errorMessageOf(error));
      })
      .finally(() => {
        if (this.#statusLookups.get(name)?.stop === stop) this.#statusLookups.delete(name);
      });
    this.#statusLookups.set(name, { stop, done });
  }

  /** Resolves when the inquiries have ended. They get a short time, and none after `deadline`. */
  async close(deadline: AbortSignal | undefined): Promise<void> {
    this.#isClosed = true;
    const inquiries = [...this.#statusLookups.values()];
    if (inquiries.length === 0) return;
    const stopAll = (): void => inquiries.forEach(({ stop }) => stop.abort());
    const timer = this.#deps.timers.after(CLOSING_MS, stopAll);
    await isDoneBeforeAbort(deadline, Promise.all(inquiries.map(({ done }) => done)));
    timer.cancel();
    stopAll();
  }

  async #lookUpStatus(
    job: Job<Key, Value>,
    ending: JobAttemptEnding | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, timers, random, memberId, statusOf } = this.#deps;
    const endMs = clock.monotonicMs() + INQUIRY_MAX_MS;
    const { topic, partition, offset } = job;
    for (let poll = 0; clock.monotonicMs() < endMs; poll++) {
      await sleepUnlessAborted(timers, backoffMs(POLLING, poll, random), signal);
      const options = { signal, timeoutMs: Math.max(1, endMs - clock.monotonicMs()) };
      const status = await statusOf({ topic, partition, offset }, options);
      const { state, holder, attempts, error } = status;
      // The status of a copy says nothing about how this attempt has ended.
      if (status.offset !== offset) return;
      if (state === 'held' && holder?.startsWith(memberId) === true) continue;
      if (state !== 'failed' || attempts !== job.attempt || error === undefined) return;
      if (Object.values(ABANDONED_JOB_ERRORS).includes(error))
        this.#callOnFailed(job, new RelevoError('INVALID_RECORD_STATE', error));
      // Any other error comes from a worker that has got the job again, and reports it itself.
      else if (ending !== undefined && error === errorTextCarriedByJobAction(ending.action))
        this.#callOnFailed(job, ending.given);
      return;
    }
    throw new RelevoError('TIMED_OUT', 'its leader still says that this worker holds it');
  }

  #isFinal(held: HeldJob, action: JobAction): boolean {
    return (
      action.case === 'reject' || (action.case === 'release' && this.#deps.isLastAttempt(held))
    );
  }

  #callOnFailed(job: Job<Key, Value>, cause: unknown): void {
    const { onFailed } = this.#callbacks;
    if (onFailed === undefined) return;
    const error = cause instanceof Error ? cause : new Error(errorMessageOf(cause), { cause });
    this.#invokeCallback('onFailed', () => onFailed(job, error));
  }

  #invokeCallback(name: string, callback: () => unknown): void {
    const tell = async (): Promise<unknown> => callback();
    tell().catch((error: unknown) => this.#deps.onThrown(callbackError(name, error)));
  }

  #warn(job: string, why: string): void {
    this.#deps.logger.warn('a job may have failed for good, but is not reported', { job, why });
  }
}
