/**
 * The controller of a node: called by the quorum, serves requests of brokers, and makes decisions
 * of its own. Every controller applies the committed metadata log and streams it to brokers; the
 * one that leads the quorum is active:
 *
 *   standby ──leads──▶ activating ──an entry of its term is applied──▶ active ──leads no more──▶ standby
 *
 * While activating it proposes an empty entry, unless an entry of its term is already applied.
 * Invariant K3 forbids answering before that, because only then does its metadata contain all
 * earlier decisions. Calls that arrive meanwhile wait.
 */
import { ERROR_CODE_TABLE, ApiError, errorMessageOf } from '@relevo/base/errors';
import type { BrokerId, LogIndex, Term } from '@relevo/base/ids';
import { brokerEpoch, brokerId, leaderEpoch, partitionEpoch, uuid } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type {
  Clock,
  Gauge,
  Logger,
  RpcStreamSender,
  Metrics,
  CallContext,
  RpcRoute,
  StreamEvents,
  TimerHandle,
  Timers,
  Transport,
} from '@relevo/base/ports';
import type {
  ControllerAnswerOf,
  ClusterDefaults,
  ControllerCommandKind,
  ControllerCommandOf,
  PartitionIsrProposal,
} from '@relevo/controller/commands';
import type { ClusterImage } from '@relevo/controller/image';
import { highestFeatureLevels } from '@relevo/controller/cluster/features';
import type { SupportedFeatures } from '@relevo/controller/cluster/features';
import {
  DEFAULT_LEADER_HAND_BACK,
  LeaderHandBackSchedule,
} from '@relevo/controller/leaders/hand-back';
import { validateBrokerRegistration } from '@relevo/controller/parts/brokers';
import type { MetadataDelta } from '@relevo/controller/replay';
import {
  ControllerService as methods,
  alterPartitionsResponse,
  allocateProducerIdsResponse,
  reportReplicasResponse,
  registerBrokerResponse,
} from '@relevo/rpc/gen/cluster/controller';
import type {
  AlterPartitionsRequest,
  BrokerHeartbeat,
  HeartbeatReply,
  PartitionProposal as WireProposal,
  RegisterBrokerRequest,
} from '@relevo/rpc/gen/cluster/controller';
import type { QuorumMembers } from '@relevo/rpc/gen/cluster/discovery';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { FeatureDescription } from '../metadata/cluster-description.ts';
import type { CommittedEntry, MetadataPublisher } from '../metadata/metadata-publisher.ts';
import { encodeMetadataRecords, encodeMetadataSnapshotYielding } from '../metadata/record-codec.ts';
import { featuresFromWire } from '../metadata/supported-features.ts';
import { StartError } from '../start-error.ts';
import { registerClusterMetrics } from './cluster-metrics.ts';
import { isNotController, notControllerError } from './controller-errors.ts';
import { checkCallerMatchesClaimedNode } from '@relevo/base/node-caller';
import type { SlowBrokerDetector } from './slow-broker-detector.ts';
import { ControllerEventLogger } from './controller-event-logger.ts';
import { FeatureUpgrades } from './feature-upgrades.ts';
import { InitialLeaderElections } from './initial-leader-elections.ts';
import { MetadataLogStreamServer } from './metadata-log-stream-server.ts';
import { MetadataProposals } from './metadata-proposals.ts';
import { BrokerHeartbeatStreams } from './broker-heartbeat-streams.ts';

/** This node's view of who leads the controller quorum, and in which Raft term. */
export interface KnownControllerAndTerm {
  readonly isLeader: boolean;
  readonly term: Term;
  /** The leader of the quorum; undefined if none is known. */
  readonly leaderId: BrokerId | undefined;
}

export interface ControllerServiceDeps extends OverloadTimeoutScalerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly transport: Transport;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly publisher: MetadataPublisher;
  /** The balancer, which runs while this controller is active. Default: none. */
  readonly balancer?: ActiveControllerTask;
  /** Detects slow brokers from their heartbeats, and moves leadership away from them. Default: no detection. */
  readonly degradations?: SlowBrokerDetector;
  /**
   * Appends an entry to the Raft log, and resolves once it is committed and applied. If its outcome
   * becomes unknown, as after a loss of leadership, this and all later pending appends reject.
   */
  readonly propose: (data: Uint8Array) => Promise<LogIndex>;
  /**
   * Asks a majority of the voters to confirm that this node is still the Raft leader, or rejects
   * with an ApiError. With `awaitsHeartbeat`, it waits for the next regular Raft heartbeat instead
   * of sending extra messages.
   */
  readonly confirm: (awaitsHeartbeat?: boolean) => Promise<void>;
  /** Returns the members of the quorum, as the same object until they change. */
  readonly members: () => QuorumMembers;
  readonly onFatal: (reason: StartError) => void;
}

export interface ControllerServiceOptions {
  readonly nodeId: BrokerId;
  readonly clusterId: string;
  /** A broker that is silent for this long is fenced. Default: 1,500 ms. */
  readonly sessionTimeoutMs: number;
  /**
   * How long a preferred leader must have been in sync before it becomes leader again. Default:
   * 2,000 ms.
   */
  readonly handBackDelayMs: number;
  readonly defaults: ClusterDefaults;
  /**
   * Whether the node was started with --force-new-cluster. Its metadata log may then have lost
   * recent elections, so brokers may know higher leader epochs than the controller. Default: false.
   */
  readonly isForcedCluster?: boolean;
  /** The feature levels that this node supports. */
  readonly supported: SupportedFeatures;
  /** host:port of all controllers: the configured ones, and the members of the quorum. */
  readonly controllers: () => ReadonlyMap<BrokerId, string>;
}

/** Work that only the active controller does. */
export interface ActiveControllerTask {
  takeOver(): void;
  /** Called with each committed metadata change while this node is the active controller. */
  observe(delta: MetadataDelta): void;
  stop(): void;
}

/**
 * The delay before the controller activates itself again after a write to the metadata log has
 * ended with an unknown outcome. Usually the cause is that it no longer leads the quorum.
 */
const RESTART_DELAY_MS = 100;

type State =
  | { readonly name: 'standby' }
  | { readonly name: 'activating'; readonly term: Term; readonly done: Promise<void> }
  | { readonly name: 'active'; readonly term: Term };

export class ControllerService {
  readonly #deps: ControllerServiceDeps;
  readonly #options: ControllerServiceOptions;
  readonly #proposals: MetadataProposals;
  readonly #sessions: BrokerHeartbeatStreams;
  readonly #streams: MetadataLogStreamServer;
  readonly #events: ControllerEventLogger;
  readonly #preferredElections: LeaderHandBackSchedule;
  readonly #firstElections: InitialLeaderElections;
  readonly #featureUpgrades: FeatureUpgrades;
  readonly #activeGauge: Gauge;
  #state: State = { name: 'standby' };
  #leadership: KnownControllerAndTerm | undefined;
  #preferredElectionTimer: TimerHandle | undefined;
  #electingPreferred = false;
  #closed = false;
  #mayLackEpochs: boolean;

  constructor(deps: ControllerServiceDeps, options: ControllerServiceOptions) {
    const { timers, publisher, propose, confirm, metrics } = deps;
    this.#deps = deps;
    this.#options = options;
    this.#mayLackEpochs = options.isForcedCluster === true;
    this.#events = new ControllerEventLogger(deps);
    this.#proposals = new MetadataProposals({
      timers,
      propose,
      confirm,
      defaults: options.defaults,
      committed: () => publisher.image(),
      lost: (reason) => this.#deactivateAfterUncertainWrite(reason),
    });
    this.#sessions = new BrokerHeartbeatStreams(
      {
        ...deps,
        proposals: this.#proposals,
        events: this.#events,
        image: () => publisher.image(),
      },
      options,
    );
    this.#streams = new MetadataLogStreamServer({ ...deps, clusterId: options.clusterId });
    this.#preferredElections = new LeaderHandBackSchedule(
      {
        ...DEFAULT_LEADER_HAND_BACK,
        delayMs: options.handBackDelayMs,
      },
      options.defaults.topic,
    );
    this.#firstElections = new InitialLeaderElections({ ...deps, proposals: this.#proposals });
    this.#featureUpgrades = new FeatureUpgrades(
      {
        ...deps,
        proposals: this.#proposals,
        image: () => publisher.image(),
        otherControllers: options.controllers,
      },
      options,
    );
    this.#activeGauge = metrics.gauge(
      'relevo_controller_active',
      '1 on the node that is the active controller, else 0',
    );
    this.#activeGauge.set(0);
    registerClusterMetrics(metrics, {
      topicDefaults: options.defaults.topic,
      image: () => (this.isActive() ? publisher.image() : undefined),
    });
    publisher.subscribe((delta, image) => {
      if (this.#state.name !== 'active') return;
      this.#events.write(delta, image);
      this.#sessions.observe(delta);
      this.#firstElections.observe(delta);
      deps.balancer?.observe(delta);
      deps.degradations?.observe(delta);
      this.#preferredElections.observe(delta, image, deps.clock.monotonicMs());
      this.#schedulePreferredElection();
    });
    publisher.onController(() => this.#streams.controllerChanged());
  }

  // ------------------------------------------------------------------------------ called by the quorum

  onCommitted(entries: readonly CommittedEntry[]): void {
    // Skip entries that are already applied. A node with a slow disk gets them twice: first
    // straight from the active controller (`SlowDiskVoterMetadataFetcher`), and then from Raft.
    const fresh = entries.filter(({ index }) => index > this.#deps.publisher.image().index);
    this.#deps.publisher.applyCommitted(fresh);
    this.#streams.committed(fresh);
  }

  restoreImage(image: ClusterImage): void {
    this.#deps.publisher.restoreImage(image);
    this.#streams.restored();
  }

  restoreSnapshot(bytes: Uint8Array, index: LogIndex): void {
    this.#deps.publisher.restoreSnapshot(bytes, index);
    this.#streams.restored();
  }

  /** A snapshot of everything committed and applied. */
  takeSnapshot(): Uint8Array | Promise<Uint8Array> {
    return encodeMetadataSnapshotYielding(this.#deps.publisher.image(), this.#deps.timers);
  }

  onLeadership(leadership: KnownControllerAndTerm): void {
    const { leaderId, term, isLeader } = leadership;
    this.#leadership = leadership;
    const address = leaderId === undefined ? undefined : this.#options.controllers().get(leaderId);
    const known = leaderId !== undefined && address !== undefined;
    this.#deps.publisher.setController(known ? { id: leaderId, address, term } : undefined);
    if (this.#state.name !== 'standby' && (!isLeader || this.#state.term !== term)) {
      this.#stepDown('another node leads the quorum');
    }
    if (!isLeader || this.#state.name !== 'standby' || this.#closed) return;
    // A new leader commits an empty entry (a barrier), to be sure that it has applied all earlier
    // ones. That is not needed if it has already applied an entry of this term.
    this.#activate(term, { barrier: this.#deps.publisher.image().term !== term });
  }

  // ------------------------------------------------------------------------------------- asked by others

  isActive(): boolean {
    return this.#state.name === 'active';
  }

  /**
   * Carries out a command, and resolves when the decision is committed. Rejects with an ApiError if
   * the command is refused, or with NOT_CONTROLLER.
   */
  async execute<Kind extends ControllerCommandKind>(
    command: ControllerCommandOf<Kind> & { readonly kind: Kind },
  ): Promise<ControllerAnswerOf<Kind>> {
    await this.#untilActive();
    return this.#proposals.execute<Kind>(command);
  }

  /** Forgets a broker that is gone and has no replicas. Rejects like `execute`. */
  async removeBroker(id: BrokerId): Promise<void> {
    await this.#untilActive();
    const known = this.#deps.publisher.image().brokers.get(id);
    const isGone = known === undefined || this.#sessions.isGone(known, known.peerAddress);
    await this.#proposals.execute({ kind: 'removeBroker', brokerId: id, isGone });
  }

  /**
   * Asks a majority of the voters to confirm that this node is still the active controller, which
   * proves that its metadata is not stale. Rejects with NOT_CONTROLLER.
   */
  async confirmed(): Promise<void> {
    await this.#untilActive();
    await this.#proposals.confirmed();
  }

  /**
   * The metadata with all decisions so far, committed or not. No broker's image is ahead of it. A
   * broker can be ahead of this node's committed image, which waits for this node's disk. Throws
   * NOT_CONTROLLER.
   */
  speculativeImage(): ClusterImage {
    if (!this.isActive()) throw this.#refusal();
    return this.#proposals.speculative();
  }

  /** The feature levels of the cluster, as an active controller knows them. */
  features(): readonly FeatureDescription[] {
    return this.#featureUpgrades.describe();
  }

  /** The last log entry that the broker has reported as applied; 0 if it has reported none. */
  metadataIndex(broker: BrokerId): LogIndex {
    return this.#sessions.metadataIndex(broker);
  }

  /** Returns the brokers that have reported a new IP address, for which DNS may still give the old one. */
  addressesPending(): ReadonlySet<BrokerId> {
    return this.#preferredElections.suspendedBrokers;
  }

  routes(): RpcRoute[] {
    return [
      createRpcRoute(methods.registerBroker, (request, caller) => this.#register(request, caller)),
      createRpcRoute(methods.session, (stream, caller) =>
        this.#openHeartbeatStream(stream, caller),
      ),
      createRpcRoute(methods.alterPartitions, async (request, caller) => {
        checkCallerMatchesClaimedNode(caller, request.brokerId);
        const { partitions } = await this.execute({
          kind: 'alterPartitions',
          ...named(request),
          partitions: proposalsOf(request),
        });
        return alterPartitionsResponse({
          partitions: partitions.map((outcome) => ({
            ...outcome,
            error: ERROR_CODE_TABLE[outcome.error].number,
          })),
        });
      }),
      createRpcRoute(methods.reportReplicas, async (request, caller) => {
        checkCallerMatchesClaimedNode(caller, request.brokerId);
        return reportReplicasResponse(
          await this.execute({
            kind: 'reportReplicas',
            ...named(request),
            replicas: checked('replicas', () =>
              request.replicas.map(
                ({ topicId, partition, offline, mayLack, leaderEpoch: epoch }) => ({
                  topicId: uuid(topicId),
                  partition,
                  offline,
                  mayLack,
                  leaderEpoch: epoch === undefined ? undefined : leaderEpoch(epoch),
                }),
              ),
            ),
          }),
        );
      }),
      createRpcRoute(methods.allocateProducerIds, async (request, caller) => {
        checkCallerMatchesClaimedNode(caller, request.brokerId);
        return allocateProducerIdsResponse(
          await this.execute({ kind: 'allocateProducerIds', ...named(request) }),
        );
      }),
      createRpcRoute(methods.followMetadata, (request, stream, caller) => {
        checkCallerMatchesClaimedNode(caller, request.brokerId);
        return this.#streams.follow(request, stream);
      }),
    ];
  }

  /** Stops the controller's work. The quorum may still call its callbacks afterwards. */
  close(): void {
    this.#closed = true;
    if (this.#state.name !== 'standby') this.#stepDown('this node is stopping');
    this.#streams.close();
  }

  // -------------------------------------------------------------------------------------- becoming active

  #activate(term: Term, how: { readonly barrier: boolean }): void {
    const done = this.#becomeActive(term, how.barrier);
    this.#state = { name: 'activating', term, done };
    // Callers of `#untilActive` see the error; this only prevents an unhandled rejection.
    done.catch(() => undefined);
  }

  async #becomeActive(term: Term, barrier: boolean): Promise<void> {
    const { publisher, propose, logger } = this.#deps;
    const mine = (): boolean => this.#state.name === 'activating' && this.#state.term === term;
    try {
      await (barrier ? propose(encodeMetadataRecords([])) : undefined);
      await this.#deps.clock.untilSettled?.();
      await this.#featureUpgrades.checkFirstRaise();
      if (!mine()) throw this.#refusal();
      this.#proposals.begin(publisher.image());
      const { clusterId, supported } = this.#options;
      await this.#proposals.execute({
        kind: 'activate',
        clusterId,
        mayLackEpochs: this.#mayLackEpochs,
        features: highestFeatureLevels(supported),
      });
      this.#mayLackEpochs = false;
      if (!mine()) throw this.#refusal();
    } catch (error) {
      if (error instanceof StartError) this.#deps.onFatal(error);
      else if (mine()) {
        // NOT_CONTROLLER deserves no warning: it only means that another node leads the quorum now.
        const level = isNotController(error) ? 'info' : 'warn';
        logger[level]('could not become the active controller', {
          term,
          error: errorMessageOf(error),
        });
        this.#deactivateAfterUncertainWrite(errorMessageOf(error));
      }
      throw error;
    }
    this.#state = { name: 'active', term };
    this.#activeGauge.set(1);
    const image = publisher.image();
    logger.info('became the active controller', { term, index: image.index });
    this.#sessions.activate();
    this.#preferredElections.onBecomeActive(image, this.#deps.clock.monotonicMs());
    this.#schedulePreferredElection();
    this.#firstElections.takeOver(image);
    this.#featureUpgrades.takeOver();
    this.#deps.balancer?.takeOver();
    this.#deps.degradations?.takeOver(image);
  }

  /** Waits until this node has finished becoming the active controller. Rejects at once on a standby. */
  async #untilActive(): Promise<void> {
    if (this.#state.name === 'active') return;
    if (this.#state.name === 'standby') throw this.#refusal();
    await this.#state.done;
  }

  #refusal(): Error {
    const known = this.#deps.publisher.controller();
    return notControllerError(known?.id === this.#options.nodeId ? undefined : known);
  }

  #stepDown(reason: string): void {
    const was = this.#state;
    this.#state = { name: 'standby' };
    this.#activeGauge.set(0);
    this.#preferredElectionTimer?.cancel();
    this.#preferredElectionTimer = undefined;
    this.#electingPreferred = false;
    this.#firstElections.stop();
    this.#featureUpgrades.stop();
    this.#deps.balancer?.stop();
    this.#proposals.end(reason);
    this.#sessions.deactivate(() => notControllerError(this.#deps.publisher.controller()));
    if (was.name === 'active') {
      this.#deps.logger.info('no longer the active controller', { term: was.term, reason });
    }
  }

  /**
   * Deactivates the controller after a write to the metadata log ended with an unknown outcome. If
   * this node is still the Raft leader, it soon reactivates the controller from the committed
   * metadata.
   */
  #deactivateAfterUncertainWrite(reason: string): void {
    if (this.#state.name === 'standby') return;
    this.#stepDown(reason);
    const leadership = this.#leadership;
    if (leadership?.isLeader !== true || this.#closed) return;
    this.#deps.timers.after(RESTART_DELAY_MS, () => {
      if (this.#leadership === leadership && this.#state.name === 'standby' && !this.#closed) {
        this.#activate(leadership.term, { barrier: true });
      }
    });
  }

  // --------------------------------------------------------------------------------------------- brokers

  async #register(
    request: RegisterBrokerRequest,
    caller: CallContext,
  ): Promise<{ readonly brokerEpoch: number }> {
    checkCallerMatchesClaimedNode(caller, request.brokerId);
    const id = checked('broker_id', () => realBroker(request.brokerId));
    const problem = validateBrokerRegistration(request);
    if (problem !== undefined) throw new ApiError('INVALID_REQUEST', `broker ${id}: ${problem}`);
    await this.#untilActive();
    const known = this.#deps.publisher.image().brokers.get(id);
    const predecessorGone =
      known === undefined || this.#sessions.isGone(known, request.peerAddress);
    return registerBrokerResponse(
      await this.#proposals.execute({
        ...request,
        kind: 'registerBroker',
        brokerId: id,
        predecessorGone,
        supportedFeatures: featuresFromWire(request.features),
      }),
    );
  }

  #openHeartbeatStream(
    stream: RpcStreamSender<HeartbeatReply>,
    caller: CallContext,
  ): StreamEvents<BrokerHeartbeat> {
    if (this.#state.name === 'standby') throw this.#refusal();
    const events = this.#sessions.open(stream);
    return {
      onMessage: (heartbeat) => {
        checkCallerMatchesClaimedNode(caller, heartbeat.brokerId);
        if (this.#state.name === 'active') {
          events.onMessage(heartbeat);
          this.#reviewBroker(heartbeat);
          return;
        }
        this.#untilActive().then(
          () => events.onMessage(heartbeat),
          () => stream.cancel(notControllerError(this.#deps.publisher.controller())),
        );
      },
      onEnd: (error) => events.onEnd(error),
    };
  }

  // ------------------------------------------------------------------------------------------- hand-back

  /** Decides from a heartbeat whether the broker is fit to lead. */
  #reviewBroker(heartbeat: BrokerHeartbeat): void {
    const image = this.#deps.publisher.image();
    const broker = image.brokers.get(named(heartbeat).brokerId);
    if (broker?.epoch !== heartbeat.brokerEpoch) return;
    this.#deps.degradations?.onHeartbeat(broker.id, heartbeat);
    const nowMs = this.#deps.clock.monotonicMs();
    if (this.#preferredElections.setSuspended(broker.id, heartbeat.addressPending, image, nowMs))
      this.#schedulePreferredElection();
  }

  #schedulePreferredElection(): void {
    this.#preferredElectionTimer?.cancel();
    this.#preferredElectionTimer = undefined;
    const dueMs = this.#preferredElections.nextDeadlineMs();
    if (dueMs === undefined || this.#electingPreferred || this.#state.name !== 'active') return;
    const waitMs = Math.max(0, dueMs - this.#deps.clock.monotonicMs());
    this.#preferredElectionTimer = this.#deps.timers.after(waitMs, () => this.#electPreferredNow());
  }

  #electPreferredNow(): void {
    const partitions = this.#preferredElections.due(this.#deps.clock.monotonicMs());
    if (partitions.length === 0) {
      this.#schedulePreferredElection();
      return;
    }
    this.#electingPreferred = true;
    this.#proposals.execute({ kind: 'handBack', partitions }).then(
      () => {
        this.#electingPreferred = false;
        this.#schedulePreferredElection();
      },
      // The election of preferred leaders fails only if this node is no longer the active
      // controller. Its successor then elects them.
      (error: unknown) => {
        this.#deps.logger.debug('returning leadership to preferred replicas was interrupted', {
          error: errorMessageOf(error),
        });
      },
    );
  }
}

function checked<Value>(field: string, read: () => Value): Value {
  try {
    return read();
  } catch (error) {
    throw new ApiError('INVALID_REQUEST', `${field}: ${errorMessageOf(error)}`);
  }
}

function realBroker(id: number): BrokerId {
  if (id < 0) throw new RangeError(`${id} is not a valid broker id`);
  return brokerId(id);
}

const named = (
  request: Pick<AlterPartitionsRequest, 'brokerId' | 'brokerEpoch'>,
): { brokerId: BrokerId; brokerEpoch: ReturnType<typeof brokerEpoch> } => ({
  brokerId: checked('broker_id', () => brokerId(request.brokerId)),
  brokerEpoch: checked('broker_epoch', () => brokerEpoch(request.brokerEpoch)),
});

const proposalsOf = (request: AlterPartitionsRequest): PartitionIsrProposal[] =>
  checked('partitions', () => request.partitions.map(proposalOf));

const proposalOf = (proposal: WireProposal): PartitionIsrProposal => ({
  topicId: uuid(proposal.topicId),
  partition: proposal.partition,
  leaderEpoch: leaderEpoch(proposal.leaderEpoch),
  partitionEpoch: partitionEpoch(proposal.partitionEpoch),
  keepsMove: proposal.keepsMove,
  isr: proposal.isr.map((member) => ({
    brokerId: brokerId(member.brokerId),
    brokerEpoch: brokerEpoch(member.brokerEpoch),
  })),
});
