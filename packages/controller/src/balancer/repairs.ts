/**
 * The steps of rebalance planning that move replicas away from where they must not be: from brokers
 * that are leaving, from racks with several replicas of one partition, and from disks that are
 * filling up.
 */
import type { MoveReason } from '../parts/assignment.ts';
import { DISK_USE, costOf, leavesPreferredRack, lowest, roomOf } from './layout.ts';
import type { Broker, Layout, Replica, Steps } from './layout.ts';

/** Plans to move `replicas` off their broker. Returns the replicas that no other broker can take. */
export function* evacuate(
  layout: Layout,
  replicas: readonly Replica[],
  reason: MoveReason,
): Steps<Replica[]> {
  const left: Replica[] = [];
  for (const replica of largestFirst(replicas)) {
    const targets = layout.serving.filter((broker) => layout.fits(replica, broker, DISK_USE.max));
    const target = bestTarget(layout, replica, targets);
    if (target === undefined) left.push(replica);
    else layout.move(replica, target, reason);
    yield layout.steps();
  }
  return left;
}

/** Where a rack holds several replicas of one partition, plans to move some to racks that hold fewer. */
export function* spreadOverRacks(layout: Layout): Steps {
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
export const excessOf = ({ bytes, hiddenBytes, disk }: Broker, diskUse: number): number =>
  bytes + hiddenBytes - (disk?.logBytes ?? 0) - roomOf(disk, diskUse);

export function* relieveDisks(layout: Layout): Steps {
  for (const source of layout.serving.filter((one) => excessOf(one, DISK_USE.filling) > 0)) {
    for (const replica of largestFirst(source.movable)) {
      if (excessOf(source, DISK_USE.balanced) <= 0 || replica.partition.bytes === 0) break;
      const targets = layout.serving.filter((broker) => layout.canMove(replica, broker));
      const target = bestTarget(layout, replica, targets);
      if (target !== undefined) layout.move(replica, target, 'disk');
      yield layout.steps();
    }
  }
}

const bestTarget = (
  layout: Layout,
  replica: Replica,
  targets: readonly Broker[],
): Broker | undefined =>
  lowest(targets, (target) => [
    layout.neighbours(replica, target.rack),
    Number(leavesPreferredRack(replica, target)),
    costOf(replica, target),
    layout.fits(replica, target) ? 0 : 1,
    target.replicas,
    target.topics.get(replica.partition.topic) ?? 0,
    target.bytes,
  ]);

export const largestFirst = (replicas: readonly Replica[]): Replica[] =>
  replicas.toSorted((a, b) => b.partition.bytes - a.partition.bytes);
