/**
 * Interfaces of the broker services that mirrors call, such as authorization, the controller and
 * group coordinators. The I/O ports, metadata image and partitions are defined elsewhere.
 */
import type { ErrorCode } from '@relevo/base/errors';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { Method, Principal } from '@relevo/base/ports';
import type { Acl, AclCallerIdentity } from '@relevo/base/rights';
import type { CreateTopic } from '@relevo/controller/commands';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  MirrorCheckpointProposal,
  MirrorChange,
} from '@relevo/controller/mirrors/mirror-changes';
import type { AclMetadataRecord } from '@relevo/controller/parts/security';
import type { SchemaChange, MirroredSubjectCopy } from '@relevo/controller/schemas/schema-commands';
import type { MirrorStateChunkCalls } from '@relevo/coordination/mirrors/chunk-shard';
import type { OffsetCopy } from '@relevo/rpc/gen/cluster/mirror-peers';
import type { RemoteSchemaVersion } from '@relevo/schema/remote-registry';

/**
 * The identity of the client that requests an operation. Pass the object on unchanged, because the
 * broker keeps further fields in it.
 */
export interface Caller {
  readonly principal: Principal;
  readonly listener: string;
  readonly address: string;
  readonly clientId: string;
  readonly protocol: string;
  /** Tells when the request came, and whether the client has given it up by now. */
  readonly arrival?: (() => { readonly atMs: number; readonly isAbandoned: boolean }) | undefined;
}

/** Creates a `Caller` identity for a change that a mirror makes by itself, not for a client. */
export type MirrorPrincipalFactory = (actor: AclCallerIdentity) => Caller;

/** The broker's authorization and audit log. */
export interface AuthorizerAndAuditLog {
  /** Throws an ApiError if the caller lacks the rights for the operation. */
  readonly check: (
    caller: Caller,
    operation: 'describeMirrors' | 'alterMirrors' | 'alterSettings' | 'readMaskedState',
    type: 'cluster',
  ) => void;
  readonly allows: (
    caller: Caller,
    operation:
      | 'fetch'
      | 'listOffsets'
      | 'describeGroup'
      | 'describeRights'
      | 'readMaskedState'
      | 'readSchemas',
    type: 'topic' | 'group' | 'cluster' | 'subject',
    name: string,
  ) => boolean;
  /** Records a change and its outcome in the audit log. Returns `outcome`. */
  readonly audited: (
    caller: Caller,
    change: string,
    details: object,
    outcome: Promise<void>,
  ) => Promise<void>;
}

export interface MetadataCatchUpWaiter {
  /** Resolves when this broker's image is known to be up to date. */
  readonly untilCurrent: () => Promise<void>;
}

export interface ClusterImageWaiter {
  /** Resolves when this broker's image meets the condition, and also when the wait times out. */
  readonly untilImage: (
    reached: (image: ClusterImage) => boolean,
    waitMs?: number,
  ) => Promise<void>;
}

/** Calls to the active controller of this cluster. */
export interface MirrorControllerCalls {
  /** Changes a mirror, and returns an index of the metadata log that includes the change. */
  readonly alterMirror: (change: MirrorChange, caller: Caller | undefined) => Promise<number>;
  /**
   * Proposes checkpoints (the stored copy progress) of mirrored partitions. Returns an index of the
   * metadata log; the metadata at that index shows which ones the controller has accepted.
   */
  readonly commitCheckpoints: (proposals: readonly MirrorCheckpointProposal[]) => Promise<number>;
  readonly alterSchemas: (change: SchemaChange) => Promise<{ readonly isStale: boolean }>;
  readonly createTopic: (topic: Omit<CreateTopic, 'kind' | 'seed'>) => Promise<unknown>;
}

/** Calls to the brokers of this cluster. */
export interface BrokerCalls {
  /** Rejects with an ApiError if the broker refuses the call or does not answer. */
  readonly call: <Request, Response>(
    broker: BrokerId,
    method: Method<Request, Response, 'unary'>,
    request: Request,
    deadlineMs: number,
  ) => Promise<Response>;
}

/** The ACLs of this cluster. */
export interface LocalAcls {
  readonly isEnforced: () => boolean;
  /** Returns a sentence about each of these ACLs that can never match. */
  readonly unmatchable: (acls: readonly Acl[]) => string[];
  /** Makes the metadata record for an ACL that a mirror has copied. Throws an ApiError if the ACL is invalid. */
  readonly recordOf: (acl: Acl, mirror: string) => AclMetadataRecord;
  /** Commits the ACL records that `decide` returns. It may call `decide` more than once. */
  readonly alter: (caller: Caller, decide: () => readonly AclMetadataRecord[]) => Promise<void>;
}

/** The parser of this cluster's schema registry. */
export interface SchemaParser {
  /** Loads the code of the schema formats, which `parse` needs. */
  readonly loadFormats: () => Promise<void>;
  /** Throws an ApiError if a subject cannot have this name here. */
  readonly checkSubject: (subject: string) => void;
  /** Returns a source's schema as this cluster would store it. Throws an ApiError if it is invalid. */
  readonly parse: (
    image: ClusterImage,
    remote: RemoteSchemaVersion,
  ) => MirroredSubjectCopy['schema'];
}

export interface LocatedCoordinator {
  readonly brokerId: BrokerId;
  /** The partition of `__consumer_offsets` that stores the group. */
  readonly partition: number;
}

/** Identifies one pass in which a mirror copies the offsets of groups. */
interface OffsetRound {
  readonly mirror: string;
  readonly round: string;
}

interface CommittedOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

/** The consumer groups of this cluster. */
export interface LocalConsumerGroups {
  readonly list: () => Promise<{ readonly groups: readonly { readonly group: string }[] }>;
  readonly locate: (group: string) => Promise<LocatedCoordinator>;
  /** A share group has none. */
  readonly committedOffsets: (group: string) => Promise<readonly CommittedOffset[]>;
  /** Evicts the consumers of these topics from the selected groups. Consumers that still run will rejoin. */
  readonly removeReaders: (
    topics: ReadonlySet<string>,
    selectsGroup: (group: string) => boolean,
  ) => Promise<void>;
  /**
   * Tells a group coordinator on this broker that a mirror begins a new round of copying group
   * offsets. From then on, the coordinator refuses offsets that earlier rounds send late.
   */
  readonly beginOffsetRound: (partition: number, round: OffsetRound) => Promise<void>;
  /** Commits copied offsets for a group that this broker coordinates. Returns warnings. */
  readonly copyOffsets: (copy: OffsetRound & OffsetCopy) => Promise<readonly string[]>;
}

export interface EarliestOrLatestOffsetFinder {
  /** Asks a partition's leader in this cluster for its log start offset or its high watermark. */
  readonly find: (
    topic: string,
    partition: number,
    which: 'earliest' | 'latest',
  ) => Promise<number>;
}

interface FetchPosition {
  readonly topicId: Uuid;
  readonly partition: number;
  readonly offset: number;
  readonly maxBytes: number;
  readonly lastEpoch: number | undefined;
  readonly damaged: boolean;
}

interface LeaderFetch {
  readonly partitions: readonly FetchPosition[];
  readonly upTo: 'committed';
  readonly maxWaitMs: number;
  readonly maxBytes: number;
}

/** A leader's answer to a fetch, for one partition. */
export type PartitionFetchResult = { readonly topicId: string; readonly partition: number } & (
  | { readonly kind: 'records'; readonly batches: Uint8Array }
  | { readonly kind: 'diverging' }
  | { readonly kind: 'refused'; readonly code: ErrorCode; readonly message: string }
);

export interface LeaderFetchClient {
  /** Reads batches from a partition leader of this cluster. The answers come in any order. */
  readonly fetch: (
    leader: BrokerId,
    request: LeaderFetch,
  ) => Promise<readonly PartitionFetchResult[]>;
}

/** Calls that store and load chunks of a source cluster's group, queue and MQTT session state. */
export type MirroredStateChunkStore = {
  readonly [Kind in keyof MirrorStateChunkCalls]: (
    request: MirrorStateChunkCalls[Kind][0],
  ) => Promise<Uint8Array>;
};
