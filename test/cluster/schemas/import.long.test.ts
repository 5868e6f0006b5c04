/** `relevo schema import`, from a cluster with TLS and logins. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { Relevo } from '@relevo/client';
import { readRemoteSchemaRegistry } from '@relevo/schema/remote-registry';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { relevo } from '../../../packages/cli/test/host.ts';

let source;
let origin: Relevo;
const money = (type) => `syntax = "proto3"; message Money { ${type} cents = 1; }`;

beforeAll(async () => {
  source = await startCluster({ brokers: 1, secure: true });
  origin = await Relevo.connect({ bootstrap: source.bootstrap, ...source.credentials });
  const { schemas } = origin.admin;
  await schemas.alter({ mode: 'IMPORT' });
  const guid = '01234567-89ab-cdef-0123-456789abcdef';
  await schemas.register({ subject: 'old', type: 'JSON', text: '{}', id: 100, version: 7, guid });
  await schemas.alter({ mode: 'READWRITE', compatibility: 'FULL' });
  for (const type of ['int32', 'int64']) {
    const subject = 'shop/money.proto';
    const { version } = await schemas.register({ subject, type: 'PROTOBUF', text: money(type) });
    await schemas.register({
      subject: 'bills-value',
      type: 'PROTOBUF',
      text: `syntax = "proto3"; import "${subject}"; message Bill { Money sum = 1; }`,
      references: [{ name: subject, subject, version }],
      metadata: '{"properties":{"owner":"billing"}}',
      ruleSet:
        '{"domainRules":[{"name":"r","kind":"CONDITION","mode":"WRITE","type":"CEL","expr":"true"}]}',
    });
  }
  for (const subject of ['again', 'gone'])
    await schemas.register({ subject, type: 'AVRO', text: '"int"' });
  for (const subject of ['again', 'gone', 'bills-value', 'shop/money.proto'])
    await schemas.delete({ subject, version: 1 });
  await schemas.register({ subject: 'again', type: 'AVRO', text: '"int"' });
  await schemas.alter({
    subject: 'old',
    compatibility: 'NONE',
    mode: 'READONLY',
    normalize: 'true',
  });
});
afterAll(async () => {
  await origin?.close();
  await source?.stop();
});

async function target() {
  const cluster = await startCluster({ brokers: 1 });
  const client = await Relevo.connect({ bootstrap: cluster.bootstrap });
  onTestFinished(() => client.close().then(() => cluster.stop()));
  const env = {
    RELEVO_BOOTSTRAP: String(cluster.bootstrap),
    RELEVO_SOURCE_PASSWORD: source.credentials.sasl.password,
  };
  const bare = (more, signal?) =>
    relevo(['schema', 'import', source.httpUrl, ...more], { env, signal });
  const run = (more = [], signal?) =>
    bare(['--source-ca', source.caFile, '--source-user', 'admin', ...more], signal);
  return { schemas: client.admin.schemas, bare, run, env };
}

async function contentOf(schemas) {
  const subjects = await schemas.list({ deleted: true });
  const texts = subjects.flatMap(({ subject, versions }) =>
    versions.map(({ version }) => schemas.get({ subject, version, deleted: true })),
  );
  return { subjects, texts: await Promise.all(texts) };
}

test('an interrupted import is repeated, and then both registries are the same', async () => {
  const { schemas, bare, run } = await target();
  expect((await bare([])).stderr).toContain('--source-ca');
  expect((await bare(['--source-ca', source.caFile])).stderr).toContain('401');
  expect((await run(['--dry-run'])).stdout).toContain('would import');
  expect(await schemas.list()).toEqual([]);
  const stop = new AbortController();
  const interrupted = run([], stop.signal);
  await expect.poll(() => schemas.list(), { interval: 1, timeout: 30_000 }).not.toEqual([]);
  stop.abort();
  expect((await interrupted).stderr).toContain('run the command again');
  expect(await run()).toMatchObject({ exitCode: 0, stderr: '' });
  expect(await contentOf(schemas)).toEqual(await contentOf(origin.admin.schemas));
  expect((await run()).stdout).toContain('imported 0 of');
});

test('clashes are found before any change, and other subjects keep their defaults', async () => {
  const { schemas, run } = await target();
  await schemas.register({ subject: 'gone', type: 'AVRO', text: '"string"' });
  await schemas.alter({ subject: 'own', mode: 'IMPORT' });
  await schemas.register({ subject: 'own', type: 'AVRO', text: '"long"', id: 100, version: 1 });
  const before = await contentOf(schemas);
  const { exitCode, stdout } = await run(['--exclude', 'shop/*']);
  expect(exitCode).toBe(3);
  expect(stdout).toMatch(/old version 7: its id 100 .* own version 1/);
  expect(stdout).toMatch(/gone version 1: .* but 1 here/);
  expect(stdout).toContain('bills-value version 2: it refers to shop/money.proto version 2');
  expect(await contentOf(schemas)).toEqual(before);
  for (const permanent of [false, true]) await schemas.delete({ subject: 'gone', permanent });
  await schemas.register({ subject: 'own', type: 'AVRO', text: '"null"', id: 99, version: 2 });
  for (const permanent of [false, true])
    await schemas.delete({ subject: 'own', version: 1, permanent });
  expect((await run()).stdout).toMatch(/old version 7: .* deleted permanently/);
  expect(await run(['--exclude', 'old'])).toMatchObject({ exitCode: 0 });
  expect(await schemas.settings('own')).toMatchObject({ compatibility: 'BACKWARD' });
  expect(await schemas.settings('bills-value')).toMatchObject({
    compatibility: 'FULL',
    mode: 'READWRITE',
  });
});

test('what only other registries have is named', async () => {
  const answers = {
    '/subjects': ['a'],
    '/config/a': { alias: 'b', validateFields: false },
    '/subjects/a/versions': [1],
    '/subjects/a/versions/1': {
      id: 1,
      schema: '"int"',
      ruleSet: { domainRules: [{ type: 'ENCRYPT' }] },
    },
  };
  const read = () =>
    readRemoteSchemaRegistry(
      async (path) => answers[path.split('?')[0]],
      () => true,
    );
  expect((await read()).unsupported).toEqual([
    'a: the keys of its encryption rules',
    'a: the setting alias',
  ]);
  answers['/subjects/a/versions'] = [1, 2];
  await expect(read()).rejects.toThrow('GET /subjects/a/versions/2');
});

/** Imports from a registry that has one version of each subject, also such as Relevo would not serve. */
async function importOf(versions: Record<string, object>) {
  const answers: Record<string, unknown> = { '/subjects': Object.keys(versions) };
  for (const [at, [subject, version]] of Object.entries(versions).entries()) {
    answers[`/subjects/${subject}/versions`] = [1];
    answers[`/subjects/${subject}/versions/1`] = { id: at + 1, ...version };
  }
  const server = createServer(({ url = '' }, response) =>
    response.end(JSON.stringify(answers[decodeURIComponent(url.split('?')[0])] ?? {})),
  ).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const { schemas, env } = await target();
  const { exitCode, stdout } = await relevo(
    ['schema', 'import', `http://127.0.0.1:${server.address().port}`],
    { env: { RELEVO_BOOTSTRAP: env.RELEVO_BOOTSTRAP } },
  );
  return { exitCode, stdout, subjects: (await schemas.list()).map(({ subject }) => subject) };
}

const withOption = (option: string) => ({
  schemaType: 'PROTOBUF',
  schema: `syntax = "proto3"; message M { int32 n = 1 [${option}]; }`,
});

test("an import takes Confluent's built-in options, unchecked schemas and contexts", async () => {
  const versions = {
    ':.prod:orders-value': { schema: '"int"' },
    connect: withOption('(confluent.field_meta) = { doc: "a" }'),
    java: { schemaType: 'JSON', schema: '{"pattern":"(?i)a++"}' },
    pii: withOption('(acme.pii) = true'),
  };
  const { stdout, subjects } = await importOf(versions);
  expect(subjects.sort(), stdout).toEqual(Object.keys(versions));
  expect(stdout.match(/(?<=^unchecked: )\w+/gm)).toEqual(['java', 'pii']);
});

test('an import names each schema that it cannot take, and changes nothing', async () => {
  const { exitCode, stdout, subjects } = await importOf({
    custom: { schemaType: 'XML', schema: '<a/>' },
    good: { schema: '"int"' },
    large: { schemaType: 'JSON', schema: JSON.stringify({ title: 'a'.repeat(2 ** 20) }) },
    orphan: { schema: '"M"', references: [{ name: 'M', subject: 'gone', version: 1 }] },
  });
  expect([exitCode, subjects]).toEqual([3, []]);
  expect(stdout.trim().split('\n')).toEqual(
    [
      /custom version 1: .*XML/,
      /large version 1: .*bytes/,
      /orphan version 1: .*gone/,
      /--exclude/,
    ].map((line) => expect.stringMatching(line)),
  );
});
