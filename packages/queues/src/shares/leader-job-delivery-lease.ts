/**
 * A finished job must never be delivered again (invariant S1), not even by a deposed leader. So a
 * leader hands out jobs without asking the share coordinator only while it holds this lease: its
 * information about leader elections must be no older than a third of the broker session timeout. A
 * new leader waits that long before it loads the share state, so the two leases never overlap.
 */
import type { Clock } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { FENCING_GRACE_FRACTION } from '@relevo/node/lifecycle/broker-lifecycle';
import type { BrokerLifecycle } from '@relevo/node/lifecycle/broker-lifecycle';
import type {
  HostedPartition,
  LeaderPartitionState,
  PartitionAddressWithEpoch,
} from '@relevo/replicas/partition-io';
import { findTopicOfPartition } from './partition-leaders.ts';

export interface LeaderJobDeliveryLeaseDeps {
  readonly clock: Clock;
  readonly image: () => ClusterImage;
  readonly lifecycle: Pick<BrokerLifecycle, 'knowsElections' | 'metadataAgeMs'> | undefined;
}

export class LeaderJobDeliveryLease {
  readonly durationMs: number;
  readonly #deps: LeaderJobDeliveryLeaseDeps;
  readonly #electedMs = new WeakMap<HostedPartition, number>();

  constructor(sessionTimeoutMs: number, deps: LeaderJobDeliveryLeaseDeps) {
    this.durationMs = sessionTimeoutMs * FENCING_GRACE_FRACTION;
    this.#deps = deps;
  }

  /** Whether this leader can be sure that no newer leader has loaded the partition's share group state. */
  isHeld(at: PartitionAddressWithEpoch): boolean {
    const { lifecycle, image } = this.#deps;
    const leaderEpoch = findTopicOfPartition(image(), at)?.partitions[at.partition]?.leaderEpoch;
    return lifecycle?.knowsElections === true && leaderEpoch === at.leaderEpoch;
  }

  /** For how long a leader that this broker has not heard of may have had a partition's state. Usually 0. */
  get doubtMs(): number {
    return Math.max(0, (this.#deps.lifecycle?.metadataAgeMs ?? Infinity) - this.durationMs);
  }

  elected(held: HostedPartition): void {
    this.#electedMs.set(held, this.#deps.clock.monotonicMs());
  }

  /**
   * How long this leader must still wait before it hands out share group records, because the
   * partition's previous leader may hold its lease for handing them out until then.
   */
  takeoverInMs({ held, leaderEpoch }: LeaderPartitionState): number {
    const { clock, image } = this.#deps;
    const hasPredecessor = leaderEpoch > 0 && image().brokers.size > 1;
    if (!hasPredecessor) return 0;
    const nowMs = clock.monotonicMs();
    return Math.max(0, (this.#electedMs.get(held) ?? nowMs) + this.durationMs - nowMs);
  }
}
