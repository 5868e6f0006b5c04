/** `npm run suite -- stress --slow-readers` does this at full size, and measures the resident memory. */
import { createIoPorts } from '@relevo/runtime/ports';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { consumeAll, create, fetchAll, fill } from '../../faults/stress/slow-readers.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { GREEDY_READERS } from '../../lib/greedy-readers.ts';
import type { Wanted } from '../../lib/greedy-readers.ts';
import { until } from '../../lib/wait.ts';

const BUDGET = 24 * 1024 * 1024;
/** A record is larger than the system's buffers. */
const shape = { valueBytes: 6_000_000, records: 1, batches: 3, partitions: 1, isCompressed: false };
let cluster: TestCluster;
let wanted: Wanted;

beforeAll(async () => {
  cluster = await TestCluster.start({
    brokers: 1,
    onePort: true,
    settings: {
      ...LONG_TIMEOUTS,
      'http.api': true,
      'default.replication.factor': 1,
      'fetch.memory.max.bytes': BUDGET,
    },
    settingsOf: (id, at) => ({ 'listener.mqtt': at(id) }),
  });
  const topicId = await create(cluster, [0], Object.keys(GREEDY_READERS));
  const { address } = cluster.broker(1);
  wanted = { address, topic: 'mqtt', topicId, partitions: [0], offset: 0, name: '', queue: '' };
  await fill(cluster, shape);
});
afterAll(() => cluster.destroy());

async function metric(name: string, pool = ''): Promise<number> {
  const text = await (await fetch(`http://${wanted.address}/metrics`)).text();
  const lines = text.matchAll(
    new RegExp(`^relevo_fetch_memory_${name}\\{.*${pool}.* (\\d+)$`, 'gm'),
  );
  return [...lines].reduce((sum, [, value]) => sum + Number(value), 0);
}

const untilFree = () => until('all memory is free', async () => (await metric('bytes')) === 0);

test('reads wait when the budget is used up, and stalled readers make way for fast ones', async () => {
  const readers = [
    GREEDY_READERS.grpc(wanted),
    GREEDY_READERS.grpc(wanted),
    GREEDY_READERS.kafka(wanted),
  ];
  await until(
    'the budget is used up',
    async () => (await metric('waiting_reads')) + (await metric('reclaims_total')) > 0,
  );
  expect(await metric('bytes')).toBeLessThan(BUDGET);
  await fetchAll(wanted, shape);
  await consumeAll(wanted.address, { ...createIoPorts({ logger: { level: 'silent' } }), shape });
  expect(await metric('reclaims_total', 'responses')).toBeGreaterThan(0);
  for (const reader of readers) reader.destroy();
  await untilFree();
});

test.each(Object.entries(GREEDY_READERS))(
  '%s: unread records count until the client is gone',
  async (name, open) => {
    const reader = open({ ...wanted, name, queue: name });
    if (name === 'mqtt') {
      await until('it has subscribed', () => reader.readableLength >= 9);
      await fill(cluster, shape);
    }
    await until('records arrive', () => reader.readableLength > 10_000);
    await expect
      .poll(() => metric('bytes', 'responses'), { timeout: 30_000 })
      .toBeGreaterThan(shape.valueBytes);
    reader.destroy();
    await untilFree();
  },
);

test('a message that many MQTT subscribers have not read counts once', async () => {
  const before = await metric('reclaims_total', 'responses');
  const readers = ['a', 'b', 'c', 'd', 'e', 'f'].map((name) =>
    GREEDY_READERS.mqtt({ ...wanted, name }),
  );
  await until('all have subscribed', () => readers.every((one) => one.readableLength >= 9));
  await fill(cluster, { ...shape, batches: 1 });
  await until('it arrives', () => readers.every((one) => one.readableLength > 10_000));
  expect(await metric('bytes', 'responses')).toBeLessThan(2 * shape.valueBytes);
  expect(await metric('reclaims_total', 'responses')).toBe(before);
  for (const reader of readers) reader.destroy();
});
