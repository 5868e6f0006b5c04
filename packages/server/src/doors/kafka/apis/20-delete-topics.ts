/** DeleteTopics, by name or, from version 6, by id. */
import { ApiError } from '@relevo/base/errors';
import { ZERO_UUID, uuid } from '@relevo/base/ids';
import {
  DeleteTopicsRequestCodec,
  deleteTopicState,
} from '@relevo/kafka/gen/delete-topics-request';
import type {
  DeleteTopicState,
  DeleteTopicsRequest,
} from '@relevo/kafka/gen/delete-topics-request';
import {
  DeleteTopicsResponseCodec,
  deletableTopicResult,
  deleteTopicsResponse,
} from '@relevo/kafka/gen/delete-topics-response';
import type { DeletableTopicResult } from '@relevo/kafka/gen/delete-topics-response';
import type { Admin } from '../../../services/admin.ts';
import type { Caller } from '../../../services/caller.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { handleEntries } from '../entries.ts';
import type { EntriesDeps } from '../entries.ts';

export interface DeleteTopicsDeps extends EntriesDeps {
  readonly admin: Pick<Admin, 'deleteTopic' | 'deleteTopicWithId'>;
}

export const deleteTopics = (deps: DeleteTopicsDeps): KafkaApi =>
  api(deps, {
    key: 20,
    request: DeleteTopicsRequestCodec,
    response: DeleteTopicsResponseCodec,
    handle: async (request, { caller }) => {
      const responses = await handleEntries(deps, topicsOf(request), {
        keyOf: ({ name, topicId }) => name ?? topicId,
        handle: (topic) => remove(deps, caller, topic),
        refuse: (error, { name, topicId }) => deletableTopicResult({ ...error, name, topicId }),
        timeoutMs: request.timeoutMs,
      });
      return deleteTopicsResponse({ responses });
    },
    refuse: (error, request) =>
      deleteTopicsResponse({
        responses: topicsOf(request).map(({ name, topicId }) =>
          deletableTopicResult({ ...error, name, topicId }),
        ),
      }),
  });

const topicsOf = ({ topics, topicNames }: DeleteTopicsRequest): readonly DeleteTopicState[] => [
  ...topics,
  ...topicNames.map((name) => deleteTopicState({ name })),
];

async function remove(
  { admin }: DeleteTopicsDeps,
  caller: Caller,
  { name, topicId }: DeleteTopicState,
): Promise<DeletableTopicResult> {
  if (name !== null) {
    if (topicId !== ZERO_UUID) {
      throw new ApiError('INVALID_REQUEST', `"${name}" has an id as well: send one of them`);
    }
    return deletableTopicResult({ name, topicId: await admin.deleteTopic(caller, name) });
  }
  if (topicId === ZERO_UUID)
    throw new ApiError('INVALID_REQUEST', 'send the name or the id of the topic');
  const known = await admin.deleteTopicWithId(caller, uuid(topicId));
  return deletableTopicResult({ name: known, topicId });
}
