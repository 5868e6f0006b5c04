/**
 * Computes how fast a leader may copy its logs to the new replicas of reassignments. The limits are
 * the reassignment's own rate and Kafka's replication throttles. Leaders divide a shared limit
 * without talking to each other: one that feeds 2 of 5 new replicas uses 2/5 of the rate.
 */
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { isBrokerEligibleToLead } from '../image.ts';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '../image.ts';
import { addingReplicasOf } from './moves.ts';
import { movingPartitions } from '../metadata/moving-partitions.ts';

type Side = 'leader' | 'follower';

/** `leader.` or `follower.replication.throttled.rate` of a broker; undefined: it has none. */
export type ReplicationThrottleLookup = (broker: BrokerId, side: Side) => number | undefined;

export interface LeaderReplicaCopies {
  readonly copies: readonly {
    readonly topicId: string;
    readonly partition: number;
    readonly target: BrokerId;
    /** The ids of the rate limits that apply to copying this new replica. Each id is a key of `shares`. */
    readonly limits: readonly string[];
  }[];
  /** The bytes per second that this leader may use of each rate limit, which it may share with other leaders. */
  readonly shares: ReadonlyMap<string, number>;
}

export function replicaCopiesLedBy(
  image: ClusterImage,
  id: BrokerId,
  throttleOf: ReplicationThrottleLookup,
): LeaderReplicaCopies {
  const copies: LeaderReplicaCopies['copies'][number][] = [];
  const counts = new Map<string, { readonly rate: number; all: number; here: number }>();
  const throttles = new Map<string, number | undefined>();
  for (const { topic, partition, placement, move } of movingPartitions(image)) {
    const { leader, isr } = placement;
    for (const target of addingReplicasOf(placement)) {
      if (isr.includes(target) || leader === NO_BROKER) continue;
      const rates = new Map<string, number>();
      if (move.bytesPerSecond > 0) rates.set(`move ${move.limitId}`, move.bytesPerSecond);
      for (const side of ['leader', 'follower'] as const) {
        const broker = side === 'leader' ? leader : target;
        const listed = throttledReplicas(topic)[side];
        if (!listed.has('*') && !listed.has(`${partition}:${broker}`)) continue;
        const key = `${side} ${broker}`;
        if (!throttles.has(key)) throttles.set(key, throttleOf(broker, side));
        const rate = throttles.get(key);
        if (rate !== undefined) rates.set(key, rate);
      }
      if (leader === id)
        copies.push({ topicId: topic.id, partition, target, limits: [...rates.keys()] });
      // Throttle rates are divided among the replicas being copied. Skip a replica whose broker is
      // unavailable, because its share would go unused.
      if (!isBrokerEligibleToLead(image, target)) continue;
      for (const [key, rate] of rates) {
        const count = counts.getOrInsertComputed(key, () => ({ rate, all: 0, here: 0 }));
        count.all += 1;
        if (leader === id) count.here += 1;
      }
    }
  }
  const shares = new Map<string, number>();
  for (const [key, { rate, all, here }] of counts)
    if (here > 0) shares.set(key, (rate * here) / all);
  return { copies, shares };
}

const parsed = new WeakMap<LiveOrSoftDeletedTopic['config'], Record<Side, ReadonlySet<string>>>();

/**
 * The topic's lists of throttled leaders and followers. Each item is `partition:broker`, or `*`.
 */
function throttledReplicas({ config }: LiveOrSoftDeletedTopic): Record<Side, ReadonlySet<string>> {
  const listOf = (side: Side): ReadonlySet<string> =>
    new Set(config.get(`${side}.replication.throttled.replicas`)?.match(/[^\s,]+/g));
  const lists = parsed.get(config) ?? { leader: listOf('leader'), follower: listOf('follower') };
  parsed.set(config, lists);
  return lists;
}
