/**
 * Runs the replica balancer on the active controller. In each round it plans if that is due, starts
 * as many moves (reassignments) as the concurrency limits allow, removes the decommissioned brokers
 * that are empty, and adds voters if the controller quorum lacks some. What it plans in each mode:
 *
 *   replicas of                │ auto                      │ suggest   │ off │ during a rebalance
 *   ───────────────────────────┼───────────────────────────┼───────────┼─────┼────────────────────
 *   decommissioned brokers     │ move                      │ move      │ move│ move
 *   lost brokers               │ move                      │ log a line│ stay│ move
 *   other brokers, if uneven   │ a rebalance starts        │ log a line│ stay│ move
 *
 * A rebalance is recorded in the metadata, and ends when a plan is empty. It waits while brokers come
 * and go. Plans are not recorded: a new controller makes its own.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { MoveQueue } from '@relevo/controller/balancer/move-queue';
import {
  BALANCE_GOAL_TOLERANCES,
  REBALANCE_TRIGGER_TOLERANCES,
  isBalancerMove,
  planBalancing,
  roundedBrokerDiskLoadOf,
} from '@relevo/controller/balancer/plan';
import type {
  EvacuationObstacle,
  BalancingPlan,
  BalancingPlanRequest,
  PlannedMove,
} from '@relevo/controller/balancer/plan';
import { OfflineBrokerTracker } from '@relevo/controller/balancer/presence';
import type { OfflineBrokers } from '@relevo/controller/balancer/presence';
import type { ClusterLoad } from '@relevo/controller/brokers/cluster-load';
import type { SharedReassignmentRateLimit } from '@relevo/controller/commands';
import { isBrokerEligibleToLead } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import type { ReassignmentReason } from '@relevo/controller/parts/assignment';
import { defaultBalancerMode } from '@relevo/controller/parts/balancer';
import type { BalancerMetadata } from '@relevo/controller/parts/balancer';
import type { MetadataDelta } from '@relevo/controller/replay';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import type { LiveNodeSettings } from '../config/live-node-settings.ts';
import type { VoterChanges } from './voter-changes.ts';
import { isNotController, notControllerError } from './controller-errors.ts';
import type { ControllerService } from './controller-service.ts';

const ROUND_GAP_MS = 500;
/**
 * The delay before the balancer runs again after a reassignment has finished. It lets one run
 * handle all reassignments that finish at about the same time.
 */
const NEXT_ROUND_MS = 20;
/** The balancer regards the cluster as stable once no broker has started or stopped for this long. */
const SETTLED_MS = 5000;
/**
 * How long the balancer waits after reassignments before it plans again or unregisters an emptied
 * broker. This gives brokers time to report their new sizes, and clients time to find the new
 * leaders.
 */
const QUIET_MS = 2000;
/** How often the balancer checks for imbalance even if the metadata is unchanged, because partitions grow. */
const REVIEW_MS = 30_000;
/** Planning visits every replica, so the delay before replanning grows with their number: 30 s for 300,000. */
const QUIET_MS_PER_REPLICA = 0.1;
/** Planning yields to the event loop after visiting this many replicas and brokers, which takes about 1 ms. */
const SLICE_STEPS = 5000;

export interface BalancerDeps extends Pick<InjectableIoPorts, 'clock' | 'timers' | 'logger'> {
  readonly execute: ControllerService['execute'];
  readonly image: () => ClusterImage;
  readonly load: ClusterLoad;
  readonly settings: LiveNodeSettings;
  readonly topicDefaults: TopicSettings;
  readonly votes: () => VoterChanges;
}

export interface BalancerStatus {
  /** The number of reassignments that the balancer has planned but not started. */
  readonly waiting: number;
  readonly waitingBytes: number;
  /**
   * The brokers that are being decommissioned, with the number of replicas left on each. `stalled`
   * says why one makes no progress, or is empty.
   */
  readonly decommissions: readonly { brokerId: BrokerId; replicas: number; stalled: string }[];
  readonly rebalancing: boolean;
  readonly balancerMode: string;
}

/**
 * Plans and starts replica moves. An instance lives as long as its node is the active controller.
 */
export class Balancer {
  readonly queue: MoveQueue;
  readonly #deps: BalancerDeps;
  readonly #presence: OfflineBrokerTracker;
  /**
   * The `balancer.mode` and the brokers' states when the current plan was made, as JSON. The plan
   * is discarded if they change.
   */
  #planInputs = '';
  #planAtMs = 0;
  /** A fingerprint of the metadata and disk usage when a rebalance was last found to be unnecessary. */
  #lastFingerprint = '';
  /** Counts the metadata changes that affect balancing, so that planning can be skipped if there were none. */
  #changes = 0;
  #blockers: readonly EvacuationObstacle[] = [];
  /** The last logged message of each kind, such as `obstacles`, so that the same message is not logged again. */
  readonly #lastLogged = new Map<string, string>();
  readonly #emptySinceMs = new Map<BrokerId, number>();
  #isChangingVoters = false;
  /** The timer for the balancer's next run; undefined during a run. */
  #timer: TimerHandle | undefined;
  #gapMs = ROUND_GAP_MS;
  #isStopped = false;

  constructor(deps: BalancerDeps) {
    this.#deps = deps;
    this.queue = new MoveQueue(deps.image());
    this.#presence = new OfflineBrokerTracker(deps.image(), deps.clock.monotonicMs());
    this.#schedule();
  }

  observe(delta: MetadataDelta): void {
    const nowMs = this.#deps.clock.monotonicMs();
    this.#presence.observe(delta, nowMs);
    this.queue.observe(delta);
    this.#changes +=
      delta.partitions.length +
      delta.reconfiguredTopics.length +
      delta.removedTopics.length +
      delta.purgedTopics.length +
      delta.brokers.length;
    const isChanged = delta.partitions.some(
      ({ before, after }) => before?.replicas !== after.replicas,
    );
    if (!isChanged && delta.purgedTopics.length === 0) return;
    let replicas = 0;
    for (const count of this.#deps.image().replicaCounts.values()) replicas += count.replicas;
    const quietMs = Math.max(QUIET_MS, replicas * QUIET_MS_PER_REPLICA);
    this.#planAtMs = Math.min(this.#planAtMs, nowMs + quietMs);
    if (this.queue.waiting.length === 0 || this.#gapMs === NEXT_ROUND_MS) return;
    this.#gapMs = NEXT_ROUND_MS;
    if (this.#timer !== undefined) this.#schedule();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  get mode(): 'auto' | 'suggest' | 'off' {
    const { settings, image } = this.#deps;
    return settings.current['balancer.mode'] ?? defaultBalancerMode(image().balancer);
  }

  absences(): OfflineBrokers {
    const { image, settings, clock } = this.#deps;
    const delayMs = settings.current['balancer.lost.broker.delay.ms'];
    return this.#presence.absences(image(), delayMs, clock.monotonicMs());
  }

  /**
   * Whether the balancer can start planning: all live brokers have reported their disk usage, or
   * they have had enough time to do so.
   */
  hasReports(): boolean {
    const image = this.#deps.image();
    const isKnown = (id: BrokerId): boolean => this.#deps.load.broker(id) !== undefined;
    return (
      [...image.brokers.keys()].every((id) => !isBrokerEligibleToLead(image, id) || isKnown(id)) ||
      this.#isSettled()
    );
  }

  status(): BalancerStatus {
    const { waiting } = this.queue;
    const { decommissioning, balancer } = this.#deps.image();
    return {
      rebalancing: balancer.rebalance !== 'none',
      balancerMode: this.mode,
      waiting: waiting.length,
      waitingBytes: bytesToMove(waiting),
      decommissions: [...decommissioning].map((brokerId) => {
        const replicas = this.#presence.replicasOn(brokerId);
        const stalled =
          replicas === 0
            ? this.#deps.votes().problemWithHandOver(brokerId, decommissioning)
            : this.#blockers.find((one) => one.brokerId === brokerId)?.text;
        return { brokerId, replicas, stalled: stalled ?? '' };
      }),
    };
  }

  /**
   * Returns the rate limit for a reassignment that the balancer starts for `reason`. Decommissions,
   * and the automatic replacement of a lost broker's replicas, are not limited.
   */
  limitFor(reason: ReassignmentReason): SharedReassignmentRateLimit | undefined {
    if (reason === 'decommission' || (reason === 'lost-broker' && this.mode === 'auto')) return;
    return { id: 'rebalance', bytesPerSecond: this.#deps.image().balancer.bytesPerSecond };
  }

  /**
   * Makes a plan, and yields to the event loop between slices of that work. Rejects with
   * NOT_CONTROLLER if the balancer is stopped meanwhile.
   */
  async plan(
    request: Pick<BalancingPlanRequest, 'rebuilds' | 'tolerances'> & Partial<BalancingPlanRequest>,
  ): Promise<BalancingPlan> {
    const { load, timers, topicDefaults } = this.#deps;
    const image = this.#deps.image();
    const { lost, areMany } = this.absences();
    const { decommissioning } = image;
    const steps = planBalancing({
      image,
      load,
      topicDefaults,
      decommissioning,
      lost: new Set(areMany ? [] : lost),
      ...request,
    });
    for (let taken = 0, next = steps.next(); ; next = steps.next()) {
      if (this.#isStopped) throw notControllerError(undefined);
      if (next.done === true) return next.value;
      if ((taken += next.value) < SLICE_STEPS) continue;
      taken = 0;
      await sleep(timers, 0);
    }
  }

  #isSettled(): boolean {
    return this.#deps.clock.monotonicMs() - this.#presence.changedMs >= SETTLED_MS;
  }

  #schedule(): void {
    this.#timer?.cancel();
    if (this.#isStopped) return;
    this.#timer = this.#deps.timers.after(this.#gapMs, () => {
      this.#timer = undefined;
      this.#gapMs = ROUND_GAP_MS;
      this.#round()
        .catch((error: unknown) => this.#logRunFailure(error))
        .finally(() => this.#schedule());
    });
  }

  async #round(): Promise<void> {
    const { image, clock } = this.#deps;
    const { mode } = this;
    const { lost, away, areMany } = this.absences();
    if (lost.join() !== image().balancer.lost.join()) await this.#record({ lost });
    if (mode !== 'auto' && image().balancer.rebalance === 'automatic')
      await this.#setRebalanceState('none');
    const { balancer, decommissioning, brokers } = image();
    const isCalm =
      !areMany && away.length === 0 && (balancer.rebalance === 'requested' || this.#isSettled());
    const serving = [...brokers.keys()].filter((id) => isBrokerEligibleToLead(image(), id));
    const premises = JSON.stringify([
      mode,
      balancer,
      [...decommissioning],
      serving,
      areMany,
      isCalm,
    ]);
    if (premises !== this.#planInputs) {
      this.#planInputs = premises;
      this.queue.waiting = [];
      this.#planAtMs = 0;
    }
    const isDue = this.queue.waiting.length === 0 && clock.monotonicMs() >= this.#planAtMs;
    if (isDue && this.hasReports()) {
      this.#planAtMs = clock.monotonicMs() + REVIEW_MS;
      await this.#planMoves(isCalm, serving);
    }
    await this.#start();
    for (const id of this.#emptySinceMs.keys()) {
      if (!image().decommissioning.has(id)) this.#emptySinceMs.delete(id);
    }
    for (const id of image().decommissioning) await this.#retire(id);
    this.#changeVoters(() => this.#deps.votes().fillVacancy());
  }

  async #planMoves(isCalm: boolean, serving: readonly BrokerId[]): Promise<void> {
    const { mode, queue } = this;
    const { balancer, decommissioning } = this.#deps.image();
    const isRebalancing = balancer.rebalance !== 'none';
    const balances = isRebalancing && isCalm;
    const rebuilds = mode === 'auto' || isRebalancing;
    const { moves, obstacles } =
      balances || decommissioning.size + balancer.lost.length > 0
        ? await this.plan({ rebuilds, tolerances: balances ? BALANCE_GOAL_TOLERANCES : undefined })
        : { moves: [], obstacles: [] };
    queue.waiting = moves;
    this.#blockers = obstacles.filter(({ kind }) => kind !== 'racks');
    const stuck = this.#blockers
      .map(({ brokerId, text }) => `broker ${brokerId}: ${text}`)
      .join('; ');
    if (this.#isNewMessage('obstacles', stuck))
      this.#deps.logger.warn('replicas cannot move', { why: stuck });
    if (moves.length > 0) this.#deps.logger.info('the balancer moves replicas', summaryOf(moves));
    if (moves.length + queue.running.size > 0 || !isCalm) return;
    if (isRebalancing) return this.#setRebalanceState('none');
    if (mode === 'off') return;
    const { load, topicDefaults } = this.#deps;
    const loads = serving.map((id) => roundedBrokerDiskLoadOf(load.broker(id)));
    const inputs = JSON.stringify([this.#changes, this.#planInputs, topicDefaults, loads]);
    if (inputs === this.#lastFingerprint) return;

    // If a broker has no replicas, as when it is new, tolerate less imbalance in replica counts
    // than usual. Otherwise the cluster might count as balanced, and that broker would stay empty.
    const isNew = (id: BrokerId): boolean => this.#presence.replicasOn(id) === 0;
    const tolerances = serving.some(isNew)
      ? { ...REBALANCE_TRIGGER_TOLERANCES, count: BALANCE_GOAL_TOLERANCES.count }
      : REBALANCE_TRIGGER_TOLERANCES;
    const wanted = (await this.plan({ rebuilds: true, tolerances })).moves;
    if (mode === 'auto' && wanted.length > 0) return this.#setRebalanceState('automatic');
    this.#lastFingerprint = inputs;
    const { reasons } = summaryOf(wanted);
    if (!this.#isNewMessage('suggestion', reasons.join())) return;
    const advice = 'see the moves with "relevo cluster rebalance", and start them with --execute';
    this.#deps.logger.info('the balancer suggests moves', { reasons, do: advice });
  }

  async #start(): Promise<void> {
    const { execute, load, settings } = this.#deps;
    const image = this.#deps.image();
    const taken = this.queue.take(image, load, settings.current['balancer.moves.per.broker']);
    const started = taken.map(async ({ topicId, topic, partition, to, reason }) => {
      const move = image.storedTopics.get(topicId)?.partitions[partition]?.move;
      // If the balancer changes the target of a reassignment that a user started, the reassignment
      // keeps its original reason and rate limit.
      const users = move !== undefined && !isBalancerMove(move) ? move : undefined;
      await execute({
        kind: 'alterMoves',
        partitions: [{ topicId, topic, partition, replicas: to, reason: users?.reason ?? reason }],
        limit: users
          ? { id: users.limitId, bytesPerSecond: users.bytesPerSecond }
          : this.limitFor(reason),
        keepReplicationFactor: !move,
      });
    });
    await Promise.all(started);
  }

  async #retire(brokerId: BrokerId): Promise<void> {
    const { clock, execute } = this.#deps;
    const votes = this.#deps.votes();
    const { brokers, decommissioning } = this.#deps.image();
    const isEmpty = this.#presence.replicasOn(brokerId) === 0;
    if (!isEmpty) this.#emptySinceMs.delete(brokerId);
    else if (!this.#emptySinceMs.has(brokerId))
      this.#emptySinceMs.set(brokerId, clock.monotonicMs());
    if (!votes.hasVote(brokerId)) {
      const emptyMs = clock.monotonicMs() - (this.#emptySinceMs.get(brokerId) ?? Infinity);
      if (emptyMs >= QUIET_MS) await execute({ kind: 'retireBroker', brokerId });
      return;
    }
    // A broker that is being decommissioned stays a quorum voter until it has no replicas left. If
    // it is fenced, replace it as a voter at once, because a dead voter lowers the fault tolerance.
    if (!isEmpty && brokers.get(brokerId)?.fenced !== true) return;
    if (votes.problemWithHandOver(brokerId, decommissioning) !== undefined) return;
    const isWanted = (): boolean => this.#deps.image().decommissioning.has(brokerId);
    this.#changeVoters(() => votes.handOver(brokerId, decommissioning, isWanted));
  }

  /**
   * Starts a change of the voters in the background, unless one is running. The balancer does not
   * wait for it, because a node may take seconds to catch up.
   */
  #changeVoters(change: () => Promise<void>): void {
    if (this.#isChangingVoters) return;
    this.#isChangingVoters = true;
    change()
      .catch((error: unknown) => this.#logRunFailure(error))
      .finally(() => (this.#isChangingVoters = false));
  }

  async #setRebalanceState(rebalance: 'none' | 'automatic'): Promise<void> {
    await this.#record({ rebalance, bytesPerSecond: 0 });
    this.#deps.logger.info(rebalance === 'none' ? 'the rebalance has ended' : 'a rebalance begins');
  }

  async #record(change: Partial<BalancerMetadata>): Promise<void> {
    const ifRebalance = this.#deps.image().balancer.rebalance;
    await this.#deps.execute({ kind: 'alterBalancer', change, ifRebalance });
  }

  #isNewMessage(subject: string, text: string): boolean {
    const isSame = text === (this.#lastLogged.get(subject) ?? '');
    this.#lastLogged.set(subject, text);
    return !isSame && text !== '';
  }

  /** Logs an error that has ended a run of the balancer. The next run will try again. */
  #logRunFailure(error: unknown): void {
    const { logger } = this.#deps;
    if (error instanceof ApiError || isNotController(error))
      logger.debug('the balancer was interrupted', { error: errorMessageOf(error) });
    // Only log an unexpected error. The cluster works without the balancer, while throwing would
    // crash this controller, and then each controller that takes over.
    else logger.error('the balancer has failed', { error });
  }
}

export const bytesToMove = (moves: readonly PlannedMove[]): number =>
  moves.reduce((sum, { bytes }) => sum + bytes, 0);

const summaryOf = (
  moves: readonly PlannedMove[],
): { moves: number; bytes: number; reasons: string[] } => ({
  moves: moves.length,
  bytes: bytesToMove(moves),
  reasons: [...new Set(moves.map(({ reason }) => reason))].sort(),
});
