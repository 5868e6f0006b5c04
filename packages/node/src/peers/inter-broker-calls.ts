/**
 * The RPC layer between brokers, for the calls and streams that are declared in `calls/`. Messages
 * are JSON plus byte arrays, and are validated on arrival. When a broker calls itself, nothing is
 * encoded. A call on behalf of a client includes the client's identity (`Caller`).
 *
 * All calls and answers of one event-loop turn are batched into one message, to save gRPC overhead.
 */
import { assert } from '@relevo/base/assert';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { RpcError, createRpcRoute } from '@relevo/base/ports';
import type { Logger, RpcStreamSender, Method, RpcRoute, StreamEvents } from '@relevo/base/ports';
import { CoordinatorsService } from '@relevo/rpc/gen/cluster/coordinators';
import type { CallBatch, CallPart } from '@relevo/rpc/gen/cluster/coordinators';
import { PeersService } from '@relevo/rpc/gen/cluster/peers';
import type { NodeComponent } from '../component.ts';
import {
  BrokerCallOutbox,
  decodeBrokerCallError,
  encodeBrokerCallError,
  decodeBrokerCallValue,
  encodeBrokerCallValue,
} from './call-parts.ts';
import {
  MalformedMessage,
  validateAgainstSchema,
  validateCallRequest,
  validateCallResponse,
} from './calls/schema.ts';
import type { BrokerCallDefinition, BrokerStreamDefinition } from './calls/schema.ts';
import { InterBrokerConnections, NoAnswerError } from './inter-broker-connections.ts';
import type { InterBrokerConnectionsDeps } from './inter-broker-connections.ts';
import { MultiplexedLink } from './multiplexed-link.ts';
import type { MultiplexedLinkOptions, MultiplexedLinkSender } from './multiplexed-link.ts';
import { openLocalStream } from './local-stream.ts';
import { withDecodedMessages, withEncodedSends } from './mapped-stream.ts';

const DEADLINE_MS = 10_000;

/**
 * Calls `broker`, which may be this one. Rejects with the handler's ApiError, or with NoAnswer.
 * `deadlineMs` counts from now (default: 10 s); it does not apply if `broker` is this one.
 */
export type InterBrokerCall<Request, Response> = (
  broker: BrokerId,
  request: Request,
  deadlineMs?: number,
) => Promise<Response>;

export interface InterBrokerCallOptions {
  /**
   * Names the stream that carries this call. Calls with the same lane share a stream, and do not
   * wait behind those of other lanes.
   */
  readonly lane?: string;
  /**
   * Called with each incoming stream that carries this call, so that the receiver can pause it for
   * back-pressure. Returns a function that is called when the stream ends.
   */
  readonly attach?: (stream: { hold(): void; release(): void }) => () => void;
}

/** Opens a stream to `broker`, which may be this one. Never throws: failures end the stream. */
export type InterBrokerStreamOpener<Head, Request, Response> = (
  broker: BrokerId,
  head: Head,
  events: StreamEvents<Response>,
) => RpcStreamSender<Request>;

type StreamHandler<Head, Request, Response> = (
  head: Head,
  stream: RpcStreamSender<Response>,
) => StreamEvents<Request>;

export interface InterBrokerCallsDeps extends InterBrokerConnectionsDeps {
  readonly logger: Logger;
}

interface Handler extends Pick<InterBrokerCallOptions, 'attach'> {
  readonly serve: (request: unknown) => Promise<unknown>;
}

export class InterBrokerCalls extends InterBrokerConnections implements NodeComponent {
  readonly name = 'calls between brokers';
  readonly #localId: BrokerId;
  readonly #deps: InterBrokerCallsDeps;
  readonly #handlers = new Map<string, Handler>();
  readonly #streamHandlers = new Map<string, StreamHandler<CallPart, CallPart, CallPart>>();
  readonly #lanes = new Map<string, MultiplexedLink<CallPart, CallPart>>();
  readonly #linkedRoutes: RpcRoute[] = [];

  constructor(localId: BrokerId, deps: InterBrokerCallsDeps) {
    super(deps);
    this.#localId = localId;
    this.#deps = deps;
  }

  /**
   * Registers this broker's handler for `call`, and returns a function that sends the call to any
   * broker.
   */
  define<Request, Response>(
    call: BrokerCallDefinition<Request, Response>,
    handler: NoInfer<(request: Request) => Promise<Response>>,
    options: InterBrokerCallOptions = {},
  ): InterBrokerCall<Request, Response> {
    const { name } = call;
    const { attach } = options;
    assert(!this.#handlers.has(name), `the call "${name}" is defined once`);
    const serve = (request: unknown): Promise<unknown> =>
      handler(validateCallRequest(call, request));
    this.#handlers.set(name, { serve, ...(attach && { attach }) });
    return this.sender(call, options, handler);
  }

  /** Returns a function that sends `call` to any broker. If that is the local broker, it runs `handler` directly. */
  sender<Request, Response>(
    call: BrokerCallDefinition<Request, Response>,
    { lane = '', attach }: InterBrokerCallOptions = {},
    handler?: NoInfer<(request: Request) => Promise<Response>>,
  ): InterBrokerCall<Request, Response> {
    const { name } = call;
    const link = this.#lanes.getOrInsertComputed(lane, () => this.#newLane(attach !== undefined));
    return async (broker, request, deadlineMs = DEADLINE_MS) => {
      if (broker === this.#localId && handler) return handler(request);
      try {
        const answer = await link.call(
          broker,
          (id) => encodeBrokerCallValue(id, name, request),
          deadlineMs,
        );
        const error = decodeBrokerCallError(answer);
        if (error !== undefined) throw error;
        return validateCallResponse(call, request, decodeBrokerCallValue(answer));
      } catch (error) {
        // A malformed response counts as no answer, not as a refusal: the call may have had its
        // effect.
        throw error instanceof MalformedMessage
          ? new NoAnswerError(broker, this.#logMalformedResponse(error))
          : error;
      }
    };
  }

  /**
   * Registers the handler for a kind of inter-broker stream, and returns a function that opens such
   * a stream to any broker. Each one is a separate gRPC stream, with its own flow control.
   */
  defineStream<Head, Request, Response>(
    { name, ...schemas }: BrokerStreamDefinition<Head, Request, Response>,
    handler: NoInfer<StreamHandler<Head, Request, Response>>,
  ): InterBrokerStreamOpener<Head, Request, Response> {
    assert(!this.#streamHandlers.has(name), `the stream "${name}" is defined once`);
    const read = <Value>(what: keyof typeof schemas, part: CallPart): Value =>
      validateAgainstSchema(schemas[what], decodeBrokerCallValue(part), `"${name}": ${what}`);
    this.#streamHandlers.set(name, (head, stream) =>
      withDecodedMessages(handler(read('head', head), withEncodedSends(stream, partOf)), (part) =>
        read('request', part),
      ),
    );
    return (broker, head, events) => {
      if (broker === this.#localId) {
        return openLocalStream(this.#deps.timers, events, (stream) => handler(head, stream));
      }
      const stream: RpcStreamSender<CallPart> = this.open(broker, PeersService.stream, {
        onMessage: (part) => {
          try {
            events.onMessage(read('response', part));
          } catch (error) {
            if (!(error instanceof MalformedMessage)) throw error;
            stream.cancel(new RpcError('UNAVAILABLE', this.#logMalformedResponse(error)));
          }
        },
        onDrain: () => events.onDrain?.(),
        onEnd: (error) => events.onEnd(error),
      });
      stream.send(encodeBrokerCallValue(0, name, head));
      return withEncodedSends(stream, partOf);
    };
  }

  /**
   * Creates a client that sends requests to other brokers over the bidirectional gRPC stream
   * `method`, and matches the responses to them. It uses a dedicated connection to each broker.
   */
  link<Request, Response>(
    method: Method<Request, Response, 'bidi'>,
    options: MultiplexedLinkOptions<Request, Response>,
  ): MultiplexedLink<Request, Response> {
    const open = (
      broker: BrokerId,
      events: StreamEvents<Response>,
    ): MultiplexedLinkSender<Request> => this.open(broker, method, events, false);
    return new MultiplexedLink(this.#deps.timers, open, options);
  }

  /**
   * Like `define`, for a method whose messages are protobuf. It is a stream, because that costs less
   * than a unary call for each request. The handler must not reject, and answers with the request's `id`.
   */
  defineLinked<Request extends { readonly id: number }, Response extends { readonly id: number }>(
    method: Method<Request, Response, 'bidi'>,
    handler: NoInfer<(request: Request) => Promise<Response>>,
    attach?: InterBrokerCallOptions['attach'],
  ): InterBrokerCall<Request, Response> {
    const link = this.link(method, { idOf: ({ id }) => id, hasBackPressure: attach !== undefined });
    const serve = (stream: RpcStreamSender<Response>): StreamEvents<Request> => {
      const detach = attach?.({ hold: () => stream.pause(), release: () => stream.resume() });
      return {
        onMessage: (request) => void handler(request).then((response) => stream.send(response)),
        onEnd: () => detach?.(),
      };
    };
    this.#linkedRoutes.push(createRpcRoute(method, serve));
    return (broker, request, deadlineMs = DEADLINE_MS) =>
      broker === this.#localId
        ? handler(request)
        : link.call(broker, (id) => ({ ...request, id }), deadlineMs);
  }

  routes(): RpcRoute[] {
    return [
      ...this.#linkedRoutes,
      createRpcRoute(CoordinatorsService.calls, (stream) => this.#serveCalls(stream)),
      createRpcRoute(PeersService.stream, (stream) => this.#serveStream(stream)),
    ];
  }

  #newLane(hasBackPressure: boolean): MultiplexedLink<CallPart, CallPart> {
    const open = (
      broker: BrokerId,
      events: StreamEvents<CallPart>,
    ): MultiplexedLinkSender<CallPart> => {
      const batches: StreamEvents<CallBatch> = {
        onMessage: ({ parts }) => {
          for (const part of parts) events.onMessage(part);
        },
        onEnd: (error) => events.onEnd(error),
      };
      const stream = this.open(broker, CoordinatorsService.calls, batches, false);
      const outbox = this.#outboxOf(stream);
      return {
        send: (part) => outbox.add(part),
        queuedBytes: () => stream.queuedBytes(),
        cancel: (error) => stream.cancel(error),
      };
    };
    return new MultiplexedLink(this.#deps.timers, open, { idOf: ({ id }) => id, hasBackPressure });
  }

  #outboxOf(stream: RpcStreamSender<CallBatch>): BrokerCallOutbox {
    return new BrokerCallOutbox(stream, this.#deps.timers);
  }

  #serveCalls(stream: RpcStreamSender<CallBatch>): StreamEvents<CallBatch> {
    const outbox = this.#outboxOf(stream);
    const outlet = { hold: () => stream.pause(), release: () => stream.resume() };
    let detach: (() => void) | undefined;
    return {
      onMessage: ({ parts }) => {
        for (const part of parts) {
          const handler = this.#handlers.get(part.name);
          detach ??= handler?.attach?.(outlet);
          void this.#serve(handler, part, outbox);
        }
      },
      onEnd: () => detach?.(),
    };
  }

  async #serve(
    handler: Handler | undefined,
    part: CallPart,
    outbox: BrokerCallOutbox,
  ): Promise<void> {
    const { id, name } = part;
    try {
      if (handler === undefined) throw this.#unknownCallError(name);
      outbox.add(encodeBrokerCallValue(id, '', await handler.serve(decodeBrokerCallValue(part))));
    } catch (error) {
      outbox.add(
        encodeBrokerCallError(id, error instanceof ApiError ? error : this.#failed(name, error)),
      );
    }
  }

  #serveStream(stream: RpcStreamSender<CallPart>): StreamEvents<CallPart> {
    let events: StreamEvents<CallPart> | undefined;
    return {
      onMessage: (part) => {
        if (events !== undefined) {
          events.onMessage(part);
          return;
        }
        const handler = this.#streamHandlers.get(part.name);
        if (handler === undefined) throw this.#unknownCallError(part.name);
        events = handler(part, stream);
      },
      onDrain: () => events?.onDrain?.(),
      onHalfClose: () => (events?.onHalfClose === undefined ? stream.end() : events.onHalfClose()),
      onEnd: (error) => events?.onEnd(error),
    };
  }

  #logMalformedResponse({ message }: MalformedMessage): string {
    this.#deps.logger.error('another broker sent a malformed response', { error: message });
    return message;
  }

  #unknownCallError(name: string): ApiError {
    // Stale DNS may send a call meant for a broker to a controller-only node. Answer with a
    // retriable error.
    if (!this.#deps.image().brokers.has(this.#localId))
      return new ApiError(
        'COORDINATOR_NOT_AVAILABLE',
        `node ${this.#localId} is not a broker: try again shortly`,
      );
    const message = `broker ${this.#localId} does not know the call "${name}": it may run an older version`;
    return new ApiError('UNSUPPORTED_VERSION', message);
  }

  #failed(call: string, thrown: unknown): ApiError {
    const error = thrown instanceof Error ? thrown.stack : errorMessageOf(thrown);
    this.#deps.logger.error('a call of another broker failed', { call, error });
    const message = `broker ${this.#localId} failed to handle the request (${errorMessageOf(thrown)}); see its log`;
    return new ApiError('UNKNOWN_SERVER_ERROR', message);
  }
}

const partOf = (value: unknown): CallPart => encodeBrokerCallValue(0, '', value);
