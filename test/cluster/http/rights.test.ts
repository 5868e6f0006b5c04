/** Every route of the OpenAPI document needs a login, and asks for rights. */
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, basicLogin, httpClient } from '../../lib/http.ts';
import { createSecrets } from '../../lib/intruding-requests.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';

const files = await secureFiles();
let cluster: TestCluster, relevo: Relevo, admin, requests;
const as = (headers = {}, id = 1) =>
  httpClient([cluster.broker(id).httpAddress], { ...files.tls, headers });

/** They tell only about the caller. */
const OWN = ['describeSession', 'createSession', 'checkRights'];
const LISTINGS = [
  'describeArchive',
  'listTopics',
  'listDeletedTopics',
  'listPartitions',
  'listGroups',
  'listSubjects',
  'listQueues',
  'listSchedules',
  'listTransactions',
];

beforeAll(async () => {
  const tls = { 'listener.security.protocol.map': 'default:SASL_SSL,http:SASL_SSL' };
  cluster = await TestCluster.create({
    brokers: 4,
    settings: {
      ...files.settings,
      ...LONG_TIMEOUTS,
      'balancer.mode': 'off',
      'offsets.topic.num.partitions': 3,
      'connection.failed.authentication.delay.ms': 1,
    },
    settingsOf: (id) => (id <= 2 ? { ...API, ...tls } : id === 3 ? API : {}),
  });
  for (const broker of cluster.brokers) broker.start();
  await until(
    'all brokers',
    async () =>
      (await Promise.all([as(), as({}, 2), plain(3), plain(4)].map((api) => api.ok('GET /readyz'))))
        .length > 0,
  );
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, ...files.admin });
  await createSecrets(relevo);
  for (const [subject, text] of [
    ['orders-value', '"int"'],
    ['secret-value', '"long"'],
  ])
    await relevo.admin.schemas.register({ subject, type: 'AVRO', text });
  admin = as(basicLogin(ADMIN.username, ADMIN.password));
  for (const user of ['nobody', 'reader'])
    await admin.ok(`PUT /v1/security/users/${user}`, { password: 'pä:ss' });
  await admin.ok('POST /v1/queues/secret-queue/take', { topic: 'orders', waitMs: 30_000 });
  const tokens = {
    groups: (await admin.ok('POST /v1/groups/billing/take', { topic: 'orders', start: 'earliest' }))
      .token,
    queues: (await admin.ok('POST /v1/queues/mailer/take', { topic: 'orders', waitMs: 30_000 }))
      .jobs[0].token,
  };
  const { paths, components } = await admin.ok('GET /v1/openapi.json');
  requests = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) =>
      sample(method, path, operation, tokens[operation.tags[0]], components.schemas),
    ),
  );
});

afterAll(async () => {
  await relevo?.close();
  await cluster.destroy();
});

const plain = (id: number, headers = {}) =>
  httpClient([cluster.broker(id).httpAddress], { headers });

/** A valid request with the required fields, which does its work if it may. */
function sample(
  method: string,
  path: string,
  { operationId, parameters, requestBody },
  token: string,
  schemas,
) {
  const values = {
    topic: 'orders',
    name: 'new',
    topics: ['orders'],
    subject: 'orders-value',
    type: 'AVRO',
    text: '"long"',
    point: 'latest',
    mirror: 'old',
    group: 'billing',
    queue: 'mailer',
    clientId: 'pump',
    transactionalId: 'payer',
    user: 'reader',
    password: 'other',
    tokens: [token],
    token,
    execute: true,

    broker: 1,
    partition: 0,
    offset: 0,
    jobId: 'anna',
    delayMs: 1000,
    partitions: 2,
    replicas: [1],
    to: 'latest',
    rights: [],
    records: [{ value: 1 }],
  };
  const query = parameters
    .filter(
      (one) => one.in === 'query' && (one.required || (method === 'get' && one.name === 'jobId')),
    )
    .map(({ name }) => `${name}=${values[name]}`);
  const schema = schemas[requestBody?.content['application/json'].schema.$ref.split('/').at(-1)];
  const fields = [
    ...(schema?.required ?? []),
    ...['execute', 'jobId'].filter((name) => schema?.properties[name]),
  ];
  const line = `${method.toUpperCase()} ${path.replaceAll(/\{(\w+)\}/g, (_, name) => values[name])}?${query.join('&')}`;
  return {
    operationId,
    line,
    body: schema && Object.fromEntries(fields.map((name) => [name, values[name]])),
  };
}

/** The routes that do not answer with `status`. None may show a secret, except records of "orders" if `reads`. */
async function others(api, status: number, { reads = false, headers = {} } = {}) {
  const found: string[] = [];
  for (const { operationId, line, body } of requests) {
    if (reads && operationId === 'followRecords') continue;
    // A log-out needs no right, but a token.
    if (status === 403 && operationId === 'deleteSession') continue;
    const answer = await api.send(line, body, headers);
    expect(answer.text, line).not.toMatch(reads ? /secret-/ : /secret/);
    expect([200, status], `${line} ${answer.text}`).toContain(answer.status);
    if (answer.status !== status) found.push(operationId);
  }
  return found.sort();
}

test('without a login, only the way to log in is shown', async () => {
  expect(requests.length).toBeGreaterThanOrEqual(45);
  expect(await others(as(), 401)).toEqual(['describeSession']);
  expect(await as().ok('GET /v1/session')).toEqual({ logins: ['password'] });
  expect(await others(as(basicLogin('reader', 'wrong')), 401)).toEqual([]);
});

test('a user without rights sees and changes nothing', async () => {
  const state = async () => [
    await admin.ok('GET /v1/security'),
    (await admin.ok('GET /v1/topics')).topics
      .filter(({ internal }) => !internal)
      .map(({ name, partitions }) => [name, partitions]),
    (await admin.ok('GET /v1/topics/orders/records')).records,
    (await admin.ok('GET /v1/groups/billing')).partitions.map(
      ({ committedOffset }) => committedOffset,
    ),
  ];
  const before = await state();
  for (const [id, headers] of [
    [1, {}],
    [2, { 'idempotency-key': 'k' }],
  ]) {
    expect(await others(as(basicLogin('nobody', 'pä:ss'), id), 403, { headers })).toEqual(
      [...OWN, ...LISTINGS].sort(),
    );
  }
  expect(await state()).toEqual(before);
});

test('a reader can only read, and its stream ends with its right', async () => {
  const rules = [{ principal: 'User:reader', action: 'read', type: 'topic', name: 'orders' }];
  await admin.ok('PATCH /v1/security', { addRules: rules });
  const reader = as(basicLogin('reader', 'pä:ss'), 2);
  const reading = [
    'readRecords',
    'readNewestRecords',
    'searchRecords',
    'traceRecord',
    'listDeadLetters',
    'readDeadLetters',
    'describeTopic',
    'listConsumers',
    'describeSubject',
    'checkSchema',
    'describeTopicSchemas',
    'listViolations',
  ];
  expect(await others(reader, 403, { reads: true })).toEqual(
    [...OWN, ...LISTINGS, ...reading].sort(),
  );
  const events = reader.events('/v1/topics/orders/events');
  expect((await events.next()).value.event).toBe('ready');
  await admin.ok('PATCH /v1/security', { removeRules: rules });
  expect((await events.next()).value).toMatchObject({ event: 'problem', data: { status: 403 } });
  expect((await events.next()).done).toBe(true);
});

test('decoding and filtering need the right to read the subject', async () => {
  const { id } = await relevo.admin.schemas.get({ subject: 'secret-value' });
  await admin.ok('POST /v1/topics', { name: 'copies', partitions: 4 });
  const records = [0, 1, 2, 3].map((partition) => ({ partition, value: 12345 }));
  await admin.ok(`POST /v1/topics/copies/records?encode&valueSchemaId=${id}`, { records });
  const allow = (type: string, name: string) =>
    admin.ok('PATCH /v1/security', {
      addRules: [{ principal: 'User:nobody', action: 'read', type, name }],
    });
  const search = () =>
    as(basicLogin('nobody', 'pä:ss')).ok(
      'POST /v1/topics/copies/search?decode&text=12345&budgetMs=10000',
    );
  await allow('topic', 'copies');
  expect(await search()).toMatchObject({ records: [], decodeErrors: 4 });
  await allow('subject', 'secret-value');
  expect((await search()).records).toHaveLength(4);
});

test('a token works on another broker until the password changes, and cannot be altered or renewed', async () => {
  const { token } = await as(basicLogin('reader', 'pä:ss')).ok('POST /v1/session');
  const status = async (given: string, line = 'GET /v1/topics') =>
    (await as({ authorization: `Bearer ${given}` }, 2).send(line)).status;
  expect(await status(token)).toBe(200);
  expect(await status(token, 'POST /v1/session')).toBe(400);
  expect(await status(token.replace(/\.\d/, '.9'))).toBe(401);
  expect(
    await status(token.replace(/\.\w+/, `.${Buffer.from('admin').toString('base64url')}`)),
  ).toBe(401);
  await admin.ok('PUT /v1/security/users/reader', { password: 'new' });
  expect(await status(token)).toBe(401);
});

test('an open port for metrics is no way in, and without http.api it serves nothing else', async () => {
  expect((await plain(3).send('GET /metrics')).status).toBe(200);
  expect((await plain(3).send('GET /v1/topics')).status).toBe(401);
  expect(
    (await plain(3, basicLogin(ADMIN.username, ADMIN.password)).send('GET /v1/topics')).json.detail,
  ).toMatch(/need TLS/);
  for (const path of ['/', '/v1/topics', '/v1/openapi.json'])
    expect((await plain(4).send(`GET ${path}`)).status).toBe(404);
});

test('a writer above its quota is refused', async () => {
  await relevo.admin.security.allow({ user: 'secret-user', produce: 'orders' });
  const write = () =>
    as(basicLogin('secret-user', 'any')).send(
      'POST /v1/topics/orders/records?raw',
      Buffer.alloc(200_000),
    );
  expect([(await write()).status, (await write()).status]).toEqual([200, 429]);
});
