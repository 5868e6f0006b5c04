import type { BrokerId } from '@relevo/base/ids';
import type { RequestRouter } from '@relevo/services/core/request-router';
import type { KafkaApi, KafkaCall, SendKafkaResponse } from '../api.ts';
import type { ForwardedOutcome, RequestForwarder } from './forwarding.ts';

export interface RequestSenderDeps {
  readonly routing: RequestRouter;
  readonly forwarding: Pick<RequestForwarder, 'ask'>;
}

/**
 * Sends a Kafka request to this or another broker. `done` gets the answer, possibly synchronously.
 * The returned function cancels the request; then `done` is not called.
 */
export type RequestSender = <Request, Response>(
  broker: BrokerId,
  api: KafkaApi,
  request: Request,
  call: KafkaCall,
  done: (answer: ForwardedOutcome<Response>) => void,
) => () => void;

const nothing = (): void => undefined;

export function createRequestSender({ routing, forwarding }: RequestSenderDeps): RequestSender {
  return <Request, Response>(
    broker: BrokerId,
    api: KafkaApi,
    request: Request,
    call: KafkaCall,
    done: (answer: ForwardedOutcome<Response>) => void,
  ) => {
    // The cast is safe as long as `Response` is the response type of `api`.
    const settle = done as (answer: ForwardedOutcome<unknown>) => void;
    if (broker !== routing.localId) return forwarding.ask(broker, api, request, call, settle);
    let stop = nothing;
    const here: KafkaCall = { ...call, onGone: (given) => (stop = given), onUrgent: undefined };
    api.serve(request, here, (response, release = nothing) =>
      settle({ kind: 'answered', response, release }),
    );
    return () => stop();
  };
}

/** Returns a copy of the API with `serve` as its handler. */
export const withKafkaApiHandler = <Request, Response>(
  api: KafkaApi,
  serve: (request: Request, call: KafkaCall, respond: SendKafkaResponse<Response>) => void,
): KafkaApi =>
  // The cast is safe as long as `Request` and `Response` are the message types of `api`.
  ({ ...api, serve: serve as KafkaApi['serve'] });
