/**
 * Calls between the services of brokers: to a coordinator, or from a coordinator to the leader of a partition. There is one
 * stream to each broker. The calls and answers of one event-loop turn share a message, because a gRPC call of its own costs
 * more than most of them. Older brokers do not have this service: use it from `metadata.version` 5 on.
 */
import { assert } from '@relevo/base/assert';
import { ApiError, messageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { RpcError, route } from '@relevo/base/ports';
import type { Channel, MessageStream, Ports, Route, TimerHandle } from '@relevo/base/ports';
import type { FeatureLevels } from '@relevo/controller/features';
import type { BrokerImage } from '@relevo/controller/image';
import { sizeLimits } from '@relevo/controller/size-limits';
import { CoordinatorsService } from '@relevo/rpc/gen/cluster/coordinators';
import type { CallBatch, CallPart } from '@relevo/rpc/gen/cluster/coordinators';
import type { Component } from '../component.ts';
import { CallOutbox, errorIn, errorPart, valueIn, valuePart } from './call-parts.ts';

const DEADLINE_MS = 10_000;
/** For each other broker: unanswered calls, and bytes that it has not read yet. */
const WAITING_MAX = 100_000;
const QUEUED_BYTES_MAX = 64 * 1024 * 1024;

/**
 * Calls `broker`, which may be this one. Request and response may contain what JSON can, and Uint8Arrays. Rejects with the
 * handler's ApiError, or with COORDINATOR_NOT_AVAILABLE if there is no answer: then the call may still be carried out, even
 * after later ones. `deadlineMs` counts from now (default: 10 s); it does not apply if `broker` is this one.
 */
export type BrokerCall<Request, Response> = (
  broker: BrokerId,
  request: Request,
  deadlineMs?: number,
) => Promise<Response>;

export interface BrokerCallsDeps extends Pick<Ports, 'timers' | 'logger' | 'transport'> {
  readonly image: () => {
    readonly features: FeatureLevels;
    readonly brokers: ReadonlyMap<BrokerId, Pick<BrokerImage, 'peerAddress' | 'fenced'>>;
  };
}

interface Waiting {
  readonly resolve: (response: unknown) => void;
  readonly reject: (error: ApiError) => void;
  readonly timer: TimerHandle;
}

interface Link {
  readonly channel: Channel;
  readonly stream: MessageStream<CallBatch>;
  readonly outbox: CallOutbox;
  readonly waiting: Map<number, Waiting>;
  /** The number of messages received. */
  received: number;
}

export class BrokerCalls implements Component {
  readonly name = 'calls between brokers';
  readonly #localId: BrokerId;
  readonly #deps: BrokerCallsDeps;
  readonly #handlers = new Map<string, (request: unknown) => Promise<unknown>>();
  readonly #links = new Map<BrokerId, Link>();
  #lastId = 0;
  #isStopped = false;

  /** `deps.transport` authenticates as a member of the cluster. */
  constructor(localId: BrokerId, deps: BrokerCallsDeps) {
    this.#localId = localId;
    this.#deps = deps;
  }

  /** Serves the call `name` on this broker, and returns the function that makes it. All brokers define the same calls. */
  define<Request, Response>(
    name: string,
    handler: (request: Request) => Promise<Response>,
  ): BrokerCall<Request, Response> {
    assert(!this.#handlers.has(name), `the call "${name}" is defined once`);
    // Only members of the cluster call, and they use the same types for this name.
    this.#handlers.set(name, (request) => handler(request as Request));
    return async (broker, request, deadlineMs = DEADLINE_MS) =>
      broker === this.#localId
        ? handler(request)
        : (this.#call(broker, name, request, deadlineMs) as Promise<Response>);
  }

  routes(): Route[] {
    return [
      route(CoordinatorsService.calls, (stream) => {
        const outbox = this.#outboxOf(stream);
        return {
          onMessage: ({ parts }) => {
            for (const part of parts) void this.#serve(part, outbox);
          },
          onEnd: () => undefined,
        };
      }),
    ];
  }

  /** A fenced broker may never answer, although its connection stays open. */
  imageChanged(): void {
    const { brokers } = this.#deps.image();
    for (const [id, link] of this.#links) {
      const broker = brokers.get(id);
      const isUp = broker?.fenced === false && broker.peerAddress === link.channel.address;
      if (!isUp) this.#drop(id, link, 'it is fenced');
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const [id, link] of this.#links) this.#drop(id, link, 'this broker is stopping');
  }

  #call(broker: BrokerId, name: string, request: unknown, deadlineMs: number): Promise<unknown> {
    const link = this.#links.get(broker) ?? this.#open(broker);
    const { waiting, stream, outbox, received } = link;
    if (waiting.size >= WAITING_MAX || stream.queuedBytes() > QUEUED_BYTES_MAX) {
      throw noAnswer(broker, `${waiting.size} calls wait for it`);
    }
    const id = ++this.#lastId;
    outbox.add(valuePart(id, name, request));
    return new Promise((resolve, reject) => {
      const timer = this.#deps.timers.after(deadlineMs, () => {
        const reason = `waited for ${deadlineMs} ms`;
        waiting.delete(id);
        reject(noAnswer(broker, reason));
        // The connection may be dead without having been closed.
        if (link.received === received) this.#drop(broker, link, reason);
      });
      waiting.set(id, { resolve, reject, timer });
    });
  }

  #open(broker: BrokerId): Link {
    const { image, transport } = this.#deps;
    if (this.#isStopped) throw noAnswer(broker, 'this broker is stopping');
    const address = image().brokers.get(broker)?.peerAddress;
    if (address === undefined) throw noAnswer(broker, 'its address is not known here yet');
    const channel = transport.dial(address);
    const stream = channel.open(CoordinatorsService.calls, {
      onMessage: ({ parts }) => {
        link.received += 1;
        for (const part of parts) settle(link, part);
      },
      onEnd: (error) => this.#drop(broker, link, error?.message ?? 'it has ended the stream'),
    });
    const outbox = this.#outboxOf(stream);
    const link: Link = { channel, stream, outbox, waiting: new Map(), received: 0 };
    this.#links.set(broker, link);
    return link;
  }

  #drop(broker: BrokerId, link: Link, reason: string): void {
    if (this.#links.get(broker) !== link) return;
    this.#links.delete(broker);
    link.stream.cancel(new RpcError('CANCELLED', reason));
    link.channel.close();
    for (const { reject, timer } of link.waiting.values()) {
      timer.cancel();
      reject(noAnswer(broker, reason));
    }
    link.waiting.clear();
  }

  #outboxOf(stream: MessageStream<CallBatch>): CallOutbox {
    const { timers, image } = this.#deps;
    return new CallOutbox(stream, timers, () => sizeLimits(image().features).messageBytes);
  }

  async #serve(part: CallPart, outbox: CallOutbox): Promise<void> {
    const { id, name } = part;
    try {
      const handler = this.#handlers.get(name);
      if (handler === undefined) {
        const message = `broker ${this.#localId} does not know the call "${name}": it may run an older version`;
        throw new ApiError('UNSUPPORTED_VERSION', message);
      }
      outbox.add(valuePart(id, '', await handler(valueIn(part))));
    } catch (error) {
      outbox.add(errorPart(id, error instanceof ApiError ? error : this.#failed(name, error)));
    }
  }

  #failed(call: string, thrown: unknown): ApiError {
    const error = thrown instanceof Error ? thrown.stack : messageOf(thrown);
    this.#deps.logger.error('a call of another broker failed', { call, error });
    const message = `broker ${this.#localId} failed to handle the request (${messageOf(thrown)}); see its log`;
    return new ApiError('UNKNOWN_SERVER_ERROR', message);
  }
}

function settle({ waiting }: Link, answer: CallPart): void {
  const call = waiting.get(answer.id);
  if (call === undefined) return;
  waiting.delete(answer.id);
  call.timer.cancel();
  const error = errorIn(answer);
  if (error === undefined) call.resolve(valueIn(answer));
  else call.reject(error);
}

const noAnswer = (broker: BrokerId, reason: string): ApiError =>
  new ApiError(
    'COORDINATOR_NOT_AVAILABLE',
    `broker ${broker} does not answer (${reason}): try again shortly`,
  );
