/** The results of admin calls for topics and the cluster. */
import type { TopicTimeline } from '@relevo/domain/timeline';
import type { DescribeClusterResponse } from '@relevo/rpc/gen/client/admin';
import type { RelevoError } from '@relevo/client-connection/errors';

export interface CreatedTopic {
  readonly topic: string;
  /** The topic's id. It is empty if `validateOnly` kept the topic from being created. */
  readonly topicId: string;
  readonly partitions: number;
  readonly replicationFactor: number;
  /** False: with `ifNotExists`, the topic was already there. */
  readonly created: boolean;
}

export interface ListedTopic {
  readonly topic: string;
  readonly topicId: string;
  readonly partitions: number;
  /** The replicas of the partition that has the fewest. */
  readonly replicationFactor: number;
}

export interface DescribedPartition {
  readonly partition: number;
  /** Undefined: there is no leader. */
  readonly leader: number | undefined;
  readonly leaderEpoch: number;
  /** The first is the preferred leader. */
  readonly replicas: readonly number[];
  readonly isr: readonly number[];
  /** Eligible leader replicas: not in sync, but with every acknowledged record. */
  readonly elr: readonly number[];
  /** The ids of the brokers whose replica is damaged or on a failing disk. Their error logs give the reason. */
  readonly offline: readonly number[];
  /** The replicas that a running reassignment adds. Until it ends, `replicas` lists both old and new ones. */
  readonly adding: readonly number[];
  /** The replicas that will be removed when the running reassignment is done. */
  readonly removing: readonly number[];
}

export interface DescribedTopic {
  readonly topic: string;
  readonly topicId: string;
  /**
   * After a failover or restore, an offset may refer to another record than before. So these
   * events, and a mirror's promotion, give the topic a new timeline id. A mirrored copy shares its
   * source's timeline. Store the id with any offset that you keep outside of the cluster.
   */
  readonly timeline: TopicTimeline;
  readonly partitions: readonly DescribedPartition[];
  readonly config: readonly {
    readonly name: string;
    readonly value: string;
    /** False if the value is set on the topic itself. */
    readonly isDefault: boolean;
    /** `topic`, `broker` (a setting of the topic's leaders, or of the cluster) or `default`; empty: not known. */
    readonly source: string;
    /** If the setting has no effect, this says why. Otherwise it is empty. */
    readonly note: string;
    /** The value that applies if the topic sets none. */
    readonly inherited: string;
    /** The topic's brokers that have another value than `inherited`. A value on the topic overrides them too. */
    readonly brokers: readonly { readonly broker: number; readonly value: string }[];
  }[];
}

export type DescribedCluster = DescribeClusterResponse;

export interface ListedOffset {
  readonly partition: number;
  /** The offset found, or -1 if no record is at or after the requested time. For `latest`, it is the log's end. */
  readonly offset: number;
  /** The timestamp of the record at `offset`; -1 for `earliest` and `latest`. */
  readonly timestamp: number;
  readonly leaderEpoch: number;
}

export interface DeletedRecords {
  readonly partition: number;
  /** The partition's log start offset after the deletion. */
  readonly earliest: number;
}

export interface ElectionOutcome {
  readonly topic: string;
  readonly partition: number;
  /** The current leader; undefined: none. */
  readonly leader: number | undefined;
  /** Why leadership could not be moved. */
  readonly error: RelevoError | undefined;
}

export interface RestoredTopic {
  readonly topic: string;
  /** A topic keeps its id when it is restored. */
  readonly topicId: string;
  readonly partitions: number;
}

/** A deleted topic that can be restored. `topic` is the name that it had. */
export interface DeletedTopic extends RestoredTopic {
  /** The time of the deletion, in ms since 1970. */
  readonly deletedMs: number;
  /** When the topic will be purged, unless its disk space is needed earlier. */
  readonly expiresMs: number;
  /** The number of partitions without a leader. */
  readonly offlinePartitions: number;
}
