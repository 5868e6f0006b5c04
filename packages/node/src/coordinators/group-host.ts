/** How the rest of a broker calls the coordinators of groups, for any client protocol. */
import type { BrokerId } from '@relevo/base/ids';
import type { GroupCallKind } from '@relevo/coordination/groups/group-coordinator-shard';
import type {
  GroupCoordinatorCallTypes,
  GroupSummary,
} from '@relevo/coordination/groups/group-calls';
import type { ForwardedGroupCallKind } from '../peers/calls/groups.ts';
import type {
  LocalCoordinatorCallOptions,
  LocatedCoordinator,
} from './internal-topic-coordinator-router.ts';

/** The kinds of calls to a group coordinator whose request names a single group. */
export type SingleGroupCallKind = Exclude<
  GroupCallKind,
  | 'listGroups'
  | 'groupUsage'
  | 'evictGroup'
  | 'lowestOffsets'
  | 'renewMembers'
  | 'writeMarker'
  | 'beginOffsetRound'
>;

export interface ListedGroups {
  readonly groups: readonly (GroupSummary & { readonly coordinator: BrokerId })[];
  /** Brokers that coordinate groups and did not answer. NO_BROKER: some groups have no coordinator. */
  readonly missingBrokers: readonly BrokerId[];
}

/**
 * Access to the group coordinators. A call that fails rejects with an ApiError. The coordinators'
 * retriable codes are COORDINATOR_NOT_AVAILABLE, COORDINATOR_LOAD_IN_PROGRESS and NOT_COORDINATOR.
 */
export interface GroupCoordinatorAccess {
  /** Finds the group's coordinator. Creates `__consumer_offsets` on first use. */
  locate(group: string): Promise<LocatedCoordinator>;
  /**
   * Calls the group's coordinator on this broker. Rejects with NOT_COORDINATOR if another broker
   * coordinates the group.
   */
  callHere<Kind extends SingleGroupCallKind>(
    kind: Kind,
    request: GroupCoordinatorCallTypes[Kind][0],
    options?: LocalCoordinatorCallOptions,
  ): Promise<GroupCoordinatorCallTypes[Kind][1]>;
  /** Calls the group's coordinator, on this or another broker. */
  call<Kind extends ForwardedGroupCallKind>(
    kind: Kind,
    request: GroupCoordinatorCallTypes[Kind][0],
    options?: { readonly deadlineMs?: number },
  ): Promise<GroupCoordinatorCallTypes[Kind][1]>;
  /** The groups that this broker coordinates. Rejects while it loads the state of some of them. */
  listHere(): Promise<readonly GroupSummary[]>;
  /** Lists all groups in the cluster, by asking each broker that coordinates any. */
  list(): Promise<ListedGroups>;
}
