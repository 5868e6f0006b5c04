/**
 * One replica of a Raft quorum, without I/O. Messages, time and proposals go in, `RaftReady` comes out.
 *
 *     node.step(message, nowMs)            handle a message
 *     node.tick(nowMs)                     call at `nextDeadlineMs()`
 *     node.propose([data], nowMs) …        requests of the application
 *     while ((ready = node.ready(nowMs)))  what to write, send and apply
 *     node.persisted(ready.id, nowMs)      the writes of a Ready are durable
 *
 * All times are milliseconds of one monotonic clock.
 */
import { assert, defined, unreachable } from '@relevo/base/assert';
import { logIndex, type BrokerId, type LogIndex, type Term } from '@relevo/base/ids';
import type { Random } from '@relevo/base/ports';
import type { RaftConfiguration, MembershipChange } from './configuration.ts';
import {
  RaftCore,
  isSameRaftReplica,
  type RaftLeaderRole,
  type RecoveredRaftState,
} from './core.ts';
import * as election from './election.ts';
import * as follower from './follower.ts';
import * as leader from './leader.ts';
import { appendAsLeader, hasCommittedInTerm } from './leader-state.ts';
import { changeMembership, type RaftMembershipChangeResult } from './membership.ts';
import { findRaftStateContradiction, validateRaftMessage } from './message-check.ts';
import type {
  RaftLogEntry,
  RaftCoreMessage,
  RaftStateSnapshot,
  SnapshotMetadata,
} from './messages.ts';
import { UNKNOWN_DIRECTORY_ID, type ReplicaKey } from './replica-key.ts';
import { checkRaftTimeouts, DEFAULT_RAFT_OPTIONS, type RaftOptions } from './options.ts';
import type { RaftPeerProgressState } from './progress.ts';
import type { HardState, RaftReady, RaftRoleName, SoftState } from './ready.ts';
import { startLeadershipTransfer, type LeadershipTransferResult } from './transfer.ts';

export interface NotLeader {
  readonly ok: false;
  readonly reason: 'notLeader';
  /** Undefined if no leader is known. */
  readonly leaderId: BrokerId | undefined;
}

/**
 * `tooLarge`: an entry is above `entryBytesMax`. `busy`: more than `uncommittedBytesMax` are
 * waiting for a majority. `transferring`: leadership is being transferred. Nothing was appended in
 * any of these cases.
 */
export type ProposeResult =
  | { readonly ok: true; readonly lastIndex: LogIndex; readonly term: Term }
  | NotLeader
  | { readonly ok: false; readonly reason: 'tooLarge' | 'busy' | 'transferring' };

export type RaftReadIndexResult =
  | { readonly ok: true }
  | NotLeader
  | { readonly ok: false; readonly reason: 'busy' };

export interface RaftPeerStatus {
  readonly id: BrokerId;
  readonly voter: boolean;
  readonly state: RaftPeerProgressState;
  readonly matchIndex: LogIndex;
  readonly nextIndex: LogIndex;
  readonly inflight: number;
  readonly paused: boolean;
  /** True if the peer has answered this leader, and its process is not known to be gone. */
  readonly responsive: boolean;
  readonly lastContactMs: number;
}

export interface RaftStatus {
  readonly self: ReplicaKey;
  readonly role: RaftRoleName;
  readonly term: Term;
  readonly vote: ReplicaKey | undefined;
  readonly leaderId: BrokerId | undefined;
  readonly commitIndex: LogIndex;
  /** The last entry that was returned in a Ready to be applied. */
  readonly appliedIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  readonly persistedIndex: LogIndex;
  /** Entries up to here are no longer in memory. */
  readonly baseIndex: LogIndex;
  readonly configuration: RaftConfiguration;
  /** Index of the entry or snapshot with this configuration; 0 for the initial one. */
  readonly configurationIndex: LogIndex;
  readonly changePending: boolean;
  /** True if this replica is the leader and has committed an entry of its own term. */
  readonly leadsForSure: boolean;
  readonly transferTo: BrokerId | undefined;
  /** The replication progress of the other members, sorted by id. It is empty unless this replica leads. */
  readonly peers: readonly RaftPeerStatus[];
}

export interface RaftNodeOptions {
  readonly self: ReplicaKey;
  readonly recovered: RecoveredRaftState;
  /** Missing options use their defaults. */
  readonly raft?: Partial<RaftOptions>;
}

/** A Ready whose writes are not durable yet. */
interface PendingWrite {
  readonly id: number;
  readonly term: Term;
  readonly vote: ReplicaKey | undefined;
  readonly snapshot: RaftStateSnapshot | undefined;
}

export class RaftNode {
  readonly #core: RaftCore;
  readonly #pendingWrites: PendingWrite[] = [];
  #lastReadyId = 0;
  #offered: { readonly term: Term; readonly vote: ReplicaKey | undefined };
  #reported: SoftState | undefined;
  /** The leader's snapshot that `ready()` has already returned for writing, so that it is not returned twice. */
  #offeredSnapshot: RaftStateSnapshot | undefined;

  constructor(options: RaftNodeOptions, deps: { readonly random: Random; readonly nowMs: number }) {
    const raft = { ...DEFAULT_RAFT_OPTIONS, ...options.raft };
    checkRaftTimeouts(raft);
    assert(
      options.self.directoryId !== UNKNOWN_DIRECTORY_ID,
      'a replica knows its own directory id',
    );
    this.#core = new RaftCore(options.self, options.recovered, raft, deps);
    this.#offered = this.#core.durable;
  }

  // ---------------------------------------------------------------------------------------------- Time

  /** When to call `tick` next; Infinity for never. */
  nextDeadlineMs(): number {
    const core = this.#core;
    if (core.role.kind === 'leader') return leader.nextLeaderTickDueMs(core, core.role);
    return core.hasElectionTimeout ? core.electionDueMs : Infinity;
  }

  /** Sets the election and check-quorum timeouts to `factor` times their configured values. */
  stretchTimeouts(factor: number): void {
    assert(factor >= 1, 'timeouts are never shorter than configured', { factor });
    this.#core.stretchTimeouts(factor);
  }

  /** Acts on the deadlines that have passed. It is safe to call before `nextDeadlineMs()`. */
  tick(nowMs: number): void {
    const core = this.#core;
    core.observe(nowMs);
    if (core.role.kind === 'leader') leader.tickLeader(core, core.role, nowMs);
    else if (core.hasElectionTimeout && nowMs >= core.electionDueMs)
      election.onElectionTimeout(core, nowMs);
  }

  // -------------------------------------------------------------------------------------------- Messages

  /**
   * Validates a message from the network: returns why it must not be passed to `step`, or undefined
   * if it may. Changes nothing. The caller must also check that the sender is who it claims to be,
   * and that terms do not grow faster than elections can raise them.
   */
  problemWith(message: RaftCoreMessage): string | undefined {
    return validateRaftMessage(message) ?? findRaftStateContradiction(this.#core, message);
  }

  /** Handles a message. Messages for another replica and outdated ones have no effect. */
  step(message: RaftCoreMessage, nowMs: number): void {
    const core = this.#core;
    core.observe(nowMs);
    if (!this.#isAddressedToUs(message)) return;
    const { body } = message;
    if (body.kind === 'preVote') return election.answerPreVote(core, message, body, nowMs);
    if (body.kind === 'preVoteReply') {
      return election.onPreVoteReply(core, message, body, nowMs);
    }
    if (message.term > core.term && !this.#handleHigherTerm(message, nowMs)) return;
    if (message.term < core.term) return this.#refuseOldTerm(message);
    this.#stepInTerm(message, nowMs);
  }

  /**
   * Whether the message is addressed to this node and its current data directory, and not to a disk
   * that was since wiped. A message without a directory id is accepted only by quorum members.
   */
  #isAddressedToUs({ to, from }: RaftCoreMessage): boolean {
    const { self } = this.#core;
    if (to.id !== self.id || from.id === self.id) return false;
    if (to.directoryId === UNKNOWN_DIRECTORY_ID) return this.#core.isMember(self);
    return to.directoryId === self.directoryId;
  }

  /**
   * Handles a message with a higher term: becomes a follower in that term, and returns true. But
   * while the current leader is alive, a vote request is ignored and the result is false, unless
   * that leader has asked for the election to transfer its leadership.
   */
  #handleHigherTerm({ body, term, from }: RaftCoreMessage, nowMs: number): boolean {
    const core = this.#core;
    const isTransfer = body.kind === 'vote' && body.transfer && term === core.term + 1;
    const unwanted = body.kind === 'vote' && !isTransfer && core.leaderIsAlive(nowMs);
    if (unwanted) return false;
    core.becomeFollower(term, undefined, nowMs);
    assert(core.role.kind === 'follower', 'a newer term is followed', { from: from.id });
    return true;
  }

  /**
   * Tells an old leader or candidate the current term, so that it steps down and does not wait
   * forever.
   */
  #refuseOldTerm({ body, from }: RaftCoreMessage): void {
    const core = this.#core;
    switch (body.kind) {
      case 'append':
      case 'heartbeat':
      case 'snapshot': {
        const { lastIndex: hintIndex, lastTerm: hintTerm } = core.log;
        const rejectedIndex = body.kind === 'append' ? body.prevIndex : hintIndex;
        core.sendAfterPersist(from, {
          kind: 'appendReply',
          accepted: false,
          rejectedIndex,
          hintIndex,
          hintTerm,
        });
        return;
      }
      case 'vote':
        core.sendAfterPersist(from, { kind: 'voteReply', granted: false });
        return;
      default:
        // Other messages from an old term, such as late replies, need no answer.
        return;
    }
  }

  #stepInTerm(message: RaftCoreMessage, nowMs: number): void {
    const core = this.#core;
    const { body, from } = message;
    switch (body.kind) {
      case 'vote':
        return election.answerVote(core, message, body, nowMs);
      case 'voteReply':
        return election.onVoteReply(core, message, body, nowMs);
      case 'append':
        follower.followLeader(core, from, nowMs);
        return follower.onRaftAppend(core, message, body);
      case 'heartbeat':
        follower.followLeader(core, from, nowMs);
        return follower.onRaftHeartbeat(core, message, body);
      case 'snapshot':
        follower.followLeader(core, from, nowMs);
        return follower.onInstallSnapshot(core, message, body);
      case 'appendReply':
        if (core.role.kind !== 'leader') return;
        return leader.onAppendReply(core, core.role, message, body, nowMs);
      case 'heartbeatReply':
        if (core.role.kind !== 'leader') return;
        return leader.onHeartbeatReply(core, core.role, message, body, nowMs);
      case 'timeoutNow':
        if (core.role.kind === 'leader' || !core.electable) return;
        return election.startElection(core, true, nowMs);
      case 'preVote':
      case 'preVoteReply':
        return;
      default:
        return unreachable(body, 'a message');
    }
  }

  /**
   * The connection to `id` broke. `refused` means that a new one was refused at once, so the
   * process is gone. If that was our leader, we start an election after a short random wait.
   */
  peerUnreachable(id: BrokerId, { refused }: { readonly refused: boolean }, nowMs: number): void {
    const core = this.#core;
    core.observe(nowMs);
    if (core.role.kind === 'leader') {
      const progress = core.role.peers.get(id);
      progress?.disconnected();
      if (refused && progress !== undefined) progress.responsive = false;
    } else if (refused) {
      election.onRaftPeerConnectionRefused(core, id, nowMs);
    }
  }

  /** Another part of the snapshot for `id` was sent. */
  snapshotProgressed(id: BrokerId, nowMs: number): void {
    const core = this.#core;
    core.observe(nowMs);
    if (core.role.kind === 'leader') core.role.peers.get(id)?.snapshotProgressed(nowMs);
  }

  /**
   * Sets the initial members of a new cluster. Has no effect once members are known. The first
   * leader must write them to the log, by calling `changeMembership` with an empty `update`.
   */
  bootstrap(members: RaftConfiguration, nowMs: number): void {
    const core = this.#core;
    core.observe(nowMs);
    if (core.configurations.currentIndex > 0 || core.configuration.voters.length > 0) return;
    core.configurations.reset(logIndex(0), members);
    core.scheduleFirstPreVote(nowMs);
  }

  // ---------------------------------------------------------------------------------------- Application

  /**
   * Appends entries on the leader, all or none, and returns the index and term of the last one.
   * They are committed once `ready()` reports that index as committed with the same term. A
   * different term means that another leader has overwritten the entry. Losing leadership leaves
   * the outcome open.
   */
  propose(data: readonly Uint8Array[], nowMs: number): ProposeResult {
    const core = this.#core;
    core.observe(nowMs);
    const role = this.#leaderRole();
    if (role === undefined || role.leaving) return this.#notLeader();
    if (role.transfer !== undefined) return { ok: false, reason: 'transferring' };
    let bytes = 0;
    for (const one of data) {
      if (one.length > core.options.entryBytesMax) return { ok: false, reason: 'tooLarge' };
      bytes += one.length;
    }
    const waiting = role.uncommittedBytes;
    if (waiting > 0 && waiting + bytes > core.options.uncommittedBytesMax) {
      return { ok: false, reason: 'busy' };
    }
    for (const one of data) appendAsLeader(core, role, 'data', one);
    return { ok: true, lastIndex: core.log.lastIndex, term: core.term };
  }

  /**
   * Starts a linearizable read (Raft thesis, 6.4). `context` is a unique id for it. A later
   * `ready()` lists the read in `readStates`, with the index that the state machine must apply
   * before answering, or in `droppedReads` if leadership was lost. With `awaitsHeartbeat`,
   * leadership is confirmed by the next regular heartbeats, so that no extra ones are sent.
   */
  readIndex(context: number, nowMs: number, awaitsHeartbeat = false): RaftReadIndexResult {
    const core = this.#core;
    core.observe(nowMs);
    const role = this.#leaderRole();
    if (role === undefined || role.leaving) return this.#notLeader();
    if (role.reads.size >= core.options.pendingReadsMax) return { ok: false, reason: 'busy' };
    role.reads.add(context, awaitsHeartbeat);
    return { ok: true };
  }

  /** Appends a membership change on the leader. The change is complete once `ready()` reports it as committed. */
  changeMembership(
    change: MembershipChange,
    nowMs: number,
  ): RaftMembershipChangeResult | NotLeader {
    const core = this.#core;
    core.observe(nowMs);
    const role = this.#leaderRole();
    if (role === undefined || role.leaving) return this.#notLeader();
    return changeMembership(core, role, change, nowMs);
  }

  /** Starts to transfer leadership to `to`, by default to the most up-to-date voter. */
  transferLeadership(
    to: BrokerId | undefined,
    nowMs: number,
  ): LeadershipTransferResult | NotLeader {
    const core = this.#core;
    core.observe(nowMs);
    const role = this.#leaderRole();
    if (role === undefined || role.leaving) return this.#notLeader();
    return startLeadershipTransfer(core, role, to, nowMs);
  }

  #leaderRole(): RaftLeaderRole | undefined {
    return this.#core.role.kind === 'leader' ? this.#core.role : undefined;
  }

  #notLeader(): NotLeader {
    return { ok: false, reason: 'notLeader', leaderId: this.#core.leaderId };
  }

  // --------------------------------------------------------------------------------------------- Effects

  /**
   * Returns what the caller must write, send and apply next, or undefined if there is nothing. It
   * may be called while the writes of earlier results are still in progress.
   */
  ready(nowMs: number): RaftReady | undefined {
    const core = this.#core;
    core.observe(nowMs);
    if (core.role.kind === 'leader') leader.sendPendingLeaderMessages(core, core.role, nowMs);
    if (!this.#hasEffects()) return undefined;
    const { truncateFrom, entries } = core.log.takeChangesToWrite();
    const ready: RaftReady = {
      id: ++this.#lastReadyId,
      hardState: this.#takeHardState(),
      snapshot: this.#takeSnapshot(),
      truncateFrom,
      entries,
      messages: core.messages,
      messagesAfterPersist: core.messagesAfterPersist,
      committed: this.#takeCommitted(),
      softState: this.#takeSoftState(),
      readStates: core.readStates,
      droppedReads: core.droppedReads,
    };
    core.messages = [];
    core.messagesAfterPersist = [];
    core.readStates = [];
    core.droppedReads = [];
    const { term, vote } = core;
    this.#pendingWrites.push({ id: ready.id, term, vote, snapshot: ready.snapshot });
    return ready;
  }

  #hasEffects(): boolean {
    const core = this.#core;
    return (
      core.messages.length > 0 ||
      core.messagesAfterPersist.length > 0 ||
      core.readStates.length > 0 ||
      core.droppedReads.length > 0 ||
      core.log.hasUnwrittenChanges ||
      this.#hardStateChanged() ||
      core.installing !== this.#offeredSnapshot ||
      core.appliedIndex < this.#appliableIndex() ||
      this.#softStateChanged()
    );
  }

  #hardStateChanged(): boolean {
    const { term, vote } = this.#core;
    const before = this.#offered;
    if (term !== before.term) return true;
    if (vote === undefined || before.vote === undefined) return vote !== before.vote;
    return !isSameRaftReplica(vote, before.vote);
  }

  #takeHardState(): HardState | undefined {
    if (!this.#hardStateChanged()) return undefined;
    const core = this.#core;
    const { term, vote } = core;
    this.#offered = { term, vote };
    return { term, vote, commit: this.#durableCommit() };
  }

  /** The commit index that is safe to persist: it covers only entries that are already on this replica's disk. */
  #durableCommit(): LogIndex {
    const core = this.#core;
    const { commit, log, installing } = core;
    if (installing !== undefined) return core.appliedIndex;
    return log.persistedIndex < commit ? log.persistedIndex : commit;
  }

  #takeSnapshot(): RaftStateSnapshot | undefined {
    const { installing } = this.#core;
    if (installing === this.#offeredSnapshot) return undefined;
    this.#offeredSnapshot = installing;
    return installing;
  }

  #appliableIndex(): LogIndex {
    const core = this.#core;
    if (core.installing !== undefined) return core.appliedIndex;
    return core.log.persistedIndex < core.commit ? core.log.persistedIndex : core.commit;
  }

  #takeCommitted(): readonly RaftLogEntry[] {
    const core = this.#core;
    const to = this.#appliableIndex();
    if (core.appliedIndex >= to) return [];
    const from = logIndex(core.appliedIndex + 1);
    const committed = core.log.slice(from, to, core.options.committedBytesMax);
    core.appliedIndex = defined(committed.at(-1), 'a committed entry').index;
    return committed;
  }

  #softStateChanged(): boolean {
    const { role, term, leaderId } = this.#core.softState;
    const before = this.#reported;
    return before?.role !== role || before.term !== term || before.leaderId !== leaderId;
  }

  #takeSoftState(): SoftState | undefined {
    if (!this.#softStateChanged()) return undefined;
    this.#reported = this.#core.softState;
    return this.#reported;
  }

  /**
   * This Ready and all earlier ones are on stable storage. Call it for each Ready, in order. After
   * it, send the Ready's `messagesAfterPersist`.
   */
  persisted(readyId: number, nowMs: number): void {
    const core = this.#core;
    core.observe(nowMs);
    const done = this.#pendingWrites.shift();
    assert(done?.id === readyId, 'Readies become durable in order', {
      expected: done?.id,
      readyId,
    });
    const { term, vote, snapshot } = done;
    core.durable = { term, vote };
    core.log.onWriteDone();
    if (snapshot !== undefined && snapshot === core.installing) {
      core.installing = undefined;
      this.#offeredSnapshot = undefined;
      core.appliedIndex = snapshot.index;
    }
    if (core.role.kind === 'leader') leader.advanceCommit(core, core.role);
    else election.onOwnVoteDurable(core, nowMs);
  }

  // -------------------------------------------------------------------------------------------- Snapshots

  /**
   * Returns the metadata for a snapshot that covers the log up to `index`, an entry that is already
   * applied. Returns undefined if a newer snapshot exists or is being installed.
   */
  snapshotMetadata(index: LogIndex): SnapshotMetadata | undefined {
    const core = this.#core;
    assert(index <= core.appliedIndex, 'a snapshot has only applied entries', { index });
    if (core.installing !== undefined || index < core.log.base.index) return undefined;
    const term = defined(core.log.termAt(index), `the term of entry ${index}`);
    return { index, term, configuration: core.configurations.at(index) };
  }

  /**
   * The snapshot is durable: followers may get it now, and the entries it covers are dropped from
   * memory, except the newest `retainedEntries`. Has no effect if a newer snapshot is known.
   */
  compact(snapshot: RaftStateSnapshot): void {
    const core = this.#core;
    assert(snapshot.index <= core.appliedIndex, 'only applied entries are compacted', {
      index: snapshot.index,
      appliedIndex: core.appliedIndex,
    });
    if (core.installing !== undefined || snapshot.index <= (core.snapshot?.index ?? 0)) return;
    core.snapshot = snapshot;
    core.log.compactTo(logIndex(Math.max(0, snapshot.index - core.options.retainedEntries)));
    core.configurations.compactTo(core.log.base.index);
  }

  // ---------------------------------------------------------------------------------------------- Status

  status(): RaftStatus {
    const core = this.#core;
    const role = this.#leaderRole();
    return {
      self: core.self,
      role: core.role.kind,
      term: core.term,
      vote: core.vote,
      leaderId: core.leaderId,
      commitIndex: core.commit,
      appliedIndex: core.appliedIndex,
      lastIndex: core.log.lastIndex,
      lastTerm: core.log.lastTerm,
      persistedIndex: core.log.persistedIndex,
      baseIndex: core.log.base.index,
      configuration: core.configuration,
      configurationIndex: core.configurations.currentIndex,
      changePending: core.changePending,
      leadsForSure: role !== undefined && hasCommittedInTerm(core, role),
      transferTo: role?.transfer?.to,
      peers: role === undefined ? [] : peersOf(core, role),
    };
  }

  /** The newest configuration in the log, committed or not. It is the one in use. */
  get configuration(): RaftConfiguration {
    return this.#core.configuration;
  }

  get term(): Term {
    return this.#core.term;
  }

  /** True once this replica has a term above 0 or a log entry. */
  get hasStarted(): boolean {
    return this.#core.term > 0 || this.#core.log.lastIndex > 0;
  }

  /** Entries `from` to `to` that are still in memory, for checks and dumps. */
  entries(from: LogIndex, to: LogIndex): readonly RaftLogEntry[] {
    return this.#core.log.slice(from, to, Infinity);
  }
}

function peersOf(core: RaftCore, role: RaftLeaderRole): RaftPeerStatus[] {
  const { voters, learners } = core.configuration;
  return [...voters, ...learners]
    .toSorted((a, b) => a.id - b.id)
    .flatMap((member) => {
      const progress = role.peers.get(member.id);
      if (progress === undefined) return [];
      return {
        id: member.id,
        voter: voters.includes(member),
        state: progress.state,
        matchIndex: progress.matchIndex,
        nextIndex: progress.nextIndex,
        inflight: progress.inflightCount,
        paused: progress.paused,
        responsive: progress.responsive,
        lastContactMs: progress.lastContactMs,
      };
    });
}
