import { utf8Encode } from '@relevo/base/bytes';
import { producerEpoch, producerId } from '@relevo/base/ids';
import { DELIVER_AT_HEADER } from '@relevo/domain/queue-headers';
import { expect, test } from 'vitest';
import { GROUP, ShareWorld, numbered } from './share-world.ts';
import type { Content, Job } from './share-world.ts';

const DEAD = { 'errors.deadletterqueue.topic.name': 'dead' };
const offsets = (jobs: readonly Job[]): number[] => jobs.map(({ offset }) => offset);
const dueAt = (ms: number): Content => ({
  value: 'later',
  headers: { [DELIVER_AT_HEADER]: String(ms) },
});

test('members share a batch, and a restart brings back only unfinished jobs', () =>
  ShareWorld.run({}, async (it) => {
    await it.produce(numbered(6));
    const [a, b] = [await it.take('a', 2), await it.take('b', 2)];
    expect(offsets([...a, ...b])).toEqual([0, 1, 2, 3]);
    expect(await it.acknowledge(b)).toBe('ok');
    expect(await it.any.shares.describe(GROUP)).toMatchObject([
      { startOffset: 0, lag: 4, held: 2 },
    ]);
    await it.restart();
    const again = await it.take('c');
    expect(again.map(({ offset, attempt }) => `${offset}#${attempt}`)).toEqual([
      '0#1',
      '1#1',
      '4#1',
      '5#1',
    ]);
  }));

test('a wrong acknowledgement gets one clear error and changes nothing', () =>
  ShareWorld.run({}, async (it) => {
    await it.produce(numbered(2));
    const [a, b] = [await it.take('a', 1), await it.take('b', 1)];
    expect(await it.acknowledge([...a, ...b])).toMatch(
      /^INVALID_RECORD_STATE: jobs-0: offset 1 is held by another member, "b"/,
    );
    expect(await it.acknowledge(a, { type: 'release', delayMs: 365 * 86_400_000 })).toMatch(
      /^INVALID_REQUEST.*30 days/,
    );
    expect(await it.acknowledge([...a, ...a])).toMatch(/^INVALID_REQUEST.*overlaps/);
    expect(await it.acknowledge(a)).toBe('ok');
    expect(await it.acknowledge(a)).toMatch(/offset 0 is already finished/);
  }));

test('a member gets only the bytes of its jobs, up to its limit', () =>
  ShareWorld.run({}, async (it) => {
    await it.produce(numbered(1_000), { isCompressed: true });
    expect(offsets(await it.take('a', 50, { maxBytes: 1 }))).toEqual([0]);
    expect(it.outcome?.partitions).toMatchObject([{ batches: { length: 73 } }]);
    expect(await it.take('a', 1)).toMatchObject([{ value: 'job 1', attempt: 1 }]);
    expect(await it.take('a', 1, { isStrict: false })).toHaveLength(48);
  }));

test('waiting members are served in turn, from the latest offset, unless the group is paused', () =>
  ShareWorld.run(
    { group: { 'share.auto.offset.reset': 'latest', 'share.paused': 'true' } },
    async (it) => {
      await it.produce(numbered(5));
      const waiting = ['a', 'b', 'c'].map((member) => it.take(member, 1, { maxWaitMs: 10_000 }));
      await it.world.sleep(1_000);
      await it.produce(numbered(4));
      expect(await it.take('d')).toEqual([]);
      await it.configure({ 'share.paused': 'false' });
      expect((await Promise.all(waiting)).map(offsets)).toEqual([[5], [6], [7]]);
    },
  ));

test('a higher priority comes first, even if it must be loaded; equal ones take turns', () =>
  ShareWorld.run({}, async (it) => {
    await it.createTopic('urgent');
    await it.produce(numbered(9));
    await it.produce(numbered(9).fill({ value: 'urgent' }), { topic: 'urgent' });
    await it.take('a', 1);
    expect(await it.take('a', 1, { partitions: [[it.at('urgent')], [it.at()]] })).toMatchObject([
      { value: 'urgent' },
    ]);
    const jobs: Job[] = [];
    while (jobs.length < 4)
      jobs.push(...(await it.take('a', 1, { partitions: [[it.at('urgent'), it.at()]] })));
    expect(jobs.filter(({ value }) => value === 'urgent')).toHaveLength(2);
  }));

test('delayed jobs come on time after a restart, and do not block others', () =>
  ShareWorld.run({ group: { 'share.partition.max.record.locks': '2' } }, async (it) => {
    const times = numbered(200).map((_, index) => it.wallMs + 25_000 + ((index * 77) % 200) * 150);
    await it.produce([...times.map(dueAt), { value: 'now' }], { isCompressed: true });
    const first = await it.take('a');
    expect(offsets(first)).toEqual([200]);
    await it.acknowledge(first);
    await it.restart();
    expect(await it.any.shares.status(GROUP, it.at(), 1)).toMatchObject({
      state: 'delayed',
      deliverAtMs: times[1],
    });
    const lateMs: number[] = [];
    while (lateMs.length < times.length) {
      for (const job of await it.take('a', 1)) {
        lateMs.push(it.wallMs - (times[job.offset] ?? 0));
        await it.acknowledge([job]);
      }
    }
    expect(lateMs.filter((ms) => ms < 0 || ms > 20)).toEqual([]);
  }));

test('dead letters wait for their topic, and tell what happened', () =>
  ShareWorld.run({ group: { ...DEAD, 'share.delivery.count.limit': '2' } }, async (it) => {
    await it.produce([
      { key: 'k', value: 'v', headers: { trace: '7' } },
      { value: 'no key' },
      { key: 'l', value: 'bad' },
    ]);
    for (const error of ['timeout', 'no route'])
      await it.acknowledge(await it.take('a', 1), { type: 'release', error });
    await it.acknowledge(await it.take('a'), { type: 'reject', reason: 'not JSON' });
    await it.restart();
    expect(await it.take('a')).toEqual([]);
    await it.createTopic('dead', { 'cleanup.policy': 'compact' });
    await it.world.sleep(3_000);
    const [exhausted, ...others] = await it.read('dead');
    expect(exhausted).toMatchObject({ key: 'k', value: 'v' });
    expect(exhausted?.headers).toEqual({
      trace: '7',
      'relevo-dead-letter-group': GROUP,
      'relevo-dead-letter-topic': 'jobs',
      'relevo-dead-letter-partition': '0',
      'relevo-dead-letter-offset': '0',
      'relevo-dead-letter-attempts': '2',
      'relevo-dead-letter-reason': 'out-of-attempts',
      'relevo-dead-letter-first-error': 'timeout',
      'relevo-dead-letter-last-error': 'no route',
      '__dlq.errors.topic': 'jobs',
      '__dlq.errors.partition': '0',
      '__dlq.errors.offset': '0',
      '__dlq.errors.group': GROUP,
      '__dlq.errors.delivery.count': '2',
      '__dlq.errors.message': 'Offset delivery count exceeded the threshold.',
    });
    expect(others).toMatchObject([
      { value: 'bad', headers: { 'relevo-dead-letter-reason': 'rejected' } },
    ]);
    // A compacted topic refuses this one.
    expect(await it.any.shares.peek(GROUP, it.at(), 10)).toMatchObject([
      { offset: 1, state: 'failed', error: 'not JSON' },
    ]);
  }));

test('progress and result can be read by the receipt until they expire', () =>
  ShareWorld.run({ group: { 'share.result.retention.ms': '20000' } }, async (it) => {
    const status = (): Promise<unknown> => it.any.shares.status(GROUP, it.at(), 0);
    const [progress, result] = [utf8Encode('50%'), utf8Encode('42')];
    expect(await status()).toMatchObject({ state: 'unknown' });
    await it.produce(numbered(1));
    const jobs = await it.take('a');
    await it.acknowledge(jobs, { type: 'progress', progress });
    expect(await status()).toMatchObject({ state: 'held', member: 'a', progress });
    await it.acknowledge(jobs, { type: 'accept', result });
    await it.restart();
    expect(await status()).toMatchObject({ state: 'accepted', result, deliveryCount: 1 });
    await it.world.sleep(20_000);
    expect(await status()).toMatchObject({ state: 'done', result: undefined });
  }));

test('the leader notices a reset or a deletion at once', () =>
  ShareWorld.run({ brokers: 3 }, async (it) => {
    await it.produce(numbered(3));
    await it.acknowledge(await it.take('a', 2, { maxWaitMs: 5_000 }), {
      type: 'release',
      delayMs: 60_000,
    });
    const held = await it.take('a');
    await it.any.shares.reset(GROUP, [{ ...it.at(), startOffset: 1 }]);
    expect(await it.acknowledge(held)).toMatch(/^INVALID_RECORD_STATE/);
    expect(await it.take('a')).toMatchObject([{ offset: 1, attempt: 1 }, { offset: 2 }]);
    await it.any.shares.delete(GROUP);
    expect(await it.any.shares.peek(GROUP, it.at(), 1)).toEqual([]);
    expect(await it.any.shares.describe(GROUP)).toEqual([]);
    expect(offsets(await it.take('a'))).toEqual([0, 1, 2]);
  }));

test('read_committed waits for transactions, and skips markers and aborted records', () =>
  ShareWorld.run({ group: { 'share.isolation.level': 'read_committed' } }, async (it) => {
    const producer = {
      producerId: producerId((await it.any.producerIds.take()).id),
      producerEpoch: producerEpoch(0),
    };
    for (const result of ['abort', 'commit'] as const) {
      await it.produce(numbered(2), { ...producer, isTransactional: true });
      expect(await it.take('a')).toEqual([]);
      const marker = { ...producer, result, coordinatorEpoch: 0, transactionVersion: 1 };
      await new Promise((done) => it.any.partitions.appendMarker(it.at(), marker, 5_000, done));
    }
    const jobs = await it.take('a');
    expect(offsets(jobs)).toEqual([3, 4]);
    await it.acknowledge(jobs);
    expect(await it.any.shares.describe(GROUP)).toMatchObject([{ startOffset: 6, lag: 0 }]);
  }));

test('deleted records leave the queue', () =>
  ShareWorld.run({}, async (it) => {
    await it.produce([dueAt(it.wallMs + 60_000), ...numbered(4)]);
    const held = await it.take('a', 1);
    await new Promise((done) => it.any.partitions.deleteBefore(it.at(), 4, 5_000, done));
    expect(offsets(await it.take('b'))).toEqual([4]);
    expect(await it.acknowledge(held)).toBe('ok');
    expect(await it.any.shares.describe(GROUP)).toMatchObject([{ startOffset: 4, delayed: 0 }]);
  }));

test('jobs that compaction has removed are skipped', () => {
  const topic = { 'cleanup.policy': 'compact', 'segment.ms': '1000' };
  return ShareWorld.run({ topic, broker: { 'log.cleaner.backoff.ms': '1000' } }, async (it) => {
    await it.produce(['a', 'b', 'c', 'b', 'c'].map((key) => ({ key, value: key })));
    await it.acknowledge(await it.take('a'), { type: 'release' });
    await it.world.sleep(2_000);
    await it.produce([{ key: 'd', value: 'd' }]);
    await it.world.sleep(5_000);
    await it.restart();
    const jobs = await it.take('a');
    jobs.push(...(await it.take('a')));
    expect(offsets(jobs)).toEqual([0, 3, 4, 5]);
    await it.acknowledge(jobs);
    expect(await it.any.shares.describe(GROUP)).toMatchObject([{ lag: 0 }]);
  });
});

test('an idle share partition is unloaded, and goes on where it was', () =>
  ShareWorld.run({}, async (it) => {
    await it.produce(numbered(2));
    const jobs = await it.take('a', 1);
    await it.acknowledge(jobs);
    await it.world.sleep(301_000);
    expect(await it.acknowledge(jobs)).toMatch(/holds no records here/);
    expect(offsets(await it.take('a'))).toEqual([1]);
  }));

test.each(['true', 'false'])(
  'retention keeps a delayed job until it is finished (group.protects.retention=%s)',
  (protects) => {
    const topic = { 'retention.ms': '5000', 'group.protects.retention': protects };
    return ShareWorld.run(
      { topic, brokers: 3, broker: { 'log.retention.check.interval.ms': '1000' } },
      async (it) => {
        await it.produce([dueAt(it.wallMs + 20_000)]);
        await it.take('a');
        await it.world.sleep(10_000);
        await it.restart(it.leaderId());
        await it.world.sleep(20_000);
        expect(await it.acknowledge(await it.take('a'))).toBe('ok');
        await it.world.until(
          'the job is deleted',
          () => it.leader().partitions.led(it.at())?.logStartOffset === 1,
          20_000,
        );
      },
    );
  },
);

test('retention keeps a delayed job behind a backlog, if the queue has had a delayed job before', () =>
  ShareWorld.run(
    { topic: { 'retention.ms': '10000' }, broker: { 'log.retention.check.interval.ms': '1000' } },
    async (it) => {
      await it.produce([dueAt(it.wallMs + 100), ...numbered(99)]);
      await it.world.sleep(200);
      for (let jobs = await it.take('a'); jobs.length > 0; jobs = await it.take('a'))
        await it.acknowledge(jobs);
      await it.produce(numbered(2_000));
      await it.world.sleep(200);
      await it.produce([dueAt(it.wallMs + 60_000)]);
      await it.world.sleep(30_000);
      expect(await it.any.shares.describe(GROUP)).toMatchObject([{ lag: 2_001, delayed: 0 }]);
    },
  ));

test.each([
  ['PT1H', [0, 1, 2]],
  ['PT15S', [1, 2]],
  ['PT5S', [2]],
])('by_duration:%s starts with the jobs that are younger', (duration, expected) =>
  ShareWorld.run(
    { group: { 'share.auto.offset.reset': `by_duration:${duration}` } },
    async (it) => {
      for (const job of numbered(2)) {
        await it.produce([job]);
        await it.world.sleep(10_000);
      }
      const old = await it.take('a');
      await it.produce(numbered(1));
      expect(offsets([...old, ...(await it.take('a'))])).toEqual(expected);
    },
  ),
);
