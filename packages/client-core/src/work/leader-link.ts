/**
 * A queue worker's stream to one leader, and the job locks that it holds there. Each link holds its
 * locks under a name of its own.
 *
 *   active --retire | stream breaks--> retired --all jobs are settled--> leaving --stream ends--> closed
 *   any state --the leader is silent for the lease | it refuses the stream | abort--> closed; the jobs are lost
 *
 * A retired link takes no new jobs. If its stream has broken, it reconnects, so that running jobs
 * can be acknowledged. When it leaves, the leader also releases jobs that it sent but that never
 * arrived.
 *
 * After a disconnect, the leader keeps the locks for a grace period. The worker drops its jobs
 * after a shorter time (the `WorkerLease`), counted from when the leader last vouched, so before another
 * worker gets them. The exception is `QueueLeaderLinkEvents.awaitsFailover`, with which a silent link only retires.
 *
 * A link that has had nothing to do for a grace period rests: it has no lock at stake, so it sends
 * few heartbeats, and does not tick between them. Any message wakes it. The leader sends one before
 * the next job, and waits for the answer, so a worker that has frozen meanwhile gets no job.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import { RpcError } from '@relevo/base/ports';
import type {
  RpcStreamSender,
  InjectableIoPorts,
  StreamEvents,
  TimerHandle,
} from '@relevo/base/ports';
import { JOB_CANCELLED_MESSAGE } from '@relevo/domain/queue-headers';
import { alignDelayToSecond } from '@relevo/base/sleep';
import type { LeaderJobCreditState } from './credit-plan.ts';
import {
  JOB_ALREADY_ACKNOWLEDGED_REASONS,
  WORKER_FAILOVER_WAIT_MS_MAX,
  GIVE_BACK_JOB_ACTION,
  RENEW_JOB_LOCK_ACTION,
  lostJobLockFailure,
} from './held-job.ts';
import type {
  HeldJob,
  AcknowledgementFailure,
  JobAcknowledgementChannel,
  AcknowledgementCallback,
} from './held-job.ts';
import type {
  CancelledJob,
  HeldJobsReclaimResult,
  JobAction,
  JobAcknowledgementResult,
  WorkerToQueueLeaderRequest,
  LockedJobsDelivery,
  OpenWorkStreamMessage,
  HeldJobsReclaimRequest,
  QueueLeaderToWorkerResponse,
  TopicJobCredit,
  NewPartitionLeadersNotice,
} from './leader-messages.ts';
import { PendingAcknowledgements } from './pending-acknowledgements.ts';
import type { PendingAcknowledgement } from './pending-acknowledgements.ts';
import { WorkerLease } from './worker-lease.ts';

const HEARTBEAT_PART = 1 / 6;
/** A link with jobs sends more heartbeats, so that more of its lease is left to find a new leader. */
const BUSY_HEARTBEAT_PART = 1 / 12;
/** The time between the heartbeats of a link that rests. */
const REST_MS = 8_000;
const CLAIMS_PER_MESSAGE_MAX = 500;
/** The worker checks its timeouts this many times within the shortest of them, such as a job's lock duration. */
const TICKS = 20;
/** A timer that is this late means that the process was blocked. */
const LATE_MS = 500;
/** If a leader has not responded to a request for jobs for this long, the worker asks other leaders. */
const SLOW_ANSWER_MS = 500;
/** A prefetched job that is not started within this time goes back to the queue, as other workers may be idle. */
const START_WITHIN_MS = 200;
/** How long a non-urgent acknowledgement waits, so that it can be sent with others. */
const LINGER_MS = 60;
const HEARTBEAT = {
  open: undefined,
  credits: [],
  acknowledgements: [],
  claims: [],
  stop: false,
  leave: false,
  rests: false,
};

export interface QueueLeaderLinkOptions {
  readonly address: string;
  readonly open: Omit<OpenWorkStreamMessage, 'resumes' | 'receiveBytesMax' | 'canClaim'>;
}

export interface QueueLeaderLinkDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'logger'
> {
  /** Opens a stream to the leader at this address. */
  readonly open: (
    address: string,
    events: StreamEvents<QueueLeaderToWorkerResponse>,
  ) => RpcStreamSender<WorkerToQueueLeaderRequest>;
}

export interface QueueLeaderLinkEvents {
  /** Whether jobs may go on after their leader has been silent for the lease, to be claimed at the next leader. */
  awaitsFailover(): boolean;
  /** Called with each message from the leader, before its jobs are passed on. */
  onRules(response: QueueLeaderToWorkerResponse): void;
  /** Called when the leader names new leaders, or with none when it refuses a request because it does not lead. */
  onLeaders(leaders: readonly NewPartitionLeadersNotice[]): void;
  onJob(job: HeldJob): void;
  /** Called after each message from the leader is processed. */
  onHeard(): void;
  /** The owner must call `flush` soon. */
  onChanged(): void;
  /** The link has stopped being active because of a failure. */
  onBroken(error: RpcError): void;
  onClosed(): void;
}

/** Called with the leader's answer to a claim, or with undefined if the stream has ended before. */
type OnAnswer = (answer: HeldJobsReclaimResult | undefined) => void;

export class QueueLeaderLink implements JobAcknowledgementChannel {
  readonly address: string;
  /** For each topic of the worker, in order, the flow-control state: how many jobs this leader may still send. */
  readonly sources: readonly LeaderJobCreditState[];
  readonly #open: QueueLeaderLinkOptions['open'];
  readonly #deps: QueueLeaderLinkDeps;
  readonly #events: QueueLeaderLinkEvents;
  readonly #held = new Set<HeldJob>();
  readonly #pending = new PendingAcknowledgements();
  readonly #unsentClaims: HeldJobsReclaimRequest[] = [];
  readonly #claims = new Map<number, OnAnswer>();
  #lastClaim = 0;
  #state: 'active' | 'retired' | 'leaving' | 'closed' = 'active';
  #stream: RpcStreamSender<WorkerToQueueLeaderRequest> | undefined;
  /** The leader has answered on the current stream. */
  #hasResponse = false;
  /** Whether the leader has confirmed that it will send no more jobs on this stream. */
  #isStopped = false;
  #mustSend = false;
  #lockMs = Infinity;
  readonly #lease: WorkerLease;
  #heartbeatMs = 0;
  /** Whether the last response has allowed a rest. A stalled partition does not, so that its end is noticed. */
  #maySuspendHeartbeats = false;
  #heartbeatSuspension: 'awake' | 'announced' | 'resting' = 'awake';
  /** When the link last got a job, or sent more than a heartbeat. */
  #lastActiveMs = 0;
  #wokeMs = -Infinity;
  #ticker: TimerHandle | undefined;
  #linger: TimerHandle | undefined;

  constructor(
    { address, open }: QueueLeaderLinkOptions,
    deps: QueueLeaderLinkDeps,
    events: QueueLeaderLinkEvents,
  ) {
    this.address = address;
    this.#open = open;
    this.#deps = deps;
    this.#events = events;
    this.sources = open.topics.map((_, index) => {
      const rank = open.prioritized ? index : 0;
      return { rank, credit: 0, unsent: 0, isDrained: false, turn: 0, askedMs: 0 };
    });
    this.#lease = new WorkerLease(deps.clock.monotonicMs());
    this.#connect();
    this.#scheduleTick();
  }

  get unconfirmed(): number {
    return this.#pending.size;
  }

  get isOpen(): boolean {
    return this.#state === 'active' || this.#state === 'retired';
  }

  /** How long the worker may go on with its jobs after the leader has last vouched for them. */
  get leaseMs(): number {
    return this.#lease.durationMs;
  }

  /** Notes that the leader has restarted a job's lock, in answer to a message that was sent at `sentMs`. */
  extendLock(job: HeldJob, sentMs: number): void {
    job.lockEndMs = sentMs + this.#lockMs - this.#marginMs;
  }

  acknowledge(
    job: HeldJob,
    action: JobAction,
    done?: AcknowledgementCallback,
    canWait = false,
  ): void {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs >= job.lockEndMs) this.#expire(job);
    if (job.ended !== undefined) {
      done?.({ code: 'INVALID_RECORD_STATE', message: job.ended });
      return;
    }
    if (action.case === 'renew') {
      const { leaderEpoch } = job;
      const renewed: AcknowledgementCallback = (failure) => {
        this.#onLockRenewed(job, nowMs, leaderEpoch, failure);
        done?.(failure);
      };
      this.#pending.add({ job, action, done: renewed });
    } else {
      job.ended = JOB_ALREADY_ACKNOWLEDGED_REASONS[action.case];
      this.#held.delete(job);
      this.#pending.add({ job, action, done });
    }
    if (!canWait || nowMs + 2 * LINGER_MS > job.lockEndMs) this.#sendSoon();
    else this.#linger ??= this.#deps.timers.after(LINGER_MS, () => this.#sendSoon());
  }

  /** Sends the queued job requests and acknowledgements. An idle worker does not wait to batch acknowledgements. */
  flush(isIdle: boolean, mayLeave: boolean): void {
    while (this.#unsentClaims.length > 0)
      this.#send({ claims: this.#unsentClaims.splice(0, CLAIMS_PER_MESSAGE_MAX) });
    this.#pending.failExpired(this.#deps.clock.monotonicMs(), EXPIRED_UNSENT);
    const credits = this.#state === 'active' ? this.#takeCredits() : [];
    // Hold acknowledgements back until the leader has responded on this stream. If we sent them and
    // the stream then failed to connect, we would have to report their outcome as unknown.
    const canAcknowledge = this.#hasResponse && this.#pending.hasUnsent;
    if (credits.length > 0 || (canAcknowledge && (this.#mustSend || isIdle))) {
      this.#send({ credits, acknowledgements: this.#pending.takeUnsent() });
      while (this.#pending.hasUnsent) this.#send({ acknowledgements: this.#pending.takeUnsent() });
      this.#mustSend = false;
      this.#linger?.cancel();
      this.#linger = undefined;
    }
    if (this.#state !== 'retired' || !this.#isStopped || this.#hasJobs || !mayLeave) return;
    this.#state = 'leaving';
    this.#send({ leave: true });
  }

  /** Stops taking jobs from this leader. The stream is closed once all jobs from it are acknowledged or lost. */
  stopTakingJobs(): void {
    if (this.#state !== 'active') return;
    this.#state = 'retired';
    this.#send({ stop: true });
  }

  loseJobs(isLost: (job: HeldJob) => boolean, why: string): void {
    for (const job of this.#held) if (isLost(job)) this.lose(job, why);
  }

  /** Removes and returns the jobs that must be claimed at a new leader, and their acknowledgements. */
  takeJobsForHandover(hasMoved: (job: HeldJob) => boolean): {
    jobs: Set<HeldJob>;
    entries: PendingAcknowledgement[];
  } {
    const entries = this.#pending.takeForHandover(hasMoved);
    // A pending renewal is no reason to claim a job: the job may have been lost or released since.
    const finished = entries.flatMap(({ job, action }) => (action.case === 'renew' ? [] : job));
    const jobs = new Set([...[...this.#held].filter(hasMoved), ...finished]);
    for (const job of jobs) {
      this.#held.delete(job);
      job.handOverMs = this.#lease.startMs + this.leaseMs;
    }
    return { jobs, entries };
  }

  claim(claim: Omit<HeldJobsReclaimRequest, 'id'>, done: OnAnswer): void {
    if (this.#stream === undefined) return done(undefined);
    this.#unsentClaims.push({ ...claim, id: ++this.#lastClaim });
    this.#claims.set(this.#lastClaim, done);
    this.#events.onChanged();
  }

  /** Takes over a job whose claim the leader has granted, and sends the acknowledgements that have waited for that. */
  adoptClaimedJob(job: HeldJob, entries: readonly PendingAcknowledgement[]): void {
    job.origin = this;
    job.handOverMs = undefined;
    if (job.ended === undefined) this.#held.add(job);
    for (const entry of entries) this.#pending.add(entry);
    this.#sendSoon();
  }

  /** Cancels the stream without releasing its jobs. The leader releases them after its disconnect grace period. */
  abort(why: string): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#heartbeatSuspension = 'awake';
    this.#ticker?.cancel();
    this.#linger?.cancel();
    const stream = this.#stream;
    this.#stream = undefined;
    stream?.cancel(new RpcError('CANCELLED', why));
    this.loseJobs(() => true, why);
    this.#failSent(why);
    this.#pending.failUnsent(lostJobLockFailure(why));
    this.#events.onClosed();
  }

  #failSent(why: string): void {
    this.#pending.failSent(why, this.#deps.clock.monotonicMs());
    for (const done of this.#claims.values()) done(undefined);
    this.#claims.clear();
    this.#unsentClaims.length = 0;
  }

  #takeCredits(): TopicJobCredit[] {
    const credits: TopicJobCredit[] = [];
    this.sources.forEach((source, topic) => {
      if (source.unsent !== 0) credits.push({ topic, change: source.unsent });
      source.unsent = 0;
    });
    return credits;
  }

  #sendSoon(): void {
    this.#mustSend = true;
    this.#events.onChanged();
  }

  #send(request: Partial<WorkerToQueueLeaderRequest>): void {
    const clockMs = Math.floor(this.#deps.clock.monotonicMs());
    this.#lastActiveMs = clockMs;
    this.#resumeHeartbeats();
    this.#stream?.send({ ...HEARTBEAT, ...request, clockMs });
  }

  #prepareHeartbeat(nowMs: number): void {
    this.#heartbeatMs = nowMs;
    this.#lease.sentHeartbeat(nowMs);
    const rests = this.#isIdle(nowMs);
    this.#heartbeatSuspension = rests ? 'announced' : 'awake';
    this.#stream?.send({ ...HEARTBEAT, rests, clockMs: Math.floor(nowMs) });
  }

  #isIdle(nowMs: number): boolean {
    const isUnused = nowMs - this.#lastActiveMs >= this.#lease.graceMs && this.#claims.size === 0;
    return isUnused && this.#maySuspendHeartbeats && this.#state === 'active' && !this.#hasJobs;
  }

  /** Starts to tick again after a rest, and asks whether the leader is still there. */
  #resumeHeartbeats(): void {
    const wasResting = this.#heartbeatSuspension === 'resting';
    this.#heartbeatSuspension = 'awake';
    if (!wasResting) return;
    this.#wokeMs = this.#deps.clock.monotonicMs();
    this.#scheduleTick();
    this.#prepareHeartbeat(this.#wokeMs);
  }

  /** Rests if that is announced, and the leader has vouched for the heartbeat that said so. */
  #suspendHeartbeatsIfIdle(nowMs: number): void {
    if (this.#heartbeatSuspension === 'resting') return this.#resumeHeartbeats();
    const isAnswered = this.#lease.startMs >= Math.floor(this.#heartbeatMs);
    if (this.#heartbeatSuspension !== 'announced' || !isAnswered || !this.#isIdle(nowMs)) return;
    this.#heartbeatSuspension = 'resting';
    this.#ticker?.cancel();
    const { clock, timers } = this.#deps;
    this.#ticker = timers.after(alignDelayToSecond(clock, REST_MS), () => this.#resumeHeartbeats());
  }

  #connect(): void {
    const stream: RpcStreamSender<WorkerToQueueLeaderRequest> = this.#deps.open(this.address, {
      onMessage: (response) => {
        if (this.#stream === stream) this.#onResponse(response);
      },
      onEnd: (error) => {
        if (this.#stream === stream) this.#onEnd(error ?? new RpcError('UNAVAILABLE', 'no reason'));
      },
    });
    this.#stream = stream;
    const resumes = this.#state !== 'active';
    this.#heartbeatMs = this.#deps.clock.monotonicMs();
    this.#lease.sentHeartbeat(this.#heartbeatMs);
    const open = { ...this.#open, resumes, receiveBytesMax: RPC_MESSAGE_BYTES_MAX, canClaim: true };
    this.#send({ open, stop: resumes });
  }

  #onResponse(response: QueueLeaderToWorkerResponse): void {
    const tickMs = this.#tickMs;
    this.#hasResponse = true;
    this.#isStopped ||= response.stopped;
    this.#lockMs = response.lockMs;
    this.#lease.graceMs = response.graceMs;
    if (this.#tickMs < tickMs) this.#scheduleTick();
    this.#events.onRules(response);
    // The leader does not vouch for the jobs that it calls lost. So those that move to a new leader
    // must leave before the lease is renewed.
    if (response.leaders.length > 0) this.#events.onLeaders(response.leaders);
    this.#lease.renew(response.clockMs);
    this.#pending.retryForMs = this.leaseMs;
    const nowMs = this.#deps.clock.monotonicMs();
    if (response.cancelled.length > 0) this.#onEndedCancelled(response.cancelled, response.lost);
    for (const outcome of response.outcomes) this.#pending.answered(outcome, nowMs);
    for (const answer of response.claims) {
      this.#claims.get(answer.id)?.(answer);
      this.#claims.delete(answer.id);
    }
    if (this.#state === 'closed') return;
    if (response.outcomes.some(isNotLeader) || response.claims.some(isNotLeader))
      this.#events.onLeaders([]);
    for (const jobs of response.jobs) this.#onJobs(jobs, response);
    if (response.lost.length > 0) this.loseJobs(isAmong(response.lost), NEW_LEADER);
    if (response.cancelled.length > 0) this.#onCancelled(response.cancelled);
    for (const topic of response.drained) {
      const source = this.sources[topic];
      if (source !== undefined && source.credit > 0) source.isDrained = true;
    }
    if (response.warning !== '') {
      const fields = { group: this.#open.group, why: response.warning };
      this.#deps.logger.warn('a partition of the queue delivers no jobs, still trying', fields);
    }
    if (response.deletedJobs) {
      const { group } = this.#open;
      this.#deps.logger.warn('jobs were deleted before the queue had finished them', {
        group,
        jobs: response.deletedJobs,
        do: `"relevo queue failed ${group}" lists them`,
      });
    }
    this.#maySuspendHeartbeats = response.allowsRest && response.problems.length === 0;
    this.#suspendHeartbeatsIfIdle(nowMs);
    this.#events.onHeard();
  }

  /** Marks the cancelled jobs whose last acknowledgement is in flight, so that its outcome is not taken for a failure of the job. */
  #onEndedCancelled(cancelled: readonly CancelledJob[], lost: readonly CancelledJob[]): void {
    // The leader also lists lost jobs as cancelled.
    const [isCancelled, isLost] = [isAmong(cancelled), isAmong(lost)];
    for (const job of this.#pending.sentJobs())
      if (job.ended !== undefined && isCancelled(job) && !isLost(job)) job.isCancelled = true;
  }

  #onCancelled(cancelled: readonly CancelledJob[]): void {
    const isCancelled = isAmong(cancelled);
    for (const job of this.#held) {
      if (job.isCancelled || !isCancelled(job)) continue;
      job.isCancelled = true;
      job.onLost?.({ code: 'INVALID_RECORD_STATE', message: JOB_CANCELLED_MESSAGE });
    }
  }

  #onJobs(
    jobs: LockedJobsDelivery,
    { clockMs: sentMs, attemptsMax }: QueueLeaderToWorkerResponse,
  ): void {
    const { topicId, leaderEpoch, attempt, records } = jobs;
    const source = this.sources[jobs.topic];
    const topic = this.#open.topics[jobs.topic];
    if (source === undefined || topic === undefined) return;
    const nowMs = this.#deps.clock.monotonicMs();
    source.credit -= records.length;
    source.isDrained = false;
    source.askedMs = nowMs;
    this.#lastActiveMs = nowMs;
    const lockEndMs = jobs.lockEndMs - this.#marginMs;
    const waitMs = Math.min(START_WITHIN_MS, (lockEndMs - nowMs) / 4);
    const startByMs = Math.min(nowMs + waitMs, sentMs + this.leaseMs);
    for (const record of records) {
      const job: HeldJob = {
        origin: this,
        topic,
        topicId,
        record,
        attempt,
        isLastAttempt: attempt === attemptsMax,
        isCancelled: false,
        handOverMs: undefined,
        leaderEpoch,
        rank: source.rank,
        vouchedMs: sentMs,
        startByMs,
        lockEndMs,
        renewal: 'manual',
        ended: undefined,
        onLost: undefined,
      };
      this.#held.add(job);
      if (this.#state === 'active') this.#events.onJob(job);
      else this.acknowledge(job, GIVE_BACK_JOB_ACTION);
    }
  }

  #onEnd(error: RpcError): void {
    const why = `the stream to the leader at ${this.address} has ended (${error.message})`;
    const wasAnswered = this.#hasResponse;
    this.#stream = undefined;
    this.#hasResponse = false;
    this.#isStopped = false;
    this.#failSent(why);
    this.#onStreamBroken(error);
    const isRefused = error.code !== undefined && !ERROR_CODE_TABLE[error.code].retriable;
    const isNeeded = wasAnswered || this.#hasJobs;
    if (this.#state !== 'retired' || isRefused || !isNeeded) this.abort(why);
    // Unless `abort` was just called, the periodic timer (`#tick`) will reconnect to the leader.
  }

  #onStreamBroken(error: RpcError): void {
    if (this.#state !== 'active') return;
    this.stopTakingJobs();
    this.#events.onBroken(error);
  }

  /** Whether a job is held, or waits for the outcome of its acknowledgement. */
  get #hasJobs(): boolean {
    return this.#held.size > 0 || this.#pending.size > 0;
  }

  get #tickMs(): number {
    return Math.min(this.#lockMs, this.#lease.graceMs) / TICKS;
  }

  /** A safety margin: the worker treats a job's lock as expired this long before the leader does. */
  get #marginMs(): number {
    return 2 * this.#tickMs;
  }

  #scheduleTick(isHurried = false): void {
    const { clock, timers } = this.#deps;
    const dueMs = clock.monotonicMs() + (isHurried ? 0 : this.#tickMs);
    this.#ticker?.cancel();
    if (!isHurried) {
      this.#ticker = timers.after(this.#tickMs, () => this.#tick(dueMs));
      return;
    }
    let isCancelled = false;
    this.#ticker = { cancel: () => void (isCancelled = true) };
    timers.soon(() => {
      if (!isCancelled) this.#tick(dueMs);
    });
  }

  #tick(dueMs: number): void {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs - dueMs >= LATE_MS) this.#lease.noteEventLoopBlocked(nowMs, this.#hasJobs);
    // The lease ran out during a rest, through no fault of the leader. That excuses it only while no job is at stake.
    const isExcused = !this.#hasJobs && nowMs - this.#wokeMs < this.leaseMs;
    if (this.#lease.tick(nowMs) && !isExcused) {
      const silentMs = nowMs - this.#lease.startMs;
      const why = `the leader at ${this.address} has not answered for ${Math.round(silentMs)} ms`;
      this.#onStreamBroken(new RpcError('UNAVAILABLE', why));
      const waits =
        this.#hasJobs && silentMs < WORKER_FAILOVER_WAIT_MS_MAX && this.#events.awaitsFailover();
      if (!waits) return this.abort(why);
    }
    // While a handler computes in steps, a timer would fire only after every second step.
    this.#scheduleTick(nowMs - dueMs >= this.#tickMs);
    const heartbeatPart = this.#held.size > 0 ? BUSY_HEARTBEAT_PART : HEARTBEAT_PART;
    if (this.#stream === undefined) this.#connect();
    else if (nowMs - this.#heartbeatMs >= this.#lease.graceMs * heartbeatPart)
      this.#prepareHeartbeat(nowMs);
    for (const source of this.sources) {
      if (source.credit > 0 && nowMs - source.askedMs >= SLOW_ANSWER_MS) source.isDrained = true;
    }
    for (const job of this.#held) this.#watchLock(job, nowMs);
    this.#pending.retryThrottled();
    this.#mustSend ||= this.#pending.hasUnsent;
    this.#events.onChanged();
  }

  #watchLock(job: HeldJob, nowMs: number): void {
    if (nowMs >= job.lockEndMs) this.#expire(job);
    else if (job.handOverMs !== undefined) {
      if (nowMs >= job.handOverMs) this.lose(job, NEW_LEADER);
    } else if (job.renewal === 'automatic' && job.lockEndMs - nowMs < (this.#lockMs * 2) / 3) {
      job.renewal = 'sent';
      this.acknowledge(job, RENEW_JOB_LOCK_ACTION, () => {
        if (job.renewal === 'sent') job.renewal = 'automatic';
      });
    }
  }

  #onLockRenewed(
    job: HeldJob,
    sentMs: number,
    leaderEpoch: number,
    failure: AcknowledgementFailure | undefined,
  ): void {
    // If the job has gone to a new leader meanwhile, its claim has restarted the lock later than `sentMs`.
    if (failure === undefined && job.leaderEpoch === leaderEpoch && job.origin === this)
      this.extendLock(job, sentMs);
    else if (failure?.code === 'INVALID_RECORD_STATE') job.origin.lose(job, failure.message);
  }

  #expire(job: HeldJob): void {
    this.lose(job, `it was not accepted, released, rejected or renewed within ${this.#lockMs} ms`);
  }

  lose(job: HeldJob, why: string): void {
    if (!this.#held.delete(job)) return;
    const failure = lostJobLockFailure(why);
    job.ended = failure.message;
    job.onLost?.(failure);
    this.#events.onChanged();
  }
}

function isAmong(jobs: readonly CancelledJob[]): (job: HeldJob) => boolean {
  const names = new Set(jobs.map((job) => `${job.topicId} ${job.partition} ${job.offset}`));
  return ({ topicId, record }) => names.has(`${topicId} ${record.partition} ${record.offset}`);
}

const isNotLeader = ({ error }: JobAcknowledgementResult): boolean =>
  error === ERROR_CODE_TABLE.NOT_LEADER_OR_FOLLOWER.number;

const NEW_LEADER = 'the leader of its partition has changed';

const EXPIRED_UNSENT = lostJobLockFailure(
  'it expired before the acknowledgement reached the leader',
);
