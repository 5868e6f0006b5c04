/** ShareAcknowledge: acknowledges records without fetching more. With epoch -1 it then ends the share session. */
import { ShareAcknowledgeRequestCodec } from '@relevo/kafka/gen/share-acknowledge-request';
import {
  ShareAcknowledgeResponseCodec,
  shareAcknowledgeResponse,
} from '@relevo/kafka/gen/share-acknowledge-response';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { acknowledgeAll, partitionsIn } from '../shares/acknowledgements.ts';
import { byTopic, partitionError } from '../shares/share-responses.ts';
import type { ShareApiDeps } from '../shares/share-responses.ts';
import { CLOSE_EPOCH } from '../../../services/queues/share-sessions.ts';

export const shareAcknowledge = (deps: ShareApiDeps): KafkaApi =>
  api(deps, {
    key: 79,
    request: ShareAcknowledgeRequestCodec,
    response: ShareAcknowledgeResponseCodec,
    handle: async (request, call) => {
      const session = deps.shareSessions.resume(request);
      const acknowledged = acknowledgeAll(session, partitionsIn(request), request.isRenewAck);
      if (request.shareSessionEpoch === CLOSE_EPOCH) deps.shareSessions.close(session);
      const answers = (await acknowledged).map(({ at, refusal }) => ({
        at,
        isRefused: refusal !== undefined,
        data: partitionError(refusal),
      }));
      const { recordLockDurationMs } = deps.queueSettings.of(session.holder.group);
      return shareAcknowledgeResponse({
        ...byTopic(deps, call, answers),
        acquisitionLockTimeoutMs: recordLockDurationMs,
      });
    },
    refuse: (error) => shareAcknowledgeResponse(error),
  });
