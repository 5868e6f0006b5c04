/** Settings that would delete stored records are not changed, or taken over, by accident. */
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { afterAll, expect, test } from 'vitest';
import { relevo, type Outcome } from './host.ts';

const cluster = await startCluster({ brokers: 2, settings: { 'deleted.topic.retention.ms': 1e7 } });
const client = await Relevo.connect({ bootstrap: cluster.bootstrap });
afterAll(() => client.close().finally(() => cluster.stop()));
const { admin } = client;
const [first, second] = (await admin.describeCluster()).brokers.map(({ id }) => id);

const run = (line: string): Promise<Outcome> =>
  relevo([...line.split(' '), '--bootstrap', String(cluster.bootstrap)]);

async function ok(line: string): Promise<string> {
  const { exitCode, stdout, stderr } = await run(line);
  expect(exitCode, `${line}: ${stderr}`).toBe(0);
  return stdout;
}

async function refused(line: string): Promise<string> {
  const { exitCode, stderr } = await run(line);
  expect(exitCode, `${line}: ${stderr}`).toBe(1);
  return stderr;
}

/** Creates a topic with 100 records that are dated 30 days ago. */
async function filled(topic: string, config = {}, assignment = [[first]]): Promise<void> {
  await admin.createTopic({ topic, config, assignment });
  const record = { topic, key: 'k', value: 'v', timestamp: Date.now() - 30 * 86_400_000 };
  await client.producer().send(Array.from({ length: 100 }, () => record));
}

const settingOf = async (topic: string, setting: string) =>
  (await admin.describeTopic(topic)).config.find(({ name }) => name === setting);

test.each([
  ['age', {}, 'retention.ms', '-c retention.ms=7'],
  ['size', {}, 'retention.bytes', '-c retention.bytes=7'],
  ['default', { 'retention.ms': -1 }, 'retention.ms', '--unset retention.ms'],
  ['compaction', {}, 'cleanup.policy', '-c cleanup.policy=compact'],
  ['expiry', { 'cleanup.policy': 'compact' }, 'cleanup.policy', '--unset cleanup.policy'],
])(
  'a change that deletes by %s is a preview until --execute',
  async (topic, config, name, change) => {
    await filled(topic, config);
    const before = await settingOf(topic, name);
    expect(await refused(`topic alter ${topic} ${change}`)).toMatch(
      /up to 100 records would be deleted; nothing was changed: add --execute/,
    );
    expect(await settingOf(topic, name)).toEqual(before);
    await ok(`topic alter ${topic} ${change} --execute`);
    expect((await settingOf(topic, name))?.value).not.toBe(before?.value);
    await ok(`topic delete ${topic} --purge`);
  },
);

test('a harmless change just happens', async () => {
  await ok('topic create empty');
  await ok('topic alter empty -c retention.ms=7');
  await filled('own', { 'retention.ms': -1 });
  await ok('topic alter own -c retention.bytes=1GiB');
  await ok('config set log.retention.ms=1d');
  await ok('config unset log.retention.ms');
});

test("one broker's setting is a preview too, and its topics show it", async () => {
  await filled('led');
  await admin.createTopic({ topic: 'spread', assignment: [[first], [second]] });
  await ok(`config set log.retention.ms=8 --broker ${second}`);
  expect(await settingOf('led', 'retention.ms')).toMatchObject({ value: '604800000', brokers: [] });
  expect(await ok('topic describe spread')).toContain(`604800000; broker ${second} has 8`);
  await ok(`config unset log.retention.ms --broker ${second}`);

  const line = `config set log.retention.ms=7 --broker ${first}`;
  expect(await refused(line)).toContain('up to 100 records');
  expect((await settingOf('led', 'retention.ms'))?.value).toBe('604800000');
  await ok(`${line} --execute`);
  expect(await ok('topic describe led')).toMatch(/^retention.ms +7 +broker$/m);
  await ok(`config set log.retention.ms=-1 --broker ${first}`);
  await filled('later');
  expect(await refused(`config unset log.retention.ms --broker ${first}`)).toContain('--execute');
  await ok(`config unset log.retention.ms --broker ${first} --execute`);
});

test('deleted topics that can still be restored count too', async () => {
  await filled('undone');
  await ok('topic delete undone');
  expect(await refused('config set deleted.topic.retention.ms=0')).toContain('1 deleted topic');
  await ok('topic restore undone');
});

test.each([
  ['table', {}, { 'cleanup.policy': 'compact' }],
  ['ledger', {}, { 'retention.ms': -1 }],
  ['history', { 'cleanup.policy': 'compact' }, { 'retention.ms': -1 }],
])('ifNotExists refuses a topic that would not keep the %s', async (topic, has, config) => {
  await filled(topic, has);
  const create = () => admin.createTopic({ topic, config, ifNotExists: true });
  await expect(create()).rejects.toMatchObject({ code: 'INVALID_CONFIG' });
  const line = `topic create ${topic} --if-not-exists -c ${Object.entries(config)[0].join('=')}`;
  await ok(/relevo (topic alter .*) --bootstrap/.exec(await refused(line))?.[1] ?? '');
  expect(await create()).toMatchObject({ created: false });
  expect(await ok(line)).toContain('already exists');
});

test('ifNotExists takes a topic that keeps what was asked for, or has another limit', async () => {
  await filled('lasting', { 'retention.ms': -1 });
  await ok('topic create lasting --if-not-exists -c cleanup.policy=compact');
  await ok('topic create empty --if-not-exists -c retention.ms=90d');
});
