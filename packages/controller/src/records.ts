/**
 * The records of the metadata log. Only they can change a `ClusterImage`: the controller writes
 * them, the quorum replicates them, and every node replays them into the same image. Their encoding
 * is in `proto/relevo/cluster/v1/metadata_records.proto`.
 *
 * This file lists the parts of the metadata. Each part defines its own records (`parts/part.ts`).
 */
import {
  APPLIED_SECURITY_CHANGE_FIELDS,
  APPLIED_SECURITY_CHANGE_RECORDS,
} from './parts/applied-changes.ts';
import type {
  AppliedSecurityChange,
  AppliedSecurityChangesState,
} from './parts/applied-changes.ts';
import { OBJECT_STORE_METADATA_FIELDS, OBJECT_STORE_METADATA_RECORDS } from './parts/archive.ts';
import type { ArchiveMetadataRecord, ObjectStoreMetadataState } from './parts/archive.ts';
import { BALANCER_FIELDS, BALANCER_RECORDS } from './parts/balancer.ts';
import type { BalancerRecord, BalancerState } from './parts/balancer.ts';
import { BROKER_SETTING_FIELDS, BROKER_SETTING_RECORDS } from './parts/broker-settings.ts';
import type { BrokerSettingRecord, BrokerSettingsState } from './parts/broker-settings.ts';
import { BROKER_FIELDS, BROKER_RECORDS } from './parts/brokers.ts';
import type { BrokerRecord, BrokersState } from './parts/brokers.ts';
import { ADMIN_CLAIM_FIELDS, ADMIN_CLAIM_RECORDS } from './parts/claims.ts';
import type { AdminChangeClaimRecord, AdminClaimsState } from './parts/claims.ts';
import { CLUSTER_FIELDS, CLUSTER_RECORDS } from './parts/cluster.ts';
import type { ClusterRecord, ClusterIdAndFeaturesState } from './parts/cluster.ts';
import { METADATA_COUNTER_FIELDS, METADATA_COUNTER_RECORDS } from './parts/counters.ts';
import type {
  ProducerIdOrBrokerEpochRecord,
  ProducerIdAndBrokerEpochCounters,
} from './parts/counters.ts';
import { DELETED_USER_FIELDS, DELETED_USER_RECORDS } from './parts/deleted-users.ts';
import type { DeletedUsersState, UserDeletion } from './parts/deleted-users.ts';
import { EXPIRY_PAUSE_METADATA_FIELDS, EXPIRY_PAUSE_METADATA_RECORDS } from './parts/expiry.ts';
import type { ExpiryPauseState, ClusterLastRunRecord } from './parts/expiry.ts';
import { GROUP_SETTINGS_METADATA_FIELDS, GROUP_SETTINGS_METADATA_RECORDS } from './parts/groups.ts';
import type { GroupSettingsMetadataRecord, GroupSettingsMetadataState } from './parts/groups.ts';
import { MIRROR_FIELDS, MIRROR_RECORDS } from './parts/mirrors.ts';
import type { MirrorMetadataRecord, MirrorsState } from './parts/mirrors.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinition,
} from './parts/part.ts';
import { PARTITION_METADATA_RECORDS } from './parts/partitions.ts';
import type { PartitionRecord } from './parts/partitions.ts';
import { SCHEMA_METADATA_FIELDS, SCHEMA_METADATA_RECORDS } from './parts/schemas.ts';
import type { SchemaRegistryMetadataRecord, SchemasState } from './parts/schemas.ts';
import { SECURITY_METADATA_FIELDS, SECURITY_METADATA_RECORDS } from './parts/security.ts';
import type { SecurityRecord, SecurityState } from './parts/security.ts';
import { TOPIC_METADATA_IMAGE_FIELDS, TOPIC_METADATA_RECORDS } from './parts/topics.ts';
import type { TopicMetadataRecord, TopicsDraft, TopicsState } from './parts/topics.ts';

export type MetadataState = ClusterIdAndFeaturesState &
  ProducerIdAndBrokerEpochCounters &
  BrokersState &
  BalancerState &
  BrokerSettingsState &
  TopicsState &
  ObjectStoreMetadataState &
  MirrorsState &
  GroupSettingsMetadataState &
  SchemasState &
  SecurityState &
  DeletedUsersState &
  AdminClaimsState &
  ExpiryPauseState &
  AppliedSecurityChangesState;

export type MetadataRecord =
  | ClusterRecord
  | ProducerIdOrBrokerEpochRecord
  | BrokerRecord
  | BalancerRecord
  | BrokerSettingRecord
  | TopicMetadataRecord
  | PartitionRecord
  | ArchiveMetadataRecord
  | MirrorMetadataRecord
  | GroupSettingsMetadataRecord
  | SchemaRegistryMetadataRecord
  | UserDeletion
  | SecurityRecord
  | AdminChangeClaimRecord
  | ClusterLastRunRecord
  | AppliedSecurityChange;

/**
 * The definitions of all fields of the cluster metadata, in the order in which snapshots store
 * them. Dependencies come first: for example, brokers come before the topics that have replicas on
 * them.
 */
export const CLUSTER_METADATA_FIELDS: MetadataFieldDefinitions<MetadataState, MetadataRecord> = {
  ...CLUSTER_FIELDS,
  ...METADATA_COUNTER_FIELDS,
  ...BROKER_FIELDS,
  ...BROKER_SETTING_FIELDS,
  ...BALANCER_FIELDS,
  ...TOPIC_METADATA_IMAGE_FIELDS,
  ...OBJECT_STORE_METADATA_FIELDS,
  ...MIRROR_FIELDS,
  ...GROUP_SETTINGS_METADATA_FIELDS,
  ...SCHEMA_METADATA_FIELDS,
  ...DELETED_USER_FIELDS,
  ...SECURITY_METADATA_FIELDS,
  ...ADMIN_CLAIM_FIELDS,
  ...EXPIRY_PAUSE_METADATA_FIELDS,
  ...APPLIED_SECURITY_CHANGE_FIELDS,
};

const RECORDS: { readonly [Kind in MetadataRecordKind]: DefinitionOf<Kind> } = {
  ...CLUSTER_RECORDS,
  ...METADATA_COUNTER_RECORDS,
  ...BROKER_RECORDS,
  ...BROKER_SETTING_RECORDS,
  ...BALANCER_RECORDS,
  ...TOPIC_METADATA_RECORDS,
  ...PARTITION_METADATA_RECORDS,
  ...OBJECT_STORE_METADATA_RECORDS,
  ...MIRROR_RECORDS,
  ...GROUP_SETTINGS_METADATA_RECORDS,
  ...SCHEMA_METADATA_RECORDS,
  ...DELETED_USER_RECORDS,
  ...SECURITY_METADATA_RECORDS,
  ...ADMIN_CLAIM_RECORDS,
  ...EXPIRY_PAUSE_METADATA_RECORDS,
  ...APPLIED_SECURITY_CHANGE_RECORDS,
};

export type MetadataRecordKind = MetadataRecord['kind'];
export type MetadataRecordOfKind<Kind extends MetadataRecordKind> = Extract<
  MetadataRecord,
  { kind: Kind }
>;
type DefinitionOf<Kind extends MetadataRecordKind> = MetadataRecordDefinition<
  MetadataRecordOfKind<Kind>,
  MetadataDraft
>;

/**
 * A mutable working copy of the cluster metadata, to which metadata records are applied. Topics
 * have a separate working copy, which also tracks the changed partitions.
 */
export interface MetadataDraft extends MetadataPartDraft<Omit<MetadataState, keyof TopicsState>> {
  readonly topics: TopicsDraft;
}

export const metadataRecordDefinitionOf = <Kind extends MetadataRecordKind>(
  kind: Kind,
): DefinitionOf<Kind> => RECORDS[kind];

/** Checks a metadata record's fields, without looking at the cluster's state. Returns the problem, if any. */
export const validateMetadataRecord = (record: MetadataRecord): string | undefined =>
  metadataRecordDefinitionOf(record.kind).validate(record);
