/** Jobs with names, their replacement and their expiry, against real nodes in the simulator. */
import { expect, test } from 'vitest';
import { ProduceService, recordWithId, sendOnceRequest } from '@relevo/rpc/gen/client/produce';
import type { RecordWithId } from '@relevo/rpc/gen/client/produce';
import { SIMULATION_START_WALL_CLOCK_MS } from '@relevo/simulation/simulated-process';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const topic = 'jobs';
const anna = { topic, jobId: 'anna' };
const SHORT = { 'share.job.names.retention.ms': '4000' };

const scenario: typeof queueScenario = (run, ...more) =>
  queueScenario(
    async (scene) => {
      await scene.queues.create('crew', { topics: [topic] });
      await run(scene);
    },
    ...more,
  );

/** Sends Anna's job, which is due in an hour. */
const remind = ({ client, world }: QueueWorld, value: string, more = {}) =>
  client.producer().send({ ...anna, value, deliverAt: later({ world }), ...more });

const later = ({ world }: Pick<QueueWorld, 'world'>) =>
  SIMULATION_START_WALL_CLOCK_MS + world.nowMs + 3_600_000;

async function valuesOf({ client }: QueueWorld, name = topic): Promise<string[]> {
  const ends = await client.admin.listOffsets({ topic: name });
  const partitions = ends.map(({ partition, offset: until }) => ({
    topic: name,
    partition,
    until,
  }));
  const values = [];
  for await (const { value } of client.consumer({ partitions, from: 'earliest' }))
    values.push(String(value));
  return values;
}

function warningsOf({ world }: QueueWorld): string[] {
  const lines: string[] = [];
  world.logListeners.add(({ level, event }) => {
    if (level === 'warn') lines.push(event);
  });
  return lines;
}

test(
  'a second send adds nothing, and the handler and the calls know the name',
  queueScenario(async (scene) => {
    const { queues, client } = scene;
    const producer = client.producer({ receiptTokens: true });
    const { token, ...first } = await producer.send({ ...anna, value: 'first' });
    expect([first.isRepeat, typeof token]).toEqual([false, 'string']);
    const other = { ...anna, key: 'k', value: 'other', partition: 1 - first.partition };
    expect(await producer.send(other)).toEqual({ ...first, isRepeat: true });
    expect(await producer.send({ topic: 'failed', jobId: 'anna' })).toMatchObject({
      isRepeat: false,
    });

    const { next } = await scene.worker('a');
    await (await next()).release({ delayMs: 0 });
    const job = await next();
    expect(job).toMatchObject({ jobId: 'anna', value: 'first', attempt: 2 });
    const { partition, offset } = first;
    expect(await queues.job('crew', anna)).toMatchObject({ state: 'held', partition, offset });
    const waiting = queues.waitForJob('crew', anna);
    await job.accept('sent');
    expect(String((await waiting).result)).toBe('sent');
    expect(await producer.send(other)).toMatchObject({ isRepeat: true });
    await expect(queues.job('crew', { topic, jobId: 'ben' })).rejects.toMatchObject({
      code: 'RESOURCE_NOT_FOUND',
      message: expect.stringContaining('no job with the jobId "ben"'),
    });

    await producer.send({ topic, id: 'anna', value: 'an id is no name' });
    expect((await next()).jobId).toBeUndefined();
  }),
);

test(
  'a reminder that was cancelled is sent again with a jobId, and with an id its sender is told',
  scenario(async (scene) => {
    const { queues, client } = scene;
    await remind(scene, 'first');
    expect(await queues.cancel('crew', anna)).toMatchObject({ outcome: 'cancelled' });
    expect(await queues.job('crew', anna)).toMatchObject({ state: 'cancelled' });
    const second = await remind(scene, 'second');
    expect(second.isRepeat).toBe(false);
    await queues.cancel('crew', second);
    expect(await remind(scene, 'third', { deliverAt: undefined })).toMatchObject({
      isRepeat: false,
    });
    expect(await (await scene.worker('a')).next()).toMatchObject({ value: 'third' });

    const warnings = warningsOf(scene);
    const withId = () => client.producer().send({ topic, id: 'ben', deliverAt: later(scene) });
    const receipt = await withId();
    expect(await withId()).toEqual({ ...receipt, isRepeat: true });
    await queues.cancel('crew', receipt);
    expect(await withId()).toEqual({ ...receipt, isRepeat: true, isCancelled: true });
    expect(warnings).toContainEqual(expect.stringContaining('no job was added'));
  }),
);

test(
  'a cancellation by name frees it even if the queue keeps no results',
  queueScenario(async (scene) => {
    scene.work(await scene.worker('a', { resultRetentionMs: 0 }));
    await remind(scene, 'first');
    await scene.world.sleep(1000);
    await scene.queues.cancel('crew', anna);
    expect(await scene.queues.job('crew', anna)).toMatchObject({ state: 'cancelled' });
    expect(await remind(scene, 'second')).toMatchObject({ isRepeat: false });
  }),
);

test(
  'a replacement says what the old job was, and other readers see both',
  scenario(async (scene) => {
    const { next } = await scene.worker('a');
    const replace = (value: string, more = {}) =>
      remind(scene, value, { replaceIn: 'crew', ...more });
    const now = { deliverAt: undefined };
    expect(await replace('1')).not.toHaveProperty('replaced');
    const waiting = scene.queues.waitForJob('crew', anna);
    expect(await replace('2', now)).toMatchObject({ isRepeat: false, replaced: 'waiting' });
    const running = await next();
    expect(await replace('3', now)).toMatchObject({ replaced: 'started' });
    await scene.world.until('it is told to stop', () => running.signal.aborted, 5000);
    await running.release();
    await (await next()).release({ delayMs: 60_000 });
    expect(await replace('4', now)).toMatchObject({ replaced: 'started' });
    const last = await next();
    await last.accept(last.value);
    expect(String((await waiting).result)).toBe('4');
    expect(await replace('5')).toMatchObject({ replaced: 'finished' });
    expect(await valuesOf(scene)).toEqual(['1', '2', '3', '4', '5']);
    expect(await scene.lag()).toBe(1);
  }),
);

test(
  'of a burst of replacements the last one runs, and the records of a key stay in order',
  scenario(async (scene) => {
    const producer = scene.client.producer();
    const deliverAt = later(scene) - 3_595_000;
    const sends = [];
    for (const n of upTo(600)) {
      sends.push(producer.send({ ...anna, value: `${n}`, replaceIn: 'crew', deliverAt }));
      if (n % 50 === 0) await scene.world.sleep(1);
    }
    expect((await Promise.all(sends)).at(-1)).toMatchObject({ isRepeat: false });
    scene.work(await scene.worker('a'));
    await scene.world.sleep(8000);
    expect(scene.started.map(({ job }) => job.value)).toEqual(['599']);

    await scene.queues.create('other', { topics: ['failed'] });
    const keyed = { topic: 'failed', key: 'k' };
    const receipts = await producer.send([
      { ...keyed, value: 'a', jobId: 1, replaceIn: 'other' },
      { ...keyed, value: 'b', jobId: 2 },
      { ...keyed, value: 'c', id: 2 },
      { ...keyed, value: 'repeat', jobId: '2' },
      { ...keyed, value: 'd' },
    ]);
    expect(receipts.map(({ offset }) => offset)).toEqual([0, 1, 2, 1, 3]);
  }),
);

test(
  'a late copy of a call changes nothing',
  scenario(async (scene) => {
    const ports = await scene.world.boot('raw');
    const channel = ports.transport.dial(scene.cluster.addressOf(0));
    const call = async (fields: Partial<RecordWithId>) => {
      const records = [recordWithId({ ...anna, value: Buffer.from('late'), ...fields })];
      const request = sendOnceRequest({ topic, records });
      return (await channel.call(ProduceService.sendOnce, request, { deadlineMs: 9000 }))
        .outcomes[0];
    };
    await remind(scene, 'first');
    const [repeat, asking] = [{ sendId: 1 }, { sendId: 2, replaceIn: 'crew', partition: 0 }];
    expect(await call(repeat)).toMatchObject({ isRepeat: true });
    const replacing = { ...asking, revision: (await call(asking))?.revision };
    expect(await call(replacing)).toMatchObject({ isRepeat: false, replaced: 'waiting' });
    expect(await call(replacing)).toMatchObject({ isRepeat: false, replaced: 'waiting' });
    for (const n of upTo(12)) {
      await remind(scene, `${n}`, { replaceIn: 'crew' });
      await call(asking);
      expect(await call(replacing)).toMatchObject({ isRepeat: true });
    }
    await scene.queues.cancel('crew', anna);
    await call(repeat);
    expect(await valuesOf(scene)).toHaveLength(14);
    expect(await scene.lag()).toBe(0);
  }),
);

test(
  'another send finishes a replacement whose sender has given up, and needs no right to cancel',
  queueScenario(async (scene) => {
    const { client, cluster, world, refused } = scene;
    await client.admin.createTopic({
      topic: 'strict',
      partitions: 1,
      config: { 'min.insync.replicas': 3 },
    });
    const name = { topic: 'strict', jobId: 'anna' };
    await scene.queues.create('crew', { topics: ['strict'] });
    const old = await remind(scene, 'old', name);
    await cluster.stop(2);
    const hasty = client.producer({ requestTimeoutMs: 2000, deliveryTimeoutMs: 4000 });
    const lost = hasty.send({ ...name, value: 'lost', replaceIn: 'crew' });
    expect(await outcomeOf(lost)).toBe('DELIVERY_TIMED_OUT');
    await world.sleep(8000);
    await cluster.start([2]);
    await world.sleep(3000);

    refused.add('read group crew').add('read topic strict');
    const second = await remind(scene, 'second', name);
    expect(second).toMatchObject({ isRepeat: false, offset: old.offset + 1 });
    expect(await remind(scene, 'third', name)).toEqual({ ...second, isRepeat: true });
    refused.clear();
    expect(await scene.queues.job('crew', old)).toMatchObject({ state: 'cancelled' });
    expect(await scene.queues.job('crew', name)).toMatchObject({ offset: second.offset });
    expect(await valuesOf(scene, 'strict')).toEqual(['old', 'second']);
  }, 3),
);

test(
  'a name lasts while any queue has its job, or lists it as failed, and the stated time longer',
  queueScenario(
    async (scene) => {
      const { world, client } = scene;
      const send = async (jobId: string) =>
        (await client.producer().send({ topic, jobId, partition: 0 })).isRepeat;
      await remind(scene, 'holds up the start offset', { partition: 0 });
      await Promise.all(['done', 'failed'].map(send));
      await world.sleep(8000);
      expect(await send('done'), 'without any queue').toBe(true);

      const slow = await scene.worker('slow', { group: 'slow' });
      const held = await slow.next();
      scene.work(await scene.worker('a'), (job) => job.jobId === 'failed' && job.reject());
      await world.sleep(8000);
      expect(await send('done'), 'unfinished in one queue').toBe(true);
      await held.accept();
      await (await slow.next()).accept();
      await world.sleep(3900);
      expect(await send('done'), 'just finished').toBe(true);
      await world.sleep(3000);
      expect(await Promise.all(['done', 'failed', 'anna'].map(send))).toEqual([false, true, true]);
    },
    1,
    SHORT,
  ),
);

test(
  'a name survives a retry and a redrive, and leads to the newest copy',
  queueScenario(
    async (scene) => {
      const { queues, world } = scene;
      const { next } = await scene.worker('a', { deadLetterTopic: 'failed' });
      const first = await remind(scene, 'first', { deliverAt: undefined });
      await (await next()).reject();
      expect(await queues.retry('crew', anna)).toMatchObject({ offset: 1, isRepeat: false });
      await (await next()).reject();
      await world.sleep(1000);
      expect(await queues.redrive('crew')).toMatchObject({ redriven: 1 });
      const copy = await next();
      expect(copy.jobId).toBe('anna');
      await copy.postpone({ delayMs: 60_000 });
      await world.sleep(8000);
      expect(await queues.job('crew', anna)).toMatchObject({ offset: copy.offset });
      expect(await remind(scene, 'repeat')).toEqual({ ...first, isRepeat: true });

      const replacing = { replaceIn: 'crew', deliverAt: undefined };
      expect(await remind(scene, 'second', replacing)).toHaveProperty('replaced');
      expect(await queues.job('crew', first)).toMatchObject({ state: 'cancelled' });
      await (await next()).reject();
      await queues.retry('crew', anna);
      await (await next()).accept();
      await world.sleep(8000);
      expect(await outcomeOf(queues.job('crew', anna))).toBe('RESOURCE_NOT_FOUND');
    },
    1,
    SHORT,
  ),
);

test(
  'a full budget refuses only new names, and those of a deleted topic make room',
  scenario(
    async (scene) => {
      const { client, world } = scene;
      const producer = client.producer();
      await remind(scene, 'first');
      const fill = (name: string) =>
        Promise.all(upTo(30).map((jobId) => outcomeOf(producer.send({ topic: name, jobId }))));
      expect(await fill('failed')).toContain('POLICY_VIOLATION');
      await expect(producer.send({ topic, jobId: 'new' })).rejects.toMatchObject({
        message: expect.stringMatching(/jobId "new": .*share\.job\.names\.max\.bytes/),
        outcomeUnknown: false,
      });
      expect(await remind(scene, 'repeat')).toMatchObject({ isRepeat: true });
      expect(await remind(scene, 'other', { replaceIn: 'crew' })).toMatchObject({
        replaced: 'waiting',
      });
      await producer.send(upTo(30).map((id) => ({ topic, id })));
      await client.admin.deleteTopic('failed', { purge: true });
      await world.sleep(8000);
      expect(await producer.send({ topic, jobId: 'new' })).toMatchObject({ isRepeat: false });
    },
    1,
    { ...SHORT, 'share.job.names.max.bytes': '1024' },
  ),
);

test(
  'what is refused',
  scenario(async (scene) => {
    const { client, refused, queues } = scene;
    const producer = client.producer();
    const mistakes = [
      [{ jobId: '' }, 'jobId must be'],
      [{ jobId: 'x'.repeat(256) }, 'jobId must be'],
      [{ jobId: 'a', id: 'a' }, 'both "id" and "jobId"'],
      [{ replaceIn: 'crew' }, 'needs the "jobId"'],
      [{ jobId: 'a', replaceIn: true }, 'the name of the queue'],
    ] as const;
    for (const [fields, text] of mistakes)
      await expect(producer.send({ topic, ...fields } as never)).rejects.toThrow(text);
    await expect(producer.transaction((tx) => tx.send(anna))).rejects.toThrow('a "jobId"');
    await expect(queues.job('crew', { topic, jobId: '' })).rejects.toThrow('jobId must be');

    await remind(scene, 'first');
    for (const [right, code] of [
      ['read group crew', 'GROUP_AUTHORIZATION_FAILED'],
      ['read topic jobs', 'TOPIC_AUTHORIZATION_FAILED'],
    ] as const) {
      refused.clear();
      refused.add(right);
      const replacing = outcomeOf(remind(scene, 'other', { replaceIn: 'crew' }));
      expect(await remind(scene, 'beside it')).toMatchObject({ isRepeat: true });
      expect(await replacing).toBe(code);
      expect(await outcomeOf(queues.cancel('crew', anna))).toBe(code);
    }
    refused.clear();
    expect(await valuesOf(scene)).toEqual(['first']);
  }),
);
