/** The addresses that a node listens on, and what is served on each. */
import type { Listener, Logger, Transport } from '@relevo/base/ports';
import type { NodeComponent } from '@relevo/node/component';
import { listenerSecurityOf } from '@relevo/node/config/listener-security';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { withClusterIdCheck } from '@relevo/node/peers/own-cluster';
import { withDataDirRollbackCheck } from '@relevo/node/peers/seen-starts';
import type { DataDirRollbackCheckDeps } from '@relevo/node/peers/seen-starts';
import {
  rpcRoutesForListener,
  logInternalServiceExposure,
  warnOfUnauthenticatedListeners,
} from '@relevo/node/security/listener-audience';
import type { PeerAuth } from '@relevo/node/security/peer-auth';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import { withRouteMemoryBudget } from './budgeted-routes.ts';
import { brokerOnlyFallbackRoutes } from './grpc/broker-only-routes.ts';
import { withAuthAndQuotaChecks } from './grpc/guarded-routes.ts';
import type { GrpcAuthAndQuotaCheckDeps } from './grpc/guarded-routes.ts';

/** How long open calls may take to finish when the listeners close. */
const GRACE_MS = 500;

export interface ListenersDeps extends GrpcAuthAndQuotaCheckDeps, DataDirRollbackCheckDeps {
  readonly transport: Transport;
  readonly logger: Logger;
  readonly fetchBudget: FetchMemoryBudget;
  /** Authenticates other nodes with the cluster secret. Undefined if the cluster has no secret. */
  readonly members: PeerAuth | undefined;
  readonly components: () => readonly NodeComponent[];
}

export class Listeners {
  readonly #config: NodeConfig;
  readonly #deps: ListenersDeps;
  readonly #open: Listener[] = [];

  constructor(config: NodeConfig, deps: ListenersDeps) {
    this.#config = config;
    this.#deps = deps;
  }

  async open(): Promise<void> {
    const { transport, logger, directory, members, components } = this.#deps;
    const all = components().flatMap((component) => component.routes?.() ?? []);
    if (!this.#config['process.roles'].includes('broker'))
      all.push(...brokerOnlyFallbackRoutes(this.#config['node.id'], all));
    const routes = members?.guard(all) ?? all;
    const advertised = this.#config['advertised.grpc'];
    for (const [index, { listener: name, address }] of this.#config['listener.grpc'].entries()) {
      const served = withAuthAndQuotaChecks(
        rpcRoutesForListener(name, this.#config, routes),
        listenerSecurityOf(this.#config, name),
        this.#deps,
      )
        .map((route) => withRouteMemoryBudget(route, this.#deps.fetchBudget.responses))
        .map((route) => withDataDirRollbackCheck(route, this.#deps))
        .map((route) =>
          withClusterIdCheck(route, this.#config['cluster.id'], this.#config['node.id']),
        );
      const listener = await transport.listen(address, served, name);
      this.#open.push(listener);
      logger.info('listening', {
        listener: name,
        address: listener.address,
        advertised: advertised[index]?.address,
        cluster: this.#config['cluster.id'],
        directory: directory.root,
      });
    }
    logInternalServiceExposure(this.#config, members !== undefined, logger);
    warnOfUnauthenticatedListeners(this.#config, logger);
    members?.start();
  }

  async close(): Promise<void> {
    this.#deps.members?.close();
    await Promise.all(this.#open.map((listener) => listener.close(GRACE_MS)));
  }
}
