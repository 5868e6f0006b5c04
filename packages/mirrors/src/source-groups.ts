/** Lists the consumer groups of a mirror's source cluster, and fetches their committed offsets. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { appendRetryAdvice, withRetryAdvice } from '@relevo/domain/transient-errors';
import {
  DescribeGroupsApi,
  FindCoordinatorApi,
  ListGroupsApi,
  OffsetFetchApi,
} from '@relevo/kafka-protocol/gen/apis';
import { describeGroupsRequest } from '@relevo/kafka-protocol/gen/describe-groups-request';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import { listGroupsRequest } from '@relevo/kafka-protocol/gen/list-groups-request';
import {
  offsetFetchRequestGroup,
  offsetFetchRequest,
} from '@relevo/kafka-protocol/gen/offset-fetch-request';
import { groupBy, runAllCollectingApiErrors } from './copy-support.ts';
import type { MirrorLink } from './mirror-link.ts';
import { isNonExpiringCommittedOffset } from './permanent-offsets.ts';
import { MirrorSourceError } from './source/source.ts';

const GROUPS_PER_FETCH = 200;
/** The first version of OffsetFetch that accepts several groups. */
const WITH_GROUPS = 8;
/**
 * The last OffsetFetch version that identifies topics by name, and the last FindCoordinator version
 * that asks for a single key.
 */
const [WITH_NAMES, WITH_ONE_KEY] = [9, 3];

export interface ListedSourceGroup {
  readonly group: string;
  readonly node: number;
  readonly hasMembers: boolean;
  readonly isShare: boolean;
}

export interface SourceGroup {
  readonly group: string;
  readonly hasMembers: boolean;
  readonly offsets: readonly SourceOffset[];
}

interface SourceOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly metadata: string;
  readonly isPermanent: boolean;
}

/**
 * Lists the source's groups that the mirror selects. No broker lists a group while its coordinator
 * moves or is down, so the `expected` groups are also looked up by name.
 */
export async function listSourceGroups(
  { source, selectsGroup }: MirrorLink,
  failures: string[],
  expected: readonly string[] = [],
): Promise<ListedSourceGroup[]> {
  const listed = new Map<string, ListedSourceGroup>();
  const before = await source.metadata([GROUPS_TOPIC]);
  await runAllCollectingApiErrors(before.nodes, failures, async (node) => {
    const { errorCode, groups } = await source.call(node, ListGroupsApi, () => listGroupsRequest());
    if (errorCode !== 0)
      throw new MirrorSourceError(sourceRefusalMessage(`the groups of broker ${node}`, errorCode));
    for (const { groupId: group, groupState, protocolType } of groups) {
      const hasMembers = !['Empty', 'Dead'].includes(groupState);
      listed.set(group, { group, node, hasMembers, isShare: protocolType === 'share' });
    }
  });
  const [was, is] = [before, await source.metadata([GROUPS_TOPIC])].map(
    ({ topics }) => topics.get(GROUPS_TOPIC)?.partitions,
  );
  if (
    was?.some(
      ({ leader, leaderEpoch }, at) =>
        !before.nodes.includes(leader) || is?.[at]?.leaderEpoch !== leaderEpoch,
    )
  )
    failures.push(appendRetryAdvice('a group coordinator of the source is moving or down'));
  for (const group of expected) {
    if (failures.length > 0 || listed.has(group)) continue;
    const { errorCode, nodeId } = await source.call(
      'any',
      FindCoordinatorApi,
      () => findCoordinatorRequest({ key: group }),
      WITH_ONE_KEY,
    );
    if (errorCode !== 0) failures.push(sourceRefusalMessage(`group "${group}"`, errorCode));
    else listed.set(group, { group, node: nodeId, hasMembers: false, isShare: false });
  }
  return [...listed.values()].filter(({ group }) => selectsGroup(group));
}

/**
 * Returns those of the named groups that the mirror's user may not describe. ListGroups omits them
 * silently, but any broker refuses DescribeGroups for them, even if they do not exist.
 */
export async function deniedSourceGroups(
  { source }: MirrorLink,
  names: readonly string[],
): Promise<string[]> {
  const { groups } = await source.call('any', DescribeGroupsApi, () =>
    describeGroupsRequest({ groups: names }),
  );
  return groups.flatMap(({ groupId, errorCode }) =>
    errorCodeFromWireNumber(errorCode) === 'GROUP_AUTHORIZATION_FAILED' ? groupId : [],
  );
}

/**
 * Fetches the groups' committed offsets in `topics` from the source. `final` names the topics whose
 * offsets are fetched for the last time. If an open transaction is updating an offset in one of
 * those, that is added to `failures`, because no later call would copy the update.
 */
export async function fetchSourceGroupOffsets(
  { source }: MirrorLink,
  listed: readonly ListedSourceGroup[],
  failures: string[],
  topics: ReadonlySet<string>,
  final: ReadonlySet<string> = new Set(),
): Promise<SourceGroup[]> {
  const found: SourceGroup[] = [];
  const consumers = listed.filter(({ isShare }) => !isShare);
  await runAllCollectingApiErrors(
    groupBy(consumers, ({ node }) => node),
    failures,
    async ([node, waiting]) => {
      while (waiting.length > 0) {
        let count = 1;
        const request = (version: number): ReturnType<typeof offsetFetchRequest> => {
          count = version < WITH_GROUPS ? 1 : GROUPS_PER_FETCH;
          const groups = waiting
            .slice(0, count)
            .map(({ group }) => offsetFetchRequestGroup({ groupId: group, topics: null }));
          const asked =
            count === 1 ? { groupId: groups[0]?.groupId ?? '', topics: null } : { groups };
          return offsetFetchRequest({ ...asked, requireStable: final.size > 0 });
        };
        const response = await source.call(node, OffsetFetchApi, request, WITH_NAMES);
        for (const { group, hasMembers } of waiting.splice(0, count)) {
          const answer =
            count === 1 ? response : response.groups.find(({ groupId }) => groupId === group);
          const code = answer?.errorCode ?? -1;
          if (code !== 0 && errorCodeFromWireNumber(code) !== 'GROUP_ID_NOT_FOUND')
            failures.push(sourceRefusalMessage(`group "${group}"`, code));
          const offsets: SourceOffset[] = [];
          for (const { name: topic, partitions } of answer?.topics ?? []) {
            if (!topics.has(topic)) continue;
            for (const {
              partitionIndex: partition,
              committedOffset: offset,
              committedLeaderEpoch,
              metadata,
              errorCode,
            } of partitions) {
              if (
                errorCodeFromWireNumber(errorCode) === 'UNSTABLE_OFFSET_COMMIT' &&
                !final.has(topic)
              )
                continue;
              const isPermanent = isNonExpiringCommittedOffset(
                group,
                committedLeaderEpoch,
                metadata ?? '',
              );
              if (errorCode !== 0)
                failures.push(sourceRefusalMessage(`group "${group}"`, errorCode));
              else if (offset >= 0)
                offsets.push({ topic, partition, offset, metadata: metadata ?? '', isPermanent });
            }
          }
          offsets.sort((a, b) => compare(a.topic, b.topic) || a.partition - b.partition);
          if (offsets.length > 0) found.push({ group, hasMembers, offsets });
        }
      }
    },
  );
  return found.sort((a, b) => compare(a.group, b.group));
}

const compare = (a: string, b: string): number => Number(a > b) - Number(a < b);

const ADVICE: Readonly<Record<string, string>> = {
  GROUP_AUTHORIZATION_FAILED: ": allow the mirror's user to describe it, or use --exclude-groups",
  UNSTABLE_OFFSET_COMMIT: ': a transaction with its offsets is open',
};

export const sourceRefusalMessage = (what: string, code: number): string =>
  withRetryAdvice(
    errorCodeFromWireNumber(code),
    `the source answers ${errorCodeFromWireNumber(code)} for ${what}${ADVICE[errorCodeFromWireNumber(code)] ?? ''}`,
  );
