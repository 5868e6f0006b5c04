/** `relevo schema`, and the commands that read and write records with schemas. */
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { Relevo } from '@relevo/client';
import { encodeSchemaIdPrefix } from '@relevo/schema/framing';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { relevo } from '../../../packages/cli/test/host.ts';

const directory = mkdtempSync(join(tmpdir(), 'relevo-schemas-'));
let cluster;
let client: Relevo;
beforeAll(async () => {
  symlinkSync(resolve('node_modules'), join(directory, 'node_modules'), 'junction');
  cluster = await startCluster({ brokers: 1 });
  client = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
});
afterAll(async () => {
  await client?.close();
  await cluster?.stop();
  rmSync(directory, { recursive: true });
});

const run = (line, stdin = '') =>
  relevo(line.split(' '), { stdin, env: { RELEVO_BOOTSTRAP: String(cluster.bootstrap) } });

async function ends(code, line, stdin?) {
  const { exitCode, stdout, stderr } = await run(line, stdin);
  expect(exitCode, `${line}: ${stdout}${stderr}`).toBe(code);
  return code === 0 ? stdout : stdout + stderr;
}
const ok = (line, stdin?) => ends(0, line, stdin);

function file(name, text) {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}

const record = (name, fields) =>
  JSON.stringify({
    type: 'record',
    name,
    fields: Object.entries(fields).map(([field, type]) => ({ name: field, type })),
  });
const order = (scale = 2, more = {}) =>
  record('Order', {
    id: 'long',
    total: { type: 'bytes', logicalType: 'decimal', precision: 30, scale },
    ...more,
  });
const ORDER = '{"id":9007199254740993,"total":"12345678901234567890.10"}';

async function topicWith(topic, extension, text) {
  await client.admin.createTopic({ topic, partitions: 1 });
  await ok(`schema register ${file(`${topic}-value.${extension}`, text)}`);
}

test.each([
  ['avsc', order(), ORDER],
  ['proto', 'syntax = "proto3"; message Order { int64 id = 1; }', '{"id":"9007199254740993"}'],
  ['json', '{"type":"object","properties":{"id":{"type":"integer"}}}', '{"id":9007199254740993}'],
])('produce and consume keep all digits with a .%s file', async (topic, text, json) => {
  await topicWith(topic, topic, text);
  await ok(`produce ${topic} --encode`, `${json}\r\n\r\n`);
  const stored = await ok(`consume ${topic}`);
  expect(stored[0]).toBe('\0');
  expect(await ok(`consume ${topic} --decode`)).toBe(`${json}\n`);
  const line = await ok(`consume ${topic} --decode --json`);
  expect(line).toContain(`"value":${json},"valueSchemaId":`);
  expect(await ends(1, `produce ${topic} --format json`, line)).toContain('use --encode');
  await ok(`produce ${topic} --format json --encode`, line);
  const wrong = file('wrong.jsonl', `${json}\n${json.replace(/"?9\d+"?/, 'true')}\n`);
  expect(await ends(1, `produce ${topic} --encode -f ${wrong}`)).toMatch(/line 2: .* id: /);
  expect(await ok(`consume ${topic}`)).toBe(stored + stored);
  const shown = file(`shown.${topic}`, await ok(`schema show ${topic}-value 1`));
  expect(await ok(`schema check ${shown} --topic ${topic} --records`)).toMatch(
    /unchanged.*2 records/,
  );
});

test('keys, ids in headers and jobs are decoded, and a broken record is named', async () => {
  await topicWith('mixed', 'avsc', '"int"');
  await ok(`schema register ${file('mixed-key.avsc', '"string"')}`);
  await ok('produce mixed --encode-keys --value-schema @1 -K :', '12:1\n');
  const { guid } = await client.admin.schemas.get({ subject: 'mixed-value' });
  await client.producer().send([
    {
      topic: 'mixed',
      value: Buffer.of(4),
      headers: { __value_schema_id: encodeSchemaIdPrefix(guid, []) },
    },
    { topic: 'mixed', value: 'plain' },
    { topic: 'mixed', value: encodeSchemaIdPrefix(999_999, []) },
  ]);
  const options = '--decode --decode-keys --format %o:%k:%v:%h; -n 3';
  expect(await ok(`consume mixed ${options}`)).toBe('0:"12":1:;1::2:;2::plain:;');
  expect(await ends(1, 'consume mixed --decode')).toMatch(/offset 3 of mixed-0.*id 999999/);
  await ok('queue create work --topic mixed');
  expect(JSON.parse(await ok('queue peek work --decode --json -n 2'))).toMatchObject([
    { value: 1 },
    { value: 2 },
  ]);
  expect(await ok(`consume mixed --share work ${options}`)).toBe('0:"12":1:;1::2:;2::plain:;');
});

test('produce --encode takes the items of a JSON array', async () => {
  await topicWith('listed', 'avsc', order());
  await ok('produce listed --encode', `[${ORDER},${ORDER}]`);
  const pretty = file('listed.json', `\uFEFF\r\n[\r\n  ${ORDER.replace(',', ',\r\n')}\r\n]\r\n`);
  await ok(`produce listed --encode -f ${pretty}`);
  await ok('produce listed --encode --format json', `[{"key":"k",\n"value":${ORDER}}]`);
  await ok('produce listed --encode', '[]');
  expect(await ends(1, 'produce listed --encode', `[${ORDER},{}]`)).toMatch(/item 2: .*id/);
  expect(await ends(1, 'produce listed --encode', `[${ORDER}]\n[]`)).toContain('not one JSON');
  expect(await ok('consume listed --decode')).toBe(`${ORDER}\n`.repeat(4));
});

test('an array that fits the schema is one value', async () => {
  await topicWith('arrays', 'json', '{}');
  await ok('produce arrays --encode', '[1,2]\n[3]\n');
  expect(await ends(1, 'produce arrays --encode', '[\n1,2]')).toContain('jq -c');
  expect(await ok('consume arrays --decode')).toBe('[1,2]\n[3]\n');
});

test('a copy through JSON keeps strings, numbers, nulls and tombstones apart', async () => {
  await topicWith('union', 'avsc', '["null","int","string"]');
  await ok('produce union --encode', '"1"\n1\nnull\n');
  await ok('produce union --encode --format json', '{"value":null}');
  await ok('produce union --encode --format json', await ok('consume union --decode --json'));
  expect(await ok('consume union --decode --last 4')).toBe('"1"\n1\nnull\n\n');
});

test('check tells invalid, incompatible and falsifying changes, and a record that does not fit', async () => {
  await topicWith('orders', 'avsc', order());
  await ok('produce orders --encode', ORDER);
  const check = (text) => `schema check ${file('next.avsc', text)} --topic orders`;
  expect(await ends(3, check('{\n"type": }'))).toMatch(/invalid.*line 2/s);
  expect(await ok(check(order(4)))).toMatch(/compatible.*warning.*total.*decimal point/s);
  await ends(3, `${check(order(4))} --strict`);
  await ok(`${check(order(4))} --existing`);
  const wider = check(order(2, { note: 'string' }));
  expect(await ends(3, wider)).toMatch(/incompatible.*note/s);
  const mistyped = wider.replace('--topic orders', '--topic odrers');
  await ok(mistyped);
  expect(await ends(3, `${mistyped} --existing`)).toContain('no version to compare with');
  await ends(2, wider.replace(' --topic orders', ''));
  expect(await ok('schema settings orders-value --compatibility none')).toMatch(/NONE +set/);
  await ok(wider);
  expect(await ends(3, `${wider.replace('check', 'register')} --records`)).toMatch(
    /offset 0 of orders-0.*note/,
  );
  expect(await ok('schema settings orders-value --compatibility inherit')).toContain('BACKWARD');
  await ok('schema delete orders-value 1');
  expect(await ok('schema list orders --deleted')).toMatch(/ 1 \(deleted\)\n$/);
  await ok('schema delete orders-value --permanent');
  expect(await ok('schema list orders --deleted')).toContain('no subjects');
});

test('check reads records as the definition would, which drops a removed field', async () => {
  const definition = (name, fields) =>
    file(
      `${name}.mts`,
      `import { defineTopic } from '@relevo/client'; import { z } from 'zod';
      export default defineTopic('customers', { value: z.object({ ${fields} }) });`,
    );
  await ok('topic create customers');
  await ok(`schema register ${definition('v1', 'id: z.int(), fax: z.string().optional()')}`);
  await ok('produce customers --encode', '{"id":1,"fax":"12"}');
  await ok('produce customers', '{"id":2,"fax":"34"}');
  expect(await ok(`schema check ${definition('v2', 'id: z.int()')} --strict --records`)).toContain(
    '2 records read',
  );
  // JSON Schema cannot express this rule, so only the definition knows it.
  const odd = definition('v3', 'id: z.int().refine((id) => id % 2 === 1)');
  expect(await ends(3, `schema check ${odd} --records`)).toMatch(/offset 1 of customers-0.*id/);
});

test('acl gives rights on subjects', async () => {
  await ok('acl allow ci --register-schema shop/* --read-schema money --manage-schema old');
  const rules = (await client.admin.security.acls()).map(
    ({ action, type, name }) => `${action} ${type} ${name}`,
  );
  expect(rules.sort()).toEqual([
    'alterConfigs subject old',
    'delete subject old',
    'read subject money',
    'write subject shop/',
  ]);
});

test('violations names the producer', async () => {
  await topicWith('counted', 'json', '{"type":"object","required":["id"]}');
  await ok('topic alter counted -c value.schema.validation=count');
  await ok('produce counted', '{}');
  expect(await ok('schema violations counted')).toMatch(/127\.0\.0\.1.* 1 .*id/);
});

test('a generated module has the registered schemas, and check finds a change in its references', async () => {
  await ok(
    `schema register ${file('money.avsc', record('Money', { cents: 'long' }))} --subject money`,
  );
  await ok(
    `schema register ${file('shop.bills-value.avsc', record('Bill', { sum: 'Money' }))} --reference Money=money`,
  );
  const module = join(directory, 'types.ts');
  const types = `schema types --sdk @relevo/client --out ${module}`;
  await ends(3, `${types} --check`);
  await ok(types);
  await ok(`${types} --check`);
  const { schemas } = JSON.parse(await ok(`schema check ${module} --json`));
  expect(schemas.map(({ subject, status }) => `${subject} ${status}`).sort()).toEqual(
    (await client.admin.schemas.list()).map(({ subject }) => `${subject} unchanged`).sort(),
  );
  const code = readFileSync(module, 'utf8');
  const renamed = file('renamed.ts', code.replaceAll('cents', 'pence'));
  expect(await ends(3, `schema check ${renamed}`)).toMatch(/bills-value: incompatible.*\n.*pence/);
  const widened = file('widened.ts', code.replace(/(cents\W+type\W+)long/, '$1double'));
  expect(await ends(3, `schema check ${widened}`)).toMatch(
    /money: .*\n.*producer will not register/,
  );
  expect(await ok(`schema register ${widened}`)).toMatch(/bills-value: registered.*version 2/);
  await ends(3, `${types} --check`);
  expect(await ends(1, `schema types --out ${file('own.ts', 'mine')}`)).toContain('not written by');
});
