/** A connection that a listener has accepted. It is pinged, and told how many calls it may have open. */
import type { ServerHttp2Session } from 'node:http2';
import { UnresponsiveClientGracePeriods } from '@relevo/base/unresponsive-client-grace-periods';
import type { RpcMethodAccessLevel, ConnectionPeer } from '@relevo/base/ports';
import type { ConnectionLimiter } from './client-limits.ts';
import { GRPC_CALLS_PER_CONNECTION_MAX } from './grpc-options.ts';
import { KeepalivePinger } from './grpc-pings.ts';

interface AcceptedOptions {
  readonly origin: ConnectionPeer;
  readonly clients: ConnectionLimiter;
  /** The limit of concurrent streams that the HTTP/2 session announced when it began. */
  readonly announced: number;
  /** Destroys the socket. The session would first wait until its writes are done. */
  readonly disconnect: () => void;
}

export class AcceptedGrpcConnection {
  readonly origin: ConnectionPeer;
  readonly holds: UnresponsiveClientGracePeriods = new UnresponsiveClientGracePeriods();
  readonly closed: Promise<void>;
  readonly #session: ServerHttp2Session;
  readonly #clients: ConnectionLimiter;
  #announced: number;
  #hasClusterCalls = false;

  constructor(
    session: ServerHttp2Session,
    { origin, clients, announced, disconnect }: AcceptedOptions,
  ) {
    this.origin = origin;
    this.#session = session;
    this.#clients = clients;
    this.#announced = announced;
    const pings = new KeepalivePinger({
      onAnswer: () => {
        this.holds.onPingAnswered();
        this.#announceStreamLimit();
      },
      onSilence: (silentMs) => {
        if (this.holds.shouldKeepAlive(silentMs)) return;
        pings.stop();
        session.destroy();
        disconnect();
      },
    });
    pings.setSession(session);
    session.once('close', () => pings.stop());
    this.closed = new Promise((resolve) => session.once('close', resolve));
    this.#announceStreamLimit();
  }

  /** Whether calls above the per-connection limit wait at the client (by HTTP/2's stream limit) instead of failing. */
  get queuesCalls(): boolean {
    return !this.#hasClusterCalls;
  }

  called(audience: RpcMethodAccessLevel): void {
    this.#hasClusterCalls ||= audience === 'cluster';
    this.#announceStreamLimit();
  }

  /** Tells the peer its current limit of concurrent streams. Other nodes are exempt from the clients' limit. */
  #announceStreamLimit(): void {
    const limit = this.#hasClusterCalls
      ? GRPC_CALLS_PER_CONNECTION_MAX
      : this.#clients.callsPerConnection;
    if (limit === this.#announced || this.#session.destroyed) return;
    this.#announced = limit;
    this.#session.settings({ maxConcurrentStreams: limit });
  }
}
