/**
 * How a follower handles its leader's messages: append, commit, install a snapshot (Raft paper 5.3
 * and 7).
 */
import { assert } from '@relevo/base/assert';
import { logIndex, type LogIndex } from '@relevo/base/ids';
import type { RaftCore } from './core.ts';
import type {
  RaftAppendMessage,
  RaftLogEntry,
  RaftHeartbeatMessage,
  InstallSnapshot,
  RaftCoreMessage,
} from './messages.ts';
import type { ReplicaKey } from './replica-key.ts';

/** Follows the leader of the current term that sent us a message. */
export function followLeader(core: RaftCore, leader: ReplicaKey, nowMs: number): void {
  assert(core.role.kind !== 'leader', 'one leader per term', { term: core.term, other: leader.id });
  const known = core.leaderContact;
  assert(known === undefined || known.id === leader.id, 'one leader per term', {
    term: core.term,
    first: known?.id,
    second: leader.id,
  });
  core.leaderContact = { id: leader.id, atMs: nowMs, gone: false };
  core.electionAttempts = 0;
  if (core.leaderId === leader.id) {
    core.restartElectionTimer(nowMs);
  } else {
    core.becomeFollower(core.term, leader.id, nowMs);
    core.resetElectionTimeout(nowMs);
  }
}

export function onRaftAppend(
  core: RaftCore,
  message: RaftCoreMessage,
  body: RaftAppendMessage,
): void {
  const { log, commit } = core;
  if (body.prevIndex < commit) {
    // The append starts within our committed entries, which always match the leader's. Acknowledge
    // up to our commit index, so that the leader continues from there.
    accept(core, message.from, commit);
    return;
  }
  if (log.termAt(body.prevIndex) !== body.prevTerm) {
    const hint = log.findConflictByTerm(body.prevIndex, body.prevTerm);
    core.sendAfterPersist(message.from, {
      kind: 'appendReply',
      accepted: false,
      rejectedIndex: body.prevIndex,
      hintIndex: hint.index,
      hintTerm: hint.term,
    });
    return;
  }
  adoptEntries(core, body.entries);
  const matchIndex = logIndex(body.prevIndex + body.entries.length);
  core.commitTo(logIndex(Math.min(body.commit, matchIndex)));
  accept(core, message.from, matchIndex);
}

/**
 * Appends new entries. A conflicting entry is removed with everything after it; matching entries
 * stay.
 */
function adoptEntries(core: RaftCore, entries: readonly RaftLogEntry[]): void {
  const { log, configurations } = core;
  for (const entry of entries) {
    const present = log.termAt(entry.index);
    if (present === entry.term) continue;
    if (present !== undefined) {
      assert(entry.index > core.commit, 'committed entries are never truncated', {
        index: entry.index,
        commit: core.commit,
      });
      log.truncateFrom(entry.index);
      configurations.truncateFrom(entry.index);
    }
    log.append(entry);
    configurations.append(entry);
  }
}

const accept = (core: RaftCore, leader: ReplicaKey, matchIndex: LogIndex): void =>
  core.sendAfterPersist(leader, { kind: 'appendReply', accepted: true, matchIndex });

export function onRaftHeartbeat(
  core: RaftCore,
  message: RaftCoreMessage,
  body: RaftHeartbeatMessage,
): void {
  core.commitTo(body.commit);
  core.send(message.from, { kind: 'heartbeatReply', round: body.round });
}

export function onInstallSnapshot(
  core: RaftCore,
  message: RaftCoreMessage,
  body: InstallSnapshot,
): void {
  const { snapshot } = body;
  const { log } = core;
  if (snapshot.index <= core.commit) {
    accept(core, message.from, core.commit);
    return;
  }
  if (log.termAt(snapshot.index) === snapshot.term) {
    // Our log already has all entries that the snapshot covers, so we only need to commit them.
    core.commitTo(snapshot.index);
    accept(core, message.from, snapshot.index);
    return;
  }
  log.restore(snapshot);
  core.configurations.reset(snapshot.index, snapshot.configuration);
  core.snapshot = snapshot;
  core.installing = snapshot;
  core.commit = snapshot.index;
  accept(core, message.from, snapshot.index);
}
