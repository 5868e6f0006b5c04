/** DeleteTopics, by name or, from version 6, by id. */
import { ApiError } from '@relevo/base/errors';
import { ZERO_UUID, uuid } from '@relevo/base/ids';
import { DeleteTopicsApi } from '@relevo/kafka-protocol/gen/apis';
import { deleteTopicState } from '@relevo/kafka-protocol/gen/delete-topics-request';
import type { DeleteTopicState } from '@relevo/kafka-protocol/gen/delete-topics-request';
import {
  deletableTopicResult,
  deleteTopicsResponse,
} from '@relevo/kafka-protocol/gen/delete-topics-response';
import type { DeletableTopicResult } from '@relevo/kafka-protocol/gen/delete-topics-response';
import type { Caller } from '@relevo/services/core/caller';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { definePerEntryApi } from '../entries.ts';
import { kafkaResponseErrorOf } from '../error-numbers.ts';

export const kafkaDeleteTopicsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  definePerEntryApi(deps, {
    ...DeleteTopicsApi,
    entriesOf: ({ topics, topicNames }) => [
      ...topics,
      ...topicNames.map((name) => deleteTopicState({ name })),
    ],
    keyOf: ({ name, topicId }) => name ?? topicId,
    timeoutOf: ({ timeoutMs }) => timeoutMs,
    handle: (caller, topic) => remove(deps, caller, topic),
    refuse: (error, { name, topicId }) => deletableTopicResult({ ...error, name, topicId }),
    responseOf: (responses) => deleteTopicsResponse({ responses }),
  });

async function remove(
  { admin, topics, logger }: KafkaApiHandlerDeps,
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
  try {
    return deletableTopicResult({
      name: await admin.deleteTopicWithId(caller, uuid(topicId)),
      topicId,
    });
  } catch (thrown) {
    const known = topics.nameOf(topicId);
    if (known === undefined || !topics.isVisible(caller, known)) throw thrown;
    return deletableTopicResult({ ...kafkaResponseErrorOf(thrown, logger), name: known, topicId });
  }
}
