/** ShareAcknowledge: acknowledges records without fetching more. With epoch -1 it then ends the share session. */
import { ShareAcknowledgeApi } from '@relevo/kafka-protocol/gen/apis';
import { shareAcknowledgeResponse } from '@relevo/kafka-protocol/gen/share-acknowledge-response';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { shareRequestOf } from '../shares/acknowledgements.ts';
import { groupShareResultsByTopic, acknowledgementError } from '../shares/share-responses.ts';
import type { ShareApiDeps } from '../shares/share-responses.ts';

export const kafkaShareAcknowledgeApi = (deps: ShareApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...ShareAcknowledgeApi,
    handle: async (request, call) => {
      const outcome = await deps.shareSessions.acknowledge(call.caller, shareRequestOf(request));
      const answers = outcome.acknowledged.map(({ at, refusal }) => ({
        at,
        isRefused: refusal !== undefined,
        data: acknowledgementError(refusal),
      }));
      return shareAcknowledgeResponse({
        ...groupShareResultsByTopic(deps, call, answers),
        acquisitionLockTimeoutMs: outcome.lockDurationMs,
      });
    },
    refuse: (error) => shareAcknowledgeResponse(error),
  });
