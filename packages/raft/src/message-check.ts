/**
 * Validation of messages and entries. The core trusts its messages and asserts, so the driver must
 * check each message from the network here first. This way no message can make a replica store
 * something that it could not start with again.
 *
 * `validateRaftMessage` looks only at the message. `findRaftStateContradiction` compares it with this replica's
 * state. Storage calls `validateRaftEntry` and `validateTerm` before writes and after reads.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { Term } from '@relevo/base/ids';
import { decodeRaftConfiguration, type RaftConfiguration } from './configuration.ts';
import type { RaftCore } from './core.ts';
import { RAFT_ENTRY_BYTES_LIMIT, RAFT_INDEX_MAX, RAFT_MEMBERS_MAX, TERM_MAX } from './limits.ts';
import type {
  RaftAppendMessage,
  RaftLogEntry,
  RaftCoreMessage,
  RaftStateSnapshot,
} from './messages.ts';
import { UNKNOWN_DIRECTORY_ID } from './replica-key.ts';

const ADDRESS = /^(\[[0-9a-fA-F:]+\]|[A-Za-z0-9._-]{1,255}):\d{1,5}$/;

/** Whether a member may have this address. */
export const isValidRaftMemberAddress = (address: string): boolean => ADDRESS.test(address);

/** Checks a message by itself, without the receiver's state. Returns the problem, or undefined if it is valid. */
export function validateRaftMessage(message: RaftCoreMessage): string | undefined {
  const { from, to, term, body } = message;
  if (from.id < 0 || to.id < 0)
    return `invalid node id: it is from node ${from.id} to node ${to.id}`;
  if (from.directoryId === UNKNOWN_DIRECTORY_ID) return 'its sender has no directory id';
  const problem = validateTerm(term);
  if (problem !== undefined) return problem;
  switch (body.kind) {
    case 'preVote':
      if (body.nextTerm !== term + 1)
        return `a pre-vote in term ${term} asks for term ${body.nextTerm}`;
      return validatePosition(body.lastIndex, body.lastTerm, term);
    case 'preVoteReply':
      return validateTerm(body.nextTerm);
    case 'vote':
      return validatePosition(body.lastIndex, body.lastTerm, term - 1);
    case 'append':
      return validateAppend(body, term);
    case 'appendReply':
      if (body.accepted) return undefined;
      return validateTerm(body.hintTerm);
    case 'snapshot':
      return validateSnapshot(body.snapshot, term);
    case 'voteReply':
    case 'heartbeat':
    case 'heartbeatReply':
    case 'timeoutNow':
      return undefined;
  }
}

/** Returns what is wrong with a term from a message or from storage, or undefined if it is valid. */
export const validateTerm = (term: number): string | undefined =>
  term <= TERM_MAX ? undefined : `term ${term} is above the maximum, ${TERM_MAX}`;

function validatePosition(index: number, term: number, termMax: number): string | undefined {
  if (term > termMax) return `entry ${index} has term ${term}, above ${termMax}`;
  if ((index === 0) !== (term === 0)) return `entry ${index} cannot have term ${term}`;
  return index <= RAFT_INDEX_MAX
    ? undefined
    : `index ${index} is above the maximum, ${RAFT_INDEX_MAX}`;
}

function validateAppend(
  { prevIndex, prevTerm, entries }: RaftAppendMessage,
  term: Term,
): string | undefined {
  const problem = validatePosition(prevIndex, prevTerm, term);
  if (problem !== undefined) return problem;
  let before = { index: prevIndex, term: prevTerm };
  for (const entry of entries) {
    if (entry.index !== before.index + 1) return `entry ${entry.index} follows ${before.index}`;
    if (entry.term < before.term || entry.term > term) {
      return `entry ${entry.index} has term ${entry.term}, not from ${before.term} to ${term}`;
    }
    const own = validateRaftEntry(entry);
    if (own !== undefined) return own;
    before = entry;
  }
  return undefined;
}

/** What is wrong with a single entry. Also used before an entry is stored and after it is read. */
export function validateRaftEntry({ index, term, kind, data }: RaftLogEntry): string | undefined {
  const what = `entry ${index}`;
  if (index < 1 || index > RAFT_INDEX_MAX) return `${what} has an index out of range`;
  if (term < 1 || term > TERM_MAX) return `${what} has an invalid term: ${term}`;
  if (data.length > RAFT_ENTRY_BYTES_LIMIT) {
    return `${what} is too large: ${data.length} bytes, the limit is ${RAFT_ENTRY_BYTES_LIMIT}`;
  }
  switch (kind) {
    case 'data':
      return undefined;
    case 'leaderStart':
      return data.length === 0 ? undefined : `${what} is a leaderStart entry but has data`;
    case 'configuration':
      return validateMembers(data, what);
  }
}

function validateMembers(data: Uint8Array, what: string): string | undefined {
  try {
    const problem = validateConfiguration(decodeRaftConfiguration(data));
    return problem === undefined ? undefined : `${what}: ${problem}`;
  } catch (error) {
    return `${what} has no valid configuration: ${errorMessageOf(error)}`;
  }
}

function validateConfiguration(configuration: RaftConfiguration): string | undefined {
  const { voters, learners, relocations = [] } = configuration;
  const members = [...voters, ...learners];
  if (voters.length === 0) return 'the configuration has no voters';
  if (members.length > RAFT_MEMBERS_MAX)
    return `${members.length} members are too many; the limit is ${RAFT_MEMBERS_MAX}`;
  const strange = [...members, ...relocations].find(
    ({ id, address }) => id < 0 || !isValidRaftMemberAddress(address),
  );
  return strange === undefined
    ? undefined
    : `member ${strange.id} at ${JSON.stringify(strange.address.slice(0, 100))} is invalid`;
}

function validateSnapshot(snapshot: RaftStateSnapshot, term: Term): string | undefined {
  const { index, configuration } = snapshot;
  if (index < 1) return 'the snapshot covers no entries';
  return validatePosition(index, snapshot.term, term) ?? validateConfiguration(configuration);
}

/**
 * How a valid message contradicts this replica's state; undefined if it does not. Changes nothing.
 * Correct replicas never send such messages.
 */
export function findRaftStateContradiction(
  core: RaftCore,
  { from, to, term, body }: RaftCoreMessage,
): string | undefined {
  // The message names a data directory that this node no longer has, so it will be ignored anyway.
  if (to.directoryId !== UNKNOWN_DIRECTORY_ID && to.directoryId !== core.self.directoryId)
    return undefined;
  if (term < core.term) return undefined;
  // A correct leader never sends a heartbeat whose commit index is beyond the follower's log.
  if (body.kind === 'heartbeat' && body.commit > core.log.lastIndex) {
    return `it says that ${body.commit} is committed, but our log ends at ${core.log.lastIndex}`;
  }
  if (term > core.term) return undefined;
  switch (body.kind) {
    case 'append':
    case 'heartbeat':
    case 'snapshot':
    case 'timeoutNow': {
      // Only a leader sends these messages, so the sender must be this term's leader, if we know
      // it.
      const leaderId = core.role.kind === 'leader' ? core.self.id : core.leaderContact?.id;
      return leaderId === undefined || leaderId === from.id
        ? undefined
        : `the leader of term ${term} is node ${leaderId}, not node ${from.id}`;
    }
    case 'appendReply':
      if (core.role.kind !== 'leader' || !body.accepted) return undefined;
      if (body.matchIndex <= core.log.lastIndex) return undefined;
      return `it has entries up to ${body.matchIndex}, but our log ends at ${core.log.lastIndex}`;
    case 'heartbeatReply':
      if (core.role.kind !== 'leader' || body.round <= core.role.reads.round) return undefined;
      return `it answers heartbeat round ${body.round}, but the last one was ${core.role.reads.round}`;
    case 'preVote':
    case 'preVoteReply':
    case 'vote':
    case 'voteReply':
      return undefined;
  }
}
