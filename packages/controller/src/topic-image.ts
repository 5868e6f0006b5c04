/**
 * A topic as the cluster image holds it. Only a live topic has a `name`, so code that serves clients
 * cannot be handed a deleted one, and code that manages replicas cannot use a name that another topic
 * may have taken since.
 */
import type { Uuid } from '@relevo/base/ids';
import { firstTimeline } from '@relevo/domain/timeline';
import type { Timeline } from '@relevo/domain/timeline';
import type { PartitionImage } from './parts/partitions.ts';

/** A topic that has replicas on brokers, whether or not clients can see it. */
export type StoredTopic = LiveTopic | HiddenTopic;

/** A topic that clients can see. */
export interface LiveTopic extends TopicFields {
  readonly name: string;
  readonly deletion?: undefined;
}

/** A topic that was deleted, but is kept for a while so that the deletion can be undone. */
export interface HiddenTopic extends TopicFields {
  readonly deletion: TopicDeletion;
}

export interface TopicDeletion {
  /** The name that the topic had. A new topic may have it now. */
  readonly name: string;
  /** When the topic was deleted, by the controller's wall clock. It is unique among hidden topics. */
  readonly deletedMs: number;
}

/** A truncation of a topic: replicas drop the records from `offsets` on with leader epochs up to `afterEpochs`. */
export interface Rewind {
  /** The offset to which each partition was truncated; -1 if it was not. */
  readonly offsets: readonly number[];
  readonly afterEpochs: readonly number[];
}

/** A topic's past restores and truncations. `origin` is the event that began its current branch of history. */
export type StoredHistory = {
  /**
   * The partitions' leader epochs just before the topic's first and last restore under its present
   * name. Undeleting it counts as a restore, as does a mirror's promotion, rejoin or truncation of
   * it.
   */
  readonly restores: readonly (readonly number[])[];
  /** The truncations of the topic's logs that mirrors have made, oldest first. */
  readonly rewinds: readonly Rewind[];
} & (
  | { readonly origin: 'creation'; readonly timeline?: undefined }
  // `restoredMirror` means that the topic was restored from a backup made while it was being
  // mirrored.
  | { readonly origin: 'mirror' | 'restore' | 'restoredMirror'; readonly timeline: Timeline }
);

interface TopicFields {
  readonly id: Uuid;
  /**
   * Names the topic in directories, committed offsets and transactions. It never changes, so hiding and restoring move no
   * data. It is the topic's first name, with a suffix if another stored topic was using that.
   */
  readonly storageName: string;
  readonly history: StoredHistory;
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

export const isLiveTopic = (topic: StoredTopic): topic is LiveTopic => topic.deletion === undefined;

export const isHiddenTopic = (topic: StoredTopic): topic is HiddenTopic => !isLiveTopic(topic);

export const timelineOf = ({ id, history }: StoredTopic): Timeline =>
  history.timeline ?? firstTimeline(id);

/** Returns each partition's leader epoch just before the topic's last restore, if it had one. */
export const lastRestoreOf = (topic: StoredTopic | undefined): readonly number[] | undefined =>
  topic?.history.restores.at(-1);

/** Returns the name that a topic has, or had before its deletion. */
export const lastNameOf = (topic: StoredTopic): string =>
  isLiveTopic(topic) ? topic.name : topic.deletion.name;

/** Returns what messages, logs and lists call a topic: its name if it is live, else its `hiddenLabel`. */
export const labelOf = (topic: StoredTopic): string =>
  isLiveTopic(topic) ? topic.name : hiddenLabel(topic);

/** Returns a text such as `orders (deleted, id …)`, which is never a valid topic name. */
export const hiddenLabel = (topic: StoredTopic): string =>
  `${lastNameOf(topic).slice(0, LABELLED_NAME_MAX)} (deleted, id ${topic.id})`;
