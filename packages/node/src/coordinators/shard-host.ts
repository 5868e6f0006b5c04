/**
 * Runs the shards (coordinator state machines) of one internal topic: one for each partition that
 * this broker leads. Nothing else may write to the topic.
 */
import { ApiError } from '@relevo/base/errors';
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import type { Crc32c, InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import type { MirroredStateImport } from '@relevo/coordination/carried/entries';
import type { CallId, CallRefusal, CoordinatorStateShard } from '@relevo/coordination/shard';
import type { CompressionCodecs } from '@relevo/record/compression';
import type { HostedPartition, PartitionIo } from '@relevo/replicas/partition-io';
import { CoordinatorAppendScheduler } from './append-scheduler.ts';
import { CoordinatorMetrics } from './coordinator-metrics.ts';
import { CoordinatorLoadTimeSlicer } from './load-time-slicer.ts';
import { RunningCoordinatorShard, coordinatorLoadingError } from './running-shard.ts';
import type { ShardReplyCallback, RunningShardDeps } from './running-shard.ts';
import {
  SESSION_CLOCK_TICK_MS,
  PausableSessionTimeoutClock,
} from './pausable-session-timeout-clock.ts';

/** Limit for the unanswered calls to this broker's coordinators of one internal topic. */
const CALLS_MAX = 100_000;
/**
 * Limit for the memory of the requests that wait for a coordinator's answer, as their callers
 * estimate it.
 */
const CALL_BYTES_MAX = 64 * 1024 * 1024;
/** The backoff between attempts to load a coordinator whose log cannot be written or read. */
const LOAD_RETRY: RetryPolicy = { initialMs: 50, maxMs: 10_000 };
const HEALTHY_MS = 30_000;

export interface ShardHostDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'random' | 'logger' | 'metrics'
> {
  readonly expiry: ExpiryClock;
  readonly stateBudgets: StateMemoryBudgets;
  readonly crc32c: Crc32c;
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
  readonly partitions: PartitionIo;
}

export interface CoordinatorShardHostOptions<Request, Response, Notice> {
  readonly topic: string;
  /**
   * Creates the empty state machine for a partition. The leader epoch is the coordinator's epoch.
   */
  readonly newShard: (
    partition: number,
    leaderEpoch: number,
  ) => CoordinatorStateShard<Request, Response, Notice>;
  /** How long a coordinator may delay an append to share an fsync with the other coordinators. Default: 0. */
  readonly appendRoundMs?: number;
  readonly notify?: (notice: Notice, partition: number) => void;
  /** Called after a coordinator has imported state that a mirror copied from another cluster. */
  readonly adopted?: () => void;
  /** Called when this broker no longer leads the partition. */
  readonly lost?: (partition: number) => void;
}

interface Slot<Request, Response, Notice> {
  readonly partition: HostedPartition;
  running: RunningCoordinatorShard<Request, Response, Notice> | undefined;
  /**
   * The number of consecutive failures of this partition's coordinator, for the backoff. It starts
   * over if the coordinator has run for `HEALTHY_MS`.
   */
  failures: number;
  retry: TimerHandle | undefined;
}

export class CoordinatorShardHost<Request, Response, Notice> {
  readonly #deps: ShardHostDeps;
  readonly #options: CoordinatorShardHostOptions<Request, Response, Notice>;
  readonly #shardDeps: RunningShardDeps;
  readonly #metrics: CoordinatorMetrics;
  readonly #sessions: PausableSessionTimeoutClock;
  readonly #slots = new Map<number, Slot<Request, Response, Notice>>();
  readonly #unwatch: () => void;
  #review: TimerHandle | undefined;
  #lastCall = 0;
  #calls = 0;
  #callBytes = 0;

  constructor(
    deps: ShardHostDeps,
    options: CoordinatorShardHostOptions<Request, Response, Notice>,
  ) {
    this.#deps = deps;
    this.#options = options;
    const { topic } = options;
    this.#metrics = new CoordinatorMetrics(deps.metrics, topic);
    this.#sessions = new PausableSessionTimeoutClock(deps.clock, () => deps.partitions.hasLease());
    this.#shardDeps = {
      ...deps,
      slices: new CoordinatorLoadTimeSlicer(deps),
      rounds: new CoordinatorAppendScheduler(deps, options.appendRoundMs ?? 0),
      metrics: this.#metrics,
      sessions: this.#sessions,
    };
    this.#unwatch = deps.partitions.watch({
      led: (partition) => {
        if (partition.topic === topic) this.#onBecameLeader(partition);
      },
      committed: (partition, highWatermark) => {
        if (partition.topic !== topic) return;
        this.#slots.get(partition.number)?.running?.committed(highWatermark);
      },
      lost: (partition) => {
        if (partition.topic === topic) this.#onLeadershipLost(partition);
      },
    });
  }

  /**
   * Sends a request, which takes about `bytes` of memory, to the coordinator of `partition`.
   * `answer` is called once, possibly synchronously. Returns a function that cancels that callback.
   */
  call(
    partition: number,
    request: Request,
    bytes: number,
    answer: ShardReplyCallback<Response>,
  ): (() => void) | undefined {
    this.#metrics.called();
    const running = this.#serving(partition, bytes);
    if ('code' in running) {
      answer({ refusal: running });
      return undefined;
    }
    const id = ++this.#lastCall as CallId;
    this.#calls += 1;
    this.#callBytes += bytes;
    const release = (): void => {
      this.#calls -= 1;
      this.#callBytes -= bytes;
    };
    running.call(request, id, (outcome) => {
      release();
      answer(outcome);
    });
    return () => {
      if (running.forget(id)) release();
    };
  }

  /** Resolves when all writes that this broker's coordinators have accepted so far are committed. */
  async flush(): Promise<void> {
    await Promise.all(
      [...this.#slots.keys()].map(async (partition) => this.#running(partition).commit([])),
    );
  }

  /** Imports state copied from another cluster into a coordinator. `check` may throw before each write to abort. */
  async adopt(partition: number, adoption: MirroredStateImport, check: () => void): Promise<void> {
    await this.#running(partition).adopt(adoption, check);
    this.#options.adopted?.();
  }

  #running(partition: number): RunningCoordinatorShard<Request, Response, Notice> {
    const running = this.#serving(partition, 0);
    if ('code' in running) throw new ApiError(running.code, running.message);
    return running;
  }

  /** Tells all shards that these topics were created or deleted, or got more partitions. */
  topicsChanged(names: ReadonlySet<string>): void {
    for (const { running } of this.#slots.values()) running?.topicsChanged(names);
  }

  rightsChanged(): void {
    for (const { running } of this.#slots.values()) running?.rightsChanged();
  }

  stop(): void {
    this.#unwatch();
    this.#review?.cancel();
    const message = 'this broker is stopping: another one takes over';
    for (const slot of this.#slots.values())
      this.#close(slot, { code: 'NOT_COORDINATOR', message });
    this.#slots.clear();
  }

  /** Returns the partition's coordinator, or an error if it is on another broker, loading, or overloaded. */
  #serving(
    partition: number,
    bytes: number,
  ): RunningCoordinatorShard<Request, Response, Notice> | CallRefusal {
    const name = `${this.#options.topic}-${partition}`;
    const slot = this.#slots.get(partition);
    if (slot === undefined) {
      const message = `another broker coordinates ${name}: find it, and send the request there`;
      return { code: 'NOT_COORDINATOR', message };
    }
    if (slot.running === undefined) return coordinatorLoadingError(slot.partition, this.#deps);
    if (this.#calls < CALLS_MAX && this.#callBytes + bytes <= CALL_BYTES_MAX) return slot.running;
    const message = `${this.#calls} calls wait for the coordinators of this broker: try again shortly`;
    return { code: 'THROTTLED', message };
  }

  #onBecameLeader(partition: HostedPartition): void {
    const slot = { partition, running: undefined, failures: 0, retry: undefined };
    this.#slots.set(partition.number, slot);
    this.#load(slot);
    this.#reviewLater();
  }

  #load(slot: Slot<Request, Response, Notice>): void {
    const { partition } = slot;
    const { topicId, number } = partition;
    const { clock, random, timers, partitions } = this.#deps;
    const startedMs = clock.monotonicMs();
    const led = partitions.led({ topicId, partition: number });
    // Do not load the coordinator if this broker has already lost the partition's leadership.
    if (led === undefined) return;
    const shard = this.#options.newShard(number, led.leaderEpoch);
    const running = new RunningCoordinatorShard(shard, led, this.#shardDeps, {
      notify: (notice) => this.#options.notify?.(notice, number),
      failed: () => {
        slot.running = undefined;
        if (clock.monotonicMs() - startedMs > HEALTHY_MS) slot.failures = 0;
        const waitMs = backoffMs(LOAD_RETRY, slot.failures++, random);
        slot.retry = timers.after(waitMs, () => this.#load(slot));
      },
    });
    slot.running = running;
    void running.load(led.logStartOffset);
  }

  #onLeadershipLost({ number }: HostedPartition): void {
    const slot = this.#slots.get(number);
    if (slot === undefined) return;
    this.#slots.delete(number);
    const message = `another broker coordinates ${slot.partition.name} now: find it, and send the request again`;
    this.#close(slot, { code: 'NOT_COORDINATOR', message });
    this.#options.lost?.(number);
  }

  #close(slot: Slot<Request, Response, Notice>, refusal: CallRefusal): void {
    slot.retry?.cancel();
    slot.running?.close(refusal);
    slot.running = undefined;
  }

  #reviewLater(): void {
    this.#review ??= this.#deps.timers.after(SESSION_CLOCK_TICK_MS, () => {
      this.#review = undefined;
      this.#sessions.tick();
      let serving = 0;
      for (const { running } of this.#slots.values()) {
        running?.review();
        if (running?.isServing === true) serving += 1;
      }
      this.#metrics.status(this.#slots.size - serving, serving, this.#calls);
      if (this.#slots.size > 0) this.#reviewLater();
    });
  }
}
