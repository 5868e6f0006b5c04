/** What a client without the SDK relies on. Plain grpc-js stands in for gRPC in any language. */
import { Client, credentials, status } from '@grpc/grpc-js';
import type { ClientDuplexStream, ServiceError } from '@grpc/grpc-js';
import { utf8Encode } from '@relevo/base/bytes';
import type { Method } from '@relevo/base/ports';
import { Relevo } from '@relevo/client';
import { FetchService, fetchPartition, fetchRequest } from '@relevo/rpc/gen/client/fetch';
import {
  GroupAdminService,
  describeGroupRequest,
  groupConsumeRequest,
  groupSubscribe,
  groupSubscription,
  resetOffsetsRequest,
} from '@relevo/rpc/gen/client/groups';
import type { GroupConsumeRequest, GroupConsumedRecords } from '@relevo/rpc/gen/client/groups';
import {
  ProduceService,
  initProducerIdRequest,
  plainRecord,
  produceRequest,
  sendRequest,
} from '@relevo/rpc/gen/client/produce';
import type { Receipt, SendRequest, SendResponse } from '@relevo/rpc/gen/client/produce';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { DEADLINE_MS, pause, until } from '../../lib/wait.ts';

const TOPIC = 'orders';
let cluster: TestCluster;
let relevo: Relevo;
let topicId: string;
const clients = new Map<string, Client>();

beforeAll(async () => {
  cluster = await TestCluster.start();
  relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  const made = { topic: TOPIC, partitions: 1, replicationFactor: 3 };
  ({ topicId } = await relevo.admin.createTopic(made));
}, 60_000);

afterAll(async () => {
  for (const client of clients.values()) client.close();
  await relevo.close();
  await cluster.destroy();
});

function clientOf(address: string): Client {
  const client = clients.get(address) ?? new Client(address, credentials.createInsecure());
  clients.set(address, client);
  return client;
}

/** After a refused connection, a channel fails all calls until its backoff ends, even if the broker is back. */
function reconnect(address: string): Promise<void> {
  return new Promise((resolve, reject) =>
    clientOf(address).waitForReady(Date.now() + DEADLINE_MS, (error) =>
      error === undefined ? resolve() : reject(error),
    ),
  );
}

const toBuffer = (bytes: Uint8Array): Buffer => Buffer.from(bytes);

/** A unary call that is cancelled after `waitLimitMs`. */
function call<Request, Response>(
  address: string,
  method: Method<Request, Response, 'unary'>,
  request: Request,
  waitLimitMs = 20_000,
): Promise<Response> {
  return new Promise((resolve, reject) => {
    const { path, request: encoder, response: decoder } = method;
    const made = clientOf(address).makeUnaryRequest<Request, Response>(
      path,
      (message) => toBuffer(encoder.encode(message)),
      (bytes) => decoder.decode(bytes),
      request,
      (error: ServiceError | null, answer?: Response) => {
        clearTimeout(timer);
        if (error !== null || answer === undefined) reject(error ?? new Error('no answer'));
        else resolve(answer);
      },
    );
    const timer = setTimeout(() => made.cancel(), waitLimitMs);
  });
}

/**
 * Like `for r in stub.Stream(iter(requests))`: sends all requests, then reads the responses to the
 * end.
 */
function stream<Request, Response>(
  address: string,
  method: Method<Request, Response, 'bidi'>,
  requests: readonly Request[],
): Promise<Response[]> {
  return new Promise((resolve, reject) => {
    const { path, request: encoder, response: decoder } = method;
    const made = clientOf(address).makeBidiStreamRequest<Request, Response>(
      path,
      (message) => toBuffer(encoder.encode(message)),
      (bytes) => decoder.decode(bytes),
    );
    const answers: Response[] = [];
    made.on('data', (answer: Response) => answers.push(answer));
    made.on('error', reject);
    made.on('end', () => resolve(answers));
    for (const request of requests) made.write(request);
    made.end();
  });
}

const leader = async (): Promise<number> =>
  (await relevo.admin.describeTopic(TOPIC)).partitions[0]?.leader ?? -1;

/** Repeats the call through one broker after the other until it succeeds. */
async function retry(request: SendRequest, first: number): Promise<readonly Receipt[]> {
  for (let attempt = 0; ; attempt++) {
    const broker = cluster.brokers[(first + attempt) % cluster.brokers.length];
    try {
      return (await call(broker?.address ?? '', ProduceService.send, request, 8_000)).receipts;
    } catch (error) {
      const { code } = error as ServiceError;
      if (code !== status.UNAVAILABLE && code !== status.CANCELLED) throw error;
      await pause(50);
    }
  }
}

test('20 numbered calls, each cancelled and repeated, give 20 records with one receipt each', async () => {
  const [first] = cluster.brokers;
  const ask = initProducerIdRequest();
  const made = await call(first?.address ?? '', ProduceService.initProducerId, ask);
  const { producerId, producerEpoch } = made;
  for (let at = 0; at < 20; at++) {
    const records = [plainRecord({ value: utf8Encode(`record ${at}`) })];
    const numbers = { producerId, producerEpoch, partition: 0, sequence: at };
    const request = sendRequest({ topic: TOPIC, records, ...numbers });
    const gateway = cluster.brokers[at % 3]?.address ?? '';
    const cancelled = call(gateway, ProduceService.send, request, at % 4).catch(
      (): SendResponse => ({ receipts: [] }),
    );
    if (at === 7) {
      const victim = cluster.broker(await leader());
      await victim.kill();
      const [again] = await retry(request, at);
      victim.start();
      await cluster.ready();
      await reconnect(victim.address);
      expect(again?.offset).toBe(at);
    }
    const [one] = await retry(request, at + 1);
    const [two] = await retry(request, at + 2);
    await cancelled;
    const placeOf = ({ offset, timestampMs, leaderEpoch }: Receipt): unknown => ({
      offset,
      timestampMs,
      leaderEpoch,
    });
    expect([one, two].map((each) => each && placeOf(each))).toEqual([
      one && placeOf(one),
      one && placeOf(one),
    ]);
    expect(one?.offset).toBe(at);
  }
  const values: string[] = [];
  for await (const record of relevo.consumer({ topics: [TOPIC], from: 'earliest' })) {
    if (values.push(String(record.value)) === 20) break;
  }
  expect(values).toEqual(Array.from({ length: 20 }, (_, at) => `record ${at}`));
  const [end] = await relevo.admin.listOffsets({ topic: TOPIC, at: 'latest' });
  expect(end?.offset).toBe(20);
}, 120_000);

test('the broker ends a half-closed stream after its last response', async () => {
  const { address } = cluster.broker(await leader());
  const write = produceRequest({ correlationId: 1, topicId, leaderEpoch: -1, acks: -1 });
  const written = await stream(address, ProduceService.stream, [write]);
  expect(written.map(({ correlationId }) => correlationId)).toEqual([1]);
  expect(await stream(address, ProduceService.stream, [])).toEqual([]);
  const partitions = [fetchPartition({ topicId, leaderEpoch: -1, offset: 0 })];
  const reads = [1, 2].map((correlationId) =>
    fetchRequest({ correlationId, maxWaitMs: 200, minBytes: 1, partitions }),
  );
  const read = await stream(address, FetchService.stream, reads);
  expect(read.map(({ correlationId }) => correlationId).toSorted((a, b) => a - b)).toEqual([1, 2]);
  expect(await stream(address, FetchService.stream, [])).toEqual([]);
}, 30_000);

/** A service that shares the work with others: it reads records, and says when it has processed them. */
class Sharer {
  readonly values: string[] = [];
  /** It gets records, but never finishes them. */
  isStuck = false;
  readonly #call: ClientDuplexStream<GroupConsumeRequest, GroupConsumedRecords>;
  #ended: { error: ServiceError | undefined } | undefined;

  constructor(address: string, topic: string) {
    const { path, request, response } = GroupAdminService.consume;
    this.#call = clientOf(address).makeBidiStreamRequest<GroupConsumeRequest, GroupConsumedRecords>(
      path,
      (message) => toBuffer(request.encode(message)),
      (bytes) => response.decode(bytes),
    );
    this.#call.on('data', ({ delivery, records }: GroupConsumedRecords) => {
      this.values.push(...records.map(({ value }) => String(Buffer.from(value ?? []))));
      if (this.isStuck) return;
      this.#call.write(groupConsumeRequest({ request: { case: 'processed', value: delivery } }));
    });
    this.#call.on('error', (error: ServiceError) => (this.#ended = { error }));
    this.#call.on('end', () => (this.#ended ??= { error: undefined }));
    const subscription = groupSubscription({ topics: [topic] });
    const value = groupSubscribe({ group: 'sharers', subscription, start: 'earliest' });
    this.#call.write(groupConsumeRequest({ request: { case: 'subscribe', value } }));
  }

  get state(): string {
    return `${this.values.length} records, ${this.#ended?.error?.message ?? 'no error'}`;
  }

  /** It has read enough: what it has processed is committed. */
  async finish(): Promise<void> {
    this.#call.end();
    await until('the end of the call', () => this.#ended !== undefined);
    expect(this.#ended?.error).toBeUndefined();
  }

  /** As if its process was killed. */
  kill(): void {
    this.#call.cancel();
  }
}

test('callers without an SDK share a topic, and go on when one of them dies', async () => {
  const topic = 'shared';
  await relevo.admin.createTopic({ topic, partitions: 6, replicationFactor: 3 });
  const producer = relevo.producer();
  const wanted = new Set<string>();
  const send = async (from: number, to: number): Promise<void> => {
    const values = Array.from({ length: to - from }, (_, at) => `${from + at}`);
    for (const value of values) wanted.add(value);
    await producer.send(values.map((value) => ({ topic, key: value, value })));
  };
  await send(0, 300);
  // Through different brokers.
  const sharers = cluster.brokers.map(({ address }) => new Sharer(address, topic));
  const seen = (): Set<string> => new Set(sharers.flatMap(({ values }) => values));
  const shown = { state: () => sharers.map(({ state }) => state) };
  await until('all records', () => seen().size === wanted.size, shown);
  const { address } = cluster.brokers[0] ?? { address: '' };
  const describe = async (): Promise<number[]> => {
    const request = describeGroupRequest({ group: 'sharers' });
    const { members } = await call(address, GroupAdminService.describeGroup, request);
    return members.map(({ owned }) => owned?.topics[0]?.partitions.length ?? 0);
  };
  await until('two partitions each', async () => String(await describe()) === '2,2,2', shown);
  const [victim, ...others] = sharers;
  if (victim === undefined) throw new Error('no broker');
  victim.isStuck = true;
  const before = victim.values.length;
  await send(300, 600);
  await until('records that are never finished', () => victim.values.length > before, shown);
  victim.kill();
  const processed = (): Set<string> =>
    new Set([...victim.values.slice(0, before), ...others.flatMap(({ values }) => values)]);
  await until('the others to take them over', () => processed().size === wanted.size, shown);
  await Promise.all(others.map((sharer) => sharer.finish()));

  // Everything was committed: the next one only gets what is new.
  await send(600, 610);
  const next = new Sharer(address, topic);
  await until('the new records', () => next.values.length >= 10);
  expect(next.values.toSorted()).toEqual(Array.from({ length: 10 }, (_, at) => `${600 + at}`));
  await next.finish();
});

test.each<[string, GroupConsumeRequest['request'], RegExp]>([
  [
    'something was processed before anything was subscribed',
    { case: 'processed', value: 1 },
    /the first message must be `subscribe`/,
  ],
  [
    'the group has no name',
    { case: 'subscribe', value: groupSubscribe({}) },
    /the group id is empty/,
  ],
  [
    'no topic is named',
    { case: 'subscribe', value: groupSubscribe({ group: 'a' }) },
    /names no topic/,
  ],
  [
    'the start is unknown',
    {
      case: 'subscribe',
      value: groupSubscribe({
        group: 'a',
        start: 'beginning',
        subscription: groupSubscription({ topics: [TOPIC] }),
      }),
    },
    /start is "beginning": use earliest, latest or none/,
  ],
  [
    'the group id is very long',
    {
      case: 'subscribe',
      value: groupSubscribe({
        group: 'x'.repeat(10_240),
        subscription: groupSubscription({ topics: [TOPIC] }),
      }),
    },
    /the group id has 10240 characters/,
  ],
])('a group consumer gets one clear error if %s', async (_, request, expected) => {
  const { address } = cluster.broker(1);
  const answer = stream(address, GroupAdminService.consume, [groupConsumeRequest({ request })]);
  await expect(answer).rejects.toThrow(expected);
});

test('offsets are not moved if it is not clear where to', async () => {
  const { address } = cluster.broker(1);
  const reset = resetOffsetsRequest({ group: 'sharers', execute: true });
  await expect(call(address, GroupAdminService.resetOffsets, reset)).rejects.toThrow(
    'does not say where to move the offsets',
  );
});
