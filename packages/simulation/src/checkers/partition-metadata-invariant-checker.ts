/**
 * Compares the partition metadata of all brokers. They must agree on the leader of each leader
 * epoch (invariant K1) and the state of each partition epoch (K4). Epochs must never decrease (K6).
 * The leader must be in the ISR, and the ISR must be a subset of the replicas.
 */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { MetadataService, watchMetadataRequest } from '@relevo/rpc/gen/client/metadata';
import type { MetadataUpdate, PartitionMetadata } from '@relevo/rpc/gen/client/metadata';

/** Delay before a closed stream is opened again. */
const RETRY_MS = 200;

export class PartitionMetadataInvariantChecker {
  readonly #ports: InjectableIoPorts;
  /** By partition and leader epoch: the leader. */
  readonly #leaders: Map<string, number> = new Map();
  /** By partition and partition epoch: leader, leader epoch and in-sync set. */
  readonly #states: Map<string, string> = new Map();
  readonly #onAnomaly: (text: string) => void;

  constructor(ports: InjectableIoPorts, onAnomaly: (text: string) => void) {
    this.#ports = ports;
    this.#onAnomaly = onAnomaly;
  }

  /** Follows the broker at `address`, also across restarts. */
  follow(address: string): void {
    const channel = this.#ports.transport.dial(address);
    const open = (): void => {
      const seen = new Map<string, PartitionMetadata>();
      channel.subscribe(MetadataService.watchMetadata, watchMetadataRequest(), {
        onMessage: (update) => this.#onUpdate(address, update, seen),
        onEnd: () => this.#ports.timers.after(RETRY_MS, open),
      });
    };
    open();
  }

  #onUpdate(source: string, update: MetadataUpdate, seen: Map<string, PartitionMetadata>): void {
    for (const topic of update.topics) {
      for (const state of topic.partitions) {
        const key = `${topic.topicId}/${state.partition}`;
        this.#checkPartitionState(source, `${topic.name}-${state.partition}`, state);
        this.#checkAgainstOthers(source, `${topic.name}-${state.partition}`, key, state);
        const before = seen.get(key);
        if (before !== undefined && isOlder(state, before)) {
          this.#onAnomaly(
            `${source} went back: ${formatPartitionState(before)}, then ${formatPartitionState(state)}`,
          );
        }
        seen.set(key, state);
      }
    }
  }

  #checkPartitionState(source: string, name: string, state: PartitionMetadata): void {
    const { leader, isr, replicas } = state;
    if (!isr.every((member) => replicas.includes(member))) {
      this.#onAnomaly(
        `${source}: ${name} has an in-sync member that is not a replica: ${formatPartitionState(state)}`,
      );
    }
    if (leader >= 0 && !isr.includes(leader)) {
      this.#onAnomaly(
        `${source}: ${name} is led by a replica that is not in sync: ${formatPartitionState(state)}`,
      );
    }
  }

  #checkAgainstOthers(source: string, name: string, key: string, state: PartitionMetadata): void {
    const { leader, leaderEpoch, partitionEpoch } = state;
    if (leader >= 0) {
      const leaderKey = `${key}/${leaderEpoch}`;
      const known = this.#leaders.get(leaderKey);
      if (known === undefined) this.#leaders.set(leaderKey, leader);
      else if (known !== leader) {
        this.#onAnomaly(
          `${source}: ${name} has leaders ${known} and ${leader} in epoch ${leaderEpoch}`,
        );
      }
    }
    const stateKey = `${key}/${partitionEpoch}`;
    const shown = formatPartitionState(state);
    const known = this.#states.get(stateKey);
    if (known === undefined) this.#states.set(stateKey, shown);
    else if (known !== shown) {
      this.#onAnomaly(`${source}: ${name} is ${shown}, but another broker says ${known}`);
    }
  }
}

const isOlder = (a: PartitionMetadata, b: PartitionMetadata): boolean =>
  a.partitionEpoch < b.partitionEpoch || a.leaderEpoch < b.leaderEpoch;

/** Formats a partition's state, as in `leader 1 epoch 4/7 isr 0,1 of 0,1,2`. */
export function formatPartitionState(
  state: Pick<PartitionMetadata, 'leader' | 'leaderEpoch' | 'partitionEpoch' | 'isr' | 'replicas'>,
): string {
  const { leader, leaderEpoch, partitionEpoch, isr, replicas } = state;
  const sorted = [...isr].sort((a, b) => a - b);
  const epochs = `${leaderEpoch}/${partitionEpoch}`;
  return `leader ${leader} epoch ${epochs} isr ${sorted.join(',')} of ${replicas.join(',')}`;
}
