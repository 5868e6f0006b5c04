/**
 * The reassignment planner's working copy of the cluster: where each replica would be under the
 * plan so far. Each balancing goal edits it, one replica at a time. A replica may be moved several
 * times during planning, but only its final place leads to a reassignment.
 */
import type { BrokerId } from '@relevo/base/ids';
import { keepsMinRacks } from '@relevo/base/in-sync';
import type { BrokerLoad } from '../brokers/cluster-load.ts';
import type { LiveOrSoftDeletedTopic } from '../image.ts';
import type { ReassignmentReason } from '../parts/assignment.ts';
import { leaderRackRank } from '../topics/racks.ts';
import type { RackPolicy } from '../topics/racks.ts';

/**
 * A long computation, written as a generator so that the caller can pause it. Each yielded number
 * is the work done since the previous yield: how many replicas and brokers were visited.
 */
export type PausableComputation<Result = void> = Generator<number, Result, void>;

export interface BalancerBroker {
  readonly id: BrokerId;
  /** A broker without a rack counts as its own rack. */
  readonly rack: string;
  /** The broker's last disk report. Without one, the disk is assumed to be large enough. */
  readonly disk: BrokerLoad | undefined;
  /** The number of replicas that the broker has yet to copy. */
  arrivals: number;
  arrivingBytes: number;
  /**
   * The broker's number of replicas after the planned moves. `bytes` and `topics` include those
   * moves too.
   */
  replicas: number;
  bytes: number;
  /** The bytes that deleted but still restorable topics take up on this broker, in addition to `bytes`. */
  hiddenBytes: number;
  readonly topics: Map<LiveOrSoftDeletedTopic, number>;
  /** The replicas that the planner may move away from this broker. */
  readonly movable: BalancerReplica[];
}

export interface BalancerPartition {
  readonly topic: LiveOrSoftDeletedTopic;
  readonly racks: RackPolicy;
  readonly number: number;
  readonly bytes: number;
  /** The brokers that already have the partition's records, and so need not copy them. */
  readonly from: readonly BrokerId[];
  /** The partition's replicas before this plan. If a reassignment is running, these are its target replicas. */
  readonly current: readonly BrokerId[];
  /**
   * True if the partition is being reassigned, has no leader, was assigned manually, or is deleted.
   * The planner moves such a partition only to get it off a decommissioned or lost broker.
   */
  readonly isFixed: boolean;
  /** The planned replicas, the preferred leader first. */
  readonly replicas: BalancerReplica[];
  /** The reason for the plan's first change to this partition; undefined if it is unchanged. */
  reason: ReassignmentReason | undefined;
}

export interface BalancerReplica {
  readonly partition: BalancerPartition;
  broker: BalancerBroker;
  /** The replica's index in `broker.movable`; -1 if the planner may not move it. */
  slot: number;
}

/**
 * Disk usage thresholds, as fractions. Replicas are moved off a disk above `filling`, but onto it
 * only up to the lower `balanced`, so that they do not move back and forth.
 */
export const DISK_USAGE_THRESHOLDS = {
  /**
   * Balancing may fill a disk up to this fraction. A disk that is too full is drained down to it.
   */
  balanced: 0.75,
  /** Above this share, a disk counts as filling up, and the balancer moves replicas off it. */
  filling: 0.8,
  /** Moves off decommissioned or lost brokers may fill the target's disk up to this fraction. */
  max: 0.9,
} as const;

export class PlannedReplicaLayout {
  /** The brokers that can accept replicas. The planner sorts this list in place. */
  readonly serving: BalancerBroker[];
  readonly partitions: BalancerPartition[] = [];
  /** How many times the planner has moved a replica in this layout. */
  moves = 0;
  /** The number of replicas that all brokers together have yet to copy. */
  copies = 0;
  #steps = 0;

  constructor(serving: BalancerBroker[]) {
    this.serving = serving;
  }

  add(
    partition: Omit<BalancerPartition, 'replicas' | 'reason'>,
    brokers: readonly BalancerBroker[],
  ): BalancerPartition {
    const { topic, racks, number, bytes, from, current, isFixed } = partition;
    const added: BalancerPartition = {
      topic,
      racks,
      number,
      bytes,
      from,
      current,
      isFixed,
      replicas: [],
      reason: undefined,
    };
    for (const broker of brokers) {
      const replica = { partition: added, broker, slot: -1 };
      added.replicas.push(replica);
      this.#count(replica, 1);
    }
    this.partitions.push(added);
    return added;
  }

  /** Allows the planner to move the replica. */
  release(replica: BalancerReplica): void {
    this.#steps++;
    if (replica.slot < 0) replica.slot = replica.broker.movable.push(replica) - 1;
  }

  move(replica: BalancerReplica, target: BalancerBroker, reason: ReassignmentReason): void {
    const { movable } = replica.broker;
    const last = replica.slot < 0 ? undefined : movable.pop();
    if (last !== undefined && last !== replica) {
      last.slot = replica.slot;
      movable[last.slot] = last;
    }
    this.#count(replica, -1);
    replica.broker = target;
    replica.slot = -1;
    this.#count(replica, 1);
    this.release(replica);
    replica.partition.reason ??= reason;
    this.moves++;
  }

  /**
   * Marks a partition as unchanged if the plan ends up with its replicas on their original brokers.
   * Also restores the order of the replicas, so that the preferred leader stays the same.
   */
  forgetIfBack(partition: BalancerPartition): void {
    const { replicas, current, reason } = partition;
    if (reason === undefined || !replicas.every(({ broker }) => current.includes(broker.id)))
      return;
    replicas.sort((a, b) => current.indexOf(a.broker.id) - current.indexOf(b.broker.id));
    partition.reason = undefined;
  }

  /** Returns how many replicas of the same partition, not counting `replica` itself, are in `rack`. */
  neighbours(replica: BalancerReplica, rack: string): number {
    this.#steps++;
    let count = 0;
    for (const other of replica.partition.replicas) {
      if (other !== replica && other.broker.rack === rack) count++;
    }
    return count;
  }

  keepsRacks(replica: BalancerReplica, target: BalancerBroker): boolean {
    if (moveEmptiesPreferredRack(replica, target)) return false;
    return this.neighbours(replica, target.rack) <= this.neighbours(replica, replica.broker.rack);
  }

  /**
   * Whether the target may host the replica, and has room for it. Replicas that are planned to
   * leave the target free no room, because their moves may finish last.
   */
  fits(
    replica: BalancerReplica,
    target: BalancerBroker,
    diskUse: number = DISK_USAGE_THRESHOLDS.balanced,
  ): boolean {
    const { partition } = replica;
    this.#steps++;
    if (!mayHostReplica(replica, target)) return false;
    if (partition.from.includes(target.id) && diskUse === DISK_USAGE_THRESHOLDS.max) return true;
    return target.arrivingBytes + partition.bytes <= spareDiskBytesOf(target.disk, diskUse);
  }

  canMove(replica: BalancerReplica, target: BalancerBroker): boolean {
    return this.fits(replica, target) && this.keepsRacks(replica, target);
  }

  /**
   * Returns and resets the counter of the planner's work, after adding `more` to it. The balancer
   * uses this count to yield to the event loop regularly.
   */
  steps(more = 0): number {
    const steps = this.#steps + more;
    this.#steps = 0;
    return steps;
  }

  #count({ partition, broker }: BalancerReplica, sign: 1 | -1): void {
    this.#steps++;
    broker.replicas += sign;
    broker.bytes += sign * partition.bytes;
    broker.topics.set(partition.topic, (broker.topics.get(partition.topic) ?? 0) + sign);
    if (partition.from.includes(broker.id)) return;
    this.copies += sign;
    broker.arrivals += sign;
    broker.arrivingBytes += sign * partition.bytes;
  }
}

/**
 * Whether the target has no replica of the partition yet, and moving this one there respects
 * `min.insync.racks`.
 */
export function mayHostReplica(
  { partition, broker: source }: BalancerReplica,
  target: BalancerBroker,
): boolean {
  const { replicas, racks } = partition;
  if (replicas.some(({ broker }) => broker === target)) return false;
  if (racks.minRacks === 1) return true;
  const before = replicas.map(({ broker }) => broker.id);
  return keepsMinRacks(before, before.with(before.indexOf(source.id), target.id), racks);
}

/**
 * Whether moving this replica to `target` would take the partition's last replica out of a rack
 * that `leader.preferred.racks` prefers to the rack of `target`.
 */
export function moveEmptiesPreferredRack(
  { partition, broker: source }: BalancerReplica,
  target: BalancerBroker,
): boolean {
  const { replicas, racks } = partition;
  if (leaderRackRank(target.id, racks) <= leaderRackRank(source.id, racks)) return false;
  return !replicas.some(({ broker }) => broker !== source && broker.rack === source.rack);
}

/**
 * Returns how many more bytes of replicas fit on a broker before its disk is filled to the fraction
 * `diskUse`; negative if it is fuller already. On a disk that other programs have mostly filled, as
 * on a laptop, replicas may instead use about half of the remaining space.
 */
export function spareDiskBytesOf(disk: BrokerLoad | undefined, diskUse: number): number {
  if (disk === undefined) return Infinity;
  const { diskBytes, freeBytes, reserveBytes, logBytes } = disk;
  const ofRest =
    (0.5 + diskUse - DISK_USAGE_THRESHOLDS.balanced) * (freeBytes + logBytes) - logBytes;
  const room = Math.max(freeBytes - (1 - diskUse) * diskBytes, ofRest);
  return Math.min(room, freeBytes - reserveBytes);
}

/**
 * How the number of replicas to copy changes if the plan puts this replica on `target`: +1, 0 or
 * -1. It is -1 if a replica that was to be copied returns to a broker that already has the data.
 */
export function moveCostOf(
  { partition: { from }, broker }: BalancerReplica,
  target: BalancerBroker,
): number {
  return Number(from.includes(broker.id)) - Number(from.includes(target.id));
}

/** Returns the item with the lowest sort key. Keys are compared lexicographically: [1, 9] is below [2, 0]. */
export function minBy<Item>(
  items: Iterable<Item>,
  keyOf: (item: Item) => readonly number[],
): Item | undefined {
  let best: { item: Item; key: readonly number[] } | undefined;
  for (const item of items) {
    const key = keyOf(item);
    if (best === undefined || isLower(key, best.key)) best = { item, key };
  }
  return best?.item;
}

function isLower(key: readonly number[], other: readonly number[]): boolean {
  const at = key.findIndex((value, index) => value !== other[index]);
  return (key[at] ?? 0) < (other[at] ?? 0);
}
