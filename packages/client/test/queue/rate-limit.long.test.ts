/** A queue's rate limit, judged by when handlers start. */
import { expect, test } from 'vitest';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const perSecond = (max: number) => ({ rateLimit: { max, perMs: 1_000 } });
const PER_MINUTE = { rateLimit: { max: 1, perMs: 60_000 } };
const gapsS = ({ started }: QueueWorld): number[] =>
  started.slice(1).map(({ atMs }, n) => Math.round((atMs - (started[n]?.atMs ?? NaN)) / 1_000));
const rateOf = ({ started }: QueueWorld, from: number, to: number): number =>
  (1_000 * (to - from)) / ((started[to]?.atMs ?? NaN) - (started[from]?.atMs ?? NaN));

test.for([
  [2, 1],
  [100, 1],
  [100, 50],
  [5_000, 50],
] as const)(
  'three workers reach %i jobs a second at concurrency %i, in all partitions',
  ([max, concurrency]) =>
    queueScenario(async (scene) => {
      await scene.client.admin.createTopic({ topic: 'wide', partitions: 6 });
      const topics = ['failed', 'jobs', 'wide'];
      const count = Math.max(30, 3 * max);
      await Promise.all([scene.write(count), scene.write(count, 'wide')]);
      for (const name of 'abc')
        scene.work(await scene.worker(name, { topics, concurrency, ...perSecond(max) }));
      await scene.untilStarted(count + 1);
      expect(rateOf(scene, count / 3, count) / max).toBeCloseTo(1, 1);
      expect(new Set(scene.started.map(({ job }) => job.topic + job.partition)).size).toBe(8);
    }, 3)(),
);

test(
  'one job a minute: the first starts at once, and a higher limit applies at once',
  queueScenario(async (scene) => {
    await scene.write(20);
    const beforeMs = scene.world.nowMs;
    for (const name of 'ab') scene.work(await scene.worker(name, PER_MINUTE));
    await scene.world.sleep(125_000);
    expect(scene.started[0]?.atMs).toBeLessThan(beforeMs + 2_000);
    expect(gapsS(scene)).toEqual([60, 60]);
    await scene.queues.alter({ group: 'crew', set: { 'share.rate.limit.max': 60 } });
    await scene.world.sleep(3_000);
    expect(scene.started.length).toBeOneOf([6, 7]);
    await scene.queues.alter({ group: 'crew', unset: ['share.rate.limit.max'] });
    await scene.world.sleep(500);
    expect(scene.started).toHaveLength(20);
  }, 3),
);

test(
  'a restart of the only broker gives no extra job, and does not delay a new queue',
  queueScenario(async (scene) => {
    await scene.write(5);
    scene.work(await scene.worker('a', PER_MINUTE));
    await scene.world.sleep(3_000);
    await scene.cluster.process(0).kill({ unsynced: 'keep' });
    scene.cluster.boot(0);
    await scene.world.sleep(10_000);
    scene.work(await scene.worker('b', { group: 'new', ...PER_MINUTE }));
    await scene.world.sleep(55_000);
    expect(scene.started.map(({ by }) => by)).toEqual(['a', 'b', 'a']);
  }),
);

test(
  'restarts of the coordinator neither starve a slow queue nor, with a wrong clock, speed it up',
  queueScenario(async (scene) => {
    await scene.write(5);
    scene.work(await scene.worker('a', PER_MINUTE));
    for (let restart = 0; restart < 2; restart++) {
      await scene.world.sleep(25_000);
      await scene.cluster.process(0).kill({ unsynced: 'lose' });
      scene.cluster.process(0).clock.wallOffsetMs += 3_600_000;
      scene.cluster.boot(0);
    }
    await scene.world.sleep(30_000);
    expect(scene.started).toHaveLength(2);
    expect(gapsS(scene)[0]).toBeGreaterThanOrEqual(60);
  }),
);

test(
  'a queue that has waited out its gap starts a job soon after a restart',
  queueScenario(async (scene) => {
    await scene.write(1);
    scene.work(await scene.worker('a', { rateLimit: { max: 1, perMs: 15_000 } }));
    await scene.world.sleep(22_000);
    await scene.cluster.process(0).kill({ unsynced: 'keep' });
    scene.cluster.boot(0);
    await scene.write(1);
    await scene.world.sleep(6_000);
    expect(scene.started).toHaveLength(2);
  }),
);

test.for([{}, { by: 'key' }] as const)(
  'jobs of all partitions go on while brokers need a second to answer each other (%o)',
  (options) =>
    queueScenario(
      async (scene) => {
        const { world, cluster, started } = scene;
        const setDistance = (ms: number): void => {
          for (const from of cluster.hosts)
            for (const to of cluster.hosts)
              if (from !== to) world.network.setDistance(from, to, ms);
        };
        await scene.write(400);
        scene.work(await scene.worker('a', { ...options, concurrency: 20, ...perSecond(5) }));
        await scene.untilStarted(4);
        setDistance(500);
        await world.sleep(3_000);
        const from = started.length;
        const partitions = () => new Set(started.slice(from).map(({ job }) => job.partition));
        await world.until('both partitions are served', () => partitions().size === 2, 45_000);
        setDistance(0);
        const healed = started.length + 5;
        await scene.untilStarted(healed + 11);
        expect(rateOf(scene, healed, healed + 10) / 5).toBeCloseTo(1, 1);
        // No run of jobs is more than the burst of 1 s ahead of the rate.
        const lagsMs = started.map(({ atMs }, n) => atMs - 200 * n);
        for (const [n, lagMs] of lagsMs.entries())
          expect(Math.min(...lagsMs.slice(n))).toBeGreaterThan(lagMs - 1_000);
      },
      3,
      {
        'broker.session.timeout.ms': '15000',
        'replica.lag.time.max.ms': '30000',
        'controller.quorum.election.timeout.ms': '4000',
        'controller.quorum.heartbeat.interval.ms': '1000',
      },
    )(),
);

test.for([2, 50, 2_000])('urgent jobs come first at %i jobs a second', (max) =>
  queueScenario(async (scene) => {
    await scene.client.admin.createTopic({ topic: 'normal', partitions: 3 });
    const count = Math.max(20, max);
    await scene.write(3 * count, 'normal');
    const options = { topics: ['jobs', 'normal'], prioritized: true, concurrency: 20 };
    for (const name of 'ab')
      scene.work(await scene.worker(name, { ...options, ...perSecond(max) }));
    await scene.untilStarted(count / 2);
    await scene.write(count);
    const from = scene.started.length;
    await scene.untilStarted(from + 2 * count);
    const next = scene.started.slice(from, from + count);
    expect(next.filter(({ job }) => job.topic === 'jobs').length).toBeGreaterThanOrEqual(
      0.95 * count,
    );
  }, 3)(),
);

test(
  'jobs keep their order and attempts, and an idle time saves up no burst',
  queueScenario(async (scene) => {
    scene.work(
      await scene.worker('a', {
        topics: ['failed'],
        concurrency: 50,
        retry: { attempts: 1 },
        ...perSecond(1),
      }),
    );
    await scene.write(1, 'failed');
    await scene.world.sleep(20_000);
    await scene.write(4, 'failed');
    await scene.untilStarted(5);
    expect(scene.started.map(({ job }) => job.offset)).toEqual([0, 1, 2, 3, 4]);
    expect(gapsS(scene)).toEqual([20, 1, 1, 1]);
  }),
);

test(
  'a busy key takes no permits from the other partitions',
  queueScenario(async (scene) => {
    const job = (partition: number, key: string) => ({ topic: 'jobs', partition, key, value: '' });
    await scene.client
      .producer()
      .send(Array.from({ length: 400 }, (_, n) => [job(0, 'hot'), job(1, `k${n}`)]).flat());
    const worker = await scene.worker('a', { by: 'key', concurrency: 50, ...perSecond(100) });
    scene.work(worker, () => worker.sleep(100));
    await scene.untilStarted(301);
    expect(rateOf(scene, 100, 300) / 100).toBeCloseTo(1, 1);
  }, 3),
);

test(
  'retries count, and a worker that waits for the limit closes at once',
  queueScenario(async (scene) => {
    await scene.write(1);
    const worker = await scene.worker('a', { rateLimit: { max: 1, perMs: 10_000 } });
    scene.work(worker, (job) => job.release());
    await scene.untilStarted(3);
    expect(gapsS(scene)).toEqual([10, 10]);
    await scene.world.within('the worker is closed', 500, worker.queue.close());
  }),
);

test(
  'a limit is refused if it is incomplete',
  queueScenario(async (scene) => {
    const queue = (rateLimit: unknown) =>
      scene.client.queue({ group: 'crew', topics: ['jobs'], rateLimit: rateLimit as never });
    expect(() => queue({ max: 1 })).toThrow('max and perMs');
    expect(() => queue({ max: 1, duration: 5 })).toThrow('did you mean "perMs"');
    expect(() => queue({ max: 0.5, perMs: 5 })).toThrow('rateLimit.max');
  }, 1),
);
