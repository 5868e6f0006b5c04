/** The `Sockets` port: TCP connections on Node.js. */
import { connect, createServer, isIP } from 'node:net';
import type { Server, Socket as NetSocket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type {
  Listener,
  ConnectionPeer,
  ProtocolMatcher,
  Socket,
  NewConnectionHandler,
  SocketTls,
  Sockets,
  WebSocketOptions,
} from '@relevo/base/ports';
import type { ConnectionLimiter } from './client-limits.ts';
import { parseHostPortOrThrow } from './grpc-dialer.ts';
import { listenFailureError } from './listen-error.ts';
import type { SharedPortRegistry } from './shared-port-registry.ts';
import { addressText, normalizeIpAddress, readProxyHeader } from './proxy-header.ts';
import { noteReceived } from './received-bytes.ts';
import type { ProxiedAddresses } from './proxy-header.ts';
import { SharedPort } from './shared-port.ts';
import type { AcceptedSocketHandler } from './shared-port.ts';
import { matchesWebSocketRequest, createWebSocketServer } from './web-sockets.ts';
import type { WebSocketUpgradeHandler } from './web-sockets.ts';

/** With more queued bytes than this, `send` returns false. */
const QUEUED_BYTES_MAX = 64 * 1024;
const JOINED_BYTES_MAX = 8 * 1024;
/** A connection's activity is reported to the `ConnectionLimiter` at most this often. */
const USED_EVERY_MS = 1_000;
/** A connection without traffic is checked after this time, so that vanished peers are noticed. */
const KEEPALIVE_MS = 30_000;
const NO_BYTES = new Uint8Array(0);

export class NodeSockets implements Sockets {
  readonly #clients: ConnectionLimiter | undefined;
  readonly #ports: SharedPortRegistry | undefined;

  /** `clients` limits the number of incoming connections. */
  constructor(clients?: ConnectionLimiter, ports?: SharedPortRegistry) {
    this.#clients = clients;
    this.#ports = ports;
  }

  async listen(
    address: string,
    accept: NewConnectionHandler,
    matches?: ProtocolMatcher,
    webSocket?: WebSocketOptions,
  ): Promise<Listener> {
    const { host, port } = parseHostPortOrThrow(address);
    const open = new Set<NetSocket>();
    const shared = this.#ports?.at(address) ?? (webSocket && new SharedPort(address));
    if (shared !== undefined) {
      // If the port is not shared, accept WebSocket requests for any subprotocol, so that a client
      // that asks for a wrong one gets a helpful error.
      const isAlone = webSocket !== undefined && this.#ports?.isShared(address) !== true;
      const upgraded =
        webSocket &&
        shared.serve(
          matchesWebSocketRequest(isAlone ? undefined : webSocket.subprotocols),
          this.#webSocketAcceptor(webSocket, accept, open),
        );
      const direct = shared.serve(
        isAlone ? () => true : (matches ?? 'Kafka'),
        (socket, told, origin) => {
          this.#trackSocket(socket.setKeepAlive(true, KEEPALIVE_MS).resume(), open);
          new Connection(socket, accept, told ?? 'none', origin);
        },
      );
      const [listener, other] = await Promise.all([direct, upgraded]);
      return {
        address: listener.address,
        close: async (graceMs) => {
          await Promise.all([listener.close(graceMs), other?.close(graceMs)]);
          await untilClosed(open, graceMs);
        },
      };
    }
    const options = { noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEPALIVE_MS };
    const server = createServer(options, (socket) => {
      this.#trackSocket(socket, open);
      new Connection(socket, accept, 'unread');
    });
    await new Promise<void>((resolve, reject) => {
      server.once('error', (error) => reject(listenFailureError(address, error)));
      server.listen({ host, port }, resolve);
    });
    server.on('error', () => undefined);
    const taken = server.address();
    const takenPort = typeof taken === 'object' && taken !== null ? taken.port : port;
    return {
      address: address.replace(/:\d+$/, `:${takenPort}`),
      close: (graceMs) => closeServer(server, open, graceMs),
    };
  }

  #webSocketAcceptor(
    options: WebSocketOptions,
    accept: NewConnectionHandler,
    open: Set<NetSocket>,
  ): AcceptedSocketHandler {
    let server: Promise<WebSocketUpgradeHandler> | undefined;
    return (socket, told, origin) => {
      this.#trackSocket(socket.setKeepAlive(true, KEEPALIVE_MS), open);
      const peer = told?.peer ?? addressOf(socket.remoteAddress, socket.remotePort);
      const local = told?.local ?? addressOf(socket.localAddress, socket.localPort);
      server ??= createWebSocketServer(options, accept);
      void server.then((upgrade) =>
        upgrade(socket, { peer, local, isProxied: told !== undefined, origin }),
      );
    };
  }

  #trackSocket(socket: NetSocket, open: Set<NetSocket>): void {
    open.add(socket);
    const peer = addressOf(socket.remoteAddress, socket.remotePort);
    const connection = { close: () => socket.destroy() };
    this.#clients?.connected(peer, connection);
    socket.once('close', () => {
      open.delete(socket);
      this.#clients?.disconnected(peer, connection);
    });
    if (this.#clients !== undefined) watchUse(socket, peer, this.#clients);
  }

  connect(
    address: string,
    timeoutMs: number,
    connected: NewConnectionHandler,
    tls?: SocketTls,
  ): Promise<void> {
    const { host, port } = parseHostPortOrThrow(address);
    return new Promise((resolve, reject) => {
      const socket = tls === undefined ? connect({ host, port }) : secureSocket(host, port, tls);
      let isReached = false;
      socket.setNoDelay().once('connect', () => (isReached = true));
      const timer = setTimeout(() => {
        socket.destroy(new Error(`no answer in ${timeoutMs} ms`));
      }, timeoutMs);
      const failed = (error: NodeJS.ErrnoException): void => {
        clearTimeout(timer);
        // If a name has several addresses, the error has a code but no message.
        const why = isReached ? handshakeFailure(error) : error.message || error.code;
        reject(new Error(`cannot connect to ${address}: ${why}`, { cause: error }));
      };
      socket.once('error', failed);
      socket.once(tls === undefined ? 'connect' : 'secureConnect', () => {
        clearTimeout(timer);
        socket.off('error', failed);
        new Connection(socket, connected, 'none');
        resolve();
      });
    });
  }
}

const secureSocket = (host: string, port: number, tls: SocketTls): NetSocket =>
  connectTls({
    host,
    port,
    rejectUnauthorized: true,
    ...(isIP(host) === 0 && { servername: host }),
    // As Java does, accept an intermediate CA in `ca` without requiring its root certificate.
    ...(tls.ca !== '' && { ca: tls.ca, allowPartialTrustChain: true }),
    ...(tls.key !== '' && { cert: tls.certificate, key: tls.key }),
    ...(tls.skipsHostCheck && { checkServerIdentity: () => undefined }),
  });

function handshakeFailure({ code = '', message }: NodeJS.ErrnoException): string {
  if (code.includes('ALTNAME')) return `its certificate is for another host name (${message})`;
  if (code.includes('ALERT'))
    return `it refuses the TLS handshake (${code}); check the client certificate`;
  return /CERT|SIGNATURE/.test(code)
    ? `its certificate is not trusted (${message}); check the CA in the trust store`
    : `the TLS handshake failed (${code || message}); check that this port uses TLS`;
}

/** Reports a socket's activity to the limiter, which closes the least recently used connections first. */
function watchUse(socket: NetSocket, peer: string, clients: ConnectionLimiter): void {
  let notedMs = -Infinity;
  socket.on('data', () => {
    const nowMs = performance.now();
    if (nowMs < notedMs + USED_EVERY_MS) return;
    notedMs = nowMs;
    if (!clients.noteActivity(peer)) socket.destroy();
  });
}

async function closeServer(
  server: Server,
  open: ReadonlySet<NetSocket>,
  graceMs: number,
): Promise<void> {
  const isClosed = new Promise((resolve) => server.close(resolve));
  await untilClosed(open, graceMs);
  await isClosed;
}

/** Waits until all sockets are closed. Those still open after `graceMs` are destroyed. */
async function untilClosed(open: ReadonlySet<NetSocket>, graceMs: number): Promise<void> {
  const closed = [...open].map(
    (socket) => new Promise<void>((resolve) => socket.once('close', () => resolve())),
  );
  const cutting = setTimeout(() => {
    for (const socket of open) socket.destroy();
  }, graceMs);
  await Promise.all(closed);
  clearTimeout(cutting);
}

const addressOf = (host: string | undefined, port: number | undefined): string =>
  addressText(normalizeIpAddress(host), port);

/**
 * The state of a connection's PROXY protocol header: none is expected, one may still come, or it
 * was already read and had these addresses.
 */
type Opening = 'none' | 'unread' | ProxiedAddresses;

class Connection implements Socket {
  readonly origin: ConnectionPeer;
  readonly #socket: NetSocket;
  #peer: string;
  #local: string;
  #isProxied = false;
  /** Buffers the connection's first bytes until it is clear whether they are a PROXY protocol header. */
  #first: Uint8Array | undefined;

  constructor(
    socket: NetSocket,
    handler: NewConnectionHandler,
    opening: Opening,
    origin?: ConnectionPeer,
  ) {
    this.origin = origin ?? { host: normalizeIpAddress(socket.remoteAddress) };
    this.#socket = socket;
    this.#peer = addressOf(socket.remoteAddress, socket.remotePort);
    this.#local = addressOf(socket.localAddress, socket.localPort);
    if (opening === 'unread') this.#first = new Uint8Array(0);
    else if (opening !== 'none') this.#setProxiedAddresses(opening);
    const events = handler(this);
    const arrived = (bytes: Buffer): void => {
      noteReceived(bytes.length);
      const rest = this.#first === undefined ? bytes : this.#withoutHeader(this.#first, bytes);
      if (rest.length > 0) events.onBytes(rest);
    };
    socket.on('data', arrived);
    socket.on('drain', () => events.onDrain?.());
    // After an error, deliver the bytes that a paused socket has buffered. Node.js would drop them.
    socket.on('error', () => {
      for (let unread: unknown; Buffer.isBuffer((unread = socket.read()));) arrived(unread);
    });
    socket.once('close', () => events.onEnd());
  }

  get peer(): string {
    return this.#peer;
  }

  get local(): string {
    return this.#local;
  }

  get isProxied(): boolean {
    return this.#isProxied;
  }

  #setProxiedAddresses({ peer, local }: ProxiedAddresses): void {
    this.#peer = peer;
    this.#local = local;
    this.#isProxied = true;
  }

  #withoutHeader(first: Uint8Array, next: Uint8Array): Uint8Array {
    const bytes = first.length === 0 ? next : Buffer.concat([first, next]);
    this.#first = bytes;
    try {
      const header = readProxyHeader(bytes);
      if (header === undefined) return NO_BYTES;
      this.#first = undefined;
      if (header.told !== undefined) this.#setProxiedAddresses(header.told);
      return bytes.subarray(header.bytes);
    } catch {
      this.#socket.destroy();
      return NO_BYTES;
    }
  }

  send(parts: readonly Uint8Array[], onSent?: () => void): boolean {
    const socket = this.#socket;
    const last = parts.length - 1;
    if (last < 0 || socket.destroyed || socket.writableEnded) {
      if (onSent !== undefined) process.nextTick(onSent);
      return true;
    }
    // Cork the socket, so that all parts are written in one system call.
    if (socket.writableCorked === 0) socket.cork();
    for (const [at, part] of parts.entries()) {
      if (at === last && onSent !== undefined) socket.write(part, () => onSent());
      else socket.write(part);
    }
    // Small answers that are sent in the same tick share one system call.
    if (socket.writableLength < JOINED_BYTES_MAX) process.nextTick(this.#uncork);
    else this.#uncork();
    return socket.writableLength <= QUEUED_BYTES_MAX;
  }

  readonly #uncork = (): void => this.#socket.uncork();

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  end(): void {
    this.#socket.end();
  }

  destroy(): void {
    this.#uncork();
    this.#socket.destroy();
  }
}
