/** Creates the topics in which services of the brokers keep their state. */
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import { isMutated } from '@relevo/base/mutations';
import type { Random } from '@relevo/base/ports';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import type { ControllerAdminClient } from '../lifecycle/admin-client.ts';

export interface InternalTopicsDeps {
  readonly random: Random;
  readonly image: () => ClusterImage;
  readonly controller: Pick<ControllerAdminClient, 'createTopic'>;
}

export interface InternalTopic {
  /** A reserved name: see `controller/src/topic-commands.ts`. */
  readonly name: string;
  /** Fixed for ever, because the service chooses partitions by hash. */
  readonly partitions: number;
  /** -1: the cluster's default. */
  readonly replicationFactor: number;
  readonly config: ReadonlyMap<string, string>;
}

export class InternalTopics {
  readonly #deps: InternalTopicsDeps;

  constructor(deps: InternalTopicsDeps) {
    this.#deps = deps;
  }

  /** Undefined: it does not exist yet, as far as this broker knows. */
  find(name: string): LiveTopic | undefined {
    const topic = this.#deps.image().topicsByName.get(name);
    return topic?.internal === true ? topic : undefined;
  }

  /**
   * Creates the topic unless it exists. Any broker may call this, also several at once. Rejects with an ApiError:
   * INVALID_REPLICATION_FACTOR if there are too few brokers yet, UNSUPPORTED_VERSION during the upgrade from a version
   * without internal topics, TOPIC_ALREADY_EXISTS if a client created a topic with this name under an old version.
   */
  async ensure({ name, ...topic }: InternalTopic): Promise<void> {
    if (this.find(name) !== undefined) return;
    const topicId = uuidFromBytes(this.#deps.random.bytes(16));
    const { controller } = this.#deps;
    try {
      const request = { ...topic, name, topicId, assignment: [], validateOnly: false };
      if (isMutated('internal-topic-too-small'))
        request.replicationFactor = this.#deps.image().brokers.size;
      await controller.createTopic({ ...request, internal: true });
    } catch (error) {
      const isThere = error instanceof ApiError && error.code === 'TOPIC_ALREADY_EXISTS';
      if (!isThere || this.#isOfClient(name)) throw error;
    }
  }

  #isOfClient(name: string): boolean {
    return this.#deps.image().topicsByName.get(name)?.internal === false;
  }
}
