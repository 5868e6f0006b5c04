import { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import { listenerSecurityOf } from '@relevo/node/config/listener-security';
import { resolveConfig } from '@relevo/node/config/node-config';
import { PromMetrics } from '@relevo/runtime/metrics';
import { AccessControl } from '@relevo/services/core/access';
import { Authenticator } from '@relevo/services/security/authenticator';
import { ClientQuotas } from '@relevo/services/security/quotas';
import { RevocableAuthSessionTracker } from '@relevo/services/security/revocable-auth-session-tracker';
import { ClientWorkarounds } from '#compiled/workarounds';

const config = resolveConfig({
  file: { 'cluster.id': 'c', 'node.id': 1, 'log.dir': 'd', 'controller.quorum.voters': '1@h:1' },
});

/** The options of a `KafkaServerConnection` on a listener without logins. */
export const PLAINTEXT = {
  listener: 'kafka:default',
  onlyBroker: undefined,
  security: listenerSecurityOf(config, 'default'),
};

/** The services that it asks. */
export function withoutSecurity() {
  const deps = {
    clock: { monotonicMs: () => 0 },
    metrics: new PromMetrics(),
    access: new AccessControl(),
    stateBudgets: new StateMemoryBudgets(Infinity),
    image: () => EMPTY_IMAGE,
  };
  return {
    logins: new Authenticator(config, deps),
    sessions: new RevocableAuthSessionTracker(0, deps),
    workarounds: new ClientWorkarounds(deps),
    threadBudget: new EventLoopTimeBudget({ ...deps, afterPromises: (run) => run() }),
    quotas: new ClientQuotas(deps),
  };
}
