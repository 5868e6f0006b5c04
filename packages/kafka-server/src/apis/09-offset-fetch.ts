/** OffsetFetch: the offsets that groups have committed. */
import type { FetchedOffset } from '@relevo/coordination/groups/group-calls';
import type { CatalogTopic, TopicCatalog } from '@relevo/coordination/groups/topic-catalog';
import { OffsetFetchApi } from '@relevo/kafka-protocol/gen/apis';
import {
  offsetFetchRequestGroup,
  offsetFetchRequestTopics,
} from '@relevo/kafka-protocol/gen/offset-fetch-request';
import type {
  OffsetFetchRequest,
  OffsetFetchRequestGroup,
  OffsetFetchRequestTopics,
} from '@relevo/kafka-protocol/gen/offset-fetch-request';
import {
  offsetFetchResponse,
  offsetFetchResponseGroup,
  offsetFetchResponsePartitions,
  offsetFetchResponseTopics,
} from '@relevo/kafka-protocol/gen/offset-fetch-response';
import type {
  OffsetFetchResponse,
  OffsetFetchResponseGroup,
  OffsetFetchResponsePartitions,
} from '@relevo/kafka-protocol/gen/offset-fetch-response';
import { MIRROR_CLIENT_ID } from '@relevo/kafka-protocol/mirror-source-api';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { defineKafkaApi, kafkaCallerLogFields } from '../api.ts';
import type { KafkaApi, KafkaCall } from '../api.ts';
import { kafkaErrorCode, kafkaResponseErrorOf } from '../error-numbers.ts';
import { groupServiceFor, withCoordinatorErrorCodes } from '../group-api.ts';
import type { GroupApiDeps } from '../group-api.ts';
import { processInSlices } from '../in-slices.ts';
import type { SlicedWorkDeps } from '../in-slices.ts';
import { mergeByKey } from '../merge-by-key.ts';

/** The first OffsetFetch version with an error for the whole group, not only per partition. */
const WITH_ERROR = 2;
/** From this version on, a request can be about several groups. */
const WITH_GROUPS = 8;
/** From this version on, topics have ids instead of names. */
const WITH_TOPIC_IDS = 10;

export const kafkaOffsetFetchApi = (deps: GroupApiDeps & SlicedWorkDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...OffsetFetchApi,
    handle: async (request, call) => {
      const groups = groupsOf(request, call.version);
      checkRequestEntryCount('groups', groups.length);
      const found = await processInSlices(deps, withoutRepeats(groups), {
        key: OffsetFetchApi.key,
        caller: call.caller,
        sizeOf: ({ topics }) => (topics ?? []).reduce((sum, topic) => sum + sizeOf(topic), 1),
        handle: (part) =>
          Promise.all(part.map((group) => fetchInParts(deps, group, call, request))),
      });
      return responseOf(found, call.version);
    },
    refuse: ({ errorCode }, request, call) => {
      const groups = groupsOf(request, call.version);
      return responseOf(
        groups.map((group) => refused(deps, group, errorCode, call)),
        call.version,
      );
    },
  });

/** The groups of a request. The single group of older versions becomes a list of one. */
const groupsOf = (
  { groupId, topics, groups }: OffsetFetchRequest,
  version: number,
): readonly OffsetFetchRequestGroup[] =>
  version >= WITH_GROUPS
    ? groups
    : [
        offsetFetchRequestGroup({
          groupId,
          topics: topics && topics.map((topic) => offsetFetchRequestTopics(topic)),
        }),
      ];

/**
 * Merges repeated groups, topics and partitions. Otherwise a small request that repeats a group, or
 * a partition with long metadata, could cause a response of any size.
 */
const withoutRepeats = (
  groups: readonly OffsetFetchRequestGroup[],
): readonly OffsetFetchRequestGroup[] =>
  mergeByKey<OffsetFetchRequestGroup, OffsetFetchRequestTopics | null>(
    groups,
    ({ groupId }) => groupId,
    // Null asks for all topics.
    ({ topics }) => topics ?? [null],
    (group, all) => {
      const topics = all.filter((topic) => topic !== null);
      return { ...group, topics: topics.length < all.length ? null : topicsOnce(topics) };
    },
  );

const topicsOnce = (
  topics: readonly OffsetFetchRequestTopics[],
): readonly OffsetFetchRequestTopics[] =>
  mergeByKey(
    topics,
    ({ name, topicId }) => `${name}/${topicId}`,
    ({ partitionIndexes }) => partitionIndexes,
    (topic, partitions) => ({ ...topic, partitionIndexes: [...new Set(partitions)] }),
  );

const responseOf = (
  groups: readonly OffsetFetchResponseGroup[],
  version: number,
): OffsetFetchResponse => {
  if (version >= WITH_GROUPS) return offsetFetchResponse({ groups });
  const [{ topics, errorCode } = offsetFetchResponseGroup()] = groups;
  return offsetFetchResponse({ topics, errorCode });
};

const sizeOf = ({ partitionIndexes }: OffsetFetchRequestTopics): number =>
  1 + partitionIndexes.length;

/** If one part fails for the whole group, that is the answer: the others would look complete. */
async function fetchInParts(
  deps: GroupApiDeps & SlicedWorkDeps,
  group: OffsetFetchRequestGroup,
  call: KafkaCall,
  request: OffsetFetchRequest,
): Promise<OffsetFetchResponseGroup> {
  if (group.topics === null) return fetchGroup(deps, group, call, request);
  const parts = await processInSlices(deps, group.topics, {
    key: OffsetFetchApi.key,
    caller: call.caller,
    sizeOf,
    handle: async (topics) => [await fetchGroup(deps, { ...group, topics }, call, request)],
  });
  return (
    parts.find(({ errorCode }) => errorCode !== 0) ??
    offsetFetchResponseGroup({
      groupId: group.groupId,
      topics: parts.flatMap(({ topics }) => topics),
    })
  );
}

async function fetchGroup(
  deps: GroupApiDeps,
  group: OffsetFetchRequestGroup,
  call: KafkaCall,
  { requireStable }: OffsetFetchRequest,
): Promise<OffsetFetchResponseGroup> {
  const { caller, version } = call;
  const groupService = deps.workarounds.forwardsOffsetFetch(call)
    ? deps.groupService.forwarding
    : groupServiceFor(deps, call);
  const topics = groupService.catalog;
  const find = (topic: OffsetFetchRequestTopics): string | undefined =>
    version >= WITH_TOPIC_IDS ? topics.byId(topic.topicId)?.name : topic.name;
  const { groupId, memberId, memberEpoch } = group;
  try {
    const asked = groupService.fetchOffsetsHere(caller, {
      group: groupId,
      memberId: memberId ?? '',
      memberEpoch,
      instanceId: undefined,
      requireStable,
      marksPermanent: caller.clientId === MIRROR_CLIENT_ID,
      topics: group.topics?.flatMap((topic) => {
        const name = find(topic);
        const partitions = topic.partitionIndexes;
        // Skip a topic without partitions: to the coordinator, an empty list means all partitions.
        return name === undefined || partitions.length === 0 ? [] : [{ topic: name, partitions }];
      }),
    });
    const { offsets, refusals } = await withCoordinatorErrorCodes(asked);
    const byTopic = new Map<string, Map<number, FetchedOffset>>();
    for (const offset of offsets) {
      const partitions = byTopic.get(offset.topic);
      if (partitions === undefined)
        byTopic.set(offset.topic, new Map([[offset.partition, offset]]));
      else partitions.set(offset.partition, offset);
    }
    if (group.topics === null) return all(groupId, byTopic, topics, version);
    return offsetFetchResponseGroup({
      groupId,
      topics: group.topics.map((topic) => {
        const name = find(topic);
        const found = byTopic.get(name ?? '');
        const code = name === undefined ? 'UNKNOWN_TOPIC_ID' : refusals.get(name)?.code;
        const errorCode = kafkaErrorCode(code ?? 'NONE');
        return offsetFetchResponseTopics({
          name: topic.name,
          topicId: topic.topicId,
          partitions: topic.partitionIndexes.map((partition) =>
            partitionOf(partition, found?.get(partition), errorCode),
          ),
        });
      }),
    });
  } catch (thrown) {
    const { errorCode } = kafkaResponseErrorOf(
      thrown,
      deps.logger,
      kafkaCallerLogFields(OffsetFetchApi.key, call),
    );
    return refused(deps, group, errorCode, call);
  }
}

/** Builds the response for a request without a topic list: all offsets of the group. */
const all = (
  groupId: string,
  found: ReadonlyMap<string, ReadonlyMap<number, FetchedOffset>>,
  topics: TopicCatalog,
  version: number,
): OffsetFetchResponseGroup =>
  offsetFetchResponseGroup({
    groupId,
    topics: [...found].flatMap(([name, partitions]) => {
      const topic: CatalogTopic | undefined = topics.find(name);
      // Skip a deleted topic: these versions identify topics by id, and it no longer has one.
      if (version >= WITH_TOPIC_IDS && topic === undefined) return [];
      return offsetFetchResponseTopics({
        name,
        ...(topic !== undefined && { topicId: topic.topicId }),
        partitions: [...partitions].map(([partition, offset]) => partitionOf(partition, offset, 0)),
      });
    }),
  });

const partitionOf = (
  partitionIndex: number,
  committed: FetchedOffset | undefined,
  errorCode: number,
): OffsetFetchResponsePartitions =>
  offsetFetchResponsePartitions({
    partitionIndex,
    committedOffset: committed?.offset ?? -1,
    committedLeaderEpoch: committed?.leaderEpoch ?? -1,
    metadata: committed?.metadata ?? '',
    errorCode:
      committed?.isUnstable === true ? kafkaErrorCode('UNSTABLE_OFFSET_COMMIT') : errorCode,
  });

function refused(
  { workarounds }: GroupApiDeps,
  { groupId, topics }: OffsetFetchRequestGroup,
  code: number,
  call: KafkaCall,
): OffsetFetchResponseGroup {
  const errorCode = workarounds.offsetFetchError(code, call);
  if (call.version >= WITH_ERROR) return offsetFetchResponseGroup({ groupId, errorCode });
  return offsetFetchResponseGroup({
    groupId,
    topics: (topics ?? []).map(({ name, partitionIndexes }) =>
      offsetFetchResponseTopics({
        name,
        partitions: partitionIndexes.map((each) => partitionOf(each, undefined, errorCode)),
      }),
    ),
  });
}
