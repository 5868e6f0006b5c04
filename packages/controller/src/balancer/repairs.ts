/**
 * The steps of rebalance planning that move replicas away from where they must not be: from brokers
 * that are leaving, from racks with several replicas of one partition, and from disks that are
 * filling up.
 */
import type { ReassignmentReason } from '../parts/assignment.ts';
import {
  DISK_USAGE_THRESHOLDS,
  moveCostOf,
  moveEmptiesPreferredRack,
  minBy,
  spareDiskBytesOf,
} from './layout.ts';
import type {
  BalancerBroker,
  PlannedReplicaLayout,
  BalancerReplica,
  PausableComputation,
} from './layout.ts';

/** Plans to move `replicas` off their broker. Returns the replicas that no other broker can take. */
export function* planBrokerEvacuation(
  layout: PlannedReplicaLayout,
  replicas: readonly BalancerReplica[],
  reason: ReassignmentReason,
): PausableComputation<BalancerReplica[]> {
  const left: BalancerReplica[] = [];
  for (const replica of sortReplicasLargestFirst(replicas)) {
    const targets = layout.serving.filter((broker) =>
      layout.fits(replica, broker, DISK_USAGE_THRESHOLDS.max),
    );
    const target = bestTarget(layout, replica, targets);
    if (target === undefined) left.push(replica);
    else layout.move(replica, target, reason);
    yield layout.steps();
  }
  return left;
}

/** Where a rack holds several replicas of one partition, plans to move some to racks that hold fewer. */
export function* spreadOverRacks(layout: PlannedReplicaLayout): PausableComputation {
  const racks = [...new Set(layout.serving.map(({ rack }) => rack))];
  // If two replicas share a rack, the one on the fuller broker moves.
  for (const { replicas } of layout.partitions) {
    for (const replica of replicas.toSorted((a, b) => b.broker.replicas - a.broker.replicas)) {
      const here = replica.slot < 0 ? 0 : layout.neighbours(replica, replica.broker.rack);
      const isBetter = (rack: string): boolean => layout.neighbours(replica, rack) < here;
      if (here === 0 || !racks.some(isBetter)) continue;
      const targets = layout.serving.filter((to) => isBetter(to.rack) && layout.fits(replica, to));
      const target = bestTarget(layout, replica, targets);
      if (target !== undefined) layout.move(replica, target, 'rack');
    }
    yield layout.steps(1);
  }
}

/** Returns how many bytes must move off the broker to bring its disk usage down to the fraction `diskUse`. */
export const excessDiskBytesOf = (
  { bytes, hiddenBytes, disk }: BalancerBroker,
  diskUse: number,
): number => bytes + hiddenBytes - (disk?.logBytes ?? 0) - spareDiskBytesOf(disk, diskUse);

export function* planMovesOffFullDisks(layout: PlannedReplicaLayout): PausableComputation {
  for (const source of layout.serving.filter(
    (one) => excessDiskBytesOf(one, DISK_USAGE_THRESHOLDS.filling) > 0,
  )) {
    for (const replica of sortReplicasLargestFirst(source.movable)) {
      if (
        excessDiskBytesOf(source, DISK_USAGE_THRESHOLDS.balanced) <= 0 ||
        replica.partition.bytes === 0
      )
        break;
      const targets = layout.serving.filter((broker) => layout.canMove(replica, broker));
      const target = bestTarget(layout, replica, targets);
      if (target !== undefined) layout.move(replica, target, 'disk');
      yield layout.steps();
    }
  }
}

const bestTarget = (
  layout: PlannedReplicaLayout,
  replica: BalancerReplica,
  targets: readonly BalancerBroker[],
): BalancerBroker | undefined =>
  minBy(targets, (target) => [
    layout.neighbours(replica, target.rack),
    Number(moveEmptiesPreferredRack(replica, target)),
    moveCostOf(replica, target),
    layout.fits(replica, target) ? 0 : 1,
    target.replicas,
    target.topics.get(replica.partition.topic) ?? 0,
    target.bytes,
  ]);

export const sortReplicasLargestFirst = (replicas: readonly BalancerReplica[]): BalancerReplica[] =>
  replicas.toSorted((a, b) => b.partition.bytes - a.partition.bytes);
