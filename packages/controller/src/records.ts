/**
 * The records of the metadata log. Only they can change a `ClusterImage`: the controller writes
 * them, the quorum replicates them, and every node replays them into the same image. Their encoding
 * is in `proto/relevo/cluster/v1/metadata_records.proto`.
 *
 * This file lists the parts of the metadata. Each part defines its own records (`parts/part.ts`).
 */
import { APPLIED_CHANGE_FIELDS, APPLIED_CHANGE_RECORDS } from './parts/applied-changes.ts';
import type { AppliedChange, AppliedChangesState } from './parts/applied-changes.ts';
import { ARCHIVE_FIELDS, ARCHIVE_RECORDS } from './parts/archive.ts';
import type { ArchiveRecord, ArchiveState } from './parts/archive.ts';
import { BALANCER_FIELDS, BALANCER_RECORDS } from './parts/balancer.ts';
import type { BalancerRecord, BalancerState } from './parts/balancer.ts';
import { BROKER_SETTING_FIELDS, BROKER_SETTING_RECORDS } from './parts/broker-settings.ts';
import type { BrokerSettingRecord, BrokerSettingsState } from './parts/broker-settings.ts';
import { BROKER_FIELDS, BROKER_RECORDS } from './parts/brokers.ts';
import type { BrokerRecord, BrokersState } from './parts/brokers.ts';
import { CLAIM_FIELDS, CLAIM_RECORDS } from './parts/claims.ts';
import type { ChangeClaim, ClaimsState } from './parts/claims.ts';
import { CLUSTER_FIELDS, CLUSTER_RECORDS } from './parts/cluster.ts';
import type { ClusterRecord, ClusterState } from './parts/cluster.ts';
import { COUNTER_FIELDS, COUNTER_RECORDS } from './parts/counters.ts';
import type { CounterRecord, CountersState } from './parts/counters.ts';
import { DELETED_USER_FIELDS, DELETED_USER_RECORDS } from './parts/deleted-users.ts';
import type { DeletedUsersState, UserDeletion } from './parts/deleted-users.ts';
import { EXPIRY_FIELDS, EXPIRY_RECORDS } from './parts/expiry.ts';
import type { ExpiryState, LastRun } from './parts/expiry.ts';
import { GROUP_FIELDS, GROUP_RECORDS } from './parts/groups.ts';
import type { GroupRecord, GroupsState } from './parts/groups.ts';
import { MIRROR_FIELDS, MIRROR_RECORDS } from './parts/mirrors.ts';
import type { MirrorRecord, MirrorsState } from './parts/mirrors.ts';
import type { Draft, FieldDefinitions, RecordDefinition } from './parts/part.ts';
import { PARTITION_RECORDS } from './parts/partitions.ts';
import type { PartitionRecord } from './parts/partitions.ts';
import { SCHEMA_FIELDS, SCHEMA_RECORDS } from './parts/schemas.ts';
import type { SchemaRecord, SchemasState } from './parts/schemas.ts';
import { SECURITY_FIELDS, SECURITY_RECORDS } from './parts/security.ts';
import type { SecurityRecord, SecurityState } from './parts/security.ts';
import { TOPIC_FIELDS, TOPIC_RECORDS } from './parts/topics.ts';
import type { TopicRecord, TopicsDraft, TopicsState } from './parts/topics.ts';

export type MetadataState = ClusterState &
  CountersState &
  BrokersState &
  BalancerState &
  BrokerSettingsState &
  TopicsState &
  ArchiveState &
  MirrorsState &
  GroupsState &
  SchemasState &
  SecurityState &
  DeletedUsersState &
  ClaimsState &
  ExpiryState &
  AppliedChangesState;

export type MetadataRecord =
  | ClusterRecord
  | CounterRecord
  | BrokerRecord
  | BalancerRecord
  | BrokerSettingRecord
  | TopicRecord
  | PartitionRecord
  | ArchiveRecord
  | MirrorRecord
  | GroupRecord
  | SchemaRecord
  | UserDeletion
  | SecurityRecord
  | ChangeClaim
  | LastRun
  | AppliedChange;

/**
 * The definitions of all fields of the cluster metadata, in the order in which snapshots store
 * them. Dependencies come first: for example, brokers come before the topics that have replicas on
 * them.
 */
export const FIELDS: FieldDefinitions<MetadataState, MetadataRecord> = {
  ...CLUSTER_FIELDS,
  ...COUNTER_FIELDS,
  ...BROKER_FIELDS,
  ...BROKER_SETTING_FIELDS,
  ...BALANCER_FIELDS,
  ...TOPIC_FIELDS,
  ...ARCHIVE_FIELDS,
  ...MIRROR_FIELDS,
  ...GROUP_FIELDS,
  ...SCHEMA_FIELDS,
  ...DELETED_USER_FIELDS,
  ...SECURITY_FIELDS,
  ...CLAIM_FIELDS,
  ...EXPIRY_FIELDS,
  ...APPLIED_CHANGE_FIELDS,
};

const RECORDS: { readonly [Kind in RecordKind]: DefinitionOf<Kind> } = {
  ...CLUSTER_RECORDS,
  ...COUNTER_RECORDS,
  ...BROKER_RECORDS,
  ...BROKER_SETTING_RECORDS,
  ...BALANCER_RECORDS,
  ...TOPIC_RECORDS,
  ...PARTITION_RECORDS,
  ...ARCHIVE_RECORDS,
  ...MIRROR_RECORDS,
  ...GROUP_RECORDS,
  ...SCHEMA_RECORDS,
  ...DELETED_USER_RECORDS,
  ...SECURITY_RECORDS,
  ...CLAIM_RECORDS,
  ...EXPIRY_RECORDS,
  ...APPLIED_CHANGE_RECORDS,
};

export type RecordKind = MetadataRecord['kind'];
export type RecordOf<Kind extends RecordKind> = Extract<MetadataRecord, { kind: Kind }>;
type DefinitionOf<Kind extends RecordKind> = RecordDefinition<RecordOf<Kind>, MetadataDraft>;

/**
 * A mutable working copy of the cluster metadata, to which metadata records are applied. Topics
 * have a separate working copy, which also tracks the changed partitions.
 */
export interface MetadataDraft extends Draft<Omit<MetadataState, keyof TopicsState>> {
  readonly topics: TopicsDraft;
}

export const definitionOf = <Kind extends RecordKind>(kind: Kind): DefinitionOf<Kind> =>
  RECORDS[kind];

/** Checks a metadata record's fields, without looking at the cluster's state. Returns the problem, if any. */
export const validateRecord = (record: MetadataRecord): string | undefined =>
  definitionOf(record.kind).validate(record);
