import { ApiError } from '@relevo/base/errors';
import { producerEpoch } from '@relevo/base/ids';
import { SILENT_LOGGER } from '@relevo/base/ports';
import { InitProducerIdApi } from '@relevo/kafka-protocol/gen/apis';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import type { InitProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import type { InitProducerIdResponse } from '@relevo/kafka-protocol/gen/init-producer-id-response';
import type { ProduceResponse } from '@relevo/kafka-protocol/gen/produce-response';
import { CRC_AT, MAGIC_AT, patchMaxTimestamp, readBatchHeader } from '@relevo/record/batch-header';
import { kafkaInitProducerIdApi } from '#compiled/apis/22-init-producer-id';
import { describe, expect, test } from 'vitest';
import { PartitionWorld } from '../../server/test/partitions/partition-world.ts';
import type { TestClient } from '../../server/test/partitions/partition-world.ts';
import { ask } from './group-world.ts';
import { NO_TRANSACTIONS, RecordsClient, UNKNOWN_ID, codeOf } from './records-client.ts';

type Scenario = (kafka: RecordsClient, client: TestClient, world: PartitionWorld) => Promise<void>;

/** Runs a scenario with the topic `orders` on broker 1. */
async function withOrders(
  scenario: Scenario,
  config: Readonly<Record<string, string>> = {},
): Promise<void> {
  const world = new PartitionWorld();
  await world.run(async () => {
    await world.boot(1, 2);
    world.upgrade();
    world.createTopic('orders', [[1]], config);
    world.createTopic('elsewhere', [[2]]);
    await world.world.until(
      'both brokers lead',
      () => [1, 2].every((id) => world.broker(id).manager.status().leading === 1),
      1000,
    );
    await scenario(new RecordsClient(world), await world.client(), world);
  });
}

describe('a batch from a Kafka producer', () => {
  test('is acknowledged with its offset, and read back unchanged, in every version', () =>
    withOrders(async (kafka, client) => {
      for (let version = 3; version <= 13; version++) {
        const offset = 2 * (version - 3);
        const answer = await kafka.produce(1, 'orders', client.batch(['a', 'b']), {}, version);
        expect(answer).toMatchObject({ errorCode: 0, baseOffset: offset, logAppendTimeMs: -1 });
        const found = await kafka.fetchOne(1, 'orders', { fetchOffset: offset }, {}, version + 1);
        expect([found.errorCode, found.highWatermark, found.values]).toEqual([
          0,
          offset + 2,
          ['a', 'b'],
        ]);
      }
    }));

  test('stays compressed as it is', () =>
    withOrders(async (kafka, client) => {
      const sent = client.compressedBatch(['a', 'b', 'c']);
      const copy = sent.slice();
      expect(codeOf(await kafka.produce(1, 'orders', sent))).toBe('NONE');
      const { records } = await kafka.fetchOne(1, 'orders');
      expect([...(records ?? [])].slice(MAGIC_AT)).toEqual([...copy.subarray(MAGIC_AT)]);
    }));

  test('with a maximum timestamp that no record has is accepted, compressed or not', () =>
    withOrders(async (kafka, client) => {
      for (const batch of [client.batch(['a']), client.compressedBatch(['b'])]) {
        const { maxTimestamp } = readBatchHeader(batch);
        patchMaxTimestamp(batch, 0, maxTimestamp + 1000, client.ports.crc32c);
        const { baseOffset } = await kafka.produce(1, 'orders', batch);
        const found = await kafka.fetchOne(1, 'orders', { fetchOffset: baseOffset });
        expect(readBatchHeader(found.records ?? batch).maxTimestamp).toBe(maxTimestamp);
        expect(found.values).toHaveLength(1);
      }
    }));

  test('gets the time of the broker if the topic says so', () =>
    withOrders(
      async (kafka, client, world) => {
        const startMs = world.broker(1).ports.clock.wallMs();
        const { logAppendTimeMs } = await kafka.produce(1, 'orders', client.batch(['a']));
        expect(logAppendTimeMs).toBeGreaterThanOrEqual(startMs);
      },
      { 'message.timestamp.type': 'LogAppendTime' },
    ));

  test('has no response with acks=0, and an error then ends the connection', () =>
    withOrders(async (kafka, client) => {
      const topicData = (partition: number): Parameters<RecordsClient['produceAll']>[1] => ({
        acks: 0,
        topicData: [
          {
            name: 'orders',
            topicId: UNKNOWN_ID,
            partitionData: [{ index: partition, records: client.batch(['a']) }],
          },
        ],
      });
      expect(await kafka.produceAll(1, topicData(0), 9)).toBeUndefined();
      expect(kafka.closed).toEqual([]);
      expect((await kafka.fetchOne(1, 'orders')).values).toEqual(['a']);
      expect(await kafka.produceAll(1, topicData(7), 9)).toBeUndefined();
      expect(kafka.closed).toEqual([expect.stringContaining('"orders" has partitions 0 to 0')]);
    }));
});

describe('a produce from a Kafka client is refused, with a message that says what to do,', () => {
  test('also if it repeats a long name for many partitions: the response stays small', () =>
    withOrders(async (kafka) => {
      const ask = async (partitions: number): Promise<ProduceResponse | undefined> => {
        const partitionData = Array.from({ length: partitions }, (_, index) => ({
          index,
          records: null,
        }));
        const name = 'x'.repeat(30_000);
        return kafka.produceAll(1, { topicData: [{ name, topicId: '', partitionData }] }, 12);
      };
      const [topic] = (await ask(2))?.responses ?? [];
      for (const { errorMessage } of topic?.partitionResponses ?? []) {
        expect(errorMessage?.length).toBeLessThan(1100);
      }
      expect(topic?.partitionResponses).toHaveLength(2);
      expect(await ask(20_001)).toBeUndefined();
      expect(kafka.closed).toEqual([expect.stringContaining('at most 20000')]);
    }));

  test('if it is not one batch of a known format', () =>
    withOrders(async (kafka, client) => {
      const batch = (): Uint8Array => client.batch(['a']);
      const old = batch();
      old[MAGIC_AT] = 1;
      const damaged = batch();
      damaged[CRC_AT] = (damaged[CRC_AT] ?? 0) ^ 1;
      const cases: [string, Uint8Array | null, Parameters<RecordsClient['produce']>[3]?][] = [
        ['INVALID_RECORD', null],
        ['INVALID_RECORD', new Uint8Array(0)],
        ['INVALID_RECORD', Uint8Array.of(...batch(), ...batch())],
        ['UNSUPPORTED_FOR_MESSAGE_FORMAT', old],
        ['CORRUPT_MESSAGE', damaged],
        ['INVALID_RECORD', batch().subarray(0, 14)],
        ['INVALID_REQUIRED_ACKS', batch(), { acks: 2 }],
        ['UNKNOWN_TOPIC_OR_PARTITION', batch(), { partition: 3 }],
      ];
      for (const [code, records, more] of cases) {
        const answer = await kafka.produce(1, 'orders', records, more);
        expect([codeOf(answer), answer.baseOffset]).toEqual([code, -1]);
        expect(answer.errorMessage?.length).toBeGreaterThan(30);
      }
      expect((await kafka.fetchOne(1, 'orders')).highWatermark).toBe(0);
    }));

  test('if nobody knows the topic', () =>
    withOrders(async (kafka, client) => {
      const byName = await kafka.produce(1, 'ordres', client.batch(['a']), {}, 12);
      expect([codeOf(byName), byName.errorMessage]).toEqual([
        'UNKNOWN_TOPIC_OR_PARTITION',
        'there is no topic "ordres": create it, or check the name',
      ]);
      expect(codeOf(await kafka.produce(1, 'ordres', client.batch(['a'])))).toBe(
        'UNKNOWN_TOPIC_ID',
      );
    }));

  test('if another broker leads, which the response names', () =>
    withOrders(async (kafka, client) => {
      const answer = await kafka.produce(1, 'elsewhere', client.batch(['a']));
      expect(answer).toMatchObject({
        errorCode: 6,
        currentLeader: { leaderId: 2, leaderEpoch: 0 },
        nodeEndpoints: [{ nodeId: 2, host: 'broker-2', port: 9092, rack: null }],
      });
    }));

  test('if records of a compacted topic have no key: the response says which', () =>
    withOrders(
      async (kafka, client) => {
        const { errorCode, recordErrors } = await kafka.produce(
          1,
          'orders',
          client.batch(['a', 'b']),
        );
        expect(codeOf({ errorCode })).toBe('INVALID_RECORD');
        const batchIndexErrorMessage = expect.stringContaining('no key');
        expect(recordErrors).toEqual([
          { batchIndex: 0, batchIndexErrorMessage },
          { batchIndex: 1, batchIndexErrorMessage },
        ]);
      },
      { 'cleanup.policy': 'compact' },
    ));
});

describe('an idempotent Kafka producer', () => {
  test('gets a new id whenever it asks, also with an old one', () =>
    withOrders(async (kafka) => {
      const ask = async (
        more: Partial<InitProducerIdRequest>,
      ): Promise<InitProducerIdResponse | undefined> =>
        kafka.ask(1, InitProducerIdApi, initProducerIdRequest(more), 5);
      const first = await ask({});
      expect(first).toMatchObject({ errorCode: 0, producerEpoch: 0 });
      const again = await ask({ producerId: first?.producerId ?? -1, producerEpoch: 0 });
      expect(again).toMatchObject({ errorCode: 0, producerEpoch: 0 });
      expect(again?.producerId).not.toBe(first?.producerId);
    }));

  test.each([
    new ApiError('REQUEST_TIMED_OUT', 'there is no controller'),
    new ApiError('LEADER_NOT_AVAILABLE', 'the broker is not registered yet'),
    new ApiError('STALE_BROKER_EPOCH', 'the broker has registered again'),
  ])('asks again for an id while the broker cannot give one: %s', async (error) => {
    const api = kafkaInitProducerIdApi({
      transactions: NO_TRANSACTIONS,
      logger: SILENT_LOGGER,
      producerIds: { init: () => Promise.reject(error) },
    });
    const response = await ask<InitProducerIdResponse>(api, 5, initProducerIdRequest({}));
    expect(codeOf(response)).toBe('COORDINATOR_LOAD_IN_PROGRESS');
    expect(response.producerId).toBe(-1);
  });

  test('gets the first offset again when it repeats a batch', () =>
    withOrders(async (kafka, client) => {
      const send = await sender(kafka, client);
      expect(await send(0)).toBe(0);
      expect(await send(1)).toBe(1);
      expect(await send(1)).toBe(1);
      expect(await send(3)).toBe('OUT_OF_ORDER_SEQUENCE_NUMBER');
    }));

  test('that the partition has forgotten goes on where it was', () =>
    withOrders(async (kafka, client) => {
      const send = await sender(kafka, client);
      expect(await send(7)).toBe('LEADER_NOT_AVAILABLE');
      expect(await send(7)).toBe('LEADER_NOT_AVAILABLE');
      await pause(client, 500);
      expect(await send(7)).toBe(0);
      expect(await send(8)).toBe(1);
      expect(await send(7)).toBe(0);
    }));

  test('that is new loses no batch if an earlier one comes later', () =>
    withOrders(async (kafka, client) => {
      const send = await sender(kafka, client);
      // The first one was refused, and the client has not heard of it yet.
      expect(await send(1)).toBe('LEADER_NOT_AVAILABLE');
      expect(await send(2)).toBe('LEADER_NOT_AVAILABLE');
      await pause(client, 500);
      expect(await send(2)).toBe('LEADER_NOT_AVAILABLE');
      expect(await send(0)).toBe(0);
      expect(await send(1)).toBe(1);
      expect(await send(2)).toBe(2);
    }));
});

/** Sends single records with the sequence numbers of one producer. Returns the offset or an error code. */
async function sender(
  kafka: RecordsClient,
  client: TestClient,
): Promise<(baseSequence: number) => Promise<number | string>> {
  const { producerId } = await client.producer(1);
  return async (baseSequence) => {
    const options = { producerId, producerEpoch: producerEpoch(0), baseSequence };
    const batch = client.batch([`v${baseSequence}`], options);
    const answer = await kafka.produce(1, 'orders', batch);
    return answer.errorCode === 0 ? answer.baseOffset : codeOf(answer);
  };
}

const pause = (client: TestClient, ms: number): Promise<void> =>
  new Promise((resume) => client.ports.timers.after(ms, resume));
