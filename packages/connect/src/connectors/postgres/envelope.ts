/** The records of one table, in Debezium's envelope. The JSON is put together as text, which keeps all digits and is fast. */
import { DEBEZIUM_UNAVAILABLE_VALUE } from '../../changes.ts';
import type { SourceRecord } from '../../connector.ts';
import type { Table, PostgresValueType } from './catalog.ts';
import type { RowChange, PgoutputTuple } from './pgoutput.ts';
import { postgresToJsonConverter } from './types.ts';

/** Where a change comes from: a transaction, or a table's initial copy. */
export interface RowChangeOrigin {
  readonly atMs: number;
  /** The transaction's id, or `null` for a row of the initial copy. */
  readonly xid: number | null;
}

/** A table with the columns that it had at the time of a change. */
export interface PostgresTableSchema extends Omit<Table, 'columns'> {
  readonly columns: readonly (PostgresValueType & { readonly name: string })[];
}

/** Converts a row change to records, and appends them to `into`. */
export type ChangeFormatter = (
  change: Omit<RowChange, 'kind' | 'oid'>,
  origin: RowChangeOrigin,
  into: SourceRecord[],
) => void;

export const tableTopicName = (pipeline: string, { schema, name }: PostgresTableSchema): string =>
  `${pipeline}.${schema}.${name}`.replace(/[^\w.-]/g, '_');

/** Returns a function that turns a table's row changes into records in Debezium's format. */
export function debeziumRowFormatter(
  pipeline: string,
  table: PostgresTableSchema,
  normalForms?: ReadonlyMap<string, (text: string) => string>,
): ChangeFormatter {
  const topic = tableTopicName(pipeline, table);
  const rowJson = objectWriter(
    table,
    table.columns.map(({ name }) => name),
  );
  const keyJson = objectWriter(table, table.key);
  const keyOf = (row: PgoutputTuple | null): string | null =>
    table.key.length === 0 ? null : keyJson(row);
  const forms = table.columns.map(({ name }) => normalForms?.get(name));
  const partitionKeyOf = (row: PgoutputTuple | null): string | null =>
    row && normalForms?.size
      ? keyJson(row.map((text, at) => text && (forms[at]?.(text) ?? text)))
      : null;
  const names = {
    connector: 'postgresql',
    name: pipeline,
    db: table.database,
    schema: table.schema,
    table: table.name,
  };
  const source = JSON.stringify(names).slice(1, -1);
  const compactionKey = JSON.stringify({ __truncated: table.sql });
  const format: ChangeFormatter = ({ lsn, op, before, after, isGone = false }, origin, into) => {
    const key = keyOf(after ?? before);
    if (op === 'u' && before !== null && keyOf(before) !== key) {
      format({ lsn, op: 'd', before, after: null }, origin, into);
      return format({ lsn, op: 'c', before: null, after, isGone }, origin, into);
    }
    const { atMs, xid } = origin;
    const place = `"ts_ms":${atMs},"snapshot":"${op === 'r'}","txId":${xid},"lsn":${lsn}${isGone ? ',"deleted":true' : ''}`;
    const value = `{"before":${rowJson(before)},"after":${rowJson(after)},"source":{${source},${place}},"op":"${op}","ts_ms":${Date.now()}}`;
    const partitionKey = partitionKeyOf(after ?? before);
    const record =
      partitionKey === null ? { topic, key, value } : { topic, key, value, partitionKey };
    into.push(op === 't' ? { ...record, compactionKey } : record);
    if (op === 'd' && key !== null) into.push({ ...record, value: null });
  };
  return format;
}

function objectWriter(
  { columns }: PostgresTableSchema,
  names: readonly string[],
): (row: PgoutputTuple | null) => string | null {
  const fields = [...columns.entries()]
    .filter(([, { name }]) => names.includes(name))
    .map(([at, column], n) => ({
      at,
      label: `${n === 0 ? '' : ','}${JSON.stringify(column.name)}:`,
      toJson: postgresToJsonConverter(column),
    }));
  return (row) => {
    if (row === null) return null;
    let json = '{';
    for (const { at, label, toJson } of fields) {
      const text = row[at];
      json +=
        label +
        (text === null
          ? 'null'
          : text === undefined
            ? `"${DEBEZIUM_UNAVAILABLE_VALUE}"`
            : toJson(text));
    }
    return `${json}}`;
  };
}
