/**
 * Admin operations on consumer groups, such as resetting or deleting offsets. Any broker serves
 * them, by calling the group coordinators and partition leaders.
 */
import { ApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  CommitOffsets,
  CommittedOffset,
  GroupDescription,
  OffsetCommitRefusal,
} from '@relevo/coordination/groups/group-calls';
import { healthReportWithoutForbiddenTopics } from '@relevo/domain/reader-report';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';
import type { AccessControl } from '@relevo/services/core/access';
import { userNameOfPrincipal } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import type { AclGuardedOperation } from '@relevo/services/core/operations';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { NO_GROUP_MEMBERSHIP, offsetLifetimeOf } from './group-service.ts';
import type { GroupService } from './group-service.ts';
import type { GroupStatus, GroupStatusCalculator } from './group-status.ts';
import type { LogOffsetLookup } from './log-offset-lookup.ts';
import { checkIsNoRedriveGroup } from './redrive-groups.ts';
import {
  OffsetResetPlanner,
  checkOffsetResetPlans,
  explicitResetOffsets,
} from './reset-planner.ts';
import type {
  NamedTopicPartitions,
  GroupOffsetResetRequest,
  PartitionOffsetResetPlan,
} from './reset-planner.ts';

/** Limit for the offsets in one call to the coordinator, which writes them as one batch. */
const OFFSETS_PER_COMMIT = 2_000;

export interface GroupAdminDeps {
  readonly image: () => ClusterImage;
  readonly access: AccessControl;
  readonly groups: Pick<GroupCoordinatorAccess, 'call' | 'callHere' | 'locate'>;
  readonly groupService: GroupService;
  /**
   * Deletes a share group. It is needed here because Kafka's DeleteGroups covers all group types.
   */
  readonly deleteShareGroup: (caller: Caller, group: string) => Promise<void>;
  readonly statuses: GroupStatusCalculator;
  readonly offsets: Pick<LogOffsetLookup, 'find'>;
}

export class GroupAdmin {
  readonly #deps: GroupAdminDeps;
  readonly #planner: OffsetResetPlanner;

  constructor(deps: GroupAdminDeps) {
    this.#deps = deps;
    this.#planner = new OffsetResetPlanner(deps);
  }

  async describe(
    caller: Caller,
    group: string,
  ): Promise<GroupStatus & { readonly coordinator: BrokerId }> {
    const { access, groups, groupService, statuses } = this.#deps;
    const description = await groupService.call(caller, 'describeGroup', { group });
    const { brokerId: coordinator } = await groups.locate(group);
    const [status = { ...description, partitions: [] }] = await statuses.of([description]);
    const partitions = status.partitions.map((at) => {
      const { topic, stall, blockedBy } = at;
      if (stall !== undefined && !access.allows(caller, 'fetch', 'topic', topic))
        return { ...at, stall: { ...stall, key: undefined } };
      if (blockedBy?.transactionalId === undefined) return at;
      return access.allows(
        caller,
        'describeTransaction',
        'transactionalId',
        blockedBy.transactionalId,
      )
        ? at
        : { ...at, blockedBy: { ...blockedBy, transactionalId: undefined } };
    });
    const sees = (topic: string): boolean => access.allows(caller, 'describeGroup', 'topic', topic);
    const members = status.members.map((member) =>
      healthReportWithoutForbiddenTopics(member, sees),
    );
    return { ...status, members, partitions, coordinator };
  }

  /** Deletes a group of any type that this broker coordinates. A share group keeps its settings, as in Kafka. */
  async deleteHere(caller: Caller, group: string): Promise<void> {
    const { access, groups, groupService, deleteShareGroup } = this.#deps;
    access.check(caller, 'deleteGroup', 'group', group);
    if (group === '') return groups.callHere('deleteGroup', { group });
    try {
      await groups.callHere('describeShareGroup', { group });
    } catch (error) {
      if (!(error instanceof ApiError) || error.code !== 'GROUP_ID_NOT_FOUND') throw error;
      return groupService.callHere(caller, 'deleteGroup', { group });
    }
    return deleteShareGroup(caller, group);
  }

  /**
   * Deletes committed offsets of a group. A topic with an empty partition list stands for all its
   * partitions. Named partitions need not exist any more.
   */
  async deleteOffsets(
    caller: Caller,
    group: string,
    topics: readonly NamedTopicPartitions[],
  ): Promise<readonly OffsetCommitRefusal[]> {
    this.#check(caller, 'deleteOffsets', group, topics);
    checkRequestEntryCount('topics', topics.length);
    if (topics.length === 0) {
      throw new ApiError('INVALID_REQUEST', 'name the topics whose offsets should be deleted');
    }
    await checkIsNoRedriveGroup(this.#deps.groups, group);
    const partitions = topics.map(({ topic, partitions: given }) => ({
      topic,
      partitions: given.length > 0 ? given : this.#planner.allOf(topic),
    }));
    return this.#deps.access.audited(
      caller,
      'deleteOffsets',
      { group, topics },
      this.#deps.groups.call('deleteOffsets', { group, topics: partitions }),
    );
  }

  /**
   * Resets a group's offsets, or only previews the reset if `execute` is false. A real reset fails
   * as a whole if one offset cannot be moved. A preview reports errors per partition, and also
   * works while the group has members.
   */
  async reset(
    caller: Caller,
    { group, topics, to, execute, temporary }: GroupOffsetResetRequest,
  ): Promise<readonly PartitionOffsetResetPlan[]> {
    const operation = execute ? 'commitOffsets' : 'describeGroup';
    this.#check(
      caller,
      operation,
      group,
      to.kind === 'exact' ? [...topics, ...to.offsets] : topics,
    );
    await checkIsNoRedriveGroup(this.#deps.groups, group);
    const isNewAllowed = topics.length > 0 || to.kind === 'exact';
    const description = await this.#describe(caller, group, isNewAllowed);
    const members = description?.members.length ?? 0;
    const hasMembers = `group "${group}" has ${members === 1 ? '1 member' : `${members} members`}`;
    if (execute && members > 0) {
      const message = `${hasMembers}, which would continue from their own offsets: stop them first, then move the offsets`;
      throw new ApiError('NON_EMPTY_GROUP', message);
    }
    const committed = (description?.partitions ?? []).flatMap(
      ({ topic, partition, committed: at }) =>
        at === undefined ? [] : [{ topic, partition, offset: at.offset }],
    );
    const plans = await this.#planner.plan({ topics, to }, committed);
    if (!execute) {
      const note = members > 0 ? `${hasMembers} to stop first` : '';
      return plans.map((plan) => ({ ...plan, message: plan.message || note }));
    }
    this.#check(caller, operation, group, plans);
    checkOffsetResetPlans(plans);
    const exact = explicitResetOffsets(to);
    const commit = this.#commit(
      { group, lifetime: offsetLifetimeOf(temporary), user: userNameOfPrincipal(caller.principal) },
      plans.map(({ topic, partition, after: offset }): CommittedOffset => {
        const given = exact.get(partitionName(topic, partition));
        const isSame = given?.offset === offset;
        const leaderEpoch = isSame ? given.leaderEpoch : -1;
        return { topic, partition, offset, leaderEpoch, metadata: given?.metadata ?? '' };
      }),
    );
    const refusals = await this.#deps.access.audited(
      caller,
      'resetOffsets',
      { group, topics, to },
      commit,
    );
    return plans.map((plan) => {
      const refusal = refusals.get(partitionName(plan.topic, plan.partition));
      if (refusal === undefined) return plan;
      return { ...plan, after: -1, error: refusal.code, message: refusal.message };
    });
  }

  #check(
    caller: Caller,
    operation: AclGuardedOperation,
    group: string,
    topics: readonly Pick<NamedTopicPartitions, 'topic'>[],
  ): void {
    const { access } = this.#deps;
    access.check(caller, operation, 'group', group);
    for (const { topic } of topics) access.check(caller, operation, 'topic', topic);
  }

  /**
   * Describes the group. For an unknown group it returns undefined if `isNewAllowed`, and rejects
   * otherwise.
   */
  async #describe(
    caller: Caller,
    group: string,
    isNewAllowed: boolean,
  ): Promise<GroupDescription | undefined> {
    try {
      return await this.#deps.groupService.call(caller, 'describeGroup', { group });
    } catch (error) {
      const isNew = error instanceof ApiError && error.code === 'GROUP_ID_NOT_FOUND';
      if (isNew && isNewAllowed) return undefined;
      throw error;
    }
  }

  async #commit(
    commit: Pick<CommitOffsets, 'group' | 'lifetime' | 'user'>,
    offsets: readonly CommittedOffset[],
  ): Promise<ReadonlyMap<string, OffsetCommitRefusal>> {
    const refused = new Map<string, OffsetCommitRefusal>();
    for (let at = 0; at < offsets.length; at += OFFSETS_PER_COMMIT) {
      const some = offsets.slice(at, at + OFFSETS_PER_COMMIT);
      const request = { ...commit, ...NO_GROUP_MEMBERSHIP, offsets: some };
      for (const refusal of await this.#deps.groups.call('commitOffsets', request)) {
        refused.set(partitionName(refusal.topic, refusal.partition), refusal);
      }
    }
    return refused;
  }
}
