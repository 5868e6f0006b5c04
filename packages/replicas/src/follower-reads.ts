/**
 * Reads in the client's zone (KIP-392): when a follower may serve them, and to which follower a leader sends a client.
 *
 *     follower ──"I serve from this offset on"──> leader ──"read from that follower"──> client
 *
 * A follower answers only with records. In every other case it sends the client back, so only a leader says that an
 * offset is out of range, or that a log diverges. Kafka's clients obey each redirect, and would go back and forth for
 * ever if the follower kept refusing. So a leader redirects only on the follower's own, recent word.
 *
 * A follower that has just lost its leader or its lease lets Kafka's clients wait instead: see `keepsClient`.
 */
import type { DistanceDeps } from '@relevo/base/distance';
import type { BrokerId, Offset } from '@relevo/base/ids';
import { stretched } from '@relevo/base/local-health';
import type { LocalHealthDeps } from '@relevo/base/local-health';
import type { Clock, TimerHandle, Timers } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { ProducePurgatory } from '@relevo/replication/purgatory';
import type { FollowerPosition } from '@relevo/rpc/gen/cluster/replication';
import type { Lease } from './lease.ts';
import type { LoopTurn } from './loop-turn.ts';
import type { FollowerRole, Partition } from './partition.ts';
import type { ReadOptions } from './partition-io.ts';
import type { PartitionTable } from './partition-table.ts';
import type { BackgroundWork } from './quiescence.ts';
import type { Watchers } from './watchers.ts';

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
 * For how many network round trips a follower keeps serving fetches after losing its leader: more
 * than a failover takes. If it redirected Kafka clients to the unreachable leader instead, they
 * would hang there for up to a minute. Its data stays current meanwhile, because no records can be
 * committed without it as long as it is in the ISR.
 */
const FAILOVER_ROUND_TRIPS = 42;
/** The time allowed for electing a new controller, when estimating how long a leader failover can take. */
const ELECTION_WAIT_MS = 7000;

interface FollowerReadsDeps extends DistanceDeps, LocalHealthDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly turn: LoopTurn;
  readonly localId: BrokerId;
  readonly table: PartitionTable;
  readonly image: () => ClusterImage;
  readonly lease: Lease;
  readonly sessionTimeoutMs: number;
  readonly watchers: Watchers;
  /** Sends the position of a follower on this broker to its leader. */
  readonly acknowledge: (partition: Partition) => void;
  /**
   * Returns the first offset that the follower serves to clients, or undefined if it serves none or
   * is unresponsive. See `ReplicationSession.readableFrom`.
   */
  readonly readableAt: (follower: BrokerId, partition: Partition) => number | undefined;
}

class FollowerState {
  /**
   * The first offset that this follower serves, as last reported to the leader together with
   * `logStartOffset`.
   */
  readableFrom: Offset | undefined;
  logStartOffset = -1;
  /** The high watermark when the waiting fetches were last notified. */
  highWatermark = -1;
  storePausedUntilMs = -Infinity;
  /** When the follower was last both connected to its leader and able to serve clients. */
  inTouchMs = -Infinity;
  /** Whether the follower could serve clients and was connected to its leader, when last checked. */
  isInTouch = false;
  /** These are the sizes of the batches above the high watermark. */
  readonly uncommitted = new ProducePurgatory<number>();
}

export class FollowerReads implements BackgroundWork {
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

  /** Returns the follower that is to serve a valid read, or undefined if this broker serves it. */
  select(
    partition: Partition,
    { zone, offset, lastEpoch = -1 }: ReadOptions,
  ): BrokerId | undefined {
    const { image, localId, readableAt } = this.#deps;
    const { leader, highWatermark, localLogStartOffset } = partition;
    const { brokers } = image();
    if (!zone || !leader || offset > highWatermark || brokers.get(localId)?.rack === zone.rack)
      return undefined;
    // Do not redirect a client to a follower if the client's `lastEpoch` is newer than the epoch of
    // the record before its fetch offset. A follower knows only the epochs that have records, so it
    // could wrongly conclude that the client has diverged from the log.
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
    if (role === undefined || partition.isDamagedInPart || !lease.isValid()) return undefined;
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

  serves(partition: Partition, options: ReadOptions): boolean {
    if (!this.#isOwnClient(partition, options)) return false;
    return options.offset >= (this.readableFrom(partition) ?? Infinity);
  }

  /**
   * Whether a client that this follower cannot serve should wait here instead of being redirected.
   * That is so if the follower has just lost contact with the leader or the controller. The leader
   * may then be dead, and a redirected client would hang until its timeout, a minute in librdkafka.
   * The wait is limited to the duration of a failover, since this follower may be the one cut off.
   */
  keepsClient(partition: Partition, options: ReadOptions): boolean {
    const { clock, lease, sessionTimeoutMs } = this.#deps;
    const { follower: role } = partition;
    if (role === undefined || (lease.isValid() && role.replica.hasAnswer)) return false;
    if (!this.#isOwnClient(partition, options) || !this.#isInSync(partition, role)) return false;
    const waitedMs = clock.monotonicMs() - this.#inTouchMs(this.#stateOf(role));
    return waitedMs < 2 * stretched(this.#deps, sessionTimeoutMs) + ELECTION_WAIT_MS;
  }

  /** Whether the client is in this follower's rack, and its leader epoch (if it sent one) is the follower's. */
  #isOwnClient({ follower }: Partition, { zone, leaderEpoch }: ReadOptions): boolean {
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
    // A tiered log has two start offsets: on disk, and in the object store. Report the lower one to
    // the leader, so that DeleteRecords completes only when this follower serves the deleted
    // records from neither place.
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
   * Schedules a check of what a changed follower may serve. It runs at the end of the event-loop
   * turn, when the leader's whole message is applied.
   */
  changed(partition: Partition): void {
    partition.wake();
    this.#changed.add(partition);
    this.#deps.turn.atEnd(this.#reviewChanged);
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
    const isInTouch = from !== undefined && role.replica.hasAnswer;
    state.inTouchMs = isInTouch ? clock.monotonicMs() : this.#inTouchMs(state);
    state.isInTouch = isInTouch;
    const hasNews =
      from !== state.readableFrom || partition.logStartOffset !== state.logStartOffset;
    if (hasNews && role.replica.hasAnswer) acknowledge(partition);
    const hasMoved = highWatermark !== state.highWatermark;
    state.highWatermark = highWatermark;
    let bytes = 0;
    state.uncommitted.reach(highWatermark, (size) => (bytes += size));
    // Notify the waiting fetches. `followerChanged` makes them all check again. That is needed if
    // this follower may no longer serve them, or if the size of the newly committed batches is
    // unknown (`bytes` is 0).
    if (from === undefined || (hasMoved && bytes === 0)) watchers.followerChanged(partition);
    else if (hasMoved) watchers.followerCommitted(partition, bytes);
  }

  #inTouchMs({ isInTouch, inTouchMs }: FollowerState): number {
    return isInTouch ? Math.max(inTouchMs, this.#leaseSeenMs) : inTouchMs;
  }

  #stateOf(role: FollowerRole): FollowerState {
    let state = this.#states.get(role);
    if (state === undefined) this.#states.set(role, (state = new FollowerState()));
    return state;
  }
}
