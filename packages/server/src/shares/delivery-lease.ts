/**
 * A lease that lets a leader hand out jobs without asking the share coordinator, yet never deliver
 * a finished job again (invariant S1). A leader holds it while its knowledge of leader elections is
 * no older than a third of the broker session timeout. A new leader waits that long before it opens
 * the share state, so the two never hold the lease at the same time.
 */
import type { Clock } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { CERTAIN_PART } from '../lifecycle/broker-lifecycle.ts';
import type { BrokerLifecycle } from '../lifecycle/broker-lifecycle.ts';
import type { HeldPartition, LedPartition, LogQuery } from '@relevo/replicas/partition-io';
import { topicAt } from './partition-leaders.ts';

export interface DeliveryLeaseDeps {
  readonly clock: Clock;
  readonly image: () => ClusterImage;
  readonly lifecycle: Pick<BrokerLifecycle, 'knowsElections'> | undefined;
}

export class DeliveryLease {
  readonly durationMs: number;
  readonly #deps: DeliveryLeaseDeps;
  readonly #electedMs = new WeakMap<HeldPartition, number>();

  constructor(sessionTimeoutMs: number, deps: DeliveryLeaseDeps) {
    this.durationMs = sessionTimeoutMs * CERTAIN_PART;
    this.#deps = deps;
  }

  /**
   * Whether this leader holds the lease, so that no successor can have opened the share state yet.
   */
  isHeld(at: LogQuery): boolean {
    const { lifecycle, image } = this.#deps;
    const leaderEpoch = topicAt(image(), at)?.partitions[at.partition]?.leaderEpoch;
    return lifecycle?.knowsElections === true && leaderEpoch === at.leaderEpoch;
  }

  elected(held: HeldPartition): void {
    this.#electedMs.set(held, this.#deps.clock.monotonicMs());
  }

  /** How much longer an earlier leader can hold the lease. */
  takeoverInMs({ held, leaderEpoch }: LedPartition): number {
    const { clock, image } = this.#deps;
    const hasPredecessor = leaderEpoch > 0 && image().brokers.size > 1;
    if (!hasPredecessor) return 0;
    const nowMs = clock.monotonicMs();
    return Math.max(0, (this.#electedMs.get(held) ?? nowMs) + this.durationMs - nowMs);
  }
}
