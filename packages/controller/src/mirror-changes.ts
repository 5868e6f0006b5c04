/** What brokers ask the controller to change about mirrors. */
import type { MirrorCheckpoint, MirrorEntry } from './parts/mirrors.ts';

export interface MirrorChange {
  readonly name: string;
  /** The mirror must have this `changeId`. It is empty for a new mirror. */
  readonly basis: string;
  /** This is its next `changeId`. The brokers' own changes keep the present one. */
  readonly id: string;
  readonly change:
    | { readonly case: 'update'; readonly value: MirrorUpdate }
    | { readonly case: 'follow'; readonly value: FollowedTopic }
    | { readonly case: 'transition'; readonly value: MirrorTransition }
    | { readonly case: 'removal'; readonly value: MirrorRemoval }
    | { readonly case: undefined };
}

type MirrorUpdate = Pick<MirrorEntry, 'sourceClusterId' | 'definition' | 'isPaused'>;

/** Creates a topic, or gives it the partitions and settings of its source. */
export interface FollowedTopic {
  readonly name: string;
  readonly topicId: string;
  readonly sourceTopicId: string;
  readonly partitions: number;
  readonly replicationFactor: number;
  readonly config: ReadonlyMap<string, string>;
}

export interface MirrorTransition {
  /** `parts/mirrors.ts` lists the events. Topics in other phases stay as they are. */
  readonly event: string;
  readonly topics: readonly { readonly topicId: string; readonly ends: readonly number[] }[];
  readonly problem: string;
  /** See `MirrorEntry.isClosed`. */
  readonly closes: boolean;
}

/** Deletes topics. A mirror that stays then creates them again. */
export interface MirrorRemoval {
  readonly topicIds: readonly string[];
  readonly removesMirror: boolean;
}

export interface AlterMirror extends MirrorChange {
  readonly kind: 'alterMirror';
  readonly seed: number;
  /** See `DeleteTopic`. */
  readonly hideAtMs?: number;
}

export interface CheckpointProposal {
  readonly topicId: string;
  readonly partition: number;
  readonly leaderEpoch: number;
  readonly checkpoint: MirrorCheckpoint | undefined;
  /** A sealed log knows no higher producer id. */
  readonly lastProducerId: number;
}

export interface CommitCheckpoints {
  readonly kind: 'commitCheckpoints';
  /** Each is for another partition. Outdated ones are ignored. */
  readonly proposals: readonly CheckpointProposal[];
}
