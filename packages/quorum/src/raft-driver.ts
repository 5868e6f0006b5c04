/**
 * Runs one voter of the metadata quorum. The Raft core (`@relevo/raft`) makes all decisions, but
 * does no I/O. This class feeds it events, and carries out its output (`RaftReady` objects) on the
 * disk, the network and the controller's state machine:
 *
 *     stream, timer, call ──▶ core ──Ready──▶ send, apply, write ──durable──▶ core, send the rest
 */
import { assert, defined } from '@relevo/base/assert';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { logIndex, term as toTerm, uuidFromBytes } from '@relevo/base/ids';
import type { BrokerId, LogIndex, Term } from '@relevo/base/ids';
import type { RpcRoute, TimerHandle } from '@relevo/base/ports';
import type { MembershipChange } from '@relevo/raft/configuration';
import { isValidRaftMemberAddress } from '@relevo/raft/message-check';
import type { RaftLogEntry, RaftCoreMessage } from '@relevo/raft/messages';
import type { RaftOptions } from '@relevo/raft/options';
import { RaftNode } from '@relevo/raft/raft-node';
import type { RaftReady, SoftState } from '@relevo/raft/ready';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import { QuorumAddressBook } from './address-book.ts';
import { validateRaftPayloads } from './content-check.ts';
import { VoterHandshakes, type HandshakePeer } from './voter-handshakes.ts';
import { LeaderlessQuorumMonitor } from './leaderless-quorum-monitor.ts';
import { QuorumMembershipReconciler } from './membership-reconciler.ts';
import type { RaftPeerRollbackDetector } from './raft-peer-rollback-detector.ts';
import { RaftPeerService } from './peer-service.ts';
import { RaftPeers } from './raft-peers.ts';
import { QuorumMetrics } from './quorum-metrics.ts';
import { QuorumScrubber } from './quorum-scrubber.ts';
import type { QuorumStorage } from './quorum-storage.ts';
import {
  RAFT_SEND_OR_APPLY_BYTES_MAX,
  staleDataDirectoryError,
  raftOptions,
  quorumMembersWithAddresses,
  electionTimeoutFactor,
} from './quorum-types.ts';
import type {
  RaftDriverDeps,
  QuorumLeadership,
  RaftDriverOptions,
  QuorumStatus,
} from './quorum-types.ts';
import { RaftReadyWriter } from './ready-writer.ts';
import { raftRefusalError } from './refusals.ts';
import type { RaftRefusal } from './refusals.ts';
import { Snapshotter } from './snapshotter.ts';
import { TermGrowthLimiter } from './term-growth-limiter.ts';
import { Voter, openVoterStorage } from './voter.ts';
import { PendingRaftRequests } from './pending-raft-requests.ts';

/** If a disk write takes longer than this, the Raft leader transfers its leadership to another voter. */
const DISK_STALL_MS = 1500;
/** A leadership transfer is reported as failed this long after Raft's own timeout for the transfer. */
const TRANSFER_GRACE_MS = 100;
const NO_DATA = new Uint8Array(0);
/** How long a starting voter waits for its peers to check that it was not restored from an old backup. */
const GREETING_MS = 300;

type State = 'new' | 'running' | 'stopped';

const CLOSED_BECAUSE: Readonly<Partial<Record<State, string>>> = {
  new: 'the node is starting',
  stopped: 'the controller on this node has stopped',
};

export class RaftDriver {
  readonly #deps: RaftDriverDeps;
  readonly #options: RaftDriverOptions;
  readonly #raft: Partial<RaftOptions>;
  readonly #calls = new PendingRaftRequests();
  readonly #addressBook: QuorumAddressBook;
  readonly #peers: RaftPeers;
  readonly #service: RaftPeerService;
  readonly #handshakes: VoterHandshakes;
  readonly #metrics: QuorumMetrics;
  readonly #leaderlessMonitor: LeaderlessQuorumMonitor;
  readonly #termLimiter: TermGrowthLimiter;
  /** The directories of the nodes that this leader is looking for at several addresses. */
  readonly #locating = new Set<string>();
  #state: State = 'new';
  #storage: QuorumStorage | undefined;
  #peerIncarnations: RaftPeerRollbackDetector | undefined;
  #stopping: Promise<void> | undefined;
  #core: RaftNode | undefined;
  #writer: RaftReadyWriter | undefined;
  #snapshots: Snapshotter | undefined;
  #scrubber: QuorumScrubber | undefined;
  #membership: QuorumMembershipReconciler | undefined;
  #softState: SoftState | undefined;
  #reported: QuorumLeadership | undefined;
  /** The newest term whose leader has had its first entry applied here. */
  #appliedTerm: Term | undefined;
  /** True once this node, as the leader, has seen that the log has a committed configuration. */
  #membersAreCommitted = false;
  #appliedIndex: LogIndex = logIndex(0);
  #context = 0;
  /** The promise that concurrent `readBarrier` calls share, until the heartbeats to confirm leadership are sent. */
  #barrier: Promise<void> | undefined;
  #timer: { readonly handle: TimerHandle; readonly dueMs: number } | undefined;
  #pumpScheduled = false;
  #pumping = false;
  #leaderWaiters: (() => void)[] = [];

  constructor(deps: RaftDriverDeps, options: RaftDriverOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#raft = raftOptions(options);
    this.#addressBook = new QuorumAddressBook(options, deps.known);
    this.#metrics = new QuorumMetrics(deps.metrics, () => this.status());
    // If this node sees no leader, it may have been removed from the quorum. So it repeats its
    // handshake with all voters, which makes the leader add it again.
    this.#leaderlessMonitor = new LeaderlessQuorumMonitor(deps.logger, () =>
      this.#handshakes.askAll(),
    );
    this.#termLimiter = new TermGrowthLimiter(deps, (peer) => this.#handshakes.ask(peer));
    this.#peers = new RaftPeers(deps, {
      nodeId: options.nodeId,
      clusterId: options.clusterId,
      addressOf: (id) => this.addressOf(id),
      onUnreachable: (id, refused) => {
        this.#stepCore((core, nowMs) => core.peerUnreachable(id, { refused }, nowMs));
        // A peer that has missed a relocation hears this node, but sends its replies to the old address.
        if (this.#addressBook.relocations.length > 0) this.#handshakes.ask(id);
      },
      onRefused: (id) => this.#handshakes.ask(id),
      // Defer the call into the Raft core, because this can fire while its output is being handled.
      onSnapshotProgress: (id) => {
        deps.timers.soon(() => this.#stepCore((core, nowMs) => core.snapshotProgressed(id, nowMs)));
      },
    });
    this.#handshakes = new VoterHandshakes(deps, options, this.#addressBook);
    this.#service = new RaftPeerService(options, deps, {
      closedBecause: () => CLOSED_BECAUSE[this.#state],
      isKnown: (id) => this.addressOf(id) !== undefined,
      problemWith: (message) => this.#problemWith(message),
      onCall: (from) => this.#peers.called(from),
      onMessage: (message) => this.#receive(message),
      onPiece: (from) => this.#peers.heard(from),
      onBroken: (from) => this.#peers.broken(from),
    });
  }

  /** The routes of the service `Raft`; they must be served before `start`. */
  routes(): RpcRoute[] {
    return [...this.#service.routes(), ...this.#handshakes.routes()];
  }

  /**
   * Loads the Raft state from disk, contacts the other voters, and joins the quorum. Rejects if the
   * files belong to another node, or if they are damaged and the cluster has no other voter.
   */
  async start(): Promise<void> {
    assert(this.#state === 'new', 'a quorum is started once', { state: this.#state });
    const opened = await openVoterStorage(
      { ...this.#options, isSole: this.#addressBook.isSole },
      this.#deps,
    );
    if (this.#isStopped()) return opened.storage.close();
    const { storage } = opened;
    this.#storage = storage;
    this.#peerIncarnations = opened.memory;
    const voter = new Voter(this.#options.nodeId, opened, {
      onFounded: (members) => this.#stepCore((core, nowMs) => core.bootstrap(members, nowMs)),
      onMet: (peer) => this.#onHandshake(peer),
      obstacleTo: (peer, hasLog) =>
        this.#core && this.#membership?.obstacleTo(peer, hasLog, this.#core.status()),
      onOlderCopy: (peer, later) => this.#fail(staleDataDirectoryError(this.#options, peer, later)),
      onTerm: (peer, term) => this.#termLimiter.confirmed(peer, term),
    });
    // Wait for the peers before applying the log: they may detect that it is from an old backup.
    const alone = this.#options.forceNewCluster === true;
    const hasVoted = voter.condition() === 'started';
    await this.#handshakes.start(voter, alone || hasVoted ? GREETING_MS : 0);
    if (this.#isStopped()) return;
    if (alone) await this.#forceNewCluster(voter);
    this.#state = 'running';
    const { hardState, snapshot, entries } = voter.stored;
    if (snapshot !== undefined) {
      this.#deps.restoreSnapshot(snapshot.data, snapshot.index);
      this.#appliedIndex = snapshot.index;
    }
    const core = new RaftNode(
      {
        self: voter.key,
        recovered: { hardState, snapshot, entries, bootstrap: voter.initialVoters() },
        raft: this.#raft,
      },
      { random: this.#deps.random, nowMs: this.#deps.clock.monotonicMs() },
    );
    this.#core = core;
    voter.attachCore(core);
    this.#writer = new RaftReadyWriter(
      { ...this.#deps, storage },
      {
        onDurable: (ready) => this.#onReadyPersisted(ready),
        onFailure: (error) => this.#fail(error),
      },
    );
    this.#snapshots = new Snapshotter(
      { ...this.#deps, storage, core },
      { ...this.#options, onFailure: (error) => this.#fail(error) },
    );
    this.#scrubber = new QuorumScrubber(
      { ...this.#deps, storage, snapshots: this.#snapshots, onFailure: (why) => this.#fail(why) },
      this.#options.scrub,
    );
    if (this.#stopping === undefined) this.#scrubber.start();
    this.#membership = new QuorumMembershipReconciler(this.#deps, {
      voters: this.#options.voters,
      delayMs: this.#options.wipedVoterDelayMs,
      hasRelocations: () => this.#deps.hasRelocations?.() ?? false,
      book: this.#addressBook,
      change: (change) => this.changeMembership(change),
    });
    if (voter.isMember(voter.key)) opened.directory.removeQuarantined();
    this.#deps.logger.info('quorum joined', {
      term: hardState.term,
      lastIndex: core.status().lastIndex,
      snapshot: snapshot?.index ?? 0,
      voters: core.configuration.voters.map(({ id }) => id),
    });
    this.#pump();
  }

  async #forceNewCluster(voter: Voter): Promise<void> {
    const others = this.#handshakes.started();
    if (others.length > 0) {
      this.#deps.logger.warn('--force-new-cluster is ignored: other voters have a log', { others });
      return;
    }
    if (voter.condition() !== 'started' && !this.#handshakes.isFounder) {
      this.#deps.logger.warn(
        '--force-new-cluster is ignored: this node has no log, and only joins',
        {},
      );
      return;
    }
    await voter.forceNewCluster(
      this.#addressBook.ownAddress,
      uuidFromBytes(this.#deps.random.bytes(16)),
      this.#addressBook.relocations,
    );
  }

  /** Stops the voter, even while it is starting. The caller should transfer leadership first. */
  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    if (!this.#isStopped()) this.#end('the controller on this node was stopped');
    await this.#writer?.stop();
    await this.#scrubber?.stop();
    await this.#snapshots?.stop();
    await this.#peerIncarnations?.close();
    await this.#storage?.close();
  }

  // ----------------------------------------------------------------------------------------------- calls

  /**
   * Resolves with the index of the entry when it is committed and applied here. Rejects with an
   * ApiError: NOT_CONTROLLER if this node is not the leader (nothing was appended) or stops being
   * it (the outcome is unknown), MESSAGE_TOO_LARGE, or THROTTLED if too many entries wait for a
   * majority. Proposals keep their order.
   */
  async propose(data: Uint8Array): Promise<LogIndex> {
    const core = this.#requireRunningCore();
    // Copy `data`: the entry is long-lived, and could otherwise pin a block of Node's buffer pool.
    const result = core.propose([new Uint8Array(data)], this.#nowMs());
    if (!result.ok) throw this.#refusal(result.reason);
    const done = this.#calls.forProposal(result.lastIndex, result.term);
    this.#schedulePump();
    return done;
  }

  /**
   * A barrier for linearizable reads (invariant K3). Resolves once a majority has confirmed that
   * this node still leads, and all entries committed before the call are applied. Concurrent calls
   * share one confirmation. With `canWait`, it uses the next regular heartbeats instead of extra
   * messages. Rejects with NOT_CONTROLLER or THROTTLED.
   */
  async readBarrier(canWait = false): Promise<void> {
    if (canWait) return this.#requestRead(true);
    this.#barrier ??= this.#requestRead();
    return this.#barrier;
  }

  #requestRead(canWait = false): Promise<void> {
    const core = this.#requireRunningCore();
    const context = ++this.#context;
    const result = core.readIndex(context, this.#nowMs(), canWait);
    if (!result.ok) throw this.#refusal(result.reason);
    const done = this.#calls.forRead(context);
    this.#schedulePump();
    return done;
  }

  /**
   * Resolves when another node leads; if `to` is undefined, the one with the most complete log.
   * Rejects with NOT_CONTROLLER if this node is not the leader, INVALID_REQUEST for an unsuitable
   * target, or REQUEST_TIMED_OUT.
   */
  async transferLeadership(to?: BrokerId): Promise<void> {
    const core = this.#requireRunningCore();
    const result = core.transferLeadership(to, this.#nowMs());
    if (!result.ok) {
      if ('problem' in result) throw new ApiError('INVALID_REQUEST', result.problem);
      throw this.#refusal(result.reason);
    }
    this.#schedulePump();
    const limitMs = defined(this.#raft.transferTimeoutMs, 'the time limit') + TRANSFER_GRACE_MS;
    await new Promise<void>((resolve, reject) => {
      const timer = this.#deps.timers.after(limitMs, () => {
        const message = `node ${result.to} did not take over leadership in ${limitMs} ms; this node remains the leader`;
        reject(new ApiError('REQUEST_TIMED_OUT', message));
      });
      this.#leaderWaiters.push(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  /**
   * Resolves when the change is committed. Rejects with NOT_CONTROLLER if a retry may succeed, or
   * with INVALID_REQUEST and the reason.
   */
  async changeMembership(change: MembershipChange): Promise<void> {
    const core = this.#requireRunningCore();
    const result = core.changeMembership(change, this.#nowMs());
    if (!result.ok) {
      if (!('problem' in result)) throw this.#refusal(result.reason);
      const code = result.reason === 'invalid' ? 'INVALID_REQUEST' : 'NOT_CONTROLLER';
      throw new ApiError(code, result.problem);
    }
    const done = this.#calls.forProposal(result.index, core.status().term);
    this.#schedulePump();
    await done;
  }

  status(): QuorumStatus {
    const status = this.#core?.status();
    // `#reported` is the leadership last passed to `onLeadership`. It can lag behind the Raft core,
    // so use its leader only if the term is still the same.
    const leaderId = this.#reported?.term === status?.term ? this.#reported?.leaderId : undefined;
    const nowMs = this.#nowMs();
    return {
      nodeId: this.#options.nodeId,
      role: this.#state === 'running' && status !== undefined ? status.role : 'stopped',
      isLeader: this.#state === 'running' && (this.#reported?.isLeader ?? false),
      term: status?.term ?? toTerm(0),
      leaderId,
      leaderAddress: leaderId === undefined ? undefined : this.addressOf(leaderId),
      commitIndex: status?.commitIndex ?? logIndex(0),
      appliedIndex: this.#appliedIndex,
      lastIndex: status?.lastIndex ?? logIndex(0),
      configuration: quorumMembersWithAddresses(status?.configuration, this.#options, (id) =>
        this.addressOf(id),
      ),
      isChangePending: status?.changePending ?? false,
      peers: (status?.peers ?? []).map((peer) => ({
        ...peer,
        silentForMs: nowMs - peer.lastContactMs,
      })),
    };
  }

  /** host:port of a member; undefined if the node is unknown. */
  addressOf(id: BrokerId): string | undefined {
    return this.#addressBook.addressOf(id);
  }

  /** Why the quorum does not admit this node, and what to do. Undefined if no voter has named a reason. */
  get obstacle(): string | undefined {
    return this.#handshakes.obstacle;
  }

  /** Contacts any voters whose addresses this node has newly learned. */
  meetVoters(): void {
    this.#handshakes.meetVoters();
  }

  // ---------------------------------------------------------------------------------------------- driving

  #problemWith(message: RaftCoreMessage): string | undefined {
    const core = this.#core;
    if (core === undefined) return undefined;
    const { term, from } = message;
    return (
      core.problemWith(message) ??
      validateRaftPayloads(message, this.#deps) ??
      this.#termLimiter.problemWith(term, core.term, from.id)
    );
  }

  #receive(message: RaftCoreMessage): void {
    this.#peers.heard(message.from.id);
    // Ignore a peer's messages until the peer has checked that this node was not restored from an
    // old backup. A leader skips this, because the voters that elected it have made that check.
    if (this.#softState?.role !== 'leader' && !this.#handshakes.isAcceptedBy(message.from.id))
      return;
    this.#stepCore((core, nowMs) => {
      this.#deps.onWriting?.(this.#writer?.stalledForMs() ?? 0);
      const before = core.term;
      core.step(message, nowMs);
      this.#termLimiter.grown(before, core.term, message.from.id);
    });
  }

  /** Handles another node's handshake: stores its address and, on the leader, adds it to the quorum if needed. */
  #onHandshake(peer: HandshakePeer): void {
    const { id, directoryId, address, advertised = '', relocations = [] } = peer;
    this.#addressBook.recordAnnouncedAddress(peer);
    if (relocations.length > 0) {
      this.#deps.known?.hear(relocations);
      this.meetVoters();
    }
    if (this.#softState?.role !== 'leader' || this.#locating.has(directoryId)) return;
    const known = this.addressOf(id) ?? address;
    const named = [address, advertised].filter(isValidRaftMemberAddress);
    const admit = (found: string | undefined): void => {
      this.#locating.delete(directoryId);
      if (this.#softState?.role !== 'leader') return;
      const member = { id, directoryId, address: found ?? named.at(-1) ?? known };
      this.#stepCore((core, nowMs) =>
        this.#membership?.onHandshake(member, found !== undefined, core.configuration, nowMs),
      );
    };
    if (named.every((one) => one === known)) return admit(known);
    this.#locating.add(directoryId);
    void this.#handshakes.locate(peer, [...new Set([known, ...named])]).then(admit);
  }

  /** Passes an event to the core; its effects follow in the same turn of the event loop. */
  #stepCore(act: (core: RaftNode, nowMs: number) => void): void {
    const core = this.#core;
    if (core === undefined || this.#state !== 'running') return;
    try {
      const factor = this.#deps.localHealth?.electionFactor ?? 1;
      core.stretchTimeouts(electionTimeoutFactor(this.#options, factor));
      act(core, this.#nowMs());
    } catch (error) {
      this.#fail(error);
      return;
    }
    this.#schedulePump();
  }

  #schedulePump(): void {
    if (this.#pumpScheduled) return;
    this.#pumpScheduled = true;
    this.#deps.timers.soon(() => {
      this.#pumpScheduled = false;
      this.#pump();
    });
  }

  /** Sends, writes and applies the Raft core's pending output. Yields to the event loop during a long backlog. */
  #pump(): void {
    const core = this.#core;
    if (core === undefined || this.#pumping) return;
    this.#pumping = true;
    try {
      let appliedBytes = 0;
      while (this.#state === 'running' && appliedBytes < RAFT_SEND_OR_APPLY_BYTES_MAX) {
        this.#commitMembers(core);
        const history = this.#storage?.identity.history ?? '';
        if (this.#addressBook.update(core.configuration, history)) this.meetVoters();
        this.#barrier = undefined;
        const ready = core.ready(this.#nowMs());
        if (ready === undefined) break;
        this.#processReady(ready);
        for (const { data } of ready.committed) appliedBytes += data.length;
      }
      if (appliedBytes >= RAFT_SEND_OR_APPLY_BYTES_MAX) this.#schedulePump();
      if (this.#state === 'running') this.#armTimer(core);
    } catch (error) {
      this.#fail(error);
    } finally {
      this.#pumping = false;
    }
  }

  #processReady(ready: RaftReady): void {
    this.#peers.send(ready.messages);
    if (ready.committed.length > 0) this.#apply(ready.committed);
    if (ready.softState !== undefined) this.#roleChanged(ready.softState);
    this.#notifyLeadershipChange();
    for (const { context, index } of ready.readStates) this.#calls.confirmRead(context, index);
    for (const context of ready.droppedReads) this.#calls.dropRead(context);
    this.#calls.answerReads(this.#appliedIndex);
    this.#writer?.add(ready);
  }

  #onReadyPersisted(ready: RaftReady): void {
    const core = this.#core;
    if (core === undefined || this.#state !== 'running') return;
    try {
      const { snapshot } = ready;
      if (snapshot !== undefined) {
        this.#deps.restoreSnapshot(snapshot.data, snapshot.index);
        this.#appliedIndex = snapshot.index;
        this.#snapshots?.installed(snapshot.index);
        this.#deps.logger.info('snapshot of the metadata log installed', { index: snapshot.index });
      }
      core.persisted(ready.id, this.#nowMs());
      this.#peers.send(ready.messagesAfterPersist);
    } catch (error) {
      this.#fail(error);
      return;
    }
    this.#pump();
  }

  #apply(entries: readonly RaftLogEntry[]): void {
    this.#deps.onCommitted(
      entries.map(({ index, term, kind, data }) => ({
        index,
        term,
        data: kind === 'data' ? data : NO_DATA,
      })),
    );
    const last = defined(entries.at(-1), 'a committed entry');
    this.#appliedIndex = last.index;
    // Terms never decrease along the log, so the last `leaderStart` entry has the newest term.
    this.#appliedTerm =
      entries.findLast(({ kind }) => kind === 'leaderStart')?.term ?? this.#appliedTerm;
    this.#calls.applied(entries);
    this.#snapshots?.applied(entries);
  }

  #armTimer(core: RaftNode): void {
    const dueMs = Math.min(core.nextDeadlineMs(), this.#nowMs() + DISK_STALL_MS);
    if (this.#timer !== undefined) {
      if (this.#timer.dueMs <= dueMs) return;
      this.#timer.handle.cancel();
    }
    const delayMs = Math.max(0, dueMs - this.#nowMs());
    const handle = this.#deps.timers.after(delayMs, () => {
      this.#timer = undefined;
      this.#stepCore((running, nowMs) => {
        running.tick(nowMs);
        this.#checkDisk(running, nowMs);
        if (this.#softState?.role === 'leader') this.#membership?.tick(running.status(), nowMs);
        // Do not warn of a missing leader before this node has joined a cluster.
        if (running.configuration.voters.length === 0) return;
        this.#leaderlessMonitor.tick(
          nowMs,
          this.#options.nodeId,
          () => running.configuration,
          (id) => this.#peers.isUp(id),
        );
      });
    });
    this.#timer = { handle, dueMs };
  }

  #checkDisk(core: RaftNode, nowMs: number): void {
    const stalledMs = this.#writer?.stalledForMs() ?? 0;
    if (
      stalledMs < overloadAdjustedTimeoutMs(this.#deps, DISK_STALL_MS) ||
      this.#softState?.role !== 'leader'
    )
      return;
    const result = core.transferLeadership(undefined, nowMs);
    if (!result.ok || core.status().transferTo === undefined) return;
    this.#deps.logger.warn('the disk hangs: handing over leadership of the quorum', {
      stalledMs: Math.round(stalledMs),
      to: result.to,
    });
  }

  // ------------------------------------------------------------------------------------------- leadership

  /** Makes a new cluster's leader write the member list to the log. It acts as leader once that is committed. */
  #commitMembers(core: RaftNode): void {
    if (this.#membersAreCommitted || this.#softState?.role !== 'leader') return;
    const { leadsForSure, changePending, configurationIndex } = core.status();
    if (!leadsForSure || changePending) return;
    if (configurationIndex === 0) {
      core.changeMembership({ kind: 'update', members: [] }, this.#nowMs());
    } else {
      this.#membersAreCommitted = true;
      this.#notifyLeadershipChange();
    }
  }

  #roleChanged(soft: SoftState): void {
    const before = this.#softState;
    this.#softState = soft;
    this.#metrics.role(soft);
    if (soft.role !== 'leader') this.#membersAreCommitted = false;
    if (before?.role === 'leader' && (soft.role !== 'leader' || soft.term !== before.term)) {
      this.#calls.dropProposals();
      this.#membership?.reset();
    }
    if (soft.role !== 'leader') for (const tell of this.#leaderWaiters.splice(0)) tell();
    this.#leaderlessMonitor.observe(soft, this.#nowMs());
  }

  /** Calls `onLeadership` after a change. This node counts as leader only once an entry of its term is applied. */
  #notifyLeadershipChange(): void {
    const soft = this.#softState;
    if (soft === undefined) return;
    const { role, term } = soft;
    const hasCommitted = this.#appliedTerm === term;
    const isLeader = role === 'leader' && hasCommitted && this.#membersAreCommitted;
    const leaderId = role === 'leader' && !isLeader ? undefined : soft.leaderId;
    const before = this.#reported;
    this.#metrics.applied(this.#appliedIndex);
    const same =
      before?.isLeader === isLeader && before.term === term && before.leaderId === leaderId;
    if (same) return;
    this.#reported = { isLeader, term, leaderId };
    this.#deps.onLeadership(this.#reported);
  }

  // --------------------------------------------------------------------------------------------- the end

  #fail(error: unknown): void {
    if (this.#isStopped()) return;
    this.#deps.logger.error('the controller on this node has failed', {
      error: errorMessageOf(error),
    });
    this.#end(`the controller on this node has failed: ${errorMessageOf(error)}`);
    this.#deps.onFailure?.(error);
  }

  #end(why: string): void {
    this.#state = 'stopped';
    this.#timer?.handle.cancel();
    void this.#scrubber?.stop();
    this.#peers.close();
    this.#service.close();
    this.#handshakes.close();
    this.#membership?.reset();
    this.#calls.dropAll(new ApiError('NOT_CONTROLLER', `${why}; the outcome is unknown`));
    for (const tell of this.#leaderWaiters.splice(0)) tell();
    const before = this.#reported;
    if (before === undefined || !before.isLeader) return;
    this.#reported = { isLeader: false, term: before.term, leaderId: undefined };
    this.#deps.onLeadership(this.#reported);
  }

  #isStopped(): boolean {
    return this.#state === 'stopped';
  }

  #requireRunningCore(): RaftNode {
    const core = this.#core;
    if (core !== undefined && this.#state === 'running') return core;
    throw new ApiError('NOT_CONTROLLER', CLOSED_BECAUSE[this.#state] ?? 'the node is starting');
  }

  #refusal(reason: RaftRefusal): ApiError {
    return raftRefusalError(reason, this.status());
  }

  #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }
}
