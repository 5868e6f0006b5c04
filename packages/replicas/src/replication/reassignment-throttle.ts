/**
 * Throttles the data that this leader sends to one broker for replicas that reassignments add
 * there. These replicas take turns, one log read at a time, at the rate that `ReplicaCopyThrottle` computes.
 *
 * A replica is throttled only while it lacks committed records. Such a replica cannot be in the
 * ISR, so the throttle never delays an acknowledgement to a producer.
 */
import type { BrokerId, Offset } from '@relevo/base/ids';
import type { Clock, TimerHandle, Timers } from '@relevo/base/ports';
import type { ExcessClientLatencyMonitor } from '@relevo/replication/excess-client-latency-monitor';
import {
  ReplicaCopyThrottle,
  REPLICA_COPY_GRANT_INTERVAL_MS,
  REPLICA_COPY_CHUNK_BYTES_MIN,
} from '@relevo/replication/copy-throttle';
import type { ByteTokenBucket, ReplicaCopyGrant } from '@relevo/replication/copy-throttle';
import type { LeaderRole } from '../leader-role.ts';
import type { EndOfTurnQueue } from '../end-of-turn-queue.ts';
import type { Partition } from '../partition.ts';
import type { PartitionMetrics } from '../partition-metrics.ts';

/**
 * Flow control for reassignments: the most bytes of existing records that may have been sent to the
 * new replicas' broker without having been synced there.
 */
const UNSYNCED_BYTES_MAX = 8 * 2 ** 20;
/**
 * The throttle for reassignments lowers its rate when it is given a load factor above 1. It is
 * given at least this factor while existing replicas on the target broker are catching up, so that
 * they get the bandwidth first.
 */
const GIVE_WAY = 2;

export interface ReassignmentThrottleDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly turn: EndOfTurnQueue;
  readonly metrics: PartitionMetrics;
  readonly latency: ExcessClientLatencyMonitor;
  /**
   * Returns the throttles of a new replica, or undefined for any other follower. See `ReassignmentCatchUpTracker`.
   */
  readonly limitsOf: (
    partition: Partition,
    follower: BrokerId,
  ) => readonly ByteTokenBucket[] | undefined;
}

/** The state of replicating one partition to a follower, as far as the reassignment throttle needs it. */
export interface ThrottledReplicaCopy {
  readonly partition: Partition;
  readonly role: LeaderRole;
  readonly sent: Offset;
  readonly hasEnded: boolean;
  /**
   * How many bytes may be sent to this new replica on top of its throttle. Each append by a
   * producer adds its size, so that the throttle applies only to the backlog; see `ReplicaCopyThrottle`.
   */
  earnedBytes: number;
  /**
   * The byte limit of the next log read for this follower, or undefined if its copy is not
   * throttled.
   */
  pieceBytes: number | undefined;
}

export class ReassignmentThrottle<Copy extends ThrottledReplicaCopy> {
  /** A measure of client latency on the receiving broker, as last reported. Above 1, reassignments slow down. */
  targetStrain = 0;
  readonly #target: BrokerId;
  readonly #deps: ReassignmentThrottleDeps;
  readonly #release: (copy: Copy) => void;
  readonly #pace = new ReplicaCopyThrottle();
  readonly #waiting = new Set<Copy>();
  /**
   * The throttled log read that is running for a new replica. Only one runs at a time, because the
   * bytes to charge to the throttle are known only afterwards.
   */
  #granted: { readonly copy: Copy; readonly grant: ReplicaCopyGrant } | undefined;
  #unsynced: { readonly copy: Copy; readonly end: Offset; readonly bytes: number }[] = [];
  /**
   * A new replica may exceed its throttle by as many bytes as producers append. To keep that
   * allowance when its copy has to restart, this stores how many of the leader's appended bytes it
   * has already used.
   */
  readonly #creditedBytes = new WeakMap<LeaderRole, number>();
  #yieldsUntilMs = -Infinity;
  #timer: TimerHandle | undefined;

  /** `release` is called when the next piece of the log may be read for a follower. */
  constructor(target: BrokerId, deps: ReassignmentThrottleDeps, release: (copy: Copy) => void) {
    this.#target = target;
    this.#deps = deps;
    this.#release = release;
  }

  /**
   * Schedules the next log read for a follower that is behind. If a reassignment is adding the
   * replica, the read waits for the throttle. Otherwise it may start at once.
   */
  add(copy: Copy): void {
    const { clock, turn, limitsOf } = this.#deps;
    const { appendedBytes } = copy.role;
    const madeUpFor = this.#creditedBytes.get(copy.role) ?? appendedBytes;
    this.#creditedBytes.delete(copy.role);
    const lacksCommitted = copy.sent < copy.partition.highWatermark;
    if (lacksCommitted && limitsOf(copy.partition, this.#target) !== undefined) {
      this.#waiting.add(copy);
      this.creditProducedBytes(copy, appendedBytes - madeUpFor);
      turn.defer(this.#grant);
      return;
    }
    if (lacksCommitted)
      this.#yieldsUntilMs = clock.monotonicMs() + 10 * REPLICA_COPY_GRANT_INTERVAL_MS;
    copy.earnedBytes = 0;
    this.#allowCopy(copy, undefined);
  }

  /**
   * Lets the copy to a new replica exceed its throttle by `bytes`, so that it keeps up with
   * producers. Call it when a batch of that size was appended and could not be pushed to the
   * follower.
   */
  creditProducedBytes(copy: Copy, bytes: number): void {
    copy.earnedBytes += bytes;
    if (copy.earnedBytes >= REPLICA_COPY_CHUNK_BYTES_MIN && this.#waiting.has(copy))
      this.#allowCopy(copy, copy.earnedBytes);
  }

  /**
   * Call it when a new replica must restart at the log start, because retention has deleted the
   * records that it needs next. This saves `earnedBytes`, its unused allowance for exceeding the
   * throttle. Otherwise retention could overtake a tightly throttled replica again and again.
   */
  onOvertakenByRetention({ role, earnedBytes }: Copy): void {
    this.#creditedBytes.set(role, role.appendedBytes - earnedBytes);
  }

  /**
   * Charges the throttles for `bytes` that were read from the log for a new replica. Returns the
   * copy rate to tell the target broker, in bytes per second, or 0 if the read was not throttled.
   */
  chargeBytes(copy: Copy, bytes: number): number {
    if (copy.pieceBytes === undefined) return 0;
    const { clock, latency, metrics, turn } = this.#deps;
    metrics.moveBytesOut.add(bytes);
    if (this.#granted?.copy !== copy) {
      copy.earnedBytes -= bytes;
      return 0;
    }
    const { grant } = this.#granted;
    this.#granted = undefined;
    const backlog = bytes - Math.min(bytes, Math.max(0, copy.earnedBytes));
    copy.earnedBytes -= bytes - backlog;
    for (const budget of grant.budgets) budget.spend(backlog);
    this.#unsynced.push({ copy, end: copy.sent, bytes: backlog });
    latency.noteCopying(grant.bytesPerSecond, clock.monotonicMs());
    turn.defer(this.#grant);
    return Math.ceil(grant.bytesPerSecond);
  }

  close(): void {
    this.#waiting.clear();
    this.#timer?.cancel();
  }

  #allowCopy(copy: Copy, pieceBytes: number | undefined): void {
    this.#waiting.delete(copy);
    copy.pieceBytes = pieceBytes;
    this.#release(copy);
  }

  readonly #grant = (): void => {
    if (this.#waiting.size === 0) return;
    const { clock, timers, latency, limitsOf } = this.#deps;
    this.#timer ??= timers.after(REPLICA_COPY_GRANT_INTERVAL_MS, () => {
      this.#timer = undefined;
      this.#grant();
    });
    const nowMs = clock.monotonicMs();
    const others = nowMs < this.#yieldsUntilMs ? GIVE_WAY : 0;
    const strain = Math.max(latency.latencyRatio(nowMs), this.targetStrain, others);
    this.#pace.adjust(strain, nowMs, clock.wallMs());
    if (this.#granted?.copy.hasEnded === false || !this.#hasRoom()) return;
    for (const copy of this.#waiting) {
      const limits = copy.hasEnded ? undefined : limitsOf(copy.partition, this.#target);
      if (limits === undefined) {
        this.#allowCopy(copy, undefined);
        continue;
      }
      // If too few replicas are in sync, the partition refuses writes until this replica has caught
      // up. So the copy is marked as urgent, even though its disk reads may slow down clients.
      const grant = this.#pace.grant(limits, !copy.role.replica.hasEnoughInSync, nowMs);
      if (grant === undefined) continue;
      this.#granted = { copy, grant };
      this.#allowCopy(copy, grant.bytes + Math.max(0, copy.earnedBytes));
      return;
    }
  };

  #hasRoom(): boolean {
    this.#unsynced = this.#unsynced.filter(
      ({ copy, end }) => !copy.hasEnded && end > (copy.role.replica.followerEnd(this.#target) ?? 0),
    );
    return this.#unsynced.reduce((sum, { bytes }) => sum + bytes, 0) < UNSYNCED_BYTES_MAX;
  }
}
