/** Turns records into MongoDB writes. Data is wrapped in `$eq` or `$literal`, so it is never run as an operator. */
import type { AnyBulkWriteOperation, Document } from 'mongodb';
import type { SinkRowChange } from '../../changes.ts';
import type { SinkRecord } from '../../connector.ts';
import { FatalError, RefusedError } from '../../errors.ts';
import { bufferOf, decode, isObject, stringifyJsonLosslessly } from '../../values.ts';
import type { MongoDriver } from './connection.ts';
import { parseJsonKeepingOrder, toBson } from './to-bson.ts';

export interface DocumentWrite {
  /** The `_id` as text. Writes with the same identity are for the same document. */
  readonly identity: string;
  /** Whether the write keeps the document's fields that it does not name. */
  readonly isPartial: boolean;
  readonly filter: Document;
  /** The fields to write, or `null` for a deletion. */
  readonly fields: unknown;
}

export interface MongoSinkRow extends SinkRowChange {
  /** The write for this change. A truncation has none. */
  readonly write?: DocumentWrite;
}

const DB_REF = /^\$ref,\$id(,\$db)?$/;

export function documentWriteOf(
  mongodb: MongoDriver,
  { record, row, isPartial = false }: SinkRowChange,
  isExtended: boolean,
): DocumentWrite {
  const source = isExtended ? undefined : envelopeWith('"mongodb"', record)?.['source'];
  if (isObject(source) && source['connector'] === 'mongodb')
    throw new FatalError('these records come from MongoDB; set "extendedJson: true" in the sink');
  const id = record.key === null ? row?.['_id'] : idOf(decode(record.key), isExtended);
  if (id === undefined)
    throw new RefusedError(
      `it has neither a key nor "_id"; give it a key with a transform; a file's name does not count as one`,
    );
  const identity = `${typeof id} ${stringifyJsonLosslessly(id)}`;
  const $eq = toBson(mongodb, id, isExtended);
  const names = $eq instanceof Map ? [...$eq.keys()].map(String) : [];
  if (
    Array.isArray(id) ||
    (names.some((name) => name.startsWith('$')) && !DB_REF.test(names.join()))
  )
    throw new RefusedError(
      '"_id" cannot be an array or have a name that begins with "$"; change the key with a transform',
    );
  const filter: Document = { _id: { $eq } };
  if (row === null) return { identity, isPartial: false, filter, fields: null };
  return { identity, isPartial, filter, fields: toBson(mongodb, { ...row, _id: id }, isExtended) };
}

/**
 * The writes of each document are merged, so a unique index sees only their result. Deletions go first, because each switch
 * between updates and deletions costs a round trip.
 */
export function bulkOperationsOf(writes: readonly DocumentWrite[]): AnyBulkWriteOperation[] {
  const documents = new Map<string, { filter: Document; parts: unknown[] }>();
  for (const { identity, isPartial, filter, fields } of writes) {
    const parts = isPartial ? (documents.get(identity)?.parts ?? ['$$ROOT']) : [];
    if (fields !== null) parts.push({ $literal: fields });
    documents.delete(identity);
    documents.set(identity, { filter, parts });
  }
  return [...documents.values()]
    .map(({ filter, parts }): AnyBulkWriteOperation => {
      if (parts.length === 0) return { deleteOne: { filter } };
      const update = [{ $replaceWith: { $mergeObjects: [{ _id: '$_id' }, ...parts] } }];
      return { updateOne: { filter, update, upsert: true } };
    })
    .sort((a, b) => Number('deleteOne' in b) - Number('deleteOne' in a));
}

/** Derives `_id` from a record's key. A key with one field, such as `{"id":7}`, gives that field's value. */
function idOf(key: unknown, isExtended: boolean): unknown {
  const [only, second] = isObject(key) ? Object.entries(key) : [];
  if (only === undefined || second !== undefined || only[0].startsWith('$')) return key;
  const [name, value] = only;
  return isExtended && name === 'id' && typeof value === 'string'
    ? parseJsonKeepingOrder(value)
    : value;
}

/** Parses the record as a Debezium change event. To save time, returns undefined unless its bytes contain `text`. */
function envelopeWith(text: string, { value }: SinkRecord): Record<string, unknown> | undefined {
  const fields = value !== null && bufferOf(value).includes(text) && decode(value);
  return isObject(fields) && 'op' in fields && 'after' in fields ? fields : undefined;
}
