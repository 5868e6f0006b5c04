/** A stage with a PostgreSQL server, whose formats are not the default ones. */
import { verifyPipeline } from '@relevo/connect';
import { decode } from '@relevo/connect/values';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, onTestFinished } from 'vitest';
import { BROKER } from '../../lib/secure-files.ts';
import { startPostgres } from '../../lib/servers/postgres.ts';
import { connectStage } from './stage.ts';

export function postgresStage() {
  const stage = connectStage();
  let server;
  beforeAll(async () => {
    const authority = await createCertificate({ subject: 'CN=Test CA' });
    const { cert, key } = await createCertificate(BROKER, authority);
    writeFileSync(join(stage.directory, 'ca.pem'), authority.cert);
    server = await startPostgres(
      {
        ssl: 'on',
        DateStyle: 'German',
        TimeZone: 'Asia/Kolkata',
        bytea_output: 'escape',
        extra_float_digits: 0,
        autovacuum: 'off',
      },
      { 'server.crt': cert, 'server.key': key },
    );
  });
  afterAll(() => server?.stop());

  const connectorOf = async (document) => {
    const { connector } = await stage.pipeline(document);
    onTestFinished(() => connector.close?.());
    return connector;
  };
  const signalOfTest = () => {
    const ending = new AbortController();
    onTestFinished(() => ending.abort());
    return ending.signal;
  };
  return {
    stage,
    connectorOf,
    urlOf: (user) => server.url.replace('postgres@', `${user}@`),
    sql: (text, ...values) => server.query(text, values),
    connect: async () => {
      const client = await server.connect();
      onTestFinished(() => client.end());
      return client;
    },
    /** The pipeline, its table and its topic have the same name. */
    source: (name, settings = {}) => ({
      name,
      source: { kind: 'postgres', url: server.url, tables: name, ...settings },
    }),
    sink: (name, settings = {}) => ({
      name,
      topics: name,
      sink: { kind: 'postgres', url: server.url, table: name, ...settings },
    }),
    check: async (document) => (await connectorOf(document)).check(signalOfTest()),
    verify: async (document) => verifyPipeline(stage.relevo, await stage.pipeline(document)),

    /** Opens a sink's partition, without a worker. `write` takes values. */
    writer: async (document) => {
      const connector = await connectorOf(document);
      const writer = await connector.open({
        topic: 't',
        topicId: 'id',
        partition: 0,
        offset: 0,
        signal: signalOfTest(),
      });
      const rowOf = (value) =>
        connector.convert({ key: null, value: Buffer.from(JSON.stringify(value)) });
      return {
        offset: writer.offset,
        write: (values, next) => writer.write(values.map(rowOf), next),
      };
    },

    /** Reads a source without a worker, so that the test decides what is committed. It goes on after `earlier`, which stays connected. */
    reader: async (document, earlier?) => {
      const positions = new Map(earlier?.positions);
      const records = [...(earlier?.records ?? [])];
      const batches = (await connectorOf(document)).read(positions, signalOfTest());
      onTestFinished(() => batches.return());
      const reader = {
        positions,
        records,
        close: () => batches.return(),
        /** Commits nothing. */
        next: async () => (await batches.next()).value,
        async until(isEnough) {
          for (const endMs = Date.now() + 30_000; Date.now() < endMs;) {
            const batch = await reader.next();
            for (const record of batch.records)
              records.push({
                ...record,
                key: decode(record.key ?? null),
                value: decode(record.value),
              });
            for (const [name, position] of Object.entries(batch.positions ?? {}))
              if (position === null) positions.delete(name);
              else positions.set(name, position);
            batch.committed?.();
            if (await isEnough(batch)) return reader;
          }
          throw new Error(`the source has given ${records.length} records, which is not enough`);
        },
        following: () => reader.until(({ lag }) => lag !== undefined),
        /** Until it has the row with this id. */
        upTo: (id) => reader.until(() => records.at(-1)?.value?.after?.id === id),
        /** Such as "c1" for the creation of the row 1, and "-1" for its tombstone. */
        ops: () => records.map(({ key, value }) => `${value?.op ?? '-'}${key?.id ?? ''}`),
      };
      return reader;
    },
  };
}
