/** A broker with what Kubernetes, an identity provider and a company's TLS policy give it. */
import { createPrivateKey } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync } from 'node:fs';
import { Relevo } from '@relevo/client';
import { DescribeConfigsApi } from '@relevo/kafka-protocol/gen/apis';
import { describeConfigsRequest } from '@relevo/kafka-protocol/gen/describe-configs-request';
import { SecurityService, checkRightsRequest } from '@relevo/rpc/gen/client/security';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { OAuth2Server } from 'oauth2-mock-server';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { ADMIN, BROKER, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';
import { ONE_BROKER, channelTo } from './callers.ts';

const SUITE = 'TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384';
const passphrase = 'open sesame';
const files = await secureFiles();
const { tls } = files;
const providerCa = await createCertificate({ subject: 'CN=Provider CA' });
const site = await createCertificate(BROKER, providerCa);
const provider = new OAuth2Server(
  files.write('site.key', site.key),
  files.write('site.pem', site.cert),
);
let cluster: TestCluster, at: (listener?: string) => string;

const probe = (path: string) =>
  fetch(`http://${cluster.broker(1).httpAddress}${path}`).then(({ status }) => status, String);

beforeAll(async () => {
  await provider.issuer.keys.generate('ES256');
  await provider.start(0, '127.0.0.1');
  const { cert, key } = await createCertificate(BROKER, files.authority);
  files.write('broker.pem', cert);
  files.write(
    'broker.key',
    createPrivateKey(key).export({
      type: 'pkcs8',
      format: 'pem',
      cipher: 'aes-256-cbc',
      passphrase,
    }),
  );
  const secret = files.write('secret', 'x'.repeat(32));
  for (const file of [secret, files.settings['sasl.admin.password.file']]) chmodSync(file, 0o440);
  cluster = await TestCluster.create({
    brokers: 1,
    listeners: ['SSL'],
    settings: {
      ...files.settings,
      ...ONE_BROKER,
      ...LONG_TIMEOUTS,
      'cluster.secret.file': secret,
      'log.disk.reserve.bytes': 2 ** 50,
      'ssl.client.auth': 'required',
      'ssl.key.password': passphrase,
      'ssl.enabled.protocols': 'TLSv1.2',
      'ssl.cipher.suites': `TLS_AES_256_GCM_SHA384, ${SUITE}`,
      'sasl.oauthbearer.jwks.endpoint.url': `https://127.0.0.1:${provider.address().port}/jwks`,
      'sasl.oauthbearer.jwks.endpoint.ca.location': files.write('provider.pem', tls.ca),
      'sasl.oauthbearer.expected.issuer': provider.issuer.url,
      'sasl.oauthbearer.expected.audience': 'billing,shop',
      'sasl.oauthbearer.audience.claim.name': 'client_id',
    },
    settingsOf: (id, addressOf) => {
      at = (listener) => addressOf(id, listener);
      return { 'listener.grpc': `${at()},SSL://${at('SSL')}` };
    },
  });
  cluster.broker(1).start();
  await until('the broker', async () => (await probe('/readyz?exclude=disk')) === 200);
});

afterAll(() => Promise.all([cluster.destroy(), provider.stop()]));

const whoIs = (...dialed: Parameters<typeof channelTo>) =>
  channelTo(...dialed)
    .call(SecurityService.checkRights, checkRightsRequest(), { deadlineMs: 20_000 })
    .then(({ user }) => user, String);

async function withToken(claims) {
  const token = await provider.issuer.buildToken({
    scopesOrTransform: (_, payload) => void Object.assign(payload, { sub: 'ben' }, claims),
  });
  return whoIs(at(), tls, `Bearer ${token}`);
}

test("the provider's CA counts for its keys, and not for logins by certificate", async () => {
  expect(await withToken({ client_id: 'shop' })).toMatch('cannot load the keys');
  files.write('provider.pem', providerCa.cert);
  expect(await withToken({ client_id: 'shop' })).toBe('ben');
  expect(await whoIs(at('SSL'), { ...tls, ...site })).toMatch('not accepted');
});

test.each([{}, { aud: 'shop' }, { client_id: 'shopping' }])(
  'only the named claim is the audience: %j',
  async (claims) => {
    expect(await withToken(claims)).toMatch(/another audience .* "client_id"/);
  },
);

test('only the enabled versions and suites are accepted', async () => {
  const suiteWith = async (options) => {
    const { socket } = await KafkaConnection.open(cluster.kafka, { ...tls, ...options });
    return once(socket, 'secureConnect')
      .then(
        () => socket.getCipher().standardName,
        () => 'refused',
      )
      .finally(() => socket.destroy());
  };
  expect(await suiteWith({})).toBe(SUITE);
  expect(await suiteWith({ minVersion: 'TLSv1.3' })).toBe('refused');
  expect(await suiteWith({ ciphers: 'ECDHE-ECDSA-AES128-GCM-SHA256' })).toBe('refused');
});

test('the password of the key is never shown', async () => {
  const relevo = await Relevo.connect({ bootstrap: at(), ...files.admin });
  const settings = await relevo.admin.describeBrokerSettings({ broker: 1 });
  await relevo.close();
  const kafka = await KafkaConnection.open(cluster.kafka, tls);
  await kafka.logIn(ADMIN.username, ADMIN.password);
  const resources = [
    { resourceType: 4, resourceName: '1', configurationKeys: ['ssl.key.password'] },
  ];
  const { results } = await kafka.call(
    DescribeConfigsApi,
    describeConfigsRequest({ resources, includeSynonyms: true }),
  );
  expect(results[0].configs).toMatchObject([{ value: null, isSensitive: true, configType: 9 }]);
  expect(JSON.stringify([settings, results, cluster.broker(1).logText()])).not.toContain(
    passphrase,
  );
});

test('a disk below the reserve fails /readyz, unless the probe excludes it', async () => {
  await until('the shortage', async () => (await probe('/readyz')) === 503);
  expect(await probe('/readyz?exclude=disk')).toBe(200);
});
