/** The commands that `relevo mirror create` prints, and a registry with several URLs. */
import { execFileSync } from 'node:child_process';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import { mirrorStage } from './mirror-source.ts';

const eventually = <Value>(read: () => Value) =>
  expect.poll(read, { timeout: 20_000, interval: 200 });

async function start(options: object) {
  const cluster = await startCluster({ brokers: 1, logLevel: 'silent', ...options });
  const client = await Relevo.connect({ bootstrap: cluster.bootstrap, ...cluster.credentials });
  onTestFinished(() => client.close().then(() => cluster.stop()));
  return { cluster, client, admin: client.admin };
}

test('the printed commands make this cluster behave like the source', async () => {
  const settings = {
    'transaction.max.timeout.ms': '3600000',
    'offsets.retention.minutes': '99999',
    'auto.create.topics.enable': 'false',
    'allow.everyone.if.no.acl.found': 'true',
  };
  const { cluster, client, admin } = await start({ secure: true, settings });
  const group = `-it's a\\ "$group", too*`;
  await admin.createTopic({ topic: '-open', partitions: 1, config: { 'min.insync.replicas': 1 } });
  await admin.createTopic({ topic: 'closed', partitions: 1 });
  const rule = {
    principal: 'User:ann',
    host: '*',
    deny: false,
    action: 'read',
    type: 'topic',
  } as const;
  await admin.security.alterAcls({ add: [{ ...rule, name: 'clo', prefixed: true }] });
  await client.producer().send({ topic: '-open', value: 'v' });
  await admin.resetGroupOffsets({
    group,
    topics: [{ topic: '-open' }],
    to: { offset: 1 },
    execute: true,
  });
  const stage = await mirrorStage(cluster.caFile);
  const login = {
    'sasl.username': 'admin',
    'sasl.password': cluster.credentials.sasl?.password ?? '',
  };
  const here = stage.target.bootstrap.join();
  const { text } = await stage.create(cluster.kafkaBootstrap[0], login, '*', ['-b', here]);
  expect(text).toMatch(/transaction.max.timeout.ms: 3600000.*restart/);
  const commands = text.match(/(?<=^ +relevo ).*/gm) ?? [];
  expect(commands, text).toHaveLength(3);
  for (const line of commands) {
    expect(line).toContain(here);
    const words = String(execFileSync('sh', ['-c', `printf '%s\\n' ${line}`]))
      .trim()
      .split('\n');
    expect(await stage.run(...words)).toMatchObject({ exitCode: 0 });
  }
  expect(new Set((await stage.admin.security.acls()).map(({ name }) => name))).toEqual(
    new Set(['-open', group]),
  );
  const after = await stage.run('mirror', 'alter', 'old', '--topics', '.*');
  expect(after.text).toContain('altered');
  expect(after.text).not.toMatch(/^ +relevo /m);
});

test('a registry that is down is replaced by the next one, and holds up only records with schemas', async () => {
  const { cluster, client, admin } = await start({});
  const stage = await mirrorStage();
  const isUp = [false, true, true];
  const proxy = createServer(({ url = '' }, response) => {
    if (!isUp[Number(url[1])]) return void response.destroy();
    fetch(cluster.httpUrl + url.slice(2))
      .then(async (answer) => response.writeHead(answer.status).end(await answer.text()))
      .catch((error: Error) => response.destroy(error));
  });
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => proxy.close().closeAllConnections());
  const urls = isUp.map(
    (_, at) => `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/${at}`,
  );
  for (const topic of ['plain', 'typed']) await admin.createTopic({ topic, partitions: 1 });
  const properties = { 'security.protocol': 'PLAINTEXT', 'schema.registry.url': urls.join() };
  const { exitCode, text } = await stage.create(cluster.kafkaBootstrap[0], properties, '*');
  expect(exitCode, text).toBe(0);
  const producer = client.producer({ compression: 'gzip' });
  const write = async (subject: string) => {
    const { id } = await admin.schemas.register({ subject, type: 'AVRO', text: `"${subject}"` });
    await producer.send({ topic: 'typed', value: Uint8Array.of(0, 0, 0, 0, id, 2) });
    await producer.send({ topic: 'plain', value: 'v'.repeat(500) });
    return id;
  };
  const ends = async () =>
    (await stage.admin.mirrors.status('old')).topics.map((one) => one.partitions[0].endOffset);

  isUp[1] = false;
  const id = await write('int');
  await eventually(ends).toEqual([1, 1]);
  expect(await stage.admin.schemas.get({ id })).toMatchObject({ subject: 'int' });

  isUp[2] = false;
  await write('long');
  await eventually(ends).toEqual([2, 1]);
  await eventually(async () =>
    (await stage.admin.mirrors.status('old')).topics.map((one) => one.problem),
  ).toEqual(['', expect.stringContaining('cannot read the registry')]);
  expect(await ends()).toEqual([2, 1]);
  isUp[0] = true;
  await eventually(ends).toEqual([2, 2]);
});
