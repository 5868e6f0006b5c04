/**
 * Builds CQL statements from records. Values are bound as JSON, so that Cassandra validates their
 * types. Numbers are sent as strings, because Cassandra would round JSON numbers to doubles.
 */
import { Buffer } from 'node:buffer';
import type { metadata } from 'cassandra-driver';
import { changesRowKeyColumns, keyColumnValuesOf } from '../../changes.ts';
import type { SinkRowChange, PreviousRowKeyFinder } from '../../changes.ts';
import type { SinkRecord } from '../../connector.ts';
import { RefusedError } from '../../errors.ts';
import { bufferOf, decode, encode, isObject, stringifyJsonLosslessly } from '../../values.ts';

export type CqlStatement = (timestamp: number) => [cql: string, values: unknown[]];

interface Type {
  readonly code: number;
  readonly info: unknown;
}

interface Column {
  readonly name: string;
  readonly type: Type;
}

/** The type codes of the native protocol. */
const TYPE = {
  custom: 0,
  blob: 3,
  timestamp: 11,
  date: 17,
  list: 32,
  map: 33,
  set: 34,
  udt: 48,
  tuple: 49,
};
const TEXT_TYPES = new Set([1, 10, 13]);
const HEX = /^\\x((?:[\da-f]{2})*)$/i;
const TIME = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)(?:\.(\d{1,3})(\d*))?(Z|[+-][\d:]+)?$/;
/** The value of 1970-01-01 in Cassandra's `date` type, which counts days as an unsigned 32-bit number. */
const EPOCH_DAY = 2 ** 31;

export const quoteIdentifier = (name: string): string => `"${name.replaceAll('"', '""')}"`;

export const cqlInsertJsonStatement = (table: string): string =>
  `INSERT INTO ${table} JSON ? DEFAULT UNSET USING TIMESTAMP ?`;

/** Builds the CQL statements that apply the changes to `table`, a name in CQL. Throws a RefusedError. */
export function buildCqlStatements(
  table: string,
  { columns, partitionKeys, clusteringKeys }: metadata.TableMetadata,
  changes: readonly SinkRowChange[],
  unknownFields: 'refuse' | 'ignore',
  earlierKeys: PreviousRowKeyFinder,
): CqlStatement[] {
  const keys: Column[] = [...partitionKeys, ...clusteringKeys];
  const where = keys.map(({ name }) => `${quoteIdentifier(name)} = fromJson(?)`).join(' AND ');
  const [insert, remove] = [
    cqlInsertJsonStatement(table),
    `DELETE FROM ${table} USING TIMESTAMP ? WHERE ${where}`,
  ];
  const deletion = (key: readonly unknown[]): CqlStatement => {
    const values = keys.map(({ name, type }, at) => JSON.stringify(valueOf(key[at], type, name)));
    return (timestamp) => [remove, [timestamp, ...values]];
  };
  const names = keys.map(({ name }) => name);
  return changes.flatMap((change): CqlStatement[] => {
    const { row, before } = change;
    const record = withKeyFor(change.record, keys);
    const fields = row && renamed(row, columns);
    const earlier = earlierKeys.of(
      { ...change, record, before: isObject(before) && renamed(before, columns) },
      names,
    );
    const key = keyColumnValuesOf(record, fields ?? earlier ?? null, names);
    if (fields === null) return [deletion(key)];
    const whole = { ...fields, ...Object.fromEntries(keys.map(({ name }, at) => [name, key[at]])) };
    if (unknownFields === 'ignore')
      for (const name of Object.keys(whole))
        if (!columns.some((each) => each.name === name)) delete whole[name];
    const json = JSON.stringify(fieldsOf(whole, columns));
    const moved =
      earlier && changesRowKeyColumns(fields, earlier)
        ? [keyColumnValuesOf(record, earlier, names)]
        : [];
    return [...moved.map(deletion), (timestamp) => [insert, [json, timestamp]]];
  });
}

function withKeyFor(record: SinkRecord, keys: readonly Column[]): SinkRecord {
  const key = decode(record.key);
  if (isObject(key)) return { ...record, key: encode(renamed(key, keys)) };
  // If the table's key is one blob column, convert the record's key to base64, our format for
  // blobs.
  const isBlob = keys.length === 1 && keys[0]?.type.code === TYPE.blob;
  const base64 = isBlob && record.key && encode(bufferOf(record.key).toString('base64'));
  return base64 ? { ...record, key: base64 } : record;
}

/** Lowercases the field names that match no column, because CQL folds an unquoted `userId` to `userid`. */
const renamed = (
  fields: Record<string, unknown>,
  columns: readonly Column[],
): Record<string, unknown> =>
  Object.fromEntries(
    Object.entries(fields).map(([name, value]) => {
      const lower = name.toLowerCase();
      const stays = Object.hasOwn(fields, lower) || columns.some((each) => each.name === name);
      return [stays ? name : lower, value];
    }),
  );

const fieldsOf = (fields: Record<string, unknown>, columns: readonly Column[]): object =>
  Object.fromEntries(
    Object.entries(fields).map(([name, value]) => {
      const column = columns.find((each) => each.name === name);
      if (column !== undefined) return [`"${name}"`, valueOf(value, column.type, name)];
      throw new RefusedError(
        `there is no column ${JSON.stringify(name)}; add it, or drop the field with a transform`,
      );
    }),
  );

function valueOf(value: unknown, { code, info }: Type, name: string): unknown {
  if (value === null) return null;
  if (code === TYPE.blob) return `0x${hexOf(value, name)}`;
  if (value instanceof Uint8Array)
    throw new RefusedError(`its key is binary, but "${name}" is no blob`);
  // Cassandra would accept "" for a non-text column, and store a zero-length value.
  if (value === '' && !TEXT_TYPES.has(code))
    throw new RefusedError(`"${name}" is empty, but no text; use null`);
  if (code === TYPE.timestamp && typeof value === 'string') return timestampOf(value, name);
  if (code === TYPE.date && typeof value === 'number') return String(EPOCH_DAY + value);
  const inner = (item: unknown, at: number): unknown =>
    valueOf(item, ([info].flat() as Type[])[at] ?? { code: TYPE.custom, info: null }, name);
  if (Array.isArray(value)) {
    if (code === TYPE.tuple) return value.map(inner);
    if (code === TYPE.list || code === TYPE.set) return value.map((item) => inner(item, 0));
  } else if (isObject(value) && code === TYPE.map) {
    return Object.fromEntries(
      Object.entries(value).map(([key, item]) => [String(inner(key, 0)), inner(item, 1)]),
    );
  } else if (isObject(value) && code === TYPE.udt) {
    const { fields } = info as { fields: Column[] };
    return fieldsOf(renamed(value, fields), fields);
  }
  return typeof value === 'string' ? value : stringifyJsonLosslessly(value);
}

function hexOf(value: unknown, name: string): string {
  if (typeof value === 'string') {
    const bytes = Buffer.from(value, 'base64');
    const hex = bytes.toString('base64') === value ? bytes.toString('hex') : HEX.exec(value)?.[1];
    if (hex !== undefined) return hex;
  }
  throw new RefusedError(`"${name}" is a blob; use base64, or \\x and hexadecimal digits`);
}

/** Normalizes a timestamp. A missing zone becomes UTC, because Cassandra would use the node's zone. */
function timestampOf(text: string, name: string): string {
  if (/^-?\d+$/.test(text)) return text;
  const [, day, time, ms = '', finer = '', zone = 'Z'] =
    TIME.exec(text) ?? TIME.exec(`${text} 00:00:00`) ?? [];
  if (day === undefined || !new Date(day).toJSON()?.startsWith(day))
    throw new RefusedError(`"${name}" is a timestamp; use 2026-01-31T12:00:00Z, or ms since 1970`);
  if (Number(finer) > 0)
    throw new RefusedError(
      `"${name}" holds only milliseconds; use a text column, or round the time with a transform`,
    );
  return `${day}T${time}.${ms.padEnd(3, '0')}${zone}`;
}
