/** What a consumer is told when records that it has read are no longer in the log (KIP-320). */
import { expect, test } from 'vitest';
import type { Consumer, ConsumerOptions, DefaultData } from '@relevo/client';
import { BatchBuilder } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/record/crc32c';
import { SimulationWorld } from '@relevo/simulation/world';
import { ModelCluster } from './model-cluster.ts';
import { truncate } from './model-log.ts';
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
  check: (consumer: Consumer, cluster: ModelCluster) => Promise<void>,
): Promise<void> {
  const world = new SimulationWorld({ seed: 1, limitMs: 10_000 });
  await world.run(async () => {
    const cluster = new ModelCluster(world);
    cluster.createTopic('orders', 1);
    const client = await cluster.connect();
    write(cluster, 'a', 'b', 'c', 'd');
    const consumer = client.consumer({ topics: ['orders'], from: 'earliest', ...options });
    expect(await take(consumer, 4)).toEqual(['a', 'b', 'c', 'd']);
    cluster.lose(cluster.partition('orders', 0), 2, 2);
    write(cluster, 'e', 'f');
    await check(consumer, cluster);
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

test.each(['seek', 'error'] as const)(
  'a leader with an epoch that it never saw is asked again about the epoch before (%s)',
  async (onTruncation) => {
    const told: number[] = [];
    const onTruncated = ({ divergence }): void => void told.push(divergence);
    await truncated({ onTruncation, onTruncated }, async (consumer, cluster) => {
      const readOn = (count: number) =>
        take(consumer, count).catch(async ({ truncation }) => {
          await consumer.seek({ ...PLACE, offset: truncation.divergence });
          return readOn(count);
        });
      expect(await readOn(2)).toEqual(['e', 'f']);
      const partition = cluster.partition('orders', 0);
      partition.leaderEpoch++;
      cluster.move(partition, 1);
      write(cluster, 'g');
      expect(await readOn(1)).toEqual(['g']);
      // The next leader has e, and then records of the epoch that was skipped.
      const { leaderEpoch } = partition;
      truncate(partition, 3);
      partition.leaderEpoch = leaderEpoch - 1;
      write(cluster, 'x', 'y', 'z');
      partition.leaderEpoch = leaderEpoch;
      cluster.move(partition, 2);
      expect(await readOn(3)).toEqual(['x', 'y', 'z']);
      expect(told).toEqual([2, 4, 3]);
    });
  },
);
