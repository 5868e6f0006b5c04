/** Mirrors and restores bring team A's rules, schemas and messages into a cluster where team B lives. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { PERSISTENT } from '../../lib/mqtt-inbox.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import {
  CONTEXT,
  DEAD_LETTERS,
  avro,
  mirror,
  rulesOf,
  setDeadLetters,
  startSite,
  statusOf,
  teamTasks,
  type Site,
} from './site.ts';

const SOON = { timeout: 8_000 };
let old: Site, shared: Site, standby: Site;

beforeAll(async () => {
  [old, shared, standby] = await Promise.all([
    startSite('old', { settings: { 'mqtt.topics': 'a/#=a.mqtt,b/#=a.mqtt' } }),
    startSite('shared', { settings: { 'archive.store': storeDirectory() } }),
    startSite('standby'),
  ]);
  for (const team of ['a', 'b']) await shared.addUser(team, teamTasks(`${team}.`));
  await shared.create('b.jobs', 'b.mqtt');
  await shared.work('admin', 'crew', 'b.jobs', 'secret', 'accept');
  for (const site of [old, shared]) await site.register('Money', avro('Money', 'cents'));
  for (const topic of ['a.notes', 'a.copy'])
    await shared.register(`:.b:${topic}-value`, avro('Note', 'secret'));
});
afterAll(() => Promise.all([old, shared, standby].map((site) => site?.stop())));

const from = (topic: string, registry = false) =>
  old.asSource({ topics: [topic], acls: true, refreshMs: 200 }, { registry });
const status = async (user: string, request: string, body?: object) =>
  (await shared.http(user).send(request, body)).status;
const contextOf = async (topic: string) =>
  (await shared.admin.describeTopic(topic)).config.find(
    ({ name, isDefault }) => name === CONTEXT && !isDefault,
  )?.value;
const transact = async (site: Site, user: string, transactionalId: string, topic: string) =>
  (await site.connect(user))
    .producer({ transactionalId })
    .transaction((open) => open.send({ topic }));

test('a subject without a topic stays as it is, until an operator hands it over', async () => {
  await old.create('a.bills');
  await old.http().ok('PUT /config/Money', { compatibility: 'NONE' });
  await old.register('Money', avro('Money', 'euros'));
  await old.http().ok('DELETE /subjects/Money/versions/1');
  await old.register('a.Bill', avro('Bill', 'sum'));
  const [created] = await mirror(shared, 'bills', from('a.bills', true));
  await expect.poll(() => status('a', 'GET /subjects/a.Bill/versions'), SOON).toBe(200);
  const versions = () => shared.http().ok('GET /subjects/Money/versions');
  expect(await versions()).toEqual([1]);
  expect(await status('admin', 'GET /config/Money')).toBe(404);
  expect(created).toContain("Money is this cluster's own");
  await expect
    .poll(async () => (await shared.promote('bills', false)).warnings.join(), SOON)
    .toContain("Money is this cluster's own");
  await shared.http().ok('PUT /mode/Money?force=true', { mode: 'IMPORT' });
  await expect.poll(versions, SOON).toEqual([2]);
  await shared.promote('bills');
});

test('a rule for many groups covers only those that the mirror brings', async () => {
  await old.create('gus.in');
  for (const group of ['app', 'app-closed', '*'])
    await old.admin.resetGroupOffsets({
      group,
      topics: [{ topic: 'gus.in' }],
      to: 'earliest',
      execute: true,
    });
  await old.admin.security.allow({
    user: 'gus',
    consume: 'gus.in',
    group: ['*', 'cr*', 'b*', 'gus.*'],
  });
  await old.admin.security.deny({ user: 'gus', group: 'app-closed' });
  await old.admin.security.allow({ user: 'stranger', group: '*' });
  await shared.addUser('gus');
  const reports = await mirror(shared, 'groups', from('gus.in'));
  await shared.promote('groups');
  const join = (queue: string) =>
    status('gus', `POST /v1/queues/${queue}/take`, { topic: 'gus.in', waitMs: 0 });
  expect([await join('crew'), await join('gus.q')]).toEqual([403, 200]);
  expect(await rulesOf(shared, 'gus')).toEqual([
    'not read group app-closed',
    'read group app',
    'read group app-closed',
    'read group gus.',
    'read topic gus.in',
  ]);
  expect(await rulesOf(shared, 'stranger')).toEqual([]);
  for (const report of reports)
    expect(report).toMatch(/copied only for.*group \*.*group b\*.*group cr\*/);
});

test('a queue whose topic is gone does not hold up the rules of a mirror', async () => {
  await shared.create('b.gone');
  await shared.work('admin', 'idle', 'b.gone', 'secret', 'accept');
  await shared.admin.deleteTopic('b.gone');
  await old.create('ida.in');
  await old.admin.security.allow({ user: 'ida', consume: 'ida.in', group: 'id*' });
  await mirror(shared, 'idle', from('ida.in'));
  await shared.promote('idle');
  expect(await rulesOf(shared, 'ida')).toContain('read topic ida.in');
});

test("a rule covers neither another team's transactional ids nor its future subjects", async () => {
  await old.create('tom.in');
  await transact(shared, 'admin', 'payer', 'b.jobs');
  await old.admin.security.allow({
    user: 'tom',
    produce: 'tom.in',
    transact: ['*', 'pay*', 'payer', 'tom*'],
    registerSchema: ['plans*', 'tom*'],
  });
  await shared.admin.security.allow({ user: 'b', registerSchema: 'plans.*' });
  await shared.addUser('tom');
  const reports = await mirror(shared, 'ids', from('tom.in', true));
  await shared.promote('ids');
  expect(await rulesOf(shared, 'tom')).toEqual([
    'write subject tom',
    'write topic tom.in',
    'write transactionalId tom',
  ]);
  await transact(shared, 'tom', 'tom-1', 'tom.in');
  for (const report of reports) {
    expect(report).toMatch(/not copied.*transactionalId \*.*pay\*.*payer/);
    expect(report).toMatch(/own subjects.*subject plans\*/);
  }
});

test("a wide denial binds the source's grants, and leaves this cluster's alone", async () => {
  await Promise.all([old.create('dan.in'), shared.create('b.dan')]);
  await shared.addUser('dan', { consume: 'b.dan', group: 'crew' });
  await old.admin.security.allow({ user: 'dan', consume: 'dan.*', group: 'dan.*' });
  await old.admin.security.deny({ user: 'dan', consume: '*', group: '*' });
  await mirror(shared, 'denial', from('dan.in'));
  await shared.promote('denial');
  const rules = await rulesOf(shared, 'dan');
  expect(rules.filter((rule) => rule.endsWith('*'))).toEqual([]);
  expect(rules).toEqual(expect.arrayContaining(['not read group dan.', 'not read topic dan.']));
  expect([await statusOf(shared, 'dan', 'b.dan'), await statusOf(shared, 'dan', 'dan.in')]).toEqual(
    [200, 403],
  );
});

test("a mirrored topic does not enter another team's context", async () => {
  const contexts = { 'a.notes': '.b', 'a.notes2': '.b', 'a.notes3': '.a' };
  for (const [topic, context] of Object.entries(contexts))
    await old.admin.createTopic({ topic, partitions: 1, config: { [CONTEXT]: context } });
  const reports = await mirror(shared, 'notes', from('a[.]notes.*'));
  expect(await status('a', 'GET /subjects/:.b:a.notes-value/versions/1')).toBe(403);
  for (const report of reports) expect(report).toMatch(/schema context.*: a.notes, a.notes2$/m);
  await shared.http().ok('PATCH /v1/topics/a.notes2/settings', { set: { [CONTEXT]: '.b' } });
  await shared.promote('notes');
  expect(await Promise.all(Object.keys(contexts).map(contextOf))).toEqual([undefined, '.b', '.a']);
});

test('nor does a copy from a backup', async () => {
  await shared.admin.createTopic({ topic: 'a.guest', partitions: 1, config: { [CONTEXT]: '.b' } });
  const { id } = await shared.admin.backups.create();
  const { admin } = await shared.connect('a');
  const restore = (as: string) => admin.backups.restoreTopic(id, { topic: 'a.guest', as });
  await expect(restore('a.copy')).rejects.toThrow('"read" on the subjects ":.b:a.copy-key"');
  await admin.deleteTopic('a.guest');
  await restore('a.guest');
  await shared.admin.security.allow({ user: 'a', readSchema: ':.b:a.copy-value' });
  await restore('a.copy');
  expect(await contextOf('a.copy')).toBe('.b');
});

/** Returns the retained messages, by waiting for one that is asked for after them. */
async function retained(site: Site, filter: string, user = 'admin') {
  const device = await site.device(user);
  await device.publish('b/z', 'end', true);
  await device.subscribe(filter);
  await device.subscribe('b/z');
  const messages = await device.takeThrough('b/z=end');
  await device.client.endAsync();
  return messages.filter((one) => one !== 'b/z=end').sort();
}

test("imported retained messages take no name of another team's topic", async () => {
  await old.create('a.mqtt');
  await old.addUser('ida', { consume: 'a.mqtt' });
  const [theirs, ours] = [await old.device('admin'), await shared.device('b')];
  for (const name of ['a/door', 'b/door', 'b/gate']) await theirs.publish(name, 'of A', true);
  await ours.publish('b/door', 'of B', true);
  const sleeper = await old.device('ida', { clientId: 'ida', ...PERSISTENT });
  await sleeper.subscribe('+/news');
  for (const { client } of [theirs, ours, sleeper]) await client.endAsync();
  expect([await retained(old, 'b/door'), await retained(shared, 'b/door')]).toEqual([
    ['b/door=of A'],
    ['b/door=of B'],
  ]);
  await shared.addUser('ida');
  await mirror(shared, 'devices', from('a.mqtt'));
  await shared.promote('devices');
  expect(await retained(shared, '#')).toEqual(['a/door=of A', 'b/door=of B']);
  expect(JSON.stringify(await shared.admin.mirrors.status('devices'))).toMatch(
    /keep the retained message[^"]*b\/door/,
  );
});

describe('what users of other systems have reported', () => {
  const allow = (tasks: object) => old.admin.security.allow({ user: 'rex', ...tasks });
  const rules = () => expect.poll(() => rulesOf(shared, 'rex'), SOON);

  beforeAll(async () => {
    await old.create('rex.in');
    await allow({ consume: 'rex.*', produce: 'rex.in' });
    await shared.addUser('rex');
    await shared.admin.mirrors.create('rex', from('rex.in', true));
  });

  // https://github.com/apache/kafka/pull/6295
  test('a copied right to write does not open the copy before its promotion', async () => {
    await rules().toHaveLength(2);
    const { text } = await shared
      .http('rex')
      .send('POST /v1/topics/rex.in/records', { records: [{ value: 'early' }] });
    expect(text).toContain('mirror');
    expect(await shared.values('rex.in', 'rex')).toEqual([]);
  });

  // https://github.com/redpanda-data/redpanda/pull/30718
  test('revoked rules go, also narrowed ones and those for subjects, and local ones stay', async () => {
    await old.work('admin', 'rexes', 'rex.in', 'job', 'accept');
    const tasks = { group: '*', readSchema: 'rex.*' };
    await allow(tasks);
    await rules().toEqual(
      expect.arrayContaining(['read subject rex.', expect.stringContaining('group')]),
    );
    await shared.admin.security.allow({ user: 'rex', group: 'rexes' });
    await old.admin.security.revoke({ user: 'rex', ...tasks });
    await rules().toEqual(['read group rexes', 'read topic rex.', 'write topic rex.in']);
  });

  // https://github.com/redpanda-data/redpanda-operator/pull/252
  test('a changed prefix replaces the old one', async () => {
    await allow({ consume: 'rex.i*' });
    await old.admin.security.revoke({ user: 'rex', consume: 'rex.*' });
    await rules().toEqual(['read group rexes', 'read topic rex.i', 'write topic rex.in']);
  });

  // https://github.com/apache/kafka/pull/13913
  test('a copied rule that is lost here comes back', async () => {
    await shared.admin.security.revoke({ user: 'rex', produce: 'rex.in' });
    await rules().toContain('write topic rex.in');
  });

  // https://github.com/redpanda-data/redpanda/pull/30946
  test('a role whose members would be missing is named', async () => {
    await old.admin.security.allow({ role: 'readers', consume: 'rex.in' });
    expect((await shared.promote('rex', false)).warnings.join('\n')).toMatch(
      /members.*Role:readers/,
    );
    await shared.promote('rex');
  });

  // https://github.com/ydb-platform/ydb/pull/50404
  test("a queue cannot name another team's topic for its dead letters", async () => {
    await shared.create('a.queued');
    expect(
      await status('a', 'PUT /v1/queues/a.q', {
        topics: ['a.queued'],
        set: { [DEAD_LETTERS]: 'b.jobs' },
      }),
    ).toBe(403);
  });

  // https://github.com/MassTransit/MassTransit/pull/168
  test('a job is kept while the right to its dead-letter topic is missing', async () => {
    await shared.create('a.work', 'graveyard');
    const right = { user: 'a', produce: 'graveyard' };
    await shared.admin.security.allow(right);
    await setDeadLetters(await shared.connect('a'), 'a.work', 'graveyard');
    await shared.admin.security.revoke(right);
    await shared.work('a', 'a.work', 'a.work', 'bad', 'reject');
    expect(await shared.values('graveyard')).toEqual([]);
    await shared.admin.security.allow(right);
    await expect.poll(() => shared.values('graveyard'), SOON).toEqual(['bad']);
  });

  // https://github.com/weaviate/weaviate/pull/11869
  test("a team restores neither the cluster's users nor another team's topic", async () => {
    const { id } = await shared.admin.backups.create();
    const { backups } = (await shared.connect('a')).admin;
    await expect(backups.restoreCluster(id)).rejects.toMatchObject({
      code: 'CLUSTER_AUTHORIZATION_FAILED',
    });
    await expect(backups.restoreTopic(id, { topic: 'b.jobs', as: 'a.loot' })).rejects.toMatchObject(
      { code: 'TOPIC_AUTHORIZATION_FAILED' },
    );
  });

  // https://github.com/redpanda-data/redpanda/pull/26679
  test('a soft-deleted subject stays hidden, in lists and by its id', async () => {
    const id = await shared.register('b.gone', avro('Gone', 'id'));
    await shared.http().ok('DELETE /subjects/b.gone');
    for (const path of ['subjects?deleted=true', 'schemas?deleted=true', `schemas/ids/${id}`]) {
      expect((await shared.http('a').send(`GET /${path}`)).text).not.toMatch(/gone/i);
      expect((await shared.http('b').send(`GET /${path}`)).text).toMatch(/gone/i);
    }
  });

  // https://github.com/emqx/emqx/issues/10396
  test('an imported subscription delivers only what its user may read here', async () => {
    const sender = await shared.device('admin');
    await sender.publish('b/news', 'secret');
    await sender.publish('a/news', 'first');
    const device = await shared.device('ida', { clientId: 'ida', ...PERSISTENT });
    expect(await device.takeThrough('a/news=first')).toEqual(['a/news=first']);
    await sender.publish('a/news', 'last');
    expect(await device.takeThrough('a/news=last')).toEqual(['a/news=last']);
    for (const { client } of [sender, device]) await client.endAsync();
  });
});

test('a standby of the whole cluster gets wide rules and subjects unchanged, also after a drill', async () => {
  const wide = { consume: '*', group: '*', transact: '*', readSchema: '*' };
  await old.admin.security.allow({ user: 'sue', ...wide });
  await standby.admin.mirrors.create('all', from('*', true));
  await standby.promote('all');
  for (const user of ['sue', 'gus', 'tom', 'dan'])
    expect(await rulesOf(standby, user)).toEqual(await rulesOf(old, user));
  await standby.work('admin', 'drill', 'gus.in', 'test', 'accept');
  await transact(standby, 'admin', 'drill', 'gus.in');
  await standby.admin.mirrors.rejoin('all', {}, { execute: true, endDrill: true });
  await old.admin.security.allow({ user: 'sam', ...wide });
  await old.register('Money', avro('Money', 'pounds'));
  await expect.poll(() => rulesOf(standby, 'sam'), SOON).toEqual(await rulesOf(old, 'sam'));
  await expect.poll(() => standby.http().ok('GET /subjects/Money/versions'), SOON).toEqual([2, 3]);
});
