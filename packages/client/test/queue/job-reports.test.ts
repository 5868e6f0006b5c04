/** What a worker stores and reports about its jobs: results, `onCompleted` and `onFailed`, and back-off. */
import { UnrecoverableError, serializers } from '@relevo/client';
import { expect, test } from 'vitest';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld, TextJob, Worker } from './queue-world.ts';

const result = serializers.json<unknown>();
const fail = (error: unknown = new Error('down')): never => {
  throw error;
};

/** Runs the worker, and returns the list that gets its reports. */
function reportsOf({ world }: QueueWorld, { queue }: Worker, options: object): string[] {
  const reports: string[] = [];
  queue
    .run({
      handler: () => undefined,
      onCompleted: (job, stored) => reports.push(`completed ${job.attempt}: ${String(stored)}`),
      onFailed: (job, error) => reports.push(`failed ${job.attempt}: ${error.message}`),
      ...options,
    })
    .catch((error: Error) => world.fail(error));
  return reports;
}

test(
  'with a serializer, what a handler returns or accepts comes back as it was',
  queueScenario(async (scene) => {
    const values = [{ pages: 3 }, 0, false, '', 'own', undefined, 'x'.repeat(20_000), 1n];
    const receipts = await scene.write(values.length);
    reportsOf(scene, await scene.worker('a'), {
      result,
      handler: (job: TextJob) => (job.value === '4' ? job.accept('own') : values[+job.value]),
    });
    const statuses = [];
    for (const receipt of receipts)
      statuses.push(await scene.queues.waitForJob('crew', receipt, { result }));
    const unstored = { state: 'failed', attempts: 1, error: expect.stringContaining('succeeded') };
    expect(statuses).toMatchObject([
      ...values.slice(0, 5).map((value) => ({ state: 'accepted', result: value })),
      { state: 'done', result: undefined },
      unstored,
      unstored,
    ]);
    expect(String((await scene.queues.job('crew', receipts[0])).result)).toBe('{"pages":3}');
    const mistaken = scene.queues.job('crew', receipts[0], { result: serializers.int32 });
    expect(await outcomeOf(mistaken)).toBe('SERIALIZATION_FAILED');
    const { queue } = await scene.worker('b');
    await expect(queue.run({ result: 'json', handler: fail })).rejects.toThrow('result must be');
  }),
);

test.for<[string, (job: TextJob, worker: Worker) => unknown, string[], string]>([
  ['returns', () => 7, ['completed 1: undefined'], 'accepted'],
  ['accepts', (job) => job.accept(7), ['completed 1: 7'], ''],
  [
    'accepts, and throws',
    (job) => job.accept().then(() => fail()),
    ['completed 1: undefined'],
    'error',
  ],
  ['throws', () => fail(), ['failed 2: down'], 'error error'],
  ['throws a string', () => fail('down'), ['failed 2: down'], 'error error'],
  ['gives up', () => fail(new UnrecoverableError('never')), ['failed 1: never'], 'error'],
  ['rejects twice', (job) => job.reject('no').then(() => job.reject()), ['failed 1: no'], 'error'],
  ['releases', (job) => job.release({ error: 'busy' }), ['failed 2: busy'], ''],
  ['postpones', (job) => job.postpone({ delayMs: 60_000 }), [], ''],
  [
    'accepts after its timeout',
    (job, { sleep }) => sleep(300).then(() => job.accept()),
    ['failed 2: the handler took longer than its timeoutMs of 200'],
    'error error',
  ],
])('a job whose handler %s is reported at most once', ([, handle, expected, released]) =>
  queueScenario(async (scene) => {
    await scene.write(1);
    const worker = await scene.worker('a', { retry: { attempts: 2 } });
    const calls: string[] = [];
    const reports = reportsOf(scene, worker, {
      handler: (job: TextJob) => handle(job, worker),
      timeoutMs: 200,
      onAccepted: () => calls.push('accepted'),
      onError: () => calls.push('error'),
    });
    await scene.world.sleep(1500);
    expect([reports, calls.join(' ')]).toEqual([expected, released]);
  })(),
);

test(
  'a job that cannot be deserialized is reported without its value',
  queueScenario(async (scene) => {
    const receipt = await scene.client.producer().send({ topic: 'jobs', value: '{' });
    const failed: unknown[] = [];
    reportsOf(scene, await scene.worker('a', { value: serializers.json() }), {
      onFailed: (job: TextJob, error: Error) => failed.push([job.offset, job.value, error.message]),
    });
    await scene.world.sleep(1000);
    expect(failed).toEqual([[receipt.offset, undefined, expect.stringContaining('invalid JSON')]]);
  }),
);

test.for<[string, number, string[]]>([
  ['is cut off', 1, [expect.stringMatching(/^failed 1: .*worker left or died/)]],
  ['closes', 1, [expect.stringMatching(/^failed 1: .*worker left or died/)]],
  ['is cut off', 2, []],
])('a worker that %s in attempt 1 of %i reports what became of the job', ([how, attempts, told]) =>
  queueScenario(async (scene) => {
    await scene.write(1);
    const worker = await scene.worker('a', { retry: { attempts } });
    const reasons: unknown[] = [];
    const reports = reportsOf(scene, worker, {
      handler: async ({ signal }: TextJob) => {
        signal.addEventListener('abort', () => reasons.push(signal.reason));
        await worker.sleep(60_000);
      },
    });
    await scene.world.sleep(500);
    if (how === 'closes') await worker.client.close({ timeoutMs: 2000 });
    else {
      scene.deafen(worker);
      await scene.world.sleep(8000);
      expect(reports).toEqual([]);
      for (const host of scene.cluster.hosts) scene.world.network.setBlocked(host, 'a', false);
      await scene.world.sleep(20_000);
    }
    expect(reports).toEqual(told);
    expect(reasons).toMatchObject([{ code: 'INVALID_RECORD_STATE', isCancelled: false }]);
  })(),
);

test.for<[number, number, string[]]>([
  [1, 2, ['failed 2: down']],
  [3, 1, ['failed 1: down']],
])('a limit that goes from %i to %i attempts while a job runs counts', ([attempts, then, told]) =>
  queueScenario(async (scene) => {
    await scene.write(1);
    const reports = reportsOf(scene, await scene.worker('a', { retry: { attempts } }), {
      handler: async () => {
        await scene.queues.alter({ group: 'crew', set: { 'share.delivery.count.limit': then } });
        fail();
      },
    });
    await scene.world.sleep(2000);
    expect(reports).toEqual(told);
  })(),
);

test(
  'a job that fails while it is being cancelled is reported only if it counts as failed',
  queueScenario(async (scene) => {
    const receipts = await scene.write(24);
    const worker = await scene.worker('a', { retry: { attempts: 1 } });
    const failed: string[] = [];
    reportsOf(scene, worker, {
      handler: async (job: TextJob) => {
        void scene.queues.cancel('crew', job);
        await worker.sleep(Number(job.value));
        fail();
      },
      onFailed: (job: TextJob) => failed.push(job.value),
    });
    const states: string[] = [];
    for (const receipt of receipts)
      states.push((await scene.queues.waitForJob('crew', receipt)).state);
    await scene.world.sleep(500);
    expect(states).toContain('cancelled');
    expect(states.map((_, n) => (failed.includes(`${n}`) ? 'failed' : 'cancelled'))).toEqual(
      states,
    );
  }),
);

test(
  'the error of a cancellation says that it is one',
  queueScenario(async (scene) => {
    await scene.write(1);
    const job = await (await scene.worker('a', { lockMs: 500 })).next();
    await scene.queues.cancel('crew', job);
    await scene.world.sleep(1000);
    const cancellation = { code: 'INVALID_RECORD_STATE', isCancelled: true };
    expect(job.signal.reason).toMatchObject(cancellation);
    await expect(job.accept()).rejects.toMatchObject(cancellation);
  }),
);

test(
  'a report that rejects closes the worker with its error',
  queueScenario(async (scene) => {
    await scene.write(1);
    const { queue } = await scene.worker('a');
    const onCompleted = (): Promise<void> => Promise.reject(new Error('no database'));
    await expect(queue.run({ handler: () => 1, onCompleted })).rejects.toThrow(
      'onCompleted failed: no database',
    );
  }),
);

test.for([
  [0, 10_000, 0],
  [undefined, 7_500, 2_000],
  [0.5, 5_000, 4_000],
])('with a jitter of %s, retries come after %i to 10,000 ms', ([jitter, minMs, spreadMs]) =>
  queueScenario(async (scene) => {
    await scene.write(40);
    const retry = { initialMs: 10_000, jitter };
    const worker = await scene.worker('a', { concurrency: 40, retry });
    scene.work(worker, (job) => job.attempt === 1 && job.release());
    await scene.untilStarted(80);
    const waits = upTo(40).map((n) => {
      const [first, second] = scene.started.filter(({ job }) => job.value === `${n}`);
      return second.atMs - first.atMs;
    });
    expect(Math.min(...waits)).toBeGreaterThanOrEqual(minMs);
    expect(Math.max(...waits)).toBeLessThan(10_200);
    expect(Math.max(...waits) - Math.min(...waits)).toBeGreaterThanOrEqual(spreadMs);
    await expect(scene.worker('b', { retry: { jitter: 50 } })).rejects.toThrow('0 to 1');
  })(),
);
