/** What consumers and idempotent producers see when records have left the disk for the object store. */
import { producerEpoch, producerId } from '@relevo/base/ids';
import {
  AlterPartitionReassignmentsApi,
  FetchApi,
  InitProducerIdApi,
  ProduceApi,
} from '@relevo/kafka-protocol/gen/apis';
import { fetchPartition, fetchRequest, fetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import type { FetchRequest } from '@relevo/kafka-protocol/gen/fetch-request';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import { produceRequest, topicProduceData } from '@relevo/kafka-protocol/gen/produce-request';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { endOffsetOf } from '@relevo/record/validate';
import type { SimulatedKafkaClient } from '@relevo/simulation/kafka/kafka-client';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  SimulatedKafkaClientFactory,
} from '@relevo/simulation/kafka/kafka-clients';
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { Stage, TIERED, numbers } from '../stages/archive-stage.ts';

const OUT_OF_RANGE = { errorCode: 1 };
const OUT_OF_ORDER = { errorCode: 45 };
const OLD_EPOCH = { errorCode: 47 };
const storedAt = (baseOffset: number) => ({ errorCode: 0, baseOffset });

function withKafka(
  settings: Record<string, string>,
  run: (
    stage: Stage,
    kafka: SimulatedKafkaClient,
    connect: (name: string) => Promise<SimulatedKafkaClient>,
  ) => Promise<void>,
) {
  const world = new SimulationWorld({ seed: 1, limitMs: 120_000 });
  const stage = new Stage(
    world,
    new SimulatedObjectStore(world),
    { ...SIMULATED_KAFKA_LISTENER_SETTINGS, ...settings },
    'broker',
  );
  return world.run(async () => {
    await stage.start();
    // The last versions that address topics by name.
    const versions = new Map([FetchApi, ProduceApi].map(({ key }) => [key, [12, 12] as const]));
    const clients = await SimulatedKafkaClientFactory.start(world);
    const connect = async (name: string) => {
      const kafka = clients.connect(name, { versions, requestTimeoutsMs: [10_000] });
      await kafka.refresh([]);
      return kafka;
    };
    await run(stage, await connect('user'), connect);
  });
}

/** Fetches partition 0 of each topic from its offset, in one request to the first topic's leader. */
async function fetchFrom(
  stage: Stage,
  kafka: SimulatedKafkaClient,
  offsets: Record<string, number>,
  more: Partial<FetchRequest> = {},
) {
  const topics = Object.entries(offsets).map(([topic, fetchOffset]) =>
    fetchTopic({
      topic,
      partitions: [fetchPartition({ fetchOffset, partitionMaxBytes: 2 ** 20 })],
    }),
  );
  const request = fetchRequest({ topics, minBytes: 1, maxWaitMs: 2000, ...more });
  const { responses } = await kafka.call(stage.led(topics[0].topic).id, FetchApi, request);
  return responses.map(({ topic, partitions: [found] }) => ({
    ...found,
    topic,
    records: found.records ?? new Uint8Array(),
  }));
}

/** Returns a function that sends one record to topic `t`, with its sequence as the value. */
async function idempotentProducer(stage: Stage, kafka: SimulatedKafkaClient) {
  const issued = await kafka.callAny(
    InitProducerIdApi,
    initProducerIdRequest({ transactionalId: null }),
  );
  return async (baseSequence: number, epoch = 0, key: Uint8Array | null = null) => {
    const builder = new BatchBuilder();
    builder.append(key, Buffer.from(`${baseSequence}`), NO_HEADERS, kafka.ports.clock.wallMs());
    const producer = {
      producerId: producerId(issued.producerId),
      producerEpoch: producerEpoch(epoch),
    };
    const records = builder.build(
      { ...producer, baseSequence, isTransactional: false },
      kafka.ports.crc32c,
    );
    const topicData = [topicProduceData({ name: 't', partitionData: [{ index: 0, records }] })];
    const request = produceRequest({ acks: -1, timeoutMs: 5000, topicData });
    const { responses } = await kafka.call(stage.led('t').id, ProduceApi, request);
    return responses[0].partitionResponses[0];
  };
}

test('a fetch of local and tiered topics keeps to one size limit', () =>
  withKafka({}, async (stage, kafka) => {
    for (const topic of ['old', 'live', 'older']) {
      await stage.create(topic, topic === 'live' ? {} : TIERED);
      await stage.write(topic, 0, 25);
      if (topic !== 'live') await stage.untilRemote(topic);
    }
    const offsets: Record<string, number> = { old: 0, live: 0, older: 0 };
    const maxBytes = 2500;
    while (Object.values(offsets).some((offset) => offset < 25)) {
      const found = await fetchFrom(stage, kafka, offsets, { maxBytes });
      const bytes = found.reduce((sum, { records }) => sum + records.length, 0);
      expect(bytes).toBeGreaterThan(0);
      expect(bytes).toBeLessThanOrEqual(maxBytes);
      for (const { topic, records } of found)
        offsets[topic] = endOffsetOf(records) ?? offsets[topic];
    }
  }));

test('all consumers get a tiered batch, although together they want more than the fetch memory', () =>
  withKafka({ 'fetch.memory.max.bytes': `${12 * 2 ** 20}` }, async (stage, writer, connect) => {
    await stage.create('t', { ...TIERED, 'max.message.bytes': 4_000_000 });
    const send = await idempotentProducer(stage, writer);
    // A response holds memory only if it does not fit into the socket's buffers.
    expect(await send(0, 0, Buffer.alloc(3_000_000))).toMatchObject(storedAt(0));
    await stage.untilRemote('t');
    const consumers = await Promise.all(numbers(0, 6).map((at) => connect(`consumer-${at}`)));
    stage.store.intercept(() => ({ effectMs: 0, answerMs: 100 }));
    // Responses to distant consumers hold their memory for longer.
    stage.world.network.setDistance('broker-0', 'kafka', 10);
    const fetches = consumers.map((kafka) => fetchFrom(stage, kafka, { t: 0 }));
    const { metrics } = stage.cluster.process(0);
    const waiting = () => [...metrics.measured('relevo_fetch_memory_waiting_reads').values()];
    await stage.world.until(
      'a read waits for memory',
      () => waiting().some((reads) => reads > 0),
      2000,
    );
    for (const [{ errorCode, records }] of await Promise.all(fetches))
      expect([errorCode, endOffsetOf(records)]).toEqual([0, 1]);
  }));

test('deleted tiered records stay deleted after more uploads and a power cut', () =>
  withKafka({}, async (stage, kafka) => {
    await stage.create('t');
    await stage.write('t', 0, 50);
    await stage.untilRemote('t');
    await stage.admin.deleteRecords({ topic: 't', before: 23 });
    await stage.write('t', 50, 100);
    await stage.untilRemote('t');
    await stage.restart();
    expect(await fetchFrom(stage, kafka, { t: 22 })).toMatchObject([OUT_OF_RANGE]);
    expect(await fetchFrom(stage, kafka, { t: 23 })).toMatchObject([
      { errorCode: 0, logStartOffset: 23 },
    ]);
    expect(await stage.read('t')).toEqual(numbers(23, 100));
  }));

test('a fetch from the middle of a tiered transaction is told of its abort only with read_committed', () =>
  withKafka({}, async (stage, kafka) => {
    await stage.create('t');
    const aborted = stage.relevo.producer({ transactionalId: 'x' }).transaction(async (tx) => {
      for (const from of [0, 50]) {
        await tx.send({ topic: 't', value: '-1' });
        await stage.write('t', from, from + 50);
      }
      throw new Error('aborted');
    });
    await expect(aborted).rejects.toThrow('aborted');
    await stage.untilRemote('t');
    const [committed] = await fetchFrom(stage, kafka, { t: 51 }, { isolationLevel: 1 });
    expect(committed.abortedTransactions).toMatchObject([{ firstOffset: 0 }]);
    const [uncommitted] = await fetchFrom(stage, kafka, { t: 51 }, { isolationLevel: 0 });
    expect(endOffsetOf(uncommitted.records)).toBeGreaterThan(51);
    expect(uncommitted.abortedTransactions ?? []).toEqual([]);
  }));

test('a retry is stored once after a move to a broker that never had the batch on its disk', () =>
  withKafka({}, async (stage, kafka) => {
    await stage.admin.createTopic({ topic: 't', config: TIERED, assignment: [[0]] });
    const send = await idempotentProducer(stage, kafka);
    for (const at of numbers(0, 5)) expect(await send(at)).toMatchObject(storedAt(at));
    await stage.untilRemote('t');
    const topics = [{ name: 't', partitions: [{ partitionIndex: 0, replicas: [1] }] }];
    await kafka.call(0, AlterPartitionReassignmentsApi, {
      timeoutMs: 1000,
      allowReplicationFactorChange: true,
      topics,
    });
    await stage.world.sleep(5000);
    expect([stage.led('t').id, await stage.offset('t', 'earliestLocal')]).toEqual([1, 5]);
    for (const at of numbers(0, 6)) expect(await send(at)).toMatchObject(storedAt(at));
    expect(await stage.read('t')).toEqual(numbers(0, 6));
  }));

test('a producer retries and goes on after all its tiered records were deleted', () =>
  withKafka({}, async (stage, kafka) => {
    await stage.create('t');
    const send = await idempotentProducer(stage, kafka);
    for (const at of [0, 1]) await send(at);
    await stage.untilRemote('t');
    await stage.admin.deleteRecords({ topic: 't', before: 2 });
    await stage.restart();
    for (const at of [1, 2]) expect(await send(at)).toMatchObject(storedAt(at));
    expect(await stage.read('t')).toEqual([2]);
  }));

test("a producer's sequence and epoch outlast a power cut when all its records are tiered", () =>
  withKafka({}, async (stage, kafka) => {
    await stage.create('t');
    const send = await idempotentProducer(stage, kafka);
    for (const at of [0, 1]) await send(at, 1);
    await stage.untilRemote('t');
    await stage.restart();
    expect(await send(2, 0)).toMatchObject(OLD_EPOCH);
    expect(await send(3, 1)).toMatchObject(OUT_OF_ORDER);
    for (const at of [0, 1, 2]) expect(await send(at, 1)).toMatchObject(storedAt(at));
    expect(await stage.read('t')).toEqual([0, 1, 2]);
  }));
