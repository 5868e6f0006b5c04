import { expect } from 'vitest';
import type { Application, Outside } from '../application.ts';
import { runWorker } from '../connectors.ts';

/** Inserts into a table without a key, where a repeat would be a second row. */
export function sink({ postgres }: Outside): Application {
  const document = {
    name: 'invoices-out',
    topics: 'invoices',
    sink: { kind: 'postgres', url: postgres.url, table: 'invoices', mode: 'insert' },
  };
  return {
    async setUp(site) {
      await postgres.query('CREATE TABLE invoices (id int)');
      await site.create(['invoices']);
    },
    write: (site, ids) => site.write('invoices', ids),
    run: (site, stopped) => runWorker(site, document, stopped),
    followAdvice(_site, message) {
      expect(message).toMatch(/offsets \d+ to \d+ .* Keep or remove them .* acceptFork: /);
      Object.assign(document, { acceptFork: JSON.parse(message.split('acceptFork: ')[1]) });
    },
    output: async () =>
      (await postgres.query('SELECT id FROM invoices ORDER BY id')).map(({ id }) => id),
    // The operator keeps the rows whose records are lost.
    expected: ({ written }) => written,
  };
}
