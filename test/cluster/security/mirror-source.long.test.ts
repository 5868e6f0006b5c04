/** Mirrors from Apache Kafka with each kind of login, and with the stores that keytool makes. */
import { pbkdf2Sync } from 'node:crypto';
import { dirname } from 'node:path';
import { AlterUserScramCredentialsApi } from '@relevo/kafka-protocol/gen/apis';
import { expect, onTestFinished, test, vi } from 'vitest';
import { installKafka } from '../../bench/kafka.ts';
import { output } from '../../bench/programs.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { freePorts } from '../../lib/ports.ts';
import { until } from '../../lib/wait.ts';
import { PASSWORD, fill, mirrorStage, tryMistakes, write } from './mirror-source.ts';
import { startProvider } from './mirror-tokens.ts';

const PROTOCOLS = {
  PLAINTEXT: 'PLAINTEXT',
  CONTROLLER: 'PLAINTEXT',
  LOGIN: 'SASL_SSL',
  MUTUAL: 'SSL',
  BRIEF: 'SASL_PLAINTEXT',
  ASTRAY: 'PLAINTEXT',
};
const STORES = [
  ['JKS', 'RSA'],
  ['JKS', 'EC'],
  ['PKCS12', 'RSA'],
  ['PKCS12', 'EC'],
];
const MODULES = 'org.apache.kafka.common.security';
const keyPassword = (type: string) => (type === 'JKS' ? 'of-the-key' : 'of-the-store');

test('a mirror logs in to Kafka, or says why it cannot', { timeout: 600_000 }, async ({ skip }) => {
  const stage = await mirrorStage();
  const { files, identity, refuses, copies } = stage;
  const cwd = dirname(files.write('old.pem', `${identity.key}\n${identity.cert}`));
  const addresses = (await freePorts(7)).map((port) => `127.0.0.1:${port}`);
  const [plain, controller, login, mutual, brief, astray, dead] = addresses;
  const listeners = Object.keys(PROTOCOLS)
    .map((name, at) => `${name}://${addresses[at]}`)
    .join();
  const provider = await startProvider();
  const keysUrl = provider.brokerSettings['sasl.oauthbearer.jwks.endpoint.url'];
  vi.stubEnv('JDK_JAVA_OPTIONS', `-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=${keysUrl}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  const settings = [
    `listeners=${listeners}`,
    `advertised.listeners=${listeners.replace(astray, dead)}`,
    `controller.quorum.voters=1@${controller}`,
    `listener.security.protocol.map=${Object.entries(PROTOCOLS)
      .map((one) => one.join(':'))
      .join()}`,
    ...['ssl.keystore.type=PEM', `ssl.keystore.location=${cwd}/old.pem`],
    ...['ssl.truststore.type=PEM', `ssl.truststore.location=${cwd}/clients.pem`],
    'ssl.principal.mapping.rules=RULE:^CN=(ann).*/$1/',
    'listener.name.mutual.ssl.client.auth=required',
    'listener.name.login.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,OAUTHBEARER',
    `listener.name.login.oauthbearer.sasl.jaas.config=${MODULES}.oauthbearer.OAuthBearerLoginModule required;`,
    `listener.name.login.oauthbearer.sasl.server.callback.handler.class=${MODULES}.oauthbearer.OAuthBearerValidatorCallbackHandler`,
    ...Object.entries(provider.brokerSettings).map((one) => one.join('=')),
    ...['transaction.max.timeout.ms=3600000', 'allow.everyone.if.no.acl.found=false'],
    `listener.name.login.plain.sasl.jaas.config=${MODULES}.plain.PlainLoginModule required user_ann="${PASSWORD}";`,
    ...['login.scram-sha-512', 'brief.scram-sha-256'].map(
      (one) => `listener.name.${one}.sasl.jaas.config=${MODULES}.scram.ScramLoginModule required;`,
    ),
    'listener.name.brief.sasl.enabled.mechanisms=SCRAM-SHA-256',
    'listener.name.brief.scram-sha-256.connections.max.reauth.ms=3000',
    'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer',
    'super.users=User:ANONYMOUS',
    'message.max.bytes=100000000',
  ];
  const kafka = installKafka(settings, { isQuick: true });
  if (kafka === undefined) return skip('Kafka is missing');
  const keytool = (line: string) =>
    output('keytool', `${line} -storepass of-the-store -noprompt`.split(' '), { cwd });
  let clients = '';
  for (const [type, algorithm] of STORES) {
    const store = `-storetype ${type} -keystore ${algorithm}.${type}`;
    await keytool(
      `-genkeypair ${store} -keyalg ${algorithm} -keypass ${keyPassword(type)} -dname CN=ann,O=${type}${algorithm}`,
    );
    await keytool(`-importcert ${store} -alias ca -file ca.pem`);
    clients += await keytool(`-exportcert ${store} -rfc`);
  }
  files.write('clients.pem', clients);
  onTestFinished(() => kafka.stop());
  await kafka.start(1);
  const connection = await KafkaConnection.open(plain);
  const upsertions = [256, 512].map((bits, at) => ({
    name: 'ann',
    mechanism: at + 1,
    iterations: 4096,
    salt: Buffer.from('salt'),
    saltedPassword: pbkdf2Sync(PASSWORD, 'salt', 4096, bits / 8, `sha${bits}`),
  }));
  for (const one of upsertions)
    await connection.call(AlterUserScramCredentialsApi, { deletions: [], upsertions: [one] });
  await fill(connection);

  await tryMistakes(stage, login);
  await copies(login, {});
  await copies(login, provider.properties);
  await refuses(/refuses the OAUTHBEARER/, login, {
    ...provider.properties,
    'sasl.oauthbearer.scope': 'other',
  });
  const report = await stage.create(plain, { 'security.protocol': 'PLAINTEXT' }, '*', [
    '--dry-run',
  ]);
  expect(report.text).toMatch(
    /timeout.ms is 3600000[^]*if the source has allow.everyone.*: topic:hidden\n/,
  );
  await refuses(/port uses TLS/, plain, {});
  await refuses(/without SASL/, plain, { 'security.protocol': 'SASL_PLAINTEXT' });
  await refuses(/advertised.listeners/, astray, { 'security.protocol': 'PLAINTEXT' });
  await refuses(/not a controller/, controller, { 'security.protocol': 'PLAINTEXT' });
  for (const store of ['', 'old.pem'])
    await refuses(/client certificate/, mutual, {
      'security.protocol': 'SSL',
      'ssl.keystore.location': store,
    });
  for (const [type, algorithm] of STORES) {
    const stores = {
      'security.protocol': 'SSL',
      'ssl.truststore.location': `${algorithm}.${type}`,
      'ssl.truststore.password': 'of-the-store',
      'ssl.keystore.location': `${algorithm}.${type}`,
      'ssl.keystore.password': 'of-the-store',
      'ssl.key.password': keyPassword(type),
    };
    await refuses(/its passwords/, mutual, { ...stores, 'ssl.keystore.password': 'wrong' });
    await copies(mutual, stores);
  }

  const { text } = await stage.create(brief, {
    'security.protocol': 'SASL_PLAINTEXT',
    'sasl.mechanism': 'SCRAM-SHA-256',
  });
  expect(text).toContain('groups that it may not describe');
  stage.shown.length = 0;
  // The login ends three times meanwhile.
  for (let end = 2, untilMs = Date.now() + 10_000; Date.now() < untilMs; end++) {
    await write(connection, 'orders');
    await stage.copied(end);
  }
  expect(stage.shown.filter((one) => one.includes('the source at'))).toEqual([]);

  expect((await stage.run('mirror', 'verify', 'old')).exitCode).toBe(0);
  await write(connection, 'orders', 'x'.repeat(90_000_000));
  await until(
    'the stop',
    async () => /stopped[^]*32 MiB/.test((await stage.run('mirror', 'status', 'old')).text),
    { state: () => stage.shown.at(-1) },
  );
});
