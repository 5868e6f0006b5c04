/** The requests on which "Cost" in docs/operating/archive.md is based. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { storeDirectory } from '../../lib/store-directory.ts';
import { until } from '../../lib/wait.ts';
import { operate } from './operator.ts';

const PARTITIONS = 100;

test('a point costs the same for any number of partitions, unlike ranges and collections', async () => {
  const settings = { 'archive.range.bytes': 65_536 };
  const store = storeDirectory();
  const { cluster } = await operate(store, { brokers: 3, settings });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  onTestFinished(() => relevo.close());
  const { backups } = relevo.admin;
  const producer = relevo.producer();
  const write = (bytes: number) =>
    Promise.all(
      Array.from({ length: PARTITIONS }, (_, partition) =>
        producer.send({ topic: 'orders', partition, value: 'x'.repeat(bytes) }),
      ),
    );
  const lastSerial = async () => {
    const names = readdirSync(join(store, (await backups.status()).generation, 'history'));
    return Math.max(...names.map((name) => Number(name.split('-')[1])));
  };
  /** The entries of the folder's history also come with time, so they are counted apart. */
  const requestsOf = async (work: () => Promise<unknown>) => {
    const sums = { put: 0, get: 0, list: 0, delete: 0, entries: 0 };
    const add = async (sign: number) => {
      sums.entries += sign * (await lastSerial());
      for (const { httpAddress } of cluster.brokers) {
        const text = await (await fetch(`http://${httpAddress}/metrics`)).text();
        for (const [, operation, count] of text.matchAll(
          /archive_requests_total\{operation="(\w+)"\} (\d+)/g,
        ))
          sums[operation] += sign * Number(count);
      }
    };
    await add(-1);
    await work();
    await add(1);
    return { ...sums, put: sums.put - sums.entries };
  };
  await relevo.admin.createTopic({
    topic: 'orders',
    partitions: PARTITIONS,
    config: { 'remote.storage.enable': true },
  });
  await write(10);
  await backups.create();
  for (const round of [1, 2, 3]) {
    const ranges = await requestsOf(async () => {
      await write(70_000);
      await until(
        'the uploads',
        async () => (await backups.status()).topics[0].remoteBytes >= round * PARTITIONS * 70_000,
      );
    });
    await write(10);
    const point = await requestsOf(() => backups.create());
    // Each range but the first has a copy of its index.
    expect(ranges.put).toBe(Math.min(round, 2) * PARTITIONS);
    expect(point.put).toBe(5);
    expect(ranges.entries + point.entries).toBeOneOf([1, 2, 3]);
    // A leader reads the producers of its last upload, and its new manifest, which it may do during the point.
    // One more is for a look into the folder's history.
    expect(ranges.get + point.get).toBeLessThanOrEqual(2 * PARTITIONS + 5);
  }
  // An erasure runs a collection, which reads three manifests of each partition.
  const { get } = await requestsOf(() => backups.eraseTopic('none'));
  expect(Math.floor(get / PARTITIONS)).toBe(3);
});
