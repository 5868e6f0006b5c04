/** What operators see of a running move. */
import type { Relevo } from '@relevo/client';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const KIB = 1024;
const SIZE = 1024 * KIB;
const TARGET = 3;

type Listed = Awaited<ReturnType<Relevo['admin']['moves']['list']>>;

interface Stage {
  readonly world: SimulationWorld;
  readonly cluster: SimulatedCluster;
  readonly admin: Relevo['admin'];
  /** Lists the moves until the first one has such a cause; an empty text: none. */
  readonly stalled: (cause: string) => Promise<Listed>;
  /** The highest value on the running nodes. */
  readonly metric: (name: string) => number;
}

/** A partition on broker 2 is getting a replica on broker 3, which takes 64 s. */
async function moving(run: (stage: Stage) => Promise<void>): Promise<void> {
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new SimulatedCluster(world, { brokers: 4, voters: [0, 1, 2] });
  await world.run(async () => {
    await cluster.start();
    const relevo = await bootSimulatedClient(world, 'client', cluster.addresses);
    const { admin } = relevo;
    await admin.createTopic({ topic: 'orders', assignment: [[2]] });
    const producer = relevo.producer();
    for (let sent = 0; sent < SIZE; sent += 4 * KIB)
      await producer.send({ topic: 'orders', value: new Uint8Array(4 * KIB) });
    const partitions = [{ topic: 'orders', partition: 0, replicas: [2, TARGET] }];
    await admin.moves.start({ partitions, bytesPerSecond: 16 * KIB });
    const stalled: Stage['stalled'] = async (cause) => {
      for (let seconds = 0; ; seconds++) {
        const listed = await admin.moves.list();
        const said = listed.moves[0]?.stalled ?? 'the move is over';
        if (cause === '' ? said === '' : said.includes(cause)) return listed;
        expect(seconds, `waiting for "${cause}", but: "${said}"`).toBeLessThan(15);
        await world.sleep(1000);
      }
    };
    const metric: Stage['metric'] = (name) =>
      Math.max(
        ...[0, 1, 2]
          .filter((id) => cluster.process(id).alive)
          .map((id) => cluster.process(id).metrics.measured(name).get(name) ?? NaN),
      );
    await run({ world, cluster, admin, stalled, metric });
  });
}

test('bytes and the time left are right, also after the controller has changed', () =>
  moving(async ({ world, cluster, admin, metric }) => {
    const startMs = world.nowMs;
    const check = async (): Promise<void> => {
      const { moves, remainingMs } = await admin.moves.list();
      const doneShare = (world.nowMs - startMs) / 65_000;
      expect(moves).toMatchObject([{ stalled: '', remainingMs, bytesPerSecond: 16 * KIB }]);
      expect((moves[0]?.totalBytes ?? 0) / SIZE).toBeCloseTo(1, 1);
      expect((moves[0]?.copiedBytes ?? 0) / SIZE).toBeCloseTo(doneShare, 1);
      expect(remainingMs / 65_000).toBeCloseTo(1 - doneShare, 1);
      expect(metric('relevo_controller_moves_remaining_bytes') / SIZE).toBeCloseTo(
        1 - doneShare,
        1,
      );
      expect(metric('relevo_controller_moves')).toBe(1);
      expect(metric('relevo_controller_under_replicated_partitions')).toBe(0);
      const name = 'relevo_under_replicated_partitions';
      expect(cluster.process(2).metrics.measured(name).get(name)).toBe(0);
      expect(cluster.notReadyReasons(cluster.ids)).toEqual([]);
    };
    await world.sleep(10_000);
    await check();
    const active = [0, 1, 2].find((id) => cluster.node(id)?.quorum()?.controllerId === id) ?? -1;
    await cluster.stop(active);
    await cluster.start([active]);
    await world.sleep(10_000);
    await check();
  }));

test('a stalled move names its cause, and goes on when that is repaired', () =>
  moving(async ({ world, cluster, admin, stalled, metric }) => {
    const repaired = async (cause: string, repair: () => unknown): Promise<void> => {
      expect(await stalled(cause)).toMatchObject({ remainingMs: -1 });
      expect(metric('relevo_controller_moves_stalled')).toBe(1);
      await repair();
      await stalled('');
    };
    for (const [id, cause] of [
      [TARGET, 'broker 3 is down: start it'],
      [2, 'no leader to copy from: start broker 2'],
    ] as const) {
      await cluster.process(id).kill({ unsynced: 'keep' });
      await repaired(cause, () => cluster.start([id]));
    }

    const { disk } = cluster.process(TARGET);
    const { capacityBytes } = disk;
    disk.capacityBytes = disk.usedBytes + SIZE;
    await repaired('the disk of broker 3 is full', () => (disk.capacityBytes = capacityBytes));

    const rate = 'follower.replication.throttled.rate';
    const set = { 'follower.replication.throttled.replicas': '0:3' };
    await admin.alterTopicConfig({ topic: 'orders', set });
    await admin.alterBrokerSettings({ broker: TARGET, set: { [rate]: 0 } });
    await repaired(`${rate} of broker 3 is 0`, () =>
      admin.alterBrokerSettings({ broker: TARGET, unset: [rate] }),
    );

    const heal = world.cut('broker-3', ['broker-2']);
    await repaired('broker 3 does not', heal);
    await admin.moves.wait();
  }));
