/**
 * Membership changes, one at a time (K5; thesis, 4). A change applies as soon as it is in the log.
 * The next one must wait until it is committed. A new leader must first commit an entry of its own
 * term: otherwise two leaders could make different changes to the same configuration.
 */
import { assert } from '@relevo/base/assert';
import type { LogIndex } from '@relevo/base/ids';
import {
  applyMembershipChange,
  encodeRaftConfiguration,
  isVoter,
  majoritySizeOf,
  type RaftConfiguration,
  type RaftMember,
  type MembershipChange,
} from './configuration.ts';
import type { RaftCore, RaftLeaderRole } from './core.ts';
import { appendAsLeader, hasCommittedInTerm, syncLeaderPeersWithMembers } from './leader-state.ts';
import { UNKNOWN_DIRECTORY_ID } from './replica-key.ts';

/** A member is reachable if it answered within this many heartbeat intervals. */
const HEARTBEATS_HEARD = 3;

/** `problem` tells users what is wrong and what to do. */
export type RaftMembershipChangeResult =
  | { readonly ok: true; readonly index: LogIndex }
  | {
      readonly ok: false;
      readonly reason: 'changePending' | 'notReady' | 'transferring' | 'invalid';
      readonly problem: string;
    };

export function changeMembership(
  core: RaftCore,
  role: RaftLeaderRole,
  change: MembershipChange,
  nowMs: number,
): RaftMembershipChangeResult {
  if (core.changePending) {
    const problem = `another change, in entry ${core.configurations.currentIndex}, is not committed yet`;
    return { ok: false, reason: 'changePending', problem };
  }
  if (!hasCommittedInTerm(core, role)) {
    const problem = `the leader has not committed an entry of term ${core.term} yet; try again`;
    return { ok: false, reason: 'notReady', problem };
  }
  if (role.transfer !== undefined) {
    const problem = `leadership is being transferred to node ${role.transfer.to}; ask the new leader`;
    return { ok: false, reason: 'transferring', problem };
  }
  const result = applyMembershipChange(core.configuration, change);
  const problem = result.ok
    ? problemWith(core, role, change, result.configuration, nowMs)
    : result.problem;
  if (!result.ok || problem !== undefined) {
    return { ok: false, reason: 'invalid', problem: problem ?? '' };
  }
  return { ok: true, index: appendConfiguration(core, role, result.configuration, nowMs) };
}

/** Checks that the quorum could make progress right after the change. */
function problemWith(
  core: RaftCore,
  role: RaftLeaderRole,
  change: MembershipChange,
  after: RaftConfiguration,
  nowMs: number,
): string | undefined {
  if (change.kind === 'promote') {
    const progress = role.peers.get(change.id);
    const lag = core.log.lastIndex - (progress?.matchIndex ?? 0);
    if (progress?.state !== 'replicate' || lag > core.options.promotionLagMax) {
      return `node ${change.id} is ${lag} entries behind; wait until it has caught up`;
    }
  }
  if (change.kind === 'addLearner' || change.kind === 'update') return undefined;
  const heard = after.voters.filter((voter) => isHeard(core, role, voter, nowMs)).length;
  if (heard >= majoritySizeOf(after.voters)) return undefined;
  return (
    `only ${heard} of the ${after.voters.length} voters after this change can be reached, which is ` +
    'no majority; bring the others back first'
  );
}

function isHeard(core: RaftCore, role: RaftLeaderRole, voter: RaftMember, nowMs: number): boolean {
  if (voter.id === core.self.id) return true;
  const progress = role.peers.get(voter.id);
  if (progress?.responsive !== true) return false;
  return nowMs - progress.lastContactMs <= HEARTBEATS_HEARD * core.options.heartbeatMs;
}

function appendConfiguration(
  core: RaftCore,
  role: RaftLeaderRole,
  configuration: RaftConfiguration,
  nowMs: number,
): LogIndex {
  assert(!core.changePending, 'only one membership change is pending', { commit: core.commit });
  const index = appendAsLeader(core, role, 'configuration', encodeRaftConfiguration(configuration));
  syncLeaderPeersWithMembers(core, role, nowMs);
  return index;
}

/**
 * The initial members may be configured without the ids of their data directories. Once the leader
 * has learned such ids, this appends a configuration entry that includes them.
 */
export function appendLearnedDirectoryIds(
  core: RaftCore,
  role: RaftLeaderRole,
  nowMs: number,
): void {
  const { voters, learners } = core.configuration;
  if (voters.every(isPinned) && learners.every(isPinned)) return;
  if (core.changePending || role.transfer !== undefined || !hasCommittedInTerm(core, role)) return;
  const members = [...voters, ...learners]
    .filter((member) => !isPinned(member))
    .map((member) => ({ ...member, directoryId: directoryOf(core, role, member) }))
    .filter(isPinned);
  if (members.length === 0) return;
  const result = applyMembershipChange(core.configuration, { kind: 'update', members });
  assert(result.ok, 'a directory may be filled in', { members: members.length });
  appendConfiguration(core, role, result.configuration, nowMs);
}

const isPinned = (member: RaftMember): boolean => member.directoryId !== UNKNOWN_DIRECTORY_ID;

const directoryOf = (
  core: RaftCore,
  role: RaftLeaderRole,
  { id }: RaftMember,
): RaftMember['directoryId'] =>
  id === core.self.id
    ? core.self.directoryId
    : (role.peers.get(id)?.directoryId ?? UNKNOWN_DIRECTORY_ID);

/**
 * After a commit: if the committed configuration does not have us as a voter, prepare to step down.
 */
export function prepareStepDownIfNotVoter(core: RaftCore, role: RaftLeaderRole): void {
  if (!core.changePending && !isVoter(core.configuration, core.self)) role.leaving = true;
}
