/**
 * Acquires share-group records (jobs) of one topic for one consumer (worker), from the partitions
 * that this broker leads, up to the number that the consumer has asked for (its credit).
 *
 * The first attempt does not wait. If it finds nothing, the consumer is told that the topic is
 * drained here, so that it can ask elsewhere. Later attempts wait for new records.
 */
import type { TimerHandle } from '@relevo/base/ports';
import { nextTurn, sleep } from '@relevo/base/sleep';
import type { LockedJobsDelivery } from '@relevo/client-core/work/leader-messages';
import type { LiveTopic } from '@relevo/controller/image';
import type {
  ShareAcquireOutcome,
  ShareAcquireRefusal,
  ShareMember,
} from '@relevo/node/peers/calls/queues';
import type { PartitionAddress } from '@relevo/replicas/partition-io';
import type { Caller } from '@relevo/services/core/caller';
import { decodeJobs } from './acquired-jobs.ts';
import { acquireWithinMemoryBudget } from './budgeted-acquire.ts';
import { JOB_MESSAGE_TARGET_BYTES } from './queue-stream.ts';
import type { QueueWorkerServiceDeps } from './queue-stream.ts';

const JOBS_AT_ONCE = 1_000;
const WAIT_MS = 10_000;
/** After a partition has refused a request, it is not asked again for this long. */
const REFUSED_MS = 100;
/**
 * Each error from a partition causes a short back-off. After this many back-offs without a job in
 * between, the worker gets a warning.
 */
const PAUSES_PER_WARNING = 100;

export interface JobFeedOwner {
  readonly caller: Caller;
  readonly holder: ShareMember;
  /** The largest message that the worker can receive. */
  readonly receiveBytesMax: number;
  /** Whether the worker prefers the topics that come first in its list. */
  readonly isPrioritized: boolean;
  /** Whether the worker accepts new jobs now. Call `TopicJobFeed.review` when that changes. */
  wantsJobs(): boolean;
  /** Whether acquired jobs can still be sent to the worker. If not, they are given back. */
  isOpen(): boolean;
  /** If the worker rests, returns a promise after which `isOpen` says whether it is still there. */
  wake(lockMs: number): Promise<void> | undefined;
  workerClockMs(): number;
  onJobs(jobs: readonly LockedJobsDelivery[], bytes: number): void;
  onDrained(topic: number): void;
  onWarning(warning: string): void;
  onIdle(): void;
  onFailed(error: unknown): void;
}

export class TopicJobFeed {
  readonly #index: number;
  readonly #name: string;
  readonly #owner: JobFeedOwner;
  readonly #deps: QueueWorkerServiceDeps;
  readonly #refused = new Set<number>();
  #topic: LiveTopic | undefined;
  #led: readonly PartitionAddress[] = [];
  /** The partitions in which the queue may have no start offset yet. */
  #unstarted: readonly PartitionAddress[] = [];
  #isStarting = false;
  #credit = 0;
  /** Whether the consumer has been told that this topic has no more records for its share group. */
  #isDrained = false;
  #isRunning = false;
  #endWait: (() => void) | undefined;
  #pause: TimerHandle | undefined;
  #pauses = 0;

  /** `name` is the topic, and `index` is its position in the worker's list of subscribed topics. */
  constructor(name: string, index: number, owner: JobFeedOwner, deps: QueueWorkerServiceDeps) {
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
   * Initializes the share group's start offset in each partition, without waiting for the consumer
   * to ask for records: a busy consumer may not ask for hours. Until the start offsets are set, the
   * group would miss records, through the `latest` reset policy or retention.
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
      // Yield between deliveries, so that a consumer that has asked for many records does not
      // monopolize the event loop.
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
      maxBytes: JOB_MESSAGE_TARGET_BYTES,
      isStrict: true,
      rank: this.#owner.isPrioritized ? this.#index : 0,
      maxWaitMs: this.#isDrained ? WAIT_MS : 0,
    };
    const outcome = await new Promise<ShareAcquireOutcome>((resolve) => {
      this.#endWait = acquireWithinMemoryBudget({ source, pool, reservation }, request, resolve);
    });
    this.#endWait = undefined;
    try {
      if (outcome.partitions.length === 0 && !wasWaiting) this.#reportDrained();
      else await this.#deliver(outcome);
    } finally {
      // Release the records' memory reservation a moment later. By then they have been written to
      // the consumer's stream, which accounts for its own buffered bytes.
      if (reservation.bytes > 0) timers.soon(() => reservation.release());
    }
  }

  #reportDrained(): void {
    if (this.#isDrained || this.#credit <= 0) return;
    this.#isDrained = true;
    this.#owner.onDrained(this.#index);
  }

  async #deliver({ partitions, lockDurationMs }: ShareAcquireOutcome): Promise<void> {
    const { shares, codecs } = this.#deps;
    const owner = this.#owner;
    const lockEndMs = owner.workerClockMs() + lockDurationMs;
    let room = JOB_MESSAGE_TARGET_BYTES;
    for (const acquired of partitions) {
      if (acquired.kind === 'refused') {
        this.#pauseRefusedPartition(acquired);
        continue;
      }
      const waking = owner.wake(lockDurationMs);
      if (waking !== undefined) await waking;
      const { at, leaderEpoch = -1 } = acquired;
      const limits = {
        bytesMax: owner.isOpen() ? room : 0,
        receiveBytesMax: owner.receiveBytesMax,
      };
      const { runs, bytes, rest, tooLarge } = await decodeJobs(acquired, limits, codecs);
      // Give back or reject the records that are not sent. If that fails, their locks just expire.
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
      const common = { topic: this.#index, topicId: at.topicId, leaderEpoch, lockEndMs };
      owner.onJobs(
        runs.map((run) => ({ ...common, ...run })),
        bytes,
      );
    }
  }

  #pauseRefusedPartition({ at, code, message }: ShareAcquireRefusal): void {
    this.#refused.add(at.partition);
    if (this.#pause !== undefined) return;
    // Warn the consumer only after many errors, but at once for DISK_FULL: a partition returns that
    // error only after it has already tried for seconds.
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
