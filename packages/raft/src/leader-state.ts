/** Leader functions that both replication and membership changes use. */
import { logIndex, type LogIndex } from '@relevo/base/ids';
import type { RaftCore, RaftLeaderRole } from './core.ts';
import type { RaftLogEntry, RaftEntryKind } from './messages.ts';
import { RaftPeerProgress } from './progress.ts';

/** Updates the list of peers after a configuration change. */
export function syncLeaderPeersWithMembers(
  core: RaftCore,
  role: RaftLeaderRole,
  nowMs: number,
): void {
  const { voters, learners } = core.configuration;
  const members = [...voters, ...learners].filter((member) => member.id !== core.self.id);
  for (const id of [...role.peers.keys()]) {
    if (!members.some((member) => member.id === id)) role.peers.delete(id);
  }
  const limits = {
    appendsMax: core.options.inflightAppendsMax,
    bytesMax: core.options.inflightBytesMax,
  };
  for (const { id } of members) {
    if (!role.peers.has(id)) {
      role.peers.set(id, new RaftPeerProgress(logIndex(core.log.lastIndex + 1), nowMs, limits));
    }
  }
}

/** Appends an entry to the leader's own log; it is sent with the next Ready. */
export function appendAsLeader(
  core: RaftCore,
  role: RaftLeaderRole,
  kind: RaftEntryKind,
  data: Uint8Array,
): LogIndex {
  const index = logIndex(core.log.lastIndex + 1);
  const entry: RaftLogEntry = { index, term: core.term, kind, data };
  core.log.append(entry);
  core.configurations.append(entry);
  role.uncommittedBytes += data.length;
  return index;
}

/**
 * True once an entry of our own term is committed. Before that, we may not know all committed
 * entries.
 */
export const hasCommittedInTerm = (core: RaftCore, role: RaftLeaderRole): boolean =>
  core.commit >= role.startIndex;
