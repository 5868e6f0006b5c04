/** What `kafka.proxy` asks of other brokers, and when. The other brokers answer when the test says so. */
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { SILENT_LOGGER } from '@relevo/base/ports';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import { newLeaderlessPartition } from '@relevo/controller/parts/partitions';
import {
  FetchRequestCodec,
  fetchPartition,
  fetchRequest,
  fetchTopic,
} from '@relevo/kafka-protocol/gen/fetch-request';
import type { FetchRequest } from '@relevo/kafka-protocol/gen/fetch-request';
import {
  FetchResponseCodec,
  fetchResponse,
  fetchableTopicResponse,
  partitionData,
} from '@relevo/kafka-protocol/gen/fetch-response';
import type { FetchResponse } from '@relevo/kafka-protocol/gen/fetch-response';
import {
  ProduceRequestCodec,
  partitionProduceData,
  produceRequest,
  topicProduceData,
} from '@relevo/kafka-protocol/gen/produce-request';
import type { ProduceRequest } from '@relevo/kafka-protocol/gen/produce-request';
import {
  ProduceResponseCodec,
  partitionProduceResponse,
  produceResponse,
  topicProduceResponse,
} from '@relevo/kafka-protocol/gen/produce-response';
import type { ProduceResponse } from '@relevo/kafka-protocol/gen/produce-response';
import { AccessControl, INTERNAL_CALLER } from '@relevo/services/core/access';
import { createFetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import { ProxyTargetBrokerChooser } from '@relevo/services/core/proxy-target-broker-chooser';
import { SimulatedMetrics } from '@relevo/simulation/simulated-metrics';
import { defineApiWithCallback } from '#compiled/api';
import type { KafkaApi, KafkaCall, KafkaClientState } from '#compiled/api';
import { kafkaDescribeLogDirsApi } from '#compiled/apis/35-describe-log-dirs';
import { kafkaListGroupsApi } from '#compiled/apis/16-list-groups';
import { kafkaErrorCode } from '#compiled/error-numbers';
import type { KafkaForwardingOutcome } from '#compiled/proxy/forwarding';
import { proxiedApis } from '#compiled/proxy/proxied-apis';
import { expect, test } from 'vitest';

interface Asked<Request> {
  readonly broker: number;
  readonly request: Request;
  readonly done: (answer: KafkaForwardingOutcome<unknown>) => void;
  isCancelled: boolean;
}

/** Broker 1 is the proxy. `leaders` are those of the partitions of topic `orders`. */
class Cluster {
  leaders: readonly number[] = [];
  nowMs = 0;
  readonly asked: Asked<unknown>[] = [];
  readonly client: KafkaClientState;
  isOpen = true;
  readonly fetchBudget = createFetchMemoryBudget(12_000, {
    clock: { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs },
    timers: { soon: () => undefined, after: () => ({ cancel: () => undefined }) },
    metrics: new SimulatedMetrics(),
  });
  readonly #apis: ReadonlyMap<number, KafkaApi>;

  constructor() {
    const onlyBroker = { nodeId: 1, host: 'localhost', port: 9092, rack: null, isFenced: false };
    this.client = {
      listener: 'kafka:default',
      peer: '10.0.0.7:1',
      local: '',
      isProxied: false,
      onlyBroker,
      close: () => {
        this.isOpen = false;
      },
    };
    const serve = (): never => {
      throw new Error('broker 1 leads nothing');
    };
    const logs = { describe: serve };
    const logger = SILENT_LOGGER;
    this.#apis = proxiedApis(
      new Map([
        [
          0,
          defineApiWithCallback({
            key: 0,
            request: ProduceRequestCodec,
            response: ProduceResponseCodec,
            serve,
          }),
        ],
        [
          1,
          defineApiWithCallback({
            key: 1,
            request: FetchRequestCodec,
            response: FetchResponseCodec,
            serve,
          }),
        ],
        [16, kafkaListGroupsApi({ logger, groupService: { listHere: serve } })],
        [35, kafkaDescribeLogDirsApi({ logger, logs })],
      ]),
      {
        clock: { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs },
        logger,
        fetchBudget: this.fetchBudget,
        routing: new ProxyTargetBrokerChooser(1 as BrokerId, {
          access: new AccessControl(),
          image: () => this.#image(),
          topics: { refusal: () => undefined },
          groups: { locate: () => Promise.reject(new Error('no groups here')) },
        }),
        forwarding: {
          ask: (broker, _, request, __, done) => {
            const asked: Asked<unknown> = { broker, request, done, isCancelled: false };
            this.asked.push(asked);
            return () => {
              asked.isCancelled = true;
            };
          },
        },
      },
    );
  }

  #image(): ClusterImage {
    const partitions = this.leaders.map((leader) => ({
      ...newLeaderlessPartition([leader as BrokerId]),
      leader: leader as BrokerId,
    }));
    const id = 'A'.repeat(22) as Uuid;
    const topic = { id, name: 'orders', internal: false, config: new Map(), partitions };
    return {
      ...EMPTY_IMAGE,
      topicsById: new Map([[id, topic]]),
      topicsByName: new Map([['orders', topic]]),
    };
  }

  call<Response>(key: number, request: unknown): { readonly responses: Response[] } {
    const responses: Response[] = [];
    const call: KafkaCall = {
      client: this.client,
      caller: INTERNAL_CALLER,
      version: 12,
      onGone: () => undefined,
    };
    // The caller knows the type.
    this.#apis.get(key)?.serve(request, call, (response) => responses.push(response as Response));
    return { responses };
  }
}

// ------------------------------------------------------------------------------------------- Produce

const batches = (partitions: readonly number[], acks = -1): ProduceRequest =>
  produceRequest({
    transactionalId: null,
    acks,
    timeoutMs: 1000,
    topicData: [
      topicProduceData({
        name: 'orders',
        partitionData: partitions.map((index) =>
          partitionProduceData({ index, records: new Uint8Array(9) }),
        ),
      }),
    ],
  });
const written = (...partitions: readonly number[]): KafkaForwardingOutcome<ProduceResponse> => ({
  kind: 'answered',
  release: () => undefined,
  response: produceResponse({
    responses: [
      topicProduceResponse({
        name: 'orders',
        partitionResponses: partitions.map((index) => partitionProduceResponse({ index })),
      }),
    ],
  }),
});
const errorsIn = ({ responses }: { readonly responses: ProduceResponse[] }): unknown =>
  responses.map((one) =>
    one.responses.flatMap((topic) =>
      topic.partitionResponses.map(({ index, errorCode }) => [index, errorCode]),
    ),
  );

test('a request is split by leader, and its outcomes are put together', () => {
  const cluster = new Cluster();
  cluster.leaders = [2, 3, 2];
  const call = cluster.call<ProduceResponse>(0, batches([0, 1, 2]));
  expect(cluster.asked.map(({ broker }) => broker)).toEqual([2, 3]);
  cluster.asked[0]?.done(written(0, 2));
  expect(call.responses).toHaveLength(0);
  cluster.asked[1]?.done({ kind: 'lost' });
  expect(errorsIn(call)).toEqual([
    [
      [0, 0],
      [2, 0],
      [1, 7],
    ],
  ]);
  expect(cluster.asked).toHaveLength(2);
});

test('batches of a partition do not overtake each other when its leader changes', () => {
  const cluster = new Cluster();
  cluster.leaders = [2, 2];
  cluster.call(0, batches([0]));
  cluster.leaders = [3, 3];
  cluster.call(0, batches([0]));
  cluster.call(0, batches([1]));
  expect(cluster.asked.map(({ broker }) => broker)).toEqual([2, 2, 3]);
  cluster.asked[0]?.done(written(0));
  cluster.call(0, batches([0]));
  cluster.asked[1]?.done(written(0));
  cluster.asked[3]?.done(written(0));
  cluster.call(0, batches([0]));
  expect(cluster.asked.map(({ broker }) => broker)).toEqual([2, 2, 3, 2, 3]);
});

test('with acks=0, a client learns of lost records by the end of its connection', () => {
  const cluster = new Cluster();
  cluster.leaders = [2];
  const call = cluster.call<ProduceResponse>(0, batches([0], 0));
  cluster.asked[0]?.done({ kind: 'answered', response: undefined, release: () => undefined });
  expect([call.responses, cluster.isOpen]).toEqual([[undefined], true]);
  cluster.call(0, batches([0], 0));
  cluster.asked[1]?.done({ kind: 'lost' });
  expect(cluster.isOpen).toBe(false);
});

test('batches that are too large together for one message travel apart', () => {
  const cluster = new Cluster();
  cluster.leaders = [2, 2, 2];
  const records = new Uint8Array(5 * 2 ** 20);
  const partitionsOf = [0, 1, 2].map((index) => partitionProduceData({ index, records }));
  const topicData = [topicProduceData({ name: 'orders', partitionData: partitionsOf })];
  cluster.call(0, { ...batches([]), topicData });
  expect(cluster.asked.map(({ broker }) => broker)).toEqual([2, 2, 2]);
});

test('a batch that no broker accepts is refused at once, and the others are written', () => {
  const cluster = new Cluster();
  cluster.leaders = [2, 2];
  const partitionsOf = [BATCH_BYTES_MAX + 1, 9].map((bytes, index) =>
    partitionProduceData({ index, records: new Uint8Array(bytes) }),
  );
  const topicData = [topicProduceData({ name: 'orders', partitionData: partitionsOf })];
  const call = cluster.call<ProduceResponse>(0, { ...batches([]), topicData });
  expect(cluster.asked).toHaveLength(1);
  cluster.asked[0]?.done(written(1));
  expect(errorsIn(call)).toEqual([
    [
      [0, kafkaErrorCode('MESSAGE_TOO_LARGE')],
      [1, 0],
    ],
  ]);
  const large = topicData.map((topic) => ({ ...topic, partitionData: partitionsOf.slice(0, 1) }));
  const alone = cluster.call<ProduceResponse>(0, { ...batches([]), topicData: large });
  expect(errorsIn(alone)).toEqual([[[0, kafkaErrorCode('MESSAGE_TOO_LARGE')]]]);
  expect(cluster.asked).toHaveLength(1);
});

// ------------------------------------------------------------------------------------- all brokers

test.each([
  ['groups', 16, { statesFilter: [], typesFilter: [] }],
  ['log directories', 35, { topics: null }],
])('while all brokers are fenced, a client that lists %s is told to try again', (_, key, asked) => {
  const { responses } = new Cluster().call<{ readonly errorCode: number }>(key, asked);
  expect(responses.map(({ errorCode }) => errorCode)).toEqual([
    kafkaErrorCode('COORDINATOR_NOT_AVAILABLE'),
  ]);
});

// --------------------------------------------------------------------------------------------- Fetch

const wanted = fetchRequest({
  maxWaitMs: 500,
  minBytes: 1,
  maxBytes: 1000,
  topics: [
    fetchTopic({
      topic: 'orders',
      partitions: [0, 1].map((partition) => fetchPartition({ partition })),
    }),
  ],
});
const fetched = (
  partitionIndex: number,
  bytes: number,
  errorCode = 0,
): KafkaForwardingOutcome<FetchResponse> => ({
  kind: 'answered',
  release: () => undefined,
  response: fetchResponse({
    responses: [
      fetchableTopicResponse({
        topic: 'orders',
        partitions: [partitionData({ partitionIndex, errorCode, records: new Uint8Array(bytes) })],
      }),
    ],
  }),
});
const sizesIn = ({ responses }: { readonly responses: FetchResponse[] }): unknown =>
  responses.map((one) =>
    one.responses.flatMap(({ partitions }) =>
      partitions.map(({ partitionIndex, records }) => [partitionIndex, records?.length]),
    ),
  );
const waits = (cluster: Cluster): unknown =>
  cluster.asked.map(({ broker, request }) => [broker, (request as FetchRequest).maxWaitMs]);

test('a fetch returns what the leaders have', () => {
  const cluster = new Cluster();
  cluster.leaders = [2, 3];
  const call = cluster.call<FetchResponse>(1, wanted);
  expect(waits(cluster)).toEqual([
    [2, 0],
    [3, 0],
  ]);
  cluster.asked[1]?.done(fetched(1, 0));
  cluster.asked[0]?.done(fetched(0, 70));
  expect(sizesIn(call)).toEqual([
    [
      [1, 0],
      [0, 70],
    ],
  ]);
});

test('records that find no room in the budget are fetched again when there is some', async () => {
  const cluster = new Cluster();
  const pool = cluster.fetchBudget.responses;
  const others = pool.reservation();
  others.set(pool.bytesMax);
  cluster.leaders = [2, 2];
  const call = cluster.call<FetchResponse>(1, wanted);
  cluster.asked[0]?.done(fetched(0, 900));
  expect([call.responses.length, pool.waiting]).toEqual([0, 1]);
  others.release();
  await expect.poll(() => cluster.asked).toHaveLength(2);
  cluster.asked[1]?.done(fetched(0, 900));
  expect(sizesIn(call)).toEqual([[[0, 900]]]);
  expect(pool.bytes).toBe(0);
});

test('a fetch waits for the first leader that gets a record, and lets the others go', () => {
  const cluster = new Cluster();
  cluster.leaders = [2, 3];
  const call = cluster.call<FetchResponse>(1, wanted);
  cluster.nowMs = 100;
  cluster.asked[0]?.done(fetched(0, 0));
  cluster.asked[1]?.done(fetched(1, 0));
  expect(waits(cluster)).toEqual([
    [2, 0],
    [3, 0],
    [2, 400],
    [3, 400],
  ]);
  expect(call.responses).toHaveLength(0);
  cluster.asked[3]?.done(fetched(1, 70));
  expect(sizesIn(call)).toEqual([
    [
      [0, 0],
      [1, 70],
    ],
  ]);
  expect(cluster.asked.map(({ isCancelled }) => isCancelled)).toEqual([false, false, true, false]);
});

test('a leader that is gone does not hold up the records of the others', () => {
  const cluster = new Cluster();
  cluster.leaders = [2, 3];
  const call = cluster.call<FetchResponse>(1, wanted);
  cluster.asked[0]?.done({ kind: 'lost' });
  cluster.asked[1]?.done(fetched(1, 70));
  expect(call.responses[0]?.responses[0]?.partitions.map(({ errorCode }) => errorCode)).toEqual([
    6, 0,
  ]);
});
