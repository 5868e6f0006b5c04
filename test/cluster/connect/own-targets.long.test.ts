/** Edits that only warn: of URLs, folders, custom connectors, and added topics. */
import { existsSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { startReceiver } from '../../lib/servers/http.ts';
import { expectRefusal, findingsOf, writeRows } from './edited-sink-suite.ts';
import { connectStage } from './stage.ts';
import { reaches } from './table-sink-suite.ts';

const stage = connectStage();
const server = await startReceiver(stage.directory);
afterAll(server.kill);

const hook = (name, path, topics: string | string[] = name) => ({
  name,
  topics,
  sink: { kind: 'http', url: server.url + path },
});
/** Leaves out the HEAD request of `check`. */
const received = (path) => () =>
  server.requests().filter(({ method, url }) => method === 'POST' && url === path).length;
const logged = (pattern) => () => stage.lines.some((line) => pattern.test(line));
const storedBy = async (name) =>
  (await stage.read(`${name}.connect-status`)).map(({ value }) => String(value)).join();
async function runUntil(document, read, expected) {
  const worker = await stage.start(document);
  await reaches(worker, read, expected);
  await worker.stop();
}

test('a worker with another URL warns, and stands by until the first one stops', async () => {
  await writeRows(stage, 'hook', 0, 4);
  const first = await stage.start(hook('hook', '/a'));
  await reaches(first, received('/a'), 4);
  const edited = hook('hook', '/hunter2');
  expect(await findingsOf(stage, edited, 'warning')).toMatch(/writes the URL http.* in place of/);
  const second = await stage.start(edited);
  await reaches(second, logged(/stands by.*"hook"/), true);
  await writeRows(stage, 'hook', 4, 20);
  await reaches(first, received('/a'), 20);
  await first.stop();
  await writeRows(stage, 'hook', 20, 22);
  await reaches(second, received('/hunter2'), 2);
  expect(logged(/targets have changed.*"hook"/)()).toBe(true);
  expect(await storedBy('hook')).not.toContain('hunter2');
});

test('an added topic warns and is read at once, but a replaced one is refused', async () => {
  for (const topic of ['one', 'two', 'three']) await writeRows(stage, topic, 0, 2);
  const first = await stage.start(hook('grows', '/grows', 'one'));
  await reaches(first, received('/grows'), 2);
  await runUntil(hook('grows', '/grows', ['one', 'two']), received('/grows'), 4);
  expect(logged(/also reads the topic two/)()).toBe(true);
  await first.stop();
  await expectRefusal(stage, hook('grows', '/grows', 'three'), /reads the topic three in place/);
});

test('other folders warn, in a sink and in a source', async () => {
  const archive = (path) => ({
    name: 'archive',
    topics: 'lines',
    sink: { kind: 'files', path, maxAge: '100ms' },
  });
  const hasFiles = (path) => () =>
    existsSync(join(stage.directory, path, 'lines')) &&
    readdirSync(join(stage.directory, path, 'lines')).length > 0;
  for (const name of ['a', 'b']) {
    writeFileSync(join(stage.directory, `${name}.log`), `${name}\n`);
    const source = { kind: 'files', paths: `${name}.log`, follow: false };
    await (
      await stage.start({ name: 'lines', source })
    ).ended;
    await runUntil(archive(name), hasFiles(name), true);
  }
  expect(logged(/reads the path b.log in place of the path a.log/)()).toBe(true);
  expect(logged(/writes the path \S+\/b in place of the path \S+\/a/)()).toBe(true);
});

test("a custom connector's setting warns, its password does not, and neither is stored", async () => {
  writeFileSync(
    join(stage.directory, 'own.ts'),
    `import { appendFile } from 'node:fs/promises';
     export default ({ file }, { directory }) => ({
       targets: 'its own business',
       convert: () => '.',
       open: () => ({ write: (rows) => appendFile(directory + '/' + file, rows.join('')) }),
     });`,
  );
  const own = (file, password) => ({
    name: 'own',
    topics: 'own',
    sink: { kind: './own.ts', file, password },
  });
  const written = (file) => () => readFileSync(join(stage.directory, file), 'utf8');
  await writeRows(stage, 'own', 0, 2);
  await runUntil(own('first.txt', 'hunter2'), written('first.txt'), '..');
  expect(await findingsOf(stage, own('first.txt', 'hunter3'), 'warning')).not.toContain('targets');
  await writeRows(stage, 'own', 2, 3);
  await runUntil(own('second.txt', 'hunter3'), written('second.txt'), '.');
  expect(logged(/targets have changed: it writes with the setting file/)()).toBe(true);
  expect(await storedBy('own')).not.toMatch(/hunter|\.txt/);
});

test('of two custom connectors with one name and other settings, the later one stands by', async () => {
  writeFileSync(
    join(stage.directory, 'twin.mjs'),
    'export default ({ add }) => ({ convert: () => 1, open: () => ({ write: (rows) => add(rows.length) }) });',
  );
  const counts = { a: 0, b: 0 };
  const twin = (database, password) => ({
    name: 'twin',
    topics: 'twin',
    sink: {
      kind: './twin.mjs',
      url: `db://me:${password}@localhost/${database}?user=app@corp`,
      add: (count) => void (counts[database] += count),
    },
  });
  await writeRows(stage, 'twin', 0, 40);
  const first = await stage.start(twin('a', 'hunter2'));
  await reaches(first, () => counts, { a: 40, b: 0 });
  expect(await findingsOf(stage, twin('a', 'hunter3'), 'warning')).not.toMatch(/targets|stands by/);
  expect(await findingsOf(stage, twin('b', 'hunter2'), 'warning')).toContain('stands by');
  const second = await stage.start(twin('b', 'hunter2'));
  await reaches(second, logged(/stands by.*"twin"/), true);
  await writeRows(stage, 'twin', 40, 80);
  await reaches(first, () => counts, { a: 80, b: 0 });
  await first.stop();
  await writeRows(stage, 'twin', 80, 84);
  await reaches(second, () => counts, { a: 80, b: 4 });
  expect((await storedBy('twin')) + stage.lines.join()).not.toMatch(/hunter[23]@/);
});
