/** Records as writes to a collection. `$eq` and `$literal` keep names and values from being taken for operators or paths. */
import type { AnyBulkWriteOperation, Document } from 'mongodb';
import { UNAVAILABLE, rowOf } from '../../changes.ts';
import type { SinkRecord } from '../../connector.ts';
import { FatalError, RefusedError } from '../../errors.ts';
import { bufferOf, decode, isObject, jsonOf, parseJson } from '../../values.ts';
import type { Driver } from './connection.ts';
import { toBson } from './to-bson.ts';

export interface Write {
  /** Writes with the same one are for the same document. */
  readonly identity: string;
  /** It keeps the fields that it does not name. */
  readonly isPartial: boolean;
  readonly operation: AnyBulkWriteOperation;
}

const DB_REF = /^\$ref,\$id(,\$db)?$/;

export function writeOf(mongodb: Driver, record: SinkRecord, isExtended: boolean): Write {
  const row = rowOf(record);
  const source = isExtended ? undefined : envelopeWith('"mongodb"', record)?.['source'];
  if (isObject(source) && source['connector'] === 'mongodb')
    throw new FatalError('these records come from MongoDB; set "extendedJson: true" in the sink');
  const id = record.key === null ? row?.['_id'] : idOf(decode(record.key), isExtended);
  if (id === undefined)
    throw new RefusedError('it has neither a key nor "_id"; give it a key with a transform');
  const identity = `${typeof id} ${jsonOf(id)}`;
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
  if (row === null) return { identity, isPartial: false, operation: { deleteOne: { filter } } };
  const after = envelopeWith(UNAVAILABLE, record)?.['after'];
  const isPartial = isObject(after) && Object.values(after).includes(UNAVAILABLE);
  const fields = { $literal: toBson(mongodb, { ...row, _id: id }, isExtended) };
  const update = [
    { $replaceWith: { $mergeObjects: [isPartial ? '$$ROOT' : { _id: '$_id' }, fields] } },
  ];
  return { identity, isPartial, operation: { updateOne: { filter, update, upsert: true } } };
}

/** Each switch between updates and deletions costs a round trip. Without what is overwritten anyway, deletions can go first. */
export function operationsOf(writes: readonly Write[]): AnyBulkWriteOperation[] {
  const lastWhole = new Map<string, number>();
  for (const [at, { identity, isPartial }] of writes.entries())
    if (!isPartial) lastWhole.set(identity, at);
  return writes
    .filter(({ identity }, at) => at >= (lastWhole.get(identity) ?? 0))
    .map(({ operation }) => operation)
    .sort((a, b) => Number('deleteOne' in b) - Number('deleteOne' in a));
}

/** A key with one field stands for its value. Debezium's key for MongoDB has JSON in the string `id`. */
function idOf(key: unknown, isExtended: boolean): unknown {
  const [only, second] = isObject(key) ? Object.entries(key) : [];
  if (only === undefined || second !== undefined || only[0].startsWith('$')) return key;
  const [name, value] = only;
  return isExtended && name === 'id' && typeof value === 'string' ? parseJson(value) : value;
}

/** Looks for `text` first, so that few values are parsed twice. */
function envelopeWith(text: string, { value }: SinkRecord): Record<string, unknown> | undefined {
  const fields = value !== null && bufferOf(value).includes(text) && decode(value);
  return isObject(fields) && 'op' in fields && 'after' in fields ? fields : undefined;
}
