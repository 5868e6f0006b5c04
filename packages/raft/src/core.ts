/**
 * The state that all roles share, and the transitions between roles. `raft-node.ts` is the public
 * interface; `election.ts`, `follower.ts`, `leader.ts`, `membership.ts` and `transfer.ts` implement
 * the roles.
 *
 *     from \ to      follower                    preCandidate       candidate        leader
 *     follower       newer term, found leader    election timeout   timeoutNow       -
 *     preCandidate   newer term, found leader,   election timeout   won pre-vote     -
 *                    lost pre-vote
 *     candidate      newer term, found leader    election timeout   timeoutNow       won vote
 *     leader         newer term, lost quorum,    -                  -                -
 *                    removed from voters
 */
import { assert } from '@relevo/base/assert';
import {
  logIndex,
  term as toTerm,
  type BrokerId,
  type LogIndex,
  type Term,
} from '@relevo/base/ids';
import type { Random } from '@relevo/base/ports';
import {
  findRaftMember,
  matchesRaftReplicaKey,
  isVoter,
  type RaftConfiguration,
} from './configuration.ts';
import { RaftConfigurationHistory } from './configuration-history.ts';
import { TERM_MAX } from './limits.ts';
import type {
  RaftLogEntry,
  RaftCoreMessage,
  RaftCoreMessageBody,
  RaftStateSnapshot,
} from './messages.ts';
import type { ReplicaKey } from './replica-key.ts';
import { randomWaitMs, type RaftOptions } from './options.ts';
import type { RaftPeerProgress } from './progress.ts';
import { RaftLog, type RaftEntryId } from './raft-log.ts';
import type { RaftReadIndexRequests } from './read-requests.ts';
import type { HardState, RaftReadIndexState, RaftRoleName, SoftState } from './ready.ts';

export interface RaftFollowerRole {
  readonly kind: 'follower';
  readonly leaderId: BrokerId | undefined;
}

export interface RaftVoteReply {
  readonly granted: boolean;
  readonly atMs: number;
}

export interface PreCandidateRole {
  readonly kind: 'preCandidate';
  /** Each voter's last answer to a pre-vote. Answers that are too old are not counted. */
  readonly ballots: Map<BrokerId, RaftVoteReply>;
}

export interface CandidateRole {
  readonly kind: 'candidate';
  readonly ballots: Map<BrokerId, RaftVoteReply>;
}

export interface RaftLeadershipTransfer {
  readonly to: BrokerId;
  readonly deadlineMs: number;
  asked: boolean;
}

export interface RaftLeaderRole {
  readonly kind: 'leader';
  /** All members except this one. */
  readonly peers: Map<BrokerId, RaftPeerProgress>;
  /** The index of this leader's first entry. Once it is committed, all earlier entries are too. */
  readonly startIndex: LogIndex;
  readonly reads: RaftReadIndexRequests;
  heartbeatDueMs: number;
  uncommittedBytes: number;
  transfer: RaftLeadershipTransfer | undefined;
  /** Whether this leader's removal from the voters is committed, so that it is about to step down. */
  leaving: boolean;
}

export type RaftCoreRole = RaftFollowerRole | PreCandidateRole | CandidateRole | RaftLeaderRole;

/** The leader of the current term, if we have heard from it. */
export interface LeaderContact {
  readonly id: BrokerId;
  atMs: number;
  /** True if the leader's process is gone: its connection broke, and a new one was refused. */
  gone: boolean;
}

/** The durable state that a replica starts from. */
export interface RecoveredRaftState {
  readonly hardState: HardState;
  readonly snapshot: RaftStateSnapshot | undefined;
  /** The stored log entries. They start after the snapshot, or at index 1. */
  readonly entries: readonly RaftLogEntry[];
  /** The quorum's initial members. They apply until a snapshot or a log entry sets the members. */
  readonly bootstrap: RaftConfiguration;
}

export class RaftCore {
  readonly self: ReplicaKey;
  readonly options: RaftOptions;
  readonly random: Random;
  readonly log: RaftLog;
  readonly configurations: RaftConfigurationHistory;

  term: Term;
  vote: ReplicaKey | undefined;
  commit: LogIndex;
  role: RaftCoreRole = { kind: 'follower', leaderId: undefined };
  leaderContact: LeaderContact | undefined;

  /** When a replica that does not lead starts its next pre-vote. */
  electionDueMs: number;
  /** The random election timeout, which is drawn again for each leader and each election. */
  #electionTimeoutMs: number;
  /** Multiplies the election timeout and `checkQuorumMs`. */
  timeoutFactor = 1;
  /** When the election timeout was last restarted. */
  #waitingSinceMs = -Infinity;
  /** Failed election attempts since a leader was last known. */
  electionAttempts = 0;

  /** The newest snapshot to send to followers. */
  snapshot: RaftStateSnapshot | undefined;
  /**
   * A received snapshot that is not durable yet. Until it is, we do not apply entries or start
   * elections.
   */
  installing: RaftStateSnapshot | undefined;
  /** The index of the last committed entry that was handed to the driver in a Ready. */
  appliedIndex: LogIndex;

  /** The term and vote that are on disk. */
  durable: TermAndVote;

  messages: RaftCoreMessage[] = [];
  messagesAfterPersist: RaftCoreMessage[] = [];
  readStates: RaftReadIndexState[] = [];
  droppedReads: number[] = [];

  #nowMs: number;

  constructor(
    self: ReplicaKey,
    recovered: RecoveredRaftState,
    options: RaftOptions,
    deps: { readonly random: Random; readonly nowMs: number },
  ) {
    const { hardState, snapshot, entries } = recovered;
    const base: RaftEntryId = snapshot ?? { index: logIndex(0), term: toTerm(0) };
    this.self = self;
    this.options = options;
    this.random = deps.random;
    this.#nowMs = deps.nowMs;
    this.log = new RaftLog(base, entries);
    this.configurations = new RaftConfigurationHistory(
      base.index,
      snapshot?.configuration ?? recovered.bootstrap,
    );
    for (const entry of entries) this.configurations.append(entry);
    this.term = hardState.term;
    this.vote = hardState.vote;
    this.durable = { term: hardState.term, vote: hardState.vote };
    assert(this.log.lastTerm <= this.term, 'stored entries are not newer than the stored term', {
      lastTerm: this.log.lastTerm,
      term: this.term,
    });
    assert(
      hardState.commit <= this.log.lastIndex,
      'the stored log includes all committed entries',
      {
        commit: hardState.commit,
        lastIndex: this.log.lastIndex,
      },
    );
    this.snapshot = snapshot;
    this.appliedIndex = base.index;
    this.commit = logIndex(Math.max(base.index, hardState.commit));
    this.electionDueMs = deps.nowMs;
    this.scheduleFirstPreVote(deps.nowMs);
    this.#electionTimeoutMs = randomWaitMs(options.election, deps.random);
  }

  get configuration(): RaftConfiguration {
    return this.configurations.current;
  }

  get leaderId(): BrokerId | undefined {
    if (this.role.kind === 'leader') return this.self.id;
    return this.role.kind === 'follower' ? this.role.leaderId : undefined;
  }

  get softState(): SoftState {
    const role: RaftRoleName = this.role.kind;
    return { role, term: this.term, leaderId: this.leaderId };
  }

  /**
   * Whether this replica may start elections: it must be a voter, and not be installing a snapshot.
   * A voter whose removal is not committed yet still counts. It may have the longest log and so
   * refuse to vote for others; if it could not run itself, nobody might win (Raft thesis, 4.2.2).
   */
  get electable(): boolean {
    if (this.installing !== undefined || this.term >= TERM_MAX) return false;
    if (isVoter(this.configuration, this.self)) return true;
    return this.changePending && isVoter(this.configurations.at(this.commit), this.self);
  }

  /** Whether the election timer is running. On a non-voter, it only serves to notice that the leader is gone. */
  get hasElectionTimeout(): boolean {
    if (this.electable) return true;
    return this.leaderId !== undefined && !isVoter(this.configuration, this.self);
  }

  /** The log has a membership change that is not committed yet. */
  get changePending(): boolean {
    return this.configurations.currentIndex > this.commit;
  }

  observe(nowMs: number): void {
    assert(nowMs >= this.#nowMs, 'the monotonic clock does not go back', {
      nowMs,
      before: this.#nowMs,
    });
    this.#nowMs = nowMs;
  }

  /** Undefined if `id` is not a member. */
  replicaOf(id: BrokerId): ReplicaKey | undefined {
    return findRaftMember(this.configuration, id)?.member;
  }

  /** Whether `key` matches a member of the quorum, by node id and, if that is known, by data directory id. */
  isMember(key: ReplicaKey): boolean {
    const member = this.replicaOf(key.id);
    return member !== undefined && matchesRaftReplicaKey(member, key);
  }

  otherVoters(): readonly ReplicaKey[] {
    return this.configuration.voters.filter((voter) => voter.id !== this.self.id);
  }

  /** Queues a message to be sent at once or, if the current term is not on disk yet, as soon as it is. */
  send(to: ReplicaKey, body: RaftCoreMessageBody): void {
    const settled = this.durable.term === this.term;
    (settled ? this.messages : this.messagesAfterPersist).push(this.#message(to, body));
  }

  /** Queues a message that acknowledges our term, vote or log. It is sent once these are durable (invariant K1). */
  sendAfterPersist(to: ReplicaKey, body: RaftCoreMessageBody): void {
    this.messagesAfterPersist.push(this.#message(to, body));
  }

  #message(to: ReplicaKey, body: RaftCoreMessageBody): RaftCoreMessage {
    const { id, directoryId } = to;
    return { from: this.self, to: { id, directoryId }, term: this.term, body };
  }

  /** Moves to a higher term, and forgets the vote and the leader of the old term. */
  adoptTerm(term: Term): void {
    assert(term > this.term, 'the term never decreases', { term, before: this.term });
    this.term = term;
    this.vote = undefined;
    this.leaderContact = undefined;
  }

  voteFor(candidate: ReplicaKey): void {
    assert(
      this.vote === undefined || isSameRaftReplica(this.vote, candidate),
      'one vote per term',
      {
        term: this.term,
        vote: this.vote?.id,
        candidate: candidate.id,
      },
    );
    this.vote = { id: candidate.id, directoryId: candidate.directoryId };
  }

  /** The commit index never decreases and never passes the end of the log (K2). */
  commitTo(index: LogIndex): void {
    if (index <= this.commit) return;
    assert(index <= this.log.lastIndex, 'only entries in the log are committed', {
      index,
      lastIndex: this.log.lastIndex,
    });
    this.commit = index;
  }

  /**
   * Becomes a follower in this term or a newer one. Just learning of a newer term does not reset
   * the election timeout: only a leader's message or a granted vote does (Raft paper, figure 2).
   */
  becomeFollower(term: Term, leaderId: BrokerId | undefined, nowMs: number): void {
    const led = this.role.kind === 'leader' || this.role.kind === 'candidate';
    if (this.role.kind === 'leader') this.droppedReads.push(...this.role.reads.drop());
    if (term > this.term) this.adoptTerm(term);
    this.role = { kind: 'follower', leaderId };
    if (led) this.resetElectionTimeout(nowMs);
  }

  /** Restarts the election timeout with a new random value. */
  resetElectionTimeout(nowMs: number): void {
    this.#electionTimeoutMs = randomWaitMs(this.options.election, this.random);
    this.restartElectionTimer(nowMs);
  }

  /** Schedules the first pre-vote after a start. The wait is short, because no leader is known. */
  scheduleFirstPreVote(nowMs: number): void {
    this.electionDueMs = nowMs + randomWaitMs(this.options.coldStart, this.random);
  }

  /** Restarts the election timer, without drawing a new random timeout. */
  restartElectionTimer(nowMs: number): void {
    this.#waitingSinceMs = nowMs;
    this.electionDueMs = this.#timeoutEndMs();
  }

  /** Multiplies the election and check-quorum timeouts by `factor`, including an election timeout in progress. */
  stretchTimeouts(factor: number): void {
    const isRunning = this.electionDueMs === this.#timeoutEndMs();
    this.timeoutFactor = factor;
    if (isRunning) this.electionDueMs = this.#timeoutEndMs();
  }

  #timeoutEndMs(): number {
    return this.#waitingSinceMs + this.#electionTimeoutMs * this.timeoutFactor;
  }

  /** Whether this replica leads, or has recently heard from a leader. If so, it refuses to vote for a new one. */
  leaderIsAlive(nowMs: number): boolean {
    if (this.role.kind === 'leader') return true;
    const contact = this.leaderContact;
    if (contact === undefined || contact.gone) return false;
    return nowMs - contact.atMs < this.options.election.minMs;
  }
}

export interface TermAndVote {
  readonly term: Term;
  readonly vote: ReplicaKey | undefined;
}

export const isSameRaftReplica = (a: ReplicaKey, b: ReplicaKey): boolean =>
  a.id === b.id && a.directoryId === b.directoryId;
