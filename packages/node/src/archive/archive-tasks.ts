/** Schedules the controller's periodic object store tasks, such as backups, with a backoff after failures. */
import { errorMessageOrRethrow } from '@relevo/archive/archive-object-store-client';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { backoffMs } from '@relevo/base/retry';

const RETRY = { initialMs: 200, maxMs: 30_000 };

export interface ArchiveTask {
  /** What the task does, worded to follow "could not" in an error message. */
  readonly what: string;
  readonly isDue: () => boolean;
  readonly run: () => Promise<unknown>;
  /** Shortens the wait after a failure. */
  readonly retryMaxMs?: () => number;
  isRunning?: boolean;
  failure?: { count: number; message: string; retryMs: number } | undefined;
}

export class ArchiveTasks {
  readonly #tasks: readonly ArchiveTask[];
  readonly #deps: Pick<InjectableIoPorts, 'clock' | 'random' | 'logger'>;

  constructor(
    tasks: readonly ArchiveTask[],
    deps: Pick<InjectableIoPorts, 'clock' | 'random' | 'logger'>,
  ) {
    this.#tasks = tasks;
    this.#deps = deps;
  }

  get problems(): string[] {
    return this.#tasks.flatMap(({ what, failure }) =>
      failure === undefined ? [] : `could not ${what}: ${failure.message}`,
    );
  }

  /** Starts the tasks that are due, unless `isOn` is false, as it is on a standby controller. */
  review(isOn: boolean): void {
    const { clock } = this.#deps;
    for (const task of this.#tasks) {
      if (task.isRunning === true) continue;
      if (!isOn || !task.isDue()) task.failure = undefined;
      else if (clock.monotonicMs() >= (task.failure?.retryMs ?? 0)) void this.#run(task);
    }
  }

  async #run(task: ArchiveTask): Promise<void> {
    const { clock, random, logger } = this.#deps;
    task.isRunning = true;
    try {
      await task.run();
      task.failure = undefined;
    } catch (error) {
      const message = errorMessageOrRethrow(error);
      const count = (task.failure?.count ?? 0) + 1;
      const waitMs = Math.min(backoffMs(RETRY, count, random), task.retryMaxMs?.() ?? Infinity);
      task.failure = { count, message, retryMs: clock.monotonicMs() + waitMs };
      logger.warn(`could not ${task.what}; will retry`, { why: message });
    }
    task.isRunning = false;
  }
}

/** Returns the age of a timestamp. One in the future counts as old too, so it cannot postpone a task for long. */
export const absoluteTimestampAgeMs = (
  { clock }: Pick<InjectableIoPorts, 'clock'>,
  wallMs: number,
): number => Math.abs(clock.wallMs() - wallMs);
