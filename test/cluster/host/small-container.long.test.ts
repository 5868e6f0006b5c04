/** A broker knows how much memory it has, and stays within it. */
import { existsSync, readFileSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { create, fetchAll, fill } from '../../faults/stress/slow-readers.ts';
import { GREEDY_READERS, readBuffered } from '../../lib/greedy-readers.ts';
import { until } from '../../lib/wait.ts';
import { loneBroker, memoryCgroup, metric, run, untilReady } from './machine.ts';

const MIB = 1024 * 1024;
const CONSUMERS = 100;
const BACKLOG = {
  valueBytes: 10_000,
  records: 100,
  batches: 12,
  partitions: 4,
  isCompressed: false,
};

/** 0 if the process is gone. */
function peakMibOf(pid: number | undefined): number {
  const file = `/proc/${pid}/status`;
  const status = existsSync(file) ? readFileSync(file, 'utf8') : '';
  return Number(/VmHWM:\s*(\d+)/.exec(status)?.[1] ?? 0) >> 10;
}

test.for(['kafka', 'grpc', 'grpc-consume', 'http-stream'] as const)(
  'in 256 MiB, a broker serves 100 consumers with a backlog: %s',
  { timeout: 240_000 },
  async (protocol, context) => {
    const inCgroup = memoryCgroup(context, 256, 'own');
    const { cluster, broker, command } = await loneBroker({ 'http.api': true });
    const running = run([...inCgroup, ...command]);
    await untilReady(broker);
    const partitions = [0, 1, 2, 3];
    const topicId = await create(cluster, partitions, []);
    await fill(cluster, BACKLOG);
    const wanted = {
      address: broker.address,
      topic: 'mqtt',
      topicId,
      partitions,
      name: '',
      queue: '',
    };
    // Different offsets keep the consumers from sharing their records.
    const readers = Array.from({ length: CONSUMERS }, (_, index) =>
      GREEDY_READERS[protocol]({ ...wanted, offset: (index * 100) % 400 }),
    );
    onTestFinished(() => readers.forEach((reader) => reader.destroy()));
    let readBytes = 0;
    let peakMib = 0;
    const reading = setInterval(() => {
      peakMib = Math.max(peakMib, peakMibOf(running.child.pid));
      for (const reader of readers) readBytes += readBuffered(reader);
    }, 20);
    onTestFinished(() => clearInterval(reading));
    const isKilled = (): boolean => running.child.signalCode !== null;
    await until('the consumers have read 100 MiB', () => readBytes > 100 * MIB || isKilled(), {
      deadlineMs: 120_000,
      state: () => ({ readBytes, peakMib }),
    });
    const failure = await fetchAll({ ...wanted, offset: 0 }, BACKLOG).catch(String);
    process.stdout.write(`${protocol}: peak ${peakMib} MiB\n`);
    expect({ isKilled: isKilled(), failure }).toEqual({ isKilled: false, failure: undefined });
    expect(peakMib).toBeLessThan(256);
    expect(running.output()).not.toContain('too little memory');
  },
);

test('in a pod of 200 MiB, the start warns, and a budget that is set stays', async (context) => {
  const inCgroup = memoryCgroup(context, 200, 'above');
  const { broker, command } = await loneBroker({ 'fetch.memory.max.bytes': 60 * MIB });
  const running = run([...inCgroup, ...command]);
  await untilReady(broker);
  expect(await metric(broker, 'process_memory_limit_bytes')).toBe(200 * MIB);
  expect(await metric(broker, 'relevo_fetch_memory_limit_bytes')).toBe(60 * MIB);
  expect(running.output()).toMatch(/at least 256 MiB.*too little memory/);
});

test.for([
  { flags: ['--max-old-space-size=256'], containerMib: undefined, heapMib: 256 },
  { flags: [], containerMib: 512, heapMib: 256 },
  { flags: [], containerMib: 1024, heapMib: 512 },
  { flags: [], containerMib: 3000, heapMib: 1500 },
])('the metric has the real limit of the heap: $heapMib MiB', async (row, context) => {
  const inCgroup = row.containerMib ? memoryCgroup(context, row.containerMib, 'own') : [];
  const { broker, args } = await loneBroker();
  run([...inCgroup, process.execPath, ...row.flags, ...args]);
  await untilReady(broker);
  expect(await metric(broker, 'nodejs_heap_size_limit_bytes')).toBe(row.heapMib * MIB);
});
