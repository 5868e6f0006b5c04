/**
 * Acquires the jobs of one topic on this leader for one worker, while the worker has credit.
 *
 * It first looks without waiting. If nothing is there, it reports the topic as drained, so that the worker asks elsewhere,
 * and then waits for jobs.
 */
import type { TimerHandle } from '@relevo/base/ports';
import { nextTurn, sleep } from '@relevo/base/sleep';
import type { LockedJobs } from '@relevo/client-core/work/leader-messages';
import type { LiveTopic } from '@relevo/controller/image';
import type { PartitionAddress } from '@relevo/replicas/partition-io';
import type { AcquireOutcome, AcquireRefusal, ShareMember } from '../../peers/calls/queues.ts';
import type { Caller } from '../core/caller.ts';
import { decodeJobs } from './acquired-jobs.ts';
import { acquireWithin } from './budgeted-acquire.ts';
import { JOBS_BYTES_AIM } from './queue-stream.ts';
import type { WorkerDeps } from './queue-stream.ts';

const JOBS_AT_ONCE = 1_000;
const WAIT_MS = 10_000;
/** After a partition has refused a request, it is not asked again for this long. */
const REFUSED_MS = 100;
/**
 * Each error from a partition causes a short back-off. After this many back-offs without a job in
 * between, the worker gets a warning.
 */
const PAUSES_PER_WARNING = 100;

export interface FeedOwner {
  readonly caller: Caller;
  readonly holder: ShareMember;
  /** The largest message that the worker can receive. */
  readonly receiveBytesMax: number;
  /** Whether the worker accepts new jobs now. Call `TopicFeed.review` when that changes. */
  wantsJobs(): boolean;
  /** Whether acquired jobs can still be sent to the worker. If not, they are given back. */
  isOpen(): boolean;
  workerClockMs(): number;
  onJobs(jobs: readonly LockedJobs[], bytes: number): void;
  onDrained(topic: number): void;
  onWarning(warning: string): void;
  onIdle(): void;
  onFailed(error: unknown): void;
}

export class TopicFeed {
  readonly #index: number;
  readonly #name: string;
  readonly #owner: FeedOwner;
  readonly #deps: WorkerDeps;
  readonly #refused = new Set<number>();
  #topic: LiveTopic | undefined;
  #led: readonly PartitionAddress[] = [];
  /** The partitions in which the queue may have no start offset yet. */
  #unstarted: readonly PartitionAddress[] = [];
  #isStarting = false;
  #credit = 0;
  /** The worker has been told that the topic is drained. */
  #isDrained = false;
  #isRunning = false;
  #endWait: (() => void) | undefined;
  #pause: TimerHandle | undefined;
  #pauses = 0;

  /** `index`: the position of the topic in the worker's list. */
  constructor(name: string, index: number, owner: FeedOwner, deps: WorkerDeps) {
    this.#name = name;
    this.#index = index;
    this.#owner = owner;
    this.#deps = deps;
  }

  /** No jobs are being acquired or decoded. */
  get isIdle(): boolean {
    return !this.#isRunning;
  }

  changeCredit(change: number): void {
    this.#credit += change;
    if (this.#credit <= 0) this.#isDrained = false;
    if (change < 0) this.#endWait?.();
    this.review();
  }

  /** Starts or stops acquiring jobs. Call it after a change of the metadata or of `wantsJobs`. */
  review(): void {
    const { image, nodeId } = this.#deps;
    const topic = image().topicsByName.get(this.#name);
    if (topic !== this.#topic) {
      this.#topic = topic;
      this.#led =
        topic?.partitions.flatMap(({ leader }, partition) =>
          leader === nodeId && !topic.internal ? [{ topicId: topic.id, partition }] : [],
        ) ?? [];
      this.#unstarted = this.#led;
      this.#endWait?.();
    }
    if (this.#unstarted.length > 0 && !this.#isStarting)
      this.#start().catch((error: unknown) => this.#owner.onFailed(error));
    if (!this.#owner.wantsJobs()) this.#endWait?.();
    else if (!this.#isRunning) this.#run().catch((error: unknown) => this.#owner.onFailed(error));
  }

  /**
   * Gives the queue its start offsets without waiting for credit, which a busy worker may not give
   * for hours. Until the queue has start offsets, `latest` and retention would skip jobs.
   */
  async #start(): Promise<void> {
    const { shares, timers } = this.#deps;
    this.#isStarting = true;
    while (this.#unstarted.length > 0 && this.#owner.wantsJobs()) {
      const partitions = this.#unstarted;
      const started = await Promise.all(
        partitions.map((at) => shares.start(this.#owner.holder.group, at)),
      );
      // If the metadata has changed meanwhile, start over with the new list of partitions.
      if (partitions !== this.#unstarted) continue;
      this.#unstarted = partitions.filter((_, index) => started[index] !== true);
      if (this.#unstarted.length > 0) await sleep(timers, REFUSED_MS);
    }
    this.#isStarting = false;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#credit > 0 && this.#owner.wantsJobs()) {
      const partitions = this.#led.filter(({ partition }) => !this.#refused.has(partition));
      if (partitions.length === 0) {
        this.#reportDrained();
        break;
      }
      const wasWaiting = this.#isDrained;
      await this.#feed(partitions);
      // A worker with much credit must not keep the event loop to itself.
      if (this.#credit > 0 && wasWaiting === this.#isDrained) {
        await nextTurn(this.#deps.timers);
      }
    }
    this.#isRunning = false;
    this.#owner.onIdle();
  }

  async #feed(partitions: readonly PartitionAddress[]): Promise<void> {
    const { shares: source, fetchBudget, timers } = this.#deps;
    const pool = fetchBudget.responses;
    const reservation = pool.reservation();
    const wasWaiting = this.#isDrained;
    const request = {
      ...this.#owner.holder,
      caller: this.#owner.caller,
      partitions: [partitions],
      maxRecords: Math.min(this.#credit, JOBS_AT_ONCE),
      maxBytes: JOBS_BYTES_AIM,
      isStrict: true,
      maxWaitMs: this.#isDrained ? WAIT_MS : 0,
    };
    const outcome = await new Promise<AcquireOutcome>((resolve) => {
      this.#endWait = acquireWithin({ source, pool, reservation }, request, resolve);
    });
    this.#endWait = undefined;
    try {
      if (outcome.partitions.length === 0 && !wasWaiting) this.#reportDrained();
      else await this.#deliver(outcome);
    } finally {
      // Keep the jobs' memory reserved a moment longer, until the stream has the message and counts
      // that memory itself.
      if (reservation.bytes > 0) timers.soon(() => reservation.release());
    }
  }

  #reportDrained(): void {
    if (this.#isDrained || this.#credit <= 0) return;
    this.#isDrained = true;
    this.#owner.onDrained(this.#index);
  }

  async #deliver({ partitions, lockDurationMs }: AcquireOutcome): Promise<void> {
    const { shares, codecs } = this.#deps;
    const owner = this.#owner;
    const lockEndMs = owner.workerClockMs() + lockDurationMs;
    const topic = this.#topic;
    let room = JOBS_BYTES_AIM;
    for (const acquired of partitions) {
      if (acquired.kind === 'refused') {
        this.#leaveOut(acquired);
        continue;
      }
      const { at } = acquired;
      const limits = {
        bytesMax: owner.isOpen() ? room : 0,
        receiveBytesMax: owner.receiveBytesMax,
      };
      const { runs, bytes, rest, tooLarge } = await decodeJobs(acquired, limits, codecs);
      // Acknowledge the records that are not sent to the worker. If this fails, their locks expire.
      if (rest.length > 0)
        shares.acknowledge({ ...owner.holder, at, acknowledgements: rest }, () => undefined);
      if (runs.length === 0) {
        if (tooLarge !== undefined) owner.onFailed(tooLarge);
        continue;
      }
      room -= bytes;
      for (const { records } of runs) this.#credit -= records.length;
      this.#isDrained = false;
      this.#pauses = 0;
      const leaderEpoch = topic?.partitions[at.partition]?.leaderEpoch ?? -1;
      const common = { topic: this.#index, topicId: at.topicId, leaderEpoch, lockEndMs };
      owner.onJobs(
        runs.map((run) => ({ ...common, ...run })),
        bytes,
      );
    }
  }

  #leaveOut({ at, code, message }: AcquireRefusal): void {
    this.#refused.add(at.partition);
    if (this.#pause !== undefined) return;
    // DISK_FULL warns at once, because that error only comes after seconds of trying.
    if (++this.#pauses % PAUSES_PER_WARNING === 0 || code === 'DISK_FULL')
      this.#owner.onWarning(message);
    this.#pause = this.#deps.timers.after(REFUSED_MS, () => {
      this.#pause = undefined;
      this.#refused.clear();
      this.#endWait?.();
      this.review();
    });
  }
}
