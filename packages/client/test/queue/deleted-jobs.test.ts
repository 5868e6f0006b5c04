/** Jobs whose records are deleted before their queue has finished them. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { JobReceipt } from '@relevo/client';
import { QueueAdminService } from '@relevo/rpc/gen/client/queue-admin';
import { SIMULATION_START_WALL_CLOCK_MS } from '@relevo/simulation/simulated-process';
import { expect, test } from 'vitest';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const statesOf = ({ queues }: QueueWorld, receipts: readonly JobReceipt[]): Promise<string[]> =>
  Promise.all(receipts.map(async (receipt) => (await queues.job('crew', receipt)).state));

const send = ({ client }: QueueWorld, more = {}): Promise<JobReceipt> =>
  client.producer().send({ topic: 'jobs', partition: 0, value: 'mail', ...more });

const empty = ({ client }: QueueWorld): Promise<unknown> =>
  client.admin.deleteRecords({ topic: 'jobs', before: 'latest' });

/** What the alert RelevoJobsDeleted watches. */
const DELETED_JOBS = 'relevo_share_jobs_total{outcome="deleted"}';
const counted = ({ cluster }: QueueWorld): number =>
  cluster.ids.reduce(
    (sum, id) => sum + (cluster.process(id).metrics.values.get(DELETED_JOBS) ?? 0),
    0,
  );

/** Lets a worker finish one job in each partition and leave. */
async function startQueue(scene: QueueWorld, topic = 'jobs'): Promise<readonly JobReceipt[]> {
  const receipts = await scene.write(2, topic);
  const worker = await scene.worker('first', { topics: [topic] });
  scene.work(worker);
  for (const receipt of receipts) await scene.queues.waitForJob('crew', receipt);
  await worker.client.close();
  return receipts;
}

test(
  'the deleted jobs of a paused queue are shown and listed, and its worker hears of them',
  queueScenario(async (scene) => {
    const { queues, world, cluster } = scene;
    const finished = await startQueue(scene);
    const warnings: unknown[] = [];
    const warn = (...line: unknown[]): void => void warnings.push(line);
    const logger = { debug: () => undefined, info: () => undefined, warn, error: warn };
    await queues.pause('crew');
    scene.work(await scene.worker('a', {}, { logger }));
    const cancelled = await send(scene);
    const lost = [
      await send(scene, { deliverAt: SIMULATION_START_WALL_CLOCK_MS + 3_600_000 }),
      ...(await scene.write(20)),
    ];
    await queues.cancel('crew', cancelled);
    await empty(scene);
    await world.sleep(10_000);
    expect(counted(scene)).toBe(21);
    expect(JSON.stringify(warnings)).toMatch(/jobs were deleted.*relevo queue failed crew/);
    for (const id of cluster.ids) {
      await cluster.stop(id);
      await cluster.start([id]);
    }
    expect(await statesOf(scene, [...finished, cancelled])).toEqual(['done', 'done', 'cancelled']);
    for (const receipt of lost)
      expect(await queues.waitForJob('crew', receipt)).toMatchObject({ state: 'deleted' });
    expect(await queues.failed('crew')).toMatchObject({
      total: 21,
      jobs: lost.map(() => ({ state: 'deleted', error: expect.stringContaining('deleted') })),
    });
    expect(await outcomeOf(queues.retry('crew', { ...cancelled, offset: 2 }))).toBe(
      'RESOURCE_NOT_FOUND',
    );
  }, 3),
);

test(
  'deleted jobs are counted although the queue has no worker and nobody asks',
  queueScenario(async (scene) => {
    await startQueue(scene);
    await scene.cluster.stop(0);
    await scene.cluster.start();
    const lost = await scene.write(3_000);
    await empty(scene);
    await scene.world.sleep(70_000);
    expect(counted(scene)).toBe(3_000);
    expect(await statesOf(scene, lost.slice(-2))).toEqual(['deleted', 'deleted']);
    const { jobs, total } = await scene.queues.failed('crew', { skip: 2_990 });
    expect([jobs.length, total]).toEqual([10, 3_000]);
  }),
);

test.each(['its worker', 'an operator'])(
  'a job that was deleted before %s created the queue is deleted, but no failure of that queue',
  (creator) =>
    queueScenario(async (scene) => {
      const early = await scene.write(4);
      await empty(scene);
      if (creator === 'an operator') await scene.queues.create('crew', { topics: ['jobs'] });
      await startQueue(scene);
      expect(await statesOf(scene, early)).toEqual(upTo(4).map(() => 'deleted'));
      expect([counted(scene), (await scene.queues.failed('crew')).total]).toEqual([0, 0]);
    })(),
);

test(
  'a job that compaction has removed is deleted',
  queueScenario(
    async (scene) => {
      const { client, queues, world } = scene;
      const config = {
        'cleanup.policy': 'compact',
        'segment.bytes': '65536',
        'min.cleanable.dirty.ratio': '0.01',
        'group.protects.retention': 'false',
      };
      await client.admin.createTopic({ topic: 'latest', partitions: 1, config });
      await startQueue(scene, 'latest');
      await scene.cluster.stop(0);
      await scene.cluster.start();
      const sent: JobReceipt[] = [];
      for (const n of upTo(12)) {
        const value = String(n).padEnd(30_000, 'x');
        sent.push(await client.producer().send({ topic: 'latest', key: 'same', value }));
      }
      await world.sleep(20_000);
      scene.work(await scene.worker('a', { topics: ['latest'] }));
      for (const receipt of sent) await queues.waitForJob('crew', receipt);
      const ran = new Set(scene.started.map(({ job }) => job.offset));
      const states = await statesOf(scene, sent);
      expect(states).toEqual(sent.map(({ offset }) => (ran.has(offset) ? 'done' : 'deleted')));
      expect(states).toContain('deleted');
    },
    1,
    { 'log.cleaner.backoff.ms': '200' },
  ),
);

test(
  'a deleted job is found by its name, and can be sent again under it',
  queueScenario(async (scene) => {
    await startQueue(scene);
    const first = await send(scene, { jobId: 'invoice' });
    await empty(scene);
    const name = { topic: 'jobs', jobId: 'invoice' };
    expect(await scene.queues.waitForJob('crew', name)).toMatchObject({ state: 'deleted' });
    expect(await send(scene, { jobId: 'invoice' })).toMatchObject({ offset: first.offset + 1 });
    expect(await scene.queues.job('crew', name)).toMatchObject({ state: 'waiting' });
  }),
);

test(
  'a client that does not know deleted jobs takes them for failures',
  queueScenario(async (scene) => {
    await startQueue(scene);
    const { topic, partition, offset } = await send(scene);
    await empty(scene);
    const process = scene.world.process('caller');
    const { transport } = await new Promise<InjectableIoPorts>((resolve) => process.boot(resolve));
    const job = { group: 'crew', topic, partition, offset, jobId: undefined };
    const channel = transport.dial(scene.cluster.addresses[0] ?? '');
    expect(await channel.call(QueueAdminService.getJob, job, { deadlineMs: 5_000 })).toMatchObject({
      state: 'failed',
      isDeleted: true,
      error: expect.stringContaining('deleted'),
    });
  }),
);

test(
  'the marker of a transaction and a copy for another queue are no deleted jobs',
  queueScenario(
    async (scene) => {
      const { client, queues } = scene;
      await client
        .producer({ transactionalId: 'sender' })
        .transaction((tx) => tx.send({ topic: 'jobs', partition: 0, value: 'mail' }));
      const first = { topic: 'jobs', partition: 0, offset: 0 };
      scene.work(await scene.worker('a'));
      scene.work(await scene.worker('b', { group: 'other' }), (job) => job.reject());
      await queues.waitForJob('other', first);
      const copy = await queues.retry('other', first);
      await queues.waitForJob('crew', await send(scene));
      const marker = { ...first, offset: 1 };
      expect(await statesOf(scene, [first, marker, copy])).toEqual(['done', 'done', 'done']);
    },
    1,
    { 'transaction.state.log.num.partitions': '1' },
  ),
);
