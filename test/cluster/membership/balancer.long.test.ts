/** The balancer with real brokers. `packages/simulation/test/membership/balancer.long.test.ts` has the other cases. */
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';

const PARTITIONS = 8;
const RECORDS = 400;

test('a broker that is killed for good is replaced without a command; a decommissioned one exits, also when restarted', async () => {
  const settings = { 'balancer.lost.broker.delay.ms': 10_000 };
  const cluster = await TestCluster.start({ brokers: 4, settings });
  onTestFinished(() => cluster.destroy());
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  onTestFinished(() => relevo.close());
  await relevo.admin.createTopic({ topic: 'orders', partitions: PARTITIONS });
  const producer = relevo.producer();
  const send = (at: number): Promise<unknown> =>
    producer.send({ topic: 'orders', partition: at % PARTITIONS, value: 'x'.repeat(1000) });
  await Promise.all(Array.from({ length: RECORDS }, (_, at) => send(at)));
  const placements = async (): Promise<string[]> => {
    const { partitions } = await relevo.admin.describeTopic('orders');
    const lists = partitions.flatMap(({ replicas, isr }) => [replicas, isr]);
    return [...new Set(lists.map((ids) => ids.toSorted((a, b) => a - b).join()))];
  };
  const untilOn = (brokers: string): Promise<boolean> =>
    until(
      `all replicas are in sync on ${brokers}`,
      async () => (await placements()).join(' ') === brokers,
      { everyMs: 250 },
    );

  await cluster.broker(4).kill();
  await untilOn('1,2,3');

  await cluster.addBroker();
  const first = cluster.broker(1);
  await until('broker 5 can take over', () => relevo.admin.brokers.decommission(1), {
    everyMs: 250,
  });
  expect(await first.exited()).toBe(0);
  await untilOn('2,3,5');
  expect(
    (await relevo.admin.describeCluster()).voters.map(({ id }) => id).sort((a, b) => a - b),
  ).toEqual([2, 3, 5]);
  first.start();
  expect(await first.exited()).toBe(0);
  // One line for each exit. The last flush can overtake a write in the background, so it need not be the last line.
  const advice = { reason: expect.stringContaining('stop restarting it, or empty') };
  await expect
    .poll(() => first.logLines().filter(({ event }) => event === 'decommissioned'))
    .toMatchObject([advice, advice]);

  let count = 0;
  for await (const _ of relevo.consumer({ topics: ['orders'], from: 'earliest' })) {
    if (++count === RECORDS) break;
  }
  expect(first.logLines().filter(({ level }) => level === 'error')).toEqual([]);
});
