/** Clients of the Kafka protocol that reach only one broker: a port of the host leads to it, as with `docker run -p`. */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ProducerEpoch, ProducerId } from '@relevo/base/ids';
import { Relevo } from '@relevo/client';
import {
  FetchApi,
  ApiVersionsApi,
  DeleteGroupsApi,
  FindCoordinatorApi,
  InitProducerIdApi,
  ListGroupsApi,
  ListOffsetsApi,
  MetadataApi,
  OffsetCommitApi,
  OffsetFetchApi,
  ProduceApi,
  TxnOffsetCommitApi,
} from '@relevo/kafka-protocol/gen/apis';
import { apiVersionsRequest } from '@relevo/kafka-protocol/gen/api-versions-request';
import { fetchPartition, fetchRequest, fetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import { listGroupsRequest } from '@relevo/kafka-protocol/gen/list-groups-request';
import {
  listOffsetsPartition,
  listOffsetsRequest,
  listOffsetsTopic,
} from '@relevo/kafka-protocol/gen/list-offsets-request';
import { metadataRequest, metadataRequestTopic } from '@relevo/kafka-protocol/gen/metadata-request';
import {
  offsetCommitRequest,
  offsetCommitRequestPartition,
  offsetCommitRequestTopic,
} from '@relevo/kafka-protocol/gen/offset-commit-request';
import {
  offsetFetchRequest,
  offsetFetchRequestGroup,
} from '@relevo/kafka-protocol/gen/offset-fetch-request';
import {
  partitionProduceData,
  produceRequest,
  topicProduceData,
} from '@relevo/kafka-protocol/gen/produce-request';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { batchSizeAt } from '@relevo/record/batch-header';
import { decodeRecords } from '@relevo/record/records';
import { crc32c } from '@relevo/runtime/crc32c';
import { startCluster } from '@relevo/testing';
import type { TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { until } from '../../lib/wait.ts';

const TOPIC = 'orders';
const PARTITIONS = [0, 1, 2, 3, 4, 5];

/** Passes bytes on to broker 1. */
const port = createServer((socket) => {
  const [host = '', target] = cluster.kafkaBootstrap[0]?.split(':') ?? [];
  const inner = connect(Number(target), host);
  for (const [from, to] of [
    [socket, inner],
    [inner, socket],
  ] as const) {
    from.pipe(to);
    from.on('error', () => undefined).once('close', () => to.destroy());
  }
});
const open = new Set<Socket>();
port.on('connection', (socket: Socket) => open.add(socket));

let cluster: TestCluster;
let relevo: Relevo;
let address: string;

beforeAll(async () => {
  await once(port.listen(0, '127.0.0.1'), 'listening');
  address = `127.0.0.1:${(port.address() as AddressInfo).port}`;
  cluster = await startCluster({ settings: { 'kafka.proxy': address } });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  await relevo.admin.createTopic({ topic: TOPIC, partitions: PARTITIONS.length });
});
afterAll(async () => {
  await relevo?.close();
  await cluster?.stop();
  for (const socket of open) socket.destroy();
  port.close();
});

const batchOf = (
  value: string,
  producer: { id: number; epoch: number },
  sequence: number,
): Uint8Array => {
  const builder = new BatchBuilder();
  builder.append(null, value, NO_HEADERS, Date.now());
  return builder.build(
    {
      producerId: producer.id as ProducerId,
      producerEpoch: producer.epoch as ProducerEpoch,
      baseSequence: sequence,
    },
    crc32c,
  );
};

const valuesIn = (bytes: Uint8Array): string[] => {
  const values: string[] = [];
  for (let at = 0; at < bytes.length; at += batchSizeAt(bytes, at)) {
    values.push(
      ...decodeRecords(bytes, at).map(({ value }) => Buffer.from(value ?? []).toString()),
    );
  }
  return values;
};

test('see a cluster of one broker', async () => {
  const client = await KafkaConnection.open(address);
  const asked = metadataRequest({ topics: [metadataRequestTopic({ name: TOPIC })] });
  const { brokers, controllerId, topics } = await client.call(MetadataApi, asked);
  const [host, at] = address.split(':');
  expect(brokers).toEqual([{ nodeId: 1, host, port: Number(at), rack: null }]);
  expect(controllerId).toBe(1);
  expect(topics[0]?.partitions.map(({ leaderId }) => leaderId)).toEqual(PARTITIONS.map(() => 1));
  expect(topics[0]?.partitions[0]).toMatchObject({
    replicaNodes: [1],
    isrNodes: [1],
    errorCode: 0,
  });
  client.close();
});

async function versionsAt(at: string, expected = {}) {
  const client = await KafkaConnection.open(at);
  onTestFinished(() => client.close());
  const named = { clientSoftwareName: 'test', clientSoftwareVersion: '1', ...expected };
  const { errorCode, apiKeys } = await client.call(ApiVersionsApi, apiVersionsRequest(named), 5);
  const maxOf = ({ key }) => apiKeys.find(({ apiKey }) => apiKey === key)?.maxVersion;
  return errorCode || [TxnOffsetCommitApi, DeleteGroupsApi].map(maxOf);
}

test('are not sent back to their bootstrap, whichever broker they reach', async () => {
  const { clusterId } = await relevo.admin.describeCluster();
  for (const kafkaAddress of cluster.kafkaBootstrap) {
    expect(await versionsAt(kafkaAddress, { clusterId, nodeId: 1 })).toEqual([6, 3]);
    expect(await versionsAt(kafkaAddress, { clusterId, nodeId: 2 })).toBe(129);
  }
});

test('are offered only what a broker of 0.5 can be asked, until the level has risen', async () => {
  const settings = { 'kafka.proxy': address, 'metadata.version.max': 22 };
  const held = await startCluster({ brokers: 1, settings });
  onTestFinished(() => held.stop());
  expect(await versionsAt(held.kafkaBootstrap[0])).toEqual([5, 2]);
});

test('write and read all partitions, each record once, although leaders die', async () => {
  const client = await KafkaConnection.open(address);
  const { producerId: id, producerEpoch: epoch } = await client.call(
    InitProducerIdApi,
    initProducerIdRequest({ transactionalId: null, producerId: -1, producerEpoch: -1 }),
  );
  let isDone = false;
  const written = PARTITIONS.map((): string[] => []);
  const errors = new Set<number>();
  /** One request has a batch for each partition. Those that fail are sent again, as clients do. */
  const writing = (async () => {
    let unwritten = [...PARTITIONS];
    for (let round = 0; !isDone || unwritten.length < PARTITIONS.length;) {
      const partitionData = unwritten.map((index) =>
        partitionProduceData({
          index,
          records: batchOf(`${index}-${round}`, { id, epoch }, round),
        }),
      );
      const request = produceRequest({
        transactionalId: null,
        acks: -1,
        timeoutMs: 10_000,
        topicData: [topicProduceData({ name: TOPIC, partitionData })],
      });
      const { responses } = await client.call(ProduceApi, request, 12);
      const results = responses.flatMap(({ partitionResponses }) => partitionResponses);
      expect(new Set(results.map(({ index }) => index))).toEqual(new Set(unwritten));
      for (const { index, errorCode, currentLeader } of results) {
        if (errorCode === 0) written[index]?.push(`${index}-${round}`);
        else {
          errors.add(errorCode);
          expect([-1, 1]).toContain(currentLeader.leaderId);
        }
      }
      unwritten = results.filter(({ errorCode }) => errorCode !== 0).map(({ index }) => index);
      if (unwritten.length > 0) continue;
      unwritten = [...PARTITIONS];
      round += 1;
    }
  })();
  for (const killed of [2, 3]) {
    const before = written.map(({ length }) => length);
    await until('some records', () =>
      written.every(({ length }, at) => length > (before[at] ?? 0) + 5),
    );
    await cluster.kill(killed);
    const since = written.map(({ length }) => length);
    await until('records of all partitions after the kill', () =>
      written.every(({ length }, at) => length > (since[at] ?? 0) + 5),
    );
    await cluster.restart(killed);
  }
  isDone = true;
  await writing;
  // Clients repeat requests with these errors.
  for (const error of errors) {
    expect(Object.values(ERROR_CODE_TABLE).find(({ number }) => number === error)?.retriable).toBe(
      true,
    );
  }
  const read = PARTITIONS.map((): string[] => []);
  const offsets = PARTITIONS.map(() => 0);
  await until('all records', async () => {
    const partitions = PARTITIONS.map((partition) =>
      fetchPartition({ partition, fetchOffset: offsets[partition] ?? 0, partitionMaxBytes: 2000 }),
    );
    const request = fetchRequest({
      maxWaitMs: 500,
      minBytes: 1,
      maxBytes: 2 ** 20,
      topics: [fetchTopic({ topic: TOPIC, partitions })],
    });
    const { responses } = await client.call(FetchApi, request, 12);
    const found = responses.flatMap((topic) => topic.partitions);
    expect(found).toHaveLength(PARTITIONS.length);
    for (const { partitionIndex, records } of found) {
      const values = valuesIn(records ?? new Uint8Array(0));
      read[partitionIndex]?.push(...values);
      offsets[partitionIndex] = (offsets[partitionIndex] ?? 0) + values.length;
    }
    return read.every(({ length }, at) => length >= (written[at]?.length ?? 0));
  });
  expect(read).toEqual(written);
  const latest = listOffsetsRequest({
    topics: [
      listOffsetsTopic({
        name: TOPIC,
        partitions: PARTITIONS.map((partitionIndex) =>
          listOffsetsPartition({ partitionIndex, timestamp: -1 }),
        ),
      }),
    ],
  });
  const { topics } = await client.call(ListOffsetsApi, latest, 7);
  const ends = topics
    .flatMap(({ partitions }) => partitions)
    .toSorted((a, b) => a.partitionIndex - b.partitionIndex);
  expect(ends.map(({ offset }) => offset)).toEqual(offsets);
  client.close();
}, 60_000);

test('a fetch that waits returns as soon as any leader has a record', async () => {
  const client = await KafkaConnection.open(address);
  await relevo.admin.createTopic({ topic: 'quiet', partitions: PARTITIONS.length });
  for (const partition of PARTITIONS) {
    const topics = [
      fetchTopic({
        topic: 'quiet',
        partitions: PARTITIONS.map((one) =>
          fetchPartition({
            partition: one,
            fetchOffset: one < partition ? 1 : 0,
            partitionMaxBytes: 2000,
          }),
        ),
      }),
    ];
    const request = fetchRequest({ maxWaitMs: 25_000, minBytes: 1, maxBytes: 2 ** 20, topics });
    const fetched = client.call(FetchApi, request, 12);
    await relevo.producer().send({ topic: 'quiet', partition, value: `to ${partition}` });
    const found = (await fetched).responses.flatMap(({ partitions }) => partitions);
    expect(found).toHaveLength(PARTITIONS.length);
    expect(found.flatMap(({ records }) => valuesIn(records ?? new Uint8Array(0)))).toEqual([
      `to ${partition}`,
    ]);
  }
  client.close();
}, 20_000);

test('take this broker for the coordinator of all groups', async () => {
  const client = await KafkaConnection.open(address);
  const names = ['a', 'b', 'c', 'd', 'e', 'f'];
  const found = await until('the coordinators', async () => {
    const request = findCoordinatorRequest({ keyType: 0, coordinatorKeys: names });
    const { coordinators } = await client.call(FindCoordinatorApi, request);
    return coordinators.every(({ errorCode }) => errorCode === 0) && coordinators;
  });
  expect(found.map(({ nodeId, host, port: at }) => [nodeId, `${host}:${at}`])).toEqual(
    names.map(() => [1, address]),
  );
  for (const [committedOffset, groupId] of names.entries()) {
    await until('the commit', async () => {
      const partitions = [offsetCommitRequestPartition({ partitionIndex: 0, committedOffset })];
      const request = offsetCommitRequest({
        groupId,
        generationIdOrMemberEpoch: -1,
        memberId: '',
        topics: [offsetCommitRequestTopic({ name: TOPIC, partitions })],
      });
      const { topics } = await client.call(OffsetCommitApi, request, 8);
      return topics[0]?.partitions[0]?.errorCode === 0;
    });
  }
  const asked = names.map((groupId) => offsetFetchRequestGroup({ groupId, topics: null }));
  const { groups } = await client.call(OffsetFetchApi, offsetFetchRequest({ groups: asked }), 8);
  const committed = groups.map(({ groupId, topics }) => [
    groupId,
    topics[0]?.partitions[0]?.committedOffset,
  ]);
  expect(Object.fromEntries(committed)).toEqual(
    Object.fromEntries(names.map((name, at) => [name, at])),
  );
  const listed = await client.call(ListGroupsApi, listGroupsRequest({}));
  expect(listed.groups.map(({ groupId }) => groupId).toSorted()).toEqual(names);
  client.close();
}, 30_000);
