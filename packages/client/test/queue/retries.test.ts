/** Copies of failed jobs, which retries and redrives make, and lists of jobs by state. */
import { stringHeaders } from '@relevo/client';
import type { JobReceipt, QueuePeek } from '@relevo/client';
import { expect, test } from 'vitest';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const SETTINGS = { 'transaction.state.log.num.partitions': '1' };
const scenario = (run: (scene: QueueWorld) => Promise<void>, more = {}): (() => Promise<void>) =>
  queueScenario(run, 1, { ...SETTINGS, ...more });
const QUEUES = [
  ['with a dead-letter topic', { deadLetterTopic: 'failed' }],
  ['without one', {}],
] as const;

const send = ({ client }: QueueWorld, value: string | Uint8Array = 'mail'): Promise<JobReceipt> =>
  client.producer().send({ topic: 'jobs', partition: 1, key: 'k', value, headers: { a: 'b' } });

/** Starts a worker that rejects its first `failures` jobs. */
async function failFirst(scene: QueueWorld, failures: number, options = {}): Promise<void> {
  scene.work(await scene.worker('a', options), (job) =>
    scene.started.length <= failures ? job.reject('no luck') : job.accept('sent'),
  );
}

test(
  'a redriven job keeps its origin, and the old receipt leads to it',
  scenario(async (scene) => {
    const { queues, world } = scene;
    const receipt = await send(scene);
    await failFirst(scene, 2, { deadLetterTopic: 'failed' });
    for (const _ of upTo(2)) {
      expect(await queues.waitForJob('crew', receipt)).toMatchObject({ state: 'failed' });
      await world.sleep(500);
      expect(await queues.redrive('crew')).toMatchObject({ redriven: 1 });
    }
    const { state, offset, result } = await queues.waitForJob('crew', receipt);
    expect([state, offset, String(result)]).toEqual([
      'accepted',
      scene.started[2]?.job.offset,
      'sent',
    ]);
    expect(scene.started.map(({ job }) => job.origin)).toEqual(upTo(3).map(() => 'jobs:1:0'));
    expect(await queues.failed('crew')).toEqual({ jobs: [], total: 0 });
  }),
);

test.each(QUEUES)('a retry makes one copy, however often it is called: %s', (_, options) =>
  scenario(async (scene) => {
    const { queues, world } = scene;
    const receipt = await send(scene);
    await failFirst(scene, 2, options);
    await queues.waitForJob('crew', receipt);
    const copies = await Promise.all(upTo(3).map(() => queues.retry('crew', receipt)));
    expect(copies.filter(({ isRepeat }) => !isRepeat)).toHaveLength(1);
    const failed = await queues.waitForJob('crew', receipt);
    expect(copies.map(({ offset }) => offset)).toEqual(upTo(3).map(() => failed.offset));
    expect(await queues.retry('crew', receipt)).toEqual({ ...copies[0], isRepeat: true });
    expect(await queues.retry('crew', failed)).toMatchObject({ isRepeat: false });
    expect(await queues.waitForJob('crew', receipt)).toMatchObject({ state: 'accepted' });
    if ('deadLetterTopic' in options)
      expect(await queues.redrive('crew')).toMatchObject({ redriven: 0 });
    await world.sleep(1_000);
    const seen = scene.started.map(({ job }) => [
      job.origin,
      job.key,
      job.value,
      job.attempt,
      stringHeaders(job)['a'],
    ]);
    expect(seen).toEqual(upTo(3).map(() => ['jobs:1:0', 'k', 'mail', 1, 'b']));
  })(),
);

test(
  'a retry after a redrive returns its copy, and cancelling the old receipt cancels that',
  scenario(async (scene) => {
    const { queues, world } = scene;
    const receipt = await send(scene);
    await failFirst(scene, 1, { deadLetterTopic: 'failed' });
    await queues.waitForJob('crew', receipt);
    await queues.pause('crew');
    await world.sleep(500);
    await queues.redrive('crew');
    const copy = await queues.retry('crew', receipt);
    expect(copy).toMatchObject({ offset: 1, isRepeat: true });
    expect(await queues.cancel('crew', receipt)).toMatchObject({ outcome: 'cancelled' });
    expect(await queues.job('crew', copy)).toMatchObject({ state: 'cancelled' });
  }),
);

test.each(QUEUES)('a job can be retried when the queue has forgotten its error: %s', (_, options) =>
  scenario(async (scene) => {
    const { queues, world } = scene;
    const receipt = await send(scene);
    await failFirst(scene, 1, { ...options, resultRetentionMs: 1_000 });
    await scene.untilStarted(1);
    await world.sleep(2_000);
    expect(await queues.job('crew', receipt)).toMatchObject({ state: 'failed' });
    await queues.retry('crew', receipt);
    expect(await queues.waitForJob('crew', receipt)).toMatchObject({ state: 'accepted' });
  })(),
);

test(
  'a job that has failed before the queue had a dead-letter topic can be retried',
  scenario(async (scene) => {
    const { queues, world } = scene;
    const receipt = await send(scene);
    await failFirst(scene, 1);
    await queues.waitForJob('crew', receipt);
    await world.sleep(500);
    await queues.alter({ group: 'crew', set: { 'errors.deadletterqueue.topic.name': 'failed' } });
    await queues.retry('crew', receipt);
    expect(await queues.waitForJob('crew', receipt)).toMatchObject({ state: 'accepted' });
  }),
);

test(
  'only a failed job whose record exists is retried',
  scenario(async (scene) => {
    const { queues, client } = scene;
    const [failed, accepted] = [await send(scene), await send(scene)];
    await failFirst(scene, 1);
    await queues.waitForJob('crew', accepted);
    await queues.pause('crew');
    await expect(queues.retry('crew', accepted)).rejects.toThrow('is accepted');
    await expect(queues.retry('crew', await send(scene))).rejects.toThrow('is waiting');
    await expect(queues.retry('crwe', failed)).rejects.toThrow('no queue "crwe"');
    await client.admin.deleteRecords({ topic: 'jobs', partitions: [1], before: 1 });
    expect(await outcomeOf(queues.retry('crew', failed))).toBe('RESOURCE_NOT_FOUND');
  }),
);

test.each(QUEUES)('a retry needs its rights, and changes nothing without them: %s', (_, options) =>
  scenario(async (scene) => {
    const { queues, refused } = scene;
    const receipt = await send(scene);
    await failFirst(scene, 1, options);
    await queues.waitForJob('crew', receipt);
    const rights = ['read group crew', 'read topic jobs', 'write topic jobs'];
    if ('deadLetterTopic' in options)
      rights.push(
        'read topic failed',
        'read group crew.redrive',
        'write transactionalId crew.redrive',
      );
    for (const right of rights) {
      refused.add(right);
      expect(await outcomeOf(queues.retry('crew', receipt)), right).toContain('AUTHORIZATION');
      refused.clear();
    }
    expect(await queues.retry('crew', receipt)).toMatchObject({ offset: 1, isRepeat: false });
  })(),
);

test(
  'a new job that inherits the headers of a copy has its own origin',
  scenario(async (scene) => {
    const headers = { 'relevo-origin': 'orders:1:0' };
    await send(scene);
    await scene.client.producer().send({ topic: 'jobs', partition: 1, value: 'child', headers });
    await failFirst(scene, 0);
    await scene.untilStarted(2);
    expect(scene.started.map(({ job }) => job.origin)).toEqual(['jobs:1:0', 'jobs:1:1']);
  }),
);

test(
  'jobs are listed by state, with their data, times and errors, page by page',
  scenario(async (scene) => {
    const { queues, world } = scene;
    await scene.write(8);
    const worker = await scene.worker('a', { concurrency: 8, prefetch: 0 });
    for (const _ of upTo(8)) {
      const job = await worker.next();
      const n = Number(job.value);
      if (n < 4) await job.reject(`error ${n}`);
      else if (n === 4) await job.accept('sent');
      else if (n === 5) await job.postpone({ delayMs: 60_000 });
    }
    await queues.pause('crew');
    await queues.cancel('crew', await send(scene, 'unwanted'));
    await send(scene, 'next');
    await world.sleep(500);
    const values = async (wanted: QueuePeek): Promise<string> =>
      (await queues.peek('crew', wanted)).map(({ value }) => value).join();
    expect(await values({ state: 'held' })).toBe('6,7');
    expect(await values({ state: 'delayed', limit: 1 })).toBe('5');
    expect(await values({ state: 'waiting' })).toBe('next');
    expect(await values({ state: 'accepted' })).toBe('4');
    const page = await queues.peek('crew', { state: 'failed', limit: 3 });
    expect(page.map(({ value, error }) => `${String(value)}: ${error}`)).toEqual(
      [0, 2, 1].map((n) => `${n}: error ${n}`),
    );
    for (const { timestamp, finishedAtMs = NaN } of page)
      expect(Math.abs(finishedAtMs - timestamp)).toBeLessThan(10_000);
    expect(await values({ state: 'failed', after: page[2] })).toBe('3');
    expect(await values({ after: { topic: 'jobs', partition: 1, offset: 2 } })).toBe('7,next');
    await queues.retry('crew', { topic: 'jobs', partition: 0, offset: 0 });
    expect(await values({ state: 'failed' })).toBe('2,1,3');
    // @ts-expect-error This is BullMQ's name of a state.
    await expect(queues.peek('crew', { state: 'active' })).rejects.toThrow('held');
  }),
);

test(
  'a list goes on past the records of aborted transactions',
  scenario(async (scene) => {
    const { queues, client } = scene;
    await failFirst(scene, 0);
    await queues.waitForJob('crew', await send(scene));
    await queues.pause('crew');
    const aborted = client.producer().transaction(async (tx) => {
      await tx.send(upTo(5).map(() => ({ topic: 'jobs', partition: 1, value: 'aborted' })));
      throw new Error('on purpose');
    });
    await expect(aborted).rejects.toThrow('on purpose');
    await scene.world.sleep(500);
    const { offset } = await send(scene);
    expect(await queues.peek('crew', { state: 'waiting', limit: 2 })).toMatchObject([{ offset }]);
  }),
);

test(
  'a list does not walk through the backlog behind an open transaction',
  scenario(async (scene) => {
    const { queues, client, world } = scene;
    await failFirst(scene, 0);
    await queues.waitForJob('crew', await send(scene));
    await queues.pause('crew');
    await client.producer().transaction(async (tx) => {
      const tookMs = async (backlog: number): Promise<number> => {
        await tx.send(upTo(backlog).map(() => ({ topic: 'jobs', partition: 1, value: '' })));
        const startMs = world.nowMs;
        expect(await queues.peek('crew')).toEqual([]);
        return world.nowMs - startMs;
      };
      const shortMs = await tookMs(5);
      expect(await tookMs(20_000)).toBeLessThan(3 * shortMs);
    });
  }),
);

test(
  'a redrive that is killed at any point leaves links to its committed copies only',
  scenario(async (scene) => {
    const { queues, world } = scene;
    const receipts = await scene.write(30);
    await failFirst(scene, receipts.length, { deadLetterTopic: 'failed' });
    await scene.untilStarted(receipts.length);
    await world.sleep(500);
    await queues.redrive('crew', { limit: 1 });
    for (let [afterMs, isDone] = [1, false]; !isDone; afterMs += 0.5) {
      const { client, process } = await scene.worker(`operator-${afterMs}`);
      const done = client.admin.queues.redrive('crew', { limit: 1 }).then(() => true);
      isDone = await Promise.race([done, world.sleep(afterMs).then(() => false)]);
      await process.kill({ unsynced: 'keep' });
    }
    await queues.redrive('crew');
    for (const receipt of receipts)
      expect(await queues.waitForJob('crew', receipt)).toMatchObject({ state: 'accepted' });
    expect(scene.started).toHaveLength(2 * receipts.length);
  }),
);

test(
  'a redrive that stops between its commit and the confirmation of its links leaves them too',
  scenario(async (scene) => {
    const { queues, world } = scene;
    const receipt = await send(scene);
    await failFirst(scene, 1, { deadLetterTopic: 'failed' });
    await queues.waitForJob('crew', receipt);
    await world.sleep(500);
    const { transport } = await world.boot('operator-host');
    const dial = transport.dial.bind(transport);
    let hasStopped = false;
    transport.dial = (...target) => {
      const channel = dial(...target);
      const call = channel.call.bind(channel);
      channel.call = (method, request, options) => {
        if (!method.path.endsWith('/LinkCopies') || !request.isCommitted)
          return call(method, request, options);
        hasStopped = true;
        return new Promise(() => undefined);
      };
      return channel;
    };
    const { client, process } = await scene.worker('operator', {}, { transport });
    void client.admin.queues.redrive('crew');
    await world.until('the redrive has committed', () => hasStopped, 10_000);
    await process.kill({ unsynced: 'keep' });
    await scene.untilStarted(2);
    const { offset } = scene.started[1].job;
    expect(await queues.waitForJob('crew', receipt)).toMatchObject({ state: 'accepted', offset });
  }),
);
