/**
 * The messages between replicas of the quorum. Each one has the node id and directory id of sender
 * and receiver, and the sender's term. This way a wiped disk is not taken for the old one, and an
 * old leader is recognized.
 */
import type { LogIndex, Term } from '@relevo/base/ids';
import type { RaftConfiguration } from './configuration.ts';
import type { ReplicaKey } from './replica-key.ts';

/**
 * `data` is for the state machine. `configuration` sets the members from this entry on, encoded by
 * `encodeRaftConfiguration`. `leaderStart` is a new leader's empty first entry, which lets it commit.
 */
export type RaftEntryKind = 'data' | 'configuration' | 'leaderStart';

export interface RaftLogEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly kind: RaftEntryKind;
  readonly data: Uint8Array;
}

export interface SnapshotMetadata {
  /** The last entry that the snapshot covers. */
  readonly index: LogIndex;
  readonly term: Term;
  /** The quorum's members as of the last entry that the snapshot covers. */
  readonly configuration: RaftConfiguration;
}

/** A snapshot of the state machine. The Raft algorithm does not interpret `data`. */
export interface RaftStateSnapshot extends SnapshotMetadata {
  readonly data: Uint8Array;
}

/**
 * "Would you vote for me in `nextTerm`?" The envelope has the sender's current term. Question and
 * answer do not change the receiver's state (Raft thesis, 9.6).
 */
export interface PreVote {
  readonly kind: 'preVote';
  readonly nextTerm: Term;
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
}

export interface PreVoteReply {
  readonly kind: 'preVoteReply';
  /** Copied from the request. */
  readonly nextTerm: Term;
  readonly granted: boolean;
}

export interface RaftVoteMessage {
  readonly kind: 'vote';
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  /**
   * The leader asked for this election, so voters must not refuse because of a live leader (thesis,
   * 4.2.3).
   */
  readonly transfer: boolean;
}

export interface VoteReply {
  readonly kind: 'voteReply';
  readonly granted: boolean;
}

export interface RaftAppendMessage {
  readonly kind: 'append';
  /** The entry before `entries`. The receiver must have it with this term. */
  readonly prevIndex: LogIndex;
  readonly prevTerm: Term;
  readonly entries: readonly RaftLogEntry[];
  readonly commit: LogIndex;
}

/**
 * Accepted: the follower's log matches the leader's up to `matchIndex`, and is durable up to there.
 * Rejected: nothing matches at `rejectedIndex` (the request's `prevIndex`). The logs can match at
 * most up to `hintIndex`, where the follower's entry has `hintTerm` (0: unknown).
 */
export type AppendReply =
  | {
      readonly kind: 'appendReply';
      readonly accepted: true;
      readonly matchIndex: LogIndex;
    }
  | {
      readonly kind: 'appendReply';
      readonly accepted: false;
      readonly rejectedIndex: LogIndex;
      readonly hintIndex: LogIndex;
      readonly hintTerm: Term;
    };

export interface RaftHeartbeatMessage {
  readonly kind: 'heartbeat';
  /** The leader's commit index, capped at the follower's known match index. */
  readonly commit: LogIndex;
  /**
   * A counter that the follower echoes. The reply confirms leadership for the reads that began
   * before this heartbeat.
   */
  readonly round: number;
}

export interface RaftHeartbeatReply {
  readonly kind: 'heartbeatReply';
  readonly round: number;
}

/** Carries the leader's snapshot to a follower, which answers with an `appendReply`. */
export interface InstallSnapshot {
  readonly kind: 'snapshot';
  readonly snapshot: RaftStateSnapshot;
}

/** The leader asks the receiver to start an election at once (thesis, 3.10). */
export interface TimeoutNow {
  readonly kind: 'timeoutNow';
}

export type RaftCoreMessageBody =
  | PreVote
  | PreVoteReply
  | RaftVoteMessage
  | VoteReply
  | RaftAppendMessage
  | AppendReply
  | RaftHeartbeatMessage
  | RaftHeartbeatReply
  | InstallSnapshot
  | TimeoutNow;

export interface RaftMessageEnvelope {
  readonly from: ReplicaKey;
  readonly to: ReplicaKey;
  /** The sender's term when it sent the message. */
  readonly term: Term;
}

export type RaftCoreMessage = RaftMessageEnvelope & { readonly body: RaftCoreMessageBody };
