/** The file sink on a store: DuckDB must find each record once, in the folder of its day. */
import { DuckDb } from '../../../lib/duckdb.ts';
import { filesIn } from '../../../lib/servers/file-store.ts';
import type { FileStore } from '../../../lib/servers/file-store.ts';
import type { Setting, Subject } from './subject.ts';

export async function writtenFiles(
  { relevo, topic, records }: Setting,
  store: FileStore,
  format: string,
): Promise<Subject> {
  const [db, producer] = [await DuckDb.open(), relevo.producer()];
  return {
    connector: { sink: { ...store.sink('out'), format, maxSize: '256KiB', maxAge: '1s' } },
    ...(store.crash && { crash: store.crash }),
    async feed(from, to) {
      const numbers = Array.from({ length: to - from }, (_, at) => from + at);
      await producer.send(
        numbers.map((n) => ({
          topic,
          key: `${n}`,
          value: `line ${n}`,
          timestamp: Date.now() - (n % 2) * 86_400_000,
        })),
      );
    },
    async problems() {
      const folder = await store.download(`out/${topic}`);
      if (filesIn(folder).length === 0) return ['there is no file'];
      const found = `SELECT key, value, date = timestamp::DATE FROM '${folder}/*/*.${format}'`;
      const expected = `SELECT range::TEXT, 'line ' || range, true FROM range(${records})`;
      const [counts] = await db.query(`SELECT
        (SELECT count(*) FROM (${expected} EXCEPT ALL ${found})) AS missing,
        (SELECT count(*) FROM (${found} EXCEPT ALL ${expected})) AS extra`);
      return Object.entries(counts).flatMap(([kind, count]) =>
        count === '0' ? [] : `${Number(count)} records are ${kind}`,
      );
    },
    async close() {
      db.close();
      await Promise.all([producer.close(), store.kill?.()]);
    },
  };
}
