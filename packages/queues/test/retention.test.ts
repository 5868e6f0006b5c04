/** By default, retention waits for the unfinished jobs of every queue. */
import { DELIVER_AT_HEADER } from '@relevo/domain/queue-headers';
import { expect, test } from 'vitest';
import { GROUP, ShareWorld, numbered } from './share-world.ts';

const broker = { 'log.retention.check.interval.ms': '1000' };
const SHORT = { 'retention.ms': '5000' };
const SMALL = { ...SHORT, 'segment.bytes': '65536' };
/** Two of these fill a segment. */
const LARGE = [{ value: 'x'.repeat(30_000) }];

const start = (it: ShareWorld): number | undefined =>
  it.leader().partitions.led(it.at())?.logStartOffset;

const startsAt = (it: ShareWorld, offset: number): Promise<void> =>
  it.world.until(`the log starts at ${offset}`, () => start(it) === offset, 30_000);

test('a paused queue keeps its jobs through a failover, and finished or failed jobs hold nothing', () =>
  ShareWorld.run({ topic: SHORT, brokers: 3, broker }, async (it) => {
    await it.take('a');
    await it.configure({ 'share.paused': 'true' });
    await it.produce(numbered(20));
    await it.world.sleep(20_000);
    await it.restart(it.leaderId());
    await it.world.sleep(20_000);
    await it.configure({ 'share.paused': 'false' });
    const jobs = await it.take('a');
    expect(jobs).toHaveLength(20);
    expect(await it.acknowledge(jobs.slice(0, 10), { type: 'reject' })).toBe('ok');
    expect(await it.acknowledge(jobs.slice(10))).toBe('ok');
    await startsAt(it, 20);
  }));

test('a topic that switches the hold off loses the jobs of a stopped queue', () =>
  ShareWorld.run(
    { topic: { ...SHORT, 'group.protects.retention': 'false' }, broker },
    async (it) => {
      await it.take('a');
      await it.produce(numbered(20));
      await startsAt(it, 20);
      expect(await it.take('a')).toEqual([]);
    },
  ));

test('the hold yields to retention.bytes', () =>
  ShareWorld.run({ topic: { ...SMALL, 'retention.bytes': '100000' }, broker }, async (it) => {
    await it.take('a');
    for (let count = 0; count < 10; count++) await it.produce(LARGE);
    await it.world.sleep(30_000);
    expect(start(it)).toBe(6);
  }));

test('a cluster that is held at the level before keeps only delayed jobs', () =>
  ShareWorld.run(
    { topic: SHORT, broker: { ...broker, 'metadata.version.max': '22' } },
    async (it) => {
      await it.take('a');
      await it.produce(numbered(20));
      await startsAt(it, 20);
      await it.produce([
        { value: 'later', headers: { [DELIVER_AT_HEADER]: `${it.wallMs + 30_000}` } },
      ]);
      await it.take('a');
      await it.world.sleep(31_000);
      expect(await it.take('a')).toHaveLength(1);
    },
  ));

test('a limit that the topic sets also applies to a queue with delayed jobs', () =>
  ShareWorld.run(
    { topic: { ...SMALL, 'group.protects.retention.bytes': '130000' }, broker },
    async (it) => {
      await it.produce([
        { value: 'later', headers: { [DELIVER_AT_HEADER]: `${it.wallMs + 500_000}` } },
      ]);
      await it.take('a');
      for (let count = 0; count < 10; count++) await it.produce(LARGE);
      await it.world.sleep(30_000);
      expect(start(it)).toBe(7);
    },
  ));

test('a quiet partition finds out by itself that its jobs are no longer needed', () =>
  ShareWorld.run({ topic: SHORT, broker }, async (it) => {
    await it.take('a');
    await it.produce(numbered(20));
    await it.world.sleep(60_000);
    await it.any.shares.reset(GROUP, [{ ...it.at(), startOffset: 20 }]);
    expect(start(it)).toBe(0);
    await it.world.sleep(600_000);
    expect(start(it)).toBe(20);
  }));
