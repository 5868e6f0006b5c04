/** `relevo backup drill`, as a process of its own, with the points of a cluster that is gone. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { fakeBucket } from '../../lib/servers/fake-bucket.ts';
import { CLI } from '../../lib/paths.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import { until } from '../../lib/wait.ts';
import { operate } from './operator.ts';

function start(line: string, env = {}) {
  const temporary = storeDirectory();
  const child = spawn(process.execPath, [CLI, 'backup', 'drill', ...line.split(' ')], {
    env: { ...process.env, ...env, TMPDIR: temporary },
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  const ended = Promise.all([once(child, 'close'), text(child.stdout), text(child.stderr)]);
  /** Returns both streams, and checks that no file is left. */
  const exits = async (exitCode: number): Promise<string> => {
    const [[code], stdout, stderr] = await ended;
    expect(code, stdout + stderr).toBe(exitCode);
    expect(readdirSync(temporary)).toEqual([]);
    return stdout + stderr;
  };
  return { child, temporary, exits };
}

const objectsIn = (store: string) =>
  readdirSync(store, { recursive: true, encoding: 'utf8' })
    .filter((key) => statSync(join(store, key)).isFile())
    .map((key) => [key, readFileSync(join(store, key))] as const);

/** A cluster whose topic has one record in a range, and one in the tail of a point. */
async function withOrders(store: string, settings = {}) {
  const old = await operate(store, { settings: { 'archive.range.bytes': 1024, ...settings } });
  await old.ok('topic create orders -p 1');
  await old.ok('produce orders', { stdin: 'x'.repeat(5000) });
  await old.ok('backup create');
  await old.ok('produce orders', { stdin: 'newest' });
  return { ...old, point: await old.json('backup create') };
}

test('a drill reads all kinds of topics, and touches neither the store nor a mirror source', async () => {
  const home = storeDirectory();
  const store = join(home, 'store');
  for (const name of ['right', 'wrong'])
    writeFileSync(join(home, name), name.repeat(8), { mode: 0o600 });
  const source = await withOrders(store, { 'cluster.id': 'source' });
  const { ok, json, cluster } = await operate(store, {
    settings: { 'archive.secret.file': join(home, 'right') },
  });
  await ok(`mirror create old --from ${source.cluster.kafka} --topics orders`);
  await ok('consume orders --from earliest --group billing --max 2');
  await ok('topic create prices -p 3 -c cleanup.policy=compact');
  await ok('topic create clicks -p 1 -c remote.storage.enable=true');
  await ok('produce clicks', { stdin: 'one\ntwo\nthree\n' });
  await ok('topic delete-records clicks --before 1');
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  await relevo.producer().transaction((tx) => tx.send({ topic: 'prices', key: 'tea', value: '3' }));
  await relevo.close();
  await ok('acl deny * --consume * --operate');
  await ok('quota set * --bytes-out 1KB');
  await ok('config set backup.interval.ms=1000');
  const { generation } = await json('backup create');
  for (const one of [cluster, source.cluster]) await one.broker(1).kill();
  let connections = 0;
  const sourcePort = createServer(() => connections++).listen(
    Number(source.cluster.kafka.split(':')[1]),
    '127.0.0.1',
  );
  onTestFinished(() => void sourcePort.close());

  const before = objectsIn(store);
  const file = join(home, 'broker.yaml');
  writeFileSync(file, 'archive: { store: store, secret.file: right }\nssl.ca.location: $UNSET/ca');
  const line = `-c ${file} --cluster ${generation}`;
  const { topics } = JSON.parse(
    await start(`${line} --json`, { RELEVO_LISTENER_ANY: 'invalid' }).exits(0),
  );
  expect(Object.fromEntries(topics.map(({ topic, records }) => [topic, records]))).toMatchObject({
    orders: 2,
    prices: 1,
    clicks: 2,
    __consumer_offsets: expect.any(Number),
    __transaction_state: expect.any(Number),
  });
  expect(await start(`-c ${file}`).exits(1)).toMatch(
    new RegExp(`several clusters[^]*${source.point.id}[^]*${generation}`),
  );
  expect(await start(line, { RELEVO_ARCHIVE_SECRET_FILE: join(home, 'wrong') }).exits(1)).toContain(
    'another secret',
  );
  expect(await start('latest').exits(78)).toContain('archive.store is not set');
  expect(objectsIn(store)).toEqual(before);
  expect(connections).toBe(0);
});

test('a drill tells damage from an outage and from expiry, and can be stopped', async () => {
  const store = storeDirectory();
  const { cluster, point } = await withOrders(store);
  await cluster.broker(1).kill();
  const bucket = await fakeBucket();
  const intact = objectsIn(store);
  const drill = (fault: (key: string) => ReturnType<typeof bucket.fault>) => {
    for (const [key, bytes] of intact) bucket.objects.set(key, Buffer.from(bytes));
    bucket.fault = (_, key) => fault(key);
    return start('--set archive.store=s3://logs');
  };
  const [range, tail] = ['/ranges/', `/tails/${point.id}`].map(
    (part) => intact.find(([key]) => key.includes(part))[0],
  );

  expect(await drill(() => false).exits(0)).toMatch(/orders +1 +2 [^]*passed[^]*restored in \d/);
  // Only the reading meets the first fault, and only the loading the second.
  expect(await drill(() => void bucket.objects.get(range).fill(0, 100, 101)).exits(1)).toContain(
    range,
  );
  expect(await drill(() => void bucket.objects.delete(tail)).exits(1)).toContain(tail);
  expect(await drill((key) => key === range && 'lost').exits(75)).toContain('could not be checked');
  expect(await drill((key) => key === range && bucket.objects.clear()).exits(75)).toContain(
    'has expired',
  );

  for (const signals of [['SIGINT'], ['SIGINT', 'SIGTERM']] as const) {
    let hangs = false;
    const { child, temporary, exits } = drill((key) => (hangs ||= key === tail) && 'hang');
    await until('a read that hangs', () => hangs);
    expect(statSync(join(temporary, readdirSync(temporary)[0])).mode & 0o077).toBe(0);
    for (const signal of signals) child.kill(signal);
    await exits(signals.length === 1 ? 1 : 130);
  }
  expect(bucket.requests.filter(({ method }) => method !== 'GET')).toEqual([]);
});

test('a drill passes for a cluster with a deadline for erasure', async () => {
  const store = storeDirectory();
  const { ok } = await withOrders(store);
  await ok('config set erasure.deadline.ms=30d');
  await ok('backup create');
  const { topics } = JSON.parse(await start(`--set archive.store=${store} --json`).exits(0));
  expect(topics).toMatchObject([{ topic: 'orders', records: 2 }]);
});
