/**
 * Estimates the heap size of groups and their members. A change only marks a group as dirty; the
 * group is measured again when the total is requested.
 */
import type { ClassicGroup } from './classic-group.ts';
import type { ConsumerGroup } from './consumer-group.ts';
import type { ShareGroup } from './share-group.ts';

const GROUP_BYTES = 1_800;
const MEMBER_BYTES = 1_200;
const REBALANCE_BYTES = 600;
/** The estimated heap size of a small map or a byte array, without its content. */
const COLLECTION_BYTES = 250;
/** The estimated heap size of one entry of a map or a list. */
const ENTRY_BYTES = 40;

/** A group's heap size in bytes. It has two parts, because groups and members have separate memory limits. */
export interface GroupHeapSize {
  readonly group: number;
  readonly members: number;
}

const NO_SIZE: GroupHeapSize = { group: 0, members: 0 };

export class GroupHeapSizes<Group> {
  readonly #groups: ReadonlyMap<string, Group>;
  readonly #measure: (group: Group) => GroupHeapSize;
  readonly #sizes = new Map<string, GroupHeapSize>();
  readonly #changed = new Set<string>();
  readonly #total = { ...NO_SIZE };

  constructor(groups: ReadonlyMap<string, Group>, measure: (group: Group) => GroupHeapSize) {
    this.#groups = groups;
    this.#measure = measure;
  }

  changed(id: string): void {
    this.#changed.add(id);
  }

  /** Returns a group's size as of the last call of `total`. */
  of(id: string): GroupHeapSize {
    return this.#sizes.get(id) ?? NO_SIZE;
  }

  total(): GroupHeapSize {
    for (const id of this.#changed) {
      const group = this.#groups.get(id);
      const before = this.#sizes.get(id) ?? NO_SIZE;
      const size = group === undefined ? NO_SIZE : this.#measure(group);
      this.#total.group += size.group - before.group;
      this.#total.members += size.members - before.members;
      if (group === undefined) this.#sizes.delete(id);
      else this.#sizes.set(id, size);
      this.#changed.delete(id);
    }
    return this.#total;
  }
}

export function consumerGroupHeapSize(group: ConsumerGroup): GroupHeapSize {
  const { history } = group;
  const rebalances = sum(history.epochs(), (epoch) => {
    const { moves, waits = [], reason = '' } = history.get(epoch) ?? {};
    return REBALANCE_BYTES + reason.length + 2 * ENTRY_BYTES * waits.length + byTopic(moves);
  });
  const members = sum(group.members.values(), ({ id, facts }) => {
    const texts = textBytes([id, facts.caller.clientId, ...facts.subscription.topics]);
    // Count each partition three times: the group holds it in the member's target assignment, in
    // its current assignment, and in the map from partitions to owners.
    return MEMBER_BYTES + texts + 3 * byTopic(group.target(id));
  });
  return {
    group: GROUP_BYTES + group.id.length + rebalances + 2 * byTopic(history.lastMoves),
    members: members + byTopic(group.patterns),
  };
}

export function classicGroupHeapSize(group: ClassicGroup): GroupHeapSize {
  const { rebalances, partitions } = group.history.counts;
  const members = sum(group.members.values(), ({ id, protocols, assignment }) => {
    const offered = sum(protocols, ({ metadata }) => COLLECTION_BYTES + metadata.length);
    return MEMBER_BYTES + 2 * id.length + offered + assignment.length;
  });
  const pending = sum(group.pendingIds, (id) => 2 * COLLECTION_BYTES + id.length);
  return {
    group: GROUP_BYTES + group.id.length + REBALANCE_BYTES * rebalances,
    members: members + pending + 3 * ENTRY_BYTES * partitions,
  };
}

export function shareGroupHeapSize(group: ShareGroup): GroupHeapSize {
  const members = sum(group.members, ([id, { clientId, subscribedTopicNames }]) => {
    const assigned = group.assignments.get(id)?.assignedPartitions ?? [];
    const numbers = sum(assigned, ({ partitions }) => COLLECTION_BYTES + 8 * partitions.length);
    return MEMBER_BYTES + textBytes([id, clientId, ...subscribedTopicNames]) + numbers;
  });
  return { group: GROUP_BYTES / 2 + textBytes([group.id, ...group.topicIds]), members };
}

const textBytes = (texts: Iterable<string>): number =>
  sum(texts, ({ length }) => ENTRY_BYTES + length);

const byTopic = (topics: ReadonlyMap<string, { readonly size: number }> | undefined): number =>
  sum(topics?.values() ?? [], ({ size }) => COLLECTION_BYTES + ENTRY_BYTES * size);

function sum<Item>(items: Iterable<Item>, bytesOf: (item: Item) => number): number {
  let total = 0;
  for (const item of items) total += bytesOf(item);
  return total;
}
