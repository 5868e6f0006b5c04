/**
 * A Relevo-only API for another cluster that mirrors this one. It returns topic histories and
 * consistent snapshots of offsets, and makes frozen (read-only) topics writable again.
 */
import { ApiError } from '@relevo/base/errors';
import { TOPIC_FROZEN_SETTING } from '@relevo/controller/topics/topic-state';
import { saslAuthenticateResponse } from '@relevo/kafka-protocol/gen/sasl-authenticate-response';
import { MirrorSourceKafkaExtensionApi } from '@relevo/kafka-protocol/mirror-source-api';
import { SourceAnswerCodec, SourceQuestionCodec } from '@relevo/rpc/gen/cluster/mirror-source';
import type { SourceQuestion } from '@relevo/rpc/gen/cluster/mirror-source';
import type { Caller } from '@relevo/services/core/caller';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { handleKafkaRequestEntries } from '../entries.ts';
import type { KafkaResponseError } from '../error-numbers.ts';

export const kafkaApiForMirroringClusters = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...MirrorSourceKafkaExtensionApi,
    handle: async ({ authBytes }, { caller }) => {
      const question = questionIn(authBytes);
      const failure = await thaw(deps, caller, question);
      if (failure !== undefined) return saslAuthenticateResponse(failure);
      const answer = await deps.sourceMoments.answer(caller, question);
      return saslAuthenticateResponse({ authBytes: SourceAnswerCodec.encode(answer) });
    },
    refuse: (error) => saslAuthenticateResponse(error),
  });

/** Makes frozen (read-only) topics writable again if the request asks for it. Returns the first error, if any. */
async function thaw(
  deps: KafkaApiHandlerDeps,
  caller: Caller,
  { topics, thawAfter: basis }: SourceQuestion,
): Promise<KafkaResponseError | undefined> {
  if (basis === undefined) return undefined;
  const fenced: Caller = { ...caller, arrival: () => ({ atMs: 0, isAbandoned: false, basis }) };
  const failures = await handleKafkaRequestEntries<string, KafkaResponseError | undefined>(
    deps,
    topics,
    {
      handle: async (topic) => {
        await deps.admin.alterTopicConfig(fenced, topic, {
          set: new Map(),
          unset: [TOPIC_FROZEN_SETTING],
        });
        return undefined;
      },
      refuse: (error, topic) => ({
        ...error,
        errorMessage: `"${topic}" cannot be thawed: ${error.errorMessage}`,
      }),
    },
  );
  return failures.find((failure) => failure !== undefined);
}

function questionIn(bytes: Uint8Array): SourceQuestion {
  try {
    return SourceQuestionCodec.decode(bytes);
  } catch (error) {
    throw new ApiError('INVALID_REQUEST', "the request is not a mirror's", { cause: error });
  }
}
