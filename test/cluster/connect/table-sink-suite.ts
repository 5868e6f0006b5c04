/** What all sinks for tables do. The tests place each record in its partition, and so decide which partition is ahead. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkPipeline } from '@relevo/connect';
import { DEBEZIUM_UNAVAILABLE_VALUE } from '@relevo/connect/changes';
import { expect } from 'vitest';

interface Target {
  /** Creates a table with `id` as its key, `email`, which is unique where that is possible, and `note`. */
  create(name: string, idType?: string): Promise<unknown>;
  rows(name: string): Promise<{ id: unknown; email?: string; note?: string }[]>;
  sink(name: string, settings?: object): object;
}

const envelope = (op, lsn, after = null, before = null, table = 'users') =>
  JSON.stringify({ before, after, op, source: { table, lsn } });
const keyed = (id, value) => ({ partition: id % 3, key: JSON.stringify({ id }), value });
export const put = (id, fields = {}, lsn = 1) => keyed(id, envelope('u', lsn, { id, ...fields }));
export const deletion = (id, before = {}) => [
  keyed(id, envelope('d', 1, null, { id, ...before })),
  keyed(id, null),
];
export const truncation = (partition, lsn) => ({ partition, value: envelope('t', lsn) });

/** Waits for the value, and fails at once if the worker stops. */
export const reaches = (worker, read, expected) =>
  Promise.race([expect.poll(read, { timeout: 60_000 }).toEqual(expected), worker.ended]);

export const defers = (worker) =>
  reaches(worker, () => worker.statuses.some(({ position }) => /deferred/.test(position)), true);

const columnOf = (target: Target, name, column) => async () =>
  (await target.rows(name)).sort((a, b) => Number(a.id) - Number(b.id)).map((row) => row[column]);

export function tableSinkTests(test, stage, target: Target) {
  const rows = (...ids) => ids.map((id) => put(id, { email: `e${id}` }, id));

  test('after the advice at a truncation, only the later rows are left, in every partition', async () => {
    await target.create('emptied');
    const ids = columnOf(target, 'emptied', 'id');
    await stage.write('emptied', rows(4, 5, 6, 10, 11), 3);
    const first = await stage.start(target.sink('emptied'));
    await reaches(first, ids, [4, 5, 6, 10, 11]);
    await stage.write('emptied', [truncation(0, 7), ...rows(9)]);
    const { message } = await first.ended.catch((error) => error);
    expect(message).toContain('"onTruncate: apply"');
    expect(message).not.toContain('deadLetterTopic');
    const document = target.sink('emptied', { onTruncate: 'apply' });
    const second = await stage.start(document);
    await reaches(second, ids, [9, 10, 11]);

    await stage.start(document);
    const many = Array.from({ length: 900 }, (_, at) => 100 + at);
    await stage.write('emptied', rows(12, 13, 14, ...many.filter((id) => id % 3 === 1)));
    await reaches(second, async () => (await ids()).at(-1), 997);
    const rest = rows(...many.filter((id) => id % 3 !== 1));
    await stage.write('emptied', [
      truncation(0, 20),
      truncation(2, 30),
      truncation(0, 40),
      ...rest,
    ]);
    await reaches(second, ids, many);
  });

  test('a first copy stops if the start of its log is gone, until it is told to go on', async () => {
    await target.create('headless');
    const ids = columnOf(target, 'headless', 'id');
    await stage.write('headless', rows(0, 1, 2, 3, 4, 5), 3);
    await stage.relevo.admin.deleteRecords({ topic: 'headless', before: 1 });
    await stage.relevo.admin.deleteRecords({ topic: 'headless', partitions: [2], before: 2 });
    const start = () => stage.start(target.sink('headless'));
    await expect((await start()).ended).rejects.toThrow('would lack rows');
    await stage.follow(await (await start()).ended.catch((error) => error));
    const worker = await start();
    await reaches(worker, ids, [3, 4]);
    await worker.stop();
    await stage.write('headless', rows(8));
    await reaches(await start(), ids, [3, 4, 8]);
  });

  test.each(['jsonl', 'data'])(
    "the name of a .%s file is no row's key, but a user's own key is",
    async (extension) => {
      const name = `lines_${extension}`;
      await target.create(name, 'text');
      writeFileSync(join(stage.directory, `rows.${extension}`), '{"email":"a"}\n{"email":"b"}\n');
      const source = { kind: 'files', paths: `rows.${extension}`, format: 'jsonl', follow: false };
      await (
        await stage.start({ name: `${name}-in`, topic: name, partitions: 1, source })
      ).ended;
      const { findings } = await checkPipeline(
        stage.relevo,
        await stage.pipeline(target.sink(name)),
      );
      expect(findings).toContainEqual({
        level: 'failed',
        text: expect.stringContaining("a file's name"),
      });
      await stage.write(name, [{ key: 'site:/index.html', value: '{"email":"c"}' }]);
      const worker = await stage.start({
        ...target.sink(name),
        onError: { deadLetterTopic: `${name}-refused` },
      });
      await reaches(worker, columnOf(target, name, 'id'), ['site:/index.html']);
      expect(await stage.read(`${name}-refused`)).toHaveLength(2);
    },
  );
}

/** The table `wide` has the key (email, id). */
export async function expectWiderKeyToWork(stage, target: Target) {
  const emails = columnOf(target, 'wide', 'email');
  const [removal, tombstone] = deletion(2, { email: 'b' });
  const move = keyed(3, envelope('u', 1, { id: 3, email: 'new' }, { id: 3, email: 'c' }));
  const insert = (id, email) => keyed(id, envelope('c', 1, { id, email }));
  const inserts = ['a', 'b', 'c'].map((email, at) => insert(at + 1, email));
  await stage.write(
    'wide',
    [...inserts, ...deletion(1, { email: 'a' }), move, insert(5, 'e'), removal],
    3,
  );
  const first = await stage.start(target.sink('wide'));
  await reaches(first, emails, ['new', 'e']);
  await first.stop();
  await stage.write('wide', [tombstone, insert(8, 'h')]);
  const second = await stage.start(target.sink('wide'));
  await reaches(second, emails, ['new', 'e', 'h']);
  await stage.write('wide', deletion(8, { email: null }));
  await expect(second.ended).rejects.toThrow('REPLICA IDENTITY FULL');

  // Without "before", an update of the email would add a second row for the id.
  await stage.write('wide-updates', [put(5, { email: 'changed' })], 3);
  const updates = { ...target.sink('wide'), name: 'wide-updates', topics: 'wide-updates' };
  const third = await stage.start(updates);
  await expect(reaches(third, async () => (await emails()).length, 4)).rejects.toThrow(
    /old row behind.*REPLICA IDENTITY FULL.*transform/,
  );
  expect(await emails()).toEqual(['new', 'e', 'h']);
}

export function uniqueIndexTests(test, stage, target: Target) {
  async function begin(name, emails, document = target.sink(name)) {
    await target.create(name);
    await stage.write(
      name,
      emails.map((email, id) => put(id, { email, note: `n${id}` })),
      3,
    );
    const worker = await stage.start(document);
    const read = columnOf(target, name, 'email');
    await reaches(worker, read, emails);
    return { worker, read };
  }

  test('a row waits for the deletion that frees its unique value, also through a restart', async () => {
    const { worker, read } = await begin('again', ['a']);
    await stage.write('again', [put(1, { email: 'a', note: 'old' }), put(4, { email: 'b' })]);
    await reaches(worker, read, ['a', 'b']);
    await worker.stop();
    await stage.write('again', [
      put(1, { email: DEBEZIUM_UNAVAILABLE_VALUE, note: 'new' }),
      ...deletion(0),
    ]);
    const next = await stage.start(target.sink('again'));
    await reaches(next, async () => (await target.rows('again')).find(({ id }) => id === 1), {
      id: 1,
      email: 'a',
      note: 'new',
    });
    expect(await columnOf(target, 'again', 'id')()).toEqual([1, 4]);
  });

  test('rows exchange unique values without one in between, and keep their other columns', async () => {
    const emails = Array.from({ length: 60 }, (_, id) => `e${id}`);
    const { worker, read } = await begin('cycle', emails);
    // By 30, pairs swap within their partition. By 31, all rows form one cycle through the partitions.
    for (const shift of [30, 31]) {
      const shifted = emails.map((_, id) => emails[(id + shift) % 60]);
      await stage.write(
        'cycle',
        shifted.map((email, id) => put(id, { email, note: DEBEZIUM_UNAVAILABLE_VALUE })),
      );
      await reaches(worker, read, shifted);
    }
    expect(await columnOf(target, 'cycle', 'note')()).toEqual(emails.map((_, id) => `n${id}`));
  });

  test('a true duplicate follows onError in the end, and takes no valid row with it', async () => {
    const document = target.sink('twice', { conflictTimeout: '300ms' });
    const { worker, read } = await begin('twice', ['a', 'b', 'c', 'd'], document);
    await worker.stop();
    const duplicates = [put(2, { email: 'd' }), put(5, { email: 'd' })];
    await stage.write('twice', [
      put(0, { email: 'b' }),
      put(1, { email: 'a' }),
      put(5, { email: 'f' }),
      ...duplicates,
    ]);
    await expect((await stage.start(document)).ended).rejects.toThrow(
      /twice-2 was refused: .*duplicate key/,
    );
    const last = await stage.start({ ...document, onError: { deadLetterTopic: 'twice-refused' } });
    await reaches(last, read, ['b', 'a', 'c', 'd', 'f']);
    const letters = await stage.read('twice-refused', 2);
    expect(letters.map(({ value }) => String(value))).toEqual(duplicates.map(({ value }) => value));
  });
}

export function postgresTarget(sql, sink) {
  const target = {
    create: (name, idType = 'int') =>
      sql(`CREATE TABLE ${name} (id ${idType} PRIMARY KEY, email text NOT NULL UNIQUE, note text)`),
    rows: (name) => sql(`SELECT * FROM ${name}`),
    sink,
  };
  const textOf = (name) => async () =>
    (await sql(`SELECT t::text FROM ${name} t ORDER BY id`)).map(({ t }) => t).join('');

  return { target, textOf };
}
