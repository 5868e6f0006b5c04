/** The client side: the `Transport` of one process, its channels, and their streams. */
import { assert } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type {
  CallOptions,
  RpcChannel,
  RpcMessageCodec,
  ExpectedClusterIdLookup,
  Listener,
  RpcStreamSender,
  Method,
  ConnectionProbeResult,
  RpcRoute,
  StreamEvents,
  Transport,
} from '@relevo/base/ports';
import { rpcErrorOf } from '@relevo/base/rpc-error';
import type { AuthorizationHeaderFactory } from '@relevo/client/internal';
import { currentSimulationObserver } from './observer.ts';
import type { SimulatedEventOwner } from './scheduler.ts';
import type {
  ConnectionEnd,
  NetworkHost,
  SimulatedNetworkPacket,
  SimulatedPacketHandler,
} from './simulated-connection.ts';
import { SimulatedListener } from './simulated-listener.ts';
import { DIAL_FAILURE_MESSAGES, parseSimulatedHostPort } from './simulated-network.ts';
import type { DialResult, SimulatedNetwork } from './simulated-network.ts';
import { SimulatedStream } from './simulated-stream.ts';
import { fromSimulatedWireError } from './wire-error.ts';

/** While a call is unanswered, the channel checks this often whether the peer has a new IP address. */
const SILENCE_MS = 500;

/** The transport of one process on `host`, while `owner` lives. */
export class SimulatedTransport implements Transport {
  readonly #network: SimulatedNetwork;
  readonly #host: NetworkHost;
  readonly #owner: SimulatedEventOwner;

  constructor(network: SimulatedNetwork, host: NetworkHost, owner: SimulatedEventOwner) {
    this.#network = network;
    this.#host = host;
    this.#owner = owner;
  }

  /** Opens a channel. Unlike the real transport, it does not check that the peer is in the expected cluster. */
  dial(
    address: string,
    _expected?: ExpectedClusterIdLookup,
    login?: AuthorizationHeaderFactory,
  ): RpcChannel {
    assertAlive(this.#owner);
    parseSimulatedHostPort(address);
    return new SimulatedChannel(this.#network, this.#host, this.#owner, address, login);
  }

  listen(address: string, routes: readonly RpcRoute[], called = ''): Promise<Listener> {
    assertAlive(this.#owner);
    const { name, port: asked } = parseSimulatedHostPort(address);
    const host = this.#host;
    const meant = this.#network.addresses.hostMeantBy(host.name, name);
    if (meant !== host.name && name !== '0.0.0.0') {
      return Promise.reject(new Error(`cannot listen on ${address}: this host is ${host.name}`));
    }
    const port = asked === 0 ? host.nextPort++ : asked;
    if (host.listeners.has(port)) {
      return Promise.reject(new Error(`cannot listen on ${address}: the port is in use`));
    }
    const listener = new SimulatedListener(this.#network, host, this.#owner, {
      port,
      routes,
      name: called,
    });
    host.listeners.set(port, listener);
    return Promise.resolve(listener);
  }

  probe(address: string, timeoutMs: number): Promise<ConnectionProbeResult> {
    assertAlive(this.#owner);
    return this.#network.probe({ host: this.#host, owner: this.#owner }, address, { timeoutMs });
  }
}

function assertAlive(owner: SimulatedEventOwner): void {
  assert(owner.alive, 'a dead process does not use the network', { process: owner.name });
}

/** The codec for a stream direction that carries no messages, such as the client's in a server stream. */
const NOTHING: RpcMessageCodec<never> = {
  encode: () => new Uint8Array(0),
  decode: () => {
    throw new Error('no message is expected here');
  },
};

interface PendingStream {
  readonly id: number;
  readonly expectedNode: string | undefined;
  readonly open: Extract<SimulatedNetworkPacket, { kind: 'open' }>;
  readonly stream: SimulatedStream<unknown, unknown>;
}

class SimulatedChannel implements RpcChannel, SimulatedPacketHandler {
  readonly address: string;
  seenStarts?: () => string;
  expectedNode?: () => string | undefined;
  readonly #network: SimulatedNetwork;
  readonly #host: NetworkHost;
  readonly #owner: SimulatedEventOwner;
  readonly #authorize: ReturnType<AuthorizationHeaderFactory> | undefined;
  #end: ConnectionEnd | undefined;
  /** The name of the node at the other end of each connection. */
  readonly #nodes = new WeakMap<ConnectionEnd, string | undefined>();
  #dialling = false;
  #nextCheckMs = 0;
  /** When the last call began, if the peer has sent nothing since. */
  #unansweredSinceMs: number | undefined;
  /** The connection for which `#watchSilence` runs. */
  #watched: ConnectionEnd | undefined;
  #closed = false;
  #nextStream = 1;
  /** Streams that wait for a connection. */
  #waiting: PendingStream[] = [];
  /** The open streams by id, including those that are still finishing on an old connection after a GOAWAY. */
  readonly #streams: Map<number, PendingStream & { end: ConnectionEnd }> = new Map();
  /** By stream id, the callback for a unary call's response body, which arrives in the `status` packet. */
  readonly #answers: Map<number, (body: Uint8Array | undefined) => void> = new Map();

  constructor(
    network: SimulatedNetwork,
    host: NetworkHost,
    owner: SimulatedEventOwner,
    address: string,
    login?: AuthorizationHeaderFactory,
  ) {
    this.#network = network;
    this.#host = host;
    this.#owner = owner;
    this.address = address;
    this.#authorize = login?.(this);
  }

  call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    options: CallOptions,
  ): Promise<Response> {
    assertAlive(this.#owner);
    return new Promise((resolve, reject) => {
      let answer: Uint8Array | undefined;
      const stream = this.#start(method.path, NOTHING, NOTHING, method.request.encode(request), {
        onMessage: () => undefined,
        onEnd: (error) => {
          this.#network.scheduler.cancel(timer);
          this.#answers.delete(id);
          if (error !== undefined) reject(error);
          else resolveWith(method, answer, resolve, reject);
        },
      });
      const id = this.#nextStream - 1;
      this.#answers.set(id, (body) => (answer = body));
      const facts = { kind: 'deadline', target: this.address, owner: this.#owner };
      const timer = this.#network.scheduler.after(
        1000 * Math.max(0, options.deadlineMs),
        facts,
        () =>
          stream.cancel(
            new RpcError(
              'DEADLINE_EXCEEDED',
              `no answer from ${this.address} to ${method.path} in ` +
                `${options.deadlineMs} ms; the outcome is unknown`,
            ),
          ),
      );
    });
  }

  subscribe<Request, Response>(
    method: Method<Request, Response, 'serverStream'>,
    request: Request,
    events: StreamEvents<Response>,
  ): RpcStreamSender<never> {
    assertAlive(this.#owner);
    const body = method.request.encode(request);
    return this.#start(method.path, method.response, NOTHING, body, events);
  }

  open<Request, Response>(
    method: Method<Request, Response, 'bidi'>,
    events: StreamEvents<Response>,
  ): RpcStreamSender<Request> {
    assertAlive(this.#owner);
    return this.#start(method.path, method.response, method.request, undefined, events);
  }

  #checkAddress(): void {
    const { addresses, scheduler } = this.#network;
    const end = this.#end;
    if (end === undefined || scheduler.nowMs < this.#nextCheckMs) return;
    this.#nextCheckMs = scheduler.nowMs + SILENCE_MS;
    const ip = addresses.resolve(this.#host.name, parseSimulatedHostPort(this.address).name);
    if (ip === undefined || ip === end.peer.ip) return;
    void this.#probe(ip).then((result) => {
      if (result === 'accepted') this.#drop(end, `the name no longer leads to ${end.peer.ip}`);
    });
  }

  close(): void {
    if (this.#closed) return;
    assertAlive(this.#owner);
    this.#closed = true;
    const error = new RpcError('CANCELLED', `the channel to ${this.address} was closed`);
    for (const { stream } of [...this.#streams.values(), ...this.#waiting]) stream.cancel(error);
    this.#end?.abort('closed by the peer', { dropInFlight: false });
    this.#end = undefined;
  }

  // ----------------------------------------------------------------------- SimulatedPacketHandler

  onPacket(packet: SimulatedNetworkPacket): void {
    const entry = this.#streams.get(packet.stream);
    if (packet.kind !== 'credit') this.#unansweredSinceMs = undefined;
    const isDoubtful =
      entry?.expectedNode !== undefined && entry.expectedNode !== this.#nodes.get(entry.end);
    if (isDoubtful && packet.kind !== 'credit') this.#checkAddress();
    if (packet.kind === 'message') entry?.stream.onMessage(packet.body);
    else if (packet.kind === 'credit') entry?.stream.onCredit(packet.bytes);
    else if (packet.kind === 'status') {
      this.#answers.get(packet.stream)?.(packet.body);
      currentSimulationObserver()?.received(packet.error);
      entry?.stream.onLast(packet.error && fromSimulatedWireError(packet.error));
    } else if (packet.kind === 'goaway') this.#end = undefined;
  }

  onBroken(reason: string): void {
    // Fail only the broken connection's streams. After a GOAWAY, a channel can have two
    // connections.
    const error = new RpcError('UNAVAILABLE', `the connection to ${this.address} broke: ${reason}`);
    for (const { stream, end } of [...this.#streams.values()]) {
      if (end.state !== 'open') stream.finish(error);
    }
    if (this.#end?.state !== 'open') this.#end = undefined;
  }

  // ------------------------------------------------------------------------------ inside

  #start<In, Out>(
    path: string,
    decoder: RpcMessageCodec<In>,
    encoder: RpcMessageCodec<Out>,
    body: Uint8Array | undefined,
    events: StreamEvents<In>,
  ): SimulatedStream<In, Out> {
    const id = this.#nextStream++;
    const stream = new SimulatedStream<In, Out>({
      network: this.#network,
      owner: this.#owner,
      id,
      label: `${this.#owner.name}>${this.address}${path}`,
      encoder,
      decoder,
      endPacket: () => ({ kind: 'halfClose', stream: id }),
      cancelPacket: () => ({ kind: 'cancel', stream: id }),
      released: () => {
        this.#streams.delete(id);
        this.#waiting = this.#waiting.filter((entry) => entry.id !== id);
      },
      endFinishes: false,
      undecodable: (error) =>
        new RpcError(
          'INTERNAL',
          `${this.address}: an answer is malformed: ${errorMessageOf(error)}`,
        ),
      handlerFailed: (thrown) => {
        throw thrown;
      },
    });
    stream.events = events;
    const open: SimulatedNetworkPacket = {
      kind: 'open',
      stream: id,
      path,
      authority: this.address,
      seenStarts: this.seenStarts?.(),
      body: body?.slice(),
    };
    // The cast below drops the message types. That is safe, as the stream has its own codecs.
    const entry = {
      id,
      open,
      expectedNode: this.expectedNode?.(),
      stream: stream as SimulatedStream<unknown, unknown>,
    };
    if (this.#authorize === undefined) this.#send(entry);
    else {
      // Get the credentials in a microtask: logging in opens a stream, which would re-enter this
      // code.
      Promise.resolve(path)
        .then(this.#authorize)
        .then(
          (authorization) => this.#send({ ...entry, open: { ...open, authorization } }),
          (error: unknown) => stream.cancel(rpcErrorOf(error)),
        );
    }
    return stream;
  }

  #send(entry: PendingStream): void {
    if (entry.stream.finished) return;
    if (this.#closed)
      entry.stream.finish(new RpcError('CANCELLED', `the channel to ${this.address} is closed`));
    else if (this.#end === undefined) {
      this.#waiting.push(entry);
      this.#dial();
    } else {
      this.#unansweredSinceMs = this.#network.scheduler.nowMs;
      if (this.#watched !== this.#end) void this.#watchSilence(this.#end);
      this.#begin(entry, this.#end);
    }
  }

  /** Closes a connection if the peer is silent and DNS now has another IP for it, as the real transport does. */
  async #watchSilence(end: ConnectionEnd): Promise<void> {
    const { addresses, scheduler, keepaliveMs } = this.#network;
    const { name } = parseSimulatedHostPort(this.address);
    this.#watched = end;
    if (!addresses.mayChange(name)) return;
    const { ip } = end.peer;
    const facts = { kind: 'silence', target: this.address, owner: this.#owner };
    const isSilent = (): boolean =>
      this.#end === end && scheduler.nowMs - (this.#unansweredSinceMs ?? -Infinity) < keepaliveMs;
    while (isSilent()) {
      await new Promise<void>((resolve) => scheduler.after(1000 * SILENCE_MS, facts, resolve));
      if (!isSilent() || (addresses.resolve(this.#host.name, name) ?? ip) === ip) continue;
      if ((await this.#probe(ip)) === 'silent' && isSilent())
        this.#drop(end, `${ip} is silent, and the name has another address now`);
    }
    if (this.#watched === end) this.#watched = undefined;
  }

  #probe(ip: string): Promise<ConnectionProbeResult> {
    const from = { host: this.#host, owner: this.#owner };
    return this.#network.probe(from, this.address, { ip, timeoutMs: SILENCE_MS });
  }

  #drop(end: ConnectionEnd, reason: string): void {
    end.abort('closed by the peer', { dropInFlight: true });
    this.onBroken(reason);
  }

  #begin(entry: PendingStream, end: ConnectionEnd): void {
    this.#streams.set(entry.id, { ...entry, end });
    end.send({ ...entry.open, onNode: (node) => this.#nodes.set(end, node) });
    entry.stream.attach(end);
  }

  #dial(): void {
    if (this.#dialling) return;
    this.#dialling = true;
    const from = { host: this.#host, owner: this.#owner };
    const options = { timeoutMs: this.#network.connectTimeoutMs, resolvesAgain: true };
    this.#network.connect(from, this.address, options, (result) => {
      this.#dialling = false;
      this.#dialled(result);
    });
  }

  #dialled(result: DialResult): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    if (result.kind !== 'accepted') {
      const why = DIAL_FAILURE_MESSAGES[result.kind];
      const error = new RpcError('UNAVAILABLE', `cannot connect to ${this.address}: ${why}`);
      for (const { stream } of waiting) stream.finish(error);
      return;
    }
    if (this.#closed) {
      result.end.abort('closed by the peer', { dropInFlight: false });
      return;
    }
    this.#end = result.end;
    this.#nextCheckMs = 0;
    result.end.handler = this;
    for (const entry of waiting) this.#begin(entry, result.end);
  }
}

function resolveWith<Response>(
  method: Method<unknown, Response>,
  body: Uint8Array | undefined,
  resolve: (response: Response) => void,
  reject: (error: RpcError) => void,
): void {
  if (body === undefined) {
    reject(new RpcError('INTERNAL', `${method.path} gave no answer`));
    return;
  }
  try {
    const response = method.response.decode(body);
    currentSimulationObserver()?.received(response);
    resolve(response);
  } catch (error) {
    reject(new RpcError('INTERNAL', `the answer cannot be decoded: ${String(error)}`));
  }
}
