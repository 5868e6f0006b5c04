/**
 * Finds each partition's lowest committed offset over all groups, so that retention can keep unread
 * records. This must be fast: it runs every few seconds, over up to a million offsets.
 */
import { ZERO_UUID } from '@relevo/base/ids';
import type { CommittedOffsets, TopicCommittedOffsets } from './committed-offsets.ts';
import type { LowestCommittedOffset } from './group-calls.ts';
import type { TopicCatalog } from './topic-catalog.ts';

/** Sparse arrays, indexed by partition: the lowest committed offset, and the group that has it. */
interface LowestInTopic {
  readonly offsets: number[];
  readonly groups: string[];
}

export type GroupWithSubscribedTopics = readonly [group: string, topics: ReadonlySet<string>];

/** Finds each partition's lowest committed offset. A subscribed group that has not committed counts as offset 0. */
export function lowestCommittedOffsets(
  committed: CommittedOffsets,
  catalog: TopicCatalog,
  names: ReadonlySet<string>,
  live: Iterable<GroupWithSubscribedTopics>,
): readonly LowestCommittedOffset[] {
  const topics = [...names].flatMap((name) => catalog.find(name) ?? []);
  const lowest = topics.map((): LowestInTopic => ({ offsets: [], groups: [] }));
  const subscriptions = new Map(live);
  for (const group of new Set([...committed.groupIds(), ...subscriptions.keys()])) {
    const subscribed = subscriptions.get(group);
    const ofGroup = committed.topics(group);
    for (const [at, { name, storageName = name, topicId, partitionCount }] of topics.entries()) {
      const offsets = unlessOutdated(ofGroup.get(storageName), topicId);
      const uncommitted = subscribed?.has(name) === true ? 0 : undefined;
      const known = lowest[at];
      if (known === undefined || (offsets === undefined && uncommitted === undefined)) continue;
      for (let partition = 0; partition < partitionCount; partition++) {
        const offset = offsets?.offsetOf(partition) ?? uncommitted;
        if (offset === undefined || offset >= (known.offsets[partition] ?? Infinity)) continue;
        known.offsets[partition] = offset;
        known.groups[partition] = group;
      }
    }
  }
  return topics.flatMap(({ name: topic }, at) => {
    const { offsets = [], groups = [] } = lowest[at] ?? {};
    // `flatMap` skips the partitions without an offset.
    return offsets.flatMap((offset, partition) => {
      const group = groups[partition] ?? '';
      return [{ topic, partition, offset, group }];
    });
  });
}

/** Returns the committed offsets, or undefined if they belong to a deleted topic of the same name. */
const unlessOutdated = (
  offsets: TopicCommittedOffsets | undefined,
  topicId: string,
): TopicCommittedOffsets | undefined =>
  offsets?.topicId === ZERO_UUID || offsets?.topicId === topicId ? offsets : undefined;
