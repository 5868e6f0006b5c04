/** What a consumer is told when records that it has read are no longer in the log (KIP-320). */
import { expect, test } from 'vitest';
import type { Consumer, ConsumerOptions, DefaultData } from '@relevo/client';
import { BatchBuilder } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/record/crc32c';
import { World } from '@relevo/simulation/world';
import { ModelCluster } from './model-cluster.ts';
import { take } from './support.ts';

const PLACE = { topic: 'orders', partition: 0 };

function write(cluster: ModelCluster, ...values: string[]): void {
  for (const value of values) {
    const builder = new BatchBuilder();
    builder.append(null, value, [], 1000);
    cluster.write('orders', 0, builder.build({}, crc32c));
  }
}

/** The consumer has read a to d. Then another broker leads, which lacks c and d and has e and f. */
async function truncated(
  options: Omit<ConsumerOptions<DefaultData, DefaultData>, 'topics' | 'partitions'>,
  check: (consumer: Consumer) => Promise<void>,
): Promise<void> {
  const world = new World({ seed: 1, limitMs: 10_000 });
  await world.run(async () => {
    const cluster = new ModelCluster(world);
    cluster.createTopic('orders', 1);
    const client = await cluster.connect();
    write(cluster, 'a', 'b', 'c', 'd');
    const consumer = client.consumer({ topics: ['orders'], from: 'earliest', ...options });
    expect(await take(consumer, 4)).toEqual(['a', 'b', 'c', 'd']);
    cluster.lose(cluster.partition('orders', 0), 2, 2);
    write(cluster, 'e', 'f');
    await check(consumer);
    await client.close();
  });
}

test('it stops with LOG_TRUNCATED, and continues where the application seeks to', () =>
  truncated({}, async (consumer) => {
    const truncation = { ...PLACE, position: 4, divergence: 2 };
    await expect(take(consumer, 1)).rejects.toMatchObject({ code: 'LOG_TRUNCATED', truncation });
    await consumer.seek({ ...PLACE, offset: 2 });
    expect(await take(consumer, 2)).toEqual(['e', 'f']);
  }));

test('with onTruncation "seek" it reads the records that replaced them, and reports it', async () => {
  const told: unknown[] = [];
  const onTruncated = (truncation: unknown): void => void told.push(truncation);
  await truncated({ onTruncation: 'seek', onTruncated }, async (consumer) => {
    expect(await take(consumer, 2)).toEqual(['e', 'f']);
    expect(told).toEqual([{ ...PLACE, position: 4, divergence: 2 }]);
  });
});
