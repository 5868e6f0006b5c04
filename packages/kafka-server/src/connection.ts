/**
 * One connection of a client. Requests are answered in the order in which they arrived, as in Kafka. A request starts
 * when all earlier ones are answered; only pipelined ones (Produce) also start while others of their kind run:
 *
 *     Produce  Produce  Fetch  Produce
 *     running  running  waits  waits
 *
 * Nothing is read from the connection while
 *
 *     a request waits for earlier ones, a quota or CPU time, or too many requests are running,
 *     or the client does not read its responses,
 *     or there is no memory for its next request (see `PartialRequestMemoryBudget`),
 *     or it is a producer, and the broker has too many produced bytes in flight (see `hold`).
 *
 * Requests that arrived before the client disconnected still run, because a producer with acks=0
 * does not wait for responses. Only long-polling requests, such as Fetch, are stopped.
 */
import { Buffer } from 'node:buffer';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type {
  Clock,
  Logger,
  ByteArrayPool,
  Socket,
  SocketEvents,
  TimerHandle,
  Timers,
} from '@relevo/base/ports';
import type {
  EventLoopTimeBudget,
  ConnectionTimeBudgetGate,
} from '@relevo/base/event-loop-time-budget';
import { KAFKA_MESSAGE_ITEMS_MAX } from '@relevo/kafka-protocol/client-limits';
import {
  FrameReader,
  kafkaApiKeyOfFrame,
  readRequestHeader,
  responseFrame,
} from '@relevo/kafka-protocol/frames';
import type { RequestHeader } from '@relevo/kafka-protocol/frames';
import { ApiVersionsApi, ListOffsetsApi } from '@relevo/kafka-protocol/gen/apis';
import { MalformedMessage } from '@relevo/kafka-protocol/versioned';
import { canonicalHost } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { MemoryReservation } from '@relevo/services/core/memory-pool';
import type { PausableProducer } from '@relevo/services/core/producer-backpressure';
import { LOGIN_BYTES_MAX } from '@relevo/services/security/authenticator';
import { NON_PRODUCE_REQUEST_BYTES_MAX, kafkaCaller } from './api.ts';
import type { AdvertisedBrokerEndpoint, KafkaApi, KafkaCall, KafkaClientState } from './api.ts';
import { apiVersionsFallbackResponse } from './apis/18-api-versions.ts';
import { SMALL_REQUEST_BYTES } from './partial-request-memory-budget.ts';
import type {
  PartialRequestMemoryBudget,
  PartialRequestConnection,
} from './partial-request-memory-budget.ts';
import { KafkaConnectionAuthenticator, LOGIN_APIS } from './kafka-connection-authenticator.ts';
import type {
  KafkaConnectionAuthenticatorDeps,
  KafkaConnectionAuthenticatorOptions,
} from './kafka-connection-authenticator.ts';
import { ClientThrottle, predatesQuotaExceededError } from './client-throttle.ts';
import type { ClientThrottleDeps } from './client-throttle.ts';
import { apiNameOf } from './door-metrics.ts';
import type { KafkaApiMetrics } from './door-metrics.ts';
import { kafkaErrorCode } from './error-numbers.ts';
import { ListOffsetsBurstPauser } from './list-offsets-burst-pauser.ts';
import {
  wrongProtocolMessage,
  unsupportedApiMessage,
  unsupportedVersionMessage,
} from './other-protocol.ts';
import type { ClientWorkarounds } from './workarounds.ts';

/** Reading pauses at this many unanswered requests. Kafka's clients send 5 at a time by default. */
const REQUESTS_MAX = 64;
/** Reading from a connection pauses when its unanswered requests exceed this many bytes. */
const REQUEST_BYTES_MAX = 16 * 1024 * 1024;
const TOO_SLOW = 'it reads too slowly, and fetch.memory.max.bytes is used up';
const DISCONNECTED = 'a Kafka client was disconnected';

export interface KafkaServerConnectionDeps
  extends KafkaConnectionAuthenticatorDeps, ClientThrottleDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly threadBudget: EventLoopTimeBudget;
  /** Provides buffers for requests that do not arrive in one piece. */
  readonly memory: ByteArrayPool;
  readonly fetchBudget: FetchMemoryBudget;
  readonly logger: Logger;
  readonly workarounds: ClientWorkarounds;
  readonly metrics: Pick<KafkaApiMetrics, 'answered'>;
  readonly arrivals: PartialRequestMemoryBudget;
  readonly apis: ReadonlyMap<number, KafkaApi>;
  readonly requestBytesMax: number;
  readonly onEnded: () => void;
}

export interface KafkaServerConnectionOptions extends Pick<
  KafkaConnectionAuthenticatorOptions,
  'security' | 'lifetimeMs'
> {
  /** The listener's name, used to look up each broker's advertised address for its clients. */
  readonly listener: string;
  readonly onlyBroker: AdvertisedBrokerEndpoint | undefined;
}

interface Pending {
  readonly header: RequestHeader;
  readonly api: KafkaApi;
  readonly arrivedMs: number;
  readonly bytes: number;
  /** The encoded request. It is replaced by an empty array once the request has started. */
  frame: Uint8Array;
  /** The request's buffer, if it may be reused once the request is answered. */
  readonly memory: Uint8Array | undefined;
  isAnswered: boolean;
  /** The encoded response. It stays undefined if the client wants none (acks=0). */
  response: readonly Uint8Array[] | undefined;
  onSent: (() => void) | undefined;
  stop: (() => void) | undefined;
  endLongPoll: (() => void) | undefined;
}

export class KafkaServerConnection
  implements SocketEvents, PausableProducer, PartialRequestConnection
{
  readonly client: KafkaClientState;
  readonly openedMs: number;
  readonly #socket: Socket;
  readonly #login: KafkaConnectionAuthenticator;
  readonly #throttle: ClientThrottle;
  readonly #offsetBurst: ListOffsetsBurstPauser;
  readonly #turnstile: ConnectionTimeBudgetGate;
  readonly #pipeline = Symbol('pipeline');
  readonly #deps: KafkaServerConnectionDeps;
  readonly #reader: FrameReader;
  readonly #unread: MemoryReservation;
  /** Requests whose responses are not sent yet: first the started ones, then the waiting ones. */
  readonly #queue: Pending[] = [];
  /** True until the first bytes arrive on the connection. */
  #isNew = true;
  #queuedBytes = 0;
  #started = 0;
  /** How many requests have started but are not answered yet. They all belong to the same API. */
  #unanswered = 0;
  /**
   * Whether the client has begun to send a Produce request. Producer back-pressure (`hold`) pauses
   * only such clients.
   */
  #isProducer = false;
  /** True while the broker holds back this connection's Produce requests: see `ProducerBackpressure`. */
  #areProducersHeld = false;
  /** When the client stopped reading its responses. Undefined while it reads them. */
  #blockedMs: number | undefined;
  #isPaused = false;
  #isAdvancing = false;
  /** Whether the broker has closed the connection. No request starts after that. */
  #isClosed = false;
  /** The socket has ended: nothing is sent any more. */
  #isSocketEnded = false;
  /** True while received bytes are being parsed into requests, so that more requests may still be queued. */
  #isReading = false;
  /** The socket has ended, and no request is left to start. */
  #hasEnded = false;
  #usedMs: number;
  #idleTimer: TimerHandle | undefined;

  constructor(
    socket: Socket,
    { listener, onlyBroker, ...options }: KafkaServerConnectionOptions,
    deps: KafkaServerConnectionDeps,
  ) {
    this.#socket = socket;
    this.#deps = deps;
    this.#unread = deps.fetchBudget.responses.reservation();
    const onRevoked = ({ message }: ApiError): void => this.client.close(message);
    this.#login = new KafkaConnectionAuthenticator(
      { ...options, tls: socket.origin.tls, onRevoked },
      deps,
    );
    this.#throttle = new ClientThrottle(deps, () => this.#advance());
    this.#offsetBurst = new ListOffsetsBurstPauser(deps, () => this.#advance());
    this.#turnstile = deps.threadBudget.requestGate(() => this.#advance());
    this.client = {
      login: this.#login,
      outlet: this,
      host: canonicalHost(socket.origin.host),
      listener,
      onlyBroker,
      get peer() {
        return socket.peer;
      },
      get local() {
        return socket.local;
      },
      get isProxied() {
        return socket.isProxied;
      },
      close: (reason) => {
        if (reason !== undefined) deps.logger.warn(DISCONNECTED, { peer: socket.peer, reason });
        this.close();
      },
      onSilence: (ms, then) => {
        this.#idleTimer?.cancel();
        this.#idleTimer = deps.timers.after(ms, then);
      },
    };
    this.openedMs = this.#usedMs = deps.clock.monotonicMs();
    this.#reader = new FrameReader(
      deps.requestBytesMax,
      (frame, isOwn) => this.#onRequest(frame, isOwn),
      (size, start) => this.#hasRoom(size, start),
      deps.memory,
    );
  }

  /** The time of the last activity: when bytes last arrived, or now if a request is unanswered. */
  get usedMs(): number {
    return this.#queue.length > 0 ? this.#deps.clock.monotonicMs() : this.#usedMs;
  }

  /** When the client stopped reading its responses. Undefined while it reads them. */
  get blockedMs(): number | undefined {
    return this.#blockedMs;
  }

  close(): void {
    this.#isClosed = true;
    this.#socket.destroy();
    this.#updateFlowState();
  }

  // ------------------------------------------------------------------------------------ socket

  onBytes(bytes: Uint8Array): void {
    if (this.#isClosed || this.#hasEnded) return;
    this.#usedMs = this.#deps.clock.monotonicMs();
    this.#idleTimer?.cancel();
    const other = this.#isNew ? wrongProtocolMessage(bytes) : undefined;
    this.#isNew = false;
    if (other === undefined) this.#read(() => this.#reader.push(bytes));
    else this.#reject(new MalformedMessage(other));
  }

  onDrain(): void {
    this.#blockedMs = undefined;
    this.#unread.release();
    this.#advance();
  }

  onEnd(): void {
    this.#isSocketEnded = true;
    this.#updateFlowState();
    this.onDrain();
  }

  #end(): void {
    this.#hasEnded = true;
    this.#login.close();
    this.#throttle.close();
    this.#offsetBurst.close();
    this.#idleTimer?.cancel();
    for (const { isAnswered, stop, onSent } of this.#queue.splice(0)) {
      if (isAnswered) onSent?.();
      else stop?.();
    }
    this.#deps.onEnded();
    this.#deps.arrivals.release(this);
  }

  // ------------------------------------------------------------------------------------ limits

  hold(): void {
    this.#areProducersHeld = true;
    this.#updateFlowState();
  }

  release(): void {
    this.#areProducersHeld = false;
    this.#advance();
  }

  get isHeld(): boolean {
    return this.#areProducersHeld && this.#isProducer;
  }

  onRoom(): void {
    this.#read(() => this.#reader.resume());
    this.#updateFlowState();
  }

  get arrivedBytes(): number {
    return this.#reader.collectedBytes;
  }

  #hasRoom(size: number, start: Uint8Array): boolean {
    if (size <= SMALL_REQUEST_BYTES) return true;
    if (this.#deps.apis.get(kafkaApiKeyOfFrame(start) ?? -1)?.isPipelined === true)
      this.#isProducer = true;
    if (this.isHeld) return false;
    // Allocate no buffer for an incoming request that could not start yet because of earlier ones
    // on this connection. This check is repeated when those are done.
    const isProducing = this.#queue[this.#started - 1]?.api.isPipelined === true;
    if (this.#queue.length > this.#started || (this.#unanswered > 0 && !isProducing)) return false;
    return this.#deps.arrivals.reserve(this, size, this.#deps.clock.monotonicMs());
  }

  #updateFlowState(): void {
    if (this.#hasEnded) return;
    const isWaiting = this.#queue.length > this.#started;
    const hasMore = isWaiting || this.#reader.isWaiting || this.#isReading;
    if (this.#isSocketEnded && (this.#isClosed || !hasMore)) this.#end();
    if (this.#isSocketEnded || this.#isClosed) return;
    const isBusy =
      isWaiting || this.#queue.length >= REQUESTS_MAX || this.#queuedBytes > REQUEST_BYTES_MAX;
    const isPaused =
      isBusy || this.isHeld || this.#reader.isWaiting || this.#blockedMs !== undefined;
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#socket.pause();
    else this.#socket.resume();
  }

  // ----------------------------------------------------------------------------------- requests

  #read(read: () => void): void {
    if (this.#isClosed || this.#hasEnded) return;
    this.#isReading = true;
    this.#reader.bytesMax = this.#login.isUnauthenticated
      ? LOGIN_BYTES_MAX
      : this.#deps.requestBytesMax;
    try {
      read();
    } catch (thrown) {
      this.#reject(thrown);
    }
    this.#isReading = false;
    if (this.#reader.isWaiting) this.#updateFlowState();
  }

  #onRequest(frame: Uint8Array, isOwn: boolean): void {
    if (this.#isClosed || this.#hasEnded) return;
    this.#deps.arrivals.arrived(this);
    if (this.#login.expectsRawMessage) return this.#onRawLogin(frame);
    const header = readRequestHeader(frame, this.#flexibleFrom);
    const { apiKey, version } = header;
    const api = this.#deps.apis.get(apiKey);
    const [min, max] = api?.request.versions ?? [0, -1];
    const isKnown = version >= min && version <= max;
    if (api === undefined || (!isKnown && apiKey !== ApiVersionsApi.key)) {
      if (api === undefined) throw new MalformedMessage(unsupportedApiMessage(apiKey));
      throw new MalformedMessage(unsupportedVersionMessage(apiKey, version));
    }
    if (api.isPipelined !== true && frame.length > NON_PRODUCE_REQUEST_BYTES_MAX) {
      throw new MalformedMessage(tooLarge(apiKey, frame.length));
    }
    if (apiKey === ListOffsetsApi.key && this.client.isLibrdkafka === true)
      this.#offsetBurst.arrived(this.#queue.length, this.#usedMs);
    const isReused =
      isOwn && api.isDoneWhenAnswered === true && this.client.onlyBroker === undefined;
    this.#queue.push({
      header,
      api,
      frame,
      memory: isReused ? frame : undefined,
      bytes: frame.length,
      arrivedMs: this.#usedMs,
      isAnswered: false,
      response: undefined,
      onSent: undefined,
      stop: undefined,
      endLongPoll: undefined,
    });
    this.#queuedBytes += frame.length;
    if (api.isPipelined === true) this.#isProducer = true;
    this.#advance();
  }

  #onRawLogin(message: Uint8Array): void {
    this.#login.authenticate(message).then(
      ({ authBytes }) => {
        const size = Buffer.alloc(4);
        size.writeInt32BE(authBytes.length);
        this.#socket.send([size, authBytes]);
      },
      (thrown: unknown) => this.#reject(thrown),
    );
  }

  readonly #flexibleFrom = (key: number): number =>
    this.#deps.apis.get(key)?.request.flexibleFrom ?? Infinity;

  /** Sends the finished responses in request order, and starts the queued requests that may now run. */
  #advance(): void {
    if (this.#isAdvancing) return;
    this.#isAdvancing = true;
    this.#sendAnswered();
    while (this.#startNext() || this.#cancelWaitingRequest() || this.#endLongPoll())
      this.#sendAnswered();
    this.#isAdvancing = false;
    if (this.#reader.isWaiting && this.#queue.length === this.#started) this.onRoom();
    else this.#updateFlowState();
  }

  #startNext(): boolean {
    const next = this.#queue[this.#started];
    // Start no request while the client is not reading its responses.
    if (next === undefined || this.#blockedMs !== undefined) return false;
    if (this.#isClosed || this.#hasEnded) return false;
    const { api } = next;
    if (api.isPipelined === true && this.#areProducersHeld) return false;
    if (api.key === ListOffsetsApi.key && this.#offsetBurst.isPaused) return false;
    const isAmongItsKind = api.isPipelined === true && this.#queue[this.#started - 1]?.api === api;
    if (this.#unanswered > 0 && !isAmongItsKind) return false;
    const caller = this.#admit(next);
    if (caller === undefined || !this.#turnstile(caller, `Kafka ${apiNameOf(api.key)}`))
      return false;
    this.#started += 1;
    this.#unanswered += 1;
    this.#start(next, caller);
    return true;
  }

  /**
   * Checks the login and quotas for a request, and returns its caller. Returns undefined if the
   * request must wait for a quota, or if it was refused and the connection closed.
   */
  #admit({ header: { apiKey, version, clientId }, arrivedMs }: Pending): Caller | undefined {
    const asking = kafkaCaller(this.client, clientId ?? '', () => ({
      atMs: arrivedMs,
      isAbandoned: this.#isSocketEnded,
      pipeline: this.#pipeline,
    }));
    try {
      if (apiKey !== ApiVersionsApi.key) this.#deps.sessions.checkServesClients();
      if (LOGIN_APIS.has(apiKey)) return asking;
      const caller = this.#login.admit(
        predatesQuotaExceededError(apiKey, version) ? { ...asking, waitsForQuota: true } : asking,
      );
      return this.#throttle.allows(caller, apiKey) ? caller : undefined;
    } catch (thrown) {
      this.#reject(thrown);
      return undefined;
    }
  }

  /**
   * After the client has disconnected, cancels a waiting request such as a Fetch, so that the
   * requests behind it can run. Returns whether it cancelled one.
   */
  #cancelWaitingRequest(): boolean {
    const last = this.#isSocketEnded ? this.#queue[this.#started - 1] : undefined;
    if (last?.stop === undefined || last.isAnswered) return false;
    this.#queueResponse(last, undefined, undefined);
    last.stop();
    return true;
  }

  #endLongPoll(): boolean {
    const last = this.#queue[this.#started - 1];
    const endLongPoll = last?.endLongPoll;
    if (endLongPoll === undefined || last?.isAnswered !== false) return false;
    if (!this.#queue.some(({ api }) => api.isUrgent === true)) return false;
    last.endLongPoll = undefined;
    this.#deps.workarounds.count('interrupted_fetch');
    endLongPoll();
    return true;
  }

  #start(pending: Pending, caller: Caller): void {
    const { api, header, frame } = pending;
    const { version, correlationId, bodyAt } = header;
    pending.frame = NO_BYTES;
    if (this.#started === this.#queue.length) this.#deps.arrivals.release(this);
    if (version > api.request.versions[1]) {
      const response = apiVersionsFallbackResponse(this.#deps.apis.values(), correlationId);
      this.#deps.metrics.answered(api.key, 0, { errorCode: kafkaErrorCode('UNSUPPORTED_VERSION') });
      this.#queueResponse(pending, response, undefined);
      return;
    }
    const call: KafkaCall = {
      caller,
      client: this.client,
      version,
      onGone: (stop) => {
        pending.stop = stop;
        if (this.#isSocketEnded) this.#advance();
      },
      onUrgent: (endLongPoll) => (pending.endLongPoll = endLongPoll),
    };
    try {
      const request = api.request.decodeFrom(frame, bodyAt, version, KAFKA_MESSAGE_ITEMS_MAX);
      api.serve(
        this.#throttle.started(caller, api.key, request, frame.length),
        call,
        (response, onSent) =>
          this.#respond(pending, this.#throttle.answered(caller, api.key, response), onSent),
      );
    } catch (thrown) {
      this.#reject(thrown);
    }
  }

  /** Encodes and queues a response. It never throws, as it is called from all over the broker. */
  #respond(pending: Pending, response: unknown, onSent: (() => void) | undefined): void {
    const { api, header, arrivedMs } = pending;
    const { clock, metrics } = this.#deps;
    metrics.answered(api.key, clock.monotonicMs() - arrivedMs, response);
    const { memory } = pending;
    // Free the request's buffer only after this event-loop turn. Produced batches still point into
    // the buffer, and are sent to the followers at the end of the turn.
    if (memory !== undefined) this.#deps.timers.soon(() => this.#deps.memory.release(memory));
    if (this.#hasEnded || pending.isAnswered) {
      onSent?.();
      return;
    }
    let parts: readonly Uint8Array[] | undefined;
    try {
      const { version, correlationId } = header;
      const isPlain = api.key === ApiVersionsApi.key;
      if (response !== undefined) {
        parts = responseFrame(api.response, response, version, correlationId, isPlain);
      }
    } catch (thrown) {
      this.#reject(thrown);
    }
    this.#queueResponse(pending, parts, onSent);
  }

  #queueResponse(
    pending: Pending,
    response: readonly Uint8Array[] | undefined,
    onSent: (() => void) | undefined,
  ): void {
    pending.isAnswered = true;
    pending.response = response;
    pending.onSent = onSent;
    this.#unanswered -= 1;
    this.#advance();
  }

  #sendAnswered(): void {
    for (;;) {
      const next = this.#queue[0];
      if (next === undefined || !next.isAnswered || this.#isClosed || this.#hasEnded) return;
      this.#queue.shift();
      this.#started -= 1;
      this.#queuedBytes -= next.bytes;
      const { response, onSent } = next;
      if (response === undefined || this.#isSocketEnded) onSent?.();
      else if (!this.#socket.send(response, onSent)) {
        this.#blockedMs ??= this.#deps.clock.monotonicMs();
        const bytes = response.reduce((sum, part) => sum + part.length, 0);
        this.#unread.set(this.#unread.bytes + bytes);
        this.#unread.stalled(() => this.client.close(TOO_SLOW));
      }
    }
  }

  /**
   * Logs the error and closes the connection. Kafka's protocol has no response to a request that
   * cannot be read.
   */
  #reject(thrown: unknown): void {
    if (this.#isClosed) return;
    const isRefused = thrown instanceof MalformedMessage || thrown instanceof ApiError;
    const when = this.#login.isUnauthenticated ? 'before the login: ' : '';
    const facts = { peer: this.client.peer, reason: when + errorMessageOf(thrown) };
    if (thrown instanceof MalformedMessage)
      this.#login.onMalformedRequest(kafkaCaller(this.client, ''), facts.reason);
    if (isRefused) this.#deps.logger.warn(DISCONNECTED, facts);
    else this.#deps.logger.error('a Kafka connection failed', facts);
    this.close();
  }
}

const tooLarge = (apiKey: number, bytes: number): string =>
  `a request of ${bytes} bytes for API ${apiKey}: at most ${NON_PRODUCE_REQUEST_BYTES_MAX} are allowed; use several requests`;

const NO_BYTES = new Uint8Array(0);
