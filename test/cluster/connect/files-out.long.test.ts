/** The file sink on a local folder, with its formats and its comparison. */
import { copyFileSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { DuckDb } from '../../lib/duckdb.ts';
import { filesIn, localStore } from '../../lib/servers/file-store.ts';
import { until } from '../../lib/wait.ts';
import { deliver, fileSinkSuite, verify } from './file-sink-suite.ts';
import { connectStage } from './stage.ts';

const stage = connectStage();
const store = localStore(stage.directory);
const pipelineOf = (name, settings) => ({
  name,
  topics: name,
  sink: { ...store.sink('out'), ...settings },
});
const filesOf = (topic) => filesIn(join(stage.directory, 'out', topic));
const NOW = Date.now();

fileSinkSuite(stage, () => store);

test.each([
  ['jsonl', {}, "value->>'id'"],
  ['parquet', { columns: { id: 'int64', ok: 'boolean', price: 'string', x: 'double' } }, 'id'],
])('DuckDB reads %s without loss', async (format, settings, id) => {
  const value = '{"id":9007199254740993,\n"price":1.10,"ok":true,"x":"0.5"}';
  await stage.write(format, [
    { key: 'ä', value, headers: { h: 'v' }, timestamp: NOW },
    { key: Buffer.of(0xff), value: null, timestamp: NOW - 86_400_000 },
  ]);
  const pipeline = pipelineOf(format, { format, ...settings });
  await deliver(stage, pipeline, 2);
  const db = await DuckDb.open();
  onTestFinished(() => db.close());
  const rows = await db.query(`
    SELECT key, key_base64, ${id} AS id, headers::JSON->>'$[0].value' AS header,
      epoch_ms(timestamp::TIMESTAMP) - ${NOW} AS ms, date = timestamp::DATE AS filed
    FROM '${stage.directory}/out/**/${format}/*/*.${format}' ORDER BY "offset"`);
  expect(rows.map(Object.values)).toEqual([
    ['ä', null, '9007199254740993', 'v', '0', true],
    [null, '/w==', null, null, '-86400000', true],
  ]);
  expect(await verify(stage, pipeline)).toMatchObject({ counts: { equal: 2 }, differences: [] });
});

test('files are closed by size, and the last one by age', async () => {
  await stage.write('closed', Array(25).fill({ value: 'x'.repeat(99) }));
  await stage.start(
    pipelineOf('closed', { format: 'lines', folders: '', maxSize: 1000, maxAge: '1s' }),
  );
  await until('three files', () => filesOf('closed').length === 3);
  expect(filesOf('closed').map((file) => statSync(file).size)).toEqual([1000, 1000, 500]);
});

test('other users cannot read the files, also when the worker runs in an application', async () => {
  await stage.write('private', [{ value: 'a' }]);
  await deliver(stage, pipelineOf('private', { format: 'lines' }), 1);
  const paths = [join(stage.directory, 'out', 'private'), ...filesOf('private')];
  expect(paths.map((path) => statSync(path).mode & 0o007)).toEqual([0, 0]);
});

test('files that are committed but cannot be published appear with the next worker', async () => {
  await stage.write('blocked', [{ value: 'a' }]);
  const pipeline = pipelineOf('blocked', { path: '.', maxAge: 1 });
  const obstacle = join(stage.directory, 'blocked');
  writeFileSync(obstacle, '');
  await expect((await stage.start(pipeline)).ended).rejects.toThrow('must be a folder');
  rmSync(obstacle);
  await stage.start(pipeline);
  await until('the file', () => filesIn(obstacle).length === 1);
});

test.each(['jsonl', 'lines'])('verify names what differs in %s', async (format) => {
  const name = `damaged-${format}`;
  await stage.write(
    name,
    [0, 1, 2, 3, 0].map((n) => ({ value: `v${n}`, timestamp: NOW - n * 86_400_000 })),
  );
  const pipeline = pipelineOf(name, { format });
  await deliver(stage, pipeline, 5);
  const [longer, copied, lost, changed] = filesOf(name);
  writeFileSync(changed, readFileSync(changed, 'utf8').replace('v0', 'v9'));
  rmSync(lost);
  copyFileSync(copied, copied.replace(/\.\w+$/, '-copy$&'));
  writeFileSync(longer, 'more\n', { flag: 'a' });
  const { differences } = await verify(stage, pipeline);
  expect(differences.map(({ kind, what }) => `${kind} ${what}`)).toEqual(
    [
      /^different.*offset 0.*row 1/,
      /^missing.*offset 1/,
      /^duplicate.*offset 2/,
      /^extra.*row 2/,
    ].map((each) => expect.stringMatching(each)),
  );
  await stage.relevo.admin.deleteRecords({ topic: name, partitions: [0], before: 4 });
  expect((await verify(stage, pipeline)).differences).toEqual([]);
});

test.each([
  [{ folders: '../{day}' }, '', 'folders: use'],
  [{ folders: '{week}' }, '', 'folders: use'],
  [{ columns: { a: 'string' } }, '', 'needs "format: parquet"'],
  [{ format: 'parquet', columns: { Key: 'string' } }, '', 'every file has'],
  [
    { format: 'parquet', columns: { a: 'int64' } },
    '{"a":9223372036854775808}',
    'not of type int64',
  ],
  [{ format: 'lines' }, 'a\nb', 'is not a line'],
])('refuses %j', async (settings, value, message) => {
  const converted = stage
    .pipeline(pipelineOf('bad', settings))
    .then(({ connector }) => connector.convert({ timestamp: 0, value: Buffer.from(value) }));
  await expect(converted).rejects.toThrow(message);
});
