/** Connects the two sides of rate limits: the throttles of partition leaders poll the issuers of share coordinators. */
import type { BrokerId } from '@relevo/base/ids';
import type { RpcRoute } from '@relevo/base/ports';
import type { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { ratePermitsRpcRoute, pollRatePermits } from '@relevo/node/peers/permit-calls';
import { RateLimitPermitIssuer } from './permit-issuer.ts';
import type { PermitIssuerDeps } from './permit-issuer.ts';
import { QueueThrottle } from './queue-throttle.ts';
import type { QueueThrottleDeps } from './queue-throttle.ts';

interface QueueRateLimitsDeps extends PermitIssuerDeps, Omit<QueueThrottleDeps, 'poll'> {
  readonly brokerCalls: InterBrokerCalls;
}

export class QueueRateLimits {
  readonly #issuer: RateLimitPermitIssuer;
  readonly #deps: QueueThrottleDeps;
  readonly #throttles = new Map<string, QueueThrottle>();

  constructor(broker: BrokerId, deps: QueueRateLimitsDeps) {
    this.#issuer = new RateLimitPermitIssuer(deps);
    const poll: QueueThrottleDeps['poll'] = async (fields) => {
      const request = { ...fields, broker };
      const { brokerId } = await deps.coordinators.locate(request.group);
      if (brokerId === broker) return this.#issuer.take(request);
      return pollRatePermits(deps.brokerCalls, brokerId, request);
    };
    this.#deps = { ...deps, poll };
  }

  /** Returns the queue's throttle on this broker, or undefined if the queue has no rate limit. */
  throttleOf(group: string): QueueThrottle | undefined {
    if (this.#deps.settingsOf(group).rateLimitMax === 0) return undefined;
    const all = this.#throttles;
    if (!all.has(group))
      all.set(group, new QueueThrottle(group, this.#deps, () => all.delete(group)));
    return all.get(group);
  }

  routes(): RpcRoute[] {
    return [ratePermitsRpcRoute((poll) => this.#issuer.take(poll))];
  }

  imageChanged(): void {
    this.#issuer.imageChanged();
  }

  stop(): void {
    this.#issuer.stop();
    for (const throttle of this.#throttles.values()) throttle.stop();
  }
}
