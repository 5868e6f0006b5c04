/**
 * The output of the Raft algorithm, which does no I/O itself: what its caller must write, send and
 * apply. Each field says what must be durable first. Those rules are all that Raft's safety
 * requires.
 */
import type { BrokerId, LogIndex, Term } from '@relevo/base/ids';
import type { Entry, Message, Snapshot } from './messages.ts';
import type { ReplicaKey } from './replica-key.ts';

/** The persistent state of figure 2 in the Raft paper. */
export interface HardState {
  readonly term: Term;
  /** The candidate that this replica voted for in `term`. */
  readonly vote: ReplicaKey | undefined;
  /**
   * A lower bound of the commit index: all entries up to it were durable here when this was
   * written. It is not written when only the commit index changes. After a restart the replica can
   * apply up to it at once. If the log ends below it, the log has lost its tail.
   */
  readonly commit: LogIndex;
}

export type RoleName = 'follower' | 'preCandidate' | 'candidate' | 'leader';

export interface SoftState {
  readonly role: RoleName;
  readonly term: Term;
  /** Undefined if no leader is known. */
  readonly leaderId: BrokerId | undefined;
}

export interface ReadState {
  /** The context passed to `readIndex`. */
  readonly context: number;
  /** Answer the read once the state machine has applied this index. */
  readonly index: LogIndex;
}

/**
 * The effects of one step. Readies must become durable in the order of their ids, but the driver
 * may start to write one while earlier ones are still syncing. When a Ready and all earlier ones
 * are durable, call `persisted(id)` and then send `messagesAfterPersist`. A Ready without writes is
 * durable as soon as the earlier ones are.
 */
export interface Ready {
  /** The sequence number of this Ready, one higher than that of the previous one. */
  readonly id: number;

  /**
   * Write and sync this before `snapshot` and `entries`: no entry may be stored without its term.
   */
  readonly hardState: HardState | undefined;

  /**
   * A snapshot from the leader. Write and sync it, then drop the whole stored log, which restarts
   * after `snapshot.index`; only then write `entries`. Once it is durable, restore the state
   * machine from it. Later Readies have no `committed` entries until then.
   */
  readonly snapshot: Snapshot | undefined;

  /** Remove the stored entries from this index on, before you write `entries`. */
  readonly truncateFrom: LogIndex | undefined;

  /** The new log entries, without gaps. Write and sync them after `hardState`, `snapshot` and `truncateFrom`. */
  readonly entries: readonly Entry[];

  /** Messages to send right away and in order, without waiting for any disk write. */
  readonly messages: readonly Message[];

  /** Send in this order, but only when this Ready is durable: they acknowledge what it contains. */
  readonly messagesAfterPersist: readonly Message[];

  /**
   * Apply now, in order: these entries are durable here and on a majority. No gaps from one Ready
   * to the next, except after a `snapshot`. Contains all kinds of entries; only `data` is for the
   * state machine.
   */
  readonly committed: readonly Entry[];

  /** The replica's role, term and known leader, if any has changed. Usable without waiting for disk writes. */
  readonly softState: SoftState | undefined;

  /** Reads for which a majority has confirmed that we lead. */
  readonly readStates: readonly ReadState[];

  /** Contexts of reads that will not be answered, because leadership was lost. */
  readonly droppedReads: readonly number[];
}
