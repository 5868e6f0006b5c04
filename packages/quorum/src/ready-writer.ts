/**
 * Writes the Raft core's output (`RaftReady` objects) to disk, asynchronously and in order. Those that
 * arrive during a write are batched into the next write. Retries if the disk is full or too
 * many files are open; after any other failure it accepts nothing more (invariant L3).
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { Clock, Logger, TimerHandle, Timers } from '@relevo/base/ports';
import type { RaftReady } from '@relevo/raft/ready';
import { isDiskFullError } from './quorum-files.ts';
import type { QuorumStorage } from './quorum-storage.ts';
import { isOutOfFileDescriptors } from '@relevo/log/files/log-error';

const FULL_RETRY_MS = 500;

export interface RaftReadyWriterDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly storage: QuorumStorage;
}

export interface RaftReadyWriterEvents {
  /** Called for each Ready, in order. */
  readonly onDurable: (ready: RaftReady) => void;
  readonly onFailure: (error: unknown) => void;
}

export class RaftReadyWriter {
  readonly #deps: RaftReadyWriterDeps;
  readonly #events: RaftReadyWriterEvents;
  readonly #queue: RaftReady[] = [];
  #writingSinceMs: number | undefined;
  #retry: TimerHandle | undefined;
  #idle: (() => void)[] = [];
  #stopped = false;

  constructor(deps: RaftReadyWriterDeps, events: RaftReadyWriterEvents) {
    this.#deps = deps;
    this.#events = events;
  }

  /** Queues the Raft core's output for writing. If there is nothing to write, `onDurable` may run at once. */
  add(ready: RaftReady): void {
    if (this.#stopped) return;
    if (this.#writingSinceMs === undefined && !needsWrite(ready)) {
      this.#events.onDurable(ready);
      return;
    }
    this.#queue.push(ready);
    if (this.#writingSinceMs === undefined) void this.#run();
  }

  /** How long the current write has taken; 0: there is none. */
  stalledForMs(): number {
    if (this.#writingSinceMs === undefined) return 0;
    return this.#deps.clock.monotonicMs() - this.#writingSinceMs;
  }

  /** Accepts nothing more; resolves when no write is in progress. */
  stop(): Promise<void> {
    this.#stopped = true;
    this.#retry?.cancel();
    if (this.#retry !== undefined || this.#writingSinceMs === undefined) return Promise.resolve();
    return new Promise((resolve) => this.#idle.push(resolve));
  }

  async #run(): Promise<void> {
    while (this.#queue.length > 0 && !this.#stopped) {
      const readies = this.#queue.splice(0);
      this.#writingSinceMs ??= this.#deps.clock.monotonicMs();
      const work = readies.filter(needsWrite);
      try {
        if (work.length > 0) await this.#deps.storage.write(work);
      } catch (error) {
        this.#failed(error, readies);
        return;
      }
      this.#writingSinceMs = undefined;
      for (const ready of readies) if (!this.#stopped) this.#notifyDurable(ready);
    }
    this.#notifyIdleWaiters();
  }

  #notifyDurable(ready: RaftReady): void {
    // Mark the writer as busy while `onDurable` runs. Any Raft output that this callback adds is
    // then queued, and cannot be reported as durable ahead of earlier output.
    this.#writingSinceMs = this.#deps.clock.monotonicMs();
    this.#events.onDurable(ready);
    this.#writingSinceMs = undefined;
  }

  #failed(error: unknown, readies: readonly RaftReady[]): void {
    if (!(isDiskFullError(error) || isOutOfFileDescriptors(error)) || this.#stopped) {
      this.#stopped = true;
      this.#notifyIdleWaiters();
      this.#events.onFailure(error);
      return;
    }
    if (isDiskFullError(error))
      this.#deps.logger.error('the disk is full: cannot write the metadata log; free some space', {
        error: errorMessageOf(error),
        retryInMs: FULL_RETRY_MS,
      });
    this.#queue.unshift(...readies);
    this.#retry = this.#deps.timers.after(FULL_RETRY_MS, () => {
      this.#retry = undefined;
      void this.#run();
    });
  }

  #notifyIdleWaiters(): void {
    this.#writingSinceMs = undefined;
    for (const resolve of this.#idle.splice(0)) resolve();
  }
}

const needsWrite = (ready: RaftReady): boolean =>
  ready.hardState !== undefined ||
  ready.snapshot !== undefined ||
  ready.truncateFrom !== undefined ||
  ready.entries.length > 0;
