/** Repeated POSTs, an event stream and a group, while brokers are killed. */
import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { API, clientOf, readAll } from '../../lib/http.ts';
import { until } from '../../lib/wait.ts';

const KILLS = 6;
const KEYS_PER_KILL = 250;
const KEYS = (KILLS + 1) * KEYS_PER_KILL;

test('each key is stored once, and a stream and a group miss nothing', async () => {
  const cluster = await TestCluster.start({ settings: API });
  onTestFinished(() => cluster.destroy());
  const api = clientOf(cluster);
  await api.ok('POST /v1/topics', { name: 'orders', partitions: 6 });
  const receipts = new Map();
  const surprises = [];
  let [next, failures, connections] = [0, 0, 0];
  /** Later keys wait until the cluster has recovered, so that each kill hits requests in flight. */
  let keysAllowed = 0;
  const long = { deadlineMs: 500_000 };

  const post = (n: number) =>
    until(`key ${n}`, async () => {
      const records = [{ key: `k${n}`, value: `${n}a` }, { value: `${n}b` }];
      const answer = await api
        .send('POST /v1/topics/orders/records', { records }, { 'idempotency-key': `key-${n}` })
        .catch(() => {
          failures++;
        });
      if (answer?.json.retriable === false) surprises.push(answer.text);
      return answer?.json.receipts;
    });
  const produce = async () => {
    for (let n = next++; n < KEYS; n = next++) {
      await until('the next round', () => n < keysAllowed, long);
      // The repeat overlaps with the first, or comes after a failover.
      const repeated = n % 2 === 0 ? n : (n + KEYS - KEYS_PER_KILL) % KEYS;
      await Promise.all(
        [n, repeated].map(async (one) => {
          const answer = await post(one);
          expect(answer).toEqual(receipts.get(one) ?? answer);
          receipts.set(one, answer);
        }),
      );
    }
  };
  const kill = async () => {
    for (let round = 1; round <= KILLS; round++) {
      await until(
        'all replicas',
        async () => (await api.ok('GET /v1/cluster')).underReplicated === 0,
      );
      keysAllowed += KEYS_PER_KILL;
      await until('more requests', () => next >= keysAllowed - KEYS_PER_KILL / 2, long);
      const victim = cluster.broker(1 + (round % 3));
      await victim.kill();
      victim.start();
      await cluster.ready();
    }
    keysAllowed = KEYS;
  };
  const [streamed, taken] = [[], new Set()];
  let lastId = '';
  const follow = async () => {
    for await (const { event, id, data } of api.events('/v1/topics/orders/events?from=earliest', {
      'last-event-id': lastId,
    })) {
      lastId = id ?? lastId;
      if (event === 'ready') connections++;
      if (event === 'message' && streamed.push(data) === 2 * KEYS) return true;
    }
    return false;
  };
  const take = async () => {
    const { records, token } = await api.ok('POST /v1/groups/billing/take', {
      topic: 'orders',
      start: 'earliest',
      limit: 1_000,
      leaseMs: 2_000,
    });
    for (const { value } of records) taken.add(value);
    if (token) await api.ok('POST /v1/groups/billing/commit', { token });
    return taken.size === 2 * KEYS;
  };
  await Promise.all([
    ...Array.from({ length: 32 }, produce),
    kill(),
    until('the stream', follow, long),
    until('the group', take, long),
  ]);

  const places = (records) =>
    records.map(({ partition, offset, value }) => `${value} ${partition} ${offset}`).sort();
  const promised = places(
    [...receipts].flatMap(([n, both]) => both.map((at, i) => ({ ...at, value: `${n}${'ab'[i]}` }))),
  );
  expect(promised).toHaveLength(2 * KEYS);
  expect(places(await readAll(api, 'orders'))).toEqual(promised);
  expect(places(streamed)).toEqual(promised);
  expect(surprises).toEqual([]);
  expect(failures).toBeGreaterThan(KILLS);
  expect(connections).toBeGreaterThan(1);
  const { events } = await api.ok('GET /v1/cluster/activity');
  expect(events.map(({ text }) => text).join('\n')).toMatch(
    /Topic orders created.*died; \d+ leaders? moved in \d+ ms.*handed back/s,
  );
}, 600_000);
