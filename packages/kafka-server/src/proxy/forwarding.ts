/**
 * Forwards Kafka requests to other brokers, and serves the requests that other brokers forward to
 * this one. All clients share two streams to each broker: one for Produce requests, which
 * back-pressure can pause, and one for everything else.
 */
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import { errorMessageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { Logger, RpcStreamSender, RpcRoute } from '@relevo/base/ports';
import type { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { CALLER_SCHEMA } from '@relevo/node/peers/calls/common';
import { validateAgainstSchema } from '@relevo/node/peers/calls/schema';
import { NoAnswerError } from '@relevo/node/peers/inter-broker-connections';
import type { MultiplexedLink } from '@relevo/node/peers/multiplexed-link';
import {
  KafkaForwardingService,
  forwardedRequest,
  forwardedResponse,
} from '@relevo/rpc/gen/cluster/kafka-forwarding';
import type { ForwardedRequest, ForwardedResponse } from '@relevo/rpc/gen/cluster/kafka-forwarding';
import type { Caller } from '@relevo/services/core/caller';
import type { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';
import { FORWARDING_ENVELOPE_BYTES, kafkaCaller } from '../api.ts';
import type { KafkaApi, KafkaCall, KafkaClientState } from '../api.ts';

const FORWARDED_BYTES_MAX = RPC_MESSAGE_BYTES_MAX - FORWARDING_ENVELOPE_BYTES;

export type KafkaForwardingOutcome<Response> =
  | {
      readonly kind: 'answered';
      /** The broker's response. Undefined if the client wants none (acks=0). */
      readonly response: Response | undefined;
      /** Frees the response's memory. Call it when the response has been sent, or is not needed. */
      readonly release: () => void;
    }
  /** The target broker is unreachable or has disconnected. It may or may not have handled the request. */
  | { readonly kind: 'lost' };

export interface KafkaRequestForwarderDeps {
  readonly logger: Logger;
  readonly brokerCalls: Pick<InterBrokerCalls, 'link'>;
  readonly produces: ProduceRequestHandler;
  readonly apis: ReadonlyMap<number, KafkaApi>;
}

const nothing = (): void => undefined;

export class KafkaRequestForwarder {
  readonly #deps: KafkaRequestForwarderDeps;
  readonly #forProducers: MultiplexedLink<ForwardedRequest, ForwardedResponse>;
  readonly #forOthers: MultiplexedLink<ForwardedRequest, ForwardedResponse>;

  constructor(deps: KafkaRequestForwarderDeps) {
    this.#deps = deps;
    const link = (): MultiplexedLink<ForwardedRequest, ForwardedResponse> =>
      deps.brokerCalls.link(KafkaForwardingService.forward, {
        idOf: ({ id }) => id,
        cancellation: (id) => forwardedRequest({ id, isCancelled: true }),
        hasBackPressure: true,
        onEnd: (broker, reason, unanswered) => {
          const event = 'the stream for Kafka clients to another broker has ended';
          deps.logger.info(event, { broker, reason, unanswered });
        },
      });
    this.#forProducers = link();
    this.#forOthers = link();
  }

  /**
   * Forwards a request to another broker. `done` is called once, asynchronously, unless the
   * returned function cancels the request first.
   */
  ask(
    broker: BrokerId,
    api: KafkaApi,
    request: unknown,
    call: KafkaCall,
    done: (answer: KafkaForwardingOutcome<unknown>) => void,
  ): () => void {
    const message = api.request.encode(request, call.version);
    if (message.length > FORWARDED_BYTES_MAX) {
      let isWanted = true;
      queueMicrotask(() => {
        if (isWanted) done({ kind: 'lost' });
      });
      return () => {
        isWanted = false;
      };
    }
    const from = api.isPipelined === true ? call.client.outlet : undefined;
    const release = this.#deps.produces.countForwarded(message.length, from);
    const { version, caller, client } = call;
    const { clientId, address: clientAddress } = caller;
    const facts = { apiKey: api.key, version, clientId, clientAddress, message };
    const cancel = (api.isPipelined === true ? this.#forProducers : this.#forOthers).send(
      broker,
      (id) => forwardedRequest({ ...facts, id, caller: JSON.stringify(caller) }),
      (answer) => {
        release();
        if (answer instanceof NoAnswerError) return done({ kind: 'lost' });
        if (answer.mustClose) client.close();
        const response = answer.message && api.response.decode(answer.message, version);
        return done({ kind: 'answered', response, release: nothing });
      },
    );
    return () => {
      release();
      cancel();
    };
  }

  // ----------------------------------------------------------------------- for other brokers

  routes(): RpcRoute[] {
    return [
      createRpcRoute(KafkaForwardingService.forward, (stream) => {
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
    { id, apiKey, version, clientId, clientAddress, caller: json, message }: ForwardedRequest,
    stream: RpcStreamSender<ForwardedResponse>,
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
      const client: KafkaClientState = {
        listener: '',
        peer: clientAddress,
        local: '',
        isProxied: true,
        onlyBroker: undefined,
        close,
        onSilence: () => undefined,
      };
      const onGone = (stop: () => void): void => void stops.set(id, stop);
      const caller =
        json === ''
          ? kafkaCaller(client, clientId)
          : validateAgainstSchema<Caller>(CALLER_SCHEMA, JSON.parse(json), 'caller');
      api.serve(request, { caller, client, version, onGone }, (response, onSent) => {
        stops.delete(id);
        const isTooLarge =
          response !== undefined && api.response.sizeOf(response, version) > FORWARDED_BYTES_MAX;
        const bytes =
          response === undefined || isTooLarge ? undefined : api.response.encode(response, version);
        onSent?.();
        if (isTooLarge) close();
        else stream.send(forwardedResponse({ id, message: bytes }));
      });
    } catch (thrown) {
      // The forwarded request could not be served. The sending broker may run another version of
      // Relevo, or the client's request may be invalid in a way that the sending broker cannot
      // detect.
      const facts = { api: apiKey, version, client: clientAddress, reason: errorMessageOf(thrown) };
      this.#deps.logger.warn('a forwarded request cannot be served', facts);
      close();
    }
  }
}
