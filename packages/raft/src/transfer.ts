/**
 * Leadership transfer (thesis, 3.10): stop accepting proposals, let the chosen voter catch up, then
 * tell it to start an election at once. A transfer that takes too long is abandoned.
 */
import type { BrokerId } from '@relevo/base/ids';
import { isVoter } from './configuration.ts';
import type { RaftCore, RaftLeaderRole } from './core.ts';
import type { ReplicaKey } from './replica-key.ts';

/** `problem` is a text for users. */
export type LeadershipTransferResult =
  | { readonly ok: true; readonly to: BrokerId }
  | { readonly ok: false; readonly problem: string };

/** Starts handing leadership to `to`, by default the most up-to-date voter. Replaces any transfer to another node. */
export function startLeadershipTransfer(
  core: RaftCore,
  role: RaftLeaderRole,
  to: BrokerId | undefined,
  nowMs: number,
): LeadershipTransferResult {
  if (core.changePending) {
    return { ok: false, problem: 'a membership change is not committed yet; try again' };
  }
  const target = to === undefined ? bestSuccessor(core, role) : core.replicaOf(to);
  if (target === undefined) {
    return {
      ok: false,
      problem: to === undefined ? 'no other voter can be reached' : `node ${to} is not a member`,
    };
  }
  if (target.id === core.self.id)
    return { ok: false, problem: `node ${target.id} is already the leader` };
  if (!isVoter(core.configuration, target)) {
    return { ok: false, problem: `node ${target.id} is a learner; promote it first` };
  }
  if (role.transfer?.to !== target.id) {
    const deadlineMs = nowMs + core.options.transferTimeoutMs;
    role.transfer = { to: target.id, deadlineMs, asked: false };
  }
  return { ok: true, to: target.id };
}

/** Tells the target to start an election once it has all entries. */
export function sendTimeoutNowIfCaughtUp(core: RaftCore, role: RaftLeaderRole): void {
  const { transfer } = role;
  if (transfer === undefined) return;
  const target = core.replicaOf(transfer.to);
  if (target === undefined || !isVoter(core.configuration, target)) {
    role.transfer = undefined;
  } else if (!transfer.asked && matchOf(role, transfer.to) === core.log.lastIndex) {
    transfer.asked = true;
    core.send(target, { kind: 'timeoutNow' });
  }
}

/** We are no longer a voter, and that is committed: let another voter lead. */
export function stepDownAfterRemoval(core: RaftCore, role: RaftLeaderRole, nowMs: number): void {
  const successor = bestSuccessor(core, role);
  if (successor !== undefined) core.send(successor, { kind: 'timeoutNow' });
  core.becomeFollower(core.term, undefined, nowMs);
}

function bestSuccessor(core: RaftCore, role: RaftLeaderRole): ReplicaKey | undefined {
  let best: ReplicaKey | undefined;
  let bestMatch = -1;
  for (const voter of core.otherVoters()) {
    const progress = role.peers.get(voter.id);
    if (progress?.responsive !== true || progress.matchIndex <= bestMatch) continue;
    best = voter;
    bestMatch = progress.matchIndex;
  }
  return best;
}

const matchOf = (role: RaftLeaderRole, id: BrokerId): number =>
  role.peers.get(id)?.matchIndex ?? -1;
