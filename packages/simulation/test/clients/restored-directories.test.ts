/** A client runs on while its cluster is restored from a copy of its directories. */
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { numbers } from '../stages/archive-stage.ts';
import { startCluster } from '../stages/mirrors-stage.ts';

const REASON = 'restored from an older copy';

test('a client whose cluster has gone back in time stops, and says why', () => {
  const world = new SimulationWorld({ seed: 1, limitMs: 300_000 });
  return world.run(async () => {
    const stage = await startCluster(world, 'only', 1);
    const { cluster, relevo, admin } = stage;
    await stage.create('t', {});
    await stage.write('t', 0, 1);
    const topics = ['t'];
    const loops = [
      relevo.consumer({ topics }),
      relevo.consumer({ topics, from: 'latest', group: 'billing' }),
      relevo.queue({ topics, group: 'mailer' }),
    ].map(async (reader) => {
      for await (const one of reader) if ('accept' in one) await one.accept();
    });
    const processor = relevo.processor({ topics, from: 'earliest', group: 'copier' });
    const ends = Promise.allSettled([...loops, processor.run({ handler: () => undefined })]);
    const transactional = relevo.producer({ transactionalId: 'ledger' });
    const transact = () => transactional.transaction((tx) => tx.send({ topic: 't', value: '0' }));
    await transact();
    await world.sleep(4000);
    await cluster.stop(0);
    const directories = cluster.process(0).disk.snapshot();
    for (const value of [1, 2]) {
      await cluster.start();
      await stage.write('t', value, value + 1);
      await world.sleep(4000);
      await cluster.stop(0);
    }
    cluster.process(0).disk.restore(directories);
    await cluster.start();

    for (const value of [3, 4])
      await expect(stage.write('t', value, value + 1)).rejects.toThrow(REASON);
    expect(relevo.status.reason).toContain(REASON);
    await expect(transact()).rejects.toThrow(REASON);
    await expect(admin.listOffsets({ topic: 't', at: 'latest' })).rejects.toThrow(REASON);
    await expect(admin.describeTopic('t')).rejects.toThrow(REASON);
    for (const { reason } of await ends) expect(reason.message).toContain(REASON);
    await relevo.close();

    stage.relevo = await bootSimulatedClient(world, 'restarted', cluster.addresses);
    expect(await stage.read('t')).toEqual([0, 0]);
  });
});

test.each([
  { paused: 'consumer', brokers: 1, starts: 1, group: undefined },
  { paused: 'consumer', brokers: 1, starts: 1, group: 'billing' },
  { paused: 'process', brokers: 1, starts: 1, group: undefined },
  { paused: 'process', brokers: 3, starts: 2, group: 'billing' },
])(
  'a paused $paused notices a restore that repeats its epochs ($brokers brokers, group $group)',
  ({ paused, brokers, starts, group }) => {
    const world = new SimulationWorld({ seed: 1, limitMs: 300_000 });
    return world.run(async () => {
      const stage = await startCluster(world, 'only', brokers);
      const { cluster } = stage;
      const stopAll = () => Promise.all(cluster.ids.map((id) => cluster.stop(id)));
      const reading = { topics: ['t'], from: 'earliest', ...(group && { group }) } as const;
      await stage.create('t', {});
      await stage.write('t', 0, 10);
      const relevo = await bootSimulatedClient(world, 'reader', cluster.addresses);
      const consumer = relevo.consumer(reading);
      const values: number[] = [];
      let reason = '';
      (async () => {
        for await (const { value } of consumer) values.push(Number(String(value)));
      })().catch((error: Error) => (reason = error.message));
      await world.sleep(10_000);
      await stopAll();
      const copies = cluster.ids.map((id) => cluster.process(id).disk.snapshot());
      await cluster.start();
      await stage.write('t', 10, 62);
      await world.until('a plain restart stops nobody', () => values.length === 62, 30_000);

      const sleeper = paused === 'process' ? world.process('reader') : consumer;
      sleeper.pause();
      for (const start of numbers(0, starts)) {
        await stopAll();
        if (start === 0) for (const id of cluster.ids) cluster.process(id).disk.restore(copies[id]);
        await stage.relevo.close();
        await cluster.start();
        stage.relevo = await bootSimulatedClient(world, `writer-${start}`, cluster.addresses);
      }
      stage.producer = stage.relevo.producer();
      await stage.write('t', 100, 180);
      if (reason === '') sleeper.resume();
      await world.until('it stops or reads', () => reason !== '' || values.length > 62, 30_000);
      expect(values.slice(62)).toEqual([]);
      expect(reason).toContain(REASON);

      // The group has not got the stale position, so the restarted application misses nothing.
      const again: number[] = [];
      for await (const { value } of stage.relevo.consumer(reading)) {
        again.push(Number(String(value)));
        if (again.at(-1) === 179) break;
      }
      expect(again.slice(-80)).toEqual(numbers(100, 180));
    });
  },
);

test('an older copy of one broker, which the cluster refuses, stops no client', () => {
  const world = new SimulationWorld({ seed: 1, limitMs: 300_000 });
  return world.run(async () => {
    const stage = await startCluster(world, 'only', 3);
    const { cluster } = stage;
    await stage.create('t', {});
    await cluster.stop(0);
    const copy = cluster.process(0).disk.snapshot();
    await cluster.start([0]);
    await world.sleep(4000);
    await stage.write('t', 0, 5);
    await cluster.stop(0);
    cluster.process(0).disk.restore(copy);
    // The client reaches only the copy, which runs on because it cannot ask the others.
    const others = cluster.hosts.slice(1);
    world.cut(cluster.hosts[0], others);
    const reconnect = world.cut('client-only', others);
    cluster.boot(0);
    await world.sleep(10_000);
    reconnect();
    await stage.write('t', 5, 10);
    expect(await stage.read('t')).toEqual(numbers(0, 10));
  });
});
