/** Backups with logins and rights, secrets, damage and wrong input. */
import { readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { httpClient } from '../../lib/http.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import { until } from '../../lib/wait.ts';
import { operate } from './operator.ts';

const files = await secureFiles();
const objectsIn = (store: string): string[] =>
  readdirSync(store, { recursive: true, encoding: 'utf8' })
    .map((name) => join(store, name))
    .filter((path) => statSync(path).isFile());
const holds = (store: string, text: string): boolean =>
  objectsIn(store).some((path) => readFileSync(path).includes(text));

/** All users have the admin's password. */
const secure = (store: string, secrets: readonly string[], brokers = 1) =>
  operate(store, {
    brokers,
    settings: {
      ...files.settings,
      ...(secrets.length > 0 && {
        'archive.secret.file': files.write(
          secrets.join('-'),
          secrets.map((word) => word.padEnd(40, '.')).join('\n'),
        ),
      }),
    },
    env: {
      RELEVO_CA: files.settings['ssl.ca.location'],
      RELEVO_USER: 'admin',
      RELEVO_PASSWORD: ADMIN.password,
    },
  });

test('each command needs its rights, and is audited', async () => {
  const store = storeDirectory();
  const { ok, fails, json } = await secure(store, []);
  await ok('user create anna --new-password-file -', { stdin: ADMIN.password });
  for (const topic of ['orders', 'wages']) {
    await ok(`topic create ${topic} -p 1`);
    await ok(`produce ${topic}`, { stdin: `a record of ${topic}\n` });
  }
  const { id } = await json('backup create');
  const refused = async (line: string, right: string) =>
    expect(await fails(`${line} --user anna`)).toContain(`needs the right ${right}`);
  const restore = 'backup restore latest --topic orders --as copy';
  await refused(restore, '"read" on topic "orders"');
  await ok('acl allow anna --consume orders');
  await refused(restore, '"create" on topic "copy"');
  await ok('acl allow anna --manage copy');
  await ok(`${restore} --user anna`);
  const seen = await json('backup status --user anna');
  expect(seen).toMatchObject({ store: '(hidden)', points: 0 });
  expect(seen.topics.map(({ topic }) => topic).sort()).toEqual(['copy', 'orders']);
  for (const line of ['list', 'reset'])
    await refused(`backup ${line}`, '"describe" on the cluster');

  await ok('acl allow anna --monitor --manage wages');
  expect(await ok('backup list --user anna')).toContain(id);
  for (const line of ['create', 'verify', 'restore latest', 'reset --execute'])
    await refused(`backup ${line}`, '"alter" on the cluster');
  await refused('topic delete wages --purge --erase-backups', '"alter" on the cluster');
  expect(await ok('topic purge wages --user anna')).toContain(id);
  expect(holds(store, 'a record of wages')).toBe(true);
  await ok('consume orders --group billing --from earliest --max 1');
  await ok('backup create');
  await ok('topic delete orders');
  await ok('acl allow anna --manage orders');
  const back = 'backup restore latest --topic orders --groups point';
  await refused(back, '"read" on each of them');
  await ok('acl allow anna --consume orders --group billing');
  await ok(`${back} --user anna`);
  await ok('acl allow anna --operate');
  await ok('topic purge wages --erase-backups --user anna');
  expect(holds(store, 'a record of wages')).toBe(false);
  await ok('backup verify');
  const audit = await until('the audit log', async () => {
    const text = await ok('audit --json');
    return text.includes('verifyPoint') && text;
  });
  for (const event of ['createPoint', `anna.*restoreTopicAt.*${id}`, 'anna.*eraseTopic.*wages'])
    expect(audit).toMatch(new RegExp(event));
});

test('with its secret, a point brings users, rights and offsets to a smaller cluster', async () => {
  const store = storeDirectory();
  const old = await secure(store, ['right'], 3);
  await old.ok('user create anna --new-password-file -', { stdin: ADMIN.password });
  await old.ok('acl allow anna --consume * --group billing');
  await old.ok('topic create orders -p 1 -c min.insync.replicas=2');
  await old.ok('produce orders', { stdin: 'one\ntwo\n' });
  await old.ok('consume orders --group billing --from earliest --max 1');
  const { generation, isEncrypted } = await old.json('backup create');
  expect(isEncrypted).toBe(true);
  for (const broker of old.cluster.brokers) await broker.kill();

  for (const [secrets, why] of [
    [[], 'has no secret'],
    [['wrong'], 'with another secret'],
  ]) {
    const { ok, fails, cluster } = await secure(store, secrets);
    expect(await ok('backup list')).toContain('encrypted');
    for (const line of ['verify', 'restore latest --execute'])
      expect(await fails(`backup ${line}`)).toContain(why);
    await cluster.broker(1).kill();
  }
  const { ok, fails } = await secure(store, ['new', 'right']);
  for (const line of [
    'doctor',
    'cluster status',
    'cluster moves',
    'cluster rebalance',
    'queue list',
    'transaction list',
  ])
    await ok(line);
  expect(await ok('backup restore latest --execute')).toMatch(
    /users.*: anna\n[^]*User:anna +allow +read[^]*fewer replicas/,
  );
  expect(await ok('consume orders --group billing --max 1 --user anna')).toMatch(/^two\n/);
  await ok('produce orders', { stdin: 'three\n' });
  const readAudit = `consume __relevo_audit_${generation} --from earliest`;
  expect(await ok(readAudit)).toContain('createTopic');
  expect(await fails(`${readAudit} --user anna`)).toContain('right');
});

test('damaged and missing objects are named, and a lost store can be replaced', async () => {
  const store = storeDirectory();
  const { ok, fails, json } = await operate(store, { settings: { 'archive.range.bytes': 1024 } });
  await ok('topic create orders -p 1');
  await ok('produce orders', { stdin: `${'x'.repeat(5000)}\n` });
  await ok('backup create');
  const range = objectsIn(store).find((path) => path.includes('/ranges/'));
  const intact = readFileSync(range);
  const key = range.slice(store.length + 1);
  writeFileSync(range, Buffer.from(intact).fill(0, 100, 101));
  expect(await fails('backup verify')).toMatch(new RegExp(`orders-0.*${key}.*damaged`));
  rmSync(range);
  expect(await fails('backup verify --json')).toMatch(new RegExp(`${key}.*"intact":false`));
  writeFileSync(range, intact);
  await ok('backup verify');
  // Its records are only in the store.
  await ok('backup restore latest --topic orders --as copy');

  for (const name of readdirSync(store).filter((one) => one !== '.tmp'))
    rmSync(join(store, name), { recursive: true });
  await ok('config set backup.interval.ms=1000');
  await until('a warning', async () => /warn +archive/.test(await ok('doctor')));
  expect(await fails('backup status')).toContain('relevo backup reset');
  expect(await ok('backup reset')).toContain('would forget 1 restore point');
  expect(await fails('backup reset --execute')).toContain('copy');
  await ok('topic delete-records copy --before latest');
  await ok('backup reset --execute');
  await ok('backup create');
  expect((await json('backup verify')).checkedBytes).toBeGreaterThan(5000);
});

test('wrong input, and clusters that cannot do what is asked', async () => {
  const { ok, fails, cluster } = await operate(storeDirectory(), {
    settings: { 'delete.topic.enable': false },
  });
  expect(await fails('backup verify')).toContain('no restore point');
  await ok('topic create orders -p 1');
  await ok('backup create');
  for (const [line, why, exitCode] of [
    ['backup verify yesterday', 'is not a point', 2],
    ['backup restore latest --as copy', '--as needs --topic', 2],
    ['backup restore latest --groups point', '--groups needs --topic', 2],
    ['backup restore latest --topic orders --as copy --groups point', 'moves no groups'],
    ['topic delete orders --erase-backups', 'needs --purge', 2],
    ['backup verify 20260101-000000-00000000', 'no restore point'],
    ['backup restore 0s', 'no point of another cluster'],
    ['backup restore latest --topic order', 'is not in any'],
    ['backup restore latest --topic orders --as a/b', 'a/b'],
    ['backup restore latest --topic orders --as __consumer_offsets', '__consumer_offsets'],
  ])
    expect(await fails(line, exitCode)).toContain(why);
  const api = httpClient([cluster.broker(1).httpAddress]);
  expect((await api.send('DELETE /v1/backups/purged-topics/orders')).text).toContain(
    'TOPIC_DELETION_DISABLED',
  );
  for (const [point, cursor, status] of [
    ['latest', 'nonsense', 400],
    ['no%20such%2Fpoint', '', 404],
  ])
    expect((await api.send(`POST /v1/backups/points/${point}/verify`, { cursor })).status).toBe(
      status,
    );

  const other = await operate('');
  expect(await other.ok('backup status')).toContain('no store');
  expect(await other.fails('backup create')).toContain('set archive.store');
});

test('the same over HTTP', async () => {
  const store = storeDirectory();
  const [old, fresh] = (await Promise.all([operate(store), operate(store)])).map(({ cluster }) =>
    httpClient([cluster.broker(1).httpAddress]),
  );
  await old.ok('POST /v1/topics', { name: 'orders', partitions: 1 });
  await old.ok('POST /v1/topics/orders/records', { records: [{ value: 'one' }] });
  const { point } = await old.ok('POST /v1/backups/points', {});
  const path = `POST /v1/backups/points/${point.id}`;
  expect(await fresh.ok(`${path}/verify`, {})).toMatchObject({ point, problems: [] });
  await fresh.ok(`${path}/restore`, {});
  expect((await fresh.ok('GET /v1/backups')).topics).toEqual([]);
  await fresh.ok(`${path}/restore`, { execute: true });
  expect((await fresh.ok('GET /v1/topics/orders/records?waitMs=10000')).records).toMatchObject([
    { value: 'one' },
  ]);
  expect(await fresh.ok(`${path}/restore`, { execute: true })).toMatchObject({ isRepeat: true });
  await old.ok('DELETE /v1/topics/orders?purge=true');
  expect(await old.ok('GET /v1/backups/purged-topics/orders')).toEqual({ points: [point] });
  expect((await old.ok('DELETE /v1/backups/purged-topics/orders')).warnings.join()).toContain(
    'restored',
  );
});
