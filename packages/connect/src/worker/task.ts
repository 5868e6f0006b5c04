/** Runs a connector for one assigned partition. After an error, it backs off and restarts from the last commit. */
import { setTimeout as sleep } from 'node:timers/promises';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { RelevoError } from '@relevo/client';
import type { RawClientHealth, OwnedPartition, TransactionalMember } from '@relevo/client/internal';
import type { TaskStatus } from '@relevo/domain/pipeline-status';
import { isFatalConnectorError } from '../errors.ts';
import type { Pipeline, SecretRedactingLogger } from '../pipeline/pipeline.ts';
import type { PipelineTargetGuard } from '../targets/guard.ts';
import { pipelineDatabaseOf } from '../targets/pipeline-targets.ts';
import type { TransactionalCommitter } from './committer.ts';
import { PipelineTaskActivity } from './task-activity.ts';

const RETRY: RetryPolicy = { initialMs: 200, maxMs: 15_000 };
/** If a task ran for this long before it failed, its retry backoff starts again from the shortest delay. */
const HEALTHY_MS = 120_000;
const POLL_MS = 100;

export const retryDelayMs = (failures: number): number =>
  backoffMs(RETRY, failures, { float: Math.random });

export interface PipelineTaskDeps {
  readonly member: TransactionalMember;
  readonly committer: TransactionalCommitter;
  readonly guard: PipelineTargetGuard;
  readonly logger: SecretRedactingLogger;
}

type Report = {
  -readonly [
    Name in 'state' | 'position' | 'lag' | 'progress' | 'records' | 'deadLetters'
  ]: TaskStatus[Name];
};

export class PipelineTask {
  /** `source`, or the name of a sink's partition. */
  readonly name: string;
  readonly partition: OwnedPartition;
  readonly activity: PipelineTaskActivity;
  readonly deps: PipelineTaskDeps;
  readonly report: Report = {
    state: 'running',
    position: undefined,
    lag: undefined,
    progress: undefined,
    records: 0,
    deadLetters: 0,
  };
  /** Whether the task was aborted, so that its partition may now belong to another worker. */
  isAborted = false;
  /** Whether the sink has taken records, and wants no commit yet, as for a file that is not full. */
  isCommitDeferred = false;
  readonly #finishing = new AbortController();
  readonly #hasDatabase: boolean;
  #attempt = new AbortController();
  #failures = 0;
  #wake: (() => void) | undefined;

  constructor(pipeline: Pipeline, partition: OwnedPartition, deps: PipelineTaskDeps) {
    this.name =
      pipeline.direction === 'sink' ? `${partition.topic}-${partition.partition}` : 'source';
    this.activity = new PipelineTaskActivity(pipeline, partition);
    this.#hasDatabase = pipelineDatabaseOf(pipeline) !== undefined;
    this.partition = partition;
    this.deps = deps;
  }

  /** Aborted when the task should commit what it has, and end. */
  get finishing(): AbortSignal {
    return this.#finishing.signal;
  }

  /** Runs `attempt` once the committed offset is known, with retries. Rejects if the pipeline must stop. */
  async run(attempt: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const { member, committer, logger } = this.deps;
    const { finishing, partition, report } = this;
    while (!finishing.aborted) {
      if (partition.position === undefined) {
        await committer.settle();
        await this.idle();
        continue;
      }
      const startedMs = performance.now();
      this.#attempt = new AbortController();
      try {
        await this.#verifyTargets();
        finishing.throwIfAborted();
        return await attempt(this.#attempt.signal);
      } catch (error) {
        // An aborted task ignores errors, because the partition's new owner may have caused them.
        if (this.isAborted) return;
        if (mustStop(error) && member.mayRead()) throw error;
        if (finishing.aborted) return;
        if (performance.now() - startedMs > HEALTHY_MS) this.#failures = 0;
        const isFirst = this.#failures === 0 && report.state !== 'retrying';
        const { call, offset } = this.activity.failed(error, isFirst);
        report.state = 'retrying';
        const where = {
          task: this.name,
          ...(call && { call }),
          ...(offset !== undefined && { offset }),
        };
        logger.warn('will try again', { why: logger.describe(error), ...where });
      } finally {
        this.#attempt.abort();
      }
      member.rewind([partition]);
      const waitMs = retryDelayMs(this.#failures++);
      await sleep(waitMs, undefined, { signal: finishing }).catch(() => undefined);
    }
  }

  /** If this fails or hangs, the status blames the sink's database, or else the cluster. */
  #verifyTargets(): Promise<void> {
    const verifying = this.deps.guard.verify();
    return this.#hasDatabase
      ? this.activity.track('open', this.partition.position, verifying)
      : this.activity.track('commit', undefined, verifying);
  }

  /** The failures since the task last committed something, or ran well for long. */
  get failures(): number {
    return this.#failures;
  }

  currentActivity(): RawClientHealth {
    return this.activity.read(this.report.state === 'retrying');
  }

  succeeded(): void {
    this.#failures = 0;
    this.report.state = 'running';
  }

  /** Resolves when records may have arrived, or after a short time. */
  idle(): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, POLL_MS);
      this.#wake = (): void => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  wake(): void {
    this.#wake?.();
  }

  finish(): void {
    this.#finishing.abort();
    this.wake();
  }

  abort(): void {
    this.isAborted = true;
    this.finish();
    this.#attempt.abort();
  }
}

const mustStop = (error: unknown): boolean =>
  isFatalConnectorError(error) ||
  (error instanceof RelevoError && error.code.endsWith('AUTHORIZATION_FAILED'));
