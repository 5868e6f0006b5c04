/** Creates the topics in which services of the brokers keep their state. */
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import type { Random } from '@relevo/base/ports';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { internalReplicationFactor } from '../config/defaults.ts';
import type { LiveNodeSettings } from '../config/live-node-settings.ts';
import type { ControllerAdminClient } from '../lifecycle/admin-client.ts';
import type { CoordinatorShardHost } from './shard-host.ts';

export interface InternalTopicsDeps {
  readonly random: Random;
  readonly settings: LiveNodeSettings;
  readonly image: () => ClusterImage;
  readonly controller: Pick<ControllerAdminClient, 'createTopic'>;
}

export interface InternalTopic {
  /** The topic's name. It must be reserved for internal topics in `controller/src/topics/topic-commands.ts`. */
  readonly name: string;
  /**
   * The number of partitions. It can never change, because keys are assigned to partitions by hash.
   */
  readonly partitions: number;
  /** The number of replicas, or undefined for the default of internal topics. */
  readonly replicationFactor: number | undefined;
  readonly config: ReadonlyMap<string, string>;
}

/** Gives access to this broker's coordinators for one internal topic, such as `__consumer_offsets`. */
export interface InternalTopicLocalCoordinators {
  readonly host: Pick<CoordinatorShardHost<never, unknown, unknown>, 'flush' | 'adopt'>;
  readonly create: () => Promise<LiveTopic>;
}

export class InternalTopics {
  /** This broker's coordinators, by the name of their topic. */
  readonly coordinators: Map<string, InternalTopicLocalCoordinators> = new Map();
  readonly #deps: InternalTopicsDeps;

  constructor(deps: InternalTopicsDeps) {
    this.#deps = deps;
  }

  /**
   * Returns the internal topic of this name, or undefined if this broker's metadata does not have
   * it yet.
   */
  find(name: string): LiveTopic | undefined {
    const topic = this.#deps.image().topicsByName.get(name);
    return topic?.internal === true ? topic : undefined;
  }

  /**
   * Creates the topic unless it exists. Any broker may call this, also several at once. Rejects with an ApiError:
   * INVALID_REPLICATION_FACTOR if there are too few brokers yet, TOPIC_ALREADY_EXISTS if
   * a client created a topic with this name under an old version.
   */
  async ensure({ name, ...topic }: InternalTopic): Promise<void> {
    if (this.find(name) !== undefined) return;
    const topicId = uuidFromBytes(this.#deps.random.bytes(16));
    const { controller, settings, image } = this.#deps;
    const replicationFactor =
      topic.replicationFactor ?? internalReplicationFactor(settings, image().brokers.size);
    try {
      const request = { ...topic, name, topicId, assignment: [], validateOnly: false };
      await controller.createTopic({ ...request, replicationFactor, internal: true });
    } catch (error) {
      const isThere = error instanceof ApiError && error.code === 'TOPIC_ALREADY_EXISTS';
      if (!isThere || this.#isOfClient(name)) throw error;
    }
  }

  #isOfClient(name: string): boolean {
    return this.#deps.image().topicsByName.get(name)?.internal === false;
  }
}
