/**
 * Periodically reads all logs in the background, to find damage while other replicas still have
 * intact copies. Old records and followers' logs might otherwise go unread for a long time.
 *
 * One log is read at a time, at a limited rate. Each log's first check comes at a pseudo-random
 * time within the interval, which differs with each broker start. That spreads the load, and a
 * broker that restarts often does not always miss the same logs. Damage goes to
 * `LogRepairs.damageFound`. The checkpoint files of the data directory are checked once per interval
 * too.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { errorMessageOf } from '@relevo/base/errors';
import type { Clock, Crc32c, Logger, TimerHandle, Timers } from '@relevo/base/ports';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { LogScrub } from '@relevo/log/segment/log-scrub';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import type { PartitionMetrics } from '../partition-metrics.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import type { Partition } from '../partition.ts';
import type { ReplicaBackgroundWork } from '../idle-replica-suspender.ts';

/** Bytes read at a time; checking them takes a fraction of a millisecond. */
export const SCRUB_CHUNK_BYTES: number = 128 * 1024;
/** The shortest interval at which the scrubber looks for logs that are new or due to be checked. */
const LOOK_MIN_MS = 250;
const LOOK_MAX_MS = 60_000;
/** How many empty logs the scrubber skips before it yields to the event loop. */
const EMPTY_PER_TURN = 100;

export interface LogScrubberOptions {
  /**
   * The interval between background integrity checks of a log (`log.scrub.interval.ms`). 0 disables
   * them.
   */
  readonly intervalMs: number;
  /** Rate limit for reading logs to find damage (`log.scrub.io.max.bytes.per.second`). */
  readonly bytesPerSecond: number;
}

export interface LogScrubberDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly crc32c: Crc32c;
  readonly metrics: PartitionMetrics;
  readonly logger: Logger;
  readonly directory: LogDirectory;
  readonly table: LocalReplicaRegistry;
  /** Whether the broker is still opening its logs at startup. No log is checked for damage until all are open. */
  readonly isRecovering: () => boolean;
}

/**
 * The schedule for scrubbing one log, that is, reading it to find damage. Times are monotonic, in
 * ms.
 */
interface Passes {
  begun: number;
  dueMs: number;
  /** When the last scrub of the log ended. Until one has, when the scrubber first saw the log. */
  sinceMs: number;
}

export class LogScrubber implements ReplicaBackgroundWork {
  readonly #deps: LogScrubberDeps;
  readonly #options: LogScrubberOptions;
  readonly #passes = new WeakMap<PartitionLog, Passes>();
  /**
   * A hash salt that changes with each broker start, so that the logs get their first scrub at
   * different times after each restart.
   */
  readonly #salt: string;
  /** Logs that are due, the longest overdue last. */
  #due: PartitionLog[] = [];
  #timer: TimerHandle | undefined;
  #current: LogScrub | undefined;
  #checkpointsDueMs: number;
  #closed = false;

  constructor(deps: LogScrubberDeps, options: LogScrubberOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#checkpointsDueMs = deps.clock.monotonicMs() + options.intervalMs;
    this.#salt = String(deps.clock.wallMs());
    if (options.intervalMs > 0) deps.metrics.measureScrubAge(() => this.#oldestAgeMs() / 1000);
  }

  start(): void {
    if (this.#options.intervalMs > 0) this.#schedule(this.#scanIntervalMs);
  }

  dueInMs({ log }: Partition): number {
    if (this.#options.intervalMs === 0) return Infinity;
    const nowMs = this.#deps.clock.monotonicMs();
    return this.#passesOf(log, nowMs).dueMs - nowMs;
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    this.#current?.close();
  }

  get #scanIntervalMs(): number {
    return Math.min(Math.max(LOOK_MIN_MS, this.#options.intervalMs / 10), LOOK_MAX_MS);
  }

  #schedule(delayMs: number): void {
    this.#timer = this.#deps.timers.after(delayMs, this.#work);
  }

  readonly #work = (): void => {
    if (this.#closed) return;
    if (this.#deps.isRecovering()) {
      this.#schedule(this.#scanIntervalMs);
      return;
    }
    void this.#repairCheckpoints();
    if (this.#due.length === 0) this.#due = this.#findDueLogs();
    for (let passed = 0; passed < EMPTY_PER_TURN; passed++) {
      const log = this.#due.pop();
      if (log === undefined) break;
      const scrub = this.#begin(log);
      if (scrub === undefined) continue;
      this.#current = scrub;
      void this.#readNextChunk(log, scrub);
      return;
    }
    this.#schedule(this.#due.length > 0 ? 1 : this.#scanIntervalMs);
  };

  async #repairCheckpoints(): Promise<void> {
    const { clock, directory, logger } = this.#deps;
    if (clock.monotonicMs() < this.#checkpointsDueMs) return;
    this.#checkpointsDueMs = clock.monotonicMs() + this.#options.intervalMs;
    try {
      for (const path of await directory.repairCheckpoints()) {
        logger.warn('repaired a damaged file', { path });
      }
    } catch (error) {
      if (!this.#closed)
        logger.error('could not write checkpoints', { why: errorMessageOf(error) });
    }
  }

  /** Returns the logs that are due for an integrity check, sorted so that the most overdue one is last. */
  #findDueLogs(): PartitionLog[] {
    const nowMs = this.#deps.clock.monotonicMs();
    const due: { readonly log: PartitionLog; readonly dueMs: number }[] = [];
    for (const partition of this.#deps.table.awake()) {
      if (!partition.isOpen || partition.failure !== undefined) continue;
      const { log } = partition;
      const { dueMs } = this.#passesOf(log, nowMs);
      if (dueMs <= nowMs) due.push({ log, dueMs });
    }
    return due.toSorted((a, b) => b.dueMs - a.dueMs).map(({ log }) => log);
  }

  #passesOf(log: PartitionLog, nowMs: number): Passes {
    return this.#passes.getOrInsertComputed(log, () => {
      const dueMs = nowMs + this.#jitter(log, 0) * this.#options.intervalMs;
      return { begun: 0, dueMs, sinceMs: nowMs };
    });
  }

  /** Starts to check a log for damage, and schedules its next check. Undefined if the log is empty or offline. */
  #begin(log: PartitionLog): LogScrub | undefined {
    const passes = this.#passes.get(log);
    const nowMs = this.#deps.clock.monotonicMs();
    if (passes === undefined || log.state !== 'online') return undefined;
    passes.dueMs = nowMs + this.#options.intervalMs;
    if (log.sizeBytes === 0) {
      passes.sinceMs = nowMs;
      return undefined;
    }
    passes.begun += 1;
    return log.scrub(this.#jitter(log, passes.begun));
  }

  /**
   * Returns jitter in [0, 1): a hash of the log's directory, the number of the scrub, and a salt
   * that changes with each broker start.
   */
  #jitter({ directory }: PartitionLog, number: number): number {
    return this.#deps.crc32c(utf8Encode(`${this.#salt} ${directory} ${number}`)) / 2 ** 32;
  }

  async #readNextChunk(log: PartitionLog, scrub: LogScrub): Promise<void> {
    const { clock, metrics } = this.#deps;
    const startedMs = clock.monotonicMs();
    const { bytes, damage } = await scrub.next(SCRUB_CHUNK_BYTES);
    metrics.scrubbedBytes.add(bytes);
    if (damage !== undefined) metrics.scrubDamage.add(1);
    if (this.#closed) {
      scrub.close();
      return;
    }
    const nowMs = clock.monotonicMs();
    if (scrub.isDone) this.#ended(log, nowMs);
    const costMs = (bytes / this.#options.bytesPerSecond) * 1000;
    this.#timer = this.#deps.timers.after(Math.max(1, costMs - (nowMs - startedMs)), () => {
      if (scrub.isDone || this.#closed) this.#work();
      else void this.#readNextChunk(log, scrub);
    });
  }

  #ended(log: PartitionLog, nowMs: number): void {
    this.#current = undefined;
    const passes = this.#passes.get(log);
    if (passes !== undefined) passes.sinceMs = nowMs;
  }

  #oldestAgeMs(): number {
    const nowMs = this.#deps.clock.monotonicMs();
    let oldestMs = nowMs;
    for (const partition of this.#deps.table.values()) {
      if (!partition.isOpen || partition.failure !== undefined) continue;
      const passes = this.#passes.get(partition.log);
      if (passes !== undefined) oldestMs = Math.min(oldestMs, passes.sinceMs);
    }
    return nowMs - oldestMs;
  }
}
