import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createPipeline, loadPipelines, pipelineTemplate } from '@relevo/connect';
import { SINK_KINDS, SOURCE_KINDS } from '../src/pipeline/kinds.ts';
import { pipelineWorkerMemberName } from '../src/targets/review.ts';
import { buildSync } from 'esbuild';
import { afterAll, expect, test } from 'vitest';

const directory = mkdtempSync(join(tmpdir(), 'relevo-pipeline-'));
afterAll(() => rmSync(directory, { recursive: true }));
writeFileSync(join(directory, 'saved'), '\uFEFFhunter2\r\n');
writeFileSync(
  join(directory, 'own.cjs'),
  `exports.source = (settings) => ({ settings, read() {} });
   exports.sink = () => ({ convert() {}, open() {} });
   exports.careless = (settings) => { throw new Error(JSON.stringify(settings)); };`,
);
const HEAD = 'name: shop\nsource:\n  kind: ./own.cjs#source\n';
const CLEAN = `${HEAD}  table: Größe\n  list:\n    - a\ntopic: orders\n`;

function load(content: string | Uint8Array, options = {}) {
  const file = join(directory, 'pipeline.yaml');
  writeFileSync(file, content);
  return loadPipelines(file, {
    environment: { DB_PASSWORD: 'hunter2', ODD: 'a: b\n#${X}' },
    ...options,
  });
}

test.each(
  Object.entries({
    'with a byte order mark and CRLF': `\uFEFF${CLEAN.replaceAll('\n', '\r\n')}`,
    'with CR': CLEAN.replaceAll('\n', '\r'),
    'as UTF-16': Buffer.from(`\uFEFF${CLEAN}`, 'utf16le'),
    'with spaces at the ends of lines': CLEAN.replaceAll('\n', ' \t\n\n'),
    'with empty documents': `# shop\n---\n${CLEAN}---\n# later\n`,
  }),
)('a file that was saved %s is the same pipeline', async (_, content) => {
  expect(await load(content)).toMatchObject([
    { id: 'shop', topic: 'orders', connector: { settings: { table: 'Größe', list: ['a'] } } },
  ]);
});

test.each([
  ['', 'has no pipeline'],
  [CLEAN.replaceAll('  ', '\t'), /line 3: Tabs/],
  [Buffer.from(CLEAN, 'latin1'), 'line 4 is not UTF-8'],
  [`${HEAD}topic:\u00a0a`, 'line 4 has a no-break space'],
  [`${HEAD}topic:`, 'topic: it has no value'],
  [`${HEAD}topik: a`, 'did you mean "topic"'],
  [`${HEAD}name: other`, /line 4: .*unique/],
  [`${HEAD}---\n${HEAD}`, /line 5: .*its own name/],
  [`${HEAD}sink: {}`, 'either "source" or "sink"'],
  [`${HEAD}topic: \${TOPIC}`, 'TOPIC is not set'],
  [`${HEAD}transform: ./own.cjs#other`, 'no function as "other"'],
  ['name: a\nsource: { kind: mysql }', 'use files, postgres, mongodb'],
])('mistake %# is explained', (content, message) => expect(load(content)).rejects.toThrow(message));

test('variables and files fill values, and cannot change the structure', async () => {
  const [{ connector }] = await load(
    HEAD + '  a: ${ODD}\n  b: ${NONE:-x:-y}\n  c: $${ODD}\n  d: ${file:saved}',
  );
  expect(connector.settings).toEqual({ a: 'a: b\n#${X}', b: 'x:-y', c: '${ODD}', d: 'hunter2' });
});

test.each([
  '  password: hunter2',
  '  login: ${DB_PASSWORD}',
  '  login: ${file:saved}',
  '  url: postgres://me:hunter2@localhost/shop',
  '  url: postgres://app@corp:hunter2@localhost/shop',
  '  url: postgres://me:hunter2/#@localhost/shop',
  '  url: https://localhost/?a=1&api_key=hunter2',
  '  headers: { Authorization: Bearer hunter2 }',
  '  credentials: { value: hunter2 }',
  `  password: 'hunter2"'`,
  ...['*', '!', '!a!', '|', '"', '@', '] '].map((mark) => `  password: ${mark}hunter2`),
  'password:hunter2: x',
])('no error shows the secret of %j', async (line) => {
  const { message } = await load(HEAD.replace('#source', '#careless') + line).catch(
    (error) => error,
  );
  expect(message).toMatch(/\*\*\*|single quotes|a colon and a space/);
  expect(message).not.toContain('hunter2');
});

test('logs and the status have no secrets', async () => {
  const lines = [];
  const [{ logger }] = await load(`${HEAD}  url: db://me:hunter%32@localhost`, {
    logger: { warn: (...line) => lines.push(line) },
  });
  logger.warn('hunter2', { error: new Error('hunter%32'), nested: { text: 'hunter2' } });
  expect(lines).toEqual([['***', { pipeline: 'shop', error: '***', nested: '{"text":"***"}' }]]);
  expect(logger.lastProblem.message).toBe('***; error: ***; nested: {"text":"***"}');
});

test('a password is masked in a URL that has another @', async () => {
  const [{ logger }] = await load(`${HEAD}  url: db://me:hunter2@localhost?user=app@corp`);
  expect(logger.describe(new Error('not hunter2'))).toBe('not ***');
});

test.each([
  ['postgres', { table: 't', url: 'postgres://me:PASSWORD@host/PLACE?user=app@corp' }],
  ['postgres', { table: 't', url: 'postgres:///shop?host=PLACE&password=PASSWORD' }],
  ['postgres', { table: 't', url: 'postgres://PLACE:PASSWORD@pooler/shop' }],
  ['postgres', { table: 't', url: 'postgres://host/shop?options=-c search_path%3DPLACE' }],
  ['mongodb', { database: 'shop', url: 'mongodb://me:PASSWORD@PLACE:1,b:2/?appName=app@corp' }],
  ['mongodb', { database: 'shop', url: 'mongodb+srv://me:PASSWORD@PLACE.b.test/?appName=a@b' }],
  ['s3', { bucket: 'shop', endpoint: 'http://me:PASSWORD@PLACE' }],
  ['hdfs', { path: '/shop', url: 'http://PLACE:9870', delegationToken: 'PASSWORD' }],
  ['./own.cjs#sink', { url: 'db://me:PASSWORD@host:1/PLACE?user=app@corp' }],
  ['./own.cjs#sink', { url: 'db://host:1/PLACE?user=app@corp&token=PASSWORD' }],
  ['./own.cjs#sink', { url: '${file:PLACE-PASSWORD}' }],
])('workers of %s tell places apart, but not passwords: %j', async (kind, settings) => {
  const nameOf = async (place, password) => {
    writeFileSync(join(directory, `${place}-${password}`), `db://me:${password}@${place}`);
    const text = JSON.stringify(settings).replace('PLACE', place).replace('PASSWORD', password);
    const sink = { kind, ...JSON.parse(text) };
    const pipeline = await createPipeline({ name: 'shop', topics: 'shop', sink }, directory);
    await pipeline.connector.close?.();
    return pipelineWorkerMemberName(pipeline, 0);
  };
  expect(await nameOf('one', 'hunter2')).not.toBe(await nameOf('two', 'hunter2'));
  expect(await nameOf('one', 'hunter2')).toBe(await nameOf('one', 'hunter3'));
});

test('numbers and switches may come from variables', async () => {
  const file = `name: shop
partitions: \${ONE}
keyPartitions: \${ONE}
source:
  kind: files
  paths: app.log
  skipLines: "\${SKIP}"
  follow: \${OFF}
  flushAfter: \${ONE}
  maxEntrySize: \${SIZE}`;
  const loadWith = (SKIP) =>
    load(file, { environment: { SKIP, ONE: '1', OFF: 'false', SIZE: '2048' } });
  for (const skip of ['0', '2'])
    expect(await loadWith(skip)).toMatchObject([{ partitions: 1, keyPartitions: 1 }]);
  for (const skip of ['-1', '0.5', ' ', 'none'])
    await expect(loadWith(skip)).rejects.toThrow('skipLines: use a whole number from 0');
  await expect(load(`${HEAD}partitions: true`)).rejects.toThrow('use a whole number from 1');
});

test.each(['relevo/connect', '@relevo/connect'])(
  'an own connector imports all of %s, although it is not installed',
  async (name) => {
    const file = `imports-${name.length}.ts`;
    writeFileSync(
      join(directory, file),
      `import * as api from '${name}'; export const source = () => ({ api, read() {} });`,
    );
    const [{ connector }] = await load(HEAD.replace('own.cjs', file));
    expect({ ...connector.api }).toMatchObject({ ...(await import('@relevo/connect')) });
  },
);

test('a missing driver names the command that installs it, and is then found beside the file', () => {
  const contents = `import { driver } from '../src/drivers.ts'; console.log(driver('pg', { directory: process.argv[2] }));`;
  const [outfile, beside] = [join(directory, 'alone.mjs'), join(directory, 'pipelines')];
  buildSync({
    stdin: { contents, resolveDir: import.meta.dirname },
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
  });
  const run = () =>
    spawnSync(process.execPath, [outfile, beside], { cwd: directory, env: {}, encoding: 'utf8' });
  expect(run().stderr).toContain('run: npm install pg@8');
  mkdirSync(join(beside, 'node_modules'), { recursive: true });
  writeFileSync(join(beside, 'node_modules', 'pg.js'), 'module.exports = "found"');
  expect(run().stdout).toBe('found\n');
});

test.each([
  ...[...SOURCE_KINDS.keys()].map((kind) => [kind, 'in']),
  ...[...SINK_KINDS.keys()].map((kind) => [kind, 'out']),
])('the template of %s-%s loads', async (kind, way) => {
  const url = `${['postgres', 'mongodb'].includes(kind) ? kind : 'http'}://localhost/shop`;
  const environment = new Proxy(
    {},
    { get: (_, name) => (/UR[LI]|ENDPOINT/.test(String(name)) ? url : 'shop') },
  );
  expect(await load(await pipelineTemplate(`${kind}-${way}`), { environment })).toMatchObject([
    { kind, direction: way === 'in' ? 'source' : 'sink' },
  ]);
});
