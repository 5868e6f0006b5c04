/** The share partitions of the partitions that this broker leads. Each is loaded when it is first used. */
import type { TimerHandle } from '@relevo/base/ports';
import type { ReportStateHeapBytes } from '@relevo/base/state-budgets';
import { topicStateError } from '@relevo/controller/topics/topic-state';
import type { ReaderProblem } from '@relevo/domain/reader-report';
import type {
  AcknowledgeRequest,
  ShareAcquireOutcome,
  ShareAcquireRefusal,
  ShareAcquireRequest,
  ShareMember,
} from '@relevo/node/peers/calls/queues';
import type { HostedPartition, PartitionAddress, Refusal } from '@relevo/replicas/partition-io';
import { notLeaderRefusal } from '@relevo/replicas/refusals';
import { PendingAcquire } from './acquisition.ts';
import type { ShareAcquireSource, PrioritizedAcquireSources } from './acquisition.ts';
import { findTopicOfPartition } from './partition-leaders.ts';
import {
  JOBS_NOT_RECLAIMED_REFUSAL,
  SHARE_STATE_LOADING_REFUSAL,
  NO_JOB_DELIVERY_LEASE_REFUSAL,
  SHARE_PARTITION_REVIEW_INTERVAL_MS,
  RunningSharePartition,
} from './running-share-partition.ts';
import type { SharePartitionDeps } from './share-deps.ts';
import type { JobLockReclaimOutcome, JobLockReclaimRequest } from './share-io.ts';

const SHARES_MAX = 20_000;
const ACQUISITIONS_MAX = 100_000;
const GROUP_LENGTH_MAX = 1_024;

const STOPPING: Refusal = {
  code: 'NOT_LEADER_OR_FOLLOWER',
  message: 'this broker is stopping: refresh the metadata and ask the new leader',
};
/** The estimated heap size of a share partition, and of each offset range or chunk of delayed jobs in it. */
const [SHARE_BYTES, RANGE_BYTES] = [6_000, 150];

const OVERLOADED: Refusal = {
  code: 'THROTTLED',
  message: `this broker serves at most ${SHARES_MAX} share partitions and ${ACQUISITIONS_MAX} waiting requests: try again later, or add brokers`,
};

export class SharePartitionManager {
  readonly #deps: SharePartitionDeps;
  readonly #reportSizes: ReportStateHeapBytes;
  /** The share partitions of the current leader epochs, by partition and group. */
  readonly #shares = new Map<HostedPartition, Map<string, RunningSharePartition>>();
  /**
   * Share partitions of a leader epoch that has ended, whose members may still acknowledge the
   * records that they have acquired. The key comes from `keyOf`.
   */
  readonly #ending = new Map<string, RunningSharePartition>();
  readonly #all = new Set<RunningSharePartition>();
  /** The share partitions whose epoch has ended in the metadata. They serve until their replicas have changed roles. */
  #outdated: readonly RunningSharePartition[] = [];
  readonly #acquisitions = new Set<PendingAcquire>();
  readonly #unwatch: () => void;
  #problems: ReadonlyMap<string, readonly ReaderProblem[]> = new Map();
  #deletedJobs: ReadonlyMap<string, ReadonlyMap<string, number>> = new Map();
  #timer: TimerHandle | undefined;
  #isStopped = false;

  constructor(deps: SharePartitionDeps) {
    this.#deps = deps;
    this.#reportSizes = deps.stateBudgets.reporter();
    const unload = (held: HostedPartition): void => {
      const message = `the leader of ${held.name} has changed, or its topic was deleted: refresh the metadata`;
      const refusal: Refusal = { code: 'NOT_LEADER_OR_FOLLOWER', message };
      const at = { topicId: held.topicId, partition: held.number };
      const groups = [...(this.#shares.get(held) ?? [])];
      this.#shares.delete(held);
      for (const [group, share] of groups) {
        if (findTopicOfPartition(deps.image(), at) === undefined) share.close(refusal);
        else if (share.end(refusal)) this.#ending.set(keyOf(group, at), share);
      }
    };
    this.#unwatch = deps.partitions.watch({
      led: (held) => {
        deps.deliveryLease.elected(held);
        unload(held);
      },
      lost: unload,
      committed: (held) => this.#shares.get(held)?.forEach((share) => share.advance()),
    });
  }

  get all(): ReadonlySet<RunningSharePartition> {
    return this.#all;
  }

  /** For each queue with a stalled partition on this broker: the jobs that hold them up. */
  get problems(): ReadonlyMap<string, readonly ReaderProblem[]> {
    return this.#problems;
  }

  /** For each queue with deleted jobs on this broker: how many, by topic. */
  get deletedJobs(): ReadonlyMap<string, ReadonlyMap<string, number>> {
    return this.#deletedJobs;
  }

  /** See `BrokerShareGroupApi.doubtMs`. */
  get doubtMs(): number {
    if (this.#outdated.length > 0) this.#outdated = this.#outdated.filter(({ jobs }) => jobs);
    return this.#outdated.length > 0 ? Infinity : this.#deps.deliveryLease.doubtMs;
  }

  imageChanged(): void {
    for (const share of this.#all) share.settingsChanged();
    this.#outdated = [...this.#all].filter(({ isOutdated }) => isOutdated);
  }

  async start(group: string, at: PartitionAddress): Promise<boolean> {
    const share = this.open(group, at);
    if (!(share instanceof RunningSharePartition)) return false;
    share.usedByMember();
    await share.loaded;
    return share.jobs !== undefined;
  }

  acquire(request: ShareAcquireRequest, done: (outcome: ShareAcquireOutcome) => void): () => void {
    const acquisition = new PendingAcquire(
      request,
      this.#sourcesOf(request),
      this.#deps,
      (outcome) => {
        this.#acquisitions.delete(acquisition);
        done(outcome);
      },
    );
    this.#acquisitions.add(acquisition);
    acquisition.start();
    return () => acquisition.cancel();
  }

  /** Applies a member's acknowledgements, all or none. See `BrokerShareGroupApi.acknowledge`. */
  acknowledge(request: AcknowledgeRequest, done: (refusal: Refusal | undefined) => void): void {
    const { group, at, acknowledgements } = request;
    const hold = this.#topicStateRefusal(at, 'finish jobs');
    if (hold !== undefined && acknowledgements.length > 0) return done(hold);
    const share = this.find(group, at);
    if (share?.jobs !== undefined) return share.acknowledge(request, done);
    const ending = this.#ending.get(keyOf(group, at));
    if (ending?.acceptsLateAcknowledgements(request) === true)
      return ending.acknowledge(request, done);
    const led = this.#deps.partitions.led(at);
    if (led === undefined) return done(this.#notLeaderRefusal(at));
    if (request.canClaim === true) return done(JOBS_NOT_RECLAIMED_REFUSAL);
    const message = `${led.held.name}: the member holds no records here. Locks end when the leader changes or the group is reset; unfinished jobs are delivered again`;
    done(acknowledgements.length === 0 ? undefined : { code: 'INVALID_RECORD_STATE', message });
  }

  claim(request: JobLockReclaimRequest, done: (outcome: JobLockReclaimOutcome) => void): void {
    const { group, at } = request;
    const answer = (outcome: JobLockReclaimOutcome): void => {
      if (!('code' in outcome) || outcome === SHARE_STATE_LOADING_REFUSAL) return done(outcome);
      const code = this.#allowsUndecidedClaims(request)
        ? 'LEADER_NOT_AVAILABLE'
        : 'NOT_LEADER_OR_FOLLOWER';
      done({ code, message: outcome.message });
    };
    const share = this.#topicStateRefusal(at, 'take jobs') ?? this.open(group, at);
    if (share instanceof RunningSharePartition) void share.claim(request, answer);
    else answer(share);
  }

  /**
   * Whether a worker may go on with jobs whose claim cannot be decided yet. In a key-ordered queue,
   * this broker must know of no leader that has begun its wait for claims, not even itself.
   */
  #allowsUndecidedClaims({ group, at }: JobLockReclaimRequest): boolean {
    const { settingsOf, image, partitions, deliveryLease } = this.#deps;
    if (settingsOf(group).ordering !== 'key') return true;
    const leaderEpoch =
      findTopicOfPartition(image(), at)?.partitions[at.partition]?.leaderEpoch ?? Infinity;
    return (
      partitions.hasLease() &&
      deliveryLease.doubtMs === 0 &&
      leaderEpoch <= at.leaderEpoch &&
      this.find(group, at)?.jobs === undefined
    );
  }

  releaseAll({ group, member }: ShareMember, partitions?: readonly PartitionAddress[]): void {
    if (partitions !== undefined) {
      for (const at of partitions) this.find(group, at)?.releaseAll(member);
      return;
    }
    for (const each of [...this.#acquisitions]) {
      if (each.request.group === group && each.request.member === member) each.cancel();
    }
    for (const groups of this.#shares.values()) groups.get(group)?.releaseAll(member);
  }

  find(group: string, at: PartitionAddress): RunningSharePartition | undefined {
    const led = this.#deps.partitions.led(at);
    return led && this.#shares.get(led.held)?.get(group);
  }

  /** Finds the share partition, or starts to load it. */
  open(group: string, at: PartitionAddress): RunningSharePartition | Refusal {
    const { partitions, image } = this.#deps;
    if (this.#isStopped) return STOPPING;
    const led = partitions.led(at);
    if (led === undefined) return this.#notLeaderRefusal(at);
    if (!partitions.hasLease()) return NO_JOB_DELIVERY_LEASE_REFUSAL;
    const groups = this.#shares.get(led.held) ?? new Map<string, RunningSharePartition>();
    const known = groups.get(group) ?? groupNameRefusal(group);
    if (known !== undefined) return known;
    if (this.#all.size >= SHARES_MAX) return OVERLOADED;
    if (findTopicOfPartition(image(), at)?.internal === true) {
      const message = `"${led.held.topic}" is an internal topic: read it with a plain consumer, not a share group`;
      return { code: 'INVALID_TOPIC_EXCEPTION', message };
    }
    const share = new RunningSharePartition(group, led, this.#deps, () => {
      this.#all.delete(share);
      groups.delete(group);
      if (groups.size === 0 && this.#shares.get(led.held) === groups) this.#shares.delete(led.held);
      if (this.#ending.get(keyOf(group, at)) === share) this.#ending.delete(keyOf(group, at));
    });
    this.#shares.set(led.held, groups.set(group, share));
    this.#all.add(share);
    this.#reviewLater();
    return share;
  }

  stop(): void {
    this.#isStopped = true;
    this.#unwatch();
    this.#timer?.cancel();
    for (const share of this.#all) share.close(STOPPING);
    for (const acquisition of [...this.#acquisitions]) acquisition.cancel();
  }

  /**
   * Returns the error for a partition that this broker does not lead. If the broker's lease from
   * the controller has expired, its metadata may be stale, so it must not say that a topic does not
   * exist.
   */
  #notLeaderRefusal(at: PartitionAddress): Refusal {
    const { partitions, image } = this.#deps;
    return partitions.hasLease()
      ? notLeaderRefusal(image(), at, undefined)
      : NO_JOB_DELIVERY_LEASE_REFUSAL;
  }

  #topicStateRefusal({ topicId }: PartitionAddress, action: string): Refusal | undefined {
    return topicStateError(this.#deps.image(), topicId, 'progress', action);
  }

  #sourcesOf({ group, partitions }: ShareAcquireRequest): PrioritizedAcquireSources {
    const refusals: ShareAcquireRefusal[] = [];
    const seen = new Set<RunningSharePartition>();
    const levels = partitions.map((level) => {
      const sources: ShareAcquireSource[] = [];
      for (const at of level) {
        const share =
          this.#acquisitions.size < ACQUISITIONS_MAX
            ? (this.#topicStateRefusal(at, 'take jobs') ?? this.open(group, at))
            : OVERLOADED;
        if (!(share instanceof RunningSharePartition))
          refusals.push({ ...share, kind: 'refused', at });
        else if (!seen.has(share)) {
          seen.add(share);
          sources.push({ at, share });
        }
      }
      return sources;
    });
    return { levels, refusals };
  }

  #findProblems(): Map<string, ReaderProblem[]> {
    const problems = new Map<string, ReaderProblem[]>();
    for (const [{ topic, number: partition }, groups] of this.#shares) {
      for (const [group, { stall }] of groups) {
        if (stall === undefined) continue;
        const { cause, forMs, offset } = stall;
        const problem = { cause, forMs, call: undefined, topic, partition, offset };
        problems.set(group, [...(problems.get(group) ?? []), problem]);
      }
    }
    return problems;
  }

  #countDeletedJobs(): Map<string, Map<string, number>> {
    const counts = new Map<string, Map<string, number>>();
    for (const [{ topic }, groups] of this.#shares) {
      for (const [group, { jobs }] of groups) {
        if (jobs === undefined || jobs.deletedCount === 0) continue;
        const byTopic = counts.get(group) ?? new Map<string, number>();
        counts.set(group, byTopic.set(topic, (byTopic.get(topic) ?? 0) + jobs.deletedCount));
      }
    }
    return counts;
  }

  #reviewLater(): void {
    this.#timer ??= this.#deps.timers.after(SHARE_PARTITION_REVIEW_INTERVAL_MS, () => {
      this.#timer = undefined;
      for (const share of this.#all) share.review();
      this.#problems = this.#findProblems();
      this.#deletedJobs = this.#countDeletedJobs();
      // Report the queues' memory use, but enforce no limit here. Only new queues may be refused,
      // and only the coordinators can tell them from existing queues that have just moved to this
      // leader.
      let queues = SHARE_BYTES * this.#all.size;
      for (const { jobs } of this.#all)
        if (jobs) queues += RANGE_BYTES * (jobs.window.ranges.length + jobs.delayed.pageCount);
      this.#reportSizes({ queues });
      if (this.#all.size > 0) this.#reviewLater();
    });
  }
}

const keyOf = (group: string, { topicId, partition }: PartitionAddress): string =>
  `${topicId} ${partition} ${group}`;

export function groupNameRefusal({ length }: string): Refusal | undefined {
  if (length > 0 && length <= GROUP_LENGTH_MAX) return undefined;
  const message = `the group id has ${length} characters: use 1 to ${GROUP_LENGTH_MAX}`;
  return { code: 'INVALID_GROUP_ID', message };
}
