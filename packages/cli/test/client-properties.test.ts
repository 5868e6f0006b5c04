import { X509Certificate, createPrivateKey } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { afterAll, expect, test } from 'vitest';
import { readClientProperties } from '#compiled/client-properties';

const folder = mkdtempSync(join(tmpdir(), 'relevo-properties-'));
afterAll(() => rmSync(folder, { recursive: true }));

function read(text: string, encoding: BufferEncoding = 'utf8') {
  writeFileSync(join(folder, 'client.properties'), text, encoding);
  return readClientProperties(join(folder, 'client.properties'));
}

const SASL = 'security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n';
const JAAS = `${SASL}sasl.jaas.config=a.PlainLoginModule required username="ann" `;

test.each(['utf8', 'utf16le'] as const)("Confluent's template in %s", async (encoding) => {
  const text = String.raw`# A comment does not go on \
bootstrap.servers : SASL_SSL\://a\:9092, b:9092
  security.protocol sasl_ssl
! sasl.mechanism=GSSAPI
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
   username='KEY' \
   password='sé+/=#';
sasl.mechanism=PLAIN
schema.registry.url=https://registry
basic.auth.credentials.source=USER_INFO
basic.auth.user.info=a:b`;
  expect(await read(`\uFEFF${text.replaceAll('\n', '\r\n')}`, encoding)).toMatchObject({
    source: {
      bootstrap: ['a:9092', 'b:9092'],
      username: 'KEY',
      password: 'sé+/=#',
      tls: { ca: '', skipsHostCheck: false },
    },
    registry: { url: 'https://registry', authorization: 'Basic YTpi' },
    warnings: [],
  });
});

test.each([
  [JAAS + String.raw`password="a\\"b\\\\c\u00e9; username=x";`, 'a"b\\cé; username=x'],
  [`${JAAS}password = bare-word;`, 'bare-word'],
  [`${JAAS}password="new" /* password="old" */;`, 'new'],
  [`${SASL}sasl.password=a\\tb\\\nsasl.username=ann`, 'a\\tb\\'],
])('the password of %j', async (text, password) => {
  expect((await read(text)).source).toMatchObject({ username: 'ann', password });
});

test.each([
  `sasl.username="ann"\nsasl.password='"pw"'`,
  String.raw`sasl.jaas.config="a.PlainLoginModule required username=\"ann\" password='\"pw\"';"`,
])('values may be in quotes: %s', async (login) => {
  const text = `bootstrap.servers="a:1","b:2"\nsecurity.protocol="SASL_SSL"\nsasl.mechanism = 'PLAIN'`;
  expect((await read(`${text}\n${login}`)).source).toMatchObject({
    bootstrap: ['a:1', 'b:2'],
    mechanism: 'PLAIN',
    username: 'ann',
    password: '"pw"',
  });
});

test("a login is taken out of the registry's URL, and unused settings are reported", async () => {
  expect(
    await read('schema.registry.url=http://a:%62@one,http://a:b@two\nsasl.mechanism=PLAIN'),
  ).toMatchObject({
    registry: { url: 'http://one', otherUrls: ['http://two'], authorization: 'Basic YTpi' },
    warnings: [expect.stringContaining('sasl.* is not used')],
  });
});

test.each([
  ['security.protocol=SASL_SSL', 'GSSAPI'],
  [`${JAAS}awsRoleArn="hunter2";\nsasl.mechanism=AWS_MSK_IAM`, 'cannot choose a role'],
  [`${SASL}sasl.mechanism=OAUTHBEARER`, 'token.endpoint.url'],
  ['security.protocol=SSL \\\nssl.key.password=hunter2', 'must be PLAINTEXT'],
  [`${JAAS}\npassword="hunter2";`, 'ends with \\'],
  [`${JAAS}password="hunter2" tokenauth=true;`, 'delegation token'],
  [`${JAAS}password="\${file:/hunter2:key}";`, 'config provider'],
  [`${JAAS}password='{{ CLUSTER_API_SECRET }}';`, 'placeholder'],
  ['security.protocol=SSL\nssl.truststore.location=no.jks', 'no.jks does not exist'],
  ['security.protocol=SSL\nssl.keystore.key=hunter2', 'ssl.keystore.key cannot be read'],
])('%j is refused without its secret', async (text, expected) => {
  const error = await read(text).catch(String);
  expect(error).toContain(expected);
  expect(error).not.toContain('hunter2');
});

test('PEM in files and inline, with encrypted keys', async () => {
  const ca = await createCertificate({ subject: 'CN=ca' });
  const own = await createCertificate({ subject: 'CN=ann' }, ca);
  const [root, leaf] = [ca, own].map(({ cert }) => String(new X509Certificate(cert)));
  const key = createPrivateKey(own.key);
  const inline = (pem: string) => pem.trim().replaceAll('\n', ' \\\n  ');
  for (const type of ['pkcs8', 'sec1'] as const) {
    const locked = String(
      key.export({ type, format: 'pem', cipher: 'aes-128-cbc', passphrase: 'pw' }),
    );
    writeFileSync(join(folder, 'own.pem'), [root, locked, leaf].join('\n'));
    const trust = `security.protocol=SSL\nssl.truststore.certificates=${inline(ca.cert)}\n`;
    for (const store of [
      'ssl.keystore.location=own.pem',
      'ssl.key.location=own.pem\nssl.certificate.location=own.pem',
      `ssl.keystore.key=${inline(locked)}\nssl.keystore.certificate.chain=${inline(`${leaf}${root}`)}`,
    ]) {
      expect((await read(`${trust}${store}\nssl.key.password=pw`)).source.tls).toMatchObject({
        ca: root,
        certificate: `${leaf}${root}`,
        key: key.export({ type: 'pkcs8', format: 'pem' }),
      });
      await expect(read(trust + store)).rejects.toThrow('passwords');
    }
    await expect(read(`${trust}ssl.key.pem=${inline(own.key)}`)).rejects.toThrow('its certificate');
  }
});

const OAUTH = `${SASL}sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://login/token\n`;

test.each([
  `sasl.jaas.config=a.OAuthBearerLoginModule required clientId='ann' scope='a b' clientSecret='s//+' extension_logicalCluster='lkc-1' extension_identityPoolId='pool-2';`,
  ...['client', 'client.credentials.client'].map((client) =>
    [
      `${client}.id=ann`,
      `${client}.secret=s//+`,
      'scope=a b',
      'extensions=logicalCluster=lkc-1, identityPoolId=pool-2',
    ]
      .map((line) => `sasl.oauthbearer.${line}`)
      .join('\n'),
  ),
])('the client credentials in %j', async (text) => {
  expect((await read(OAUTH + text)).source).toMatchObject({
    username: 'ann',
    password: 's//+',
    tokenUrl: 'https://login/token',
    tokenScope: 'a b',
    extensions: ['logicalCluster=lkc-1', 'identityPoolId=pool-2'],
  });
});

test.each([
  'sasl.mechanism=AWS_MSK_IAM\nsasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;',
  'sasl.mechanism=OAUTHBEARER\nsasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler',
])("%j means the brokers' own AWS identity", async (text) => {
  expect((await read(SASL + text)).source).toMatchObject({
    mechanism: 'AWS_MSK_IAM',
    username: '',
  });
});

test('a password in Latin-1 is refused with its line', async () => {
  await expect(read(`${JAAS}password="sé";`, 'latin1')).rejects.toThrow(/line \d is not UTF-8/);
});
