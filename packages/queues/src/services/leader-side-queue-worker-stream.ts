/**
 * The stream on which one queue worker gets and acknowledges the jobs of the partitions that this
 * broker leads.
 */
import { ApiError } from '@relevo/base/errors';
import { ZERO_UUID } from '@relevo/base/ids';
import { CLIENT_MESSAGE_BYTES_DEFAULT } from '@relevo/base/limits';
import { WORKER_JOBS_MAX, WORKER_TOPICS_MAX } from '@relevo/client-core/work/held-job';
import type {
  CancelledJob,
  HeldJobsReclaimResult,
  JobAction,
  JobAcknowledgementResult,
  QueueLeaderToWorkerResponse,
  LockedJobsDelivery,
  HeldJobsReclaimRequest,
  JobRangeAcknowledgement,
  WorkerToQueueLeaderRequest,
  NewPartitionLeadersNotice,
  OpenWorkStreamMessage,
} from '@relevo/client-core/work/leader-messages';
import type { LiveTopic } from '@relevo/controller/image';
import { GROUP_IDENTIFIER_LENGTH_MAX } from '@relevo/coordination/groups/heartbeat-checks';
import type { AcknowledgeAction } from '@relevo/coordination/shares/share-types';
import type { ShareMember } from '@relevo/node/peers/calls/queues';
import type { Refusal } from '@relevo/replicas/partition-io';
import {
  REQUEST_ENTRIES_MAX,
  REQUEST_ENTRIES_PER_TURN,
  checkRequestEntryCount,
} from '@relevo/services/core/request-limits';
import type { JobLockReclaimOutcome } from '../shares/share-io.ts';
import type { JobLockHolders } from './lock-holders.ts';
import {
  JOB_MESSAGE_TARGET_BYTES,
  validateJobAction,
  toJobAcknowledgementResult,
} from './queue-stream.ts';
import type {
  QueueWorkerCallContext,
  QueueWorkerServiceDeps,
  QueueWorkerStreamListener,
} from './queue-stream.ts';
import { TopicJobFeed } from './topic-feed.ts';
import type { JobFeedOwner } from './topic-feed.ts';
import type { KeyOrderedWorkerLease } from './key-ordered-worker-lease.ts';

/** When estimating a worker's clock, the broker assumes that it runs at most 1% slower than the broker's own. */
const CLOCK_RATE_MIN = 0.99;
/** The largest clock reading that a worker may send. It is echoed in responses, so it must stay a safe integer. */
const CLOCK_MAX_MS = 2 ** 50;
/** The most jobs that one message can claim. A worker claims running, prefetched and just finished jobs. */
const CLAIMED_JOBS_MAX = 5 * WORKER_JOBS_MAX;
/** The most stalled partitions that one message names. */
const PROBLEMS_MAX = 10;
/** How long jobs wait for a resting worker to answer, before they go to others. */
const WAKE_MS = 250;

export class LeaderSideQueueWorkerStream implements QueueWorkerStreamListener<WorkerToQueueLeaderRequest> {
  readonly #call: QueueWorkerCallContext<QueueLeaderToWorkerResponse>;
  readonly #holders: JobLockHolders;
  readonly #deps: QueueWorkerServiceDeps;
  #holder: ShareMember | undefined;
  #keyOrderGuarantee: KeyOrderedWorkerLease | undefined;
  #topics: readonly string[] = [];
  /** Each topic as it was when the worker was last told its leaders. */
  readonly #announcedTopics = new Map<string, LiveTopic>();
  #feeds: readonly TopicJobFeed[] = [];
  #state: 'working' | 'stopping' | 'ended' = 'working';
  /** When the worker's last request arrived, by this broker's clock. */
  #lastRequestMs = 0;
  #workerMs = -Infinity;
  /** Whether the worker's last message has said that it rests. See `QueueLeaderLink`. */
  #isWorkerIdle = false;
  /** While the worker is being woken: `end` resolves `ended`. */
  #waking: { readonly ended: Promise<void>; readonly end: () => void } | undefined;
  #unanswered = 0;
  /** The number of deleted jobs that the worker was last told. */
  #toldDeletedJobs = 0;
  #isBlocked = false;
  #isPaused = false;
  /** The content collected for the next message to the worker, or undefined if none is due. */
  #outbox: Outbox | undefined;

  constructor(
    call: QueueWorkerCallContext<QueueLeaderToWorkerResponse>,
    holders: JobLockHolders,
    deps: QueueWorkerServiceDeps,
  ) {
    this.#call = call;
    this.#holders = holders;
    this.#deps = deps;
  }

  get group(): string | undefined {
    return this.#holder?.group;
  }

  onMessage(request: WorkerToQueueLeaderRequest): void {
    const { open, clockMs, credits, acknowledgements, claims, stop, leave } = request;
    if (this.#state === 'ended') return;
    checkRequestEntryCount('acknowledgements', acknowledgements.length, REQUEST_ENTRIES_PER_TURN);
    checkRequestEntryCount('claims', claims.length, REQUEST_ENTRIES_PER_TURN);
    checkRequestEntryCount(
      'claimed jobs',
      claims.reduce((sum, { jobs }) => sum + jobs.length, 0),
      CLAIMED_JOBS_MAX,
    );
    checkRequestEntryCount('credits', credits.length, WORKER_TOPICS_MAX);
    if (Math.abs(clockMs) > CLOCK_MAX_MS) {
      throw new ApiError('INVALID_REQUEST', `clock_ms is ${clockMs}: it must count milliseconds`);
    }
    const wasSilent = this.#hasMissedHeartbeats;
    this.#workerMs = Math.max(clockMs, this.#workerClockMs());
    this.#lastRequestMs = this.#deps.clock.monotonicMs();
    this.#isWorkerIdle = request.rests;
    this.#waking?.end();
    const holder = this.#holderOf(open);
    for (const acknowledgement of acknowledgements) this.#acknowledge(holder, acknowledgement);
    for (const claim of claims) this.#claim(holder, claim);
    if (stop || leave) {
      this.#state = leave ? 'ended' : 'stopping';
      this.#reviewFeeds();
    }
    if (leave) {
      this.#holders.release(holder);
      this.#call.stream.end();
      return;
    }
    for (const { topic, change } of credits) {
      const feed = this.#feeds[topic];
      if (feed === undefined) {
        throw new ApiError(
          'INVALID_REQUEST',
          `the credit has the topic index ${topic}, but the highest valid index is ${this.#feeds.length - 1}`,
        );
      }
      feed.changeCredit(change);
    }
    if (open !== undefined) this.#announceLeaders();
    if (wasSilent || open !== undefined) this.#reviewFeeds();
    if (stop || credits.length + acknowledgements.length === 0) this.#pendingMessage();
    this.#updateBackpressure();
  }

  onDrain(): void {
    this.#isBlocked = false;
    this.#updateBackpressure();
    this.#announceLeaders();
    this.#reviewFeeds();
  }

  imageChanged(): void {
    this.#announceLeaders();
    this.#reviewFeeds();
  }

  /**
   * Does nothing when the worker ends its side of the stream. A connection reset can look the same,
   * so only a `leave` message releases the jobs at once.
   */
  finish(): Promise<void> {
    return Promise.resolve();
  }

  revoke(): void {
    this.#state = 'ended';
    this.#reviewFeeds();
    if (this.#holder !== undefined) this.#holders.release(this.#holder);
  }

  stop(): void {
    this.#state = 'ended';
    this.#reviewFeeds();
    if (this.#holder === undefined) return;
    this.#holders.disconnect(
      this.#holder,
      this,
      this.#deps.clock.monotonicMs() - this.#lastRequestMs,
    );
  }

  fail(error: ApiError): void {
    this.#call.fail(error);
  }

  cancelled(job: CancelledJob): void {
    if (!this.#isBlocked) this.#pendingMessage().cancelled.push(job);
  }

  /** If the worker rests and was not heard just now, sends it a message. Resolves when it has answered, or counts as silent. */
  wake(lockMs: number): Promise<void> | undefined {
    if (!this.#isWorkerIdle || !this.#isOverdue) return undefined;
    if (this.#waking !== undefined) return this.#waking.ended;
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    const timer = this.#deps.timers.after(Math.min(WAKE_MS, lockMs / 4), () => {
      this.#isWorkerIdle = false;
      end();
    });
    const end = (): void => {
      timer.cancel();
      this.#waking = undefined;
      resolve();
    };
    this.#waking = { ended, end };
    this.#pendingMessage();
    return ended;
  }

  #holderOf(open: OpenWorkStreamMessage | undefined): ShareMember {
    if (open === undefined && this.#holder !== undefined) return this.#holder;
    if (open === undefined || this.#holder !== undefined) {
      throw new ApiError('INVALID_REQUEST', 'send `open` in the first message, and only there');
    }
    if (this.#deps.image().index < open.metadataIndex) {
      throw new ApiError(
        'LEADER_NOT_AVAILABLE',
        'this broker does not have the settings of the queue yet: retry shortly',
      );
    }
    this.#call.admit(open);
    if (open.holder === '' || open.holder.length > GROUP_IDENTIFIER_LENGTH_MAX) {
      throw new ApiError(
        'INVALID_REQUEST',
        `the holder must have 1 to ${GROUP_IDENTIFIER_LENGTH_MAX} characters`,
      );
    }
    const holder = { group: open.group, member: open.holder, canClaim: open.canClaim };
    this.#keyOrderGuarantee = this.#holders.connect(holder, this, open.resumes);
    this.#topics = open.topics;
    this.#holder = holder;
    const owner = this.#feedOwner(holder, open);
    this.#feeds = open.topics.map(
      (name, index) => new TopicJobFeed(name, index, owner, this.#deps),
    );
    return holder;
  }

  #feedOwner(holder: ShareMember, open: OpenWorkStreamMessage): JobFeedOwner {
    return {
      caller: this.#call.caller,
      holder,
      receiveBytesMax: open.receiveBytesMax || CLIENT_MESSAGE_BYTES_DEFAULT,
      isPrioritized: open.prioritized === true,
      wantsJobs: () => this.#state === 'working' && !this.#isBlocked && !this.#hasMissedHeartbeats,
      isOpen: () => this.#state !== 'ended' && !this.#hasMissedHeartbeats,
      wake: (lockMs) =>
        this.wake(lockMs)?.then(() => {
          // Workers often vanish together. Asking one after the other would hold the jobs up for long.
          if (this.#hasMissedHeartbeats) this.#holders.probeIdleWorkers(holder.group, lockMs);
        }),
      workerClockMs: () => this.#workerClockMs(),
      onJobs: (jobs, bytes) => {
        if ((this.#outbox?.bytes ?? 0) + bytes > JOB_MESSAGE_TARGET_BYTES) this.#flush();
        const outbox = this.#pendingMessage();
        outbox.bytes += bytes;
        outbox.jobs.push(...jobs);
        for (const { topic } of jobs) outbox.drained.delete(topic);
      },
      onDrained: (topic) => this.#pendingMessage().drained.add(topic),
      onWarning: (warning) => (this.#pendingMessage().warning = warning),
      onIdle: () => {
        if (this.#state === 'stopping') this.#pendingMessage();
      },
      onFailed: this.#call.fail,
    };
  }

  /** Names new leaders to the worker. It asks for no partition by name, so no refusal would show that its metadata is stale. */
  #announceLeaders(): void {
    if (this.#isBlocked) return;
    for (const name of this.#topics) {
      const topic = this.#deps.image().topicsByName.get(name);
      const told = this.#announcedTopics.get(name);
      if (topic === undefined || topic === told) continue;
      this.#announcedTopics.set(name, topic);
      const before = told?.id === topic.id ? told.partitions : [];
      // To keep the first message small, it names only the partitions that have ever moved.
      const firstEpoch = told === undefined ? 0 : -1;
      const partitions = topic.partitions.flatMap(({ leader: brokerId, leaderEpoch }, partition) =>
        leaderEpoch > (before[partition]?.leaderEpoch ?? firstEpoch)
          ? { partition, brokerId, leaderEpoch }
          : [],
      );
      if (partitions.length > 0)
        this.#pendingMessage().leaders.push({ topicId: topic.id, partitions });
    }
  }

  /** Passes a claim on. It can name only the topics of this stream, whose rights are checked with each message. */
  #claim(
    holder: ShareMember,
    { id, topic, partition, leaderEpoch, jobs }: HeldJobsReclaimRequest,
  ): void {
    const topicId = this.#deps.image().topicsByName.get(this.#topics[topic] ?? '')?.id ?? ZERO_UUID;
    this.#unanswered += 1 + jobs.length;
    const done = (outcome: JobLockReclaimOutcome): void => {
      this.#unanswered -= 1 + jobs.length;
      const [refusal, reasons] = 'code' in outcome ? [outcome] : [undefined, outcome];
      const refused = jobs.flatMap((job, index) => {
        const message = reasons?.get(job);
        return message === undefined
          ? []
          : toJobAcknowledgementResult(index, { code: 'INVALID_RECORD_STATE', message });
      });
      this.#pendingMessage().claims.push({ ...toJobAcknowledgementResult(id, refusal), refused });
    };
    this.#deps.shares.claim({ ...holder, at: { topicId, partition, leaderEpoch }, jobs }, done);
  }

  #acknowledge(holder: ShareMember, range: JobRangeAcknowledgement): void {
    const { id, topicId, partition, firstOffset, lastOffset } = range;
    this.#unanswered++;
    const done = (refusal: Refusal | undefined): void => {
      this.#unanswered--;
      this.#pendingMessage().outcomes.push(toJobAcknowledgementResult(id, refusal));
    };
    // Authorize each acknowledgement for its own topic. The client chooses its member id, so under
    // that id it may hold jobs of topics that this stream has not subscribed to.
    const action =
      this.#deps.topics.refusal(this.#call.caller, 'takeJobs', range) ??
      validateJobAction(range.action);
    if ('code' in action) done(action);
    else {
      const acknowledgements = [{ ...toShareAcknowledgement(action), firstOffset, lastOffset }];
      this.#deps.shares.acknowledge(
        { ...holder, at: { topicId, partition }, acknowledgements },
        done,
      );
    }
  }

  /**
   * Whether the worker has missed its heartbeats. It may be frozen or cut off, so new jobs go to
   * other workers.
   */
  get #hasMissedHeartbeats(): boolean {
    return !this.#isWorkerIdle && this.#isOverdue;
  }

  get #isOverdue(): boolean {
    return this.#deps.clock.monotonicMs() - this.#lastRequestMs > this.#holders.graceMs / 2;
  }

  #workerClockMs(): number {
    return Math.floor(
      this.#workerMs + (this.#deps.clock.monotonicMs() - this.#lastRequestMs) * CLOCK_RATE_MIN,
    );
  }

  /** Returns the next message to the worker, for adding to it. It is sent at the end of this event-loop turn. */
  #pendingMessage(): Outbox {
    if (this.#outbox === undefined) {
      this.#outbox = {
        jobs: [],
        bytes: 0,
        drained: new Set(),
        outcomes: [],
        claims: [],
        cancelled: [],
        leaders: [],
        warning: '',
      };
      this.#deps.timers.soon(() => this.#flush());
    }
    return this.#outbox;
  }

  #flush(): void {
    const outbox = this.#outbox;
    this.#outbox = undefined;
    const vouching = this.#state === 'ended' ? undefined : this.#keyOrderGuarantee;
    if (outbox === undefined || this.#holder === undefined || vouching === undefined) return;
    const settings = this.#deps.queueSettings.of(this.#holder.group);
    this.#call.caller.allowSilence?.(settings.recordLockDurationMs);
    const isUnordered = settings.ordering !== 'key';
    const workerMs = this.#workerClockMs();
    const lost = vouching.takeExpiredOrphans();
    const hasRoom = this.#call.stream.send({
      clockMs: isUnordered ? workerMs : vouching.until(workerMs),
      lockMs: settings.recordLockDurationMs,
      attemptsMax: settings.deliveryCountLimit,
      graceMs: this.#holders.graceMs,
      jobs: outbox.jobs,
      drained: [...outbox.drained],
      outcomes: outbox.outcomes,
      stopped: this.#state === 'stopping' && this.#feeds.every(({ isIdle }) => isIdle),
      warning: outbox.warning,
      takesClaims: true,
      isUnordered,
      claims: outbox.claims,
      cancelled: lost.length === 0 ? outbox.cancelled : [...outbox.cancelled, ...lost],
      leaders: outbox.leaders,
      lost,
      problems: this.#problemsOf(this.#holder.group),
      allowsRest: true,
      deletedJobs: this.#takeDeletedJobs(this.#holder.group),
    });
    if (!hasRoom) this.#isBlocked = true;
    this.#updateBackpressure();
  }

  /** Returns the jobs that hold up partitions of this worker's topics. */
  #problemsOf(group: string): QueueLeaderToWorkerResponse['problems'] {
    const all = this.#deps.shares.problemsOf(group);
    if (all.length === 0) return all;
    return all.filter(({ topic = '' }) => this.#topics.includes(topic)).slice(0, PROBLEMS_MAX);
  }

  /** Returns the number of deleted jobs in this worker's topics if it has grown, and otherwise 0. */
  #takeDeletedJobs(group: string): number {
    const byTopic = this.#deps.shares.deletedJobsOf(group);
    if (byTopic === undefined) return 0;
    const count = this.#topics.reduce((sum, topic) => sum + (byTopic.get(topic) ?? 0), 0);
    const told = this.#toldDeletedJobs;
    this.#toldDeletedJobs = count;
    return count > told ? count : 0;
  }

  #reviewFeeds(): void {
    for (const feed of this.#feeds) feed.review();
  }

  /** The stream is paused while too many acknowledgements wait, or the worker does not read. */
  #updateBackpressure(): void {
    const isPaused = this.#isBlocked || this.#unanswered >= REQUEST_ENTRIES_MAX;
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#call.stream.pause();
    else this.#call.stream.resume();
  }
}

interface Outbox {
  readonly jobs: LockedJobsDelivery[];
  bytes: number;
  readonly drained: Set<number>;
  readonly outcomes: JobAcknowledgementResult[];
  readonly claims: HeldJobsReclaimResult[];
  readonly cancelled: CancelledJob[];
  readonly leaders: NewPartitionLeadersNotice[];
  warning: string;
}

/**
 * Converts a worker's action on a job into an acknowledgement for the share partition. Bytes are
 * copied, because a view would keep the whole message in memory.
 */
export function toShareAcknowledgement(action: JobAction): AcknowledgeAction {
  switch (action.case) {
    case 'accept': {
      const { result } = action.value;
      return { type: 'accept', result: result && new Uint8Array(result) };
    }
    case 'renew': {
      const { progress } = action.value;
      return progress === undefined
        ? { type: 'renew' }
        : { type: 'progress', progress: new Uint8Array(progress) };
    }
    case 'release':
      return { type: 'release', ...action.value };
    case 'reject':
      return { type: 'reject', ...action.value };
    case 'postpone':
      return { type: 'postpone', ...action.value };
    case 'giveBack':
      return { type: 'giveBack' };
  }
}
