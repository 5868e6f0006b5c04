/**
 * Every RPC and Kafka API, at each of three brokers and through `kafka.proxy`: without a login, with a wrong
 * one and without rights. `test/rules/access.test.ts` shows that each has a row in the table of operations.
 */
import { once } from 'node:events';
import { Relevo } from '@relevo/client';
import { apiVersionsRequest } from '@relevo/kafka-protocol/gen/api-versions-request';
import { ApiVersionsApi, MetadataApi, SaslHandshakeApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { LoginService } from '@relevo/rpc/gen/client/security';
import { createIoPorts } from '@relevo/runtime/ports';
import { Prng } from '@relevo/simulation/prng';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { KafkaRequests } from '../../faults/stress/kafka-requests.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import {
  LISTINGS,
  OPEN,
  REFUSAL,
  createSecrets,
  textOf,
  valuesFor,
} from '../../lib/intruding-requests.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { grpcSamples, kafkaSamples } from '../../lib/sample-requests.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { basic, channelTo } from './callers.ts';

const files = await secureFiles();
const kafkaAddresses: string[] = [];
const CALL = { deadlineMs: 20_000 };
let cluster: TestCluster, admin: Relevo, values, announced, topicId;

beforeAll(async () => {
  cluster = await TestCluster.start({
    listeners: ['direct', 'proxy'],
    settings: {
      ...files.settings,
      ...LONG_TIMEOUTS,
      'balancer.mode': 'off',
      'offsets.topic.num.partitions': 1,
      'transaction.state.log.num.partitions': 1,
      // Thousands of handshakes would take most of the time.
      'listener.security.protocol.map':
        'default:SASL_SSL,direct:SASL_PLAINTEXT,proxy:SASL_PLAINTEXT',
      'sasl.plaintext.secrets.allowed': true,
      'connection.failed.authentication.delay.ms': 0,
      'sasl.oauthbearer.jwks.endpoint.url': `file://${files.write('keys.json', '{"keys":[]}')}`,
      'sasl.oauthbearer.expected.issuer': 'any',
      'sasl.oauthbearer.expected.audience': 'any',
    },
    settingsOf: (id, at) => {
      kafkaAddresses.push(at(id, 'direct'), at(id, 'proxy'));
      const proxy = `proxy://${at(id, 'proxy')}`;
      return { 'listener.kafka': `direct://${at(id, 'direct')},${proxy}`, 'kafka.proxy': proxy };
    },
  });
  admin = await Relevo.connect({ bootstrap: cluster.bootstrap, ...files.admin });
  const made = await createSecrets(admin);
  await admin.admin.security.setPassword({ user: 'guest', password: 'pw' });
  ({ topicId } = made);
  values = valuesFor(topicId, made.token, createIoPorts());
  announced = (
    await (
      await KafkaConnection.open(kafkaAddresses[0])
    ).call(ApiVersionsApi, apiVersionsRequest(), 0)
  ).apiKeys;
});

afterAll(async () => {
  await admin?.close();
  await cluster.destroy();
});

/** The position in the metadata log, and the start and end of every partition but the audit log's. */
async function state() {
  const channel = channelTo(cluster.bootstrap[0], files.tls, basic(ADMIN.username, ADMIN.password));
  const { version, topics } = await channel.call(MetadataService.getMetadata, { topics: [] }, CALL);
  const names = topics.map(({ name }) => name).filter((name) => name !== '__relevo_audit');
  const offsets = names.flatMap((topic) =>
    ['earliest', 'latest'].map((at) => admin.admin.listOffsets({ topic, at })),
  );
  return [version, await Promise.all(offsets)];
}

/** The name of each route, with its first answer. */
async function answers(login, isWanted = (name: string) => !OPEN.has(name)) {
  const found = [];
  for (const address of cluster.bootstrap) {
    const channel = channelTo(address, files.tls, login && basic(...login));
    for (const { name, method, request } of (await grpcSamples()).filter((one) =>
      isWanted(one.name),
    )) {
      const answer = await new Promise((resolve) => {
        const events = { onMessage: resolve, onEnd: resolve };
        if (method.kind === 'bidi') channel.open(method, events).send(request(values.grpc));
        else channel.subscribe(method, request(values.grpc), events);
      });
      found.push([name, textOf([answer])]);
    }
  }
  const apis = (await kafkaSamples()).filter(
    ({ key, name }) => isWanted(name) && announced.some(({ apiKey }) => apiKey === key),
  );
  for (const [address, api] of kafkaAddresses.flatMap((one) => apis.map((each) => [one, each]))) {
    const kafka = await KafkaConnection.open(address);
    if (login) await kafka.logIn(...login);
    found.push([
      api.name,
      textOf([await kafka.call(api, api.message(values.kafka)).catch((error) => error)]),
    ]);
    kafka.close();
  }
  return found;
}

const SHUT_OUT = /SASL_AUTHENTICATION_FAILED|has closed the connection/;

test.each([
  ['no login', undefined, SHUT_OUT],
  ['a wrong login', ['admin', 'guess'], SHUT_OUT],
  ['a user without rights', ['guest', 'pw'], REFUSAL],
])('%s reads nothing and changes nothing', async (_, login, refusal) => {
  const before = await state();
  const all = await answers(
    login,
    refusal === SHUT_OUT ? (name) => !/^(ApiVersions|Sasl|Login)/.test(name) : undefined,
  );
  expect(all.length).toBeGreaterThan(3 * 60 + 6 * 55);
  const isRefused = ([name, answer]) =>
    refusal.test(answer) || (refusal === REFUSAL && LISTINGS.test(name));
  expect(all.filter((one) => one[1].includes('secret') || !isRefused(one))).toEqual([]);
  expect(await state()).toEqual(before);
});

const MESSAGES = [
  '\0admin\0guess',
  'admin\0guest\0pw!!',
  'n,,n=admin,r=abc',
  'n,a=admin,n=guest,r=abc',
  'c=biws,r=abc,p=AAAA',
  'n,,\u0001auth=Bearer e30.e30.e30\u0001\u0001',
  '\u0001',
  '',
];
const MECHANISMS = ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512', 'OAUTHBEARER', 'GSSAPI', ''];

test('nonsense in any state before a login gets nobody in, and harms no broker', async () => {
  const before = await state();
  const prng = new Prng('before the login');
  const requests = new KafkaRequests(prng, announced, { topic: 'orders', topicId, heard: [] });
  const message = () => {
    const text = prng.pick(MESSAGES);
    const cut = Math.floor(prng.float() * text.length);
    const noise = prng
      .pick([',', '=', '\0', '\u0001', ',p=', 'é'])
      .repeat(prng.pick([1, 2, 20_000]));
    return prng.chance(0.5) ? text : text.slice(0, cut) + noise + text.slice(cut + 1);
  };
  const channel = channelTo(cluster.bootstrap[0], files.tls);
  const letIn = [];
  for (let round = 0; round < 3000; round++) {
    const kafka = await KafkaConnection.open(prng.pick(kafkaAddresses));
    const steps = [
      () =>
        kafka.call(SaslHandshakeApi, { mechanism: prng.pick(MECHANISMS) }, prng.pick([0, 1, 1, 1])),
      () => kafka.authenticate(message()),
      () => kafka.authenticate(message()),
    ];
    const closed = once(kafka.socket, 'close').catch(String);
    for (const step of steps) if (prng.chance(0.8)) await step().catch(String);
    if (prng.chance(0.5))
      kafka.socket.end(prng.chance(0.5) ? requests.valid().frame : requests.damaged());
    else
      await kafka
        .call(MetadataApi, metadataRequest())
        .then(() => expect.fail(`round ${round} got in`), String);
    await closed;

    await new Promise((onEnd) => {
      const send = () =>
        stream.send({ mechanism: prng.pick(MECHANISMS), token: Buffer.from(message()) });
      const stream = channel.open(LoginService.authenticate, {
        onMessage: ({ authorization }) => {
          if (authorization !== '') letIn.push(round);
          send();
        },
        onEnd,
      });
      send();
    });
  }
  expect(letIn).toEqual([]);
  expect(
    cluster.brokers.flatMap((broker) => broker.logLines().filter(({ level }) => level === 'error')),
  ).toEqual([]);
  expect(await state()).toEqual(before);
}, 300_000);

test('the admin reads and changes data with the same requests', async () => {
  const before = await state();
  const readers = [
    'Fetch',
    'Fetch.Consume',
    'Security.DescribeSecurity',
    'DescribeClientQuotas',
    'DescribeUserScramCredentials',
  ];
  const all = await answers([ADMIN.username, ADMIN.password], (name) =>
    [...readers, 'Produce'].includes(name),
  );
  expect(
    new Set(all.filter(([, answer]) => answer.includes('secret')).map(([name]) => name)),
  ).toEqual(new Set(readers));
  expect(await state()).not.toEqual(before);
});
