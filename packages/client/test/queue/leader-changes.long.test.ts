/** Running jobs outlive the leaders of their partitions. */
import {
  QueuesService,
  leaderWorkRequest,
  openLeaderWork,
  queueSubscription,
  workRequest,
} from '@relevo/rpc/gen/client/queues';
import { expect, test } from 'vitest';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { call } from './plain-call.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const PARTITIONS = [
  ['jobs', 0],
  ['jobs', 1],
] as const;
const WITH_COORDINATORS = [
  ...PARTITIONS,
  ['__share_group_state', 0],
  ['__consumer_offsets', 0],
] as const;

async function leadAt(
  { client }: QueueWorld,
  id: number,
  all: readonly (readonly [string, number])[] = PARTITIONS,
) {
  const replicas = upTo(3).map((n) => (id + n) % 3);
  await client.admin.moves.start({
    partitions: all.map(([topic, partition]) => ({ topic, partition, replicas })),
  });
  await client.admin.electLeaders();
}

/** Lets one broker lead the jobs and both coordinators. Returns its id. */
async function gather(scene: QueueWorld, isController = false): Promise<number> {
  await scene.queues.create('crew', { topics: ['jobs'] });
  const id = ((scene.cluster.node(0)?.quorum()?.controllerId ?? 0) + (isController ? 0 : 1)) % 3;
  await leadAt(scene, id, WITH_COORDINATORS);
  await scene.world.sleep(1000);
  return id;
}

const kill = ({ cluster }: QueueWorld, id: number, silent = false) =>
  cluster.process(id).kill({ unsynced: 'lose', silent });

const CHANGES: Record<string, (scene: QueueWorld, id: number) => Promise<void>> = {
  'an election': (scene, id) => leadAt(scene, id + 1),
  'a stop': (scene, id) => scene.cluster.stop(id),
  'a kill': kill,
  'a kill of the controller': kill,
  'a power cut': (scene, id) => kill(scene, id, true),
  'a power cut of the controller': (scene, id) => kill(scene, id, true),
  'four quick elections': async (scene, id) => {
    for (const [round, waitMs] of [0, 300, 550, 0].entries()) {
      await leadAt(scene, id + 1 + round, WITH_COORDINATORS);
      await scene.world.sleep(waitMs);
    }
  },
};

test.for(
  Object.keys(CHANGES).flatMap(
    (name) =>
      [
        [name, 'none'],
        [name, 'key'],
      ] as const,
  ),
)('twelve jobs of 20 s run once through %s, with the ordering %s', ([name, ordering]) =>
  queueScenario(async (scene) => {
    const id = await gather(scene, name.includes('controller'));
    await scene.write(12);
    for (const each of ['a', 'b']) {
      const worker = await scene.worker(each, { concurrency: 12, by: ordering });
      scene.work(worker, () => worker.sleep(20_000));
    }
    await scene.world.sleep(2000);
    await CHANGES[name]?.(scene, id);
    await scene.world.sleep(10_000);
    expect(scene.started.map(({ job }) => job.signal.reason)).toEqual(
      upTo(ordering === 'key' ? 4 : 12).map(() => undefined),
    );
    await scene.world.sleep(ordering === 'key' ? 51_000 : 10_000);
    expect([scene.started.length, await scene.lag()]).toEqual([12, 0]);
  }, 3)(),
);

/** Each one ends the leader `id`, and lets no other be elected for eight seconds. */
const SLOW_FAILOVERS: typeof CHANGES = {
  'a kill while another controller is frozen': (scene, id) => killWithoutQuorum(scene, id, false),
  'a power cut while another controller is frozen': (scene, id) =>
    killWithoutQuorum(scene, id, true),
  'two kills, after which the leader returns': async (scene, id) => {
    await Promise.all([kill(scene, id), kill(scene, (id + 1) % 3)]);
    await scene.world.sleep(8000);
    await scene.cluster.start([id]);
  },
};

async function killWithoutQuorum(scene: QueueWorld, id: number, isSilent: boolean) {
  const frozen = scene.cluster.process((id + 1) % 3);
  frozen.pause();
  await scene.world.sleep(1200);
  await kill(scene, id, isSilent);
  await scene.world.sleep(8000);
  frozen.resume();
}

test.for(Object.keys(SLOW_FAILOVERS))('jobs without an order run once through %s', (name) =>
  queueScenario(async (scene) => {
    const id = await gather(scene);
    await scene.write(12);
    const worker = await scene.worker('a', { concurrency: 12 });
    // Some jobs end while there is no leader.
    scene.work(worker, ({ offset }) => worker.sleep(4000 + 3000 * offset));
    await scene.untilStarted(12);
    scene.work(await scene.worker('b'));
    await SLOW_FAILOVERS[name](scene, id);
    await scene.world.sleep(12_000);
    expect(scene.started.flatMap(({ job }) => job.signal.reason ?? [])).toEqual([]);
    expect([scene.started.length, await scene.lag()]).toEqual([12, 0]);
  }, 3)(),
);

test.for(['none', 'key'] as const)(
  'a worker that is cut off only from a living leader cannot accept, with the ordering %s',
  (ordering) =>
    queueScenario(async (scene) => {
      const host = scene.cluster.hosts[await gather(scene)];
      await scene.write(1);
      const job = await (await scene.worker('a', { by: ordering })).next();
      scene.world.network.setBlocked(host, 'a', true);
      scene.world.network.breakConnections('a', host);
      const again = await (await scene.worker('b')).next();
      expect(job.signal.aborted).toBe(ordering === 'key');
      const outcome = outcomeOf(job.accept());
      scene.world.network.setBlocked(host, 'a', false);
      expect(await outcome).toBe(ordering === 'key' ? 'INVALID_RECORD_STATE' : 'REQUEST_TIMED_OUT');
      await again.accept();
    }, 3)(),
);

test(
  'acknowledgements that are in flight or made during a crash reach the new leader',
  queueScenario(async (scene) => {
    const id = await gather(scene);
    await scene.write(4);
    const { next } = await scene.worker('a', { concurrency: 4 });
    const [a, b, c, d] = [await next(), await next(), await next(), await next()];
    scene.work(await scene.worker('b'));
    scene.cluster.process(id).pause();
    const inFlight = [a.accept('sent'), b.progress('half')];
    await scene.world.sleep(50);
    await kill(scene, id);
    await scene.world.sleep(100);
    await Promise.all([...inFlight, c.accept(), d.postpone({ delayMs: 60_000 })]);
    await b.accept();
    await scene.world.sleep(5000);
    expect([scene.started, await scene.lag()]).toEqual([[], 1]);
    expect(String((await scene.queues.job('crew', a)).result)).toBe('sent');
  }, 3),
);

test(
  'a worker that is closing keeps its jobs, with a lock of a second, and far beyond the read-ahead',
  queueScenario(async (scene) => {
    const id = await gather(scene);
    const worker = await scene.worker('a', { concurrency: 3000, lockMs: 1000 });
    scene.work(worker, () => worker.sleep(4000));
    for (const _ of upTo(10))
      await scene.client
        .producer()
        .send(upTo(190).map(() => ({ topic: 'jobs', partition: 0, value: 'x'.repeat(1000) })));
    await scene.untilStarted(1900);
    const closed = worker.queue.close();
    scene.work(await scene.worker('b'));
    await scene.cluster.stop(id);
    await closed;
    expect([scene.started.length, await scene.lag()]).toEqual([1900, 0]);
  }, 3),
);

test(
  'the jobs of a frozen worker return within 4 s at no cost, and no later leader grants its claims',
  queueScenario(async (scene) => {
    const id = await gather(scene);
    await scene.write(1);
    const late = await scene.worker('a');
    const lost = await late.next();
    const other = await scene.worker('b');
    late.process.pause();
    await leadAt(scene, id + 1);
    const job = await scene.world.within('the job is back', 4000, other.next());
    other.process.pause();
    await leadAt(scene, id + 2);
    late.process.resume();
    await scene.world.sleep(1000);
    other.process.resume();
    expect([lost.signal.aborted, await outcomeOf(lost.accept()), job.attempt]).toEqual([
      true,
      'INVALID_RECORD_STATE',
      1,
    ]);
    await job.accept();
  }, 3),
);

test(
  'a worker whose right is gone keeps no job',
  queueScenario(async (scene) => {
    const id = await gather(scene);
    await scene.write(1);
    const job = await (await scene.worker('a')).next();
    await kill(scene, id);
    await scene.world.sleep(200);
    scene.refused.add('read topic jobs');
    await scene.world.sleep(2500);
    expect(job.signal.aborted).toBe(true);
  }, 3),
);

test(
  'the new leader waits neither for an older SDK nor for a worker that has left',
  queueScenario(async (scene) => {
    await leadAt(scene, 0);
    await scene.write(1);
    const gone = await scene.worker('a');
    await (await gone.next()).accept();
    await gone.queue.close();
    await scene.write(1);
    const open = openLeaderWork({ group: 'crew', topics: ['jobs'], holder: 'old/1' });
    const old = await call(scene, QueuesService.workAtLeader);
    const answers = await old.say(leaderWorkRequest({ open, credits: [{ topic: 0, change: 1 }] }));
    expect(answers.flatMap(({ jobs }) => jobs)).toHaveLength(1);
    const next = (await scene.worker('b')).next();
    await leadAt(scene, 1);
    expect(await scene.world.within('the job is back', 800, next)).toMatchObject({
      offset: 1,
      attempt: 1,
    });
  }, 3),
);

test(
  'a relayed worker keeps its jobs, postpones one, and hears of a cancellation',
  queueScenario(async (scene) => {
    await leadAt(scene, 1);
    await scene.write(2);
    const { say } = await call(scene, QueuesService.work);
    const subscribe = queueSubscription({ group: 'crew', topics: ['jobs'] });
    const [first, second] = (await say(workRequest({ subscribe, credit: 5 }))).flatMap(
      ({ jobs }) => jobs,
    );
    await kill(scene, 1);
    expect(await say(workRequest())).toEqual([]);
    await scene.queues.cancel('crew', second);
    const answers = await say(
      workRequest({
        acknowledgements: [{ id: first.id, action: { case: 'postpone', value: { delayMs: 500 } } }],
      }),
    );
    expect(answers.flatMap(({ lost }) => lost)).toMatchObject([
      { id: second.id, message: 'the job was cancelled' },
    ]);
    expect(answers.flatMap(({ jobs }) => jobs)).toMatchObject([
      { partition: first.partition, attempt: 1 },
    ]);
  }, 3),
);

test(
  'cancellations, and the key of a postponed job, outlive the leader and the coordinator',
  queueScenario(async (scene) => {
    const id = await gather(scene);
    const receipts = await scene.client
      .producer()
      .send(upTo(3).map(() => ({ topic: 'jobs', partition: 0, key: 'k', value: '' })));
    const { next } = await scene.worker('a', { by: 'key' });
    await (await next()).postpone({ delayMs: 5000 });
    await scene.queues.cancel('crew', receipts[1]);
    await kill(scene, id);
    const again = await next();
    expect(again).toMatchObject({ offset: 0, attempt: 1 });
    await scene.queues.cancel('crew', again);
    scene.cluster.boot(id);
    await scene.world.sleep(3000);
    await leadAt(scene, id);
    expect(await next()).toMatchObject({ offset: 2 });
  }, 3),
);

test(
  'after a restart of the only broker, held jobs come again, except a cancelled one',
  queueScenario(async (scene) => {
    await scene.write(2);
    const { next } = await scene.worker('a', { concurrency: 2 });
    const [cancelled, { value }] = [await next(), await next()];
    await scene.queues.cancel('crew', cancelled);
    await kill(scene, 0);
    await scene.world.sleep(5000);
    await scene.cluster.start([0]);
    expect(await next()).toMatchObject({ value, attempt: 1 });
    expect((await scene.queues.waitForJob('crew', cancelled)).state).toBe('cancelled');
  }),
);

test(
  'a key is freed when its worker closes without waiting, in the middle of a change',
  queueScenario(async (scene) => {
    const id = await gather(scene);
    await scene.write(1);
    const worker = await scene.worker('a', { by: 'key' });
    const job = await worker.next();
    const next = (await scene.worker('b')).next();
    await leadAt(scene, id + 1);
    await scene.world.sleep(100);
    await scene.world.within('the worker is closed', 500, worker.queue.close({ timeoutMs: 0 }));
    expect(job.signal.aborted).toBe(true);
    await scene.world.within('the job is back', 4000, next);
  }, 3),
);

test(
  'after an unclean election, a worker cannot claim the new record at the offset of its job',
  queueScenario(
    async (scene) => {
      const { admin } = scene.client;
      const id = await gather(scene);
      const [leader, behind] = [(id + 1) % 3, (id + 2) % 3];
      await admin.alterTopicConfig({
        topic: 'jobs',
        set: { 'min.insync.replicas': 1, 'unclean.leader.election.enable': true },
      });
      await admin.moves.start({
        partitions: [{ topic: 'jobs', partition: 0, replicas: [leader, behind] }],
      });
      await scene.world.sleep(2000);
      await scene.cluster.stop(behind);
      await scene.write(1);
      const { next } = await scene.worker('a', { concurrency: 2 });
      const old = await next();
      await kill(scene, leader);
      await scene.cluster.start([behind]);
      await scene.client.producer().send({ topic: 'jobs', partition: 0, value: 'new' });
      expect(await next()).toMatchObject({ offset: 0, value: 'new' });
      expect(String(old.signal.reason)).toContain('no longer in the log');
    },
    3,
    { 'group.consumer.disconnect.grace.ms': '20000' },
  ),
);

/** Resumes the stream of a holder that the broker does not know. Returns the errors. */
async function resume(scene: QueueWorld, client: string, { canClaim = false } = {}) {
  const open = openLeaderWork({
    group: 'crew',
    topics: ['jobs'],
    holder: 'a/1',
    resumes: true,
    canClaim,
  });
  const { say, ends } = await call(scene, QueuesService.workAtLeader, client);
  await say(leaderWorkRequest({ open }));
  return ends;
}

test(
  'only a broker with a lease tells an unknown worker that its jobs are released',
  queueScenario(async (scene) => {
    await Promise.all([kill(scene, 1), kill(scene, 2)]);
    await scene.world.sleep(5000);
    expect(await resume(scene, 'early')).toEqual(['LEADER_NOT_AVAILABLE']);
    await scene.cluster.start([1, 2]);
    await scene.world.sleep(3000);
    expect(await resume(scene, 'late')).toEqual(['INVALID_RECORD_STATE']);
  }, 3),
);

// The worker reconnects its streams for jobs and for metadata independently, so either may be first.
test.for(
  upTo(7).flatMap(
    (n) =>
      [
        [200 * n, 'none'],
        [200 * n, 'key'],
      ] as const,
  ),
)(
  'jobs run once if the only broker is back after %i ms, with the ordering %s',
  ([downMs, ordering]) =>
    queueScenario(async (scene) => {
      await scene.write(2);
      const worker = await scene.worker('a', { concurrency: 4, by: ordering });
      scene.work(worker, () => worker.sleep(8000));
      await scene.untilStarted(2);
      await kill(scene, 0);
      await scene.world.sleep(downMs);
      await scene.cluster.start([0]);
      await scene.world.sleep(10_000);
      expect(scene.started.flatMap(({ job }) => job.signal.reason?.message ?? [])).toEqual([]);
      expect([scene.started.length, await scene.lag()]).toEqual([2, 0]);
    })(),
);

test(
  'a new broker lets an unknown worker that can claim retry for one grace period',
  queueScenario(async (scene) => {
    expect(await resume(scene, 'early', { canClaim: true })).toEqual(['LEADER_NOT_AVAILABLE']);
    await scene.world.sleep(3000);
    expect(await resume(scene, 'late', { canClaim: true })).toEqual(['INVALID_RECORD_STATE']);
  }),
);

test(
  'a last attempt that a new leader takes back is not reported as failed',
  queueScenario(async (scene) => {
    const id = await gather(scene);
    await scene.write(1);
    const reports: string[] = [];
    const run = async (name: string, workMs: number) => {
      const worker = await scene.worker(name, { retry: { attempts: 1 } });
      void worker.queue.run({
        handler: async (job) => {
          reports.push(`${name} starts`);
          await worker.sleep(workMs);
          await job.reject('no');
        },
        onFailed: (_, error) => reports.push(`${name}: ${error.message}`),
      });
      return worker;
    };
    const first = await run('a', 60_000);
    await scene.world.until('the job is started', () => reports.length > 0, 10_000);
    scene.deafen(first);
    for (const host of scene.cluster.hosts) scene.world.network.setBlocked('a', host, true);
    await kill(scene, id);
    await run('b', 1);
    await scene.world.sleep(20_000);
    for (const host of scene.cluster.hosts) {
      scene.world.network.setBlocked('a', host, false);
      scene.world.network.setBlocked(host, 'a', false);
    }
    await scene.world.sleep(60_000);
    expect(reports).toEqual(['a starts', 'b starts', 'b: no']);
  }, 3),
);
