/**
 * Plans reassignments that even out the brokers' replica counts, and then their disk usage.
 *
 * For the counts, replicas move from the broker with the most to the broker with the fewest,
 * preferably replicas whose move also spreads their topic and evens out disk usage. For the
 * remaining difference in disk usage, brokers swap large replicas for small ones.
 */
import type { LiveOrSoftDeletedTopic } from '../image.ts';
import { moveCostOf, minBy } from './layout.ts';
import type {
  BalancerBroker,
  PlannedReplicaLayout,
  BalancerReplica,
  PausableComputation,
} from './layout.ts';
import { sortReplicasLargestFirst } from './repairs.ts';

/** Two brokers' loads count as balanced if they differ by at most `least`, or `share` times the smaller load. */
export interface BalanceTolerance {
  readonly share: number;
  readonly least: number;
}

export const isUnbalanced = (
  more: number,
  less: number,
  { share, least }: BalanceTolerance,
): boolean => more - less > Math.max(least, share * less);

/**
 * How many candidate replicas the balancer compares to choose the one to reassign. A fixed number
 * keeps the planning time linear.
 */
const SAMPLE = 32;
/** The step size for sampling a list of replicas, modulo its length. It is prime, so that no index repeats. */
const STRIDE = 1_000_000_007;
/** A swap must improve the balance by more than this share of the bytes that it copies. */
const GAIN_MIN = 0.05;
/**
 * A broker's disk usage may differ from the mean by this fraction. Beyond that, the planner picks
 * larger or smaller replicas for the reassignments that it has to make anyway.
 */
const OFF_MEAN = 0.04;

export function* balanceReplicaCounts(
  layout: PlannedReplicaLayout,
  tolerance: BalanceTolerance,
): PausableComputation {
  const mean = {
    replicas: meanBrokerLoad(layout, 'replicas'),
    bytes: meanBrokerLoad(layout, 'bytes'),
  };
  /**
   * Returns the ideal size of a replica to move to or from the broker. For example, a broker that
   * is 3 replicas and 6 GB above the mean should give away replicas of 2 GB.
   */
  const sizeFor = ({ replicas, bytes }: BalancerBroker): number =>
    (bytes - mean.bytes) / (replicas - mean.replicas || 1);
  yield* giveAndTake(layout, {
    order: (a, b) => a.replicas - b.replicas || a.bytes - b.bytes,
    isUneven: (source, target) => isUnbalanced(source.replicas, target.replicas, tolerance),
    give(source, target) {
      const size = (sizeFor(source) + sizeFor(target)) / 2;
      const best = minBy(sampleOf(layout, source, target), (replica) => {
        const { topic, bytes } = replica.partition;
        const share =
          (topic.partitions.length * replica.partition.replicas.length) / layout.serving.length;
        const isSurplus = (source.topics.get(topic) ?? 0) > share;
        const isWanted = (target.topics.get(topic) ?? 0) < share;
        const spreads = Number(isSurplus) + Number(isWanted);
        return [moveCostOf(replica, target), -spreads, Math.abs(bytes - size)];
      });
      if (best !== undefined) layout.move(best, target, 'balance');
    },
  });
}

export function* balanceDiskUsage(
  layout: PlannedReplicaLayout,
  tolerance: BalanceTolerance,
): PausableComputation {
  const mean = meanBrokerLoad(layout, 'bytes');
  // First even out disk usage without adding reassignments: where the plan already moves a replica
  // between two brokers, move a larger or smaller replica instead.
  const mayChoose = (heavy: BalancerBroker, light: BalancerBroker): boolean =>
    heavy.arrivals + light.arrivals > 0 &&
    Math.min(heavy.bytes - light.bytes, Math.max(heavy.bytes - mean, mean - light.bytes)) >
      OFF_MEAN * mean;
  const mustPay = (heavy: BalancerBroker, light: BalancerBroker): boolean =>
    isUnbalanced(heavy.bytes, light.bytes, tolerance);
  for (const [isFree, isApart] of [
    [true, mayChoose],
    [false, mustPay],
  ] as const) {
    yield* giveAndTake(layout, {
      order: (a, b) => a.bytes - b.bytes,
      isUneven: isApart,
      give(heavy, light) {
        const before = layout.moves;
        const pair = { heavy, light, mean, isFree, isApart };
        // If the fuller broker has a replica that is larger than an average broker's entire data,
        // move only replicas of that size. Moving smaller ones could never bring the broker down to
        // the average.
        const isHuge = ({ partition }: BalancerReplica): boolean => partition.bytes > mean;
        const offer = offerOf(layout, heavy, light, isFree);
        const large = heavy.movable.some(isHuge) ? offer.filter(isHuge) : offer;
        const small = offerOf(layout, light, heavy, isFree).reverse();
        // Prefer to swap two replicas of the same topic: each broker then keeps its share of that
        // topic.
        const smallOfTopic = byTopic(small);
        for (const [topic, ofTopic] of byTopic(large)) {
          const others = smallOfTopic.get(topic);
          if (others !== undefined) swap(layout, pair, ofTopic, others);
          if (layout.moves > before) return;
        }
        swap(layout, pair, large, small);
      },
    });
  }
}

function byTopic(
  replicas: readonly BalancerReplica[],
): Map<LiveOrSoftDeletedTopic, BalancerReplica[]> {
  return Map.groupBy(replicas, ({ partition }) => partition.topic);
}

interface Measure {
  /** Compares brokers so that the emptiest sorts first. */
  readonly order: (a: BalancerBroker, b: BalancerBroker) => number;
  readonly isUneven: (source: BalancerBroker, target: BalancerBroker) => boolean;
  /** Plans to move replicas from `source` to `target`, if that makes the two brokers' loads more even. */
  readonly give: (source: BalancerBroker, target: BalancerBroker) => void;
}

function* giveAndTake(layout: PlannedReplicaLayout, measure: Measure): PausableComputation {
  const { serving } = layout;
  /**
   * Maps each broker that may still give replicas away to its dead ends: the brokers and racks that
   * can accept none of its replicas.
   */
  const sources = new Map(serving.map((broker) => [broker, new Set<BalancerBroker | string>()]));
  for (;;) {
    const source = serving.sort(measure.order).findLast((broker) => sources.has(broker));
    const deadEnds = source && sources.get(source);
    if (source === undefined || deadEnds === undefined) return;
    const before = layout.moves;
    for (const target of serving) {
      if (deadEnds.has(target) || deadEnds.has(target.rack)) continue;
      if (!measure.isUneven(source, target)) continue;
      measure.give(source, target);
      if (layout.moves > before) break;
      const mayEnter = source.movable.some((replica) => layout.keepsRacks(replica, target));
      deadEnds.add(mayEnter ? target : target.rack);
      yield layout.steps();
    }
    if (layout.moves === before) sources.delete(source);
    yield layout.steps(serving.length);
  }
}

/** Returns a sample of a broker's replicas that could be reassigned to `target`. Empty only if there are none. */
function sampleOf(
  layout: PlannedReplicaLayout,
  { movable }: BalancerBroker,
  target: BalancerBroker,
): BalancerReplica[] {
  const stride = STRIDE % movable.length;
  const sample: BalancerReplica[] = [];
  for (let at = 0; at < movable.length && sample.length < SAMPLE; at++) {
    const replica = movable[((layout.moves * SAMPLE + at) * stride) % movable.length];
    if (replica !== undefined && layout.canMove(replica, target)) sample.push(replica);
    if (at >= 4 * SAMPLE && sample.length > 0) break;
  }
  return sample;
}

interface Pair {
  readonly heavy: BalancerBroker;
  readonly light: BalancerBroker;
  readonly mean: number;
  /** Whether to allow only replica swaps that add no data copying to the rebalance plan. */
  readonly isFree: boolean;
  readonly isApart: Measure['isUneven'];
}

/**
 * Evens out the disk usage of two brokers. Swaps replicas of the fuller broker, the largest first,
 * for replicas of the emptier broker, the smallest first.
 */
function swap(
  layout: PlannedReplicaLayout,
  pair: Pair,
  large: readonly BalancerReplica[],
  small: readonly BalancerReplica[],
): void {
  const { heavy, light, mean, isFree } = pair;
  const bytesOf = (replica: BalancerReplica | undefined): number => replica?.partition.bytes ?? 0;
  // The least improvement that justifies a swap of replicas, in bytes. Partition sizes keep
  // changing, so without a minimum the balancer would always find another tiny swap to make.
  const gainLeast = isFree ? 0 : (heavy.bytes - light.bytes) / (4 * heavy.replicas);
  /**
   * Whether disk usage gets sufficiently more even if the fuller broker gives the replica `out` to
   * the emptier broker, and gets the replica `back`, if any, in exchange.
   */
  const isWorthIt = (out: BalancerReplica, back: BalancerReplica | undefined): boolean => {
    if (back === undefined && heavy.replicas <= light.replicas) return false;
    if (isFree && moveCostOf(out, light) + (back === undefined ? 0 : moveCostOf(back, heavy)) > 0)
      return false;
    const shift = bytesOf(out) - bytesOf(back);
    const gain = Math.min(shift, heavy.bytes - light.bytes - shift);
    return gain > Math.max(gainLeast, GAIN_MIN * (bytesOf(out) + bytesOf(back)));
  };
  const carryOut = (out: BalancerReplica, back: BalancerReplica | undefined): void => {
    layout.move(out, light, 'balance');
    if (back !== undefined) layout.move(back, heavy, 'balance');
  };
  // Shift only enough bytes to bring one of the two brokers to the cluster's mean disk usage.
  // Overshooting would need further replica swaps to correct.
  const toMean = Math.min(heavy.bytes - mean, mean - light.bytes);
  const wanted = Math.max(toMean, (heavy.bytes - light.bytes) / 4);

  // While the two brokers' disk usage differs widely, swap the fuller broker's largest replicas for
  // the emptier broker's smallest. Stop before more than `wanted` bytes are shifted.
  let shifted = 0;
  for (const [at, out] of large.entries()) {
    const back = small[at];
    const shift = bytesOf(out) - bytesOf(back);
    if (back === undefined || shifted + shift > wanted || !isWorthIt(out, back)) break;
    if (!pair.isApart(heavy, light) || !layout.fits(out, light) || !layout.fits(back, heavy)) break;
    carryOut(out, back);
    shifted += shift;
  }
  if (shifted > 0) return;

  // Swapping the largest replica for the smallest did not work. Instead, find the pair of replicas,
  // one on each broker, whose difference in size is closest to `wanted` bytes.
  const swaps: [BalancerReplica, BalancerReplica | undefined][] = [];
  let at = small.length - 1;
  for (const out of large) {
    while (at > 0 && bytesOf(small[at]) > bytesOf(out) - wanted) at--;
    for (const back of [undefined, small[at], small[at + 1]]) {
      if (isWorthIt(out, back)) swaps.push([out, back]);
    }
  }
  const best = minBy(swaps, ([out, back]) => [Math.abs(bytesOf(out) - bytesOf(back) - wanted)]);
  if (best !== undefined) carryOut(...best);
}

/**
 * The replicas of the source that can go to the target, the largest first. With `isFree`, only
 * those whose move adds the least copying to the plan.
 */
function offerOf(
  layout: PlannedReplicaLayout,
  source: BalancerBroker,
  target: BalancerBroker,
  isFree: boolean,
): BalancerReplica[] {
  const all = source.movable.filter((replica) => layout.canMove(replica, target));
  if (!isFree) return sortReplicasLargestFirst(all);
  const cheapest = all.reduce((cost, replica) => Math.min(cost, moveCostOf(replica, target)), 1);
  return sortReplicasLargestFirst(
    all.filter((replica) => moveCostOf(replica, target) === cheapest),
  );
}

export const meanBrokerLoad = (
  { serving }: PlannedReplicaLayout,
  what: 'replicas' | 'bytes',
): number => serving.reduce((sum, broker) => sum + broker[what], 0) / serving.length;
