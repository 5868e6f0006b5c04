/** Situations in which users of other job queues have lost jobs, events or their turn. Each test names its report. */
import { once } from 'node:events';
import { Relevo, serializers } from '@relevo/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';

const WAIT = { timeout: 30_000 };
const result = serializers.json<number>();
let cluster: TestCluster, relevo: Relevo, other: Relevo;
let count = 0;

beforeAll(async () => {
  cluster = await TestCluster.start({ settings: LONG_TIMEOUTS });
  const connect = () => Relevo.connect({ bootstrap: cluster.bootstrap, logger: console });
  [relevo, other] = [await connect(), await connect()];
});

afterAll(async () => {
  await Promise.all([relevo.close(), other.close()]);
  await cluster.destroy();
});

/** Starts a worker on a new topic, with a queue of the same name. `events` gets what the worker reports. */
async function start(run: object = {}, options: object = {}) {
  const topic = `jobs-${++count}`;
  await relevo.admin.createTopic({ topic, partitions: 2 });
  const queue = relevo.queue({
    group: topic,
    topics: [topic],
    value: serializers.string,
    ...options,
  });
  const events: string[] = [];
  const running = queue.run({
    handler: () => undefined,
    onCompleted: (job) => events.push(`completed ${job.value}`),
    onFailed: (job) => events.push(`failed ${job.value}`),
    ...run,
  });
  onTestFinished(() => queue.close({ timeoutMs: 0 }).then(() => running));
  await queue.start();
  const send = (fields: object, client = relevo) => client.producer().send({ topic, ...fields });
  const drained = async (): Promise<string[]> => {
    const unfinished = () => relevo.admin.queues.peek(topic);
    await expect.poll(unfinished, WAIT).toEqual([]);
    await queue.close();
    return events.toSorted();
  };
  return { topic, events, send, drained };
}

const fail = (): never => {
  throw new Error('down');
};

// https://github.com/taskforcesh/bullmq/issues/458
test('an array adds no job for a name that is taken, or that it has twice', async () => {
  const { topic, send, drained } = await start();
  await send({ jobId: 'a', value: 'a1' });
  const records = ['a2', 'b1', 'b2'].map((value) => ({ topic, jobId: value[0], value }));
  const receipts = await relevo.producer().send(records);
  expect(receipts.map(({ isRepeat }) => isRepeat)).toEqual([true, false, true]);
  expect(await drained()).toEqual(['completed a1', 'completed b1']);
});

// https://github.com/taskforcesh/bullmq/issues/4052
test('names of digits, with colons or in other scripts collide with no offset and no other name', async () => {
  const { topic, send, drained } = await start({ result, handler: (job) => Number(job.value) });
  const names = [0, '00', 'a:b', 'a', '注文/1 '];
  await send({ value: '9' });
  for (const [n, jobId] of names.entries()) await send({ jobId, value: `${n}` });
  expect((await send({ jobId: '0', value: '8' })).isRepeat).toBe(true);
  expect(await drained()).toHaveLength(6);
  for (const [n, jobId] of names.entries())
    expect((await relevo.admin.queues.job(topic, { topic, jobId }, { result })).result).toBe(n);
});

// https://github.com/taskforcesh/bullmq/issues/3232
test('removing an old job does not free the name of its successor', async () => {
  const { topic, send } = await start({ handler: (job) => job.reject('no') });
  const old = await send({ jobId: 'a', value: 'old' });
  await relevo.admin.queues.waitForJob(topic, old);
  const later = { jobId: 'a', value: 'new', deliverAt: Date.now() + 3_600_000 };
  const { offset } = await send({ ...later, replaceIn: topic });
  await relevo.admin.queues.cancel(topic, old);
  expect(await send(later)).toMatchObject({ offset, isRepeat: true });
  expect(await relevo.admin.queues.peek(topic)).toMatchObject([{ offset }]);
});

// https://github.com/timgit/pg-boss/issues/414
test('a burst of replacements from two clients leaves one job, which has the last data', async () => {
  const { topic, send, drained } = await start();
  const change = (value: string, delayMs: number, client = relevo) =>
    send({ jobId: 'a', value, replaceIn: topic, deliverAt: Date.now() + delayMs }, client);
  const burst = async (client: Relevo) => {
    for (let n = 0; n < 10; n++) await change(`${n}`, 3_600_000, client);
  };
  await Promise.all([burst(relevo), burst(other)]);
  expect(await relevo.admin.queues.peek(topic)).toHaveLength(1);
  await change('last', 100);
  expect(await drained()).toEqual(['completed last']);
});

// https://github.com/graphile/worker/issues/303
test('replacing a running job again and again leaves one successor, which has the name', async () => {
  const started: string[] = [];
  const gate = new EventTarget();
  const { topic, send, drained } = await start({
    handler: async ({ jobId, value, signal }) => {
      started.push(`${jobId} ${value}`);
      if (value !== 'first') return;
      await Promise.all([once(signal, 'abort'), once(gate, 'open')]);
      started.push(`cancelled: ${signal.reason.isCancelled}`);
      signal.throwIfAborted();
    },
  });
  await send({ jobId: 'a', value: 'first' });
  await expect.poll(() => started, WAIT).toHaveLength(1);
  const outcomes = [];
  for (const value of ['1', '2', '3'])
    outcomes.push((await send({ jobId: 'a', value, replaceIn: topic })).replaced);
  gate.dispatchEvent(new Event('open'));
  expect(outcomes).toEqual(['started', 'waiting', 'waiting']);
  expect(await drained()).toEqual(['completed 3']);
  expect(started).toEqual(['a first', 'cancelled: true', 'a 3']);
});

// https://github.com/timgit/pg-boss/issues/535
test('a job that waits for its retry does not block the replacement with its key', async () => {
  const { topic, send, drained } = await start({
    by: 'key',
    concurrency: 4,
    retry: { initialMs: 3_600_000, jitter: 0.5 },
    handler: (job) => job.value === 'old' && fail(),
  });
  const old = await send({ jobId: 'a', key: 'k', value: 'old' });
  await send({ key: 'k', value: 'next' });
  const state = async () => (await relevo.admin.queues.job(topic, old)).state;
  await expect.poll(state, WAIT).toBe('delayed');
  await send({ jobId: 'a', key: 'k', value: 'new', replaceIn: topic });
  expect(await drained()).toEqual(['completed new', 'completed next']);
});

// https://github.com/elmohq/elmo/pull/557
test('a job that has accepted itself can plan its next run under its own name', async () => {
  const { send, events } = await start({
    handler: async (job) => {
      const { topic, jobId, value } = job;
      await job.accept();
      if (value.length < 3)
        await relevo.producer().send({ topic, jobId, value: `${value}i`, replaceIn: topic });
    },
  });
  await send({ jobId: 'a', value: 'i' });
  await expect.poll(() => events, WAIT).toEqual(['completed i', 'completed ii', 'completed iii']);
});

// https://github.com/OptimalBits/bull/issues/2041
test('a last attempt that blocks the process past its lock is reported, and ends the wait', async () => {
  const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_000);
  const { topic, send, events } = await start(
    { retry: { attempts: 1 }, handler: block },
    { lockMs: 1_000 },
  );
  await send({ jobId: 'a', value: 'slow' });
  const { state } = await relevo.admin.queues.waitForJob(topic, { topic, jobId: 'a' });
  expect(state).toBe('failed');
  await expect.poll(() => events, WAIT).toEqual(['failed slow']);
});

// https://github.com/taskforcesh/bullmq/pull/3442
test('a retried job has all its attempts again, and its name leads to its result', async () => {
  const attempts: number[] = [];
  const { topic, send, events, drained } = await start({
    retry: { attempts: 2, initialMs: 10, jitter: 1 },
    result,
    handler: (job) => (attempts.push(job.attempt) < 4 ? fail() : 0),
  });
  const name = { topic, jobId: 'a' };
  await send({ ...name, value: 'x' });
  await expect.poll(() => events, WAIT).toEqual(['failed x']);
  await relevo.admin.queues.retry(topic, name);
  const status = await relevo.admin.queues.waitForJob(topic, name, { result });
  expect([status.state, status.result, attempts]).toEqual(['accepted', 0, [1, 2, 1, 2]]);
  expect((await send({ ...name, value: 'y' })).isRepeat).toBe(true);
  expect(await drained()).toEqual(['completed x', 'failed x']);
});

// https://github.com/taskforcesh/bullmq/issues/1302
test('jobs that wait for the rate limit do not wait for the back-off', async () => {
  const { topic, events } = await start(
    { retry: { initialMs: 3_600_000 }, handler: (job) => job.value === 'bad' && fail() },
    { rateLimit: { max: 20, perMs: 1000 } },
  );
  const values = Array.from({ length: 20 }, (_, n) => (n < 5 ? 'bad' : 'good'));
  await relevo.producer().send(values.map((value) => ({ topic, value })));
  await expect.poll(() => events, WAIT).toHaveLength(15);
});

// https://github.com/OptimalBits/bull/issues/1799
test('under a rate limit, a postponed job does not wait behind all newer ones', async () => {
  let postponed = 0;
  const { topic, send, events } = await start(
    { handler: (job) => job.value === 'old' && postponed++ < 3 && job.postpone({ delayMs: 50 }) },
    { rateLimit: { max: 20, perMs: 1000 } },
  );
  await send({ value: 'old', partition: 0 });
  const newer = Array.from({ length: 1000 }, (_, n) => ({ topic, value: 'new', partition: n % 2 }));
  await relevo.producer().send(newer);
  await expect.poll(() => events, WAIT).toContain('completed old');
  expect(events.indexOf('completed old')).toBeLessThan(200);
});
