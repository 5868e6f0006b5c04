/**
 * Which services a listener offers. All listeners serve clients. The cluster's own services are
 * only on the listeners that other nodes use (`cluster.listener.names`); elsewhere their calls are
 * refused with a reason.
 */
import { ApiError } from '@relevo/base/errors';
import type { CallContext, Logger, RpcRoute } from '@relevo/base/ports';
import { isLoopbackAddress } from '../config/listener-addresses.ts';
import { clientListeners } from '../config/listener-security.ts';
import type { NodeConfig } from '../config/node-config.ts';
import { parseSemicolonSeparatedList } from '../config/security-config.ts';

/** Returns the routes for one listener. Internal routes refuse callers on a listener that is only for clients. */
export function rpcRoutesForListener(
  listener: string,
  config: NodeConfig,
  routes: readonly RpcRoute[],
): readonly RpcRoute[] {
  const clusterListeners = config['cluster.listener.names'];
  const subjects = parseSemicolonSeparatedList(config['cluster.node.subjects']);
  const problemOf = ({ origin: { tls } }: CallContext): string | undefined => {
    if (!clusterListeners.includes(listener)) {
      return `the listener "${listener}" serves clients only. Nodes must use "${clusterListeners.join('" or "')}" (cluster.listener.names)`;
    }
    if (subjects.length === 0 || subjects.includes(tls?.subject ?? '')) return undefined;
    return `the caller's certificate (${tls?.subject ?? tls?.rejection ?? 'none'}) is not one of cluster.node.subjects`;
  };
  return routes.map((each) => {
    const admit = (context: CallContext): CallContext => {
      const problem = problemOf(context);
      if (problem === undefined && subjects.length > 0) context.onProved?.();
      if (problem === undefined) return context;
      throw new ApiError(
        'CLUSTER_AUTHORIZATION_FAILED',
        `${each.method.path} is for the nodes of the cluster; ${problem}`,
      );
    };
    return each.method.audience === 'client' ? each : { ...each, admit };
  });
}

/** Logs how the internal services (replication, controllers) are protected, and warns if they are open to all. */
export function logInternalServiceExposure(
  config: NodeConfig,
  hasSecret: boolean,
  logger: Logger,
): void {
  for (const { listener, address } of config['listener.grpc']) {
    if (!config['cluster.listener.names'].includes(listener)) continue;
    const where = { listener, address };
    if (hasSecret || config['cluster.node.subjects'] !== '') {
      logger.info(
        `the internal services (replication and controllers) are protected by ${hasSecret ? 'the cluster secret' : 'certificates'}`,
        where,
      );
    } else if (isLoopbackAddress(address)) {
      logger.info(
        'the internal services (replication and controllers) are open to every process on this machine',
        where,
      );
    } else {
      logger.warn(
        'anybody who can reach this listener can change or destroy the cluster: it has no secret',
        {
          ...where,
          do: 'set cluster.secret.file on every node: deploy/README.md, "The cluster secret"',
        },
      );
    }
  }
}

/** Warns of listeners that serve clients without a login. */
export function warnOfUnauthenticatedListeners(config: NodeConfig, logger: Logger): void {
  const open = clientListeners(config).filter(
    ({ address, isLoginOptional }) => isLoginOptional && !isLoopbackAddress(address),
  );
  if (open.length === 0) return;
  logger.warn('clients from other machines can use this node without a login', {
    addresses: [...new Set(open.map(({ address }) => address))],
    do: 'turn on logins (docs/operating/security.md), or let only trusted clients reach these ports',
  });
}
