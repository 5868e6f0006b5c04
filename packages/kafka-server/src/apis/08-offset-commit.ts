/** OffsetCommit: stores a consumer group's committed offsets. */
import { partitionName } from '@relevo/base/ids';
import { isFrozenTopicError } from '@relevo/controller/topics/topic-state';
import { OffsetCommitApi } from '@relevo/kafka-protocol/gen/apis';
import type {
  OffsetCommitRequest,
  OffsetCommitRequestTopic,
} from '@relevo/kafka-protocol/gen/offset-commit-request';
import {
  offsetCommitResponse,
  offsetCommitResponsePartition,
  offsetCommitResponseTopic,
} from '@relevo/kafka-protocol/gen/offset-commit-response';
import type { OffsetCommitResponse } from '@relevo/kafka-protocol/gen/offset-commit-response';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { kafkaErrorCode } from '../error-numbers.ts';
import { memberIdentityOf } from '../group-api.ts';
import type { GroupApi, GroupRequestContext } from '../group-api.ts';

/** The first OffsetCommit version for KIP-848 consumer groups, with their error codes. */
const OF_CONSUMER_GROUPS = 9;
/** From this version on, topics have ids instead of names. */
const WITH_TOPIC_IDS = 10;

export const KAFKA_OFFSET_COMMIT_API: GroupApi<
  'commitOffsets',
  OffsetCommitRequest,
  OffsetCommitResponse
> = {
  ...OffsetCommitApi,
  kind: 'commitOffsets',
  observe: (request, workarounds) => workarounds.observeCommit(request),
  callOf: (request, context) => {
    const { topics, generationIdOrMemberEpoch, retentionTimeMs } = request;
    checkRequestEntryCount(
      'partitions',
      topics.reduce((sum, { partitions }) => sum + 1 + partitions.length, 0),
    );
    return {
      ...memberIdentityOf(request, generationIdOrMemberEpoch),
      retentionMs: retentionTimeMs < 0 ? undefined : retentionTimeMs,
      offsets: topics.flatMap((topic) => {
        const name = nameOf(topic, context) ?? '';
        const topicId = context.version >= WITH_TOPIC_IDS ? topic.topicId : '';
        return topic.partitions.map((partition) => ({
          topic: name,
          topicId,
          partition: partition.partitionIndex,
          offset: partition.committedOffset,
          canBeMark: true,
          leaderEpoch: Math.max(partition.committedLeaderEpoch, -1),
          metadata: partition.committedMetadata ?? '',
        }));
      }),
    };
  },
  answer: (refusals, request, context) => {
    const codes = new Map(
      refusals
        .filter((one) => !isFrozenTopicError(one))
        .map(({ topic, partition, code }) => [
          partitionName(topic, partition),
          knownTo(context.version, kafkaErrorCode(code)),
        ]),
    );
    // If a topic is temporarily read-only ("frozen"), report a retriable error even for partitions
    // whose commit succeeded. Some clients retry a commit only if all its partitions have failed.
    const otherwise = refusals.some(isFrozenTopicError) ? 'COORDINATOR_LOAD_IN_PROGRESS' : 'NONE';
    return responseOf(request, (topic, partition) => {
      if (refusals.length === 0) return 0;
      const name = nameOf(topic, context);
      if (name === undefined) return kafkaErrorCode('UNKNOWN_TOPIC_ID');
      return codes.get(partitionName(name, partition)) ?? kafkaErrorCode(otherwise);
    });
  },
  refuse: ({ errorCode }, request, version) =>
    responseOf(request, () => knownTo(version, errorCode)),
};

const nameOf = (
  { name, topicId }: OffsetCommitRequestTopic,
  { version, topics }: GroupRequestContext,
): string | undefined => (version >= WITH_TOPIC_IDS ? topics.byId(topicId)?.name : name);

const responseOf = (
  { topics }: OffsetCommitRequest,
  codeOf: (topic: OffsetCommitRequestTopic, partition: number) => number,
): OffsetCommitResponse =>
  offsetCommitResponse({
    topics: topics.map((topic) =>
      offsetCommitResponseTopic({
        name: topic.name,
        topicId: topic.topicId,
        partitions: topic.partitions.map(({ partitionIndex }) =>
          offsetCommitResponsePartition({
            partitionIndex,
            errorCode: codeOf(topic, partitionIndex),
          }),
        ),
      }),
    ),
  });

function knownTo(version: number, errorCode: number): number {
  if (version >= OF_CONSUMER_GROUPS) return errorCode;
  if (errorCode === kafkaErrorCode('GROUP_ID_NOT_FOUND'))
    return kafkaErrorCode('ILLEGAL_GENERATION');
  if (errorCode === kafkaErrorCode('STALE_MEMBER_EPOCH'))
    return kafkaErrorCode('UNSUPPORTED_VERSION');
  return errorCode;
}
