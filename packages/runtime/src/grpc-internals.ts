/**
 * Access to private fields of @grpc/grpc-js that have no public option. They are asserted before use, so that
 * an incompatible version fails in the first test and not in production. No other file knows these fields, and
 * test/rules/grpc-hooks.test.ts refuses further ones.
 */
import type { Http2Server, Http2Stream, ServerHttp2Session, ServerOptions } from 'node:http2';
import type { Socket } from 'node:net';
import { CallCredentials, ChannelCredentials } from '@grpc/grpc-js';
import type { Channel, Server, ServerInterceptingCallInterface } from '@grpc/grpc-js';
import { assert } from '@relevo/base/assert';
import { HTTP2_RESETS_BURST, HTTP2_RESETS_PER_SECOND, HTTP2_WINDOW_BYTES } from './grpc-options.ts';

const SAME_LAYOUT = 'this version of @grpc/grpc-js has the internal fields that Relevo needs';

/**
 * Raises two limits of a server's HTTP/2 sessions, before it is bound. With the default flow-control window
 * of 64 KiB, uploads are slow. And the default rate of resets cuts off clients that cancel many calls.
 */
export function raiseHttp2Limits(server: Server): void {
  const { commonServerOptions } = server as unknown as { commonServerOptions?: ServerOptions };
  assert(commonServerOptions?.maxSessionMemory !== undefined, SAME_LAYOUT);
  commonServerOptions.settings = {
    ...commonServerOptions.settings,
    initialWindowSize: HTTP2_WINDOW_BYTES,
  };
  commonServerOptions.streamResetBurst = HTTP2_RESETS_BURST;
  commonServerOptions.streamResetRate = HTTP2_RESETS_PER_SECOND;
}

/**
 * Lets the calls of a channel write messages without waiting for each other. Even with retries disabled, grpc-js passes
 * every message through a buffer for retries, which sends the next one only when the last one has been written. That takes
 * a turn of the event loop, so a busy process could send just one message per turn and stream.
 */
export function withoutGrpcRetryBuffer(channel: Channel): void {
  const { internalChannel } = channel as unknown as { internalChannel?: CallFactory };
  assert(
    typeof internalChannel?.createRetryingCall === 'function' &&
      typeof internalChannel.createLoadBalancingCall === 'function',
    SAME_LAYOUT,
  );
  internalChannel.createRetryingCall = internalChannel.createLoadBalancingCall;
}

/**
 * Creates gRPC credentials that pass each new socket through `prepare`, which does the TLS handshake if `isSecure`.
 * The built-in credentials of grpc-js hide the socket, lack some TLS options, and their certificates cannot be replaced.
 */
export function grpcCredentialsWithSocketHook(
  isSecure: boolean,
  prepare: (socket: Socket) => Promise<Socket>,
): ChannelCredentials {
  return new (class extends ChannelCredentials {
    override _isSecure = (): boolean => isSecure;
    override _equals = (other: ChannelCredentials): boolean => other === this;
    override _createSecureConnector: ChannelCredentials['_createSecureConnector'] = () => ({
      connect: async (socket) => ({ socket: await prepare(socket), secure: isSecure }),
      waitForReady: () => Promise.resolve(),
      getCallCredentials: () => CallCredentials.createEmpty(),
      destroy: () => undefined,
    });
  })();
}

/** The two private call factories of a grpc-js channel. They are interchangeable. */
interface CallFactory {
  createRetryingCall: unknown;
  readonly createLoadBalancingCall: unknown;
}

/**
 * Stops grpc-js from adding gRPC's 5-byte prefix to the outgoing messages of a call, for which it
 * would copy each message. Our own code writes that prefix instead.
 */
export function disableMessageFraming(call: ServerInterceptingCallInterface): void {
  const internal = call as unknown as { serializeMessage?: (message: Buffer) => Buffer };
  assert(typeof internal.serializeMessage === 'function', SAME_LAYOUT);
  internal.serializeMessage = (message) => message;
}

/** Cuts the bytes of a call into messages. */
interface Decoder {
  write(data: Buffer): readonly Buffer[];
}

/** The private fields of grpc-js's innermost call object. Servers have `stream`, and clients `http2Stream`. */
interface WireCall {
  decoder: Decoder;
  readonly stream?: Http2Stream;
  readonly http2Stream?: Http2Stream;
  sendMessageWithContext(context: { callback: () => void }, messages: Buffer): void;
}

/** Returns the lowest layer of a grpc-js call. A client's call has it only after it has sent or received. */
function wireOf(call: object): WireCall {
  const { child } = call as { child?: object | null };
  if (child) return wireOf(child);
  assert('decoder' in call, SAME_LAYOUT);
  return call as WireCall;
}

export function http2StreamOf(call: object): Http2Stream {
  const { stream, http2Stream = stream } = wireOf(call);
  assert(http2Stream !== undefined, SAME_LAYOUT);
  return http2Stream;
}

export function replaceGrpcCallDecoder(call: object, decoder: Decoder): void {
  wireOf(call).decoder = decoder;
}

/** Writes already framed gRPC messages to a client's call, bypassing the upper layers of grpc-js. */
export type GrpcDirectWriter = (messages: Buffer, done: () => void) => void;

export function grpcDirectWriterOf(call: object): GrpcDirectWriter {
  const wire = wireOf(call);
  return (messages, callback) => wire.sendMessageWithContext({ callback }, messages);
}

/** Calls `onSession` and `onSocket` for each new connection of a bound server. */
export function watchGrpcServerConnections(
  server: Server,
  onSession: (session: ServerHttp2Session) => void,
  onSocket: (socket: Socket) => void,
): void {
  const { http2Servers } = server as unknown as { http2Servers?: Map<Http2Server, unknown> };
  assert(http2Servers instanceof Map && http2Servers.size > 0, SAME_LAYOUT);
  for (const http2Server of http2Servers.keys()) {
    http2Server.on('session', onSession);
    http2Server.on('connection', onSocket);
  }
}
