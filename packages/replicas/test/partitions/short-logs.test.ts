import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { batchesOf } from '@relevo/record/validate';
import { describe, expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import {
  ALL,
  events,
  inSync,
  leading,
  replicated,
  values,
} from '../../../server/test/partitions/replicated-world.ts';

describe('after a restart of all brokers, some of which have lost the end of their log', () => {
  const LOG = '/data/orders-0/00000000000000000000.log';
  const SECTOR_BYTES = 512;
  const lose = (world: PartitionWorld, id: number): void => {
    const { disk } = world.process(id);
    const rest = disk.contents(LOG).length - SECTOR_BYTES;
    disk.overwrite(LOG, new Uint8Array(rest), SECTOR_BYTES);
  };
  const stop = async (world: PartitionWorld): Promise<void> => {
    await replicated(world, 5, 20);
    for (const id of ALL) await world.kill(id, 'keep');
    world.fence(...ALL);
  };
  const restarted = async (world: PartitionWorld, ...losers: number[]): Promise<void> => {
    await stop(world);
    for (const id of losers) lose(world, id);
  };
  /** Leaves no trace, unlike a lost sector. */
  const keepBatches = (world: PartitionWorld, id: number, count: number): void => {
    const { disk } = world.process(id);
    const ends = [...batchesOf(disk.contents(LOG))].map(({ at, sizeInBytes }) => at + sizeInBytes);
    disk.shorten(LOG, ends[count - 1] ?? 0);
  };

  const whole = async (world: PartitionWorld): Promise<void> => {
    const all = (): boolean => world.state('orders').offline.length === 0;
    await world.world.until('no replica holds back', all, 15_000);
    await inSync(world, ALL, 15_000);
  };

  test('the preferred leader waits for another replica, copies from it, and leads again', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await restarted(world, 1);
      await world.boot(1);
      await world.world.until(
        'it holds back',
        () =>
          events(world, 1).includes(
            'replicas will not become leaders yet: recovery has truncated their logs',
          ),
        5000,
      );
      expect(world.state('orders')).toMatchObject({ leader: -1, offline: [1] });
      await world.boot(2, 3);
      await whole(world);
      await world.converge('orders', 0, ALL);
      for (const id of ALL) expect(world.partition(id, 'orders').logEndOffset).toBe(100);
      expect(world.state('orders').uncleanEpoch).toBe(-1);
    });
  });

  test('a follower that has lost nothing stays in sync, and leads after the leader', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await replicated(world, 5, 20);
      await world.kill(2, 'keep');
      const { visible } = world.process(2).disk.file(LOG);
      // A torn write.
      visible.write(Uint8Array.of(1, 2, 3), visible.size);
      await world.boot(2);
      await world.world.sleep(2000);
      expect(world.state('orders')).toMatchObject({ isr: ALL, partitionEpoch: 0 });
      await world.kill(1, 'keep');
      world.fence(1);
      await leading(world, 2);
    });
  });

  test('a replica that crashes again while it holds back still waits', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await restarted(world, 1);
      await world.boot(1);
      await world.world.until('it waits', () => world.state('orders').leader === -1, 5000);
      await world.kill(1, 'lose');
      await world.boot(1);
      await world.world.sleep(2000);
      expect(world.state('orders').leader).toBe(-1);
      await world.boot(2, 3);
      await whole(world);
      await world.converge('orders', 0, ALL);
      expect(world.partition(1, 'orders').logEndOffset).toBe(100);
    });
  });

  test.each(['in sync', 'an eligible leader'])(
    'a leader that lacks whole batches gives way to a replica that has them and is %s',
    async (which) => {
      const world = new PartitionWorld();
      await world.run(async () => {
        await stop(world);
        keepBatches(world, 1, 1);
        keepBatches(world, 2, 3);
        await world.boot(1);
        await leading(world, 1);
        expect(world.partition(1, 'orders').logEndOffset).toBe(20);
        if (which === 'an eligible leader') await inSync(world, [1]);
        await world.boot(2, 3);
        await whole(world);
        await world.converge('orders', 0, ALL);
        for (const id of ALL) expect(world.partition(id, 'orders').logEndOffset).toBe(100);
        expect(world.state('orders').uncleanEpoch).toBe(-1);
      });
    },
  );

  test('a leader gives way only when its disk says why, or a restart would take its log for failed', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await stop(world);
      keepBatches(world, 1, 1);
      await world.boot(1);
      await leading(world, 1);
      const { disk } = world.process(1);
      disk.hang(/failed-logs/);
      await world.boot(2, 3);
      await world.world.sleep(1_000);
      expect(world.state('orders')).toMatchObject({ leader: 1, offline: [] });
      disk.unhang();
      await world.world.until('it gives way', () => world.state('orders').leader !== 1, 1_000);
      await whole(world);
    });
  });

  test.each(['batches', 'sectors'])(
    'three of five replicas keep their records if the leader has lost batches and the next one %s',
    async (what) => {
      const five = [1, 2, 3, 4, 5];
      const world = new PartitionWorld();
      await world.run(async () => {
        await world.boot(...five);
        world.createTopic('orders', [five], { 'min.insync.replicas': '3' });
        await leading(world, 1);
        const client = await world.client();
        for (let at = 0; at < 5; at++) await client.produce(1, 'orders', values(20));
        for (const id of five) await world.kill(id, 'keep');
        world.fence(...five);
        keepBatches(world, 1, 2);
        if (what === 'batches') keepBatches(world, 2, 1);
        else lose(world, 2);
        await world.boot(1);
        await leading(world, 1);
        await world.boot(2);
        await world.world.sleep(300);
        await world.boot(3, 4, 5);
        await world.world.sleep(15_000);
        const ends = five.map((id) => world.partition(id, 'orders').logEndOffset);
        expect(ends).toEqual(five.map(() => 100));
      });
    },
  );

  test('a leader that waits for eligible leaders refuses acks=1, until it gives up on them', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await replicated(world, 5, 20);
      for (const id of ALL) await world.kill(id, 'keep');
      world.fence(...ALL);
      await world.boot(1);
      await inSync(world, [1]);
      const send = async (): Promise<number> =>
        (await client.produce(1, 'orders', ['x'], { acks: 1 })).error;
      expect(await send()).toBe(ERROR_CODE_TABLE.NOT_ENOUGH_REPLICAS.number);
      await world.world.sleep(10_500);
      expect(await send()).toBe(0);
      const warnings = events(world, 1).filter((event) => event.startsWith('leading without'));
      expect(warnings).toHaveLength(1);
    });
  });

  test.each([
    { config: {}, end: 100 },
    { config: { 'unclean.leader.election.enable': 'true' }, end: 20 },
  ])(
    'a follower outside the sets has more, and the eligible leader is away for long: $config',
    async ({ config, end }) => {
      const world = new PartitionWorld();
      await world.run(async () => {
        await world.boot(...ALL);
        world.createTopic('orders', [[...ALL]], config);
        await leading(world, 1);
        const client = await world.client();
        for (let at = 0; at < 5; at++) await client.produce(1, 'orders', values(20));
        for (const id of ALL) await world.kill(id, 'keep');
        world.fence(3);
        world.fence(1, 2);
        keepBatches(world, 1, 1);
        await world.boot(1);
        await leading(world, 1);
        await world.boot(3);
        await world.world.sleep(30_000);
        expect(events(world, 1).some((event) => event.startsWith('refusing writes'))).toBe(
          end === 100,
        );
        await world.boot(2);
        await whole(world);
        for (const id of ALL) expect(world.partition(id, 'orders').logEndOffset).toBe(end);
      });
    },
  );

  test('followers of an idle partition learn that their logs are whole', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await stop(world);
      await world.boot(1, 2);
      await world.world.sleep(300);
      expect([1, 2].map((id) => world.partition(id, 'orders').state.isVerified)).toEqual([
        false,
        false,
      ]);
      await world.boot(3);
      await world.world.sleep(300);
      expect(ALL.every((id) => world.partition(id, 'orders').state.isVerified)).toBe(true);
    });
  });

  test('a leader that has given way still trusts its log after a restart', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await stop(world);
      keepBatches(world, 1, 1);
      await world.boot(1);
      await leading(world, 1);
      await world.boot(2, 3);
      await world.world.until(
        'it holds back',
        () => world.state('orders').offline.length > 0,
        5000,
      );
      await world.kill(1, 'keep');
      await world.boot(1);
      await whole(world);
      expect(events(world, 1)).not.toContain('a replica is offline');
    });
  });

  test('a leader that lacks records does not say where the log ends before the eligible leaders are back', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await replicated(world, 1, 20);
      // The checkpoint has the high watermark after the first batch.
      await world.world.sleep(6000);
      for (let more = 0; more < 4; more++) await client.produce(1, 'orders', values(20));
      for (const id of ALL) await world.kill(id, 'keep');
      world.fence(...ALL);
      keepBatches(world, 1, 1);
      await world.boot(1);
      await inSync(world, [1]);
      expect(world.partition(1, 'orders').highWatermark).toBe(20);
      expect(world.partition(1, 'orders').knowsLatest).toBe(false);
      await world.boot(2);
      await inSync(world, [1, 2]);
      expect(world.partition(1, 'orders').logEndOffset).toBe(100);
    });
  });

  test('a truncated replica leads while the third is away, if the other one has even less', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await restarted(world, 2);
      keepBatches(world, 1, 1);
      await world.boot(1);
      await inSync(world, [1]);
      await world.boot(2);
      await inSync(world, [1, 2]);
      await world.converge('orders', 0, [1, 2]);
      expect(world.partition(1, 'orders').logEndOffset).toBe(40);
    });
  });

  test('if all have, the last one to start leads with what it has', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await restarted(world, 1, 2, 3);
      await world.boot(1, 2);
      await world.world.sleep(2000);
      expect(world.state('orders').leader).toBe(-1);
      await world.boot(3);
      await whole(world);
      await world.converge('orders', 0, ALL);
      expect(world.partition(1, 'orders').logEndOffset).toBeLessThan(100);
    });
  });
});
