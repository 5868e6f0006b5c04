/** The file source. Most tests keep its positions themselves, to choose what happens between two batches. */
import * as fs from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { checkPipeline } from '@relevo/connect';
import { expect, onTestFinished, test } from 'vitest';
import { until } from '../../lib/wait.ts';
import { connectStage } from './stage.ts';

const stage = connectStage();
const { signal } = new AbortController();
const text = (value) => Buffer.from(value).toString();
const utf16 = (content) => Buffer.from(content, 'utf16le');

function folder(settings = {}) {
  const root = fs.mkdtempSync(join(stage.directory, 'in-'));
  const at = (name) => join(root, name);
  const [positions, records] = [new Map(), []];
  const source = { kind: 'files', ...settings, paths: at(settings.paths ?? '*.log') };
  const connector = async (follow) =>
    (await stage.pipeline({ name: 'in', source: { ...source, follow } })).connector;
  const commit = (batch) => {
    for (const [name, position] of Object.entries(batch.positions)) {
      if (position === null) positions.delete(name);
      else positions.set(name, JSON.parse(JSON.stringify(position)));
    }
    records.push(...batch.records);
    return batch.records.map(({ value, error }) => error?.replace(/^.*?, /, '') ?? text(value));
  };
  return {
    ...{ at, source, connector, positions, records },
    append: (content, name = 'app.log') => fs.appendFileSync(at(name), content),
    warnings: () => stage.lines.filter((line) => line.includes(root)).join('\n'),
    /** As logrotate does. */
    rotate: () => {
      for (const n of [3, 2, 1])
        if (fs.existsSync(at(`app.log.${n}`)))
          fs.renameSync(at(`app.log.${n}`), at(`app.log.${n + 1}`));
      fs.renameSync(at('app.log'), at('app.log.1'));
    },
    /** What a new worker reads. */
    once: async () => {
      const values = [];
      for await (const batch of (await connector(false)).read(positions, signal))
        values.push(...commit(batch));
      return values;
    },
    /** Each call of the result reads until the source is idle, and has given `count` records. */
    follow: async () => {
      const batches = (await connector(true)).read(positions, signal);
      onTestFinished(() => batches.return());
      return async (count = 0) => {
        const values = [];
        await until(`${count} records`, async () => {
          const { value: batch } = await batches.next();
          return values.push(...commit(batch)) >= count && batch.position === undefined;
        });
        return values;
      };
    },
  };
}

test('an import ends, keeps the order of each file, and sends only new lines the next time', async () => {
  const { append, source, at } = folder({ follow: false });
  const lines = Array.from({ length: 3_000 }, (_, n) => `${n}`.padEnd(50, 'é'));
  for (const part of [lines.slice(0, -1), lines.slice(-1)]) {
    for (const name of ['a.log', 'b.log']) append(`${part.join('\n')}\n`, name);
    await (
      await stage.start({ name: 'import', partitions: 3, source })
    ).ended;
  }
  const records = await stage.read('import');
  for (const name of ['a.log', 'b.log']) {
    const own = records.filter(({ key }) => text(key) === `${hostname()}:${at(name)}`);
    expect(own.map(({ value }) => text(value))).toEqual(lines);
  }
});

test.each(['*.log', 'app.log*'])(
  'rotations without a worker keep lines, order and key: %s',
  async (paths) => {
    const { append, rotate, once, records, warnings } = folder({ paths });
    append('1\n');
    expect(await once()).toEqual(['1']);
    for (const line of ['2', '3\n', '4\n']) {
      append(line);
      rotate();
    }
    append('5\n');
    append('not ours\n', 'other.log.1');
    expect(await once()).toEqual(['2', '3', '4', '5']);
    expect(await once()).toEqual([]);
    expect(new Set(records.map(({ key }) => text(key))).size).toBe(1);
    expect(warnings()).toBe('');
  },
);

test('a file is read on after any rename, and after its deletion', async () => {
  const { append, at, follow, once, positions } = folder({ flushAfter: 50 });
  append('1\n');
  await once();
  fs.renameSync(at('app.log'), at('old'));
  append('2\n');
  const next = await follow();
  expect(await next()).toEqual(['2']);
  append('late\nlast', 'old');
  fs.rmSync(at('old'));
  append('3\n');
  expect(await next(3)).toEqual(['late', 'last', '3']);
  expect(await next()).toEqual([]);
  expect(positions.size).toBe(1);
});

test('a writer that stays with the renamed file does not hold up the new one', async () => {
  const { append, rotate, follow } = folder({ entryStart: '.', flushAfter: 100 });
  append('old\n');
  const next = await follow();
  await next();
  rotate();
  append('new\n');
  const values = [];
  for (let round = 0; round < 10 && !values.includes('new'); round++) {
    append('old\n', 'app.log.1');
    values.push(...(await next()));
  }
  expect(values).toContain('new');
});

test('rotations behind a symbolic link are found', async () => {
  const [real, linked] = [folder(), folder()];
  real.append('1\n');
  fs.symlinkSync(real.at('app.log'), linked.at('link.log'));
  await linked.once();
  for (const line of ['2\n', '3\n']) {
    real.rotate();
    real.append(line);
  }
  expect(await linked.once()).toEqual(['2', '3']);
});

test.each([
  ['its time of birth', 1, 'same'],
  ['its content', 0, 'else'],
])('a new file with the inode of a deleted one shows by %s', async (_, bornMs, first) => {
  const { append, at, once, positions, warnings } = folder();
  append('same\n');
  await once();
  fs.writeFileSync(at('app.log'), `${first}\nmore\n`);
  for (const position of positions.values()) position.bornMs = bornMs;
  expect(await once()).toEqual([first, 'more']);
  expect(warnings()).toContain('has gone');
});

test.each(['x', 'longer than before'])('a truncation is reported: %s', async (line) => {
  const { append, at, follow, warnings } = folder();
  append('first\n');
  const next = await follow();
  await next();
  fs.copyFileSync(at('app.log'), at('app.log.1'));
  fs.writeFileSync(at('app.log'), `${line}\n`);
  expect(await next()).toEqual([line]);
  expect(warnings()).toContain('truncated');
});

test('half a line waits for its end, and an entry for the next one', async () => {
  const { append, follow, once } = folder({ entryStart: '^\\d', flushAfter: '1h' });
  append('1 error\n  at a\n  at');
  const next = await follow();
  expect(await next()).toEqual([]);
  append(' b\n2 error\n');
  expect(await next()).toEqual(['1 error\n  at a\n  at b']);
  append('  at c\n');
  expect(await once()).toEqual(['2 error\n  at c']);
});

test('a line without an end is sent after a pause, and reported if it goes on', async () => {
  const { append, follow, warnings } = folder({ lineEndTimeout: 10 });
  const next = await follow();
  append('a');
  expect(await next(1)).toEqual(['a']);
  append('\r\nb');
  expect(await next(1)).toEqual(['b']);
  expect(warnings()).not.toContain('two records');
  append('c\n');
  expect(await next()).toEqual(['c']);
  expect(warnings()).toContain('two records');
});

const CSV = 'id,note\n007,"a ""b""\n5 €"\n9007199254740993,5" Köln\n';
const ROWS = [
  { id: '007', note: 'a "b"\n5 €' },
  { id: '9007199254740993', note: '5" Köln' },
].map((row) => JSON.stringify(row));

test.each([
  ['clean', CSV, {}],
  ['a byte order mark and CRLF', `\uFEFF${CSV.replaceAll('\n', '\r\n')}`, {}],
  ['CR', CSV.replaceAll('\n', '\r'), {}],
  ['UTF-16 with tabs', utf16(`\uFEFF${CSV.replaceAll(',', '\t')}`), {}],
  ['big-endian UTF-16 without a mark', utf16(CSV).swap16(), {}],
  ['semicolons, and no last line end', CSV.replaceAll(',', ';').trim(), {}],
  ['sep=, and empty rows', `sep=:\n\n${CSV.replaceAll(',', ':')}:\n`, {}],
  ['spaces after commas', CSV.replaceAll(',', ', '), {}],
  ['a title', `Orders\n${CSV}`, { skipLines: 1 }],
  ['no header', CSV.slice(8), { columns: ['id', 'note'] }],
  ['windows-1252', Buffer.from(CSV.replace('€', '\x80'), 'latin1'), { encoding: 'windows-1252' }],
])('CSV: %s', async (_, content, settings) => {
  const { append, once } = folder({ format: 'csv', paths: 'orders (1).csv', ...settings });
  append(content, 'orders (1).csv');
  expect(await once()).toEqual(ROWS);
});

test('rows may cross chunks, and a new worker knows header and encoding', async () => {
  const { append, once } = folder({ format: 'csv', maxEntrySize: 1025 });
  append(utf16(`\uFEFF${CSV}`));
  await once();
  append(utf16(`${CSV.slice(8).repeat(100)}short\n`.replaceAll('\n', '\r\n')));
  expect(await once()).toEqual([
    ...Array(100).fill(ROWS).flat(),
    expect.stringContaining('line 305:'),
  ]);
});

test.each([
  ['lines', '\uFEFFa\r\n\nb', ['a', '', 'b']],
  ['lines', `${'x'.repeat(1500)}\nb\n`, [/line 1.*maxEntrySize/, /line 1.*maxEntrySize/, 'b']],
  ['jsonl', '{"n":1.10}\r\n\n{no\n[]', ['{"n":1.10}', /line 3: it is not JSON/, '[]']],
  [
    'csv',
    'a,b\n1\n1,2,3\n"1"x,2\n"1',
    [/2:.*1 of 2/, /3:.*no name/, /4:.*quote/, /5:.*not closed/],
  ],
  ['csv', 'a,a\n1,2\n', [/two columns/]],
  ['csv', Buffer.from('a\nö\n', 'latin1'), [/set "encoding"/]],
])('odd input %#, as %s', async (format, content, expected) => {
  const { append, once } = folder({ format, maxEntrySize: '1KiB' });
  append(content);
  expect(await once()).toEqual(
    expected.map((each) => (each instanceof RegExp ? expect.stringMatching(each) : each)),
  );
});

test('check and sample say what there is', async () => {
  const { append, connector } = folder({ paths: '*', exclude: '*.zip' });
  const source = await connector(false);
  await expect(source.check(signal)).rejects.toThrow('no file matches');
  append('1\n2\n3\n');
  append('x', 'excluded.zip');
  expect(await source.check(signal)).toEqual(['readable files: 1, with 6 bytes']);
  expect((await source.sample(2, signal)).map(({ value }) => text(value))).toEqual(['1', '2']);
  append('x', 'old.gz');
  await expect(source.check(signal)).rejects.toThrow(/compressed.*exclude/);
  await expect(folder({ entryStart: '(' }).once()).rejects.toThrow('entryStart: use a regular');
  await expect(folder({ delimiter: ';' }).once()).rejects.toThrow('needs "format: csv"');
});

test.each([
  ['Article;Price, EUR, net\nA;1,50\n', '{"Article":"A","Price, EUR, net":"1,50"}'],
  ['a;b,c\n1;2,5\n', '{"a":"1","b,c":"2,5"}'],
  [',a\n0,2\n', '{"column1":"0","a":"2"}'],
])('CSV with an odd heading: %j', async (content, row) => {
  const { append, once } = folder({ format: 'csv' });
  append(content);
  expect(await once()).toEqual([row]);
});

test('a file that was rotated and compressed while no worker ran is named', async () => {
  const { append, rotate, once, warnings, at } = folder();
  append('old', 'app.log.9.gz');
  fs.utimesSync(at('app.log.9.gz'), 1, 1);
  append('1\n');
  await once();
  rotate();
  append('2\n');
  rotate();
  fs.renameSync(at('app.log.1'), at('app.log.1.gz'));
  append('3\n');
  expect(await once()).toEqual(['3']);
  expect(warnings().match(/app\.log\.\d\.gz/g)).toEqual(['app.log.1.gz']);
});

test('check warns if there is no file to follow yet', async () => {
  const pipeline = await stage.pipeline({ name: 'empty', source: folder().source });
  const { ok, findings } = await checkPipeline(stage.relevo, pipeline);
  expect([ok, findings[0]]).toEqual([
    true,
    { level: 'warning', text: expect.stringContaining('no file matches') },
  ]);
});

// A link to itself cannot be read even by root.
test.each(['loop', 'l*', 'loop/*.log', 'loop/app.log', '*/app.log', '**/*.log'])(
  'what cannot be listed for %s is an error, unless it is excluded',
  async (paths) => {
    const [plain, excluding] = [folder({ paths }), folder({ paths, exclude: 'loop**' })];
    for (const { at } of [plain, excluding]) fs.symlinkSync('loop', at('loop'));
    await expect(plain.once()).rejects.toThrow(/cannot read .*loop.*ELOOP/);
    await expect(excluding.once()).rejects.toThrow('no file matches');
  },
);

test('a folder that cannot be read for a while gets one warning, and keeps its positions', async () => {
  const { at, append, once, follow, warnings } = folder({ paths: 'logs/*.log' });
  fs.mkdirSync(at('logs'));
  fs.symlinkSync('unrelated', at('logs/unrelated'));
  append('1\n', 'logs/app.log');
  await once();
  append('2\n', 'logs/app.log');
  fs.renameSync(at('logs'), at('away'));
  fs.symlinkSync('logs', at('logs'));
  const next = await follow();
  expect([await next(), await next()]).toEqual([[], []]);
  fs.unlinkSync(at('logs'));
  fs.renameSync(at('away'), at('logs'));
  expect(await next(1)).toEqual(['2']);
  expect(warnings()).toMatch(/^cannot read .*logs \(ELOOP.*$/);
});
