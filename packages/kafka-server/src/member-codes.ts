/**
 * Gives the members of classic groups only temporary errors that all clients retry. So a coordinator
 * that cannot serve for a moment, as when its lease has run out, answers NOT_COORDINATOR.
 */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { HeartbeatApi, JoinGroupApi, SyncGroupApi } from '@relevo/kafka-protocol/gen/apis';
import type { KafkaApi } from './api.ts';
import { kafkaErrorCode } from './error-numbers.ts';
import { toCodeThatClientsRetry } from './retried-codes.ts';

const OF_MEMBERS: ReadonlySet<number> = new Set([
  JoinGroupApi.key,
  SyncGroupApi.key,
  HeartbeatApi.key,
]);

/** Apply this after `disconnectIfWrongBroker`, which would take such an answer for a sign of a wrong address. */
export const withRetriableGroupMemberErrors = (
  apis: ReadonlyMap<number, KafkaApi>,
): ReadonlyMap<number, KafkaApi> =>
  new Map([...apis].map(([key, api]) => [key, OF_MEMBERS.has(key) ? retried(api) : api]));

const retried = (api: KafkaApi): KafkaApi => ({
  ...api,
  serve: (request, call, respond) =>
    api.serve(request, call, (response, onSent) => {
      // The cast is safe: each response of these APIs has one error code.
      const answer = response as { readonly errorCode: number } | undefined;
      if (answer === undefined || answer.errorCode === 0) return respond(answer, onSent);
      const code = toCodeThatClientsRetry(
        'classicMember',
        errorCodeFromWireNumber(answer.errorCode),
      );
      respond({ ...answer, errorCode: kafkaErrorCode(code) }, onSent);
    }),
});
