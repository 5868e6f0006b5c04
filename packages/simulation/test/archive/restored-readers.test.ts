/** Restores that bring groups and queues back, and restores that are interrupted or repeated. */
import { expect, test } from 'vitest';
import { numbers, staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';

const SHARES = { 'share.coordinator.state.topic.num.partitions': '1' };

const commit = ({ admin }: Stage, group: string, offset: number) =>
  admin.resetGroupOffsets({
    group,
    to: { offsets: [{ topic: 't', partition: 0, offset, metadata: `at ${offset}` }] },
    execute: true,
  });

const positionOf = async ({ admin }: Stage, group: string) =>
  (await admin.describeGroup(group)).partitions.map(({ offset, metadata }) => [offset, metadata]);

test.each([true, false])('a queue runs only its unfinished jobs again (purged: %s)', (purge) =>
  staged(SHARES, async (stage) => {
    const { relevo, world, admin, backups } = stage;
    await stage.create('t', {});
    const later = (value: number) => (value === 1 ? { deliverAt: new Date(dueMs) } : {});
    const dueMs = (await backups.create()).timeMs + 12_000;
    await stage.write('t', 0, 4, later);
    const done: number[] = [];
    const work = () => {
      const worker = relevo.queue({ group: 'q', topics: ['t'], from: 'earliest' });
      void worker.run({ handler: ({ offset }) => void done.push(offset) });
      return worker;
    };
    const first = work();
    await world.until('the jobs that are due', () => done.length === 3, 30_000);
    await first.close();
    await stage.write('t', 4, 6);
    const { id } = await backups.create();
    work();
    await world.until('the later jobs', () => done.length === 5, 30_000);
    await admin.deleteTopic('t', { purge });
    await world.sleep(1000);

    await backups.restoreTopic(id, { topic: 't', groups: 'point' });
    await world.until('the unfinished jobs', () => done.length >= 7, 30_000);
    expect(done.slice(5)).toEqual([4, 5]);
    await world.until('the delayed job', () => done.length >= 8, 30_000);
    expect(done.slice(5)).toEqual([4, 5, 1]);
  }),
);

test('offsets keep their metadata, and wait for a coordinator where deleted topics are not kept', () =>
  staged({ 'deleted.topic.retention.ms': '0' }, async (stage) => {
    const { admin, backups, cluster, world } = stage;
    await stage.create('t', {});
    await stage.write('t', 0, 10);
    await commit(stage, 'g', 4);
    const { id } = await backups.create();
    await commit(stage, 'late', 9);
    await backups.create();
    expect((await backups.planTopicRestore(id, { topic: 't' })).readers).toEqual([
      { name: 'g', isQueue: false, offsets: [4] },
      { name: 'late', isQueue: false, offsets: [] },
    ]);
    await admin.deleteTopic('t');
    await expect(backups.restoreTopic(id, { topic: 't' })).rejects.toThrow('--groups point');

    const restoring = backups.restoreTopic(id, { topic: 't', groups: 'point' });
    const isStaged = () => cluster.ids.some((at) => cluster.parts(at)?.image().hiddenTopics.size);
    const coordinator = stage.led('__consumer_offsets').id;
    await world.until('the hidden topic', isStaged, 30_000);
    await cluster.process(coordinator).kill({ unsynced: 'lose' });
    await restoring;
    expect(await positionOf(stage, 'g')).toEqual([[4, 'at 4']]);
  }));

test('a repeated restore of a topic succeeds only while it has the same result', () =>
  staged({}, async (stage) => {
    const { admin, backups } = stage;
    await stage.create('t', {});
    await stage.write('t', 0, 10);
    await commit(stage, 'g', 4);
    const { id } = await backups.create();
    await stage.write('t', 10, 15);
    const next = await backups.create();
    await admin.deleteTopic('t');
    const restore = (groups: 'none' | 'point', point = id) =>
      backups.restoreTopic(point, { topic: 't', groups });
    const { topicId } = await restore('none');
    expect(await restore('none')).toMatchObject({ topicId, isRepeat: true });
    expect(await stage.read('t')).toEqual(numbers(0, 10));
    await expect(restore('point')).rejects.toThrow('already exists');
    await expect(restore('none', next.id)).rejects.toThrow('already exists');
    await admin.deleteRecords({ topic: 't', before: 5 });
    await expect(restore('none')).rejects.toThrow('already exists');
  }));
