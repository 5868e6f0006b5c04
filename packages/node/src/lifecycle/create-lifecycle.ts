import { assert } from '@relevo/base/assert';
import { brokerId } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import type { SupportedFeatures } from '@relevo/controller/cluster/features';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { NodeComponent } from '../component.ts';
import { CLIENT_PROTOCOLS } from '../config/client-protocols.ts';
import { httpApiAddressesToAdvertise } from '../config/http-config.ts';
import type { NodeConfig } from '../config/node-config.ts';
import { BrokerLifecycle } from './broker-lifecycle.ts';
import type { BrokerLifecycleDeps } from './broker-lifecycle.ts';

export function createBrokerLifecycle(
  config: NodeConfig,
  deps: BrokerLifecycleDeps & {
    readonly directory: LogDirectory;
    readonly supported: SupportedFeatures;
  },
): BrokerLifecycle {
  const { directory, supported } = deps;
  const listeners = config['advertised.grpc'];
  const peers = listeners.find(({ listener }) => listener === config['inter.broker.listener.name']);
  const [first] = listeners;
  assert(
    first !== undefined && peers !== undefined,
    'a node has listeners, one of them for other nodes',
  );
  return new BrokerLifecycle(deps, {
    clusterId: config['cluster.id'],
    brokerId: brokerId(config['node.id']),
    incarnations: directory.incarnations,
    directoryId: directory.directoryId,
    clientAddress: first.address,
    peerAddress: peers.address,
    listeners: [
      ...listeners,
      ...CLIENT_PROTOCOLS.flatMap(({ registeredAddresses }) => registeredAddresses(config)),
      ...httpApiAddressesToAdvertise(config),
    ],
    rack: config['broker.rack'],
    wasCleanShutdown: directory.wasCleanShutdown,
    supported,
    heartbeatIntervalMs: config['broker.heartbeat.interval.ms'],
    sessionTimeoutMs: config['broker.session.timeout.ms'],
  });
}

export const shutdownComponent = (
  lifecycle: BrokerLifecycle,
  config: NodeConfig,
  { logger }: { readonly logger: Logger },
): NodeComponent => ({
  name: 'controlled shutdown',
  stop: async (isAbrupt) => {
    const timeoutMs = isAbrupt ? 0 : config['controlled.shutdown.timeout.ms'];
    const outcome = await lifecycle.shutdown(timeoutMs);
    if (outcome === 'released' || isAbrupt) return;
    if (outcome === 'unanswered') {
      logger.info('stopping without handing over leadership: there is no active controller');
      return;
    }
    logger.warn(
      'stopping before all leadership has moved to other brokers: they take over by failover',
      {
        waitedMs: timeoutMs,
      },
    );
  },
});
