/** What widespread Kafka clients do and rely on, as raw requests: at the leader, and through `kafka.proxy`. */
import { ZERO_UUID, producerEpoch, producerId } from '@relevo/base/ids';
import { Relevo } from '@relevo/client';
import { requestFrame } from '@relevo/kafka-protocol/frames';
import {
  ApiVersionsApi,
  DescribeTopicPartitionsApi,
  FetchApi,
  FindCoordinatorApi,
  InitProducerIdApi,
  JoinGroupApi,
  MetadataApi,
  OffsetCommitApi,
  OffsetFetchApi,
  ProduceApi,
} from '@relevo/kafka-protocol/gen/apis';
import { describeTopicPartitionsRequest } from '@relevo/kafka-protocol/gen/describe-topic-partitions-request';
import { fetchPartition, fetchRequest, fetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import { joinGroupRequest } from '@relevo/kafka-protocol/gen/join-group-request';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import type { MetadataRequestTopic } from '@relevo/kafka-protocol/gen/metadata-request';
import {
  offsetCommitRequest,
  offsetCommitRequestPartition,
} from '@relevo/kafka-protocol/gen/offset-commit-request';
import { offsetFetchRequest } from '@relevo/kafka-protocol/gen/offset-fetch-request';
import { produceRequest, topicProduceData } from '@relevo/kafka-protocol/gen/produce-request';
import type { ProduceRequest } from '@relevo/kafka-protocol/gen/produce-request';
import type { MessageCodec } from '@relevo/kafka-protocol/wire';
import { kafkaErrorCode } from '@relevo/kafka-server/error-numbers';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { MAX_TIMESTAMP_AT, offsetAfterBatchAt, writeCrc } from '@relevo/record/batch-header';
import { decodeRecords } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import { crc32c } from '@relevo/runtime/crc32c';
import { startCluster } from '@relevo/testing';
import type { TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { until } from '../../lib/wait.ts';

/** The last version with the names of topics. */
const BY_NAME = 12;

type Pair = readonly [key: string, value: string | null];

function producing(
  name: string,
  records: readonly Pair[],
  { acks = -1, id = -1, sequence = -1 } = {},
): ProduceRequest {
  const builder = new BatchBuilder();
  for (const [key, value] of records) builder.append(key, value, NO_HEADERS, Date.now());
  const numbers = { producerId: producerId(id), producerEpoch: producerEpoch(0) };
  const batch = builder.build(id < 0 ? {} : { ...numbers, baseSequence: sequence }, crc32c);
  const topicData = [topicProduceData({ name, partitionData: [{ index: 0, records: batch }] })];
  return produceRequest({ transactionalId: null, acks, timeoutMs: 10_000, topicData });
}

const frameOf = <Request>(
  { key, request }: { readonly key: number; readonly request: MessageCodec<Request> },
  message: Request,
): Uint8Array =>
  requestFrame(request, message, { apiKey: key, version: BY_NAME, correlationId: 0, clientId: '' });

const fetching = (topic: string, fetchOffset: number, partitionMaxBytes = 2 ** 20) =>
  fetchRequest({
    topics: [
      fetchTopic({ topic, partitions: [fetchPartition({ fetchOffset, partitionMaxBytes })] }),
    ],
  });

describe.each([
  ['at the leader', {}],
  // Clients are only told this address. The tests dial brokers themselves.
  ['through kafka.proxy', { 'kafka.proxy': 'localhost:19999' }],
])('%s', (_, proxy) => {
  let cluster: TestCluster;
  let relevo: Relevo;
  beforeAll(async () => {
    cluster = await startCluster({ settings: { ...proxy, 'log.cleaner.backoff.ms': 100 } });
    relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  });
  afterAll(async () => {
    await relevo?.close();
    await cluster?.stop();
  });

  async function open(broker: number): Promise<KafkaConnection> {
    const client = await KafkaConnection.open(cluster.kafkaBootstrap[broker - 1] ?? '');
    onTestFinished(() => client.close());
    return client;
  }

  /** A connection that can read a new topic. A proxy is not its leader. */
  async function withTopic(topic: string, config = {}): Promise<KafkaConnection> {
    await relevo.admin.createTopic({ topic, partitions: 1, config });
    const leader = await cluster.partitionLeader(topic, 0);
    const client = await open('kafka.proxy' in proxy ? (leader % 3) + 1 : leader);
    await until('the topic', async () => {
      const { responses } = await client.call(FetchApi, fetching(topic, 0), BY_NAME);
      return responses[0]?.partitions[0]?.errorCode === 0;
    });
    return client;
  }

  const write = (client: KafkaConnection, request: ProduceRequest): Promise<unknown> =>
    until('the batch to be stored', async () => {
      const { responses } = await client.call(ProduceApi, request, BY_NAME);
      return responses[0]?.partitionResponses[0]?.errorCode === 0;
    });

  const endOf = async (topic: string): Promise<number | undefined> =>
    (await relevo.admin.listOffsets({ topic, at: 'latest' }))[0]?.offset;

  /** How often all brokers together have used a workaround. */
  async function uses(workaround: string): Promise<number> {
    let sum = 0;
    for (const url of cluster.httpUrls) {
      const metrics = await (await fetch(`${url}/metrics`)).text();
      sum += Number(new RegExp(`workaround="${workaround}"} (\\d+)`).exec(metrics)[1]);
    }
    return sum;
  }

  const introduce = (client: KafkaConnection, name: string, version = 3, release = '1') =>
    client.call(
      ApiVersionsApi,
      { clientSoftwareName: name, clientSoftwareVersion: release },
      version,
    );

  const fetchOffsets = (client: KafkaConnection) =>
    client.call(OffsetFetchApi, offsetFetchRequest({ groupId: 'g', topics: null }), 7);

  /** The subscription has no topics, and then the fields `rest`. */
  function join(client: KafkaConnection, version: number, rest: string) {
    const metadata = Buffer.from(`000${version}00000000ffffffff${rest}`, 'hex');
    const protocols = [{ name: 'range', metadata }];
    return client.call(
      JoinGroupApi,
      joinGroupRequest({ groupId: 'j', protocolType: 'consumer', protocols }),
    );
  }

  /** Each sends a request that needs the workaround, or a similar one that does not. */
  const REQUESTS: Record<string, (client: KafkaConnection, needs: boolean) => Promise<unknown>> = {
    async produce_v0(client, needs) {
      const { apiKeys } = await introduce(client, needs ? 'librdkafka' : 'kgo');
      expect(apiKeys[0]).toMatchObject({ apiKey: ProduceApi.key, minVersion: 0 });
    },
    async feature_level(client, needs) {
      const { supportedFeatures } = await introduce(client, 'apache-kafka-java', needs ? 3 : 4);
      expect(supportedFeatures[0].minVersion).toBe(needs ? 1 : 0);
    },
    async offset_fetch_anywhere(client, needs) {
      await introduce(client, needs ? 'confluent-kafka-go' : 'kgo');
      await fetchOffsets(client);
    },
    async sequence_gap(client, needs) {
      await introduce(client, 'librdkafka');
      const { producerId: id } = await until('a producer id', async () => {
        const answer = await client.call(InitProducerIdApi, initProducerIdRequest());
        return answer.errorCode === 0 && answer;
      });
      const batch = (topic: string, sequence: number) =>
        producing(topic, [['k', 'v']], { id, sequence });
      await write(
        await open(await cluster.partitionLeader('sequence_gap', 0)),
        batch('sequence_gap', 0),
      );
      if (needs) await client.call(ProduceApi, batch('unknown', 1), BY_NAME);
      const { responses } = await client.call(ProduceApi, batch('sequence_gap', 2), BY_NAME);
      expect(responses[0].partitionResponses[0].errorCode).toBe(
        kafkaErrorCode(needs ? 'NOT_ENOUGH_REPLICAS' : 'OUT_OF_ORDER_SEQUENCE_NUMBER'),
      );
      const transactional = { ...batch('sequence_gap', 2), transactionalId: 't' };
      const refused = await client.call(ProduceApi, transactional, BY_NAME);
      expect(refused.responses[0].partitionResponses[0].errorCode).toBe(
        kafkaErrorCode('OUT_OF_ORDER_SEQUENCE_NUMBER'),
      );
    },
    short_subscription: (client, needs) => join(client, 1, needs ? '' : '00000000'),
    empty_rack: (client, needs) => join(client, 3, `00000000ffffffff${needs ? '0000' : 'ffff'}`),
    negative_offset(client, needs) {
      const partitions = [offsetCommitRequestPartition({ committedOffset: needs ? -2 : 0 })];
      const topics = [{ name: 'negative_offset', topicId: ZERO_UUID, partitions }];
      return client.call(OffsetCommitApi, offsetCommitRequest({ groupId: 'g', topics }), 5);
    },
    max_timestamp(client, needs) {
      const request = producing('max_timestamp', [['k', 'v']]);
      const batch = request.topicData[0].partitionData[0].records;
      if (needs) batch.fill(0xff, MAX_TIMESTAMP_AT, MAX_TIMESTAMP_AT + 8);
      writeCrc(batch, 0, batch.length, crc32c);
      return write(client, request);
    },
  };

  test.each(Object.entries(REQUESTS))(
    'the workaround %s is counted when it is needed',
    async (name, send) => {
      const client = await withTopic(name);
      const before = await uses(name);
      await send(client, false);
      expect(await uses(name)).toBe(before);
      await send(client, true);
      expect(await uses(name)).toBeGreaterThan(before);
    },
  );

  test('any broker answers the OffsetFetch of a framework that renames librdkafka', async () => {
    for (const broker of [1, 2, 3]) {
      const client = await open(broker);
      await client.call(FindCoordinatorApi, findCoordinatorRequest({ coordinatorKeys: ['g'] }));
      await introduce(client, 'karafka', 3, 'v2.4.0-rdkafka-ruby-v0.17.0-librdkafka-v2.5.0');
      await until('the offsets', async () => (await fetchOffsets(client)).errorCode === 0, {
        deadlineMs: 20_000,
      });
    }
  });

  test('Metadata finds a topic by its id, whatever name comes with it', async () => {
    const client = await withTopic('by-id');
    const ask = async (...topics: MetadataRequestTopic[]) =>
      (await client.call(MetadataApi, metadataRequest({ topics }))).topics;
    const [found] = await ask({ name: 'by-id', topicId: ZERO_UUID });
    const topicId = found?.topicId ?? '';
    const unknown = 'AAAAAAAAAAAAAAAAAAAAAg';
    for (const name of ['', null, 'another']) {
      expect(await ask({ name, topicId }, { name, topicId: unknown })).toMatchObject([
        { errorCode: 0, name: 'by-id', topicId },
        { errorCode: kafkaErrorCode('UNKNOWN_TOPIC_ID'), name: null, topicId: unknown },
      ]);
    }
  });

  test.each([
    ['Metadata', MetadataApi, metadataRequest({ topics: [] })],
    ['FindCoordinator', FindCoordinatorApi, findCoordinatorRequest({ coordinatorKeys: ['g'] })],
  ])('%s does not wait behind a fetch, which returns what there is', async (topic, api, lookup) => {
    const client = await withTopic(topic);
    await write(client, producing(topic, [['a', 'too few bytes']]));
    const waiting = { ...fetching(topic, 0), minBytes: 10_000, maxWaitMs: 30_000 };
    const before = await uses('interrupted_fetch');
    const fetched = client.call(FetchApi, waiting, BY_NAME);
    let isAnswered = false;
    void client.call(api, lookup).then(() => (isAnswered = true));
    await until('the answer', () => isAnswered, { deadlineMs: waiting.maxWaitMs - 5000 });
    const [partition] = (await fetched).responses[0].partitions;
    expect(partition).toMatchObject({ errorCode: 0, highWatermark: 1 });
    expect(Buffer.from(partition.records).toString()).toContain('too few bytes');
    expect(await uses('interrupted_fetch')).toBe(before + 1);
  });

  test('a fetch has no batch that compaction has emptied, but for the last of the log', async () => {
    const topic = 'compacted';
    const client = await withTopic(topic, {
      'cleanup.policy': 'compact',
      'segment.bytes': '65536',
      'delete.retention.ms': '0',
      'max.compaction.lag.ms': '1',
    });
    /** The keys in each batch of each response. */
    const read = async (maxBytes: number): Promise<string[][]> => {
      const all: string[][] = [];
      for (let offset = 0; ;) {
        const { responses } = await client.call(
          FetchApi,
          fetching(topic, offset, maxBytes),
          BY_NAME,
        );
        const bytes = responses[0]?.partitions[0]?.records ?? new Uint8Array(0);
        if (bytes.length === 0) return all;
        const batches = [...batchesOf(bytes)].map(({ at }) => {
          offset = offsetAfterBatchAt(bytes, at);
          return decodeRecords(bytes, at).map(({ key }) => Buffer.from(key ?? []).toString());
        });
        all.push(batches.map((keys) => keys.join()));
      }
    };
    // Compaction keeps the headers of an idempotent producer's last batches.
    let sequence = 0;
    expect(await uses('empty_batches')).toBe(0);
    const put = async (...records: Pair[]): Promise<void> => {
      await write(client, producing(topic, records, { id: 1, sequence }));
      sequence += records.length;
    };
    await put(['a', 'old'], ['b', 'kept']);
    await put(['a', 'x'.repeat(70_000)]);
    await put(['a', null]);
    await until('compaction', async () => !(await read(2 ** 20)).join().includes('a'));
    // The last one takes the consumer's position to the end.
    for (const maxBytes of [1, 2 ** 20]) expect(await read(maxBytes)).toEqual([['b'], ['']]);
    // kafka-go cannot read it, and waits for a record instead.
    const waiting = client.call(
      FetchApi,
      { ...fetching(topic, 2), minBytes: 1, maxWaitMs: 30_000 },
      10,
    );
    await relevo.producer().send({ topic, key: 'z', value: 'new' });
    const records = (await waiting).responses[0]?.partitions[0]?.records ?? new Uint8Array(0);
    expect(decodeRecords(records, 0)).toMatchObject([{ offset: 4 }]);
    for (const maxBytes of [1, 2 ** 20]) expect((await read(maxBytes)).flat()).toEqual(['b', 'z']);
    expect(await uses('empty_batches')).toBeGreaterThan(0);
  });

  test.each([
    ['Relevo', 5_000_000 * 2 ** 21 + 12_345],
    ['Kafka', 0],
  ])('a producer goes on with the id that an earlier cluster of %s gave it', async (kind, id) => {
    const topic = `after-${kind}`;
    const client = await withTopic(topic);
    for (const sequence of [7, 8, 8]) {
      await write(client, producing(topic, [['k', 'v']], { id, sequence }));
    }
    expect(await endOf(topic)).toBe(2);
  });

  test.each([
    ['Metadata', 10],
    ['Metadata', 20_000],
    ['Fetch', 10],
  ])(
    'acks=0: all that was sent around %s before a close is stored (%i bytes)',
    async (api, size) => {
      const topic = `closed-${api}-${size}`;
      const { socket } = await withTopic(topic);
      const request = producing(topic, [['k', 'x'.repeat(size)]], { acks: 0 });
      const ten = Array.from({ length: 10 }, () => frameOf(ProduceApi, request));
      const between =
        api === 'Metadata'
          ? frameOf(MetadataApi, metadataRequest({ topics: null }))
          : frameOf(FetchApi, { ...fetching(topic, 10), minBytes: 1, maxWaitMs: 600_000 });
      socket.end(Buffer.concat([...ten, between, ...ten]));
      await until('20 records', async () => (await endOf(topic)) === 20, { deadlineMs: 20_000 });
    },
  );

  test('while all brokers start, a list of all topics waits until it is right', async () => {
    await withTopic('existing');
    for (const id of [1, 2, 3]) await cluster.kill(id);
    const first = cluster.restart(1);
    const [one, other] = [await until('a listener', () => open(1)), await open(1)];
    // A broker that takes too long disconnects, and clients ask again.
    const lists = [
      one.call(MetadataApi, metadataRequest({ topics: null })),
      other.call(
        DescribeTopicPartitionsApi,
        describeTopicPartitionsRequest({ responsePartitionLimit: 100 }),
      ),
    ].map((asked) =>
      asked.then(
        ({ topics }) => topics.some(({ name }) => name === 'existing'),
        () => 'disconnected',
      ),
    );
    await Promise.all([first, cluster.restart(2), cluster.restart(3)]);
    expect(await Promise.all(lists)).not.toContain(false);
  });
});
