/** Sources that encode, and sinks that decode. */
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { encodeSchemaIdPrefix } from '@relevo/schema/framing';
import { schemaEncoderFor } from '@relevo/schema/json-records';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { postgresPrograms } from '../../lib/servers/postgres.ts';
import { postgresStage } from './postgres-stage.ts';

const WAIT = { timeout: 30_000 };
const record = (name, fields) => ({
  type: 'record',
  name,
  fields: Object.entries(fields).map(([field, type]) => ({ name: field, type })),
});
const ORDER = record('Order', {
  id: 'long',
  total: { type: 'bytes', logicalType: 'decimal', precision: 30, scale: 2 },
});
const ROW = { id: '9007199254740993', total: '12345678901234567890.10' };
const LINE = `{"id":${ROW.id},"total":"${ROW.total}"}`;

describe.skipIf(postgresPrograms() === undefined)('connectors with schemas', () => {
  const { stage, sql, source, sink, verify } = postgresStage();
  const register = (subject, schema) =>
    stage.relevo.admin.schemas.register({ subject, type: 'AVRO', text: JSON.stringify(schema) });

  /** The registry is part of the broker, so only a call that is aborted can fail while records still flow. */
  function failNextLookUp() {
    const { schemas } = stage.relevo.admin;
    const spy = vi
      .spyOn(schemas, 'get')
      .mockImplementationOnce((query) => schemas.get({ ...query, signal: AbortSignal.abort() }));
    onTestFinished(() => spy.mockRestore());
  }

  test('digits reach files and PostgreSQL, and only bad records become dead letters', async () => {
    writeFileSync(join(stage.directory, 'in.jsonl'), `${LINE}\n{"id":true,"total":"1"}\n`);
    const onError = { deadLetterTopic: 'refused' };
    const reading = {
      name: 'in',
      topic: 'orders',
      partitions: 1,
      encode: 'value',
      onError,
      source: { kind: 'files', paths: 'in.jsonl', format: 'jsonl' },
    };
    await expect((await stage.start(reading)).ended).rejects.toThrow('schema register');
    await register('orders-value', ORDER);
    failNextLookUp();
    await stage.start(reading);
    expect((await stage.read('orders', 1))[0].value[0]).toBe(0);

    failNextLookUp();
    const files = await stage.start({
      name: 'out',
      topics: 'orders',
      decode: 'value',
      onError,
      sink: { kind: 'files', path: 'out', format: 'lines', maxAge: '100ms' },
    });
    const written = () =>
      readdirSync(stage.directory, { recursive: true, encoding: 'utf8' })
        .filter((name) => name.endsWith('.txt'))
        .map((name) => readFileSync(join(stage.directory, name), 'utf8'));
    await expect.poll(written, WAIT).toEqual([`${LINE}\n`]);
    await files.stop();
    expect(stage.lines.filter((line) => line.startsWith('will try again'))).toHaveLength(2);

    const unknown = Buffer.from(encodeSchemaIdPrefix(99, []));
    await stage.write('orders', [{ value: unknown }]);
    await sql('CREATE TABLE orders (id bigint PRIMARY KEY, total numeric)');
    await stage.start({ ...sink('orders'), decode: 'value', onError });
    await expect.poll(() => sql('TABLE orders'), WAIT).toEqual([ROW]);
    const letters = (await stage.read('refused', 2)).map(({ value }) => String(value));
    expect(letters.sort()).toEqual([String(unknown), '{"id":true,"total":"1"}']);
  });

  test('a Protobuf field finds its column and can be cleared, and a string key has no quotes', async () => {
    const { schemas } = stage.relevo.admin;
    await register('people-key', 'string');
    await schemas.register({
      subject: 'people-value',
      type: 'PROTOBUF',
      text: 'syntax = "proto3"; message P { uint64 visit_count = 1; optional string note = 2; }',
    });
    const [key, value] = await Promise.all(
      (['key', 'value'] as const).map((part) =>
        schemaEncoderFor((query) => schemas.get(query), 'people', part, ''),
      ),
    );
    await sql(
      `CREATE TABLE people (name text PRIMARY KEY, visit_count numeric, note text); INSERT INTO people VALUES ('a', 1, 'old'), ('b', 1, '')`,
    );
    await stage.write('people', [
      { key: key('a'), value: value('{"visit_count":18446744073709551615}') },
      { key: key('b'), value: null },
    ]);
    await stage.start({ ...sink('people'), decode: ['key', 'value'] });
    await expect
      .poll(() => sql('TABLE people'), WAIT)
      .toEqual([{ name: 'a', visit_count: '18446744073709551615', note: null }]);
  });

  test('encoded changes are truncated and verified, and the source finds a newer version', async () => {
    const names = ['connector', 'name', 'db', 'schema', 'table', 'snapshot'].map((name) => [
      name,
      'string',
    ]);
    const origin = record('Source', {
      ...Object.fromEntries(names),
      ts_ms: 'long',
      txId: ['null', 'long'],
      lsn: 'long',
    });
    const envelope = (id) =>
      record('Envelope', {
        before: ['null', record('Row', { id })],
        after: ['null', 'Row'],
        source: origin,
        op: 'string',
        ts_ms: 'long',
      });
    await register('replica-value', envelope('int'));
    await sql(
      'CREATE TABLE main (id bigint PRIMARY KEY); CREATE TABLE replica (id bigint PRIMARY KEY); INSERT INTO main VALUES (1), (2), (3)',
    );
    const capture = {
      ...source('main'),
      topic: 'replica',
      partitions: 2,
      encode: { value: 'replica-value' },
    };
    await stage.start(capture);
    await stage.read('replica', 3);
    await register('replica-value', envelope('long'));
    await sql(`TRUNCATE main; INSERT INTO main VALUES (${ROW.id})`);
    await stage.start({ ...sink('replica', { onTruncate: 'apply' }), decode: 'value' });
    await expect.poll(() => sql('TABLE replica'), WAIT).toEqual([{ id: ROW.id }]);
    expect(await verify(capture)).toMatchObject({ counts: { equal: 1 }, differences: [] });
  });
});
