import type { AcknowledgeAction } from '@relevo/coordination/shares/share-types';
import { SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { DEAD_LETTER_HEADERS } from '@relevo/domain/queue-headers';
import { expect, test } from 'vitest';
import { historySeeds } from '../../../test/lib/history-seeds.ts';
import { GROUP, ShareWorld, numbered } from './share-world.ts';
import type { Job } from './share-world.ts';

const JOBS = 240;
const DEAD = { 'errors.deadletterqueue.topic.name': 'dead' };
const ORDERED = {
  'share.ordering': 'key',
  'share.retry.backoff.ms': '50',
  'share.record.lock.duration.ms': '2000',
  'share.delivery.count.limit': '20',
};

const deadOffsets = async (it: ShareWorld): Promise<number[]> =>
  (await it.read('dead'))
    .map(({ headers }) => Number(headers[DEAD_LETTER_HEADERS.offset]))
    .sort((a, b) => a - b);

function actionFor({ offset, attempt }: Job): AcknowledgeAction {
  if (offset % 5 === 0) return { type: 'reject' };
  return offset % 3 === 0 && attempt === 1 ? { type: 'release' } : { type: 'accept' };
}

test.each(historySeeds(2))(
  'no job is lost, finished twice or out of order while brokers fail (seed %i)',
  (seed) =>
    ShareWorld.run({ seed, brokers: 3, group: { ...DEAD, ...ORDERED } }, async (it) => {
      await it.createTopic('dead');
      await it.produce(numbered(JOBS).map((job, index) => ({ ...job, key: `key ${index % 7}` })));
      const [confirmed, sent] = [new Set<number>(), new Set<number>()];
      const last = new Map<string, number>();
      const busy = new Set<string>();
      let isOver = false;
      const work = async (member: string): Promise<void> => {
        while (!isOver) {
          const isAlive = it.leaderId() >= 0 && it.cluster.process(it.leaderId()).alive;
          const leader = isAlive ? it.cluster.process(it.leaderId()) : undefined;
          const [job] = isAlive ? await it.take(member, 1) : [];
          if (job === undefined) {
            await it.world.sleep(50);
            continue;
          }
          const { key, offset } = job;
          expect({ isAgain: confirmed.has(offset), isBusy: busy.has(key) }).toEqual({
            isAgain: false,
            isBusy: false,
          });
          expect(offset).toBeGreaterThanOrEqual(last.get(key) ?? 0);
          last.set(key, offset);
          busy.add(key);
          await it.world.sleep(100);
          busy.delete(key);
          // An acknowledgement is a function call here, which a dead broker must not get.
          if (leader?.alive !== true) continue;
          const action = actionFor(job);
          if (action.type !== 'release') sent.add(offset);
          if ((await it.acknowledge([job], action)) === 'ok' && sent.has(offset))
            confirmed.add(offset);
        }
      };
      for (const member of 'abcdefghijkl')
        work(member).catch((error: unknown) => it.world.fail(error));
      const progress = (count: number): Promise<void> =>
        it.world.until(`${count} jobs are done`, () => sent.size >= count, 60_000);
      await progress(20);
      await it.restart(it.coordinator);
      await progress(80);
      const heal = it.cluster.isolate(it.leaderId(), { out: seed === 1, into: true });
      await it.world.sleep(3_000);
      heal();
      await it.untilAllServe();
      await it.restart(it.leaderId());
      await progress(JOBS);
      await it.world.sleep(4_000);
      isOver = true;
      expect(await it.any.shares.describe(GROUP)).toMatchObject([{ startOffset: JOBS, lag: 0 }]);
      expect(await deadOffsets(it)).toEqual(numbered(JOBS / 5).map((_, index) => index * 5));
    }),
);

test('a dead letter is written once, although the broker dies before it has archived the job', () =>
  ShareWorld.run({ group: DEAD }, async (it) => {
    await it.createTopic('dead');
    await it.produce(numbered(2));
    const written = new Promise<void>((resolve) => {
      it.any.partitions.watch({
        committed: ({ topic }) => (topic === 'dead' ? resolve() : undefined),
      });
    });
    await it.acknowledge(await it.take('a'), { type: 'reject' });
    await written;
    await it.restart();
    expect(await it.any.shares.describe(GROUP)).toMatchObject([{ lag: 2 }]);
    await it.world.sleep(1_000);
    expect(await it.any.shares.describe(GROUP)).toMatchObject([{ lag: 0 }]);
    expect(await deadOffsets(it)).toEqual([0, 1]);
  }));

test.each([1, 3])(
  'pending dead letters are written after a crash, although nobody uses the queue (%i brokers)',
  (brokers) =>
    ShareWorld.run({ brokers, group: DEAD }, async (it) => {
      await it.produce(numbered(2));
      await it.acknowledge(await it.take('a', 2, { maxWaitMs: 5_000 }), { type: 'reject' });
      await it.restart(it.leaderId());
      await it.createTopic('dead');
      await it.world.sleep(12_000);
      expect(await deadOffsets(it)).toEqual([0, 1]);
    }),
);

test.each([1, 3])(
  'a first delivery waits for no write, also after a crash (%i brokers)',
  (brokers) =>
    ShareWorld.run({ brokers }, async (it) => {
      await it.produce(numbered(20));
      await it.restart(it.leaderId());
      await it.world.sleep(30_000);
      await it.take('a', 1, { maxWaitMs: 5_000 });
      const stateEnd = (): number | undefined =>
        it.leader(SHARE_STATE_TOPIC).partitions.led(it.at(SHARE_STATE_TOPIC))?.logEndOffset;
      const before = stateEnd();
      for (let round = 0; round < 10; round++) {
        await it.world.sleep(330);
        expect(await it.take('a', 1)).toHaveLength(1);
      }
      expect(stateEnd()).toBe(before);
    }),
);

test('after a planned election, the new leader waits for the lease of the old one', () =>
  ShareWorld.run({ brokers: 3, broker: { 'broker.session.timeout.ms': '6000' } }, async (it) => {
    await it.produce(numbered(1));
    await it.take('a', 1, { maxWaitMs: 5_000 });
    const startMs = it.world.nowMs;
    await it.cluster.stop(it.leaderId());
    await it.world.sleep(100);
    expect(it.world.nowMs - startMs).toBeLessThan(1_500);
    expect(await it.take('b', 1, { maxWaitMs: 5_000 })).toMatchObject([{ attempt: 1 }]);
    expect(it.world.nowMs - startMs).toBeGreaterThan(2_000);
  }));

test('a leader without a lease hands out nothing and confirms nothing', () =>
  ShareWorld.run({ brokers: 3 }, async (it) => {
    await it.produce(numbered(2));
    const held = await it.take('a', 1, { maxWaitMs: 5_000 });
    const old = it.leader().shares;
    it.cluster.isolate(it.leaderId(), { out: true, into: true });
    await it.world.sleep(700);
    // Its lease is still valid, but it may have been replaced.
    expect(await it.take('a')).toEqual([]);
    await it.world.sleep(4_000);
    const limits = { maxRecords: 1, maxBytes: 1, isStrict: true, maxWaitMs: 0 };
    const outcome = await new Promise((done) =>
      old.acquire({ group: GROUP, member: 'a', partitions: [[it.at()]], ...limits }, done),
    );
    expect(outcome).toMatchObject({ partitions: [{ kind: 'refused' }] });
    expect(await it.acknowledge(held, { type: 'renew' })).toMatch(/^NOT_LEADER_OR_FOLLOWER/);
    expect(await it.acknowledge(held)).not.toBe('ok');
    expect(await it.take('b', 2, { maxWaitMs: 5_000 })).toHaveLength(2);
  }));

test('a starting broker does not tell a worker that its topic is unknown', () =>
  ShareWorld.run({ brokers: 3 }, async (it) => {
    await it.produce(numbered(1));
    const jobs = await it.take('a');
    const id = (it.leaderId() + 1) % 3;
    await it.cluster.process(id).kill({ unsynced: 'keep' });
    it.cluster.isolate(id, { out: true, into: true }, []);
    it.cluster.boot(id);
    await it.world.sleep(500);
    const from = it.broker(id).shares;
    expect(await it.acknowledge(jobs.map((job) => ({ ...job, from })))).toMatch(/^NOT_LEADER/);
  }));

test('with order per key, a leader that is cut off confirms no renewal', () =>
  ShareWorld.run({ brokers: 3, group: ORDERED }, async (it) => {
    await it.produce(numbered(1));
    const jobs = await it.take('a');
    expect(await it.acknowledge(jobs, { type: 'renew' })).toBe('ok');
    it.cluster.isolate(it.leaderId(), { out: true, into: true }, []);
    expect(await it.acknowledge(jobs, { type: 'renew' })).toMatch(/^REQUEST_TIMED_OUT/);
  }));
