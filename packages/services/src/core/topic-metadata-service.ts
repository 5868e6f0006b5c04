/**
 * The cluster's metadata as a caller may see it. Everybody may know the brokers; a topic needs the
 * right to describe it. Without that right, listings leave the topic out, and a request that names
 * the topic gets the same error whether or not the topic exists.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { brokerRunId } from '@relevo/base/incarnation';
import type { AclAction, ResourceType } from '@relevo/base/rights';
import { NONEXISTENT_TOPIC, isTopicName } from '@relevo/base/topic-name';
import { METADATA_VERSION, finalizedFeatureLevel } from '@relevo/controller/cluster/features';
import type {
  BrokerImage,
  ClusterImage,
  PartitionImage,
  LiveTopic,
} from '@relevo/controller/image';
import { partitionImage } from '@relevo/controller/metadata/partition-image';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import { addressOnListener } from '@relevo/node/metadata/broker-address';
import type { TopicRef } from '@relevo/node/peers/calls/records';
import type { PartitionAddress, PartitionReadRefusal } from '@relevo/replicas/partition-io';
import { authorizationError } from './access.ts';
import type { AccessControl } from './access.ts';
import type { TopicAutoCreator, InternalTopicCreator } from './topic-auto-creator.ts';
import type { Caller } from './caller.ts';
import type { AclGuardedOperation } from './operations.ts';
import { checkRequestEntryCount } from './request-limits.ts';

export type { PartitionAddress, Refusal } from '@relevo/replicas/partition-io';
export type LiveTopicMetadata = LiveTopic;
export type TopicPartitionMetadata = PartitionImage;

/** A topic in a metadata request, given by its name or by its id. */
export type RequestedTopic = string | { readonly id: string };

/** A requested topic that cannot be described, with the reason. */
export interface MissingTopic {
  /** The requested name. It is empty if the topic was requested by its id. */
  readonly name: string;
  readonly id?: string;
  readonly error: ErrorCode;
}

export interface AdvertisedBroker {
  readonly id: BrokerId;
  /** The host:port that the broker advertises for the listener to which the client has connected. */
  readonly address: string;
  /**
   * Whether the broker has a listener with the same name as the listener that the client connected
   * to. If not, `address` is that of the broker's first gRPC listener.
   */
  readonly hasListener: boolean;
  readonly rack: string;
  readonly fenced: boolean;
  /** Identifies the broker's data directory and latest start, so that clients can detect a restore from a disk copy. */
  readonly start: string;
}

export interface PartitionLeaderAddress {
  /** The leader's broker id. Without a leader it is -1, and the address is empty. */
  readonly brokerId: BrokerId;
  readonly leaderEpoch: number;
  readonly address: string;
}

/** Identifies the cluster and the metadata version that a response comes from. */
export interface ClusterMetadataStamp {
  readonly clusterId: string;
  /** The version of the cluster metadata. It is based on the metadata log's index, and rises with every change. */
  readonly version: number;
  /** The id of the active controller, or -1 if none is known. */
  readonly controllerId: number;
}

export interface DescribedMetadata extends ClusterMetadataStamp {
  readonly brokers: readonly AdvertisedBroker[];
  /** Each requested topic or its error, in the order of the request. */
  readonly topics: readonly (LiveTopicMetadata | MissingTopic)[];
}

export interface DescribeMetadataOptions {
  readonly create?: boolean;
  /** Without it, `create` leaves internal topics out. */
  readonly createInternal?: InternalTopicCreator;
}

export interface TopicMetadataServiceDeps {
  readonly clusterId: string;
  readonly access: AccessControl;
  readonly image: () => ClusterImage;
  /** The id of the active controller; undefined: none is known. */
  readonly controllerId: () => number | undefined;
  readonly freshness: Pick<
    MetadataFreshness,
    'isInformed' | 'isCurrent' | 'assertInformed' | 'untilCurrent' | 'untilFirstElections'
  >;
  /**
   * Returns the creator of missing topics, or undefined if `auto.create.topics.enable` is false.
   */
  readonly autoTopics?: () => TopicAutoCreator | undefined;
}

export class TopicMetadataService {
  readonly #deps: TopicMetadataServiceDeps;

  constructor(deps: TopicMetadataServiceDeps) {
    this.#deps = deps;
  }

  /** False until this node has caught up with the cluster after its start. */
  get isInformed(): boolean {
    return this.#deps.freshness.isInformed;
  }

  /** The cluster's level of `metadata.version`. */
  get metadataVersion(): number {
    return finalizedFeatureLevel(this.#deps.image().features, METADATA_VERSION);
  }

  get hasOtherBrokers(): boolean {
    return this.#deps.image().brokers.size > 1;
  }

  get stamp(): ClusterMetadataStamp {
    const { clusterId, image, freshness, controllerId } = this.#deps;
    // Report no controller if this broker's metadata may be stale: the controller may have changed.
    const active = freshness.isCurrent ? controllerId() : undefined;
    const version = image().index + (image().archive?.versionBase ?? 0);
    return { clusterId, version, controllerId: active ?? -1 };
  }

  /**
   * Returns the topic's name together with its id, which is empty for an unknown topic. This does
   * no authorization, so pass the result only to a service that authorizes the caller itself.
   */
  named(topic: string): Required<TopicRef> {
    return { topicId: this.#deps.image().topicsByName.get(topic)?.id ?? '', topic };
  }

  /** Returns the name of the topic with this id, or undefined if there is none. Does no authorization. */
  nameOf(topicId: string): string | undefined {
    return this.#find({ id: topicId })?.name;
  }

  /** Authorizes an operation on a topic given by name or id. Returns the error, or undefined if it is allowed. */
  refusal(
    caller: Caller,
    operation: AclGuardedOperation,
    ref: TopicRef,
  ): PartitionReadRefusal | undefined {
    const { access } = this.#deps;
    if (access.isOpen(caller)) return undefined;
    const name = ref.topicId === '' ? (ref.topic ?? '') : this.nameOf(ref.topicId);
    if (name === undefined) {
      // Without the topic's name, its ACLs cannot be checked. So refuse an unknown id here:
      // otherwise the topic could appear before the operation runs, and be used without
      // authorization.
      const message = 'no topic has this id: it was deleted, or this broker does not know it yet';
      return { kind: 'refused', code: 'UNKNOWN_TOPIC_ID', message };
    }
    if (access.refusal(caller, operation, 'topic', name) === undefined) return undefined;
    // In the error, show the topic's id instead of its name if the caller may not learn the name.
    const shown = name === ref.topic || this.isVisible(caller, name) ? name : ref.topicId;
    const { code, message } = authorizationError(operation, 'topic', shown);
    return { kind: 'refused', code, message };
  }

  isVisible(caller: Caller, topic: string): boolean {
    return (
      isPublic(caller, topic) || this.#deps.access.allows(caller, 'describeTopic', 'topic', topic)
    );
  }

  /** Whether the ACLs allow the caller this action. Used for the "authorized operations" that admin tools show. */
  hasRight(caller: Caller, action: AclAction, type: ResourceType, name: string): boolean {
    return this.#deps.access.hasRight(caller, action, type, name);
  }

  /** All registered brokers, also fenced ones, with their addresses on the caller's listener. */
  brokers({ listener }: Pick<Caller, 'listener'>): readonly AdvertisedBroker[] {
    return [...this.#deps.image().brokers.values()].map((broker) => brokerOn(broker, listener));
  }

  broker({ listener }: Pick<Caller, 'listener'>, id: number): AdvertisedBroker | undefined {
    const broker = this.#deps.image().brokers.get(id as BrokerId);
    return broker && brokerOn(broker, listener);
  }

  /**
   * Returns the leader of a partition as far as this broker knows, or undefined if the partition is
   * unknown or hidden from the caller.
   */
  leader(
    caller: Caller,
    { topicId, partition }: PartitionAddress,
  ): PartitionLeaderAddress | undefined {
    const known = partitionImage(this.#deps.image(), topicId, partition);
    if (known === undefined || !this.isVisible(caller, this.nameOf(topicId) ?? ''))
      return undefined;
    const { leader: brokerId, leaderEpoch } = known;
    return { brokerId, leaderEpoch, address: this.broker(caller, brokerId)?.address ?? '' };
  }

  /**
   * Describes the brokers and the `wanted` topics (default: all). A topic may just have been
   * created through another broker, so the controller is asked before one is called unknown. With
   * `create`, missing topics are created if the broker allows that. Rejects with
   * LEADER_NOT_AVAILABLE while the node starts.
   */
  async describe(
    caller: Caller,
    wanted?: readonly RequestedTopic[],
    { create = false, createInternal }: DescribeMetadataOptions = {},
  ): Promise<DescribedMetadata> {
    const { freshness } = this.#deps;
    const autoTopics = this.#deps.autoTopics?.();
    freshness.assertInformed();
    checkRequestEntryCount('topics', wanted?.length ?? 0);
    await freshness.untilFirstElections();
    const missing = (wanted ?? []).filter(
      (one) => this.#errorOf(caller, one, this.#find(one), false) === 'LEADER_NOT_AVAILABLE',
    );
    const isSure = missing.length === 0 || (await errorIn(freshness.untilCurrent())) === undefined;
    const failures = new Map<RequestedTopic, ErrorCode | undefined>();
    if (isSure && create && autoTopics !== undefined) {
      const names = missing.filter((one) => typeof one === 'string');
      await Promise.all(
        names.map(async (name) =>
          failures.set(name, await errorIn(autoTopics.ensure(caller, name, createInternal))),
        ),
      );
    }
    return this.#metadata(caller, wanted, isSure, failures);
  }

  /** Describes brokers and topics from what this node knows now, without asking the controller. */
  known(caller: Caller, wanted?: readonly RequestedTopic[]): DescribedMetadata {
    const { freshness } = this.#deps;
    freshness.assertInformed();
    return this.#metadata(caller, wanted, freshness.isCurrent);
  }

  #metadata(
    caller: Caller,
    wanted: readonly RequestedTopic[] | undefined,
    isSure: boolean,
    failures?: ReadonlyMap<RequestedTopic, ErrorCode | undefined>,
  ): DescribedMetadata {
    const topics =
      wanted?.map((one): LiveTopicMetadata | MissingTopic => {
        const topic = this.#find(one);
        const error = this.#errorOf(caller, one, topic, isSure);
        if (topic !== undefined && error === undefined) return topic;
        const found = error ?? failures?.get(one);
        return typeof one === 'string'
          ? { name: one, error: found ?? 'UNKNOWN_TOPIC_OR_PARTITION' }
          : { name: '', id: one.id, error: found ?? 'UNKNOWN_TOPIC_ID' };
      }) ??
      [...this.#deps.image().topicsById.values()].filter(({ name }) =>
        this.isVisible(caller, name),
      );
    return { ...this.stamp, brokers: this.brokers(caller), topics };
  }

  /**
   * Returns the error code for one topic of a metadata request, if any. An unknown topic gets the
   * retriable LEADER_NOT_AVAILABLE if this node's metadata may be stale (`isSure` is false). With
   * current metadata it gets no error here, and the calling code reports it as unknown.
   */
  #errorOf(
    caller: Caller,
    wanted: RequestedTopic,
    topic: LiveTopicMetadata | undefined,
    isSure: boolean,
  ): ErrorCode | undefined {
    const name = typeof wanted === 'string' ? wanted : topic?.name;
    if (
      name !== undefined &&
      !isPublic(caller, name) &&
      this.#deps.access.refusal(caller, 'describeTopic', 'topic', name)
    )
      return 'TOPIC_AUTHORIZATION_FAILED';
    if (topic !== undefined) return undefined;
    if (name !== undefined && !isTopicName(name)) return 'INVALID_TOPIC_EXCEPTION';
    return isSure ? undefined : 'LEADER_NOT_AVAILABLE';
  }

  #find(wanted: RequestedTopic): LiveTopicMetadata | undefined {
    const { topicsByName, topicsById } = this.#deps.image();
    // The id needs no validation before the cast: a malformed id just finds no topic.
    return typeof wanted === 'string'
      ? topicsByName.get(wanted)
      : topicsById.get(wanted.id as Uuid);
  }
}

/**
 * Topics whose metadata gRPC clients get without authorization. The SDK needs the partition leaders
 * of the first two to find its coordinators. `NONEXISTENT_TOPIC` never exists: the SDK requests it to
 * force a refresh, because a broker updates its metadata before it reports a topic as unknown.
 */
const PUBLIC_TOPICS: ReadonlySet<string> = new Set([
  GROUPS_TOPIC,
  TRANSACTIONS_TOPIC,
  NONEXISTENT_TOPIC,
]);

/** Whether the caller needs no right for this topic's metadata. Its records still need one. */
const isPublic = ({ protocol }: Caller, topic: string): boolean =>
  protocol === 'grpc' && PUBLIC_TOPICS.has(topic);

const brokerOn = (broker: BrokerImage, listener: string): AdvertisedBroker => ({
  id: broker.id,
  address: addressOnListener(broker, listener),
  hasListener: broker.listeners.some((one) => one.listener === listener),
  rack: broker.rack,
  fenced: broker.fenced,
  start: brokerRunId(broker.directoryId, broker.incarnationId),
});

/** Awaits `work`, and returns the code of its ApiError, or undefined if it has succeeded. */
async function errorIn(work: Promise<void>): Promise<ErrorCode | undefined> {
  try {
    await work;
    return undefined;
  } catch (error) {
    if (error instanceof ApiError) return error.code;
    throw error;
  }
}
