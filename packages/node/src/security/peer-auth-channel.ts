/**
 * The client side of the authentication between nodes. On this channel, each call of an internal
 * service begins with a handshake in which both nodes prove that they know the cluster secret
 * (`handshake.ts`); other calls pass through. Messages are held back until the called node (the
 * listener) has proved itself.
 *
 *     greeting ──the listener is proved──▶ open
 *        └──it does not know the path, and proofs are not required yet──▶ open, without proofs
 */
import { errorMessageOf } from '@relevo/base/errors';
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import { RpcError } from '@relevo/base/ports';
import type {
  CallOptions,
  RpcChannel,
  HmacSha256,
  Logger,
  RpcStreamSender,
  Method,
  Random,
  StreamEvents,
  Timers,
} from '@relevo/base/ports';
import {
  MemberChallengeCodec,
  MemberHelloCodec,
  MemberProofCodec,
} from '@relevo/rpc/gen/cluster/membership';
import type { MemberChallenge } from '@relevo/rpc/gen/cluster/membership';
import { PEER_HANDSHAKE_NONCE_BYTES, isValidHandshakeProof, handshakeProof } from './handshake.ts';
import type { HandshakeTranscript } from './handshake.ts';
import { peerAuthRpcPathOf, rawBytesRpcMethod } from './peer-auth-routes.ts';
import type { PeerAuthRoutesOptions } from './peer-auth-routes.ts';
import type { ClusterSecretMismatchTracker } from './cluster-secret-mismatch-tracker.ts';

/**
 * A stream buffers outgoing messages until the called node has authenticated. Above this many
 * buffered bytes, `send` returns false to signal back-pressure.
 */
const WAITING_BYTES_MAX = 8 * 2 ** 20;

export interface PeerAuthChannelDeps {
  readonly timers: Timers;
  readonly random: Random;
  readonly hmacSha256: HmacSha256;
  readonly refusals: Pick<Logger, 'warn'>;
  /** Records which nodes have a different cluster secret. If undefined, that is not recorded. */
  readonly troubles?: ClusterSecretMismatchTracker;
}

export type PeerAuthChannelOptions = PeerAuthRoutesOptions;

export class PeerAuthChannel implements RpcChannel {
  readonly #inner: RpcChannel;
  readonly #deps: PeerAuthChannelDeps;
  readonly #options: PeerAuthChannelOptions;

  constructor(inner: RpcChannel, deps: PeerAuthChannelDeps, options: PeerAuthChannelOptions) {
    this.#inner = inner;
    this.#deps = deps;
    this.#options = options;
  }

  get address(): string {
    return this.#inner.address;
  }

  async call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    options: CallOptions,
  ): Promise<Response> {
    if (method.audience === 'client') return this.#inner.call(method, request, options);
    const { deadlineMs } = options;
    return new Promise((resolve, reject) => {
      const answers: Response[] = [];
      const events: StreamEvents<Response> = {
        onMessage: (answer) => answers.push(answer),
        onEnd: (error) => {
          timer.cancel();
          const [answer] = answers;
          if (error !== undefined) reject(error);
          else if (answer !== undefined) resolve(answer);
          else reject(new RpcError('INTERNAL', `${this.address}: no response to ${method.path}`));
        },
      };
      const stream = this.#start(method, events, deadlineMs);
      const timer = this.#deps.timers.after(Math.max(0, deadlineMs), () => {
        const late = `no response to ${method.path} in ${deadlineMs} ms; its outcome is unknown`;
        stream.cancel(new RpcError('DEADLINE_EXCEEDED', `${this.address}: ${late}`));
      });
      stream.send(request);
    });
  }

  subscribe<Request, Response>(
    method: Method<Request, Response, 'serverStream'>,
    request: Request,
    events: StreamEvents<Response>,
  ): RpcStreamSender<never> {
    if (method.audience === 'client') return this.#inner.subscribe(method, request, events);
    const stream = this.#start(method, events);
    stream.send(request);
    return stream;
  }

  open<Request, Response>(
    method: Method<Request, Response, 'bidi'>,
    events: StreamEvents<Response>,
  ): RpcStreamSender<Request> {
    if (method.audience === 'client') return this.#inner.open(method, events);
    return this.#start(method, events);
  }

  close(): void {
    this.#inner.close();
  }

  #start<Request, Response>(
    method: Method<Request, Response>,
    events: StreamEvents<Response>,
    deadlineMs = 0,
  ): PeerAuthStream<Request, Response> {
    return new PeerAuthStream(this.#inner, method, events, this.#deps, this.#options, deadlineMs);
  }
}

class PeerAuthStream<Out, In> implements RpcStreamSender<Out> {
  readonly #channel: RpcChannel;
  readonly #method: Method<Out, In>;
  readonly #events: StreamEvents<In>;
  readonly #deps: PeerAuthChannelDeps;
  readonly #options: PeerAuthChannelOptions;
  /** The timeout in ms, if this is a unary call. */
  readonly #leftMs: number;
  readonly #path: string;
  readonly #nonce: Uint8Array;
  #inner: RpcStreamSender<Uint8Array>;
  #greeting = true;
  /**
   * Whether a response has arrived. A response shows that the called node has accepted this node's
   * proof of knowing the cluster secret.
   */
  #hasResponse = false;
  #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  #wantsDrain = false;
  #ending = false;
  #paused = false;

  constructor(
    channel: RpcChannel,
    method: Method<Out, In>,
    events: StreamEvents<In>,
    deps: PeerAuthChannelDeps,
    options: PeerAuthChannelOptions,
    deadlineMs: number,
  ) {
    this.#leftMs = deadlineMs;
    this.#channel = channel;
    this.#method = method;
    this.#events = events;
    this.#deps = deps;
    this.#options = options;
    this.#path = peerAuthRpcPathOf(method.path);
    this.#nonce = deps.random.bytes(PEER_HANDSHAKE_NONCE_BYTES);
    this.#inner = channel.open(rawBytesRpcMethod(this.#path, 'bidi'), this.#received(true));
    const { clusterId, nodeId } = options;
    this.#inner.send(MemberHelloCodec.encode({ clusterId, nodeId, nonce: this.#nonce }));
  }

  send(message: Out): boolean {
    const bytes = this.#method.request.encode(message);
    if (!this.#greeting) return this.#inner.send(bytes);
    if (this.#ending) return false;
    if (bytes.length > RPC_MESSAGE_BYTES_MAX) {
      const what = `message of ${bytes.length} bytes; the limit is ${RPC_MESSAGE_BYTES_MAX}`;
      this.cancel(new RpcError('RESOURCE_EXHAUSTED', what));
      return false;
    }
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length;
    if (this.#waitingBytes <= WAITING_BYTES_MAX) return true;
    this.#wantsDrain = true;
    return false;
  }

  queuedBytes(): number {
    return this.#waitingBytes + this.#inner.queuedBytes();
  }

  missingBytes(): number {
    return this.#inner.missingBytes?.() ?? 0;
  }

  end(): void {
    if (this.#greeting) this.#ending = true;
    else this.#inner.end();
  }

  cancel(error: RpcError): void {
    this.#drop();
    this.#inner.cancel(error);
  }

  pause(): void {
    this.#paused = true;
    if (!this.#greeting) this.#inner.pause();
  }

  resume(): void {
    this.#paused = false;
    if (!this.#greeting) this.#inner.resume();
  }

  #received(proving: boolean): StreamEvents<Uint8Array> {
    return {
      onMessage: (bytes) => {
        if (this.#greeting) this.#handleChallenge(bytes);
        else this.#deliver(bytes);
      },
      onDrain: () => this.#events.onDrain?.(),
      onEnd: (error) => {
        if (proving && this.#greeting) {
          this.#ended(error);
          return;
        }
        if (proving && error?.code === 'CLUSTER_AUTHORIZATION_FAILED' && !this.#hasResponse) {
          this.#deps.troubles?.recordMismatch(this.#channel.address);
        }
        this.#events.onEnd(error);
      },
    };
  }

  #deliver(bytes: Uint8Array): void {
    if (!this.#hasResponse) this.#deps.troubles?.recordMatch(this.#channel.address);
    this.#hasResponse = true;
    let message: In;
    try {
      message = this.#method.response.decode(bytes);
    } catch (error) {
      const { address } = this.#channel;
      const what = `${address}: malformed response: ${errorMessageOf(error)}`;
      this.cancel(new RpcError('INTERNAL', what));
      return;
    }
    this.#events.onMessage(message);
  }

  #handleChallenge(bytes: Uint8Array): void {
    const challenge = challengeIn(bytes);
    const { clusterId, nodeId, secrets } = this.#options;
    const { hmacSha256 } = this.#deps;
    const encounter: HandshakeTranscript | undefined = challenge && {
      path: this.#path,
      clusterId,
      callerId: nodeId,
      listenerId: challenge.nodeId,
      callerNonce: this.#nonce,
      listenerNonce: challenge.nonce,
    };
    if (
      challenge === undefined ||
      encounter === undefined ||
      !isValidHandshakeProof('listener', encounter, challenge.proof, secrets, hmacSha256)
    ) {
      if (challenge !== undefined) this.#deps.troubles?.recordMismatch(this.#channel.address);
      this.cancel(this.#authFailureError('its proof is wrong'));
      return;
    }
    const proof = handshakeProof('caller', encounter, secrets, hmacSha256);
    this.#inner.send(MemberProofCodec.encode({ proof }));
    this.#flush();
  }

  /** Ends the handshake, and sends the messages that were held back during it. */
  #flush(): void {
    this.#greeting = false;
    const waiting = this.#waiting;
    const wantsDrain = this.#wantsDrain;
    this.#drop();
    let roomLeft = true;
    for (const bytes of waiting) roomLeft = this.#inner.send(bytes);
    if (this.#paused) this.#inner.pause();
    if (this.#ending) this.#inner.end();
    if (wantsDrain && roomLeft) this.#events.onDrain?.();
  }

  /** Handles a stream that ended before the called node had authenticated. */
  #ended(error: RpcError | undefined): void {
    if (error?.status === 'UNIMPLEMENTED' && error.code === undefined) {
      if (!this.#options.required()) {
        this.#retryUnauthenticated();
        return;
      }
      this.#events.onEnd(this.#unimplementedError());
    } else {
      this.#events.onEnd(error ?? this.#authFailureError('it ended the call'));
    }
    this.#drop();
  }

  /**
   * Repeats the call without authentication. That is needed while the called node still runs
   * without the cluster secret, or on a version that lacks the authentication handshake.
   */
  #retryUnauthenticated(): void {
    const { kind, path } = this.#method;
    const { address } = this.#channel;
    this.#deps.refusals.warn('a node of the cluster does not authenticate yet', { address });
    if (kind === 'bidi') {
      this.#inner = this.#channel.open(rawBytesRpcMethod(path, 'bidi'), this.#received(false));
      this.#flush();
      return;
    }
    // Resend the call without authentication. It is unary or server-streaming, so exactly one
    // request was buffered during the failed handshake.
    const [request] = this.#waiting;
    if (request === undefined) throw new RangeError(`${path} needs one request`);
    this.#drop();
    this.#greeting = false;
    const events = this.#received(false);
    if (kind === 'serverStream') {
      this.#inner = this.#channel.subscribe(rawBytesRpcMethod(path, kind), request, events);
      return;
    }
    const call = this.#channel.call(rawBytesRpcMethod(path, 'unary'), request, {
      deadlineMs: this.#leftMs,
    });
    call.then(
      (answer) => {
        this.#deliver(answer);
        this.#events.onEnd(undefined);
      },
      // The cast is safe: calls reject only with an RpcError.
      (error: unknown) => this.#events.onEnd(error as RpcError),
    );
  }

  #authFailureError(why: string): RpcError {
    const { address } = this.#channel;
    this.#deps.refusals.warn('a node could not prove that it belongs to this cluster', {
      address,
      why,
    });
    return new RpcError(
      'UNAVAILABLE',
      `${address} has not proved that it holds the cluster's secret: ${why}; check ` +
        'cluster.secret.file on that node',
    );
  }

  /**
   * Logs and returns the error for a node that has answered the authentication handshake with
   * UNIMPLEMENTED. Either it lacks the role (broker or controller) for this call, or it has no
   * cluster secret.
   */
  #unimplementedError(): RpcError {
    const { address } = this.#channel;
    const why =
      'either it lacks the role for this call (process.roles), or it has no cluster.secret.file';
    this.#deps.refusals.warn('a node does not serve a call between members of the cluster', {
      address,
      call: this.#method.path,
      why,
    });
    return new RpcError('UNAVAILABLE', `${address} does not serve this call: ${why}`);
  }

  #drop(): void {
    this.#waiting = [];
    this.#waitingBytes = 0;
    this.#wantsDrain = false;
  }
}

/**
 * Decodes the called node's handshake challenge. Returns undefined if the bytes are not a valid
 * one.
 */
function challengeIn(bytes: Uint8Array): MemberChallenge | undefined {
  try {
    const challenge = MemberChallengeCodec.decode(bytes);
    return challenge.nodeId >= 0 && challenge.nonce.length === PEER_HANDSHAKE_NONCE_BYTES
      ? challenge
      : undefined;
  } catch {
    return undefined;
  }
}
