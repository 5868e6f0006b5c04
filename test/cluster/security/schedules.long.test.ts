/** Schedules on a real broker with logins, ACLs and schemas. */
import { Relevo, defineTopic, tickOf } from '@relevo/client';
import { avro } from '@relevo/client/avro';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { DEADLINE_MS } from '../../lib/wait.ts';

const WAIT = { timeout: DEADLINE_MS };
const EACH_SECOND = { name: 'report', everyMs: 1000 };
let cluster, root: Relevo;

const connect = (more = {}) =>
  Relevo.connect({
    bootstrap: cluster.bootstrap,
    ...cluster.credentials,
    logLevel: 'silent',
    ...more,
  });

beforeAll(async () => {
  cluster = await startCluster({ brokers: 1, secure: true });
  root = await connect();
});
afterAll(() => root.close().then(() => cluster.stop()));

async function writer(user: string, topic: string) {
  const password = 'a long password';
  await root.admin.createTopic({ topic, partitions: 1, ifNotExists: true });
  await root.admin.security.setPassword({ user, password });
  await root.admin.security.allow({ user, produce: [topic] });
  const relevo = await connect({ sasl: { ...cluster.credentials.sasl, username: user, password } });
  onTestFinished(() => relevo.close());
  const declare = (value, to = topic) =>
    relevo.producer().schedule({ topic: to, value }, EACH_SECOND);
  return { declare, schedules: relevo.admin.schedules };
}

const shown = async (topic) => (await root.admin.schedules.list({ topic }))[0];
const written = async (topic) => (await root.admin.listOffsets({ topic }))[0].offset;

test("teams cannot see, change or remove each other's schedules, even in a shared topic", async () => {
  const [anna, ben, eve] = [
    await writer('anna', 'a'),
    await writer('ben', 'a'),
    await writer('eve', 'e'),
  ];
  const named = { topic: 'a', name: 'report' };
  await anna.declare('hers');
  await ben.declare('hers');
  await expect(ben.declare('his')).rejects.toThrow('belongs to another user');
  expect(await ben.schedules.remove(named)).toBe(false);
  await expect(eve.declare('hers', 'a')).rejects.toThrow('"write"');
  await expect(eve.schedules.remove(named)).rejects.toThrow('"write"');
  expect([await ben.schedules.list(), await eve.schedules.list()]).toEqual([[], []]);
  expect(await anna.schedules.list()).toMatchObject([{ ...named, owner: 'anna' }]);
  expect(await root.admin.schedules.remove(named)).toBe(true);
});

test("a schedule stops with its owner's right or user, and another writer can take it over", async () => {
  const [old, next] = [await writer('old', 'r'), await writer('next', 'r')];
  await old.declare('x');
  await root.admin.security.revoke({ user: 'old', produce: ['r'] });
  await expect.poll(async () => Date.now() - (await shown('r')).nextMs, WAIT).toBeGreaterThan(1500);
  expect((await old.schedules.list())[0].problem).toContain('"old" lacks the right "write"');
  const before = await written('r');
  await next.declare('x');
  await expect.poll(() => written('r'), WAIT).toBeGreaterThan(before + 1);

  await root.admin.security.deleteUser({ user: 'next' });
  expect(await (await writer('next', 'r')).schedules.list()).toEqual([]);
  expect((await shown('r')).problem).toContain('"next" was deleted');
});

test('typed topics encode the record, and a schema that refuses it is shown', async () => {
  const topic = defineTopic('typed', { key: avro('string'), value: avro('int') });
  await root.admin.createTopic({ topic, partitions: 5 });
  const producer = root.producer();
  const record = { topic, key: 'k', value: 7 };
  const { nextMs } = await producer.schedule(record, EACH_SECOND);
  for await (const one of root.consumer({ topics: [topic], from: 'earliest' })) {
    expect(one).toMatchObject({
      key: 'k',
      value: 7,
      partition: (await producer.send(record)).partition,
    });
    expect(tickOf(one)).toEqual({ schedule: 'report', plannedMs: nextMs });
    break;
  }
  await expect(
    producer.schedule({ topic: 'typed', value: 'x' }, EACH_SECOND),
  ).rejects.toMatchObject({ code: 'INVALID_RECORD' });

  await (await writer('plain', 'p')).declare('x');
  await root.admin.schemas.register({ subject: 'p-value', type: 'AVRO', text: '"int"' });
  await root.admin.alterTopicConfig({ topic: 'p', set: { 'value.schema.validation': 'refuse' } });
  await expect.poll(async () => (await shown('p')).problem, WAIT).toContain('schema');
});

test.each([
  ['"a/b" is not valid', {}, { name: 'a/b' }],
  ['"0 25 * * *" is not valid', {}, { everyMs: undefined, cron: '0 25 * * *' }],
  ['everyMs', {}, { every: 5000 }],
  ['deliverAt', { deliverAt: 5 }, {}],
  ['16384 bytes', { value: 'x'.repeat(16_385) }, {}],
  ['sets the header', { headers: { 'relevo-schedule': 'x' } }, {}],
  ['does not exist', {}, {}],
])('a declaration is refused with "%s"', async (message, record, options) => {
  const declaring = root
    .producer()
    .schedule({ topic: 'missing', ...record }, { ...EACH_SECOND, ...options });
  await expect(declaring).rejects.toThrow(message);
});
