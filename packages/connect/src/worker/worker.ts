/** Runs a pipeline as a member of its group, with a task for each partition that the group gives it. */
import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import type { HealthProblem, Producer, Relevo } from '@relevo/client';
import {
  transactionalMemberFactoryOf,
  onAbort,
  reportedHealthOf,
  retryUntilAvailable,
  addUnfinishedWorkToActivity,
} from '@relevo/client/internal';
import type { RawClientHealth } from '@relevo/client/internal';
import { PIPELINE_GROUP_SUFFIX, PIPELINE_POSITIONS_SUFFIX } from '@relevo/domain/pipeline-status';
import type { TaskStatus } from '@relevo/domain/pipeline-status';
import { FatalError, isFatalConnectorError } from '../errors.ts';
import type { Pipeline } from '../pipeline/pipeline.ts';
import { ConflictingWorkerError, PipelineTargetGuard } from '../targets/guard.ts';
import { pipelineWorkerMemberName } from '../targets/review.ts';
import { TransactionalCommitter } from './committer.ts';
import { explainGap, explained, sinkStartOf } from './gaps.ts';
import { SinkTask } from './sink-task.ts';
import { runSource } from './source-task.ts';
import { PipelineStatusWriter } from './status-writer.ts';
import { PipelineStallLogger, taskStatusOf } from './task-status.ts';
import { PipelineTask } from './task.ts';
import type { PipelineTaskDeps } from './task.ts';
import { preparePipelineTopics } from './topics.ts';

const TRANSACTION_TIMEOUT_MS = 30_000;
/** How long a task may take to commit what it has, before its partition goes to another worker. */
const FINISH_MS = 10_000;
const STATUS_INTERVAL_MS = 1_000;
/** How often a sink looks whether its table was replaced while it runs. */
const INSPECT_INTERVAL_MS = 5_000;

export interface RunOptions {
  /** Aborting this signal stops the worker gracefully: it commits its progress and leaves the group. */
  readonly signal?: AbortSignal;
  /** The name of this machine, for sources that belong to one. Default: its host name. */
  readonly host?: string;
  readonly onStatus?: (status: TaskStatus) => void;
  /** Called when the worker begins to join its group. `tasks` returns the status of its tasks at that moment. */
  readonly onStart?: (tasks: () => TaskStatus[]) => void;
}

export const runsOn = (pipeline: Pipeline, host: string = hostname()): boolean =>
  pipeline.direction === 'sink' ||
  (pipeline.connector.host ?? host).toLowerCase() === host.toLowerCase();

/**
 * Runs a pipeline until `options.signal` is aborted or its source has no more data, and then closes
 * the connector. Rejects with a FatalError if the pipeline fails.
 */
export async function runPipeline(
  relevo: Relevo,
  pipeline: Pipeline,
  options: RunOptions = {},
): Promise<void> {
  const producer = relevo.producer({ maxRecordBytes: BATCH_BYTES_MAX, deliveryTimeoutMs: 30_000 });
  const guard = new PipelineTargetGuard(relevo, pipeline, producer);
  try {
    if (!runsOn(pipeline, options.host))
      throw new FatalError(
        'it belongs to another host; run it there, or name this one with --host',
      );
    const waiting = { signal: options.signal, logger: pipeline.logger };
    await retryUntilAvailable(relevo, waiting, () => preparePipelineTopics(relevo.admin, pipeline));
    const isStopped = (): boolean => options.signal?.aborted === true;
    if (isStopped()) return;
    let worker: Worker | undefined;
    // A worker that stands by has started too, or a rolling deploy would never stop the old ones.
    const start = once(() => options.onStart?.(() => worker?.statuses() ?? []));
    for (;;) {
      await guard.untilMayJoin(options.signal, start);
      if (isStopped()) return;
      worker = new Worker(relevo, pipeline, { producer, guard }, options);
      start();
      if ((await worker.run()) === 'ended') return;
      await guard.randomBackoff(options.signal);
    }
  } catch (error) {
    throw new FatalError(
      `the pipeline "${pipeline.id}" has stopped: ${pipeline.logger.describe(error)}`,
    );
  } finally {
    guard.close();
    await Promise.allSettled([closeConnector(pipeline), producer.close()]);
  }
}

function once(call: () => void): () => void {
  let isCalled = false;
  return () => {
    if (!isCalled) call();
    isCalled = true;
  };
}

/** Gives up after FINISH_MS, or a pipeline that has failed would keep its process from ending. */
async function closeConnector({ connector, logger }: Pipeline): Promise<void> {
  const late = Promise.withResolvers<void>();
  const timer = setTimeout(() => {
    logger.warn('the connector has not closed in time', {});
    late.resolve();
  }, FINISH_MS);
  try {
    await Promise.race([connector.close?.(), late.promise]);
  } finally {
    clearTimeout(timer);
  }
}

class Worker {
  readonly #relevo: Relevo;
  readonly #pipeline: Pipeline;
  readonly #producer: Producer;
  readonly #signal: AbortSignal | undefined;
  readonly #deps: PipelineTaskDeps;
  readonly #status: PipelineStatusWriter;
  readonly #tasks = new Map<PipelineTask, Promise<void>>();
  readonly #closed = Promise.withResolvers<void>();
  #failure: { readonly error: unknown } | undefined;
  #lastEnded: PipelineTask | undefined;

  constructor(
    relevo: Relevo,
    pipeline: Pipeline,
    { producer, guard }: { readonly producer: Producer; readonly guard: PipelineTargetGuard },
    { signal, onStatus }: RunOptions,
  ) {
    this.#relevo = relevo;
    this.#pipeline = pipeline;
    this.#producer = producer;
    this.#signal = signal;
    this.#status = new PipelineStatusWriter(pipeline, producer, onStatus);
    const member = transactionalMemberFactoryOf(relevo)({
      group: pipeline.id + PIPELINE_GROUP_SUFFIX,
      name: pipelineWorkerMemberName(pipeline, Date.now()),
      topics: new Map(
        pipeline.direction === 'sink'
          ? pipeline.topics.map((topic) => [topic, sinkStartOf(pipeline)])
          : [[pipeline.id + PIPELINE_POSITIONS_SUFFIX, 'earliest']],
      ),
      transactionTimeoutMs: TRANSACTION_TIMEOUT_MS,
      onOutOfRange: 'error',
      explainGap: (gap) => explainGap(pipeline, gap),
      activity: () => this.#activity(),
      uncommitted: () =>
        this.#openTasks().flatMap(({ name, isCommitDeferred: isCommitPutOff }) =>
          isCommitPutOff ? name : [],
        ),
      onAssigned: () => this.#startTasks(),
      onRevoked: () => this.#finishRevoked(),
      onLost: () => this.#tasks.forEach((_, task) => task.abort()),
      onData: () => this.#tasks.forEach((_, task) => task.wake()),
      onClosed: (error) => {
        if (error !== undefined)
          this.#fail(explained(error, pipeline), this.#lastEnded ?? [...this.#tasks.keys()][0]);
        this.#closed.resolve();
      },
    });
    this.#deps = {
      member,
      committer: new TransactionalCommitter(member),
      guard,
      logger: pipeline.logger,
    };
  }

  /** Resolves to `displaced` if it has left the group because another member writes elsewhere. */
  async run(): Promise<'ended' | 'displaced'> {
    const { member } = this.#deps;
    const stopListening = onAbort(this.#signal, () => void member.close());
    const stalls = new PipelineStallLogger(this.#pipeline.logger);
    const reporting = setInterval(() => {
      const problems = this.#problems();
      stalls.note(problems);
      if (member.mayRead()) for (const task of this.#openTasks()) this.#writeStatus(task, problems);
    }, STATUS_INTERVAL_MS);
    const inspecting = setInterval(() => this.#verifyDatabase(), INSPECT_INTERVAL_MS);
    // Ignore the rejection, because the group member also reports a failed start through
    // `onClosed`.
    member.start().catch(() => undefined);
    await this.#closed.promise;
    clearInterval(reporting);
    clearInterval(inspecting);
    stopListening();
    for (const task of this.#tasks.keys()) task.abort();
    if (this.#failure === undefined) return 'ended';
    if (this.#failure.error instanceof ConflictingWorkerError) return 'displaced';
    throw this.#failure.error;
  }

  statuses(): TaskStatus[] {
    const problems = this.#problems();
    return this.#openTasks().map((task) => taskStatusOf(this.#pipeline, task, problems));
  }

  #verifyDatabase(): void {
    const { guard, logger, member } = this.#deps;
    const task = this.#openTasks().find(({ report }) => report.state === 'running');
    if (task === undefined) return;
    guard.verifyDatabase().catch((error: unknown) => {
      if (isFatalConnectorError(error) && member.mayRead()) this.#fail(error, task);
      else logger.debug('could not inspect the database', { why: logger.describe(error) });
    });
  }

  /** A task whose call hangs outlives its partition, and then holds nothing up. */
  #openTasks(): PipelineTask[] {
    return [...this.#tasks.keys()].filter(({ partition }) => partition.isOpen);
  }

  #activity(): RawClientHealth {
    return this.#openTasks()
      .map((task) => task.currentActivity())
      .reduce(
        (all, each) => addUnfinishedWorkToActivity(all, each.oldestUnfinishedMs, each.problems),
        {
          state: 'idle',
          problems: [],
        },
      );
  }

  /** The problems of the tasks and of reading their partitions, as `health()` reports them. */
  #problems(): readonly HealthProblem[] {
    return reportedHealthOf(this.#pipeline.id, this.#deps.member.activity()).problems;
  }

  #writeStatus(task: PipelineTask, problems: readonly HealthProblem[] = []): void {
    this.#status.write(task, taskStatusOf(this.#pipeline, task, problems));
  }

  #startTasks(): void {
    for (const owned of this.#deps.member.assignment()) {
      const earlier = [...this.#tasks].filter(
        ([{ partition }]) =>
          partition.topic === owned.topic && partition.partition === owned.partition,
      );
      if (this.#failure !== undefined || earlier.some(([{ partition }]) => partition.isOpen))
        continue;
      const task = new PipelineTask(this.#pipeline, owned, this.#deps);
      this.#tasks.set(
        task,
        endOf(earlier).then(() => this.#run(task)),
      );
    }
  }

  async #run(task: PipelineTask): Promise<void> {
    const pipeline = this.#pipeline;
    try {
      await task.run(
        pipeline.direction === 'sink'
          ? new SinkTask(pipeline, task, this.#producer, this.#relevo).attempt
          : () => runSource(pipeline, task, this.#relevo),
      );
      if (task.report.state !== 'failed')
        task.report.state = task.finishing.aborted ? 'stopped' : 'done';
      if (task.report.state === 'done') void this.#deps.member.close();
      // An aborted task writes no status, because the partition's next owner does.
      if (!task.isAborted) this.#writeStatus(task);
    } catch (error) {
      this.#fail(error, task);
    }
    this.#tasks.delete(task);
    this.#lastEnded = task;
  }

  async #finishRevoked(): Promise<void> {
    const revoked = [...this.#tasks].filter(([{ partition }]) => !partition.isOpen);
    for (const [task] of revoked) task.finish();
    await endOf(revoked);
    for (const [task] of revoked) task.abort();
    await this.#deps.committer.settle().catch(() => undefined);
  }

  #fail(error: unknown, task: PipelineTask | undefined): void {
    const { logger, member } = this.#deps;
    const isDisplaced = error instanceof ConflictingWorkerError;
    if (this.#failure === undefined && !isDisplaced)
      logger.error('stopped', { why: logger.describe(error) });
    this.#failure ??= { error };
    void member.close();
    if (task === undefined || isDisplaced) return;
    task.report.state = 'failed';
    this.#writeStatus(task);
  }
}

/** Waits up to FINISH_MS for the tasks to end, so that a connector that hangs does not block the group. */
const endOf = (tasks: readonly [PipelineTask, Promise<void>][]): Promise<unknown> =>
  Promise.race([
    Promise.all(tasks.map(([, ended]) => ended)),
    sleep(FINISH_MS, undefined, { ref: false }),
  ]);
