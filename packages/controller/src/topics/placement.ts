/**
 * Chooses the brokers for new partitions. Each replica goes to the best remaining broker:
 *
 * 1. on a rack with the fewest replicas of the partition (a broker without a rack counts as its own rack);
 * 2. with the fewest leaders (for the first replica) or replicas (for the others) of this topic;
 * 3. with the fewest second replicas of the same leader, so that the partitions of a dead leader
 *    are spread over all other brokers;
 * 4. with the fewest leaders or replicas of all topics;
 * 5. at random, from the seed.
 *
 * Before all that, the first replica goes to the best of `leader.preferred.racks`, and a topic with
 * `min.insync.racks` avoids brokers without a rack.
 *
 * Because the topic counts first, a new broker does not get all partitions of the next topic.
 * Because all topics count next, topics with a single partition are spread too. While the brokers
 * stay the same, their numbers of leaders differ by at most one, for each topic and in total.
 */
import { assert, defined } from '@relevo/base/assert';
import type { BrokerId } from '@relevo/base/ids';
import type { BrokerImage, ClusterImage, PartitionImage } from '../image.ts';
import { targetReplicasOf } from '../moves/moves.ts';
import { leaderRackRank } from './racks.ts';
import type { RackPolicy } from './racks.ts';

export interface ReplicaPlacementRequest {
  readonly count: number;
  /** The number of replicas per partition, which must not exceed the number of brokers. */
  readonly replicationFactor: number;
  /** Live brokers, at least one. */
  readonly brokers: readonly BrokerImage[];
  /** The topic's existing partitions. */
  readonly existing: readonly PartitionImage[];
  /**
   * A random number from the caller, which breaks ties. The same image and seed give the same
   * placement.
   */
  readonly seed: number;
  /** The topic's `min.insync.racks` and `leader.preferred.racks`. Default: neither is set. */
  readonly racks?: RackPolicy;
  /** Brokers with at least this many replicas are avoided, unless needed to spread over racks. Default: no limit. */
  readonly replicasMax?: number | undefined;
}

interface Load {
  readonly id: BrokerId;
  readonly rack: string;
  readonly leaderRank: number;
  /**
   * A placement penalty: 1 if the topic needs several racks and this broker has no rack, otherwise
   * 0.
   */
  readonly lacksRack: number;
  /**
   * The broker's position in a seeded random order. It breaks ties between equally loaded brokers.
   */
  readonly rank: number;
  readonly replicasMax: number;
  topicLeaders: number;
  topicReplicas: number;
  leaders: number;
  replicas: number;
  /**
   * For the topic's partitions that this broker leads: how often each other broker is the second
   * replica, and so would take over.
   */
  readonly successors: Map<BrokerId, number>;
}

/** Chooses the replicas of each new partition, the preferred leader first. */
export function placeReplicas(image: ClusterImage, request: ReplicaPlacementRequest): BrokerId[][] {
  const { count, replicationFactor, brokers } = request;
  assert(replicationFactor >= 1 && replicationFactor <= brokers.length, 'enough brokers', {
    replicationFactor,
    brokers: brokers.length,
  });
  const loads = loadsOf(image, request);
  const placed: BrokerId[][] = [];
  for (let partition = 0; partition < count; partition++) {
    placed.push(placeOne(loads, replicationFactor));
  }
  return placed;
}

function placeOne(loads: readonly Load[], replicationFactor: number): BrokerId[] {
  const leader = best(loads, compareLeaders);
  const chosen = [leader];
  while (chosen.length < replicationFactor) chosen.push(nextFollower(loads, chosen));
  leader.topicLeaders++;
  leader.leaders++;
  const second = chosen[1];
  if (second !== undefined) {
    leader.successors.set(second.id, (leader.successors.get(second.id) ?? 0) + 1);
  }
  for (const load of chosen) {
    load.topicReplicas++;
    load.replicas++;
  }
  return chosen.map((load) => load.id);
}

function nextFollower(loads: readonly Load[], chosen: readonly Load[]): Load {
  const leader = defined(chosen[0], 'a leader');
  const left = loads.filter((load) => !chosen.includes(load));
  return best(
    left,
    (a, b) =>
      a.lacksRack - b.lacksRack ||
      onRackOf(a, chosen) - onRackOf(b, chosen) ||
      compareRoom(a, b) ||
      compareFollowers(leader, a, b),
  );
}

const onRackOf = ({ rack }: Load, chosen: readonly Load[]): number =>
  chosen.reduce((count, other) => count + Number(other.rack === rack), 0);

/**
 * Chooses the replicas of each existing partition for a new replication factor. Replicas are added
 * like the followers of a new partition. They are removed in this order: those that are out of
 * sync, those that share a rack, those on the brokers with the most replicas. The preferred leader
 * stays if it can.
 */
export function placeReplicasForReplicationFactor(
  image: ClusterImage,
  request: Omit<ReplicaPlacementRequest, 'count'>,
): BrokerId[][] {
  const { existing, replicationFactor, brokers } = request;
  const loads = loadsOf(image, { ...request, brokers: [...image.brokers.values()] });
  const byId = new Map(loads.map((load) => [load.id, load]));
  const live = loads.filter((load) => brokers.some(({ id }) => id === load.id));
  return existing.map((partition) => {
    let chosen = targetReplicasOf(partition).map((id) =>
      defined(byId.get(id), 'a registered broker'),
    );
    const serves = (load: Load): number =>
      Number(partition.isr.includes(load.id) && live.includes(load)) +
      Number(partition.isr.includes(load.id) || partition.elr.includes(load.id));
    while (chosen.length > replicationFactor) {
      const among = chosen;
      const removed = best(
        among,
        (a, b) =>
          serves(a) - serves(b) ||
          b.lacksRack - a.lacksRack ||
          onRackOf(b, among) - onRackOf(a, among) ||
          Number(a === among[0]) - Number(b === among[0]) ||
          compareReplicas(b, a),
      );
      removed.topicReplicas--;
      removed.replicas--;
      chosen = among.filter((load) => load !== removed);
    }
    while (chosen.length < replicationFactor) {
      const added = nextFollower(live, chosen);
      added.topicReplicas++;
      added.replicas++;
      chosen.push(added);
    }
    return chosen.map(({ id }) => id);
  });
}

const compareLeaders = (a: Load, b: Load): number =>
  a.lacksRack - b.lacksRack ||
  a.leaderRank - b.leaderRank ||
  compareRoom(a, b) ||
  a.topicLeaders - b.topicLeaders ||
  a.leaders - b.leaders ||
  compareReplicas(a, b);

const compareRoom = (a: Load, b: Load): number =>
  Number(a.replicas >= a.replicasMax) - Number(b.replicas >= b.replicasMax);

const compareReplicas = (a: Load, b: Load): number =>
  a.topicReplicas - b.topicReplicas || a.replicas - b.replicas || a.rank - b.rank;

const compareFollowers = (leader: Load, a: Load, b: Load): number =>
  a.topicReplicas - b.topicReplicas ||
  (leader.successors.get(a.id) ?? 0) - (leader.successors.get(b.id) ?? 0) ||
  a.replicas - b.replicas ||
  a.rank - b.rank;

function best(loads: readonly Load[], compare: (a: Load, b: Load) => number): Load {
  let found = defined(loads[0], 'a broker to choose');
  for (const load of loads) if (compare(load, found) < 0) found = load;
  return found;
}

function loadsOf(image: ClusterImage, request: Omit<ReplicaPlacementRequest, 'count'>): Load[] {
  const { racks } = request;
  const loads = shuffled(request.brokers, request.seed).map(({ id, rack }, rank): Load => ({
    id,
    rack: rack === '' ? `broker ${id}` : `rack ${rack}`,
    rank,
    leaderRank: racks === undefined ? 0 : leaderRackRank(id, racks),
    lacksRack: Number(rack === '' && (racks?.minRacks ?? 1) > 1),
    replicasMax: request.replicasMax ?? Infinity,
    topicLeaders: 0,
    topicReplicas: 0,
    leaders: image.replicaCounts.get(id)?.leaders ?? 0,
    replicas: image.replicaCounts.get(id)?.replicas ?? 0,
    successors: new Map(),
  }));
  const byId = new Map(loads.map((load) => [load.id, load]));
  for (const partition of request.existing) {
    targetReplicasOf(partition).forEach((id, position) => {
      const load = byId.get(id);
      if (load === undefined) return;
      load.topicReplicas++;
      if (position === 0) load.topicLeaders++;
    });
  }
  return loads;
}

/**
 * Shuffles the brokers by Fisher-Yates with a 32-bit xorshift. Sorts by id first, so that the input
 * order does not matter.
 */
function shuffled(brokers: readonly BrokerImage[], seed: number): BrokerImage[] {
  const result = [...brokers].sort((a, b) => a.id - b.id);
  let state = (seed | 0) ^ 0x9e3779b9 || 1;
  for (let last = result.length - 1; last > 0; last--) {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    const other = (state >>> 0) % (last + 1);
    const moved = defined(result[last], 'a broker');
    result[last] = defined(result[other], 'a broker');
    result[other] = moved;
  }
  return result;
}
