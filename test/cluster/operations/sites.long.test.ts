/** What a standby site keeps when the manual's commands meet schemas, a lost source and a large new topic. */
import { rmSync } from 'node:fs';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { until } from '../../lib/wait.ts';
import { operate } from '../backup/operator.ts';

const WAIT = { everyMs: 200 };
const ONE_SHARD = { 'share.coordinator.state.topic.num.partitions': 1 };

async function site(name: string) {
  const operator = await operate('', { settings: { ...ONE_SHARD, 'cluster.id': name } });
  const relevo = await Relevo.connect({
    bootstrap: operator.cluster.bootstrap,
    logLevel: 'silent',
  });
  onTestFinished(() => relevo.close());
  return { ...operator, relevo, admin: relevo.admin };
}
type Site = Awaited<ReturnType<typeof site>>;

async function sites(...topics: string[]) {
  const [east, west] = await Promise.all([site('east'), site('west')]);
  for (const topic of topics) await east.ok(`topic create ${topic} -p 1`);
  return { east, west, create: `mirror create east --from ${east.cluster.kafka}` };
}

const write = ({ ok }: Site, topic: string, count: number, text = 'record') =>
  ok(`produce ${topic}`, { stdin: `${text}\n`.repeat(count) });
const endOf = async ({ admin }: Site, topic: string) =>
  (await admin.listOffsets({ topic, at: 'latest' }))[0].offset;

/** Waits until a failover would keep all that the source has now. */
async function untilMoment({ admin }: Site) {
  const nowMs = Date.now();
  await until(
    'a new moment',
    async () => (await admin.mirrors.status('east')).moment?.timeMs > nowMs,
    WAIT,
  );
}

const fields = (name: string, ...names: string[]) =>
  ({ type: 'record', name, fields: names.map((one) => ({ name: one, type: 'int' })) }) as const;
const register = async ({ admin }: Site, subject: string, schema: object) =>
  (await admin.schemas.register({ subject, type: 'AVRO', text: JSON.stringify(schema) })).id;
const PRICE = fields('Price', 'cents', 'points');
const BONUS = fields('Bonus', 'points', 'cents');

async function writePrice(east: Site, subject = 'prices-value') {
  const id = await register(east, subject, PRICE);
  // Avro's encoding of { cents: 1999, points: 0 }.
  await east.relevo
    .producer()
    .send({ topic: 'prices', value: Uint8Array.of(0, 0, 0, 0, id, 0x9e, 0x1f, 0) });
  return id;
}

test("the manual's commands bring the schemas along, there and back", async () => {
  const { east, west, create } = await sites('prices');
  await west.ok(`${create} --topics *`);
  const id = await writePrice(east);
  await west.ok('mirror switch east --execute');
  const later = await register(west, 'bonus-value', BONUS);
  expect(later).not.toBe(id);
  expect(await west.ok('consume prices --from earliest --max 1 --decode')).toContain(
    '{"cents":1999,"points":0}',
  );
  await east.ok(`mirror rejoin west --from ${west.cluster.kafka} --topics * --execute`);
  await east.ok('mirror switch west --execute');
  expect(await east.admin.schemas.get({ id: later })).toMatchObject({ subject: 'bonus-value' });
});

test.each([
  ['switch east', 'prices-value'],
  ['promote east --quiet-time 1ms', 'shop.Price'],
])('%s needs a flag while the subject %s is missing', async (command, subject) => {
  const { east, west, create } = await sites('prices', 'tips');
  const id = await writePrice(east, subject);
  await register(east, 'tips-value', fields('Tip', 'cents'));
  await west.ok(`${create} --topics prices --no-registry`);
  expect(await west.fails(`mirror ${command} --execute`)).toMatch(
    /missing: prices;.*--without-schemas/,
  );
  await write(east, 'prices', 1);
  await west.ok(`mirror ${command} --execute --without-schemas`);
  expect(await register(west, 'bonus-value', BONUS)).toBeGreaterThan(id + 1);
});

test('status names the command that copies missing schemas', async () => {
  const { east, west, create } = await sites('prices');
  const id = await writePrice(east);
  await west.ok(`${create} --topics * --no-registry`);
  const advice = await until(
    'a warning',
    async () => /"relevo (mirror alter .*)"/.exec(await west.ok('mirror status east'))?.[1],
    WAIT,
  );
  await west.ok(advice);
  await west.ok('mirror switch east --execute');
  expect(await west.admin.schemas.get({ id })).toMatchObject({ subject: 'prices-value' });
});

test('a failover does not wait for schemas, and hands none of their ids out again', async () => {
  const { east, west, create } = await sites('prices');
  const id = await writePrice(east);
  await west.ok(`${create} --topics * --no-registry`);
  await untilMoment(west);
  await east.cluster.broker(1).kill();
  await west.ok('mirror failover east');
  await register(west, 'bonus-value', BONUS);
  await expect(west.admin.schemas.get({ id })).rejects.toThrow('not found');
});

/** Accepts jobs up to the one at offset `last`, and returns their offsets. */
async function work({ relevo }: Site, last: number) {
  const offsets: number[] = [];
  for await (const job of relevo.queue({ group: 'workers', topics: ['jobs'], prefetch: 0 })) {
    await job.accept();
    if (offsets.push(job.offset) && job.offset === last) break;
  }
  return offsets;
}

test('a source that comes back empty replaces no moment, and no hint deletes the copy', async () => {
  const { east, west, create } = await sites('orders', 'jobs');
  await write(east, 'orders', 10);
  await write(east, 'jobs', 3);
  await east.ok('consume orders --from earliest --group billing --max 8');
  await work(east, 2);
  await west.ok(`${create} --topics *`);
  await untilMoment(west);

  const broker = east.cluster.broker(1);
  await broker.kill();
  rmSync(broker.directory, { recursive: true });
  const lostMs = Date.now();
  broker.start();
  await east.cluster.ready();
  for (const topic of ['orders', 'visits']) {
    await east.ok(`topic create ${topic} -p 1`);
    await write(east, topic, 1);
  }
  // The mirror takes several moments of the source while it finds and copies these records.
  for (const count of [1, 2]) {
    const isSeen = async () => {
      const { topics } = await west.admin.mirrors.status('east');
      return (
        topics.some(({ state }) => state === 'stopped') &&
        topics[2]?.partitions[0]?.sourceSeenMs > seenMs
      );
    };
    const seenMs = Date.now() + count * 2_000;
    await until('the mirror to follow the new source', isSeen, WAIT);
  }
  const hints = (await west.fails('mirror status east')) + (await west.ok('doctor'));
  expect.soft(hints).not.toContain('resync');
  expect.soft(hints).toMatch(/last copy: "relevo mirror failover east( --bootstrap \S+)?"/);
  expect.soft((await west.admin.mirrors.status('east')).moment?.timeMs).toBeLessThan(lostMs);

  await west.ok('mirror failover east');
  expect(await endOf(west, 'orders')).toBe(10);
  expect((await west.admin.describeGroup('billing')).partitions).toMatchObject([{ offset: 8 }]);
  await write(west, 'jobs', 1);
  expect(await work(west, 3)).toEqual([3]);
});

test('a large new topic does not take the others back', async () => {
  const { east, west, create } = await sites('orders', 'large');
  await write(east, 'orders', 10);
  const producer = east.relevo.producer({ compression: 'none' });
  for (let count = 0; count < 200; count++)
    await producer.send({ topic: 'large', value: 'x'.repeat(10_000) });
  await west.ok(`${create} --topics orders`);
  await untilMoment(west);
  await west.ok('mirror alter east --topics * --rate 20KiB');
  await write(east, 'orders', 40);
  await until('the orders', async () => (await endOf(west, 'orders')) === 50, WAIT);
  await expect.soft(untilMoment(west)).resolves.toBeUndefined();
  expect
    .soft(await west.ok('mirror status east'))
    .toMatch(/and cut nothing[^]*outside the moment.*: large/);
  await east.cluster.broker(1).kill();
  expect
    .soft(await west.ok('mirror failover east'))
    .toMatch(/stays in 1 topic: large\n[^]*outside the moment.*: large/);
  expect(await endOf(west, 'orders')).toBe(50);
});

test('status and a dry run say what a failover then cuts', async () => {
  const { east, west, create } = await sites('orders', 'slow');
  await write(east, 'orders', 10);
  // A copy that has not begun would start wherever the source does.
  await write(east, 'slow', 1);
  await west.ok(`${create} --topics *`);
  await untilMoment(west);
  // The copy reaches no later moment once the source has deleted a record that it lacks.
  const slow = async () =>
    (await west.admin.mirrors.status('east')).topics.find(({ name }) => name === 'slow');
  await west.ok('mirror pause east');
  await until(
    'the pause',
    async () => (await slow()).partitions[0].sourceSeenMs < Date.now() - 1_000,
    WAIT,
  );
  // A fetch from before the pause may still be waiting, and gets the first of these.
  await write(east, 'slow', 1);
  await write(east, 'slow', 1);
  await east.admin.deleteRecords({ topic: 'slow', before: 3 });
  await west.ok('mirror resume east');
  await write(east, 'orders', 40);
  await until('the orders', async () => (await endOf(west, 'orders')) === 50, WAIT);
  await expect.poll(slow, { timeout: 20_000 }).toMatchObject({ name: 'slow', state: 'stopped' });
  expect(await west.fails('mirror status east')).toContain('and cut 40 offsets from orders');
  await east.cluster.broker(1).kill();
  expect(await west.ok('mirror failover east --dry-run')).toMatch(/orders +inside +40 /);
  expect(await west.ok('mirror failover east --dry-run --as-copied')).toContain('would keep all');
  expect(await west.ok('mirror failover east')).toContain('orders: saved 40 records');
});
