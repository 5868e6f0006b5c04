/** What operators see of a reader that does not move, and that they see nothing of one that is well. */
import { SIMULATION_START_WALL_CLOCK_MS } from '@relevo/simulation/simulated-process';
import { expect, test } from 'vitest';
import { upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld, TextJob } from './queue-world.ts';

const HOUR_MS = 3_600_000;
const SOON = { 'group.stall.ms': '10000', 'metrics.groups.interval.ms': '1000' };
const hang = (): Promise<void> => new Promise(() => undefined);

/** The series of a metric on all brokers. */
const series = ({ cluster }: QueueWorld, name: string): string[] =>
  cluster.ids.flatMap((id) => [...cluster.process(id).metrics.measured(name).keys()]);
const alarms = (scene: QueueWorld): string[] =>
  ['group_stalled', 'group_problem', 'share_stalled'].flatMap((name) =>
    series(scene, `relevo_${name}_seconds`),
  );

const writeOneKey = ({ client }: QueueWorld, count: number, more = {}) =>
  client.producer().send(
    upTo(count).map((n) => ({
      topic: 'jobs',
      partition: 0,
      key: 'acme',
      value: `${n}`,
      ...more,
    })),
  );

const inMs = ({ world }: QueueWorld, ms: number): number =>
  Math.ceil(SIMULATION_START_WALL_CLOCK_MS + world.nowMs + ms);

const stallIn = async ({ queues }: QueueWorld) =>
  (await queues.describe('crew')).partitions[0]?.stall;

test.each([
  ['is postponed', 'postponed', (job: TextJob) => job.postpone({ delayMs: HOUR_MS })],
  ['waits for its retry', 'failing', (job: TextJob) => job.release({ delayMs: HOUR_MS })],
  ['is postponed again and again', 'postponed', (job: TextJob) => job.postpone({ delayMs: 700 })],
])('a job that %s, with 9,999 of its key behind it, is named', (_, cause, handler) =>
  queueScenario(async (scene) => {
    const { world, queues, refused } = scene;
    await writeOneKey(scene, 10_000);
    const worker = await scene.worker('a', { by: 'key' });
    scene.work(worker, (job) => (job.offset === 0 ? handler(job) : hang()));
    await world.sleep(12_000);
    const place = { cause, topic: 'jobs', partition: 0, offset: 0 };
    const health = worker.client.health();
    expect(health).toMatchObject({
      isLive: true,
      readers: [{ state: 'stalled', problems: [place] }],
    });
    expect(JSON.stringify(health)).not.toContain('acme');
    expect(await stallIn(scene)).toMatchObject({
      cause,
      offset: 0,
      waiting: 9_999,
      key: Buffer.from('acme'),
      deliverAtMs: expect.any(Number),
    });
    expect(alarms(scene)).toEqual([
      `relevo_share_stalled_seconds{cause="${cause}",group="crew",offset="0",partition="0",topic="jobs"}`,
    ]);

    await queues.pause('crew');
    await world.sleep(2_000);
    expect([alarms(scene), worker.client.health().readers[0]?.problems]).toEqual([[], []]);
    await queues.resume('crew');
    await world.sleep(8_000);
    refused.add('read topic jobs');
    expect(await stallIn(scene)).toMatchObject({ offset: 0, key: undefined });
  })(),
);

test.each([
  ['9,999 jobs', 10_000, undefined],
  ['more delayed jobs than can be due at once', 2_100, 1_000],
])('a hung worker that holds a key with %s is named, also to the others', (_, count, delayMs) =>
  queueScenario(
    async (scene) => {
      await writeOneKey(scene, count, delayMs && { deliverAt: inMs(scene, delayMs) });
      const hung = await scene.worker('hung', { by: 'key' });
      scene.work(hung, hang);
      await scene.untilStarted(1);
      const other = await scene.worker('other');
      scene.work(other);
      await scene.world.sleep(20_000);
      expect(alarms(scene)).toEqual([]);
      await scene.world.sleep(25_000);
      const place = { topic: 'jobs', partition: 0, offset: 0 };
      expect(other.client.health().readers[0]?.problems).toMatchObject([
        { cause: 'holding', ...place },
      ]);
      const { workers, partitions } = await scene.queues.describe('crew');
      expect(partitions[0]?.stall).toMatchObject({
        cause: 'holding',
        key: Buffer.from('acme'),
        holder: expect.stringMatching(/^hung-/),
      });
      expect(workers.map(({ report }) => report?.problems)).toMatchObject([
        [{ cause: 'hanging', ...place }],
        undefined,
      ]);
      expect(series(scene, 'relevo_group_problem_seconds')).toEqual([
        'relevo_group_problem_seconds{cause="hanging",group="crew",offset="0",partition="0",topic="jobs"}',
      ]);
    },
    1,
    SOON,
  )(),
);

test(
  'a group and a processor report the record at which they hang, also to a new coordinator',
  queueScenario(
    async (scene) => {
      const { client, world, cluster } = scene;
      await scene.write(4);
      const mended = Promise.withResolvers();
      const handler = async ({ partition, offset }): Promise<void> => {
        if (partition === 1 && offset === 1) await mended.promise;
      };
      const reading = { topics: ['jobs'], from: 'earliest' } as const;
      void client.consumer({ group: 'group', ...reading }).run({ handler });
      void client.processor({ group: 'processor', ...reading }).run({ handler });
      const problems = (): Promise<unknown[]> =>
        Promise.all(
          ['group', 'processor'].map(async (group) => {
            const { members } = await client.admin.describeGroup(group);
            return members[0]?.report?.problems[0];
          }),
        );
      const hanging = { cause: 'hanging', topic: 'jobs', partition: 1, offset: 1 };
      await world.sleep(38_000);
      expect(await problems()).toMatchObject([hanging, hanging]);
      expect(alarms(scene)).toEqual(
        expect.arrayContaining([
          'relevo_group_problem_seconds{cause="hanging",group="group",offset="1",partition="1",topic="jobs"}',
          expect.stringMatching(/^relevo_group_stalled_seconds\{cause="hanging",group="group"/),
        ]),
      );

      await cluster.stop((await client.admin.describeGroup('group')).coordinator);
      await world.sleep(3_000);
      expect(await problems()).toMatchObject([hanging, hanging]);
      mended.resolve();
      await world.sleep(8_000);
      expect(await problems()).toEqual([undefined, undefined]);
    },
    3,
    SOON,
  ),
);

test(
  'a report does not show a topic that the caller may not see',
  queueScenario(async ({ client, world, refused }) => {
    await client.consumer({ group: 'early', topics: ['planned'], from: 'latest' }).start();
    await world.sleep(5_000);
    const problems = async () =>
      (await client.admin.describeGroup('early')).members[0]?.report?.problems;
    expect(await problems()).toMatchObject([{ cause: 'missing-topic', topic: 'planned' }]);
    refused.add('describe topic planned');
    expect(await problems()).toMatchObject([{ cause: 'missing-topic', topic: undefined }]);
  }),
);

test(
  'idle and paused readers, delayed jobs and a shrinking backlog raise no alarm, also in a rolling restart',
  queueScenario(
    async (scene) => {
      const { client, world, cluster } = scene;
      await writeOneKey(scene, 9_600);
      const later = { topic: 'jobs', partition: 1, key: 'later', value: 'later' };
      await client
        .producer()
        .send([later, later, { ...later, key: 'delayed', deliverAt: inMs(scene, HOUR_MS) }]);
      const worker = await scene.worker('a', { by: 'key' });
      scene.work(worker, (job) =>
        job.key === 'later' ? job.postpone({ delayMs: HOUR_MS }) : worker.sleep(1_000),
      );
      const consumers = ['idle', 'paused', 'half'].map((group) =>
        client.consumer({ group, topics: ['failed'], from: 'latest' }),
      );
      const [, paused, half] = consumers;
      for (const consumer of consumers) void consumer.run({ handler: () => undefined });
      await Promise.all(consumers.map((consumer) => consumer.start()));
      paused?.pause();
      half?.pause([{ topic: 'failed', partition: 0 }]);
      await client.producer().send({ topic: 'failed', value: 'waits' });
      const watch = async (seconds: number): Promise<void> => {
        for (let left = seconds; left > 0; left--) {
          await world.sleep(1_000);
          const stalled = worker.client.health().readers.filter(({ state }) => state === 'stalled');
          expect([...alarms(scene), ...stalled]).toEqual([]);
        }
      };
      await watch(15);
      expect((await client.admin.describeGroup('paused')).members[0]?.report?.isPaused).toBe(true);
      for (const id of cluster.ids) {
        await cluster.stop(id);
        await cluster.start([id]);
        await watch(6);
      }
      await watch(6);
      paused?.resume();
      await watch(8);
      expect(scene.started.length).toBeGreaterThan(30);
    },
    3,
    SOON,
  ),
);
