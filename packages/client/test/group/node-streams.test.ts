/** A group consumer as the source of Node.js streams: no commit passes what the destination has not finished. */
import { Duplex, PassThrough, Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { callbackify } from 'node:util';
import type { GroupConsumer } from '@relevo/client';
import { expect, test } from 'vitest';
import { groupScenario, upTo } from './group-world.ts';
import type { GroupWorld, Instance } from './group-world.ts';

type Consumer = GroupConsumer<string | null, string | null>;

/** A destination that takes 5 ms for each write, and fails at the record with this offset. */
function database({ sleep }: Instance, written: number[], failsAt = Infinity): Writable {
  const store = async ({ offset }: { offset: number }): Promise<void> => {
    await sleep(5);
    if (offset === failsAt) throw new Error('disk full');
    written.push(offset);
  };
  return new Writable({
    objectMode: true,
    write: (record: { offset: number }, _, done) => callbackify(store)(record, done),
  });
}

async function committed({ admin }: GroupWorld): Promise<number> {
  const { partitions } = await admin.admin.describeGroup('billing');
  return partitions.find(({ partition }) => partition === 0)?.offset ?? 0;
}

async function* passOn<Item>(items: AsyncIterable<Item>): AsyncGenerator<Item> {
  for await (const item of items) yield item;
}

test.for<[string, (consumer: Consumer, destination: Writable) => Promise<void>]>([
  ['stream()', (consumer, to) => pipeline(consumer.stream(), to)],
  ['the consumer itself', (consumer, to) => pipeline(consumer, to)],
  ['a generator', (consumer, to) => pipeline(consumer, passOn, to)],
  ['Readable.from', (consumer, to) => pipeline(Readable.from(consumer), to)],
  ['Readable.from of a generator', (consumer, to) => pipeline(Readable.from(passOn(consumer)), to)],
  ['Duplex.from', (consumer, to) => pipeline(Duplex.from(consumer), to)],
  ['ReadableStream.from', (consumer, to) => pipeline(ReadableStream.from(consumer), to)],
  ['batches()', (consumer, to) => pipeline(consumer.batches(), to)],
  ['Readable.from of batches()', (consumer, to) => pipeline(Readable.from(consumer.batches()), to)],
])('a pipeline from %s is refused while commits are automatic', ([, pipe]) =>
  groupScenario(async (scene) => {
    await scene.write(0, 100, 1);
    const a = await scene.instance('a');
    const piping = async (): Promise<void> => pipe(a.consumer, database(a, [], 40));
    await expect(scene.world.within('the end', 5_000, piping())).rejects.toThrow(
      'use consumer.writeTo',
    );
  })(),
);

test(
  'a loop at the end of a pipeline is only a loop',
  groupScenario(async (scene) => {
    await scene.write(0, 10, 1);
    const { consumer } = await scene.instance('a');
    await pipeline(consumer, async (records) => {
      for await (const { offset } of records) if (offset === 4) break;
    });
    expect(await committed(scene)).toBe(4);
  }),
);

test(
  'a stream commits only the offsets that it is given',
  groupScenario(async (scene) => {
    await scene.write(0, 10, 1);
    const { consumer } = await scene.instance('a', { autoCommit: false });
    for await (const { topic, partition, offset } of consumer.stream()) {
      if (offset < 4) continue;
      await expect(consumer.commit()).rejects.toThrow('call commit(offsets)');
      await consumer.commit([{ topic, partition, offset: 2 }]);
      break;
    }
    await consumer.closed;
    expect(await committed(scene)).toBe(2);
  }),
);

test(
  'writeTo commits nothing that a failed destination has not written, and its successor writes the rest',
  groupScenario(async (scene) => {
    await scene.write(0, 100, 1);
    const written: number[] = [];
    const a = await scene.instance('a');
    await expect(a.consumer.writeTo(database(a, written, 40))).rejects.toThrow(/^disk full$/);
    expect([written, await committed(scene)]).toEqual([upTo(40), 32]);

    const b = await scene.instance('b');
    const destination = database(b, written);
    const writing = b.consumer.writeTo(destination);
    await scene.world.until('all is written', () => written.includes(99), 30_000);
    await b.consumer.close();
    await writing;
    expect([new Set(written).size, await committed(scene)]).toEqual([100, 100]);
    expect(destination.writableFinished).toBe(true);
  }),
);

test.for([0, 10])('writeTo ends when its destination is destroyed, with %i records open', (count) =>
  groupScenario(async (scene) => {
    await scene.write(0, count, 1);
    const { consumer } = await scene.instance('a');
    const destination = new Writable({ objectMode: true, write: () => undefined });
    const writing = consumer.writeTo(destination);
    await scene.world.sleep(3_000);
    expect(destination.writableLength).toBe(count);
    destination.destroy(new Error('gone'));
    await expect(scene.world.within('the end', 1_000, writing)).rejects.toThrow('gone');
    expect(await committed(scene)).toBe(0);
  })(),
);

test(
  'writeTo refuses a destination whose callback does not mean that a record is finished',
  groupScenario(async (scene) => {
    const { consumer, client } = await scene.instance('a');
    await expect(consumer.writeTo(new PassThrough({ objectMode: true }))).rejects.toThrow('Duplex');
    await expect(consumer.writeTo(client.producer().stream())).rejects.toThrow('relevo.processor');
    await expect(consumer.writeTo(new Writable())).rejects.toThrow('object mode');
  }),
);
