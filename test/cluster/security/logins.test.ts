/** Who gets in, and what the others are told. */
import { createHash, createHmac, pbkdf2Sync } from 'node:crypto';
import { once } from 'node:events';
import { get } from 'node:https';
import { Relevo } from '@relevo/client';
import { MetadataApi, SaslHandshakeApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest, metadataRequestTopic } from '@relevo/kafka-protocol/gen/metadata-request';
import { LoginService, SecurityService, checkRightsRequest } from '@relevo/rpc/gen/client/security';
import { ControllerAdminService } from '@relevo/rpc/gen/cluster/controller-admin';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { OAuth2Issuer, OAuth2Server } from 'oauth2-mock-server';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { freePorts } from '../../lib/ports.ts';
import { ADMIN, BROKER, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';
import { ONE_BROKER, basic, channelTo, recorder } from './callers.ts';

const PASSWORD = 'ª pass:word, =2C';
const CALL = { deadlineMs: 20_000 };
const files = await secureFiles();
const { tls } = files;
const [providerPort] = await freePorts(1);
const provider = new OAuth2Server();
let cluster: TestCluster, admin: Relevo, at: (listener?: string) => string;

beforeAll(async () => {
  cluster = await TestCluster.create({
    brokers: 1,
    secret: false,
    listeners: ['SSL', 'SASL_PLAINTEXT', 'kafka', 'kafka-plain'],
    settings: {
      ...files.settings,
      ...ONE_BROKER,
      ...LONG_TIMEOUTS,
      'log.level': 'debug',
      'offsets.topic.num.partitions': 1,
      'listener.security.protocol.map': 'default:SASL_SSL,http:SASL_SSL',
      'cluster.node.subjects': BROKER.subject,
      'ssl.client.auth': 'required',
      'ssl.principal.mapping.rules': 'RULE:^CN=(\\w+),OU=Services,O=Shop$/$1/L,DEFAULT',
      'sasl.oauthbearer.jwks.endpoint.url': `http://127.0.0.1:${providerPort}/jwks`,
      'sasl.oauthbearer.expected.issuer': 'https://login.example',
      'sasl.oauthbearer.expected.audience': 'relevo',
      'sasl.oauthbearer.roles.claim.name': 'realm.roles',
      'proxy.trusted.addresses': '127.0.0.2',
    },
    settingsOf: (id, addressOf) => {
      at = (listener) => addressOf(id, listener);
      return {
        'listener.grpc': `${at()},SSL://${at('SSL')},SASL_PLAINTEXT://${at('SASL_PLAINTEXT')}`,
        'listener.kafka': `${at('kafka')},SASL_PLAINTEXT://${at('kafka-plain')}`,
      };
    },
  });
  cluster.broker(1).start();
  admin = await Relevo.connect({
    bootstrap: at(),
    ...files.admin,
    waitForBrokers: true,
    connectTimeoutMs: 60_000,
  });
  await admin.admin.security.setPassword({ user: 'anna', password: PASSWORD });
  await admin.admin.createTopic({ topic: 'orders' });
  await provider.issuer.keys.generate('ES256');
  provider.issuer.url = 'https://login.example';
});

afterAll(async () => {
  await admin?.close();
  await cluster.destroy();
  if (provider.listening) await provider.stop();
});

/** The user's name, or the error. */
const whoIs = (...dialed: Parameters<typeof channelTo>) =>
  channelTo(...dialed)
    .call(SecurityService.checkRights, checkRightsRequest(), CALL)
    .then(
      ({ user }) => user,
      ({ code, message }) => `${code}: ${message}`,
    );

const tokenWith = (claims = {}, issuer = provider.issuer) =>
  issuer.buildToken({
    scopesOrTransform: (_, payload) =>
      void Object.assign(payload, { sub: 'ben', aud: 'relevo' }, claims),
  });

const logged = (text: string) => until(text, () => cluster.broker(1).logText().includes(text));

/** Written from RFC 5802, without the code under test. */
async function scram(connection: KafkaConnection, user = 'anna', noncePrefix = '') {
  await connection.call(SaslHandshakeApi, { mechanism: 'SCRAM-SHA-256' });
  const challenge = Buffer.from(
    (await connection.authenticate(`n,,n=${user},r=abc`)).authBytes,
  ).toString();
  const [nonce, salt, iterations] = challenge.split(',').map((part) => part.slice(2));
  const salted = pbkdf2Sync(
    PASSWORD,
    Buffer.from(salt, 'base64'),
    Number(iterations),
    32,
    'sha256',
  );
  const key = createHmac('sha256', salted).update('Client Key').digest();
  const final = `c=biws,r=${noncePrefix}${nonce}`;
  const signature = createHmac('sha256', createHash('sha256').update(key).digest())
    .update(`n=${user},r=abc,${challenge},${final}`)
    .digest();
  return {
    salt,
    proof: `${final},p=${key.map((byte, index) => byte ^ signature[index]).toString('base64')}`,
  };
}

test('a password works in one header, and a wrong one looks like an unknown user', async () => {
  const wrong = await whoIs(at(), tls, basic('anna', 'guess'));
  expect(wrong).toBe('SASL_AUTHENTICATION_FAILED: wrong user name or password');
  expect(await whoIs(at(), tls, basic('anna', PASSWORD))).toBe('anna');
  expect(await whoIs(at(), tls, basic('anna', 'guess'))).toBe(wrong);
  expect(await whoIs(at(), tls, basic(PASSWORD.replace(':', ''), 'anna'))).toBe(wrong);
  expect(await whoIs(at(), tls)).toMatch(/needs a login/);
  expect(await whoIs(at(), tls, 'Ticket 00')).toMatch(/log in again/);
});

test("SCRAM accepts and counts the client's own nonce twice, but no other prefix", async () => {
  const outcomes = [];
  for (const prefix of ['', 'abc', 'xyz']) {
    const kafka = await KafkaConnection.open(at('kafka-plain'));
    const { errorCode } = await kafka.authenticate((await scram(kafka, 'anna', prefix)).proof);
    const metrics = await https('/metrics', basic(ADMIN.username, ADMIN.password));
    outcomes.push([errorCode, Number(/"repeated_nonce"} (\d+)/.exec(metrics)?.[1])]);
    kafka.close();
  }
  expect(outcomes).toEqual([
    [0, 0],
    [0, 1],
    [58, 1],
  ]);
});

test('guesses that do not wait for each other are still checked one after the other', async () => {
  const startMs = performance.now();
  await Promise.all([1, 2, 3, 4, 5, 6].map((guess) => whoIs(at(), tls, basic('anna', `${guess}`))));
  expect(performance.now() - startMs).toBeGreaterThan(550);
});

test('without TLS only SCRAM is taken, and the SDK sends no password', async () => {
  const bootstrap = at('SASL_PLAINTEXT');
  expect(await whoIs(bootstrap, undefined, basic('anna', PASSWORD))).toMatch(/need TLS/);
  const sasl = { username: 'anna', password: PASSWORD };
  await expect(
    Relevo.connect({ bootstrap, sasl: { ...sasl, mechanism: 'plain' } }),
  ).rejects.toThrow(/without TLS/);
  const anna = await Relevo.connect({ bootstrap, sasl });
  expect((await anna.admin.security.why({ consume: 'orders' })).user).toBe('anna');
  await anna.close();
  const kafka = await KafkaConnection.open(at('kafka-plain'));
  expect(await kafka.call(SaslHandshakeApi, { mechanism: 'PLAIN' })).toEqual({
    errorCode: 33,
    mechanisms: ['SCRAM-SHA-256', 'SCRAM-SHA-512'],
  });
});

test('the broker has started without its identity provider, and takes tokens once that is up', async () => {
  const header = `Bearer ${await tokenWith()}`;
  expect(await whoIs(at(), tls, header)).toMatch(/^LOGIN_UNAVAILABLE: .*identity provider/);
  await provider.start(providerPort, '127.0.0.1');
  expect(await whoIs(at(), tls, header)).toBe('ben');
});

test('an expired, unsigned or foreign token is refused with its reason', async () => {
  const stranger = Object.assign(new OAuth2Issuer(), { url: provider.issuer.url });
  await stranger.keys.generate('ES256', { kid: provider.issuer.keys.get().kid });
  const unsigned = `${Buffer.from('{"alg":"none"}').toString('base64url')}.${(await tokenWith()).split('.')[1]}.`;
  const cases = [
    [await tokenWith({ exp: Math.floor(Date.now() / 1000) - 1 }), 'has expired'],
    [await tokenWith({ exp: undefined }), 'no valid claim "exp"'],
    [unsigned, 'not signed'],
    [await tokenWith({}, stranger), 'not signed with a key of the identity provider'],
    [await tokenWith({ iss: 'https://other.example' }), 'another issuer'],
    [await tokenWith({ aud: 'shop' }), 'another audience'],
    [await tokenWith({ sub: undefined }), 'no claim "sub"'],
  ];
  await Promise.all(
    cases.map(async ([token, reason]) => {
      expect(await whoIs(at(), tls, `Bearer ${token}`)).toMatch(
        new RegExp(`^SASL_AUTHENTICATION_FAILED: .*${reason}`),
      );
      const kafka = await KafkaConnection.open(at('kafka'), tls);
      await kafka.call(SaslHandshakeApi, { mechanism: 'OAUTHBEARER' });
      await kafka.authenticate(`n,,\u0001auth=Bearer ${token}\u0001\u0001`);
      expect(await kafka.authenticate('\u0001')).toMatchObject({
        errorCode: 58,
        errorMessage: expect.stringContaining(reason),
      });
    }),
  );
});

test('a token brings its roles, the name admin gives it nothing, and the SDK outlives it', async () => {
  await admin.admin.security.allow({
    role: 'writers',
    produce: 'orders',
    consume: 'orders',
    group: 'jobs',
  });
  await admin.admin.queues.alter({
    group: 'jobs',
    mustExist: false,
    set: { 'share.auto.offset.reset': 'earliest' },
  });
  let tokens = 0;
  const oauthBearerProvider = async () => ({
    value: await tokenWith({
      sub: 'admin',
      realm: { roles: ['writers'] },
      exp: Math.ceil(Date.now() / 1000) + (tokens++ === 0 ? 3 : 600),
    }),
  });
  const ben = await Relevo.connect({
    bootstrap: at(),
    tls,
    sasl: { mechanism: 'oauthbearer', oauthBearerProvider },
  });
  await expect(ben.admin.describeCluster()).rejects.toMatchObject({
    code: 'CLUSTER_AUTHORIZATION_FAILED',
  });
  const producer = ben.producer();
  await producer.send({ topic: 'orders', value: 'first' });
  const { value: job } = await ben
    .queue({ group: 'jobs', topics: ['orders'] })
    [Symbol.asyncIterator]()
    .next();
  await until('the broker to end the streams', () => tokens > 1);
  expect(await producer.send({ topic: 'orders', value: 'second' })).toMatchObject({ offset: 1 });
  await job.accept();
  await ben.close();
});

test('a SCRAM exchange cannot be replayed, and does not tell which users exist', async () => {
  const [first, second, third, fourth] = await Promise.all(
    [1, 2, 3, 4].map(() => KafkaConnection.open(at('kafka-plain'))),
  );
  const { proof, salt } = await scram(first);
  expect(await first.authenticate(proof)).toMatchObject({ errorCode: 0 });
  await scram(second);
  expect(await second.authenticate(proof)).toMatchObject({
    errorCode: 58,
    errorMessage: expect.stringContaining('cannot be replayed'),
  });
  const unknown = await scram(third, 'nobody');
  expect(unknown.salt).toHaveLength(salt.length);
  expect((await scram(fourth, 'nobody')).salt).toBe(unknown.salt);
  expect(await third.authenticate(unknown.proof)).toMatchObject({
    errorCode: 58,
    errorMessage: 'wrong user name or password',
  });
});

test('a connection can log in again, but not as another user', async () => {
  const kafka = await KafkaConnection.open(at('kafka'), tls);
  expect(await kafka.logIn('anna', PASSWORD)).toMatchObject({ errorCode: 0 });
  expect(await kafka.logIn('anna', PASSWORD)).toMatchObject({ errorCode: 0 });
  expect(await kafka.logIn(ADMIN.username, ADMIN.password)).toMatchObject({ errorCode: 58 });
  await expect(kafka.call(MetadataApi, metadataRequest())).rejects.toThrow('closed');
});

test('a certificate names its user as Kafka does; an expired one, or one of another CA, is refused', async () => {
  const withCertificate = async (options, issuer = files.authority) =>
    whoIs(at('SSL'), { ...tls, ...(await createCertificate(options, issuer)) });
  expect(await withCertificate({ subject: 'O=Shop, OU=Services, CN=Billing' })).toBe('billing');
  expect(await withCertificate({ subject: 'O=Shop, CN=Billing\\,OU=Services' })).toBe(
    'CN=Billing\\,OU=Services,O=Shop',
  );
  expect(await withCertificate({ subject: 'CN=old', days: -1 })).toMatch(
    /not accepted \(CERT_HAS_EXPIRED/,
  );
  expect(
    await withCertificate(
      { subject: 'CN=billing' },
      await createCertificate({ subject: 'CN=Test CA' }),
    ),
  ).toMatch(/not accepted .* ssl.ca.location/);
  expect(await whoIs(at('SSL'), tls)).toMatch(/needs a client certificate/);
  await expect(Relevo.connect({ bootstrap: at(), tls: true })).rejects.toThrow(/unknown CA/);
});

test('only the certificate of a node opens the services of the cluster', async () => {
  const ask = (identity) =>
    channelTo(at(), { ...tls, ...identity }, basic(ADMIN.username, ADMIN.password)).call(
      ControllerAdminService.getCommittedIndex,
      {},
      CALL,
    );
  expect((await ask(await createCertificate(BROKER, files.authority))).index).toBeGreaterThan(0);
  for (const identity of [
    {},
    await createCertificate({ subject: 'CN=anna' }, files.authority),
    await createCertificate(BROKER),
  ]) {
    await expect(ask(identity)).rejects.toThrow('cluster.node.subjects');
  }
});

test('a request before the login, and a login of 10 MB, end the connection', async () => {
  const early = await KafkaConnection.open(at('kafka'), tls);
  await expect(early.call(MetadataApi, metadataRequest())).rejects.toThrow('closed');
  const large = await KafkaConnection.open(at('kafka'), tls);
  await expect(large.logIn('anna', 'x'.repeat(10_000_000))).rejects.toThrow('closed');
  const events = recorder();
  channelTo(at(), tls)
    .open(LoginService.authenticate, events)
    .send({ mechanism: 'PLAIN', token: Buffer.alloc(10_000_000) });
  expect(await events.ended).toMatchObject({
    status: 'RESOURCE_EXHAUSTED',
    message: expect.stringContaining('65536'),
  });
  await expect(
    (await KafkaConnection.open(at('kafka'))).socket
      .end('\0\0\0\0')
      .removeAllListeners('data')
      .toArray(),
  ).resolves.toHaveLength(1);
  await logged('the client speaks plaintext');
});

test.each([
  ['127.0.0.2', 0],
  ['127.0.0.1', 29],
])(
  'a rule for a host believes the PROXY header only of a listed address: %s',
  async (localAddress, errorCode) => {
    await admin.admin.security.allow({ user: 'anna', consume: 'orders', host: '2001:db8::7' });
    const kafka = await KafkaConnection.open(at('kafka'), tls, {
      localAddress,
      first: 'PROXY TCP6 2001:db8:0:0:0:0:0:7 ::1 5000 9092\r\n',
    });
    await kafka.logIn('anna', PASSWORD);
    const { topics } = await kafka.call(
      MetadataApi,
      metadataRequest({ topics: [metadataRequestTopic({ name: 'orders' })] }),
    );
    expect(topics).toMatchObject([{ errorCode }]);
  },
);

async function https(path: string, authorization?: string) {
  const [response] = await once(
    get(`https://${cluster.broker(1).httpAddress}${path}`, {
      ...tls,
      headers: authorization ? { authorization } : {},
    }),
    'response',
  );
  return `${response.statusCode} ${(await response.toArray()).join('')}`;
}

test('metrics need a login and a right, and probes do not', async () => {
  expect(await https('/readyz')).toMatch(/^200/);
  expect(await https('/metrics')).toMatch(/^401/);
  expect(await https('/metrics', basic('anna', PASSWORD))).toMatch(/^403/);
  expect(await https('/metrics', basic(ADMIN.username, ADMIN.password))).toMatch(
    /relevo_certificate_expiry_timestamp_seconds{kind="ca"} \d{10}/,
  );
});

test('the audit log has all of that, cannot be changed, and nothing shows a secret', async () => {
  const topic = '__relevo_audit';
  await expect(admin.producer().send({ topic, value: '{}' })).rejects.toThrow('internal topic');
  await expect(
    admin.admin.alterTopicConfig({ topic, set: { 'cleanup.policy': 'compact' } }),
  ).rejects.toThrow('internal topic');
  const { topicId } = await admin.admin.createTopic({ topic: 'lost' });
  await admin.admin.deleteTopic('lost');
  await admin.admin.restoreTopic('lost', { as: 'found' });
  await expect(admin.admin.deleteTopic(topic)).rejects.toThrow('internal topic');
  const events = [];
  for await (const { value } of admin.consumer({ topics: [topic], from: 'earliest' })) {
    const { operation, details } = events[events.push(JSON.parse(String(value))) - 1];
    if (operation === 'deleteTopic' && details?.name === topic) break;
  }
  for (const event of [
    { kind: 'login', user: 'anna', host: '2001:db8::7', protocol: 'kafka' },
    { kind: 'loginFailed', user: 'anna', operation: 'PLAIN' },
    { kind: 'loginFailed', protocol: 'kafka', error: expect.stringContaining('needs a login') },
    { kind: 'loginFailed', protocol: 'kafka', error: expect.stringContaining('65536') },
    { kind: 'denied', user: 'anna', right: { action: 'describe', type: 'topic', name: 'orders' } },
    { kind: 'change', user: 'admin', operation: 'alterSecurity' },
    { operation: 'restoreTopic', details: { name: 'lost', newName: 'found', topicId } },
    {
      kind: 'change',
      operation: 'deleteTopic',
      details: { name: topic },
      error: expect.any(String),
    },
  ]) {
    expect(events).toContainEqual(expect.objectContaining(event));
  }
  const shown = JSON.stringify([
    events,
    await admin.admin.describeBrokerSettings({ broker: 1 }),
    cluster.broker(1).logText(),
    await https('/metrics', basic(ADMIN.username, ADMIN.password)),
  ]);
  for (const secret of [
    'ª pass',
    ADMIN.password,
    basic('anna', PASSWORD).slice(6),
    '.eyJ',
    'storedKey',
    'PRIVATE KEY',
  ])
    expect(shown).not.toContain(secret);
});
