/**
 * Finds the groups that may keep deleted keys, because compaction has removed tombstones while they
 * were away. A group that has committed lately is not among them, although its offset may be just as
 * low: it may be reading the topic for the first time, and then never saw those keys.
 */
import type { ClusterImage } from '@relevo/controller/image';
import { isCompacted, topicSettings } from '@relevo/controller/settings/topic-config';
import type { PartitionLogBounds } from './partition-backlog-client.ts';

interface Commit {
  readonly offset: number;
  readonly committedMs?: number | undefined;
}

/** Whether a group has read some of a compacted topic, and has been away for longer than its tombstones stay. */
export function isStaleCommit(
  image: ClusterImage,
  topic: string,
  { offset, committedMs = Infinity }: Commit,
  nowMs: number,
): boolean {
  const found = image.topicsByName.get(topic);
  if (found === undefined || offset <= 0) return false;
  const settings = topicSettings(found.config);
  return isCompacted(settings) && nowMs - committedMs > settings.deleteRetentionMs;
}

/** Returns the offset after the last removed tombstone, if a group at `offset` has not read up to it. */
export function removedTombstonesEnd(
  offset: number,
  { tombstonesRemovedBelow = 0, highWatermark }: PartitionLogBounds,
): number | undefined {
  const end = Math.min(tombstonesRemovedBelow, highWatermark);
  return offset < end ? end : undefined;
}
