/**
 * Creates topics when clients ask for them (`auto.create.topics.enable`), with the defaults of the cluster. Clients that
 * ask for the same topic at the same time share one creation.
 */
import { ApiError, ERROR_CODE_TABLE } from '@relevo/base/errors';
import { isTopicName } from '@relevo/base/topic-name';
import type { ClusterImage } from '@relevo/controller/image';
import type { ClusterAdminService } from './admin.ts';
import type { Caller } from './caller.ts';

/**
 * Limit for concurrent topic creations. Further ones get a retriable error, so that a client cannot
 * flood the controller.
 */
const CREATING_MAX = 200;

export interface TopicAutoCreatorDeps {
  readonly image: () => ClusterImage;
  readonly admin: Pick<
    ClusterAdminService,
    'checkCreates' | 'createTopic' | 'mayYetRegister' | 'untilImage'
  >;
}

/** Starts to create an internal topic with its own settings. Returns undefined for any other name. */
export type InternalTopicCreator = (name: string) => Promise<unknown> | undefined;

export class TopicAutoCreator {
  readonly #deps: TopicAutoCreatorDeps;
  readonly #creating = new Map<string, Promise<void>>();

  constructor(deps: TopicAutoCreatorDeps) {
    this.#deps = deps;
  }

  /**
   * Creates the topic if it is missing. Resolves when this broker knows the topic. Rejects with an
   * ApiError: LEADER_NOT_AVAILABLE if a retry may help.
   */
  async ensure(caller: Caller, name: string, createInternal?: InternalTopicCreator): Promise<void> {
    if (this.#deps.image().topicsByName.has(name)) return;
    this.#deps.admin.checkCreates(caller, name);
    // If too few brokers are up for the replication factor, fail with a retriable error. Creating
    // the topic would wait for those brokers, and block the client's later requests meanwhile.
    if (this.#deps.admin.mayYetRegister()) {
      const message = `too few brokers are live to create "${name}": retry shortly`;
      throw new ApiError('LEADER_NOT_AVAILABLE', message);
    }
    const known = this.#creating.get(name);
    if (known !== undefined) return known;
    if (this.#creating.size >= CREATING_MAX) {
      const message = `${CREATING_MAX} topics are being created, and "${name}" has to wait: retry shortly`;
      throw new ApiError('LEADER_NOT_AVAILABLE', message);
    }
    const creating = this.#create(caller, name, createInternal).finally(() =>
      this.#creating.delete(name),
    );
    this.#creating.set(name, creating);
    return creating;
  }

  async #create(
    caller: Caller,
    name: string,
    createInternal?: InternalTopicCreator,
  ): Promise<void> {
    const { admin } = this.#deps;
    const defaults = { partitions: -1, replicationFactor: -1, assignment: [], config: new Map() };
    try {
      await (createInternal?.(name) ??
        admin.createTopic(caller, { name, ...defaults, validateOnly: false }));
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      if (error.code !== 'TOPIC_ALREADY_EXISTS') throw refusalFor(name, error);
      // The topic was just created through another broker. Wait until this broker knows it.
      await admin.untilImage(({ topicsByName }) => topicsByName.has(name));
    }
  }
}

function refusalFor(name: string, error: ApiError): ApiError {
  const { code, message } = error;
  // If a well-formed name is refused as invalid, it is reserved for topics that only brokers
  // create. To the client, that topic just does not exist.
  if (code === 'INVALID_TOPIC_EXCEPTION' && isTopicName(name)) {
    return new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message);
  }
  // Retriable errors become LEADER_NOT_AVAILABLE, because clients treat some of the other codes as
  // final when they look for a topic.
  return ERROR_CODE_TABLE[code].retriable ? new ApiError('LEADER_NOT_AVAILABLE', message) : error;
}
