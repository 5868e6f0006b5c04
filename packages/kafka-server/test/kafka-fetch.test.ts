import { forgottenTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import type { FetchRequest } from '@relevo/kafka-protocol/gen/fetch-request';
import type { FetchResponse } from '@relevo/kafka-protocol/gen/fetch-response';
import { describe, expect, test } from 'vitest';
import { PartitionWorld } from '../../server/test/partitions/partition-world.ts';
import type { TestClient } from '../../server/test/partitions/partition-world.ts';
import { RecordsClient, codeOf, valuesOf } from './records-client.ts';

type Scenario = (kafka: RecordsClient, client: TestClient, world: PartitionWorld) => Promise<void>;

/** Runs a scenario with the topics `orders` and `bills` on broker 1, with two partitions each. */
async function withTopics(scenario: Scenario, denied: readonly string[] = []): Promise<void> {
  const world = new PartitionWorld(1, {
    authorizer: { allows: (_, action, __, name) => !denied.includes(`${action} ${name}`) },
  });
  await world.run(async () => {
    await world.boot(1);
    world.createTopic('orders', [[1], [1]]);
    world.createTopic('bills', [[1], [1]]);
    await world.world.until(
      'broker 1 leads',
      () => world.broker(1).manager.status().leading === 4,
      1000,
    );
    await scenario(new RecordsClient(world), await world.client(), world);
  });
}

const BOTH = [{ partition: 0 }, { partition: 1 }];

/** The partitions in a response, with their records. */
async function newsOf({ responses }: FetchResponse): Promise<Record<string, readonly string[]>> {
  const news: Record<string, readonly string[]> = {};
  for (const { topic, partitions } of responses) {
    for (const { partitionIndex, errorCode, records } of partitions) {
      news[`${topic}-${partitionIndex}`] =
        errorCode === 0 ? await valuesOf(records) : [codeOf({ errorCode })];
    }
  }
  return news;
}

describe('a fetch session', () => {
  /** Goes on with the session of `first`, with topics by name. */
  const session = (
    kafka: RecordsClient,
    { sessionId }: FetchResponse,
  ): ((
    topics: Parameters<RecordsClient['fetch']>[1],
    more?: Partial<FetchRequest>,
  ) => Promise<FetchResponse>) => {
    let sessionEpoch = 0;
    return (topics, more) => {
      sessionEpoch += 1;
      return kafka.fetch(1, topics, { sessionId, sessionEpoch, ...more }, 12);
    };
  };
  const begin = (kafka: RecordsClient): Promise<FetchResponse> =>
    kafka.fetch(1, { orders: BOTH, bills: BOTH }, { sessionEpoch: 0 }, 12);

  test('gets no records of a topic whose right is gone, also if it has been waiting', () => {
    const denied: string[] = [];
    return withTopics(async (kafka, client, { world }) => {
      const next = session(kafka, await begin(kafka));
      const waiting = next({}, { maxWaitMs: 3000 });
      await world.sleep(100);
      denied.push('read bills', 'read none', 'write none');
      await client.produce(1, 'bills', ['a']);
      const refused = ['TOPIC_AUTHORIZATION_FAILED'];
      const bills = { 'bills-0': refused, 'bills-1': refused };
      expect(await newsOf(await waiting)).toEqual(bills);
      await client.produce(1, 'orders', ['b']);
      // The answer does not tell that there is no such topic.
      const found = await next({ none: [{}] });
      expect(await newsOf(found)).toEqual({ ...bills, 'none-0': refused, 'orders-0': ['b'] });
      expect([codeOf(await kafka.produce(1, 'none', null, {}, 12))]).toEqual(refused);
      expect((await kafka.fetchOne(1, 'bills')).highWatermark).toBe(-1);
    }, denied);
  });

  test('tells only what is new', () =>
    withTopics(async (kafka, client) => {
      const first = await begin(kafka);
      expect(first.sessionId).toBeGreaterThan(0);
      const nothing = [] as const;
      expect(await newsOf(first)).toEqual({
        'orders-0': nothing,
        'orders-1': nothing,
        'bills-0': nothing,
        'bills-1': nothing,
      });
      const next = session(kafka, first);
      expect((await next({})).responses).toEqual([]);
      await client.produce(1, 'bills', ['a', 'b'], { partition: 1 });
      const found = await next({});
      expect([await newsOf(found), found.sessionId]).toEqual([
        { 'bills-1': ['a', 'b'] },
        first.sessionId,
      ]);
      expect(await newsOf(await next({ bills: [{ partition: 1, fetchOffset: 1 }] }))).toEqual({
        'bills-1': ['a', 'b'],
      });
      expect((await next({ bills: [{ partition: 1, fetchOffset: 2 }] })).responses).toEqual([]);
    }));

  test('gets partitions and loses others while it goes on', () =>
    withTopics(async (kafka, client) => {
      const next = session(kafka, await kafka.fetch(1, { orders: BOTH }, { sessionEpoch: 0 }, 12));
      await client.produce(1, 'orders', ['a']);
      await client.produce(1, 'bills', ['b']);
      const forgottenTopicsData = [forgottenTopic({ topic: 'orders', partitions: [0] })];
      expect(await newsOf(await next({ bills: [{}] }, { forgottenTopicsData }))).toEqual({
        'bills-0': ['b'],
      });
    }));

  test('repeats errors until they are gone, also if a topic was created again', () =>
    withTopics(async (kafka, client, world) => {
      const next = session(kafka, await begin(kafka));
      world.decide({ kind: 'deleteTopic', name: 'bills' });
      await world.world.until(
        'the topic is gone',
        () => world.broker(1).manager.status().leading === 2,
        1000,
      );
      const gone = { 'bills-0': [UNKNOWN], 'bills-1': [UNKNOWN] };
      expect([await newsOf(await next({})), await newsOf(await next({}))]).toEqual([gone, gone]);
      world.createTopic('bills', [[1], [1]]);
      await world.world.until(
        'the new topic is there',
        () => world.broker(1).manager.status().leading === 4,
        1000,
      );
      await client.produce(1, 'bills', ['new']);
      expect(await newsOf(await next({}))).toEqual({ 'bills-0': ['new'], 'bills-1': [] });
    }));

  test('that is unknown, has ended or is out of step is refused', () =>
    withTopics(async (kafka) => {
      const { sessionId } = await begin(kafka);
      const errorOf = async (more: Partial<FetchRequest>, version = 12): Promise<string> =>
        codeOf(await kafka.fetch(1, {}, more, version));
      expect(await errorOf({ sessionId, sessionEpoch: 2 })).toBe('INVALID_FETCH_SESSION_EPOCH');
      expect(await errorOf({ sessionId, sessionEpoch: 1 }, 13)).toBe('INVALID_FETCH_SESSION_EPOCH');
      expect(await errorOf({ sessionId, sessionEpoch: 1 })).toBe('NONE');
      expect(await errorOf({ sessionId, sessionEpoch: 1 })).toBe('INVALID_FETCH_SESSION_EPOCH');
      expect(await errorOf({ sessionId, sessionEpoch: -1 })).toBe('NONE');
      expect(await errorOf({ sessionId, sessionEpoch: 2 })).toBe('FETCH_SESSION_ID_NOT_FOUND');
    }));
});

const UNKNOWN = 'UNKNOWN_TOPIC_OR_PARTITION';

describe('a fetch', () => {
  test('without a session gets all partitions each time, and no session id', () =>
    withTopics(async (kafka) => {
      for (const sessionEpoch of [-1, -1]) {
        const response = await kafka.fetch(1, { orders: BOTH }, { sessionEpoch }, 12);
        expect([response.sessionId, response.responses[0]?.partitions.length]).toEqual([0, 2]);
      }
    }));

  test('returns one batch even if it is larger than the limits', () =>
    withTopics(async (kafka, client) => {
      for (const value of ['a'.repeat(5000), 'b'.repeat(5000)]) {
        await client.produce(1, 'orders', [value]);
      }
      for (const partitionMaxBytes of [10, 1 << 20]) {
        const more = { maxBytes: partitionMaxBytes === 10 ? 1 << 20 : 10 };
        const { values } = await kafka.fetchOne(1, 'orders', { partitionMaxBytes }, more);
        expect(values.map((value) => value.length)).toEqual([5000]);
      }
    }));

  test('waits for the minimum of bytes, but not longer than it says', () =>
    withTopics(async (kafka, client) => {
      const { clock, timers } = client.ports;
      const startMs = clock.monotonicMs();
      const waiting = kafka.fetchOne(1, 'orders', {}, { maxWaitMs: 3000, minBytes: 500 });
      for (const [afterMs, size] of [
        [100, 10],
        [200, 1000],
      ] as const) {
        timers.after(afterMs, () => void client.produce(1, 'orders', ['x'.repeat(size)]));
      }
      expect((await waiting).values.length).toBe(2);
      expect(clock.monotonicMs() - startMs).toBeLessThan(500);
      const options = { maxWaitMs: 1000, minBytes: 500 };
      expect((await kafka.fetchOne(1, 'orders', { fetchOffset: 2 }, options)).values).toEqual([]);
      expect(clock.monotonicMs() - startMs).toBeGreaterThanOrEqual(1200);
    }));

  test('does not wait if its response is full, or if it asks for 0 bytes', () =>
    withTopics(async (kafka, client) => {
      const { clock } = client.ports;
      for (const value of ['a', 'b']) await client.produce(1, 'orders', [value.repeat(5000)]);
      const startMs = clock.monotonicMs();
      const options = { maxWaitMs: 3000, minBytes: 100_000, maxBytes: 8000 };
      expect((await kafka.fetchOne(1, 'orders', {}, options)).values).toHaveLength(1);
      const nothing = { maxWaitMs: 3000, minBytes: 0 };
      expect((await kafka.fetchOne(1, 'orders', { fetchOffset: 2 }, nothing)).values).toEqual([]);
      expect(clock.monotonicMs() - startMs).toBeLessThan(100);
    }));

  test('has an empty list of aborted transactions if it reads committed records only', () =>
    withTopics(async (kafka) => {
      const { abortedTransactions, lastStableOffset } = await kafka.fetchOne(
        ...([1, 'orders', {}, { isolationLevel: 1 }] as const),
      );
      expect([abortedTransactions, lastStableOffset]).toEqual([[], 0]);
      expect((await kafka.fetchOne(1, 'orders')).abortedTransactions).toBeNull();
    }));

  test('is told why a partition cannot be read, with codes that Kafka’s consumer knows', () =>
    withTopics(async (kafka, _, world) => {
      const cases: [string, Parameters<RecordsClient['fetchOne']>[2]][] = [
        ['OFFSET_OUT_OF_RANGE', { fetchOffset: 5 }],
        ['UNKNOWN_TOPIC_OR_PARTITION', { partition: 5 }],
        ['UNKNOWN_LEADER_EPOCH', { currentLeaderEpoch: 5 }],
      ];
      for (const [code, partition] of cases) {
        expect(codeOf(await kafka.fetchOne(1, 'orders', partition))).toBe(code);
      }
      expect(codeOf(await kafka.fetchOne(1, 'ordres'))).toBe('UNKNOWN_TOPIC_ID');
      expect(codeOf(await kafka.fetchOne(1, 'ordres', {}, {}, 12))).toBe(UNKNOWN);
      world.broker(1).leaseValid = false;
      expect(codeOf(await kafka.fetchOne(1, 'orders'))).toBe('NOT_LEADER_OR_FOLLOWER');
    }));

  test.each([
    [4, 'NOT_LEADER_OR_FOLLOWER'],
    [6, 'OFFSET_NOT_AVAILABLE'],
  ])('version %i gets %s from a leader that is unsure of its log end', (version, code) =>
    withTopics(async (kafka, _, world) => {
      world.broker(1).waitsUntilCertain = Infinity;
      expect(codeOf(await kafka.fetchOne(1, 'orders', { fetchOffset: 5 }, {}, version))).toBe(code);
    }),
  );

  test.each([
    [12, -1],
    [15, -1],
    [16, 2],
  ])('version %i names the leader only if it can give its address too', (version, leaderId) =>
    withTopics(async (kafka, _client, world) => {
      await world.boot(2);
      world.createTopic('elsewhere', [[2]]);
      await world.world.until(
        'broker 2 leads',
        () => world.broker(2).manager.status().leading === 1,
        1000,
      );
      const data = await kafka.fetchOne(1, 'elsewhere', {}, {}, version);
      expect(data).toMatchObject({ errorCode: 6, currentLeader: { leaderId } });
    }),
  );
});
