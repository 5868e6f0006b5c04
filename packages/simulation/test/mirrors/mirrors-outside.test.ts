/** Topics that are outside a mirror's moment: first copies, and those that the source has lost. */
import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import { beforeAll, expect, test } from 'vitest';
import { numbers } from '../stages/archive-stage.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

beforeAll(() => loadSchemaParsers());

const commit = ({ admin }, topic: string, offset: number) =>
  admin.resetGroupOffsets({
    group: 'g',
    to: { offsets: [{ topic, partition: 0, offset }] },
    execute: true,
  });

test.each(['before the mirror', 'while it is cut off'])(
  'a large topic from %s does not hold the moment',
  (when) =>
    mirrored(async (stage) => {
      const { source, target, mirrors } = stage;
      const addLarge = () => source.create('large', {}).then(() => source.write('large', 0, 1000));
      await source.create('orders', {});
      if (when === 'before the mirror') await addLarge();
      await stage.create({ bytesPerSecond: 2048 });
      await stage.untilMoment();
      const join = stage.separate();
      if (when !== 'before the mirror') await addLarge();
      join();
      await source.write('orders', 0, 5);
      await stage.untilCopied('orders');
      await stage.untilMoment();
      stage.separate();
      const [large, orders] = await mirrors.failover('old');
      expect(await target.read('orders')).toEqual(numbers(0, 5));
      expect([large, orders].map(({ handover }) => handover.moment.isExact)).toEqual([false, true]);
      expect([...large.handover.notes, ...orders.handover.notes]).toContainEqual(
        expect.stringMatching(/outside the moment.*: large$/),
      );
    }),
);

test.each([
  ['with', true],
  ['without', false],
])('a group keeps its place in a topic that a source %s moments has replaced', (_, hasMoments) =>
  mirrored(
    async (stage) => {
      const { source, target, mirrors } = stage;
      for (const topic of ['lost', 'orders']) {
        await source.create(topic, {});
        await source.write(topic, 0, 10);
      }
      await commit(source, 'lost', 8);
      await stage.create();
      await stage.untilMoment();
      await source.admin.deleteTopic('lost');
      await stage.untilMoment();
      await target.restart();
      await source.create('lost', {});
      await source.write('lost', 0, 3);
      await commit(source, 'lost', 2);
      await source.write('orders', 10, 15);
      await stage.untilMoment();
      await expect(mirrors.resync('old')).rejects.toThrow('last copy');
      stage.separate();
      await mirrors.failover('old');
      expect(await target.read('lost')).toEqual(numbers(0, 10));
      expect(await target.read('orders')).toEqual(numbers(0, 15));
      expect((await target.admin.describeGroup('g')).partitions).toMatchObject([{ offset: 8 }]);
    },
    { hasMoments },
  ),
);

test('the first schema of a source is here before a moment that needs it', () =>
  mirrored(async (stage) => {
    const { source, target, mirrors } = stage;
    await source.create('t', {});
    await stage.create({ refreshMs: 600_000 });
    await stage.untilMoment();
    const { id } = await source.admin.schemas.register({
      subject: 't-value',
      type: 'AVRO',
      text: '"int"',
    });
    await source.producer.send({ topic: 't', value: Uint8Array.of(0, 0, 0, 0, id, 2) });
    await stage.untilMoment();
    stage.separate();
    await mirrors.failover('old');
    expect(await target.admin.schemas.get({ id })).toMatchObject({ subject: 't-value' });
  }));

test('a topic whose records wait for their schemas comes into the moment over a slow link', () =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    for (const here of target.cluster.hosts)
      for (const there of source.cluster.hosts) {
        world.network.setDistance(here, there, 400);
        world.network.setDistance(there, here, 400);
      }
    const { id } = await source.admin.schemas.register({
      subject: 't-value',
      type: 'AVRO',
      text: '"int"',
    });
    await source.create('other', {});
    await stage.create();
    await world.sleep(20_000);
    await source.create('t', {});
    for (let round = 0; round < 120; round++) {
      await source.producer.send({ topic: 't', value: Uint8Array.of(0, 0, 0, 0, id, 2) });
      await world.sleep(500);
    }
    stage.separate();
    const copies = await stage.mirrors.failover('old');
    expect(copies.map(({ handover }) => handover.moment.isExact)).toEqual([true, true]);
  }));

test('a mirror of an older source hands out no low schema id, and its promotion asks for the flag', () =>
  mirrored(
    async (stage) => {
      const { source, target, mirrors } = stage;
      await source.create('t', {});
      await source.producer.send({ topic: 't', value: Uint8Array.of(0, 0, 0, 0, 1, 2) });
      await stage.create();
      const options = { execute: true, quietMs: 1 };
      await expect(mirrors.promote('old', options)).rejects.toThrow('--without-schemas');
      await mirrors.promote('old', { ...options, withoutSchemas: true });
      const { id } = await target.admin.schemas.register({
        subject: 'u-value',
        type: 'AVRO',
        text: '"int"',
      });
      expect(id).toBeGreaterThan(1_000_000);
    },
    { source: { 'metadata.version.max': '22' } },
  ));
