import type { BrokerId } from '@relevo/base/ids';
import type { ProxyTargetBrokerChooser } from '@relevo/services/core/proxy-target-broker-chooser';
import type { KafkaApi, KafkaCall, SendKafkaResponse } from '../api.ts';
import type { KafkaForwardingOutcome, KafkaRequestForwarder } from './forwarding.ts';

export interface KafkaRequestSenderDeps {
  readonly routing: ProxyTargetBrokerChooser;
  readonly forwarding: Pick<KafkaRequestForwarder, 'ask'>;
}

/**
 * Sends a Kafka request to this or another broker. `done` gets the answer, possibly synchronously.
 * The returned function cancels the request; then `done` is not called.
 */
export type KafkaRequestSender = <Request, Response>(
  broker: BrokerId,
  api: KafkaApi,
  request: Request,
  call: KafkaCall,
  done: (answer: KafkaForwardingOutcome<Response>) => void,
) => () => void;

const nothing = (): void => undefined;

export function createKafkaRequestSender({
  routing,
  forwarding,
}: KafkaRequestSenderDeps): KafkaRequestSender {
  return <Request, Response>(
    broker: BrokerId,
    api: KafkaApi,
    request: Request,
    call: KafkaCall,
    done: (answer: KafkaForwardingOutcome<Response>) => void,
  ) => {
    // The cast is safe as long as `Response` is the response type of `api`.
    const settle = done as (answer: KafkaForwardingOutcome<unknown>) => void;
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
