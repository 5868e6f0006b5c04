/**
 * Tracks, on the active controller, which brokers are live, away (down, but expected back) or lost
 * (down for `balancer.lost.broker.delay.ms`). Only brokers with replicas count as away. A new
 * controller restarts that delay, except for brokers that the metadata already lists as lost.
 */
import type { BrokerId } from '@relevo/base/ids';
import { isBrokerEligibleToLead } from '../image.ts';
import type { ClusterImage } from '../image.ts';
import { fullMetadataDelta } from '../replay.ts';
import type { MetadataDelta } from '../replay.ts';

/**
 * If more than one broker and more than this share of all brokers are absent, probably the network
 * or a whole zone has failed. Those brokers will return, and rebuilding their replicas would
 * overload the remaining ones.
 */
const MANY_SHARE = 0.25;

export interface OfflineBrokers {
  /** Brokers that have been away for at least `balancer.lost.broker.delay.ms`. */
  readonly lost: readonly BrokerId[];
  /**
   * Absent brokers that are still expected back. Brokers that are being decommissioned count as
   * neither away nor lost.
   */
  readonly away: readonly BrokerId[];
  readonly areMany: boolean;
}

export class OfflineBrokerTracker {
  /** The last time that any broker came online, went offline or restarted. */
  changedMs: number;
  readonly #awaySinceMs = new Map<BrokerId, number>();
  readonly #replicas = new Map<BrokerId, number>();

  constructor(image: ClusterImage, nowMs: number) {
    this.changedMs = nowMs;
    for (const id of image.balancer.lost) this.#awaySinceMs.set(id, -Infinity);
    this.observe(fullMetadataDelta(image), nowMs);
  }

  observe(delta: MetadataDelta, nowMs: number): void {
    for (const { after } of delta.brokers) {
      this.changedMs = nowMs;
      if (!after.fenced) this.#awaySinceMs.delete(after.id);
      else if (!this.#awaySinceMs.has(after.id)) this.#awaySinceMs.set(after.id, nowMs);
    }
    for (const { id } of delta.removedBrokers) this.#awaySinceMs.delete(id);
    for (const { before, after } of delta.partitions) {
      if (before?.replicas === after.replicas) continue;
      this.#count(before?.replicas ?? [], -1);
      this.#count(after.replicas, 1);
    }
    for (const { partitions } of delta.purgedTopics) {
      for (const { replicas } of partitions) this.#count(replicas, -1);
    }
  }

  /** The number of replicas on the broker, including those that moves are adding or removing. */
  replicasOn(id: BrokerId): number {
    return this.#replicas.get(id) ?? 0;
  }

  /**
   * Divides the offline brokers into `lost` (offline for at least `delayMs`) and `away` (the rest).
   * If many are offline at once, a network outage is likely, so this resets the offline time of the
   * `away` brokers. Call it regularly, so that they do not become `lost` during the outage.
   */
  absences(image: ClusterImage, delayMs: number, nowMs: number): OfflineBrokers {
    const members = [...image.brokers.keys()]
      .filter((id) => !image.decommissioning.has(id))
      .filter((id) => isBrokerEligibleToLead(image, id) || this.replicasOn(id) > 0)
      .sort((a, b) => a - b);
    const absent = members.filter((id) => !isBrokerEligibleToLead(image, id));
    const areMany = absent.length > Math.max(1, MANY_SHARE * members.length);
    const isLost = (id: BrokerId): boolean =>
      nowMs - (this.#awaySinceMs.get(id) ?? Infinity) >= delayMs;
    const away = absent.filter((id) => !isLost(id));
    for (const id of areMany ? away : []) {
      if (this.#awaySinceMs.has(id)) this.#awaySinceMs.set(id, nowMs);
    }
    return { lost: absent.filter(isLost), away, areMany };
  }

  #count(ids: readonly BrokerId[], sign: 1 | -1): void {
    for (const id of ids) this.#replicas.set(id, this.replicasOn(id) + sign);
  }
}
