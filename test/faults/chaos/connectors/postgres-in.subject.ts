/** A trigger lists each change after the start of the first copy, and the topic must have it exactly once. */
import { readTopic } from '@relevo/connect/verify';
import { PIPELINE_STATUS_TOPIC_SUFFIX } from '@relevo/domain/pipeline-status';
import { startPostgres } from '../../../lib/servers/postgres.ts';
import { until } from '../../../lib/wait.ts';
import type { StartSubject } from './subject.ts';

const TABLES = `
  CREATE TABLE items (id int PRIMARY KEY, version int NOT NULL DEFAULT 0);
  CREATE TABLE history (n serial, id int, change text);
  CREATE FUNCTION remember() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO history (id, change) VALUES (coalesce(NEW.id, OLD.id),
      CASE TG_OP WHEN 'INSERT' THEN 'c0' WHEN 'UPDATE' THEN 'u' || NEW.version ELSE 'd tombstone' END);
    RETURN NULL;
  END $$`;

export const start: StartSubject = async ({ relevo, topic }) => {
  const server = await startPostgres();
  await server.query(TABLES);
  let isListing = false;
  const read = () => readTopic(relevo, topic, AbortSignal.timeout(120_000));
  const hasBegun = async () => {
    for await (const batch of read()) if (batch.length > 0) return true;
    return false;
  };
  return {
    connector: { source: { kind: 'postgres', url: server.url, tables: 'items' } },
    hasFirstCopy: true,
    async feed(from, to) {
      if (
        !isListing &&
        (await relevo.admin.listTopics()).some((each) =>
          each.topic.endsWith(PIPELINE_STATUS_TOPIC_SUFFIX),
        )
      ) {
        await until('the first copy to begin', hasBegun, { deadlineMs: 180_000 });
        await server.query(
          'CREATE TRIGGER remember AFTER INSERT OR UPDATE OR DELETE ON items FOR EACH ROW EXECUTE FUNCTION remember()',
        );
        isListing = true;
      }
      await server.query(`BEGIN; INSERT INTO items SELECT generate_series(${from}, ${to - 1}); COMMIT;
        BEGIN; UPDATE items SET version = -1 WHERE id = ${from}; ROLLBACK;
        BEGIN; UPDATE items SET version = version + 1 WHERE id = 0 OR (id % 5 = 0 AND id BETWEEN ${from >> 1} AND ${to >> 1}); COMMIT;
        DELETE FROM items WHERE id % 7 = 1 AND id < ${to >> 3}`);
    },
    crash: () => server.crash(),
    async problems() {
      const seen = new Map<number, { changes: string[]; version: number | null }>();
      for await (const batch of read()) {
        for (const record of batch) {
          const [{ id }, value] = [record.key, record.value].map(
            (bytes) => bytes && JSON.parse(Buffer.from(bytes).toString()),
          );
          const [changes, version] = [seen.get(id)?.changes ?? [], value?.after?.version ?? null];
          if (value?.op !== 'r') changes.push(`${value?.op ?? 'tombstone'}${version ?? ''}`);
          seen.set(id, { changes, version });
        }
      }
      const rows =
        await server.query(`SELECT id, version, coalesce(changes, '') AS changes FROM items
        FULL JOIN (SELECT id, string_agg(change, ' ' ORDER BY n) AS changes FROM history GROUP BY id) listed USING (id)`);
      return rows
        .filter(
          ({ id, version, changes }) =>
            seen.get(id)?.version !== version || seen.get(id)?.changes.join(' ') !== changes,
        )
        .map(
          (row) =>
            `PostgreSQL has ${JSON.stringify(row)}, the topic ${JSON.stringify(seen.get(row.id))}`,
        )
        .concat(seen.size > rows.length ? 'the topic has rows that never existed' : []);
    },
    close: () => Promise.resolve(server.stop()),
  };
};
