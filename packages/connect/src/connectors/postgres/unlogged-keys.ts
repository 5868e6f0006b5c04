/**
 * Debezium sends 0 for a column whose old value PostgreSQL has not logged. If the target's key is
 * wider than the record's, a deletion then misses its row. The 0 may also be real, so the table decides.
 */
import {
  DEBEZIUM_PLACEHOLDER_KEY_MESSAGE,
  keyNames,
  mayHaveDebeziumPlaceholderKey,
  recordKeyMismatchesTargetKey,
} from '../../changes.ts';
import type { SinkRowChange } from '../../changes.ts';
import { RefusedError } from '../../errors.ts';
import { bufferOf, isObject } from '../../values.ts';
import type { Table } from './catalog.ts';
import { columnTextsOf, keyColumns, matchSql, queryByKeys } from './edits.ts';
import type { PostgresSession } from './session.ts';

/**
 * Yields the changes in runs, each of which must be written before the next is taken. Throws a
 * RefusedError if a deletion finds no row, although the table has one with the record's key.
 */
export async function* checkedRuns<Change extends SinkRowChange>(
  session: PostgresSession,
  table: Table,
  changes: readonly Change[],
): AsyncIterable<readonly Change[]> {
  const isDoubtful = (change: Change): boolean =>
    mayHaveDebeziumPlaceholderKey(change, table.key) &&
    !recordKeyMismatchesTargetKey(change.record, table.key);
  const doubtful = new Set(changes.filter(isDoubtful));
  if (doubtful.size === 0) return yield changes;
  // A deletion begins a new run if the table does not show an earlier change of its key yet.
  const runs: Change[][] = [[]];
  const keys = new Set<string>();
  for (const change of changes) {
    const key = bufferOf(change.record.key ?? '').toString();
    if (doubtful.has(change) && keys.has(key)) {
      runs.push([]);
      keys.clear();
    }
    runs.at(-1)?.push(change);
    keys.add(key);
  }
  for (const run of runs) {
    const deletions = run.filter((change) => doubtful.has(change));
    if (await missesRow(session, table, deletions))
      throw new RefusedError(DEBEZIUM_PLACEHOLDER_KEY_MESSAGE);
    yield run;
  }
}

async function missesRow(
  session: PostgresSession,
  table: Table,
  deletions: readonly SinkRowChange[],
): Promise<boolean> {
  const names = deletions[0] ? keyNames(deletions[0].record) : [];
  const columns = table.columns.filter(({ name }) => names.includes(name));
  if (columns.length === 0) return false;
  const keyTable = { ...table, columns: keyColumns(table) };
  const edits = deletions.map(({ before }) => ({
    isDeletion: true,
    texts: columnTextsOf(keyTable, isObject(before) ? before : {}),
  }));
  const exists = (match: string): string => `EXISTS (SELECT FROM ${table.from} t WHERE ${match})`;
  // The record's key may have no index, so CASE searches by it only if the row is not found.
  const sqlOf = (match: string): string =>
    `SELECT FROM given WHERE CASE WHEN ${exists(match)} THEN false ELSE ${exists(matchSql(columns))} END LIMIT 1`;
  return (await queryByKeys(session, keyTable, edits, sqlOf)).length > 0;
}
