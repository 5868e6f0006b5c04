/** DescribeTopicPartitions: topics with their partitions, page by page. */
import { ApiError } from '@relevo/base/errors';
import { isTopicName } from '@relevo/base/topic-name';
import { ZERO_UUID } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import type { ClusterImage, TopicImage } from '@relevo/controller/image';
import { DescribeTopicPartitionsRequestCodec } from '@relevo/kafka/gen/describe-topic-partitions-request';
import type { DescribeTopicPartitionsRequest } from '@relevo/kafka/gen/describe-topic-partitions-request';
import {
  DescribeTopicPartitionsResponseCodec,
  describeTopicPartitionsResponse,
  describeTopicPartitionsResponsePartition,
  describeTopicPartitionsResponseTopic,
} from '@relevo/kafka/gen/describe-topic-partitions-response';
import type {
  Cursor,
  DescribeTopicPartitionsResponseTopic,
} from '@relevo/kafka/gen/describe-topic-partitions-response';
import type { Standing } from '../../../lifecycle/standing.ts';
import { distinct } from '../../../services/request-limits.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { TOPIC_OPERATIONS } from '../authorized-operations.ts';
import type { Endpoints } from '../endpoints.ts';
import { errorNumber } from '../error-numbers.ts';
import { partitionViews } from '../partition-view.ts';

/** Partitions in one response. */
const PARTITIONS_MAX = 2000;

export interface DescribeTopicPartitionsDeps {
  readonly logger: Logger;
  readonly image: () => ClusterImage;
  readonly endpoints: Endpoints;
  readonly standing: Pick<Standing, 'untilCurrent'>;
}

export const describeTopicPartitions = (deps: DescribeTopicPartitionsDeps): KafkaApi =>
  api(deps, {
    key: 75,
    request: DescribeTopicPartitionsRequestCodec,
    response: DescribeTopicPartitionsResponseCodec,
    handle: async (request, { client }) => {
      const asked = distinct(
        'topics',
        request.topics.map(({ name }) => name),
      );
      checkCursor(asked, request);
      if (asked.some((name) => !deps.image().topicsByName.has(name))) {
        await deps.standing.untilCurrent();
      }
      const viewOf = partitionViews(deps.endpoints, client);
      const { pages, nextCursor } = pageOf(deps.image(), asked, request);
      const topics = pages.map(({ name, topic, from, to }) => {
        if (topic === undefined) return unknown(name);
        const { id: topicId, internal: isInternal, partitions } = topic;
        return describeTopicPartitionsResponseTopic({
          ...{ name, topicId, isInternal, topicAuthorizedOperations: TOPIC_OPERATIONS },
          partitions: partitions.slice(from, to).map((partition, index) =>
            describeTopicPartitionsResponsePartition({
              ...viewOf(partition, from + index),
              // Java clients fail on null.
              eligibleLeaderReplicas: partition.elr,
              lastKnownElr: [],
            }),
          ),
        });
      });
      return describeTopicPartitionsResponse({ topics, nextCursor });
    },
    refuse: ({ errorCode }, { topics }) =>
      describeTopicPartitionsResponse({
        topics: topics.map(({ name }) => describeTopicPartitionsResponseTopic({ errorCode, name })),
      }),
  });

function checkCursor(asked: readonly string[], { cursor }: DescribeTopicPartitionsRequest): void {
  if (cursor === null) return;
  if (cursor.partitionIndex >= 0 && (asked.length === 0 || asked.includes(cursor.topicName)))
    return;
  throw new ApiError('INVALID_REQUEST', 'the cursor must be a partition of one of the topics');
}

interface Page {
  readonly name: string;
  /** Undefined: there is none with this name. */
  readonly topic: TopicImage | undefined;
  readonly from: number;
  readonly to: number;
}

/** The next topics by name, as far as there is room. */
function pageOf(
  { topicsByName }: ClusterImage,
  asked: readonly string[],
  { cursor, responsePartitionLimit }: DescribeTopicPartitionsRequest,
): { readonly pages: readonly Page[]; readonly nextCursor: Cursor | null } {
  const all = asked.length === 0 ? [...topicsByName.keys()] : asked;
  const names = all.filter((name) => cursor === null || name >= cursor.topicName).toSorted();
  let room = Math.min(Math.max(responsePartitionLimit, 1), PARTITIONS_MAX);
  const pages: Page[] = [];
  for (const name of names) {
    const topic = topicsByName.get(name);
    const from = cursor?.topicName === name ? cursor.partitionIndex : 0;
    if (room === 0) return { pages, nextCursor: { topicName: name, partitionIndex: from } };
    const count = topic?.partitions.length ?? 0;
    const to = Math.min(count, from + room);
    pages.push({ name, topic, from, to });
    if (to < count) return { pages, nextCursor: { topicName: name, partitionIndex: to } };
    room -= Math.max(to - from, 0);
  }
  return { pages, nextCursor: null };
}

const unknown = (name: string): DescribeTopicPartitionsResponseTopic =>
  describeTopicPartitionsResponseTopic({
    errorCode: errorNumber(
      isTopicName(name) ? 'UNKNOWN_TOPIC_OR_PARTITION' : 'INVALID_TOPIC_EXCEPTION',
    ),
    topicAuthorizedOperations: TOPIC_OPERATIONS,
    name,
    topicId: ZERO_UUID,
  });
