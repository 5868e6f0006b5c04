/** TLS and logins, on ports of their own and on `listener.any`. */
import { pathToFileURL } from 'node:url';
import { Relevo } from '@relevo/client';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { OAuth2Issuer } from 'oauth2-mock-server';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { ONE_BROKER } from '../security/callers.ts';
import { bytesOf, device, expectServed, hello, raw } from './door-clients.ts';

const files = await secureFiles();
const { tls } = files;
const issuer = new OAuth2Issuer();
const listeners = ['SASL_SSL', 'SSL', 'SASL_PLAINTEXT', 'PLAINTEXT'];
let cluster: TestCluster, admin: Relevo;
const at = (listener: string) => cluster.addressOf(1, listener);
const secure = (options: object, listener = 'SASL_SSL', scheme = 'mqtts') =>
  device(`${scheme}://${at(listener)}`, { ...tls, ...options });

beforeAll(async () => {
  issuer.url = 'https://login.example';
  await issuer.keys.generate('ES256');
  const keys = files.write('jwks.json', JSON.stringify({ keys: issuer.keys.toJSON() }));
  cluster = await TestCluster.start({
    brokers: 1,
    listeners,
    settings: {
      ...files.settings,
      ...ONE_BROKER,
      ...LONG_TIMEOUTS,
      'ssl.client.auth': 'required',
      'super.users': 'User:anna;User:ben;User:CN=sensor',
      'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(keys).href,
      'sasl.oauthbearer.expected.issuer': issuer.url,
      'sasl.oauthbearer.expected.audience': 'relevo',
    },
    settingsOf: (id, addressOf) => ({
      'listener.mqtt': listeners.map((name) => `${name}://${addressOf(id, name)}`).join(),
    }),
  });
  admin = await Relevo.connect({ bootstrap: cluster.bootstrap, ...files.admin });
});

afterAll(async () => {
  await admin?.close();
  await cluster.destroy();
});

test('a password is good until it is changed', async () => {
  await admin.admin.security.setPassword({ user: 'anna', password: 'the first password' });
  const client = await secure({
    username: 'anna',
    password: 'the first password',
    ALPNProtocols: ['mqtt'],
  });
  await expectServed(client);
  const ended = new Promise((resolve) => client.once('disconnect', resolve));
  await admin.admin.security.setPassword({ user: 'anna', password: 'the second password' });
  expect(await ended).toMatchObject({ reasonCode: 0x87 });
});

test('a token works as the password', async () => {
  const withToken = async (aud: string) =>
    secure({
      username: 'any',
      password: await issuer.buildToken({
        scopesOrTransform: (_, claims) => void Object.assign(claims, { sub: 'ben', aud }),
      }),
    });
  await expectServed(await withToken('relevo'));
  await expect(withToken('another')).rejects.toMatchObject({ code: 0x86 });
});

test.each(['mqtts', 'wss'])('a certificate is a login over %s', async (scheme) => {
  const { cert, key } = await createCertificate({ subject: 'CN=sensor' }, files.authority);
  await expectServed(await secure({ cert, key }, 'SSL', scheme));
  await expect(secure(ADMIN, 'SSL', scheme)).rejects.toMatchObject({ code: 0x87 });
});

test('a wrong or missing password is refused and audited, and so is one without TLS', async () => {
  await expect(secure({})).rejects.toMatchObject({ code: 0x87 });
  await expect(secure({ ...ADMIN, password: 'guess', protocolVersion: 4 })).rejects.toMatchObject({
    code: 4,
  });
  expect(await raw(at('SASL_PLAINTEXT'), [hello(ADMIN)]).closed).toMatchObject([
    { reasonCode: 0x87, properties: { reasonString: expect.stringContaining('need TLS') } },
  ]);
  for await (const { value } of admin.consumer({ topics: ['__relevo_audit'], from: 'earliest' })) {
    if (!String(value).includes('wrong user name')) continue;
    expect(JSON.parse(String(value))).toMatchObject({ user: 'admin', protocol: 'mqtt' });
    break;
  }
  expect(cluster.broker(1).logText()).not.toContain(ADMIN.password);
});

test('a user name gives no rights on an open listener, and a refused message is never silent', async () => {
  const message = { cmd: 'publish', topic: 'a', payload: 'x', qos: 1, messageId: 1 };
  const current = raw(at('PLAINTEXT'), [
    hello(ADMIN),
    bytesOf(message),
    bytesOf({ ...message, qos: 0 }),
  ]);
  expect(await current.closed).toMatchObject([
    { reasonCode: 0 },
    { cmd: 'puback', reasonCode: 0x87 },
    { cmd: 'disconnect', reasonCode: 0x87 },
  ]);
  const old = raw(at('PLAINTEXT'), [hello({ protocolVersion: 4 }), bytesOf(message, 4)], 4);
  expect(await old.closed).toMatchObject([{ cmd: 'connack', returnCode: 0 }]);
});

test('listener.any serves MQTT and WebSocket beside HTTP and gRPC', async () => {
  const shared = await TestCluster.start({
    brokers: 1,
    onePort: true,
    settings: { ...ONE_BROKER, ...LONG_TIMEOUTS },
    settingsOf: (id, addressOf) => ({ 'listener.mqtt': addressOf(id) }),
  });
  onTestFinished(() => shared.destroy());
  const { address } = shared.broker(1);
  for (const scheme of ['mqtt', 'ws'])
    await expectServed(await device(`${scheme}://${address}/mqtt`));
  expect(await (await fetch(`http://${address}/metrics`)).text()).toMatch(
    /^relevo_mqtt_connections\S* 2$/m,
  );
  const relevo = await Relevo.connect({ bootstrap: address });
  onTestFinished(() => relevo.close());
  expect(await relevo.admin.listTopics()).toContainEqual(
    expect.objectContaining({ topic: 'mqtt' }),
  );
});
