import { producerEpoch } from '@relevo/base/ids';
import {
  DescribeProducersApi,
  ListOffsetsApi,
  OffsetForLeaderEpochApi,
} from '@relevo/kafka-protocol/gen/apis';
import {
  describeProducersRequest,
  topicRequest,
} from '@relevo/kafka-protocol/gen/describe-producers-request';
import {
  listOffsetsPartition,
  listOffsetsRequest,
  listOffsetsTopic,
} from '@relevo/kafka-protocol/gen/list-offsets-request';
import type { ListOffsetsPartitionResponse } from '@relevo/kafka-protocol/gen/list-offsets-response';
import {
  offsetForLeaderEpochRequest,
  offsetForLeaderPartition,
  offsetForLeaderTopic,
} from '@relevo/kafka-protocol/gen/offset-for-leader-epoch-request';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { expect, test } from 'vitest';
import { PartitionWorld } from '../../server/test/partitions/partition-world.ts';
import type { TestClient } from '../../server/test/partitions/partition-world.ts';
import { leading, replicated } from '../../server/test/partitions/replicated-world.ts';
import { RecordsClient, codeOf } from './records-client.ts';

async function listed(
  kafka: RecordsClient,
  timestamp: number,
  version = 11,
  name = 'orders',
): Promise<ListOffsetsPartitionResponse> {
  const partitions = [listOffsetsPartition({ timestamp })];
  const request = listOffsetsRequest({ topics: [listOffsetsTopic({ name, partitions })] });
  const response = await kafka.ask(1, ListOffsetsApi, request, version);
  const found = response?.topics[0]?.partitions[0];
  if (found === undefined) throw new Error('there is no response for the partition');
  return found;
}

/** A batch with one record for each of these timestamps. */
function dated({ ports }: TestClient, timestamps: readonly number[]): Uint8Array {
  const builder = new BatchBuilder();
  for (const timestamp of timestamps) builder.append(null, 'x', NO_HEADERS, timestamp);
  return builder.build({}, ports.crc32c);
}

test('offsets are found by place and by time', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const client = await replicated(world, 0);
    const kafka = new RecordsClient(world);
    expect(await listed(kafka, -1)).toMatchObject({ errorCode: 0, offset: 0, leaderEpoch: -1 });
    expect(await listed(kafka, -3)).toMatchObject({ errorCode: 0, offset: -1, timestamp: -1 });
    await client.produce(1, 'orders', dated(client, [100, 900, 300]));
    await client.produce(1, 'orders', dated(client, [500, 400]));
    const cases: [string, number, Partial<ListOffsetsPartitionResponse>][] = [
      ['the end', -1, { offset: 5, timestamp: -1, leaderEpoch: 0 }],
      ['the start', -2, { offset: 0, timestamp: -1, leaderEpoch: 0 }],
      ['the latest time', -3, { offset: 1, timestamp: 900, leaderEpoch: 0 }],
      ['the start on disk', -4, { offset: 0, timestamp: -1 }],
      ['the end elsewhere', -5, { offset: -1, timestamp: -1 }],
      ['a time', 200, { offset: 1, timestamp: 900 }],
      ['a time after all', 901, { offset: -1, timestamp: -1, leaderEpoch: -1 }],
    ];
    for (const [what, timestamp, expected] of cases) {
      expect(await listed(kafka, timestamp), what).toMatchObject({ errorCode: 0, ...expected });
    }
    expect(codeOf(await listed(kafka, -3, 6))).toBe('UNSUPPORTED_VERSION');
    expect(codeOf(await listed(kafka, -9))).toBe('UNSUPPORTED_VERSION');
    expect(codeOf(await listed(kafka, -1, 11, 'ordres'))).toBe('UNKNOWN_TOPIC_OR_PARTITION');
  });
});

test('a consumer learns where leader epochs end, and where its records diverge', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const client = await replicated(world, 1, 3);
    const kafka = new RecordsClient(world);
    // The leadership moves on.
    world.fence(1);
    world.unfence(1);
    const { leader } = world.state('orders');
    await leading(world, leader);
    await client.produce(leader, 'orders', ['a', 'b']);
    const endOf = async (leaderEpoch: number): Promise<unknown> => {
      const partitions = [offsetForLeaderPartition({ leaderEpoch })];
      const topics = [offsetForLeaderTopic({ topic: 'orders', partitions })];
      const response = await kafka.ask(
        ...([leader, OffsetForLeaderEpochApi, offsetForLeaderEpochRequest({ topics })] as const),
      );
      const { errorCode, leaderEpoch: epoch, endOffset } = response?.topics[0]?.partitions[0] ?? {};
      return { errorCode, epoch, endOffset };
    };
    const current = world.state('orders').leaderEpoch;
    expect(await endOf(0)).toEqual({ errorCode: 0, epoch: 0, endOffset: 3 });
    expect(await endOf(current)).toEqual({ errorCode: 0, epoch: current, endOffset: 5 });
    expect(await endOf(current + 1)).toEqual({ errorCode: 0, epoch: -1, endOffset: -1 });
    const at = { fetchOffset: 4, lastFetchedEpoch: 0 };
    const { divergingEpoch, values } = await kafka.fetchOne(leader, 'orders', at);
    expect([divergingEpoch, values]).toEqual([{ epoch: 0, endOffset: 3 }, []]);
  });
});

test('the producers of a partition are listed with their last sequence', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const client = await replicated(world, 1);
    const kafka = new RecordsClient(world);
    const { producerId } = await client.producer(1);
    const options = { producerId, producerEpoch: producerEpoch(2), baseSequence: 0 };
    await client.produce(1, 'orders', client.batch(['a', 'b'], options));
    const orders = topicRequest({ name: 'orders', partitionIndexes: [0, 4, 0] });
    // Repeats are left out.
    const topics = [orders, orders];
    const request = describeProducersRequest({ topics });
    const response = await kafka.ask(1, DescribeProducersApi, request);
    expect(response?.topics).toHaveLength(1);
    expect(response?.topics[0]?.partitions).toMatchObject([
      { errorCode: 0, activeProducers: [{ producerId, producerEpoch: 2, lastSequence: 1 }] },
      { errorCode: 3, errorMessage: expect.stringContaining('"orders" has partitions 0 to 0') },
    ]);
  });
});
