import { Relevo } from '@relevo/client';
import { streams, tumbling } from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { until } from '../../lib/wait.ts';
import { json, readResults, writeOrders } from '../../lib/stream-orders.ts';

let cluster;
let relevo: Relevo;

beforeAll(async () => {
  cluster = await startCluster({ brokers: 1 });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.stop();
});

describe.concurrent.each([1, 2])('with %i instances', (instances) => {
  async function running(id: string, build, check): Promise<void> {
    const apps = Array.from({ length: instances }, () => streams({ id, state: 'memory' }));
    apps.forEach(build);
    await Promise.race([...apps.map((app) => app.run(relevo)), check(apps)]);
    await Promise.all(apps.map((app) => app.close()));
  }

  test('two timestamps that are ahead make nothing late in a backlog', async () => {
    const topic = `ahead-${instances}`;
    const now = Date.now();
    const times = Array.from({ length: 1_000 }, (_, index) => now - (1_000 - index) * 10_800);
    times.splice(10, 0, now + 600_000, now + 600_000);
    await relevo.admin.createTopic({ topic, partitions: 2 });
    await relevo
      .producer(json)
      .send(times.map((timestamp) => ({ topic, key: 'k', value: 1, timestamp })));
    const build = (app) =>
      app
        .stream(topic)
        .groupByKey()
        .window(tumbling('1m', { grace: '10s' }))
        .count('n');
    await running(topic, build, async (apps) => {
      const total = (name: string) => apps.reduce((sum, app) => sum + app.metrics()[name], 0);
      await until('all records', () => total('recordsRead') === times.length);
      expect(total('recordsLate')).toBe(0);
    });
  });

  test('orders meet the rows of their time, at the first start and after an outage', async () => {
    const id = `shop-${instances}`;
    const build = (app) =>
      app
        .stream(`${id}-orders`)
        .keyBy(({ customer }) => customer)
        .leftJoin(app.table(`${id}-customers`), ({ at, wanted }, row = -1) => ({
          at,
          isRight: row === wanted,
        }))
        .to(`${id}-out`);
    for (const round of [1, 2]) {
      await writeOrders(relevo, id, (round - 1) * 1_000, round * 1_000);
      await running(id, build, async () => {
        expect(await readResults(relevo, id, round * 700)).toEqual({ wrong: 0, repeated: 0 });
      });
    }
  });
});
