/** Works out the status of a worker's tasks, and logs when they stall and move again. */
import { hostname } from 'node:os';
import type { HealthProblem } from '@relevo/client';
import type { TaskStatus } from '@relevo/domain/pipeline-status';
import type { Pipeline, SecretRedactingLogger } from '../pipeline/pipeline.ts';
import type { PipelineTask } from './task.ts';

/** `problems` are those of the whole worker, the main one first. */
export function taskStatusOf(
  { direction, kind, logger }: Pipeline,
  task: PipelineTask,
  problems: readonly HealthProblem[],
): TaskStatus {
  const { report, partition: owned } = task;
  const { oldestUnfinishedMs } = task.currentActivity();
  const isActive = report.state === 'running' || report.state === 'retrying';
  const problem = problems.find(
    ({ topic = owned.topic, partition = owned.partition }) =>
      topic === owned.topic && partition === owned.partition,
  );
  const unread = direction === 'source' ? report.lag : recordsOf(owned.lag);
  return {
    direction,
    kind,
    ...report,
    lag: withUnfinished(unread, task),
    ...(isActive &&
      oldestUnfinishedMs !== undefined && { oldestUnfinishedMs: Math.round(oldestUnfinishedMs) }),
    ...(isActive && problem !== undefined && { problem }),
    task: task.name,
    worker: `${hostname()}/${process.pid}`,
    lastError: logger.lastProblem,
    atMs: Date.now(),
  };
}

const recordsOf = (amount: number | undefined): TaskStatus['lag'] =>
  amount === undefined ? undefined : { amount, unit: 'records' };

function withUnfinished(unread: TaskStatus['lag'], task: PipelineTask): TaskStatus['lag'] {
  const batches = task.activity.unfinished.filter(({ records }) => records > 0);
  if (batches[0] === undefined) return unread;
  const { amount = 0, unit = 'records' } = unread ?? {};
  if (unit === 'ms')
    return { unit, amount: Math.round(amount + performance.now() - batches[0].sinceMs) };
  return { unit, amount: batches.reduce((sum, batch) => sum + (batch[unit] ?? 0), amount) };
}

export class PipelineStallLogger {
  readonly #logger: SecretRedactingLogger;
  #logged = new Set<string>();

  constructor(logger: SecretRedactingLogger) {
    this.#logger = logger;
  }

  /** Logs each problem once. */
  note(problems: readonly HealthProblem[]): void {
    const { lastProblem } = this.#logger;
    for (const { cause, message } of problems)
      if (!this.#logged.has(message)) this.#logger.warn('stalled', { cause, why: message });
    // The status has the stall in a field of its own, so its last error keeps the text that explains it.
    this.#logger.lastProblem = lastProblem;
    if (problems.length === 0 && this.#logged.size > 0) this.#logger.info('moving again', {});
    this.#logged = new Set(problems.map(({ message }) => message));
  }
}
