/** Deploys that would mix two topologies are refused, and say what to do. */
import { Relevo, serializers } from '@relevo/client';
import { streams } from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { until } from '../../lib/wait.ts';

let cluster;
let relevo: Relevo;
const json = { value: serializers.json() };
const clients: Relevo[] = [];

beforeAll(async () => {
  const settings = { 'group.consumer.heartbeat.interval.ms': 100 };
  cluster = await startCluster({ brokers: 1, settings });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
});

afterAll(async () => {
  await Promise.all([relevo, ...clients].map((client) => client.close()));
  await cluster?.stop();
});

/** Starts an instance with a client of its own. The application reads the topic with its id. */
async function launch(id, build, options = {}) {
  const log: string[] = [];
  const note = (event, fields) => log.push([event, ...Object.values(fields ?? {})].join(' '));
  const logger = { debug() {}, info() {}, warn: note, error: note };
  const client = await Relevo.connect({ bootstrap: cluster.bootstrap, logger });
  clients.push(client);
  const app = streams({ id, state: 'memory', ...options });
  build(app, id);
  const running = app.run(client);
  // The tests that expect a failure await it later.
  running.catch(() => undefined);
  return Object.assign(app, { running, client, log });
}

async function start(id, build, options = {}) {
  const app = await launch(id, build, options);
  await app.ready();
  return app;
}

async function expectRefusal(id, build, pattern: RegExp) {
  const app = await launch(id, build);
  await expect(app.ready()).rejects.toThrow(pattern);
  const { message } = await app.running.catch((error) => error);
  expect(message).not.toMatch(/streams reset/);
  expect(JSON.stringify(app.client.health())).toMatch(/"cause":"refused"/);
  expect(app.log.join('\n')).toMatch(pattern);
}

const create = (...topics) =>
  Promise.all(topics.map((topic) => relevo.admin.createTopic({ topic, partitions: 2 })));
const write = (topic, length) =>
  relevo
    .producer(json)
    .send(Array.from({ length }, (_, index) => ({ topic, key: `k${index}`, value: 100 })));

async function expectValues(topic, count, value) {
  const values = [];
  for await (const record of relevo.consumer({ topics: [topic], from: 'earliest', ...json }))
    if (values.push(record.value) === count) break;
  expect(values).toEqual(Array.from({ length: count }, () => value));
}

const addTax = (price) => price + 20;
const same = (value) => value;
const broken = () => {
  throw new Error('a bug');
};
const shop =
  ({ before = same, after = same, join = same }) =>
  (app, id) =>
    after(
      before(app.stream(id).keyBy((_, { key }) => key)).leftJoin(app.table(`${id}-users`), join),
    ).to(`${id}-out`);
const taxed = (stream) => stream.map(addTax);
const [TAX_FIRST, TAX_LAST] = [shop({ before: taxed }), shop({ after: taxed })];

/** Leaves 100 taxed orders in the repartition topic. */
async function leaveRecords(id) {
  await create(id, `${id}-users`);
  await write(id, 100);
  const failing = await launch(id, shop({ before: taxed, join: broken }));
  await expect(failing.running).rejects.toThrow('a bug');
}

describe.concurrent('a step that crosses a repartition topic', () => {
  test('is refused while old instances run, in both directions', async () => {
    const id = 'rolling';
    await create(id, `${id}-users`);
    const old = await start(id, TAX_FIRST);
    await expectRefusal(id, TAX_LAST, /"map" has moved.*rolling-users-join.*stop/s);
    await write(id, 100);
    await expectValues(`${id}-out`, 100, 120);
    await old.close();
    await start(id, TAX_LAST);
    await expectRefusal(id, TAX_FIRST, /"map" has moved/);
    await write(id, 100);
    await expectValues(`${id}-out`, 200, 120);
  });

  test('is refused while records wait, and the advice works', async () => {
    const id = 'waiting';
    await leaveRecords(id);
    await expectRefusal(id, TAX_LAST, /records wait.*one instance.*close/s);
    await (await start(id, TAX_FIRST)).close();
    await start(id, TAX_LAST);
    await expectValues(`${id}-out`, 100, 120);
  });

  test('is refused if it takes two deploys to cross', async () => {
    const id = 'two-steps';
    await leaveRecords(id);
    await expect((await launch(id, shop({ join: broken }))).running).rejects.toThrow('a bug');
    await expectRefusal(id, TAX_LAST, /records wait/);
  });

  test('does not hold up rolling deploys that change one side each', async () => {
    const id = 'one-side';
    await create(id, `${id}-users`);
    let old = await start(id, TAX_FIRST);
    for (const build of [shop({}), TAX_LAST]) {
      const next = await start(id, build);
      await old.close();
      old = next;
    }
    await write(id, 10);
    await expectValues(`${id}-out`, 10, 120);
  });

  test.each(['application', 'client'])(
    'is accepted after the %s was closed amid traffic',
    async (id) => {
      await create(id, `${id}-users`);
      const old = await start(id, TAX_FIRST);
      let [sent, isOpen] = [0, true];
      const sending = (async () => {
        for (; isOpen && sent < 100_000; sent += 10) await write(id, 10);
      })();
      await until('some results', () => old.metrics().recordsWritten > 50);
      await (id === 'client' ? old.client.close({ timeoutMs: 20_000 }) : old.close());
      isOpen = false;
      await sending;
      await start(id, TAX_LAST);
      await expectValues(`${id}-out`, sent, 120);
    },
  );
});

test('a step that crosses a store of records is refused', async () => {
  const id = 'stored';
  await create(id);
  await (await start(id, (app) => taxed(app.stream(id)).toTable('prices').to('prices'))).close();
  const moved = (name) => (app) => taxed(app.stream(id).toTable(name)).to('prices');
  await expect(start(id, moved('prices'))).rejects.toThrow(/"map" has moved.*store "prices"/);
});

test('a rolling deploy may add steps before a repartition topic, and keeps the state', async () => {
  const id = 'added';
  await create(id);
  const counting = (before) => (app) => before(app.stream(id)).groupBy(String).count('n');
  const hasCounted = (app, count) =>
    until(`${count} records`, async () => (await app.store('n').get('100')) === count);
  const old = await start(id, counting(same));
  await write(id, 10);
  await hasCounted(old, 10);
  const next = await start(
    id,
    counting((stream) => stream.filter(Boolean).map(same)),
  );
  await write(id, 10);
  await old.close();
  await hasCounted(next, 20);
});

describe.concurrent('a copied service with the same id', () => {
  const copying = (from, to) => (app, id) => app.stream(id + from).to(id + to);

  test.each([
    ['other-topics', '-b', '-b-out'],
    ['shared-input', '', '-b-out'],
    ['shared-output', '-b', '-out'],
  ])('is refused with %s, and the first goes on', async (id, from, to) => {
    await create(id, `${id}-b`);
    const first = await start(id, copying('', '-out'));
    await expectRefusal(id, copying(from, to), /its own id.*retiredTopics/s);
    await write(id, 45);
    await expectValues(`${id}-out`, 45, 100);
    await first.close();
    await expectRefusal(id, copying(from, to), /its own id/);
  });

  test('is a new version if it retires the old topic, and can be rolled back', async () => {
    const id = 'renamed';
    await create(id);
    await start(id, copying('', '-out'));
    const next = await start(id, copying('', '-new'), { retiredTopics: [`${id}-out`] });
    await write(id, 10);
    await expectValues(`${id}-new`, 10, 100);
    await next.close();
    await start(id, copying('', '-out'));
    await write(id, 10);
    await expectValues(`${id}-out`, 10, 100);
  });
});
