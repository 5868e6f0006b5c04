/**
 * Keeps partitions in service while no controller renews this broker's lease (invariant P9; the
 * reasons are in docs/internals/leases.md). Shortly before the lease ends, the broker begins to ask the other
 * replicas of each partition that it leads whether they still follow its leader epoch. A
 * partition's lease is extended while all of this holds:
 *
 *   - Each replica that a clean election could choose has confirmed within a session timeout.
 *   - At least one follower is in sync.
 *   - No replica, in sync or not, has told of a later epoch.
 *   - The topic allows no unclean elections.
 *
 * A follower may become leader right after it has confirmed. So an extended lease allows only what
 * is safe even then: reads of committed records, and writes with acks=all. Other operations must
 * ask the followers anew, with `confirm`.
 */
import type { BrokerId } from '@relevo/base/ids';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { RpcRoute, TimerHandle } from '@relevo/base/ports';
import type { LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import type { LeaderReplica } from '@relevo/replication/leader-replica';
import type { BrokerLease } from './lease.ts';
import type { Partition } from './partition.ts';
import { FollowerEpochConfirmer, confirmFollowerEpochsRoute } from './replication/epoch-calls.ts';
import type { FollowerEpochConfirmerDeps } from './replication/epoch-calls.ts';

/** With this fraction of the lease left, followers are asked to extend it, so that clients notice no gap. */
const FIRST_ROUND_PART = 0.45;
/** How many times per session timeout a leader asks the other replicas to confirm its leader epoch. */
const ROUNDS_PER_SESSION = 3;

export interface ExtendedBrokerLeasesDeps
  extends FollowerEpochConfirmerDeps, OverloadTimeoutScalerDeps {
  readonly lease: BrokerLease;
  readonly settingsOf: (topic: LiveOrSoftDeletedTopic) => TopicSettings;
}

export class ExtendedBrokerLeases {
  readonly #sessionTimeoutMs: number;
  readonly #deps: ExtendedBrokerLeasesDeps;
  readonly #epochConfirmers = new Map<BrokerId, FollowerEpochConfirmer>();
  #timer: TimerHandle | undefined;
  #wasUnconfirmed = false;
  /** The metadata index at which followers were last asked. */
  #roundIndex = 0;

  constructor(sessionTimeoutMs: number, deps: ExtendedBrokerLeasesDeps) {
    this.#sessionTimeoutMs = sessionTimeoutMs;
    this.#deps = deps;
  }

  route(): RpcRoute {
    return confirmFollowerEpochsRoute(this.#deps, (partition) => this.#isExtensible(partition));
  }

  /** If the controller's lease is running out, asks followers to confirm this broker as leader. Call it regularly. */
  review(): void {
    const { lease, timers } = this.#deps;
    const leftMs = lease.leftMs() ?? Infinity;
    if (leftMs > 0) this.#wasUnconfirmed = false;
    if (this.#timer !== undefined || leftMs > FIRST_ROUND_PART * this.#sessionTimeoutMs) return;
    this.#wasUnconfirmed = leftMs <= 0 && this.#isUnconfirmed();
    this.#roundIndex = this.#deps.image().index;
    this.#askAll();
    this.#timer = timers.after(this.#sessionTimeoutMs / ROUNDS_PER_SESSION, () => {
      this.#timer = undefined;
      this.review();
    });
  }

  close(): void {
    this.#timer?.cancel();
    for (const witness of this.#epochConfirmers.values()) witness.close();
  }

  /** Whether the lease has expired and no follower confirms this broker as leader, so it is probably fenced. */
  get isIsolated(): boolean {
    const { image, lease } = this.#deps;
    // Metadata that has arrived since the last round shows that the broker is not cut off.
    return this.#wasUnconfirmed && image().index === this.#roundIndex && !lease.isValidOrExtended();
  }

  /** Whether this broker leads partitions whose lease can be extended, and followers confirm it in all of them. */
  get coversAll(): boolean {
    const led = [...this.#deps.table.values()].filter((each) => this.#leadership(each));
    return led.length > 0 && led.every((partition) => this.covers(partition));
  }

  /** Whether followers have recently confirmed this broker as leader, so it may serve without the controller. */
  covers(partition: Partition | undefined): boolean {
    const replica = partition && this.#leadership(partition);
    if (replica === undefined) return false;
    const isOutdated = replica.replicas.some((id) =>
      this.#epochConfirmers.get(id)?.outdated.has(replica),
    );
    if (isOutdated) return false;
    const oldestMs = this.#deps.clock.monotonicMs() - this.#timeoutMs();
    const isRecent = (id: BrokerId): boolean => this.#confirmedMs(id, replica) > oldestMs;
    return replica.successors.every(isRecent);
  }

  /**
   * Asks the followers anew. Resolves with true if they confirm this broker's epoch, which proves
   * that no other broker had begun to lead the partition when this method was called.
   */
  async confirm(partition: Partition | undefined): Promise<boolean> {
    const replica = partition && this.#leadership(partition);
    if (partition === undefined || replica === undefined) return false;
    const calls = replica.successors.map((id) => this.#confirmerFor(id).ask(partition, replica));
    return (await Promise.all(calls)).every((confirmed) => confirmed.has(replica));
  }

  /** Whether this broker has followers that could replace it, and none has recently confirmed it as their leader. */
  #isUnconfirmed(): boolean {
    const oldestMs = this.#deps.clock.monotonicMs() - this.#timeoutMs();
    let isReplaceable = false;
    for (const { leader } of this.#deps.table.values()) {
      if (leader === undefined) continue;
      for (const id of leader.replica.successors) {
        if (this.#confirmedMs(id, leader.replica) > oldestMs) return false;
        isReplaceable = true;
      }
    }
    return isReplaceable;
  }

  #confirmedMs(id: BrokerId, replica: LeaderReplica): number {
    return this.#epochConfirmers.get(id)?.confirmedMs.get(replica) ?? -Infinity;
  }

  #askAll(): void {
    const { table, localId } = this.#deps;
    for (const partition of table.values()) {
      const replica = this.#leadership(partition);
      if (replica === undefined) continue;
      for (const id of replica.replicas)
        if (id !== localId) void this.#confirmerFor(id).ask(partition, replica);
    }
  }

  /** Returns the leader's state if the partition qualifies for staying in service without a reachable controller. */
  #leadership(partition: Partition): LeaderReplica | undefined {
    const replica = partition.leader?.replica;
    if (replica === undefined || this.#deps.lease.leftMs() === undefined) return undefined;
    const hasFollower = replica.isr.length > 1;
    return hasFollower && this.#isExtensible(partition) ? replica : undefined;
  }

  /** Whether the partition's topic exists and has unclean leader election disabled. */
  #isExtensible({ topicId }: Partition): boolean {
    const { image, settingsOf } = this.#deps;
    const topic = image().topicsById.get(topicId);
    if (topic === undefined) return false;
    return !settingsOf(topic).uncleanLeaderElectionEnable;
  }

  #confirmerFor(id: BrokerId): FollowerEpochConfirmer {
    const witness =
      this.#epochConfirmers.get(id) ?? new FollowerEpochConfirmer(id, this.#timeoutMs, this.#deps);
    this.#epochConfirmers.set(id, witness);
    return witness;
  }

  readonly #timeoutMs = (): number => overloadAdjustedTimeoutMs(this.#deps, this.#sessionTimeoutMs);
}
