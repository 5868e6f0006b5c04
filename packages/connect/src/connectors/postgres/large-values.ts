/** Queries a table for large (TOAST) values, which PostgreSQL omits from an update event if they are unchanged. */
import { describeTable } from './catalog.ts';
import type { PostgresTableSchema } from './envelope.ts';
import type { PgoutputTuple } from './pgoutput.ts';
import { SQLSTATE, quoteIdentifier, sqlStateOf } from './session.ts';
import type { PostgresSession } from './session.ts';

/** Fills the row's missing TOAST values with the table's current ones. Returns false if the row is gone. */
export async function fillToastValues(
  session: PostgresSession,
  layout: PostgresTableSchema,
  row: PgoutputTuple,
): Promise<boolean> {
  const columns = layout.columns.map(({ name }, at) => ({ name, at }));
  const key = columns.filter(({ name }) => layout.key.includes(name));
  const missing = columns.filter(({ at }) => row[at] === undefined);
  const condition = key
    .map(({ name }, n) => `t.${quoteIdentifier(name)} = $${n + 1}`)
    .join(' AND ');
  const read = (wanted: typeof columns): Promise<object[]> =>
    session.query(
      `SELECT ${wanted.map(({ name, at }) => `${quoteIdentifier(name)}::text AS "${at}"`).join()} FROM ${layout.from} t WHERE ${condition}`,
      ...key.map(({ at }) => row[at]),
    );
  const [found] = await read(missing).catch(async (error: unknown) => {
    if (sqlStateOf(error) !== SQLSTATE.undefinedColumn) throw error;
    const now = await describeTable(session, layout.sql);
    const exists = ({ name }: { name: string }): boolean =>
      now.columns.some((column) => column.name === name);
    return key.every(exists) ? read(missing.filter(exists)) : [{}];
  });
  Object.assign(row, found);
  return found !== undefined;
}
