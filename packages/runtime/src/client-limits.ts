/**
 * Limits for what clients may have open at a broker: calls and streams, per connection and in total, and
 * connections. Calls between cluster nodes are not limited.
 */
import { RpcError } from '@relevo/base/ports';
import type { FileDescriptorBudget } from './descriptor-budget.ts';

export interface ConnectionAndCallLimits {
  /** Connections on all listeners together, 1 or more. Default: 10,000. */
  readonly connections: number;
  /** Open calls and streams of all clients together, 1 or more. Default: 10,000. */
  readonly calls: number;
  /** Open calls and streams per connection, 1 or more. Default: 500. */
  readonly callsPerConnection: number;
}

export const CONNECTION_AND_CALL_LIMITS: ConnectionAndCallLimits = {
  connections: 10_000,
  calls: 10_000,
  callsPerConnection: 500,
};

export interface ClosableConnection {
  close(): void;
}

/** Who uses a connection. It is `unknown` until the peer makes a client call or authenticates as a node. */
type Owner = 'unknown' | 'client' | 'node';

interface Open {
  readonly connection: ClosableConnection;
  of: Owner;
  calls: number;
  clientCalls: number;
}

/**
 * The limit for unidentified connections: those that have neither made a client request nor
 * authenticated as a cluster node. Above it, one of them is closed. It is separate from the limit
 * for clients, so that a node can still connect when clients have used up theirs.
 */
const UNKNOWN_MAX = 1_000;

export class ConnectionLimiter {
  readonly #limits: ConnectionAndCallLimits;
  readonly #onRefused: (why: string) => void;
  readonly #descriptors: FileDescriptorBudget | undefined;
  /** The open connections by the peer's address and port, least recently used first. */
  readonly #connections: Map<string, Open> = new Map();
  #clientCalls = 0;
  readonly #owned: Record<Owner, number> = { unknown: 0, client: 0, node: 0 };

  /** `onRefused` is called for each rejected call and each closed connection. */
  constructor(
    limits: ConnectionAndCallLimits = CONNECTION_AND_CALL_LIMITS,
    onRefused: (why: string) => void = () => undefined,
    descriptors?: FileDescriptorBudget,
  ) {
    this.#descriptors = descriptors;
    this.#limits = limits;
    this.#onRefused = onRefused;
  }

  get connections(): number {
    return this.#connections.size;
  }

  get callsPerConnection(): number {
    return this.#limits.callsPerConnection;
  }

  /** The number of gRPC calls and streams that clients have open. */
  get calls(): number {
    return this.#clientCalls;
  }

  /** Registers a new connection. If too many connections are still unidentified, it closes one of those. */
  connected(peer: string, connection: ClosableConnection): void {
    // Forget any earlier connection from this IP and port, whose close event may still be pending.
    this.disconnected(peer);
    this.#connections.set(peer, { connection, of: 'unknown', calls: 0, clientCalls: 0 });
    this.#owned.unknown += 1;
    if (this.#owned.unknown <= UNKNOWN_MAX) return;
    const idle = this.#oldest('unknown', 'idle');
    // Close an idle unidentified connection other than the new one, or else the oldest busy one.
    // That hardly ever hits a cluster node, which identifies itself within one round trip.
    this.#close(idle === peer ? this.#oldest('unknown', 'any') : idle);
  }

  /**
   * Records activity on a client connection that does not use gRPC. Returns false if clients have
   * too many connections, and this one must be closed.
   */
  noteActivity(peer: string): boolean {
    const from = this.#connections.get(peer);
    if (from === undefined) return true;
    const refusal = this.#admit(peer, from);
    if (refusal !== undefined) {
      this.#refuse(peer, refusal);
      return false;
    }
    this.#connections.delete(peer);
    this.#connections.set(peer, from);
    return true;
  }

  /** Returns the error for a request of the HTTP API, if there is no file descriptor for another client. */
  admitHttp(peer: string): RpcError | undefined {
    const refusal = this.#descriptors?.admit(peer);
    return refusal === undefined ? undefined : this.#refuse(peer, refusal);
  }

  /** Forgets a peer's connection. If `connection` is given, it must still be the peer's current one. */
  disconnected(peer: string, connection?: ClosableConnection): void {
    const from = this.#connections.get(peer);
    if (from === undefined || (connection ?? from.connection) !== from.connection) return;
    this.#owned[from.of] -= 1;
    this.#connections.delete(peer);
  }

  /** Records that the peer has authenticated as a cluster node, which exempts it from the connection limits. */
  markClusterNode(peer: string): void {
    this.#descriptors?.markClusterNode(peer);
    const from = this.#connections.get(peer);
    if (from !== undefined) this.#assign(from, 'node');
  }

  #assign(from: Open, owner: Owner): void {
    this.#owned[from.of] -= 1;
    from.of = owner;
    this.#owned[owner] += 1;
  }

  /** Returns the peer address of the least recently used connection of this kind (client, node or unknown). */
  #oldest(owner: Owner, which: 'idle' | 'any'): string | undefined {
    for (const [address, { calls, of }] of this.#connections) {
      if (of === owner && (which === 'any' || calls === 0)) return address;
    }
    return undefined;
  }

  #close(address: string | undefined): void {
    const from = address === undefined ? undefined : this.#connections.get(address);
    if (address === undefined || from === undefined) return;
    this.disconnected(address);
    this.#onRefused(`too many connections are open: one of ${address} was closed`);
    from.connection.close();
  }

  /** Counts a connection towards the clients' limit, closing an idle one if necessary. Returns why there is no room. */
  #admit(peer: string, from: Open): string | undefined {
    if (from.of !== 'unknown') return undefined;
    const refusal = this.#descriptors?.admit(peer);
    if (refusal !== undefined) return refusal;
    if (this.#owned.client >= this.#limits.connections) {
      const idle = this.#oldest('client', 'idle');
      if (idle === undefined)
        return `clients have ${this.#limits.connections} connections open here`;
      this.#close(idle);
    }
    this.#assign(from, 'client');
    return undefined;
  }

  /**
   * Counts a new call against the limits, or returns the error to refuse it with. `isQueued` means
   * that HTTP/2 already enforces the limit per connection. That limit is then not checked here,
   * because HTTP/2 may start a call while the previous one is still counted.
   */
  open(peer: string, audience: 'client' | 'cluster', isQueued = false): RpcError | undefined {
    const from = this.#connections.get(peer);
    if (audience === 'client') {
      const { calls, callsPerConnection } = this.#limits;
      const refusal = from && this.#admit(peer, from);
      if (refusal !== undefined) return this.#refuse(peer, refusal);
      if (!isQueued && (from?.clientCalls ?? 0) >= callsPerConnection) {
        return this.#refuse(peer, `this connection has ${callsPerConnection} open calls`);
      }
      if (this.#clientCalls >= calls)
        return this.#refuse(peer, `clients have ${calls} open calls on this broker`);
      this.#clientCalls += 1;
    }
    if (from === undefined) return undefined;
    if (audience === 'cluster' && from.of === 'unknown') this.#descriptors?.noteClusterCall(peer);
    from.calls += 1;
    if (audience === 'client') from.clientCalls += 1;
    return undefined;
  }

  release(peer: string, audience: 'client' | 'cluster'): void {
    if (audience === 'client') this.#clientCalls -= 1;
    const from = this.#connections.get(peer);
    if (from === undefined) return;
    from.calls -= 1;
    if (audience === 'client') from.clientCalls -= 1;
    if (from.calls > 0) return;
    // The connection is idle now. Re-insert it, to keep the map ordered by last use.
    this.#connections.delete(peer);
    this.#connections.set(peer, from);
  }

  #refuse(peer: string, what: string): RpcError {
    this.#onRefused(`rejected a call from ${peer}: ${what}`);
    const message = `${what}, which is the limit; end calls that you do not need, or use another broker`;
    return new RpcError('RESOURCE_EXHAUSTED', message, { code: 'THROTTLED' });
  }
}
