/** The addresses that a node listens on, and what is served on each. */
import type { Listener, Logger, Transport } from '@relevo/base/ports';
import type { Component } from './component.ts';
import { securityOf } from './config/listener-security.ts';
import type { NodeConfig } from './config/node-config.ts';
import { budgeted } from './budgeted-routes.ts';
import { refusalsOfBrokerCalls } from './doors/grpc/broker-only-routes.ts';
import { guardedRoutes } from './doors/grpc/guarded-routes.ts';
import type { GuardDeps } from './doors/grpc/guarded-routes.ts';
import { onlyForCluster } from './peers/own-cluster.ts';
import { onlyWithSeenStarts } from './peers/seen-starts.ts';
import type { SeenStartsDeps } from './peers/seen-starts.ts';
import { routesOn, logAudience, logOpenListeners } from './security/listener-audience.ts';
import type { Members } from './security/members.ts';
import type { FetchBudget } from './services/core/fetch-budget.ts';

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
        .map((route) => onlyForCluster(route, this.#config['cluster.id']));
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
