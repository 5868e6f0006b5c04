/**
 * Keeps a node's `ClusterClock` at the cluster's time. In each *round* it reads the clocks of all
 * other nodes, and decides by the rules in README.md. A new round replaces one that is running.
 */
import { isFutureDate } from '@relevo/base/future-dates';
import { brokerId } from '@relevo/base/ids';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import { createRpcRoute } from '@relevo/base/ports';
import type { InjectableIoPorts, RpcRoute, TimerHandle } from '@relevo/base/ports';
import { DiscoveryService } from '@relevo/rpc/gen/cluster/discovery';
import type { ReadClockRequest, ReadClockResponse } from '@relevo/rpc/gen/cluster/discovery';
import type { NodeComponent } from '../component.ts';
import type { MetadataPublisher } from '../metadata/metadata-publisher.ts';
import type { PeerNodeClient } from '../metadata/peer-node-client.ts';
import type { SkewedMachineClock } from '../peers/calls/inspection.ts';
import type { ClusterClock } from './cluster-clock.ts';
import {
  CLOCK_TOLERANCE_MS,
  CLOCK_VOTE_NODES_MIN,
  clocksAgree,
  lastMajorityConfirmedTime,
  majorityTime,
} from './vote.ts';
import type { ClockReading } from './vote.ts';
import { ClockSkewMonitor } from './clock-skew-monitor.ts';

const ROUND_INTERVAL_MS = 30_000;
const UNSETTLED_INTERVAL_MS = 1000;
const ANSWER_MS = 2000;
/** A reading is discarded if its call took longer, as in a frozen process, because it is too imprecise. */
const ROUND_TRIP_MAX_MS = CLOCK_TOLERANCE_MS / 2;
/** An unsettled node waits this long for a majority, and then believes its machine. */
const MAJORITY_WAIT_MS = 5000;
/** A node that is no broker, and hears of no other node, has nobody to serve. So it waits longer. */
const LONELY_WAIT_MS = 60_000;
/** It also tries this many rounds, because one stall of its event loop can outlast that wait. */
const MAJORITY_ROUNDS_MIN = 3;

export interface ClockSynchronizerDeps
  extends OverloadTimeoutScalerDeps, Pick<InjectableIoPorts, 'timers' | 'logger' | 'metrics'> {
  readonly clock: ClusterClock;
  readonly publisher: MetadataPublisher;
  readonly otherNodes: Pick<PeerNodeClient, 'addresses' | 'call'>;
}

export interface ClockSynchronizerOptions {
  /** Whether all nodes run in this process. They then have one clock, so there is nobody to ask. */
  readonly sharesClock?: boolean;
}

interface Round {
  readonly others: ReadonlyMap<number, string>;
  readonly hostOriginMs: number;
  readonly readings: ClockReading[];
  /** The nodes that have answered, also older ones that cannot tell their time. */
  readonly answered: Set<number>;
  /** The nodes whose answers took too long to be of use. */
  readonly late: Set<number>;
}

export class ClockSynchronizer implements NodeComponent {
  readonly name = 'timekeeper';
  readonly #nodeId: number;
  readonly #deps: ClockSynchronizerDeps;
  readonly #sharesClock: boolean;
  readonly #wrongClocks: ClockSkewMonitor;
  /** The running round, or else the last one. */
  #round: Round | undefined;
  #isAsking = false;
  /** Whether another round should follow the running one at once. */
  #isOutdated = false;
  #timer: TimerHandle | undefined;
  #isRunning = false;
  /** Whether this node's metadata has reached the term of an active controller, and so lists all nodes. */
  #knowsNodes = false;
  #brokerCount = 0;
  /** Whether another node has asked for the time since this one's was last settled. */
  #wasAsked = false;
  /** The latest time that a controller has recorded in the metadata. */
  #recordedMs = 0;
  /** Whether a majority has agreed on the clock's time. */
  #isConfirmed = false;
  /** The unbroken series of rounds that have reached the controller, but left the time unsettled. */
  #failures: { readonly sinceMs: number; rounds: number } | undefined;
  /** The last known origin of each other machine's clock. */
  readonly #seenOriginsMs = new Map<number, number>();

  constructor(
    nodeId: number,
    deps: ClockSynchronizerDeps,
    { sharesClock = false }: ClockSynchronizerOptions,
  ) {
    this.#nodeId = nodeId;
    this.#deps = deps;
    this.#sharesClock = sharesClock;
    this.#wrongClocks = new ClockSkewMonitor(nodeId, deps);
    deps.clock.onJump((byMs) => this.#jumped(byMs));
    if (sharesClock) this.#trustHostClock();
    else deps.publisher.onController(() => this.imageChanged());
  }

  /** The clocks that differed from this node's time in the last round. */
  get wrongClocks(): readonly SkewedMachineClock[] {
    return this.#wrongClocks.current;
  }

  routes(): RpcRoute[] {
    return [
      createRpcRoute(DiscoveryService.readClock, (request) =>
        Promise.resolve(this.#handleReadClock(request)),
      ),
    ];
  }

  start(): void {
    this.#isRunning = !this.#sharesClock;
    this.#beginRound();
  }

  /** Asks again when this node learns which nodes there are, and when their number changes. */
  imageChanged(): void {
    const { publisher } = this.#deps;
    const { term, brokers, lastRun } = publisher.image();
    this.#compareWith(lastRun?.ranMs ?? 0);
    const hasOtherBrokers = brokers.size !== this.#brokerCount;
    this.#brokerCount = brokers.size;
    if (!this.#knowsNodes && term >= (publisher.controller()?.term ?? Infinity)) {
      this.#knowsNodes = true;
      this.#beginRound();
    } else if (this.#knowsNodes && hasOtherBrokers) this.#askSoon();
  }

  stop(): void {
    this.#isRunning = false;
    this.#round = undefined;
    this.#timer?.cancel();
  }

  #handleReadClock(caller: ReadClockRequest): ReadClockResponse {
    const { clock, otherNodes } = this.#deps;
    this.#wasAsked = !clock.isSettled();
    // A caller that is new, or whose clock has moved, may change the vote.
    const originMs = caller.hostMs - clock.monotonicMs();
    const seenMs = this.#seenOriginsMs.get(caller.nodeId);
    const isNews = seenMs === undefined || !clocksAgree(seenMs, originMs);
    if (isNews && otherNodes.addresses().has(caller.nodeId)) {
      this.#seenOriginsMs.set(caller.nodeId, originMs);
      this.#askSoon();
    }
    const timeMs = clock.wallMs();
    return {
      nodeId: this.#nodeId,
      hostMs: clock.host.wallMs(),
      confirmedMs: this.#isConfirmed ? timeMs : 0,
    };
  }

  #jumped(byMs: number): void {
    const { logger, otherNodes, timers } = this.#deps;
    if (this.#sharesClock) return this.#trustHostClock();
    if (this.#knowsNodes && otherNodes.addresses().size + 1 < CLOCK_VOTE_NODES_MIN)
      this.#trustHostClock();
    logger.warn("this machine's clock has jumped, or the machine has slept", {
      byMs: Math.round(byMs),
    });
    // Forget the running round, whose readings may be from before a sleep.
    this.#round = undefined;
    timers.soon(() => this.#beginRound());
  }

  /** Doubts the time if a controller has just recorded a later one: both clocks may have stood still. */
  #compareWith(recordedMs: number): void {
    const { clock, otherNodes } = this.#deps;
    if (recordedMs === this.#recordedMs) return;
    this.#recordedMs = recordedMs;
    if (!this.#isRunning || !clock.isSettled() || !isFutureDate(recordedMs, clock.wallMs())) return;
    if (otherNodes.addresses().size + 1 < CLOCK_VOTE_NODES_MIN) return;
    this.#isConfirmed = false;
    clock.unsettle();
    this.#beginRound();
  }

  #askSoon(): void {
    if (this.#isAsking) this.#isOutdated = true;
    else this.#beginRound();
  }

  #beginRound(): void {
    if (!this.#isRunning) return;
    const round: Round = {
      others: this.#deps.otherNodes.addresses(),
      hostOriginMs: this.#ownReading().hostOriginMs,
      readings: [],
      answered: new Set(),
      late: new Set(),
    };
    this.#timer?.cancel();
    this.#round = round;
    this.#isAsking = true;
    this.#isOutdated = false;
    const calls = [...round.others].map(([id, address]) => this.#ask(round, id, address));
    void Promise.all(calls).then(() => this.#endRound(round));
  }

  async #ask(round: Round, nodeId: number, address: string): Promise<void> {
    const { clock, otherNodes } = this.#deps;
    const request = { nodeId: this.#nodeId, hostMs: clock.host.wallMs() };
    const sentMs = clock.monotonicMs();
    const timeoutMs = overloadAdjustedTimeoutMs(this.#deps, ANSWER_MS);
    const answer = await otherNodes.call(address, DiscoveryService.readClock, request, timeoutMs);
    if (answer === 'silent' || answer.nodeId !== nodeId) return;
    const roundTripMs = clock.monotonicMs() - sentMs;
    if (roundTripMs > ROUND_TRIP_MAX_MS) return void round.late.add(nodeId);
    const readAtMs = sentMs + roundTripMs / 2;
    const hostOriginMs = answer.hostMs - readAtMs;
    const confirmedOriginMs = answer.confirmedMs === 0 ? undefined : answer.confirmedMs - readAtMs;
    round.answered.add(nodeId);
    round.readings.push({ nodeId, hostOriginMs, confirmedOriginMs });
    this.#seenOriginsMs.set(nodeId, hostOriginMs);
    // Do not wait for frozen nodes once a majority has answered.
    if (clock.isSettled() || round !== this.#round) return;
    const own = this.#ownReading();
    if (!clocksAgree(own.hostOriginMs, round.hostOriginMs)) return;
    const originMs = this.#majorityOf(round, own);
    if (originMs !== undefined) this.#confirm(originMs, own);
  }

  #endRound(round: Round): void {
    const { clock, timers } = this.#deps;
    const wasSettled = clock.isSettled();
    if (round !== this.#round) return;
    const own = this.#ownReading();
    if (!clocksAgree(own.hostOriginMs, round.hostOriginMs)) return this.#beginRound();

    const originMs = this.#majorityOf(round, own) ?? lastMajorityConfirmedTime(own, round.readings);
    if (originMs !== undefined) this.#confirm(originMs, own);
    else if (!wasSettled && this.#hasAskedEnough(round, own)) this.#trustHostClock();
    if (clock.isSettled())
      this.#wrongClocks.review([own, ...round.readings], clock.originMs, this.#isConfirmed);

    this.#isAsking = false;
    if (this.#isOutdated) return this.#beginRound();
    const waitMs = this.#awaitsMajority(round) ? UNSETTLED_INTERVAL_MS : ROUND_INTERVAL_MS;
    this.#timer = timers.after(waitMs, () => this.#beginRound());
  }

  /** Whether the time is unsettled, or is only a guess that nodes which are missing could correct. */
  #awaitsMajority({ others, answered }: Round): boolean {
    if (!this.#deps.clock.isSettled()) return true;
    const canVote = others.size + 1 >= CLOCK_VOTE_NODES_MIN;
    return canVote && !this.#isConfirmed && answered.size < others.size;
  }

  /** Without the cluster's metadata, the nodes that this one knows may be only a few of all. */
  #majorityOf(round: Round, own: ClockReading): number | undefined {
    if (!this.#knowsNodes) return undefined;
    return majorityTime(own, round.readings, round.others.size + 1);
  }

  /** Whether an unsettled node should stop waiting for a majority, after this round without one. */
  #hasAskedEnough({ others, answered, late, readings }: Round, own: ClockReading): boolean {
    const { clock, publisher } = this.#deps;
    const controllerId = publisher.controller()?.id ?? -1;
    const hasController = [own.nodeId, ...answered, ...late].includes(controllerId);
    if (!this.#knowsNodes || !hasController) {
      this.#failures = undefined;
      return false;
    }
    const nodeCount = others.size + 1;
    if (nodeCount < CLOCK_VOTE_NODES_MIN || answered.size === others.size) return true;
    const isUnanimous = readings.every(({ hostOriginMs }) =>
      clocksAgree(hostOriginMs, own.hostOriginMs),
    );
    if (isUnanimous && answered.size + 1 > nodeCount / 2) return true;
    const failures = (this.#failures ??= { sinceMs: clock.monotonicMs(), rounds: 0 });
    failures.rounds++;
    const waitedMs = clock.monotonicMs() - failures.sinceMs;
    const isBroker = publisher.image().brokers.has(brokerId(this.#nodeId));
    if (!isBroker && answered.size === 0 && !this.#wasAsked) return waitedMs >= LONELY_WAIT_MS;
    return failures.rounds >= MAJORITY_ROUNDS_MIN && waitedMs >= MAJORITY_WAIT_MS;
  }

  #confirm(originMs: number, own: ClockReading): void {
    this.#isConfirmed = true;
    this.#failures = undefined;
    this.#wasAsked = false;
    this.#deps.clock.settle(originMs, own.hostOriginMs);
  }

  #trustHostClock(): void {
    const { hostOriginMs } = this.#ownReading();
    this.#isConfirmed = false;
    this.#failures = undefined;
    this.#wasAsked = false;
    this.#deps.clock.settle(hostOriginMs, hostOriginMs);
  }

  #ownReading(): ClockReading {
    const { clock } = this.#deps;
    return {
      nodeId: this.#nodeId,
      hostOriginMs: clock.host.wallMs() - clock.monotonicMs(),
      confirmedOriginMs: this.#isConfirmed ? clock.originMs : undefined,
    };
  }
}
