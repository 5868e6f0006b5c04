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
 * after a shorter time (the lease), counted from the leader's last message, so before another
 * worker gets them.
 */
import { ERRORS } from '@relevo/base/errors';
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import { RpcError } from '@relevo/base/ports';
import type { MessageStream, Ports, StreamEvents, TimerHandle } from '@relevo/base/ports';
import type { Source } from './credit-plan.ts';
import { GIVE_BACK, RENEW } from './held-job.ts';
import type { HeldJob, JobFailure, JobOrigin, OnOutcome } from './held-job.ts';
import type {
  JobAction,
  LeaderWorkRequest,
  LeaderWorkResponse,
  LockedJobs,
  OpenLeaderWork,
  TopicCredit,
} from './leader-messages.ts';
import { PendingAcknowledgements } from './pending-acknowledgements.ts';

/** How long a leader is assumed to keep a disconnected worker's locks, until it reports the real value. */
const ASSUMED_GRACE_MS = 3_000;
/**
 * The leader keeps a disconnected worker's job locks for a grace period. The worker drops its jobs
 * once the leader has been silent for this fraction of that period, so before others can get them.
 */
const LEASE_PART = 0.75;
const HEARTBEAT_PART = 1 / 6;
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
/**
 * After a leader change, running jobs get this long to finish and be acknowledged at the old
 * leader. The old leader keeps accepting acknowledgements for about twice this time.
 */
const HAND_OVER_MS = 250;
const HEARTBEAT = { open: undefined, credits: [], acknowledgements: [], stop: false, leave: false };

export interface LinkOptions {
  readonly address: string;
  readonly open: Omit<OpenLeaderWork, 'resumes' | 'receiveBytesMax'>;
}

export interface LinkDeps extends Pick<Ports, 'clock' | 'timers' | 'logger'> {
  /** Opens a stream to the leader at this address. */
  readonly open: (
    address: string,
    events: StreamEvents<LeaderWorkResponse>,
  ) => MessageStream<LeaderWorkRequest>;
}

export interface LinkEvents {
  onJob(job: HeldJob): void;
  /** Called after each message from the leader is processed, with the queue's limit of attempts per job. */
  onHeard(attemptsMax: number): void;
  /** The owner must call `flush` soon. */
  onChanged(): void;
  /** The link has stopped being active because of a failure. */
  onBroken(error: RpcError): void;
  onClosed(): void;
}

export class LeaderLink implements JobOrigin {
  readonly address: string;
  /** For each topic of the worker, in order, the flow-control state: how many jobs this leader may still send. */
  readonly sources: readonly Source[];
  readonly #open: LinkOptions['open'];
  readonly #deps: LinkDeps;
  readonly #events: LinkEvents;
  readonly #held = new Set<HeldJob>();
  readonly #pending = new PendingAcknowledgements();
  #state: 'active' | 'retired' | 'leaving' | 'closed' = 'active';
  #stream: MessageStream<LeaderWorkRequest> | undefined;
  /** The leader has answered on the current stream. */
  #isAnswered = false;
  /** Whether the leader has confirmed that it will send no more jobs on this stream. */
  #isStopped = false;
  #mustSend = false;
  #lockMs = Infinity;
  #graceMs = ASSUMED_GRACE_MS;
  #leaseStartMs: number;
  #heartbeatMs = 0;
  #ticker: TimerHandle | undefined;
  #linger: TimerHandle | undefined;

  constructor({ address, open }: LinkOptions, deps: LinkDeps, events: LinkEvents) {
    this.address = address;
    this.#open = open;
    this.#deps = deps;
    this.#events = events;
    this.sources = open.topics.map((_, index) => {
      const rank = open.prioritized ? index : 0;
      return { rank, credit: 0, unsent: 0, isDrained: false, turn: 0, askedMs: 0 };
    });
    this.#leaseStartMs = deps.clock.monotonicMs();
    this.#connect();
    this.#scheduleTick();
  }

  get unconfirmed(): number {
    return this.#pending.size;
  }

  acknowledge(job: HeldJob, action: JobAction, done?: OnOutcome, canWait = false): void {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs >= job.lockEndMs) this.#expire(job);
    if (job.ended !== undefined) {
      done?.({ code: 'INVALID_RECORD_STATE', message: job.ended });
      return;
    }
    if (action.case === 'renew') {
      const renewed: OnOutcome = (failure) => {
        this.#renewed(job, nowMs, failure);
        done?.(failure);
      };
      this.#pending.add({ job, action, done: renewed });
    } else {
      job.ended = ALREADY[action.case];
      this.#held.delete(job);
      this.#pending.add({ job, action, done });
    }
    if (!canWait || nowMs + 2 * LINGER_MS > job.lockEndMs) this.#sendSoon();
    else this.#linger ??= this.#deps.timers.after(LINGER_MS, () => this.#sendSoon());
  }

  /** Sends the queued job requests and acknowledgements. An idle worker does not wait to batch acknowledgements. */
  flush(isIdle: boolean): void {
    this.#pending.failExpired(this.#deps.clock.monotonicMs(), EXPIRED_UNSENT);
    const credits = this.#state === 'active' ? this.#takeCredits() : [];
    // Hold acknowledgements back until the leader has responded on this stream. If we sent them and
    // the stream then failed to connect, we would have to report their outcome as unknown.
    const canAcknowledge = this.#isAnswered && this.#pending.hasUnsent;
    if (credits.length > 0 || (canAcknowledge && (this.#mustSend || isIdle))) {
      this.#send({ credits, acknowledgements: this.#pending.take() });
      while (this.#pending.hasUnsent) this.#send({ acknowledgements: this.#pending.take() });
      this.#mustSend = false;
      this.#linger?.cancel();
      this.#linger = undefined;
    }
    const isSettled = this.#held.size === 0 && this.#pending.size === 0;
    if (this.#state !== 'retired' || !this.#isStopped || !isSettled) return;
    this.#state = 'leaving';
    this.#send({ leave: true });
  }

  /** Stops taking jobs from this leader. The stream is closed once all jobs from it are acknowledged or lost. */
  retire(): void {
    if (this.#state !== 'active') return;
    this.#state = 'retired';
    this.#send({ stop: true });
  }

  loseJobs(isLost: (job: HeldJob) => boolean, why: string): void {
    for (const job of this.#held) if (isLost(job)) this.#lose(job, why);
  }

  /** Handles a leader change. If the old leader still answers, the affected jobs get `HAND_OVER_MS` to finish. */
  handOver(isReplaced: (job: HeldJob) => boolean): void {
    if (!this.#isAnswered) return this.loseJobs(isReplaced, NEW_LEADER);
    const untilMs = this.#deps.clock.monotonicMs() + HAND_OVER_MS;
    for (const job of this.#held) if (isReplaced(job)) job.handOverMs ??= untilMs;
  }

  /** Cancels the stream without releasing its jobs. The leader releases them after its disconnect grace period. */
  abort(why: string): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#ticker?.cancel();
    this.#linger?.cancel();
    const stream = this.#stream;
    this.#stream = undefined;
    stream?.cancel(new RpcError('CANCELLED', why));
    this.loseJobs(() => true, why);
    this.#pending.failSent(why);
    this.#pending.failUnsent(lostLock(why));
    this.#events.onClosed();
  }

  #takeCredits(): TopicCredit[] {
    const credits: TopicCredit[] = [];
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

  #send(request: Partial<LeaderWorkRequest>): void {
    const clockMs = Math.floor(this.#deps.clock.monotonicMs());
    this.#stream?.send({ ...HEARTBEAT, ...request, clockMs });
  }

  #connect(): void {
    const stream: MessageStream<LeaderWorkRequest> = this.#deps.open(this.address, {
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
    const open = { ...this.#open, resumes, receiveBytesMax: RPC_MESSAGE_BYTES_MAX };
    this.#send({ open, stop: resumes });
  }

  #onResponse(response: LeaderWorkResponse): void {
    const tickMs = this.#tickMs;
    this.#isAnswered = true;
    this.#isStopped ||= response.stopped;
    this.#leaseStartMs = Math.max(this.#leaseStartMs, response.clockMs);
    this.#lockMs = response.lockMs;
    this.#graceMs = response.graceMs;
    if (this.#tickMs < tickMs) this.#scheduleTick();
    for (const outcome of response.outcomes) this.#pending.answered(outcome);
    if (this.#state === 'closed') return;
    for (const jobs of response.jobs) this.#onJobs(jobs, response.clockMs);
    for (const topic of response.drained) {
      const source = this.sources[topic];
      if (source !== undefined && source.credit > 0) source.isDrained = true;
    }
    if (response.warning !== '') {
      const fields = { group: this.#open.group, why: response.warning };
      this.#deps.logger.warn('a partition of the queue delivers no jobs, still trying', fields);
    }
    this.#events.onHeard(response.attemptsMax);
  }

  #onJobs(jobs: LockedJobs, sentMs: number): void {
    const { topicId, leaderEpoch, attempt, records } = jobs;
    const source = this.sources[jobs.topic];
    const topic = this.#open.topics[jobs.topic];
    if (source === undefined || topic === undefined) return;
    const nowMs = this.#deps.clock.monotonicMs();
    source.credit -= records.length;
    source.isDrained = false;
    source.askedMs = nowMs;
    const lockEndMs = jobs.lockEndMs - this.#marginMs;
    const waitMs = Math.min(START_WITHIN_MS, (lockEndMs - nowMs) / 4);
    const startByMs = Math.min(nowMs + waitMs, sentMs + this.#graceMs * LEASE_PART);
    for (const record of records) {
      const job: HeldJob = {
        origin: this,
        topic,
        topicId,
        record,
        attempt,
        leaderEpoch,
        rank: source.rank,
        startByMs,
        lockEndMs,
        renewal: 'manual',
        ended: undefined,
        onLost: undefined,
      };
      this.#held.add(job);
      if (this.#state === 'active') this.#events.onJob(job);
      else this.acknowledge(job, GIVE_BACK);
    }
  }

  #onEnd(error: RpcError): void {
    const why = `the stream to the leader at ${this.address} has ended (${error.message})`;
    const wasAnswered = this.#isAnswered;
    this.#stream = undefined;
    this.#isAnswered = false;
    this.#isStopped = false;
    this.#pending.failSent(why);
    this.#broken(error);
    const isRefused = error.code !== undefined && !ERRORS[error.code].retriable;
    const isNeeded = wasAnswered || this.#held.size > 0 || this.#pending.size > 0;
    if (this.#state !== 'retired' || isRefused || !isNeeded) this.abort(why);
    // Unless `abort` was just called, the periodic timer (`#tick`) will reconnect to the leader.
  }

  #broken(error: RpcError): void {
    if (this.#state !== 'active') return;
    this.#state = 'retired';
    this.#events.onBroken(error);
  }

  get #tickMs(): number {
    return Math.min(this.#lockMs, this.#graceMs) / TICKS;
  }

  /** A safety margin: the worker treats a job's lock as expired this long before the leader does. */
  get #marginMs(): number {
    return 2 * this.#tickMs;
  }

  #scheduleTick(): void {
    const { clock, timers } = this.#deps;
    const dueMs = clock.monotonicMs() + this.#tickMs;
    this.#ticker?.cancel();
    this.#ticker = timers.after(this.#tickMs, () => this.#tick(dueMs));
  }

  #tick(dueMs: number): void {
    const nowMs = this.#deps.clock.monotonicMs();
    // If this timer fired late, our event loop was blocked, and messages from the leader may be
    // waiting unread. So restart the timeout for a silent leader.
    if (nowMs - dueMs >= LATE_MS) this.#leaseStartMs = nowMs;
    const silentMs = nowMs - this.#leaseStartMs;
    if (silentMs >= this.#graceMs * LEASE_PART) {
      const why = `the leader at ${this.address} has not answered for ${Math.round(silentMs)} ms`;
      this.#broken(new RpcError('UNAVAILABLE', why));
      this.abort(why);
      return;
    }
    this.#scheduleTick();
    if (this.#stream === undefined) this.#connect();
    else if (nowMs - this.#heartbeatMs >= this.#graceMs * HEARTBEAT_PART) {
      this.#heartbeatMs = nowMs;
      this.#send({});
    }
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
      if (nowMs >= job.handOverMs) this.#lose(job, NEW_LEADER);
    } else if (job.renewal === 'automatic' && job.lockEndMs - nowMs < (this.#lockMs * 2) / 3) {
      job.renewal = 'sent';
      this.acknowledge(job, RENEW, () => {
        if (job.renewal === 'sent') job.renewal = 'automatic';
      });
    }
  }

  #renewed(job: HeldJob, sentMs: number, failure: JobFailure | undefined): void {
    if (failure === undefined) job.lockEndMs = sentMs + this.#lockMs - this.#marginMs;
    else if (failure.code === 'INVALID_RECORD_STATE') this.#lose(job, failure.message);
  }

  #expire(job: HeldJob): void {
    this.#lose(job, `it was not accepted, released, rejected or renewed within ${this.#lockMs} ms`);
  }

  #lose(job: HeldJob, why: string): void {
    if (!this.#held.delete(job)) return;
    const failure = lostLock(why);
    job.ended = failure.message;
    job.onLost?.(failure);
    this.#events.onChanged();
  }
}

const ALREADY = {
  accept: 'it was already accepted; acknowledge each job once',
  release: 'it was already released; acknowledge each job once',
  reject: 'it was already rejected; acknowledge each job once',
  giveBack: 'it was already given back; acknowledge each job once',
} as const;

const NEW_LEADER = 'the leader of its partition has changed';

const lostLock = (why: string): JobFailure => ({
  code: 'INVALID_RECORD_STATE',
  message: `its lock was lost: ${why}; another worker may get the job`,
});

const EXPIRED_UNSENT = lostLock('it expired before the acknowledgement reached the leader');
