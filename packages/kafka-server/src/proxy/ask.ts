import type { BrokerId } from '@relevo/base/ids';
import type { Routing } from '@relevo/services/core/routing';
import type { KafkaApi, KafkaCall, Respond } from '../api.ts';
import type { Answer, Forwarding } from './forwarding.ts';

export interface AskDeps {
  readonly routing: Routing;
  readonly forwarding: Pick<Forwarding, 'ask'>;
}

/**
 * Sends a Kafka request to this or another broker. `done` gets the answer, possibly synchronously.
 * The returned function cancels the request; then `done` is not called.
 */
export type Ask = <Request, Response>(
  broker: BrokerId,
  api: KafkaApi,
  request: Request,
  call: KafkaCall,
  done: (answer: Answer<Response>) => void,
) => () => void;

const nothing = (): void => undefined;

export function askWith({ routing, forwarding }: AskDeps): Ask {
  return <Request, Response>(
    broker: BrokerId,
    api: KafkaApi,
    request: Request,
    call: KafkaCall,
    done: (answer: Answer<Response>) => void,
  ) => {
    // The cast is safe as long as `Response` is the response type of `api`.
    const settle = done as (answer: Answer<unknown>) => void;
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
export const serving = <Request, Response>(
  api: KafkaApi,
  serve: (request: Request, call: KafkaCall, respond: Respond<Response>) => void,
): KafkaApi =>
  // The cast is safe as long as `Request` and `Response` are the message types of `api`.
  ({ ...api, serve: serve as KafkaApi['serve'] });
