/**
 * The server side of the authentication between nodes. The caller of an internal service must first
 * prove that it knows the cluster secret (`handshake.ts`). A call goes through these states:
 *
 *     hello ──MemberHello──▶ proof ──MemberProof──▶ request (unary, server stream) ──▶ open
 *                                       └─────────── bidi ─────────────────────────────▲
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { RpcError, createRpcRoute as makeRoute } from '@relevo/base/ports';
import type {
  BufferAllocator,
  RpcMessageCodec,
  HmacSha256,
  Logger,
  RpcStreamSender,
  Method,
  RpcMethodKind,
  CallContext,
  Random,
  RpcRoute,
  StreamEvents,
  Timers,
} from '@relevo/base/ports';
import {
  MemberChallengeCodec,
  MemberHelloCodec,
  MemberProofCodec,
} from '@relevo/rpc/gen/cluster/membership';
import { rpcErrorOf } from '@relevo/base/rpc-error';
import { PEER_HANDSHAKE_NONCE_BYTES, isValidHandshakeProof, handshakeProof } from './handshake.ts';
import type { HandshakeTranscript } from './handshake.ts';

/** Timeout of the handshake: a caller that has not authenticated by then is disconnected. */
const HANDSHAKE_MS = 5000;
/**
 * Limit for concurrent authentication handshakes of nodes. At the limit, the oldest is cancelled
 * instead of refusing the newest, so that idle connections cannot lock out real nodes.
 */
const PENDING_MAX = 2000;

/**
 * A codec that leaves messages as bytes, because their type depends on the state of the handshake.
 */
const RAW: RpcMessageCodec<Uint8Array> = { encode: (bytes) => bytes, decode: (bytes) => bytes };

/** Returns the path at which a cluster method is called with the authentication handshake. */
export const peerAuthRpcPathOf = (path: string): string =>
  path.replace(/^\/relevo\./, '/relevo.member.');

/** Describes an RPC method whose requests and responses are passed as raw bytes. */
export const rawBytesRpcMethod = <Kind extends RpcMethodKind>(
  path: string,
  kind: Kind,
): Method<Uint8Array, Uint8Array, Kind> => ({
  path,
  kind,
  audience: 'cluster',
  request: RAW,
  response: RAW,
});

/**
 * A response, as a function that encodes it directly into the transport's buffer. That saves a copy
 * of all replicated data.
 */
type Response = (allocate?: BufferAllocator) => Uint8Array;

const RESPONSE: RpcMessageCodec<Response> = {
  encode: (response, allocate) => response(allocate),
  decode: (bytes) => () => bytes,
};

const responseOf =
  <Out>(codec: RpcMessageCodec<Out>, message: Out): Response =>
  (allocate) =>
    codec.encode(message, allocate);

export interface PeerAuthRoutesDeps {
  readonly timers: Timers;
  readonly random: Random;
  readonly logger: Logger;
  readonly hmacSha256: HmacSha256;
  readonly refusals: Pick<Logger, 'warn'>;
}

export interface PeerAuthRoutesOptions {
  readonly nodeId: BrokerId;
  readonly clusterId: string;
  readonly secrets: readonly Uint8Array[];
  /** Whether callers that do not authenticate with the cluster secret are refused. */
  readonly required: () => boolean;
}

type State = 'hello' | 'proof' | 'request' | 'open' | 'over';

export class PeerAuthRoutes {
  readonly #deps: PeerAuthRoutesDeps;
  readonly #options: PeerAuthRoutesOptions;
  /** A cancel function for each handshake in progress, oldest first. */
  readonly #pending = new Set<() => void>();

  constructor(deps: PeerAuthRoutesDeps, options: PeerAuthRoutesOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Adds the authentication handshake to the routes that other nodes call. Client routes are returned unchanged. */
  guard(routes: readonly RpcRoute[]): readonly RpcRoute[] {
    return routes.flatMap((each) =>
      each.method.audience === 'client'
        ? [each]
        : [this.#authenticatedRoute(each), this.#unauthenticatedRoute(each)],
    );
  }

  #authenticatedRoute(served: RpcRoute): RpcRoute {
    const path = peerAuthRpcPathOf(served.method.path);
    return makeRoute({ ...rawBytesRpcMethod(path, 'bidi'), response: RESPONSE }, (stream, caller) =>
      this.#accept(served, path, stream, caller),
    );
  }

  /**
   * Serves a cluster method at its plain path, for callers that do not support the handshake or
   * have no secret. They are refused if authentication is required.
   */
  #unauthenticatedRoute(served: RpcRoute): RpcRoute {
    const { method } = served;
    const check = (caller: CallContext): void => {
      if (!this.#options.required()) return;
      const { address } = caller;
      this.#deps.refusals.warn('refused an unauthenticated caller', {
        address,
        method: method.path,
      });
      throw notProved(`callers of ${method.path} must prove that they hold the cluster's secret`);
    };
    // Each kind of route needs its own case, because the handler types differ.
    switch (served.kind) {
      case 'unary':
        return {
          ...served,
          handler: async (request: unknown, caller: CallContext) => {
            check(caller);
            return served.handler(request, caller);
          },
        };
      case 'serverStream':
        return {
          ...served,
          handler: (request: unknown, stream: RpcStreamSender<unknown>, caller: CallContext) => {
            check(caller);
            return served.handler(request, stream, caller);
          },
        };
      case 'bidi':
        return {
          ...served,
          handler: (stream: RpcStreamSender<unknown>, caller: CallContext) => {
            check(caller);
            return served.handler(stream, caller);
          },
        };
    }
  }

  #accept(
    served: RpcRoute,
    path: string,
    stream: RpcStreamSender<Response>,
    caller: CallContext,
  ): StreamEvents<Uint8Array> {
    if (this.#pending.size >= PENDING_MAX) {
      const [oldest] = this.#pending;
      oldest?.();
    }
    let state: State = 'hello';
    let encounter: HandshakeTranscript | undefined;
    let events: StreamEvents<unknown> | undefined;
    const cancel = (why: string): void => {
      settle('over');
      stream.cancel(rpcErrorOf(notProved(why)));
    };
    const evict = (): void => cancel('too many callers are authenticating; retry');
    this.#pending.add(evict);
    const settle = (next: State): void => {
      if (state === 'hello' || state === 'proof') {
        this.#pending.delete(evict);
        timer.cancel();
      }
      state = next;
    };
    const refuse = (why: string): never => {
      settle('over');
      this.#deps.refusals.warn('refused a caller that could not authenticate', {
        address: caller.address,
        method: served.method.path,
        why,
      });
      throw notProved(why);
    };
    let endTold = false;
    const tellEnd = (error: RpcError | undefined): void => {
      settle('over');
      if (endTold) return;
      endTold = true;
      events?.onEnd(error);
    };
    const timer = this.#deps.timers.after(HANDSHAKE_MS, () =>
      cancel(`the caller did not authenticate in ${HANDSHAKE_MS} ms`),
    );
    return {
      onMessage: (bytes) => {
        switch (state) {
          case 'hello':
            encounter = this.#openSession(path, bytes, stream, refuse, settle);
            state = 'proof';
            return;
          case 'proof':
            if (encounter === undefined || !this.#isProofValid(encounter, bytes)) {
              return refuse('the proof is wrong: the caller has another cluster secret');
            }
            caller.onProved?.();
            settle(served.kind === 'bidi' ? 'open' : 'request');
            if (served.kind !== 'bidi') return;
            events = served.handler(
              encoding(stream, served.method.response),
              memberOf(caller, encounter),
            );
            return;
          case 'request':
            state = 'open';
            if (encounter === undefined || served.kind === 'bidi') return;
            events = this.#serveRequest(served, bytes, stream, memberOf(caller, encounter));
            return;
          case 'open':
            if (served.kind === 'bidi') events?.onMessage(decoded(served.method.request, bytes));
            return;
          case 'over':
            return;
        }
      },
      onDrain: () => events?.onDrain?.(),
      onHalfClose: () => {
        if (events?.onHalfClose !== undefined) return events.onHalfClose();
        // The caller has finished sending. Keep a unary or server-streaming call open anyway,
        // because its response is still being sent.
        if (served.kind !== 'bidi' && state === 'open') return;
        tellEnd(undefined);
        stream.end();
      },
      onEnd: tellEnd,
    };
  }

  #openSession(
    path: string,
    bytes: Uint8Array,
    stream: RpcStreamSender<Response>,
    refuse: (why: string) => never,
    settle: (next: State) => void,
  ): HandshakeTranscript {
    const { clusterId, nodeId, secrets } = this.#options;
    const hello = decoded(MemberHelloCodec, bytes);
    if (hello.clusterId !== clusterId) {
      settle('over');
      const theirs = hello.clusterId.slice(0, 100);
      throw new ApiError(
        'INCONSISTENT_CLUSTER_ID',
        `node ${hello.nodeId} is configured for cluster "${theirs}", but this is "${clusterId}": correct ` +
          'cluster.id or the addresses of the controllers',
      );
    }
    // Do not reject our own node id: a broker also calls the controller in its own process.
    if (hello.nodeId < 0 || hello.nonce.length !== PEER_HANDSHAKE_NONCE_BYTES) {
      return refuse(`invalid node id ${hello.nodeId}, or nonce of ${hello.nonce.length} bytes`);
    }
    const encounter: HandshakeTranscript = {
      path,
      clusterId,
      callerId: hello.nodeId,
      listenerId: nodeId,
      callerNonce: hello.nonce.slice(),
      listenerNonce: this.#deps.random.bytes(PEER_HANDSHAKE_NONCE_BYTES),
    };
    stream.send(
      responseOf(MemberChallengeCodec, {
        nodeId,
        nonce: encounter.listenerNonce,
        proof: handshakeProof('listener', encounter, secrets, this.#deps.hmacSha256),
      }),
    );
    return encounter;
  }

  #isProofValid(encounter: HandshakeTranscript, bytes: Uint8Array): boolean {
    const { proof } = decoded(MemberProofCodec, bytes);
    const { secrets } = this.#options;
    return isValidHandshakeProof('caller', encounter, proof, secrets, this.#deps.hmacSha256);
  }

  #serveRequest(
    served: Exclude<RpcRoute, { readonly kind: 'bidi' }>,
    bytes: Uint8Array,
    stream: RpcStreamSender<Response>,
    caller: CallContext,
  ): StreamEvents<never> {
    const request = decoded(served.method.request, bytes);
    if (served.kind === 'serverStream') {
      const events = served.handler(request, encoding(stream, served.method.response), caller);
      return {
        onMessage: () => undefined,
        onDrain: () => events.onDrain?.(),
        onEnd: (error) => events.onEnd(error),
      };
    }
    const failed = (thrown: unknown): void => {
      if (!(thrown instanceof RpcError) && !(thrown instanceof ApiError)) {
        this.#deps.logger.error('rpc handler failed', {
          method: served.method.path,
          error: thrown instanceof Error ? (thrown.stack ?? thrown.message) : String(thrown),
        });
      }
      stream.cancel(rpcErrorOf(thrown));
    };
    served
      .handler(request, caller)
      .then((response) => {
        stream.send(responseOf(served.method.response, response));
        stream.end();
      })
      .catch(failed);
    return { onMessage: () => undefined, onEnd: () => undefined };
  }
}

const notProved = (message: string): ApiError =>
  new ApiError(
    'CLUSTER_AUTHORIZATION_FAILED',
    `${message}. All nodes of a cluster need the same secret (cluster.secret.file)`,
  );

const memberOf = (caller: CallContext, { callerId }: HandshakeTranscript): CallContext => ({
  ...caller,
  principal: { kind: 'node', nodeId: brokerId(callerId) },
});

/** Decodes a request, and reports a malformed one in the same way as the transports do. */
function decoded<Message>(codec: RpcMessageCodec<Message>, bytes: Uint8Array): Message {
  try {
    return codec.decode(bytes);
  } catch (error) {
    const message = `the request is malformed: ${errorMessageOf(error)}`;
    throw new RpcError('INVALID_ARGUMENT', message, { code: 'INVALID_REQUEST' });
  }
}

const encoding = <Out>(
  stream: RpcStreamSender<Response>,
  codec: RpcMessageCodec<Out>,
): RpcStreamSender<Out> => ({
  send: (message) => stream.send(responseOf(codec, message)),
  queuedBytes: () => stream.queuedBytes(),
  end: () => stream.end(),
  cancel: (error) => stream.cancel(error),
  pause: () => stream.pause(),
  resume: () => stream.resume(),
});
