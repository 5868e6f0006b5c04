/**
 * Stores plans under their idempotency keys. All swaps of one event-loop turn that go to the same
 * broker share one call, whoever has asked for them. That call is made once. A swap that it
 * does not settle is repeated alone, with retries, and so gets an error of its own.
 */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import type { IdempotencyKeyCalls } from '@relevo/coordination/idempotency/key-shard';
import type { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { defineSwapKeyedSendPlans } from '@relevo/node/peers/keyed-send-calls';
import type {
  PlanSwap,
  SwapKeyedSendPlansCall,
  SwapPlansRequest,
  SwapPlansResponse,
} from '@relevo/node/peers/keyed-send-calls';
import { withFailoverRetries } from '../core/failover-retries.ts';
import type { RetryDeps } from '../core/failover-retries.ts';
import { EventLoopTurnBatcher } from './turn-batcher.ts';

/** With these limits a call fits into a message. A longer plan is stored alone. */
const [SWAPS_PER_CALL_MAX, PLAN_LENGTH_MAX] = [1_000, 4_096];
/** This is a little longer than a coordinator waits for its replicas. */
const DEADLINE_MS = 6_000;

interface Waiting {
  readonly swap: PlanSwap;
  readonly resolve: (value: string | Promise<string>) => void;
}

export interface IdempotentSendPlanWriterDeps extends RetryDeps {
  readonly image: () => ClusterImage;
  readonly brokerCalls: InterBrokerCalls;
  readonly keys: Pick<
    InternalTopicCoordinatorRouter<IdempotencyKeyCalls>,
    'topic' | 'partitionOf' | 'call' | 'callAllHere'
  >;
}

export class IdempotentSendPlanWriter {
  readonly #deps: IdempotentSendPlanWriterDeps;
  readonly #call: SwapKeyedSendPlansCall;
  /** The swaps of this turn, by the broker that coordinates their keys. */
  readonly #batchers = new Map<BrokerId, EventLoopTurnBatcher<Waiting>>();

  constructor(deps: IdempotentSendPlanWriterDeps) {
    this.#deps = deps;
    this.#call = defineSwapKeyedSendPlans(deps.brokerCalls, (request) => this.#serve(request));
  }

  /** Works like `swap` of `IdempotencyKeyCalls`, and retries through a failover. */
  swap(swap: PlanSwap): Promise<string> {
    const { keys } = this.#deps;
    const broker = keys.topic?.partitions[keys.partitionOf(swap.key) ?? 0]?.leader ?? NO_BROKER;
    const length = Math.max(swap.value.length, swap.expected?.length ?? 0);
    if (broker === NO_BROKER || length > PLAN_LENGTH_MAX) return this.#swapAlone(swap);
    const gatherer = this.#batchers.get(broker) ?? this.#newBatcher(broker);
    return new Promise((resolve) => gatherer.add({ swap, resolve }));
  }

  #newBatcher(broker: BrokerId): EventLoopTurnBatcher<Waiting> {
    const gatherer = new EventLoopTurnBatcher<Waiting>(this.#deps.timers, async (all) => {
      for (let at = 0; at < all.length; at += SWAPS_PER_CALL_MAX)
        void this.#send(broker, all.slice(at, at + SWAPS_PER_CALL_MAX));
    });
    this.#batchers.set(broker, gatherer);
    return gatherer;
  }

  async #send(broker: BrokerId, all: readonly Waiting[]): Promise<void> {
    const request = { id: 0, swaps: all.map(({ swap }) => swap) };
    const response = await this.#call(broker, request, DEADLINE_MS).catch((error: unknown) => {
      if (!(error instanceof ApiError)) throw error;
    });
    all.forEach(({ swap, resolve }, at) => {
      const answer = response?.answers[at];
      resolve(answer?.isRefused === false ? (answer.other ?? swap.value) : this.#swapAlone(swap));
    });
  }

  #swapAlone(swap: PlanSwap): Promise<string> {
    const deps = this.#deps;
    return withFailoverRetries(deps, () => deps.keys.call(swap.key, 'swap', swap));
  }

  async #serve({ id, swaps }: SwapPlansRequest): Promise<SwapPlansResponse> {
    const values = await this.#deps.keys.callAllHere('swap', swaps, (swap) => swap.key);
    const answers = values.map((value, at) => ({
      isRefused: value === undefined,
      other: value === swaps[at]?.value ? undefined : value,
    }));
    return { id, answers };
  }
}
