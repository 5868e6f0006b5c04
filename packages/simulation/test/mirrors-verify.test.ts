import { expect, test } from 'vitest';
import { numbers } from './archive-stage.ts';
import { mirrored } from './mirrors-stage.ts';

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
      { topic: 'table', difference: '', endOffset: 10, records: 8 },
      { topic: 'wider', difference: '' },
      { topic: 'wider', difference: 'the copy lacks this partition' },
    ]);
    stage.separate();
    await expect(mirrors.verify('old')).rejects.toThrow(
      /cannot verify the mirror: .*source-0:9092/,
    );
  }));
