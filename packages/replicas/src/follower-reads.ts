/**
 * Fetching from followers (KIP-392): decides when a follower may serve clients in its rack, and to
 * which follower a leader redirects a client.
 *
 *     follower ──"I serve from this offset on"──> leader ──"read from that follower"──> client
 *
 * If a follower cannot serve a fetch, it sends the client back to the leader. So only a leader
 * reports an offset out of range, or a diverging log. Kafka's clients obey every redirect, and
 * could bounce between the two forever. To prevent that, a leader redirects a client only to a
 * follower that has recently reported that it can serve the offset.
 *
 * During a leader failover, a follower lets fetches wait instead: see `shouldHoldFetch`.
 */
import type { RoundTripTimeDeps } from '@relevo/base/connect-latency';
import type { BrokerId, Offset } from '@relevo/base/ids';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { Clock, TimerHandle, Timers } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { ProducePurgatory } from '@relevo/replication/purgatory';
import type { FollowerPosition } from '@relevo/rpc/gen/cluster/replication';
import type { BrokerLease } from './lease.ts';
import type { EndOfTurnQueue } from './end-of-turn-queue.ts';
import type { FollowerRole, Partition } from './partition.ts';
import type { PartitionReadOptions } from './partition-io.ts';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';
import type { ReplicaBackgroundWork } from './idle-replica-suspender.ts';
import type { PartitionWatchers } from './partition-watchers.ts';

/**
 * How often each follower rechecks whether it may serve fetches from clients. This catches changes
 * that raise no event, such as the expiry of the broker's lease from the controller.
 */
const REVIEW_INTERVAL_MS = 500;
/**
 * After an error of the object store, a follower leaves reads of remote records to its leader for
 * this long.
 */
const STORE_PAUSE_MS = 10_000;
/**
 * After losing contact with its leader, a follower keeps serving fetches for this many network
 * round trips, which outlasts a failover. Kafka clients that were sent to a dead leader would hang
 * for up to a minute. The follower misses no committed records meanwhile, as long as it is in the
 * ISR.
 */
const FAILOVER_ROUND_TRIPS = 42;
/** The time allowed for electing a new controller, when estimating how long a leader failover can take. */
const ELECTION_WAIT_MS = 7000;

interface FollowerReadsDeps extends RoundTripTimeDeps, OverloadTimeoutScalerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly turn: EndOfTurnQueue;
  readonly localId: BrokerId;
  readonly table: LocalReplicaRegistry;
  readonly image: () => ClusterImage;
  readonly lease: BrokerLease;
  readonly sessionTimeoutMs: number;
  readonly watchers: PartitionWatchers;
  /** Sends the position of a follower on this broker to its leader. */
  readonly acknowledge: (partition: Partition) => void;
  /**
   * Returns the first offset that the follower serves to clients, or undefined if it serves none or
   * is unresponsive. See `ReplicationSession.readableFrom`.
   */
  readonly readableAt: (follower: BrokerId, partition: Partition) => number | undefined;
}

class FollowerState {
  /** The lowest offset that clients may fetch from this follower, as last reported to the leader. */
  readableFrom: Offset | undefined;
  logStartOffset = -1;
  /** The high watermark when the waiting fetches were last notified. */
  highWatermark = -1;
  storePausedUntilMs = -Infinity;
  /** When the follower was last both connected to its leader and able to serve clients. */
  inTouchMs = -Infinity;
  /** Whether the follower could serve clients and was connected to its leader, when last checked. */
  isInTouch = false;
  /** The byte sizes of the batches above the high watermark. Once committed, they count for waiting fetches. */
  readonly uncommitted = new ProducePurgatory<number>();
}

export class FollowerReads implements ReplicaBackgroundWork {
  readonly #deps: FollowerReadsDeps;
  readonly #states = new WeakMap<FollowerRole, FollowerState>();
  readonly #changed = new Set<Partition>();
  /** When this broker's lease from the controller was last seen to be valid, on the monotonic clock. */
  #leaseSeenMs = -Infinity;
  #timer: TimerHandle | undefined;

  constructor(deps: FollowerReadsDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#timer = this.#deps.timers.after(REVIEW_INTERVAL_MS, () => {
      this.start();
      const { clock, lease, table } = this.#deps;
      const hasLease = lease.isValid();
      if (!hasLease) for (const partition of table.values()) partition.wake();
      for (const partition of table.awake())
        if (partition.follower !== undefined) this.#review(partition);
      if (hasLease) this.#leaseSeenMs = clock.monotonicMs();
    });
  }

  dueInMs(partition: Partition): number {
    if (partition.follower === undefined) return Infinity;
    const { clock, lease } = this.#deps;
    const { readableFrom, storePausedUntilMs } = this.#stateOf(partition.follower);
    const isSteady = lease.isValid() && clock.monotonicMs() >= storePausedUntilMs;
    return isSteady && readableFrom === this.readableFrom(partition) ? Infinity : 0;
  }

  close(): void {
    this.#timer?.cancel();
  }

  // ---------------------------------------------------------------------------------- as leader

  /** Picks an in-sync follower in the client's rack to redirect a fetch to. Undefined if the leader serves it. */
  select(
    partition: Partition,
    { zone, offset, lastEpoch = -1 }: PartitionReadOptions,
  ): BrokerId | undefined {
    const { image, localId, readableAt } = this.#deps;
    const { leader, highWatermark, localLogStartOffset } = partition;
    const { brokers } = image();
    if (!zone || !leader || offset > highWatermark || brokers.get(localId)?.rack === zone.rack)
      return undefined;
    // Serve the fetch here if the client's last fetched epoch is newer than the epoch of the record
    // before its offset. That may be a leader epoch without records. Followers do not know such
    // epochs, and could wrongly conclude that the client has diverged from the log.
    if (offset > localLogStartOffset && lastEpoch > partition.epochAt(offset - 1)) return undefined;
    return leader.replica.isr.find((id) => {
      const broker = brokers.get(id);
      if (broker?.rack !== zone.rack || broker.fenced || broker.shuttingDown) return false;
      const isReachable = broker.listeners.some(({ listener }) => listener === zone.listener);
      return isReachable && offset >= (readableAt(id, partition) ?? Infinity);
    });
  }

  // -------------------------------------------------------------------------------- as follower

  /**
   * Returns the first offset that this follower may serve to clients, or undefined if it may serve
   * none. Invariant P8 demands that it has a valid lease, is in the ISR, and has caught up in the
   * current leader epoch.
   */
  readableFrom(partition: Partition): Offset | undefined {
    const { clock, lease, roundTripMs = 0 } = this.#deps;
    const { follower: role } = partition;
    if (role === undefined || partition.isPartlyDamaged || !lease.isValid()) return undefined;
    const { isConfirmed, hasCommitted, lostLeaderMs } = role.replica;
    const isInSync = this.#isInSync(partition, role);
    const awaitsFailover = clock.monotonicMs() - lostLeaderMs < FAILOVER_ROUND_TRIPS * roundTripMs;
    if (!isInSync || !((isConfirmed && hasCommitted) || awaitsFailover)) return undefined;
    const { logStartOffset, localLogStartOffset, pointer } = partition;
    if (logStartOffset >= localLogStartOffset) return logStartOffset;
    // The leader may upload records to the object store and raise the local log start before this
    // broker's metadata shows the upload. Until it does, this follower can find those records
    // neither on its disk nor in the object store.
    const hasGap = pointer.endOffset < localLogStartOffset;
    const isPaused = clock.monotonicMs() < this.#stateOf(role).storePausedUntilMs;
    return hasGap || isPaused ? localLogStartOffset : logStartOffset;
  }

  serves(partition: Partition, options: PartitionReadOptions): boolean {
    if (!this.#isSameRackClient(partition, options)) return false;
    return options.offset >= (this.readableFrom(partition) ?? Infinity);
  }

  /**
   * Whether a fetch that this follower cannot serve should wait here instead of going to the
   * leader. It should if the follower has just lost contact with the leader or the controller: the
   * leader may be dead, and librdkafka would hang there for a minute. After the time that a
   * failover takes, the client is redirected anyway, because this follower may be the broker that
   * is cut off.
   */
  shouldHoldFetch(partition: Partition, options: PartitionReadOptions): boolean {
    const { clock, lease, sessionTimeoutMs } = this.#deps;
    const { follower: role } = partition;
    if (role === undefined || (lease.isValid() && role.replica.isSubscribed)) return false;
    if (!this.#isSameRackClient(partition, options) || !this.#isInSync(partition, role))
      return false;
    const waitedMs = clock.monotonicMs() - this.#inTouchMs(this.#stateOf(role));
    return (
      waitedMs < 2 * overloadAdjustedTimeoutMs(this.#deps, sessionTimeoutMs) + ELECTION_WAIT_MS
    );
  }

  /** Whether the client is in this follower's rack, and its leader epoch (if it sent one) is the follower's. */
  #isSameRackClient({ follower }: Partition, { zone, leaderEpoch }: PartitionReadOptions): boolean {
    const { image, localId } = this.#deps;
    if (zone === undefined || image().brokers.get(localId)?.rack !== zone.rack) return false;
    return leaderEpoch < 0 || leaderEpoch === follower?.replica.leaderEpoch;
  }

  #isInSync({ topicId, number }: Partition, { replica }: FollowerRole): boolean {
    const { image, localId } = this.#deps;
    const known = image().topicsById.get(topicId)?.partitions[number];
    return known?.leaderEpoch === replica.leaderEpoch && known.isr.includes(localId);
  }

  /**
   * Returns the start offsets for the follower's next report to its leader, and notes them as sent.
   * `savedStart` is the durable start of the local log.
   */
  report(
    partition: Partition,
    role: FollowerRole,
    savedStart: Offset,
  ): Pick<FollowerPosition, 'logStartOffset' | 'readableFrom'> {
    const state = this.#stateOf(role);
    state.readableFrom = this.readableFrom(partition);
    state.logStartOffset = partition.logStartOffset;
    // A tiered log has one start offset on disk and one in the object store. Report the lower one,
    // so that the leader completes DeleteRecords only when this follower has advanced both.
    const logStartOffset = Math.min(savedStart, state.logStartOffset);
    return { logStartOffset, readableFrom: state.readableFrom };
  }

  appended({ logEndOffset }: Partition, role: FollowerRole, bytes: number): void {
    this.#stateOf(role).uncommitted.add(logEndOffset, Infinity, bytes);
  }

  storeFailed({ follower }: Partition): void {
    if (follower === undefined) return;
    this.#stateOf(follower).storePausedUntilMs = this.#deps.clock.monotonicMs() + STORE_PAUSE_MS;
  }

  /**
   * Call it when a follower's state has changed. At the end of the event-loop turn, it recomputes
   * which offsets clients may fetch from the follower, and notifies the leader and waiting fetches.
   */
  changed(partition: Partition): void {
    partition.wake();
    this.#changed.add(partition);
    this.#deps.turn.defer(this.#reviewChanged);
  }

  readonly #reviewChanged = (): void => {
    const changed = [...this.#changed];
    this.#changed.clear();
    for (const partition of changed) this.#review(partition);
  };

  #review(partition: Partition): void {
    const { clock, watchers, acknowledge } = this.#deps;
    const { follower: role, highWatermark } = partition;
    if (role === undefined) return watchers.followerChanged(partition);
    const state = this.#stateOf(role);
    const from = this.readableFrom(partition);
    const isInTouch = from !== undefined && role.replica.isSubscribed;
    state.inTouchMs = isInTouch ? clock.monotonicMs() : this.#inTouchMs(state);
    state.isInTouch = isInTouch;
    const hasNews =
      from !== state.readableFrom || partition.logStartOffset !== state.logStartOffset;
    if (hasNews && role.replica.isSubscribed) acknowledge(partition);
    const hasMoved = highWatermark !== state.highWatermark;
    state.highWatermark = highWatermark;
    let bytes = 0;
    state.uncommitted.takeUpTo(highWatermark, (size) => (bytes += size));
    // Normally, just tell the waiting fetches how many more bytes are committed. Make them all read
    // again if that number is unknown (0), or if this follower may no longer serve clients.
    if (from === undefined || (hasMoved && bytes === 0)) watchers.followerChanged(partition);
    else if (hasMoved) watchers.followerCommitted(partition, bytes);
  }

  #inTouchMs({ isInTouch, inTouchMs }: FollowerState): number {
    return isInTouch ? Math.max(inTouchMs, this.#leaseSeenMs) : inTouchMs;
  }

  #stateOf(role: FollowerRole): FollowerState {
    return this.#states.getOrInsertComputed(role, () => new FollowerState());
  }
}
