/** Notices when a worker's partitions get new leader epochs, and runs a `JobLockFailover` for each such partition. */
import { partitionName } from '@relevo/base/ids';
import type { InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import { JobLockFailover } from './job-lock-failover.ts';
import type { HeldJob } from './held-job.ts';
import type { QueueLeaderLink, QueueLeaderLinkEvents } from './leader-link.ts';

/** How often a claim is repeated until the new leader decides on it. */
const RETRY_MS = 100;

export interface LeaderAddressAndEpoch {
  /** Undefined: the partition has no leader. */
  readonly address: string | undefined;
  readonly leaderEpoch: number;
}

interface HandOversDeps
  extends
    Pick<InjectableIoPorts, 'clock' | 'timers'>,
    Pick<QueueLeaderLinkEvents, 'awaitsFailover' | 'onChanged'> {
  readonly links: ReadonlySet<QueueLeaderLink>;
  readonly linkTo: (address: string) => QueueLeaderLink | undefined;
}

export class JobLockFailoverManager {
  readonly #topics: readonly string[];
  readonly #deps: HandOversDeps;
  /** By the name of the partition. */
  readonly #running = new Map<string, JobLockFailover>();
  /** The leaders that the worker knows, by the topic's index and then by partition. */
  #leaders: readonly (readonly LeaderAddressAndEpoch[])[] = [];
  #timer: TimerHandle | undefined;
  #isLeaving = false;

  constructor(topics: readonly string[], deps: HandOversDeps) {
    this.#topics = topics;
    this.#deps = deps;
  }

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  get haveJobs(): boolean {
    return !this.isIdle && [...this.#running.values()].some(({ hasJobs }) => hasJobs);
  }

  /** Whether a job comes from a leader that is known to be replaced. It cannot be claimed, so it must not start. */
  isFromReplacedLeader(job: HeldJob): boolean {
    return job.leaderEpoch < (this.#leaderOf(job)?.leaderEpoch ?? -1);
  }

  leadersChanged(leaders: readonly (readonly LeaderAddressAndEpoch[])[]): void {
    const before = this.#leaders;
    this.#leaders = leaders;
    const oldEpochs = new Map<string, number>();
    this.#topics.forEach((topicName, topic) =>
      leaders[topic]?.forEach(({ leaderEpoch }, partition) => {
        const oldEpoch = before[topic]?.[partition]?.leaderEpoch ?? 0;
        if (leaderEpoch <= oldEpoch) return;
        const name = partitionName(topicName, partition);
        const target = { topic, partition, leaderEpoch };
        const known = this.#running.get(name);
        if (known?.isDone === false) known.target = target;
        else this.#running.set(name, new JobLockFailover(target, this.#deps.clock.monotonicMs()));
        oldEpochs.set(name, oldEpoch);
      }),
    );
    if (oldEpochs.size === 0) return;
    // A job that was left out of the claim to one leader is never presented to a later one.
    const hasMoved = (job: HeldJob): boolean =>
      this.isFromReplacedLeader(job) && job.leaderEpoch >= (oldEpochs.get(nameOf(job)) ?? Infinity);
    for (const link of this.#deps.links) {
      const { jobs, entries } = link.takeJobsForHandover(hasMoved);
      for (const job of jobs) this.#running.get(nameOf(job))?.add(job);
      for (const entry of entries) this.#running.get(nameOf(entry.job))?.holdAcknowledgement(entry);
    }
    this.#advance();
  }

  /** Gives up the jobs for which `isLost` is true. From now on, only partitions with jobs are claimed. */
  leave(isLost: (job: HeldJob) => boolean, why: string): void {
    this.#isLeaving = true;
    for (const handOver of this.#running.values())
      for (const job of handOver.jobs.filter(isLost)) handOver.lose(job, why);
    if (!this.isIdle) this.#advance();
  }

  #advance(): void {
    const { clock, timers, linkTo } = this.#deps;
    const needsLease = !this.#deps.awaitsFailover();
    for (const [name, handOver] of this.#running) {
      const address = this.#leaders[handOver.target.topic]?.[handOver.target.partition]?.address;
      if (handOver.isDone || (this.#isLeaving && !handOver.hasJobs)) this.#running.delete(name);
      else
        handOver.advance(clock.monotonicMs(), needsLease, () =>
          address === undefined ? undefined : linkTo(address),
        );
    }
    this.#timer?.cancel();
    if (!this.isIdle) this.#timer = timers.after(RETRY_MS, () => this.#advance());
    this.#deps.onChanged();
  }

  #leaderOf({ topic, record }: HeldJob): LeaderAddressAndEpoch | undefined {
    return this.#leaders[this.#topics.indexOf(topic)]?.[record.partition];
  }
}

const nameOf = ({ topic, record }: HeldJob): string => partitionName(topic, record.partition);
