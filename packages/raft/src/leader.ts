/**
 * The leader: replication, commits, heartbeats, confirmed reads, stepping down (Raft paper 5.3,
 * 5.4, 8).
 */
import { assert, defined } from '@relevo/base/assert';
import { logIndex, type BrokerId, type LogIndex } from '@relevo/base/ids';
import { matchesRaftReplicaKey, highestValueReachedByMajority } from './configuration.ts';
import type { RaftCore, RaftLeaderRole } from './core.ts';
import { appendAsLeader, hasCommittedInTerm, syncLeaderPeersWithMembers } from './leader-state.ts';
import { prepareStepDownIfNotVoter, appendLearnedDirectoryIds } from './membership.ts';
import type { AppendReply, RaftHeartbeatReply, RaftCoreMessage } from './messages.ts';
import type { ReplicaKey } from './replica-key.ts';
import type { RaftPeerProgress } from './progress.ts';
import { RaftReadIndexRequests } from './read-requests.ts';
import { sendTimeoutNowIfCaughtUp, stepDownAfterRemoval } from './transfer.ts';

const NO_DATA = new Uint8Array(0);

export function becomeLeader(core: RaftCore, nowMs: number): void {
  assert(core.role.kind === 'candidate', 'only a candidate is elected', { role: core.role.kind });
  assert(core.durable.term === core.term, 'the term of a leader is durable', { term: core.term });
  const role: RaftLeaderRole = {
    kind: 'leader',
    peers: new Map(),
    startIndex: logIndex(core.log.lastIndex + 1),
    reads: new RaftReadIndexRequests(),
    heartbeatDueMs: nowMs + core.options.heartbeatMs,
    uncommittedBytes: 0,
    transfer: undefined,
    leaving: false,
  };
  core.role = role;
  core.leaderContact = undefined;
  core.electionAttempts = 0;
  syncLeaderPeersWithMembers(core, role, nowMs);
  appendAsLeader(core, role, 'leaderStart', NO_DATA);
}

// --------------------------------------------------------------------------------------------- Answers

/** The replication progress of a message's sender. Undefined unless its node and directory ids match a member. */
export function senderReplicationProgress(
  core: RaftCore,
  role: RaftLeaderRole,
  from: ReplicaKey,
): RaftPeerProgress | undefined {
  const member = core.replicaOf(from.id);
  if (member === undefined || !matchesRaftReplicaKey(member, from)) return undefined;
  return role.peers.get(from.id);
}

function contact(progress: RaftPeerProgress, from: ReplicaKey, nowMs: number): void {
  progress.lastContactMs = nowMs;
  progress.responsive = true;
  progress.directoryId = from.directoryId;
}

export function onAppendReply(
  core: RaftCore,
  role: RaftLeaderRole,
  message: RaftCoreMessage,
  body: AppendReply,
  nowMs: number,
): void {
  const progress = senderReplicationProgress(core, role, message.from);
  if (progress === undefined) return;
  contact(progress, message.from, nowMs);
  if (!body.accepted) {
    const agree = core.log.findConflictByTerm(body.hintIndex, body.hintTerm);
    const agreeIndex = body.hintTerm > 0 ? agree.index : body.hintIndex;
    progress.rejected(body.rejectedIndex, agreeIndex);
    return;
  }
  assert(body.matchIndex <= core.log.lastIndex, 'a follower has no more entries than its leader', {
    follower: message.from.id,
    matchIndex: body.matchIndex,
    lastIndex: core.log.lastIndex,
  });
  if (progress.accepted(body.matchIndex, core.log.base.index)) advanceCommit(core, role);
}

export function onHeartbeatReply(
  core: RaftCore,
  role: RaftLeaderRole,
  message: RaftCoreMessage,
  body: RaftHeartbeatReply,
  nowMs: number,
): void {
  const progress = senderReplicationProgress(core, role, message.from);
  if (progress === undefined) return;
  contact(progress, message.from, nowMs);
  progress.roundAcked = Math.max(progress.roundAcked, body.round);
  progress.heartbeatAnswered(core.log.lastIndex);
  confirmReads(core, role);
}

// ---------------------------------------------------------------------------------------------- Commit

/**
 * Commits entries that are durable on a majority. Our own log counts only as far as it is durable
 * here. An older entry is never committed by counting, only through an entry of our
 * own term (Raft paper, figure 8).
 */
export function advanceCommit(core: RaftCore, role: RaftLeaderRole): void {
  const { log, configuration } = core;
  const reached = highestValueReachedByMajority(configuration, (id) =>
    id === core.self.id ? log.persistedIndex : matchOf(role, id),
  );
  if (reached <= core.commit || reached < role.startIndex) return;
  const before = core.commit;
  core.commitTo(logIndex(reached));
  assert(
    log.termAt(core.commit) === core.term,
    'only entries of the current term are committed by counting',
    {
      commit: core.commit,
      term: core.term,
    },
  );
  for (const entry of log.slice(logIndex(before + 1), core.commit, Infinity)) {
    if (entry.index >= role.startIndex) role.uncommittedBytes -= entry.data.length;
  }
  prepareStepDownIfNotVoter(core, role);
}

const matchOf = (role: RaftLeaderRole, id: BrokerId): LogIndex =>
  role.peers.get(id)?.matchIndex ?? logIndex(0);

// ------------------------------------------------------------------------------------------------ Reads

/** Releases the linearizable reads for which a majority has since confirmed, by heartbeat, that we still lead. */
function confirmReads(core: RaftCore, role: RaftLeaderRole): void {
  if (role.reads.size === 0) return;
  const acked = highestValueReachedByMajority(core.configuration, (id) =>
    id === core.self.id ? role.reads.round : (role.peers.get(id)?.roundAcked ?? 0),
  );
  const states = role.reads.confirmed(acked);
  if (states.length === 0) return;
  assert(hasCommittedInTerm(core, role), 'reads wait for the first commit of the term', {
    commit: core.commit,
    startIndex: role.startIndex,
  });
  core.readStates.push(...states);
}

// --------------------------------------------------------------------------------------------- Sending

/** Sends heartbeats to all peers. Their replies also confirm our leadership for any waiting linearizable reads. */
function sendHeartbeats(core: RaftCore, role: RaftLeaderRole, nowMs: number): void {
  const startsRound = role.reads.hasWaiting && hasCommittedInTerm(core, role);
  if (startsRound) role.reads.startRound(core.commit);
  role.heartbeatDueMs = nowMs + core.options.heartbeatMs;
  for (const [id, progress] of role.peers) {
    core.send(keyOf(core, id), {
      kind: 'heartbeat',
      commit: logIndex(Math.min(progress.matchIndex, core.commit)),
      round: role.reads.round,
    });
  }
  if (startsRound) confirmReads(core, role);
}

/** Queues the leader's pending messages, such as new entries for followers and heartbeats that confirm reads. */
export function sendPendingLeaderMessages(
  core: RaftCore,
  role: RaftLeaderRole,
  nowMs: number,
): void {
  appendLearnedDirectoryIds(core, role, nowMs);
  if (role.reads.hasUrgent && hasCommittedInTerm(core, role)) sendHeartbeats(core, role, nowMs);
  for (const [id, progress] of role.peers) replicateTo(core, keyOf(core, id), progress, nowMs);
  sendTimeoutNowIfCaughtUp(core, role);
  if (role.leaving) stepDownAfterRemoval(core, role, nowMs);
}

function appendIsDue(core: RaftCore, progress: RaftPeerProgress): boolean {
  if (progress.paused) return false;
  if (progress.state === 'probe')
    return progress.nextIndex > core.log.base.index || canTakeSnapshot(progress);
  return (
    progress.nextIndex <= core.log.lastIndex ||
    progress.commitSent < core.commit ||
    progress.mustSendAppend
  );
}

/** Snapshots are large, so only followers that answer get one. */
const canTakeSnapshot = (progress: RaftPeerProgress): boolean => progress.responsive;

function replicateTo(
  core: RaftCore,
  to: ReplicaKey,
  progress: RaftPeerProgress,
  nowMs: number,
): void {
  while (appendIsDue(core, progress)) {
    if (progress.nextIndex <= core.log.base.index) {
      sendSnapshot(core, to, progress, nowMs);
      return;
    }
    sendAppend(core, to, progress);
  }
}

function sendAppend(core: RaftCore, to: ReplicaKey, progress: RaftPeerProgress): void {
  const { log } = core;
  const prevIndex = logIndex(progress.nextIndex - 1);
  const entries = log.slice(progress.nextIndex, log.lastIndex, core.options.appendBytesMax);
  const bytes = entries.reduce((sum, entry) => sum + entry.data.length, 0);
  core.send(to, {
    kind: 'append',
    prevIndex,
    prevTerm: defined(log.termAt(prevIndex), `the term of entry ${prevIndex}`),
    entries,
    commit: core.commit,
  });
  progress.commitSent = core.commit;
  progress.sent(logIndex(prevIndex + entries.length), bytes);
}

function sendSnapshot(
  core: RaftCore,
  to: ReplicaKey,
  progress: RaftPeerProgress,
  nowMs: number,
): void {
  const snapshot = defined(core.snapshot, 'the snapshot below which the log is compacted');
  assert(snapshot.index >= core.log.base.index, 'the log follows the snapshot without a gap', {
    snapshot: snapshot.index,
    base: core.log.base.index,
  });
  core.send(to, { kind: 'snapshot', snapshot });
  progress.becomeSnapshot(snapshot.index, nowMs);
}

const keyOf = (core: RaftCore, id: BrokerId): ReplicaKey =>
  defined(core.replicaOf(id), `the member ${id}`);

// ------------------------------------------------------------------------------------------------ Time

/** When a majority was last heard from. */
const quorumContactMs = (core: RaftCore, role: RaftLeaderRole): number =>
  highestValueReachedByMajority(core.configuration, (id) =>
    id === core.self.id ? Infinity : (role.peers.get(id)?.lastContactMs ?? -Infinity),
  );

const stepDownMs = (core: RaftCore, role: RaftLeaderRole): number =>
  quorumContactMs(core, role) + core.options.checkQuorumMs * core.timeoutFactor;

export function nextLeaderTickDueMs(core: RaftCore, role: RaftLeaderRole): number {
  let due = Math.min(
    role.heartbeatDueMs,
    stepDownMs(core, role),
    role.transfer?.deadlineMs ?? Infinity,
  );
  for (const progress of role.peers.values()) {
    due = Math.min(due, progress.snapshotDeadlineMs(core.options.snapshotTimeoutMs));
  }
  return due;
}

export function tickLeader(core: RaftCore, role: RaftLeaderRole, nowMs: number): void {
  if (nowMs >= stepDownMs(core, role)) {
    // Step down: without contact to a majority, another leader may have been elected.
    core.becomeFollower(core.term, undefined, nowMs);
    return;
  }
  if (role.transfer !== undefined && nowMs >= role.transfer.deadlineMs) role.transfer = undefined;
  for (const progress of role.peers.values()) {
    if (nowMs >= progress.snapshotDeadlineMs(core.options.snapshotTimeoutMs)) {
      progress.snapshotFailed();
    }
  }
  if (nowMs >= role.heartbeatDueMs) sendHeartbeats(core, role, nowMs);
}
