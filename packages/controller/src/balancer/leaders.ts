/**
 * Evens out how many partitions each broker is the preferred leader of, within the limits of
 * `leader.preferred.racks`. This only reorders replica lists, so no data is copied.
 *
 * Broker A, which leads the most partitions, hands one to a broker B that leads at least two fewer.
 * If B replicates none of A's partitions, A hands one to C, and C hands another to B.
 */
import { defined } from '@relevo/base/assert';
import type { LiveOrSoftDeletedTopic } from '../image.ts';
import { leaderRackRank } from '../topics/racks.ts';
import { isUnbalanced } from './balancing.ts';
import type { BalanceTolerance } from './balancing.ts';
import { minBy } from './layout.ts';
import type {
  BalancerBroker,
  PlannedReplicaLayout,
  BalancerPartition,
  BalancerReplica,
  PausableComputation,
} from './layout.ts';

/**
 * How many candidate partitions the balancer compares when it picks a leadership to transfer from
 * one broker to another.
 */
const SAMPLE = 32;

interface Leader {
  readonly broker: BalancerBroker;
  count: number;
  readonly topics: Map<LiveOrSoftDeletedTopic, number>;
  /** For each other broker, the partitions in which it could replace this broker as the preferred leader. */
  readonly offers: Map<Leader, Set<BalancerPartition>>;
}

export function* balanceLeaders(
  layout: PlannedReplicaLayout,
  tolerance: BalanceTolerance,
  mayReorder: (partition: BalancerPartition) => boolean,
): PausableComputation {
  const leaders = new Map<BalancerBroker, Leader>(
    layout.serving.map((broker) => [
      broker,
      { broker, count: 0, topics: new Map(), offers: new Map() },
    ]),
  );
  const count = (partition: BalancerPartition, sign: 1 | -1): void => {
    const [first, ...followers] = candidatesOf(partition).map(({ broker }) => leaders.get(broker));
    if (first === undefined) return;
    first.count += sign;
    first.topics.set(partition.topic, (first.topics.get(partition.topic) ?? 0) + sign);
    for (const follower of mayReorder(partition) ? followers : []) {
      if (follower === undefined) continue;
      const offer = first.offers.get(follower) ?? new Set();
      if (sign > 0) first.offers.set(follower, offer.add(partition));
      else if (offer.delete(partition) && offer.size === 0) first.offers.delete(follower);
    }
  };
  // List the partitions that are being reassigned anyway first, so that they are chosen first.
  // Changing their preferred leader costs no additional reassignment.
  for (const isChanged of [true, false]) {
    for (const partition of layout.partitions) {
      if (isChanged === (partition.reason !== undefined)) count(partition, 1);
      yield 1;
    }
  }

  const lead = (partition: BalancerPartition, { broker }: Leader): void => {
    const { replicas } = partition;
    const at = replicas.findIndex((replica) => replica.broker === broker);
    count(partition, -1);
    replicas.unshift(...replicas.splice(at, 1));
    count(partition, 1);
    partition.reason ??= 'balance';
  };

  // For each partition that is being reassigned anyway, prefer as leader the broker that leads the
  // fewest partitions of that topic. This gives a new broker leaderships in every topic.
  for (const partition of layout.partitions) {
    yield 1;
    if (partition.reason === undefined || !mayReorder(partition)) continue;
    const ofTopic = (leader: Leader): number => leader.topics.get(partition.topic) ?? 0;
    const candidates = candidatesOf(partition).flatMap(({ broker }) => leaders.get(broker) ?? []);
    const best = minBy(candidates, (leader) => [ofTopic(leader), leader.count]);
    const [first] = candidates;
    if (first && best && ofTopic(first) > ofTopic(best) + 1) lead(partition, best);
  }

  const sources = new Set(leaders.values());
  for (;;) {
    const source = minBy(sources, (leader) => [-leader.count]);
    const fewest = minBy(leaders.values(), (leader) => [leader.count]);
    if (source === undefined || fewest === undefined) return;
    if (!isUnbalanced(source.count, fewest.count, tolerance)) return;
    const chain = yield* chainFrom(source, tolerance);
    if (chain.length === 0) sources.delete(source);
    for (const [from, to] of chain) lead(bestOffer(from, to), to);
    yield leaders.size + chain.length * SAMPLE;
  }
}

/**
 * Returns the replicas that may become the preferred leader: those whose rack ranks highest in
 * `leader.preferred.racks`, or all replicas if that is not set.
 */
function candidatesOf({ replicas, racks }: BalancerPartition): readonly BalancerReplica[] {
  if (racks.preferred.length === 0) return replicas;
  const best = Math.min(...replicas.map(({ broker }) => leaderRackRank(broker.id, racks)));
  return replicas.filter(({ broker }) => leaderRackRank(broker.id, racks) === best);
}

/**
 * Finds a shortest chain of leadership transfers from `source` to a broker with fewer leaders, by
 * breadth-first search. The result is empty if there is none.
 */
function* chainFrom(
  source: Leader,
  tolerance: BalanceTolerance,
): PausableComputation<[Leader, Leader][]> {
  const chains = new Map<Leader, [Leader, Leader][]>([[source, []]]);
  for (const [from, chain] of chains) {
    const end = minBy(from.offers, ([to, [first]]) => [
      isUnbalanced(source.count, to.count, tolerance) ? 0 : 1,
      first?.reason === undefined ? 1 : 0,
      to.count,
    ])?.[0];
    yield from.offers.size;
    if (end !== undefined && isUnbalanced(source.count, end.count, tolerance)) {
      return [...chain, [from, end]];
    }
    for (const to of from.offers.keys()) {
      if (!chains.has(to)) chains.set(to, [...chain, [from, to]]);
    }
  }
  return [];
}

/**
 * Chooses a partition whose preferred leader changes from broker `from` to broker `to`. Partitions
 * that are being reassigned anyway come first, then topics in which `from` leads far more than
 * `to`.
 */
function bestOffer(from: Leader, to: Leader): BalancerPartition {
  const sample: BalancerPartition[] = [];
  for (const partition of from.offers.get(to) ?? []) if (sample.push(partition) === SAMPLE) break;
  const best = minBy(sample, ({ reason, topic }) => [
    reason === undefined ? 1 : 0,
    (to.topics.get(topic) ?? 0) - (from.topics.get(topic) ?? 0),
  ]);
  return defined(best, 'each link of a chain has a partition');
}
