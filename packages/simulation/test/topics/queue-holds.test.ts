/** Retention waits for queues by default, and that fills no disk, keeps no replica awake and breaks no deadline. */
import { expect, test } from 'vitest';
import { openReplicasOnBroker } from '#compiled/checkers/quiet-checker';
import { TIERED, numbers, staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';

const SETTINGS = {
  'share.coordinator.state.topic.num.partitions': '1',
  'replica.quiet.ms': '2000',
  'log.scrub.interval.ms': '0',
};
const NO_STORE = { ...SETTINGS, 'archive.store': '' };
const SHORT = { 'retention.ms': 5000 };

const replicas = ({ cluster }: Stage, ids = cluster.ids) =>
  ids.flatMap((id) => openReplicasOnBroker(cluster, id)).filter(({ topic }) => topic === 't');
const bytes = (stage: Stage, ids?: number[]) =>
  replicas(stage, ids).reduce((sum, { log }) => sum + log.sizeBytes, 0);
const emptied = (stage: Stage, ids?: number[]) =>
  stage.world.until('the space is free', () => bytes(stage, ids) === 0, 30_000);

/** Runs a worker until it has finished that many jobs, and for a moment more. */
async function work({ relevo, world }: Stage, count: number) {
  const done: number[] = [];
  const queue = relevo.queue({ group: 'mailer', topics: ['t'] });
  const running = queue.run({ handler: ({ value }) => void done.push(Number(String(value))) });
  await world.until('the jobs have run', () => done.length >= count, 20_000);
  await world.sleep(3000);
  await queue.close();
  await running;
  return done.sort((a, b) => a - b);
}

test('a stopped queue keeps the jobs of partitions that were added later', () =>
  staged(NO_STORE, async (stage) => {
    await stage.create('t', SHORT);
    await work(stage, 0);
    await stage.admin.createPartitions('t', 2);
    await stage.world.sleep(1000);
    await stage.write('t', 0, 20, (at) => ({ partition: at % 2 }));
    await stage.world.sleep(30_000);
    expect(await work(stage, 20)).toEqual(numbers(0, 20));
    await stage.admin.queues.pause('mailer');
    await emptied(stage);
  }));

test('a paused queue keeps its jobs in the store, and its replicas fall quiet', () =>
  staged({ ...SETTINGS, 'log.retention.check.interval.ms': '5000' }, async (stage) => {
    await stage.create('t', { ...TIERED, ...SHORT });
    await work(stage, 0);
    await stage.admin.queues.pause('mailer');
    await stage.write('t', 0, 20);
    await stage.untilRemote('t');
    await stage.world.sleep(40_000);
    expect(replicas(stage).filter(({ isAwake }) => isAwake)).toHaveLength(0);
    await stage.admin.queues.resume('mailer');
    expect(await work(stage, 20)).toEqual(numbers(0, 20));
    await stage.world.sleep(30_000);
    expect(await stage.offset('t', 'earliest')).toBe(20);
  }));

test('the marker of a transaction whose jobs are finished holds nothing', () =>
  staged(NO_STORE, async (stage) => {
    await stage.create('t', { 'retention.ms': 15_000 });
    const working = work(stage, 1);
    await stage.world.sleep(2000);
    const producer = stage.relevo.producer({ transactionalId: 'x' });
    await producer.transaction((tx) => tx.send({ topic: 't', value: '1' }));
    await working;
    await emptied(stage);
  }));

/** An abandoned queue, and 40 partitions that each have ten expired jobs of 30 KB. Broker 0 leads all. */
async function abandon(stage: Stage, config = {}) {
  await stage.create('t', { ...SHORT, 'segment.bytes': 65_536, ...config }, 40);
  await work(stage, 0);
  for (const at of numbers(0, 10)) {
    const value = `${at}`.padEnd(30_000);
    await Promise.all(
      numbers(0, 40).map((partition) => stage.producer.send({ topic: 't', partition, value })),
    );
  }
  await stage.world.sleep(30_000);
}

test('an abandoned queue keeps no more than the limit, is named, and frees the space when it is deleted', () =>
  staged(NO_STORE, async (stage) => {
    await abandon(stage, { 'group.protects.retention.bytes': 130_000 });
    expect(new Set(replicas(stage).map((one) => one.logStartOffset))).toEqual(new Set([6]));
    expect(replicas(stage).filter(({ isAwake }) => isAwake)).toHaveLength(0);
    const logs = (await stage.admin.describeLogDirs({ topics: ['t'] })).flatMap((dir) => dir.logs);
    const kept = logs.filter(({ keptFor }) => keptFor === 'mailer');
    expect(kept.map(({ keptBytes }) => Math.round(keptBytes / 30_000))).toEqual(Array(40).fill(4));
    await stage.admin.queues.delete('mailer');
    await emptied(stage);
  }));

test('an abandoned queue gives way on the almost full disk of a follower, and of a leader', () =>
  staged(NO_STORE, async (stage) => {
    await abandon(stage);
    const fill = (id: number) => {
      const { disk } = stage.cluster.process(id);
      const reserveBytes = stage.cluster.config(id)['log.disk.reserve.bytes'];
      disk.capacityBytes = disk.usedBytes + 2 * reserveBytes - 2 ** 20;
    };
    fill(2);
    await emptied(stage, [2]);
    expect(await stage.read('t')).toHaveLength(400);
    fill(0);
    await emptied(stage);
  }));

test.each(['queues', 'true'])(
  'no hold keeps a value past retention.ms and the deadline (group.protects.retention=%s)',
  (protects) =>
    staged(
      { ...SETTINGS, 'erasure.deadline.ms': '80000', 'backup.interval.ms': '4000' },
      async (stage) => {
        const { admin, world, store, cluster } = stage;
        const config = { 'retention.ms': 10_000, 'group.protects.retention': protects };
        await stage.create('t', config);
        await work(stage, 0);
        await stage.write('t', 0, 5, () => ({ value: 'a secret' }));
        // Younger records share the segment, which therefore never expires as a whole.
        const live = async (seconds: number) => {
          for (let second = 0; second < seconds; second++) {
            await stage.write('t', 0, 1);
            await world.sleep(1000);
          }
        };
        const hasSecret = (file: Uint8Array) => Buffer.from(file).includes('a secret');
        const isOnDisks = () =>
          cluster.ids.some((id) => {
            const { disk } = cluster.process(id);
            const under = (path: string): boolean =>
              disk
                .list(path)
                .some(({ name, directory }) =>
                  directory
                    ? under(`${path}/${name}`)
                    : hasSecret(disk.contents(`${path}/${name}`)),
                );
            return under(cluster.config(id)['log.dir']);
          });
        await live(18);
        expect(await stage.offset('t', 'earliest')).toBe(0);
        expect([isOnDisks(), [...store.objects.values()].some(hasSecret)]).toEqual([true, true]);
        await live(12);
        expect(isOnDisks()).toBe(false);
        await live(58);
        expect([...store.objects.values()].some(hasSecret)).toBe(false);
        expect((await admin.backups.status()).problems).toEqual([]);
      },
    ),
);

test('a copy of the described settings leaves the hold on', () =>
  staged(NO_STORE, async (stage) => {
    await stage.create('model', SHORT);
    const { config } = await stage.admin.describeTopic('model');
    const copied = Object.fromEntries(config.map(({ name, value }) => [name, value]));
    expect(copied['group.protects.retention']).toBe('queues');
    await stage.create('t', copied);
    await work(stage, 0);
    await stage.write('t', 0, 20);
    await stage.world.sleep(30_000);
    expect(await stage.read('t')).toEqual(numbers(0, 20));
  }));
