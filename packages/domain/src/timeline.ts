/**
 * A timeline is one history of a topic: on it, a partition and an offset always mean the same record.
 * A mirror's copy is on the timeline of its source. A promotion, a failover or a restore starts a
 * new timeline, because the offsets after it may also have been used for other records:
 *
 *     timeline A   0 ───────── 70 ── 75        the old site took five more records
 *     timeline B                └─────── 90    ancestor A, which ends at 70
 *
 * PostgreSQL uses the same concept. An application that stores offsets outside the cluster stores
 * the timeline id with them, so that it can later check whether they are still valid.
 */

/**
 * Each failover or restore starts a new timeline (a branch of the topic's history). A topic
 * remembers at most this many earlier timelines: its very first, and the most recent ones.
 */
const ANCESTORS_MAX = 32;

export interface TopicTimeline {
  /** The UUID of this branch of a topic's history. The first branch has the id of the topic. */
  readonly id: string;
  /** The earlier timelines of the topic, the oldest first. */
  readonly ancestors: readonly TimelineAncestor[];
}

/**
 * The point at which two histories of a topic diverge, after a failover or restore. The offset
 * arrays are indexed by partition, and a missing entry means 0.
 */
export interface TimelineFork {
  /** For each partition, the offset below which both histories of the topic have identical batches. */
  readonly ends: readonly number[];
  /**
   * Each partition's last stable offset at the failover or restore. A transaction that began below
   * it has the same outcome in the topic's old history and in its new one.
   */
  readonly stables: readonly number[];
  /** The producer ids of the open transactions that the failover or restore committed. The rest were aborted. */
  readonly committed: readonly number[];
  /**
   * Whether the failover or restore kept a consistent snapshot of all partitions: no transaction is
   * partly lost, and committed offsets match the records. False after a failover from Kafka.
   */
  readonly isConsistent: boolean;
}

export interface TimelineAncestor extends TimelineFork {
  readonly id: string;
}

/** Returns the timeline of a topic that was never failed over or restored. It is implied, so it is never stored. */
export const firstTimeline = (topicId: string): TopicTimeline => ({ id: topicId, ancestors: [] });

/** A topic's id, and its history of failovers and restores. */
export interface TopicHistory {
  readonly topicId: string;
  readonly timeline: TopicTimeline;
}

/** A consumer's next offset to read, with the id of the timeline (topic history) that the offset belongs to. */
export interface TimelinePosition {
  readonly id: string;
  readonly partition: number;
  readonly offset: number;
}

/**
 * Whether a consumer's saved offset is still valid after the topic's failovers and restores.
 * - `shared`: the topic still has every record that the consumer has read.
 * - `forked`: records read from offset `from` on may be lost. Continue reading at `resumeAt`.
 * - `unrelated`: the offset belongs to another topic, or to an unknown history of this one.
 */
export type TimelinePositionCheck =
  | { readonly kind: 'shared' | 'unrelated' }
  | { readonly kind: 'forked'; readonly from: number; readonly resumeAt: number };

/**
 * Checks whether a consumer's saved offset is still valid, or a failover or restore may have lost
 * records before it.
 */
export function checkTimelinePosition(
  topic: TopicHistory,
  { id, partition, offset }: TimelinePosition,
): TimelinePositionCheck {
  const forks = timelineForksSince(topic, id);
  if (forks?.[0] === undefined) return { kind: forks ? 'shared' : 'unrelated' };
  const [from = 0, end = 0] = [forks[0].stables[partition], forks[0].ends[partition]];
  return offset <= from
    ? { kind: 'shared' }
    : { kind: 'forked', from, resumeAt: Math.min(offset, end) };
}

/** Returns the topic's failovers, promotions and restores since timeline `id`; undefined if `id` is unknown. */
export function timelineForksSince(
  topic: TopicHistory,
  id: string,
): readonly TimelineAncestor[] | undefined {
  const at = timelineIdsOf(topic).indexOf(id);
  return at < 0 ? undefined : topic.timeline.ancestors.slice(at);
}

/**
 * A topic gets a new timeline id at each failover or restore. This returns all those ids, oldest
 * first. It includes the topic id, which older clients save in place of a timeline id.
 */
export function timelineIdsOf({ topicId, timeline }: TopicHistory): string[] {
  const earlier = new Set([...timeline.ancestors.map(({ id }) => id), topicId]);
  earlier.delete(timeline.id);
  return [...earlier, timeline.id];
}

/** Creates the timeline after a failover or restore. It shares the history of `parent` up to the offsets in `fork`. */
export function branchTimeline(
  parent: TopicTimeline,
  id: string,
  fork: TimelineFork,
): TopicTimeline {
  const { ends, stables, committed, isConsistent } = fork;
  const ancestors = [
    ...parent.ancestors.map((one) => ({ ...one, ...earlierOf(one, fork) })),
    { id: parent.id, ends, stables, committed, isConsistent },
  ];
  ancestors.splice(1, Math.max(ancestors.length - ANCESTORS_MAX, 0));
  return { id, ancestors };
}

/** Returns the offsets at which two histories of a topic diverge, or undefined if they have no common ancestor. */
export function timelineForkBetween(
  own: TopicTimeline,
  other: TopicTimeline,
): TimelineFork | undefined {
  const inOther = (id: string): TimelineAncestor | undefined =>
    other.ancestors.find((one) => one.id === id);
  const direct = inOther(own.id) ?? own.ancestors.find(({ id }) => id === other.id);
  if (direct !== undefined) return direct;
  const shared = own.ancestors.findLast(({ id }) => inOther(id));
  const theirs = shared && inOther(shared.id);
  return shared && theirs && earlierOf(theirs, shared);
}

/** Lowers each partition's divergence offsets in `fork` to at most those in `limit`. */
function earlierOf(fork: TimelineFork, limit: TimelineFork): TimelineFork {
  const lowest = (which: 'ends' | 'stables'): number[] =>
    fork[which].map((offset, partition) => Math.min(offset, limit[which][partition] ?? 0));
  const [ends, stables] = [lowest('ends'), lowest('stables')];
  const isCut = ends.some((end, partition) => end !== fork.ends[partition]);
  const committed = fork.committed.filter((id) => !isCut || limit.committed.includes(id));
  return { ends, stables, committed, isConsistent: fork.isConsistent };
}
