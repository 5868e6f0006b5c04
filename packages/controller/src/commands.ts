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
import type { Actor } from '@relevo/base/rights';
import type { FeatureLevels, SupportedFeatures } from './features.ts';
import type { MoveReason } from './parts/assignment.ts';
import type { BalancerImage } from './parts/balancer.ts';
import type { ListenerAddress } from './parts/brokers.ts';
import type { SecurityChange } from './parts/security.ts';
import type { MetadataRecord } from './records.ts';
import type { ClusterImage, LiveTopic } from './image.ts';
import type { ArchiveChange, ArchivePointer, PointChange, PointerChange } from './parts/archive.ts';
import type { BrokerSettingsState } from './parts/broker-settings.ts';
import type { TopicSettings } from './topic-config.ts';
import type { SchemaChange, SchemaChangeAnswer } from './schemas/schema-commands.ts';
import type { AlterMirror, CommitCheckpoints } from './mirror-changes.ts';

/** Defaults from the configuration of the node that decides. Used only while deciding. */
export interface ClusterDefaults {
  /** num.partitions. */
  readonly partitions: number;
  /** default.replication.factor. */
  readonly replicationFactor: number;
  /** Maximum number of first leaders in one log entry; see `first-elections.ts`. */
  readonly firstElectionsPerEntry: number;
  readonly topic: TopicSettings;
  /** These defaults, with the settings that an image has for all brokers. Absent: those change nothing. */
  readonly at?: (image: BrokerSettingsState) => ClusterDefaults;
}

export interface Decision<Response> {
  /**
   * Ordered so that every prefix keeps the invariants: they may be split over several log entries.
   */
  readonly records: readonly MetadataRecord[];
  /** All records must be in one log entry. */
  readonly atomic: boolean;
  /** With `atomic`: a new log entry may still begin at these indexes of `records`. Default: at none. */
  readonly splits?: readonly number[];
  /** Send only when the records, and all records in the image, are committed. */
  readonly response: Response;
}

/**
 * Sent when a node becomes the active controller. Sets the cluster id and completes its
 * predecessor's decisions.
 */
export interface Activate {
  readonly kind: 'activate';
  readonly clusterId: string;
  /**
   * The metadata log may be an old one, continued with --force-new-cluster: brokers may know later leader
   * epochs than it does. Default: false.
   */
  readonly mayLackEpochs?: boolean;
  /** Levels that a new cluster starts with. Default: 0. */
  readonly features?: FeatureLevels;
}

/** All nodes support these feature levels. */
export interface FinalizeFeatures {
  readonly kind: 'finalizeFeatures';
  readonly levels: FeatureLevels;
  /** The brokers that have been asked. */
  readonly brokers: readonly OfBroker[];
}

export interface RegisterBroker {
  readonly kind: 'registerBroker';
  readonly clusterId: string;
  readonly brokerId: BrokerId;
  readonly incarnationId: string;
  /** The latest starts of the data directory, oldest first, including this one. */
  readonly incarnations: readonly string[];
  readonly directoryId: string;
  readonly clientAddress: string;
  readonly peerAddress: string;
  readonly rack: string;
  readonly listeners: readonly ListenerAddress[];
  /** The session of the previous incarnation has ended, or that process cannot be alive. */
  readonly predecessorGone: boolean;
  /** The last run ended cleanly. Otherwise unsynced records (flush.mode=os) may be lost. */
  readonly wasCleanShutdown: boolean;
  readonly supportedFeatures: SupportedFeatures;
}

export interface RegisterBrokerAnswer {
  readonly brokerEpoch: BrokerEpoch;
}

/**
 * A broker and its expected epoch. The command has no effect if the broker has another epoch now.
 */
export interface OfBroker {
  readonly brokerId: BrokerId;
  readonly brokerEpoch: BrokerEpoch;
}

/** Brokers found dead together must be fenced together; see `broker-commands.ts`. */
export interface FenceBrokers {
  readonly kind: 'fenceBrokers';
  readonly brokers: readonly OfBroker[];
}

export interface UnfenceBroker extends OfBroker {
  readonly kind: 'unfenceBroker';
}

/** Moves leaderships away from the broker and removes it from in-sync sets. Can be repeated. */
export interface ShutDownBroker extends OfBroker {
  readonly kind: 'shutDownBroker';
}

/** Forgets a broker that was registered by mistake, or is gone for good. */
export interface RemoveBroker {
  readonly kind: 'removeBroker';
  readonly brokerId: BrokerId;
  /** No process with this id is in a session. */
  readonly isGone: boolean;
}

/** Begins or cancels a decommission; see `balancer/decommission.ts`. */
export interface DecommissionBroker {
  readonly kind: 'decommissionBroker';
  readonly brokerId: BrokerId;
  readonly isActive: boolean;
}

/** Ends a decommission: removes the broker, also if it runs. Refused while it has replicas. */
export interface RetireBroker {
  readonly kind: 'retireBroker';
  readonly brokerId: BrokerId;
}

export interface AlterBalancer {
  readonly kind: 'alterBalancer';
  readonly change: Partial<BalancerImage>;
  /** The command has no effect if another rebalance is running. Default: any. */
  readonly ifRebalance?: BalancerImage['rebalance'];
}

export interface BrokerStateAnswer {
  /** False if the command had no effect: it was already carried out, or is outdated. */
  readonly changed: boolean;
}

export interface CreateTopic {
  readonly kind: 'createTopic';
  /** Random, from the caller. */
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
  /** Random, from the caller; breaks ties in the placement. */
  readonly seed: number;
  /** For a service of the brokers; see `LiveTopic`. Needs a reserved name. */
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
  /** Refused if the topic has another id. Default: any id. */
  readonly topicId?: Uuid;
  /** Hides the topic, as deleted at this wall time. Default: it is purged. */
  readonly hideAtMs?: number;
}

/** One deletion of a topic. A command for it is refused once the topic was restored and deleted again. */
export interface DeletionRef {
  readonly topicId: Uuid;
  readonly deletedMs: number;
}

export interface RestoreTopic extends DeletionRef {
  readonly kind: 'restoreTopic';
  readonly name: string;
}

export interface PurgeTopic extends DeletionRef {
  readonly kind: 'purgeTopic';
}

export interface DeleteTopicAnswer {
  readonly topicId: Uuid;
}

export interface CreatePartitions {
  readonly kind: 'createPartitions';
  readonly topic: string;
  /** The new total number. */
  readonly partitions: number;
  /** Replicas of each new partition. Default: the controller chooses. */
  readonly assignment?: readonly (readonly BrokerId[])[];
  /** Random, from the caller. */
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

export interface AlterPartitions extends OfBroker {
  readonly kind: 'alterPartitions';
  readonly partitions: readonly PartitionProposal[];
}

/** An in-sync set proposed by the leader of a partition. */
export interface PartitionProposal {
  readonly topicId: Uuid;
  readonly partition: number;
  readonly leaderEpoch: LeaderEpoch;
  readonly partitionEpoch: PartitionEpoch;
  readonly isr: readonly { readonly brokerId: BrokerId; readonly brokerEpoch: BrokerEpoch }[];
  /** A member that a move removes may not know of this leader yet. Default: false. */
  readonly keepsMove?: boolean;
}

/** In the order of the proposals. After an error, the current state is in the metadata. */
export interface PartitionOutcome {
  readonly error: ErrorCode;
  readonly isr: readonly BrokerId[];
  readonly elr: readonly BrokerId[];
  readonly leaderEpoch: LeaderEpoch;
  readonly partitionEpoch: PartitionEpoch;
}

export interface AlterPartitionsAnswer {
  readonly partitions: readonly PartitionOutcome[];
}

/** A broker reports which of its replicas cannot be used, and which can be used again. */
export interface ReportReplicas extends OfBroker {
  readonly kind: 'reportReplicas';
  readonly replicas: readonly {
    readonly topicId: Uuid;
    readonly partition: number;
    readonly offline: boolean;
    /** Recovery has cut the log, so synced records may be missing (`partition-commands.ts`). */
    readonly mayLack: boolean;
    /** With `mayLack`: the epoch that the broker has decided for. Undefined: an older version. */
    readonly leaderEpoch?: LeaderEpoch | undefined;
  }[];
}

export interface ReportReplicasAnswer {
  /** Number of partitions that changed. */
  readonly changed: number;
}

/** Starts, redirects or cancels moves; see `moves.ts`. */
export interface AlterMoves {
  readonly kind: 'alterMoves';
  readonly partitions: readonly MoveTarget[];
  /** Default: none. */
  readonly limit?: MoveLimit | undefined;
  /** Refuse targets with another number of replicas. Default: false. */
  readonly keepReplicationFactor?: boolean;
}

export interface MoveTarget {
  readonly topic: string;
  /** Finds the topic in place of its name, also if it is hidden. */
  readonly topicId?: Uuid;
  readonly partition: number;
  /** The preferred leader first. Empty: cancel the move. */
  readonly replicas: readonly number[];
  readonly reason: MoveReason;
}

export interface MoveLimit {
  /** Random, from the caller. All moves with this id share the limit. */
  readonly id: string;
  /** 0: no limit. */
  readonly bytesPerSecond: number;
}

export interface MoveOutcome {
  readonly topic: string;
  readonly partition: number;
  readonly error: ErrorCode;
  readonly message: string;
}

export interface AlterMovesAnswer {
  /** In the order of the targets. */
  readonly results: readonly MoveOutcome[];
}

/** Moves all partitions of a topic to this number of replicas, on brokers that the controller chooses. */
export interface SetReplicationFactor {
  readonly kind: 'setReplicationFactor';
  readonly topic: string;
  readonly replicationFactor: number;
  /** Also go below min.insync.replicas. */
  readonly force: boolean;
  /** Default: none. */
  readonly limit?: MoveLimit | undefined;
  /** Random, from the caller. */
  readonly seed: number;
}

export interface SetReplicationFactorAnswer {
  /** Without the partitions that have this factor already, or are moving to it. */
  readonly moves: readonly {
    readonly topic: string;
    readonly partition: number;
    readonly from: readonly BrokerId[];
    readonly to: readonly BrokerId[];
  }[];
}

export interface ElectPreferred {
  readonly kind: 'electPreferred';
  /** Empty for all topics. */
  readonly topic: string;
  /** Empty for all partitions of the topic. */
  readonly partitions: readonly number[];
}

export interface ElectionOutcome {
  readonly topic: string;
  readonly partition: number;
  /** NONE if leadership moved. */
  readonly error: ErrorCode;
  readonly message: string;
  readonly leader: BrokerId;
}

export interface ElectPreferredAnswer {
  /** Partitions that moved or could not move. Those with the right leader are left out. */
  readonly results: readonly ElectionOutcome[];
}

/**
 * Moves leadership back to the preferred replicas of these partitions, if that is still possible.
 */
export interface HandBack {
  readonly kind: 'handBack';
  readonly partitions: readonly { readonly topicId: Uuid; readonly partition: number }[];
}

export interface HandBackAnswer {
  readonly moved: number;
}

/** Elects leaders for the next partitions that never had one; see `first-elections.ts`. */
export interface ElectFirst {
  readonly kind: 'electFirst';
}

export interface ElectFirstAnswer {
  /** More partitions could get their first leader now. */
  readonly isMore: boolean;
}

export interface AllocateProducerIds extends OfBroker {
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
  /** `set` leaves the values that the group already has. For the defaults of an application. */
  readonly onlyIfUnset: boolean;
  /** Who sets the dead-letter topic in `set`. Undefined: nobody is known. */
  readonly owner: Actor | undefined;
}

export interface AlterBrokerSettings {
  readonly kind: 'alterBrokerSettings';
  /** Or `ALL_BROKERS`. */
  readonly brokerId: BrokerId;
  /** Checked names and values. */
  readonly set: ReadonlyMap<string, string>;
  readonly unset: readonly string[];
  readonly validateOnly: boolean;
  /** The nodes that may have settings without being registered brokers. */
  readonly controllers: readonly number[];
  /** Throws an ApiError if the settings do not fit together after the change. */
  readonly check: (before: BrokerSettingsState, after: BrokerSettingsState) => void;
}

export interface AlterSecurity {
  readonly kind: 'alterSecurity';
  /** The same in all attempts. */
  readonly id: string;
  readonly records: readonly SecurityChange[];
}

export interface ClaimChange {
  readonly kind: 'claimChange';
  readonly subjects: readonly string[];
  /** Changes with the same digest may pass each other. */
  readonly digest: number;
  /** The change may follow the claims up to this sequence number. */
  readonly after: number;
}

export interface ClaimChangeAnswer {
  /** The last claim that is in the way; 0: none. */
  readonly conflict: number;
  /** The last claim of all: without a conflict, this one. */
  readonly sequence: number;
}

export type ArchiveScope = Pick<ArchiveChange, 'generation' | 'round'>;

/** See archive.proto. */
export interface PointerProposal extends Omit<PointerChange, 'kind'> {
  readonly leaderEpoch: number;
  readonly generation: string;
  readonly round: number | undefined;
}

export interface CommitPointers {
  readonly kind: 'commitPointers';
  readonly proposals: readonly PointerProposal[];
}

export interface ChangeArchive {
  readonly kind: 'changeArchive';
  /** It is refused in any other. */
  readonly scope: ArchiveScope | undefined;
  readonly record: ArchiveChange | PointChange;
}

export interface TopicFromPoint {
  readonly source: LiveTopic;
  readonly topicId: Uuid;
  readonly name: string;
  readonly pointers: readonly ArchivePointer[];
}

export interface RestoreFromPoint {
  readonly kind: 'restoreFromPoint';
  readonly scope: ArchiveScope;
  readonly topics: readonly TopicFromPoint[];
  /** Undefined: only the topics are restored. */
  readonly cluster:
    | ({ readonly source: ClusterImage } & Pick<ArchiveChange, 'restoredFrom' | 'pausedUntilMs'>)
    | undefined;
  /** Random, for the placement. */
  readonly seed: number;
}

export type Nothing = Readonly<Record<never, never>>;

/** The decision of a command that has no answer, and whose records share one log entry. */
export const decided = (records: readonly MetadataRecord[]): Decision<Nothing> => ({
  records,
  atomic: true,
  response: {},
});

/** All commands with their answers. */
export interface Commands {
  readonly activate: { command: Activate; answer: Nothing };
  readonly finalizeFeatures: { command: FinalizeFeatures; answer: BrokerStateAnswer };
  readonly registerBroker: { command: RegisterBroker; answer: RegisterBrokerAnswer };
  readonly fenceBrokers: { command: FenceBrokers; answer: BrokerStateAnswer };
  readonly unfenceBroker: { command: UnfenceBroker; answer: BrokerStateAnswer };
  readonly shutDownBroker: { command: ShutDownBroker; answer: BrokerStateAnswer };
  readonly removeBroker: { command: RemoveBroker; answer: Nothing };
  readonly decommissionBroker: { command: DecommissionBroker; answer: Nothing };
  readonly retireBroker: { command: RetireBroker; answer: Nothing };
  readonly alterBalancer: { command: AlterBalancer; answer: Nothing };
  readonly createTopic: { command: CreateTopic; answer: CreateTopicAnswer };
  readonly restoreTopic: { command: RestoreTopic; answer: Nothing };
  readonly commitPointers: { command: CommitPointers; answer: Nothing };
  readonly changeArchive: { command: ChangeArchive; answer: Nothing };
  readonly restoreFromPoint: { command: RestoreFromPoint; answer: Nothing };
  readonly purgeTopic: { command: PurgeTopic; answer: Nothing };
  readonly deleteTopic: { command: DeleteTopic; answer: DeleteTopicAnswer };
  readonly createPartitions: { command: CreatePartitions; answer: CreatePartitionsAnswer };
  readonly alterTopicConfig: { command: AlterTopicConfig; answer: Nothing };
  readonly alterGroupConfig: { command: AlterGroupConfig; answer: Nothing };
  readonly alterBrokerSettings: { command: AlterBrokerSettings; answer: Nothing };
  readonly alterSecurity: { command: AlterSecurity; answer: Nothing };
  readonly alterSchemas: {
    command: SchemaChange & { readonly kind: 'alterSchemas' };
    answer: SchemaChangeAnswer;
  };
  readonly alterMirror: { command: AlterMirror; answer: Nothing };
  readonly commitCheckpoints: { command: CommitCheckpoints; answer: Nothing };
  readonly claimChange: { command: ClaimChange; answer: ClaimChangeAnswer };
  readonly alterPartitions: { command: AlterPartitions; answer: AlterPartitionsAnswer };
  readonly reportReplicas: { command: ReportReplicas; answer: ReportReplicasAnswer };
  readonly alterMoves: { command: AlterMoves; answer: AlterMovesAnswer };
  readonly setReplicationFactor: {
    command: SetReplicationFactor;
    answer: SetReplicationFactorAnswer;
  };
  readonly electPreferred: { command: ElectPreferred; answer: ElectPreferredAnswer };
  readonly handBack: { command: HandBack; answer: HandBackAnswer };
  readonly electFirst: { command: ElectFirst; answer: ElectFirstAnswer };
  readonly allocateProducerIds: {
    command: AllocateProducerIds;
    answer: AllocateProducerIdsAnswer;
  };
}

export type CommandKind = keyof Commands;
export type CommandOf<Kind extends CommandKind> = Commands[Kind]['command'];
export type AnswerOf<Kind extends CommandKind> = Commands[Kind]['answer'];
