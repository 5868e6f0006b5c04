/** The operator's calls to the balancer, on the active controller. */
import { checkedBrokerId } from '@relevo/base/checked-ids';
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { reasonsNotToStopBroker } from '@relevo/controller/balancer/can-stop';
import {
  cannotDecommissionError,
  checkDecommission,
} from '@relevo/controller/balancer/decommission';
import { BALANCE_GOAL_TOLERANCES } from '@relevo/controller/balancer/plan';
import type { PlannedMove } from '@relevo/controller/balancer/plan';
import { registeredBroker } from '@relevo/controller/brokers/broker-removal';
import { DEGRADED_BY_OPERATOR } from '@relevo/controller/brokers/degradation';
import { checkReassignmentThrottle } from '@relevo/controller/moves/move-commands';
import { estimateReassignmentsMs } from '@relevo/controller/moves/move-estimate';
import type { ReplicaMove } from '@relevo/controller/parts/assignment';
import type { MetadataDelta } from '@relevo/controller/replay';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import type {
  CanStopResponse,
  DecommissionBrokerRequest,
  MovePlan,
  RebalanceRequest,
} from '@relevo/rpc/gen/client/moves';
import { ControllerAdminService as methods } from '@relevo/rpc/gen/cluster/controller-admin';
import type { QuorumView } from '../metadata/cluster-description.ts';
import { VOTER_TIMEOUT_MS } from '@relevo/quorum/membership-reconciler';
import { Balancer, bytesToMove } from './balancer.ts';
import type { BalancerDeps, BalancerStatus } from './balancer.ts';
import { notControllerError } from './controller-errors.ts';
import type { ActiveControllerTask } from './controller-service.ts';

/**
 * How long a call waits for the brokers' load reports. A new controller has them after a second or
 * two.
 */
const REPORTS_WAIT_MS = 3000;
const REPORTS_LOOK_MS = 100;
/** The most admin calls that may wait for their turn to use the planner. */
const WAITING_MAX = 32;

export interface BalancerAdminDeps extends BalancerDeps {
  /** Resolves when a majority has confirmed that this node is still the active controller. */
  readonly confirmed: () => Promise<void>;
  readonly quorum: () => QuorumView;
  /** Returns the brokers whose IP address has changed, and for which DNS may still give the old one. */
  readonly addressesPending: () => ReadonlySet<BrokerId>;
  readonly topicDefaults: TopicSettings;
}

export class BalancerAdmin implements ActiveControllerTask {
  readonly #deps: BalancerAdminDeps;
  #balancer: Balancer | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #waiting = 0;

  constructor(deps: BalancerAdminDeps) {
    this.#deps = deps;
  }

  takeOver(): void {
    this.#balancer = new Balancer(this.#deps);
  }

  observe(delta: MetadataDelta): void {
    this.#balancer?.observe(delta);
  }

  stop(): void {
    this.#balancer?.stop();
    this.#balancer = undefined;
  }

  status(): BalancerStatus {
    if (this.#balancer === undefined) throw notControllerError(undefined);
    return this.#balancer.status();
  }

  routes(): RpcRoute[] {
    return [
      createRpcRoute(methods.rebalance, (request) =>
        this.#serialized((one) => this.#rebalance(one, request)),
      ),
      createRpcRoute(methods.decommissionBroker, (request) =>
        this.#serialized((balancer) => this.#decommission(balancer, request)),
      ),
      createRpcRoute(methods.planDecommission, (request) =>
        this.#serialized((balancer) =>
          this.#decommission(balancer, { ...request, cancel: false }, { isDryRun: true }),
        ),
      ),
      createRpcRoute(methods.degradeBroker, ({ brokerId, cancel }) =>
        this.#deps.execute({
          kind: 'degradeBroker',
          brokerId: checkedBrokerId(brokerId),
          degradation: cancel ? undefined : DEGRADED_BY_OPERATOR,
          isAutomatic: false,
        }),
      ),
      createRpcRoute(methods.canStop, ({ brokerId }) => this.#canStop(checkedBrokerId(brokerId))),
    ];
  }

  /**
   * Runs calls to the balancer one at a time. Otherwise two concurrent decommissions could each
   * plan to move replicas to the broker that the other one removes.
   */
  async #serialized(call: (balancer: Balancer) => Promise<MovePlan>): Promise<MovePlan> {
    const { confirmed, clock, timers } = this.#deps;
    if (this.#waiting >= WAITING_MAX) {
      throw new ApiError(
        'THROTTLED',
        `${WAITING_MAX} calls wait for the balancer: try again later`,
      );
    }
    const endMs = clock.monotonicMs() + REPORTS_WAIT_MS;
    const turn = this.#last.then(async () => {
      await confirmed();
      while (this.#balancer?.hasReports() === false && clock.monotonicMs() < endMs) {
        await sleep(timers, REPORTS_LOOK_MS);
      }
      if (this.#balancer === undefined) throw notControllerError(undefined);
      return call(this.#balancer);
    });
    this.#waiting++;
    this.#last = turn.catch(() => undefined).finally(() => this.#waiting--);
    return turn;
  }

  async #rebalance(balancer: Balancer, request: RebalanceRequest): Promise<MovePlan> {
    const { execute, bytesPerSecond, cancel } = request;
    checkReassignmentThrottle(bytesPerSecond);
    if (cancel && execute) {
      throw new ApiError(
        'INVALID_REQUEST',
        'a rebalance cannot be both executed and cancelled: choose one',
      );
    }
    if (cancel) {
      const change = { rebalance: 'none', bytesPerSecond: 0 } as const;
      await this.#deps.execute({ kind: 'alterBalancer', change });
      await this.#cancel(
        balancer,
        ({ reason }) => reason === 'balance' || reason === 'rack' || reason === 'disk',
      );
      const again =
        'balancer.mode is auto, so another rebalance may start: set it to suggest or off';
      return planOf([], balancer.mode === 'auto' ? [again] : []);
    }
    const { moves, obstacles, notes } = await balancer.plan({
      rebuilds: true,
      tolerances: BALANCE_GOAL_TOLERANCES,
    });
    const running = balancer.queue.running.size;
    if (execute && moves.length + running > 0) {
      const change = { rebalance: 'requested', bytesPerSecond } as const;
      await this.#deps.execute({ kind: 'alterBalancer', change });
    }
    if (execute) await this.#renewLimits(balancer);
    const { away, lost, areMany } = balancer.absences();
    const awaited = areMany ? [...away, ...lost] : away;
    const isIdle = this.#deps.image().balancer.rebalance === 'none' && balancer.mode !== 'auto';
    const all = [
      isIdle &&
        moves.length > 0 &&
        `balancer.mode is ${balancer.mode}, so these moves do not start by themselves`,
      running > 0 && `moves that are already running are not listed: ${running}`,
      ...awaited.map(
        (id) =>
          `broker ${id} is away, and rebalancing waits for it` +
          `${areMany ? '' : ' for balancer.lost.broker.delay.ms'}: start it, or decommission it`,
      ),
      ...obstacles.map(({ brokerId, text }) => `broker ${brokerId}: ${text}`),
      ...notes,
    ];
    return planOf(
      moves,
      all.filter((note) => note !== false),
      bytesPerSecond,
    );
  }

  async #decommission(
    balancer: Balancer,
    request: DecommissionBrokerRequest,
    { isDryRun = false } = {},
  ): Promise<MovePlan> {
    const { execute, votes } = this.#deps;
    const image = this.#deps.image();
    const brokerId = checkedBrokerId(request.brokerId);
    const wasRemoved = image.retiredDirectories.some((one) => one.brokerId === brokerId);
    if (wasRemoved && !image.brokers.has(brokerId) && !request.cancel) {
      return planOf([], [`broker ${brokerId} has already been decommissioned`]);
    }
    registeredBroker(image, brokerId);
    if (request.cancel) {
      await execute({ kind: 'decommissionBroker', brokerId, isActive: false });
      const leavesIt = ({ from, to }: ReplicaMove): boolean =>
        from.includes(brokerId) && !to.includes(brokerId);
      await this.#cancel(balancer, (move) => move.reason === 'decommission' && leavesIt(move));
      return planOf([], []);
    }
    const decommissioning = new Set([...image.decommissioning, brokerId]);
    const plan = await balancer.plan({ decommissioning, rebuilds: false, tolerances: undefined });
    const warning = votes().warningOfHandOver(brokerId, decommissioning);
    if (!image.decommissioning.has(brokerId)) {
      checkDecommission(image, plan, { brokerId, force: request.force });
      const problem = votes().problemWithHandOver(brokerId, decommissioning);
      if (problem !== undefined) throw cannotDecommissionError(brokerId, problem);
      if (!isDryRun) {
        await execute({ kind: 'decommissionBroker', brokerId, isActive: true });
        this.#deps.logger.info('decommissioning a broker', {
          broker: brokerId,
          ...(warning && { warning }),
        });
      }
    }
    return planOf(
      plan.moves.filter(({ from }) => from.includes(brokerId)),
      plan.obstacles
        .filter((one) => one.brokerId === brokerId)
        .map(({ text }) => text)
        .concat(warning ?? []),
    );
  }

  /**
   * Applies the current rate limit for rebalancing to the reassignments that the balancer has
   * already started.
   */
  async #renewLimits(balancer: Balancer): Promise<void> {
    const renewed = [...balancer.queue.running.values()].map(
      async ({ topic, partition, state: { move } }) => {
        if (move === undefined) return;
        const limit = balancer.limitFor(move.reason);
        if ((limit?.bytesPerSecond ?? 0) === move.bytesPerSecond) return;
        const partitions = [{ topic, partition, replicas: move.to, reason: move.reason }];
        await this.#deps.execute({ kind: 'alterMoves', partitions, limit });
      },
    );
    await Promise.all(renewed);
  }

  /**
   * Cancels the balancer's running reassignments that match `isWanted`. Those that cannot be
   * cancelled safely continue.
   */
  async #cancel({ queue }: Balancer, isWanted: (move: ReplicaMove) => boolean): Promise<void> {
    const partitions = [...queue.running.values()].flatMap(
      ({ topic, partition, state: { move } }) =>
        move !== undefined && isWanted(move)
          ? [{ topic, partition, replicas: [], reason: move.reason }]
          : [],
    );
    await this.#deps.execute({ kind: 'alterMoves', partitions });
  }

  async #canStop(id: BrokerId): Promise<CanStopResponse> {
    const { confirmed, quorum, topicDefaults } = this.#deps;
    await confirmed();
    const image = this.#deps.image();
    // Count a quorum voter as down if its broker is fenced. A killed node is fenced long before the
    // Raft quorum notices its silence.
    const voters = quorum().voters.map(({ id: voter, silentForMs }) => {
      const broker = image.brokers.get(checkedBrokerId(voter));
      const isGoing = broker !== undefined && (broker.fenced || broker.shuttingDown);
      return { id: voter, isUp: silentForMs >= 0 && silentForMs < VOTER_TIMEOUT_MS && !isGoing };
    });
    const reasons = reasonsNotToStopBroker(image, { id, voters, topicDefaults });
    for (const other of this.#deps.addressesPending()) {
      if (other !== id && image.brokers.get(other)?.fenced === false)
        reasons.push(`broker ${other} has a new IP address, and not all can reach it yet`);
    }
    return { canStop: reasons.length === 0, reasons };
  }
}

const planOf = (moves: readonly PlannedMove[], notes: readonly string[], limit = 0): MovePlan => ({
  moves,
  bytes: bytesToMove(moves),
  expectedMs: estimateReassignmentsMs(moves, limit),
  notes,
});
