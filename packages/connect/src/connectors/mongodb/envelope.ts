/** Debezium's records for MongoDB: keys and documents are Extended JSON in strings. */
import type { Buffer } from 'node:buffer';
import type { Timestamp } from 'mongodb';
import type { SourceRecord } from '../../connector.ts';
import type { Connection } from './connection.ts';
import { BsonReader } from './from-bson.ts';

/** What `PROJECTION` leaves of an event. */
export interface ChangeEvent {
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
    before: Buffer | null,
    after: Buffer | null,
    updated: Buffer | null,
  ];
}

/** The driver can leave documents as bytes only if they are in an array. */
export const PROJECTION: object = {
  operationType: 1,
  ns: 1,
  to: 1,
  clusterTime: 1,
  wallTime: 1,
  updateDescription: { removedFields: 1, truncatedArrays: 1 },
  documents: [
    '$documentKey',
    '$fullDocumentBeforeChange',
    '$fullDocument',
    '$updateDescription.updatedFields',
  ],
};

export const OPS: Readonly<Record<string, string>> = {
  insert: 'c',
  update: 'u',
  replace: 'u',
  delete: 'd',
};

export const timeOf = ({ wallTime, clusterTime }: ChangeEvent): number =>
  wallTime?.getTime() ?? clusterTime.t * 1000;

export const topicOf = (pipeline: string, db: string, collection: string): string =>
  `${pipeline}.${db}.${collection}`.replace(/[^\w.-]/g, '_');

/** For one collection. */
export class Envelopes {
  readonly #read: (bytes: Buffer) => { json: string; id: string };
  readonly #topic: string;
  readonly #source: object;

  constructor({ mongodb, db: { databaseName: db } }: Connection, name: string, collection: string) {
    this.#read = (bytes) => new BsonReader(mongodb, bytes).document();
    this.#topic = topicOf(name, db, collection);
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

  /** A tombstone follows a deletion, so that compaction can remove the key. */
  changed(event: ChangeEvent): SourceRecord[] {
    const [key, ...documents] = event.documents;
    const [before, after, updatedFields] = documents.map((each) => each && this.#read(each).json);
    const op = OPS[event.operationType];
    const { removedFields, truncatedArrays = [] } = event.updateDescription ?? {};
    const updateDescription = updatedFields && {
      updatedFields,
      removedFields,
      truncatedArrays: truncatedArrays.map(({ field, newSize }) => ({ field, size: newSize })),
    };
    const source = {
      ...this.#source,
      snapshot: 'false',
      ts_ms: timeOf(event),
      ord: event.clusterTime.i,
      ...(op === 'u' && after === null && { deleted: true }),
    };
    const record = this.#record(this.#read(key).id, {
      before,
      after,
      updateDescription,
      source,
      op,
    });
    return op === 'd' ? [record, { ...record, value: null }] : [record];
  }

  #record(id: string, envelope: object): SourceRecord {
    const value = JSON.stringify({ ...envelope, ts_ms: Date.now() });
    return { topic: this.#topic, key: JSON.stringify({ id }), value };
  }
}
