/** Metrics by topic. In this world, metrics.topics.max is 2. */
import { expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';

/** The values of a metric on broker 1, by topic. */
const byTopic = (world: PartitionWorld, name: string): Record<string, number> =>
  Object.fromEntries(
    [...world.process(1).metrics.measured(`relevo_topic_${name}`)].map(([key, value]) => [
      /topic="(.*)"/.exec(key)?.[1] ?? key,
      value,
    ]),
  );
const summedUp = (world: PartitionWorld): number | undefined =>
  world.process(1).metrics.measured('relevo_topics_without_metrics').values().next().value;

async function scenario(run: (world: PartitionWorld) => Promise<void>): Promise<void> {
  const world = new PartitionWorld();
  await world.run(async () => {
    await world.boot(1);
    await run(world);
  });
}

const leads = (world: PartitionWorld, partitions: number): Promise<unknown> =>
  world.world.until(
    `broker 1 leads ${partitions}`,
    () => world.broker(1).manager.status().leading === partitions,
    1000,
  );

test('what clients write and read is counted by topic, over all its partitions', () =>
  scenario(async (world) => {
    world.createTopic('orders', [[1], [1]]);
    world.createTopic('quiet', [[1]]);
    await leads(world, 3);
    const client = await world.client();
    const batch = client.batch(['a', 'b', 'c']);
    const { length } = batch;
    await client.produce(1, 'orders', batch);
    await client.produce(1, 'orders', ['a', 'b', 'c'], { partition: 1 });
    expect(byTopic(world, 'produce_records_total')).toEqual({ orders: 6, quiet: 0 });
    expect(byTopic(world, 'produce_bytes_total')).toEqual({ orders: 2 * length, quiet: 0 });
    expect(byTopic(world, 'log_bytes')).toEqual({ orders: 2 * length, quiet: 0 });
    await client.fetch(1, [{ topic: 'orders' }]);
    await client.fetch(1, [{ topic: 'orders' }]);
    expect(byTopic(world, 'fetch_records_total')).toEqual({ orders: 6, quiet: 0 });
    expect(byTopic(world, 'fetch_bytes_total')).toEqual({ orders: 2 * length, quiet: 0 });
    expect(summedUp(world)).toBe(0);
  }));

test('topics above the limit are counted together, and no counter ever falls', () =>
  scenario(async (world) => {
    for (const topic of ['d', 'c', 'b']) world.createTopic(topic, [[1]]);
    await leads(world, 3);
    const client = await world.client();
    for (const topic of ['b', 'c', 'd']) await client.produce(1, topic, [topic]);
    const produced = (): Record<string, number> => byTopic(world, 'produce_records_total');
    expect(produced()).toEqual({ b: 1, c: 1, '(other)': 1 });
    expect(summedUp(world)).toBe(1);
    const sizes = byTopic(world, 'log_bytes');
    expect(Object.keys(sizes).toSorted()).toEqual(['(other)', 'b', 'c']);
    expect(new Set(Object.values(sizes)).size).toBe(1);

    // "c" loses its series, and what it counts from now on is added to the others.
    world.createTopic('a', [[1]]);
    await leads(world, 4);
    expect(produced()).toEqual({ a: 0, b: 1, '(other)': 1 });
    await client.produce(1, 'c', ['x', 'y']);
    expect(produced()).toEqual({ a: 0, b: 1, '(other)': 3 });

    world.decide({ kind: 'deleteTopic', name: 'a' });
    await leads(world, 3);
    expect(produced()).toEqual({ b: 1, c: 0, '(other)': 3 });
    world.decide({ kind: 'deleteTopic', name: 'b' });
    await leads(world, 2);
    expect(produced()).toEqual({ c: 0, d: 0 });
    await client.produce(1, 'd', ['z']);
    expect(produced()).toEqual({ c: 0, d: 1 });
    expect(summedUp(world)).toBe(0);
  }));
