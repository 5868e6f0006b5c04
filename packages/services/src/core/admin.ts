/**
 * Administration of topics and the cluster, for clients of any protocol, on any broker. Changes are
 * forwarded to the active controller.
 */
import { checkedBrokerId } from '@relevo/base/checked-ids';
import { ApiError } from '@relevo/base/errors';
import { ZERO_UUID, brokerId, uuidFromBytes } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { Clock, Random, TimerHandle, Timers } from '@relevo/base/ports';
import type {
  ClusterDefaults,
  CreatePartitionsAnswer,
  CreateTopicAnswer,
  ElectPreferredAnswer,
} from '@relevo/controller/commands';
import { isBrokerEligibleToLead } from '@relevo/controller/image';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { unpromotedMirrorTopic } from '@relevo/controller/parts/mirrors';
import { topicNamed } from '@relevo/controller/refusals';
import { replicaCountWarnings } from '@relevo/controller/topics/replica-limits';
import { ineffectiveTopicSettingWarnings } from '@relevo/controller/settings/setting-warnings';
import {
  REPLICATION_FACTOR_MAX,
  decideAlterTopicConfig,
  decideCreatePartitions,
  replicationFactorOfTopic,
} from '@relevo/controller/topics/topic-commands';
import { describeTopicSettings } from '@relevo/controller/settings/topic-config';
import type { DescribedSetting } from '@relevo/controller/settings/topic-config';
import { checkTopicNameLength, checkTopicName } from '@relevo/controller/topics/topic-names';
import { checkTopicDeletionEnabled } from '@relevo/node/config/deletion-switch';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { ControllerAdminClient, TopicToCreate } from '@relevo/node/lifecycle/admin-client';
import { addressOnListener } from '@relevo/node/metadata/broker-address';
import {
  describeCluster,
  type ClusterDescription,
} from '@relevo/node/metadata/cluster-description';
import type { KnownVoters } from '@relevo/node/metadata/known-voters';
import { existingTopic, authorizationError } from './access.ts';
import type { AccessControl } from './access.ts';
import { authorizeTopicSchemaContextChange } from './schema-rights.ts';
import type { Caller } from './caller.ts';
import { describeNode } from './node-description.ts';
import type { NodeDescription, NodeRuntimeStatus } from './node-description.ts';
import type { AclGuardedOperation } from './operations.ts';
import {
  REQUEST_SETTINGS_MAX,
  checkRequestEntryCount,
  distinctRequestEntries,
} from './request-limits.ts';
import type { CurrentSettingValues, ResolvedSettingChange } from './setting-changes.ts';
import { settingsInEffect } from './settings-in-effect.ts';
import type { SettingInEffect } from './settings-in-effect.ts';

export type { ElectionOutcome } from '@relevo/controller/commands';
export type { ClusterDescription };

/** How long an admin response waits for the change to appear in this broker's own metadata. */
const IMAGE_WAIT_MS = 2000;
/** How long creating a topic waits for missing brokers to register; less than the SDK's timeout. */
const REGISTRATION_WAIT_MS = 8000;
/**
 * For this long after its own start, a node expects that brokers it does not know yet may still
 * register.
 */
const STARTING_MS = 10_000;
/** Limit for the total number of replicas in the assignment of one request. */
const REQUEST_REPLICAS_MAX = 200_000;

export interface QuorumVoterIdentity {
  readonly nodeId: number;
  /** The id that the voter's data directory must have. If empty, the directory is not checked. */
  readonly directoryId: string;
  /** The cluster that the request is meant for. If it is undefined, it is not checked. */
  readonly clusterId?: string | undefined;
}

export interface ClusterAdminServiceDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly controller: ControllerAdminClient;
  readonly image: () => ClusterImage;
  readonly defaults: ClusterDefaults;
  /**
   * Resolves when this node has applied all metadata that was committed before the call. See
   * `MetadataFreshness.untilCurrent`.
   */
  readonly untilCurrent: () => Promise<void>;
  readonly access: AccessControl;
  readonly config: NodeConfig;
  readonly settings: Pick<LiveNodeSettings, 'configured'>;
  readonly known: Pick<KnownVoters, 'voters'>;
  readonly nodeState: () => NodeRuntimeStatus;
}

/**
 * A client's request to create a topic. Broker ids in `assignment` come from the client and are not
 * checked yet.
 */
export type NewTopic = Omit<TopicToCreate, 'topicId' | 'assignment' | 'internal'> & {
  readonly assignment: readonly (readonly number[])[];
};

export interface NewPartitions {
  readonly topic: string;
  /** The number of partitions that the topic should have, including the existing ones. */
  readonly partitions: number;
  /** Replicas of each new partition. Empty: the controller chooses. */
  readonly assignment: readonly (readonly number[])[];
  readonly validateOnly: boolean;
}

export interface CreatedTopic extends CreateTopicAnswer {
  /** The settings of the new topic, or undefined if the caller may not see them. */
  readonly settings: readonly DescribedSetting[] | undefined;
  /** One warning for each setting in the request that has no effect, and one if a broker has too many replicas. */
  readonly warnings: readonly string[];
}

export interface DescribedTopic {
  readonly topic: LiveTopic;
  readonly isMirrored: boolean;
  /** The settings of the topic. The list is empty if the caller may not see them. */
  readonly config: readonly SettingInEffect[];
}

interface ImageWaiter {
  readonly reached: (image: ClusterImage) => boolean;
  readonly resume: () => void;
  readonly timer: TimerHandle;
}

/** The error for a replication factor that cannot be met only because some registered brokers are down. */
export class BrokersDownError extends ApiError {}

export class ClusterAdminService {
  readonly #deps: ClusterAdminServiceDeps;
  readonly #waiters = new Set<ImageWaiter>();
  readonly #startedMs: number;

  constructor(deps: ClusterAdminServiceDeps) {
    this.#deps = deps;
    this.#startedMs = deps.clock.monotonicMs();
  }

  /** Wakes the calls that wait for a metadata change. Must be called after every such change. */
  imageChanged(image: ClusterImage): void {
    for (const waiter of this.#waiters) {
      if (!waiter.reached(image)) continue;
      this.#waiters.delete(waiter);
      waiter.timer.cancel();
      waiter.resume();
    }
  }

  /** Throws unless the caller may create this topic. */
  checkCreates(caller: Caller, name: string): void {
    const { access } = this.#deps;
    checkTopicNameLength(name);
    if (access.hasClusterRight(caller, 'createTopic')) return;
    access.check(caller, 'createTopic', 'topic', name);
  }

  /** Throws unless the caller is authorized to delete this topic. */
  authorizeTopicDeletion(caller: Caller, name: string): void {
    const { access } = this.#deps;
    checkTopicNameLength(name);
    if (access.hasClusterRight(caller, 'deleteTopic')) return;
    access.check(caller, 'deleteTopic', 'topic', name);
  }

  async createTopic(caller: Caller, topic: NewTopic): Promise<CreatedTopic> {
    const { access, controller, random, defaults } = this.#deps;
    this.checkCreates(caller, topic.name);
    checkRequestEntryCount('settings', topic.config.size, REQUEST_SETTINGS_MAX);
    authorizeTopicSchemaContextChange(this.#deps, caller, topic.name, topic.config);
    const assignment = checkedAssignment(topic.assignment);
    const count = access.beginMutation(caller);
    // Generate the topic id here, so that a retry after a controller failover uses the same id.
    const topicId = uuidFromBytes(random.bytes(16));
    const { replicationFactor } = topic;
    const wanted = [0, -1].includes(replicationFactor)
      ? defaults.replicationFactor
      : replicationFactor;
    const creation = this.#retryUntilBrokersRegister(wanted, () =>
      controller.for(caller).createTopic({ ...topic, topicId, assignment, internal: false }),
    );
    const answer = await access.audited(caller, 'createTopic', topic, creation);
    count(topic.validateOnly ? 0 : answer.partitions);
    if (!topic.validateOnly) await this.untilImage((image) => image.topicsById.has(topicId));
    const warnings = ineffectiveTopicSettingWarnings(
      new Map(),
      { set: topic.config, unset: [] },
      defaults.topic,
      this.#hasStore,
    );
    warnings.push(...replicaCountWarnings(this.#deps.image()));
    return { ...answer, settings: this.#visibleSettings(caller, topic), warnings };
  }

  /** Deletes a topic and returns its id. If `id` is given, a topic with another id is refused. */
  async deleteTopic(caller: Caller, name: string, id?: Uuid, purge = false): Promise<Uuid> {
    const { access } = this.#deps;
    checkTopicNameLength(name);
    if (!access.hasClusterRight(caller, 'deleteTopic')) {
      // As in Kafka, if the topic does not exist, a caller who may describe it gets the
      // unknown-topic error, even without the right to delete it.
      if (access.allows(caller, 'describeTopic', 'topic', name))
        await this.#checkExists(caller, name);
      access.check(caller, 'deleteTopic', 'topic', name);
      access.check(caller, 'describeTopic', 'topic', name);
    }
    return this.#delete(caller, name, id, purge);
  }

  async #delete(caller: Caller, name: string, id?: Uuid, purge = false): Promise<Uuid> {
    const { access, controller, image: current } = this.#deps;
    checkTopicDeletionEnabled(this.#deps.config);
    const count = access.beginMutation(caller);
    const partitions = current().topicsByName.get(name)?.partitions.length ?? 0;
    const deleted = await access.audited(
      caller,
      'deleteTopic',
      { name, ...(purge && { purge }) },
      controller.for(caller).deleteTopic(name, id, purge),
    );
    count(partitions);
    await this.untilImage((image) => !image.topicsById.has(deleted));
    return deleted;
  }

  /** Deletes the topic with this id, and returns its name. Rejects with UNKNOWN_TOPIC_ID if there is none. */
  async deleteTopicWithId(caller: Caller, id: Uuid): Promise<string> {
    const { image, untilCurrent, access } = this.#deps;
    if (!image().topicsById.has(id)) await untilCurrent();
    const name = image().topicsById.get(id)?.name;
    if (name === undefined) {
      const hint = 'it was deleted, or the id belongs to another cluster';
      throw new ApiError('UNKNOWN_TOPIC_ID', `no topic has the id ${id}: ${hint}`);
    }
    if (
      !access.hasClusterRight(caller, 'deleteTopic') &&
      access.refusal(caller, 'deleteTopic', 'topic', name)
    ) {
      const maySee = access.allows(caller, 'describeTopic', 'topic', name);
      throw authorizationError('deleteTopic', 'topic', maySee ? name : id);
    }
    await this.#delete(caller, name, id);
    return name;
  }

  async createPartitions(
    caller: Caller,
    wanted: NewPartitions,
  ): Promise<CreatePartitionsAnswer & Pick<CreatedTopic, 'warnings'>> {
    const { topic: name, partitions, validateOnly } = wanted;
    await this.#check(caller, 'createPartitions', name);
    const assignment = checkedAssignment(wanted.assignment);
    if (validateOnly) await this.#deps.untilCurrent();
    const image = this.#deps.image();
    const what = { topic: name, partitions, assignment };
    if (validateOnly) {
      const command = { kind: 'createPartitions', ...what, seed: 0 } as const;
      const { response } = decideCreatePartitions(image, command, this.#deps.defaults);
      return { ...response, warnings: replicaCountWarnings(image) };
    }
    const known = image.topicsByName.get(name);
    const count = this.#deps.access.beginMutation(caller);
    const creation = this.#retryUntilBrokersRegister(
      known === undefined ? 0 : replicationFactorOfTopic(known),
      () => this.#deps.controller.for(caller).createPartitions(what),
    );
    const answer = await this.#deps.access.audited(caller, 'createPartitions', what, creation);
    count(answer.partitions - (known?.partitions.length ?? 0));
    await this.untilImage(({ topicsByName }) => {
      const topic = topicsByName.get(name);
      return topic === undefined || topic.partitions.length >= answer.partitions;
    });
    return { ...answer, warnings: replicaCountWarnings(this.#deps.image()) };
  }

  /**
   * Changes the settings of a topic. `wanted` may be a function of the present settings. Returns a
   * warning for each setting that was set but has no effect.
   */
  async alterTopicConfig(
    caller: Caller,
    topic: string,
    wanted: ResolvedSettingChange | ((present: CurrentSettingValues) => ResolvedSettingChange),
    validateOnly = false,
  ): Promise<readonly string[]> {
    await this.#check(caller, 'alterSettings', topic);
    const values = typeof wanted === 'function' ? wanted(await this.#settingsOf(topic)) : wanted;
    const change = { topic, ...values };
    checkRequestEntryCount('settings', change.set.size + change.unset.length, REQUEST_SETTINGS_MAX);
    authorizeTopicSchemaContextChange(this.#deps, caller, topic, change.set);
    if (!validateOnly) {
      await this.#deps.access.audited(
        caller,
        'alterTopicSettings',
        change,
        this.#deps.controller.for(caller).alterTopicConfig(change),
      );
      return this.#warningsAfter(topic, values);
    }
    await this.#deps.untilCurrent();
    const command = { kind: 'alterTopicConfig', ...change } as const;
    decideAlterTopicConfig(this.#deps.image(), command, this.#deps.defaults);
    return [];
  }

  get #hasStore(): boolean {
    return this.#deps.image().archive !== undefined;
  }

  async #warningsAfter(topic: string, change: ResolvedSettingChange): Promise<string[]> {
    const { image, defaults } = this.#deps;
    const config = (): LiveTopic['config'] => image().topicsByName.get(topic)?.config ?? new Map();
    const warnings = (): string[] =>
      ineffectiveTopicSettingWarnings(config(), change, defaults.topic, this.#hasStore);
    // Whether a setting has an effect can depend on the topic's other settings, which may just have
    // changed. So let this broker's metadata catch up before warning that a setting has no effect.
    if (warnings().length > 0)
      await this.untilImage(() => [...change.set.keys()].every((name) => config().has(name)));
    return warnings();
  }

  /** Describes the named topics or, if `names` is empty, all topics that the caller may see. */
  async describeTopics(caller: Caller, names: readonly string[]): Promise<DescribedTopic[]> {
    const { access, untilCurrent } = this.#deps;
    const wanted = distinctRequestEntries('topics', names);
    for (const name of wanted) await this.#check(caller, 'describeTopic', name);
    await untilCurrent();
    const image = this.#deps.image();
    const topics =
      wanted.length === 0
        ? [...image.topicsById.values()]
        : wanted.map((name) => topicNamed(image, name));
    const settingsOf = settingsInEffect(this.#deps.settings.configured, image);
    return topics
      .filter(({ name }) => access.allows(caller, 'describeTopic', 'topic', name))
      .map((topic) => ({
        topic,
        config: access.allows(caller, 'describeSettings', 'topic', topic.name)
          ? settingsOf(topic)
          : [],
        isMirrored: unpromotedMirrorTopic(image, topic.id) !== undefined,
      }));
  }

  async topicSettings(caller: Caller, name: string): Promise<readonly DescribedSetting[]> {
    await this.#check(caller, 'describeSettings', name);
    return this.#settingsOf(name);
  }

  /** Lists the names of all topics, and of the groups that have settings of their own. */
  listConfigured(caller: Caller): Readonly<Record<'topics' | 'groups', readonly string[]>> {
    this.#deps.access.check(caller, 'describeSettings', 'cluster');
    const { topicsByName, groupSettings } = this.#deps.image();
    return { topics: [...topicsByName.keys()], groups: [...groupSettings.keys()] };
  }

  describeNode(caller: Caller): NodeDescription {
    const { access, config, nodeState } = this.#deps;
    access.check(caller, 'describeCluster', 'cluster');
    return describeNode(config, caller.listener, nodeState());
  }

  /**
   * Asks the active controller to describe the cluster. If none answers, returns this node's last
   * known metadata with the controller id -1. Brokers that have died since then still appear alive.
   */
  async describeCluster(caller: Caller): Promise<ClusterDescription> {
    const { access, controller, image } = this.#deps;
    access.check(caller, 'describeCluster', 'cluster');
    const cluster = await controller.describeCluster().catch((error: unknown) => {
      if (!(error instanceof ApiError) || error.code !== 'REQUEST_TIMED_OUT') throw error;
      return this.#lastKnownCluster();
    });
    // Give each broker's address for the client's listener, which the controller does not know.
    const brokers = cluster.brokers.map((described) => {
      const broker = image().brokers.get(brokerId(described.id));
      return broker
        ? { ...described, address: addressOnListener(broker, caller.listener) }
        : described;
    });
    return { ...cluster, brokers };
  }

  #lastKnownCluster(): ClusterDescription {
    const { image, config, defaults } = this.#deps;
    const clusterId = config['cluster.id'];
    const { index, term } = image();
    const unheard = { directoryId: '', matchIndex: 0, silentForMs: -1 };
    const quorum = {
      controllerId: -1,
      term,
      committedIndex: index,
      voters: this.#deps.known.voters().map(({ id, address }) => ({ id, address, ...unheard })),
      observers: [],
    };
    const options = { clusterId, topicDefaults: defaults.topic, features: [] };
    return describeCluster(image(), quorum, { ...options, metadataIndex: () => 0 });
  }

  /**
   * Elects the preferred leaders. An empty `topic` means all topics, and an empty `partitions`
   * means all partitions of the topic.
   */
  async electPreferredLeaders(
    caller: Caller,
    topic: string,
    partitions: readonly number[],
  ): Promise<ElectPreferredAnswer> {
    this.#deps.access.check(caller, 'alterCluster', 'cluster');
    checkTopicNameLength(topic);
    const wanted = distinctRequestEntries('partitions', partitions);
    return this.#deps.access.audited(
      caller,
      'electLeaders',
      { topic, partitions },
      this.#deps.controller.electPreferredLeaders(topic, wanted),
    );
  }

  /** Removes a broker from the cluster metadata. Rejects if that broker is still running or has replicas. */
  async unregisterBroker(caller: Caller, id: number): Promise<void> {
    this.#deps.access.check(caller, 'alterCluster', 'cluster');
    if (!Number.isInteger(id) || id < 0) {
      throw new ApiError('INVALID_REQUEST', `${id} is not a broker id`);
    }
    await this.#deps.access.audited(
      caller,
      'unregisterBroker',
      { broker: id },
      this.#deps.controller.for(caller).unregisterBroker(brokerId(id)),
    );
    await this.untilImage((image) => !image.brokers.has(brokerId(id)));
  }

  /** Promotes a node from observer to voter in the controller quorum. */
  async addVoter(caller: Caller, voter: QuorumVoterIdentity): Promise<void> {
    this.#checkVoterChange(caller, voter);
    await this.#deps.access.audited(
      caller,
      'addVoter',
      voter,
      this.#deps.controller.for(caller).addVoter(voter),
    );
  }

  /** Removes a controller from the voters of the quorum. */
  async removeVoter(caller: Caller, voter: QuorumVoterIdentity): Promise<void> {
    this.#checkVoterChange(caller, voter);
    await this.#deps.access.audited(
      caller,
      'removeVoter',
      voter,
      this.#deps.controller.for(caller).removeVoter(voter),
    );
  }

  #checkVoterChange(caller: Caller, { nodeId, directoryId, clusterId }: QuorumVoterIdentity): void {
    const { access, config } = this.#deps;
    access.check(caller, 'alterCluster', 'cluster');
    if (clusterId !== undefined && clusterId !== config['cluster.id']) {
      const message = `the request is for another cluster: this is "${config['cluster.id']}"`;
      throw new ApiError('INCONSISTENT_CLUSTER_ID', message);
    }
    if (nodeId < 0) throw new ApiError('INVALID_REQUEST', `${nodeId} is not a node id`);
    if (directoryId === ZERO_UUID) {
      throw new ApiError('INVALID_REQUEST', `the directory id of node ${nodeId} is missing`);
    }
  }

  /** Authorizes the operation on the topic. If the caller is subject to ACLs, also checks that the topic exists. */
  async #check(caller: Caller, operation: AclGuardedOperation, name: string): Promise<void> {
    checkTopicNameLength(name);
    this.#deps.access.check(caller, operation, 'topic', name);
    await this.#checkExists(caller, name);
  }

  /**
   * If the caller is subject to ACLs, rejects if the topic does not exist. This is not left to the
   * controller, whose error suggests similar topic names that the caller may not be allowed to see.
   */
  async #checkExists(caller: Caller, name: string): Promise<void> {
    const { access, image, untilCurrent } = this.#deps;
    if (access.isOpen(caller) || image().topicsByName.has(name)) return;
    await untilCurrent();
    existingTopic(this.#deps, caller, name);
  }

  async #settingsOf(name: string): Promise<readonly DescribedSetting[]> {
    const { image, untilCurrent, defaults } = this.#deps;
    checkTopicName(name);
    await untilCurrent();
    return describeTopicSettings(topicNamed(image(), name).config, defaults.topic);
  }

  #visibleSettings(
    caller: Caller,
    { name, config }: Pick<LiveTopic, 'name' | 'config'>,
  ): readonly DescribedSetting[] | undefined {
    const { access, defaults } = this.#deps;
    if (!access.allows(caller, 'describeSettings', 'topic', name)) return undefined;
    return describeTopicSettings(config, defaults.topic);
  }

  /**
   * After a cluster restart, brokers register one by one. If there are fewer than `wanted`, this
   * waits for them and retries, instead of failing at once.
   */
  async #retryUntilBrokersRegister<Answer>(
    wanted: number,
    ask: () => Promise<Answer>,
  ): Promise<Answer> {
    const { clock, image } = this.#deps;
    const endMs = clock.monotonicMs() + REGISTRATION_WAIT_MS;
    for (;;) {
      const { brokers } = image();
      // Note whether brokers are missing before asking the controller. If it refuses for lack of
      // brokers, they may have registered by the time its error arrives, and a retry is still
      // needed.
      const wereMissing = this.mayYetRegister(wanted);
      try {
        return await ask();
      } catch (error) {
        const lacksBrokers =
          error instanceof ApiError && error.code === 'INVALID_REPLICATION_FACTOR';
        if (!lacksBrokers) throw error;
        const leftMs = endMs - clock.monotonicMs();
        if (leftMs <= 0 || !(wereMissing || this.mayYetRegister(wanted)))
          throw lackOfBrokers(image(), wanted, error);
        const waitMs = Math.min(leftMs, IMAGE_WAIT_MS);
        // Retry once the brokers in the metadata have changed. Waking on any metadata change would
        // be a busy loop, because even a failed attempt writes a metadata record.
        await this.untilImage((changed) => changed.brokers !== brokers, waitMs);
      }
    }
  }

  /**
   * Whether fewer than `wanted` brokers are available, but waiting may help: enough brokers are
   * registered and only some are down, or this node has just started.
   */
  mayYetRegister(wanted: number = this.#deps.defaults.replicationFactor): boolean {
    const image = this.#deps.image();
    const known = [...image.brokers.keys()];
    if (known.filter((id) => isBrokerEligibleToLead(image, id)).length >= wanted) return false;
    const ageMs = this.#deps.clock.monotonicMs() - this.#startedMs;
    return known.length >= wanted || ageMs < STARTING_MS;
  }

  /** Waits until this broker's metadata satisfies `reached`, or a timeout, so that clients see their own changes. */
  untilImage(
    reached: (image: ClusterImage) => boolean,
    waitMs: number = IMAGE_WAIT_MS,
  ): Promise<void> {
    if (reached(this.#deps.image())) return Promise.resolve();
    return new Promise((resume) => {
      const timer = this.#deps.timers.after(waitMs, () => {
        this.#waiters.delete(waiter);
        resume();
      });
      const waiter: ImageWaiter = { reached, resume, timer };
      this.#waiters.add(waiter);
    });
  }
}

function lackOfBrokers(image: ClusterImage, wanted: number, refusal: ApiError): ApiError {
  const registered = [...image.brokers.keys()].filter((id) => !image.decommissioning.has(id));
  if (wanted < 1 || wanted > Math.min(registered.length, REPLICATION_FACTOR_MAX)) return refusal;
  const advice = `${registered.length} are registered, so if one is restarting, try again when it is back`;
  return new BrokersDownError(refusal.code, `${refusal.message}; ${advice}`);
}

/** Validates the size and the broker ids of a replica assignment that a client has sent. */
function checkedAssignment(assignment: readonly (readonly number[])[]): BrokerId[][] {
  checkRequestEntryCount('partitions', assignment.length);
  const replicas = assignment.reduce((sum, each) => sum + each.length, 0);
  checkRequestEntryCount('replicas', replicas, REQUEST_REPLICAS_MAX);
  return assignment.map((ids) => ids.map(checkedBrokerId));
}
