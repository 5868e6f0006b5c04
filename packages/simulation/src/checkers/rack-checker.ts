/** Checks the guarantees about racks (invariants Z1 to Z3), independently of the broker's own rack logic. */
import { partitionName } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { ALL_BROKERS } from '@relevo/controller/parts/broker-settings';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import type { SimulationWorld } from '../world/simulation-world.ts';
import type { NodeDiskDamageTracker } from './damage.ts';
import type { PartitionChecker } from './partition-checker.ts';

const PREFERRED = 'leader.preferred.racks';

interface Cluster {
  readonly world: SimulationWorld;
  readonly ids: readonly number[];
  readonly image: ClusterImage;
  readonly damage: NodeDiskDamageTracker;
  readonly monitor: {
    readonly partitions: PartitionChecker;
    readonly imageListeners: Set<(id: number, image: ClusterImage) => void>;
  };
}

interface Racks {
  readonly minRacks: number;
  readonly rackOf: (id: number) => string;
}

export class RackChecker {
  readonly #cluster: Cluster;
  readonly #racks: Racks;

  constructor(cluster: Cluster, racks: Racks) {
    this.#cluster = cluster;
    this.#racks = racks;
    const { world, ids, damage, monitor } = cluster;
    monitor.partitions.commitListeners.add((at, name, isr) => {
      // Count damaged ISR members as having the batch: they may have lost it after acknowledging
      // it.
      const holders = ids.filter(
        (id) => (damage.has(id) && isr.includes(id)) || monitor.partitions.hasCommitted(at, id),
      );
      world.count('checked: racks of commits');
      if (this.#distinctRackCount(holders) < racks.minRacks)
        world.fail(
          new Error(`Z1: ${name} has committed a batch that only ${holders.join()} have on disk`),
        );
    });
    let before = cluster.image;
    monitor.imageListeners.add(() => {
      if (cluster.image !== before) this.#checkElectable(before);
      before = cluster.image;
    });
  }

  /** Reports leaders outside their preferred rack. `configured` is the preference that the nodes started with. */
  *misplacedLeaders(configured: string): Generator<string> {
    const { storedTopics, brokerSettings } = this.#cluster.image;
    const { rackOf } = this.#racks;
    const byDefault = brokerSettings.get(ALL_BROKERS)?.get(PREFERRED) ?? configured;
    for (const topic of storedTopics.values()) {
      const { config, partitions } = topic;
      const name = topicLabelOf(topic);
      const preferred = (config.get(PREFERRED) ?? byDefault).split(',');
      for (const [number, { leader, replicas }] of partitions.entries()) {
        const best = preferred.find((rack) => replicas.map(rackOf).includes(rack));
        if (best !== undefined && rackOf(leader) !== best)
          yield `Z3: ${partitionName(name, number)} is led by ${leader}, outside ${best}`;
      }
    }
  }

  #checkElectable(before: ClusterImage): void {
    const { world, image, damage } = this.#cluster;
    for (const topic of image.storedTopics.values()) {
      const { id: topicId, partitions } = topic;
      const name = topicLabelOf(topic);
      for (const [number, state] of partitions.entries()) {
        const was = liveOrSoftDeletedPartitionOf(before, topicId, number);
        // Skip the partition unless it has changed exactly once between the two metadata versions.
        if (was === undefined || was.partitionEpoch + 1 !== state.partitionEpoch) continue;
        const intact = [...was.isr, ...was.elr].filter(
          (id) => !damage.has(id) && !was.offline.includes(id) && !state.offline.includes(id),
        );
        const needed = Math.min(this.#racks.minRacks, this.#distinctRackCount(intact));
        if (this.#distinctRackCount([...state.isr, ...state.elr]) >= needed) continue;
        const change = `${JSON.stringify(was)}, then ${JSON.stringify(state)}`;
        world.fail(
          new Error(`Z2: too few racks can lead ${partitionName(name, number)}: ${change}`),
        );
      }
    }
  }

  #distinctRackCount(ids: readonly number[]): number {
    return new Set(ids.map(this.#racks.rackOf)).size;
  }
}
