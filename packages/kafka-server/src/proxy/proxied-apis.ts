/**
 * `kafka.proxy`: clients that can reach only this broker see a cluster of one broker, which leads and coordinates
 * everything. Their requests are split and go to the brokers that can answer them, this one or others.
 *
 *     by partition leader    00 01 02 21 23 61
 *     by coordinator         11 12 13 14 28 42 68
 *     to all brokers         16 35 66
 *     by the usual handler   08 09 15 22 24 25 26 27 47 65 69 76, whose services forward by themselves
 *     share session is local 78 79, with records fetched from the leaders by `leader-proxy-share-source.ts`
 *     not forwarded          the others, because every broker can answer them
 *
 * The numbers are API keys. This broker authorizes a request before forwarding it, and the target
 * broker authorizes it again. Only the target checks the topics that a subscription pattern
 * matches, and the topics of TxnOffsetCommit (28).
 *
 * The proxy never retries. It returns errors to the client, and the client retries.
 */
import type { Clock, Logger } from '@relevo/base/ports';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { ProxyTargetBrokerChooser } from '@relevo/services/core/proxy-target-broker-chooser';
import type { KafkaApi } from '../api.ts';
import { createKafkaRequestSender } from './request-sender.ts';
import { routeToCoordinator } from './by-coordinator.ts';
import { createLeaderRoutingProxyApi } from './by-leader.ts';
import { withFetchProxiedToLeaders } from './fetch-from-leaders.ts';
import type { KafkaRequestForwarder } from './forwarding.ts';
import { withProxyBrokerIdTranslation } from './own-name.ts';
import { createProduceProxyApi } from './produce-to-leaders.ts';

/**
 * The id of the single broker that clients of `kafka.proxy` see. It is the same whichever real
 * broker they connect to.
 */
export const PROXY_BROKER_ID = 1;

export interface ProxyDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly routing: ProxyTargetBrokerChooser;
  readonly fetchBudget: FetchMemoryBudget;
  readonly forwarding: Pick<KafkaRequestForwarder, 'ask'>;
}

/** Builds the APIs for clients of `kafka.proxy` by wrapping the ordinary ones in `direct`. */
export function proxiedApis(
  direct: ReadonlyMap<number, KafkaApi>,
  deps: ProxyDeps,
): ReadonlyMap<number, KafkaApi> {
  const ask = createKafkaRequestSender(deps);
  const wrap = (api: KafkaApi): KafkaApi =>
    createProduceProxyApi(api, ask, deps.routing) ??
    withFetchProxiedToLeaders(api, ask, deps) ??
    createLeaderRoutingProxyApi(api, ask, deps) ??
    routeToCoordinator(api, ask, deps) ??
    withProxyBrokerIdTranslation(api, deps.routing.localId) ??
    api;
  return new Map([...direct].map(([key, api]) => [key, wrap(api)]));
}
