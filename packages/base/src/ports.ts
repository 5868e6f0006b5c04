/**
 * The ports: everything Relevo needs from outside. `runtime` implements them on Node.js,
 * `simulation` from a seed. Code that uses ports must not use the global clock, timers, randomness,
 * files or sockets.
 */
import type { GrpcStatus, ErrorCode } from './errors.ts';
import type { Principal } from './principal.ts';
import type { EventLoopTimeBudget } from './event-loop-time-budget.ts';
import type { Clock, TimerHandle, Timers } from './time-ports.ts';

export { ANONYMOUS_PRINCIPAL } from './principal.ts';
export {
  unadjustedMachineClock,
  isWallClockSettled,
  waitForSettledWallClockMs,
} from './time-ports.ts';
export type { Clock, Principal, TimerHandle, Timers };

export interface Random {
  /** Uniform in [0, 1). */
  float(): number;
  bytes(length: number): Uint8Array;
}

export type LogFields = Readonly<Record<string, unknown>>;

export interface Logger {
  debug(event: string, fields?: LogFields): void;
  info(event: string, fields?: LogFields): void;
  warn(event: string, fields?: LogFields): void;
  error(event: string, fields?: LogFields): void;
  child(fields: LogFields): Logger;
}

export const SILENT_LOGGER: Logger = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  child: () => SILENT_LOGGER,
};

/** CRC-32C (Castagnoli) of `bytes`, as an unsigned 32-bit number. */
export type Crc32c = (bytes: Uint8Array) => number;

/** HMAC-SHA-256 (RFC 2104) of `bytes` under `key`: 32 bytes. */
export type HmacSha256 = (key: Uint8Array, bytes: Uint8Array) => Uint8Array;

export type HashName = 'sha256' | 'sha512';

/** The cryptographic functions that authentication needs. Text is hashed as UTF-8. */
export interface Cryptography {
  readonly hash: (name: HashName, bytes: Uint8Array) => Uint8Array;
  /** The SHA-256 hash in base64. For small inputs it costs far less than `hash`, because it allocates no buffer. */
  readonly sha256Base64: (data: Uint8Array | string) => string;
  readonly hmac: (name: HashName, key: Uint8Array, text: string) => Uint8Array;
  /** Derives a key with the length of one hash. It takes milliseconds, and runs off the event loop. */
  readonly pbkdf2: (
    name: HashName,
    password: string,
    salt: Uint8Array,
    iterations: number,
  ) => Promise<Uint8Array>;
  /** Compares two byte arrays in constant time. */
  readonly isEqual: (a: Uint8Array, b: Uint8Array) => boolean;
}

/** The claims of a verified login token. `exp` is its expiry time, in seconds since 1970. */
export type TokenClaims = Readonly<Record<string, unknown>> & { readonly exp: number };

export interface TokenVerifier {
  /** Checks signature, issuer and audience. Rejects with SASL_AUTHENTICATION_FAILED or LOGIN_UNAVAILABLE. */
  verify(token: string): Promise<TokenClaims>;
  /** Fetches the token issuer's public keys, unless they are cached. Rejects with LOGIN_UNAVAILABLE on failure. */
  prepare(): Promise<void>;
}

export interface CertificateExpiry {
  /** `ca` if a root CA's certificate expires, or `certificate` if the node's own or an intermediate one does. */
  readonly kind: string;
  /** When the certificate expires, in ms since 1970. */
  readonly expiresMs: number;
}

// ---------------------------------------------------------------------------------------------- Disk

export type DiskErrorCode = 'NOT_FOUND' | 'EXISTS' | 'FULL' | 'IO' | 'LOCKED' | 'DENIED';

export class DiskError extends Error {
  override readonly name = 'DiskError';
  readonly code: DiskErrorCode;
  readonly path: string;

  constructor(code: DiskErrorCode, path: string, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
    this.path = path;
  }

  /** Whether the operation failed only because too many files are open, so the file itself may be fine. */
  get lacksDescriptors(): boolean {
    const errno = (this.cause as { code?: unknown } | undefined)?.code;
    return errno === 'EMFILE' || errno === 'ENFILE';
  }
}

/**
 * An open file. `write` is synchronous, because a write to the page cache costs an eighth of an
 * asynchronous call. Data is durable only after `datasync`. After a failed write or `datasync`, the
 * file's content is unknown, so this handle must not be written to again (invariant L3).
 */
export interface DiskFile {
  readonly path: string;
  size(): number;
  /** Returns the file's modification time in ms since 1970. Not all implementations have this method. */
  modifiedMs?(): number;
  setModifiedMs?(wallMs: number): void;
  /** Writes all `bytes` at `position`, or throws a DiskError. */
  write(bytes: Uint8Array, position: number): void;
  /**
   * An asynchronous `write`, so that a hung disk cannot block the event loop. Until it settles, do
   * not modify `bytes`, truncate the file, or write different data to the same byte range.
   */
  writeOffLoop?(bytes: Uint8Array, position: number): Promise<void>;
  /**
   * Writes `bytes` off the event loop, and resolves when they are on stable storage. Earlier writes
   * are not synced by this. Treat a failure like a failed `datasync`.
   */
  writeDurably?(bytes: Uint8Array, position: number): Promise<void>;
  /** Announces bytes that a later `write` will append, so that simulation tests can track buffered appends. */
  willAppend?(bytes: Uint8Array): void;
  /**
   * Fills `into` from `position`. Returns the number of bytes read, less only at the end of the
   * file.
   */
  readSync(into: Uint8Array, position: number): number;
  /**
   * Reads off the event loop. The result is shorter than `length` only at the end of the file. It may
   * use the memory of `into`, which has `length` bytes.
   */
  read(position: number, length: number, into?: Uint8Array): Promise<Uint8Array>;
  /** Resolves when everything written before this call, and the file size, is on stable storage. */
  datasync(): Promise<void>;
  /**
   * Like `datasync`, but it blocks the event loop. It is for start-up, recovery, and rare steps that
   * no other write may overtake, such as the truncation of a log.
   */
  datasyncNow(): void;
  truncate(size: number): void;
  close(): void;
}

export interface DirectoryEntry {
  readonly name: string;
  readonly directory: boolean;
}

export type ReplaceFileOffEventLoop = (
  paths: { readonly from: string; readonly to: string },
  bytes: Uint8Array,
  isCurrent: () => boolean,
) => Promise<void>;

/** Paths use '/'. The parent directory must exist unless stated otherwise. */
export interface Disk {
  /**
   * `create` makes a missing file and keeps an existing one. The others throw NOT_FOUND if it is
   * missing.
   */
  open(path: string, mode: 'create' | 'existing' | 'readOnly'): DiskFile;
  exists(path: string): boolean;
  list(directory: string): readonly DirectoryEntry[];
  /** Makes the directory and its parents. No error if it exists. */
  makeDirectory(path: string): void;
  /**
   * Makes the directory (its parent must exist) and files in it, by name. Runs off the event loop,
   * because thousands of files would block it. An existing file stays and is overwritten from its
   * start. Not durable. Rejects with a DiskError; the call can then be retried.
   */
  makeFiles(directory: string, files: ReadonlyMap<string, Uint8Array>): Promise<void>;
  /** Atomic; replaces `to`. Durable only after the directory is synced. */
  rename(from: string, to: string): void;
  /**
   * Replaces a file atomically, off the event loop: writes and syncs the temporary file `from`,
   * renames it to `to`, and syncs the directory. To cancel the replacement, make the callback
   * `isCurrent` return false, and remove `from`.
   */
  readonly replaceOffLoop?: ReplaceFileOffEventLoop | undefined;
  /** Removes a file. No error if it does not exist. */
  remove(path: string): void;
  /** Removes a directory and its contents. No error if it does not exist. */
  removeTree(path: string): void;
  /** Makes created, renamed and removed entries of `directory` durable. Runs off the event loop. */
  syncDirectory(directory: string): Promise<void>;
  syncDirectoryNow(directory: string): void;
  /** Bytes available to us on the file system of `path`. */
  freeBytes(path: string): number;
  /** The usable size of the file system that holds `path`: its used bytes plus the free bytes available to us. */
  capacityBytes(path: string): number;
  /** Locks the directory for this process until `release`. Throws LOCKED if another one has it. */
  lock(directory: string): { release(): void };
  /** Takes a file descriptor that serves no file, to give it up when they run out. Throws a DiskError. */
  holdDescriptor?(): { release(): void };
}

// ----------------------------------------------------------------------------------------- Transport

/** Returns memory of this length. Its content is undefined. */
export type BufferAllocator = (length: number) => Uint8Array;

/** Allocates a buffer of this length, or returns undefined if that would exceed a memory limit. */
export type LimitedBufferAllocator = (length: number) => Uint8Array | undefined;

export interface RpcMessageCodec<Message> {
  /** Encodes a message. A codec that gets its buffer from `allocate` must return that array, not a view or copy. */
  encode(message: Message, allocate?: BufferAllocator): Uint8Array;
  /** The message may keep views of `bytes`. Throws on malformed input. */
  decode(bytes: Uint8Array): Message;
}

export type RpcMethodKind = 'unary' | 'serverStream' | 'bidi';

/**
 * Who may call a method. `client`: anybody who reaches the listener. `cluster`: only nodes of the
 * cluster; it is served on the cluster's listeners only, and callers must authenticate.
 */
export type RpcMethodAccessLevel = 'client' | 'cluster';

export interface Method<Request, Response, Kind extends RpcMethodKind = RpcMethodKind> {
  /** The method's gRPC path, such as `/relevo.v1.Metadata/GetMetadata`. */
  readonly path: string;
  readonly kind: Kind;
  readonly audience: RpcMethodAccessLevel;
  readonly request: RpcMessageCodec<Request>;
  readonly response: RpcMessageCodec<Response>;
}

/**
 * Why a call or stream failed. `code` is Relevo's error code if the peer sent one. `detail` is the
 * encoded `relevo.v1.ErrorDetail` (the current leader, for example).
 */
export class RpcError extends Error {
  override readonly name = 'RpcError';
  readonly status: GrpcStatus;
  readonly code: ErrorCode | undefined;
  readonly detail: Uint8Array | undefined;

  constructor(
    status: GrpcStatus,
    message: string,
    more: { code?: ErrorCode | undefined; detail?: Uint8Array | undefined } = {},
  ) {
    super(message);
    this.status = status;
    this.code = more.code;
    this.detail = more.detail;
  }
}

/** Limits the send queue of a stream by a memory budget that several streams share. */
export interface SharedStreamSendBudget {
  /** The number of queued bytes above which a stream's `send` returns false, to signal back-pressure. */
  bytesMax(): number;
  /**
   * Called when the number of unsent bytes in the stream's queue changes, even after the handler
   * has ended the call. Calling `reset` discards those bytes and aborts the stream.
   */
  onChange(bytes: number, reset: () => void): void;
}

/** The handle with which a client or a server sends messages on a streaming RPC. */
export interface RpcStreamSender<Out> {
  /**
   * Queues a message. False means that the stream's buffer is full: the message was still queued,
   * but wait for `onDrain` before you send more. After the end of the stream it does nothing and
   * returns false.
   */
  send(message: Out): boolean;
  /** Bytes from `send` that the transport has not passed on yet. */
  queuedBytes(): number;
  /** The bytes still missing from a partly received message. Only clients on a real network have this method. */
  missingBytes?(): number;
  /** Puts the send queue under a shared memory limit. Only servers on a real network have this method. */
  limitQueue?(limit: SharedStreamSendBudget): void;
  /** No more messages will be sent. On the server it ends the call with OK. */
  end(): void;
  /**
   * Ends the call at once on both sides. On the server, the error's status is sent to the client.
   */
  cancel(error: RpcError): void;
  /** Pauses incoming messages; back-pressure reaches the sender. */
  pause(): void;
  resume(): void;
}

/**
 * The receiving side of a stream. No handler is called synchronously from the call that opens the
 * stream.
 */
export interface StreamEvents<In> {
  onMessage(message: In): void;
  onDrain?(): void;
  /**
   * Server only: the client has sent its last message but still reads. A handler that implements
   * this sends its remaining answers and ends its side; `onEnd` follows when the call is over, also
   * if the client gives up. Without it, `onEnd` is called at once and the call ends after that.
   */
  onHalfClose?(): void;
  /**
   * Called once, as the last event. On a client, `undefined` means success. On a server it can also
   * be a cancelled call, because Node's HTTP/2 ends a stream just before it resets it: handlers
   * must treat both the same way.
   */
  onEnd(error: RpcError | undefined): void;
}

export interface CallOptions {
  /** The timeout, measured from the start of the call. After it, the call fails with DEADLINE_EXCEEDED. */
  readonly deadlineMs: number;
}

/** A connection to one address. After it breaks, the next use reconnects. */
export interface RpcChannel {
  readonly address: string;
  /** Makes a unary call. Rejects with an RpcError if it fails. */
  call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    options: CallOptions,
  ): Promise<Response>;
  subscribe<Request, Response>(
    method: Method<Request, Response, 'serverStream'>,
    request: Request,
    events: StreamEvents<Response>,
  ): RpcStreamSender<never>;
  open<Request, Response>(
    method: Method<Request, Response, 'bidi'>,
    events: StreamEvents<Response>,
  ): RpcStreamSender<Request>;
  /**
   * Returns the node (`ID@CLUSTER`) that should be at this address, or undefined if any will do. If
   * a response does not confirm that identity, DNS may have been stale. The channel then resolves
   * the host again, and reconnects if its IP address has changed.
   */
  expectedNode?: () => string | undefined;
  /**
   * Returns the header `relevo-seen-starts`. A broker gets a new id at each process start, and
   * clients send back the ids they know, so that it can detect a disk restored from an old copy.
   */
  seenStarts?: () => string;
  /** Ends all calls and streams with CANCELLED. */
  close(): void;
}

/** What is known about a TLS peer's certificate. The object is empty if the peer has sent none. */
export interface TlsPeer {
  /** The subject of the peer's verified certificate, in RFC 2253 format. */
  readonly subject?: string;
  /** Why the peer's certificate was rejected, in the handshake or later, when its CA ceased to be trusted. */
  readonly rejection?: string;
}

/** The IP address and TLS identity of a connection's peer. All requests on the connection share this object. */
export interface ConnectionPeer {
  /** The client's IP address, from the connection itself or from a trusted proxy. */
  readonly host: string;
  /** The TLS peer; undefined for a plaintext connection. */
  readonly tls?: TlsPeer | undefined;
}

/** Lets a handler keep its stream open while the client answers no pings, as the client may only be busy. */
export interface RpcKeepaliveHold {
  /** Keeps the stream open even if the client answers no pings for `ms`. Further calls can only raise that time. */
  readonly allowSilence: (ms: number) => void;
  /** Whether the caller has missed a ping, and has not answered since. */
  readonly isSilent: () => boolean;
}

/** What a handler knows about a call besides its message. */
export interface CallContext {
  readonly origin: ConnectionPeer;
  /** The call's `authorization` header. */
  readonly authorization?: string | undefined;
  readonly clientId?: string | undefined;
  /** The header `relevo-cluster-id`: the percent-encoded id of the cluster that the call is meant for. */
  readonly expectedCluster?: string | undefined;
  /**
   * The header `relevo-seen-starts`. A broker saves a new id on disk at each process start, and
   * clients send back the ids they know. If its disk lacks one, it was restored from an old copy.
   */
  readonly seenStarts?: string | undefined;
  /** The caller's address, for logs. */
  readonly address: string;
  /** The name (`:authority`) that the caller used to reach us; empty if unknown. */
  readonly authority: string;
  /** The name of the listener that received the call. */
  readonly listener: string;
  readonly principal: Principal;
  /** Call this when the peer has authenticated as a cluster node, to exempt it from the limits for clients. */
  readonly onProved?: () => void;
  /** Whether the caller has given up, or its connection has broken. */
  readonly isCancelled?: () => boolean;
  readonly hold?: RpcKeepaliveHold;
  /** When the server read the call's headers, on the monotonic clock. Set only for client-facing methods. */
  readonly arrivedMs?: number;
}

export type UnaryHandler<Request, Response> = (
  request: Request,
  context: CallContext,
) => Promise<Response>;
export type ServerStreamHandler<Request, Response> = (
  request: Request,
  stream: RpcStreamSender<Response>,
  context: CallContext,
) => Pick<StreamEvents<never>, 'onDrain' | 'onEnd'>;
export type BidiHandler<Request, Response> = (
  stream: RpcStreamSender<Response>,
  context: CallContext,
) => StreamEvents<Request>;

/** An RPC method paired with its handler. Create it with `createRpcRoute()`, which checks and erases the message types. */
export type RpcRoute = {
  /**
   * A check that runs before any message of a call is read. It returns the context to pass to the
   * handler, or refuses the call by throwing or rejecting.
   */
  readonly admit?: (context: CallContext) => CallContext | Promise<CallContext>;
  /** This node's `nodeName`. The listener uses it to confirm to callers that they have reached the right node. */
  readonly node?: string;
  /** The largest request that this route accepts, if that is less than the transport's limit. */
  readonly requestBytesMax?: number;
} & (
  | {
      readonly kind: 'unary';
      readonly method: Method<unknown, unknown>;
      readonly handler: UnaryHandler<unknown, unknown>;
    }
  | {
      readonly kind: 'serverStream';
      readonly method: Method<unknown, unknown>;
      readonly handler: ServerStreamHandler<unknown, unknown>;
    }
  | {
      readonly kind: 'bidi';
      readonly method: Method<unknown, unknown>;
      readonly handler: BidiHandler<unknown, unknown>;
    }
);

type HandlerOf<Kind extends RpcMethodKind, Request, Response> = Kind extends 'unary'
  ? UnaryHandler<Request, Response>
  : Kind extends 'serverStream'
    ? ServerStreamHandler<Request, Response>
    : BidiHandler<Request, Response>;

/** Pairs a method with a handler of the same types. */
export function createRpcRoute<Request, Response, Kind extends RpcMethodKind>(
  method: Method<Request, Response, Kind>,
  handler: HandlerOf<Kind, NoInfer<Request>, NoInfer<Response>>,
): RpcRoute {
  // The cast is safe: this function's parameter types ensure that the handler fits the method.
  return { kind: method.kind, method, handler } as unknown as RpcRoute;
}

export interface Listener {
  /** host:port. If port 0 was requested, this has the port that was taken. */
  readonly address: string;
  /** Stops accepting. Running calls get `graceMs` to finish and are then cancelled. */
  close(graceMs: number): Promise<void>;
}

/**
 * Result of a plain connection attempt: a listener accepted it; it was refused, so nobody listens;
 * no answer before the timeout; or no attempt was possible, because the host name did not resolve
 * (the name server may be down) or this process has no file descriptor left.
 */
export type ConnectionProbeResult = 'accepted' | 'refused' | 'silent' | 'unknown';

/** Returns the id of the cluster that must serve the RPC method `path`, or undefined if any cluster may. */
export type ExpectedClusterIdLookup = (path: string) => string | undefined;

export interface Transport {
  /** Returns a channel that connects on first use. A node outside the `expected` cluster counts as unreachable. */
  dial(address: string, expected?: ExpectedClusterIdLookup): RpcChannel;
  /**
   * Serves `routes` on `address`, or rejects if the address is in use. Handlers get `name`
   * (default: empty) as `CallContext.listener`, to tell which listener a call came through.
   */
  listen(address: string, routes: readonly RpcRoute[], name?: string): Promise<Listener>;
  probe(address: string, timeoutMs: number): Promise<ConnectionProbeResult>;
}

// ------------------------------------------------------------------------------------------- Sockets

/** A TCP connection. */
export interface Socket {
  /** host:port of the other side. */
  readonly peer: string;
  /** host:port of this side, as the other side has reached it. */
  readonly local: string;
  /**
   * Whether the peer and local addresses come from a load balancer's PROXY protocol header. They
   * are then known only once the first bytes arrive. Anybody can forge such a header, so never use
   * these addresses for decisions that affect other clients.
   */
  readonly isProxied: boolean;
  readonly origin: ConnectionPeer;
  /**
   * Queues the parts, in their order. They must not change until `onSent` is called, which also happens when the
   * connection has ended. False means that the queue is full: the parts were still queued, but wait for `onDrain`
   * before you send more.
   */
  send(parts: readonly Uint8Array[], onSent?: () => void): boolean;
  /** Pauses incoming bytes; back-pressure reaches the sender. */
  pause(): void;
  resume(): void;
  /** Sends what is queued, then closes. */
  end(): void;
  /** Closes at once. */
  destroy(): void;
}

export interface SocketEvents {
  /** Called with received bytes. The socket does not reuse the buffer, so the handler may keep it. */
  onBytes(bytes: Uint8Array): void;
  /** Called when part of a WebSocket message has arrived. Only complete messages are passed to `onBytes`. */
  onProgress?(): void;
  onDrain?(): void;
  /** Called once, as the last event, whoever has closed the connection. */
  onEnd(): void;
}

/** Called for a new connection, before anything of it is read. */
export type NewConnectionHandler = (socket: Socket) => SocketEvents;

/** Whether a connection that starts with these bytes uses a protocol. Undefined: more are needed. */
export type ProtocolMatcher = (firstBytes: Uint8Array) => boolean | undefined;

/** Options for a TCP listener that also accepts WebSockets. Its handler gets both as a plain `Socket`. */
export interface WebSocketOptions {
  /** The accepted WebSocket subprotocols, the preferred one first. Clients must offer one of them. */
  readonly subprotocols: readonly [string, ...string[]];
  readonly messageBytesMax: number;
  /** Checks the headers of a WebSocket upgrade request. Returns the reason to refuse it, or undefined to accept. */
  readonly refusal: (
    headers: Readonly<Record<'origin' | 'host', string | undefined>>,
  ) => string | undefined;
}

/** Certificates and the key are PEM text, or empty. Without `ca`, the CAs of Node.js are trusted. */
export interface SocketTls {
  readonly ca: string;
  readonly certificate: string;
  readonly key: string;
  readonly skipsHostCheck: boolean;
}

/** Accepts and opens TCP connections, for protocols other than gRPC. */
export interface Sockets {
  /**
   * Listens on `address`, or rejects with an Error that names it. Port 0 uses any free port. If
   * several protocols share a port (`listener.any`), `matches` recognizes this listener's
   * connections by their first bytes. The Kafka listener omits it, and gets all other connections.
   */
  listen(
    address: string,
    accept: NewConnectionHandler,
    matches?: ProtocolMatcher,
    webSocket?: WebSocketOptions,
  ): Promise<Listener>;
  /** Opens a TCP connection, or rejects if that does not succeed in time. The simulator does not support `tls`. */
  connect(
    address: string,
    timeoutMs: number,
    connected: NewConnectionHandler,
    tls?: SocketTls,
  ): Promise<void>;
}

// ------------------------------------------------------------------------------------------- Metrics

export interface Counter {
  add(amount: number): void;
}
export interface Gauge {
  set(value: number): void;
}
export interface Histogram {
  observe(value: number): void;
}

/** One value of a metric. */
export interface MetricMeasurement {
  readonly value: number;
  readonly labels?: Readonly<Record<string, string>>;
}

/** Names and units follow Prometheus conventions (`relevo_produce_bytes_total`, seconds, bytes). */
export interface Metrics {
  counter(name: string, help: string, labels?: Readonly<Record<string, string>>): Counter;
  gauge(name: string, help: string, labels?: Readonly<Record<string, string>>): Gauge;
  histogram(
    name: string,
    help: string,
    buckets: readonly number[],
    labels?: Readonly<Record<string, string>>,
  ): Histogram;
  /**
   * Registers a metric (default type: gauge) whose values `read` computes at each scrape, one per
   * label set. `read` must be fast and must not throw. Call this only once for each name.
   */
  measure(
    name: string,
    help: string,
    read: () => readonly MetricMeasurement[],
    type?: 'gauge' | 'counter',
  ): void;
  /** The present values of a metric, as Prometheus would get them. */
  read?(name: string): readonly MetricMeasurement[];
}

/** A pool of large, short-lived byte arrays. Reusing them saves garbage collection. */
export interface ByteArrayPool {
  /** Returns an array of this length, with arbitrary content. */
  acquire(length: number): Uint8Array;
  /** Returns an array to the pool; it must not be used afterwards. Arrays not returned are garbage-collected. */
  release(bytes: Uint8Array): void;
}

/** The interfaces through which a node does all I/O, so that the simulator can replace them. */
export interface InjectableIoPorts {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly disk: Disk;
  readonly transport: Transport;
  readonly sockets: Sockets;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly memory: ByteArrayPool;
  readonly crc32c: Crc32c;
  readonly hmacSha256: HmacSha256;
  readonly cryptography: Cryptography;
  readonly threadBudget: EventLoopTimeBudget;
}
