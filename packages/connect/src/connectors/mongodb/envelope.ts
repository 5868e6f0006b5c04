/** Debezium's records for MongoDB: keys and documents are Extended JSON in strings. */
import type { Buffer } from 'node:buffer';
import type { ClientLogger } from '@relevo/client';
import type { Binary, Timestamp } from 'mongodb';
import type { SourceRecord } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import type { CanonicalMongoIds } from './canonical-ids.ts';
import type { MongoConnection } from './connection.ts';
import { BsonReader } from './from-bson.ts';

export interface ResumeToken {
  readonly _data: string;
  /** An opaque field that MongoDB adds to some resume tokens. It is stored as a base64 string. */
  readonly _typeBits?: Binary | string;
}

/** A change stream event after our `$project` stage, which replaces oversized documents with `false`. */
export interface MongoChangeEvent {
  readonly _id: ResumeToken;
  readonly operationType: string;
  readonly ns?: { readonly coll?: string };
  readonly to?: { readonly coll: string };
  readonly clusterTime: Timestamp;
  readonly wallTime?: Date;
  readonly updateDescription?: {
    removedFields?: string[];
    truncatedArrays?: { field: string; newSize: number }[];
  };
  readonly documents: readonly [
    key: Buffer,
    before: Buffer | null | false,
    after: Buffer | null,
    updated: Buffer | null | false,
  ];
}

/** The limit for all documents of an event together. MongoDB allows 16 KiB more, which fits the other fields. */
const DOCUMENT_BYTES_MAX = 16 * 1024 * 1024;
const [BEFORE, AFTER] = ['$fullDocumentBeforeChange', '$fullDocument'];

/** A MongoDB expression that gives the field `path`, or `false` if it and the fields `others` total over 16 MiB. */
function ifItFits(path: string, ...others: string[]): object {
  const sizes = [path, ...others].map(($bsonSize) => ({ $bsonSize }));
  return { $cond: [{ $and: [path, { $gt: [{ $sum: sizes }, DOCUMENT_BYTES_MAX] }] }, false, path] };
}

/**
 * The change stream's `$project` stage. It puts an event's documents into one array, because we
 * need them as raw BSON, and the driver's `fieldsAsRaw` option only works for arrays.
 */
export const CHANGE_STREAM_PROJECTION: object = {
  operationType: 1,
  ns: 1,
  to: 1,
  clusterTime: 1,
  wallTime: 1,
  updateDescription: { removedFields: 1, truncatedArrays: 1 },
  documents: [
    '$documentKey',
    ifItFits(BEFORE, AFTER),
    AFTER,
    ifItFits('$updateDescription.updatedFields', BEFORE, AFTER),
  ],
};

const ID_PATH = /[{,]"_id[."]/;
const PARTS = ['before', 'after', 'updateDescription'];

export const DEBEZIUM_OP_BY_MONGO_OPERATION: Readonly<Record<string, string>> = {
  insert: 'c',
  update: 'u',
  replace: 'u',
  delete: 'd',
};

// Drivers 5 to 8 all have `toBigInt`, unlike the other ways to read the two halves of a timestamp.
const secondsOf = (time: Timestamp): number => Number(time.toBigInt() >> 32n);
const ordinalOf = (time: Timestamp): number => Number(BigInt.asUintN(32, time.toBigInt()));

export const changeTimeMs = ({ wallTime, clusterTime }: MongoChangeEvent): number =>
  wallTime?.getTime() ?? secondsOf(clusterTime) * 1000;

export const collectionTopicName = (pipeline: string, db: string, collection: string): string =>
  `${pipeline}.${db}.${collection}`.replace(/[^\w.-]/g, '_');

interface Settings {
  /** The pipeline's name. */
  readonly name: string;
  readonly collection: string;
  readonly ids: CanonicalMongoIds;
  /** True if an older release began this topic. Ids are then hashed as they are, so no key changes its partition. */
  readonly keepsPartitions: boolean;
  readonly logger: ClientLogger;
}

export const MONGO_RESET_ADVICE =
  'begin anew with "relevo connect reset FILE", and empty its topics and their targets. Before that, make sure that "url" and "database" are right';

export class MongoDebeziumEnvelopeBuilder {
  readonly #read: (bytes: Buffer) => { json: string; id: string };
  readonly #topic: string;
  readonly #source: object;
  readonly #settings: Settings;
  #hasWarned = false;

  constructor({ mongodb, db: { databaseName: db } }: MongoConnection, settings: Settings) {
    const { name, collection } = settings;
    this.#settings = settings;
    this.#read = (bytes) => new BsonReader(mongodb, bytes).document();
    this.#topic = collectionTopicName(name, db, collection);
    this.#source = { connector: 'mongodb', name, db, collection };
  }

  copied(document: Buffer): { id: string; record: SourceRecord } {
    const { id, json } = this.#read(document);
    const source = { ...this.#source, snapshot: 'true', ts_ms: Date.now() };
    return {
      id,
      record: this.#record(id, {
        before: null,
        after: json,
        updateDescription: null,
        source,
        op: 'r',
      }),
    };
  }

  changed(event: MongoChangeEvent): SourceRecord[] {
    const [key, ...documents] = event.documents;
    const [before, after, updated] = documents.map((each) => (each ? this.#read(each) : undefined));
    const omitted = PARTS.filter((_, at) => documents[at] === false);
    const op = DEBEZIUM_OP_BY_MONGO_OPERATION[event.operationType];
    const { removedFields, truncatedArrays = [] } = event.updateDescription ?? {};
    const updateDescription = updated && {
      updatedFields: updated.json,
      removedFields,
      truncatedArrays: truncatedArrays.map(({ field, newSize }) => ({ field, size: newSize })),
    };
    const source = {
      ...this.#source,
      snapshot: 'false',
      ts_ms: changeTimeMs(event),
      ord: ordinalOf(event.clusterTime),
      ...(op === 'u' && after === undefined && { deleted: true }),
      ...(omitted.length > 0 && { omitted }),
    };
    const envelope = {
      before: before?.json ?? null,
      after: after?.json ?? null,
      updateDescription: updateDescription ?? null,
      source,
      op,
    };
    const { id } = this.#read(key);
    if (op === 'd') return this.#deletion(id, envelope);
    // A write can change `_id` from 1 to 1.0, which changes the record's key. Ignore the new id if
    // this update did not set `_id`: MongoDB fetches `after` later, so it may show a newer write.
    const newId = after?.id ?? id;
    if (newId === id || (updated !== undefined && !ID_PATH.test(updated.json)))
      return [this.#record(id, envelope)];
    if (this.#settings.keepsPartitions)
      throw new FatalError(
        `an _id in "${this.#settings.collection}" has changed from ${id} to ${newId}, so its records would be in two partitions; ${MONGO_RESET_ADVICE}`,
      );
    return [...this.#deletion(id, envelope), this.#record(newId, envelope)];
  }

  /** A tombstone follows a deletion, so that compaction can remove the key. */
  #deletion(id: string, envelope: object): SourceRecord[] {
    const record = this.#record(id, { ...envelope, after: null, updateDescription: null, op: 'd' });
    return [record, { ...record, value: null }];
  }

  #record(id: string, envelope: object): SourceRecord {
    const { collection, ids, keepsPartitions, logger } = this.#settings;
    const value = JSON.stringify({ ...envelope, ts_ms: Date.now() });
    const record = { topic: this.#topic, key: JSON.stringify({ id }), value };
    const canonical = ids.of(id);
    if (canonical === id) return record;
    if (!keepsPartitions) return { ...record, partitionKey: JSON.stringify({ id: canonical }) };
    if (!this.#hasWarned)
      logger.warn(
        `equal ids of different types or spellings can lose their order in this topic; to prevent that, ${MONGO_RESET_ADVICE}`,
        { collection, id },
      );
    this.#hasWarned = true;
    return record;
  }
}
