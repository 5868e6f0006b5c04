/**
 * On a sharded cluster, a document whose shard key has changed can wrongly look deleted:
 *
 * - For an update event, MongoDB fetches the document by its old shard key, and finds nothing.
 * - A move to another shard gives an insert and a delete event, and the delete may come last.
 *
 * This file looks such documents up by `_id` alone, to see whether they still exist.
 */
import type { Buffer } from 'node:buffer';
import type { ClientSession, Document } from 'mongodb';
import { FatalError } from '../../errors.ts';
import type { CanonicalMongoIds } from './canonical-ids.ts';
import { RAW_BSON_AGGREGATE_OPTIONS } from './connection.ts';
import type { MongoConnection } from './connection.ts';
import { DEBEZIUM_OP_BY_MONGO_OPERATION } from './envelope.ts';
import type { MongoChangeEvent } from './envelope.ts';
import { BsonReader } from './from-bson.ts';
import { parseJsonKeepingOrder, toBson } from './to-bson.ts';

export class CrossShardDocumentLookup {
  readonly #connection: MongoConnection;
  readonly #options: { session: ClientSession; readConcern: 'majority'; raw: true };
  readonly #onDuplicateId: 'stop' | 'ignore';

  constructor(
    connection: MongoConnection,
    session: ClientSession,
    onDuplicateId: 'stop' | 'ignore',
  ) {
    this.#connection = connection;
    this.#options = { session, readConcern: 'majority', raw: true };
    this.#onDuplicateId = onDuplicateId;
  }

  /** Returns the events whose document seems gone, but still exists on some shard. Also refuses duplicate ids. */
  async findMoved(
    events: readonly MongoChangeEvent[],
    collections: ReadonlyMap<string, { ids: CanonicalMongoIds }>,
  ): Promise<Set<MongoChangeEvent>> {
    const changes = events.filter(
      ({ operationType }) => operationType in DEBEZIUM_OP_BY_MONGO_OPERATION,
    );
    const moved = new Set<MongoChangeEvent>();
    for (const { clusterTime } of changes) this.#options.session.advanceOperationTime(clusterTime);
    for (const [collection, { ids }] of collections) {
      const own = changes
        .filter(({ ns }) => ns?.coll === collection)
        .map((event) => ({ event, id: this.#idOf(event.documents[0]) }));
      const latest = new Map(own.map(({ id, event }) => [id, event]));
      const missing = own.filter(({ id, event }) =>
        event.operationType === 'delete' ? latest.get(id) === event : event.documents[2] === null,
      );
      const existing = await this.#idsOccurringAtLeast(collection, missing, 1);
      const canonical = new Set(existing.map(({ id }) => ids.of(id)));
      for (const { id, event } of missing) if (canonical.has(ids.of(id))) moved.add(event);
      const inserted = own.filter(({ event }) => event.operationType === 'insert');
      await this.requireUnique(collection, inserted);
    }
    return moved;
  }

  /** Throws if two shards have a document with one of these ids, because their records would have one key. */
  async requireUnique(collection: string, ids: readonly { id: string }[]): Promise<void> {
    if (this.#onDuplicateId === 'ignore') return;
    const suspects = await this.#idsOccurringAtLeast(collection, ids, 2);
    // An ordinary query can see a moving document on both shards, but a snapshot cannot.
    const [twice] = await this.#idsOccurringAtLeast(collection, suspects, 2, 'snapshot');
    if (twice !== undefined)
      throw new FatalError(
        `two shards have a document with the _id ${twice.id} in "${collection}", and a target would keep only one. Delete one, insert it with another _id, and start the pipeline again. If no reader goes by the key, set onDuplicateId: ignore`,
      );
  }

  /** The document that has the event's `_id` now. */
  async current({ ns, documents: [key] }: MongoChangeEvent): Promise<Buffer | undefined> {
    const filter: Document = { _id: { $eq: this.#valueOf(this.#idOf(key)) } };
    const collection = this.#connection.db.collection(ns?.coll ?? '');
    return (await collection.findOne<Buffer>(filter, this.#options)) ?? undefined;
  }

  /** Returns the ids that occur in at least `times` documents. */
  async #idsOccurringAtLeast(
    collection: string,
    ids: readonly { id: string }[],
    times: number,
    readConcern: 'majority' | 'snapshot' = 'majority',
  ): Promise<{ id: string }[]> {
    if (ids.length === 0) return [];
    const stages = [
      { $match: { _id: { $in: ids.map(({ id }) => this.#valueOf(id)) } } },
      { $group: { _id: '$_id', count: { $sum: 1 } } },
      { $match: { count: { $gte: times } } },
    ];
    const found = this.#connection.db
      .collection(collection)
      .aggregate<Buffer>(stages, { ...this.#options, readConcern, ...RAW_BSON_AGGREGATE_OPTIONS });
    return (await found.toArray()).map((document) => ({ id: this.#idOf(document) }));
  }

  #idOf(document: Buffer): string {
    return new BsonReader(this.#connection.mongodb, document).document().id;
  }

  #valueOf(id: string): unknown {
    return toBson(this.#connection.mongodb, parseJsonKeepingOrder(id), true);
  }
}
