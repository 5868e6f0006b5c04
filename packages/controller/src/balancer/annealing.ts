/**
 * The planner's last resort for evening out the bytes per broker. Where a few large partitions
 * dominate, no single swap helps, but another choice of several replicas does. Simulated annealing
 * looks for it with random swaps, and also accepts some that make things worse. The layout changes
 * only if that makes the bytes even, or leaves fewer replicas to copy.
 */
import { isUneven, meanOf } from './evening.ts';
import type { Tolerance } from './evening.ts';
import { costOf } from './layout.ts';
import type { Broker, Layout, Replica, Steps } from './layout.ts';

/** The most random swaps that the search tries. A constant keeps the planner's time linear. */
const TRIES = 100_000;
/** Simulated annealing is skipped above this many partitions, where its few random swaps would not help. */
const PARTITIONS_MAX = 1000;
/**
 * Simulated annealing stops once the bytes per broker are even and the plan copies no more than
 * this factor times the minimum number of replicas. Further random swaps might save a few copies,
 * but would spread each topic less evenly over the brokers.
 */
const COPIES_ENOUGH = 1.1;
/** A swap that adds one replica to copy is accepted with probability e^(-1 / TEMPERATURE). */
const TEMPERATURE = 0.25;
/**
 * The weight of uneven disk usage in the cost function of simulated annealing, in which copying one
 * replica costs 1. The weight rises from `first` to `last` in the course of the search.
 */
const WEIGHT = { first: 2, last: 200 } as const;

/**
 * Searches by simulated annealing for a replica placement that gives all brokers about the same
 * bytes, and needs few replicas to be copied. `fewest` is the baseline: the number of copies that
 * the plan needed before it began to balance bytes.
 */
export function* anneal(layout: Layout, tolerance: Tolerance, fewest: number): Steps {
  const { serving, partitions } = layout;
  if (fewest === 0 || partitions.length > PARTITIONS_MAX || isHopeless(layout, tolerance)) return;
  const replicas = serving.flatMap(({ movable }) => movable);
  const places = (): Map<Replica, Broker> => new Map(replicas.map((one) => [one, one.broker]));
  const most = (): number => Math.max(...serving.map(({ bytes }) => bytes));
  const copiesIfEven = (): number =>
    isUneven(most(), Math.min(...serving.map(({ bytes }) => bytes)), tolerance)
      ? Infinity
      : layout.copies;
  let best = { copies: copiesIfEven(), places: places() };
  if (best.copies <= COPIES_ENOUGH * fewest) return;

  // The search penalizes brokers whose disk usage is outside a range around the mean. The range is
  // shifted upwards if the fullest broker is already well above the mean.
  const mean = meanOf(layout, 'bytes');
  const { share } = tolerance;
  const top = Math.min(Math.max(most() / mean, 1 + 0.45 * share), 1 + 0.7 * share);
  const outside = (bytes: number): number =>
    Math.max(0, bytes / mean - top, top / (1 + share) - bytes / mean);
  const random = randomNumbers();
  const pick = (): Replica | undefined => replicas[Math.floor(random() * replicas.length)];

  for (let tried = 0; tried < TRIES && best.copies > COPIES_ENOUGH * fewest; tried++) {
    if (tried % 100 === 0) yield layout.steps(100);
    const out = pick();
    const other = pick();
    if (out === undefined || other === undefined || out.broker === other.broker) continue;
    const source = out.broker;
    const target = other.broker;
    // `out` moves from `source` to `target`, and `back` moves the other way in exchange. If
    // `source` has more replicas than `target`, half of the tries move nothing back.
    const back = source.replicas > target.replicas && random() < 0.5 ? undefined : other;
    const shift = out.partition.bytes - (back?.partition.bytes ?? 0);
    const before = outside(source.bytes) + outside(target.bytes);
    const after = outside(source.bytes - shift) + outside(target.bytes + shift);
    const weight = WEIGHT.first * (WEIGHT.last / WEIGHT.first) ** (tried / TRIES);
    const copies = costOf(out, target) + (back === undefined ? 0 : costOf(back, source));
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
function isHopeless(layout: Layout, tolerance: Tolerance): boolean {
  const counts = layout.serving.map(({ replicas }) => replicas);
  const sizes = layout.partitions.map(({ bytes }) => bytes);
  const [few, many] = [Math.min(...counts), Math.max(...counts)];
  const [small, large] = [Math.min(...sizes), Math.max(...sizes)];
  const fullestAtLeast = Math.max(many * small, large + (few - 1) * small);
  const emptiestAtMost = Math.min(few * large, meanOf(layout, 'bytes'));
  return many - few > 1 || isUneven(fullestAtLeast, emptiestAtMost, tolerance);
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
