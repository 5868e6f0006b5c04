/**
 * Under a rate limit, partition leaders must know whether a worker's topics are priorities. SDKs up
 * to 0.3 say so only on their `Join` stream, which can be at any broker. So a leader asks them all.
 */
import type { RpcRoute } from '@relevo/base/ports';
import type { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import type { ShareMember } from '@relevo/node/peers/calls/queues';
import { askIsWorkerPrioritized, workerPriorityRpcRoute } from '@relevo/node/peers/permit-calls';
import type { QueueWorkerServiceDeps } from './queue-stream.ts';

const ASK_EVERY_MS = 5_000;

export interface WorkerPrioritiesDeps extends QueueWorkerServiceDeps {
  readonly brokerCalls: InterBrokerCalls;
}

export class WorkerPriorities {
  /** The workers that have joined through this broker, by their `Join` stream. */
  readonly joined: Map<object, ShareMember & { readonly prioritized: boolean }> = new Map();
  readonly #deps: WorkerPrioritiesDeps;

  constructor(deps: WorkerPrioritiesDeps) {
    this.#deps = deps;
  }

  routes(): RpcRoute[] {
    return [workerPriorityRpcRoute((worker) => this.#isMemberPrioritized(worker))];
  }

  /** Returns a function that says whether the worker's topics are priorities: false until a broker has answered. */
  lookUp(worker: ShareMember): () => boolean {
    const { brokerCalls, clock, image, nodeId, queueSettings } = this.#deps;
    let isPrioritized: boolean | undefined;
    let nextAskMs = -Infinity;
    return () => {
      if (isPrioritized !== undefined) return isPrioritized;
      const isLimited = queueSettings.of(worker.group).rateLimitMax > 0;
      if (!isLimited || clock.monotonicMs() < nextAskMs) return false;
      nextAskMs = clock.monotonicMs() + ASK_EVERY_MS;
      isPrioritized = this.#isMemberPrioritized(worker);
      if (isPrioritized !== undefined) return isPrioritized;
      for (const broker of image().brokers.keys()) {
        if (broker === nodeId) continue;
        askIsWorkerPrioritized(brokerCalls, broker, worker).then(
          ({ prioritized }) => (isPrioritized ??= prioritized),
          // A worker whose broker does not answer joins through another, and is found next time.
          () => undefined,
        );
      }
      return false;
    };
  }

  #isMemberPrioritized({
    group,
    member,
  }: Pick<ShareMember, 'group' | 'member'>): boolean | undefined {
    for (const one of this.joined.values())
      if (one.group === group && one.member === member) return one.prioritized;
    return undefined;
  }
}
