/** Admin calls for topics, settings, groups and the cluster. `admin-rpc-caller.ts` sends them. */
import { existingTopicRefusal } from '@relevo/domain/existing-topic';
import { concernsRetention } from '@relevo/domain/retention-settings';
import { firstTimeline } from '@relevo/domain/timeline';
import { topicReplicationOf } from '@relevo/domain/topic-replication';
import {
  AdminService,
  createPartitionsRequest,
  deleteTopicRequest,
} from '@relevo/rpc/gen/client/admin';
import type { TopicDescription } from '@relevo/rpc/gen/client/admin';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type { TopicView } from '@relevo/client-connection/cluster-view';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { RelevoError, brokerError } from '@relevo/client-connection/errors';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import { checkedArray } from '@relevo/client-connection/options';
import { withTimeoutAndSignal } from '@relevo/client-connection/waiting';
import { AdminRpcCaller, ADMIN_CALL_TIMEOUT_MS } from './admin-rpc-caller.ts';
import {
  checkBrokerId,
  checkAdminCallOptions,
  topicConfigToMap,
  checkAlterTopicConfigOptions,
  checkLeaderElectionRequest,
  checkLogDirsQuery,
  checkNewTopic,
  checkNodeId,
  checkOffsetsQuery,
  checkRecordsDeletion,
  checkTopicNameIsString,
  checkCreatePartitionsOptions,
  checkPartitionTotalIsInt32,
  checkTopicDeletionOptions,
} from './admin-options.ts';
import type {
  AdminCallOptions,
  ConfigChange,
  ElectionRequest,
  LogDirsQuery,
  NewTopic,
  OffsetsQuery,
  RecordsDeletion,
  TopicDeletionOptions,
  TopicPurgeOptions,
  TopicRestoreOptions,
} from './admin-options.ts';
import type {
  CreatedTopic,
  DeletedRecords,
  DeletedTopic,
  RestoredTopic,
  DescribedCluster,
  DescribedTopic,
  ElectionOutcome,
  ListedOffset,
  ListedTopic,
} from './admin-results.ts';
import { BackupsAdmin } from './backups-admin.ts';
import { BrokersAdmin } from './brokers-admin.ts';
import {
  fetchBrokerSettings,
  checkBrokerSettingsChange,
  checkBrokerSettingsQuery,
} from './broker-settings.ts';
import type {
  BrokerSetting,
  BrokerSettingsChange,
  BrokerSettingsQuery,
} from './broker-settings.ts';
import {
  checkOffsetDeletion,
  checkGroupId,
  checkListGroupsOptions,
  checkMemberRemoval,
  checkGroupOffsetReset,
} from './groups-admin-options.ts';
import type {
  GroupsQuery,
  MemberRemoval,
  OffsetDeletion,
  GroupOffsetReset,
} from './groups-admin-options.ts';
import { GroupsAdmin } from './groups-admin.ts';
import type { DescribedGroup, ListedGroups, ResetOffset } from './groups-admin.ts';
import { describeLogDirs } from './log-dirs.ts';
import type { LogDir } from './log-dirs.ts';
import { MirrorsAdmin } from './mirrors-admin.ts';
import { MovesAdmin } from './moves-admin.ts';
import {
  EARLIEST_TIMESTAMP,
  LATEST_TIMESTAMP,
  createDeleteRecordsSender,
  createListOffsetsSender,
  lookUpOffsets,
} from './offset-lookup.ts';
import type { LeaderOffsetsRequestSender, FoundOffset, OffsetQuery } from './offset-lookup.ts';
import { QueuesAdmin } from './queue/queues-admin.ts';
import type { ReceiptCheck } from './receipts/verdict.ts';
import { verifyReceiptsAtReplicas } from './receipts/verify-receipts.ts';
import type { VerifiableReceipt } from './receipts/verify-receipts.ts';
import { MqttAdmin } from './mqtt-admin.ts';
import { schemaRegistryOf } from './schemas/registry.ts';
import { SchedulesAdmin } from './schedules.ts';
import { SchemasAdmin } from './schemas/schemas-admin.ts';
import { isTopicDefinition } from './schemas/topic.ts';
import { withSchemaValidationSettings } from './schemas/typed-options.ts';
import type { NewTypedTopic } from './schemas/typed-options.ts';
import { SecurityAdmin } from './security/security-admin.ts';
import { TransactionAdmin } from './transactions/transaction-admin.ts';

export interface AdminDeps {
  readonly ports: ClientPorts;
  readonly metadata: ClientMetadataManager;
  readonly connections: BrokerConnectionPool;
}

const RECEIPTS_TIMEOUT_MS = 10_000;
/** The value of `DeleteRecordsPartition.before` that deletes all records. */
const ALL_RECORDS = -1;
/** How long an admin call waits for its change, such as a new topic, to appear in this client's metadata. */
const SEEN_TIMEOUT_MS = 5_000;

export class Admin {
  /** Restore points, and the state of tiered storage. */
  readonly backups: BackupsAdmin;
  /** Decommissions brokers, and says whether one can stop. */
  readonly brokers: BrokersAdmin;
  /** Copies topics from Kafka or Relevo, with their offsets. */
  readonly mirrors: MirrorsAdmin;
  /** Moves replicas between brokers. */
  readonly moves: MovesAdmin;
  /** Queues, and the status of their jobs. */
  readonly queues: QueuesAdmin;
  /** Lists, describes and aborts transactions. */
  readonly transactions: TransactionAdmin;
  /** The MQTT clients of all brokers. */
  readonly mqtt: MqttAdmin;
  /** Lists and removes the schedules that `producer.schedule` declares. */
  readonly schedules: SchedulesAdmin;
  /** The schema registry. */
  readonly schemas: SchemasAdmin;
  /** Users, rights, roles, quotas and the audit log. */
  readonly security: SecurityAdmin;
  readonly #deps: AdminDeps;
  readonly #calls: AdminRpcCaller;
  readonly #groups: GroupsAdmin;

  /** Created by `Relevo`. */
  constructor(deps: AdminDeps) {
    this.#deps = deps;
    this.transactions = new TransactionAdmin(deps.metadata.anyBroker);
    this.#calls = new AdminRpcCaller(deps);
    const call = this.#calls.anywhere;
    this.#groups = new GroupsAdmin(call);
    this.queues = new QueuesAdmin(call, {
      ...deps,
      listOffsets: (at) => this.listOffsets(at),
      describeTopic: (...args) => this.describeTopic(...args),
    });
    this.backups = new BackupsAdmin(this.#calls, deps.ports);
    this.brokers = new BrokersAdmin(this.#calls);
    this.mirrors = new MirrorsAdmin(this.#calls, deps);
    this.moves = new MovesAdmin(this.#calls);
    this.mqtt = new MqttAdmin(this.#calls);
    this.schedules = new SchedulesAdmin(this.#calls);
    this.schemas = new SchemasAdmin(this.#calls);
    this.security = new SecurityAdmin(this.#calls, {
      ...deps,
      listOffsets: (at) => this.listOffsets(at),
      describeTopic: (...args) => this.describeTopic(...args),
    });
  }

  /** Creates a topic from `defineTopic` and registers its schemas. Brokers refuse records that do not match them. */
  createTopic(options: NewTypedTopic): Promise<CreatedTopic>;
  /**
   * Resolves when the topic exists and is in this client's metadata. Rejects with TOPIC_ALREADY_EXISTS,
   * INVALID_TOPIC_EXCEPTION (also for reserved names such as `__consumer_offsets`), INVALID_PARTITIONS,
   * INVALID_REPLICATION_FACTOR, INVALID_CONFIG and others.
   */
  createTopic(options: NewTopic): Promise<CreatedTopic>;
  createTopic(options: NewTopic | NewTypedTopic): Promise<CreatedTopic> {
    return isTyped(options) ? this.#createTyped(options) : this.#create(options);
  }

  async #createTyped(options: NewTypedTopic): Promise<CreatedTopic> {
    const { topic, timeoutMs = ADMIN_CALL_TIMEOUT_MS, signal } = options;
    const named = { ...options, topic: topic.name };
    checkNewTopic(named);
    const created = await this.#create({
      ...named,
      config: withSchemaValidationSettings(topic, options.config),
    });
    if (topic.register && options.validateOnly !== true)
      await schemaRegistryOf(this.#deps).register(
        topic,
        { timeoutMs, ...(signal && { signal }) },
        { isEmpty: created.created },
      );
    return created;
  }

  async #create(options: NewTopic): Promise<CreatedTopic> {
    checkNewTopic(options);
    const { topic, partitions = -1, replicationFactor = -1, validateOnly = false } = options;
    const request = {
      name: topic,
      partitions,
      replicationFactor,
      config: topicConfigToMap(options.config),
      validateOnly,
      assignment: (options.assignment ?? []).map((replicas) => ({ replicas })),
    };
    const what = `creating topic "${topic}"`;
    const exists = 'TOPIC_ALREADY_EXISTS';
    let created = true;
    const answer = await this.#calls
      .change(AdminService.createTopic, request, what, options, exists)
      .catch((error: unknown) => {
        const isFine = error instanceof RelevoError && error.code === exists;
        if (options.ifNotExists !== true || !isFine) throw error;
        created = false;
        return undefined;
      });
    const { warnings, ...planned } = answer ?? {
      topicId: '',
      partitions,
      replicationFactor,
      warnings: [],
    };
    this.#warn(options, warnings);
    if (!created) await this.#checkExisting(options, request.config);
    if (validateOnly && created) return { topic, ...planned, created };
    const view = await this.#untilInMetadata(
      options,
      () => this.#deps.metadata.view.topic(topic),
      what,
    );
    return {
      topic,
      topicId: view.topicId,
      partitions: answer?.partitions ?? view.partitionCount,
      replicationFactor: answer?.replicationFactor ?? replicationFactorOf(view),
      created,
    };
  }

  async #checkExisting(
    { topic, signal, timeoutMs }: NewTopic,
    asked: ReadonlyMap<string, string>,
  ): Promise<void> {
    if (![...asked.keys()].some(concernsRetention)) return;
    const limits = { ...(signal && { signal }), ...(timeoutMs !== undefined && { timeoutMs }) };
    const { config } = await this.describeTopic(topic, limits);
    const refusal = existingTopicRefusal(topic, asked, config);
    if (refusal !== undefined) throw new RelevoError('INVALID_CONFIG', refusal);
  }

  /**
   * Deletes a topic and frees its name at once. `restoreTopic` can undo this for the brokers'
   * `deleted.topic.retention.ms`. Rejects with UNKNOWN_TOPIC_OR_PARTITION if there is no such
   * topic.
   */
  async deleteTopic(
    topic: string,
    options: AdminCallOptions | TopicDeletionOptions = {},
  ): Promise<void> {
    checkTopicNameIsString(topic);
    checkTopicDeletionOptions('call of deleteTopic', options, { purge: true });
    const request = deleteTopicRequest({
      name: topic,
      purge: 'purge' in options && options.purge === true,
    });
    const what = `deleting topic "${topic}"`;
    const { deleteTopic } = AdminService;
    const gone = 'UNKNOWN_TOPIC_OR_PARTITION';
    const answer = await this.#calls.change(deleteTopic, request, what, options, gone);
    const { view } = this.#deps.metadata;
    await this.#untilInMetadata(
      options,
      () => (isGone(view.topic(topic), answer?.topicId) ? true : undefined),
      what,
    );
  }

  /** The deleted topics that can be restored, oldest first. */
  async listDeletedTopics(options: AdminCallOptions = {}): Promise<readonly DeletedTopic[]> {
    checkAdminCallOptions('call of listDeletedTopics', options);
    const { topics } = await this.#calls.read(
      AdminService.listDeletedTopics,
      {},
      'listing deleted topics',
      options,
    );
    return topics;
  }

  /**
   * Restores a deleted topic with its records, settings, committed offsets and jobs. Rejects with
   * TOPIC_ALREADY_EXISTS if the name is taken, UNKNOWN_TOPIC_OR_PARTITION if no deleted topic has
   * the name, and INVALID_REQUEST if several have it and no `topicId` is given.
   */
  async restoreTopic(topic: string, options: TopicRestoreOptions = {}): Promise<RestoredTopic> {
    checkTopicNameIsString(topic);
    checkTopicDeletionOptions('call of restoreTopic', options, { topicId: true, as: true });
    const { as: newName = topic, topicId: chosen, ...call } = options;
    // Send the topic's id, so that the controller can recognise a retry of a successful restore.
    const kept = chosen === undefined ? await this.listDeletedTopics(call) : [];
    const [only, other] = kept.filter((each) => each.topic === topic);
    const topicId = chosen ?? (only && !other ? only.topicId : '');
    const what = `restoring topic "${topic}"`;
    const restored = await this.#calls.call(
      AdminService.restoreTopic,
      { topic, topicId, newName },
      what,
      call,
    );
    const { view } = this.#deps.metadata;
    return this.#untilInMetadata(
      call,
      () => (view.topic(newName)?.topicId === restored.topicId ? restored : undefined),
      what,
    );
  }

  /** Permanently erases the deleted topics of this name. Rejects with UNKNOWN_TOPIC_OR_PARTITION if there are none. */
  async purgeTopic(topic: string, options: TopicPurgeOptions = {}): Promise<void> {
    checkTopicNameIsString(topic);
    checkTopicDeletionOptions('call of purgeTopic', options, { topicId: true });
    const request = { topic, topicId: options.topicId ?? '' };
    const what = `purging topic "${topic}"`;
    await this.#calls.change(
      AdminService.purgeTopic,
      request,
      what,
      options,
      'UNKNOWN_TOPIC_OR_PARTITION',
    );
  }

  /** Increases the number of partitions to `total`. It cannot be reduced later. */
  async createPartitions(
    topic: string,
    total: number,
    options: AdminCallOptions | Pick<NewTopic, keyof AdminCallOptions | 'onWarning'> = {},
  ): Promise<void> {
    checkTopicNameIsString(topic);
    checkPartitionTotalIsInt32(total);
    checkCreatePartitionsOptions(options);
    const request = createPartitionsRequest({ topic, partitions: total });
    const what = `increasing topic "${topic}" to ${total} partitions`;
    const answer = await this.#calls.call(AdminService.createPartitions, request, what, options);
    this.#warn({ ...options, topic }, answer.warnings);
    const { view } = this.#deps.metadata;
    const isThere = (): true | undefined =>
      (view.topic(topic)?.partitionCount ?? 0) >= total ? true : undefined;
    await this.#untilInMetadata(options, isThere, what);
  }

  async alterTopicConfig(options: ConfigChange): Promise<void> {
    checkAlterTopicConfigOptions(options);
    const { topic } = options;
    const request = {
      topic,
      set: topicConfigToMap(options.set),
      unset: options.unset ?? [],
    };
    const what = `changing the settings of topic "${topic}"`;
    const answer = await this.#calls.call(AdminService.alterTopicConfig, request, what, options);
    this.#warn(options, answer.warnings);
  }

  #warn({ topic, onWarning }: NewTopic | ConfigChange, warnings: readonly string[]): void {
    for (const why of warnings) {
      if (onWarning) onWarning(why);
      else this.#deps.ports.logger.warn('the cluster has a warning about a topic', { topic, why });
    }
  }

  /** The settings of the cluster or of one running broker, with their sources. Sorted by name. */
  async describeBrokerSettings(
    options: BrokerSettingsQuery = {},
  ): Promise<readonly BrokerSetting[]> {
    checkBrokerSettingsQuery(options);
    const { broker, names = [], ...call } = options;
    if (broker !== undefined) {
      return fetchBrokerSettings(this.#deps.connections, await this.describeCluster(call), options);
    }
    const request = { brokerId: undefined, names };
    const what = 'describing the settings of the cluster';
    return (await this.#calls.read(AdminService.describeBrokerSettings, request, what, call))
      .settings;
  }

  /**
   * Atomically changes settings of running brokers. Rejects with INVALID_CONFIG for an unknown
   * setting or invalid value. Rejects with INVALID_REQUEST if a setting needs a restart, or if a
   * cluster-wide setting is given for a single broker.
   */
  async alterBrokerSettings(options: BrokerSettingsChange): Promise<void> {
    checkBrokerSettingsChange(options);
    const { broker, unset = [], validateOnly = false } = options;
    const request = { brokerId: broker, set: topicConfigToMap(options.set), unset, validateOnly };
    const what = `changing the settings of ${broker === undefined ? 'the cluster' : `broker ${broker}`}`;
    await this.#calls.call(AdminService.alterBrokerSettings, request, what, options);
  }

  /** Lists all topics, sorted by name. */
  async listTopics(options: AdminCallOptions = {}): Promise<readonly ListedTopic[]> {
    checkAdminCallOptions('call of listTopics', options);
    const request = { topics: [] };
    const { getMetadata } = MetadataService;
    const { topics } = await this.#calls.read(getMetadata, request, 'listing the topics', options);
    return topics
      .map(({ name, topicId, partitionCount, partitions }) => ({
        topic: name,
        topicId,
        partitions: partitionCount,
        replicationFactor: topicReplicationOf(
          partitions.map(({ replicas, adding }) => replicas.length - adding.length),
        ).replicationFactor,
      }))
      .sort((a, b) => (a.topic < b.topic ? -1 : 1));
  }

  /** Rejects with UNKNOWN_TOPIC_OR_PARTITION if the topic does not exist. */
  async describeTopic(topic: string, options: AdminCallOptions = {}): Promise<DescribedTopic> {
    checkTopicNameIsString(topic);
    checkAdminCallOptions('call of describeTopic', options);
    const request = { topics: [topic] };
    const what = `describing topic "${topic}"`;
    const within = await this.#calls.controlled(what, options);
    const { topics } = await this.#calls.read(AdminService.describeTopics, request, what, within);
    const found = topics.find((description) => description.topic?.name === topic);
    if (found?.topic === undefined || found.topic.error !== 0) {
      throw this.#deps.metadata.unknownTopic(topic);
    }
    return describedTopic(found, found.topic);
  }

  /**
   * Brokers, controllers and their states, as known to the active controller. If there is none, `controllerId` is -1, and the
   * rest is what a broker last knew: brokers that are down may not be `fenced`.
   */
  async describeCluster(options: AdminCallOptions = {}): Promise<DescribedCluster> {
    checkAdminCallOptions('call of describeCluster', options);
    const request = {};
    const what = 'describing the cluster';
    return await this.#calls.read(AdminService.describeCluster, request, what, options);
  }

  /**
   * Moves leadership to the preferred replicas that are in sync. The result omits partitions that their
   * preferred replica already leads.
   */
  async electLeaders(options: ElectionRequest = {}): Promise<readonly ElectionOutcome[]> {
    checkLeaderElectionRequest(options);
    const request = {
      topic: options.topic ?? '',
      partitions: options.partitions ?? [],
    };
    const what = 'electing preferred leaders';
    const { electPreferredLeaders } = AdminService;
    const { results } = await this.#calls.call(electPreferredLeaders, request, what, options);
    return results.map(({ topic, partition, leader, error, message }) => ({
      topic,
      partition,
      leader: leader < 0 ? undefined : leader,
      error: error === 0 ? undefined : brokerError(`${topic}-${partition}`, error, message),
    }));
  }

  /**
   * The data directory of each broker, with the sizes of its logs. Sorted by broker. Brokers that do not answer
   * within 5 s are included, with the reason.
   */
  async describeLogDirs(options: LogDirsQuery = {}): Promise<readonly LogDir[]> {
    checkLogDirsQuery(options);
    const { topics, ...call } = options;
    const { brokers } = await this.describeCluster(call);
    return describeLogDirs(this.#deps.connections, brokers, topics ?? []);
  }

  /**
   * Checks receipts, or their tokens, against the log files of every replica. The producer needs the option `receiptTokens`.
   * Resolves to one result for each receipt, in the same order: look at its `verdict`. `timeoutMs` (default: 10,000) limits the
   * wait for each answer of a broker; a silent replica is `unavailable`. If no broker can say where the replicas are, it rejects
   * with a retriable error: the last refusal, or TIMED_OUT.
   */
  async verifyReceipts(
    receipts: readonly VerifiableReceipt[],
    options: AdminCallOptions = {},
  ): Promise<readonly ReceiptCheck[]> {
    checkAdminCallOptions('call of verifyReceipts', options);
    const within = { timeoutMs: options.timeoutMs ?? RECEIPTS_TIMEOUT_MS, signal: options.signal };
    return verifyReceiptsAtReplicas(
      { ...this.#deps, ...within },
      checkedArray('receipts', receipts),
    );
  }

  /**
   * Forgets a broker that was registered by mistake, or is gone for good. Rejects with INVALID_REQUEST while the broker is
   * running or has replicas, and with BROKER_ID_NOT_REGISTERED if there is none with this id. A broker that starts
   * again with the id registers again.
   */
  async unregisterBroker(broker: number, options: AdminCallOptions = {}): Promise<void> {
    checkBrokerId(broker);
    checkAdminCallOptions('call of unregisterBroker', options);
    const { unregisterBroker } = AdminService;
    const what = `removing broker ${broker}`;
    const request = { brokerId: broker };
    await this.#calls.change(unregisterBroker, request, what, options, 'BROKER_ID_NOT_REGISTERED');
  }

  /**
   * Gives a vote in the quorum to an observer: a running node with the role `controller` (KIP-853). Rejects with
   * DUPLICATE_VOTER if it has one, and with INVALID_REQUEST if it is not an observer.
   */
  async addVoter(node: number, options: AdminCallOptions = {}): Promise<void> {
    checkNodeId(node);
    checkAdminCallOptions('call of addVoter', options);
    const request = { nodeId: node, directoryId: '' };
    await this.#calls.change(
      AdminService.addVoter,
      request,
      `adding voter ${node}`,
      options,
      'DUPLICATE_VOTER',
    );
  }

  /**
   * Removes a controller from the quorum's voters (KIP-853); it continues as an observer. Rejects
   * with VOTER_NOT_FOUND if it is not a voter, and INVALID_REQUEST if no majority would be left.
   */
  async removeVoter(node: number, options: AdminCallOptions = {}): Promise<void> {
    checkNodeId(node);
    checkAdminCallOptions('call of removeVoter', options);
    const what = `removing voter ${node}`;
    await this.#calls.change(
      AdminService.removeVoter,
      { nodeId: node, directoryId: '' },
      what,
      options,
      'VOTER_NOT_FOUND',
    );
  }

  /** Lists the groups, sorted by name. */
  async listGroups(options: GroupsQuery = {}): Promise<ListedGroups> {
    checkListGroupsOptions(options);
    return this.#groups.list(options.states ?? [], options);
  }

  /** Returns a group's members, assignment, offsets and lag. Rejects with GROUP_ID_NOT_FOUND for an unknown group. */
  async describeGroup(group: string, options: AdminCallOptions = {}): Promise<DescribedGroup> {
    checkGroupId(group);
    checkAdminCallOptions('call of describeGroup', options);
    return this.#groups.describe(group, options);
  }

  /** Deletes a group and its committed offsets. Rejects with NON_EMPTY_GROUP while the group has members. */
  async deleteGroup(group: string, options: AdminCallOptions = {}): Promise<void> {
    checkGroupId(group);
    checkAdminCallOptions('call of deleteGroup', options);
    await this.#groups.delete(group, options);
  }

  /**
   * Removes a member from its group, and reassigns its partitions at once. Stop the member first:
   * otherwise it keeps processing them alongside their new owners, until it notices and rejoins.
   */
  async removeGroupMember(options: MemberRemoval): Promise<void> {
    checkMemberRemoval(options);
    await this.#groups.removeMember(options.group, options, options);
  }

  /**
   * Resets a group's committed offsets, all or none. Without `execute: true`, it is a dry run that
   * returns the new offsets. A real reset rejects with NON_EMPTY_GROUP if the group has members.
   * Only `shiftBy` moves the partitions that it can, and returns the others with their `error`.
   */
  async resetGroupOffsets(options: GroupOffsetReset): Promise<readonly ResetOffset[]> {
    checkGroupOffsetReset(options);
    return this.#groups.reset(options, options);
  }

  /** Deletes committed offsets of a group. Its consumers then start where their `from` option says. */
  async deleteGroupOffsets(options: OffsetDeletion): Promise<void> {
    checkOffsetDeletion(options);
    await this.#groups.deleteOffsets(options.group, options.topics, options);
  }

  /** Looks up the earliest or latest offset of each partition, or its offset at a time. Sorted by partition. */
  async listOffsets(options: OffsetsQuery): Promise<readonly ListedOffset[]> {
    checkOffsetsQuery(options);
    const { at = 'latest', isolation = 'read_uncommitted' } = options;
    return this.#queryLeaderOffsets(options, wireTime(at), createListOffsetsSender(isolation));
  }

  /**
   * Deletes the oldest records of a topic, and resolves when that is durable. Rejects with
   * OFFSET_OUT_OF_RANGE if `before` is beyond a partition's end, and POLICY_VIOLATION if the topic
   * is only compacted. After a rejection, records of other partitions may already be deleted.
   */
  async deleteRecords(options: RecordsDeletion): Promise<readonly DeletedRecords[]> {
    checkRecordsDeletion(options);
    const before = options.before === 'latest' ? ALL_RECORDS : options.before;
    const found = await this.#queryLeaderOffsets(
      options,
      LATEST_TIMESTAMP,
      createDeleteRecordsSender(before),
    );
    return found.map(({ partition, offset: earliest }) => ({ partition, earliest }));
  }

  async #queryLeaderOffsets(
    options: AdminCallOptions & Pick<OffsetsQuery, 'topic' | 'partitions'>,
    timestampMs: number,
    ask: LeaderOffsetsRequestSender,
  ): Promise<readonly ListedOffset[]> {
    const { topic, timeoutMs = ADMIN_CALL_TIMEOUT_MS, signal } = options;
    const view = await this.#deps.metadata.waitForTopic(topic, { timeoutMs, signal });
    const wanted = options.partitions ?? Array.from({ length: view.partitionCount }, (_, p) => p);
    const queries = wanted.map((partition): OffsetQuery => {
      if (partition >= 0 && partition < view.partitionCount) {
        const name = `${topic}-${partition}`;
        return { name, topicId: view.topicId, partition, timestampMs };
      }
      const count = view.partitionCount === 1 ? '1 partition' : `${view.partitionCount} partitions`;
      const message = `topic "${topic}" has ${count}; there is no partition ${partition}`;
      throw new RelevoError('UNKNOWN_TOPIC_OR_PARTITION', message);
    });
    const found = new Map<OffsetQuery, FoundOffset>();
    const within = { timeoutMs, signal, needsController: true, ask };
    await lookUpOffsets(this.#deps, queries, within, (query, offset) => found.set(query, offset));
    return queries.map((query) => {
      const answer = found.get(query) ?? { offset: -1, timestamp: -1, leaderEpoch: -1 };
      return { partition: query.partition, ...answer };
    });
  }

  /** Waits until the change is in this client's metadata, so that the next call can rely on it. */
  async #untilInMetadata<Value>(
    { signal }: AdminCallOptions,
    look: () => Value | undefined,
    what: string,
  ): Promise<Value> {
    const { metadata, ports } = this.#deps;
    const now = look();
    if (now !== undefined) return now;
    const wait = Promise.withResolvers<Value>();
    const stop = metadata.onChange(() => {
      const value = look();
      if (value !== undefined) wait.resolve(value);
    });
    metadata.refresh();
    const onTimeout = (): RelevoError =>
      new RelevoError(
        'TIMED_OUT',
        `${what}: done, but the change did not appear in the metadata in time`,
      );
    const options = { timers: ports.timers, timeoutMs: SEEN_TIMEOUT_MS, onTimeout, signal };
    return withTimeoutAndSignal(wait, options).finally(stop);
  }
}

const isGone = (view: TopicView | undefined, deletedId: string | undefined): boolean =>
  view === undefined || (deletedId !== undefined && view.topicId !== deletedId);

const replicationFactorOf = (view: TopicView): number => view.partitions[0]?.replicas.length ?? 0;

function wireTime(at: 'earliest' | 'latest' | number): number {
  if (at === 'earliest') return EARLIEST_TIMESTAMP;
  if (at === 'latest') return LATEST_TIMESTAMP;
  if (Number.isSafeInteger(at) && at >= 0) return at;
  throw new RelevoError('INVALID_ARGUMENT', `at: ${at} is not a valid time; use ms since 1970`);
}

function describedTopic(
  description: TopicDescription,
  topic: NonNullable<TopicDescription['topic']>,
): DescribedTopic {
  const partitions = topic.partitions
    .map(({ partition, leader, leaderEpoch, replicas, isr, elr, offline, adding, removing }) => ({
      partition,
      leader: leader < 0 ? undefined : leader,
      leaderEpoch,
      replicas,
      isr,
      elr,
      offline,
      adding,
      removing,
    }))
    .sort((a, b) => a.partition - b.partition);
  const { name, topicId } = topic;
  const timeline = description.timeline ?? firstTimeline(topicId);
  return { topic: name, topicId, timeline, partitions, config: description.config };
}

const isTyped = (options: NewTopic | NewTypedTopic): options is NewTypedTopic =>
  isTopicDefinition(options?.topic);
