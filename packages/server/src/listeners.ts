/** The addresses that a node listens on, and what is served on each. */
import type { Listener, Logger, Transport } from '@relevo/base/ports';
import type { Component } from '@relevo/node/component';
import { securityOf } from '@relevo/node/config/listener-security';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { onlyForCluster } from '@relevo/node/peers/own-cluster';
import { onlyWithSeenStarts } from '@relevo/node/peers/seen-starts';
import type { SeenStartsDeps } from '@relevo/node/peers/seen-starts';
import { routesOn, logAudience, logOpenListeners } from '@relevo/node/security/listener-audience';
import type { Members } from '@relevo/node/security/members';
import type { FetchBudget } from '@relevo/services/core/fetch-budget';
import { budgeted } from './budgeted-routes.ts';
import { refusalsOfBrokerCalls } from './grpc/broker-only-routes.ts';
import { guardedRoutes } from './grpc/guarded-routes.ts';
import type { GuardDeps } from './grpc/guarded-routes.ts';

/** How long open calls may take to finish when the listeners close. */
const GRACE_MS = 500;

export interface ListenersDeps extends GuardDeps, SeenStartsDeps {
  readonly transport: Transport;
  readonly logger: Logger;
  readonly fetchBudget: FetchBudget;
  /** Authenticates other nodes with the cluster secret. Undefined if the cluster has no secret. */
  readonly members: Members | undefined;
  readonly components: () => readonly Component[];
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
      all.push(...refusalsOfBrokerCalls(this.#config['node.id'], all));
    const routes = members?.guard(all) ?? all;
    const advertised = this.#config['advertised.grpc'];
    for (const [index, { listener: name, address }] of this.#config['listener.grpc'].entries()) {
      const served = guardedRoutes(
        routesOn(name, this.#config, routes),
        securityOf(this.#config, name),
        this.#deps,
      )
        .map((route) => budgeted(route, this.#deps.fetchBudget.responses))
        .map((route) => onlyWithSeenStarts(route, this.#deps))
        .map((route) => onlyForCluster(route, this.#config['cluster.id'], this.#config['node.id']));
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
    logAudience(this.#config, members !== undefined, logger);
    logOpenListeners(this.#config, logger);
    members?.start();
  }

  async close(): Promise<void> {
    this.#deps.members?.close();
    await Promise.all(this.#open.map((listener) => listener.close(GRACE_MS)));
  }
}
