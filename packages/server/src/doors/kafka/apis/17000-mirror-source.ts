/** Tells another Relevo cluster's mirror the timelines of topics, and finds moments for it. */
import { ApiError } from '@relevo/base/errors';
import { saslAuthenticateResponse } from '@relevo/kafka/gen/sasl-authenticate-response';
import { MirrorSourceApi } from '@relevo/kafka/mirror-source-api';
import { SourceAnswerCodec, SourceQuestionCodec } from '@relevo/rpc/gen/cluster/mirror-source';
import type { SourceQuestion } from '@relevo/rpc/gen/cluster/mirror-source';
import type { ApiDeps } from '../api-deps.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export const mirrorSource = (deps: ApiDeps): KafkaApi =>
  api(deps, {
    ...MirrorSourceApi,
    handle: async ({ authBytes }, { caller }) => {
      const answer = await deps.sourceMoments.answer(caller, questionIn(authBytes));
      return saslAuthenticateResponse({ authBytes: SourceAnswerCodec.encode(answer) });
    },
    refuse: (error) => saslAuthenticateResponse(error),
  });

function questionIn(bytes: Uint8Array): SourceQuestion {
  try {
    return SourceQuestionCodec.decode(bytes);
  } catch (error) {
    throw new ApiError('INVALID_REQUEST', "the request is not a mirror's", { cause: error });
  }
}
