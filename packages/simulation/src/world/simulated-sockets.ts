/**
 * Simulated TCP connections. The bytes arrive in order, but are split and merged at random.
 *
 * Sent bytes are queued until the receiver's window has room, and `onSent` is called when they leave
 * that queue. Received bytes are buffered while the socket is paused, and then passed to `onBytes`.
 */
import { assert } from '@relevo/base/assert';
import type {
  Listener,
  Socket,
  SocketEvents,
  NewConnectionHandler,
  Sockets,
} from '@relevo/base/ports';
import type { SimulatedEventOwner } from './scheduler.ts';
import type {
  ConnectionAcceptor,
  ConnectionEnd,
  NetworkHost,
  SimulatedNetworkPacket,
  SimulatedPacketHandler,
} from './simulated-connection.ts';
import { DIAL_FAILURE_MESSAGES, parseSimulatedHostPort } from './simulated-network.ts';
import type { SimulatedNetwork } from './simulated-network.ts';

/** All packets of a connection belong to this stream. */
const STREAM = 1;
const PIECE_BYTES_MAX = 64 * 1024;
/** The probability that a chunk of sent bytes is split at a random position, as TCP may do. */
const CUT_CHANCE = 0.1;
const WAIT_CHANCE = 0.2;
const WAIT_MAX_MS = 1;
/** The probability that destroying a socket also drops the bytes that are still in flight. */
const LOSS_CHANCE = 0.3;

/** The network, host and process that a socket belongs to. */
interface Place {
  readonly network: SimulatedNetwork;
  readonly host: NetworkHost;
  /** The process that owns the sockets. They get no more events once it has ended. */
  readonly owner: SimulatedEventOwner;
}

/** The sockets of one process on `host`, while `owner` lives. */
export class SimulatedSockets implements Sockets {
  readonly #place: Place;

  constructor(network: SimulatedNetwork, host: NetworkHost, owner: SimulatedEventOwner) {
    this.#place = { network, host, owner };
  }

  listen(address: string, accept: NewConnectionHandler): Promise<Listener> {
    const { host, owner } = this.#place;
    assertAlive(owner);
    const { name, port: asked } = parseSimulatedHostPort(address);
    if (name !== host.name && name !== '0.0.0.0') {
      return Promise.reject(new Error(`cannot listen on ${address}: this host is ${host.name}`));
    }
    const port = asked === 0 ? host.nextPort++ : asked;
    if (host.listeners.has(port)) {
      return Promise.reject(new Error(`cannot listen on ${address}: the port is in use`));
    }
    const listener = new SocketListener(this.#place, port, accept);
    host.listeners.set(port, listener);
    return Promise.resolve(listener);
  }

  connect(address: string, timeoutMs: number, connected: NewConnectionHandler): Promise<void> {
    const { network, host, owner } = this.#place;
    assertAlive(owner);
    return new Promise((resolve, reject) => {
      network.connect({ host, owner }, address, { timeoutMs }, (result) => {
        if (result.kind !== 'accepted') {
          const why = DIAL_FAILURE_MESSAGES[result.kind];
          reject(new Error(`cannot connect to ${address}: ${why}`));
          return;
        }
        const names = { peer: address, local: result.from };
        new SimulatedSocket(this.#place, result.end, names).start(connected);
        resolve();
      });
    });
  }
}

function assertAlive(owner: SimulatedEventOwner): void {
  assert(owner.alive, 'a dead process does not use the network', { process: owner.name });
}

class SocketListener implements Listener, ConnectionAcceptor {
  readonly address: string;
  readonly host: NetworkHost;
  readonly owner: SimulatedEventOwner;
  readonly #place: Place;
  readonly #port: number;
  readonly #handler: NewConnectionHandler;
  readonly #open = new Set<SimulatedSocket>();
  #closed: (() => void) | undefined;

  constructor(place: Place, port: number, handler: NewConnectionHandler) {
    this.#place = place;
    this.host = place.host;
    this.owner = place.owner;
    this.#port = port;
    this.address = `${place.host.name}:${port}`;
    this.#handler = handler;
  }

  accept(end: ConnectionEnd, peer: string): void {
    const socket = new SimulatedSocket(this.#place, end, { peer, local: this.address }, () => {
      this.#open.delete(socket);
      if (this.#open.size === 0) this.#closed?.();
    });
    this.#open.add(socket);
    // The kernel has accepted the connection. The process learns of it when it runs.
    const facts = { kind: 'accept', target: end.label, owner: this.owner };
    this.#place.network.scheduler.soon(facts, () => socket.start(this.#handler));
  }

  close(graceMs: number): Promise<void> {
    const { host, network } = this.#place;
    if (host.listeners.get(this.#port) === this) host.listeners.delete(this.#port);
    return new Promise((resolve) => {
      if (this.#open.size === 0) {
        resolve();
        return;
      }
      const facts = { kind: 'listener-close', target: this.address, owner: this.owner };
      const cutting = network.scheduler.after(1000 * graceMs, facts, () => {
        for (const socket of [...this.#open]) socket.destroy();
      });
      const before = this.#closed;
      this.#closed = (): void => {
        network.scheduler.cancel(cutting);
        before?.();
        resolve();
      };
    });
  }
}

interface Part {
  bytes: Uint8Array;
  readonly onSent: (() => void) | undefined;
}

class SimulatedSocket implements Socket, SimulatedPacketHandler {
  readonly peer: string;
  readonly local: string;
  readonly isProxied = false;
  readonly origin: Socket['origin'];
  readonly #network: SimulatedNetwork;
  readonly #owner: SimulatedEventOwner;
  readonly #end: ConnectionEnd;
  readonly #released: () => void;
  #events: SocketEvents | undefined;
  readonly #unsent: Part[] = [];
  #queuedBytes = 0;
  #inFlightBytes = 0;
  #wantsDrain = false;
  #isEnding = false;
  readonly #inbox: Uint8Array[] = [];
  #isPaused = false;
  #isDelivering = false;
  /** The other side has closed the connection, or it broke. What has arrived is still delivered. */
  #isBroken = false;
  #hasEnded = false;

  constructor(
    { network, owner }: Place,
    end: ConnectionEnd,
    names: { readonly peer: string; readonly local: string },
    released: () => void = () => undefined,
  ) {
    this.origin = { host: names.peer.replace(/:\d+$/, '') };
    this.#network = network;
    this.#owner = owner;
    this.#end = end;
    this.peer = names.peer;
    this.local = names.local;
    this.#released = released;
    end.handler = this;
  }

  start(handler: NewConnectionHandler): void {
    this.#events = handler(this);
    this.#deliverLater();
  }

  // -------------------------------------------------------------------------------- Socket

  send(parts: readonly Uint8Array[], onSent?: () => void): boolean {
    // As with real TCP, a write reveals a broken connection even if reading is paused.
    if (this.#isBroken) this.#finish();
    if (this.#hasEnded || this.#isEnding || parts.length === 0) {
      if (onSent !== undefined) this.#soon('sent', onSent);
      return true;
    }
    for (const [at, bytes] of parts.entries()) {
      // Do not copy the bytes yet, so that a sender that changes them before `onSent` is caught.
      this.#unsent.push({ bytes, onSent: at === parts.length - 1 ? onSent : undefined });
      this.#queuedBytes += bytes.length;
    }
    this.#flush();
    if (this.#queuedBytes <= this.#network.bufferBytesMax) return true;
    this.#wantsDrain = true;
    return false;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#deliverLater();
  }

  end(): void {
    this.#isEnding = true;
    this.#flush();
  }

  destroy(): void {
    this.#close(this.#network.prng.chance(LOSS_CHANCE));
  }

  // ------------------------------------------------------------------------- SimulatedPacketHandler

  onPacket(packet: SimulatedNetworkPacket): void {
    if (this.#hasEnded) return;
    if (packet.kind === 'message') {
      this.#inbox.push(packet.body);
      this.#deliverLater();
    } else if (packet.kind === 'credit') {
      this.#inFlightBytes -= packet.bytes;
      this.#flush();
    }
  }

  onBroken(): void {
    this.#isBroken = true;
    if (this.#unsent.length > 0) this.#finish();
    else this.#deliverLater();
  }

  // -------------------------------------------------------------------------------- inside

  #soon(kind: string, run: () => void): void {
    this.#network.scheduler.soon({ kind, target: this.#end.label, owner: this.#owner }, run);
  }

  /** Hands bytes to the network, as far as the receiver has room for them. */
  #flush(): void {
    while (!this.#hasEnded && this.#inFlightBytes < this.#network.windowBytes) {
      if (this.#unsent.length === 0) break;
      const body = this.#takePiece();
      this.#queuedBytes -= body.length;
      this.#inFlightBytes += body.length;
      if (body.length > 0) this.#end.send({ kind: 'message', stream: STREAM, body });
    }
    if (this.#hasEnded || this.#unsent.length > 0) return;
    if (this.#isEnding) this.#close(false);
    else if (this.#wantsDrain) {
      this.#wantsDrain = false;
      this.#soon('drain', () => {
        if (!this.#hasEnded) this.#events?.onDrain?.();
      });
    }
  }

  /** Removes the bytes for the next packet from the send queue. A packet can span several queued buffers. */
  #takePiece(): Uint8Array {
    const { prng } = this.#network;
    const most = Math.min(this.#queuedBytes, PIECE_BYTES_MAX);
    const piece = new Uint8Array(
      !this.#network.steadySockets && prng.chance(CUT_CHANCE)
        ? prng.integer(Math.min(1, most), most)
        : most,
    );
    for (let at = 0; ;) {
      const next = this.#unsent[0];
      if (next === undefined) return piece;
      const taken = next.bytes.subarray(0, piece.length - at);
      piece.set(taken, at);
      at += taken.length;
      next.bytes = next.bytes.subarray(taken.length);
      if (next.bytes.length > 0) return piece;
      this.#unsent.shift();
      if (next.onSent !== undefined) this.#soon('sent', next.onSent);
    }
  }

  #deliverLater(): void {
    if (this.#isDelivering || this.#isPaused || this.#hasEnded || this.#events === undefined)
      return;
    if (this.#inbox.length === 0 && !this.#isBroken) return;
    this.#isDelivering = true;
    const { prng, scheduler } = this.#network;
    const waits = !this.#network.steadySockets && prng.chance(WAIT_CHANCE);
    const waitUs = waits ? 1000 * prng.between(0, WAIT_MAX_MS) : 0;
    const facts = { kind: 'bytes', target: this.#end.label, owner: this.#owner };
    scheduler.after(waitUs, facts, () => {
      this.#isDelivering = false;
      if (!this.#isPaused && !this.#hasEnded) this.#deliver();
    });
  }

  #deliver(): void {
    const [first] = this.#inbox;
    if (first === undefined) {
      if (this.#isBroken) this.#finish();
      return;
    }
    const bytes = this.#inbox.length === 1 ? first : joined(this.#inbox);
    this.#inbox.length = 0;
    this.#end.send({ kind: 'credit', stream: STREAM, bytes: bytes.length });
    this.#events?.onBytes(bytes);
    this.#deliverLater();
  }

  #close(dropInFlight: boolean): void {
    if (this.#hasEnded) return;
    this.#end.abort('closed by the peer', { dropInFlight });
    this.#finish();
  }

  #finish(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    for (const { onSent } of this.#unsent.splice(0)) {
      if (onSent !== undefined) this.#soon('sent', onSent);
    }
    this.#soon('socket-end', () => {
      this.#events?.onEnd();
      this.#released();
    });
  }
}

function joined(pieces: readonly Uint8Array[]): Uint8Array {
  const all = new Uint8Array(pieces.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const piece of pieces) {
    all.set(piece, at);
    at += piece.length;
  }
  return all;
}
