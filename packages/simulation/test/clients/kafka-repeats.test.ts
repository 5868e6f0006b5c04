/** A Kafka client's batch counts as a repeat only if nothing proves that it has other records. */
import { gzipSync } from 'node:zlib';
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { InitProducerIdApi, ProduceApi } from '@relevo/kafka-protocol/gen/apis';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import { produceRequest, topicProduceData } from '@relevo/kafka-protocol/gen/produce-request';
import { BatchBuilder } from '@relevo/record/batch-builder';
import { BATCH_OVERHEAD } from '@relevo/record/batch-header';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  SimulatedKafkaClientFactory,
} from '@relevo/simulation/kafka/kafka-clients';
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { Stage, numbers } from '../stages/archive-stage.ts';

const REFUSED = 'OUT_OF_ORDER_SEQUENCE_NUMBER';
const SETTINGS = { ...SIMULATED_KAFKA_LISTENER_SETTINGS, 'log.cleaner.backoff.ms': '100' };

type Sent = readonly [
  key: string | null,
  value: string | null,
  ...headers: [string, string | null][],
];

function staged(run: (stage: Stage) => Promise<void>) {
  const world = new SimulationWorld({ seed: 1, limitMs: 60_000 });
  const stage = new Stage(world, new SimulatedObjectStore(world), SETTINGS, 'broker');
  return world.run(async () => run(await stage.start()));
}

/** Returns a function that encodes a batch at the current time, sends it to `t`, and returns its offset or error. */
async function producerOf(stage: Stage) {
  const versions = new Map([[ProduceApi.key, [12, 12] as const]]);
  const clients = await SimulatedKafkaClientFactory.start(stage.world);
  const kafka = clients.connect('user', { versions, requestTimeoutsMs: [10_000] });
  await kafka.refresh([]);
  const { clock, crc32c } = kafka.ports;
  const { producerId, producerEpoch } = await kafka.callAny(
    InitProducerIdApi,
    initProducerIdRequest({ transactionalId: null }),
  );
  return async (baseSequence: number, sent: readonly Sent[], codec = 'none') => {
    await stage.world.sleep(50);
    const build = (more = {}) => {
      const builder = new BatchBuilder();
      for (const [key, value, ...headers] of sent)
        builder.append(key, value, headers, clock.wallMs());
      return builder.build({ producerId, producerEpoch, baseSequence, ...more }, crc32c);
    };
    const compressed = { type: codec, records: gzipSync(build().subarray(BATCH_OVERHEAD)) };
    const records = build(codec === 'none' ? {} : { compressed });
    const topicData = [topicProduceData({ name: 't', partitionData: [{ index: 0, records }] })];
    const request = produceRequest({ acks: -1, timeoutMs: 5000, topicData });
    const [{ leader }] = (await stage.admin.describeTopic('t')).partitions;
    const { responses } = await kafka.call(leader, ProduceApi, request);
    const [{ errorCode, baseOffset }] = responses[0].partitionResponses;
    return errorCode === 0 ? baseOffset : errorCodeFromWireNumber(errorCode);
  };
}

const keyed = (keys: string, value: number): Sent[] =>
  keys.split('').map((key) => [key, `${value}`]);

test.each(['none', 'gzip'])('keys, values and headers decide, not times or codecs (%s)', (codec) =>
  staged(async (stage) => {
    await stage.create('t', {});
    await stage.write('t', 0, 5);
    const send = await producerOf(stage);
    const first: Sent = ['a', '5'];
    const second: Sent = ['', '6', ['h', '']];
    const others: Sent[] = [
      ['b', '6', ['h', '']],
      [null, '6', ['h', '']],
      ['', '7', ['h', '']],
      ['', null, ['h', '']],
      ['', '6', ['i', '']],
      ['', '6', ['h', null]],
      ['', '6', ['h', ''], ['h', '']],
      ['', '6'],
    ];
    expect(await send(0, [first, second], codec)).toBe(5);
    for (const again of ['none', 'gzip']) {
      for (const other of others) expect(await send(0, [first, other], again)).toBe(REFUSED);
      expect(await send(0, [second], again)).toBe(REFUSED);
      expect(await send(0, [first, second], again)).toBe(5);
    }
    expect(await stage.read('t')).toEqual(numbers(0, 7));
  }),
);

test.each(['none', 'gzip'])(
  'true retries pass after compaction, a failover and a power cut (%s)',
  (codec) =>
    staged(async (stage) => {
      await stage.create('t', {
        'cleanup.policy': 'compact',
        'segment.ms': 1000,
        'min.cleanable.dirty.ratio': 0,
      });
      const send = await producerOf(stage);
      // Compaction leaves the middle of the first batch, nothing of the second, and all of the third.
      const batches = [keyed('abc', 1), keyed('acd', 2), keyed('acd', 3)];
      const sendAll = async () => {
        for (const [at, batch] of batches.entries())
          expect(await send(3 * at, batch, codec)).toBe(3 * at);
      };
      const retry = async () => {
        await sendAll();
        expect(await send(0, keyed('axc', 1), codec)).toBe(REFUSED);
        expect(await stage.read('t')).toEqual([1, 3, 3, 3, 4]);
      };
      await sendAll();
      await stage.world.sleep(2000);
      await send(9, keyed('e', 4));
      while ((await stage.read('t')).length > 5) await stage.world.sleep(500);
      await retry();
      await stage.cluster.process(0).kill({ unsynced: 'lose' });
      await stage.world.sleep(4000);
      await retry();
      await stage.cluster.start([0]);
      await stage.restart();
      await retry();
    }),
);

test('a tiered batch is compared too, and nothing is decided while the store is silent', () =>
  staged(async (stage) => {
    await stage.create('t');
    const send = await producerOf(stage);
    await send(0, keyed('a', 1));
    await stage.untilRemote('t');
    await stage.restart();
    let answerMs = 3000;
    stage.store.intercept(() => ({ effectMs: 0, answerMs }));
    expect(await send(0, keyed('a', 2))).toBe('REQUEST_TIMED_OUT');
    answerMs = 1;
    expect(await send(0, keyed('a', 2))).toBe(REFUSED);
    expect(await send(0, keyed('a', 1))).toBe(0);
  }));
