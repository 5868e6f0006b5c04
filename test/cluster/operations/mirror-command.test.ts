/** `relevo mirror` and `admin.mirrors` between brokers in this process. */
import { appendFileSync, writeFileSync } from 'node:fs';
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { afterAll, expect, test } from 'vitest';
import { relevo } from '../../../packages/cli/test/host.ts';
import { runManualsCommands } from '../../lib/mirror-manual.ts';
import { until } from '../../lib/wait.ts';

async function start(secure = false) {
  const cluster = await startCluster({ brokers: 1, secure });
  const { bootstrap, credentials, kafkaBootstrap } = cluster;
  const client = await Relevo.connect({ bootstrap, ...credentials, logLevel: 'silent' });
  afterAll(() => client.close().then(() => cluster.stop()));
  const fill = async (topic: string): Promise<number> => {
    await client.admin.createTopic({ topic, partitions: 1, ifNotExists: true });
    return (await client.producer().send({ topic, value: 'v' })).offset;
  };
  return { cluster, client, fill, grpc: String(bootstrap), kafka: String(kafkaBootstrap) };
}

const [source, guarded, target] = [await start(), await start(true), await start()];
const { mirrors } = target.client.admin;
const env = { RELEVO_BOOTSTRAP: target.grpc };

async function run(line: string, exitCode = 0): Promise<string> {
  const { stdout, stderr, ...rest } = await relevo(['mirror', ...line.split(' ')], { env });
  expect(rest.exitCode, `${line}\n${stdout}${stderr}`).toBe(exitCode);
  return stdout + stderr;
}

const copied = (name: string, end: number) =>
  until(
    'the copy',
    async () => (await mirrors.status(name)).topics[0].partitions[0].endOffset === end,
    { everyMs: 100 },
  );

test("the manual's four commands move a topic", async () => {
  for (const topic of ['shop.orders', 'shop.orders', 'other']) await source.fill(topic);
  expect(await runManualsCommands(source.kafka, target.grpc)).toEqual([
    expect.stringMatching(/shop\.orders +1 +2\n[^]*created mirror old/),
    expect.stringContaining('100%  lag 0'),
    'equal: 2 records in 1 partition\n',
    expect.stringContaining('would promote 1 topic'),
  ]);
  await expect(target.fill('shop.orders')).rejects.toThrow('read-only');
  expect((await relevo(['__complete', 'mirror', 'pause', ''], { env })).stdout).toBe(
    'old\tmirror\n',
  );

  await run('pause old');
  await source.fill('shop.orders');
  expect(await run('verify old')).toMatch(/but behind.*1 more offset/);
  expect(await run('promote old --quiet-time 1ms', 1)).toMatch(/blocked: .*paused/);
  expect(await run('status old')).toContain('last known lag');
  await run('resume old');
  await run('promote old --execute --quiet-time 1ms');
  expect(await target.fill('shop.orders')).toBe(3);
  expect(await run('promote old')).toContain('already promoted');
  await run('delete old');
  expect(await run(`create old --from ${source.kafka} --topics shop.*`, 1)).toMatch(
    /blocked: .*shop\.orders/,
  );
  expect(await run('list --json')).toBe('{"mirrors":[]}\n');
});

test('alter changes only what is named, and never drops a login', async () => {
  await guarded.fill('aa');
  const { caFile, credentials } = guarded.cluster;
  const file = `${caFile}.properties`;
  writeFileSync(
    file,
    `bootstrap.servers=${guarded.kafka}\nsecurity.protocol=SASL_SSL\nssl.ca.location=${caFile}
     sasl.mechanism=SCRAM-SHA-256\nsasl.username=admin\nsasl.password=${credentials.sasl?.password}`,
  );
  await run(
    `create safe --command-config ${file} --no-registry --topics a{1,3},b --topics c --exclude x --rate 1MB/s --groups g.* --exclude-groups g1`,
  );
  expect(await run(`alter safe --from ${source.kafka}`, 2)).toContain('add --command-config');
  await run('alter safe --exclude= --follow-log-start');
  expect((await mirrors.status('safe')).definition).toMatchObject({
    source: { bootstrap: [guarded.kafka], username: 'admin', password: '' },
    options: {
      topics: ['a{1,3}', 'b', 'c'],
      excludedTopics: [],
      groups: ['g.*'],
      excludedGroups: ['g1'],
      followLogStart: ['*'],
      bytesPerSecond: 1e6,
    },
  });
  await guarded.fill('aa');
  await copied('safe', 2);
  // A new password must not bring back a registry that was left out.
  appendFileSync(file, `\nschema.registry.url=${source.cluster.httpUrl}`);
  await run(`alter safe --command-config ${file}`);
  expect((await mirrors.status('safe')).definition?.registry).toBeUndefined();
  expect(await run('resync safe --topics aa')).toContain('1 topic: aa');
  await copied('safe', 2);
  expect(await run('delete safe', 1)).toContain('--delete-topics');
  expect(await run('delete safe --delete-topics')).toContain('and 1 topic: aa');
});

test('failover reports the lag with its time, and the transaction that it aborted', async () => {
  await source.fill('pay');
  await run(`create spare --from ${source.kafka} --topics pay`);
  await source.client.producer({ transactionalId: 'open' }).transaction(async (transaction) => {
    await transaction.send({ topic: 'pay', value: 'undecided' });
    await copied('spare', 2);
    expect(await run('failover spare --force')).toMatch(
      /pay-0 +\d +0 +\d{4}-.*Z\n\npay-0: aborted the transaction of producer \d+ from offset 1\n/,
    );
  });
  expect(await target.fill('pay')).toBe(3);
});

test('--dry-run and --topics limit a command, and a problem gives exit code 1', async () => {
  const { admin } = source.client;
  for (const topic of ['v.a', 'v.b', 'v.c']) await source.fill(topic);
  await run(`create two --from ${source.kafka} --topics v.* --dry-run`);
  await run(`create two --from ${source.kafka} --topics v.* --refresh 100ms`);
  await copied('two', 1);
  expect(await run('failover two', 1)).toContain('--force');
  await run('promote two --topics v.b --execute --quiet-time 1ms');
  await run('failover two --topics v.c --force');
  const states = (await mirrors.status('two')).topics.map(({ state }) => state);
  expect(states).toEqual(['mirroring', 'promoted', 'promoted']);
  await admin.deleteTopic('v.a');
  expect(JSON.parse(await run('verify two --json', 1))).toMatchObject({ equal: false });
  expect(await run('verify two --topics v.b')).toMatch(/^equal/);
  await source.fill('v.b');
  await until('a problem', async () => (await mirrors.status('two')).problems.length > 0);
  expect(await run('status two', 1)).toContain('problem:');
});

test.each([
  ['create m --topics a', 2, '--from'],
  ['create m --from me:secret@localhost:1 --topics a', 2, 'others can see a login'],
  ['failover m --topics=', 2, '--topics needs'],
  ['create m --from a:1 --topics a --groups b,bill-*', 2, '"bill-.*"'],
  ['alter m --exclude tmp*', 2, '"tmp.*"'],
  ['promote m --quiet-time 30', 2, '--quiet-time'],
  ['status m --watch', 1, 'does not exist'],
  ['verify m', 1, 'does not exist'],
])('refuses %s', async (line, exitCode, message) => {
  expect(await run(line, exitCode)).toContain(message);
});

test('the SDK refuses a misspelt option, and shows no password in an error', async () => {
  await expect(mirrors.failover('m', { topic: 'a' } as never)).rejects.toThrow('mean "topics"?');
  await expect(mirrors.create('m', { source: { password: 1234 as never } })).rejects.toThrow(
    /^password of a mirror source must be of type string$/,
  );
});
