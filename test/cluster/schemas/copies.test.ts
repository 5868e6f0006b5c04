/** The command line and HTTP write no key or value whose schema id would mislead its readers. */
import { Relevo, defineTopic } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { z } from 'zod';
import { relevo } from '../../../packages/cli/test/host.ts';

async function start(...fields: string[]) {
  const cluster = await startCluster({ brokers: 1 });
  const client = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  const env = { RELEVO_BOOTSTRAP: String(cluster.bootstrap) };
  const run = (line: string, stdin = '') => relevo(line.split(' '), { stdin, env });
  const int = (name: string) => ({ name, type: 'int' });
  const text = JSON.stringify({ type: 'record', name: 'Order', fields: fields.map(int) });
  await client.admin.schemas.register({ subject: 'orders-value', type: 'AVRO', text });
  for (const topic of ['orders', 'copy', 'old', 'binary'])
    await client.admin.createTopic({ topic, partitions: 1 });
  return { cluster, client, run };
}

let [source, target]: Awaited<ReturnType<typeof start>>[] = [];
let exported: string;
beforeAll(async () => {
  [source, target] = await Promise.all([start('cents', 'items'), start('items', 'cents')]);
  await source.run('produce orders --encode', '{"cents":500,"items":2}');
  exported = (await source.run('consume orders --json')).stdout;
}, 120_000);
afterAll(async () => {
  for (const { client, cluster } of [source, target]) {
    await client.close();
    await cluster.stop();
  }
});

test('an export is refused where its id means another schema, and the advice works', async () => {
  const { stderr } = await target.run('produce orders --format json', exported);
  expect(stderr).toMatch(/line 1: the value names schema 1, which is another schema .*--decode/);
  const { stdout } = await source.run('consume orders --json --decode');
  await target.run('produce orders --format json --encode', stdout);
  expect((await target.run('consume orders --decode')).stdout).toBe('{"items":2,"cents":500}\n');
});

test('an export goes into any topic of its own cluster', async () => {
  await source.run('produce copy --format json', exported + exported);
  const { stdout } = await source.run('consume copy --decode');
  expect(stdout).toBe('{"cents":500,"items":2}\n'.repeat(2));
});

test('an export that does not say which schema it means needs --same-schemas', async () => {
  const old = exported.replace(/,"valueSchemaGuid":"[^"]+"/, '');
  const { value, valueEncoding } = JSON.parse(old);
  for (const line of [old, JSON.stringify({ value, valueEncoding })])
    expect((await target.run('produce old --format json', line)).stderr).toContain(
      '--same-schemas',
    );
  await source.run('produce old --format json --same-schemas', old);
  expect((await source.run('consume old --decode')).stdout).toBe('{"cents":500,"items":2}\n');
});

test('bytes that only look like a schema id are copied', async () => {
  const value = Buffer.of(0, 0, 1, 0x9f, 0, 0, 0, 0);
  const line = JSON.stringify({ value: value.toString('base64'), valueEncoding: 'base64' });
  await source.run('produce binary --format json', line);
  const { stdout } = await source.run('consume binary --json');
  await target.run('produce binary --format json', stdout);
  expect((await target.run('consume binary --format %v')).stdoutBytes).toEqual(value);
});

test('the command line writes a key of a typed topic to its partition, or not at all', async () => {
  const { client, run } = source;
  const topic = defineTopic('typed', { key: z.int(), value: z.int() });
  await client.admin.createTopic({ topic, partitions: 12 });
  const { partition } = await client.producer().send({ topic, key: 7, value: 1 });
  expect((await run('produce typed -K :', '7:2')).stderr).toContain('--encode-keys');
  await run('produce typed -K : --encode-keys', '7:3');
  expect((await run('consume typed --format %p;')).stdout).toBe(`${partition};`.repeat(2));
});
