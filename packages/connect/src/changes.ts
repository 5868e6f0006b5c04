/** What a record means for a table: a row to write, or a deletion. */
import type { SinkRecord } from './connector.ts';
import { RefusedError } from './errors.ts';
import { decode, isObject } from './values.ts';

/** Debezium's text for a large value that an update has not changed, and PostgreSQL has not sent. */
export const UNAVAILABLE = '__debezium_unavailable_value';

/**
 * The fields of a JSON object, or those after the change in Debezium's envelope. `null`: a deletion. Throws a RefusedError.
 * Fields that are left out keep what they have in the target.
 */
export function rowOf({ value }: SinkRecord): Record<string, unknown> | null {
  if (value === null) return null;
  const fields = objectOf(decode(value));
  if (!isObject(fields['source']) || !('after' in fields) || typeof fields['op'] !== 'string')
    return fields;
  const { op, after } = fields;
  // `deleted`: MongoDB no longer had the document of an update.
  if (op === 'd' || fields['source']['deleted'] === true) return null;
  if (op === 't')
    throw new RefusedError('the source table was truncated; empty the target by hand');
  // For MongoDB, it is JSON in a string.
  const row = objectOf(typeof after === 'string' ? decode(after) : after);
  return Object.fromEntries(Object.entries(row).filter(([, field]) => field !== UNAVAILABLE));
}

/** The values of the key's columns: from the row, else from the record's key. A key that is no object fills a single column. */
export function keyOf(
  record: SinkRecord,
  row: Record<string, unknown> | null,
  columns: readonly string[],
): unknown[] {
  const key = decode(record.key);
  return columns.map((column) => {
    const holder = [row, key].filter(isObject).find((each) => Object.hasOwn(each, column));
    const value = holder ? holder[column] : columns.length === 1 && !isObject(key) ? key : null;
    if (value !== null) return value;
    throw new RefusedError(
      `neither its value nor its key has "${column}", which is in the target's key`,
    );
  });
}

function objectOf(value: unknown): Record<string, unknown> {
  if (isObject(value)) return value;
  throw new RefusedError('its value is not a JSON object; make it one with a transform');
}
