/**
 * Serves several protocols on one TCP port. The first bytes that a client sends show its protocol:
 *
 *     PRI * HTTP/2.0…      HTTP/2, so gRPC
 *     GET, POST, PUT …     HTTP/1
 *     a small number       Kafka: the size of a request
 *
 * Any other protocol brings its own `ProtocolMatcher`, which is asked first.
 *
 * A header of the PROXY protocol may come before all that, and then a TLS handshake.
 * The connection is then handed to the server of that protocol, which reads it as if it had accepted it itself.
 */
import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { assert } from '@relevo/base/assert';
import type { Listener, ConnectionPeer, ProtocolMatcher, TlsPeer } from '@relevo/base/ports';
import { BROKER_INTERNAL_WORK_CLIENT } from '@relevo/base/event-loop-time-budget';
import type { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import { parseHostPortOrThrow } from './grpc-dialer.ts';
import { listenFailureError } from './listen-error.ts';
import type { NodeTls } from './node-tls.ts';
import { normalizeIpAddress, readProxyHeader } from './proxy-header.ts';
import type { ProxiedAddresses } from './proxy-header.ts';

export type SharedPortProtocol = 'gRPC' | 'HTTP' | 'Kafka' | ProtocolMatcher;

/**
 * Hands a new connection to a protocol's server. The socket is paused, and its first bytes are
 * still unread. If it began with a PROXY protocol header, `told` has that header's addresses.
 */
export type AcceptedSocketHandler = (
  socket: Socket,
  told: ProxiedAddresses | undefined,
  origin: ConnectionPeer,
) => void;

export interface PortTls {
  readonly node: NodeTls;
  readonly threadBudget: EventLoopTimeBudget;
  readonly asksForCertificate: boolean;
  /** Whether the port also accepts connections without TLS. */
  readonly isOptional: boolean;
}

export interface SharedPortOptions {
  readonly tls?: PortTls | undefined;
  readonly isTrustedProxy?: (socket: Socket) => boolean;
}

/** The first byte of a TLS handshake. */
const TLS_HANDSHAKE = 0x16;
/** The TLS alert "unexpected message", sent to plaintext clients on a TLS port. Kafka clients recognize it. */
const TLS_ALERT = Uint8Array.of(0x15, 3, 3, 0, 2, 2, 10);

/** A connection is closed if its protocol is still unknown after this time. */
const FIRST_BYTES_MS = 10_000;
/**
 * The limit on connections that wait for protocol detection, and separately on those that wait for
 * a TLS handshake. Beyond it, the oldest waiting connection is closed.
 */
const UNDECIDED_MAX = 1_000;

export class SharedPort {
  /** host:port, as configured. */
  readonly address: string;
  readonly #options: SharedPortOptions;
  readonly #takers = new Map<SharedPortProtocol, AcceptedSocketHandler>();
  /** The connections whose protocol is not known yet, oldest first. */
  readonly #undecided = new Set<Socket>();
  /** The connections whose TLS handshake waits for event-loop time, oldest first. */
  readonly #queued = new Set<Socket>();
  #server: Promise<Server> | undefined;

  constructor(address: string, options: SharedPortOptions = {}) {
    this.#options = options;
    this.address = address;
  }

  /** Opens the port if nobody else has. Rejects with an Error that names the address if it cannot be used. */
  async serve(protocol: SharedPortProtocol, take: AcceptedSocketHandler): Promise<Listener> {
    assert(!this.#takers.has(protocol), 'each protocol on a shared port has its own matcher');
    this.#takers.set(protocol, take);
    this.#server ??= this.#open();
    const taken = (await this.#server).address();
    const port = typeof taken === 'object' && taken !== null ? taken.port : undefined;
    return {
      address: this.address.replace(/:\d+$/, `:${port}`),
      close: () => this.#stopServingProtocol(protocol),
    };
  }

  #open(): Promise<Server> {
    const { host, port } = parseHostPortOrThrow(this.address);
    const server = createServer({ noDelay: true }, (socket) => void this.#accept(socket));
    return new Promise((resolve, reject) => {
      server.once('error', (error) => reject(listenFailureError(this.address, error)));
      server.listen({ host, port }, () => resolve(server));
    });
  }

  /** Stops serving a protocol, and closes the port after the last one. Handed-over connections stay open. */
  async #stopServingProtocol(protocol: SharedPortProtocol): Promise<void> {
    this.#takers.delete(protocol);
    if (this.#takers.size > 0) return;
    const server = await this.#server;
    this.#server = undefined;
    for (const socket of [...this.#undecided, ...this.#queued]) socket.destroy();
    server?.close();
  }

  /** Never resolves if the connection is closed before its protocol is known. */
  async #accept(plain: Socket): Promise<void> {
    let decided = this.#limitProtocolDetection(plain);
    const { told } = await peek(plain, readProxyHeader, ({ bytes }) => bytes);
    const isBelieved = told !== undefined && this.#options.isTrustedProxy?.(plain) === true;
    const host = normalizeIpAddress(
      isBelieved ? told.peer.replace(/:\d+$/, '') : plain.remoteAddress,
    );
    const isTls =
      this.#options.tls !== undefined && (await peek(plain, ([first]) => first)) === TLS_HANDSHAKE;
    if (isTls) {
      // While the TLS handshake waits for event-loop time, exempt the connection from the timeout
      // and count limit for new connections. Otherwise, under load, connections would be closed
      // before their handshakes could finish.
      decided();
      await this.#handshakeTurn(plain, host);
      if (plain.destroyed) return;
      decided = this.#limitProtocolDetection(plain);
    }
    const [socket, tls] = await this.#decrypted(plain, isTls);
    const take = this.#takers.get(
      await peek(socket, (bytes) => detectConnectionProtocol(bytes, this.#takers.keys())),
    );
    decided();
    if (take === undefined || socket.destroyed) socket.destroy();
    else take(socket, told, { host, tls });
  }

  /**
   * Closes a new connection if detecting its protocol takes too long, or if too many newer ones are
   * waiting for detection. The returned function cancels both checks.
   */
  #limitProtocolDetection(socket: Socket): () => void {
    addWithinLimit(this.#undecided, socket);
    const timer = setTimeout(() => socket.destroy(), FIRST_BYTES_MS);
    const leave = (): void => {
      this.#undecided.delete(socket);
      clearTimeout(timer);
    };
    socket.once('close', leave).on('error', leave);
    return leave;
  }

  async #handshakeTurn(socket: Socket, host: string): Promise<void> {
    addWithinLimit(this.#queued, socket);
    // Each port gets its own queue, so that handshakes of nodes do not wait behind those of
    // clients.
    const request = `TLS handshake at ${this.address}`;
    await this.#options.tls?.threadBudget.waitForTurn(
      { ...BROKER_INTERNAL_WORK_CLIENT, host },
      request,
    );
    this.#queued.delete(socket);
  }

  async #decrypted(socket: Socket, isTls: boolean): Promise<[Socket, TlsPeer?]> {
    const { tls } = this.#options;
    if (tls === undefined) return [socket];
    return new Promise((resolve) => {
      if (isTls) tls.node.accept(socket, tls.asksForCertificate, (...secure) => resolve(secure));
      else if (tls.isOptional) resolve([socket]);
      else {
        tls.node.refused(
          socket,
          `the client speaks plaintext, but ${this.address} needs TLS: turn it on in the client`,
        );
        socket.resume().end(TLS_ALERT);
      }
    });
  }
}

function addWithinLimit(sockets: Set<Socket>, socket: Socket): void {
  const [oldest = socket] = sockets.add(socket);
  if (sockets.size > UNDECIDED_MAX) sockets.delete(oldest.destroy());
}

/**
 * Reads a socket's first bytes until `recognise` returns a result. Then pauses the socket, and
 * pushes the bytes back, except the first `used` ones. Closes the socket if `recognise` throws.
 */
function peek<Found>(
  socket: Socket,
  recognise: (bytes: Uint8Array) => Found | undefined,
  used: (found: Found) => number = () => 0,
): Promise<Found> {
  return new Promise((resolve) => {
    let first: Uint8Array = new Uint8Array(0);
    const onBytes = (bytes: Buffer): void => {
      first = first.length === 0 ? bytes : Buffer.concat([first, bytes]);
      try {
        const found = recognise(first);
        if (found === undefined) return;
        socket
          .off('data', onBytes)
          .pause()
          .unshift(first.subarray(used(found)));
        resolve(found);
      } catch {
        socket.destroy();
      }
    };
    socket.on('data', onBytes).resume();
  });
}

/** Detects a connection's protocol from its first bytes. Returns undefined if more are needed. */
export function detectConnectionProtocol(
  bytes: Uint8Array,
  served: Iterable<SharedPortProtocol> = [],
): SharedPortProtocol | undefined {
  const [first, second, third] = bytes;
  if (first === undefined) return undefined;
  for (const protocol of served) {
    const isMatch = typeof protocol === 'function' && protocol(bytes);
    if (isMatch === undefined) return undefined;
    if (isMatch) return protocol;
  }
  const isLetter = first >= 0x41 && first <= 0x5a;
  if (!isLetter) return 'Kafka';
  if (first !== 0x50) return 'HTTP';
  if (second === undefined || (second === 0x52 && third === undefined)) return undefined;
  return second === 0x52 && third === 0x49 ? 'gRPC' : 'HTTP';
}
