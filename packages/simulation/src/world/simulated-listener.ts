/** The server side of simulated gRPC: a listener, its connections, and their streams. */
import { UnresponsiveClientGracePeriods } from '@relevo/base/unresponsive-client-grace-periods';
import { errorMessageOf } from '@relevo/base/errors';
import { ANONYMOUS_PRINCIPAL, RpcError } from '@relevo/base/ports';
import type { Listener, CallContext, RpcRoute } from '@relevo/base/ports';
import type { SimulatedEventOwner } from './scheduler.ts';
import type {
  ConnectionAcceptor,
  ConnectionEnd,
  NetworkHost,
  SimulatedNetworkPacket,
  SimulatedPacketHandler,
} from './simulated-connection.ts';
import type { SimulatedNetwork } from './simulated-network.ts';
import { SimulatedStream } from './simulated-stream.ts';
import { isOperationalError, toRpcError, toSimulatedWireError } from './wire-error.ts';

type OpenPacket = Extract<SimulatedNetworkPacket, { kind: 'open' }>;

export interface SimulatedListenOptions {
  readonly port: number;
  readonly routes: readonly RpcRoute[];
  readonly name: string;
}

export class SimulatedListener implements Listener, ConnectionAcceptor {
  readonly address: string;
  readonly network: SimulatedNetwork;
  readonly host: NetworkHost;
  readonly owner: SimulatedEventOwner;
  readonly routes: ReadonlyMap<string, RpcRoute>;
  readonly name: string;
  readonly #port: number;
  readonly #sessions: Set<ServerSession> = new Set();
  #closing: (() => void) | undefined;
  closed = false;

  constructor(
    network: SimulatedNetwork,
    host: NetworkHost,
    owner: SimulatedEventOwner,
    { port, routes, name }: SimulatedListenOptions,
  ) {
    this.name = name;
    this.network = network;
    this.host = host;
    this.owner = owner;
    this.#port = port;
    this.address = `${host.name}:${port}`;
    this.routes = new Map(routes.map((route) => [route.method.path, route]));
  }

  accept(end: ConnectionEnd, peerAddress: string): void {
    const session = new ServerSession(this, end, peerAddress);
    this.#sessions.add(session);
    end.handler = session;
  }

  close(graceMs: number): Promise<void> {
    if (this.closed) return Promise.resolve();
    this.closed = true;
    this.host.listeners.delete(this.#port);
    return new Promise((resolve) => {
      const facts = { kind: 'listener-close', target: this.address, owner: this.owner };
      const scheduler = this.network.scheduler;
      const timeout = scheduler.after(graceMs * 1000, facts, () => {
        for (const session of [...this.#sessions]) session.cancelAll();
        this.#settle();
      });
      this.#closing = (): void => {
        scheduler.cancel(timeout);
        this.#closing = undefined;
        resolve();
      };
      for (const session of [...this.#sessions]) session.drain();
      this.#settle();
    });
  }

  forget(session: ServerSession): void {
    this.#sessions.delete(session);
    this.#settle();
  }

  #settle(): void {
    if (this.#closing !== undefined && this.#sessions.size === 0) this.#closing();
  }
}

/** One connection, as the server sees it. */
class ServerSession implements SimulatedPacketHandler {
  readonly holds: UnresponsiveClientGracePeriods = new UnresponsiveClientGracePeriods();
  readonly #listener: SimulatedListener;
  readonly #end: ConnectionEnd;
  readonly #peerAddress: string;
  readonly #streams: Map<number, SimulatedStream<unknown, unknown>> = new Map();
  readonly #origin: CallContext['origin'];
  /** By stream id, the packets that are buffered while their call's authorization is pending. */
  readonly #early = new Map<number, SimulatedNetworkPacket[]>();
  /** The stream ids of calls that are not admitted yet, and of unary calls whose handlers are running. */
  readonly #calls: Set<number> = new Set();

  constructor(listener: SimulatedListener, end: ConnectionEnd, peerAddress: string) {
    this.#listener = listener;
    this.#end = end;
    this.#peerAddress = peerAddress;
    this.#origin = { host: peerAddress.replace(/:\d+$/, '') };
  }

  onPacket(packet: SimulatedNetworkPacket): void {
    if (packet.kind === 'open') return this.#open(packet);
    if (packet.kind !== 'cancel') this.#early.get(packet.stream)?.push(packet);
    const stream = this.#streams.get(packet.stream);
    if (packet.kind === 'message') stream?.onMessage(packet.body);
    else if (packet.kind === 'credit') stream?.onCredit(packet.bytes);
    else if (packet.kind === 'halfClose') stream?.onLast(undefined);
    else if (packet.kind === 'cancel') {
      this.#calls.delete(packet.stream);
      stream?.onLast(new RpcError('CANCELLED', `cancelled by ${this.#peerAddress}`));
    }
  }

  onBroken(reason: string): void {
    this.#calls.clear();
    const error = new RpcError('CANCELLED', `${reason} (${this.#peerAddress})`);
    for (const stream of [...this.#streams.values()]) stream.finish(error);
    this.#listener.forget(this);
  }

  drain(): void {
    this.#end.send({ kind: 'goaway', stream: 0 });
    this.#closeIfIdle();
  }

  cancelAll(): void {
    const error = new RpcError('UNAVAILABLE', `${this.#listener.address} is shutting down`);
    for (const call of this.#calls) this.#reply(call, error, undefined);
    for (const stream of [...this.#streams.values()]) stream.cancel(error);
    this.#calls.clear();
    this.#closeIfIdle();
  }

  #closeIfIdle(): void {
    if (!this.#listener.closed || this.#streams.size + this.#calls.size > 0) return;
    this.#end.abort('the server has closed', { dropInFlight: false });
    this.#listener.forget(this);
  }

  #reply(stream: number, error: RpcError | undefined, body: Uint8Array | undefined): void {
    this.#end.send({ kind: 'status', stream, body, error: error && toSimulatedWireError(error) });
  }

  #open(packet: OpenPacket): void {
    const listener = this.#listener;
    if (listener.network.stalledCalls?.test(packet.path) === true) return;
    const route = listener.routes.get(packet.path);
    if (listener.closed) {
      const error = new RpcError('UNAVAILABLE', `${listener.address} is shutting down`);
      return this.#reply(packet.stream, error, undefined);
    }
    if (route === undefined) {
      const error = new RpcError('UNIMPLEMENTED', `${packet.path} is not served here`);
      return this.#reply(packet.stream, error, undefined);
    }
    packet.onNode?.(route.node);
    const { stream: id, authority, authorization, seenStarts } = packet;
    const context = {
      address: this.#peerAddress,
      origin: this.#origin,
      authority,
      authorization,
      seenStarts,
      listener: listener.name,
      principal: ANONYMOUS_PRINCIPAL,
      isCancelled: () => !this.#calls.has(id) && !this.#streams.has(id),
      hold: this.holds.of(() => this.#streams.get(id)),
    };
    try {
      const admitted = route.admit?.(context) ?? context;
      if (admitted instanceof Promise) void this.#dispatchLater(route, packet, admitted);
      else this.#dispatch(route, packet, admitted);
    } catch (thrown) {
      this.#refuse(id, thrown);
    }
  }

  async #dispatchLater(
    route: RpcRoute,
    packet: OpenPacket,
    admitted: Promise<CallContext>,
  ): Promise<void> {
    const early: SimulatedNetworkPacket[] = [];
    this.#early.set(packet.stream, early);
    this.#calls.add(packet.stream);
    const [outcome] = await Promise.allSettled([admitted]);
    this.#early.delete(packet.stream);
    if (!this.#calls.delete(packet.stream)) return;
    try {
      if (outcome.status === 'rejected') throw outcome.reason;
      this.#dispatch(route, packet, outcome.value);
    } catch (thrown) {
      this.#refuse(packet.stream, thrown);
    }
    for (const next of early) this.onPacket(next);
    this.#closeIfIdle();
  }

  #refuse(id: number, thrown: unknown): void {
    const stream = this.#streams.get(id);
    const error = this.#failure(thrown);
    if (stream === undefined) this.#reply(id, error, undefined);
    else stream.cancel(error);
  }

  #dispatch(route: RpcRoute, packet: OpenPacket, context: CallContext): void {
    const request = packet.body === undefined ? undefined : decode(route, packet.body);
    if (route.kind === 'unary') {
      this.#calls.add(packet.stream);
      const settle = (error: RpcError | undefined, body: Uint8Array | undefined): void => {
        if (!this.#calls.delete(packet.stream)) return;
        this.#reply(packet.stream, error, body);
        this.#closeIfIdle();
      };
      let answer: Promise<unknown>;
      try {
        answer = route.handler(request, context);
      } catch (thrown) {
        return settle(this.#failure(thrown), undefined);
      }
      answer
        .then((response) => settle(undefined, route.method.response.encode(response).slice()))
        .catch((thrown: unknown) => settle(this.#failure(thrown), undefined));
      return;
    }
    const stream = this.#makeStream(route, packet);
    if (route.kind === 'bidi') stream.events = route.handler(stream, context);
    else {
      const events = route.handler(request, stream, context);
      stream.events = {
        onMessage: () => undefined,
        onDrain: () => events.onDrain?.(),
        onEnd: (error) => events.onEnd(error),
      };
    }
  }

  #makeStream(route: RpcRoute, packet: OpenPacket): SimulatedStream<unknown, unknown> {
    const id = packet.stream;
    const stream: SimulatedStream<unknown, unknown> = new SimulatedStream({
      network: this.#listener.network,
      owner: this.#listener.owner,
      id,
      label: `${this.#end.label}${packet.path}`,
      encoder: route.method.response,
      decoder: route.method.request,
      endPacket: () => ({ kind: 'status', stream: id, body: undefined, error: undefined }),
      cancelPacket: (error) => ({
        kind: 'status',
        stream: id,
        body: undefined,
        error: toSimulatedWireError(error),
      }),
      released: () => {
        this.#streams.delete(id);
        this.holds.release(stream);
        this.#closeIfIdle();
      },
      endFinishes: true,
      undecodable,
      handlerFailed: (thrown) => this.#failure(thrown),
    });
    this.#streams.set(id, stream);
    stream.attach(this.#end);
    return stream;
  }

  #failure(thrown: unknown): RpcError {
    if (!isOperationalError(thrown)) this.#listener.network.onBug(thrown);
    return toRpcError(thrown);
  }
}

function decode(route: RpcRoute, body: Uint8Array): unknown {
  try {
    return route.method.request.decode(body);
  } catch (error) {
    throw undecodable(error);
  }
}

const undecodable = (error: unknown): RpcError =>
  new RpcError('INVALID_ARGUMENT', `the request is malformed: ${errorMessageOf(error)}`, {
    code: 'INVALID_REQUEST',
  });
