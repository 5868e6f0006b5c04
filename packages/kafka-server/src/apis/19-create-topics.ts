/** CreateTopics: creates topics, or only validates them. */
import { ApiError } from '@relevo/base/errors';
import { TOPIC_CHANGES_PER_BATCH_MAX } from '@relevo/base/limits';
import { CreateTopicsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  type CreatableReplicaAssignment,
  type CreatableTopic,
} from '@relevo/kafka-protocol/gen/create-topics-request';
import {
  creatableTopicConfigs,
  creatableTopicResult,
  createTopicsResponse,
} from '@relevo/kafka-protocol/gen/create-topics-response';
import type { CreatableTopicResult } from '@relevo/kafka-protocol/gen/create-topics-response';
import type { NewTopic } from '@relevo/services/core/admin';
import type { Caller } from '@relevo/services/core/caller';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { topicConfigEntry } from '../config-entries.ts';
import { definePerEntryApi } from '../entries.ts';
import { kafkaErrorCode } from '../error-numbers.ts';

/** As a partition count or replication factor, this value asks for the cluster's default. */
const BY_DEFAULT = -1;

export const kafkaCreateTopicsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  definePerEntryApi(deps, {
    ...CreateTopicsApi,
    entriesOf: ({ topics }) => topics,
    keyOf: ({ name }) => name,
    atOnceMax: TOPIC_CHANGES_PER_BATCH_MAX,
    timeoutOf: ({ timeoutMs }) => timeoutMs,
    handle: (caller, topic, { validateOnly }) => create(deps, caller, topic, validateOnly),
    refuse: (error, { name }) => creatableTopicResult({ ...error, name, configs: [] }),
    responseOf: (topics) => createTopicsResponse({ topics }),
  });

async function create(
  { admin, settings: ofBroker }: KafkaApiHandlerDeps,
  caller: Caller,
  asked: CreatableTopic,
  validateOnly: boolean,
): Promise<CreatableTopicResult> {
  const topic = newTopicOf(asked, validateOnly);
  const {
    topicId,
    partitions: numPartitions,
    replicationFactor,
    settings,
  } = await admin.createTopic(caller, topic);
  const configs = (settings ?? [])
    .map((setting) => topicConfigEntry(setting, ofBroker))
    .map((entry) =>
      creatableTopicConfigs({ ...entry, value: topic.config.get(entry.name) ?? entry.value }),
    );
  const counts = settings && { numPartitions, replicationFactor };
  // With `validateOnly`, no topic was created, so return no topic id.
  const id = validateOnly ? {} : { topicId };
  const topicConfigErrorCode = settings ? 0 : kafkaErrorCode('TOPIC_AUTHORIZATION_FAILED');
  return creatableTopicResult({
    name: topic.name,
    ...id,
    ...counts,
    configs,
    topicConfigErrorCode,
  });
}

function newTopicOf(
  { name, numPartitions, replicationFactor, assignments, configs }: CreatableTopic,
  validateOnly: boolean,
): NewTopic {
  if (
    assignments.length > 0 &&
    (numPartitions !== BY_DEFAULT || replicationFactor !== BY_DEFAULT)
  ) {
    const message =
      'with a replica assignment, the partition count and replication factor must be -1';
    throw new ApiError('INVALID_REQUEST', message);
  }
  // Refuse 0 here: it is invalid in Kafka's protocol, but means "default" to the admin service.
  if (numPartitions === 0 || numPartitions < BY_DEFAULT) {
    const hint = 'use 1 or more, or -1 for the default of the cluster';
    throw new ApiError(
      'INVALID_PARTITIONS',
      `${numPartitions} partitions are not possible: ${hint}`,
    );
  }
  if (replicationFactor === 0 || replicationFactor < BY_DEFAULT) {
    const hint = 'use 1 or more, or -1 for the default of the cluster';
    throw new ApiError(
      'INVALID_REPLICATION_FACTOR',
      `replication factor ${replicationFactor} is not possible: ${hint}`,
    );
  }
  const config = new Map(
    configs.map(({ name: setting, value }) => {
      if (value !== null) return [setting, value];
      throw new ApiError('INVALID_CONFIG', `${setting} has no value: give it one, or leave it out`);
    }),
  );
  const assignment = assignmentOf(name, assignments);
  return { name, partitions: numPartitions, replicationFactor, config, assignment, validateOnly };
}

function assignmentOf(
  topic: string,
  assignments: readonly CreatableReplicaAssignment[],
): readonly (readonly number[])[] {
  const sorted = assignments.toSorted((a, b) => a.partitionIndex - b.partitionIndex);
  const wrong = sorted.findIndex(({ partitionIndex }, index) => partitionIndex !== index);
  if (wrong === -1) return sorted.map(({ brokerIds }) => brokerIds);
  throw new ApiError(
    'INVALID_REPLICA_ASSIGNMENT',
    `the replica assignment of "${topic}" needs exactly one entry for partition ${wrong}: number them from 0`,
  );
}
