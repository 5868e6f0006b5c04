import { expect, test } from 'vitest';
import { numbers } from '../stages/archive-stage.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

test('verify keeps to the rate and reports progress while leaders change and the log start moves', () =>
  mirrored(
    async (stage) => {
      const { source, target, mirrors, world } = stage;
      await source.create('t', {});
      await source.write('t', 0, 60);
      await stage.create();
      await stage.untilCopied('t');
      await mirrors.alter('old', { options: stage.definition({ bytesPerSecond: 1_200 }).options });
      const offsets = new Set<number>();
      const verified = mirrors.verify('old', { onProgress: ({ offset }) => offsets.add(offset) });
      await world.sleep(1_500);
      await source.admin.deleteRecords({ topic: 't', before: 22 });
      await source.write('t', 60, 65);
      const { id } = target.led('t');
      await target.admin.moves.start({
        partitions: [{ topic: 't', partition: 0, replicas: [1 - id] }],
      });
      await source.restart();
      expect(await verified).toMatchObject([
        { startOffset: 22, endOffset: 60, records: 38, lag: 5, difference: '' },
      ]);
      expect(offsets.size).toBeGreaterThan(5);
      expect(target.led('t').id).not.toBe(id);
    },
    { targetBrokers: 2 },
  ));

test('verify accepts compaction and a promotion, and names what the copy lacks', () =>
  mirrored(async (stage) => {
    const { source, target, mirrors, world } = stage;
    const config = {
      'cleanup.policy': 'compact',
      'segment.ms': 100,
      'min.cleanable.dirty.ratio': 0,
    };
    await source.create('table', config);
    for (const topic of ['again', 'gone', 'wider']) await source.create(topic, {});
    const producer = source.relevo.producer({ compression: 'gzip' });
    await Promise.all(
      numbers(0, 10).map((key) =>
        producer.send({ topic: 'table', key: `${key}`, value: 'v'.repeat(500) }),
      ),
    );
    await stage.create();
    await stage.untilCopied('table');
    await mirrors.promote('old', { topics: ['table'], execute: true, quietMs: 100 });
    await mirrors.pause('old');
    for (const [side, key] of [
      [source, '1'],
      [target, '2'],
    ] as const) {
      while ((await side.records('table'))[Number(key)].offset === Number(key)) {
        await side.write('table', 0, 1, () => ({ key }));
        await world.sleep(500);
      }
    }
    for (const topic of ['again', 'gone']) await source.admin.deleteTopic(topic);
    await source.create('again', {});
    await source.admin.createPartitions('wider', 2);
    expect(await mirrors.verify('old')).toMatchObject([
      { topic: 'again', difference: expect.stringContaining('created again') },
      { topic: 'gone', difference: 'the source lacks this topic' },
      {
        topic: 'table',
        difference: expect.stringContaining('stranded'),
        endOffset: 10,
        records: 8,
      },
      { topic: 'wider', difference: '' },
      { topic: 'wider', difference: 'the copy lacks this partition' },
    ]);
    stage.separate();
    await expect(mirrors.verify('old')).rejects.toThrow(
      /cannot verify the mirror: .*source-0:9092/,
    );
  }));

test('verify does not call a copy equal that lacks a topic, or records that the source has deleted', () =>
  mirrored(async (stage) => {
    const { source, target, mirrors } = stage;
    for (const topic of ['repartition', 't']) await source.create(topic, {});
    await stage.create({ followLogStart: ['repartition'] });
    for (const topic of ['repartition', 't']) {
      await source.write(topic, 0, 5);
      await stage.untilCopied(topic);
    }
    await mirrors.pause('old');
    for (const topic of ['repartition', 't']) {
      await source.write(topic, 5, 10);
      await source.admin.deleteRecords({ topic, before: 10 });
    }
    await source.create('late', {});
    expect(await mirrors.verify('old')).toMatchObject([
      { topic: 'late', difference: 'the copy lacks this topic' },
      { topic: 'repartition', difference: '' },
      { topic: 't', difference: 'the source has deleted offsets 5 to 9, which the copy lacks' },
    ]);
    expect(await mirrors.verify('old', { topics: ['t'] })).toHaveLength(1);
    await mirrors.failover('old');
    expect(await mirrors.verify('old')).toHaveLength(2);
    await source.write('late', 0, 1);
    expect((await mirrors.verify('old'))[0]).toMatchObject({ topic: 'late' });
    await target.admin.deleteTopic('t');
    await expect(mirrors.verify('old', { topics: ['t'] })).rejects.toThrow('nothing to compare');
  }));

test('verify names a difference that it has found before it fails', () =>
  mirrored(async (stage) => {
    const { source, mirrors, world } = stage;
    for (const topic of ['gone', 't']) await source.create(topic, {});
    await source.write('t', 0, 20);
    await stage.create({ bytesPerSecond: 1_200 });
    await stage.untilCopied('t');
    await source.admin.deleteTopic('gone');
    const verified = mirrors.verify('old').catch(String);
    await world.sleep(1_000);
    await source.admin.deleteTopic('t');
    expect(await verified).toMatch(/gone-0: the source lacks this topic.*cannot verify t-0/);
  }));

test('verify begins again if its broker restarts', () =>
  mirrored(async (stage) => {
    const { source, target, mirrors, world } = stage;
    await source.create('t', {});
    await source.write('t', 0, 20);
    await stage.create({ bytesPerSecond: 1_200 });
    await stage.untilCopied('t');
    const verified = mirrors.verify('old').catch(String);
    await world.sleep(1_500);
    await target.restart();
    expect(await verified).toMatchObject([{ records: 20, difference: '' }]);
  }));
