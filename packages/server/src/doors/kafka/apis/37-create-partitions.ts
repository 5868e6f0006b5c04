/** CreatePartitions: adds partitions to topics. */
import { CreatePartitionsRequestCodec } from '@relevo/kafka/gen/create-partitions-request';
import {
  CreatePartitionsResponseCodec,
  createPartitionsResponse,
  createPartitionsTopicResult,
} from '@relevo/kafka/gen/create-partitions-response';
import type { Admin } from '../../../services/admin.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { handleEntries } from '../entries.ts';
import type { EntriesDeps } from '../entries.ts';

export interface CreatePartitionsDeps extends EntriesDeps {
  readonly admin: Pick<Admin, 'createPartitions'>;
}

export const createPartitions = (deps: CreatePartitionsDeps): KafkaApi =>
  api(deps, {
    key: 37,
    request: CreatePartitionsRequestCodec,
    response: CreatePartitionsResponseCodec,
    handle: async ({ topics, timeoutMs, validateOnly }, { caller }) => {
      const results = await handleEntries(deps, topics, {
        keyOf: ({ name }) => name,
        handle: async ({ name, count, assignments }) => {
          const assignment = (assignments ?? []).map(({ brokerIds }) => brokerIds);
          const wanted = { topic: name, partitions: count, assignment, validateOnly };
          await deps.admin.createPartitions(caller, wanted);
          return createPartitionsTopicResult({ name });
        },
        refuse: (error, { name }) => createPartitionsTopicResult({ ...error, name }),
        timeoutMs,
      });
      return createPartitionsResponse({ results });
    },
    refuse: (error, { topics }) =>
      createPartitionsResponse({
        results: topics.map(({ name }) => createPartitionsTopicResult({ ...error, name })),
      }),
  });
