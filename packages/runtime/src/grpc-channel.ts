/**
 * A `Channel` on top of a grpc-js channel. The grpc-js channel is replaced when it fails to connect;
 * otherwise grpc-js would reject calls until its backoff ends, even if the broker is up again. So each call
 * after a failure connects at once, and fails at once if nobody listens. The caller decides how often to retry.
 */
import {
  Channel as GrpcChannel,
  Metadata,
  connectivityState,
  credentials,
  status as grpcStatus,
} from '@grpc/grpc-js';
import type { CallCredentials, ChannelInterface, StatusObject } from '@grpc/grpc-js';
import { messageOf } from '@relevo/base/errors';
import { parseHostPort } from '@relevo/base/host-port';
import { RpcError } from '@relevo/base/ports';
import type {
  CallOptions,
  Channel,
  Codec,
  MessageStream,
  Method,
  StreamEvents,
} from '@relevo/base/ports';
import { CHANNEL_OPTIONS, CONNECT_TIMEOUT_MS, MESSAGE_BYTES_MAX } from './grpc-options.ts';
import { Frame, HEADER_BYTES } from './grpc-frame.ts';
import { credentialsWith, directWriterOf, withoutRetryBuffer } from './grpc-internals.ts';
import type { DirectWriter } from './grpc-internals.ts';
import type { MessageReader } from './grpc-reader.ts';
import { fromGrpcStatus, toRpcError } from './grpc-status.ts';
import { GrpcStream, tooLarge } from './grpc-stream.ts';
import type { TlsConnect } from './tls-connect.ts';

type GrpcCall = ReturnType<ChannelInterface['createCall']>;

/** Codec for a direction without messages. */
const NOTHING: Codec<never> = {
  encode: () => new Uint8Array(0),
  decode: () => {
    throw new Error('unexpected message');
  },
};

export interface DialOptions {
  /** Who calls, in a few words. Brokers log it with the errors of a call. */
  readonly userAgent?: string;
  /** For quotas and the audit log. */
  readonly clientId?: string;
  /** Time limit for connecting, with TLS. Default: 5,000. */
  readonly connectMs?: number | undefined;
  /** Default: plaintext. */
  readonly tls?: TlsConnect | undefined;
  /**
   * Called once per channel. Its result gives the header `authorization` for a call of a method, when the channel is
   * connected. If that rejects, the call fails with the same error.
   */
  readonly login?: ((channel: Channel) => Authorize) | undefined;
}

export type Authorize = (path: string) => Promise<string | undefined>;

export class GrpcClientChannel implements Channel {
  readonly address: string;
  readonly #options: DialOptions;
  readonly #connectMs: number;
  readonly #authorize: Authorize | undefined;
  #channel: ChannelInterface | undefined;
  #connectTimer: NodeJS.Timeout | undefined;
  readonly #streams: Set<ClientStream<unknown, unknown>> = new Set();
  #closed = false;

  constructor(address: string, options: DialOptions = {}) {
    this.address = address;
    this.#options = options;
    this.#connectMs = options.connectMs ?? CONNECT_TIMEOUT_MS;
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
      const deadline = Date.now() + Math.max(0, options.deadlineMs);
      const body = Frame.encode(method.request, request);
      this.#start(method, NOTHING, method.response, events, { deadline, body });
    });
  }

  subscribe<Request, Response>(
    method: Method<Request, Response, 'serverStream'>,
    request: Request,
    events: StreamEvents<Response>,
  ): MessageStream<never> {
    const body = Frame.encode(method.request, request);
    return this.#start(method, NOTHING, method.response, events, { body });
  }

  open<Request, Response>(
    method: Method<Request, Response, 'bidi'>,
    events: StreamEvents<Response>,
  ): MessageStream<Request> {
    return this.#start(method, method.request, method.response, events, {});
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    const error = new RpcError('CANCELLED', `the channel to ${this.address} was closed`);
    for (const stream of [...this.#streams]) stream.cancel(error);
    this.#discard();
  }

  #start<In, Out>(
    { path, audience }: Pick<Method<Out, In>, 'path' | 'audience'>,
    encoder: Codec<Out>,
    decoder: Codec<In>,
    events: StreamEvents<In>,
    { deadline = Infinity, body }: { deadline?: number; body?: Frame },
  ): ClientStream<In, Out> {
    const stream = new ClientStream(encoder, decoder, {
      address: this.address,
      clientId: this.#options.clientId,
      released: (released) => {
        this.#streams.delete(released);
        this.#discardIfFailed();
      },
      connected: () => this.#stopConnectTimer(),
      // A certificate is judged once per connection, so correcting it or the peer's CAs helps only on a new one.
      unauthorized: () => {
        if (audience !== 'client' && this.#options.tls !== undefined) this.#discard();
      },
    });
    this.#streams.add(stream);
    if (this.#closed) {
      stream.refuse(events, new RpcError('CANCELLED', `the channel to ${this.address} is closed`));
    } else if (body !== undefined && body.length > MESSAGE_BYTES_MAX) {
      stream.refuse(events, tooLarge(body.length));
    } else {
      this.#discardIfFailed();
      const call = this.#connected().createCall(path, deadline, null, null, null);
      if (this.#authorize !== undefined)
        call.setCredentials(authorization(this.#authorize, path, stream));
      stream.start(call, events, body);
    }
    return stream;
  }

  /** The grpc-js channel, created if necessary. A timer limits how long it may take to connect. */
  #connected(): ChannelInterface {
    const channel = this.#channel ?? openChannel(this.address, this.#options);
    this.#channel = channel;
    if (channel.getConnectivityState(true) !== connectivityState.READY) {
      this.#connectTimer ??= setTimeout(() => this.#checkConnected(channel), this.#connectMs);
      this.#connectTimer.unref();
    }
    return channel;
  }

  #checkConnected(channel: ChannelInterface): void {
    this.#connectTimer = undefined;
    if (this.#channel !== channel || this.#streams.size === 0) return;
    if (channel.getConnectivityState(false) === connectivityState.READY) return;
    const why = `no connection to ${this.address} within ${this.#connectMs} ms`;
    for (const stream of [...this.#streams]) stream.cancel(new RpcError('UNAVAILABLE', why));
    this.#discard();
  }

  #stopConnectTimer(): void {
    clearTimeout(this.#connectTimer);
    this.#connectTimer = undefined;
  }

  /** Drops a failed channel when no call uses it, before grpc-js reconnects on its own. */
  #discardIfFailed(): void {
    const state = this.#channel?.getConnectivityState(false);
    if (state === connectivityState.TRANSIENT_FAILURE) this.#discard();
  }

  #discard(): void {
    this.#stopConnectTimer();
    this.#channel?.close();
    this.#channel = undefined;
  }
}

const authorization = (
  authorize: Authorize,
  path: string,
  stream: MessageStream<never>,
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

function openChannel(address: string, { userAgent, tls }: DialOptions): GrpcChannel {
  const named = userAgent !== undefined && { 'grpc.primary_user_agent': userAgent };
  const options = { ...CHANNEL_OPTIONS, ...named };
  const host = parseHostPort(address)?.host ?? address;
  const security = tls
    ? credentialsWith((socket) => tls(socket, host))
    : credentials.createInsecure();
  const channel = new GrpcChannel(`dns:${address}`, security, options);
  withoutRetryBuffer(channel);
  return channel;
}

interface ClientStreamOptions {
  readonly address: string;
  readonly clientId: string | undefined;
  readonly released: (stream: ClientStream<unknown, unknown>) => void;
  /** The server has sent headers. */
  readonly connected: () => void;
  /** The call has ended with CLUSTER_AUTHORIZATION_FAILED. */
  readonly unauthorized: () => void;
}

class ClientStream<In, Out> extends GrpcStream<In, Out> {
  readonly #options: ClientStreamOptions;
  #call: GrpcCall | undefined;
  #reader: MessageReader | undefined;
  /** Set when the first message has been written. */
  #writer: DirectWriter | undefined;

  constructor(encoder: Codec<Out>, decoder: Codec<In>, options: ClientStreamOptions) {
    super(encoder, decoder);
    this.#options = options;
  }

  /** Starts the call. If there is a `body`, it is the only message to send. */
  start(call: GrpcCall, events: StreamEvents<In>, body: Frame | undefined): void {
    this.#call = call;
    call.start(header('client-id', this.#options.clientId), {
      onReceiveMetadata: () => {
        this.#reader ??= this.readFrom(call, MESSAGE_BYTES_MAX);
        this.#options.connected();
      },
      onReceiveMessage: (message: Buffer) => this.onBytes(message),
      onReceiveStatus: (status) => this.#onStatus(status),
    });
    this.attach(events);
    if (body === undefined) return;
    this.sendFrame(body);
    this.end();
  }

  refuse(events: StreamEvents<In>, error: RpcError): void {
    this.finish(error);
    this.attach(events);
  }

  missingBytes(): number {
    return this.#reader?.missingBytes ?? 0;
  }

  protected override requestRead(): void {
    this.#call?.startRead();
  }

  protected override write(messages: Buffer, done: () => void): void {
    const call = this.#call;
    if (this.#writer !== undefined) this.#writer(messages, done);
    else if (call !== undefined) {
      const callback = (): void => {
        this.#writer = directWriterOf(call);
        done();
      };
      call.sendMessageWithContext({ callback }, messages.subarray(HEADER_BYTES));
    }
  }

  protected override isConnected(): boolean {
    return this.#writer !== undefined;
  }

  protected override handlerFailed(thrown: unknown): void {
    throw thrown;
  }

  protected override closeSending(): void {
    this.#call?.halfClose();
  }

  protected override abort(error: RpcError): void {
    this.#call?.cancelWithStatus(grpcStatus[error.status], error.message);
  }

  protected override peerEnded(): void {
    this.finish(undefined);
  }

  protected override undecodable(error: unknown): RpcError {
    const { address } = this.#options;
    return new RpcError('INTERNAL', `${address}: malformed answer: ${messageOf(error)}`);
  }

  protected override released(): void {
    this.#options.released(this as ClientStream<unknown, unknown>);
  }

  #onStatus(status: StatusObject): void {
    const error = fromGrpcStatus(status, this.#options.address);
    if (error?.code === 'CLUSTER_AUTHORIZATION_FAILED') this.#options.unauthorized();
    if (error === undefined) this.onPeerEnd();
    else this.finish(error);
  }
}
