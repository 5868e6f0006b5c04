import { expect } from 'vitest';
import type { Application, Outside } from '../application.ts';
import { pipelineAt, runWorker } from '../connectors.ts';
import { sorted } from '../model.ts';

/** Captures a table. Whoever replays the topic must get each of its rows once. */
export function source({ postgres }: Outside): Application {
  const document = {
    name: 'customers-in',
    topic: 'customers',
    partitions: 1,
    source: { kind: 'postgres', url: postgres.url, tables: 'customers' },
  };
  return {
    setUp: () => postgres.query('CREATE TABLE customers (id int PRIMARY KEY)'),
    write: (_site, ids) => postgres.query('INSERT INTO customers SELECT unnest($1::int[])', [ids]),
    run: (site, stopped) => runWorker(site, document, stopped),
    async followAdvice(site, message) {
      expect(message).toMatch(
        /slot .* was advanced .* run "relevo connect reset FILE".*--drop-unrecorded/,
      );
      const pipeline = await pipelineAt(site, document);
      await site.libraries.connect.resetPipeline(site.relevo, pipeline, {
        execute: true,
        dropUnrecorded: true,
      });
    },
    async output(site) {
      const changes = await site.read('customers');
      const sinceTruncation = changes.slice(changes.findLastIndex(({ op }) => op === 't') + 1);
      const [{ isConfirmed }] = await postgres.query(
        `SELECT confirmed_flush_lsn - '0/0' >= $1 AS "isConfirmed" FROM pg_replication_slots`,
        [changes.at(-1).source.lsn],
      );
      return { rows: sorted(sinceTruncation.map(({ after }) => after.id)), isConfirmed };
    },
    expected: ({ written }) => ({ rows: written, isConfirmed: true }),
  };
}
