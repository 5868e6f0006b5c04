/**
 * The state of one queue worker: a stream to each partition leader, and the prefetched jobs. The
 * SDK uses this class, and so does a broker that fetches jobs for a plain gRPC client
 * (`Queues.Work`).
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { Random, RpcError, TimerHandle } from '@relevo/base/ports';
import { CLIENT_STREAM_RETRY, backoffMs } from '@relevo/base/retry';
import { unadjustedMachineClock } from '@relevo/base/time-ports';
import type { ReaderProblem } from '@relevo/domain/reader-report';
import { SuspendWatch } from '../suspend-watch.ts';
import { planJobCredit } from './credit-plan.ts';
import type { JobDemand, LeaderJobCreditState } from './credit-plan.ts';
import { JobLockFailoverManager } from './job-lock-failover-manager.ts';
import type { LeaderAddressAndEpoch } from './job-lock-failover-manager.ts';
import { GIVE_BACK_JOB_ACTION, WORKER_JOBS_MAX } from './held-job.ts';
import type { HeldJob } from './held-job.ts';
import { QueueLeaderLink } from './leader-link.ts';
import type { QueueLeaderLinkDeps } from './leader-link.ts';
import type { NewPartitionLeadersNotice } from './leader-messages.ts';

export interface QueueWorkerSessionOptions {
  readonly group: string;
  readonly memberId: string;
  readonly topics: readonly string[];
  readonly isPrioritized: boolean;
  /** The version of the cluster metadata (an index in the metadata log) when this worker joined the group. */
  readonly metadataIndex: number;
}

export type { LeaderAddressAndEpoch };

export interface QueueWorkerSessionDeps extends QueueLeaderLinkDeps {
  readonly random: Random;
  /** Returns a topic's leaders by partition, or none for an unknown topic. Call `leadersChanged` after a change. */
  readonly leadersOf: (topic: string) => readonly LeaderAddressAndEpoch[];
  /** Returns for how long the worker has heard from no broker at all. */
  readonly clusterSilentMs: () => number;
}

export interface QueueWorkerSessionOwner {
  /** Returns how many jobs the worker wants now. Call `demandChanged` after a change. */
  demand(): JobDemand;
  /** Called after each message from a leader, which may have delivered new jobs. */
  onHeard(): void;
  /** A leader cannot be reached. The session keeps trying. */
  onUnreachable?(): void;
  /** A leader has named new leaders. With none, it has said only that it does not lead. */
  onLeaders?(leaders: readonly NewPartitionLeadersNotice[]): void;
  /** A leader has refused the worker for good. */
  onFailed(error: RpcError): void;
}

const NO_DEMAND: JobDemand = { free: 0, prefetch: 0 };

export class QueueWorkerSession {
  /** Set while a partition has no reachable leader. `sinceMs` is monotonic, and `why` names the partition. */
  stall: { readonly sinceMs: number; readonly why: string } | undefined;
  /** How many attempts a job gets, as a leader has last said. It can change while a job runs. */
  attemptsMax: number = Infinity;
  readonly #options: QueueWorkerSessionOptions;
  readonly #deps: QueueWorkerSessionDeps;
  readonly #owner: QueueWorkerSessionOwner;
  readonly #links = new Set<QueueLeaderLink>();
  /** The links that take jobs, by address. */
  readonly #active = new Map<string, QueueLeaderLink>();
  /** The consecutive stream failures of each leader address. `timer` is the backoff before reconnecting. */
  readonly #failures = new Map<string, { count: number; timer: TimerHandle | undefined }>();
  readonly #handOvers: JobLockFailoverManager;
  /** What each link's last message has said about jobs that hold up partitions. */
  readonly #problems = new WeakMap<QueueLeaderLink, readonly ReaderProblem[] | undefined>();
  readonly #suspends = new SuspendWatch();
  #sources: readonly LeaderJobCreditState[] = [];
  /** The jobs that have arrived but are not started, sorted by priority and then by arrival. */
  #buffer: HeldJob[] = [];
  /** False if jobs have only one attempt: if the worker were killed, prefetched jobs would fail without starting. */
  #mayPrefetch = false;
  /** How long jobs may go on after any broker was last heard. 0: only messages of their own leader count. */
  #clusterLeaseMs = 0;
  #linksOpened = 0;
  #isFlushDue = false;
  #isStopped = false;
  /** Whether the worker is leaving, or a leader has refused it for good. It then waits for no failover. */
  #isEnding = false;
  #onLeft: (() => void) | undefined;

  /** Call `leadersChanged` to start. */
  constructor(
    options: QueueWorkerSessionOptions,
    deps: QueueWorkerSessionDeps,
    owner: QueueWorkerSessionOwner,
  ) {
    this.#options = options;
    this.#deps = deps;
    this.#owner = owner;
    this.#handOvers = new JobLockFailoverManager(options.topics, {
      ...deps,
      links: this.#links,
      linkTo: (address) => this.#linkTo(address),
      awaitsFailover: () => this.#awaitsFailover,
      onChanged: () => this.demandChanged(),
    });
  }

  /** The jobs that hold up whole partitions, as their leaders see it. */
  get problems(): ReaderProblem[] {
    return [...this.#active.values()].flatMap((link) => this.#problems.get(link) ?? []);
  }

  /** The next job to start, if one has arrived. */
  take(): HeldJob | undefined {
    const nowMs = this.#deps.clock.monotonicMs();
    const resumedMs = this.#resumedMs(nowMs);
    this.demandChanged();
    for (;;) {
      const job = this.#buffer.shift();
      if (job === undefined || canStart(job, nowMs, resumedMs)) return job;
      job.origin.acknowledge(job, GIVE_BACK_JOB_ACTION);
    }
  }

  demandChanged(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    this.#deps.timers.soon(() => this.#flush());
  }

  leadersChanged(): void {
    const leaders = this.#options.topics.map((topic) => this.#deps.leadersOf(topic));
    this.#handOvers.leadersChanged(leaders);
    if (this.#isStopped) return;
    this.#noteStall();
    const byTopic = leaders.map((all) => new Set(all.flatMap(({ address }) => address ?? [])));
    for (const [address, link] of this.#active) {
      if (!byTopic.some((addresses) => addresses.has(address))) this.#retire(link);
    }
    this.#sources = byTopic.flatMap((addresses, topic) =>
      [...addresses].flatMap((address) => this.#linkTo(address)?.sources[topic] ?? []),
    );
    this.demandChanged();
  }

  /** Takes no more jobs, and gives back those that are not started. Started jobs can still be acknowledged. */
  stop(): void {
    this.#isStopped = true;
    this.#sources = [];
    for (const { timer } of this.#failures.values()) timer?.cancel();
    this.#failures.clear();
    for (const link of this.#active.values()) this.#retire(link);
  }

  /** Releases the started jobs. Resolves when every acknowledgement has its outcome. Call it once. */
  async leave(): Promise<void> {
    this.stop();
    this.#isEnding = true;
    const why = 'the worker has left the queue';
    for (const link of this.#links) link.loseJobs(() => true, why);
    this.#handOvers.leave(({ ended }) => ended === undefined, why);
    this.demandChanged();
    if (!this.#hasLeft) await new Promise<void>((resolve) => (this.#onLeft = resolve));
  }

  /** Cancels all streams without releasing the jobs. Leaders release them after their disconnect grace period. */
  abort(why: string): void {
    this.stop();
    this.#handOvers.leave(() => true, why);
    for (const link of this.#links) link.abort(why);
  }

  get #hasLeft(): boolean {
    return this.#links.size === 0 && this.#handOvers.isIdle;
  }

  /**
   * Whether jobs go on although their leader is silent. If another broker answers, that leader has
   * probably failed. But it may also be alive and give the jobs to other workers, which a queue with
   * order per key cannot risk.
   */
  get #awaitsFailover(): boolean {
    return !this.#isEnding && this.#deps.clusterSilentMs() < this.#clusterLeaseMs;
  }

  #resumedMs(nowMs: number): number {
    return this.#suspends.resumedMs(nowMs, unadjustedMachineClock(this.#deps.clock).wallMs());
  }

  #noteStall(): void {
    const [why] = this.#options.topics.flatMap((topic) => {
      const partition = this.#deps
        .leadersOf(topic)
        .findIndex(({ address }) => address === undefined || this.#failures.has(address));
      return partition < 0 ? [] : `${topic}-${partition} has no leader that answers`;
    });
    const sinceMs = this.stall?.sinceMs ?? this.#deps.clock.monotonicMs();
    this.stall = why === undefined ? undefined : { sinceMs, why };
  }

  #flush(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    const resumedMs = this.#resumedMs(nowMs);
    let unconfirmed = 0;
    for (const link of this.#active.values()) unconfirmed += link.unconfirmed;
    const wanted = unconfirmed > WORKER_JOBS_MAX ? NO_DEMAND : this.#owner.demand();
    const demand = this.#mayPrefetch ? wanted : { ...wanted, prefetch: 0 };
    // Surplus prefetched jobs go back to the queue. Allow twice the prefetch target, because the
    // target fluctuates, and each small drop would otherwise return jobs.
    const keptMax = demand.free + 2 * demand.prefetch;
    this.#giveBackUnless((job, index) => index < keptMax && canStart(job, nowMs, resumedMs));
    planJobCredit(this.#sources, demand, this.#buffer.length, nowMs);
    this.#isFlushDue = false;
    const isIdle = demand.free > 0 || demand.prefetch === 0;
    // A worker that is closing has active links only to claim its running jobs.
    if (this.#isStopped && this.#handOvers.isIdle)
      for (const link of this.#active.values()) this.#retire(link);
    // If a link left now, an old leader that has not heard of its successor would release the jobs that are being claimed.
    const mayLeave = !this.#handOvers.haveJobs;
    for (const link of this.#links) link.flush(isIdle, mayLeave);
    if (this.#hasLeft) this.#onLeft?.();
  }

  /** Gives back to their leaders the buffered jobs for which `isKept` is false. */
  #giveBackUnless(isKept: (job: HeldJob, index: number) => boolean): void {
    this.#buffer = this.#buffer.filter((job, index) => {
      if (isKept(job, index)) return true;
      job.origin.acknowledge(job, GIVE_BACK_JOB_ACTION);
      return false;
    });
  }

  #retire(link: QueueLeaderLink): void {
    this.#active.delete(link.address);
    link.stopTakingJobs();
    this.#giveBackUnless(({ origin }) => origin !== link);
  }

  #linkTo(address: string): QueueLeaderLink | undefined {
    const known = this.#active.get(address);
    if (known !== undefined || this.#failures.get(address)?.timer !== undefined) return known;
    const { group, memberId, topics, isPrioritized: prioritized, metadataIndex } = this.#options;
    const open = {
      group,
      topics,
      prioritized,
      metadataIndex,
      holder: `${memberId}/${++this.#linksOpened}`,
    };
    const link: QueueLeaderLink = new QueueLeaderLink({ address, open }, this.#deps, {
      awaitsFailover: () => this.#awaitsFailover,
      onRules: ({ attemptsMax, isUnordered, problems }) => {
        this.#problems.set(link, problems);
        this.attemptsMax = attemptsMax;
        this.#mayPrefetch = attemptsMax !== 1;
        this.#clusterLeaseMs = isUnordered ? link.leaseMs : 0;
      },
      onLeaders: (leaders) => this.#owner.onLeaders?.(leaders),
      onJob: (job) => {
        if (this.#handOvers.isFromReplacedLeader(job))
          return link.acknowledge(job, GIVE_BACK_JOB_ACTION);
        const before = this.#buffer.findLastIndex(({ rank }) => rank <= job.rank);
        this.#buffer.splice(before + 1, 0, job);
      },
      onHeard: () => {
        if (this.#active.get(address) === link && this.#failures.delete(address)) this.#noteStall();
        this.#owner.onHeard();
        this.demandChanged();
      },
      onChanged: () => this.demandChanged(),
      onBroken: (error) => this.#onBroken(link, error),
      onClosed: () => {
        this.#links.delete(link);
        if (this.#hasLeft) this.#onLeft?.();
      },
    });
    this.#links.add(link);
    this.#active.set(address, link);
    return link;
  }

  #onBroken(link: QueueLeaderLink, error: RpcError): void {
    const { timers, random, logger } = this.#deps;
    const { address } = link;
    logger.debug('a stream for jobs has ended', { address, why: error.message });
    const failure = this.#failures.get(address) ?? { count: 0, timer: undefined };
    this.#failures.set(address, failure);
    failure.timer = timers.after(backoffMs(CLIENT_STREAM_RETRY, failure.count++, random), () => {
      failure.timer = undefined;
      this.leadersChanged();
    });
    this.#retire(link);
    this.leadersChanged();
    const isRefused = error.code !== undefined && !ERROR_CODE_TABLE[error.code].retriable;
    this.#isEnding ||= isRefused;
    if (isRefused) this.#owner.onFailed(error);
    else this.#owner.onUnreachable?.();
  }
}

/** A job that was sent before the machine was suspended may have gone to another worker since. */
const canStart = (job: HeldJob, nowMs: number, resumedMs: number): boolean =>
  job.vouchedMs > resumedMs &&
  job.ended === undefined &&
  job.handOverMs === undefined &&
  !job.isCancelled &&
  nowMs < job.startByMs;
