/** Enforces `max.broker.partitions`, and warns if a broker has more replicas than Relevo is tested with. */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { TESTED_REPLICAS_PER_BROKER } from '@relevo/base/limits';
import type { ClusterDefaults } from '../commands.ts';
import type { ClusterImage } from '../image.ts';

/** Checks that the replicas added by one controller command keep all brokers within `max.broker.partitions`. */
export class ReplicaBudget {
  readonly #image: ClusterImage;
  readonly #limit: number;
  #counts: ReadonlyMap<BrokerId, number>;

  constructor(image: ClusterImage, { replicasPerBrokerMax = Infinity }: ClusterDefaults) {
    this.#image = image;
    this.#limit = replicasPerBrokerMax;
    this.#counts = new Map([...image.replicaCounts].map(([id, { replicas }]) => [id, replicas]));
  }

  /** Updates the brokers' replica counts. Throws POLICY_VIOLATION instead if one would rise above the limit. */
  take(topic: string, added: readonly BrokerId[], removed: readonly BrokerId[] = []): void {
    if (this.#limit === Infinity) return;
    const counts = new Map(this.#counts);
    for (const id of added) counts.set(id, (counts.get(id) ?? 0) + 1);
    for (const id of removed) counts.set(id, (counts.get(id) ?? 0) - 1);
    for (const [id, count] of counts) {
      if (count <= Math.max(this.#limit, this.#counts.get(id) ?? 0)) continue;
      const hidden =
        this.#image.hiddenTopics.size > 0
          ? '; deleted topics count until "relevo topic purge"'
          : '';
      throw new ApiError(
        'POLICY_VIOLATION',
        `with "${topic}", broker ${id} would have ${count} replicas, but max.broker.partitions is ${this.#limit}: ` +
          `delete topics, add brokers and rebalance, or raise that setting${hidden}`,
      );
    }
    this.#counts = counts;
  }
}

/** Returns a warning about the fullest broker if it has more replicas than Relevo is tested with. */
export function replicaCountWarnings({ replicaCounts }: ClusterImage): string[] {
  return [...replicaCounts]
    .filter(([, { replicas }]) => replicas > TESTED_REPLICAS_PER_BROKER)
    .sort(([, a], [, b]) => b.replicas - a.replicas)
    .slice(0, 1)
    .map(
      ([id, { replicas }]) =>
        `broker ${id} has ${replicas} replicas, and Relevo is tested with up to ${TESTED_REPLICAS_PER_BROKER}, ` +
        'so failovers and restarts may be slow: add brokers, or delete topics; max.broker.partitions sets a hard limit',
    );
}
