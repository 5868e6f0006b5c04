/**
 * Evens out the brokers' disk usage by simulated annealing. If a few partitions are very large, no
 * single swap of replicas between two brokers may help, although a series of swaps would. So this
 * tries random swaps, and accepts even some that make the balance worse. The result is used only if
 * disk usage is even, and either was uneven before or now needs fewer replicas to be copied.
 */
import { isUnbalanced, meanBrokerLoad } from './balancing.ts';
import type { BalanceTolerance } from './balancing.ts';
import { moveCostOf } from './layout.ts';
import type {
  BalancerBroker,
  PlannedReplicaLayout,
  BalancerReplica,
  PausableComputation,
} from './layout.ts';

/** The most random swaps of replicas between brokers that simulated annealing tries. */
const TRIES = 100_000;
/** Simulated annealing is skipped above this many partitions, where its few random swaps would not help. */
const PARTITIONS_MAX = 1000;
/**
 * The search for even disk usage stops at a plan that copies at most 10 % more replicas than the
 * minimum. Further random swaps would save little, and spread topics less evenly over the brokers.
 */
const COPIES_ENOUGH = 1.1;
/** The temperature of simulated annealing: the higher it is, the more often a worse placement is accepted. */
const TEMPERATURE = 0.25;
/**
 * The weight of uneven disk usage in the cost function of simulated annealing, in which copying one
 * replica costs 1. The weight rises from `first` to `last` in the course of the search.
 */
const WEIGHT = { first: 2, last: 200 } as const;

/**
 * Searches by simulated annealing for a replica placement that evens out the brokers' disk usage.
 * It aims to copy hardly more than `fewest` replicas: the number that the rebalance would copy if
 * disk usage did not matter.
 */
export function* annealPlacement(
  layout: PlannedReplicaLayout,
  tolerance: BalanceTolerance,
  fewest: number,
): PausableComputation {
  const { serving, partitions } = layout;
  if (fewest === 0 || partitions.length > PARTITIONS_MAX || isHopeless(layout, tolerance)) return;
  const replicas = serving.flatMap(({ movable }) => movable);
  const places = (): Map<BalancerReplica, BalancerBroker> =>
    new Map(replicas.map((one) => [one, one.broker]));
  const most = (): number => Math.max(...serving.map(({ bytes }) => bytes));
  const copiesIfEven = (): number =>
    isUnbalanced(most(), Math.min(...serving.map(({ bytes }) => bytes)), tolerance)
      ? Infinity
      : layout.copies;
  let best = { copies: copiesIfEven(), places: places() };
  if (best.copies <= COPIES_ENOUGH * fewest) return;

  // The search penalizes brokers whose disk usage is outside a range around the mean. The range is
  // shifted upwards if the fullest broker is already well above the mean.
  const mean = meanBrokerLoad(layout, 'bytes');
  const { share } = tolerance;
  const top = Math.min(Math.max(most() / mean, 1 + 0.45 * share), 1 + 0.7 * share);
  const outside = (bytes: number): number =>
    Math.max(0, bytes / mean - top, top / (1 + share) - bytes / mean);
  const random = randomNumbers();
  const pick = (): BalancerReplica | undefined => replicas[Math.floor(random() * replicas.length)];

  for (let tried = 0; tried < TRIES && best.copies > COPIES_ENOUGH * fewest; tried++) {
    if (tried % 100 === 0) yield layout.steps(100);
    const out = pick();
    const other = pick();
    if (out === undefined || other === undefined || out.broker === other.broker) continue;
    const source = out.broker;
    const target = other.broker;
    // Try swapping two replicas: `out` goes to the broker `target`, and `back` to the broker
    // `source`. If `source` has more replicas than `target`, sometimes move only `out`.
    const back = source.replicas > target.replicas && random() < 0.5 ? undefined : other;
    const shift = out.partition.bytes - (back?.partition.bytes ?? 0);
    const before = outside(source.bytes) + outside(target.bytes);
    const after = outside(source.bytes - shift) + outside(target.bytes + shift);
    const weight = WEIGHT.first * (WEIGHT.last / WEIGHT.first) ** (tried / TRIES);
    const copies = moveCostOf(out, target) + (back === undefined ? 0 : moveCostOf(back, source));
    if (copies + weight * (after - before) > -TEMPERATURE * Math.log(random())) continue;
    if (!layout.canMove(out, target) || (back && !layout.canMove(back, source))) continue;
    layout.move(out, target, 'balance');
    if (back !== undefined) layout.move(back, source, 'balance');
    if (layout.copies < best.copies && copiesIfEven() < best.copies) {
      best = { copies: layout.copies, places: places() };
    }
  }
  for (const [replica, broker] of best.places) {
    if (replica.broker !== broker) layout.move(replica, broker, 'balance');
  }
  for (const partition of partitions) {
    layout.forgetIfBack(partition);
    yield 1;
  }
}

/**
 * Whether simulated annealing has no chance to balance the brokers: rack or disk constraints keep
 * their replica counts uneven, or the partition sizes allow no even spread of bytes.
 */
function isHopeless(layout: PlannedReplicaLayout, tolerance: BalanceTolerance): boolean {
  const counts = layout.serving.map(({ replicas }) => replicas);
  const sizes = layout.partitions.map(({ bytes }) => bytes);
  const [few, many] = [Math.min(...counts), Math.max(...counts)];
  const [small, large] = [Math.min(...sizes), Math.max(...sizes)];
  const fullestAtLeast = Math.max(many * small, large + (few - 1) * small);
  const emptiestAtMost = Math.min(few * large, meanBrokerLoad(layout, 'bytes'));
  return many - few > 1 || isUnbalanced(fullestAtLeast, emptiestAtMost, tolerance);
}

/**
 * Returns a source of pseudo-random numbers between 0 and 1. Its seed is fixed, so equal clusters
 * get equal plans.
 */
function randomNumbers(): () => number {
  let state = 1;
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) | 0;
    return state / 2 ** 32 + 0.5;
  };
}
