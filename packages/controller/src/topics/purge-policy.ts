/**
 * Decides when deleted topics that are kept for undo are purged for good: when their retention
 * ends, when too many are kept, or when a disk fills up. The oldest go first.
 */
import { FutureTimestampAgeTracker } from '@relevo/base/future-dates';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { ClusterLoad } from '../brokers/cluster-load.ts';
import type { ClusterImage, SoftDeletedTopic } from '../image.ts';
import type { ClusterIdAndFeaturesState } from '../parts/cluster.ts';

const RETENTION_DEFAULT_MS = 24 * 3_600_000;
/**
 * Deleted topics that are kept for undo are purged early when free disk space falls below this
 * multiple of the disk reserve. It must exceed 2, because at twice the reserve, retention starts to
 * delete unread records of live topics.
 */
const RESERVES_FREE_MIN = 3;
/**
 * Deleted topics that are kept for undo are always purged when a disk has less free space than
 * this, however small the configured free-space reserve is.
 */
const FREE_BYTES_MIN = 2 * 2 ** 20;
/** How long it may take after a topic is purged until the broker reports the freed disk space. */
const SETTLE_MS = 10_000;

/** Returns how long a deleted topic stays restorable. `setting` is `deleted.topic.retention.ms`, if set. */
export function topicRestorePeriodMs(
  image: ClusterIdAndFeaturesState,
  setting: number | undefined,
): number {
  return setting ?? (image.hasUndoByDefault ? RETENTION_DEFAULT_MS : 0);
}

export const deletedTopicsOldestFirst = ({ hiddenTopics }: ClusterImage): SoftDeletedTopic[] =>
  [...hiddenTopics.values()].sort((a, b) => a.deletion.deletedMs - b.deletion.deletedMs);

export type TopicPurgeCause = 'time' | 'partitions' | 'disk';

export class DeletedTopicPurgePolicy {
  readonly #load: ClusterLoad;
  readonly #futureDates = new FutureTimestampAgeTracker<Uuid>();
  /**
   * The free disk space that each broker is expected to have after recent purges of deleted topics.
   * Without it, a stale disk report would cause more topics to be purged.
   */
  readonly #expected = new Map<
    BrokerId,
    { readonly freeBytes: number; readonly untilMs: number }
  >();

  constructor(load: ClusterLoad) {
    this.#load = load;
  }

  /** Returns the deleted topics whose data must be purged now, each with the reason. */
  due(
    image: ClusterImage,
    { periodMs, partitionsMax }: { readonly periodMs: number; readonly partitionsMax: number },
    now: { readonly wallMs: number; readonly expiryMs?: number; readonly monotonicMs: number },
  ): ReadonlyMap<SoftDeletedTopic, TopicPurgeCause> {
    const hidden = deletedTopicsOldestFirst(image);
    const due = new Map<SoftDeletedTopic, TopicPurgeCause>();
    let partitions = hidden.reduce((sum, topic) => sum + topic.partitions.length, 0);
    this.#futureDates.keepOnly(image.hiddenTopics);
    for (const topic of hidden) {
      const { deletedMs } = topic.deletion;
      const countedMs = this.#futureDates.elapsedSinceSeenMs(topic.id, deletedMs, now);
      if (Math.max((now.expiryMs ?? now.wallMs) - deletedMs, countedMs) >= periodMs)
        due.set(topic, 'time');
      else if (partitions > partitionsMax && topic !== hidden.at(-1)) due.set(topic, 'partitions');
      partitions -= topic.partitions.length;
    }
    // Skip fenced brokers: their disk reports are stale, and purging a topic would free no space on
    // them now.
    for (const { id, fenced } of image.brokers.values()) {
      if (fenced) continue;
      for (const topic of this.#chooseToFreeSpace(id, hidden, now.monotonicMs))
        due.set(topic, due.get(topic) ?? 'disk');
    }
    return due;
  }

  #chooseToFreeSpace(
    id: BrokerId,
    hidden: readonly SoftDeletedTopic[],
    nowMs: number,
  ): SoftDeletedTopic[] {
    const disk = this.#load.broker(id);
    if (disk === undefined) return [];
    const wantedBytes = Math.max(FREE_BYTES_MIN, RESERVES_FREE_MIN * disk.reserveBytes);
    const expected = this.#expected.get(id);
    let freeBytes = Math.max(
      disk.freeBytes,
      expected && nowMs < expected.untilMs ? expected.freeBytes : 0,
    );
    const chosen: SoftDeletedTopic[] = [];
    for (const topic of hidden) {
      if (freeBytes >= wantedBytes) break;
      if (!topic.partitions.some(({ replicas }) => replicas.includes(id))) continue;
      chosen.push(topic);
      for (const number of topic.partitions.keys())
        freeBytes += disk.replica(topic.id, number)?.bytes ?? 0;
      this.#expected.set(id, { freeBytes, untilMs: nowMs + SETTLE_MS });
    }
    return chosen;
  }
}
