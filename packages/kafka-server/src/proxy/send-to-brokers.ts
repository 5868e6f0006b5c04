import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import type { ProxyTargetBrokerChooser } from '@relevo/services/core/proxy-target-broker-chooser';
import type { KafkaApi, KafkaCall } from '../api.ts';
import { kafkaResponseErrorOf } from '../error-numbers.ts';
import type { KafkaRequestSender } from './request-sender.ts';

export interface SendToBrokersDeps {
  readonly logger: Logger;
  readonly routing: ProxyTargetBrokerChooser;
}

export interface SendToBrokersOptions {
  readonly api: KafkaApi;
  readonly ask: KafkaRequestSender;
  readonly deps: SendToBrokersDeps;
  /** The error to report for a broker's part of the request if that broker does not answer. */
  readonly unreached: ConstructorParameters<typeof ApiError>;
}

/**
 * Sends each broker its request in parallel, and calls `done` with all responses, in the order of
 * `requests`. If there are no requests, `done` gets an empty list.
 */
export function sendToBrokers<Request, Response>(
  { api, ask, deps, unreached }: SendToBrokersOptions,
  requests: ReadonlyMap<BrokerId, Request>,
  call: KafkaCall,
  done: (responses: readonly Response[]) => void,
): void {
  if (requests.size === 0) {
    done([]);
    return;
  }
  const responses = new Map<BrokerId, Response>();
  const cancels = [...requests].map(([broker, request]) =>
    ask<Request, Response>(broker, api, request, call, (answer) => {
      if (answer.kind === 'answered' && answer.response !== undefined) {
        responses.set(broker, answer.response);
        answer.release();
      } else {
        const error = kafkaResponseErrorOf(new ApiError(...unreached), deps.logger);
        const refusal = api.refuse?.(error, request, call);
        // If the API defines no error response, closing the connection is the only signal.
        if (refusal === undefined) call.client.close();
        // The cast is safe: `api.refuse` returns this API's response type.
        responses.set(broker, refusal as Response);
      }
      if (responses.size < requests.size) return;
      done([...requests.keys()].flatMap((id) => responses.get(id) ?? []));
    }),
  );
  call.onGone(() => {
    for (const cancel of cancels) cancel();
  });
}
