import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import { basicLogin, httpClient } from '../../lib/http.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { until } from '../../lib/wait.ts';
import { PASSWORD, fill, mirrorStage, tryMistakes } from './mirror-source.ts';

test('a wrong source gets one clear error, a right one is copied, and no secret shows', async () => {
  const settings = { 'sasl.enabled.mechanisms': 'PLAIN,SCRAM-SHA-512' };
  const source = await startCluster({ brokers: 1, secure: true, settings, logLevel: 'silent' });
  onTestFinished(() => source.stop());
  const plain = await startCluster({ brokers: 1, logLevel: 'silent' });
  onTestFinished(() => plain.stop());
  const stage = await mirrorStage(source.caFile);
  const { files, identity, target, refuses, run, shown } = stage;
  const own = {
    'ssl.certificate.location': files.write('old.pem', identity.cert),
    'ssl.key.location': files.write('old.key', identity.key),
  };
  const password = source.credentials.sasl?.password ?? '';
  const sasl = { mechanism: 'plain', username: 'admin', password } as const;
  const client = await Relevo.connect({ bootstrap: source.bootstrap, ...source.credentials, sasl });
  await client.admin.security.setPassword({ user: 'ann', password: PASSWORD });
  await client.close();
  const [from] = source.kafkaBootstrap;
  const connection = await KafkaConnection.open(from, source.credentials.ssl);
  await connection.logIn('admin', password);
  await fill(connection);

  await refuses(/port uses TLS/, plain.kafkaBootstrap[0], {});
  await refuses(/port for Kafka's protocol/, source.bootstrap[0], {});
  for (const address of [plain.bootstrap[0], new URL(plain.httpUrl).host])
    await refuses(/port for Kafka's protocol/, address, { 'security.protocol': 'PLAINTEXT' });
  await tryMistakes(stage, from);

  const registry = {
    'schema.registry.url': source.httpUrl,
    'schema.registry.ssl.ca.location': source.caFile ?? '',
    'basic.auth.user.info': `admin:${password}`,
  };
  const { exitCode, text } = await stage.create(from, { ...own, ...registry });
  expect(exitCode, text).toBe(0);
  expect(text).toContain('groups that it may not describe');
  await stage.copied(1);
  expect((await run('mirror', 'status', 'old', '--json')).stdout).toContain('"ann"');
  await run('mirror', 'list', '--json');
  await run('doctor', '--json');
  await until('the audit event', async () => /mirror/i.test((await run('audit', '--json')).stdout));
  const authorization = `Basic ${btoa(registry['basic.auth.user.info'])}`;
  const api = httpClient([new URL(target.httpUrl).host], target.credentials.ssl);
  const login = basicLogin('admin', target.credentials.sasl?.password ?? '');
  for (const route of ['GET /metrics', 'GET /v1/mirrors']) {
    const { text: body } = await api.send(route, undefined, login);
    expect(body).toContain('"old"');
    shown.push(body);
  }
  await target.stop();
  expect((await run('log', 'dump', stage.directory, '--records')).stdout).toContain('paid');
  const all = shown.join('\n');
  const decoded = all.replaceAll(/[\w+/]{24,}/g, (one) => Buffer.from(one, 'base64').toString());
  const secrets = [PASSWORD, authorization, identity.key.split('\n')[2]];
  expect(secrets.filter((one) => (all + decoded).includes(one))).toEqual([]);
});
