/** Types and helpers for defining a Kafka API: its request and response codecs, and its handler. */
import { errorMessageOf } from '@relevo/base/errors';
import type { HostPort } from '@relevo/base/host-port';
import { CLIENT_MESSAGE_BYTES_DEFAULT } from '@relevo/base/limits';
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import type { LogFields, Logger } from '@relevo/base/ports';
import type { ApiMessages } from '@relevo/kafka-protocol/gen/apis';
import type { Caller } from '@relevo/services/core/caller';
import type { PausableProducer } from '@relevo/services/core/producer-backpressure';
import type { KafkaConnectionAuthenticator } from './kafka-connection-authenticator.ts';
import { apiNameOf } from './door-metrics.ts';
import { truncateErrorMessage, kafkaResponseErrorOf } from './error-numbers.ts';
import type { KafkaResponseError } from './error-numbers.ts';

/** Bytes reserved for the envelope when a request or response is forwarded to another broker. */
export const FORWARDING_ENVELOPE_BYTES: number = 64 * 1024;

/** The size limit for requests other than Produce. */
export const NON_PRODUCE_REQUEST_BYTES_MAX: number =
  CLIENT_MESSAGE_BYTES_DEFAULT - FORWARDING_ENVELOPE_BYTES;

/** Where clients find a broker. */
export interface AdvertisedBrokerEndpoint extends HostPort {
  readonly nodeId: number;
  readonly rack: string | null;
  /** Whether the broker is fenced, because it is down or cannot reach the controller. */
  readonly isFenced: boolean;
}

/** The state of one Kafka client connection, as API handlers see it. */
export interface KafkaClientState {
  /** The listener's name, used to look up each broker's advertised address for this client. */
  readonly listener: string;
  /** host:port of the client. */
  readonly peer: string;
  /** host:port at which the client has reached this broker. */
  readonly local: string;
  /** Whether `peer` and `local` come from a load balancer, through the PROXY protocol. */
  readonly isProxied: boolean;
  /** The connection's authentication state. Undefined if another broker forwarded the request. */
  readonly login?: KafkaConnectionAuthenticator;
  /** The connection, for back-pressure. Undefined if another broker forwarded the request. */
  readonly outlet?: PausableProducer;
  /** The client's IP address, which becomes `Caller.host`. */
  readonly host?: string;
  /**
   * On a `kafka.proxy` listener, the single broker that the client sees in place of the cluster.
   * Undefined if the client connects to each broker directly.
   */
  readonly onlyBroker: AdvertisedBrokerEndpoint | undefined;
  /** Whether the client's ApiVersions request identified it as librdkafka. Used to work around client bugs. */
  isLibrdkafka?: boolean;
  isJava?: boolean;
  hasSoftwareName?: boolean;
  apiVersionsVersion?: number;
  /** Closes the connection, for errors that have no response. The broker logs the reason. */
  close(reason?: string): void;
  /** Calls `then` after `ms`, unless the client sends something before. */
  onSilence(ms: number, then: () => void): void;
}

/** Builds the `Caller` for one request. The client id comes from that request's header. */
export const kafkaCaller = (
  { listener, peer, login, host = '' }: KafkaClientState,
  clientId: string,
  arrival?: Caller['arrival'],
): Caller => ({
  principal: login?.principal ?? ANONYMOUS_PRINCIPAL,
  listener,
  address: peer,
  host,
  clientId,
  protocol: 'kafka',
  arrival,
});

export interface KafkaCall {
  readonly caller: Caller;
  readonly client: KafkaClientState;
  readonly version: number;
  /** Registers `stop`, to be called if the client disconnects before this request is answered. */
  onGone(stop: () => void): void;
  /**
   * Registers a callback that ends this request's long poll early. It is called once if an urgent
   * request (`isUrgent`), such as Metadata, queues behind this one on the connection. Undefined
   * where that cannot happen.
   */
  readonly onUrgent?: ((endLongPoll: () => void) => void) | undefined;
}

/** Says in the log whose request it was. */
export const kafkaCallerLogFields = (key: number, { caller }: KafkaCall): LogFields => ({
  api: apiNameOf(key),
  peer: caller.address,
  clientId: truncateErrorMessage(caller.clientId),
});

/**
 * Sends the response to a request; pass undefined if the client wants none (acks=0). Byte strings
 * and records in the response must not change until `onSent` is called.
 */
export type SendKafkaResponse<Response> = (
  response: Response | undefined,
  onSent?: () => void,
) => void;

export interface ApiMessageTypes<Request, Response> extends ApiMessages<Request, Response> {
  /** The version range that ApiVersions announces. Default: all that the codecs know. */
  readonly announced?: readonly [min: number, max: number];
  /**
   * Whether a request may start while earlier ones of the same API on the connection are
   * unanswered, as Produce does. Default: false.
   */
  readonly isPipelined?: boolean;
  /**
   * Whether a request of this API makes a long-polling Fetch ahead of it on the same connection
   * return early (the workaround `interrupted_fetch`). Default: false.
   */
  readonly isUrgent?: boolean;
  /** Whether the request's buffer may be reused once it is answered. Default: false. */
  readonly isDoneWhenAnswered?: boolean;
}

export interface KafkaApiWithCallback<Request, Response> extends ApiMessageTypes<
  Request,
  Response
> {
  /** Handles a request. It must call `respond` exactly once. */
  readonly serve: (request: Request, call: KafkaCall, respond: SendKafkaResponse<Response>) => void;
  /** The response to a request that fails as a whole. */
  readonly refuse?: (error: KafkaResponseError, request: Request, call: KafkaCall) => Response;
}

/** A Kafka API with its message types erased, so that different APIs fit into one map. */
export type KafkaApi = KafkaApiWithCallback<unknown, unknown>;

/**
 * Defines an API whose handler responds through a callback. Use it to avoid a promise per request,
 * or to reuse memory once the response is sent.
 */
export const defineApiWithCallback = <Request, Response>(
  definition: KafkaApiWithCallback<Request, Response>,
): KafkaApi =>
  // Erasing the types is safe: the handler gets only what the same definition's codec decodes.
  definition as unknown as KafkaApi;

export interface ApiDefinition<Request, Response> extends ApiMessageTypes<Request, Response> {
  readonly handle: (request: Request, call: KafkaCall) => Promise<Response> | Response;
  /** The response if `handle` throws. */
  readonly refuse: (error: KafkaResponseError, request: Request, call: KafkaCall) => Response;
}

export function defineKafkaApi<Request, Response>(
  { logger }: { readonly logger: Logger },
  definition: ApiDefinition<Request, Response>,
): KafkaApi {
  const { handle, ...messages } = definition;
  const answer = async (request: Request, call: KafkaCall): Promise<Response> => {
    try {
      return await handle(request, call);
    } catch (thrown) {
      const error = kafkaResponseErrorOf(thrown, logger, kafkaCallerLogFields(messages.key, call));
      return definition.refuse(error, request, call);
    }
  };
  return defineApiWithCallback<Request, Response>({
    ...messages,
    serve: (request, call, respond) => {
      answer(request, call).then(respond, (thrown: unknown) => {
        logger.error('a Kafka request failed', {
          api: messages.key,
          error: errorMessageOf(thrown),
        });
        call.client.close();
      });
    },
  });
}
