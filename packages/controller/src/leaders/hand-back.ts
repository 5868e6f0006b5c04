/**
 * Gives leadership back to preferred replicas. A preferred replica takes over when it has been in
 * sync for some time while another replica leads. It is caught up by then, so throughput does not
 * drop, and the delay keeps leadership from following a broker that restarts again and
 * again. Each round moves a limited number of partitions, with a gap between rounds, so that not
 * all clients have to reconnect at once.
 *
 * The schedule follows changes of the image and knows its next deadline, so nothing polls. The
 * command `handBack` does the elections.
 */
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { NO_BROKER } from '@relevo/base/ids';
import type { ClusterImage, PartitionImage, LiveOrSoftDeletedTopic } from '../image.ts';
import { isBrokerDegraded, isBrokerEligibleToLead } from '../image.ts';
import { leadershipHandBackTarget, rackPolicyOf } from '../topics/racks.ts';
import { fullMetadataDelta } from '../replay.ts';
import type { MetadataDelta } from '../replay.ts';
import { TOPIC_DEFAULTS, topicSettings } from '../settings/topic-config.ts';
import type { TopicSettings } from '../settings/topic-config.ts';

export interface LeaderHandBackOptions {
  /** How long the preferred replica must be in sync before it leads again. Default: 2,000 ms. */
  readonly delayMs: number;
  /** The most partitions whose preferred leaders are elected in one batch. Default: 250. */
  readonly roundSize: number;
  /** The pause between two batches of preferred-leader elections. Default: 100 ms. */
  readonly roundGapMs: number;
}

export const DEFAULT_LEADER_HAND_BACK: LeaderHandBackOptions = {
  delayMs: 2000,
  roundSize: 250,
  roundGapMs: 100,
};

export interface PendingLeaderHandBack {
  readonly topicId: Uuid;
  readonly partition: number;
}

interface Candidate extends PendingLeaderHandBack {
  /** The time since which the preferred replica has been eligible to take over as leader. */
  readonly sinceMs: number;
}

export class LeaderHandBackSchedule {
  readonly #options: LeaderHandBackOptions;
  /**
   * The partitions that wait for their preferred leader, by topic id and partition, oldest first.
   */
  readonly #candidates = new Map<string, Candidate>();
  readonly #held = new Set<BrokerId>();
  #nextRoundMs = Number.NEGATIVE_INFINITY;
  readonly #defaults: TopicSettings;
  /** The cluster's default for `leader.preferred.racks` at the last call of `observe`. */
  #defaultRacks = '';

  /** `defaults` must be a live view, whose values change with the settings of the cluster. */
  constructor(options: LeaderHandBackOptions, defaults: TopicSettings = TOPIC_DEFAULTS) {
    this.#defaults = defaults;
    this.#options = options;
  }

  /**
   * Called on a new controller. Finds all partitions that could return to their preferred leader,
   * and starts the delay before each of those elections.
   */
  onBecomeActive(image: ClusterImage, nowMs: number): void {
    this.#candidates.clear();
    this.#held.clear();
    this.#nextRoundMs = Number.NEGATIVE_INFINITY;
    this.observe(fullMetadataDelta(image), image, nowMs);
  }

  /** Updates the schedule after a metadata change. `image` already includes the change. */
  observe(delta: MetadataDelta, image: ClusterImage, nowMs: number): void {
    for (const { topic, partition, after } of delta.partitions) {
      this.#checkPreferredReplica(image, topic, partition, after, nowMs);
    }
    // Also check the partitions of brokers whose state has changed. A restarted broker may still be
    // in the ISR, so unfencing it makes it able to lead without any change to the partition.
    this.#lookAtBrokers(new Set(delta.brokers.map(({ after }) => after.id)), image, nowMs);
    const isDefaultNew = this.#defaultRacks !== this.#defaults.leaderPreferredRacks;
    this.#defaultRacks = this.#defaults.leaderPreferredRacks;
    for (const topic of isDefaultNew ? image.storedTopics.values() : delta.reconfiguredTopics)
      topic.partitions.forEach((state, number) =>
        this.#checkPreferredReplica(image, topic, number, state, nowMs),
      );
    for (const topic of delta.purgedTopics) {
      topic.partitions.forEach((_, partition) =>
        this.#candidates.delete(`${topic.id} ${partition}`),
      );
    }
  }

  /** The brokers for which automatic preferred leader elections are suspended. */
  get suspendedBrokers(): ReadonlySet<BrokerId> {
    return this.#held;
  }

  /** Suspends or resumes automatic preferred leader elections for a broker. Returns false if nothing changed. */
  setSuspended(id: BrokerId, isHeld: boolean, image: ClusterImage, nowMs: number): boolean {
    if (this.#held.has(id) === isHeld) return false;
    if (isHeld) this.#held.add(id);
    else this.#held.delete(id);
    this.#lookAtBrokers(new Set([id]), image, nowMs);
    return true;
  }

  #lookAtBrokers(brokers: ReadonlySet<BrokerId>, image: ClusterImage, nowMs: number): void {
    for (const topic of brokers.size === 0 ? [] : image.storedTopics.values()) {
      topic.partitions.forEach((partition, number) => {
        if (!partition.replicas.some((id) => brokers.has(id))) return;
        this.#checkPreferredReplica(image, topic, number, partition, nowMs);
      });
    }
  }

  #checkPreferredReplica(
    image: ClusterImage,
    { id: topicId, config }: LiveOrSoftDeletedTopic,
    partition: number,
    state: PartitionImage,
    nowMs: number,
  ): void {
    const { leader, replicas, isr, offline } = state;
    // The preferred replica is elected only after passing this test for `delayMs`. An offline log
    // does not make it fail the test, so that the delay does not start over.
    const mayLead = (id: BrokerId): boolean =>
      isr.includes(id) &&
      isBrokerEligibleToLead(image, id) &&
      !isBrokerDegraded(image, id) &&
      (id === replicas[0] || !offline.includes(id));
    const target =
      leader !== NO_BROKER && leader !== replicas[0] && replicas.find(mayLead) !== leader
        ? leadershipHandBackTarget(
            state,
            mayLead,
            rackPolicyOf(image, topicSettings(config, this.#defaults)),
          )
        : undefined;
    const isCandidate = target !== undefined && !this.#held.has(target);
    if (!isCandidate && this.#candidates.size === 0) return;
    const key = `${topicId} ${partition}`;
    if (!isCandidate) this.#candidates.delete(key);
    else if (!this.#candidates.has(key)) {
      this.#candidates.set(key, { topicId, partition, sinceMs: nowMs });
    }
  }

  /**
   * The partitions whose preferred leader should be elected now. Empty during the pause after the
   * previous batch of elections.
   */
  due(nowMs: number): PendingLeaderHandBack[] {
    if (nowMs < this.#nextRoundMs) return [];
    const found: PendingLeaderHandBack[] = [];
    for (const { topicId, partition, sinceMs } of this.#candidates.values()) {
      // The partitions that have waited longest come first, so stop at the first that is not due.
      if (sinceMs + this.#options.delayMs > nowMs) break;
      found.push({ topicId, partition });
      if (found.length === this.#options.roundSize) break;
    }
    if (found.length > 0) this.#nextRoundMs = nowMs + this.#options.roundGapMs;
    return found;
  }

  /** Returns the time at which the next preferred leader election is due, or undefined if none is pending. */
  nextDeadlineMs(): number | undefined {
    const first = this.#candidates.values().next().value;
    if (first === undefined) return undefined;
    return Math.max(first.sinceMs + this.#options.delayMs, this.#nextRoundMs);
  }
}
