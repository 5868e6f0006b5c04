/**
 * One port for several protocols. Their clients speak first, and the first bytes tell which one it is:
 *
 *     PRI * HTTP/2.0…      HTTP/2, so gRPC
 *     GET, POST, PUT …     HTTP/1
 *     a small number       Kafka: the size of a request
 *
 * Any other protocol brings its own `ProtocolMatcher`, which is asked first.
 *
 * The connection is then handed to the server of that protocol, which reads it as if it had accepted it itself.
 */
import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { assert } from '@relevo/base/assert';
import type { Listener, ProtocolMatcher } from '@relevo/base/ports';
import { splitAddress } from './grpc-dialer.ts';
import { cannotListen } from './listen-error.ts';
import { readProxyHeader } from './proxy-header.ts';
import type { ToldAddresses } from './proxy-header.ts';

export type Protocol = 'gRPC' | 'HTTP' | 'Kafka' | ProtocolMatcher;

/**
 * Gets a paused connection with everything that has arrived. `told`: the addresses in a header of the PROXY protocol,
 * which has been removed.
 */
export type TakeSocket = (socket: Socket, told: ToldAddresses | undefined) => void;

/** A connection that has not said by then what it speaks is closed. */
const FIRST_BYTES_MS = 10_000;
/** Connections that have not said it yet. Above the limit, the oldest is closed. */
const UNDECIDED_MAX = 1_000;

export class SharedPort {
  /** host:port, as configured. */
  readonly address: string;
  readonly #takers = new Map<Protocol, TakeSocket>();
  /** Oldest first. */
  readonly #undecided = new Set<Socket>();
  #server: Promise<Server> | undefined;

  constructor(address: string) {
    this.address = address;
  }

  /** Opens the port if nobody else has. Rejects with an Error that names the address if it cannot be used. */
  async serve(protocol: Protocol, take: TakeSocket): Promise<Listener> {
    assert(!this.#takers.has(protocol), 'each protocol on a shared port has its own matcher');
    this.#takers.set(protocol, take);
    this.#server ??= this.#open();
    const taken = (await this.#server).address();
    const port = typeof taken === 'object' && taken !== null ? taken.port : undefined;
    return {
      address: this.address.replace(/:\d+$/, `:${port}`),
      close: () => this.#leave(protocol),
    };
  }

  #open(): Promise<Server> {
    const { host, port } = splitAddress(this.address);
    const server = createServer({ noDelay: true }, (socket) => this.#accept(socket));
    return new Promise((resolve, reject) => {
      server.once('error', (error) => reject(cannotListen(this.address, error)));
      server.listen({ host, port }, () => resolve(server));
    });
  }

  /** The last one closes the port. Connections belong to the servers that have taken them. */
  async #leave(protocol: Protocol): Promise<void> {
    this.#takers.delete(protocol);
    if (this.#takers.size > 0) return;
    const server = await this.#server;
    this.#server = undefined;
    for (const socket of this.#undecided) socket.destroy();
    server?.close();
  }

  #accept(socket: Socket): void {
    this.#undecided.add(socket);
    const [oldest] = this.#undecided;
    if (this.#undecided.size > UNDECIDED_MAX) oldest?.destroy();
    let first: Uint8Array = new Uint8Array(0);
    const ignore = (): void => undefined;
    const leave = (): void => {
      this.#undecided.delete(socket);
      clearTimeout(timer);
    };
    const timer = setTimeout(() => socket.destroy(), FIRST_BYTES_MS);
    const onBytes = (bytes: Buffer): void => {
      first = first.length === 0 ? bytes : Buffer.concat([first, bytes]);
      const found = recognise(first, this.#takers.keys());
      if (found === undefined) return;
      socket.off('data', onBytes).off('close', leave).off('error', ignore);
      leave();
      const take = found === 'broken' ? undefined : this.#takers.get(found.protocol);
      if (found === 'broken' || take === undefined) {
        socket.on('error', ignore).destroy();
        return;
      }
      socket.pause();
      socket.unshift(first.subarray(found.from));
      take(socket, found.told);
    };
    socket.on('data', onBytes).on('close', leave).on('error', ignore);
  }
}

interface Recognised {
  readonly protocol: Protocol;
  /** Where the bytes of the protocol start. */
  readonly from: number;
  readonly told: ToldAddresses | undefined;
}

/** Undefined: more bytes are needed. */
function recognise(
  bytes: Uint8Array,
  served: Iterable<Protocol>,
): Recognised | 'broken' | undefined {
  try {
    const header = readProxyHeader(bytes);
    if (header === undefined) return undefined;
    const protocol = protocolOf(bytes.subarray(header.bytes), served);
    return protocol && { protocol, from: header.bytes, told: header.told };
  } catch {
    return 'broken';
  }
}

/** Undefined: more bytes are needed. */
export function protocolOf(
  bytes: Uint8Array,
  served: Iterable<Protocol> = [],
): Protocol | undefined {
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
