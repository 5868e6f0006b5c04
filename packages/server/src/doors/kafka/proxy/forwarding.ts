/**
 * Passes requests of Kafka clients on to other brokers, and serves those that they pass on. There are two streams to each
 * broker, for all clients: one for producers, which can be held back, and one for everything else.
 */
import { messageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { RpcError, route } from '@relevo/base/ports';
import type { Channel, Logger, MessageStream, Route, Transport } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { sizeLimits } from '@relevo/controller/size-limits';
import {
  KafkaForwardingService,
  forwardedRequest,
  forwardedResponse,
} from '@relevo/rpc/gen/cluster/kafka-forwarding';
import type { ForwardedRequest, ForwardedResponse } from '@relevo/rpc/gen/cluster/kafka-forwarding';
import type { Produces } from '../../../services/produces.ts';
import { FORWARDING_BYTES } from '../api.ts';
import type { KafkaApi, KafkaCall, KafkaClient } from '../api.ts';

export type Answer<Response> =
  | {
      readonly kind: 'answered';
      /** Undefined: the client wants none. */
      readonly response: Response | undefined;
      /** Call it when the response has been sent, or is not needed. */
      readonly release: () => void;
    }
  /** The broker cannot be reached, or is gone. It is unknown whether it has handled the request. */
  | { readonly kind: 'lost' };

export interface ForwardingDeps {
  readonly logger: Logger;
  /** Authenticates as a member of the cluster. */
  readonly transport: Transport;
  readonly image: () => ClusterImage;
  readonly produces: Produces;
  readonly apis: ReadonlyMap<number, KafkaApi>;
}

interface Waiting {
  /** Its memory is free again. */
  readonly release: () => void;
  readonly api: KafkaApi;
  readonly call: KafkaCall;
  readonly done: (answer: Answer<unknown>) => void;
}

/** The stream to another broker. */
interface Link {
  readonly broker: BrokerId;
  readonly isForProducers: boolean;
  readonly channel: Channel;
  readonly stream: MessageStream<ForwardedRequest>;
  readonly waiting: Map<number, Waiting>;
}

const nothing = (): void => undefined;

export class Forwarding {
  readonly #deps: ForwardingDeps;
  readonly #links = new Set<Link>();
  #lastId = 0;

  constructor(deps: ForwardingDeps) {
    this.#deps = deps;
  }

  /** `done` is called once, later. The returned function cancels the request; then `done` is not called. */
  ask(
    broker: BrokerId,
    api: KafkaApi,
    request: unknown,
    call: KafkaCall,
    done: (answer: Answer<unknown>) => void,
  ): () => void {
    const message = api.request.encode(request, call.version);
    const link =
      message.length > this.#bytesMax ? undefined : this.#link(broker, api.isPipelined === true);
    if (link === undefined) {
      let isWanted = true;
      queueMicrotask(() => {
        if (isWanted) done({ kind: 'lost' });
      });
      return () => {
        isWanted = false;
      };
    }
    const id = this.#nextId(link);
    const release = this.#deps.produces.passOn(message.length);
    link.waiting.set(id, { release, api, call, done });
    const { version, clientId, client } = call;
    const facts = { id, apiKey: api.key, version, clientId, clientAddress: client.peer };
    link.stream.send(forwardedRequest({ ...facts, message }));
    return () => {
      release();
      if (link.waiting.delete(id)) link.stream.send(forwardedRequest({ id, isCancelled: true }));
    };
  }

  /** A broker that is fenced does not answer any more, but its connection may stay open for a while. */
  imageChanged({ brokers }: ClusterImage): void {
    for (const { broker: id, channel, stream } of this.#links) {
      const broker = brokers.get(id);
      if (broker?.fenced === false && broker.peerAddress === channel.address) continue;
      stream.cancel(new RpcError('UNAVAILABLE', `broker ${id} is fenced`));
    }
  }

  close(): void {
    for (const { channel } of this.#links) channel.close();
  }

  get #bytesMax(): number {
    return sizeLimits(this.#deps.image().features).messageBytes - FORWARDING_BYTES;
  }

  #nextId({ waiting }: Link): number {
    do this.#lastId = (this.#lastId + 1) % 2 ** 31;
    while (waiting.has(this.#lastId));
    return this.#lastId;
  }

  #link(id: BrokerId, isForProducers: boolean): Link | undefined {
    for (const open of this.#links) {
      if (open.broker === id && open.isForProducers === isForProducers) return open;
    }
    const address = this.#deps.image().brokers.get(id)?.peerAddress;
    if (address === undefined) return undefined;
    const channel = this.#deps.transport.dial(address);
    const waiting = new Map<number, Waiting>();
    const stream = channel.open(KafkaForwardingService.forward, {
      onMessage: (response) => this.#answered(waiting, response),
      onEnd: (error) => {
        this.#links.delete(link);
        channel.close();
        const reason = error?.message;
        this.#deps.logger.info('the stream for Kafka clients to another broker has ended', {
          ...{ broker: id, reason, unanswered: waiting.size },
        });
        const lost = [...waiting.values()];
        waiting.clear();
        for (const { release, done } of lost) {
          release();
          done({ kind: 'lost' });
        }
      },
    });
    const link: Link = { broker: id, isForProducers, channel, stream, waiting };
    this.#links.add(link);
    return link;
  }

  #answered(waiting: Map<number, Waiting>, { id, message, mustClose }: ForwardedResponse): void {
    const asked = waiting.get(id);
    if (asked === undefined) return;
    waiting.delete(id);
    const { release, api, call, done } = asked;
    release();
    if (mustClose) call.client.close();
    const response = message && api.response.decode(message, call.version);
    done({ kind: 'answered', response, release: nothing });
  }

  // ----------------------------------------------------------------------- for other brokers

  routes(): Route[] {
    return [
      route(KafkaForwardingService.forward, (stream) => {
        const stops = new Map<number, () => void>();
        let detach: (() => void) | undefined;
        return {
          onMessage: (request) => {
            if (request.isCancelled) {
              stops.get(request.id)?.();
              stops.delete(request.id);
              return;
            }
            if (this.#deps.apis.get(request.apiKey)?.isPipelined === true) {
              detach ??= this.#deps.produces.attachBroker({
                hold: () => stream.pause(),
                release: () => stream.resume(),
              });
            }
            this.#serve(request, stream, stops);
          },
          onEnd: () => {
            detach?.();
            for (const stop of stops.values()) stop();
            stops.clear();
          },
        };
      }),
    ];
  }

  #serve(
    { id, apiKey, version, clientId, clientAddress, message }: ForwardedRequest,
    stream: MessageStream<ForwardedResponse>,
    stops: Map<number, () => void>,
  ): void {
    const close = (): void => {
      stops.delete(id);
      stream.send(forwardedResponse({ id, mustClose: true }));
    };
    const api = this.#deps.apis.get(apiKey);
    try {
      if (api === undefined) throw new RangeError(`API ${apiKey} is not known here`);
      const request = api.request.decode(message, version);
      const client: KafkaClient = {
        ...{ listener: '', peer: clientAddress, local: '', isProxied: true, onlyBroker: undefined },
        close,
        onSilence: () => undefined,
      };
      const onGone = (stop: () => void): void => void stops.set(id, stop);
      api.serve(request, { client, clientId, version, onGone }, (response, onSent) => {
        stops.delete(id);
        const isTooLarge =
          response !== undefined && api.response.sizeOf(response, version) > this.#bytesMax;
        const bytes =
          response === undefined || isTooLarge ? undefined : api.response.encode(response, version);
        onSent?.();
        if (isTooLarge) close();
        else stream.send(forwardedResponse({ id, message: bytes }));
      });
    } catch (thrown) {
      // Another version of Relevo, or a client that sends what the broker in front could not check.
      const facts = { api: apiKey, version, client: clientAddress, reason: messageOf(thrown) };
      this.#deps.logger.warn('a forwarded request cannot be served', facts);
      close();
    }
  }
}
