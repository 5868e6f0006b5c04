/**
 * The cluster's metadata as a caller may see it. Everybody may know the brokers; a topic needs the
 * right to describe it. Listings leave other topics out, and a name is refused in the same way
 * whether or not it exists.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { GROUPS_TOPIC } from '@relevo/base/groups-topic';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { Action, ResourceType } from '@relevo/base/rights';
import { ABSENT_TOPIC, isTopicName } from '@relevo/base/topic-name';
import { TRANSACTIONS_TOPIC } from '@relevo/base/transactions-topic';
import { METADATA_VERSION, levelOf } from '@relevo/controller/features';
import type {
  BrokerImage,
  ClusterImage,
  PartitionImage,
  LiveTopic,
} from '@relevo/controller/image';
import type { MetadataFreshness } from '../../lifecycle/metadata-freshness.ts';
import { addressOn } from '../../metadata/broker-address.ts';
import { partitionImage } from '@relevo/controller/partition-image';
import type { PartitionAddress, ReadRefusal } from '@relevo/replicas/partition-io';
import type { TopicRef } from '../../peers/calls/records.ts';
import { refusalOf } from './access.ts';
import type { Access } from './access.ts';
import type { AutoTopics } from './auto-topics.ts';
import type { Caller } from './caller.ts';
import type { Operation } from './operations.ts';
import { checkCount } from './request-limits.ts';

export type { PartitionAddress, Refusal } from '@relevo/replicas/partition-io';
export type Topic = LiveTopic;
export type TopicPartition = PartitionImage;

/** A name, or an id. */
export type WantedTopic = string | { readonly id: string };

/** Why a topic is not described. */
export interface MissingTopic {
  /** Empty if it was wanted by its id. */
  readonly name: string;
  readonly id?: string;
  readonly error: ErrorCode;
}

export interface Broker {
  readonly id: BrokerId;
  /** host:port for clients of the caller's listener. */
  readonly address: string;
  /** False: it has no listener of that name, and `address` is that of its first gRPC listener. */
  readonly hasListener: boolean;
  readonly rack: string;
  readonly fenced: boolean;
}

export interface Leader {
  /** -1: there is none, and the address is empty. */
  readonly brokerId: BrokerId;
  readonly leaderEpoch: number;
  readonly address: string;
}

/** Which state of which cluster some metadata shows. */
export interface MetadataStamp {
  readonly clusterId: string;
  /** Rises with every change. */
  readonly version: number;
  /** -1: no controller is known. */
  readonly controllerId: number;
}

export interface Metadata extends MetadataStamp {
  readonly brokers: readonly Broker[];
  /** In the order of the request. */
  readonly topics: readonly (Topic | MissingTopic)[];
}

export interface TopicsDeps {
  readonly clusterId: string;
  readonly access: Access;
  readonly image: () => ClusterImage;
  /** The id of the active controller; undefined: none is known. */
  readonly controllerId: () => number | undefined;
  readonly freshness: Pick<
    MetadataFreshness,
    'isInformed' | 'isCurrent' | 'assertInformed' | 'untilCurrent'
  >;
  /** Undefined: `auto.create.topics.enable` is false. */
  readonly autoTopics?: () => AutoTopics | undefined;
}

export class Topics {
  readonly #deps: TopicsDeps;

  constructor(deps: TopicsDeps) {
    this.#deps = deps;
  }

  /** False until this node has caught up with the cluster after its start. */
  get isInformed(): boolean {
    return this.#deps.freshness.isInformed;
  }

  /** The cluster's level of `metadata.version`. */
  get metadataVersion(): number {
    return levelOf(this.#deps.image().features, METADATA_VERSION);
  }

  get stamp(): MetadataStamp {
    const { clusterId, image, freshness, controllerId } = this.#deps;
    // A fenced broker may only remember a controller that is gone.
    const active = freshness.isCurrent ? controllerId() : undefined;
    return { clusterId, version: image().index, controllerId: active ?? -1 };
  }

  /** For a request to another service, which checks the caller's rights. */
  named(topic: string): Required<TopicRef> {
    return { topicId: this.#deps.image().topicsByName.get(topic)?.id ?? '', topic };
  }

  /** For services. Undefined: no topic has the id. */
  nameOf(topicId: string): string | undefined {
    return this.#find({ id: topicId })?.name;
  }

  /** For services: asks `Access` about a topic in a request. Undefined: it is allowed. */
  refusal(caller: Caller, operation: Operation, ref: TopicRef): ReadRefusal | undefined {
    const { access } = this.#deps;
    if (access.isOpen(caller)) return undefined;
    const name = ref.topicId === '' ? (ref.topic ?? '') : this.nameOf(ref.topicId);
    if (name === undefined) {
      // The topic may appear before the operation is carried out.
      const message = 'no topic has this id: it was deleted, or this broker does not know it yet';
      return { kind: 'refused', code: 'UNKNOWN_TOPIC_ID', message };
    }
    if (access.refusal(caller, operation, 'topic', name) === undefined) return undefined;
    // An id must not reveal the name.
    const shown = name === ref.topic || this.isVisible(caller, name) ? name : ref.topicId;
    const { code, message } = refusalOf(operation, 'topic', shown);
    return { kind: 'refused', code, message };
  }

  isVisible(caller: Caller, topic: string): boolean {
    return (
      isPublic(caller, topic) || this.#deps.access.allows(caller, 'describeTopic', 'topic', topic)
    );
  }

  /** Whether the caller has a right. Tools show that. */
  hasRight(caller: Caller, action: Action, type: ResourceType, name: string): boolean {
    return this.#deps.access.hasRight(caller, action, type, name);
  }

  /** All that are registered. */
  brokers({ listener }: Pick<Caller, 'listener'>): readonly Broker[] {
    return [...this.#deps.image().brokers.values()].map((broker) => brokerOn(broker, listener));
  }

  broker({ listener }: Pick<Caller, 'listener'>, id: number): Broker | undefined {
    const broker = this.#deps.image().brokers.get(id as BrokerId);
    return broker && brokerOn(broker, listener);
  }

  /** As far as this broker knows. Undefined: the caller sees no such partition. */
  leader(caller: Caller, { topicId, partition }: PartitionAddress): Leader | undefined {
    const known = partitionImage(this.#deps.image(), topicId, partition);
    if (known === undefined || !this.isVisible(caller, this.nameOf(topicId) ?? ''))
      return undefined;
    const { leader: brokerId, leaderEpoch } = known;
    return { brokerId, leaderEpoch, address: this.broker(caller, brokerId)?.address ?? '' };
  }

  /**
   * The brokers, and the wanted topics; default: all. A topic may just have been created through
   * another broker, so the controller is asked before one is called unknown. `create`: missing
   * topics are created, if the broker allows that. Rejects with LEADER_NOT_AVAILABLE during the start.
   */
  async describe(
    caller: Caller,
    wanted?: readonly WantedTopic[],
    { create = false }: { readonly create?: boolean } = {},
  ): Promise<Metadata> {
    const { freshness } = this.#deps;
    const autoTopics = this.#deps.autoTopics?.();
    freshness.assertInformed();
    checkCount('topics', wanted?.length ?? 0);
    const missing = (wanted ?? []).filter(
      (one) => this.#errorOf(caller, one, this.#find(one), false) === 'LEADER_NOT_AVAILABLE',
    );
    const isSure = missing.length === 0 || (await errorIn(freshness.untilCurrent())) === undefined;
    const failures = new Map<WantedTopic, ErrorCode | undefined>();
    if (isSure && create && autoTopics !== undefined) {
      const names = missing.filter((one) => typeof one === 'string');
      await Promise.all(
        names.map(async (name) =>
          failures.set(name, await errorIn(autoTopics.ensure(caller, name))),
        ),
      );
    }
    return this.#metadata(caller, wanted, isSure, failures);
  }

  /** Like `describe`, from what this node knows now. */
  known(caller: Caller, wanted?: readonly WantedTopic[]): Metadata {
    const { freshness } = this.#deps;
    freshness.assertInformed();
    return this.#metadata(caller, wanted, freshness.isCurrent);
  }

  #metadata(
    caller: Caller,
    wanted: readonly WantedTopic[] | undefined,
    isSure: boolean,
    failures?: ReadonlyMap<WantedTopic, ErrorCode | undefined>,
  ): Metadata {
    const topics =
      wanted?.map((one): Topic | MissingTopic => {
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

  /** Undefined: the caller is told the topic, or that there is none. `isSure`: this node knows all topics. */
  #errorOf(
    caller: Caller,
    wanted: WantedTopic,
    topic: Topic | undefined,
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

  #find(wanted: WantedTopic): Topic | undefined {
    const { topicsByName, topicsById } = this.#deps.image();
    // An invalid id is just not found.
    return typeof wanted === 'string'
      ? topicsByName.get(wanted)
      : topicsById.get(wanted.id as Uuid);
  }
}

/** The SDK finds coordinators by the leaders of the first two. It asks for the last to get metadata that is current. */
const PUBLIC_TOPICS: ReadonlySet<string> = new Set([
  GROUPS_TOPIC,
  TRANSACTIONS_TOPIC,
  ABSENT_TOPIC,
]);

/** Only their metadata needs no right. */
const isPublic = ({ protocol }: Caller, topic: string): boolean =>
  protocol === 'grpc' && PUBLIC_TOPICS.has(topic);

const brokerOn = (broker: BrokerImage, listener: string): Broker => ({
  id: broker.id,
  address: addressOn(broker, listener),
  hasListener: broker.listeners.some((one) => one.listener === listener),
  rack: broker.rack,
  fenced: broker.fenced,
});

/** Undefined: it has succeeded. */
async function errorIn(work: Promise<void>): Promise<ErrorCode | undefined> {
  try {
    await work;
    return undefined;
  } catch (error) {
    if (error instanceof ApiError) return error.code;
    throw error;
  }
}
