/** DescribeShareGroupOffsets: start offsets, and from version 1 the lag (KIP-1226). Any broker answers it. */
import { partitionName } from '@relevo/base/ids';
import type { TopicCatalog } from '@relevo/coordination/groups/topic-catalog';
import { DescribeShareGroupOffsetsRequestCodec } from '@relevo/kafka/gen/describe-share-group-offsets-request';
import type {
  DescribeShareGroupOffsetsRequestGroup as AskedGroup,
  DescribeShareGroupOffsetsRequestTopic as AskedTopic,
} from '@relevo/kafka/gen/describe-share-group-offsets-request';
import {
  DescribeShareGroupOffsetsResponseCodec,
  describeShareGroupOffsetsResponse,
  describeShareGroupOffsetsResponseGroup as groupResult,
  describeShareGroupOffsetsResponsePartition as partitionResult,
  describeShareGroupOffsetsResponseTopic as topicResult,
} from '@relevo/kafka/gen/describe-share-group-offsets-response';
import type { DescribeShareGroupOffsetsResponseGroup as GroupResult } from '@relevo/kafka/gen/describe-share-group-offsets-response';
import type { QueueAdmin, QueuePartition } from '../../../services/queues/queue-admin.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { handleEntries } from '../entries.ts';
import type { EntriesDeps } from '../entries.ts';
import { withCoordinatorCodes } from '../group-api.ts';

/** For a partition that the group has not read, or that does not exist. */
const NO_STATE = { startOffset: -1, leaderEpoch: -1, lag: -1 };

export interface ShareOffsetsDeps extends EntriesDeps {
  readonly queues: QueueAdmin;
  readonly topics: TopicCatalog;
}

export const describeShareGroupOffsets = (deps: ShareOffsetsDeps): KafkaApi =>
  api(deps, {
    key: 90,
    request: DescribeShareGroupOffsetsRequestCodec,
    response: DescribeShareGroupOffsetsResponseCodec,
    handle: async (request) => {
      const groups = await handleEntries(deps, request.groups, {
        handle: (group) => describe(deps, group),
        refuse: (error, { groupId }) => groupResult({ groupId, ...error }),
      });
      return describeShareGroupOffsetsResponse({ groups });
    },
    refuse: (error, { groups }) =>
      describeShareGroupOffsetsResponse({
        groups: groups.map(({ groupId }) => groupResult({ groupId, ...error })),
      }),
  });

/** The fields that name a topic in a response. An unknown topic has no id. */
export function topicFields(
  { topics }: ShareOffsetsDeps,
  topicName: string,
): { readonly topicName: string; readonly topicId?: string } {
  const found = topics.find(topicName);
  return found === undefined ? { topicName } : { topicName, topicId: found.topicId };
}

async function describe(deps: ShareOffsetsDeps, asked: AskedGroup): Promise<GroupResult> {
  const all = await withCoordinatorCodes(deps.queues.offsets(asked.groupId));
  const byName = new Map(all.map((one) => [partitionName(one.topic, one.partition), one]));
  const topics = (asked.topics ?? topicsOf(all)).map(({ topicName, partitions }) =>
    topicResult({
      ...topicFields(deps, topicName),
      partitions: partitions.map((partitionIndex) => {
        const { startOffset, leaderEpoch, lag } =
          byName.get(partitionName(topicName, partitionIndex)) ?? NO_STATE;
        return partitionResult({ partitionIndex, startOffset, leaderEpoch, lag });
      }),
    }),
  );
  return groupResult({ groupId: asked.groupId, topics });
}

/** `all` is sorted by topic. */
function topicsOf(all: readonly QueuePartition[]): AskedTopic[] {
  const topics: { topicName: string; partitions: number[] }[] = [];
  for (const { topic, partition } of all) {
    const last = topics.at(-1);
    if (last?.topicName === topic) last.partitions.push(partition);
    else topics.push({ topicName: topic, partitions: [partition] });
  }
  return topics;
}
