/**
 * The `uniform` assignor. The members' partition counts differ by at most one, as far as their
 * subscriptions allow, and as few partitions as possible move. A partition that has to move anyway
 * preferably goes to a member in the same rack as one of its replicas.
 */
import type { PartitionsByTopicId } from '../partitions.ts';
import { addPartition } from '../partitions.ts';
import type { CatalogTopic } from '../topic-catalog.ts';
import type { AssignorInput, AssignorMember } from './assignor.ts';
import { balanceMemberAssignments } from './balance-shares.ts';
import type { AssignablePartition } from './share.ts';
import { AssignorMemberPartitions } from './share.ts';

export function uniformAssignor(input: AssignorInput): ReadonlyMap<string, PartitionsByTopicId> {
  const shares = input.members.map((member) => new AssignorMemberPartitions(member));
  const free = keepPrevious(shares, input.topics);
  if (readSameTopics(input.members)) {
    const quotas = setQuotas(shares, input.topics);
    for (const share of shares)
      free.push(...share.takeBeyondQuota(quotas.get(share) ?? 0, input.topics));
    handOut(free, (share) => (quotas.get(share) ?? 0) - share.count, shares, input.topics);
  } else {
    handOutToReaders(free, shares, input.topics);
    balanceMemberAssignments(shares);
  }
  const assigned = shares.filter(({ count }) => count > 0);
  return new Map(assigned.map(({ member, partitions }) => [member.id, partitions]));
}

/** Lets members keep their previous partitions that still exist and are subscribed. Returns the unassigned rest. */
function keepPrevious(
  shares: readonly AssignorMemberPartitions[],
  topics: ReadonlyMap<string, CatalogTopic>,
): AssignablePartition[] {
  const kept = new Map<string, Set<number>>();
  for (const share of shares) {
    for (const [topicId, numbers] of share.member.previous) {
      const topic = topics.get(topicId);
      if (topic === undefined || !share.member.topics.has(topicId)) continue;
      for (const partition of numbers) {
        const isKept = kept.get(topicId)?.has(partition) === true;
        if (partition >= topic.partitionCount || isKept) continue;
        share.add({ topicId, partition });
        addPartition(kept, topicId, partition);
      }
    }
  }
  const free: AssignablePartition[] = [];
  for (const { topicId, partitionCount } of topics.values()) {
    const taken = kept.get(topicId);
    for (let partition = 0; partition < partitionCount; partition++) {
      if (taken?.has(partition) !== true) free.push({ topicId, partition });
    }
  }
  return free;
}

function readSameTopics(members: readonly AssignorMember[]): boolean {
  const first = members[0]?.topics;
  if (first === undefined) return true;
  return members.every(
    ({ topics }) =>
      topics.size === first.size && [...topics].every((topicId) => first.has(topicId)),
  );
}

/** Returns each member's target partition count. In an uneven split, those that own the most now get one extra. */
function setQuotas(
  shares: readonly AssignorMemberPartitions[],
  topics: ReadonlyMap<string, CatalogTopic>,
): ReadonlyMap<AssignorMemberPartitions, number> {
  let total = 0;
  for (const { partitionCount } of topics.values()) total += partitionCount;
  const equal = Math.floor(total / shares.length);
  const withOneMore = total % shares.length;
  const ranked = shares.toSorted((a, b) => b.count - a.count);
  return new Map(ranked.map((share, rank) => [share, rank < withOneMore ? equal + 1 : equal]));
}

/** Assigns partitions round-robin to the members that need more, preferring members in a replica's rack. */
function handOut(
  places: readonly AssignablePartition[],
  roomOf: (share: AssignorMemberPartitions) => number,
  shares: readonly AssignorMemberPartitions[],
  topics: ReadonlyMap<string, CatalogTopic>,
): void {
  const far: AssignablePartition[] = [];
  const racksOfMembers = new Set(shares.flatMap(({ member }) => member.rack ?? []));
  const turns = new Map<string, Turns>();
  for (const rack of racksOfMembers) {
    const near = shares.filter(({ member }) => member.rack === rack);
    turns.set(rack, new Turns(near, roomOf));
  }
  for (const place of places) {
    const racks = turns.size === 0 ? [] : (topics.get(place.topicId)?.racks(place.partition) ?? []);
    let taker: AssignorMemberPartitions | undefined;
    for (const rack of racks) taker ??= turns.get(rack)?.next();
    if (taker === undefined) far.push(place);
    else taker.add(place);
  }
  const all = new Turns(shares, roomOf);
  for (const place of far) all.next()?.add(place);
}

class Turns {
  readonly #roomOf: (share: AssignorMemberPartitions) => number;
  #shares: readonly AssignorMemberPartitions[];
  #next = 0;

  constructor(
    shares: readonly AssignorMemberPartitions[],
    roomOf: (share: AssignorMemberPartitions) => number,
  ) {
    this.#shares = shares;
    this.#roomOf = roomOf;
  }

  next(): AssignorMemberPartitions | undefined {
    while (this.#shares.length > 0) {
      for (; this.#next < this.#shares.length; this.#next++) {
        const share = this.#shares[this.#next];
        if (share === undefined || this.#roomOf(share) <= 0) continue;
        this.#next++;
        return share;
      }
      this.#next = 0;
      this.#shares = this.#shares.filter((share) => this.#roomOf(share) > 0);
    }
    return undefined;
  }
}

/** Gives each partition to its least loaded subscriber, starting with the topics that have few subscribers. */
function handOutToReaders(
  places: readonly AssignablePartition[],
  shares: readonly AssignorMemberPartitions[],
  topics: ReadonlyMap<string, CatalogTopic>,
): void {
  const readers = new Map<string, AssignorMemberPartitions[]>();
  for (const topicId of topics.keys()) {
    readers.set(
      topicId,
      shares.filter(({ member }) => member.topics.has(topicId)),
    );
  }
  const readersOf = (place: AssignablePartition): readonly AssignorMemberPartitions[] =>
    readers.get(place.topicId) ?? [];
  for (const place of places.toSorted((a, b) => readersOf(a).length - readersOf(b).length)) {
    let best: AssignorMemberPartitions | undefined;
    for (const share of readersOf(place)) {
      const isBetter =
        best === undefined ||
        share.count < best.count ||
        (share.count === best.count &&
          share.hasReplicaInRack(place, topics) &&
          !best.hasReplicaInRack(place, topics));
      if (isBetter) best = share;
    }
    best?.add(place);
  }
}
