/** A queue worker. It joins its share group when the application calls `start` or `run`, or begins to iterate. */
import { errorMessageOf } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import { GIVE_BACK_JOB_ACTION, jobDisplayName } from '@relevo/client-core/work/held-job';
import type { HeldJob, AcknowledgementFailure } from '@relevo/client-core/work/held-job';
import type { JobAction } from '@relevo/client-core/work/leader-messages';
import {
  RelevoError,
  abortedError,
  toRelevoError,
  callbackError,
  closedError,
} from '@relevo/client-connection/errors';
import { DAY_MS, checkOptionNames, checkedNumber } from '@relevo/client-connection/options';
import { isDoneBeforeAbort, onAbort } from '@relevo/client-connection/waiting';
import { HANDLER_DRAIN_TIMEOUT_MS } from '../close-deadline.ts';
import type { DefaultData } from '../consumer/consumer-options.ts';
import { deserializersOf } from '../consumer/deserializers.ts';
import type { ClientMetricCounters } from '../figures.ts';
import type { CoordinatorLinkDeps } from '../group/coordinator-link.ts';
import { StackDeduplicator } from '../handlers/error-stacks.ts';
import type { HandlerContext } from '../handlers/handling-options.ts';
import { withHandlerTimeout } from '../handlers/timeout.ts';
import { isSkipRetriesError } from '../handlers/unrecoverable-error.ts';
import {
  handlerProblem,
  missingTopicProblems,
  stalledOperationProblems,
} from '../health/activity.ts';
import type { RawClientHealth } from '../health/health.ts';
import { HealthReporter } from '../health/reporter.ts';
import {
  HangingCallTracker,
  SCHEMA_LOOKUP_PENDING_CALL_LABEL,
  addUnfinishedWorkToActivity,
} from '../health/hanging-call-tracker.ts';
import { isSchemaPending } from '../schemas/registry.ts';
import type { RecordDecoderFactory } from '../schemas/decoding.ts';
import type { Tracing } from '../tracing/tracing.ts';
import { JobFeed } from './job-feed.ts';
import type { StartedJob } from './job-feed.ts';
import { JobOutcomeCallbackRunner } from './job-outcome-callback-runner.ts';
import { StuckJobDetector } from './stuck-job-detector.ts';
import {
  ACCEPT_ACTION,
  DeliveredJob,
  acceptJobActionOf,
  acknowledgementError,
  truncatedErrorText,
  warnIfJobFailed,
} from './job.ts';
import type { JobAttemptEnding, Job, DeliveredJobDeps } from './job.ts';
import { QueueMembership } from './queue-membership.ts';
import {
  checkJobRunOptions,
  workerSettingsWithRunOptions,
  workerSettings,
} from './queue-options.ts';
import type {
  AnyJobRunOptions,
  JobRunOptions,
  QueueOptions,
  QueueRunOptions,
  ResultRunOptions,
  QueueWorkerSettings,
} from './queue-options.ts';
import type { QueuesAdmin } from './queues-admin.ts';
import { QueueSettingsMismatchWarner } from './settings-watch.ts';
import { waitForQueueStartOffsets } from './start-offsets.ts';

export interface QueueDeps extends CoordinatorLinkDeps {
  readonly clientId: string;
  readonly figures: ClientMetricCounters;
  readonly queues: Pick<QueuesAdmin, 'job'>;
  readonly tracing?: Tracing | undefined;
  readonly decoderOf?: RecordDecoderFactory | undefined;
  readonly onClosed: (error: RelevoError | undefined) => void;
}

const RELEASE: JobAction = { case: 'release', value: { delayMs: undefined, error: undefined } };

/** Stands in for the deserializers of an unreadable job. Only `onFailed` gets that job, and its type allows undefined. */
const UNREAD = { serialize: () => null, deserialize: () => undefined as never };
const ACCEPTED: JobAttemptEnding = { action: ACCEPT_ACTION, given: undefined };

const rejection = (error: unknown): JobAttemptEnding => ({
  action: { case: 'reject', value: { reason: truncatedErrorText(error) } },
  given: error,
});

type Handle<Key, Value> = (job: DeliveredJob<Key, Value>, context: HandlerContext) => unknown;

export class Queue<Key = DefaultData, Value = DefaultData> {
  readonly group: string;
  /** Names this worker in `admin.queues.describe`. */
  readonly memberId: string;
  /** The validated options. `run` replaces them with a version that includes its own options. */
  #settings: QueueWorkerSettings;
  readonly #deps: QueueDeps;
  #feed: JobFeed;
  #membership: QueueMembership | undefined;
  readonly #monitor: StuckJobDetector;
  readonly #calls: HangingCallTracker;
  readonly #stacks = new StackDeduplicator();
  readonly #settingsWatch: QueueSettingsMismatchWarner;
  readonly #context: DeliveredJobDeps<Key, Value>;
  readonly #ignoreFailure: () => void;
  readonly #stopListening: () => void;
  /** Resolves when the timeout of `close` expires, which ends its wait for running jobs. */
  readonly #closeTimedOut = Promise.withResolvers<void>();
  readonly #closed = Promise.withResolvers<void>();
  /** One callback for each job that is waiting for its schema to load. Closing calls them to end the waits. */
  readonly #schemaWaits = new Set<() => void>();
  /** Resolves when the worker has joined the queue, or closes before that. */
  readonly #joined = Promise.withResolvers<void>();
  readonly #stopStarting = new AbortController();
  readonly #loops: Promise<void>[] = [];
  #reports: JobOutcomeCallbackRunner<Key, Value> | undefined;
  #starting: Promise<void> | undefined;
  #leftToRejoin: Promise<void> | undefined;
  #isUsed = false;
  #isClosing = false;
  #failure: RelevoError | undefined;

  /** Created by `Relevo.queue`. */
  constructor(options: QueueOptions<Key, Value>, deps: QueueDeps) {
    const settings = workerSettings(options);
    const { clientId, ports } = deps;
    const memberId = `${clientId}-${uuidFromBytes(ports.random.bytes(16))}`;
    this.group = settings.group;
    this.memberId = memberId;
    this.#settings = settings;
    this.#monitor = new StuckJobDetector(settings.group, ports);
    this.#calls = new HangingCallTracker(ports.clock);
    this.#deps = deps;
    this.#settingsWatch = new QueueSettingsMismatchWarner(ports.logger);
    this.#feed = new JobFeed(settings, deps);
    this.#context = {
      ...deserializersOf(options),
      result: undefined,
      reports: undefined,
      logger: ports.logger,
      decoderOf: deps.decoderOf,
      onEnded: (job) => this.#feed.releaseSlot(job),
    };
    const { signal } = options;
    const abort = (): void => this.#fail(abortedError(this.#name, { cause: signal?.reason }));
    this.#ignoreFailure = deps.metadata.onFailure((error) => this.#fail(error));
    this.#stopListening = onAbort(signal, abort);
    if (signal?.aborted === true) abort();
  }

  /**
   * Returns jobs until the worker is closed. Accept, release or reject each one, because at most
   * `concurrency` jobs can be unacknowledged. Locks are not renewed automatically. Leaving the loop
   * closes the worker, and releases its unacknowledged jobs at once.
   */
  async *[Symbol.asyncIterator](): AsyncGenerator<Job<Key, Value>, void, undefined> {
    this.#begin();
    this.#join();
    try {
      let started: StartedJob | undefined;
      while (
        (started = this.#feed.finishAndTakeNext(started) ?? (await this.#feed.next())) !== undefined
      ) {
        let job = this.#deserializeJob(started);
        while (job instanceof Promise) {
          await job;
          job = this.#deserializeJob(started);
        }
        this.#monitor.current[0] = started.held;
        if (job !== undefined) yield job;
        this.#monitor.current[0] = undefined;
      }
      await this.#closed.promise;
    } finally {
      await this.close({ timeoutMs: 0 });
    }
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Like the other form of `run`, and stores what the handler returns. */
  run<Result>(options: ResultRunOptions<Key, Value, Result>): Promise<void>;
  /**
   * Calls `handler` for each job, `concurrency` at a time, and renews the lock while it runs. The job is accepted when the
   * handler returns, and released with the error when it throws. With a serializer as `result`, the return value is
   * stored. Resolves when the worker is closed. Rejects if it cannot join, for example with UNKNOWN_TOPIC_OR_PARTITION.
   */
  run(options: JobRunOptions<Key, Value>): Promise<void>;
  async run(options: AnyJobRunOptions<Key, Value>): Promise<void> {
    checkJobRunOptions(options);
    const settings = workerSettingsWithRunOptions(this.#settings, options);
    this.#begin();
    this.#settings = settings;
    // The options of `run` may change queue settings, which are sent only when joining. So if
    // `start` has already joined, leave and join again.
    if (this.#membership !== undefined) await (this.#leftToRejoin = this.#disconnect());
    this.#join();
    const { tracing, ports, queues } = this.#deps;
    this.#context.result = options.result;
    this.#context.reports = this.#reports = new JobOutcomeCallbackRunner(options, {
      ...ports,
      memberId: this.memberId,
      isLastAttempt: (job) => this.#feed.isLastAttempt(job),
      statusOf: (job, call) => queues.job(this.group, job, call),
      onThrown: (error) => {
        // `run` may have resolved already, so it cannot be relied on to tell of this error.
        if (this.#isClosing) ports.logger.warn(error.message, { group: this.group });
        else this.#fail(error);
      },
    });
    const handler: Handle<Key, Value> = withHandlerTimeout(
      options.handler,
      { timeoutMs: options.timeoutMs, timers: ports.timers, closed: this.#closed.promise },
      (job: DeliveredJob<Key, Value>) => DeliveredJob.controllerOf(job),
    );
    const handle: Handle<Key, Value> =
      tracing === undefined
        ? handler
        : (job, context) => tracing.handle(this.group, [job], () => handler(job, context));
    this.#monitor.slowRecords.hasTimeout = options.timeoutMs !== undefined;
    this.#monitor.slowRecords.call = 'handler';
    for (let loop = 0; loop < settings.concurrency; loop++) {
      this.#loops[loop] = this.#workLoop(loop, handle, options).catch((error: unknown) =>
        this.#fail(callbackError('onError', error)),
      );
    }
    await this.#closed.promise;
    if (this.#failure !== undefined) throw this.#failure;
  }

  /**
   * Joins the queue without taking jobs; call it before or after `run`. No job that is sent after
   * it resolves is missed. Rejects if the worker cannot join, or with CLOSED if it is closed first.
   */
  start(): Promise<void> {
    return (this.#starting ??= this.#start());
  }

  /** Returns the worker's state and problems, for `Relevo.health`. */
  static activityOf<Key, Value>(queue: Queue<Key, Value>): RawClientHealth {
    const own = Queue.#ownActivityOf(queue);
    return { ...own, problems: [...own.problems, ...queue.#feed.problems] };
  }

  /** Returns what the worker itself knows, without what the leaders have told it. */
  static #ownActivityOf<Key, Value>(queue: Queue<Key, Value>): RawClientHealth {
    const { metadata, ports } = queue.#deps;
    const { oldestMs, troubles } = queue.#monitor.state();
    const problems = [
      ...stalledOperationProblems(
        'unavailable',
        queue.#membership?.joining ?? queue.#feed.stall,
        ports.clock,
      ),
      // Queues need a controller. Without one, a worker may also be missing the jobs of new leaders.
      ...stalledOperationProblems('unavailable', metadata.doubt, ports.clock),
      ...missingTopicProblems(queue.#settings.topics, metadata.view),
      ...troubles.map(handlerProblem),
    ];
    const state = queue.#membership?.hasJoined === true ? 'idle' : 'starting';
    // A handler can outlast its job's lock, and a loop can go on without acknowledging its job.
    return queue.#calls.addTo(
      addUnfinishedWorkToActivity(
        addUnfinishedWorkToActivity({ state, problems }, oldestMs),
        queue.#feed.oldestMs,
      ),
    );
  }

  /**
   * Leaves the queue. Jobs that are not started go back at once, and do not lose an attempt. Started jobs get `timeoutMs`
   * (default: 30,000) to finish; then their signals are aborted and they are released. So do not wait for this while you
   * hold a job.
   */
  async close(options: { readonly timeoutMs?: number } = {}): Promise<void> {
    checkOptionNames('call of close', options, { timeoutMs: true });
    const handlersMs = this.#deps.deadline?.handlersMs ?? HANDLER_DRAIN_TIMEOUT_MS;
    const timeoutMs = checkedNumber('timeoutMs', options.timeoutMs ?? handlersMs, 0, DAY_MS);
    const timer = this.#deps.ports.timers.after(timeoutMs, () => this.#closeTimedOut.resolve());
    await (this.#isClosing ? this.#closed.promise : this.#leave());
    timer.cancel();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  get #name(): string {
    return `the worker of queue "${this.group}"`;
  }

  #begin(): void {
    if (this.#isClosing) throw this.#failure ?? closedError(this.#name);
    if (this.#isUsed) {
      const message = `${this.#name} already has a loop or a handler; raise its concurrency, or create another worker`;
      throw new RelevoError('INVALID_ARGUMENT', message);
    }
    this.#isUsed = true;
    this.#monitor.start();
  }

  async #start(): Promise<void> {
    if (!this.#isUsed) this.#join();
    await this.#joined.promise;
    try {
      if (!this.#isClosing)
        await waitForQueueStartOffsets(this.#settings, this.#deps, this.#stopStarting.signal);
    } catch (error) {
      this.#starting = undefined;
      if (!this.#isClosing) throw error;
    }
    if (this.#isClosing) throw this.#failure ?? closedError(this.#name);
  }

  #join(): void {
    if (this.#isClosing || this.#membership !== undefined) return;
    const { memberId } = this;
    const { clientId } = this.#deps;
    const onFailed = (error: RelevoError): void => this.#fail(error);
    this.#feed = new JobFeed(this.#settings, this.#deps);
    const reporter = new HealthReporter(this.#deps.ports.clock, {
      activity: () => Queue.#ownActivityOf(this),
    });
    this.#membership = new QueueMembership(memberId, { ...this.#settings, clientId }, this.#deps, {
      onHeard: (answer) => {
        this.#settingsWatch.onJoinResponse(this.#settings, answer);
        // Compare only once the options of `run` are known, and have been sent to the broker.
        if (this.#isUsed && !this.#leftToRejoin) this.#settingsWatch.logDifferences(this.#settings);
      },
      nextReport: (mayBeLost) => reporter.next(mayBeLost),
      onJoined: (metadataIndex) => {
        this.#feed.start({ memberId, metadataIndex }, onFailed);
        this.#joined.resolve();
      },
      onFailed,
    });
    this.#membership.join();
  }

  async #disconnect(): Promise<void> {
    const { near, handlersMs } = this.#deps.deadline ?? {};
    // Also wait for the handlers to return: one may still use the client after acknowledging its
    // job.
    const work = Promise.all([this.#feed.stop(), ...(handlersMs === undefined ? [] : this.#loops)]);
    await isDoneBeforeAbort(near, Promise.race([work, this.#closeTimedOut.promise]));
    await this.#feed.leave();
    await this.#membership?.leave();
    this.#membership = undefined;
    this.#leftToRejoin = undefined;
  }

  async #leave(): Promise<void> {
    this.#isClosing = true;
    for (const end of this.#schemaWaits) end();
    this.#stopListening();
    this.#ignoreFailure();
    this.#joined.resolve();
    this.#stopStarting.abort();
    await (this.#leftToRejoin ?? this.#disconnect());
    if (this.#reports) await this.#reports.close(this.#deps.deadline?.passed);
    this.#monitor.stop();
    this.#deps.onClosed(this.#failure);
    this.#closed.resolve();
  }

  #fail(error: RelevoError): void {
    this.#failure ??= error;
    void this.close();
  }

  /** Deserializes a job. Returns a promise while its schema loads, or undefined if the job must be skipped. */
  #deserializeJob({
    held,
    bytes,
  }: StartedJob): DeliveredJob<Key, Value> | Promise<void> | undefined {
    if (this.#isClosing || held.ended !== undefined || held.isCancelled) {
      held.origin.acknowledge(held, GIVE_BACK_JOB_ACTION);
      this.#feed.releaseSlot(held);
      return undefined;
    }
    this.#context.reports?.started(held);
    let job: DeliveredJob<Key, Value> | undefined;
    try {
      job = new DeliveredJob(held, this.#context);
    } catch (error) {
      if (isSchemaPending(error)) return this.#holdUntilSchemaLoads(held, error.loading);
      this.#rejectUnreadable(held, error);
    }
    this.#deps.figures.recordsConsumed++;
    this.#deps.figures.bytesFetched += bytes;
    return job;
  }

  #rejectUnreadable(held: HeldJob, cause: unknown): void {
    const message = `the job cannot be deserialized: ${errorMessageOf(cause)}`;
    const ending = rejection(new RelevoError('SERIALIZATION_FAILED', message, { cause }));
    this.#warn('a job was rejected', held, truncatedErrorText(message));
    const context = { ...this.#context, key: UNREAD, value: UNREAD, decoderOf: undefined };
    const job = new DeliveredJob<Key, Value>(held, context);
    held.origin.acknowledge(held, ending.action, (failure) =>
      context.reports?.ended(job, held, ending, failure),
    );
    this.#feed.releaseSlot(held);
  }

  /** Keeps a job's lock renewed while its schema loads. If loading fails, the whole worker closes with that error. */
  async #holdUntilSchemaLoads(held: HeldJob, loading: Promise<void>): Promise<void> {
    const wait = Promise.withResolvers<void>();
    const end = (): void => wait.resolve();
    this.#schemaWaits.add(end);
    held.renewal = 'automatic';
    loading.then(end, (error: unknown) => {
      if (!this.#isClosing) this.#fail(toRelevoError(this.#name, error));
    });
    const { partition, offset } = held.record;
    await this.#calls.track(
      { ...SCHEMA_LOOKUP_PENDING_CALL_LABEL, topic: held.topic, partition, offset },
      wait.promise,
    );
    held.renewal = 'manual';
    this.#schemaWaits.delete(end);
  }

  /** Handles jobs one at a time, without awaiting their acknowledgements. `run` starts `concurrency` such loops. */
  async #workLoop(
    loop: number,
    handler: Handle<Key, Value>,
    options: QueueRunOptions<Key, Value>,
  ): Promise<void> {
    let started: StartedJob | undefined;
    while (
      (started = this.#feed.finishAndTakeNext(started) ?? (await this.#feed.next())) !== undefined
    ) {
      const { held } = started;
      let job = this.#deserializeJob(started);
      while (job instanceof Promise) {
        await job;
        job = this.#deserializeJob(started);
      }
      if (job === undefined) continue;
      held.renewal = 'automatic';
      this.#monitor.current[loop] = held;
      try {
        // Pass the job also as the handler's `{ signal, attempt }` argument. Its `signal` is a
        // getter, so no AbortController is created unless the handler uses it.
        const returned = await handler(job, job);
        if (held.isCancelled) continue;
        this.#monitor.succeeded();
        // Skip the accept if the handler has acknowledged the job itself. If the lock was lost
        // instead, go on: the accept then fails, which reports the loss.
        if (held.ended !== undefined && !job.signal.aborted) continue;
        this.#acknowledgeHandledJob(job, held, this.#successWith(returned), options);
      } catch (error) {
        if (held.isCancelled) continue;
        const action: JobAction = {
          case: 'release',
          value: { delayMs: undefined, error: truncatedErrorText(error) },
        };
        const ending = isSkipRetriesError(error) ? rejection(error) : { action, given: error };
        this.#acknowledgeHandledJob(job, held, ending, options);
        this.#monitor.failed(held, error);
        if (options.onError === undefined)
          this.#warn('the handler of a job failed', held, error, this.#stacks.stackIfNew(error));
        else options.onError(job, error);
      } finally {
        // The handler of a cancelled job has stopped, so the leader may now finish the job and free its key.
        if (held.isCancelled) held.origin.acknowledge(held, RELEASE);
        this.#monitor.current[loop] = undefined;
        this.#feed.releaseSlot(held);
      }
    }
  }

  /** Returns how a job ends whose handler has returned this value. */
  #successWith(returned: unknown): JobAttemptEnding {
    const { result } = this.#context;
    if (result === undefined) return ACCEPTED;
    try {
      return { action: acceptJobActionOf(returned, result), given: returned };
    } catch (cause) {
      // A retry would repeat the handler's work, and most likely fail in the same way.
      const message = `the handler has succeeded, but its result was not stored: ${errorMessageOf(cause)}`;
      return rejection(new RelevoError('SERIALIZATION_FAILED', message, { cause }));
    }
  }

  /** Acknowledges a job whose handler has returned or thrown, and passes the outcome on. */
  #acknowledgeHandledJob(
    job: Job<Key, Value>,
    held: HeldJob,
    ending: JobAttemptEnding,
    options: QueueRunOptions<Key, Value>,
  ): void {
    const { action } = ending;
    const isFirst = held.ended === undefined;
    const done = (failure: AcknowledgementFailure | undefined): void => {
      if (action.case === 'accept') this.#reportAcceptOutcome(job, held, failure, options);
      else if (failure === undefined) warnIfJobFailed(this.#deps.ports.logger, held, action);
      if (isFirst) this.#context.reports?.ended(job, held, ending, failure);
    };
    held.origin.acknowledge(held, action, done, action.case === 'accept');
  }

  #reportAcceptOutcome(
    job: Job<Key, Value>,
    held: HeldJob,
    failure: AcknowledgementFailure | undefined,
    { onAccepted }: QueueRunOptions<Key, Value>,
  ): void {
    const error =
      failure === undefined ? undefined : acknowledgementError(held, ACCEPT_ACTION, failure);
    try {
      if (onAccepted !== undefined) onAccepted(job, error);
      else if (error !== undefined) this.#warn('a finished job may come again', held, error);
    } catch (thrown) {
      this.#fail(callbackError('onAccepted', thrown));
    }
  }

  #warn(event: string, job: HeldJob, error: unknown, stack?: object): void {
    const fields = { group: this.group, job: jobDisplayName(job), attempt: job.attempt };
    this.#deps.ports.logger.warn(event, { ...fields, error: errorMessageOf(error), ...stack });
  }
}
