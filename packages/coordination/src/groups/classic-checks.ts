/** Validates the requests of classic group members. The rules and error codes are Kafka's. */
import { ApiError } from '@relevo/base/errors';
import type { ClassicMemberIdentity, JoinGroup } from './classic-calls.ts';
import type { ClassicGroup, ClassicMember } from './classic-group.ts';
import { GROUP_BYTES_MAX } from './classic-records.ts';
import type { GroupCoordinatorSettings } from './group-settings.ts';
import {
  GROUP_IDENTIFIER_LENGTH_MAX,
  checkGroupId,
  checkGroupIdentifierLength,
} from './heartbeat-checks.ts';

const INT32_MAX = 2 ** 31 - 1;
/** The most member ids that a group may have issued without their members having joined yet. */
const PENDING_IDS_MAX = 10_000;

export function checkJoinGroupRequest(
  request: JoinGroup,
  settings: GroupCoordinatorSettings,
): void {
  checkGroupId(request.group);
  const { sessionTimeoutMs, rebalanceTimeoutMs } = request;
  const { classicMinSessionTimeoutMs: min, classicMaxSessionTimeoutMs: max } = settings;
  if (!(sessionTimeoutMs >= min && sessionTimeoutMs <= max)) {
    throw new ApiError(
      'INVALID_SESSION_TIMEOUT',
      `the session timeout must be ${min} to ${max} ms, got ${sessionTimeoutMs}; see group.min.session.timeout.ms and group.max.session.timeout.ms`,
    );
  }
  if (rebalanceTimeoutMs !== undefined && !(rebalanceTimeoutMs >= 0)) {
    throw invalid(`the rebalance timeout must not be negative, got ${rebalanceTimeoutMs}`);
  }
  if ((rebalanceTimeoutMs ?? 0) > INT32_MAX) {
    throw invalid(`the rebalance timeout must be at most ${INT32_MAX} ms`);
  }
  const names = [request.memberId, request.instanceId, request.caller.clientId];
  if (names.some((name) => name !== undefined && name.length > 2 * GROUP_IDENTIFIER_LENGTH_MAX)) {
    throw invalid(
      `member, instance and client ids have at most ${2 * GROUP_IDENTIFIER_LENGTH_MAX} characters`,
    );
  }
  checkGroupIdentifierLength(request.protocolType, 'protocol type');
  for (const { name } of request.protocols) checkGroupIdentifierLength(name, 'protocol name');
}

const invalid = (message: string): ApiError => new ApiError('INVALID_REQUEST', message);

/**
 * Whether the member may join without exceeding `group.max.size`. During a rebalance, only the
 * members that have already rejoined count towards that limit.
 */
export function groupHasRoomForMember(
  group: ClassicGroup,
  memberId: string,
  membersMax: number,
): boolean {
  const member = group.members.get(memberId);
  if (memberId === '' && group.pendingIds.size >= PENDING_IDS_MAX) return false;
  if (group.state === 'PreparingRebalance') {
    return member?.joinCall !== undefined || group.joiningCount < membersMax;
  }
  return group.state === 'Empty' || member !== undefined || group.members.size < membersMax;
}

/** Finds a member. Throws UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if another member has its instance id. */
export function requireClassicMember(
  group: ClassicGroup,
  memberId: string,
  instanceId: string | undefined,
): ClassicMember {
  const current = instanceId === undefined ? undefined : group.withInstance(instanceId);
  if (current !== undefined && current.id !== memberId) {
    throw new ApiError(
      'FENCED_INSTANCE_ID',
      `member ${current.id} has taken over instance id "${instanceId}"; stop reading`,
    );
  }
  const member = group.members.get(memberId);
  if (member === undefined || (instanceId !== undefined && current === undefined)) {
    throw unknownClassicMemberError(group.id, memberId);
  }
  return member;
}

export const unknownClassicMemberError = (group: string, memberId: string): ApiError =>
  new ApiError(
    'UNKNOWN_MEMBER_ID',
    memberId === ''
      ? `only members of group "${group}" can do this while it has members; stop them first`
      : `group "${group}" has no member ${memberId}; it may have been removed: join again without an id`,
  );

export const groupMetadataTooLargeError = (groupId: string, bytes: number): ApiError =>
  new ApiError(
    'UNKNOWN_SERVER_ERROR',
    `the members of group "${groupId}" and their assignments take ${bytes} bytes; up to ${GROUP_BYTES_MAX} can be stored: use fewer members or topics`,
  );

export const illegalGenerationError = (
  group: ClassicGroup,
  claim: ClassicMemberIdentity,
): ApiError =>
  new ApiError(
    'ILLEGAL_GENERATION',
    `group "${group.id}" is in generation ${group.generation}, not ${claim.memberEpoch}; join again`,
  );

export const rebalanceInProgressError = (group: ClassicGroup): ApiError =>
  new ApiError('REBALANCE_IN_PROGRESS', `group "${group.id}" is rebalancing; join again`);

export const inconsistentGroupProtocolError = (
  group: ClassicGroup,
  { protocolType, protocols }: Pick<JoinGroup, 'protocolType' | 'protocols'>,
): ApiError => {
  const names = protocols.map(({ name }) => name).join(', ');
  const offered = `"${protocolType}"${names === '' ? '' : ` with ${names}`}`;
  const used =
    group.members.size === 0
      ? 'a member needs a protocol type and a protocol'
      : `its members use "${group.protocolType}"${group.protocol === undefined ? '' : ` with ${group.protocol}`}`;
  return new ApiError(
    'INCONSISTENT_GROUP_PROTOCOL',
    `a member with protocol type ${offered} does not fit into group "${group.id}": ${used}`,
  );
};
