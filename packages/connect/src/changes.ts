/** What a record means for a table: a row to write, a deletion, or a truncation. */
import type { ClientLogger } from '@relevo/client';
import type { SinkRecord } from './connector.ts';
import { RefusedError } from './errors.ts';
import { DEBEZIUM_UNAVAILABLE_VALUE, isToastPlaceholder } from './unavailable.ts';
import { decode, isObject, stringifyJsonLosslessly } from './values.ts';

export { DEBEZIUM_UNAVAILABLE_VALUE };

export type SinkTableTruncatePolicy = 'refuse' | 'apply' | 'ignore';

type Fields = Record<string, unknown>;

export interface SinkRowChange {
  readonly record: SinkRecord;
  /** `null`: a deletion or a truncation. Fields that are left out keep what they have in the target. */
  readonly row: Fields | null;
  /** `row` lacks large values that the source has not sent, because they are unchanged. */
  readonly isPartial?: boolean;
  /** The operation of a Debezium change event, such as `u` for update. Undefined for a plain JSON record. */
  readonly op?: string;
  readonly before?: unknown;
  /** The change's position in PostgreSQL's WAL, which orders the changes of all partitions. */
  readonly lsn?: unknown;
}

interface Envelope extends Fields {
  readonly op: string;
  readonly source: Fields;
}

/** The sink refused a truncation. Skipping it leaves rows in the target that the source no longer has. */
export class TruncationRefusedError extends RefusedError {}

export function asDebeziumEnvelope(value: unknown): Envelope | undefined {
  const isEnvelope =
    isObject(value) &&
    isObject(value['source']) &&
    typeof value['op'] === 'string' &&
    // Debezium's own truncations may lack `after`.
    ('after' in value || value['op'] === 't');
  return isEnvelope ? (value as Envelope) : undefined;
}

/** Reads a JSON object, Debezium's envelope or a tombstone. Throws a RefusedError. */
export function sinkRowChangeOf(
  record: SinkRecord,
  onTruncate: SinkTableTruncatePolicy,
  parseDocument: (json: string) => unknown = decode,
): SinkRowChange {
  if (record.value === null) return { record, row: null };
  const fields = objectOf(decode(record.value));
  const envelope = asDebeziumEnvelope(fields);
  if (envelope === undefined) return { record, ...availablePartOf(fields) };
  const { op, before, after, source } = envelope;
  if (op === 't' && onTruncate === 'refuse')
    throw new TruncationRefusedError(
      'the source table was truncated. To empty the target at the same point, set "onTruncate: apply" in the sink',
    );
  // `source.deleted` marks a MongoDB update whose document was deleted before it could be fetched.
  if (op === 'd' || op === 't' || source['deleted'] === true)
    return { record, row: null, op, before, lsn: source['lsn'] };
  // In a MongoDB change event, `after` is a string that holds JSON.
  const whole = objectOf(typeof after === 'string' ? parseDocument(after) : after);
  return { record, ...availablePartOf(whole), op, before, lsn: source['lsn'] };
}

/** Drops the fields that hold Debezium's "unavailable" placeholder, even if a transform removed the envelope. */
function availablePartOf(fields: Fields): Pick<SinkRowChange, 'row' | 'isPartial'> {
  if (!Object.values(fields).some(isToastPlaceholder)) return { row: fields };
  const available = Object.entries(fields).filter(([, field]) => !isToastPlaceholder(field));
  return { row: Object.fromEntries(available), isPartial: true };
}

export const sinkRowOf = (record: SinkRecord): Fields | null =>
  sinkRowChangeOf(record, 'refuse').row;

export function keyNames({ key }: SinkRecord): string[] {
  const fields = decode(key);
  return isObject(fields) ? Object.keys(fields) : [];
}

const exceeds = (some: readonly string[], others: readonly string[]): boolean =>
  some.some((name) => !others.includes(name));

/** Whether the record's key and the target's key each have a column that the other lacks, as with `id` and `email`. */
export function recordKeyMismatchesTargetKey(
  record: SinkRecord,
  columns: readonly string[],
): boolean {
  const names = keyNames(record);
  return exceeds(columns, names) && exceeds(names, columns);
}

export const DEBEZIUM_PLACEHOLDER_KEY_MESSAGE =
  'a deletion has 0 or an empty value in "before" for a column of the target\'s key, which Debezium also writes if PostgreSQL has not logged the column; make sure that the source table has REPLICA IDENTITY FULL';
/** Matches the zero values, as JSON, that Debezium sends for a NOT NULL column that PostgreSQL did not log. */
const ZERO = /^(0|false|""|"(0\.?0*|AA==|1970-01-01T00:00:00[.0]*Z)")$/;

/**
 * Whether this is a delete event in which one of `columns` may hold a made-up value. Debezium sends
 * 0 or "" for a NOT NULL column whose old value PostgreSQL did not write to the WAL.
 */
export function mayHaveDebeziumPlaceholderKey(
  { record, op, before }: SinkRowChange,
  columns: readonly string[],
): boolean {
  if (op !== 'd' || !isObject(before)) return false;
  const zeros = columns.filter((name) => ZERO.test(stringifyJsonLosslessly(before[name] ?? null)));
  const source = exceeds(zeros, keyNames(record))
    ? asDebeziumEnvelope(decode(record.value))?.source
    : undefined;
  return source?.['connector'] === 'postgresql' && source['version'] !== undefined;
}

/**
 * Finds the key that a row had in the target table before an update or delete, in the event's
 * `before` field. That is needed if, say, the table is keyed by `email` and the records by `id`.
 * Another id may have taken over the old email since, so the email is returned only if the sink
 * tracks which id wrote each row (`knowsOwners`).
 */
export class PreviousRowKeyFinder {
  readonly #logger: ClientLogger | undefined;
  #hasSeenStandIn = false;

  /** `logger` is for a sink that cannot look up whether a 0 from Debezium is real, and so only warns. */
  constructor(logger?: ClientLogger) {
    this.#logger = logger;
  }

  /** Throws a RefusedError for an update that may leave the old row behind. */
  of(
    change: SinkRowChange,
    columns: readonly string[],
    { knowsOwners }: { readonly knowsOwners?: boolean } = {},
  ): Fields | undefined {
    const { record, op, before, row } = change;
    if (op !== 'u' && op !== 'd') return undefined;
    const names = keyNames(record);
    const fillsColumn = record.key !== null && names.length === 0 && columns.length === 1;
    if (fillsColumn || !exceeds(columns, names)) return undefined;
    const isOther = exceeds(names, columns);
    if (!isOther && !this.#hasSeenStandIn && mayHaveDebeziumPlaceholderKey(change, columns)) {
      this.#hasSeenStandIn = true;
      this.#logger?.warn(`${DEBEZIUM_PLACEHOLDER_KEY_MESSAGE}, or deleted rows stay`, {
        key: columns.join(', '),
      });
    }
    const old = new Map(Object.entries(isObject(before) ? before : {}));
    const isComplete = columns.every(
      (name) => (old.get(name) ?? DEBEZIUM_UNAVAILABLE_VALUE) !== DEBEZIUM_UNAVAILABLE_VALUE,
    );
    const earlier = Object.fromEntries(columns.map((name) => [name, old.get(name)]));
    if (isComplete && (!isOther || knowsOwners)) return earlier;
    // The caller refuses a deletion, for the columns that its key lacks.
    if (row === null || (isComplete && !changesRowKeyColumns(row, earlier))) return undefined;
    // A record without a key names no other identity for its row than the target's key.
    if (record.key === null) return undefined;
    const key = `the target's key (${columns.join(', ')})`;
    throw new RefusedError(
      isComplete
        ? `it changes ${key}, which would leave the old row behind; add the columns of the record's key to the target's`
        : `"before" lacks columns of ${key}, so this update could leave the old row behind; give the source table REPLICA IDENTITY FULL. If those columns never change, add them to the record's key with a transform`,
    );
  }
}

/** Whether `row` has a different value in any of the key columns, whose old values are in `earlier`. */
export const changesRowKeyColumns = (row: Fields, earlier: Fields): boolean =>
  Object.keys(earlier).some(
    (name) =>
      Object.hasOwn(row, name) &&
      stringifyJsonLosslessly(row[name]) !== stringifyJsonLosslessly(earlier[name]),
  );

/**
 * Returns the value of each key column, taken from `row` if present, or else from the record's key.
 * If there is just one key column, the record's key may be a bare value, such as `42`.
 */
export function keyColumnValuesOf(
  record: SinkRecord,
  row: Record<string, unknown> | null,
  columns: readonly string[],
): unknown[] {
  const key = decode(record.key);
  return columns.map((column) => {
    const holder = [row, key].filter(isObject).find((each) => Object.hasOwn(each, column));
    const value = holder ? holder[column] : columns.length === 1 && !isObject(key) ? key : null;
    if (value !== null) return value;
    const advice =
      row === null
        ? `a deletion needs it in its key, or in "before" (REPLICA IDENTITY FULL in PostgreSQL). Except in an upsert from PostgreSQL to PostgreSQL, the target's key must also include the record's`
        : "add it to the value with a transform; a file's name does not count as a key";
    throw new RefusedError(
      `neither its value nor its key has "${column}", which is in the target's key; ${advice}`,
    );
  });
}

function objectOf(value: unknown): Record<string, unknown> {
  if (isObject(value)) return value;
  throw new RefusedError('its value is not a JSON object; make it one with a transform');
}
