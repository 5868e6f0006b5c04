import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { PASSWORD, fill, mirrorStage, write } from './mirror-source.ts';
import { startProvider } from './mirror-tokens.ts';

test('a mirror logs in with tokens, renews them, and shows none', async () => {
  const { issued, brokerSettings: settings, properties } = await startProvider();
  const source = await startCluster({ brokers: 1, secure: true, settings, logLevel: 'silent' });
  onTestFinished(() => source.stop());
  const { create, copied, refuses, shown } = await mirrorStage(source.caFile);
  const [from] = source.kafkaBootstrap;
  const connection = await KafkaConnection.open(from, source.credentials.ssl);
  await connection.logIn('admin', source.credentials.sasl?.password ?? '');
  await fill(connection);
  const url = 'sasl.oauthbearer.token.endpoint.url';
  for (const [why, name, value] of [
    [/HTTP 401/, 'sasl.oauthbearer.client.secret', 'wrong'],
    [/refuses the OAUTHBEARER login/, 'sasl.oauthbearer.scope', 'other'],
    [/no token.*certificate/, 'https.ca.location', ''],
    [/https URL/, url, properties[url].replace('https', 'http')],
    [/name=value/, 'sasl.oauthbearer.extensions', 'auth=other'],
  ] as const)
    await refuses(why, from, { ...properties, [name]: value });
  await refuses(/does not offer AWS_MSK_IAM/, from, { 'sasl.mechanism': 'AWS_MSK_IAM' });
  await refuses(/mirror.aws.identity.hosts/, from, {
    'sasl.mechanism': 'AWS_MSK_IAM',
    'sasl.username': '',
    'sasl.password': '',
    'ssl.truststore.location': '',
  });

  const { exitCode, text } = await create(from, properties);
  expect(exitCode, text).toBe(0);
  await copied(1);
  const [tokens, lines, startMs] = [issued.length, shown.length, Date.now()];
  for (let end = 2; issued.length < tokens + 2; end++) {
    await write(connection, 'orders');
    await copied(end);
  }
  expect(Date.now() - startMs, 'connections share a token').toBeGreaterThan(3_000);
  expect(shown.slice(lines).filter((one) => one.includes('the source at'))).toEqual([]);
  expect([PASSWORD, ...issued].filter((one) => shown.join().includes(one))).toEqual([]);
}, 60_000);
