/** Raises the recovery points of open logs, and writes the files of the data directory that hold them. */
import type { LogCheckpoint } from '../segment/log-types.ts';
import { LogError } from '../files/log-error.ts';
import type { PartitionOffsets } from './offset-checkpoint.ts';
import type { YieldPolicy } from '../files/steps.ts';
import type { LogDirectorySharedState } from './directory-parts.ts';

const LOGS_AT_A_TIME = 32;

export class DirectoryCheckpoints {
  readonly #parts: LogDirectorySharedState;
  #checkpointing: Promise<void> = Promise.resolve();

  constructor(parts: LogDirectorySharedState) {
    this.#parts = parts;
  }

  /** Raises the recovery points and writes the checkpoint files; see `LogDirectory.checkpoint`. */
  write(highWatermarks: PartitionOffsets, pace?: YieldPolicy): Promise<void> {
    const run = (): Promise<void> => this.#checkpoint(highWatermarks, pace);
    const next = this.#checkpointing.then(run, run);
    this.#checkpointing = next;
    return next;
  }

  /**
   * Resolves when the pending checkpoints have ended, and never rejects. A failure is reported to
   * the caller that started the checkpoint.
   */
  idle(): Promise<void> {
    return this.#checkpointing.catch(() => undefined);
  }

  async #checkpoint(
    highWatermarks: PartitionOffsets,
    pace: YieldPolicy | undefined,
  ): Promise<void> {
    const { logs, offsets } = this.#parts;
    const noted: LogCheckpoint[] = [];
    const given = [...highWatermarks].map(([name, at]) => [name, logs.get(name), at] as const);
    const note = async ([name, log, highWatermark]: (typeof given)[number]): Promise<void> => {
      if (log?.state !== 'online') return;
      try {
        await log.advanceRecoveryPoint(highWatermark);
      } catch (error) {
        if (!(error instanceof LogError)) throw error;
      }
      if (logs.get(name) === log) noted.push(offsets.note(name, log, highWatermark));
    };
    await runWithLimitedConcurrency(given, note, pace);
    await this.writeFiles();
    for (const { written } of noted) written();
  }

  /** Writes `failed-logs` and the offset checkpoints, even if one of them fails. */
  async writeFiles(): Promise<void> {
    const { failedLogs, offsets } = this.#parts;
    const written = await Promise.allSettled([failedLogs.write(), offsets.write()]);
    for (const outcome of written) if (outcome.status === 'rejected') throw outcome.reason;
  }
}

/**
 * Calls `run` for all items, only a few at a time, because each call has open files and pending
 * syncs.
 */
export async function runWithLimitedConcurrency<Item>(
  items: readonly Item[],
  run: (item: Item) => Promise<void>,
  pace?: YieldPolicy,
  atATime: number = LOGS_AT_A_TIME,
): Promise<void> {
  for (let from = 0; from < items.length; from += atATime) {
    await Promise.all(items.slice(from, from + atATime).map(run));
    await pace?.yieldIfDue();
  }
}
