/**
 * The output of the Raft algorithm, which does no I/O itself: what its caller must write, send and
 * apply. Each field says what must be durable first. Those rules are all that Raft's safety
 * requires.
 */
import type { BrokerId, LogIndex, Term } from '@relevo/base/ids';
import type { RaftLogEntry, RaftCoreMessage, RaftStateSnapshot } from './messages.ts';
import type { ReplicaKey } from './replica-key.ts';

/** The persistent state of figure 2 in the Raft paper. */
export interface HardState {
  readonly term: Term;
  /** The candidate that this replica voted for in `term`. */
  readonly vote: ReplicaKey | undefined;
  /**
   * The commit index, capped at the last entry on this replica's disk. It may lag, because it is
   * saved only along with a new term or vote. After a restart, the entries up to this index can be
   * applied at once. A log that ends below this index has lost entries.
   */
  readonly commit: LogIndex;
}

export type RaftRoleName = 'follower' | 'preCandidate' | 'candidate' | 'leader';

export interface SoftState {
  readonly role: RaftRoleName;
  readonly term: Term;
  /** Undefined if no leader is known. */
  readonly leaderId: BrokerId | undefined;
}

export interface RaftReadIndexState {
  /** The context passed to `readIndex`. */
  readonly context: number;
  /** Answer the read once the state machine has applied this index. */
  readonly index: LogIndex;
}

/**
 * The work that Raft hands to its caller: what to write, send and apply. The writes of successive
 * Ready objects may overlap, but must become durable in the order of their ids. Once the writes of
 * this Ready (if any) and of all earlier ones are durable, call `persisted(id)`, and then send
 * `messagesAfterPersist`.
 */
export interface RaftReady {
  /** The sequence number of this Ready, one higher than that of the previous one. */
  readonly id: number;

  /** The term and vote, if changed. Sync them first, so that no stored entry is newer than the stored term. */
  readonly hardState: HardState | undefined;

  /**
   * A snapshot from the leader. Write and sync it, then delete the whole stored log, and only then
   * write `entries`. Once the snapshot is durable, restore the state machine from it. Raft returns
   * no further committed entries until then.
   */
  readonly snapshot: RaftStateSnapshot | undefined;

  /** Remove the stored entries from this index on, before you write `entries`. */
  readonly truncateFrom: LogIndex | undefined;

  /** The new log entries, without gaps. Write and sync them after `hardState`, `snapshot` and `truncateFrom`. */
  readonly entries: readonly RaftLogEntry[];

  /** Messages to send right away and in order, without waiting for any disk write. */
  readonly messages: readonly RaftCoreMessage[];

  /** Send in this order, but only when this Ready is durable: they acknowledge what it contains. */
  readonly messagesAfterPersist: readonly RaftCoreMessage[];

  /**
   * Apply now, in order: these entries are durable here and on a majority. No gaps from one Ready
   * to the next, except after a `snapshot`. Contains all kinds of entries; only `data` is for the
   * state machine.
   */
  readonly committed: readonly RaftLogEntry[];

  /** The replica's role, term and known leader, if any has changed. Usable without waiting for disk writes. */
  readonly softState: SoftState | undefined;

  /** Reads for which a majority has confirmed that we lead. */
  readonly readStates: readonly RaftReadIndexState[];

  /** Contexts of reads that will not be answered, because leadership was lost. */
  readonly droppedReads: readonly number[];
}
