/**
 * The controller's commands and their answers. A decision changes nothing by itself: it contains
 * records, which are replicated and then replayed into the image, and an answer that is sent after
 * that.
 */
import type { ErrorCode } from '@relevo/base/errors';
import type {
  BrokerEpoch,
  BrokerId,
  LeaderEpoch,
  PartitionEpoch,
  ProducerId,
  Uuid,
} from '@relevo/base/ids';
import type { AclCallerIdentity } from '@relevo/base/rights';
import type { TopicTimeline } from '@relevo/domain/timeline';
import type { FeatureLevels, SupportedFeatures } from './cluster/features.ts';
import type { ClusterImage, LiveTopic } from './image.ts';
import type { AlterMirror, CommitMirrorCheckpoints } from './mirrors/mirror-changes.ts';
import type {
  FolderTenure,
  ObjectStoreStateRecord,
  ArchivePointer,
  RestorePointChange,
  ArchivePointerChange,
} from './parts/archive.ts';
import type { ReassignmentReason } from './parts/assignment.ts';
import type { BalancerMetadata } from './parts/balancer.ts';
import type { BrokerSettingsState } from './parts/broker-settings.ts';
import type { BrokerDegradationDetails, AdvertisedListener } from './parts/brokers.ts';
import type { SchemasState } from './parts/schemas.ts';
import type { SecurityChange } from './parts/security.ts';
import type { MetadataRecord } from './records.ts';
import type { SchemaChange, SchemaChangeAnswer } from './schemas/schema-commands.ts';
import type { TopicSettings } from './settings/topic-config.ts';

/**
 * The defaults in the active controller's configuration. They are used to turn commands into
 * metadata records, never to replay those records.
 */
export interface ClusterDefaults {
  /** The partition count of new topics (`num.partitions`). */
  readonly partitions: number;
  /** The replication factor of new topics (`default.replication.factor`). */
  readonly replicationFactor: number;
  /**
   * The most new partitions that get their first leader in one log entry; see `first-elections.ts`.
   */
  readonly firstElectionsPerEntry: number;
  /** The most replicas that users may put on one broker (`max.broker.partitions`). Default: no limit. */
  readonly replicasPerBrokerMax?: number | undefined;
  readonly topic: TopicSettings;
  /** Returns these defaults after applying the dynamic, cluster-wide broker settings in `image`. */
  readonly at?: (image: BrokerSettingsState) => ClusterDefaults;
}

export interface ControllerDecision<Response> {
  /**
   * The records to write to the metadata log. They may be split over several log entries, so they
   * must be ordered such that the metadata is valid after each record.
   */
  readonly records: readonly MetadataRecord[];
  /** Whether the metadata records must be written as one log entry, so that all or none are committed. */
  readonly atomic: boolean;
  /**
   * The positions in `records` at which the list may be split into separate metadata log entries.
   * If `atomic` is set, it then applies to each piece. Default: none.
   */
  readonly splits?: readonly number[];
  /** The response to the command. Send it only after `records` and all earlier metadata records are committed. */
  readonly response: Response;
}

/**
 * The first command of a newly active controller. It sets the id of a new cluster, and completes
 * any leader elections that the previous controller left unfinished.
 */
export interface ActivateControllerCommand {
  readonly kind: 'activate';
  readonly clusterId: string;
  /**
   * Whether the node was started with --force-new-cluster. Its metadata log may then be outdated,
   * and brokers may know later leader epochs than the log does. Default: false.
   */
  readonly mayLackEpochs?: boolean;
  /** The feature levels that a new cluster starts with. Default: 0. */
  readonly features?: FeatureLevels;
}

/** Raises the cluster's feature levels to `levels`, which all nodes support. */
export interface FinalizeFeatures {
  readonly kind: 'finalizeFeatures';
  readonly levels: FeatureLevels;
  /** The brokers that were asked which feature levels they support. */
  readonly brokers: readonly BrokerIdAndEpoch[];
}

/** Records that the cluster runs, which may begin or end a pause; see `expiry-pause.ts`. */
export interface RecordClusterRunningCommand {
  readonly kind: 'noteRun';
  readonly wallMs: number;
  readonly pauseMs: number;
}

export interface RegisterBroker {
  readonly kind: 'registerBroker';
  readonly clusterId: string;
  readonly brokerId: BrokerId;
  readonly incarnationId: string;
  /**
   * The ids of the broker's latest starts on this data directory, oldest first, including this one.
   */
  readonly incarnations: readonly string[];
  readonly directoryId: string;
  readonly clientAddress: string;
  readonly peerAddress: string;
  readonly rack: string;
  readonly listeners: readonly AdvertisedListener[];
  /** Whether the previous process with this broker id counts as stopped, for example because its session expired. */
  readonly predecessorGone: boolean;
  /** Whether the broker's last shutdown was clean. After a crash, topics with flush.mode=os may lack records. */
  readonly wasCleanShutdown: boolean;
  readonly supportedFeatures: SupportedFeatures;
}

export interface RegisterBrokerAnswer {
  readonly brokerEpoch: BrokerEpoch;
}

/**
 * A broker and its expected epoch. The command has no effect if the broker has another epoch now.
 */
export interface BrokerIdAndEpoch {
  readonly brokerId: BrokerId;
  readonly brokerEpoch: BrokerEpoch;
}

/**
 * Fences several brokers at once. If that shrinks an ISR below `min.insync.replicas`, all of them
 * become eligible leader replicas (KIP-966). If they were fenced one by one, the first might not,
 * because the ISR could still be large enough without it.
 */
export interface FenceBrokers {
  readonly kind: 'fenceBrokers';
  readonly brokers: readonly BrokerIdAndEpoch[];
}

export interface UnfenceBroker extends BrokerIdAndEpoch {
  readonly kind: 'unfenceBroker';
  /** Further brokers to unfence in the same decision, so that the elections choose among all of them. */
  readonly others?: readonly BrokerIdAndEpoch[];
}

/** Moves leaderships away from the broker and removes it from in-sync sets. Can be repeated. */
export interface ShutDownBroker extends BrokerIdAndEpoch {
  readonly kind: 'shutDownBroker';
}

/** Forgets a broker that was registered by mistake, or is gone for good. */
export interface RemoveBroker {
  readonly kind: 'removeBroker';
  readonly brokerId: BrokerId;
  /** Whether no process with this broker id has a session with the controller. */
  readonly isGone: boolean;
}

/** Marks a slow broker as degraded, which moves leadership away from it, or clears that mark. */
export interface DegradeBroker {
  readonly kind: 'degradeBroker';
  readonly brokerId: BrokerId;
  readonly degradation: BrokerDegradationDetails | undefined;
  /**
   * True if the controller itself issued the command, and not an operator. An automatic command
   * never overrides an operator's choice, and never marks a broker as degraded while another broker
   * is.
   */
  readonly isAutomatic: boolean;
}

/** Begins or cancels a decommission; see `balancer/decommission.ts`. */
export interface DecommissionBroker {
  readonly kind: 'decommissionBroker';
  readonly brokerId: BrokerId;
  readonly isActive: boolean;
}

/** Completes a decommission by unregistering the broker, even a running one. Refused while it has replicas. */
export interface CompleteBrokerDecommission {
  readonly kind: 'retireBroker';
  readonly brokerId: BrokerId;
}

export interface AlterBalancer {
  readonly kind: 'alterBalancer';
  readonly change: Partial<BalancerMetadata>;
  /** If set, the command is ignored unless the balancer's `rebalance` state still has this value. */
  readonly ifRebalance?: BalancerMetadata['rebalance'];
}

export interface BrokerStateChangedAnswer {
  /** False if the command had no effect: it was already carried out, or is outdated. */
  readonly changed: boolean;
}

export interface CreateTopic {
  readonly kind: 'createTopic';
  /** The id of the new topic, which the caller chooses at random. */
  readonly topicId: Uuid;
  readonly name: string;
  /** -1 or 0 means the cluster's default. Cannot be combined with `assignment`. */
  readonly partitions: number;
  /** -1 or 0 means the cluster's default. Cannot be combined with `assignment`. */
  readonly replicationFactor: number;
  readonly config: ReadonlyMap<string, string>;
  /** Replicas of each partition. Empty: the controller chooses. */
  readonly assignment: readonly (readonly BrokerId[])[];
  readonly validateOnly: boolean;
  /** A random number from the caller, which breaks ties in the placement of replicas. */
  readonly seed: number;
  /**
   * Whether only the brokers' own services write to the topic. Such a topic needs a reserved name.
   */
  readonly internal: boolean;
}

export interface CreateTopicAnswer {
  readonly topicId: Uuid;
  readonly partitions: number;
  readonly replicationFactor: number;
}

export interface DeleteTopic {
  readonly kind: 'deleteTopic';
  readonly name: string;
  /** If set, the deletion is refused unless the topic has this id. */
  readonly topicId?: Uuid;
  /**
   * The wall time of the deletion. If set, the topic is only hidden, and can be restored; otherwise
   * it is purged at once.
   */
  readonly hideAtMs?: number;
}

/**
 * Identifies one deletion of a topic. The time is needed because a topic can be deleted, restored
 * and deleted again: a delayed request to undo or purge the first deletion must then be refused.
 */
export interface TopicDeletionRef {
  readonly topicId: Uuid;
  readonly deletedMs: number;
}

export interface UndeleteTopicCommand extends TopicDeletionRef {
  readonly kind: 'restoreTopic';
  readonly name: string;
}

export interface PurgeSoftDeletedTopicCommand extends TopicDeletionRef {
  readonly kind: 'purgeTopic';
}

export interface DeleteTopicAnswer {
  readonly topicId: Uuid;
}

export interface CreatePartitions {
  readonly kind: 'createPartitions';
  readonly topic: string;
  /** The total number of partitions that the topic has afterwards. */
  readonly partitions: number;
  /** Replicas of each new partition. Default: the controller chooses. */
  readonly assignment?: readonly (readonly BrokerId[])[];
  /** A random number from the caller, which breaks ties in the placement of replicas. */
  readonly seed: number;
}

export interface CreatePartitionsAnswer {
  readonly partitions: number;
}

export interface AlterTopicConfig {
  readonly kind: 'alterTopicConfig';
  readonly topic: string;
  readonly set: ReadonlyMap<string, string>;
  /** Settings to reset to their defaults. */
  readonly unset: readonly string[];
}

export interface AlterPartitions extends BrokerIdAndEpoch {
  readonly kind: 'alterPartitions';
  readonly partitions: readonly PartitionIsrProposal[];
}

/** An in-sync set proposed by the leader of a partition. */
export interface PartitionIsrProposal {
  readonly topicId: Uuid;
  readonly partition: number;
  readonly leaderEpoch: LeaderEpoch;
  readonly partitionEpoch: PartitionEpoch;
  readonly isr: readonly { readonly brokerId: BrokerId; readonly brokerEpoch: BrokerEpoch }[];
  /**
   * If true, this ISR change must not complete the partition's reassignment. The leader sets it
   * while a replica that would be removed may still believe itself to be the leader. Default:
   * false.
   */
  readonly keepsMove?: boolean;
}

/**
 * The result of one proposed in-sync set. Results come in the order of the proposals. After an
 * error, the leader finds the partition's current state in the metadata.
 */
export interface IsrProposalOutcome {
  readonly error: ErrorCode;
  readonly isr: readonly BrokerId[];
  readonly elr: readonly BrokerId[];
  readonly leaderEpoch: LeaderEpoch;
  readonly partitionEpoch: PartitionEpoch;
}

export interface AlterPartitionsAnswer {
  readonly partitions: readonly IsrProposalOutcome[];
}

/** A broker reports which of its replicas cannot be used, and which can be used again. */
export interface ReportOfflineReplicas extends BrokerIdAndEpoch {
  readonly kind: 'reportReplicas';
  readonly replicas: readonly {
    readonly topicId: Uuid;
    readonly partition: number;
    readonly offline: boolean;
    /** Whether the replica may lack fsynced records, because recovery truncated its log at start-up. */
    readonly mayLack: boolean;
    /**
     * For a report of a truncated log (`mayLack`), the leader epoch in which the broker made it.
     * The report is ignored if the epoch has changed since.
     */
    readonly leaderEpoch?: LeaderEpoch | undefined;
  }[];
}

export interface ReportOfflineReplicasAnswer {
  /** Number of partitions that changed. */
  readonly changed: number;
}

/** Starts partition reassignments, changes their targets or cancels them; see `moves.ts`. */
export interface AlterReassignments {
  readonly kind: 'alterMoves';
  readonly partitions: readonly ReassignmentTarget[];
  /** A limit on the copy rate, which these moves share. Default: none. */
  readonly limit?: SharedReassignmentRateLimit | undefined;
  /** Whether to refuse reassignments that would change the replication factor. Default: false. */
  readonly keepReplicationFactor?: boolean;
}

export interface ReassignmentTarget {
  readonly topic: string;
  /**
   * If set, the topic is found by this id and not by name, even if it is deleted but not yet
   * purged.
   */
  readonly topicId?: Uuid;
  readonly partition: number;
  /** The target replicas, the preferred leader first. An empty list cancels the move. */
  readonly replicas: readonly number[];
  readonly reason: ReassignmentReason;
}

export interface SharedReassignmentRateLimit {
  /** An id that the caller chooses. All moves with this id share the rate limit. */
  readonly id: string;
  /** The maximum copy rate; 0 means no limit. */
  readonly bytesPerSecond: number;
}

export interface ReassignmentOutcome {
  readonly topic: string;
  readonly partition: number;
  readonly error: ErrorCode;
  readonly message: string;
}

export interface AlterReassignmentsAnswer {
  /** One result for each requested partition, in the order of the request. */
  readonly results: readonly ReassignmentOutcome[];
}

/** Moves all partitions of a topic to this number of replicas, on brokers that the controller chooses. */
export interface SetReplicationFactor {
  readonly kind: 'setReplicationFactor';
  readonly topic: string;
  readonly replicationFactor: number;
  /** Allows a replication factor below min.insync.replicas. */
  readonly force: boolean;
  /** A limit on the copy rate, which the resulting moves share. Default: none. */
  readonly limit?: SharedReassignmentRateLimit | undefined;
  /** A random number from the caller, which breaks ties in the placement of replicas. */
  readonly seed: number;
}

export interface SetReplicationFactorAnswer {
  /**
   * The reassignments that change the replication factor. A partition is left out if it already has
   * the wanted number of replicas, or will have it after an unrelated running reassignment.
   */
  readonly moves: readonly {
    readonly topic: string;
    readonly partition: number;
    readonly from: readonly BrokerId[];
    readonly to: readonly BrokerId[];
  }[];
}

export interface ElectPreferred {
  readonly kind: 'electPreferred';
  /** The topic in which to elect preferred leaders; empty for all topics. */
  readonly topic: string;
  /** The partitions in which to elect preferred leaders; empty for all of the topic. */
  readonly partitions: readonly number[];
}

export interface ElectionOutcome {
  readonly topic: string;
  readonly partition: number;
  /** NONE if the preferred replica has become the leader; otherwise why it has not. */
  readonly error: ErrorCode;
  readonly message: string;
  readonly leader: BrokerId;
}

export interface ElectPreferredAnswer {
  /**
   * The partitions whose leadership moved or could not move. Those that already had their preferred
   * leader are left out.
   */
  readonly results: readonly ElectionOutcome[];
}

/**
 * Moves leadership back to the preferred replicas of these partitions, if that is still possible.
 */
export interface ReturnToPreferredLeadersCommand {
  readonly kind: 'handBack';
  readonly partitions: readonly { readonly topicId: Uuid; readonly partition: number }[];
}

export interface ReturnToPreferredLeadersAnswer {
  readonly moved: number;
}

/**
 * Elects leaders for the next portion of the new partitions that have never had one; see
 * `first-elections.ts`.
 */
export interface ElectFirstLeaders {
  readonly kind: 'electFirst';
}

export interface ElectFirstLeadersAnswer {
  /** Whether more new partitions are ready for their first leader election. If so, run the command again. */
  readonly isMore: boolean;
}

export interface AllocateProducerIds extends BrokerIdAndEpoch {
  readonly kind: 'allocateProducerIds';
}

export interface AllocateProducerIdsAnswer {
  readonly first: ProducerId;
  readonly count: number;
}

export interface AlterGroupConfig {
  readonly kind: 'alterGroupConfig';
  readonly group: string;
  readonly set: ReadonlyMap<string, string>;
  /** Settings to reset to their defaults. */
  readonly unset: readonly string[];
  /**
   * If true, `set` overwrites no value that the group already has. Applications set their defaults
   * this way.
   */
  readonly onlyIfUnset: boolean;
  /**
   * The caller, if known. If `set` names a dead-letter topic, dead letters are written with this
   * caller's rights.
   */
  readonly owner: AclCallerIdentity | undefined;
}

export interface AlterBrokerSettings {
  readonly kind: 'alterBrokerSettings';
  /** The node whose settings change, or `ALL_BROKERS`. */
  readonly brokerId: BrokerId;
  /** The settings to set. The caller has already validated their names and values. */
  readonly set: ReadonlyMap<string, string>;
  readonly unset: readonly string[];
  readonly validateOnly: boolean;
  /**
   * The node ids of the controllers. These nodes may have settings even if they are not registered
   * as brokers.
   */
  readonly controllers: readonly number[];
  /** Throws an ApiError if the settings do not fit together after the change. */
  readonly check: (before: BrokerSettingsState, after: BrokerSettingsState) => void;
}

export interface AlterSecurity {
  readonly kind: 'alterSecurity';
  /**
   * Identifies the change. It is the same in all retries, so that the change is applied only once.
   */
  readonly id: string;
  readonly records: readonly SecurityChange[];
  /** Refuses the change if it would replace a user's password. Default: false. */
  readonly createOnly?: boolean;
}

export interface SequenceAdminChangeCommand {
  readonly kind: 'claimChange';
  readonly subjects: readonly string[];
  /** A hash of the admin change's content. Two changes with equal hashes do the same, and so never conflict. */
  readonly digest: number;
  /**
   * Admin changes are numbered in sequence. This change is refused if a change with a number above
   * `after` has touched the same resources.
   */
  readonly after: number;
}

export interface SequenceAdminChangeAnswer {
  /** The sequence number of the admin change that conflicts with this one; 0 if there is no conflict. */
  readonly conflict: number;
  /** The sequence number given to this admin change or, after a conflict, that of the latest accepted change. */
  readonly sequence: number;
}

export type ObjectStoreGenerationAndGcRound = Pick<ObjectStoreStateRecord, 'generation' | 'round'>;

/**
 * A leader's request to update its partition's pointer: the metadata entry that says which records
 * are in the object store. See archive.proto.
 */
export interface ArchivePointerProposal extends Omit<ArchivePointerChange, 'kind'> {
  readonly leaderEpoch: number;
  readonly generation: string;
  readonly round: number | undefined;
}

export interface CommitArchivePointers {
  readonly kind: 'commitPointers';
  readonly proposals: readonly ArchivePointerProposal[];
}

export interface AlterObjectStoreMetadata {
  readonly kind: 'changeArchive';
  /**
   * The cluster's folder in the object store, and its count of garbage collections, as the sender
   * last saw them. The command is refused if either has changed.
   */
  readonly scope: ObjectStoreGenerationAndGcRound | undefined;
  readonly record: ObjectStoreStateRecord | RestorePointChange | FolderTenure;
  /** Allows resetting the object store's metadata even if that loses records that exist only in tiered storage. */
  readonly dropsRemoteParts?: boolean;
}

export interface TopicFromRestorePoint {
  readonly source: LiveTopic;
  readonly topicId: Uuid;
  readonly name: string;
  readonly pointers: readonly ArchivePointer[];
  /** The restored topic's new timeline (history id), which tells consumers that its offsets may be reused. */
  readonly timeline: TopicTimeline;
  /** The schemas at the restore point, if the topic is restored without its cluster. */
  readonly registry?: SchemasState | undefined;
}

export interface RestoreFromPoint {
  readonly kind: 'restoreFromPoint';
  readonly scope: ObjectStoreGenerationAndGcRound;
  readonly topics: readonly TopicFromRestorePoint[];
  /**
   * What a restore of the whole cluster needs, such as the metadata at the restore point. Undefined
   * if only `topics` are restored.
   */
  readonly cluster:
    | ({ readonly source: ClusterImage } & Pick<
        ObjectStoreStateRecord,
        'restoredFrom' | 'pausedUntilMs' | 'versionBase'
      >)
    | undefined;
  /** Creates `topics` hidden, like deleted ones. They are purged at once unless the caller spares them. */
  readonly isHidden: boolean;
  /** A random number that breaks ties in the placement of replicas. */
  readonly seed: number;
}

export type EmptyAnswer = Readonly<Record<never, never>>;

/** Builds the result of a controller command that writes `records` atomically, and has an empty response. */
export const atomicControllerDecisionOf = (
  records: readonly MetadataRecord[],
): ControllerDecision<EmptyAnswer> => ({
  records,
  atomic: true,
  response: {},
});

/** All commands with their answers. */
export interface ControllerCommands {
  readonly activate: { command: ActivateControllerCommand; answer: EmptyAnswer };
  readonly finalizeFeatures: { command: FinalizeFeatures; answer: BrokerStateChangedAnswer };
  readonly noteRun: { command: RecordClusterRunningCommand; answer: EmptyAnswer };
  readonly registerBroker: { command: RegisterBroker; answer: RegisterBrokerAnswer };
  readonly fenceBrokers: { command: FenceBrokers; answer: BrokerStateChangedAnswer };
  readonly unfenceBroker: { command: UnfenceBroker; answer: BrokerStateChangedAnswer };
  readonly shutDownBroker: { command: ShutDownBroker; answer: BrokerStateChangedAnswer };
  readonly removeBroker: { command: RemoveBroker; answer: EmptyAnswer };
  readonly degradeBroker: { command: DegradeBroker; answer: EmptyAnswer };
  readonly decommissionBroker: { command: DecommissionBroker; answer: EmptyAnswer };
  readonly retireBroker: { command: CompleteBrokerDecommission; answer: EmptyAnswer };
  readonly alterBalancer: { command: AlterBalancer; answer: EmptyAnswer };
  readonly createTopic: { command: CreateTopic; answer: CreateTopicAnswer };
  readonly restoreTopic: { command: UndeleteTopicCommand; answer: EmptyAnswer };
  readonly commitPointers: { command: CommitArchivePointers; answer: EmptyAnswer };
  readonly changeArchive: { command: AlterObjectStoreMetadata; answer: EmptyAnswer };
  readonly restoreFromPoint: { command: RestoreFromPoint; answer: EmptyAnswer };
  readonly purgeTopic: { command: PurgeSoftDeletedTopicCommand; answer: EmptyAnswer };
  readonly deleteTopic: { command: DeleteTopic; answer: DeleteTopicAnswer };
  readonly createPartitions: { command: CreatePartitions; answer: CreatePartitionsAnswer };
  readonly alterTopicConfig: { command: AlterTopicConfig; answer: EmptyAnswer };
  readonly alterGroupConfig: { command: AlterGroupConfig; answer: EmptyAnswer };
  readonly alterBrokerSettings: { command: AlterBrokerSettings; answer: EmptyAnswer };
  readonly alterSecurity: { command: AlterSecurity; answer: EmptyAnswer };
  readonly alterSchemas: {
    command: SchemaChange & { readonly kind: 'alterSchemas' };
    answer: SchemaChangeAnswer;
  };
  readonly alterMirror: { command: AlterMirror; answer: EmptyAnswer };
  readonly commitCheckpoints: { command: CommitMirrorCheckpoints; answer: EmptyAnswer };
  readonly claimChange: { command: SequenceAdminChangeCommand; answer: SequenceAdminChangeAnswer };
  readonly alterPartitions: { command: AlterPartitions; answer: AlterPartitionsAnswer };
  readonly reportReplicas: { command: ReportOfflineReplicas; answer: ReportOfflineReplicasAnswer };
  readonly alterMoves: { command: AlterReassignments; answer: AlterReassignmentsAnswer };
  readonly setReplicationFactor: {
    command: SetReplicationFactor;
    answer: SetReplicationFactorAnswer;
  };
  readonly electPreferred: { command: ElectPreferred; answer: ElectPreferredAnswer };
  readonly handBack: {
    command: ReturnToPreferredLeadersCommand;
    answer: ReturnToPreferredLeadersAnswer;
  };
  readonly electFirst: { command: ElectFirstLeaders; answer: ElectFirstLeadersAnswer };
  readonly allocateProducerIds: {
    command: AllocateProducerIds;
    answer: AllocateProducerIdsAnswer;
  };
}

export type ControllerCommandKind = keyof ControllerCommands;
export type ControllerCommandOf<Kind extends ControllerCommandKind> =
  ControllerCommands[Kind]['command'];
export type ControllerAnswerOf<Kind extends ControllerCommandKind> =
  ControllerCommands[Kind]['answer'];
