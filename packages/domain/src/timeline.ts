/**
 * A timeline is one history of a topic: on it, a partition and an offset always mean the same record.
 * A mirror's copy is on the timeline of its source. A promotion, a failover or a restore starts a
 * new timeline, because the offsets after it may also have been used for other records:
 *
 *     timeline A   0 ───────── 70 ── 75        the old site took five more records
 *     timeline B                └─────── 90    ancestor A, which ends at 70
 *
 * PostgreSQL has the same notion. Whoever keeps an offset outside of the cluster keeps the
 * timeline's id with it, and can then tell whether the offset still holds.
 */

/** The most ancestor timelines that a topic keeps: its first one, and the latest ones. */
const ANCESTORS_MAX = 32;

export interface Timeline {
  /** A UUID. A topic's first timeline has the id of the topic. */
  readonly id: string;
  /** The earlier timelines of the topic, the oldest first. */
  readonly ancestors: readonly Ancestor[];
}

/** Where a timeline leaves another. The offsets are by partition; a partition without one has 0. */
export interface Fork {
  /** Both timelines have the same batches below these offsets. */
  readonly ends: readonly number[];
  /** One offset per partition: transactions that begin below it have the same outcome on both timelines. */
  readonly stables: readonly number[];
  /** These producers' open transactions were committed at the fork. All others were aborted. */
  readonly committed: readonly number[];
  /**
   * Whether the fork is one moment of the whole cluster, so that transactions are whole, and the
   * offsets of groups fit the records. A failover from Kafka is not.
   */
  readonly isConsistent: boolean;
}

export interface Ancestor extends Fork {
  readonly id: string;
}

/** Returns the timeline with which a topic is created. It is neither stored nor sent to clients. */
export const firstTimeline = (topicId: string): Timeline => ({ id: topicId, ancestors: [] });

/** A topic as a client sees it. */
export interface TopicHistory {
  readonly topicId: string;
  readonly timeline: Timeline;
}

/** A consumer's next offset to read, with the id of the timeline (topic history) that the offset belongs to. */
export interface TimelinePosition {
  readonly id: string;
  readonly partition: number;
  readonly offset: number;
}

/**
 * - `shared`: the topic has all that the reader has taken.
 * - `forked`: it may lack what the reader has taken since `from`. Its new records begin at `resumeAt`.
 * - `unrelated`: the position is from another topic, or from a timeline that this one does not know.
 */
export type PositionCheck =
  | { readonly kind: 'shared' | 'unrelated' }
  | { readonly kind: 'forked'; readonly from: number; readonly resumeAt: number };

/** Says what a stored position means in the topic as it is now. */
export function checkPosition(
  topic: TopicHistory,
  { id, partition, offset }: TimelinePosition,
): PositionCheck {
  const forks = forksSince(topic, id);
  if (forks?.[0] === undefined) return { kind: forks ? 'shared' : 'unrelated' };
  const [from = 0, end = 0] = [forks[0].stables[partition], forks[0].ends[partition]];
  return offset <= from
    ? { kind: 'shared' }
    : { kind: 'forked', from, resumeAt: Math.min(offset, end) };
}

/** Returns the topic's failovers, promotions and restores since timeline `id`; undefined if `id` is unknown. */
export function forksSince(topic: TopicHistory, id: string): readonly Ancestor[] | undefined {
  const at = idsOf(topic).indexOf(id);
  return at < 0 ? undefined : topic.timeline.ancestors.slice(at);
}

/**
 * Returns the ids by which readers may know the topic, the oldest first. The topic's own id is among
 * them, because programs that know no timelines store that.
 */
export function idsOf({ topicId, timeline }: TopicHistory): string[] {
  const earlier = new Set([...timeline.ancestors.map(({ id }) => id), topicId]);
  earlier.delete(timeline.id);
  return [...earlier, timeline.id];
}

/** Returns a new timeline with this id, which leaves `parent` at `fork`. */
export function branch(parent: Timeline, id: string, fork: Fork): Timeline {
  const { ends, stables, committed, isConsistent } = fork;
  const ancestors = [
    ...parent.ancestors.map((one) => ({ ...one, ...earlierOf(one, fork) })),
    { id: parent.id, ends, stables, committed, isConsistent },
  ];
  ancestors.splice(1, Math.max(ancestors.length - ANCESTORS_MAX, 0));
  return { id, ancestors };
}

/** Finds where two different timelines part. Returns undefined if they share no history. */
export function forkBetween(own: Timeline, other: Timeline): Fork | undefined {
  const inOther = (id: string): Ancestor | undefined =>
    other.ancestors.find((one) => one.id === id);
  const direct = inOther(own.id) ?? own.ancestors.find(({ id }) => id === other.id);
  if (direct !== undefined) return direct;
  const shared = own.ancestors.findLast(({ id }) => inOther(id));
  const theirs = shared && inOther(shared.id);
  return shared && theirs && earlierOf(theirs, shared);
}

/** Lowers each partition's offsets in `fork` to at most those in `limit`. */
function earlierOf(fork: Fork, limit: Fork): Fork {
  const lowest = (which: 'ends' | 'stables'): number[] =>
    fork[which].map((offset, partition) => Math.min(offset, limit[which][partition] ?? 0));
  const [ends, stables] = [lowest('ends'), lowest('stables')];
  const isCut = ends.some((end, partition) => end !== fork.ends[partition]);
  const committed = fork.committed.filter((id) => !isCut || limit.committed.includes(id));
  return { ends, stables, committed, isConsistent: fork.isConsistent };
}
