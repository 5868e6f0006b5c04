/** The partitions that an assignor has given to one member so far. */
import { addPartition } from '../partitions.ts';
import type { CatalogTopic } from '../topic-catalog.ts';
import type { AssignorMember } from './assignor.ts';

export interface AssignablePartition {
  readonly topicId: string;
  readonly partition: number;
}

export class AssignorMemberPartitions {
  readonly member: AssignorMember;
  readonly partitions: Map<string, Set<number>> = new Map();
  count = 0;

  constructor(member: AssignorMember) {
    this.member = member;
  }

  add({ topicId, partition }: AssignablePartition): void {
    addPartition(this.partitions, topicId, partition);
    this.count++;
  }

  remove({ topicId, partition }: AssignablePartition): void {
    const numbers = this.partitions.get(topicId);
    if (numbers?.delete(partition) !== true) return;
    this.count--;
    if (numbers.size === 0) this.partitions.delete(topicId);
  }

  hasReplicaInRack(
    { topicId, partition }: AssignablePartition,
    topics: ReadonlyMap<string, CatalogTopic>,
  ): boolean {
    const { rack } = this.member;
    return rack !== undefined && topics.get(topicId)?.racks(partition).includes(rack) === true;
  }

  /** Removes and returns the member's partitions beyond `quota`. It prefers to keep those replicated in its rack. */
  takeBeyondQuota(quota: number, topics: ReadonlyMap<string, CatalogTopic>): AssignablePartition[] {
    if (this.count <= quota) return [];
    const places = [...this.partitions].flatMap(([topicId, numbers]) =>
      [...numbers].map((partition, rank) => {
        const place = { topicId, partition };
        return { place, rank, far: this.hasReplicaInRack(place, topics) ? 0 : 1 };
      }),
    );
    places.sort((a, b) => a.far - b.far || a.rank - b.rank);
    const surplus = places.slice(quota).map(({ place }) => place);
    for (const place of surplus) this.remove(place);
    return surplus;
  }
}
