/** `relevo streams`, with applications that run in this process. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { readTopology } from '@relevo/client/internal';
import { streams } from '@relevo/streams';
import { startCluster, type TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { relevo as run } from '../../../packages/cli/test/host.ts';

const LONG_WAIT = { timeout: 30_000 };
const stateDir = mkdtempSync(join(tmpdir(), 'relevo-streams-'));
let cluster: TestCluster;
let client: Relevo;

beforeAll(async () => {
  cluster = await startCluster();
  client = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  await client.admin.createTopic({ topic: 'clicks', partitions: 2 });
  await click('home', 3);
});
afterAll(async () => {
  await client?.close();
  await cluster?.stop();
  rmSync(stateDir, { recursive: true });
});

const click = (page: string, length: number) =>
  client
    .producer()
    .send(
      Array.from({ length }, (_, n) => ({ topic: 'clicks', partition: n % 2, value: `"${page}"` })),
    );
const relevo = (line: string) =>
  run(line.split(' '), { env: { RELEVO_BOOTSTRAP: cluster.bootstrap.join(',') } });
const topics = async () => (await client.admin.listTopics()).map(({ topic }) => topic).toSorted();

async function ok(line: string): Promise<string> {
  const { exitCode, stdout, stderr } = await relevo(`streams ${line}`);
  expect(exitCode, stderr).toBe(0);
  return stdout;
}

const json = async (line: string) => JSON.parse(await ok(`${line} --json`));

async function expectRefusal(line: string, text: string) {
  expect(await relevo(`streams ${line}`)).toMatchObject({
    exitCode: 1,
    stderr: expect.stringContaining(text),
  });
}

/** Resolves when it has read all clicks, and counted each once. */
async function start(id: string, on = client) {
  const app = streams({ id, stateDir, address: 'localhost:3000' });
  const views = app
    .stream<string>('clicks')
    .groupBy((page) => page)
    .count('views');
  views.to('views-per-minute');
  onTestFinished(() => app.close());
  await Promise.race([app.run(on), app.ready()]);
  await expect.poll(() => app.store(views).get('home'), LONG_WAIT).toBe(3);
  await expect.poll(() => app.metrics().recordsRead, LONG_WAIT).toBeGreaterThanOrEqual(3);
  return app;
}

test('an application is listed and described, with its instances and its lag', async () => {
  expect(await ok('list')).toContain('no stream applications yet');
  const app = await start('site');
  await expect.poll(() => ok('list'), LONG_WAIT).toMatch(/site +running +1 +0 /);
  const text = await ok('describe site');
  expect(text).toMatch(/ localhost:3000 +4\n/);
  expect(text).toMatch(/views +2 +site.views.changelog/);
  expect(await ok('describe site --mermaid')).toBe(`${app.describe()}\n`);
  expect((await relevo('__complete streams reset s')).stdout).toMatch(/^site\t.*\n$/);
  await app.close();
  await click('cart', 5);
  const { sources } = await json('describe site');
  // Each of two writers may have left its last announcements unread, in each of two partitions.
  const unread = sources[1].lag;
  expect(unread).toBeLessThanOrEqual(12);
  expect(await json('list')).toMatchObject([
    { id: 'site', state: 'stopped', instances: [], lag: 5 + unread },
  ]);
  expect(sources).toMatchObject([{ topic: 'clicks', lag: 5 }, { topic: 'site.views.repartition' }]);
});

test('a reset deletes only what belongs to a stopped application, which then starts anew', async () => {
  const [app] = await Promise.all([start('shop'), start('shop-eu')]);
  await client.admin.createTopic({ topic: 'shop.prices.changelog' });
  const before = await topics();
  await expectRefusal('reset shop --execute', '1 running instance');
  await app.close();
  const stored = await readTopology(client, 'shop');
  const internalTopics = [...stored.internalTopics, 'clicks', 'shop-eu.views.changelog'];
  const value = JSON.stringify({ ...stored, internalTopics });
  await client.producer().send({ topic: 'shop.streams-topology', key: 'shop', value });
  expect(await ok('reset shop')).toContain('would delete topic shop.views.changelog');
  expect(await topics()).toEqual(before);

  const own = [...stored.internalTopics.toSorted(), 'shop.streams-topology'];
  expect(await json('reset shop --execute')).toEqual({
    changedCluster: expect.objectContaining({ id: client.clusterId }),
    id: 'shop',
    executed: true,
    group: 'shop',
    topics: own,
    keptTopics: ['shop.prices.changelog'],
  });
  expect(await topics()).toEqual(before.filter((topic) => !own.includes(topic)));
  await start('shop');
});

test('after half of a reset, the application does not start until the reset is repeated', async () => {
  await (await start('half')).close();
  await client.admin.deleteTopic('half.views.changelog');
  await expect(start('half')).rejects.toThrow('relevo streams reset half');
  await client.admin.deleteTopic('half.views.repartition');
  await client.admin.deleteGroup('half');
  expect(await json('describe half')).toMatchObject({ state: 'stopped', lag: null });
  expect(await ok('reset half --execute')).not.toMatch(/views|group/);
  await start('half');
});

test('an application without a readable topology can be reset', async () => {
  const own = ['odd.n.changelog', 'odd.streams-topology'];
  for (const topic of [...own, 'odder.n.changelog'])
    await client.admin.createTopic({ topic, partitions: 1 });
  await expectRefusal('describe odd', 'has not stored its topology');
  await client.producer().send({ topic: 'odd.streams-topology', value: 'hello' });
  await expectRefusal('describe odd', 'relevo streams reset odd');
  expect((await json('reset odd --execute')).topics).toEqual(own);
});

test('the rights in the manual are enough, and a reset stops at a topic that its user cannot see', async () => {
  await using secure = await startCluster({ brokers: 1, secure: true });
  const { bootstrap, credentials, caFile } = secure;
  const as = (user: string, line: string, stdin = '') => {
    const password = user === 'admin' ? credentials.sasl.password : 'secret';
    const env = {
      RELEVO_BOOTSTRAP: bootstrap[0],
      RELEVO_CA: caFile,
      RELEVO_USER: user,
      RELEVO_PASSWORD: password,
    };
    return run(line.replaceAll("'", '').split(' '), { env, stdin });
  };
  await using root = await Relevo.connect({ bootstrap, ...credentials });
  for (const user of ['shop', 'anna'])
    await root.admin.security.setPassword({ user, password: 'secret' });
  await as('admin', 'topic create clicks');
  await as('admin', 'produce clicks', '"home"\n'.repeat(3));
  const manual = readFileSync(
    new URL('../../../docs/programming/streams.md', import.meta.url),
    'utf8',
  );
  for (const line of manual.match(/acl allow .*/g)) await as('admin', line);
  const sasl = { username: 'shop', password: 'secret' };
  await using shop = await Relevo.connect({ bootstrap, ...credentials, sasl, logLevel: 'silent' });
  await (await start('shop', shop)).close();

  await as(
    'admin',
    'acl allow anna --consume shop.streams-topology --manage shop.streams-topology --manage-group shop',
  );
  expect(await as('anna', 'streams reset shop --execute')).toMatchObject({ exitCode: 1 });
  await as('admin', 'acl allow anna --manage shop.*');
  expect(await as('anna', 'streams reset shop --execute')).toMatchObject({
    exitCode: 0,
    stdout: expect.stringContaining('deleted group shop'),
  });
});

test('a plain group is no application', async () => {
  await relevo('group reset-offsets plain --topic clicks --to earliest --execute');
  await expectRefusal('reset plain --execute', 'no stream application "plain"');
  expect((await client.admin.describeGroup('plain')).partitions).toHaveLength(2);
});
