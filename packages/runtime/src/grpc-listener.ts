/**
 * A gRPC server on top of grpc-js. It handles calls in an interceptor, to bypass grpc-js's Node.js
 * streams, which read ahead and limit their buffers by message count instead of by bytes.
 */
import { constants } from 'node:http2';
import type { Http2Session, ServerHttp2Session } from 'node:http2';
import type { Socket } from 'node:net';
import {
  Metadata,
  Server,
  ServerCredentials,
  ServerInterceptingCall,
  status as grpcStatus,
} from '@grpc/grpc-js';
import type { ServerInterceptingCallInterface } from '@grpc/grpc-js';
import { assert } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import { ANONYMOUS_PRINCIPAL, RpcError } from '@relevo/base/ports';
import type {
  RpcMethodAccessLevel,
  Listener,
  Logger,
  ConnectionPeer,
  CallContext,
  SharedStreamSendBudget,
  RpcRoute,
  ServerStreamHandler,
  StreamEvents,
  UnaryHandler,
} from '@relevo/base/ports';
import type {
  EventLoopTimeBudget,
  ConnectionTimeBudgetGate,
} from '@relevo/base/event-loop-time-budget';
import type { ConnectionLimiter } from './client-limits.ts';
import { AcceptedGrpcConnection } from './grpc-accepted.ts';
import {
  http2StreamOf,
  watchGrpcServerConnections,
  raiseHttp2Limits,
  disableMessageFraming,
} from './grpc-internals.ts';
import {
  GRPC_CANCEL_FLUSH_MS,
  GRPC_LARGE_MESSAGE_THRESHOLD_BYTES,
  GRPC_MESSAGE_BYTES_MAX,
  HTTP2_STREAM_RESET_TIMEOUT_MS,
  GRPC_SERVER_OPTIONS,
  HTTP2_WINDOW_BYTES,
  GRPC_TARGET_NODE_HEADER,
} from './grpc-options.ts';
import { isExpectedRpcFailure, toGrpcStatus, toRpcError } from './grpc-status.ts';
import { GrpcStream } from './grpc-stream.ts';
import { LargeGrpcMessageMemoryLimiter } from './large-grpc-message-memory-limiter.ts';
import type { IncomingLargeGrpcMessage } from './large-grpc-message-memory-limiter.ts';
import { listenFailureError } from './listen-error.ts';
import { normalizeIpAddress } from './proxy-header.ts';
import type { SharedPort } from './shared-port.ts';
import { createEventLoopTimeBudget } from './thread-budget.ts';
import { checkClientVersion } from './older-clients.ts';

export interface GrpcListenOptions {
  /** host:port; port 0 uses any free port. */
  readonly address: string;
  readonly routes: readonly RpcRoute[];
  /** The listener's name, passed to handlers. */
  readonly name: string;
  /** Counts the open calls and connections of clients, on all listeners. */
  readonly clients: ConnectionLimiter;
  readonly logger: Logger;
  readonly threadBudget: EventLoopTimeBudget;
  /** The port that hands its gRPC connections to this listener. If undefined, grpc-js binds the address. */
  readonly shared?: SharedPort | undefined;
}

/** Formats a socket's remote address in the same way as `getPeer()` of a grpc-js call. */
const peerOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress}:${remotePort}`;

const identity = (bytes: Buffer): Buffer => bytes;

export class GrpcListener implements Listener {
  readonly #routes: ReadonlyMap<string, RpcRoute>;
  readonly #name: string;
  readonly #clients: ConnectionLimiter;
  readonly #logger: Logger;
  readonly #server: Server;
  readonly #sockets: Set<Socket> = new Set();
  /** The state of each open connection, by its HTTP/2 session. */
  readonly #accepted = new Map<Http2Session | undefined, AcceptedGrpcConnection>();
  /** The limit of concurrent streams that each new HTTP/2 session announces to its peer. */
  readonly #announced: number;
  /** Set only while a socket is injected into grpc-js. It tells `#onSession` where that socket comes from. */
  #injected: ConnectionPeer | undefined;
  readonly #calls: Set<ServerCall> = new Set();
  /**
   * The memory for receiving large requests. Clients and cluster nodes have separate pools, because
   * a client's call may hold memory while it waits for a call between nodes.
   */
  readonly #arrivals = {
    client: new LargeGrpcMessageMemoryLimiter(),
    cluster: new LargeGrpcMessageMemoryLimiter(),
  };
  /** Clients and cluster nodes have separate budgets of event-loop time, so that nodes never wait for clients. */
  readonly #budgets: Readonly<Record<RpcMethodAccessLevel, EventLoopTimeBudget>>;
  readonly #shared: SharedPort | undefined;
  #address: string;
  /** Stops taking new connections from a shared port. It does nothing if grpc-js has bound the port. */
  #leave: () => Promise<void> = () => Promise.resolve();
  #closed: Promise<void> | undefined;

  /** Rejects with an Error that names the address if it cannot be used. */
  static async open(options: GrpcListenOptions): Promise<GrpcListener> {
    const listener = new GrpcListener(options);
    await listener.#bind();
    return listener;
  }

  private constructor({
    address,
    routes,
    name,
    clients,
    logger,
    shared,
    threadBudget,
  }: GrpcListenOptions) {
    this.#budgets = { client: threadBudget, cluster: createEventLoopTimeBudget() };
    this.#shared = shared;
    this.#name = name;
    this.#clients = clients;
    this.#address = address;
    this.#routes = new Map(routes.map((route) => [route.method.path, route]));
    this.#logger = logger;
    this.#announced = clients.callsPerConnection;
    this.#server = new Server({
      ...GRPC_SERVER_OPTIONS,
      'grpc.max_concurrent_streams': this.#announced,
      interceptors: [(method, call) => this.#intercept(method.path, call)],
    });
    for (const path of this.#routes.keys()) {
      const added = this.#server.register(path, neverCalled, identity, identity, 'bidi');
      assert(added, 'each method must have only one handler', { path });
    }
  }

  get address(): string {
    return this.#address;
  }

  close(graceMs: number): Promise<void> {
    this.#closed ??= this.#close(graceMs);
    return this.#closed;
  }

  /** Breaks all connections at once, as if this process had been killed. */
  abort(): Promise<void> {
    this.#closed ??= this.#shutdown();
    this.#destroyAllSockets();
    return this.#closed;
  }

  async #bind(): Promise<void> {
    raiseHttp2Limits(this.#server);
    const asked = this.#address;
    const credentials = ServerCredentials.createInsecure();
    const watch = (): void =>
      watchGrpcServerConnections(
        this.#server,
        (session) => this.#onSession(session),
        (socket) => this.#onSocket(socket),
      );
    if (this.#shared !== undefined) {
      const injector = this.#server.createConnectionInjector(credentials);
      watch();
      const listener = await this.#shared.serve('gRPC', (socket, _, origin) => {
        this.#injected = origin;
        injector.injectConnection(socket);
        this.#injected = undefined;
      });
      this.#address = listener.address;
      this.#leave = () => listener.close(0);
      return;
    }
    const port = await new Promise<number>((resolve, reject) => {
      this.#server.bindAsync(asked, credentials, (error, bound) => {
        if (error === null) resolve(bound);
        else reject(listenFailureError(asked, error));
      });
    });
    this.#address = asked.replace(/:\d+$/, `:${port}`);
    watch();
  }

  #onSession(session: ServerHttp2Session): void {
    const origin = this.#injected ?? { host: normalizeIpAddress(session.socket.remoteAddress) };
    const peer = peerOf(session.socket);
    const disconnect = (): void => this.#disconnect(peer);
    const options = { origin, clients: this.#clients, announced: this.#announced, disconnect };
    this.#accepted.set(session, new AcceptedGrpcConnection(session, options));
    session.once('close', () => this.#accepted.delete(session));
    session.setLocalWindowSize(HTTP2_WINDOW_BYTES);
    // Ignore session errors, such as invalid HTTP/2 data. They end only this one connection.
    session.on('error', () => undefined);
  }

  #onSocket(socket: Socket): void {
    const peer = peerOf(socket);
    this.#sockets.add(socket);
    const connection = { close: () => socket.destroy() };
    this.#clients.connected(peer, connection);
    socket.once('close', () => {
      this.#sockets.delete(socket);
      this.#clients.disconnected(peer, connection);
    });
  }

  #intercept(path: string, call: ServerInterceptingCallInterface): ServerInterceptingCall {
    const route = this.#routes.get(path);
    if (route === undefined) return new ServerInterceptingCall(call);
    return new InterceptedCall(call, () => {
      const address = call.getPeer();
      const connection = this.#accepted.get(http2StreamOf(call).session);
      const context: CallContext = {
        address,
        origin: connection?.origin ?? { host: normalizeIpAddress() },
        authority: call.getHost(),
        listener: this.#name,
        principal: ANONYMOUS_PRINCIPAL,
        arrivedMs: performance.now(),
        onProved: () => this.#clients.markClusterNode(address),
        ...(connection && { hold: connection.holds.of(() => taken) }),
      };
      const { audience } = route.method;
      connection?.called(audience);
      const refusal = this.#clients.open(address, audience, connection?.queuesCalls);
      if (refusal !== undefined) {
        refuse(call, refusal);
        return;
      }
      const taken: ServerCall = new ServerCall(route, call, context, {
        logger: this.#logger,
        threadBudget: this.#budgets[audience],
        onReleased: () => {
          this.#calls.delete(taken);
          connection?.holds.release(taken);
          this.#clients.release(address, audience);
        },
        disconnect: () => this.#disconnect(address),
      });
      this.#calls.add(taken);
      taken.start(this.#arrivals[audience]);
    });
  }

  async #close(graceMs: number): Promise<void> {
    let cutting: NodeJS.Timeout | undefined;
    const cancel = (): void => {
      const error = new RpcError('UNAVAILABLE', `${this.#address} is shutting down`);
      for (const call of [...this.#calls]) call.cancel(error);
      // Force the connections shut soon: a graceful close waits for the peer, which may be frozen.
      cutting = setTimeout(() => this.#destroyAllSockets(), GRPC_CANCEL_FLUSH_MS);
    };
    const cancelling = setTimeout(cancel, graceMs);
    await this.#shutdown();
    clearTimeout(cancelling);
    clearTimeout(cutting);
  }

  /** Stops listening; resolves when the last connection is closed. */
  async #shutdown(): Promise<void> {
    // grpc-js never calls back if a session is already destroyed, but has not closed yet.
    this.#server.tryShutdown(() => undefined);
    const closed = [...this.#accepted.values()].map((connection) => connection.closed);
    await Promise.all([...closed, this.#leave()]);
  }

  #disconnect(peer: string): void {
    for (const socket of this.#sockets) if (peerOf(socket) === peer) socket.destroy();
  }

  #destroyAllSockets(): void {
    for (const socket of this.#sockets) socket.destroy();
  }
}

/** Ends a call without reading anything. */
function refuse(call: ServerInterceptingCallInterface, error: RpcError): void {
  call.start({
    onReceiveMetadata: () => call.sendStatus(toGrpcStatus(error)),
    onReceiveMessage: () => undefined,
    onReceiveHalfClose: () => undefined,
    onCancel: () => undefined,
  });
}

function neverCalled(): never {
  throw new Error('the interceptor should have handled this call');
}

/** An intercepted call that runs our callback `take` instead of grpc-js's normal handling. */
class InterceptedCall extends ServerInterceptingCall {
  readonly #take: () => void;

  constructor(call: ServerInterceptingCallInterface, take: () => void) {
    super(call);
    this.#take = take;
  }

  override start(): void {
    this.#take();
  }
}

interface CallOwner {
  readonly threadBudget: EventLoopTimeBudget;
  readonly logger: Logger;
  readonly onReleased: () => void;
  /** Closes the connection of the call. */
  readonly disconnect: () => void;
}

/** The server side of one gRPC call, whether unary or streaming. */
class ServerCall extends GrpcStream<unknown, unknown> {
  readonly #route: RpcRoute;
  readonly #call: ServerInterceptingCallInterface;
  readonly #logger: Logger;
  readonly #onReleased: () => void;
  readonly #disconnect: () => void;
  readonly #turnstile: ConnectionTimeBudgetGate;
  /** The name of this call's method in the event-loop usage statistics, such as `gRPC Produce/Stream`. */
  readonly #requestName: string;
  /** True until the `EventLoopTimeBudget` gives this call the event-loop time to start. */
  #isNew = true;
  #queueLimit: SharedStreamSendBudget | undefined;
  #context: CallContext;
  /** For methods that take a single request message: whether that message has arrived. */
  #requested = false;
  /** The caller's `user-agent` header. */
  #userAgent: string | undefined;
  /** Frees the room that this call's large message holds or waits for in the `LargeGrpcMessageMemoryLimiter`, if any. */
  #endTurn: (() => void) | undefined;

  constructor(
    route: RpcRoute,
    call: ServerInterceptingCallInterface,
    context: CallContext,
    { logger, onReleased, disconnect, threadBudget }: CallOwner,
  ) {
    super(route.method.response, route.method.request);
    this.#route = route;
    this.#call = call;
    this.#context = context;
    this.#logger = logger;
    this.#onReleased = onReleased;
    this.#disconnect = disconnect;
    const { path } = route.method;
    this.#requestName = `gRPC ${path.slice(path.lastIndexOf('.') + 1)}`;
    this.#turnstile = threadBudget.requestGate(() => (this.#isNew ? this.#begin() : this.wake()));
  }

  start(arrivals: LargeGrpcMessageMemoryLimiter): void {
    disableMessageFraming(this.#call);
    this.#throttleLargeMessages(arrivals);
    this.#call.start({
      onReceiveMetadata: (metadata) => {
        const header = (name: string): string | undefined => metadata.get(name)[0]?.toString();
        this.#userAgent = header('user-agent');
        const { node } = this.#route;
        if (node !== undefined && node === header(GRPC_TARGET_NODE_HEADER))
          this.#call.sendMetadata(Metadata.fromHttp2Headers({ [GRPC_TARGET_NODE_HEADER]: node }));
        const told = {
          authorization: header('authorization'),
          clientId: header('client-id'),
          expectedCluster: header('relevo-cluster-id'),
          seenStarts: header('relevo-seen-starts'),
        };
        this.#context = { ...this.#context, ...told, isCancelled: () => this.finished };
        this.#begin();
      },
      onReceiveMessage: (message: Buffer) => this.onBytes(message),
      onReceiveHalfClose: () => this.onPeerEnd(),
      onCancel: () => {
        const what = `the call was cancelled by ${this.#context.address}, or its connection broke`;
        this.finish(new RpcError('CANCELLED', what));
      },
    });
  }

  #begin(): void {
    // Starting a call uses event-loop time, which is rationed. If none is left, start later.
    if (!this.#hasTurn('gRPC call start')) return;
    this.#isNew = false;
    this.#guard(() => this.#admit(this.#context));
  }

  protected override deliverInTurn(deliver: () => void): boolean {
    if (this.#route.method.audience === 'cluster') return super.deliverInTurn(deliver);
    const hasTurn = this.#hasTurn(this.#requestName);
    if (hasTurn) deliver();
    return hasTurn;
  }

  #hasTurn(request: string): boolean {
    const { principal, clientId = '', origin } = this.#context;
    return this.#turnstile({ principal, clientId, host: origin.host }, request);
  }

  limitQueue(limit: SharedStreamSendBudget): void {
    this.#queueLimit = limit;
    http2StreamOf(this.#call).once('close', () => limit.onChange(0, this.#reset));
  }

  protected override queueChanged(): void {
    if (this.#queueLimit === undefined || http2StreamOf(this.#call).destroyed) return;
    this.#queueLimit.onChange(this.queuedBytes(), this.#reset);
  }

  protected override queueBytesMax(): number {
    return Math.min(super.queueBytesMax(), this.#queueLimit?.bytesMax() ?? Infinity);
  }

  /** Resets the stream of a slow reader. Clients report REFUSED_STREAM as UNAVAILABLE, so they retry. */
  readonly #reset = (): void => {
    const stream = http2StreamOf(this.#call);
    const timer = setTimeout(this.#disconnect, HTTP2_STREAM_RESET_TIMEOUT_MS).unref();
    stream.once('close', () => clearTimeout(timer));
    this.finish(new RpcError('UNAVAILABLE', `${this.#context.address} reads too slowly`));
    stream.close(constants.NGHTTP2_REFUSED_STREAM);
  };

  #throttleLargeMessages(arrivals: LargeGrpcMessageMemoryLimiter): void {
    const stream = http2StreamOf(this.#call);
    // This limits the size on the wire. grpc-js has its own limit for the size after decompression.
    const reader = this.readFrom(this.#call, this.#route.requestBytesMax ?? GRPC_MESSAGE_BYTES_MAX);
    stream.on('data', () => {
      const bytes = reader.messageBytes;
      if (bytes <= GRPC_LARGE_MESSAGE_THRESHOLD_BYTES) return;
      // Skip if this message has already asked for memory, or if the stream is finished or paused.
      if (this.#endTurn !== undefined || this.finished || stream.isPaused()) return;
      const message: IncomingLargeGrpcMessage = {
        bytes,
        missingBytes: () => (stream.isPaused() ? 0 : reader.missingBytes),
        onTurn: () => stream.resume(),
        onTooSlow: () => {
          const what = `a message of ${bytes} bytes takes too long, while others wait: send it again`;
          this.cancel(new RpcError('UNAVAILABLE', what));
        },
      };
      this.#endTurn = () => arrivals.remove(message);
      stream.pause();
      arrivals.add(message);
    });
  }

  protected override beforeDelivery(): void {
    this.#endTurn?.();
    this.#endTurn = undefined;
  }

  #admit(context: CallContext): void {
    if (this.finished) return;
    checkClientVersion(this.#userAgent);
    const admitted = this.#route.admit?.(context) ?? context;
    if (!(admitted instanceof Promise)) return this.#attachHandler(admitted);
    admitted
      .then((later) => this.#attachHandler(later))
      .catch((thrown: unknown) => this.handlerFailed(thrown));
  }

  #attachHandler(context: CallContext): void {
    if (this.finished) return;
    this.#context = context;
    const route = this.#route;
    switch (route.kind) {
      case 'unary':
        this.attach(this.#unaryEvents(route.handler));
        return;
      case 'serverStream':
        this.attach(this.#serverStreamEvents(route.handler));
        return;
      case 'bidi':
        // Tells the caller that the stream is open.
        this.#call.sendMetadata(new Metadata());
        this.#guard(() => this.attach(route.handler(this, this.#context)));
    }
  }

  #unaryEvents(handler: UnaryHandler<unknown, unknown>): StreamEvents<unknown> {
    return {
      onMessage: (request) => {
        if (this.#requested) return;
        this.#requested = true;
        handler(request, this.#context).then(
          (response) =>
            this.#guard(() => {
              this.send(response);
              this.end();
            }),
          (thrown: unknown) => this.handlerFailed(thrown),
        );
      },
      onEnd: () => undefined,
    };
  }

  #serverStreamEvents(handler: ServerStreamHandler<unknown, unknown>): StreamEvents<unknown> {
    let events: ReturnType<typeof handler> | undefined;
    return {
      onMessage: (request) => {
        if (this.#requested) return;
        this.#requested = true;
        this.#call.sendMetadata(new Metadata());
        events = handler(request, this, this.#context);
      },
      onDrain: () => events?.onDrain?.(),
      onEnd: (error) => events?.onEnd(error),
    };
  }

  /** Calls `run`, and treats an exception as a failure of the call's handler. */
  #guard(run: () => void): void {
    try {
      run();
    } catch (thrown) {
      this.handlerFailed(thrown);
    }
  }

  protected override peerEnded(): void {
    if (this.#route.kind === 'bidi') {
      if (this.emitHalfClose()) return;
      this.emitEnd(undefined);
      // End the server's side too, because gRPC clients in other languages wait for that.
      this.end();
    } else if (!this.#requested) {
      this.cancel(new RpcError('INVALID_ARGUMENT', 'the call ended without a request'));
    }
  }

  protected override handlerFailed(thrown: unknown): void {
    if (!isExpectedRpcFailure(thrown)) {
      this.#logger.error('rpc handler failed', {
        method: this.#route.method.path,
        peer: this.#context.address,
        userAgent: this.#userAgent,
        error: thrown instanceof Error ? (thrown.stack ?? thrown.message) : String(thrown),
      });
    }
    this.cancel(toRpcError(thrown));
  }

  protected override requestRead(): void {
    this.#call.startRead();
  }

  protected override write(messages: Buffer, done: () => void): void {
    this.#call.sendMessage(messages, done);
  }

  protected override isConnected(): boolean {
    return true;
  }

  protected override closeSending(): void {
    this.#call.sendStatus({ code: grpcStatus.OK, details: '' });
    this.finish(undefined);
  }

  protected override abort(error: RpcError): void {
    this.#call.sendStatus(toGrpcStatus(error));
  }

  protected override decodeError(error: unknown): RpcError {
    const what = `malformed request to ${this.#route.method.path}: ${errorMessageOf(error)}`;
    return new RpcError('INVALID_ARGUMENT', what, { code: 'INVALID_REQUEST' });
  }

  protected override onFinished(): void {
    this.#endTurn?.();
    this.#onReleased();
  }
}
