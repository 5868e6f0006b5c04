/** Upserts and tombstones. An upsert would hide a repeat, so a trigger lists each record that is written. */
import { startPostgres } from '../../../lib/servers/postgres.ts';
import type { StartSubject } from './subject.ts';

const TABLES = `
  CREATE TABLE items (id int PRIMARY KEY, n int);
  CREATE TABLE history (n int);
  CREATE FUNCTION remember() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO history VALUES (NEW.n); RETURN NULL; END $$;
  CREATE TRIGGER remember AFTER INSERT OR UPDATE ON items FOR EACH ROW EXECUTE FUNCTION remember()`;

export const start: StartSubject = async ({ relevo, topic }) => {
  const server = await startPostgres();
  await server.query(TABLES);
  const producer = relevo.producer();
  const expected = new Map<number, number>();
  const recordOf = (n: number) => {
    const [id, isDeletion] = [n % 3 === 0 ? n >> 1 : n, n % 9 === 0];
    if (isDeletion) expected.delete(id);
    else expected.set(id, n);
    return { topic, key: String(id), value: isDeletion ? null : JSON.stringify({ n }) };
  };
  return {
    connector: { sink: { kind: 'postgres', url: server.url, table: 'items' } },
    async feed(from, to) {
      await producer.send(Array.from({ length: to - from }, (_, at) => recordOf(from + at)));
    },
    crash: () => server.crash(),
    async problems() {
      const actual = new Map(
        (await server.query('SELECT id, n FROM items')).map(({ id, n }) => [id, n]),
      );
      const repeats = await server.query(
        'SELECT n, count(*) FROM history GROUP BY n HAVING count(*) > 1',
      );
      return [...new Set([...expected.keys(), ...actual.keys()])]
        .filter((id) => actual.get(id) !== expected.get(id))
        .map((id) => `row ${id} has ${actual.get(id)}, not ${expected.get(id)}`)
        .concat(repeats.map(({ n, count }) => `record ${n} was written ${count} times`));
    },
    close: () => producer.close().finally(server.stop),
  };
};
