/** The registry on real brokers: kills of the controller, its limits, and rights. */
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { API, basicLogin, httpClient, readAll } from '../../lib/http.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';
import { ONE_BROKER } from '../security/callers.ts';

const named = (name: string, doc = '') => ({
  schema: JSON.stringify({ type: 'enum', name, doc, symbols: ['A'] }),
});

async function start() {
  const cluster = await TestCluster.start({ settings: API });
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap, logLevel: 'error' });
  onTestFinished(() => relevo.close().then(() => cluster.destroy()));
  await relevo.admin.schemas.alter({ compatibility: 'NONE' });
  return {
    cluster,
    relevo,
    admin: relevo.admin,
    apis: cluster.brokers.map(({ httpAddress }) => httpClient([httpAddress])),
  };
}

test('registrations at three brokers survive the kills of five controllers', async () => {
  const { cluster, admin, apis } = await start();
  const acknowledged = [];
  let isOver = false;
  /** Undefined: the broker is down, or says to retry. */
  const ask = async (api, ...request) => {
    const { status = 503, json } = await api.send(...request).catch(() => ({}));
    expect.soft([200, 503, 504], json?.message).toContain(status);
    return status === 200 ? json : undefined;
  };
  const work = async (api, worker: number) => {
    for (let count = 0; count < 100_000; count++) {
      if (isOver) return;
      const name = `N${count}_${worker % 2}`;
      const added = await until('a registration', () =>
        ask(api, `POST /subjects/s${count % 7}/versions`, named(name)),
      );
      expect(JSON.parse(added.schema).name).toBe(name);
      acknowledged.push(added);
      for (const seen of await Promise.all(
        apis.map((other) => ask(other, `GET /schemas/ids/${added.id}`)),
      ))
        expect((seen ?? added).schema).toBe(added.schema);
    }
  };
  const kill = async () => {
    for (let round = 0; round < 5; round++) {
      const wanted = acknowledged.length + 100;
      await until('more registrations', () => acknowledged.length > wanted, { deadlineMs: 60_000 });
      const controller = cluster.broker((await admin.describeCluster()).controllerId);
      await controller.kill();
      controller.start();
      await cluster.ready();
    }
  };
  await Promise.all([kill().finally(() => (isOver = true)), ...[...apis, ...apis].map(work)]);
  for (const api of apis) {
    const stored = await api.ok('GET /schemas');
    const byId = new Map(stored.map((one) => [one.id, one]));
    expect([byId.size, new Set(stored.map(({ schema }) => schema)).size]).toEqual([
      stored.length,
      stored.length,
    ]);
    for (const one of acknowledged) expect(byId.get(one.id)).toEqual(one);
  }
}, 300_000);

test('a full registry says so, and reaches a new broker', async () => {
  const { cluster, apis } = await start();
  const add = (count: number) =>
    apis[0].send(`POST /subjects/s${count}/versions`, named(`N${count}`, 'x'.repeat(1_000_000)));
  for (let count = 0; count < 67; count++) expect((await add(count)).status).toBe(200);
  expect((await add(67)).json.message).toMatch('at most 64 MiB');
  const added = await cluster.addBroker();
  await cluster.ready();
  expect(await httpClient([added.httpAddress]).ok('GET /subjects')).toHaveLength(67);
  for (const query of ['', '?permanent=true']) await apis[1].ok(`DELETE /subjects/s0${query}`);
  expect((await add(67)).status).toBe(200);
}, 300_000);

test('many costly checks at once get no broker fenced', async () => {
  const { admin, apis } = await start();
  await admin.createTopic({
    topic: 't',
    partitions: 3,
    config: { 'value.schema.validation': 'refuse' },
  });
  const twice = { items: { $ref: '#' } };
  await admin.schemas.register({
    subject: 't-value',
    type: 'JSON',
    text: JSON.stringify({ allOf: [twice, { ...twice, minItems: 0 }] }),
  });
  const epochs = async () =>
    (await admin.describeTopic('t')).partitions.map(({ leaderEpoch }) => leaderEpoch);
  const before = await epochs();
  const records = [{ value: JSON.parse('['.repeat(40) + ']'.repeat(40)) }];
  const answers = await Promise.all(
    Array.from({ length: 40 }, () => apis[0].send('POST /v1/topics/t/records', { records })),
  );
  expect(new Set(answers.map(({ json }) => json.code))).toEqual(new Set(['INVALID_RECORD']));
  expect(await epochs()).toEqual(before);
});

test('subjects have rights and audit events', async () => {
  const files = await secureFiles();
  const tls = { 'listener.security.protocol.map': 'default:SASL_SSL,http:SASL_SSL' };
  const cluster = await TestCluster.create({
    brokers: 1,
    settings: { ...files.settings, ...API, ...ONE_BROKER, ...tls },
  });
  onTestFinished(() => cluster.destroy());
  cluster.broker(1).start();
  const as = (headers = {}) =>
    httpClient([cluster.broker(1).httpAddress], { ...files.tls, headers });
  await until('the broker', async () => (await as().send('GET /readyz')).status === 200);
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, ...files.admin });
  onTestFinished(() => relevo.close());
  const { security } = relevo.admin;
  await security.setPassword({ user: 'shop', password: 'pass' });
  await security.allow({ user: 'shop', produce: 'orders' });
  const rule = (action, deny = false) =>
    security.alterAcls({
      add: [
        {
          principal: 'User:shop',
          host: '*',
          type: 'subject',
          name: 'orders',
          prefixed: true,
          action,
          deny,
        },
      ],
    });
  const [admin, shop] = [
    as(basicLogin(ADMIN.username, ADMIN.password)),
    as(basicLogin('shop', 'pass')),
  ];
  const status = async (...request: [string, object?]) => (await shop.send(...request)).status;
  const REGISTER = 'POST /subjects/orders-value/versions';
  await admin.ok(REGISTER, named('Order'));
  await admin.ok('POST /subjects/wages-value/versions', named('Wage'));

  expect((await as().send('GET /subjects')).json.error_code).toBe(401);
  expect(await shop.ok('GET /schemas')).toMatchObject([{ subject: 'orders-value' }]);
  expect([await status('GET /schemas/ids/1'), await status('GET /schemas/ids/2')]).toEqual([
    200, 403,
  ]);
  expect([
    await status(REGISTER, named('Order')),
    await status(REGISTER, named('Order', 'new')),
  ]).toEqual([200, 403]);
  await rule('write');
  expect(await status(REGISTER, named('Order', 'new'))).toBe(200);
  expect(
    await status(REGISTER, {
      schema: '"Wage"',
      references: [{ name: 'Wage', subject: 'wages-value' }],
    }),
  ).toBe(403);
  expect(await status('DELETE /subjects/orders-value')).toBe(403);
  await rule('alterConfigs');
  expect(await status('PUT /config/orders-value', { compatibility: 'NONE' })).toBe(200);
  expect(await status('PUT /config', { compatibility: 'NONE' })).toBe(403);
  expect(await status('PUT /mode/orders-value?force=true', { mode: 'IMPORT' })).toBe(403);
  await rule('read', true);
  expect(await status('GET /schemas/ids/1')).toBe(403);
  const event = await until('the audit event', async () =>
    (await readAll(admin, '__relevo_audit'))
      .map(({ value }) => value)
      .find(({ kind, user }) => kind === 'change' && user === 'shop'),
  );
  expect(event).toMatchObject({
    operation: 'registerSchema',
    details: { subject: 'orders-value', version: 2, id: 3 },
  });
});
