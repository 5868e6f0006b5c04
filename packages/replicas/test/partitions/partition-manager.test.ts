import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { brokerId, uuid } from '@relevo/base/ids';
import { acceptLogDataLoss } from '@relevo/log/tools/accept-loss';
import { DISK_RESERVE_BYTES } from '@relevo/log/files/disk-space-reserve-guard';
import { writePartitionMetadataFile } from '@relevo/log/files/partition-metadata';
import { describe, expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import type { TestClient } from '../../../server/test/partitions/partition-world.ts';
import {
  ALL,
  events,
  inSync,
  leading,
  replicated,
  values,
} from '../../../server/test/partitions/replicated-world.ts';

describe('replicas follow the image', () => {
  test('a deleted topic loses its logs, and a new one with the same name starts empty', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await world.boot(...ALL);
      world.createTopic('orders', [[1, 2, 3]]);
      await leading(world, 1);
      const client = await world.client();
      await client.produce(1, 'orders', values(5));
      const { disk } = world.broker(1).ports;
      expect(disk.exists('/data/orders-0')).toBe(true);
      world.decide({ kind: 'deleteTopic', name: 'orders' });
      const gone = (): boolean =>
        ALL.every(
          (id) =>
            world.broker(id).manager.status().partitions === 0 &&
            !world.broker(id).ports.disk.exists('/data/orders-0'),
        );
      await world.world.until('the logs are gone', gone, 1000);
      world.createTopic('orders', [[2, 3, 1]]);
      await leading(world, 2);
      const answer = await client.produce(2, 'orders', values(1));
      expect(answer).toMatchObject({ error: 0, baseOffset: 0 });
    });
  });

  test('a topic that is created and deleted in quick succession ends as the image says', async () => {
    const world = new PartitionWorld(4);
    await world.run(async () => {
      await world.boot(...ALL);
      for (let round = 0; round < 10; round++) {
        world.createTopic('orders', [[1, 2, 3]]);
        await world.world.sleep(round % 3);
        world.decide({ kind: 'deleteTopic', name: 'orders' });
      }
      world.createTopic('orders', [[1, 2, 3]]);
      await leading(world, 1);
      const client = await world.client();
      expect(await client.produce(1, 'orders', values(3))).toMatchObject({ error: 0 });
      await world.converge('orders', 0, ALL);
    });
  });

  test('directories of deleted topics are removed after a delay, others are kept and reported', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await world.boot(1, 2);
      world.createTopic('orders', [[1, 2]]);
      world.createTopic('old', [[1, 2]]);
      await leading(world, 1, 2);
      const client = await world.client();
      await client.produce(1, 'orders', values(3));
      await client.produce(1, 'old', values(1));
      await world.kill(1, 'keep');
      world.fence(1);
      world.decide({ kind: 'deleteTopic', name: 'orders' });
      world.decide({ kind: 'deleteTopic', name: 'old' });
      world.createTopic('orders', [[2, 1]]);
      // A directory of a topic that is not in the metadata.
      const disk = world.process(1).disk.port();
      disk.makeDirectory('/data/strange-0');
      writePartitionMetadataFile(disk, '/data/strange-0', uuid('SSSSSSSSSSSSSSSSSSSSSS'));
      await world.boot(1);
      await world.world.until(
        'broker 1 follows',
        () => world.broker(1).manager.status().following === 1,
        2000,
      );
      const { manager, ports } = world.broker(1);
      expect(manager.status().stray).toEqual(['strange-0']);
      const directories = (): string[] =>
        ports.disk
          .list('/data')
          .filter(({ directory }) => directory)
          .map(({ name }) => name.replace(/~.*~\d+/, ''));
      // The new log has no files before its first records.
      const found = ['old-0', 'orders-0.set-aside', 'strange-0'];
      expect(directories()).toEqual(found);
      expect(events(world, 1)).toContain('a partition directory was set aside');
      await world.world.sleep(50_000);
      expect(directories()).toEqual(found);
      await world.world.until(
        'the directories of deleted topics are removed',
        () => directories().join() === 'strange-0',
        20_000,
        () => directories().join(),
      );
      const removed = events(world, 1).filter((event) => event.startsWith('removed a directory'));
      expect(removed).toHaveLength(2);
      const answer = await client.produce(2, 'orders', values(1));
      expect(answer).toMatchObject({ error: 0, baseOffset: 0 });
      await world.converge('orders', 0, [1, 2]);
    });
  });

  test('a restarted leader does not use its old leader epoch before it has registered again (P2)', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await world.boot(1, 2);
      world.createTopic('orders', [[1, 2]]);
      await leading(world, 1);
      const epoch = world.state('orders').leaderEpoch;
      await world.kill(1);
      // Not fenced: the image says that broker 1 leads until it registers again.
      await world.boot(1);
      await world.world.until('somebody leads', () => world.state('orders').leader >= 0, 2000);
      await leading(world, world.state('orders').leader);
      expect(world.state('orders').leaderEpoch).toBeGreaterThan(epoch);
      const took = world.partition(world.state('orders').leader, 'orders');
      expect(took.leader?.replica.leaderEpoch).toBe(world.state('orders').leaderEpoch);
    });
  });

  test('two thousand partitions start and fail over with only a few log lines', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await world.boot(1, 2);
      world.createTopic(
        'orders',
        Array.from({ length: 2000 }, (_, at) => (at % 2 === 0 ? [1, 2] : [2, 1])),
      );
      await leading(world, 1, 1000);
      await leading(world, 2, 1000);
      const told = world.lines.filter(({ event }) => event === 'replica roles changed');
      expect(told.length).toBeLessThan(6);
      world.fence(1);
      await leading(world, 2, 2000);
    });
  });
});

describe('a log that fails', () => {
  test('on a leader: another in-sync replica takes over', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await replicated(world);
      world.process(1).disk.fail({ operation: 'datasync', path: /orders-0/ });
      const lost = await client.produce(1, 'orders', values(1));
      expect(lost.error).not.toBe(0);
      await world.world.until('another leads', () => world.state('orders').leader === 2, 2000);
      await leading(world, 2);
      expect(world.state('orders').isr).toEqual([2, 3]);
      expect(world.broker(1).manager.status().offline).toMatchObject([{ partition: 'orders-0' }]);
      const after = await client.produce(2, 'orders', values(1));
      expect(after).toMatchObject({ error: 0, syncedOn: [2, 3] });
    });
  });

  test('on a follower: it leaves the in-sync set at once', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await replicated(world);
      world.process(2).disk.fail({ operation: 'datasync', path: /orders-0/ });
      const started = world.world.nowMs;
      const answer = await client.produce(1, 'orders', values(1));
      expect(answer).toMatchObject({ error: 0, syncedOn: [1, 3] });
      expect(world.world.nowMs - started).toBeLessThan(300);
      expect(world.state('orders').isr).toEqual([1, 3]);
    });
  });

  test('because its metadata is unreadable is not a stray: one line says that it is offline', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await replicated(world);
      await world.kill(2, 'keep');
      world.fence(2);
      const disk = world.process(2).disk.port();
      disk.remove('/data/orders-0/partition.metadata');
      disk.makeDirectory('/data/orders-0/partition.metadata');
      await world.boot(2);
      await world.world.until(
        'it is offline',
        () => world.broker(2).manager.status().offline.length === 1,
        5000,
      );
      expect(world.broker(2).manager.status().stray).toEqual([]);
      expect(events(world, 2).filter((event) => event.startsWith('stray'))).toEqual([]);
      expect(events(world, 2).filter((event) => event === 'a replica is offline')).toHaveLength(1);
    });
  });

  test('because of damage while the broker was down is set aside, and copied again from the leader', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await replicated(world, 5, 20);
      // The recovery point was checkpointed, so everything below it was durable.
      await world.world.sleep(6000);
      await world.kill(3, 'keep');
      world.fence(3);
      world.process(3).disk.flipBit('/data/orders-0/00000000000000000000.log', 100, 3);
      await world.boot(3);
      await inSync(world, [1, 2, 3], 5000);
      await world.converge('orders', 0, ALL);
      expect(events(world, 3)).toContain('a replica is offline');
      expect(events(world, 3)).toContain('a partition directory was set aside');
    });
  });

  test('because its first segment is missing after a restart is copied again, and no other replica is affected', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await replicated(world, 5, 20);
      await world.world.sleep(6000);
      await world.stop(3);
      world.fence(3);
      const port = world.process(3).disk.port();
      port.remove('/data/orders-0/00000000000000000000.log');
      await world.boot(3);
      await inSync(world, [1, 2, 3], 5000);
      await world.converge('orders', 0, ALL);
      expect(world.partition(3, 'orders')).toMatchObject({
        localLogStartOffset: 0,
        logEndOffset: 100,
      });
      expect(events(world, 3)).toContain('a partition directory was set aside');
    });
  });

  for (const code of ['IO', 'FULL'] as const) {
    test(`because of a sync error (${code}) is copied again while the broker runs, with one log line`, async () => {
      const world = new PartitionWorld();
      await world.run(async () => {
        const client = await replicated(world);
        world.process(3).disk.fail({ operation: 'datasync', path: /orders-0/, code });
        expect(await client.produce(1, 'orders', values(5))).toMatchObject({ syncedOn: [1, 2] });
        expect(world.process(3).disk.port().exists('/data/failed-logs')).toBe(true);
        await inSync(world, ALL, 5000);
        await world.converge('orders', 0, ALL);
        const told = events(world, 3);
        expect(told.filter((event) => event === 'a replica is offline')).toHaveLength(1);
        expect(told).toContain('a partition directory was set aside');
        expect(world.broker(3).manager.status().offline).toEqual([]);
      });
    });
  }

  test('because of a sync error is not trusted after a restart, and copied again', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await replicated(world);
      world.process(3).disk.fail({ operation: 'datasync', path: /orders-0/ });
      expect(await client.produce(1, 'orders', values(5))).toMatchObject({ syncedOn: [1, 2] });
      await world.kill(3, 'keep');
      world.fence(3);
      await world.boot(3);
      await inSync(world, [1, 2, 3], 5000);
      await world.converge('orders', 0, ALL);
      expect(events(world, 3)).toContain('a partition directory was set aside');
    });
  });

  test('because of a sync error, without another replica, is offline until the loss is accepted', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await world.boot(1);
      world.createTopic('orders', [[1]]);
      await leading(world, 1);
      const client = await world.client();
      expect(await client.produce(1, 'orders', values(5))).toMatchObject({ error: 0 });
      world.process(1).disk.fail({ operation: 'datasync', path: /orders-0/ });
      const failed = await client.produce(1, 'orders', values(5));
      expect(errorCodeFromWireNumber(failed.error)).toBe('STORAGE_ERROR');
      for (let restart = 0; restart < 2; restart++) {
        await world.world.sleep(1000);
        await world.kill(1, 'keep');
        world.fence(1);
        // The failed disk may lose its mark, but the cluster metadata has one too.
        if (restart === 1) world.process(1).disk.port().remove('/data/failed-logs');
        await world.boot(1);
        await world.world.until(
          'the replica is offline',
          () => world.broker(1).manager.status().offline.length === 1,
          3000,
        );
        const [{ reason } = { reason: '' }] = world.broker(1).manager.status().offline;
        expect(reason).toMatch(/not trusted: .*relevo log accept-loss \/data orders-0$/);
      }
      await world.kill(1, 'keep');
      world.fence(1);
      acceptLogDataLoss(world.process(1).disk.port(), '/data', ['orders-0']);
      await world.boot(1);
      await leading(world, 1);
      expect(world.partition(1, 'orders').logEndOffset).toBeGreaterThanOrEqual(5);
      expect(await client.produce(1, 'orders', values(1))).toMatchObject({ error: 0 });
    });
  });
});

describe('what a disk does to one partition stays with that one', () => {
  const LOG = '/data/orders-0/00000000000000000000.log';

  test('a flipped leader epoch, which no CRC covers, takes that replica offline', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await world.boot(1);
      world.createTopic('orders', [[1], [1]]);
      await leading(world, 1, 2);
      const client = await world.client();
      for (const partition of [0, 1]) {
        for (let at = 0; at < 3; at++) await client.produce(1, 'orders', values(1), { partition });
      }
      await world.kill(1, 'keep');
      world.fence(1);
      const { disk } = world.process(1);
      const last = disk.contents(LOG).length * (2 / 3);
      disk.flipBit(LOG, last + 13, 0);
      await world.boot(1);
      await leading(world, 1, 1);
      expect(world.broker(1).manager.status().offline).toMatchObject([
        { partition: 'orders-0', reason: expect.stringContaining('leader epoch 65536') as string },
      ]);
      // Once its loss is accepted, what lies before is served.
      await world.kill(1, 'keep');
      world.fence(1);
      acceptLogDataLoss(disk.port(), '/data', ['orders-0']);
      await world.boot(1);
      await leading(world, 1, 2);
      expect(await client.values(1, 'orders')).toEqual(['v0', 'v0']);
    });
  });

  test('a log that cannot be read at start is copied again from another replica', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await replicated(world, 3);
      await world.kill(3, 'keep');
      world.fence(3);
      world.process(3).disk.fail({ operation: 'read', path: /orders-0.*\.log$/, times: 1000 });
      await world.boot(3);
      await world.world.until(
        'it was set aside',
        () => events(world, 3).includes('a partition directory was set aside'),
        10_000,
      );
      world.process(3).disk.clearFaults();
      await inSync(world, ALL, 30_000);
      await world.converge('orders', 0, ALL);
    });
  });

  test('a leader whose log does not sync resigns', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await replicated(world);
      world.process(1).disk.hang(/orders-0/);
      void client.produce(1, 'orders', values(1));
      await world.world.until(
        'another one leads',
        () => world.state('orders').leader !== 1,
        10_000,
      );
      const next = world.state('orders').leader;
      await leading(world, next);
      expect(await client.produce(next, 'orders', values(1))).toMatchObject({ error: 0 });
      world.process(1).disk.unhang();
      await inSync(world, ALL, 30_000);
    });
  });
});

describe('a log whose directory is missing', () => {
  const offline = (world: PartitionWorld, id: number, name: string): string | undefined =>
    world
      .broker(id)
      .manager.status()
      .offline.find(({ partition }) => partition === name)?.reason;
  const isOffline = (world: PartitionWorld, id: number, name: string): Promise<void> =>
    world.world.until(
      `${name} is offline on broker ${id}`,
      () => offline(world, id, name) !== undefined,
      3000,
      () => JSON.stringify(world.describe(id, 'orders')),
    );
  const move = async (
    world: PartitionWorld,
    id: number,
    from: string,
    to: string,
  ): Promise<void> => {
    const port = world.process(id).disk.port();
    port.rename(`/data/${from}`, `/data/${to}`);
    await port.syncDirectory('/data');
  };
  /** With min.insync.replicas=1, only the last in-sync replica is known to have all records. */
  const filled = (world: PartitionWorld): Promise<TestClient> =>
    replicated(world, 5, 20, { 'min.insync.replicas': '1' });
  const ends = (world: PartitionWorld, ids: readonly number[]): number[] =>
    ids.map((id) => {
      const { manager } = world.broker(id);
      const partition = manager.partition(world.topicId('orders'), 0);
      return partition?.isOpen === true ? partition.logEndOffset : -1;
    });

  test('on the last in-sync replica: it stays offline instead of leading an empty log, until the directory is restored', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await filled(world);
      for (const id of ALL) {
        // The last one that is fenced stays in the in-sync set.
        world.fence(id);
        await world.stop(id);
      }
      expect(world.state('orders').isr).toEqual([3]);
      await move(world, 3, 'orders-0', 'elsewhere');
      await world.boot(...ALL);
      await isOffline(world, 3, 'orders-0');
      expect(offline(world, 3, 'orders-0')).toMatch(
        /lost: the directory is missing, but all records below/,
      );
      expect(events(world, 3)).toContain('a replica is offline');
      await world.world.sleep(5000);
      expect(world.state('orders').isr).toEqual([3]);
      expect(ends(world, [1, 2])).toEqual([100, 100]);
      expect(world.process(3).disk.port().exists('/data/orders-0')).toBe(false);
      expect(errorCodeFromWireNumber((await client.produce(3, 'orders', values(1))).error)).toBe(
        'STORAGE_ERROR',
      );
      world.fence(3);
      await world.stop(3);
      await move(world, 3, 'elsewhere', 'orders-0');
      await world.boot(3);
      await inSync(world, [1, 2, 3], 5000);
      await world.converge('orders', 0, ALL);
      expect(ends(world, ALL)).toEqual([100, 100, 100]);
    });
  });

  test('on the last in-sync replica: another one with all acknowledged records leads', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await replicated(world, 5, 20);
      for (const id of ALL) {
        world.fence(id);
        await world.stop(id);
      }
      expect(world.state('orders')).toMatchObject({ isr: [3], elr: [2], leader: -1 });
      await move(world, 3, 'orders-0', 'elsewhere');
      await world.boot(3);
      await isOffline(world, 3, 'orders-0');
      const told = (): boolean => world.state('orders').offline.includes(brokerId(3));
      await world.world.until('the controller knows', told, 1000);
      expect(world.state('orders')).toMatchObject({ isr: [], elr: [2], leader: -1 });
      await world.boot(1, 2);
      await inSync(world, ALL, 5000);
      await world.converge('orders', 0, ALL);
      expect(ends(world, ALL)).toEqual([100, 100, 100]);
      expect(world.state('orders')).toMatchObject({ uncleanEpoch: -1, offline: [], elr: [] });
      expect((await client.produce(2, 'orders', values(1))).error).toBe(0);
    });
  });

  test('after a restart of the whole cluster: a healthy replica leads, and the others are copied again', async () => {
    for (const lost of [[1], [2], [3], [1, 2], [2, 3], [1, 3]]) {
      const world = new PartitionWorld(lost.join());
      await world.run(async () => {
        await replicated(world, 5, 20);
        await Promise.all(ALL.map((id) => world.kill(id, 'lose')));
        for (const id of lost) await move(world, id, 'orders-0', 'elsewhere');
        await world.boot(...ALL);
        await inSync(world, ALL, 8000);
        await world.converge('orders', 0, ALL);
        expect(ends(world, ALL)).toEqual([100, 100, 100]);
        expect(world.state('orders')).toMatchObject({ uncleanEpoch: -1, offline: [], elr: [] });
      });
    }
  });

  /**
   * The followers know no high watermark, so only their leader's refusal protects their records.
   */
  const journalBackedAndKilled = async (world: PartitionWorld): Promise<void> => {
    await filled(world);
    await Promise.all(ALL.map((id) => world.kill(id, 'keep')));
    await move(world, 1, 'orders-0', 'elsewhere');
    for (const id of ALL) {
      const { disk } = world.process(id);
      expect(disk.port().exists('/data/replication-offset-checkpoint')).toBe(false);
    }
  };

  test('on the last in-sync leader, before any checkpoint: the followers do not truncate to an empty log', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await journalBackedAndKilled(world);
      world.fence(3);
      world.fence(2);
      expect(world.state('orders')).toMatchObject({ leader: 1, isr: [1] });
      await world.boot(...ALL);
      await isOffline(world, 1, 'orders-0');
      await world.world.sleep(5000);
      expect(ends(world, ALL)).toEqual([-1, 100, 100]);
      expect(world.partition(2, 'orders').highWatermark).toBe(0);
      await world.kill(1, 'keep');
      await move(world, 1, 'elsewhere', 'orders-0');
      await world.boot(1);
      await inSync(world, ALL, 5000);
      await world.converge('orders', 0, ALL);
      expect(ends(world, ALL)).toEqual([100, 100, 100]);
    });
  });

  test('before any checkpoint, with others in sync: it is copied again from them', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await journalBackedAndKilled(world);
      world.fence(1);
      expect(world.state('orders').isr).toEqual([2, 3]);
      await world.boot(...ALL);
      await inSync(world, ALL, 5000);
      await world.converge('orders', 0, ALL);
      expect(ends(world, ALL)).toEqual([100, 100, 100]);
      expect(events(world, 1)).toContain('a replica is offline');
    });
  });

  test('is not reported as lost if its topic was deleted, even if a new topic has the same name', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await filled(world);
      await world.kill(3, 'keep');
      world.fence(3);
      world.decide({ kind: 'deleteTopic', name: 'orders' });
      await move(world, 3, 'orders-0', 'elsewhere');
      world.createTopic('orders', [[1, 2, 3]]);
      await world.boot(3);
      await inSync(world, [1, 2, 3], 5000);
      expect(world.broker(3).manager.status().offline).toEqual([]);
      await world.kill(3, 'keep');
      await world.boot(3);
      await world.converge('orders', 0, ALL);
      expect(world.broker(3).manager.status().offline).toEqual([]);
    });
  });

  test('without any trace on the leader: the followers go offline and keep their logs', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await filled(world);
      world.createTopic('more', [[1, 2, 3]], { 'min.insync.replicas': '1' });
      await leading(world, 1, 2);
      for (const id of [2, 3, 1]) {
        world.fence(id);
        await world.stop(id);
      }
      expect(world.state('orders').isr).toEqual([1]);
      await move(world, 1, 'orders-0', 'elsewhere');
      await move(world, 1, 'durable-logs', 'durable-logs.elsewhere');
      await move(world, 1, 'recovery-point-offset-checkpoint', 'checkpoint.elsewhere');
      await world.boot(...ALL);
      for (const id of [2, 3]) {
        await isOffline(world, id, 'orders-0');
        expect(ends(world, [id])).toEqual([100]);
        expect(offline(world, id, 'orders-0')).toBe(
          'the leader, broker 1, asks to truncate from 100 to 0, below the high watermark 100: it ' +
            'has lost committed records',
        );
        const told = world.lines.filter(
          ({ process, level }) => process === `broker-${id}` && level === 'error',
        );
        expect(told.map(({ event }) => event)).toEqual(['a replica is offline']);
        expect(told[0]?.fields['do']).toMatch(/^check the disk of broker 1; the log here is kept/);
      }
      expect(await client.produce(1, 'more', values(1))).toMatchObject({ error: 0 });
    });
  });
});

test('a full disk refuses appends and new logs, serves reads, and recovers with the room', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    await world.boot(1);
    world.createTopic('orders', [[1]]);
    await leading(world, 1);
    const client = await world.client();
    await client.produce(1, 'orders', values(3));
    const { disk } = world.process(1);
    const capacity = disk.capacityBytes;
    disk.capacityBytes = disk.usedBytes;
    const refused = await client.produce(1, 'orders', ['x'.repeat(100_000)]);
    expect(errorCodeFromWireNumber(refused.error)).toBe('DISK_FULL');
    world.createTopic('more', [[1]]);
    await world.world.sleep(100);
    expect(world.broker(1).manager.status().offline).toEqual([]);
    expect(await client.values(1, 'orders')).toEqual(values(3));
    disk.capacityBytes = capacity;
    expect((await client.produce(1, 'orders', values(1))).error).toBe(0);
    await world.world.until(
      'the other log is created',
      () => world.broker(1).manager.status().leading === 2,
      10_000,
    );
    expect((await client.produce(1, 'more', values(1))).error).toBe(0);
  });
});

test('a full disk is logged once, and its end once, however many appends are tried', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    await world.boot(1);
    world.createTopic('orders', [[1], [1]]);
    await leading(world, 1, 2);
    const client = await world.client();
    const { disk } = world.process(1);
    const metrics = world.process(1).metrics.values;
    const capacity = disk.capacityBytes;
    disk.capacityBytes = disk.usedBytes + DISK_RESERVE_BYTES + 50_000;
    const told = (): string[] =>
      world.lines.filter(({ level }) => level === 'warn').map(({ event }) => event);
    const refusals: string[] = [];
    for (let at = 0; at < 20; at++) {
      const answer = await client.produce(1, 'orders', ['x'.repeat(20_000)], { partition: at % 2 });
      if (answer.error !== 0)
        refusals.push(`${errorCodeFromWireNumber(answer.error)} ${answer.message}`);
      await world.world.sleep(1000);
    }
    expect(refusals.length).toBeGreaterThan(10);
    expect(refusals.at(-1)).toMatch(
      /^DISK_FULL orders-1: .* has \d+ bytes free, .*reserve.*: delete topics/,
    );
    expect(told()).toEqual(['appends are refused: the disk is almost full; reads still work']);
    const { fields } = world.lines.find(({ level }) => level === 'warn') ?? {};
    expect(fields).toMatchObject({ directory: '/data', reserveBytes: DISK_RESERVE_BYTES });
    expect(metrics.get('relevo_appends_refused')).toBe(1);
    disk.capacityBytes = capacity;
    await world.world.sleep(11_000);
    expect(told().slice(1)).toEqual(['there is room on the disk again: appends are accepted']);
    expect(metrics.get('relevo_appends_refused')).toBe(0);
    expect((await client.produce(1, 'orders', values(1))).error).toBe(0);
  });
});

test('a follower whose disk is full leaves the in-sync set, and comes back with the room', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const client = await replicated(world);
    const { disk } = world.process(2);
    const capacity = disk.capacityBytes;
    disk.capacityBytes = disk.usedBytes + DISK_RESERVE_BYTES;
    await world.world.sleep(6000);
    const first = await client.produce(1, 'orders', values(3));
    expect(first).toMatchObject({ error: 0, syncedOn: [1, 3] });
    expect(world.state('orders').isr).toEqual([1, 3]);
    for (let at = 0; at < 30; at++) {
      expect((await client.produce(1, 'orders', values(3))).error).toBe(0);
      await world.world.sleep(500);
    }
    const here = world.lines.filter(({ process }) => process === 'broker-2');
    const short = here.filter(({ event }) => event.startsWith('appends are refused'));
    expect(short.length).toBe(1);
    const failed = here.filter(({ event }) => event === 'cannot append what the leader sent');
    expect(failed.length).toBe(1);
    expect(failed[0]?.fields).toMatchObject({ partition: 'orders-0', leader: 1 });
    const shrunk = world.lines.find(({ event }) => event === 'in-sync set shrunk');
    expect(shrunk).toMatchObject({ process: 'broker-1', fields: { left: [2] } });
    disk.capacityBytes = capacity;
    await inSync(world, ALL, 15_000);
    await world.converge('orders', 0, ALL);
  });
});

test('a clean stop answers waiting requests, and the next start needs no recovery', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    await world.boot(1, 2);
    world.createTopic('orders', [[1, 2]]);
    await leading(world, 1);
    const client = await world.client();
    await client.produce(1, 'orders', values(3));
    const waiting = client.fetch(1, [{ topic: 'orders', offset: 3 }], { maxWaitMs: 20_000 });
    await world.world.sleep(20);
    const ended = waiting.catch(() => ({ partitions: [] }));
    await world.stop(1);
    await world.world.within('the fetch ends', 1000, ended);
    world.fence(1);
    await world.boot(1);
    expect(world.broker(1).directory.wasCleanShutdown).toBe(true);
    await inSync(world, [1, 2]);
    await world.converge('orders', 0, [1, 2]);
    expect(world.partition(1, 'orders').highWatermark).toBe(3);
    expect(world.image.brokers.get(brokerId(1))?.fenced).toBe(false);
  });
});
