/** What a queue says about failed and cancelled jobs after their errors have expired or were displaced. */
import type { JobReceipt } from '@relevo/client';
import { SIMULATION_START_WALL_CLOCK_MS } from '@relevo/simulation/simulated-process';
import { expect, test } from 'vitest';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const LITTLE_MEMORY = { 'share.coordinator.results.max.bytes': '65536' };
/** Longer than the pause between two sweeps of a coordinator. */
const SWEPT_MS = 65_000;

const statesOf = ({ queues }: QueueWorld, receipts: readonly JobReceipt[]): Promise<string[]> =>
  Promise.all(receipts.map(async (receipt) => (await queues.job('crew', receipt)).state));

const send = ({ client }: QueueWorld, value: string, more = {}): Promise<JobReceipt> =>
  client.producer().send({ topic: 'jobs', partition: 0, value, ...more });

test(
  "a flood of failures displaces its own queue's errors, and each job keeps its state",
  queueScenario(
    async (scene) => {
      await scene.write(20, 'failed');
      for (const group of ['x', 'y'])
        scene.work(await scene.worker(group, { group, topics: ['failed'] }), (job) =>
          job.reject('no luck'),
        );
      await scene.untilStarted(40);
      const flood = await scene.write(400);
      scene.work(await scene.worker('a', { prefetch: 10 }), (job) =>
        Number(job.value) % 5 === 0 ? undefined : job.reject(),
      );
      await scene.untilStarted(440);
      await scene.world.sleep(500);
      for (const group of ['x', 'y']) {
        const { jobs } = await scene.queues.failed(group);
        expect(jobs.map(({ error }) => error)).toEqual(upTo(20).map(() => 'no luck'));
      }
      expect(await statesOf(scene, flood)).toEqual(
        upTo(400).map((n) => (n % 5 === 0 ? 'done' : 'failed')),
      );
      const pages = await Promise.all(
        upTo(4).map((page) => scene.queues.failed('crew', { skip: 100 * page })),
      );
      const places = pages.flatMap(({ jobs }) => jobs.map((job) => job.offset * 2 + job.partition));
      expect(places.toSorted((a, b) => a - b)).toEqual(upTo(400).filter((n) => n % 5 !== 0));
      expect(pages[0]?.total).toBe(320);
    },
    1,
    LITTLE_MEMORY,
  ),
);

test.each([0, 2_000])(
  'with errors kept for %i ms, a failed job is listed until its record is gone, also after restarts',
  (resultRetentionMs) =>
    queueScenario(async (scene) => {
      const { queues, world, cluster, client } = scene;
      const cancelled = await send(scene, 'late', {
        deliverAt: SIMULATION_START_WALL_CLOCK_MS + 3_600_000,
      });
      const [good, bad, worse] = [
        await send(scene, 'good'),
        await send(scene, 'bad'),
        await send(scene, 'bad'),
      ];
      scene.work(await scene.worker('a', { resultRetentionMs }), (job) =>
        job.value === 'bad' && scene.started.length <= 3 ? job.reject('no luck') : undefined,
      );
      await scene.untilStarted(3);
      await queues.cancel('crew', cancelled);
      await world.sleep(SWEPT_MS);
      for (const id of cluster.ids) {
        await cluster.stop(id);
        await cluster.start([id]);
      }
      const all = [cancelled, good, bad, worse];
      expect(await statesOf(scene, all)).toEqual(['cancelled', 'done', 'failed', 'failed']);
      expect(await queues.failed('crew')).toMatchObject({
        total: 2,
        jobs: [3, 2].map((offset) => ({ offset, state: 'failed', error: '' })),
      });
      expect(await queues.peek('crew', { state: 'failed' })).toMatchObject([
        { offset: 2, state: 'failed' },
        { offset: 3, state: 'failed' },
      ]);
      expect(await queues.peek('crew', { state: 'cancelled' })).toMatchObject([{ offset: 0 }]);
      expect(await outcomeOf(queues.retry('crew', good))).toBe('INVALID_RECORD_STATE');
      expect(await queues.retry('crew', worse)).toMatchObject({ offset: 4, isRepeat: false });
      expect(await queues.waitForJob('crew', worse)).toMatchObject({ offset: 4, state: 'done' });
      expect(await queues.failed('crew')).toMatchObject({ total: 1, jobs: [{ offset: 2 }] });
      await client.admin.deleteRecords({ topic: 'jobs', before: 'latest' });
      expect(await queues.failed('crew')).toEqual({ total: 0, jobs: [] });
      expect(await statesOf(scene, [cancelled, good, bad])).toEqual([
        'cancelled',
        'done',
        'failed',
      ]);
    }, 3)(),
);

test(
  'a retried job gets no second copy when its link is displaced',
  queueScenario(
    async (scene) => {
      const { queues, world } = scene;
      const receipt = await send(scene, 'first');
      scene.work(await scene.worker('a', { prefetch: 10 }), (job) =>
        scene.started.length === 2 ? undefined : job.reject(),
      );
      await queues.waitForJob('crew', receipt);
      await queues.retry('crew', receipt);
      await scene.untilStarted(2);
      await scene.write(300);
      await scene.untilStarted(302);
      await world.sleep(500);
      expect(await queues.waitForJob('crew', receipt)).toMatchObject({ state: 'forgotten' });
      expect((await queues.failed('crew')).total).toBe(300);
      await expect(queues.retry('crew', receipt)).rejects.toThrow(/is forgotten/);
    },
    1,
    LITTLE_MEMORY,
  ),
);

test(
  'a failed job holds its name only as long as its error',
  queueScenario(
    async (scene) => {
      const first = await send(scene, 'bad', { jobId: 'daily' });
      scene.work(await scene.worker('a', { resultRetentionMs: 20_000 }), (job) => job.reject());
      await scene.world.sleep(15_000);
      expect(await send(scene, 'bad', { jobId: 'daily' })).toMatchObject({ offset: 0 });
      await scene.world.sleep(SWEPT_MS);
      expect(await send(scene, 'bad', { jobId: 'daily' })).toMatchObject({ offset: 1 });
      expect(await statesOf(scene, [first])).toEqual(['failed']);
    },
    1,
    { 'share.job.names.retention.ms': '1000' },
  ),
);
