/** ShareAcknowledge: acknowledges records without fetching more. With epoch -1 it then ends the share session. */
import { ShareAcknowledgeApi } from '@relevo/kafka-protocol/gen/apis';
import { shareAcknowledgeResponse } from '@relevo/kafka-protocol/gen/share-acknowledge-response';
import { defineApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { shareRequestOf } from '../shares/acknowledgements.ts';
import { byTopic, acknowledgementError } from '../shares/share-responses.ts';
import type { ShareApiDeps } from '../shares/share-responses.ts';

export const shareAcknowledge = (deps: ShareApiDeps): KafkaApi =>
  defineApi(deps, {
    ...ShareAcknowledgeApi,
    handle: async (request, call) => {
      const outcome = await deps.shareSessions.acknowledge(call.caller, shareRequestOf(request));
      const answers = outcome.acknowledged.map(({ at, refusal }) => ({
        at,
        isRefused: refusal !== undefined,
        data: acknowledgementError(refusal),
      }));
      return shareAcknowledgeResponse({
        ...byTopic(deps, call, answers),
        acquisitionLockTimeoutMs: outcome.lockDurationMs,
      });
    },
    refuse: (error) => shareAcknowledgeResponse(error),
  });
