/**
 * Measures data at a mirror's source that is not being copied: partitions that do not exist in this
 * cluster yet, and writes and consumption that continue there after a topic's promotion.
 */
import { ApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import { STRANDED_TOPIC_PREFIX } from '@relevo/domain/stranded-topics';
import type { ClusterImage } from '@relevo/controller/image';
import {
  mirrorCheckpointOf,
  isTopicStillMirrored,
  unpromotedMirrorTopic,
  topicsOfMirror,
} from '@relevo/controller/parts/mirrors';
import type { MirrorEntry, MirroredTopic } from '@relevo/controller/parts/mirrors';
import { topicTimelineOf } from '@relevo/controller/metadata/topic-image';
import type { MirrorProgress } from '@relevo/rpc/gen/cluster/mirror-peers';
import type { DescribedTopic } from '@relevo/rpc/gen/cluster/mirror-source';
import type { GroupOffsetSync, SourceGroup } from './group-offset-sync.ts';
import type { MirrorLink } from './mirror-link.ts';
import { describeMirrorSourceTopics } from './moments/ask-source.ts';
import { fetchSourceOffsets, topicsSelectedByMirror } from './source-topics.ts';
import type { SourceMetadata } from './source/source.ts';

/** A mirror, its connection to the source cluster, and a snapshot of that cluster's metadata. */
export interface MirrorSourceSnapshot {
  readonly link: MirrorLink;
  readonly mirror: MirrorEntry;
  readonly metadata: SourceMetadata;
}

interface TopicOffsetCount {
  readonly topic: string;
  readonly count: number;
}

/** Filters the source cluster's metadata: drops the topics that are themselves mirrors of this cluster's. */
export function withoutReverseMirrors(
  image: ClusterImage,
  metadata: SourceMetadata,
  described: ReadonlyMap<string, DescribedTopic> | undefined,
): SourceMetadata {
  const topics = [...metadata.topics].filter(([name]) => !isFollower(image, described?.get(name)));
  return { ...metadata, topics: new Map(topics) };
}

/** Throws if the two clusters have swapped roles, so that the former source now mirrors one of these topics. */
export async function checkNoReverseMirrors(
  image: ClusterImage,
  link: MirrorLink,
  entries: readonly MirroredTopic[],
): Promise<void> {
  const promoted = entries.filter(({ phase }) => phase === 'promoted');
  if (promoted.length === 0) return;
  // Ignore an unreachable source here. The caller contacts it next, and will report the error.
  const described = await describeMirrorSourceTopics(link.source, promoted).catch(() => undefined);
  const { name } = promoted.find((one) => isFollower(image, described?.get(one.name))) ?? {};
  if (name === undefined) return;
  throw new ApiError(
    'POLICY_VIOLATION',
    `the source now copies topic "${name}" from here: verify its mirror, at that site`,
  );
}

function isFollower(image: ClusterImage, topic: DescribedTopic | undefined): boolean {
  const [own, theirs] = [topic && image.topicsByName.get(topic.name), topic?.timeline];
  if (!own || !theirs || unpromotedMirrorTopic(image, own.id)) return false;
  return [theirs, ...theirs.ancestors].some(({ id }) => id === topicTimelineOf(own).id);
}

/**
 * Counts the offsets in source partitions that the mirror has not created in this cluster yet, for
 * example because it is paused. These offsets are part of the mirror's lag.
 */
export async function countUnmirroredOffsets(
  image: ClusterImage,
  { link, mirror, metadata }: MirrorSourceSnapshot,
): Promise<TopicOffsetCount[]> {
  const entries = entriesOf(image, mirror);
  const missing = [...metadata.topics.values()].flatMap((topic) => {
    const entry = entries.get(topic.name);
    if (entry === undefined) {
      const isNew = link.selectsTopic(topic.name) && !image.topicsByName.has(topic.name);
      return isNew && !topic.isInternal && !mirror.isClosed ? topic : [];
    }
    const copy = image.topicsById.get(entry.topicId);
    if (copy === undefined || !isTopicStillMirrored(entry) || entry.sourceTopicId !== topic.id)
      return [];
    return { ...topic, partitions: topic.partitions.slice(copy.partitions.length) };
  });
  const starts = await fetchSourceOffsets(link.source, missing, 'earliest');
  const ends = await fetchSourceOffsets(link.source, missing, 'latest');
  return countsAbove(ends, (topic, index) => starts.get(topic)?.[index] ?? 0);
}

/**
 * Counts, per topic, the offsets in the source cluster that were never copied, because promoting
 * the mirrored topic ended the copying. This includes partitions and topics that were created at
 * the source afterwards.
 */
export async function countStrandedOffsets(
  image: ClusterImage,
  { link, mirror, metadata }: MirrorSourceSnapshot,
): Promise<TopicOffsetCount[]> {
  const entries = entriesOf(image, mirror);
  const left = topicsSelectedByMirror(link, metadata).filter(({ name }) =>
    entries.has(name)
      ? entries.get(name)?.phase === 'promoted'
      : mirror.isClosed && !name.startsWith(STRANDED_TOPIC_PREFIX),
  );
  return countsAbove(await fetchSourceOffsets(link.source, left, 'latest'), (topic, partition) => {
    const entry = entries.get(topic);
    return entry && entry.sourceTopicId === metadata.topics.get(topic)?.id
      ? mirrorCheckpointOf(image, entry.topicId, partition).finalOffset
      : 0;
  });
}

/**
 * Describes the consumer groups that still read topics in the source cluster although the mirrored
 * copies here have been promoted (made writable).
 */
export async function groupsStillReadingSource(
  image: ClusterImage,
  { link, mirror, metadata }: MirrorSourceSnapshot,
  groupOffsets: GroupOffsetSync,
): Promise<Pick<MirrorProgress, 'strandedGroups' | 'lingeringGroups'>> {
  const promoted = entriesOf(image, mirror);
  for (const { name, topicId, sourceTopicId, phase } of promoted.values()) {
    const isSame = image.topicsById.has(topicId) && metadata.topics.get(name)?.id === sourceTopicId;
    if (phase !== 'promoted' || !isSame) promoted.delete(name);
  }
  const [stranded, lingering]: [string[], string[]] = [[], []];
  const judge = async ({ group, hasMembers, offsets }: SourceGroup): Promise<void> => {
    if (!offsets.some(({ topic }) => promoted.has(topic))) return;
    const here = await groupOffsets.localCommittedOffsets(group);
    // Ignore a group with no members at the source and no offsets in this cluster. It may belong to
    // a tool that nobody will migrate.
    if (here.size === 0 && !hasMembers) return;
    let repeats = 0;
    for (const { topic, partition, offset } of offsets) {
      const entry = promoted.get(topic);
      if (entry === undefined) continue;
      const { startOffset, finalOffset } = mirrorCheckpointOf(image, entry.topicId, partition);
      const from = here.get(partitionName(topic, partition)) ?? Math.max(startOffset, 0);
      repeats += Math.max(Math.min(offset, finalOffset) - from, 0);
    }
    if (repeats > 0)
      stranded.push(
        `group "${group}" is ${formatOffsetCount(repeats)} further in promoted topics at the source, and repeats those records here: ` +
          'stop its consumers there, and move its offsets here: see "relevo group reset-offsets --help"',
      );
    // Warn about members left at the source only if all the group's offsets are in promoted topics.
    // Otherwise those members may be reading just the other topics.
    else if (hasMembers && offsets.every(({ topic }) => promoted.has(topic)))
      lingering.push(
        `group "${group}" still has members at the source, which miss what is written here: unless they have just stopped, move them`,
      );
  };
  const all = new Set(metadata.topics.keys());
  await Promise.all((promoted.size > 0 ? await groupOffsets.read(link, all) : []).map(judge));
  return { strandedGroups: stranded, lingeringGroups: lingering };
}

export const formatOffsetCount = (count: number): string =>
  `${count} ${count === 1 ? 'offset' : 'offsets'}`;

export const totalOffsetCount = (counts: readonly TopicOffsetCount[]): number =>
  counts.reduce((sum, { count }) => sum + count, 0);

const entriesOf = (image: ClusterImage, { name }: MirrorEntry): Map<string, MirroredTopic> =>
  new Map(topicsOfMirror(image, name).map((one) => [one.name, one]));

function countsAbove(
  ends: ReadonlyMap<string, readonly number[]>,
  floorOf: (topic: string, index: number) => number,
): TopicOffsetCount[] {
  return [...ends].flatMap(([topic, ofTopic]) => {
    const count = ofTopic.reduce(
      (sum, end, index) => sum + Math.max(end - Math.max(floorOf(topic, index), 0), 0),
      0,
    );
    return count > 0 ? { topic, count } : [];
  });
}
