/**
 * Opens the existing logs at startup, which after a crash includes recovering them. It opens a few
 * at a time and yields to the event loop, so that heartbeats and Raft are not delayed. Logs that
 * clients are waiting for come first, then those that were being written before the restart, then
 * idle ones.
 */
import { Fifo } from '@relevo/base/fifo';
import type { Clock, Logger, Timers } from '@relevo/base/ports';
import type { LogDirectory, OpenLogOptions } from '@relevo/log/directory/log-directory';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import type { YieldPolicy } from '@relevo/log/files/steps';
import type { Partition } from '../partition.ts';
import { TimeSlicer } from '../time-slicer.ts';

/** Logs opened at the same time: one computes while the others wait for the disk. */
const AT_ONCE = 16;
/** How often progress is logged. */
const PROGRESS_INTERVAL_MS = 2_000;

export interface LogRecoveryQueueDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly directory: LogDirectory;
  /** Called when a log has been opened. Must not throw. */
  readonly opened: (partition: Partition, log: PartitionLog) => void;
  readonly failed: (partition: Partition, error: unknown) => void;
}

export interface LogRecoveryProgress {
  readonly open: number;
  readonly of: number;
}

export class LogRecoveryQueue {
  readonly #deps: LogRecoveryQueueDeps;
  readonly #waiting = new Map<Partition, OpenLogOptions>();
  /** The queues of logs to open, by falling priority. A log may be in several of them, or be open already. */
  readonly #needed = new Fifo<Partition>();
  readonly #busy = new Fifo<Partition>();
  readonly #quiet = new Fifo<Partition>();
  readonly #isNeeded = new Set<Partition>();
  readonly #running = new Set<Partition>();
  readonly #pace: YieldPolicy;
  #done = 0;
  #startedMs = 0;
  #loggedMs = 0;
  #closed = false;

  constructor(deps: LogRecoveryQueueDeps) {
    this.#deps = deps;
    this.#pace = new TimeSlicer(deps);
  }

  /** How many logs are open so far, and out of how many; undefined if no log is being opened. */
  get progress(): LogRecoveryProgress | undefined {
    const left = this.#waiting.size + this.#running.size;
    return left === 0 ? undefined : { open: this.#done, of: this.#done + left };
  }

  has(partition: Partition): boolean {
    return this.#waiting.has(partition) || this.#running.has(partition);
  }

  add(partition: Partition, options: OpenLogOptions, wasBusy: boolean): void {
    if (this.progress === undefined) {
      this.#startedMs = this.#deps.clock.monotonicMs();
      this.#loggedMs = this.#startedMs;
      this.#done = 0;
    }
    this.#waiting.set(partition, options);
    (wasBusy ? this.#busy : this.#quiet).push(partition);
    this.#startMore();
  }

  /** If the partition's log is in the queue of logs to open, moves it to the front. */
  prioritize(partition: Partition): void {
    if (!this.#waiting.has(partition) || this.#isNeeded.has(partition)) return;
    this.#isNeeded.add(partition);
    this.#needed.push(partition);
  }

  /** Removes a log from the queue of logs to open. An opening that has started is completed. */
  drop(partition: Partition): void {
    this.#waiting.delete(partition);
    this.#isNeeded.delete(partition);
  }

  close(): void {
    this.#closed = true;
    this.#waiting.clear();
    this.#isNeeded.clear();
  }

  #startMore(): void {
    while (this.#running.size < AT_ONCE && !this.#closed) {
      const partition = this.#needed.shift() ?? this.#busy.shift() ?? this.#quiet.shift();
      if (partition === undefined) return;
      const options = this.#waiting.get(partition);
      if (options === undefined) continue;
      this.drop(partition);
      this.#running.add(partition);
      void this.#open(partition, options);
    }
  }

  async #open(partition: Partition, options: OpenLogOptions): Promise<void> {
    const { directory, opened, failed } = this.#deps;
    let outcome: () => void;
    try {
      const log = await directory.openLogInSlices(options, this.#pace);
      outcome = () => opened(partition, log);
    } catch (error) {
      outcome = () => failed(partition, error);
    }
    this.#running.delete(partition);
    this.#done += 1;
    if (this.#closed) return;
    outcome();
    this.#logProgress();
    this.#startMore();
  }

  #logProgress(): void {
    const { clock, logger } = this.#deps;
    const nowMs = clock.monotonicMs();
    const { progress } = this;
    if (progress === undefined) {
      const tookMs = Math.round(nowMs - this.#startedMs);
      logger.info('logs are open', { logs: this.#done, tookMs });
    } else if (nowMs - this.#loggedMs >= PROGRESS_INTERVAL_MS) {
      this.#loggedMs = nowMs;
      logger.info('opening logs', { ...progress });
    }
  }
}
