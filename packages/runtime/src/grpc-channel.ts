/**
 * A gRPC client channel on top of grpc-js. After a connection fails, the next call resolves the
 * host name again and opens a new connection. There is no backoff here: callers decide when to
 * retry.
 */
import { Metadata, credentials, status as grpcStatus } from '@grpc/grpc-js';
import type { CallCredentials, ChannelInterface, StatusObject } from '@grpc/grpc-js';
import { errorMessageOf } from '@relevo/base/errors';
import type { HostPort } from '@relevo/base/host-port';
import { RpcError } from '@relevo/base/ports';
import type {
  CallOptions,
  RpcChannel,
  RpcMessageCodec,
  ExpectedClusterIdLookup,
  RpcStreamSender,
  Method,
  StreamEvents,
  TimerHandle,
} from '@relevo/base/ports';
import { setTimeoutAfterSocketReads } from './clock.ts';
import { GrpcConnection } from './grpc-connection.ts';
import type { GrpcConnectionOptions } from './grpc-connection.ts';
import { GRPC_MESSAGE_BYTES_MAX, GRPC_TARGET_NODE_HEADER } from './grpc-options.ts';
import { PooledGrpcFrame, GRPC_FRAME_HEADER_BYTES } from './grpc-frame.ts';
import { grpcDirectWriterOf, http2StreamOf } from './grpc-internals.ts';
import type { GrpcDirectWriter } from './grpc-internals.ts';
import type { GrpcMessageReader } from './grpc-reader.ts';
import { fromGrpcStatus, toRpcError } from './grpc-status.ts';
import { GrpcStream, grpcMessageTooLargeError } from './grpc-stream.ts';

type GrpcCall = ReturnType<ChannelInterface['createCall']>;

/** The header `grpc-timeout` has at most eight digits. */
const TOLD_TIMEOUT_MS_MAX = 99_999_999;

/** Codec for a direction without messages. */
const NOTHING: RpcMessageCodec<never> = {
  encode: () => new Uint8Array(0),
  decode: () => {
    throw new Error('unexpected message');
  },
};

export interface GrpcDialOptions extends GrpcConnectionOptions {
  /** The client id that is sent with each call, for quotas and the audit log. */
  readonly clientId?: string;
  /**
   * Sets up authentication for a new channel. It returns a function that supplies the
   * `authorization` header for each call. If that function rejects, the call fails with its error.
   */
  readonly login?: ((channel: RpcChannel) => GrpcAuthorizationProvider) | undefined;
}

export type GrpcAuthorizationProvider = (path: string) => Promise<string | undefined>;

export class GrpcClientChannel implements RpcChannel {
  readonly address: string;
  seenStarts?: () => string;
  expectedNode?: () => string | undefined;
  readonly #options: GrpcDialOptions;
  readonly #peer: HostPort;
  readonly #authorize: GrpcAuthorizationProvider | undefined;
  readonly #expected: ExpectedClusterIdLookup | undefined;
  #connection: GrpcConnection | undefined;
  readonly #streams: Set<ClientStream<unknown, unknown>> = new Set();
  #closed = false;

  constructor(
    address: string,
    peer: HostPort,
    options: GrpcDialOptions,
    expected?: ExpectedClusterIdLookup,
  ) {
    this.#expected = expected;
    this.address = address;
    this.#options = options;
    this.#peer = peer;
    this.#authorize = options.login?.(this);
  }

  call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    options: CallOptions,
  ): Promise<Response> {
    return new Promise((resolve, reject) => {
      const answers: Response[] = [];
      const events: StreamEvents<Response> = {
        onMessage: (answer) => answers.push(answer),
        onEnd: (error) => {
          const [answer] = answers;
          if (error?.status === 'DEADLINE_EXCEEDED' && error.code === undefined) {
            const late = `no answer to ${method.path} within ${options.deadlineMs} ms`;
            reject(new RpcError(error.status, `${this.address}: ${late}; the outcome is unknown`));
          } else if (error !== undefined) reject(error);
          else if (answer !== undefined) resolve(answer);
          else
            reject(new RpcError('INTERNAL', `${this.address}: ${method.path} returned no answer`));
        },
      };
      const deadline = performance.now() + Math.max(0, options.deadlineMs);
      const body = PooledGrpcFrame.encode(method.request, request);
      this.#start(method, NOTHING, method.response, events, { deadline, body });
    });
  }

  subscribe<Request, Response>(
    method: Method<Request, Response, 'serverStream'>,
    request: Request,
    events: StreamEvents<Response>,
  ): RpcStreamSender<never> {
    const body = PooledGrpcFrame.encode(method.request, request);
    return this.#start(method, NOTHING, method.response, events, { body });
  }

  open<Request, Response>(
    method: Method<Request, Response, 'bidi'>,
    events: StreamEvents<Response>,
  ): RpcStreamSender<Request> {
    return this.#start(method, method.request, method.response, events, {});
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    const error = new RpcError('CANCELLED', `the channel to ${this.address} was closed`);
    for (const stream of [...this.#streams]) stream.cancel(error);
    this.#connection?.close();
  }

  #start<In, Out>(
    { path, audience }: Pick<Method<Out, In>, 'path' | 'audience'>,
    encoder: RpcMessageCodec<Out>,
    decoder: RpcMessageCodec<In>,
    events: StreamEvents<In>,
    { deadline = Infinity, body }: { deadline?: number; body?: PooledGrpcFrame },
  ): ClientStream<In, Out> {
    const stream: ClientStream<In, Out> = new ClientStream(encoder, decoder, {
      address: this.address,
      clientId: this.#options.clientId,
      clusterId: this.#expected?.(path),
      node: this.expectedNode?.(),
      seenStarts: this.seenStarts?.(),
      released: (released) => this.#streams.delete(released),
      usesCertificate: audience !== 'client' && this.#options.tls !== undefined,
      deadline,
      createCall: (channel) => {
        const call = channel.createCall(path, Infinity, null, null, null);
        if (this.#authorize !== undefined)
          call.setCredentials(authorization(this.#authorize, path, stream));
        return call;
      },
    });
    this.#streams.add(stream);
    if (this.#closed) {
      stream.refuse(events, new RpcError('CANCELLED', `the channel to ${this.address} is closed`));
    } else if (body !== undefined && body.length > GRPC_MESSAGE_BYTES_MAX) {
      stream.refuse(events, grpcMessageTooLargeError(body.length));
    } else {
      if (this.#connection === undefined || this.#connection.ended)
        this.#connection = new GrpcConnection(this.address, this.#peer, this.#options);
      stream.start(this.#connection, events, body);
    }
    return stream;
  }
}

const authorization = (
  authorize: GrpcAuthorizationProvider,
  path: string,
  stream: RpcStreamSender<never>,
): CallCredentials =>
  credentials.createFromMetadataGenerator((_, send) => {
    authorize(path)
      .then((value) => send(null, header('authorization', value)))
      .catch((error: unknown) => stream.cancel(toRpcError(error)));
  });

function header(name: string, value: string | undefined): Metadata {
  const metadata = new Metadata();
  if (value !== undefined) metadata.set(name, value);
  return metadata;
}

interface ClientStreamOptions {
  readonly address: string;
  readonly clientId: string | undefined;
  /** The cluster that the call is meant for. */
  readonly clusterId: string | undefined;
  readonly node: string | undefined;
  readonly seenStarts: string | undefined;
  readonly released: (stream: ClientStream<unknown, unknown>) => void;
  /** Whether the peer may authorize the call by this node's certificate. */
  readonly usesCertificate: boolean;
  /** The time, by `performance.now()`, at which the call fails with DEADLINE_EXCEEDED. Infinity for no deadline. */
  readonly deadline: number;
  readonly createCall: (channel: ChannelInterface) => GrpcCall;
}

class ClientStream<In, Out> extends GrpcStream<In, Out> {
  readonly #options: ClientStreamOptions;
  #connection: GrpcConnection | undefined;
  #call: GrpcCall | undefined;
  /** The operations that were requested before the connection was up. They run once it is. */
  readonly #deferred: (() => void)[] = [];
  /**
   * Our own timer for the call's deadline. After the event loop was blocked, the timer of grpc-js
   * would fail the call even if the response is already waiting in the socket.
   */
  #deadlineTimer: TimerHandle | undefined;
  #reader: GrpcMessageReader | undefined;
  /** Writes messages directly, bypassing grpc-js's upper layers. Available once the first message was sent. */
  #writer: GrpcDirectWriter | undefined;

  constructor(
    encoder: RpcMessageCodec<Out>,
    decoder: RpcMessageCodec<In>,
    options: ClientStreamOptions,
  ) {
    super(encoder, decoder);
    this.#options = options;
  }

  /** Starts the call. If there is a `body`, it is the only message to send. */
  start(
    connection: GrpcConnection,
    events: StreamEvents<In>,
    body: PooledGrpcFrame | undefined,
  ): void {
    this.#connection = connection;
    connection.add(this);
    if (this.#leftMs < Infinity) {
      this.#deadlineTimer = setTimeoutAfterSocketReads(this.#leftMs, () =>
        this.cancel(new RpcError('DEADLINE_EXCEEDED', 'the deadline has passed')),
      );
    }
    this.attach(events);
    if (body === undefined) return;
    this.sendFrame(body);
    this.end();
  }

  startOn(channel: ChannelInterface): void {
    const call = this.#options.createCall(channel);
    this.#call = call;
    const { clientId, clusterId, node, seenStarts } = this.#options;
    const headers = header('client-id', clientId);
    if (clusterId) headers.set('relevo-cluster-id', encodeURIComponent(clusterId));
    if (node && node !== this.#connection?.confirmedNode)
      headers.set(GRPC_TARGET_NODE_HEADER, node);
    if (seenStarts) headers.set('relevo-seen-starts', seenStarts);
    if (this.#leftMs <= TOLD_TIMEOUT_MS_MAX) headers.set('grpc-timeout', `${this.#leftMs}m`);
    call.start(headers, {
      onReceiveMetadata: (answer) => {
        if (this.#connection && answer.get(GRPC_TARGET_NODE_HEADER).length > 0)
          this.#connection.confirmedNode = node;
        this.#reader ??= this.readFrom(call, GRPC_MESSAGE_BYTES_MAX);
        this.#connection?.setSession(http2StreamOf(call).session);
        this.#connection?.noteActivity();
      },
      onReceiveMessage: (message: Buffer) => this.onBytes(message),
      onReceiveStatus: (status) => this.#onStatus(status),
    });
    for (const step of this.#deferred.splice(0)) step();
  }

  refuse(events: StreamEvents<In>, error: RpcError): void {
    this.finish(error);
    this.attach(events);
  }

  missingBytes(): number {
    return this.#reader?.missingBytes ?? 0;
  }

  protected override requestRead(): void {
    if (this.#call === undefined) this.#deferred.push(() => this.requestRead());
    else this.#call.startRead();
  }

  protected override beforeDelivery(): void {
    this.#connection?.noteActivity();
    this.#connection?.verify(this.#options.node);
  }

  protected override write(messages: Buffer, done: () => void): void {
    const call = this.#call;
    if (this.#writer !== undefined) this.#writer(messages, done);
    else if (call === undefined) this.#deferred.push(() => this.write(messages, done));
    else {
      const callback = (): void => {
        this.#writer = grpcDirectWriterOf(call);
        this.#connection?.setSession(http2StreamOf(call).session);
        done();
      };
      call.sendMessageWithContext({ callback }, messages.subarray(GRPC_FRAME_HEADER_BYTES));
    }
  }

  protected override isConnected(): boolean {
    return this.#writer !== undefined;
  }

  protected override handlerFailed(thrown: unknown): void {
    throw thrown;
  }

  protected override closeSending(): void {
    if (this.#call === undefined) this.#deferred.push(() => this.closeSending());
    else this.#call.halfClose();
  }

  protected override abort(error: RpcError): void {
    this.#call?.cancelWithStatus(grpcStatus[error.status], error.message);
  }

  protected override peerEnded(): void {
    this.finish(undefined);
  }

  protected override decodeError(error: unknown): RpcError {
    const { address } = this.#options;
    return new RpcError('INTERNAL', `${address}: malformed answer: ${errorMessageOf(error)}`);
  }

  protected override onFinished(): void {
    this.#deadlineTimer?.cancel();
    this.#deferred.length = 0;
    this.#connection?.remove(this);
    this.#options.released(this as ClientStream<unknown, unknown>);
  }

  get #leftMs(): number {
    return Math.max(0, Math.ceil(this.#options.deadline - performance.now()));
  }

  #onStatus(status: StatusObject): void {
    const error = fromGrpcStatus(status, this.#options.address);
    // A Relevo error code proves that the peer has answered, even if it sent no response headers.
    if (error?.code !== undefined) this.#connection?.noteActivity();
    this.#connection?.verify(this.#options.node);
    // The peer checks our certificate only in the TLS handshake. Close the connection, so that a
    // corrected certificate or CA list takes effect.
    if (error?.code === 'CLUSTER_AUTHORIZATION_FAILED' && this.#options.usesCertificate)
      this.#connection?.close();
    if (error === undefined) this.onPeerEnd();
    else if (error.code === 'INCONSISTENT_CLUSTER_ID' && error.status === 'UNAVAILABLE') {
      // The address now belongs to a node of a different cluster. Report plain UNAVAILABLE, so that
      // callers retry as they would after a failure to connect.
      void this.#connection?.checkAddress();
      this.finish(new RpcError('UNAVAILABLE', `${this.#options.address}: ${error.message}`));
    } else this.finish(error);
  }
}
