/**
 * Membership of a node in its cluster: it authenticates when it calls cluster services on other
 * nodes, and only lets authenticated nodes call its own cluster services (invariant N2).
 *
 * A cluster without a secret gets one in a single rolling restart with `cluster.auth.required:
 * auto`: nodes authenticate if the other side supports it, and still accept callers that do not.
 * Meanwhile each node polls all others; once all of them authenticate, the node refuses
 * unauthenticated callers.
 */
import { timeoutPlusConnectLatency, type RoundTripTimeDeps } from '@relevo/base/connect-latency';
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type {
  Clock,
  HmacSha256,
  Logger,
  Random,
  RpcRoute,
  TimerHandle,
  Timers,
  Transport,
} from '@relevo/base/ports';
import { MembersService } from '@relevo/rpc/gen/cluster/membership';
import { PeerAuthChannel } from './peer-auth-channel.ts';
import { PeerAuthRoutes } from './peer-auth-routes.ts';
import { rateLimitedLogger } from '@relevo/base/rate-limited-logger';
import { ClusterSecretMismatchTracker } from './cluster-secret-mismatch-tracker.ts';

/** With `cluster.auth.required: auto`, how often this node checks whether all others have the cluster secret. */
const ASK_EVERY_MS = 1000;
const ASK_TIMEOUT_MS = 500;

export interface PeerAuthDeps extends RoundTripTimeDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly logger: Logger;
  readonly transport: Transport;
  readonly hmacSha256: HmacSha256;
  /**
   * Returns the other current nodes of the cluster, each with the address at which nodes reach it.
   */
  readonly others: () => ReadonlyMap<BrokerId, string>;
}

export interface PeerAuthOptions {
  readonly nodeId: number;
  readonly clusterId: string;
  /** One or two cluster secrets. This node authenticates itself with the first. */
  readonly secrets: readonly Uint8Array[];
  /** Whether other nodes must prove that they know the cluster secret. `auto`: only once all nodes have it. */
  readonly required: boolean | 'auto';
}

export class PeerAuth {
  /** The node's transport, wrapped to authenticate outgoing calls. `listen` is unchanged. */
  readonly transport: Transport;
  readonly #deps: PeerAuthDeps;
  readonly #routes: PeerAuthRoutes;
  /**
   * Opens a channel that never falls back to unauthenticated calls, to poll whether a node has the
   * secret.
   */
  readonly #strict: (address: string) => PeerAuthChannel;
  readonly #mismatches: ClusterSecretMismatchTracker;
  readonly #mode: boolean | 'auto';
  #required: boolean;
  #timer: TimerHandle | undefined;
  #closed = false;

  constructor(deps: PeerAuthDeps, options: PeerAuthOptions) {
    this.#deps = deps;
    this.#required = options.required === true;
    this.#mode = options.required;
    const { transport } = deps;
    const refusals = rateLimitedLogger(deps);
    const common = {
      ...options,
      nodeId: brokerId(options.nodeId),
      required: (): boolean => this.#required,
    };
    this.#mismatches = new ClusterSecretMismatchTracker(deps);
    const channelDeps = { ...deps, refusals, troubles: this.#mismatches };
    this.#routes = new PeerAuthRoutes(channelDeps, common);
    this.#strict = (address) =>
      new PeerAuthChannel(
        transport.dial(address),
        { ...deps, refusals: { warn: () => undefined } },
        { ...common, required: () => true },
      );
    this.transport = {
      dial: (address, expected) =>
        new PeerAuthChannel(transport.dial(address, expected), channelDeps, common),
      listen: (address, routes, name) => transport.listen(address, routes, name),
      probe: (address, timeoutMs) => transport.probe(address, timeoutMs),
    };
  }

  /** Whether unauthenticated callers of cluster services are refused. */
  get required(): boolean {
    return this.#required;
  }

  /** A message for operators that names the nodes with a different cluster secret; undefined if none is known. */
  get trouble(): string | undefined {
    return this.#mismatches.current;
  }

  /** Wraps the routes of internal services, so that their callers must prove that they know the cluster secret. */
  guard(routes: readonly RpcRoute[]): readonly RpcRoute[] {
    const ping = createRpcRoute(MembersService.ping, () => Promise.resolve({}));
    return this.#routes.guard([...routes, ping]);
  }

  /**
   * Warns if nodes need not authenticate. In the mode `auto`, also starts polling whether all nodes
   * have the secret.
   */
  start(): void {
    if (this.#required) return;
    const until = this.#mode === 'auto' ? ' until all nodes authenticate' : '';
    this.#deps.logger.warn(
      `unauthenticated callers can use the internal services (replication and controllers)${until}`,
      {
        do: 'set cluster.secret.file on every node, then remove cluster.auth.required',
      },
    );
    if (this.#mode === 'auto') this.#askAgain();
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  #askAgain(): void {
    this.#timer = this.#deps.timers.after(ASK_EVERY_MS, () => void this.#ask());
  }

  async #ask(): Promise<void> {
    const others = [...this.#deps.others()];
    const answers = await Promise.all(others.map(([, address]) => this.#canAuthenticate(address)));
    if (this.#closed) return;
    if (others.length === 0 || answers.includes(false)) {
      this.#askAgain();
      return;
    }
    this.#required = true;
    this.#deps.logger.warn(
      'all nodes authenticate: unauthenticated callers are refused from now on',
      {
        nodes: others.map(([id]) => id),
        do: 'remove cluster.auth.required: auto from the configuration',
      },
    );
  }

  async #canAuthenticate(address: string): Promise<boolean> {
    const channel = this.#strict(address);
    try {
      await channel.call(
        MembersService.ping,
        {},
        { deadlineMs: timeoutPlusConnectLatency(this.#deps, ASK_TIMEOUT_MS) },
      );
      return true;
    } catch {
      // The node is unreachable, or not restarted with the secret yet. It will be polled again.
      return false;
    } finally {
      channel.close();
    }
  }
}
