/** Creation, growth, deletion and settings of topics. */
import { ApiError } from '@relevo/base/errors';
import {
  NO_BROKER,
  NO_LEADER_EPOCH,
  METADATA_LOG_TOPIC_ID,
  ZERO_UUID,
  leaderEpoch,
  partitionEpoch,
} from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { describeRackShortage, spansMinInSyncRacks } from '@relevo/base/in-sync';
import { COORDINATOR_BATCH_BYTES_MAX } from '@relevo/base/limits';
import { TOPIC_NAME_LENGTH_MAX } from '@relevo/base/topic-name';
import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import { MIRROR_STATE_TOPIC } from '@relevo/domain/groups-topic';
import type {
  AlterTopicConfig,
  ClusterDefaults,
  CreatePartitions,
  CreatePartitionsAnswer,
  CreateTopic,
  CreateTopicAnswer,
  ControllerDecision,
  DeleteTopic,
  DeleteTopicAnswer,
  EmptyAnswer,
} from '../commands.ts';
import {
  buildPartitionChangeRecord,
  brokerLeaderEligibilityLookupOf,
  electLeader,
  electionRulesOf,
} from '../leaders/elections.ts';
import type { ElectionRules } from '../leaders/elections.ts';
import { isBrokerDegraded, isBrokerEligibleToLead, hasNeverHadLeader } from '../image.ts';
import type { BrokerImage, ClusterImage, LiveTopic, LiveOrSoftDeletedTopic } from '../image.ts';
import { MIRROR_COPIED_TOPIC_SETTINGS } from '../mirrors/mirror-rules.ts';
import { targetReplicasOf } from '../moves/moves.ts';
import type { PartitionCreationRecord, PartitionsCreationRecord } from '../parts/partitions.ts';
import { placeReplicas } from './placement.ts';
import { sortByLeaderRackRank, checkRackSettings, rackPolicyOf } from './racks.ts';
import type { RackPolicy } from './racks.ts';
import type { MetadataRecord } from '../records.ts';
import { topicNamed } from '../refusals.ts';
import { ReplicaBudget } from './replica-limits.ts';
import { decideTieredStorageChange } from '../archive/tiering.ts';
import {
  checkTopicSetting,
  checkTopicSettingName,
  topicSettings,
} from '../settings/topic-config.ts';
import type { TopicSettings } from '../settings/topic-config.ts';
import { topicLabelOf } from '../metadata/topic-image.ts';
import { checkTopicName } from './topic-names.ts';
import { checkTopicStateAllows } from './topic-state.ts';

/**
 * The most partitions of a topic. A topic is created in one log entry, which must not exceed a few
 * MiB.
 */
export const PARTITIONS_PER_TOPIC_MAX = 10_000;
export const REPLICATION_FACTOR_MAX = 50;

/** Names that Kafka's tools and clients use for internal topics, and names reserved for Relevo. */
const RESERVED_NAMES: ReadonlySet<string> = new Set([
  '__cluster_metadata',
  '__consumer_offsets',
  '__transaction_state',
  '__share_group_state',
]);
const RESERVED_PREFIX = '__relevo_';

export function decideCreateTopic(
  image: ClusterImage,
  command: CreateTopic,
  defaults: ClusterDefaults,
): ControllerDecision<CreateTopicAnswer> {
  const { name, topicId, internal } = command;
  checkTopicName(name);
  if (internal) checkInternal(name);
  else checkTopicNameNotReserved(name);
  checkNewTopicIdAvailable(image, command);
  const existing = image.topicsByName.get(name);
  if (existing !== undefined && existing.id === topicId) return alreadyCreated(existing);
  if (existing !== undefined) {
    throw new ApiError('TOPIC_ALREADY_EXISTS', `topic "${name}" already exists`);
  }
  const config = validatedTopicSettings(command.config);
  const after = topicSettings(config, defaults.topic);
  checkCompactionLags(after);
  decideTieredStorageChange(image, topicId, { before: defaults.topic, after });
  checkRackSettings(image, { before: defaults.topic, after });
  const racks = rackPolicyOf(image, after);
  const isGiven = command.assignment.length > 0;
  const assignment = isGiven
    ? checkedAssignment(image, command)
    : chosenAssignment(image, command, defaults, racks);
  checkSpan(name, { assignment, isGiven, racks });
  // Internal topics are exempt from `max.broker.partitions`, because groups and transactions need
  // them.
  if (!internal) new ReplicaBudget(image, defaults).take(name, assignment.flat());
  const replicationFactor = assignment[0]?.length ?? 0;
  const response = { topicId, partitions: assignment.length, replicationFactor };
  if (command.validateOnly) return { records: [], atomic: true, response };
  const settings = [...config].map(([setting, value]): MetadataRecord => ({
    kind: 'topicSetting',
    topicId,
    name: setting,
    value,
  }));
  const partitions = newPartitions(
    image,
    { topicId, first: 0, assignment, isGiven, racks },
    defaults,
  );
  const records = [
    {
      kind: 'topicCreation',
      topicId,
      name,
      internal,
      ...chooseTopicStorageName(image, command),
    } as const,
    ...settings,
    ...partitions,
  ];
  return { records, atomic: true, response };
}

/**
 * Chooses a new topic's storage name, which its directories use. The topic id is appended if the
 * plain name is taken: a deleted topic, or a topic that was restored under another name, may still
 * store its data under it.
 */
export function chooseTopicStorageName(
  { topicsByStorageName }: ClusterImage,
  { name, topicId }: Pick<CreateTopic, 'name' | 'topicId'>,
): { storageName?: string } {
  if (!topicsByStorageName.has(name)) return {};
  const storageName = `${name.slice(0, TOPIC_NAME_LENGTH_MAX - topicId.length - 1)}.${topicId}`;
  if (!topicsByStorageName.has(storageName)) return { storageName };
  throw new ApiError(
    'INVALID_REQUEST',
    `the topic id ${topicId} is part of another topic's name: use a new one`,
  );
}

/** Builds the success response for a retried request to create a topic, if the first attempt has created it. */
const alreadyCreated = (topic: LiveTopic): ControllerDecision<CreateTopicAnswer> => ({
  records: [],
  atomic: true,
  response: {
    topicId: topic.id,
    partitions: topic.partitions.length,
    replicationFactor: replicationFactorOfTopic(topic),
  },
});

/**
 * The replication factor for new partitions of the topic: the number of replicas that partition 0
 * will have once any reassignment in progress has finished.
 */
export const replicationFactorOfTopic = ({ partitions: [first] }: LiveTopic): number =>
  first === undefined ? 0 : targetReplicasOf(first).length;

const isReserved = (name: string): boolean =>
  RESERVED_NAMES.has(name) || name.startsWith(RESERVED_PREFIX);

function checkInternal(name: string): void {
  if (!isReserved(name)) {
    throw new ApiError(
      'INVALID_TOPIC_EXCEPTION',
      `internal topics need a reserved name, not "${name}"`,
    );
  }
}

/** Returns the topic with this name. Throws if it is unknown, or internal. */
function ownTopic(image: ClusterImage, name: string): LiveTopic {
  const topic = topicNamed(image, name);
  if (!topic.internal) return topic;
  throw new ApiError(
    'INVALID_TOPIC_EXCEPTION',
    `"${name}" is an internal topic: it cannot be deleted, and its number of partitions is fixed`,
  );
}

/**
 * Refuses changes to the cleanup policy or retention of an internal topic, which would delete the
 * state that brokers keep in it.
 */
function checkKeepsState(topic: string, settings: readonly string[]): void {
  const fixed = settings.find(
    (name) => name === 'cleanup.policy' || (name.startsWith('retention.') && topic !== AUDIT_TOPIC),
  );
  if (fixed === undefined) return;
  const message = `"${topic}" is an internal topic: its ${fixed} cannot be changed, because the brokers need all its records`;
  throw new ApiError('INVALID_TOPIC_EXCEPTION', message);
}

/** Throws if new size or timestamp limits could make an internal topic reject the brokers' own writes. */
function checkAcceptsWrites(topic: string, before: TopicSettings, after: TopicSettings): void {
  const check = (name: string, value: number, least: number): void => {
    if (value >= least) return;
    const message = `"${topic}" is an internal topic: its ${name} must be at least ${least}, so that the brokers can write to it`;
    throw new ApiError('INVALID_TOPIC_EXCEPTION', message);
  };
  const bytes = Math.min(before.maxMessageBytes, COORDINATOR_BATCH_BYTES_MAX);
  check('max.message.bytes', after.maxMessageBytes, bytes);
  check(
    'message.timestamp.before.max.ms',
    after.messageTimestampBeforeMaxMs,
    before.messageTimestampBeforeMaxMs,
  );
}

/**
 * Refuses a name that is reserved for internal topics. Call it only for new topics: one that
 * already has such a name keeps it.
 */
export function checkTopicNameNotReserved(name: string): void {
  if (!isReserved(name)) return;
  const reserved = [...RESERVED_NAMES, `${RESERVED_PREFIX}*`].join(', ');
  throw new ApiError(
    'INVALID_TOPIC_EXCEPTION',
    `the topic name "${name}" is reserved for internal use (reserved names: ${reserved}): choose another`,
  );
}

/**
 * Refuses a topic id that is reserved or taken. An id is never used again, because directories and
 * clients identify topics by it.
 */
export function checkNewTopicIdAvailable(
  image: ClusterImage,
  { topicId, name }: Pick<CreateTopic, 'name' | 'topicId'>,
): void {
  if (topicId === ZERO_UUID || topicId === METADATA_LOG_TOPIC_ID) {
    throw new ApiError('INVALID_REQUEST', `the topic id ${topicId} is reserved for internal use`);
  }
  if (image.deletedTopics.has(topicId)) {
    const message = `the topic id ${topicId} belongs to a deleted topic: use a new one`;
    throw new ApiError('INVALID_REQUEST', message);
  }
  const holder = image.storedTopics.get(topicId);
  if (holder === undefined || topicLabelOf(holder) === name) return;
  throw new ApiError(
    'INVALID_REQUEST',
    `the topic id ${topicId} belongs to topic "${topicLabelOf(holder)}": use a new one for "${name}"`,
  );
}

function chosenAssignment(
  image: ClusterImage,
  command: CreateTopic,
  defaults: ClusterDefaults,
  racks: RackPolicy,
): BrokerId[][] {
  const asksForDefault = command.partitions === 0 || command.partitions === -1;
  const count = asksForDefault ? defaults.partitions : command.partitions;
  checkPartitionCount(count);
  const given = command.replicationFactor !== 0 && command.replicationFactor !== -1;
  const replicationFactor = given ? command.replicationFactor : defaults.replicationFactor;
  const brokers = brokersFor(image, command.name, replicationFactor);
  checkReplicationFactor(replicationFactor, brokers.length, given);
  const { seed } = command;
  return placeReplicas(image, {
    count,
    replicationFactor,
    brokers,
    existing: [],
    seed,
    racks,
    replicasMax: defaults.replicasPerBrokerMax,
  });
}

/**
 * Returns the brokers that may host a new topic: normally only the live ones. The internal topic
 * for mirror state may also get a minority of its replicas on brokers that are down. It is needed
 * at once when this cluster changes from source to mirror, a step that cannot be retried.
 */
function brokersFor(image: ClusterImage, topic: string, factor: number): BrokerImage[] {
  const live = brokersEligibleForNewReplicas(image);
  const lacking = factor - live.length;
  if (topic !== MIRROR_STATE_TOPIC || lacking <= 0 || lacking >= live.length) return live;
  const down = [...image.brokers.values()]
    .filter(({ id }) => !isBrokerEligibleToLead(image, id) && !image.decommissioning.has(id))
    .sort((a, b) => a.id - b.id);
  return down.length < lacking ? live : [...live, ...down.slice(0, lacking)];
}

function checkPartitionCount(count: number): void {
  if (Number.isInteger(count) && count >= 1 && count <= PARTITIONS_PER_TOPIC_MAX) return;
  throw new ApiError(
    'INVALID_PARTITIONS',
    `${count} is not a valid number of partitions: use 1 to ${PARTITIONS_PER_TOPIC_MAX}`,
  );
}

function checkReplicationFactor(wanted: number, live: number, given: boolean): void {
  const most = Math.min(live, REPLICATION_FACTOR_MAX);
  if (Number.isInteger(wanted) && wanted >= 1 && wanted <= most) return;
  const factor = `replication factor ${wanted}${given ? '' : ' (the default)'}`;
  if (wanted <= live) {
    throw new ApiError('INVALID_REPLICATION_FACTOR', `${factor} is not valid: use 1 to ${most}`);
  }
  const brokers = live === 1 ? 'there is 1 live broker' : `there are ${live} live brokers`;
  throw new ApiError(
    'INVALID_REPLICATION_FACTOR',
    `${factor} needs ${wanted} live brokers, but ${brokers}: ` +
      (live === 0 ? 'start more brokers' : `start more, or use a replication factor up to ${live}`),
  );
}

/** The brokers that can get new replicas. */
export const brokersEligibleForNewReplicas = (image: ClusterImage): BrokerImage[] =>
  [...image.brokers.values()].filter(
    ({ id }) => isBrokerEligibleToLead(image, id) && !image.decommissioning.has(id),
  );

function checkedAssignment(
  image: ClusterImage,
  command: CreateTopic,
): readonly (readonly BrokerId[])[] {
  const { name, assignment } = command;
  if (command.partitions > 0 || command.replicationFactor > 0) {
    throw new ApiError(
      'INVALID_REQUEST',
      'a replica assignment cannot be combined with a partition count or replication factor: leave these out',
    );
  }
  checkPartitionCount(assignment.length);
  checkReplicas(image, { name, first: 0, factor: assignment[0]?.length ?? 0, assignment });
  return assignment;
}

function checkReplicas(
  image: ClusterImage,
  what: {
    readonly name: string;
    readonly first: number;
    /** The number of replicas that each partition must have. */
    readonly factor: number;
    readonly assignment: readonly (readonly BrokerId[])[];
  },
): void {
  const { name, first, factor, assignment } = what;
  const refuse = (why: string): ApiError =>
    new ApiError('INVALID_REPLICA_ASSIGNMENT', `the replica assignment of "${name}" ${why}`);
  assignment.forEach((replicas, index) => {
    const partition = first + index;
    if (replicas.length === 0) throw refuse(`has no replicas for partition ${partition}`);
    if (replicas.length > REPLICATION_FACTOR_MAX) {
      throw refuse(`has more than ${REPLICATION_FACTOR_MAX} replicas for partition ${partition}`);
    }
    if (replicas.length !== factor) {
      throw refuse(
        `has ${factor} replicas for partition 0 but ${replicas.length} for partition ${partition}`,
      );
    }
    if (new Set(replicas).size !== replicas.length) {
      throw refuse(`has a duplicate broker for partition ${partition}`);
    }
    const stranger = replicas.find((id) => !image.brokers.has(id));
    if (stranger !== undefined) throw refuse(`has broker ${stranger}, which does not exist`);
    const leaving = replicas.find((id) => image.decommissioning.has(id));
    if (leaving !== undefined) throw refuse(`has broker ${leaving}, which is being decommissioned`);
    if (!replicas.some((id) => isBrokerEligibleToLead(image, id))) {
      throw refuse(`has no live broker for partition ${partition}`);
    }
  });
}

interface NewReplicas {
  readonly assignment: readonly (readonly BrokerId[])[];
  /** Whether the request specified the replica assignment, instead of leaving it to the controller. */
  readonly isGiven: boolean;
  readonly racks: RackPolicy;
}

/**
 * Refuses a partition that spans fewer racks than `min.insync.racks`: it could never acknowledge a
 * record.
 */
function checkSpan(name: string, { assignment, isGiven, racks }: NewReplicas): void {
  const narrow = assignment.find((replicas) => !spansMinInSyncRacks(replicas, racks));
  if (narrow === undefined) return;
  throw new ApiError(
    isGiven ? 'INVALID_REPLICA_ASSIGNMENT' : 'INVALID_REPLICATION_FACTOR',
    `a partition of "${name}" would span ${describeRackShortage(narrow, racks)}: ` +
      'give it replicas on live brokers in more racks, or lower that setting',
  );
}

/**
 * Returns the metadata records that create all new partitions in one log entry. Only the first
 * `firstElectionsPerEntry` partitions get a leader at once; the rest get theirs later.
 */
function newPartitions(
  image: ClusterImage,
  what: NewReplicas & { readonly topicId: Uuid; readonly first: number },
  defaults: ClusterDefaults,
): (PartitionCreationRecord | PartitionsCreationRecord)[] {
  const { topicId, first, racks } = what;
  const assignment = what.assignment.map((replicas) => sortByLeaderRackRank(replicas, racks));
  const mark = what.isGiven ? { placedByHand: true } : {};
  const led = assignment.slice(0, defaults.firstElectionsPerEntry).map((replicas, offset) => ({
    ...newPartitionCreationRecord(image, { topicId, partition: first + offset, replicas }),
    ...mark,
  }));
  if (led.length === assignment.length) return led;
  const rest = assignment.slice(led.length);
  return [
    ...led,
    { kind: 'partitionsCreation', topicId, first: first + led.length, replicas: rest, ...mark },
  ];
}

export function newPartitionCreationRecord(
  image: ClusterImage,
  where: {
    readonly topicId: Uuid;
    readonly partition: number;
    readonly replicas: readonly BrokerId[];
  },
): PartitionCreationRecord {
  const isr = where.replicas.filter((id) => isBrokerEligibleToLead(image, id));
  const { leader } = electLeader({
    replicas: where.replicas,
    isr,
    leader: NO_BROKER,
    conditions: brokerLeaderEligibilityLookupOf(image),
    isDegraded: (id) => isBrokerDegraded(image, id),
    uncleanAllowed: false,
  });
  return {
    kind: 'partitionCreation',
    ...where,
    isr,
    elr: [],
    offline: [],
    leader,
    leaderEpoch: leaderEpoch(0),
    partitionEpoch: partitionEpoch(0),
    uncleanEpoch: NO_LEADER_EPOCH,
  };
}

/** Validates topic settings, and returns the texts to store. */
export const validatedTopicSettings = (
  given: ReadonlyMap<string, string>,
): ReadonlyMap<string, string> =>
  new Map([...given].map(([name, text]) => [name, checkTopicSetting(name, text)]));

function checkCompactionLags({ minCompactionLagMs, maxCompactionLagMs }: TopicSettings): void {
  if (minCompactionLagMs <= maxCompactionLagMs) return;
  throw new ApiError(
    'INVALID_CONFIG',
    `min.compaction.lag.ms (${minCompactionLagMs}) cannot be above max.compaction.lag.ms (${maxCompactionLagMs}): change one of them`,
  );
}

export function decideDeleteTopic(
  image: ClusterImage,
  command: DeleteTopic,
): ControllerDecision<DeleteTopicAnswer> {
  const { id: topicId } = ownTopic(image, command.name);
  if (command.topicId !== undefined && command.topicId !== topicId) {
    throw new ApiError(
      'UNKNOWN_TOPIC_ID',
      `topic "${command.name}" has the id ${topicId} now, not ${command.topicId}: it was deleted and created again`,
    );
  }
  const decision = { atomic: true, response: { topicId } };
  if (command.hideAtMs === undefined)
    return { ...decision, records: [{ kind: 'topicRemoval', topicId }] };
  // Deleted topics are ordered by their deletion time. Make this time later than all earlier ones,
  // even if the clock has gone back or a previous controller's clock was ahead.
  let deletedMs = Math.floor(command.hideAtMs);
  for (const { deletion } of image.hiddenTopics.values())
    deletedMs = Math.max(deletedMs, deletion.deletedMs + 1);
  return { ...decision, records: [{ kind: 'topicHiding', topicId, deletedMs }] };
}

export function decideCreatePartitions(
  image: ClusterImage,
  command: CreatePartitions,
  defaults: ClusterDefaults,
): ControllerDecision<CreatePartitionsAnswer> {
  const topic = ownTopic(image, command.topic);
  const had = topic.partitions.length;
  checkPartitionCount(command.partitions);
  if (command.partitions <= had) {
    throw new ApiError(
      'INVALID_PARTITIONS',
      `"${topic.name}" already has ${had} partitions, and the number can only increase: use more than ${had}`,
    );
  }
  checkTopicStateAllows(image, topic.id, 'alter', 'add partitions');
  const { assignment = [] } = command;
  const racks = rackPolicyOf(image, topicSettings(topic.config, defaults.topic));
  const placed =
    assignment.length > 0 ? assignment : chosenForNew(image, topic, command, defaults, racks);
  if (assignment.length > 0) checkChosenForNew(image, topic, command, assignment);
  const what = {
    topicId: topic.id,
    first: had,
    assignment: placed,
    isGiven: assignment.length > 0,
    racks,
  };
  checkSpan(topic.name, what);
  new ReplicaBudget(image, defaults).take(topic.name, placed.flat());
  const records = newPartitions(image, what, defaults);
  return { records, atomic: true, response: { partitions: command.partitions } };
}

function chosenForNew(
  image: ClusterImage,
  topic: LiveTopic,
  { partitions, seed }: CreatePartitions,
  { replicasPerBrokerMax: replicasMax }: ClusterDefaults,
  racks: RackPolicy,
): BrokerId[][] {
  const replicationFactor = replicationFactorOfTopic(topic);
  const brokers = brokersEligibleForNewReplicas(image);
  checkReplicationFactor(replicationFactor, brokers.length, true);
  const { partitions: existing } = topic;
  const count = partitions - existing.length;
  return placeReplicas(image, {
    count,
    replicationFactor,
    brokers,
    existing,
    seed,
    racks,
    replicasMax,
  });
}

function checkChosenForNew(
  image: ClusterImage,
  topic: LiveTopic,
  command: CreatePartitions,
  assignment: readonly (readonly BrokerId[])[],
): void {
  const { name, partitions } = topic;
  const added = command.partitions - partitions.length;
  if (assignment.length !== added) {
    throw new ApiError(
      'INVALID_REPLICA_ASSIGNMENT',
      `${added} partition(s) are added to "${name}", but the replica assignment has ${assignment.length}: ` +
        'give the replicas of each new partition, and none for existing ones',
    );
  }
  const factor = replicationFactorOfTopic(topic);
  checkReplicas(image, { name, first: partitions.length, factor, assignment });
}

export function decideAlterTopicConfig(
  image: ClusterImage,
  command: AlterTopicConfig,
  defaults: ClusterDefaults,
): ControllerDecision<EmptyAnswer> {
  const topic = topicNamed(image, command.topic);
  const { unset } = command;
  const set = validatedTopicSettings(command.set);
  if (topic.internal) checkKeepsState(topic.name, [...set.keys(), ...unset]);
  for (const name of unset) {
    checkTopicSettingName(name);
    if (set.has(name)) {
      throw new ApiError('INVALID_REQUEST', `${name} cannot be both set and reset in one request`);
    }
  }
  const config = new Map(topic.config);
  const records: MetadataRecord[] = [];
  const change = (name: string, value: string | undefined): void => {
    if (config.get(name) === value) return;
    if (MIRROR_COPIED_TOPIC_SETTINGS.includes(name))
      checkTopicStateAllows(image, topic.id, 'alter', `change ${name}`);
    if (value === undefined) config.delete(name);
    else config.set(name, value);
    records.push({ kind: 'topicSetting', topicId: topic.id, name, value });
  };
  for (const [name, value] of set) change(name, value);
  for (const name of unset) change(name, undefined);
  const after = topicSettings(config, defaults.topic);
  const before = topicSettings(topic.config, defaults.topic);
  if (topic.internal) checkAcceptsWrites(topic.name, before, after);
  checkRackSettings(image, { before, after }, topic);
  records.push(...decideTieredStorageChange(image, topic.id, { before, after }));
  // Validate the `*.compaction.lag.ms` settings only if the request sets one of them. Invalid
  // values that an older version has accepted must not block changes to other settings.
  if ([...set.keys()].some((name) => name.endsWith('.compaction.lag.ms')))
    checkCompactionLags(after);
  records.push(
    ...electionsAfterConfigChange(image, topic, electionRulesOf(image, config, defaults.topic)),
  );
  return { records, atomic: true, response: {} };
}

/**
 * Re-runs leader election on a topic's partitions after its settings have changed, and returns the
 * changes. For example, enabling unclean elections may give a partition a leader, and lowering
 * `min.insync.replicas` may clear its eligible leader replicas (ELR).
 */
export function electionsAfterConfigChange(
  image: ClusterImage,
  topic: LiveOrSoftDeletedTopic,
  rules: ElectionRules,
): readonly MetadataRecord[] {
  const conditions = brokerLeaderEligibilityLookupOf(image);
  return topic.partitions.flatMap((partition, number) => {
    if (hasNeverHadLeader(partition)) return [];
    const change = buildPartitionChangeRecord({
      topicId: topic.id,
      partition: number,
      image: partition,
      conditions,
      rules,
    });
    return change === undefined ? [] : [change];
  });
}
