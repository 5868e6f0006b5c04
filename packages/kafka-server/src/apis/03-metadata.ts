/** Metadata: the brokers, and the partitions of topics with their leaders. */
import { Buffer } from 'node:buffer';
import { ZERO_UUID } from '@relevo/base/ids';
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import type {
  MetadataRequest,
  MetadataRequestTopic,
} from '@relevo/kafka-protocol/gen/metadata-request';
import {
  metadataResponse,
  metadataResponseBroker,
  metadataResponseTopic,
} from '@relevo/kafka-protocol/gen/metadata-response';
import type { MetadataResponse } from '@relevo/kafka-protocol/gen/metadata-response';
import type { InternalTopicCreator } from '@relevo/services/core/topic-auto-creator';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { MetadataResponseCache } from '@relevo/services/core/metadata-response-cache';
import type {
  DescribedMetadata,
  RequestedTopic,
} from '@relevo/services/core/topic-metadata-service';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { AdvertisedBrokerEndpoint, KafkaApi, KafkaCall } from '../api.ts';
import { OPERATIONS_NOT_REQUESTED, authorizedOperations } from '../authorized-operations.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import { createPartitionDescriber } from '../partition-view.ts';

/** The version from which clients say whether missing topics may be created. */
const ASKS_TO_CREATE_FROM = 4;
/** Kafka creates these like any missing topic. Burrow, which reads the first, relies on that. */
const INTERNAL_TOPICS: ReadonlySet<string> = new Set(['__consumer_offsets', '__transaction_state']);

export function kafkaMetadataApi(deps: KafkaApiHandlerDeps): KafkaApi {
  const shared = new MetadataResponseCache<MetadataResponse>();
  const codec = MetadataApi.response;
  const createInternal: InternalTopicCreator = (name) =>
    INTERNAL_TOPICS.has(name) ? deps.createInternal(name) : undefined;
  return defineKafkaApi(deps, {
    ...MetadataApi,
    response: {
      ...codec,
      encodeParts: (room, response: MetadataResponse, version) => {
        const bytes = shared.encodingOf(response, () =>
          Buffer.concat(codec.encodeParts(0, response, version)),
        );
        return bytes === undefined
          ? codec.encodeParts(room, response, version)
          : [new Uint8Array(room), bytes];
      },
    },
    isUrgent: true,
    handle: async (request, call) => {
      const { caller, client, version } = call;
      const asked = request.topics && wantedIn(request.topics);
      // In version 0 an empty list asks for all topics.
      const isAll = asked === null || (version === 0 && asked.length === 0);
      const create = version < ASKS_TO_CREATE_FROM || request.allowAutoTopicCreation;
      const options = { create, createInternal };
      const found = await deps.topics.describe(caller, isAll ? undefined : asked, options);
      const build = (): MetadataResponse => responseOf(found, request, call, deps);
      if (request.includeTopicAuthorizedOperations || request.includeClusterAuthorizedOperations)
        return build();
      return shared.get(found, build, [version, deps.endpoints.all(client), client.onlyBroker]);
    },
    refuse: ({ errorCode }, { topics }, { version, client }) => {
      // Some clients ignore the top-level error code, and check only per-topic errors. A response
      // without topics would look like an empty cluster to them, so close the connection instead.
      if ((topics ?? []).length === 0) client.close();
      return metadataResponse({
        errorCode,
        topics: (topics ?? []).map(({ name, topicId }) =>
          metadataResponseTopic({ errorCode, name: nameIn(version, name), topicId }),
        ),
      });
    },
  });
}

function responseOf(
  found: DescribedMetadata,
  request: MetadataRequest,
  { caller, client, version }: KafkaCall,
  deps: KafkaApiHandlerDeps,
): MetadataResponse {
  const brokers = deps.endpoints.all(client);
  const viewOf = createPartitionDescriber(deps.endpoints, client);
  const topics = found.topics.map((topic) => {
    const isRefused =
      'error' in topic && (topic.id !== undefined || topic.error === 'TOPIC_AUTHORIZATION_FAILED');
    const topicAuthorizedOperations =
      request.includeTopicAuthorizedOperations && !isRefused
        ? authorizedOperations(deps.topics, caller, 'topic', topic.name)
        : OPERATIONS_NOT_REQUESTED;
    if ('error' in topic) {
      const name = nameIn(version, topic.id === undefined ? topic.name : null);
      return metadataResponseTopic({
        errorCode: kafkaErrorCode(topic.error),
        name,
        topicId: topic.id ?? ZERO_UUID,
        topicAuthorizedOperations,
      });
    }
    return metadataResponseTopic({
      name: topic.name,
      topicId: topic.id,
      isInternal: topic.internal,
      topicAuthorizedOperations,
      partitions: topic.partitions.map(viewOf),
    });
  });
  return metadataResponse({
    brokers: brokers.map((endpoint) => metadataResponseBroker(endpoint)),
    clusterId: found.clusterId,
    controllerId: pickReportedController(brokers, deps),
    topics,
    clusterAuthorizedOperations: request.includeClusterAuthorizedOperations
      ? authorizedOperations(deps.topics, caller, 'cluster')
      : OPERATIONS_NOT_REQUESTED,
  });
}

/**
 * Picks the broker to report as the controller. Clients send it admin requests such as
 * CreateTopics. Any broker will do, because all forward those requests to the real controller.
 */
export function pickReportedController(
  brokers: readonly AdvertisedBrokerEndpoint[],
  { topics, brokerId }: KafkaApiHandlerDeps,
): number {
  const active = topics.stamp.controllerId;
  const found = [active, brokerId].flatMap((id) => brokers.filter(({ nodeId }) => nodeId === id));
  // Fall back to the first broker: a client of `kafka.proxy` sees only one, whose id may be neither
  // the controller's nor this broker's.
  return (found[0] ?? brokers[0])?.nodeId ?? brokerId;
}

/**
 * The topics that a request asks for. As in Kafka, all names are ignored if any topic is given by
 * id; the Java client sends an empty name with each id. Duplicates are removed, or a small request
 * that repeats a large topic could cause a response of any size.
 */
function wantedIn(topics: readonly MetadataRequestTopic[]): readonly RequestedTopic[] {
  checkRequestEntryCount('topics', topics.length);
  const ids = new Set(topics.map(({ topicId }) => topicId));
  ids.delete(ZERO_UUID);
  if (ids.size > 0) return [...ids].map((id) => ({ id }));
  return [...new Set(topics.map(({ name }) => name))].map((name) => name ?? { id: ZERO_UUID });
}

/** A topic's name for the response. Null is allowed only from version 12 on; before, it is "". */
const nameIn = (version: number, name: string | null): string | null =>
  version < 12 ? (name ?? '') : name;
