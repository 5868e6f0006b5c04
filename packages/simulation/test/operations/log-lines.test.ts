/** What operators rely on in a node's log. They are paged for errors, so elections and restarts log none. */
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import type { LogLine } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { Stage, TIERED } from '../stages/archive-stage.ts';
import { MirrorStage, startCluster } from '../stages/mirrors-stage.ts';

const WRITE_EVERY_MS = 100;

/** Transactions write a tiered topic, which a group and a queue read. Returns a function that ends them. */
async function startLoad({ world, relevo, admin }: Stage) {
  await admin.createTopic({ topic: 'orders', partitions: 2, config: TIERED });
  const counts = { written: 0, read: 0, worked: 0 };
  const group = relevo.consumer({ group: 'billing', topics: ['orders'], from: 'latest' });
  const queue = relevo.queue({ group: 'mailer', topics: ['orders'] });
  const producer = relevo.producer({ transactionalId: 'shop' });
  const running = [
    group.run({
      handler: () => {
        counts.read++;
      },
    }),
    queue.run({
      handler: () => {
        counts.worked++;
      },
    }),
  ];
  const ending = new AbortController();
  const writing = (async () => {
    while (!ending.signal.aborted) {
      await producer
        .transaction((tx) => tx.send({ topic: 'orders', value: 'paid'.padEnd(500) }))
        // A restart may abort a transaction.
        .then(
          () => counts.written++,
          () => undefined,
        );
      await world.sleep(WRITE_EVERY_MS);
    }
  })();
  return async () => {
    ending.abort();
    await Promise.all([writing, group.close(), queue.close(), ...running]);
    expect(Math.min(...Object.values(counts)), JSON.stringify(counts)).toBeGreaterThan(0);
  };
}

test.each([1, 2])('stops and kills of busy brokers log no error (seed %i)', async (seed) => {
  const errors: LogLine[] = [];
  const world = new SimulationWorld({
    seed,
    limitMs: 300_000,
    onLog: (line) => {
      if (line.level === 'error') errors.push(line);
    },
  });
  await world.run(async () => {
    const settings = { 'backup.interval.ms': '500', 'archive.range.ms': '500' };
    const [source, target] = await Promise.all([
      startCluster(world, 'source', 1),
      new Stage(world, new SimulatedObjectStore(world), settings, 'target').start(),
    ]);
    const mirror = new MirrorStage(source, target);
    await source.create('copied', {});
    await mirror.create();
    const endLoad = await startLoad(target);
    let written = 0;
    for (const how of ['stop', 'kill']) {
      for (const { cluster } of [target, source]) {
        for (const id of cluster.ids) {
          await source.write('copied', written, (written += 5));
          await world.sleep(world.prng.between(0, 600));
          await (how === 'stop'
            ? cluster.stop(id)
            : cluster.process(id).kill({ unsynced: 'keep' }));
          await world.sleep(world.prng.between(0, 600));
          await cluster.start([id]);
        }
      }
    }
    await mirror.untilCopied('copied');
    await endLoad();
  });
  expect(errors).toEqual([]);
});

test('the line of an audited change has who did what under `audit`', async () => {
  const lines: LogLine[] = [];
  const world = new SimulationWorld({ seed: 1, onLog: (line) => void lines.push(line) });
  const cluster = new SimulatedCluster(world, {
    brokers: 1,
    settings: () => ({ 'acl.mode': 'learn' }),
  });
  await world.run(async () => {
    await cluster.start();
    const { admin } = await bootSimulatedClient(world, 'client', cluster.addresses);
    await admin.createTopic({ topic: 'orders', replicationFactor: 1 });
  });
  expect(lines.find(({ event }) => event === 'audit')?.fields).toMatchObject({
    audit: { kind: 'change', operation: 'createTopic', host: expect.any(String) },
  });
});
