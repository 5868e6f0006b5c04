/** The requests with which brokers ask the controller to change mirrors, which copy topics from other clusters. */
import type { TopicTimeline } from '@relevo/domain/timeline';
import type {
  MirrorDivergencePoint,
  MirrorCheckpoint,
  MirrorEntry,
  MirrorFailoverPoint,
  TopicFailoverPoint,
} from '../parts/mirrors.ts';

export interface MirrorChange {
  readonly name: string;
  /**
   * The `changeId` that the mirror must still have, or the change is refused. Empty for a new
   * mirror.
   */
  readonly basis: string;
  /**
   * The mirror's `changeId` after this change. Only an administrator's change sets a new id;
   * brokers' automatic changes keep the current id.
   */
  readonly id: string;
  readonly change:
    | { readonly case: 'update'; readonly value: MirrorUpdate }
    | { readonly case: 'follow'; readonly value: MirrorTopicRequest }
    | { readonly case: 'transition'; readonly value: MirrorTransition }
    | { readonly case: 'removal'; readonly value: MirroredTopicsDeletion }
    | { readonly case: 'moment'; readonly value: FailoverPointCommit }
    | { readonly case: undefined };
}

type MirrorUpdate = Pick<MirrorEntry, 'sourceClusterId' | 'definition' | 'isPaused'>;

/**
 * A mirror's request to create a local topic, or to update its partition count and settings to
 * match the topic in the source cluster.
 */
export interface MirrorTopicRequest {
  readonly name: string;
  readonly topicId: string;
  readonly sourceTopicId: string;
  readonly partitions: number;
  readonly replicationFactor: number;
  readonly config: ReadonlyMap<string, string>;
  /** Identifies the source topic's branch of history. Each failover or restore starts a new branch. */
  readonly timeline: TopicTimeline | undefined;
}

export interface FailoverPointCommit {
  readonly moment: Omit<MirrorFailoverPoint, 'kind'> | undefined;
  /** The offsets that a failover would truncate each mirrored topic to. Recently created topics may be missing. */
  readonly topics: readonly {
    readonly topicId: string;
    readonly moment: TopicFailoverPoint | undefined;
  }[];
}

export interface MirroredTopicTransition {
  readonly topicId: string;
  /**
   * One offset per partition. In a `promote` event, the mirror must copy up to this offset before
   * the topic becomes writable. In a `rewound` event, the log is truncated to it.
   */
  readonly ends: readonly number[];
  /**
   * The offsets to which the mirrored topic is truncated, and the topic that saves the removed
   * records. A `failOverToMoment` event ignores these offsets, and uses those in the metadata.
   */
  readonly cut: MirrorDivergencePoint | undefined;
  /** The topic's id in the source cluster. Only the `rejoin` event uses it. */
  readonly sourceTopicId: string;
}

export interface MirrorTransition {
  /**
   * The event that moves the topics to their next phase; `parts/mirrors.ts` lists the events. A
   * topic stays as it is if the event does not apply to its phase.
   */
  readonly event: string;
  readonly topics: readonly MirroredTopicTransition[];
  readonly problem: string;
  /** Whether the mirror stops adding new topics; see `MirrorEntry.isClosed`. */
  readonly closes: boolean;
}

/**
 * A request to delete mirrored topics. If their mirror is not removed too, the mirror creates the
 * topics again.
 */
export interface MirroredTopicsDeletion {
  readonly topicIds: readonly string[];
  readonly removesMirror: boolean;
}

export interface AlterMirror extends MirrorChange {
  readonly kind: 'alterMirror';
  readonly seed: number;
  /** The deletion time to record for topics that this change deletes. If absent, they cannot be undeleted. */
  readonly hideAtMs?: number;
}

export interface MirrorCheckpointProposal {
  readonly topicId: string;
  readonly partition: number;
  readonly leaderEpoch: number;
  readonly checkpoint: MirrorCheckpoint | undefined;
  /**
   * An upper bound for the producer ids in the records copied from the source cluster. Once copying
   * has ended, this cluster issues only higher ids, so that new producers do not collide with them.
   */
  readonly lastProducerId: number;
  /** The new history id that the mirrored topic gets if this request makes it writable. */
  readonly timelineId: string;
}

export interface CommitMirrorCheckpoints {
  readonly kind: 'commitCheckpoints';
  /** The new copy state of mirrored partitions, at most one entry per partition. Outdated entries are ignored. */
  readonly proposals: readonly MirrorCheckpointProposal[];
}
