/** The worker, with connectors and transforms in the user's own files. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringHeaders } from '@relevo/client';
import { RefusedError } from '@relevo/connect';
import { expect, test } from 'vitest';
import { until } from '../../lib/wait.ts';
import { connectStage } from './stage.ts';

const stage = connectStage();
writeFileSync(
  join(stage.directory, 'own.ts'),
  `export default ({ make }: { make: () => unknown }) => make();
   export const even = (record: any) => {
     if (record.value.n === 3) throw new Error('no threes');
     return record.value.n % 2 ? null : { ...record, value: { ...record.value, even: true } };
   };
   export const unwrap = (record: any) => ({ ...record, value: record.value.payload });
   export const forgetful = () => {};`,
);
const own = (connector) => ({ kind: './own.ts', make: () => connector });
const numbers = (length) => Array.from({ length }, (_, n) => n);
const records = (length) => numbers(length).map((n) => ({ key: `${n}`, value: `${n}` }));
const values = async (topic, count?) =>
  (await stage.read(topic, count)).map(({ value }) => String(value));

/** Counts up to `end`. `before` may wait or throw. */
const counter = (end, before = (_n): unknown => undefined) =>
  own({
    async *read(positions) {
      for (let n = positions.get('next') ?? 0; n < end; n++) {
        await before(n);
        yield {
          records: [{ value: `{"n":${n},"id":9007199254740993,"price":1.10}` }],
          positions: { next: n + 1 },
        };
      }
    },
  });
const counted = async (topic, count?) =>
  (await values(topic, count)).map((text) => JSON.parse(text).n);
const sinkOf = (open) => own({ convert: ({ value }) => Number(String(value)), open });

test('a source continues at its position after an error, and after a restart', async () => {
  const failing = new Set([10, 20]);
  const source = counter(
    30,
    (n) => failing.delete(n) && Promise.reject(new Error('no route with hunter2')),
  );
  const first = await stage.start({
    name: 'resumes',
    partitions: 1,
    source: { ...source, password: 'hunter2' },
  });
  await first.ended;
  await (
    await stage.start({ name: 'resumes', source: counter(50) })
  ).ended;
  expect(await counted('resumes')).toEqual(numbers(50));
  expect(first.statuses.at(-1)).toMatchObject({ state: 'done', records: 30 });
  expect((await values('resumes.connect-status')).join()).toContain('no route with ***');
  expect(stage.lines.join()).not.toContain('hunter2');
});

test('a second worker waits, and takes over when the first stops', async () => {
  const slowly = () => new Promise((resolve) => setTimeout(resolve, 5));
  const first = await stage.start({ name: 'standby', partitions: 1, source: counter(1e6, slowly) });
  await stage.read('standby', 5);
  const second = await stage.start({ name: 'standby', source: counter(1e6, slowly) });
  await until('both to join', async () => {
    const { members, state } = await stage.relevo.admin.describeGroup('standby.connect');
    return members.length === 2 && state === 'Stable';
  });
  await first.stop();
  expect(first.statuses.filter(({ state }) => state === 'stopped')).toHaveLength(1);
  const all = await counted('standby', (await stage.read('standby')).length + 20);
  expect(all).toEqual(numbers(all.length));
  await second.stop();
});

test('a transform maps, drops and refuses, and numbers keep their digits', async () => {
  const pipeline = {
    name: 'mapped',
    partitions: 1,
    source: counter(5),
    transform: './own.ts#even',
  };
  await expect((await stage.start(pipeline)).ended).rejects.toThrow(/no threes.*deadLetterTopic/);
  await (
    await stage.start({ ...pipeline, onError: { deadLetterTopic: 'unmapped' } })
  ).ended;
  expect(await values('mapped')).toEqual(
    [0, 2, 4].map((n) => `{"n":${n},"id":9007199254740993,"price":1.10,"even":true}`),
  );
  expect(await counted('unmapped')).toEqual([3]);
  const forgetful = await stage.start({
    ...pipeline,
    name: 'lost',
    transform: './own.ts#forgetful',
  });
  await expect(forgetful.ended).rejects.toThrow('must return a record');
  const onError = { deadLetterTopic: 'unwrapped' };
  await (
    await stage.start({ ...pipeline, name: 'wrapped', transform: './own.ts#unwrap', onError })
  ).ended;
  expect(await counted('unwrapped')).toEqual(numbers(5));
});

test('only the refused records of a batch become dead letters, once, although the target fails in between', async () => {
  await stage.write('mixed', records(100));
  const target = [];
  let next;
  let calls = 0;
  const write = async (rows, nextOffset) => {
    if (rows.length === 0 && calls++ === 0) throw new Error('down');
    if (rows.some((n) => n % 33 === 0)) throw new RefusedError('a multiple');
    target.push(...rows);
    next = nextOffset;
  };
  const sink = sinkOf(() => ({ offset: next, write }));
  const pipeline = {
    name: 'picky',
    topics: 'mixed',
    sink,
    onError: { deadLetterTopic: 'refused' },
  };
  await stage.start(pipeline);
  await until('the end', () => next === 100);
  expect(target).toEqual(numbers(100).filter((n) => n % 33 !== 0));
  const letters = (await stage.read('refused')).map(stringHeaders);
  expect(letters.map((each) => each['dead-letter.offset'])).toEqual(['0', '33', '66', '99']);
});

test("reading begins at the target's own offset, and a checkpoint reaches the next writer", async () => {
  await stage.write('restored', records(10));
  const [target, checkpoints] = [[], []];
  for (const [offset, length] of [
    [undefined, 10],
    [7, 13],
  ]) {
    const sink = sinkOf(({ checkpoint }) => {
      checkpoints.push(checkpoint);
      return {
        offset,
        write: async (rows) => target.push(...rows),
        checkpoint: async () => 'staged',
      };
    });
    const worker = await stage.start({ name: 'restored', topics: 'restored', sink });
    await until('the rows', () => target.length === length);
    await worker.stop();
  }
  expect(target).toEqual([...numbers(10), 7, 8, 9]);
  expect(checkpoints).toEqual(['', 'staged']);
});

test('workers share the partitions, and a hand-over repeats nothing', async () => {
  await stage.write('shared', records(100), 4);
  const targets = [[], []];
  const start = (target) =>
    stage.start({
      name: 'shared',
      topics: ['shared'],
      sink: sinkOf(() => ({ write: async (rows) => target.push(...rows) })),
    });
  await start(targets[0]);
  await until('the first rows', () => targets[0].length === 100);
  const second = await start(targets[1]);
  await until('the hand-over', () => second.statuses.length >= 2);
  await stage.write('shared', records(200).slice(100));
  await until('all rows', () => targets.flat().length >= 200);
  expect(targets.flat().sort((a, b) => a - b)).toEqual(numbers(200));
  expect(targets[1]).not.toEqual([]);
});

test('records that were deleted before a sink had them stop it', async () => {
  const target = [];
  const pipeline = {
    name: 'late',
    topics: 'trimmed',
    sink: sinkOf(() => ({ write: async (rows) => target.push(...rows) })),
  };
  await stage.write('trimmed', records(5));
  const first = await stage.start(pipeline);
  await until('the rows', () => target.length === 5);
  await first.stop();
  await stage.write('trimmed', records(5));
  await stage.relevo.admin.deleteRecords({ topic: 'trimmed', partitions: [0], before: 8 });
  await expect((await stage.start(pipeline)).ended).rejects.toThrow(
    'records that it needs are gone',
  );
  expect(target).toHaveLength(5);
});

test('a topic that is created again is read from its start', async () => {
  const target = [];
  const sink = sinkOf(() => ({ write: async (rows) => target.push(...rows) }));
  for (const count of [2, 4, 6]) {
    await stage.write('again', records(count));
    const worker = await stage.start({ name: 'again', topics: 'again', sink });
    await until('the last row', () => target.includes(count - 1));
    await worker.stop();
    expect(target.splice(0)).toEqual(numbers(count));
    await stage.relevo.admin.deleteTopic('again');
  }
});
