/**
 * The types for a topic in the cluster metadata. A deleted topic that can still be restored has its
 * own type, without `name`. So the compiler keeps it out of code that serves clients, and nothing
 * uses its old name by mistake, which another topic may have taken since.
 */
import type { Uuid } from '@relevo/base/ids';
import { firstTimeline } from '@relevo/domain/timeline';
import type { TopicTimeline } from '@relevo/domain/timeline';
import type { PartitionImage } from '../parts/partitions.ts';

/** A topic that has replicas on brokers, whether or not clients can see it. */
export type LiveOrSoftDeletedTopic = LiveTopic | SoftDeletedTopic;

/** A topic that clients can see. */
export interface LiveTopic extends TopicFields {
  readonly name: string;
  readonly deletion?: undefined;
}

/** A topic that was deleted, but is kept for a while so that the deletion can be undone. */
export interface SoftDeletedTopic extends TopicFields {
  readonly deletion: TopicSoftDeletionInfo;
}

export interface TopicSoftDeletionInfo {
  /** The name that the topic had. A new topic may have it now. */
  readonly name: string;
  /** When the topic was deleted, by the controller's wall clock. No two restorable topics have the same value. */
  readonly deletedMs: number;
}

/**
 * A truncation of a mirrored topic. Replicas of partition `p` drop the records from `offsets[p]`
 * on, except those written after the truncation, whose leader epoch is above `afterEpochs[p]`.
 */
export interface MirrorTopicTruncation {
  /** The offset to which each partition was truncated; -1 if it was not. */
  readonly offsets: readonly number[];
  readonly afterEpochs: readonly number[];
}

/** A topic's past restores and truncations, and whether its data came from a backup or a mirror (`origin`). */
export type StoredTopicHistory = {
  /**
   * Each partition's leader epoch just before a restore, which tells older batches from newer ones.
   * There are at most two lists: for the topic's first restore under its current name, and for its
   * latest. Undeleting it counts as a restore, as does a mirror truncating it or making it writable
   * or read-only.
   */
  readonly restores: readonly (readonly number[])[];
  /** The truncations of the topic's logs that mirrors have made, oldest first. */
  readonly rewinds: readonly MirrorTopicTruncation[];
} & (
  | { readonly origin: 'creation'; readonly timeline?: undefined }
  // `restoredMirror` means that the topic was restored from a backup made while it was being
  // mirrored.
  | { readonly origin: 'mirror' | 'restore' | 'restoredMirror'; readonly timeline: TopicTimeline }
);

interface TopicFields {
  readonly id: Uuid;
  /**
   * The permanent name under which the topic's logs, committed offsets and transactions are stored.
   * So restoring a deleted topic under a new name moves no data. It is the name that the topic was
   * created with, plus a suffix if that was already in use.
   */
  readonly storageName: string;
  readonly history: StoredTopicHistory;
  /** Only services of the brokers write to an internal topic. Clients can only read it. */
  readonly internal: boolean;
  /** Settings of the topic itself, without defaults; see `topic-config.ts`. */
  readonly config: ReadonlyMap<string, string>;
  readonly partitions: readonly PartitionImage[];
}

/**
 * In the display label of a deleted topic, the name is cut to this length, so that the label fits
 * wherever a topic name does.
 */
const LABELLED_NAME_MAX = 200;

export const isLiveTopic = (topic: LiveOrSoftDeletedTopic): topic is LiveTopic =>
  topic.deletion === undefined;

export const isSoftDeletedTopic = (topic: LiveOrSoftDeletedTopic): topic is SoftDeletedTopic =>
  !isLiveTopic(topic);

export const topicTimelineOf = ({ id, history }: LiveOrSoftDeletedTopic): TopicTimeline =>
  history.timeline ?? firstTimeline(id);

/** Returns each partition's leader epoch just before the topic was last restored; undefined if it never was. */
export const leaderEpochsBeforeLastRestore = (
  topic: LiveOrSoftDeletedTopic | undefined,
): readonly number[] | undefined => topic?.history.restores.at(-1);

/** Returns the name that a topic has, or had before its deletion. */
export const lastTopicNameOf = (topic: LiveOrSoftDeletedTopic): string =>
  isLiveTopic(topic) ? topic.name : topic.deletion.name;

/** Returns what messages, logs and lists call a topic: its name if it is live, else its `softDeletedTopicLabel`. */
export const topicLabelOf = (topic: LiveOrSoftDeletedTopic): string =>
  isLiveTopic(topic) ? topic.name : softDeletedTopicLabel(topic);

/** Returns a text such as `orders (deleted, id …)`, which is never a valid topic name. */
export const softDeletedTopicLabel = (topic: LiveOrSoftDeletedTopic): string =>
  `${lastTopicNameOf(topic).slice(0, LABELLED_NAME_MAX)} (deleted, id ${topic.id})`;
