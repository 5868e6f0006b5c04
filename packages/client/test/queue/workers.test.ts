import { DEFAULT_NETWORK_LINK } from '@relevo/simulation/simulated-network';
import { describe, expect, test } from 'vitest';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';

const YEAR_MS = 365 * 86_400_000;

describe('sharing jobs', () => {
  test(
    'eight workers on two partitions do each job of 5 ms once, at least seven times as fast as one could',
    queueScenario(async (scene) => {
      for (const n of upTo(8)) {
        const worker = await scene.worker(`w${n}`);
        scene.work(worker, () => worker.sleep(5));
      }
      await scene.world.sleep(2000);
      await scene.write(1600);
      await scene.untilStarted(1600);
      await scene.world.sleep(500);
      const times = scene.started.map(({ atMs }) => atMs);
      expect(Math.max(...times) - Math.min(...times)).toBeLessThan((1600 * 5) / 7);
      expect(scene.started.map(({ job }) => Number(job.value)).toSorted((a, b) => a - b)).toEqual(
        upTo(1600),
      );
      expect(await scene.lag()).toBe(0);
      expect((await scene.queues.describe('crew')).workers).toHaveLength(8);
    }, 3),
  );

  test(
    'a worker with slow jobs holds only those that it works on, and its leaders take turns',
    queueScenario(async (scene) => {
      await scene.write(20);
      const worker = await scene.worker('a', { concurrency: 2 });
      scene.work(worker, (job) => worker.sleep(500 + 30 * job.offset));
      await scene.untilStarted(8);
      await scene.world.sleep(50);
      const { partitions } = await scene.queues.describe('crew');
      expect(partitions.reduce((sum, { held }) => sum + held, 0)).toBe(2);
      expect(new Set(scene.started.map(({ job }) => job.partition)).size).toBe(2);
    }, 3),
  );

  test(
    'jobs that were fetched ahead of a slow one go to another worker, without losing an attempt',
    queueScenario(async (scene) => {
      await scene.write(200);
      const worker = await scene.worker('a');
      scene.work(worker, () => worker.sleep(scene.started.length === 50 ? 20_000 : 1));
      await scene.untilStarted(50);
      scene.work(await scene.worker('b'));
      await scene.world.sleep(1500);
      expect(scene.started.map(({ job }) => job.attempt)).toEqual(upTo(200).map(() => 1));
    }),
  );

  test(
    'a worker fetches fast jobs ahead also when a round trip takes 300 ms',
    queueScenario(async (scene) => {
      await scene.write(500);
      const worker = await scene.worker('a');
      scene.world.network.setProfile({ ...DEFAULT_NETWORK_LINK, minMs: 150 });
      scene.work(worker, () => worker.sleep(1));
      await scene.untilStarted(1);
      await scene.world.sleep(5000);
      expect(scene.started.length).toBe(500);
    }),
  );

  test(
    'a topic with priority comes first, also on another leader and when its jobs arrive later',
    queueScenario(async (scene) => {
      await scene.client.admin.createTopic({ topic: 'urgent', partitions: 3 });
      await scene.write(100);
      await scene.write(30, 'urgent');
      const worker = await scene.worker('a', { topics: ['urgent', 'jobs'], prioritized: true });
      scene.work(worker, () => worker.sleep(100));
      await scene.untilStarted(40);
      await scene.write(9, 'urgent');
      await scene.untilStarted(60);
      expect(scene.started.map(({ job }) => job.topic[0]).join('')).toMatch(
        /^u{30}j{10,14}u{9}j+$/,
      );
    }, 3),
  );

  test(
    'jobs with one key run one after another, also if one fails',
    queueScenario(async (scene) => {
      await scene.write(40);
      const worker = await scene.worker('a', { by: 'key', concurrency: 8 });
      const done: number[] = [];
      scene.work(worker, async ({ value, attempt }) => {
        await worker.sleep(40 - Number(value));
        if (value === '4' && attempt === 1) throw new Error('once');
        done.push(Number(value));
      });
      await scene.world.until('all are done', () => done.length === 40, 30_000);
      expect(done.filter((n) => n % 4 === 0)).toEqual(upTo(10).map((n) => n * 4));
    }),
  );

  test(
    'deliverAt and a release delay a job',
    queueScenario(async (scene) => {
      const producer = scene.client.producer();
      const { timestamp } = await producer.send({ topic: 'failed', value: 'tells the time' });
      const startMs = scene.world.nowMs;
      await producer.send({
        topic: 'jobs',
        value: 'later',
        deliverAt: new Date(timestamp + 20_000),
      });
      const { next } = await scene.worker('a');
      const job = await next();
      const firstMs = scene.world.nowMs;
      expect(firstMs - startMs).toBeGreaterThan(15_000);
      await job.release({ delayMs: 2000 });
      expect(await next()).toMatchObject({ value: 'later', attempt: 2 });
      expect(scene.world.nowMs - firstMs).toBeGreaterThan(1990);
    }),
  );
});

describe('locks', () => {
  test(
    'an idle worker gets no jobs while it is frozen, and gets them afterwards',
    queueScenario(async (scene) => {
      const worker = await scene.worker('a', { concurrency: 10 });
      scene.work(worker);
      await scene.world.sleep(2000);
      worker.process.pause();
      await scene.world.sleep(2000);
      await scene.write(2);
      await scene.world.sleep(100);
      expect(await scene.queues.peek('crew')).toMatchObject([
        { state: 'waiting' },
        { state: 'waiting' },
      ]);
      worker.process.resume();
      await scene.world.sleep(500);
      expect(scene.started.map(({ job }) => job.attempt)).toEqual([1, 1]);
    }),
  );

  test(
    'run renews the lock of a long job; a loop loses it, and is told first',
    queueScenario(async (scene) => {
      await scene.write(1);
      const job = await (await scene.worker('a', { lockMs: 1000 })).next();
      const other = await scene.worker('b');
      const told: boolean[] = [];
      scene.work(other, () => {
        told.push(job.signal.aborted);
        return other.sleep(5000);
      });
      await scene.untilStarted(1);
      await expect(job.accept()).rejects.toMatchObject({
        code: 'INVALID_RECORD_STATE',
        outcomeUnknown: false,
      });
      expect(await scene.lag()).toBe(1);
      await scene.world.sleep(6000);
      expect(told).toEqual([true]);
      expect(await scene.lag()).toBe(0);
    }),
  );

  test(
    'closing the client finishes the started job, and returns the others at once with their attempts',
    queueScenario(async (scene) => {
      await scene.write(200);
      const worker = await scene.worker('a');
      scene.work(worker, () => worker.sleep(3));
      await scene.untilStarted(50);
      await worker.client.close();
      expect(await scene.queues.describe('crew')).toMatchObject({
        workers: [],
        partitions: [{ held: 0 }, { held: 0 }],
      });
      scene.work(await scene.worker('b'));
      await scene.world.sleep(1000);
      expect(scene.started.map(({ job }) => job.attempt)).toEqual(upTo(200).map(() => 1));
    }),
  );

  test(
    'leaving the loop releases its open job at once',
    queueScenario(async (scene) => {
      await scene.write(1);
      for await (const job of (await scene.worker('a')).queue) if (job.attempt === 1) break;
      expect(await scene.queues.peek('crew')).toMatchObject([{ state: 'waiting', attempts: 1 }]);
    }),
  );

  test(
    'the job of a killed worker comes again after the grace period',
    queueScenario(async (scene) => {
      await scene.write(1);
      const worker = await scene.worker('a');
      await worker.next();
      const killedMs = scene.world.nowMs;
      await worker.process.kill({ unsynced: 'keep' });
      expect((await (await scene.worker('b')).next()).attempt).toBe(2);
      expect(scene.world.nowMs - killedMs).toBeLessThan(3200);
      expect((await scene.queues.describe('crew')).workers).toMatchObject([{ clientId: 'b' }]);
    }),
  );

  test(
    'a worker that is cut off is told before another one gets its job',
    queueScenario(async (scene) => {
      await scene.write(1);
      const worker = await scene.worker('a');
      const job = await worker.next();
      scene.deafen(worker);
      scene.resetConnections(worker);
      await (await scene.worker('b')).next();
      expect(job.signal.aborted).toBe(true);
    }),
  );

  test(
    'a worker keeps its job over a reset connection, and over a blocked event loop',
    queueScenario(async (scene) => {
      await scene.write(1);
      const worker = await scene.worker('a');
      const job = await worker.next();
      scene.work(await scene.worker('b'));
      scene.resetConnections(worker);
      await scene.world.sleep(5000);
      worker.process.pause();
      await scene.world.sleep(12_000);
      worker.process.resume();
      await scene.world.sleep(1000);
      await job.accept();
      expect(scene.started).toEqual([]);
    }),
  );

  test(
    'a worker that is blocked for longer than pings and its session allow keeps its lock',
    queueScenario(async (scene) => {
      await scene.write(1);
      const worker = await scene.worker('a', { lockMs: 300_000 });
      const job = await worker.next();
      scene.work(await scene.worker('b'));
      worker.process.pause();
      await scene.world.sleep(60_000);
      worker.process.resume();
      await job.accept();
      expect(scene.started).toEqual([]);
    }),
  );

  test(
    'an accept whose answer is lost says that its outcome is unknown',
    queueScenario(async (scene) => {
      await scene.write(1);
      const worker = await scene.worker('a');
      const job = await worker.next();
      scene.deafen(worker);
      await expect(job.accept()).rejects.toMatchObject({ outcomeUnknown: true });
      expect(await scene.lag()).toBe(0);
    }),
  );

  test(
    'when a leader is killed, no job is lost and no confirmed job comes again',
    queueScenario(async (scene) => {
      await scene.write(600);
      const worker = await scene.worker('a', { concurrency: 4 });
      const confirmed = new Set<unknown>();
      const seen = new Set<unknown>();
      const running = worker.queue.run({
        handler: ({ value }) => {
          if (confirmed.has(value)) scene.world.fail(new Error(`${value} came again`));
          seen.add(value);
          return worker.sleep(10);
        },
        onAccepted: ({ value }, error) => error ?? confirmed.add(value),
      });
      await scene.world.until('some are done', () => confirmed.size > 100, 30_000);
      const { partitions } = await scene.client.admin.describeTopic('jobs');
      await scene.cluster.process(partitions[0]?.leader ?? -1).kill({ unsynced: 'keep' });
      await scene.world.sleep(8000);
      expect([seen.size, await scene.lag()]).toEqual([600, 0]);
      await worker.queue.close();
      await running;
    }, 3),
  );

  test(
    'when a partition moves, short jobs are confirmed and done once, and a long one keeps its lock',
    queueScenario(async (scene) => {
      const { admin } = scene.client;
      const moveTo = async (...replicas: number[]): Promise<void> => {
        await admin.moves.start({ partitions: [{ topic: 'jobs', partition: 0, replicas }] });
        await scene.world.sleep(1500);
      };
      await moveTo(0, 1, 2);
      await scene.world.sleep(2000);
      await scene.write(600);
      const worker = await scene.worker('a', { concurrency: 8 });
      const outcomes: unknown[] = [];
      const running = worker.queue.run({
        handler: () => worker.sleep(100),
        onAccepted: (_, error) => outcomes.push(error?.message),
      });
      await scene.world.until('some are done', () => outcomes.length > 20, 30_000);
      // The first move ends only the epoch, the second one changes the leader too.
      await moveTo(0, 1);
      await moveTo(1, 2);
      expect(outcomes.length).toBeLessThan(500);
      await scene.world.sleep(8000);
      expect(outcomes).toEqual(upTo(600).map(() => undefined));
      await worker.queue.close();
      await running;

      await scene.write(1);
      const long = await (await scene.worker('b')).next();
      await moveTo(2, 0);
      expect(long.signal.aborted).toBe(false);
      await long.accept();
    }, 3),
  );
});

describe('bad input', () => {
  test(
    'a delay of a year, a large result and a second accept get one error each, and change nothing',
    queueScenario(async (scene) => {
      await scene.write(1);
      const job = await (await scene.worker('a')).next();
      await expect(job.release({ delayMs: YEAR_MS })).rejects.toThrow(/delayMs must be .*30 days/);
      await expect(job.accept('x'.repeat(20_000))).rejects.toThrow(/at most 16384/);
      const late = { topic: 'jobs', value: 'x', deliverAt: job.timestamp + YEAR_MS };
      await expect(scene.client.producer().send(late)).rejects.toThrow(
        /deliverAt must be .*30 days/,
      );
      await job.accept('first');
      await expect(job.accept('second')).rejects.toThrow(
        'cannot accept job 0 of jobs-0: it was already accepted',
      );
      expect(String((await scene.queues.job('crew', job)).result)).toBe('first');
      expect(await scene.lag()).toBe(0);
    }),
  );

  test(
    'a worker with wrong options fails, and creates no queue',
    queueScenario(async ({ client, queues }) => {
      const run = async (options: object): Promise<void> =>
        client
          .queue({ group: 'crew', topics: ['jobs'], ...options })
          .run({ handler: () => undefined });
      await expect(run({ concurency: 2 })).rejects.toThrow('did you mean "concurrency"?');
      expect(await outcomeOf(run({ retry: { attempts: 0 } }))).toBe('INVALID_ARGUMENT');
      expect(await outcomeOf(run({ topics: ['job'] }))).toBe('UNKNOWN_TOPIC_OR_PARTITION');
      expect(await outcomeOf(run({ deadLetterTopic: 'none' }))).toBe('UNKNOWN_TOPIC_OR_PARTITION');
      expect(await outcomeOf(run({ deadLetterTopic: 'jobs' }))).toBe('INVALID_CONFIG');
      expect(await outcomeOf(run({ signal: AbortSignal.abort() }))).toBe('ABORTED');
      expect(await outcomeOf(queues.describe('crew'))).toBe('GROUP_ID_NOT_FOUND');
    }),
  );
});
