/** Administration of topics and the cluster by clients of the Kafka protocol. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { ZERO_UUID } from '@relevo/base/ids';
import {
  alterConfigsRequest,
  alterConfigsResource as replacedResource,
  alterableConfig as replacedConfig,
} from '@relevo/kafka-protocol/gen/alter-configs-request';
import { apiVersionsRequest } from '@relevo/kafka-protocol/gen/api-versions-request';
import {
  AlterConfigsApi,
  ApiVersionsApi,
  CreatePartitionsApi,
  CreateTopicsApi,
  DeleteTopicsApi,
  DescribeClusterApi,
  DescribeConfigsApi,
  DescribeLogDirsApi,
  DescribeQuorumApi,
  DescribeTopicPartitionsApi,
  ElectLeadersApi,
  IncrementalAlterConfigsApi,
  ListConfigResourcesApi,
  MetadataApi,
  UnregisterBrokerApi,
} from '@relevo/kafka-protocol/gen/apis';
import {
  createPartitionsAssignment,
  createPartitionsRequest,
  createPartitionsTopic,
} from '@relevo/kafka-protocol/gen/create-partitions-request';
import {
  creatableReplicaAssignment,
  creatableTopic,
  creatableTopicConfig,
  createTopicsRequest,
} from '@relevo/kafka-protocol/gen/create-topics-request';
import type { CreatableTopic } from '@relevo/kafka-protocol/gen/create-topics-request';
import type { CreatableTopicResult } from '@relevo/kafka-protocol/gen/create-topics-response';
import {
  deleteTopicState,
  deleteTopicsRequest,
} from '@relevo/kafka-protocol/gen/delete-topics-request';
import { describeClusterRequest } from '@relevo/kafka-protocol/gen/describe-cluster-request';
import {
  describeConfigsRequest,
  describeConfigsResource,
} from '@relevo/kafka-protocol/gen/describe-configs-request';
import type { DescribeConfigsResult } from '@relevo/kafka-protocol/gen/describe-configs-response';
import { describeLogDirsRequest } from '@relevo/kafka-protocol/gen/describe-log-dirs-request';
import {
  describeQuorumRequest,
  partitionData,
  topicData,
} from '@relevo/kafka-protocol/gen/describe-quorum-request';
import {
  describeTopicPartitionsRequest,
  topicRequest,
} from '@relevo/kafka-protocol/gen/describe-topic-partitions-request';
import type { Cursor } from '@relevo/kafka-protocol/gen/describe-topic-partitions-request';
import {
  electLeadersRequest,
  topicPartitions,
} from '@relevo/kafka-protocol/gen/elect-leaders-request';
import {
  alterConfigsResource,
  alterableConfig,
  incrementalAlterConfigsRequest,
} from '@relevo/kafka-protocol/gen/incremental-alter-configs-request';
import { listConfigResourcesRequest } from '@relevo/kafka-protocol/gen/list-config-resources-request';
import { metadataRequest, metadataRequestTopic } from '@relevo/kafka-protocol/gen/metadata-request';
import type { MetadataResponse } from '@relevo/kafka-protocol/gen/metadata-response';
import { unregisterBrokerRequest } from '@relevo/kafka-protocol/gen/unregister-broker-request';
import { startCluster } from '@relevo/testing';
import type { TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { until } from '../../lib/wait.ts';

const TOPIC = 2;
const BROKER = 4;
const LOGGER = 8;
const GROUP = 32;
const SET = 0;
const UNSET = 1;
const APPEND = 2;
const SUBTRACT = 3;

const numberOf = (code: ErrorCode): number => ERROR_CODE_TABLE[code].number;

let cluster: TestCluster;
let clients: readonly KafkaConnection[];
/** Connected to another broker than the one before, so that all are asked. */
let next = 0;
const any = (): KafkaConnection => {
  const client = clients[next++ % clients.length];
  if (client === undefined) throw new Error('there are no clients');
  return client;
};

beforeAll(async () => {
  cluster = await startCluster({ settings: { 'num.partitions': 2 } });
  clients = await Promise.all(cluster.kafkaBootstrap.map((at) => KafkaConnection.open(at)));
});

afterAll(async () => {
  for (const client of clients) client.close();
  await cluster.stop();
});

async function create(
  topic: Partial<CreatableTopic>,
  options: { readonly validateOnly?: boolean; readonly version?: number } = {},
): Promise<CreatableTopicResult> {
  const byDefault = { numPartitions: -1, replicationFactor: -1 };
  const topics = [creatableTopic({ ...byDefault, ...topic })];
  const request = createTopicsRequest({ topics, validateOnly: options.validateOnly ?? false });
  const [result] = (await any().call(CreateTopicsApi, request, options.version)).topics;
  if (result === undefined) throw new Error('there is no result');
  return result;
}

const metadataOf = (
  names: readonly string[] | null,
  { version = 12, mayCreate = false } = {},
): Promise<MetadataResponse> => {
  const topics = names?.map((name) => metadataRequestTopic({ name })) ?? null;
  return any().call(
    MetadataApi,
    metadataRequest({ topics, allowAutoTopicCreation: mayCreate }),
    version,
  );
};

async function settingsOf(
  resourceType: number,
  resourceName: string,
  client: KafkaConnection = any(),
): Promise<DescribeConfigsResult> {
  const resources = [describeConfigsResource({ resourceType, resourceName })];
  const request = { resources, includeSynonyms: true, includeDocumentation: true };
  const { results } = await client.call(DescribeConfigsApi, describeConfigsRequest(request));
  if (results[0] === undefined) throw new Error('there is no result');
  return results[0];
}

const valueIn = ({ configs }: DescribeConfigsResult, name: string): string | null | undefined =>
  configs.find((one) => one.name === name)?.value;

describe('topics', () => {
  test('are created on any broker, with the defaults of the cluster or as told', async () => {
    for (const version of [2, 3, 4, 5, 6, 7]) {
      const name = `created-${version}`;
      expect(await create({ name }, { version })).toMatchObject({ name, errorCode: 0 });
      const [topic] = (await metadataOf([name])).topics;
      expect(topic).toMatchObject({ errorCode: 0, name, isInternal: false });
      expect(topic?.partitions.map(({ replicaNodes }) => replicaNodes.length)).toEqual([3, 3]);
    }
    const assignments = [
      creatableReplicaAssignment({ partitionIndex: 1, brokerIds: [3, 2] }),
      creatableReplicaAssignment({ partitionIndex: 0, brokerIds: [2, 1] }),
    ];
    const configs = [creatableTopicConfig({ name: 'retention.ms', value: '5000' })];
    const result = await create({ name: 'assigned', assignments, configs });
    expect(result).toMatchObject({ errorCode: 0, numPartitions: 2, replicationFactor: 2 });
    expect(result.configs).toContainEqual(
      expect.objectContaining({ name: 'retention.ms', value: '5000', configSource: 1 }),
    );
    const [topic] = (await metadataOf(['assigned'])).topics;
    expect(topic?.topicId).toBe(result.topicId);
    expect(topic?.partitions.map(({ replicaNodes }) => replicaNodes)).toEqual([
      [2, 1],
      [3, 2],
    ]);
  });

  test('can have names that only differ in . and _, unlike in Kafka', async () => {
    for (const name of ['daily.report', 'daily_report']) {
      expect(await create({ name })).toMatchObject({ errorCode: 0 });
    }
  });

  test('are only checked with validateOnly', async () => {
    const result = await create({ name: 'checked' }, { validateOnly: true });
    expect(result).toMatchObject({ errorCode: 0, numPartitions: 2, topicId: ZERO_UUID });
    expect((await metadataOf(['checked'])).topics[0]?.errorCode).toBe(
      numberOf('UNKNOWN_TOPIC_OR_PARTITION'),
    );
  });

  test.each<[string, Partial<CreatableTopic>, ErrorCode, string]>([
    ['a bad name', { name: 'a b' }, 'INVALID_TOPIC_EXCEPTION', 'use 1 to 249 characters'],
    ['a reserved name', { name: '__consumer_offsets' }, 'INVALID_TOPIC_EXCEPTION', 'reserved'],
    ['a name that is taken', { name: 'taken' }, 'TOPIC_ALREADY_EXISTS', 'already exists'],
    ['no partitions', { name: 'a', numPartitions: 0 }, 'INVALID_PARTITIONS', '-1 for the default'],
    ['no replicas', { name: 'a', replicationFactor: 0 }, 'INVALID_REPLICATION_FACTOR', '-1 for'],
    [
      'an unknown setting',
      { name: 'a', configs: [creatableTopicConfig({ name: 'retention.mss', value: '1' })] },
      'INVALID_CONFIG',
      'did you mean retention.ms?',
    ],
    [
      'a gap in the assignment',
      {
        name: 'a',
        assignments: [creatableReplicaAssignment({ partitionIndex: 1, brokerIds: [1] })],
      },
      'INVALID_REPLICA_ASSIGNMENT',
      'partition 0',
    ],
  ])('%s is refused', async (_, topic, code, hint) => {
    await create({ name: 'taken' });
    const { errorCode, errorMessage } = await create(topic);
    expect([errorCode, errorMessage]).toEqual([numberOf(code), expect.stringContaining(hint)]);
  });

  test('have outcomes of their own in one request; a name that is there twice is refused', async () => {
    const topics = ['one', 'two', 'two', '.'].map((name) =>
      creatableTopic({ name, numPartitions: 1, replicationFactor: 1 }),
    );
    const response = await any().call(CreateTopicsApi, createTopicsRequest({ topics }));
    expect(response.topics.map(({ name, errorCode }) => [name, errorCode])).toEqual([
      ['one', 0],
      ['two', numberOf('INVALID_REQUEST')],
      ['.', numberOf('INVALID_TOPIC_EXCEPTION')],
    ]);
  });

  test('get more partitions, where the cluster or the client wants them', async () => {
    await create({ name: 'growing', replicationFactor: 2 });
    const grow = async (
      count: number,
      chosen: readonly (readonly number[])[] | null,
      validateOnly = false,
    ): Promise<readonly [number | undefined, string | null | undefined]> => {
      const assignments =
        chosen?.map((brokerIds) => createPartitionsAssignment({ brokerIds })) ?? null;
      const topics = [createPartitionsTopic({ name: 'growing', count, assignments })];
      const request = createPartitionsRequest({ topics, timeoutMs: 10_000, validateOnly });
      const [result] = (await any().call(CreatePartitionsApi, request)).results;
      return [result?.errorCode, result?.errorMessage];
    };
    const countOf = async (): Promise<number | undefined> =>
      (await metadataOf(['growing'])).topics[0]?.partitions.length;
    expect(await grow(5, null, true)).toEqual([0, null]);
    expect(await countOf()).toBe(2);
    expect(await grow(3, null)).toEqual([0, null]);
    expect(await grow(4, [[3, 1]])).toEqual([0, null]);
    const [topic] = (await metadataOf(['growing'])).topics;
    expect(topic?.partitions[3]?.replicaNodes).toEqual([3, 1]);
    const refused: [number, readonly number[][] | null, ErrorCode][] = [
      [4, null, 'INVALID_PARTITIONS'],
      [6, [[1, 2]], 'INVALID_REPLICA_ASSIGNMENT'],
      [5, [[1]], 'INVALID_REPLICA_ASSIGNMENT'],
      [5, [[1, 9]], 'INVALID_REPLICA_ASSIGNMENT'],
    ];
    for (const [count, chosen, code] of refused) {
      expect((await grow(count, chosen))[0]).toBe(numberOf(code));
    }
  });

  test('are deleted by name or by id', async () => {
    await create({ name: 'by-name' });
    const { topicId } = await create({ name: 'by-id' });
    const old = await any().call(
      DeleteTopicsApi,
      deleteTopicsRequest({ topicNames: ['by-name'] }),
      5,
    );
    expect(old.responses).toMatchObject([{ name: 'by-name', errorCode: 0 }]);
    const request = deleteTopicsRequest({
      topics: [deleteTopicState({ topicId }), deleteTopicState({ name: 'by-name' })],
      timeoutMs: 10_000,
    });
    const { responses } = await any().call(DeleteTopicsApi, request);
    expect(responses).toMatchObject([
      { name: 'by-id', topicId, errorCode: 0 },
      { name: 'by-name', errorCode: numberOf('UNKNOWN_TOPIC_OR_PARTITION') },
    ]);
    const again = await any().call(DeleteTopicsApi, request);
    expect(again.responses[0]).toMatchObject({
      name: null,
      errorCode: numberOf('UNKNOWN_TOPIC_ID'),
      errorMessage: expect.stringContaining('it was deleted'),
    });
  });
});

describe('metadata', () => {
  test('names all brokers, topics and leaders in every version', async () => {
    await create({ name: 'known' });
    for (let version = 0; version <= 13; version++) {
      const { brokers, topics } = await metadataOf(version === 0 ? [] : null, { version });
      expect(new Set(brokers.map(({ nodeId }) => nodeId))).toEqual(new Set([1, 2, 3]));
      const known = topics.find(({ name }) => name === 'known');
      expect(known?.partitions).toMatchObject([{ errorCode: 0 }, { errorCode: 0 }]);
    }
  });

  test('creates a missing topic once, however many clients ask for it', async () => {
    const asked = Array.from({ length: 12 }, () => metadataOf(['wanted'], { mayCreate: true }));
    const answers = (await Promise.all(asked)).map(({ topics }) => topics[0]);
    expect(new Set(answers.map((topic) => topic?.topicId)).size).toBe(1);
    for (const topic of answers) {
      expect(topic).toMatchObject({
        errorCode: 0,
        partitions: [{ errorCode: 0 }, { errorCode: 0 }],
      });
    }
  });

  test('does not create topics that clients do not want, or that have bad or reserved names', async () => {
    const { topics } = await metadataOf(['unwanted'], { mayCreate: false });
    expect(topics[0]?.errorCode).toBe(numberOf('UNKNOWN_TOPIC_OR_PARTITION'));
    const others = await metadataOf(['a/b', '__relevo_schedules'], { mayCreate: true });
    expect(others.topics.map(({ errorCode }) => errorCode)).toEqual([
      numberOf('INVALID_TOPIC_EXCEPTION'),
      numberOf('UNKNOWN_TOPIC_OR_PARTITION'),
    ]);
  });

  test('finds topics by id', async () => {
    const { topicId } = await create({ name: 'with-id' });
    const topics = [topicId, 'A'.repeat(21) + 'g'].map((id) =>
      metadataRequestTopic({ topicId: id, name: null }),
    );
    const response = await any().call(MetadataApi, metadataRequest({ topics }));
    expect(response.topics).toMatchObject([
      { name: 'with-id', topicId, errorCode: 0 },
      { name: null, errorCode: numberOf('UNKNOWN_TOPIC_ID') },
    ]);
  });

  test('pages through the partitions of many topics', async () => {
    const names = ['page-a', 'page-b', 'page-c'];
    for (const name of names) await create({ name, numPartitions: 3 });
    const seen: string[] = [];
    let cursor: Cursor | null = null;
    for (let page = 0; page < 10; page++) {
      const topics = [...names, 'page-missing'].map((name) => topicRequest({ name }));
      const request = describeTopicPartitionsRequest({ topics, responsePartitionLimit: 3, cursor });
      const answer = await any().call(DescribeTopicPartitionsApi, request);
      for (const { name, errorCode, partitions } of answer.topics) {
        if (partitions.length === 0) seen.push(`${name}: ${errorCode}`);
        for (const { partitionIndex, eligibleLeaderReplicas, lastKnownElr } of partitions) {
          seen.push(`${name}-${partitionIndex}`);
          expect([eligibleLeaderReplicas, lastKnownElr]).toEqual([[], []]);
        }
      }
      cursor = answer.nextCursor;
      if (cursor === null) break;
    }
    const all = names.flatMap((name) => [0, 1, 2].map((partition) => `${name}-${partition}`));
    expect(seen).toEqual([...all, 'page-missing: 3']);
  });
});

describe('settings of a topic', () => {
  test('are described with their sources, types and meanings', async () => {
    const configs = [
      creatableTopicConfig({ name: 'cleanup.policy', value: 'delete, compact' }),
      creatableTopicConfig({ name: 'flush.messages', value: '9223372036854775807' }),
    ];
    await create({ name: 'described', configs });
    const described = await settingsOf(TOPIC, 'described');
    const entries = new Map(described.configs.map((entry) => [entry.name, entry]));
    expect(entries.get('cleanup.policy')).toMatchObject({
      value: 'delete,compact',
      configSource: 1,
      configType: 7,
      readOnly: false,
      synonyms: [
        { name: 'cleanup.policy', value: 'delete,compact', source: 1 },
        { name: 'log.cleanup.policy', value: 'delete', source: 5 },
      ],
      documentation: expect.stringContaining('the latest record of each key is kept'),
    });
    expect(entries.get('min.insync.replicas')).toMatchObject({ value: '2', configSource: 5 });
    expect(entries.get('flush.messages')).toMatchObject({
      value: '9223372036854775807',
      documentation: expect.stringContaining('It has no effect'),
    });
    expect((await settingsOf(TOPIC, 'missing')).errorCode).toBe(
      numberOf('UNKNOWN_TOPIC_OR_PARTITION'),
    );
  });

  test('are set, reset, and changed in part', async () => {
    await create({ name: 'changed' });
    const change = async (
      changes: readonly (readonly [string, number, string | null])[],
      validateOnly = false,
    ): Promise<readonly [number | undefined, string | null | undefined]> => {
      const configs = changes.map(([name, configOperation, value]) =>
        alterableConfig({ name, configOperation, value }),
      );
      const resource = { resourceType: TOPIC, resourceName: 'changed', configs };
      const resources = [alterConfigsResource(resource)];
      const request = incrementalAlterConfigsRequest({ resources, validateOnly });
      const [result] = (await any().call(IncrementalAlterConfigsApi, request)).responses;
      return [result?.errorCode, result?.errorMessage];
    };
    const present = async (name: string): Promise<string | null | undefined> =>
      valueIn(await settingsOf(TOPIC, 'changed'), name);

    expect(await change([['retention.ms', SET, '1000']], true)).toEqual([0, null]);
    expect(await present('retention.ms')).toBe('604800000');
    expect(await change([['retention.ms', SET, '1000']])).toEqual([0, null]);
    expect(await change([['cleanup.policy', APPEND, 'compact']])).toEqual([0, null]);
    expect(await present('retention.ms')).toBe('1000');
    expect(await present('cleanup.policy')).toBe('delete,compact');
    expect(await change([['cleanup.policy', SUBTRACT, 'delete']])).toEqual([0, null]);
    expect(await change([['retention.ms', UNSET, null]])).toEqual([0, null]);
    expect(await present('cleanup.policy')).toBe('compact');
    expect(await present('retention.ms')).toBe('604800000');

    const refused = await change([['retention.ms', APPEND, '1']]);
    expect(refused).toEqual([
      numberOf('INVALID_CONFIG'),
      'retention.ms is not a list: set the whole value instead',
    ]);
    expect((await change([['segment.bytes', SET, '5']], true))[0]).toBe(numberOf('INVALID_CONFIG'));
    expect((await change([['retention.ms', SET, null]]))[0]).toBe(numberOf('INVALID_REQUEST'));
  });

  test('are replaced as a whole by the older request', async () => {
    const configs = [creatableTopicConfig({ name: 'retention.ms', value: '1000' })];
    await create({ name: 'replaced', configs });
    const resource = replacedResource({
      resourceType: TOPIC,
      resourceName: 'replaced',
      configs: [replacedConfig({ name: 'segment.ms', value: '100' })],
    });
    const request = alterConfigsRequest({ resources: [resource] });
    const { responses } = await any().call(AlterConfigsApi, request);
    expect(responses).toMatchObject([{ errorCode: 0 }]);
    const described = await settingsOf(TOPIC, 'replaced');
    expect(valueIn(described, 'retention.ms')).toBe('604800000');
    expect(valueIn(described, 'segment.ms')).toBe('100');
  });
});

describe('settings of a broker', () => {
  test('have the names that clients of Kafka know, and are told by the broker itself', async () => {
    const [first, second] = clients;
    const described = await settingsOf(BROKER, '1', first);
    expect(valueIn(described, 'num.partitions')).toBe('2');
    expect(valueIn(described, 'default.replication.factor')).toBe('3');
    expect(valueIn(described, 'broker.id')).toBe('1');
    expect(valueIn(described, 'log.retention.hours')).toBe('168');
    expect(valueIn(described, 'listeners')).toBe(`PLAINTEXT://${cluster.kafkaBootstrap[0]}`);
    const readOnly = described.configs.filter((one) => one.readOnly).map(({ name }) => name);
    expect(readOnly).toContain('log.dir');
    expect(readOnly).not.toContain('log.retention.ms');
    expect((await settingsOf(BROKER, '1', second)).errorMessage).toContain(
      'send the request to broker 1',
    );
    expect(valueIn(await settingsOf(GROUP, 'any'), 'consumer.session.timeout.ms')).toBe('45000');
  });

  async function change(
    resourceType: number,
    resourceName: string,
    name: string,
    value: string | null,
  ): Promise<readonly [number | undefined, string | null | undefined]> {
    const configs = [
      alterableConfig({ name, configOperation: value === null ? UNSET : SET, value }),
    ];
    const resources = [alterConfigsResource({ resourceType, resourceName, configs })];
    const request = incrementalAlterConfigsRequest({ resources });
    const [answer] = (await any().call(IncrementalAlterConfigsApi, request)).responses;
    return [answer?.errorCode, answer?.errorMessage];
  }

  /** The source of the setting, then the source and value of each synonym. */
  async function sourcesOf(type: number, resource: string, name: string): Promise<string> {
    const { configs } = await settingsOf(type, resource, clients[0]);
    const entry = configs.find((one) => one.name === name);
    const synonyms = entry?.synonyms.map(({ source, value }) => `${source}=${value}`) ?? [];
    return [entry?.configSource, ...synonyms].join(' ');
  }

  test('take the values that Kafka takes, although the SDK refuses them', async () => {
    expect(await change(BROKER, '1', 'message.max.bytes', '0')).toEqual([0, null]);
    expect(await change(BROKER, '1', 'message.max.bytes', null)).toEqual([0, null]);
    expect((await change(BROKER, '1', 'log.retention.ms', '0'))[1]).toContain('use -1');
  });

  test('change for one broker or all, and show their sources', async () => {
    const name = 'log.retention.bytes';
    await create({ name: 'inheriting' });
    expect(await change(BROKER, '', name, '9223372036854775807')).toEqual([0, null]);
    expect(await sourcesOf(TOPIC, 'inheriting', 'retention.bytes')).toBe('3 3=9223372036854775807');
    expect(await change(BROKER, '1', name, '5000000')).toEqual([0, null]);
    expect(await sourcesOf(BROKER, '1', name)).toBe('2 2=5000000 3=9223372036854775807 5=-1');
    expect((await settingsOf(BROKER, '')).configs).toMatchObject([{ name, configSource: 3 }]);

    expect(await change(BROKER, '1', name, null)).toEqual([0, null]);
    const resources = [replacedResource({ resourceType: BROKER, resourceName: '' })];
    await any().call(AlterConfigsApi, alterConfigsRequest({ resources }));
    expect(await sourcesOf(BROKER, '1', name)).toBe('5 5=-1');
  });

  test('switch the automatic creation of topics', async () => {
    const errorOfNew = async (name: string): Promise<number | undefined> =>
      (await metadataOf([name], { mayCreate: true })).topics[0]?.errorCode;
    await change(BROKER, '', 'auto.create.topics.enable', 'false');
    expect(await errorOfNew('switched')).toBe(numberOf('UNKNOWN_TOPIC_OR_PARTITION'));
    await change(BROKER, '', 'auto.create.topics.enable', null);
    expect(await errorOfNew('switched')).not.toBe(numberOf('UNKNOWN_TOPIC_OR_PARTITION'));
  });

  test('include the level of the root logger', async () => {
    const level = async (): Promise<unknown> =>
      valueIn(await settingsOf(LOGGER, '1', clients[0]), 'root');
    expect(await change(LOGGER, '1', 'root', 'TRACE')).toEqual([0, null]);
    expect(await level()).toBe('DEBUG');
    expect((await change(LOGGER, '1', 'kafka.log', 'WARN'))[0]).toBe(numberOf('INVALID_CONFIG'));
    expect(await change(LOGGER, '1', 'root', null)).toEqual([0, null]);
    expect(await level()).toBe('INFO');
  });

  test('are refused if they need a restart, or name no broker', async () => {
    expect(await change(BROKER, '1', 'broker.rack', 'a')).toEqual([
      numberOf('INVALID_REQUEST'),
      expect.stringContaining('change the configuration of the broker'),
    ]);
    for (const name of ['one', '-1', '9999999999']) {
      expect((await change(BROKER, name, 'log.level', 'warn'))[0]).toBe(
        numberOf('INVALID_REQUEST'),
      );
    }
  });
});

test('clients learn what has settings', async () => {
  await create({ name: 'configured' });
  const names = async (resourceTypes: readonly number[], version: number): Promise<string[]> => {
    const request = listConfigResourcesRequest({ resourceTypes });
    const { configResources } = await any().call(ListConfigResourcesApi, request, version);
    return configResources.map(({ resourceName }) => resourceName);
  };
  expect(await names([TOPIC], 1)).toContain('configured');
  expect(new Set(await names([BROKER], 1))).toEqual(new Set(['1', '2', '3']));
  expect(await names([], 1)).toEqual(expect.arrayContaining(['configured', '3']));
  // This version knows only client metrics.
  expect(await names([], 0)).toEqual([]);
});

describe('the cluster', () => {
  test('is described with its brokers, controllers and logs', async () => {
    const described = await any().call(DescribeClusterApi, describeClusterRequest());
    expect(new Set(described.brokers.map(({ brokerId }) => brokerId))).toEqual(new Set([1, 2, 3]));
    const controllers = await any().call(
      DescribeClusterApi,
      describeClusterRequest({ endpointType: 2 }),
    );
    expect(controllers.errorMessage).toContain('use --bootstrap-server');

    const topics = [
      topicData({
        topicName: '__cluster_metadata',
        partitions: [partitionData({ partitionIndex: 0 })],
      }),
    ];
    const quorum = await any().call(DescribeQuorumApi, describeQuorumRequest({ topics }));
    const [partition] = quorum.topics[0]?.partitions ?? [];
    expect(partition).toMatchObject({ errorCode: 0, leaderId: described.controllerId });
    expect(partition?.currentVoters.map(({ replicaId }) => replicaId).toSorted()).toEqual([
      1, 2, 3,
    ]);
    expect(quorum.nodes.length).toBe(3);

    await create({ name: 'stored', replicationFactor: 3 });
    const logs = await any().call(DescribeLogDirsApi, describeLogDirsRequest({ topics: null }));
    const stored = logs.results[0]?.topics.find(({ name }) => name === 'stored');
    expect(stored?.partitions.length).toBe(2);
  });

  test('gives leadership back to preferred replicas, and never to one that is not in sync', async () => {
    await create({ name: 'led' });
    const elect = (electionType: number, partitions: readonly number[]) => {
      const asked = [topicPartitions({ topic: 'led', partitions })];
      return any().call(
        ElectLeadersApi,
        electLeadersRequest({ electionType, topicPartitions: asked }),
      );
    };
    const preferred = await elect(0, [0, 7]);
    expect(preferred.replicaElectionResults[0]?.partitionResult).toMatchObject([
      { partitionId: 0, errorCode: numberOf('ELECTION_NOT_NEEDED') },
      { partitionId: 7, errorCode: numberOf('UNKNOWN_TOPIC_OR_PARTITION') },
    ]);
    const unclean = await elect(1, [0]);
    expect(unclean.replicaElectionResults[0]?.partitionResult[0]?.errorMessage).toContain(
      'set unclean.leader.election.enable=true',
    );
  });

  test('forgets no broker that runs', async () => {
    const { errorCode, errorMessage } = await any().call(
      UnregisterBrokerApi,
      unregisterBrokerRequest({ brokerId: 2 }),
    );
    expect(errorCode).not.toBe(0);
    expect(errorMessage).toContain('2');
  });
});

test('clients learn which versions work, and old ones can read the answer', async () => {
  const named = { clientSoftwareName: 'test', clientSoftwareVersion: '1.0' };
  for (let version = 0; version <= 4; version++) {
    const request = apiVersionsRequest(named);
    const { errorCode, apiKeys, supportedFeatures } = await any().call(
      ApiVersionsApi,
      request,
      version,
    );
    expect(errorCode).toBe(0);
    expect(apiKeys).toContainEqual({ apiKey: 19, minVersion: 2, maxVersion: 7 });
    const least = { 3: [1, 1, 1], 4: [0, 0, 0] }[version] ?? [];
    const switches = supportedFeatures.filter(({ name }) => name !== 'metadata.version');
    expect(switches.map(({ minVersion }) => minVersion)).toEqual(least);
  }
  const refused = await any().call(ApiVersionsApi, apiVersionsRequest({ clientSoftwareName: '!' }));
  expect(refused.errorCode).toBe(numberOf('INVALID_REQUEST'));
});

test('a missing topic is not created if auto.create.topics.enable is false', async () => {
  const settings = { 'auto.create.topics.enable': false };
  await using single = await startCluster({ brokers: 1, settings });
  const client = await KafkaConnection.open(single.kafkaBootstrap[0] ?? '');
  const topics = [metadataRequestTopic({ name: 'orders' })];
  const response = await client.call(MetadataApi, metadataRequest({ topics }));
  expect(response.topics[0]?.errorCode).toBe(numberOf('UNKNOWN_TOPIC_OR_PARTITION'));
  client.close();
});

test('a broker that is down is shown as such', async () => {
  const assignments = [creatableReplicaAssignment({ partitionIndex: 0, brokerIds: [3, 1, 2] })];
  await create({ name: 'degraded', assignments });
  await cluster.kill(3);
  const client = clients[0];
  if (client === undefined) throw new Error('there are no clients');
  const topics = [metadataRequestTopic({ name: 'degraded' })];
  const { brokers, topics: found } = await until('another leader', async () => {
    const response = await client.call(MetadataApi, metadataRequest({ topics }));
    const leader = response.topics[0]?.partitions[0]?.leaderId;
    return (leader === 1 || leader === 2) && response;
  });
  expect(new Set(brokers.map(({ nodeId }) => nodeId))).toEqual(new Set([1, 2]));
  expect(found[0]?.partitions[0]).toMatchObject({
    errorCode: 0,
    replicaNodes: [3, 1, 2],
    offlineReplicas: [3],
  });
  const described = await client.call(
    DescribeClusterApi,
    describeClusterRequest({ includeFencedBrokers: true }),
  );
  expect(described.brokers.find(({ isFenced }) => isFenced)?.brokerId).toBe(3);
  const asked = [topicPartitions({ topic: 'degraded', partitions: [0] })];
  const elected = await client.call(
    ElectLeadersApi,
    electLeadersRequest({ topicPartitions: asked }),
  );
  expect(elected.replicaElectionResults[0]?.partitionResult).toMatchObject([
    {
      errorCode: numberOf('PREFERRED_LEADER_NOT_AVAILABLE'),
      errorMessage: expect.stringContaining('broker 3'),
    },
  ]);
  const refused = await client.call(UnregisterBrokerApi, unregisterBrokerRequest({ brokerId: 3 }));
  expect(refused.errorMessage).toContain('replica');
});
