/**
 * The handshake ("introduction") that Raft voters exchange at startup, before any of them votes.
 *
 * **Founding a cluster.** A voter without a log cannot tell a new cluster from one whose log it has
 * lost. So new voters only found a cluster after every configured voter has said that it is new,
 * and each has durably bound itself to the same members with the same directories. A majority is
 * not enough: in a cluster of three, a wiped voter and one that never started are a majority, and
 * the third may have everything that was ever committed.
 *
 *     ask all ──all are new──▶ propose the members ──all are bound to them──▶ founded: it may vote
 *
 * Until the cluster is founded, a voter that has not voted may still agree to a different member
 * list. That is safe, because all voters on the new list have confirmed that they have no log.
 *
 * **Joining.** A node that is not a member introduces itself to the voters once a second, and the
 * leader adds it (`membership-reconciler.ts`). A node whose messages are refused introduces itself too: the
 * receiver may have been away when it joined. If a node names another address than the leader has
 * for it, the leader first finds out where that very directory answers.
 *
 * **Restored backups.** A node generates an id each time it starts, and sends all these ids in the
 * handshake. If a peer remembers an id that the list lacks, the node was restored from an old
 * backup and has lost votes and entries, so it exits. A node ignores a peer's Raft messages until
 * that peer has made this check.
 *
 * **Terms.** A reply contains the term of the voter. If a message has an implausibly high term, its
 * claimed sender is asked at its own address, where nobody else can answer (`term-growth-limiter.ts`).
 */
import { mayBeStartingPod } from '@relevo/base/unreachable-log-level';
import { timeoutPlusConnectLatency, type RoundTripTimeDeps } from '@relevo/base/connect-latency';
import { errorMessageOf } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import type { BrokerId, Term } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type {
  RpcChannel,
  Clock,
  Logger,
  CallContext,
  Random,
  RpcRoute,
  TimerHandle,
  Timers,
  Transport,
} from '@relevo/base/ports';
import { VOTER_INTRODUCTION_RETRY, backoffMs } from '@relevo/base/retry';
import { parseDirectoryId } from '@relevo/raft/configuration';
import type { RaftMember } from '@relevo/raft/configuration';
import { isValidRaftMemberAddress } from '@relevo/raft/message-check';
import type { Relocation } from '@relevo/raft/relocations';
import { UNKNOWN_DIRECTORY_ID } from '@relevo/raft/replica-key';
import type { ReplicaKey } from '@relevo/raft/replica-key';
import {
  RaftService,
  VoterState,
  introduceRequest,
  introduceResponse,
} from '@relevo/rpc/gen/cluster/raft';
import type { IntroduceRequest, IntroduceResponse, VoterKey } from '@relevo/rpc/gen/cluster/raft';
import { authenticatedNodeOf } from '@relevo/base/node-caller';
import type { QuorumAddressBook } from './address-book.ts';

export type VoterBootstrapState = 'new' | 'started' | 'lost';

/** Another controller, as it describes itself in a handshake. */
export interface HandshakePeer extends RaftMember {
  /** A second address at which it may answer; empty or absent if it has none. */
  readonly advertised?: string;
  readonly relocations?: readonly Relocation[];
}

/** The local voter, as needed for the handshake ("introduction") in which voters exchange their identities. */
export interface HandshakeVoter {
  readonly key: ReplicaKey;
  condition(): VoterBootstrapState;
  /** An id chosen when the quorum was created, to detect logs of unrelated quorums. Empty if unknown. */
  history(): string;
  isMember(key: ReplicaKey): boolean;
  /** Agrees to create a cluster with these voters, and stores that on disk. Returns false if this node refuses. */
  bind(members: readonly RaftMember[]): Promise<boolean>;
  /** Called when a new cluster has been created: all of its initial voters have agreed to this member list. */
  founded(members: readonly RaftMember[]): void;
  term(): Term;
  /** Called with the Raft term that a peer has reported in reply to this node's handshake. */
  hasTerm(peer: BrokerId, term: number): void;
  /** Called when another voter has sent its identity and state in a handshake. */
  met(peer: HandshakePeer, condition: VoterBootstrapState, history: string): void;
  /** Why the quorum does not admit the peer, and what to do, as far as this node knows. */
  obstacleTo(peer: ReplicaKey, hasLog: boolean): string | undefined;
  /** One id for each time that the node was started with this log, oldest first, including the current run. */
  incarnations(): readonly string[];
  /**
   * Detects a peer that was restored from an old backup. `incarnations` has an id for each time the
   * peer was started. If it lacks the id that this node saw last, returns that id.
   */
  missingStart(peer: ReplicaKey, incarnations: readonly string[]): string | undefined;
  /** Called when a peer has detected that this node's data directory was restored from an old backup. */
  isOlderCopy(peer: BrokerId, laterIncarnation: string): void;
}

export interface VoterHandshakesDeps extends RoundTripTimeDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly transport: Transport;
  readonly logger: Logger;
}

export interface VoterHandshakesOptions {
  readonly clusterId: string;
  readonly nodeId: BrokerId;
  readonly voters: readonly { readonly id: number; readonly address: string }[];
  /** True if the cluster already exists, so that this node must not found one. */
  readonly joins?: boolean;
  /** The advertised host:port of this node. */
  readonly address?: string;
}

const ANSWER_TIMEOUT_MS = 1000;
/** A voter that is not a member introduces itself again after this time. */
const AGAIN_MS = 1000;
/** How long a node waits to create or join a cluster before it first logs a warning with the reason. */
const WARN_AFTER_MS = 3000;
const REPEAT_MS = 10_000;
const FOUNDERS_MAX = 100;
const RECEIVED_INCARNATIONS_MAX = 10_000;

interface Answer {
  readonly key: ReplicaKey;
  readonly condition: VoterBootstrapState;
  readonly agreed: boolean;
  /** True if the answering peer considers this voter a member. */
  readonly knowsUs: boolean;
  /** Why the quorum does not admit this voter, according to the peer; empty if nothing is in the way. */
  readonly obstacle: string;
}

interface Peer {
  readonly id: BrokerId;
  readonly address: string;
  channel: RpcChannel | undefined;
  timer: TimerHandle | undefined;
  failures: number;
  asking: boolean;
  /** The peer's reply to the latest handshake. Undefined if that handshake failed, or none was made yet. */
  answer: Answer | undefined;
  /** Why the handshake with this peer has not succeeded, for log messages. */
  trouble: string;
}

export class VoterHandshakes {
  readonly #deps: VoterHandshakesDeps;
  readonly #options: VoterHandshakesOptions;
  readonly #addressBook: QuorumAddressBook;
  /** True if this node takes part in founding the cluster when none exists yet. */
  readonly isFounder: boolean;
  #peers: readonly Peer[] = [];
  /** The peers that have confirmed, since this start, that our data directory is not an older copy. */
  readonly #acceptedBy = new Set<BrokerId>();
  #voter: HandshakeVoter | undefined;
  #founding = false;
  #untried = new Set<BrokerId>();
  #tried: (() => void)[] = [];
  #startedMs = 0;
  #warningTimer: TimerHandle | undefined;
  #warned: { readonly hint: string; readonly atMs: number } | undefined;
  #closed = false;

  constructor(deps: VoterHandshakesDeps, options: VoterHandshakesOptions, book: QuorumAddressBook) {
    this.#deps = deps;
    this.#options = options;
    this.#addressBook = book;
    this.isFounder =
      options.joins !== true && options.voters.some(({ id }) => id === options.nodeId);
  }

  routes(): RpcRoute[] {
    return [
      createRpcRoute(RaftService.introduce, (request, caller) =>
        this.#handleHandshake(request, caller),
      ),
    ];
  }

  /** Sends a handshake to all other voters. Resolves when each has answered or failed, or after `withinMs`. */
  start(voter: HandshakeVoter, withinMs: number): Promise<void> {
    this.#voter = voter;
    this.#startedMs = this.#deps.clock.monotonicMs();
    this.meetVoters();
    this.#untried = new Set(this.#peers.map(({ id }) => id));
    this.#bootstrapIfAllAreNew();
    this.#warnAfter(WARN_AFTER_MS);
    if (this.#untried.size === 0) return Promise.resolve();
    return new Promise((resolve) => {
      const limit = this.#deps.timers.after(withinMs, resolve);
      this.#tried.push(() => {
        limit.cancel();
        resolve();
      });
    });
  }

  /** The peers that have reported that they belong to an existing cluster, rather than being new. */
  started(): BrokerId[] {
    return this.#peers.filter(({ answer }) => answer?.condition === 'started').map(({ id }) => id);
  }

  /** Why the quorum does not admit this node, and what to do. Undefined if no voter has named a reason. */
  get obstacle(): string | undefined {
    return this.#peers.find(({ answer }) => answer?.obstacle)?.answer?.obstacle;
  }

  /** Returns the first of the addresses at which this node id answers with this directory. */
  async locate(key: ReplicaKey, addresses: readonly string[]): Promise<string | undefined> {
    for (const address of addresses) {
      if (this.#voter === undefined || this.#closed) break;
      const channel = this.#deps.transport.dial(address);
      try {
        const { directoryId } = await this.#introduce(channel, this.#voter, key.id, []);
        if (directoryId === key.directoryId) return address;
      } catch (error) {
        const facts = { peer: key.id, address, error: errorMessageOf(error) };
        this.#deps.logger.debug('a controller does not answer at an address', facts);
      } finally {
        channel.close();
      }
    }
    return undefined;
  }

  /** Starts a handshake with each newly discovered voter, and disconnects from nodes that no longer vote. */
  meetVoters(): void {
    const voters = this.#addressBook.voters();
    const stays = ({ id, address }: Peer): boolean =>
      voters.has(id) && address === this.#addressBook.addressOf(id);
    for (const peer of this.#peers) if (!stays(peer)) hangUp(peer);
    this.#peers = this.#peers.filter(stays);
    for (const id of voters) if (!this.#peers.some((peer) => peer.id === id)) this.ask(id);
  }

  /** Starts a handshake with node `id`. If a retry is already scheduled, only `skipsBackoff` brings it forward. */
  ask(id: BrokerId, { skipsBackoff = false }: { skipsBackoff?: boolean } = {}): void {
    const address = this.#addressBook.addressOf(id);
    const isRunning = this.#voter !== undefined && !this.#closed;
    if (!isRunning || address === undefined || id === this.#options.nodeId) return;
    let peer = this.#peers.find((candidate) => candidate.id === id);
    if (peer === undefined) {
      const unasked = { channel: undefined, timer: undefined, answer: undefined };
      peer = { id, address, failures: 0, asking: false, trouble: 'not asked yet', ...unasked };
      this.#peers = [...this.#peers, peer];
    }
    if (skipsBackoff || peer.timer === undefined) this.#askAfter(peer, 0);
  }

  /** Whether node `id` has confirmed that our data directory is not an old backup. If not, asks it now. */
  isAcceptedBy(id: BrokerId): boolean {
    if (this.#acceptedBy.has(id)) return true;
    this.ask(id, { skipsBackoff: true });
    return false;
  }

  askAll(): void {
    for (const { id } of this.#peers) this.ask(id);
  }

  close(): void {
    this.#closed = true;
    this.#warningTimer?.cancel();
    for (const peer of this.#peers) hangUp(peer);
    for (const tell of this.#tried.splice(0)) tell();
  }

  // ----------------------------------------------------------------------------------------------- asking

  #askAfter(peer: Peer, waitMs: number): void {
    peer.timer?.cancel();
    peer.timer = this.#deps.timers.after(waitMs, () => {
      peer.timer = undefined;
      if (!peer.asking) void this.#askOnce(peer);
    });
  }

  async #askOnce(peer: Peer): Promise<void> {
    peer.asking = true;
    const answer = await this.#ask(peer, []);
    peer.asking = false;
    if (this.#closed || !this.#peers.includes(peer)) return;
    this.#untried.delete(peer.id);
    if (this.#untried.size === 0) for (const tell of this.#tried.splice(0)) tell();
    if (answer === undefined) {
      const waitMs = backoffMs(VOTER_INTRODUCTION_RETRY, peer.failures, this.#deps.random);
      peer.failures++;
      this.#askAfter(peer, waitMs);
      return;
    }
    peer.failures = 0;
    this.#bootstrapIfAllAreNew();
    if (!this.#isSettledWith(answer)) this.#askAfter(peer, AGAIN_MS);
    else {
      peer.channel?.close();
      peer.channel = undefined;
    }
  }

  /** True if this voter and the peer know each other as members, so that no more introductions are needed. */
  #isSettledWith({ key, knowsUs, obstacle }: Answer): boolean {
    const voter = this.#voter;
    if (voter === undefined || obstacle !== '') return false;
    return knowsUs && voter.isMember(voter.key) && voter.isMember(key);
  }

  #introduce(
    channel: RpcChannel,
    voter: HandshakeVoter,
    to: BrokerId,
    founders: readonly RaftMember[],
  ): Promise<IntroduceResponse> {
    const { clusterId, nodeId, address: advertised = '' } = this.#options;
    const { ownAddress, relocations } = this.#addressBook;
    const request = introduceRequest({
      clusterId,
      from: nodeId,
      fromDirectoryId: voter.key.directoryId,
      to,
      state: stateOf(voter.condition()),
      history: voter.history(),
      founders: founders.map(({ id, directoryId }) => ({ id, directoryId })),
      incarnations: voter.incarnations(),
      address: ownAddress,
      advertised: advertised === ownAddress ? '' : advertised,
      relocations,
    });
    return channel.call(RaftService.introduce, request, {
      deadlineMs: timeoutPlusConnectLatency(this.#deps, ANSWER_TIMEOUT_MS),
    });
  }

  async #ask(peer: Peer, founders: readonly RaftMember[]): Promise<Answer | undefined> {
    const voter = this.#voter;
    if (voter === undefined || this.#closed) return undefined;
    peer.channel ??= this.#deps.transport.dial(peer.address);
    try {
      const response = await this.#introduce(peer.channel, voter, peer.id, founders);
      return this.#handleResponse(peer, response);
    } catch (error) {
      peer.answer = undefined;
      peer.trouble = errorMessageOf(error);
      return undefined;
    }
  }

  #handleResponse(peer: Peer, response: IntroduceResponse): Answer | undefined {
    const { refusal, laterIncarnation, history, agreed, member, term, obstacle } = response;
    const condition = conditionOf(response.state);
    if (refusal !== '' || condition === undefined) {
      peer.answer = undefined;
      peer.trouble = refusal === '' ? 'its answer is invalid' : refusal;
      return undefined;
    }
    if (laterIncarnation === '') this.#acceptedBy.add(peer.id);
    else this.#voter?.isOlderCopy(peer.id, laterIncarnation);
    const key = { id: peer.id, directoryId: parseDirectoryId(response.directoryId) };
    peer.answer = { key, condition, agreed, knowsUs: member, obstacle };
    this.#voter?.hasTerm(peer.id, term);
    this.#voter?.met({ ...key, address: peer.address }, condition, history);
    return peer.answer;
  }

  // --------------------------------------------------------------------------------------------- founding

  #bootstrapIfAllAreNew(): void {
    const voter = this.#voter;
    if (voter === undefined || this.#founding || voter.condition() !== 'new') return;
    const founders = this.isFounder ? this.#initialVoters(voter) : undefined;
    if (founders === undefined || voter.isMember(voter.key)) return;
    this.#founding = true;
    void this.#bootstrapCluster(voter, founders).finally(() => (this.#founding = false));
  }

  /** Returns a new cluster's initial voters, or undefined until each has reported that it is in no cluster yet. */
  #initialVoters(voter: HandshakeVoter): readonly RaftMember[] | undefined {
    const { voters, nodeId } = this.#options;
    const members: RaftMember[] = [];
    let unknown = 0;
    for (const { id, address } of voters) {
      const answer = this.#peers.find((peer) => peer.id === id)?.answer;
      const isNew = id === nodeId || answer?.condition === 'new';
      if (!isNew) unknown++;
      const directoryId =
        id === nodeId ? voter.key.directoryId : (answer?.key.directoryId ?? UNKNOWN_DIRECTORY_ID);
      members.push({
        id: brokerId(id),
        directoryId: isNew ? directoryId : UNKNOWN_DIRECTORY_ID,
        address,
      });
    }
    return unknown === 0 ? members : undefined;
  }

  async #bootstrapCluster(voter: HandshakeVoter, founders: readonly RaftMember[]): Promise<void> {
    if (!(await voter.bind(founders))) return;
    const asked = this.#peers.filter(
      ({ id, answer }) => answer?.condition === 'new' && founders.some((one) => one.id === id),
    );
    const answers = await Promise.all(asked.map((peer) => this.#ask(peer, founders)));
    if (this.#closed || !answers.every((answer) => answer?.agreed === true)) return;
    voter.founded(founders);
  }

  // -------------------------------------------------------------------------------------------- answering

  async #handleHandshake(
    request: IntroduceRequest,
    caller: Pick<CallContext, 'principal'>,
  ): Promise<IntroduceResponse> {
    const voter = this.#voter;
    const refusal =
      voter === undefined
        ? 'the node is starting'
        : this.#mismatchIn(request, authenticatedNodeOf(caller));
    const condition = conditionOf(request.state);
    if (voter === undefined || refusal !== undefined || condition === undefined) {
      return introduceResponse({ refusal: refusal ?? 'the introduction is invalid' });
    }
    const from = {
      id: brokerId(request.from),
      directoryId: parseDirectoryId(request.fromDirectoryId),
      address: request.address,
      advertised: request.advertised,
      relocations: request.relocations,
    };
    const later = voter.missingStart(from, request.incarnations);
    if (later === undefined) voter.met(from, condition, request.history);
    const agreed =
      later === undefined &&
      this.isFounder &&
      request.founders.length > 0 &&
      (await this.#bind(voter, request.founders));
    // The peer is up: ask it now instead of waiting for the next retry.
    const peer = this.#peers.find(({ id }) => id === from.id);
    if (peer?.timer !== undefined && peer.answer === undefined) this.#askAfter(peer, 0);
    return introduceResponse({
      directoryId: voter.key.directoryId,
      state: stateOf(voter.condition()),
      history: voter.history(),
      agreed,
      member: voter.isMember(from),
      laterIncarnation: later ?? '',
      term: voter.term(),
      obstacle: voter.obstacleTo(from, condition === 'started') ?? '',
    });
  }

  /**
   * Why the introduction is refused. `sender` is the authenticated node id of the caller, if any.
   */
  #mismatchIn(request: IntroduceRequest, sender: BrokerId | undefined): string | undefined {
    const { clusterId, nodeId, voters } = this.#options;
    if (sender !== undefined && request.from !== sender) {
      return `the caller authenticated as node ${sender} but sent a request as node ${request.from}`;
    }
    if (request.clusterId !== clusterId) {
      return `this is cluster "${clusterId}", not "${request.clusterId}"; check cluster.id`;
    }
    if (request.to !== nodeId || request.from === nodeId) {
      return `this is node ${nodeId}; check node.id and controller.quorum.voters`;
    }
    const isListed = voters.some(({ id }) => id === request.from);
    if (!isListed && (request.from < 0 || !isValidRaftMemberAddress(request.address))) {
      return `node ${request.from} is not in controller.quorum.voters here, and has no valid address`;
    }
    if (
      request.founders.length > FOUNDERS_MAX ||
      request.incarnations.length > RECEIVED_INCARNATIONS_MAX
    ) {
      return 'the introduction is too long';
    }
    try {
      parseDirectoryId(request.fromDirectoryId);
    } catch (error) {
      return errorMessageOf(error);
    }
    return undefined;
  }

  async #bind(voter: HandshakeVoter, founders: readonly VoterKey[]): Promise<boolean> {
    const { voters } = this.#options;
    const members = voters.flatMap(({ id, address }) => {
      const founder = founders.find((candidate) => candidate.id === id);
      if (founder === undefined) return [];
      return { id: brokerId(id), directoryId: parseDirectoryId(founder.directoryId), address };
    });
    if (members.length !== voters.length || founders.length !== voters.length) {
      this.#deps.logger.warn(
        'another voter has a different controller.quorum.voters: make them equal on all nodes',
        {
          here: voters.map(({ id }) => id),
          there: founders.map(({ id }) => id),
        },
      );
      return false;
    }
    return voter.bind(members);
  }

  // ------------------------------------------------------------------------------------ what is waited for

  /** After `waitMs`, starts to log periodically why this node has not yet created or joined a cluster. */
  #warnAfter(waitMs: number): void {
    this.#warningTimer = this.#deps.timers.after(waitMs, () => {
      this.#warnNotJoined();
      this.#warnAfter(AGAIN_MS);
    });
  }

  #warnNotJoined(): void {
    const voter = this.#voter;
    const condition = voter?.condition();
    const { obstacle } = this;
    if (voter === undefined || (condition === 'started' && obstacle === undefined)) return;
    const of = (wanted: VoterBootstrapState): BrokerId[] =>
      this.#peers.filter(({ answer }) => answer?.condition === wanted).map(({ id }) => id);
    const missing = this.#peers
      .filter(({ answer }) => answer === undefined)
      .map(({ id, address, trouble }) => `${id} at ${address}: ${trouble}`);
    const facts = { new: of('new'), started: of('started'), lostTheirLog: of('lost'), missing };
    const isMajority = facts.started.length * 2 > this.#addressBook.voters().size;
    const founderHint = isMajority ? NOTHING_TO_DO : hintFor(condition ?? 'new', facts);
    const hint = obstacle ?? (this.isFounder ? founderHint : JOINER_HINT);
    const nowMs = this.#deps.clock.monotonicMs();
    if (hint === this.#warned?.hint && nowMs - this.#warned.atMs < REPEAT_MS) return;
    this.#warned = { hint, atMs: nowMs };
    const event = waitingFor(condition ?? 'new', facts.started.length > 0 || !this.isFounder);
    const isEarly = this.#peers.some(({ address }) =>
      mayBeStartingPod(address, nowMs - this.#startedMs),
    );
    this.#deps.logger[isEarly && condition !== 'lost' ? 'info' : 'warn'](event, { ...facts, hint });
  }
}

function hangUp({ timer, channel }: Peer): void {
  timer?.cancel();
  channel?.close();
}

const waitingFor = (condition: VoterBootstrapState, isThere: boolean): string => {
  if (isThere || condition === 'lost')
    return 'waiting for the leader of the quorum to add this voter';
  return 'waiting for the other controllers: a new cluster starts when all of them have answered';
};

const NOTHING_TO_DO =
  'nothing to do: a majority of the voters is running, and its leader will add this voter';

const JOINER_HINT =
  'this node does not found a cluster: it has controller.quorum.bootstrap.servers, or is not in controller.quorum.voters. ' +
  'To add it, a majority of the voters must run, with fewer than 100 controllers; ' +
  'otherwise start it with process.roles: broker';

function hintFor(
  condition: VoterBootstrapState,
  facts: { readonly started: readonly unknown[]; readonly lostTheirLog: readonly unknown[] },
): string {
  if (condition === 'new' && facts.started.length === 0 && facts.lostTheirLog.length === 0) {
    return 'start the missing voters; if one of them will never start, start ONE of the others once with --force-new-cluster';
  }
  return (
    'start the voters that still have their log. Only if a majority of the voters has lost its log permanently: ' +
    'stop all voters; of those that still have their log, choose the ONE that was running last, and start it ' +
    'once with --force-new-cluster'
  );
}

const STATES: readonly [VoterBootstrapState, number][] = [
  ['new', VoterState.VOTER_STATE_NEW],
  ['started', VoterState.VOTER_STATE_STARTED],
  ['lost', VoterState.VOTER_STATE_LOST],
];

const stateOf = (condition: VoterBootstrapState): number =>
  STATES.find(([name]) => name === condition)?.[1] ?? VoterState.VOTER_STATE_UNSPECIFIED;

const conditionOf = (state: number): VoterBootstrapState | undefined =>
  STATES.find(([, number]) => number === state)?.[0];
