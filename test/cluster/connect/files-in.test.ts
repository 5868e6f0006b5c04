/** The file source. Most tests keep its positions themselves, to choose what happens between two batches. */
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { checkPipeline } from '@relevo/connect';
import { expect, onTestFinished, test } from 'vitest';
import { until } from '../../lib/wait.ts';
import { PREVIOUS_COMMIT, earlierVersion, hasCommit } from '../../upgrade/earlier-version.ts';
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
    at,
    source,
    connector,
    positions,
    records,
    append: (content, name = 'app.log') => fs.appendFileSync(at(name), content),
    warnings: () => stage.lines.filter((line) => line.includes(root)).join('\n'),
    /** A writer like the shell's `>`. */
    open: (name = 'app.log') => fs.openSync(at(name), 'w'),
    /** Makes it look as if nothing was written for this long. */
    age: (seconds, name = 'app.log') => fs.utimesSync(at(name), 0, Date.now() / 1000 - seconds),
    copyTruncate: (copy, name = 'app.log') => {
      fs.copyFileSync(at(name), at(copy));
      fs.truncateSync(at(name));
    },
    compress: (name) => {
      fs.writeFileSync(at(`${name}.gz`), gzipSync(fs.readFileSync(at(name))));
      fs.rmSync(at(name));
    },
    /** As logrotate does. */
    rotate: () => {
      for (const n of [3, 2, 1])
        if (fs.existsSync(at(`app.log.${n}`)))
          fs.renameSync(at(`app.log.${n}`), at(`app.log.${n + 1}`));
      fs.renameSync(at('app.log'), at('app.log.1'));
    },
    /** What a new worker reads. */
    once: async () => {
      const values: string[] = [];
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

test.each([
  ['app.20200707-183213.408507.log', 'rename'],
  ['app_20250520_1100.log', 'rename'],
  ['app__2026-01-31_00-00-00.log', 'copy'],
])('a rotation to %s repeats nothing, although the glob matches that name', async (name, how) => {
  const { append, at, copyTruncate, once } = folder();
  append('started\n');
  expect(await once()).toEqual(['started']);
  append('a\n');
  if (how === 'copy') copyTruncate(name);
  else fs.renameSync(at('app.log'), at(name));
  append('starting\nb\n');
  expect(await once()).toEqual(['a', 'starting', 'b']);
  expect(await once()).toEqual([]);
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

const amount = (id, value) => JSON.stringify({ id: `${id}`, amount: `${value}` });
const numbers = (from, to) => Array.from({ length: to - from }, (_, n) => `${from + n}`);
const linesOf = (values) => `${values.join('\n')}\n`;

test.runIf(process.platform === 'linux').each([
  ['csv', 'id,amount\n2,12', '345', amount(2, 12345)],
  ['jsonl', '{"n":12', '345}', '{"n":12345}'],
  ['lines', '12', '345', '12345'],
])(
  'a last line waits for as long as its writer has the file open: %s',
  async (format, start, rest, whole) => {
    const { open, age, follow, once, warnings } = folder({ format });
    const file = open();
    fs.writeSync(file, start);
    age(86_400);
    expect(await (await follow())()).toEqual([]);
    expect(await once()).toEqual([]);
    expect(warnings()).toContain('has the file open');
    fs.writeSync(file, rest);
    fs.closeSync(file);
    age(301);
    expect(await (await follow())()).toEqual([whole]);
  },
);

test('a row waits for a writer that opens the file for each piece, and longer once it has appended', async () => {
  const { append, age, follow } = folder({ format: 'csv' });
  const afterPause = async (piece, seconds) => (append(piece), age(seconds), (await follow())());
  expect(await afterPause('id,amo', 86_400)).toEqual([]);
  expect(await afterPause('unt\n2,12', 10)).toEqual([]);
  expect(await afterPause('345\n3,6', 200)).toEqual([amount(2, 12345)]);
  expect(await afterPause('7', 301)).toEqual([amount(3, 67)]);
});

test.each([
  ['csv', 'id,amount\n2,12', 31, amount(2, 12)],
  ['jsonl', '{"n":12}', 6, '{"n":12}'],
])('a finished file without a last line end arrives: %s', async (format, content, seconds, row) => {
  const { append, age, follow } = folder({ format });
  append(content);
  age(seconds);
  expect(await (await follow())()).toEqual([row]);
});

test('a row that goes on after it was sent is refused, and then sent whole', async () => {
  const { append, once } = folder({ format: 'csv' });
  append('id,amount\n2,12');
  await once();
  append('345\n3,4\n');
  expect(await once()).toEqual([
    expect.stringMatching(/line 2: .* cut short/),
    amount(2, 12345),
    amount(3, 4),
  ]);
});

test.each([
  ['its first row', 0, 1_000, []],
  ['its first row, and is longer', 0, 1_000, ['more']],
  ['the middle of many rows', 1_500, 3_000, []],
])('an overwritten file is sent again if it differs in %s', async (_, index, count, added) => {
  const { at, follow, once } = folder();
  const rows = numbers(0, count).map((row) => row.padEnd(500));
  const save = (mark) => {
    rows[index] = mark.padEnd(500);
    rows.push(...added);
    fs.writeFileSync(at('app.log'), linesOf(rows));
    fs.utimesSync(at('app.log'), 1, 1);
  };
  save('a');
  await once();
  save('b');
  expect(await once()).toEqual(rows);
  const next = await follow();
  expect(await next()).toEqual([]);
  save('c');
  expect(await next(rows.length)).toEqual(rows);
});

test.each([1, 4_097, 2 ** 40])(
  'a hole of %i bytes is skipped, and the header still holds',
  async (hole) => {
    const { open, at, once } = folder({ format: 'csv' });
    const file = open();
    fs.writeSync(file, 'id,amount\n1,2\n');
    await once();
    fs.truncateSync(at('app.log'));
    fs.writeSync(file, '3,4\n', hole);
    expect(await once()).toEqual([amount(3, 4)]);
    fs.writeSync(file, '5,6\n', hole + 4);
    fs.closeSync(file);
    expect(await once()).toEqual([amount(5, 6)]);
  },
);

test('a table whose header was truncated away before the first run needs its columns', async () => {
  const [plain, named] = [{}, { columns: ['id', 'amount'] }].map((more) =>
    folder({ format: 'csv', ...more }),
  );
  for (const { append } of [plain, named]) append('\0\0\0\x003,4\n');
  expect(await plain.once()).toEqual([expect.stringContaining('set "columns"')]);
  expect(await named.once()).toEqual([amount(3, 4)]);
});

test.each([
  ['goes on', '345\n', [amount(2, 12345)]],
  ['is saved anew', 'amount,id\n4,3\n', [amount(2, 12), '{"amount":"4","id":"3"}']],
])('a copy ends inside a row, and the truncated file %s', async (_, content, rows) => {
  const { append, copyTruncate, once } = folder({ format: 'csv' });
  append('id,amount\n1,2\n');
  await once();
  append('2,12');
  copyTruncate('app.log.1');
  append(content);
  expect(await once()).toEqual(rows);
});

test('a copy that lacks lines which were read is not sent again', async () => {
  const { append, at, once } = folder({ paths: 'app.log*' });
  append('1\n2\n');
  await once();
  fs.copyFileSync(at('app.log'), at('app.log.1'));
  append('3\n');
  expect(await once()).toEqual(['3']);
  fs.writeFileSync(at('app.log'), '4\n');
  expect(await once()).toEqual(['4']);
});

test('a large gzip file is read on from the middle, and older archives and other logs stay unread', async () => {
  const { append, rotate, compress, once, warnings } = folder({ paths: 'app.log' });
  const rows = numbers(0, 4_000).map((row) => row.padEnd(300));
  append(linesOf(rows.slice(0, 1_500)));
  append(gzipSync('older\n'), 'app.log.2.gz');
  await once();
  append(linesOf(rows.slice(1_500)));
  rotate();
  compress('app.log.1');
  append('other\n', 'app2.log');
  append('new\n');
  expect(await once()).toEqual([...rows.slice(1_500), 'new']);
  expect([await once(), warnings()]).toEqual([[], '']);
});

test('unread lines in an archive that is not gzip stop the pipeline until it is unpacked', async () => {
  const { append, at, once } = folder();
  append('1\n2\n');
  await once();
  append('packed', 'app.1.log.zip');
  fs.rmSync(at('app.log'));
  append('4\n');
  await expect(once()).rejects.toThrow(/Unpack \S+app.1.log.zip in place/);
  append('1\n2\n3\n', 'app.1.log');
  expect(await once()).toEqual(['3', '4']);
});

test.runIf(hasCommit(PREVIOUS_COMMIT))(
  'the positions of the previous version go on, and it can take over again',
  async () => {
    const earlier = earlierVersion(PREVIOUS_COMMIT);
    onTestFinished(() => earlier.remove());
    const { append, at, compress, copyTruncate, once, positions, source } = folder();
    const program = `
    import { create } from './packages/connect/dist/connectors/files/source.js';
    const [paths, stored] = JSON.parse(process.argv[1]);
    const source = create({ paths, follow: false }, { directory: '/', logger: { warn() {} } });
    const values = [];
    for await (const batch of source.read(new Map(Object.entries(stored)), new AbortController().signal)) {
      Object.assign(stored, batch.positions);
      values.push(...batch.records.map(({ value }) => Buffer.from(value).toString()));
    }
    console.log(JSON.stringify([values, stored]));`;
    const onceEarlier = () => {
      const given = JSON.stringify([source.paths, Object.fromEntries(positions)]);
      const command = ['--input-type=module', '--eval', program, given];
      const [values, stored] = JSON.parse(
        text(execFileSync(process.execPath, command, { cwd: earlier.folder })),
      );
      for (const [name, position] of Object.entries(stored)) positions.set(name, position);
      return values.sort();
    };
    const names = ['copied.log', 'kept.log', 'packed.log', 'renamed.log'];
    const appendAll = (n) => names.map((name) => (append(`${name} ${n}\n`, name), `${name} ${n}`));
    appendAll(0);
    for (const name of names) copyTruncate(`${name}.2`, name);
    compress('renamed.log.2');
    const first = [...appendAll(1), ...appendAll(2)].sort();
    expect(onceEarlier()).toEqual(first);
    const unread = appendAll(3);
    copyTruncate('copied.log.1', 'copied.log');
    for (const name of names.slice(2)) fs.renameSync(at(name), at(`${name}.1`));
    compress('packed.log.1');
    unread.push(...appendAll(4));
    expect((await once()).sort()).toEqual(unread.sort());
    expect(appendAll(5)).toEqual(onceEarlier());
    expect(appendAll(6)).toEqual((await once()).sort());
  },
);
