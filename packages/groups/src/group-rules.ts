/**
 * Defines the ACL operation and the size limits of each client request to a group coordinator. If
 * the client is not authorized for a topic, Kafka's rules apply:
 *
 *     a subscription names the topic       the heartbeat fails
 *     a pattern matches it                 the coordinator leaves it out
 *     a commit or a deletion names it      its partitions are refused, the others are changed
 *     all offsets are fetched              it is left out
 *     a member is assigned it              the group is not described
 */
import { ApiError } from '@relevo/base/errors';
import type { AclCallerIdentity } from '@relevo/base/rights';
import type {
  CommitOffsets,
  FetchOffsets,
  FetchedOffset,
  GroupCoordinatorCallTypes,
  OffsetCommitRefusal,
  TopicPartitions,
} from '@relevo/coordination/groups/group-calls';
import type { TopicCatalog } from '@relevo/coordination/groups/topic-catalog';
import type { SingleGroupCallKind } from '@relevo/node/coordinators/group-host';
import type { AccessControl } from '@relevo/services/core/access';
import { auditActorOf } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import type { AclGuardedOperation } from '@relevo/services/core/operations';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';

/**
 * The group coordinator calls that clients may make. The excluded calls are internal to brokers.
 */
export type ClientGroupCall = Exclude<
  SingleGroupCallKind,
  | 'copyOffsets'
  | 'commitInTransaction'
  | 'memberDisconnected'
  | 'describeShareGroup'
  | 'lockShareGroup'
  | 'unlockShareGroup'
>;

export type SendToCoordinator<Kind extends ClientGroupCall> = (
  request: GroupCoordinatorCallTypes[Kind][0],
) => Promise<GroupCoordinatorCallTypes[Kind][1]>;

interface Rule<Kind extends ClientGroupCall> {
  readonly operation: AclGuardedOperation;
  /** Whether the audit log records the call. Default: no. */
  readonly isAdministrative?: true;
  /**
   * Checks the request's size and topic ACLs, and sends it to the coordinator. If this function is
   * absent, only the ACLs of the group are checked.
   */
  readonly run?: (
    request: GroupCoordinatorCallTypes[Kind][0],
    rights: CallerTopicRights,
    send: SendToCoordinator<Kind>,
    catalog: TopicCatalog,
  ) => Promise<GroupCoordinatorCallTypes[Kind][1]>;
}

export const GROUP_CALL_ACL_RULES: { readonly [Kind in ClientGroupCall]: Rule<Kind> } = {
  joinGroup: { operation: 'joinGroup' },
  syncGroup: { operation: 'joinGroup' },
  classicHeartbeat: { operation: 'joinGroup' },
  leaveGroup: { operation: 'removeMember' },
  deleteGroup: { operation: 'deleteGroup', isAdministrative: true },
  commitOffsets: { operation: 'commitOffsets', run: commitAuthorizedOffsets },
  consumerHeartbeat: {
    operation: 'joinGroup',
    run: async (request, rights, send) => {
      const { subscription, owned } = request;
      checkRequestEntryCount('topics', subscription?.topics?.length ?? 0);
      checkRequestEntryCount('partitions', entriesIn(owned));
      rights.check(subscription?.topics);
      return send({ actor: rights.actor, ...request });
    },
  },
  shareHeartbeat: {
    operation: 'joinGroup',
    run: (request, rights, send) => {
      rights.check(request.topics);
      return send(request);
    },
  },
  removeMember: {
    operation: 'removeMember',
    isAdministrative: true,
    run: (request, _, send) => {
      const { memberId, instanceId } = request;
      if ((memberId === undefined) !== (instanceId === undefined)) return send(request);
      throw new ApiError(
        'INVALID_REQUEST',
        'name the member by its member id or by its instance id',
      );
    },
  },
  fetchOffsets: {
    operation: 'fetchOffsets',
    run: async (request, rights, send) => {
      rights.check(request.topics?.map(({ topic }) => topic));
      return (await fetchAuthorizedOffsets(request, rights, send)).offsets;
    },
  },
  deleteOffsets: {
    operation: 'deleteOffsets',
    isAdministrative: true,
    run: async ({ group, topics: named }, rights, send, catalog) => {
      checkRequestEntryCount('partitions', entriesIn(named));
      const refusals: OffsetCommitRefusal[] = [];
      const topics = named.flatMap(({ topic, partitions }) => {
        const refusal = rights.refusal(topic);
        const count = refusal === undefined ? (catalog.find(topic)?.partitionCount ?? 0) : 0;
        const { code, message } = refusal ?? UNKNOWN_PARTITION;
        const known: number[] = [];
        for (const partition of partitions) {
          if (partition >= 0 && partition < count) known.push(partition);
          else refusals.push({ topic, partition, code, message });
        }
        // Drop a topic whose partitions were all refused, because an empty list means "all
        // partitions".
        return known.length === 0 ? [] : [{ topic, partitions: known }];
      });
      return refusals.concat(await send({ group, topics }));
    },
  },
  describeGroup: {
    operation: 'describeGroup',
    run: async (request, rights, send) => {
      const description = await send(request);
      const { group, type, members, partitions } = description;
      // Check ACLs on assigned topics only in KIP-848 groups. Classic assignments are opaque bytes.
      const assigned = type === 'consumer' ? members.flatMap((m) => m.owned.concat(m.target)) : [];
      if (assigned.every(rights.allows)) {
        return { ...description, partitions: partitions.filter(rights.allows) };
      }
      const message = `describeGroup needs the right "describe" on all topics that group "${group}" reads: ask an operator for it`;
      throw new ApiError('TOPIC_AUTHORIZATION_FAILED', message);
    },
  },
};

const UNKNOWN_PARTITION = {
  code: 'UNKNOWN_TOPIC_OR_PARTITION',
  message: 'the partition does not exist',
} as const;

/** The caller's rights on the topics of one request. */
export class CallerTopicRights {
  readonly actor: AclCallerIdentity;
  readonly allows: (named: Pick<TopicPartitions, 'topic'>) => boolean;
  /** Returns the authorization error for a topic, or undefined if the operation is allowed. */
  readonly refusal: (topic: string) => ApiError | undefined;

  constructor(access: AccessControl, caller: Caller, operation: AclGuardedOperation) {
    this.actor = auditActorOf(caller);
    this.allows = ({ topic }) => access.allows(caller, operation, 'topic', topic);
    this.refusal = (topic) => access.refusal(caller, operation, 'topic', topic);
  }

  /** Throws the authorization error of the first topic on which the caller lacks the right. */
  check(topics: readonly string[] = []): void {
    for (const topic of topics) {
      const refusal = this.refusal(topic);
      if (refusal !== undefined) throw refusal;
    }
  }

  /** Returns the authorization errors of the refused topics, by topic name. */
  refusals(named: readonly Pick<TopicPartitions, 'topic'>[]): ReadonlyMap<string, ApiError> {
    const refusals = new Map<string, ApiError>();
    for (const { topic } of named) {
      const refusal = refusals.get(topic) ?? this.refusal(topic);
      if (refusal !== undefined) refusals.set(topic, refusal);
    }
    return refusals;
  }
}

/**
 * Commits the offsets of the topics on which the caller has the right. Returns the offsets that
 * were refused, here or by the coordinator.
 */
export async function commitAuthorizedOffsets<Commit extends CommitOffsets>(
  commit: Commit,
  rights: CallerTopicRights,
  send: (allowed: Commit) => Promise<readonly OffsetCommitRefusal[]>,
): Promise<readonly OffsetCommitRefusal[]> {
  // A commit that another broker has relayed already names its user.
  const request = { ...commit, user: commit.user ?? rights.actor.user };
  checkRequestEntryCount('offsets', request.offsets.length);
  const refused = rights.refusals(request.offsets);
  if (refused.size === 0) return send(request);
  const refusals = request.offsets.flatMap(({ topic, partition }): OffsetCommitRefusal[] => {
    const refusal = refused.get(topic);
    return refusal ? [{ topic, partition, code: refusal.code, message: refusal.message }] : [];
  });
  const offsets = request.offsets.filter(({ topic }) => !refused.has(topic));
  return offsets.length === 0 ? refusals : refusals.concat(await send({ ...request, offsets }));
}

export interface AuthorizedOffsets {
  readonly offsets: readonly FetchedOffset[];
  /** The named topics that the caller may not describe. */
  readonly refusals: ReadonlyMap<string, ApiError>;
}

export async function fetchAuthorizedOffsets(
  request: FetchOffsets,
  rights: CallerTopicRights,
  send: SendToCoordinator<'fetchOffsets'>,
): Promise<AuthorizedOffsets> {
  checkRequestEntryCount('partitions', entriesIn(request.topics));
  const refusals = rights.refusals(request.topics ?? []);
  return { offsets: (await send(request)).filter(rights.allows), refusals };
}

const entriesIn = (topics: readonly Pick<TopicPartitions, 'partitions'>[] = []): number =>
  topics.reduce((sum, { partitions }) => sum + 1 + partitions.length, 0);
