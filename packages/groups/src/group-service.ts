/**
 * Authorizes clients' requests and passes them to the group coordinators. `group-rules.ts` has the
 * permissions that each request needs. Failures are reported as ApiErrors.
 */
import { ApiError } from '@relevo/base/errors';
import type {
  GroupClientIdentity as Client,
  FetchOffsets,
  GroupCoordinatorCallTypes,
  GroupSummary,
  OffsetLifetime,
} from '@relevo/coordination/groups/group-calls';
import type { TopicCatalog } from '@relevo/coordination/groups/topic-catalog';
import type {
  LocalCoordinatorCallOptions,
  LocatedCoordinator,
} from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { GroupCoordinatorAccess, ListedGroups } from '@relevo/node/coordinators/group-host';
import { isForwardedGroupCallKind } from '@relevo/node/peers/calls/groups';
import type { ForwardedGroupCallKind } from '@relevo/node/peers/calls/groups';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { GROUP_CALL_ACL_RULES, CallerTopicRights, fetchAuthorizedOffsets } from './group-rules.ts';
import type { AuthorizedOffsets, ClientGroupCall, SendToCoordinator } from './group-rules.ts';
import {
  checkIsNoRedriveGroup,
  deleteRedriveGroupOf,
  withoutRedriveGroups,
} from './redrive-groups.ts';

export interface GroupServiceDeps {
  readonly access: AccessControl;
  readonly groups: GroupCoordinatorAccess;
  readonly catalog: TopicCatalog;
}

export class GroupService {
  /** Resolves topic ids and names without checking ACLs. Reveal a result only to a client that is authorized. */
  readonly catalog: TopicCatalog;
  /**
   * A variant of this service that, where possible, forwards a request to the group's coordinator
   * instead of answering NOT_COORDINATOR.
   */
  readonly forwarding: GroupService;
  readonly #deps: GroupServiceDeps;

  constructor(deps: GroupServiceDeps, passesOn = false) {
    this.catalog = deps.catalog;
    this.#deps = deps;
    this.forwarding = passesOn ? this : new GroupService(deps, true);
  }

  /** Finds the coordinator of a group. Creates `__consumer_offsets` on first use. */
  async locate(caller: Caller, group: string): Promise<LocatedCoordinator> {
    this.#deps.access.check(caller, 'findCoordinator', 'group', group);
    return this.#deps.groups.locate(group);
  }

  /** Authorizes a call, and runs it on whichever broker coordinates the group. */
  call<Kind extends ClientGroupCall & ForwardedGroupCallKind>(
    caller: Caller,
    kind: Kind,
    request: GroupCoordinatorCallTypes[Kind][0],
  ): Promise<GroupCoordinatorCallTypes[Kind][1]> {
    return this.callWith(caller, kind, request, (allowed) => this.#deps.groups.call(kind, allowed));
  }

  /**
   * Authorizes a call, and runs it on this broker. Rejects with NOT_COORDINATOR if another broker
   * coordinates the group.
   */
  callHere<Kind extends ClientGroupCall>(
    caller: Caller,
    kind: Kind,
    request: GroupCoordinatorCallTypes[Kind][0],
    options?: LocalCoordinatorCallOptions,
  ): Promise<GroupCoordinatorCallTypes[Kind][1]> {
    return this.callWith(caller, kind, request, (allowed) =>
      this.#callCoordinator(kind, allowed, options),
    );
  }

  /**
   * Fetches committed offsets from this broker's coordinator. Unlike with `callHere`, a topic for
   * which the caller is not authorized does not fail the other topics. As in Kafka, a share
   * group has no offsets, and no error: monitors ask about each group that is listed.
   */
  async fetchOffsetsHere(caller: Caller, request: FetchOffsets): Promise<AuthorizedOffsets> {
    const rights = this.#authorizeCall(caller, 'fetchOffsets', request.group);
    return fetchAuthorizedOffsets(request, rights, (allowed) =>
      this.#callCoordinator('fetchOffsets', allowed).catch((error: unknown) => {
        if (error instanceof ApiError && error.code === 'GROUP_ID_NOT_FOUND') return [];
        throw error;
      }),
    );
  }

  /**
   * Lists the groups of all coordinators, sorted by name. If `states` is not empty, only groups in
   * these states are listed.
   */
  async list(caller: Caller, states: readonly string[] = []): Promise<ListedGroups> {
    const { groups, missingBrokers } = await this.#deps.groups.list();
    const wanted = new Set(states.map((state) => state.toLowerCase()));
    const visible = await withoutRedriveGroups(this.#deps.groups, this.#visible(caller, groups));
    const chosen = visible.filter(
      ({ state }) => wanted.size === 0 || wanted.has(state.toLowerCase()),
    );
    return { groups: chosen.toSorted((a, b) => (a.group < b.group ? -1 : 1)), missingBrokers };
  }

  /**
   * The groups that this broker coordinates. Rejects while it loads the state of some of them. The
   * positions of redrives are among them, because mirrors find the offsets to copy by this list.
   */
  async listHere(caller: Caller): Promise<readonly GroupSummary[]> {
    return this.#visible(caller, await this.#deps.groups.listHere());
  }

  /**
   * Authorizes a call, and passes the allowed part of the request to `send`, which must deliver it
   * to the coordinator.
   */
  async callWith<Kind extends ClientGroupCall>(
    caller: Caller,
    kind: Kind,
    request: GroupCoordinatorCallTypes[Kind][0],
    send: SendToCoordinator<Kind>,
  ): Promise<GroupCoordinatorCallTypes[Kind][1]> {
    const rights = this.#authorizeCall(caller, kind, request.group);
    const { run, isAdministrative } = GROUP_CALL_ACL_RULES[kind];
    const { access, groups } = this.#deps;
    if (kind === 'deleteGroup' || kind === 'deleteOffsets')
      await checkIsNoRedriveGroup(groups, request.group);
    const outcome = run?.(request, rights, send, this.catalog) ?? send(request);
    if (!isAdministrative) return outcome;
    const answer = await access.audited(caller, kind, request, outcome);
    if (kind === 'deleteGroup') await deleteRedriveGroupOf(groups, request.group);
    return answer;
  }

  #callCoordinator<Kind extends ClientGroupCall>(
    kind: Kind,
    request: GroupCoordinatorCallTypes[Kind][0],
    options?: LocalCoordinatorCallOptions,
  ): Promise<GroupCoordinatorCallTypes[Kind][1]> {
    const { groups } = this.#deps;
    if (this.forwarding !== this || !isForwardedGroupCallKind(kind))
      return groups.callHere(kind, request, options);
    // The casts are needed because narrowing `kind` does not narrow the request and response types.
    return groups.call<ForwardedGroupCallKind>(kind, request as never) as Promise<
      GroupCoordinatorCallTypes[Kind][1]
    >;
  }

  /**
   * Returns the caller's rights on topics for a call. Throws if the caller may not make this call
   * for the group.
   */
  #authorizeCall(caller: Caller, kind: ClientGroupCall, group: string): CallerTopicRights {
    const { access } = this.#deps;
    const { operation } = GROUP_CALL_ACL_RULES[kind];
    access.check(caller, operation, 'group', group);
    return new CallerTopicRights(access, caller, operation);
  }

  #visible<Group extends GroupSummary>(caller: Caller, groups: readonly Group[]): readonly Group[] {
    const { access } = this.#deps;
    if (access.allows(caller, 'listGroups', 'cluster')) return groups;
    return groups.filter(({ group }) => access.allows(caller, 'listGroups', 'group', group));
  }
}

export const clientIdentityOf = ({ clientId, address }: Caller): Client => ({
  clientId,
  host: address.replace(/:\d+$/, ''),
});

/** Offsets that come through Relevo's own doors last, unless the caller says that its group is temporary. */
export const offsetLifetimeOf = (temporary: boolean | undefined): OffsetLifetime =>
  temporary === true ? 'temporary' : 'lasting';

export const NO_GROUP_MEMBERSHIP: {
  readonly memberId: string;
  readonly memberEpoch: number;
  readonly instanceId: undefined;
} = { memberId: '', memberEpoch: -1, instanceId: undefined };
