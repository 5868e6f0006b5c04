/**
 * Runs the MongoDB source: takes a resume token, copies each collection in `_id` order, and then
 * streams the changes since the token. Those include all writes made during the copy, so the copy
 * needs no consistent snapshot, and can resume after an interruption.
 */
import type { Buffer } from 'node:buffer';
import { errorMessageOf } from '@relevo/base/errors';
import type { ClientLogger } from '@relevo/client';
import type { CollationOptions, Document, FindOptions } from 'mongodb';
import type { SourceBatch, SourceRecord, SourceTopics } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import { bufferOf } from '../../values.ts';
import { CanonicalMongoIds } from './canonical-ids.ts';
import type { BsonIdNumberTypes } from './canonical-ids.ts';
import { ChangeStreamReader } from './change-reader.ts';
import { mongoErrorCode } from './connection.ts';
import type { MongoConnection } from './connection.ts';
import {
  MONGO_RESET_ADVICE,
  MongoDebeziumEnvelopeBuilder,
  DEBEZIUM_OP_BY_MONGO_OPERATION,
  changeTimeMs,
  collectionTopicName,
} from './envelope.ts';
import type { MongoChangeEvent, ResumeToken } from './envelope.ts';
import { BsonReader } from './from-bson.ts';
import { CrossShardDocumentLookup } from './cross-shard-document-lookup.ts';
import { parseJsonKeepingOrder, toBson } from './to-bson.ts';

/** The position in the change stream, stored under the name `STREAM`. */
interface StreamPosition {
  readonly token?: ResumeToken | undefined;
  /** The collections that the last event touched. MongoDB resumes after an event only if we still watch them. */
  readonly last?: readonly string[];
}

/** The progress of a collection's initial copy, stored under the collection's name. */
interface CopyPosition {
  readonly uuid?: string;
  readonly isCopied?: boolean;
  readonly done?: number;
  /** The `_id` of the last document that was copied, as Extended JSON. */
  readonly id?: string | undefined;
  /** The BSON types to which numbers in ids are normalized for partitioning. Older releases did not store it. */
  readonly numberTypes?: BsonIdNumberTypes;
}

interface Captured {
  readonly envelopes: MongoDebeziumEnvelopeBuilder;
  readonly ids: CanonicalMongoIds;
  position: CopyPosition;
}

export type MongoPosition = StreamPosition & CopyPosition;
type Batches = AsyncIterable<SourceBatch<MongoPosition>>;

interface Settings {
  readonly name: string;
  readonly collections: readonly string[];
  readonly copy: boolean;
  readonly images: boolean;
  readonly onDuplicateId: 'stop' | 'ignore';
  readonly timeout: number;
  readonly logger: ClientLogger;
}

/** The name of the change stream's position. No collection can have this name. */
const STREAM = '$stream';
const BATCH_BYTES = 1024 * 1024;
const CURSOR_DOCUMENTS = 2_000;
/** The most records per batch. Progress is committed only between batches, and a transform may be slow. */
const BATCH_RECORDS = 500;
/** The reasons why a change stream cannot resume, by MongoDB's error code. */
const CANNOT_RESUME = new Map([
  [47, 'MongoDB no longer has the image of a changed document'],
  [260, 'MongoDB does not take the resume token'],
  [280, 'MongoDB does not find the resume token'],
  [
    286,
    'changes are lost, because the oplog no longer reaches back to the resume token (replSetResizeOplog enlarges it)',
  ],
  [10334, 'a change is larger than the 16 MiB that MongoDB can send'],
]);

export class MongoCapture {
  readonly #connection: MongoConnection;
  readonly #settings: Settings;
  readonly #signal: AbortSignal;
  readonly #collections = new Map<string, Captured>();

  constructor(connection: MongoConnection, settings: Settings, signal: AbortSignal) {
    this.#connection = connection;
    this.#settings = settings;
    this.#signal = signal;
  }

  async *read(stored: ReadonlyMap<string, MongoPosition>, topics?: SourceTopics): Batches {
    const start = stored.get(STREAM) ?? (await this.#currentStreamPosition());
    for (const name of this.#settings.collections)
      this.#collections.set(name, await this.#open(name, stored.get(name), topics));
    const copies = [...this.#collections].map(([name, { position }]) => [name, position] as const);
    // Delete the positions of collections that are no longer configured. We stop reading their
    // changes, so they must be copied afresh if they are ever added back.
    const forgotten = Object.fromEntries([...stored.keys()].map((name) => [name, null]));
    yield {
      records: [],
      positions: { ...forgotten, ...Object.fromEntries(copies), [STREAM]: start },
    };
    yield* this.#copyAll();
    try {
      yield* this.#follow(start);
    } catch (error) {
      const why = CANNOT_RESUME.get(mongoErrorCode(error));
      if (why === undefined) throw error;
      throw new FatalError(`${why}; ${MONGO_RESET_ADVICE}. MongoDB says: ${errorMessageOf(error)}`);
    }
  }

  async *check(
    reached: string,
    stored?: ReadonlyMap<string, MongoPosition>,
  ): AsyncIterable<string> {
    await this.#currentStreamPosition();
    yield `${reached}, and may follow its changes`;
    for (const name of this.#settings.collections) {
      await this.#open(name, stored?.get(name));
      yield `"${name}" has about ${await this.#count(name)} documents`;
    }
  }

  async *sample(count: number): AsyncIterable<SourceRecord> {
    let limit = count;
    for (const name of this.#settings.collections) {
      if (limit === 0) return;
      const { envelopes } = await this.#open(name);
      for await (const document of this.#find(name, { limit })) {
        limit--;
        yield envelopes.copied(document).record;
      }
    }
  }

  async *#copyAll(): Batches {
    let [done, total] = [0, 0];
    for (const [name, { position: copy }] of this.#collections) {
      done += copy.done ?? 0;
      total += copy.isCopied ? (copy.done ?? 0) : await this.#count(name);
    }
    for (const [name, collection] of this.#collections) {
      if (collection.position.isCopied) continue;
      for await (const batch of this.#copy(name, collection)) {
        done += batch.records.length;
        yield {
          ...batch,
          position: `first copy of ${name}`,
          progress: { done, total: Math.max(done, total) },
        };
      }
    }
  }

  async *#copy(name: string, collection: Captured): Batches {
    const { envelopes, position: from } = collection;
    const session = await this.#connection.startCausalSession();
    const order = { sort: { _id: 1 }, hint: { _id: 1 }, ...this.#lowerBound(from.id) } as const;
    let { id, done = 0 } = from;
    const shards = await this.#shardLookup();
    let previousId: string | undefined;
    let bytes = 0;
    const records: SourceRecord[] = [];
    const batch = (isCopied: boolean): SourceBatch<MongoPosition> => {
      [bytes, done] = [0, done + records.length];
      collection.position = { ...collection.position, id, done, isCopied };
      return {
        records: records.splice(0),
        positions: { [name]: collection.position, ...this.#newNumberTypes() },
      };
    };
    for await (const document of this.#find(name, { ...order, session, readConcern: 'majority' })) {
      const copied = envelopes.copied(document);
      if (copied.id === previousId) await shards?.requireUnique(name, [copied]);
      previousId = copied.id;
      if (copied.id === from.id) continue;
      id = copied.id;
      records.push(copied.record);
      bytes += copied.record.value?.length ?? 0;
      if (bytes >= BATCH_BYTES || records.length >= BATCH_RECORDS) yield batch(false);
    }
    // An abort closes the cursor, which looks like the end of the collection.
    this.#signal.throwIfAborted();
    await session.endSession();
    yield batch(true);
  }

  /**
   * The query options that resume the initial copy at `id`. They use `min`, because `$gt` only
   * matches ids of the same BSON type. If the driver cannot encode `id` exactly, the copy starts
   * over.
   */
  #lowerBound(id: string | undefined): { min?: Document } {
    if (id === undefined) return {};
    const { mongodb } = this.#connection;
    try {
      const min = { _id: toBson(mongodb, parseJsonKeepingOrder(id), true) };
      const sent = new BsonReader(mongodb, bufferOf(mongodb.BSON.serialize(min))).document();
      return sent.id === id ? { min } : {};
    } catch {
      return {};
    }
  }

  async #shardLookup(): Promise<CrossShardDocumentLookup | undefined> {
    if (!this.#connection.isSharded) return undefined;
    const session = await this.#connection.startCausalSession();
    return new CrossShardDocumentLookup(this.#connection, session, this.#settings.onDuplicateId);
  }

  async *#follow(start: StreamPosition): Batches {
    const shards = await this.#shardLookup();
    const records: SourceRecord[] = [];
    let { token, last = [] } = start;
    let [stored, bytes, lagMs] = [token?._data, 0, 0];
    const batch = (): SourceBatch<MongoPosition> => {
      const positions = this.#newNumberTypes();
      if (token?._data !== stored) positions[STREAM] = { token, last };
      const lag = { amount: lagMs, unit: 'ms' } as const;
      [stored, bytes] = [token?._data, 0];
      return { records: records.splice(0), positions, position: 'following changes', lag };
    };
    const reader = this.#watch(start);
    try {
      while (!this.#signal.aborted) {
        const events = await reader.next();
        const moved = await shards?.findMoved(events, this.#collections);
        lagMs = 0;
        for (const event of events) {
          const names = namesOf(event);
          const gone =
            !(event.operationType in DEBEZIUM_OP_BY_MONGO_OPERATION) &&
            names.find((name) => this.#collections.has(name));
          if (gone || bytes >= BATCH_BYTES || records.length >= BATCH_RECORDS) yield batch();
          if (gone) throw replaced(gone);
          const current = moved?.has(event) ? await shards?.current(event) : undefined;
          for (const record of this.#recordsOf(event, current)) {
            records.push(record);
            bytes += record.value?.length ?? 0;
          }
          [token, last, lagMs] = [event._id, names, Math.max(0, Date.now() - changeTimeMs(event))];
        }
        token = reader.token ?? token;
        yield batch();
      }
    } finally {
      this.#close(reader);
    }
  }

  /** Turns a change event into records. If the document's shard key has changed, `current` is its latest version. */
  #recordsOf(event: MongoChangeEvent, current: Buffer | undefined): SourceRecord[] {
    const envelopes = this.#collections.get(event.ns?.coll ?? '')?.envelopes;
    if (envelopes === undefined) return [];
    if (current === undefined) return envelopes.changed(event);
    if (event.operationType === 'delete')
      return [...envelopes.changed(event), envelopes.copied(current).record];
    const [key, before, , updated] = event.documents;
    return envelopes.changed({ ...event, documents: [key, before, current, updated] });
  }

  /** Returns the positions to commit for collections in which an `_id` had a kind of number not seen before. */
  #newNumberTypes(): Record<string, MongoPosition> {
    const changed = [...this.#collections].filter(
      ([, { ids, position }]) => position.numberTypes && position.numberTypes !== ids.numberTypes,
    );
    for (const [, each] of changed)
      each.position = { ...each.position, numberTypes: each.ids.numberTypes };
    return Object.fromEntries(changed.map(([name, { position }]) => [name, position]));
  }

  async #currentStreamPosition(): Promise<StreamPosition> {
    const reader = this.#watch({});
    try {
      const event = (await reader.next()).at(-1);
      if (reader.token === undefined) throw new Error('MongoDB has sent no resume token');
      return { token: reader.token, last: event === undefined ? [] : namesOf(event) };
    } finally {
      this.#close(reader);
    }
  }

  #watch({ token, last = [] }: StreamPosition): ChangeStreamReader {
    const collections = [...this.#settings.collections, ...last];
    return new ChangeStreamReader(
      this.#connection,
      { ...this.#settings, collections, token },
      this.#signal,
    );
  }

  /** Closes the change stream without waiting, because the server may be frozen. */
  #close(reader: ChangeStreamReader): void {
    reader
      .close()
      .catch((error: unknown) =>
        this.#settings.logger.debug('cannot close a change stream', { why: errorMessageOf(error) }),
      );
  }

  #find(name: string, options: FindOptions): AsyncIterable<Buffer> {
    return this.#connection.db
      .collection(name)
      .find<Buffer>({}, { ...options, raw: true, batchSize: CURSOR_DOCUMENTS });
  }

  #count(name: string): Promise<number> {
    return this.#connection.db.collection(name).estimatedDocumentCount();
  }

  /** Prepares to capture a collection. Throws if it is missing, or was recreated since the `stored` position. */
  async #open(name: string, stored?: CopyPosition, topics?: SourceTopics): Promise<Captured> {
    const { db } = this.#connection;
    const [found] = await db.listCollections({ name }, { nameOnly: false }).toArray();
    if (found?.type !== 'collection' || found.info?.uuid === undefined)
      throw new FatalError(
        `"${db.databaseName}" has no collection "${name}" (views and time series do not count); create it, or take it out of "collections"`,
      );
    const images = found.options?.['changeStreamPreAndPostImages'] as Document | undefined;
    if (this.#settings.images && !images?.['enabled'])
      throw new FatalError(
        `"${name}" keeps no images; run: db.runCommand({ collMod: ${JSON.stringify(name)}, changeStreamPreAndPostImages: { enabled: true } })`,
      );
    const uuid = found.info.uuid.toString('hex');
    let position = stored ?? { uuid, isCopied: !this.#settings.copy, numberTypes: {} };
    if (position.uuid !== uuid) throw replaced(name);
    const topic = collectionTopicName(this.#settings.name, db.databaseName, name);
    // Older releases chose the partition by the raw `_id`, and stored no `numberTypes`. Normalizing
    // ids could move keys to other partitions, so turn it on only if the topic has a single one.
    if (position.numberTypes === undefined && (await topics?.partitionCount(topic)) === 1)
      position = { ...position, numberTypes: {} };
    const collation = found.options?.['collation'] as CollationOptions | undefined;
    const ids = new CanonicalMongoIds(position.numberTypes, collation);
    const keepsPartitions = position.numberTypes === undefined;
    const settings = { ...this.#settings, collection: name, ids, keepsPartitions };
    return {
      position,
      ids,
      envelopes: new MongoDebeziumEnvelopeBuilder(this.#connection, settings),
    };
  }
}

const namesOf = ({ ns, to }: MongoChangeEvent): string[] =>
  [ns?.coll, to?.coll].filter((name) => name !== undefined);

const replaced = (name: string): FatalError =>
  new FatalError(
    `the collection "${name}" was dropped, renamed or replaced; take it out of "collections", or ${MONGO_RESET_ADVICE}`,
  );
