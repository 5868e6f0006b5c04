/** The `Transport` port, using @grpc/grpc-js: connections to others, and listeners for theirs. */
import type { Logger, RpcRoute, Transport } from '@relevo/base/ports';
import type { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import { ConnectionLimiter } from './client-limits.ts';
import { healthAndReflectionRoutes } from './grpc-reflection.ts';
import type { GrpcHealthAndReflectionOptions } from './grpc-reflection.ts';
import { GrpcDialer, parseHostPortOrThrow } from './grpc-dialer.ts';
import { GrpcListener } from './grpc-listener.ts';
import type { SharedPortRegistry } from './shared-port-registry.ts';
import { createEventLoopTimeBudget } from './thread-budget.ts';
import type { TlsConnect } from './tls-connect.ts';

export interface GrpcTransportOptions {
  /** Logs handlers that fail with anything other than an ApiError or RpcError. */
  readonly logger: Logger;
  /** Adds health checks and reflection to each listener. Default: none. */
  readonly describe?: GrpcHealthAndReflectionOptions | undefined;
  /** Limits the connections and calls of clients. Default: a new limiter with `CONNECTION_AND_CALL_LIMITS`. */
  readonly clients?: ConnectionLimiter;
  /** Shares the event loop's time among clients. Default: each listener has its own budget. */
  readonly threadBudget?: EventLoopTimeBudget;
  readonly listenPorts?: SharedPortRegistry | undefined;
  /** The TLS of outgoing connections. Default: plaintext. */
  readonly tls?: TlsConnect | undefined;
}

export class GrpcTransport extends GrpcDialer implements Transport {
  readonly #options: GrpcTransportOptions;
  readonly #clients: ConnectionLimiter;

  constructor(options: GrpcTransportOptions) {
    super({ tls: options.tls });
    this.#options = options;
    this.#clients = options.clients ?? new ConnectionLimiter();
  }

  listen(address: string, routes: readonly RpcRoute[], name = ''): Promise<GrpcListener> {
    parseHostPortOrThrow(address);
    const {
      logger,
      describe,
      listenPorts,
      threadBudget = createEventLoopTimeBudget(),
    } = this.#options;
    const served = describe
      ? [...routes, ...healthAndReflectionRoutes(routes, { ...describe, logger })]
      : routes;
    return GrpcListener.open({
      address,
      routes: served,
      name,
      clients: this.#clients,
      logger,
      threadBudget,
      shared: listenPorts?.at(address),
    });
  }
}
