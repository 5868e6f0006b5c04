import { StateBudgets } from '@relevo/base/state-budgets';
import { ThreadBudget } from '@relevo/base/thread-budget';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import { securityOf } from '@relevo/node/config/listener-security';
import { resolveConfig } from '@relevo/node/config/node-config';
import { PromMetrics } from '@relevo/runtime/metrics';
import { Access } from '@relevo/services/core/access';
import { Logins } from '@relevo/services/security/logins';
import { Quotas } from '@relevo/services/security/quotas';
import { Sessions } from '@relevo/services/security/sessions';
import { Workarounds } from '#compiled/workarounds';

const config = resolveConfig({
  file: { 'cluster.id': 'c', 'node.id': 1, 'log.dir': 'd', 'controller.quorum.voters': '1@h:1' },
});

/** The options of a `Connection` on a listener without logins. */
export const PLAINTEXT = {
  listener: 'kafka:default',
  onlyBroker: undefined,
  security: securityOf(config, 'default'),
};

/** The services that it asks. */
export function withoutSecurity() {
  const deps = {
    clock: { monotonicMs: () => 0 },
    metrics: new PromMetrics(),
    access: new Access(),
    stateBudgets: new StateBudgets(Infinity),
    image: () => EMPTY_IMAGE,
  };
  return {
    logins: new Logins(config, deps),
    sessions: new Sessions(0, deps),
    workarounds: new Workarounds(deps),
    threadBudget: new ThreadBudget({ ...deps, afterPromises: (run) => run() }),
    quotas: new Quotas(deps),
  };
}
