/**
 * Converts messages of the Raft core to and from `relevo.cluster.v1.RaftMessage`. Incoming messages
 * are validated here, so the core can rely on them.
 */
import { assert, unreachable } from '@relevo/base/assert';
import { brokerId, logIndex, term as toTerm } from '@relevo/base/ids';
import type { LogIndex } from '@relevo/base/ids';
import { parseDirectoryId } from '@relevo/raft/configuration';
import type {
  AppendReply,
  RaftLogEntry,
  RaftEntryKind,
  RaftMessageEnvelope,
  InstallSnapshot,
  RaftCoreMessage,
  RaftCoreMessageBody,
} from '@relevo/raft/messages';
import type {
  RaftAppendRequest,
  RaftAppendResponse,
  RaftEntry,
  RaftMessage,
  RaftMessageBody,
  RaftVoteRequest,
  RaftVoteResponse,
} from '@relevo/rpc/gen/cluster/raft';

/** An invalid message from a peer; the text says what is wrong. */
export class MalformedRaftMessageError extends Error {
  override readonly name = 'MalformedMessage';
}

/** The kinds of Raft entries. A kind is encoded as its index in this list. */
export const RAFT_ENTRY_KINDS: readonly RaftEntryKind[] = ['data', 'configuration', 'leaderStart'];

export type RaftWireBody = Exclude<RaftMessageBody, { readonly case: undefined }>;
/** The body of any Raft message other than a snapshot. Only snapshots are split into several network messages. */
export type NonSnapshotRaftBody = Exclude<RaftCoreMessageBody, InstallSnapshot>;

export const raftEnvelopeToWire = (
  clusterId: string,
  { from, to, term }: RaftMessageEnvelope,
  body: RaftWireBody,
): RaftMessage => ({
  clusterId,
  from: from.id,
  fromDirectoryId: from.directoryId,
  to: to.id,
  toDirectoryId: to.directoryId,
  term,
  body,
});

export function raftBodyToWire(body: NonSnapshotRaftBody): RaftWireBody {
  switch (body.kind) {
    case 'preVote': {
      const { lastIndex, lastTerm, nextTerm } = body;
      const value = { preVote: true, lastIndex, lastTerm, forced: false, nextTerm };
      return { case: 'voteRequest', value };
    }
    case 'vote': {
      const { lastIndex, lastTerm, transfer: forced } = body;
      const value = { preVote: false, lastIndex, lastTerm, forced, nextTerm: 0 };
      return { case: 'voteRequest', value };
    }
    case 'preVoteReply': {
      const { granted, nextTerm } = body;
      return { case: 'voteResponse', value: { preVote: true, granted, nextTerm } };
    }
    case 'voteReply':
      return {
        case: 'voteResponse',
        value: { preVote: false, granted: body.granted, nextTerm: 0 },
      };
    case 'append': {
      const { prevIndex, prevTerm, commit, entries } = body;
      const value = {
        previousIndex: prevIndex,
        previousTerm: prevTerm,
        commitIndex: commit,
        entries: entries.map(entryToWire),
      };
      return { case: 'appendRequest', value };
    }
    case 'appendReply':
      return { case: 'appendResponse', value: appendReplyToWire(body) };
    case 'heartbeat':
      return {
        case: 'heartbeatRequest',
        value: { commitIndex: body.commit, readContext: body.round },
      };
    case 'heartbeatReply':
      return { case: 'heartbeatResponse', value: { readContext: body.round } };
    case 'timeoutNow':
      return { case: 'timeoutNow', value: {} };
    default:
      return unreachable(body, 'a message');
  }
}

const entryToWire = ({ index, term, kind, data }: RaftLogEntry): RaftEntry => ({
  index,
  term,
  kind: RAFT_ENTRY_KINDS.indexOf(kind),
  data,
});

function appendReplyToWire(reply: AppendReply): RaftAppendResponse {
  if (reply.accepted) {
    return { rejected: false, index: reply.matchIndex, hintIndex: 0, hintTerm: 0 };
  }
  const { rejectedIndex: index, hintIndex, hintTerm } = reply;
  return { rejected: true, index, hintIndex, hintTerm };
}

/** Decodes the sender, receiver and term of a Raft message. Throws MalformedMessage if they are invalid. */
export function raftEnvelopeFromWire(wire: RaftMessage): RaftMessageEnvelope {
  return decodeOrThrowMalformedRaft(() => ({
    from: { id: brokerId(wire.from), directoryId: parseDirectoryId(wire.fromDirectoryId) },
    to: { id: brokerId(wire.to), directoryId: parseDirectoryId(wire.toDirectoryId) },
    term: toTerm(wire.term),
  }));
}

/** Decodes any Raft message except a snapshot chunk. Throws MalformedMessage if it is invalid. */
export function raftMessageFromWire(wire: RaftMessage): RaftCoreMessage {
  const envelope = raftEnvelopeFromWire(wire);
  return { ...envelope, body: decodeOrThrowMalformedRaft(() => bodyFromWire(wire.body)) };
}

function bodyFromWire(wire: RaftMessageBody): RaftCoreMessageBody {
  switch (wire.case) {
    case 'voteRequest':
      return voteFromWire(wire.value);
    case 'voteResponse':
      return voteReplyFromWire(wire.value);
    case 'appendRequest':
      return appendFromWire(wire.value);
    case 'appendResponse':
      return appendReplyFromWire(wire.value);
    case 'heartbeatRequest':
      return {
        kind: 'heartbeat',
        commit: logIndex(wire.value.commitIndex),
        round: wire.value.readContext,
      };
    case 'heartbeatResponse':
      return { kind: 'heartbeatReply', round: wire.value.readContext };
    case 'timeoutNow':
      return { kind: 'timeoutNow' };
    case 'snapshotRequest':
    case undefined:
      throw new RangeError(`a message has ${wire.case ?? 'no'} body`);
    default:
      return unreachable(wire, 'a message');
  }
}

function voteFromWire(wire: RaftVoteRequest): RaftCoreMessageBody {
  const lastIndex = logIndex(wire.lastIndex);
  const lastTerm = toTerm(wire.lastTerm);
  if (!wire.preVote) return { kind: 'vote', lastIndex, lastTerm, transfer: wire.forced };
  return { kind: 'preVote', nextTerm: toTerm(wire.nextTerm), lastIndex, lastTerm };
}

const voteReplyFromWire = ({ preVote, granted, nextTerm }: RaftVoteResponse): RaftCoreMessageBody =>
  preVote
    ? { kind: 'preVoteReply', nextTerm: toTerm(nextTerm), granted }
    : { kind: 'voteReply', granted };

function appendFromWire(wire: RaftAppendRequest): RaftCoreMessageBody {
  const prevIndex = logIndex(wire.previousIndex);
  const entries = wire.entries.map(entryFromWire);
  entries.forEach((entry, at) => {
    if (entry.index !== prevIndex + 1 + at) throw new RangeError('an append has a gap');
  });
  return {
    kind: 'append',
    prevIndex,
    prevTerm: toTerm(wire.previousTerm),
    entries,
    commit: logIndex(wire.commitIndex),
  };
}

/** Copies the data: entries stay in memory for long, and must not keep the receive buffer alive. */
function entryFromWire(wire: RaftEntry): RaftLogEntry {
  const kind = RAFT_ENTRY_KINDS[wire.kind];
  if (kind === undefined) throw new RangeError(`an entry has the unknown kind ${wire.kind}`);
  return { index: logIndex(wire.index), term: toTerm(wire.term), kind, data: wire.data.slice() };
}

function appendReplyFromWire(wire: RaftAppendResponse): RaftCoreMessageBody {
  const index: LogIndex = logIndex(wire.index);
  if (!wire.rejected) return { kind: 'appendReply', accepted: true, matchIndex: index };
  return {
    kind: 'appendReply',
    accepted: false,
    rejectedIndex: index,
    hintIndex: logIndex(wire.hintIndex),
    hintTerm: toTerm(wire.hintTerm),
  };
}

/** Runs `make`, and turns its range and syntax errors into a MalformedMessage: they are the peer's fault. */
export function decodeOrThrowMalformedRaft<Value>(make: () => Value): Value {
  try {
    return make();
  } catch (error) {
    assert(error instanceof Error, 'only errors are thrown');
    if (!(error instanceof RangeError) && !(error instanceof SyntaxError)) throw error;
    throw new MalformedRaftMessageError(error.message, { cause: error });
  }
}
