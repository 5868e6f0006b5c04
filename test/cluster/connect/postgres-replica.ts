/** A table that goes through a source, a topic and a sink to another table, with an operator who follows the advice of a stop. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { createPipeline, resetPipeline, runPipeline, verifyPipeline } from '@relevo/connect';
import { readTopic } from '@relevo/connect/verify';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll } from 'vitest';
import { LineProcess } from '../../lib/line-process.ts';
import { CLI } from '../../lib/paths.ts';
import { startPostgres } from '../../lib/servers/postgres.ts';
import { until } from '../../lib/wait.ts';

/** Too large to stay in its row. */
export const LARGE = `(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 100) i)`;
/** The causes of a stop that the manual lists. */
const CAUSE =
  /(was rewritten|was detached or dropped|was truncated or rewritten|key has changed|enum was renamed|another spelling|too large for its deferrable key).*"relevo connect reset[^"]*"/;
const SLOW = 'export default (record) => new Promise((done) => setTimeout(done, 2, record));';

type Side = 'source' | 'sink';

/** Returns a function that makes a replica. Its statements run in a schema of its own, where the table `t` goes to `target`. */
export function replicaStage(brokerSettings = {}) {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-replica-'));
  let cluster, server, relevo;
  beforeAll(async () => {
    const settings = {
      'group.consumer.heartbeat.interval.ms': 250,
      'group.consumer.disconnect.grace.ms': 500,
      ...brokerSettings,
    };
    [cluster, server] = await Promise.all([
      startCluster({ brokers: 1, settings }),
      startPostgres(),
    ]);
    relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
    await server.query(`CREATE EXTENSION citext;
      CREATE COLLATION blind (provider = icu, locale = 'und-u-ks-level1', deterministic = false)`);
  });
  afterAll(async () => {
    await relevo?.close();
    await cluster?.stop();
    server?.stop();
    rmSync(directory, { recursive: true });
  });

  return async (
    name: string,
    { partitions = 3, settings = {}, sinkSettings = {}, onTestFinished },
  ) => {
    const client = await server.connect();
    await client.query(`CREATE SCHEMA ${name}; SET search_path = ${name}, public`);
    const [topic, connection] = [`${name}.${name}.t`, { kind: 'postgres', url: server.url }];
    const documents = {
      source: { name, partitions, source: { ...connection, tables: `${name}.t`, ...settings } },
      sink: {
        name: `${name}-out`,
        topics: topic,
        sink: {
          ...connection,
          table: `${name}.target`,
          offsetsTable: `${name}.offsets`,
          onTruncate: 'apply',
          ...sinkSettings,
        },
      },
    };
    await relevo.admin.createTopic({ topic, partitions });
    const history: string[] = [];
    const log = (event, fields) => void history.push(`-- ${event} ${JSON.stringify(fields)}`);
    const logger = { debug: log, info: log, warn: log, error: log };
    const pipelineOf = (side: Side) => createPipeline(documents[side], directory, { logger });
    const rowsOf = async (text: string) => [await client.query(text)].flat().at(-1).rows;
    const workers: Partial<Record<Side, { failure?: string; end(): Promise<unknown> }>> = {};

    /** Rows are compared as text, because the types' own equality would overlook a wrong case or scale. */
    async function differences() {
      const [{ columns }] = await rowsOf(`SELECT string_agg(attname, ',') AS columns
        FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0 AND NOT attisdropped`);
      const all = (table) => `SELECT ROW(${columns})::text COLLATE "C" AS text FROM ${table}`;
      const only = (one, other) =>
        `SELECT '${one}' AS side, regexp_replace(text, '\\w{99,}', '…') AS row FROM (${all(one)} EXCEPT ALL ${all(other)}) rest`;
      return rowsOf(`${only('t', 'target')} UNION ALL ${only('target', 't')} ORDER BY 2 LIMIT 8`);
    }

    /** What `settle` is waiting for. */
    let awaited: unknown;

    async function hasDelivered(lsn: string) {
      const slots = await rowsOf(`SELECT FROM pg_replication_slots
        WHERE slot_name = 'relevo_${name}' AND confirmed_flush_lsn >= '${lsn}'`);
      awaited = 'the source';
      if (slots.length === 0) return false;
      const ends = await relevo.admin.listOffsets({ topic });
      const [{ sum }] = await rowsOf('SELECT sum(next_offset)::int FROM offsets');
      const lag = ends.reduce((all, { offset }) => all + offset, 0) - sum;
      awaited = `the sink, which lags by ${lag}`;
      return lag === 0;
    }

    const replica = {
      /** Statements, starts and stops, and what the workers have logged. */
      history,
      /** The causes for which the source has stopped. */
      stops: [] as string[],
      sql: (text: string) => (history.push(text), rowsOf(text)),
      async records() {
        const records = [];
        for await (const batch of readTopic(relevo, topic, AbortSignal.timeout(60_000)))
          records.push(...batch);
        return records;
      },
      verify: async (side: Side) => verifyPipeline(relevo, await pipelineOf(side)),

      async start(side: Side) {
        if (workers[side] !== undefined) return;
        history.push(`-- start ${side}`);
        const stopping = new AbortController();
        const ended = runPipeline(relevo, await pipelineOf(side), {
          signal: stopping.signal,
        }).catch((error) => (worker.failure = error.message));
        const worker = (workers[side] = { end: () => (stopping.abort(), ended) });
      },

      /** Starts a process, which `stop` kills, and waits until it works. It is slow, so that the kill finds it busy. */
      async startProcess(side: Side, { program = [CLI], code = SLOW } = {}) {
        await replica.stop(side);
        history.push(`-- start ${side} as a process`);
        const [file, transform] = [
          join(directory, `${name}-${side}.yaml`),
          `./${name}-${side}.mjs`,
        ];
        writeFileSync(join(directory, transform), code);
        writeFileSync(file, JSON.stringify({ ...documents[side], transform }));
        let [errors, hasStatus] = ['', false];
        const child = new LineProcess(
          process.execPath,
          [...program, 'connect', 'run', file, '--json', '-b', String(cluster.bootstrap)],
          {
            onLine: () => (hasStatus = true),
            onErrors: (text) => {
              if (/has stopped.*\n/.test((errors += text)))
                worker.failure = errors.replaceAll('\\"', '"');
            },
          },
        );
        const worker = (workers[side] = { end: () => (child.signal('SIGKILL'), child.ended()) });
        await until('a status', () => hasStatus, { state: () => errors });
      },

      async stop(side: Side) {
        if (workers[side] !== undefined) history.push(`-- stop ${side}`);
        await workers[side]?.end();
        delete workers[side];
      },

      async reset() {
        await replica.stop('source');
        history.push('-- reset');
        // The group keeps a killed worker for a moment.
        await until('the reset', async () =>
          resetPipeline(relevo, await pipelineOf('source'), { execute: true }),
        );
      },

      /** Runs both pipelines until all is delivered and the tables are equal. Throws at a stop whose cause is not documented. */
      async settle(): Promise<void> {
        await Promise.all([replica.start('source'), replica.start('sink')]);
        const [{ lsn }] = await rowsOf('SELECT pg_current_wal_flush_lsn() AS lsn');
        const outcome = await until(
          'an equal target',
          async () =>
            workers.sink?.failure ??
            workers.source?.failure ??
            ((await hasDelivered(lsn)) && (awaited = await differences()).length === 0),
          { everyMs: 100, state: () => awaited },
        );
        if (outcome === true) return;
        const cause = CAUSE.exec(outcome)?.[1];
        if (cause === undefined) throw new Error(outcome);
        replica.stops.push(cause);
        await replica.reset();
        await replica.settle();
      },
    };
    onTestFinished(async () => {
      await Promise.all([replica.stop('sink'), replica.reset()]);
      await client.end();
    });
    return replica;
  };
}
