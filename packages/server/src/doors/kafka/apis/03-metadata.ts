/** Metadata: the brokers, and the partitions of topics with their leaders. */
import { ApiError } from '@relevo/base/errors';
import { ZERO_UUID, uuid } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import { isTopicName } from '@relevo/base/topic-name';
import type { ClusterImage, TopicImage } from '@relevo/controller/image';
import { MetadataRequestCodec } from '@relevo/kafka/gen/metadata-request';
import type { MetadataRequest, MetadataRequestTopic } from '@relevo/kafka/gen/metadata-request';
import {
  MetadataResponseCodec,
  metadataResponse,
  metadataResponseBroker,
  metadataResponseTopic,
} from '@relevo/kafka/gen/metadata-response';
import type { MetadataResponseTopic } from '@relevo/kafka/gen/metadata-response';
import type { Standing } from '../../../lifecycle/standing.ts';
import type { AutoTopics } from '../../../services/auto-topics.ts';
import { checkCount } from '../../../services/request-limits.ts';
import { api } from '../api.ts';
import type { Endpoint, KafkaApi, KafkaCall } from '../api.ts';
import { CLUSTER_OPERATIONS, NOT_ASKED, TOPIC_OPERATIONS } from '../authorized-operations.ts';
import type { Endpoints } from '../endpoints.ts';
import { errorNumber, wireErrorOf } from '../error-numbers.ts';
import { partitionViews } from '../partition-view.ts';

/** The version from which clients say whether missing topics may be created. */
const ASKS_TO_CREATE_FROM = 4;

export interface MetadataDeps {
  readonly logger: Logger;
  readonly clusterId: string;
  readonly brokerId: BrokerId;
  readonly image: () => ClusterImage;
  /** The id of the active controller; undefined: none is known. */
  readonly controllerId: () => number | undefined;
  readonly endpoints: Endpoints;
  readonly standing: Pick<Standing, 'untilCurrent'>;
  /** Undefined: `auto.create.topics.enable` is false. */
  readonly autoTopics: AutoTopics | undefined;
}

export const metadata = (deps: MetadataDeps): KafkaApi =>
  api(deps, {
    key: 3,
    request: MetadataRequestCodec,
    response: MetadataResponseCodec,
    handle: async (request, call) => {
      const topics = await topicsOf(deps, request, call);
      const brokers = deps.endpoints.all(call.client);
      return metadataResponse({
        brokers: brokers.map((endpoint) => metadataResponseBroker(endpoint)),
        clusterId: deps.clusterId,
        controllerId: controllerAmong(brokers, deps),
        topics,
        clusterAuthorizedOperations: request.includeClusterAuthorizedOperations
          ? CLUSTER_OPERATIONS
          : NOT_ASKED,
      });
    },
    refuse: ({ errorCode }, { topics }, { version, client }) => {
      // Only topics have an error that all clients look at. Without one, they would see an empty cluster.
      if ((topics ?? []).length === 0) client.close();
      return metadataResponse({
        errorCode,
        topics: (topics ?? []).map(({ name, topicId }) =>
          metadataResponseTopic({ errorCode, name: nameIn(version, name), topicId }),
        ),
      });
    },
  });

/** The broker to which clients send changes of topics. Every broker can pass them on. */
export function controllerAmong(
  brokers: readonly Endpoint[],
  { controllerId, brokerId }: Pick<MetadataDeps, 'controllerId' | 'brokerId'>,
): number {
  const active = controllerId();
  const found = [active, brokerId].flatMap((id) => brokers.filter(({ nodeId }) => nodeId === id));
  // A client may know only one broker, under another id.
  return (found[0] ?? brokers[0])?.nodeId ?? brokerId;
}

async function topicsOf(
  deps: MetadataDeps,
  request: MetadataRequest,
  { version, client }: KafkaCall,
): Promise<readonly MetadataResponseTopic[]> {
  const operations = request.includeTopicAuthorizedOperations ? TOPIC_OPERATIONS : NOT_ASKED;
  const asked = request.topics && wanted(request.topics);
  // In version 0 an empty list asks for all topics.
  const isAll = asked === null || (version === 0 && asked.length === 0);
  const find = ({ name, topicId }: MetadataRequestTopic): TopicImage | undefined => {
    const { topicsById, topicsByName } = deps.image();
    return name === null ? topicsById.get(uuid(topicId)) : topicsByName.get(name);
  };
  const missing = isAll ? [] : asked.filter((one) => find(one) === undefined);
  const mayCreate = version < ASKS_TO_CREATE_FROM || request.allowAutoTopicCreation;
  const errors = await errorsOf(deps, missing, mayCreate);

  const viewOf = partitionViews(deps.endpoints, client);
  const describe = ({
    id: topicId,
    name,
    internal,
    partitions,
  }: TopicImage): MetadataResponseTopic =>
    metadataResponseTopic({
      name,
      topicId,
      isInternal: internal,
      topicAuthorizedOperations: operations,
      partitions: partitions.map(viewOf),
    });
  if (isAll) return [...deps.image().topicsById.values()].map(describe);
  return asked.map((one) => {
    const topic = find(one);
    if (topic !== undefined) return describe(topic);
    const { name, topicId } = one;
    const unknown = name === null ? 'UNKNOWN_TOPIC_ID' : 'UNKNOWN_TOPIC_OR_PARTITION';
    const errorCode = errors.get(name ?? topicId) ?? errorNumber(unknown);
    const id = name === null ? topicId : ZERO_UUID;
    return metadataResponseTopic({ errorCode, name: nameIn(version, name), topicId: id });
  });
}

/**
 * As in Kafka, names do not count in a request that has an id: Java sends "" with it. Each topic is there once, or a
 * small request that repeats a large topic would have a response of any size.
 */
function wanted(topics: readonly MetadataRequestTopic[]): readonly MetadataRequestTopic[] {
  checkCount('topics', topics.length);
  const ids = new Set(topics.map(({ topicId }) => topicId));
  ids.delete(ZERO_UUID);
  if (ids.size > 0) return [...ids].map((topicId) => ({ name: null, topicId }));
  return [...new Set(topics.map(({ name }) => name))].map((name) => ({ name, topicId: ZERO_UUID }));
}

/** Creates missing topics if the client and the broker allow it. Returns the errors of those that still are missing. */
async function errorsOf(
  { standing, autoTopics, logger }: MetadataDeps,
  missing: readonly MetadataRequestTopic[],
  mayCreate: boolean,
): Promise<ReadonlyMap<string, number>> {
  const errors = new Map<string, number>();
  if (missing.length === 0) return errors;
  try {
    await standing.untilCurrent();
  } catch (thrown) {
    const { errorCode } = wireErrorOf(thrown, logger);
    return new Map(missing.map(({ name, topicId }) => [name ?? topicId, errorCode]));
  }
  const names = new Set(missing.flatMap(({ name }) => name ?? []));
  const settle = async (name: string): Promise<void> => {
    try {
      if (!isTopicName(name)) {
        throw new ApiError('INVALID_TOPIC_EXCEPTION', `"${name}" is not a topic name`);
      }
      if (mayCreate) await autoTopics?.ensure(name);
    } catch (thrown) {
      errors.set(name, wireErrorOf(thrown, logger).errorCode);
    }
  };
  await Promise.all([...names].map(settle));
  return errors;
}

/** The name can be null only from version 12 on. */
const nameIn = (version: number, name: string | null): string | null =>
  version < 12 ? (name ?? '') : name;
