/** CreatePartitions: adds partitions to topics. */
import { CreatePartitionsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  createPartitionsResponse,
  createPartitionsTopicResult,
} from '@relevo/kafka-protocol/gen/create-partitions-response';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { definePerEntryApi } from '../entries.ts';

export const kafkaCreatePartitionsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  definePerEntryApi(deps, {
    ...CreatePartitionsApi,
    entriesOf: ({ topics }) => topics,
    keyOf: ({ name }) => name,
    timeoutOf: ({ timeoutMs }) => timeoutMs,
    handle: async (caller, { name, count, assignments }, { validateOnly }) => {
      const assignment = (assignments ?? []).map(({ brokerIds }) => brokerIds);
      const wanted = { topic: name, partitions: count, assignment, validateOnly };
      await deps.admin.createPartitions(caller, wanted);
      return createPartitionsTopicResult({ name });
    },
    refuse: (error, { name }) => createPartitionsTopicResult({ ...error, name }),
    responseOf: (results) => createPartitionsResponse({ results }),
  });
