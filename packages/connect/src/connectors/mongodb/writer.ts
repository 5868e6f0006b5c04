/**
 * Writes documents and the partition's offset in one transaction. It commits only if the stored offset is still the one
 * that this writer knows, so a worker that was replaced cannot write an old record.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessageOf } from '@relevo/base/errors';
import { backoffMs } from '@relevo/base/retry';
import type { AnyBulkWriteOperation, ClientSession, Collection, Document } from 'mongodb';
import type { SinkPartition } from '../../connector.ts';
import { RefusedError } from '../../errors.ts';
import { ConflictError } from '../../table-sink.ts';
import type {
  DeferredRecordsOfKey,
  ConstraintDeferredRecordStore,
  PartitionOffsets,
  StoredDeferredRecord,
  TableWriter,
} from '../../table-sink.ts';
import { mongoErrorCode } from './connection.ts';
import type { MongoConnection } from './connection.ts';
import { bulkOperationsOf } from './writes.ts';
import type { MongoSinkRow, DocumentWrite } from './writes.ts';

export const OFFSETS_COLLECTION = 'relevo_offsets';

const DUPLICATE_KEY = 11000;
const IMMUTABLE_FIELD = 66;
const WRITE_CONFLICT = 112;
/** The MongoDB error codes that mean that the document itself is invalid, so that a retry cannot help. */
const REFUSALS = new Set(
  Object.values({
    value: [2, 14, 15],
    id: [52, 53, 54, 55, 56, 57, 61, 66],
    validation: [121],
    index: [171, 13026, 13027, 16746, 16755, 16766, 17261, 17262],
    size: [10334, 17419, 17420],
  }).flat(),
);
/** Matches the driver's errors for an oversized document. From 17 MiB on, it throws a plain RangeError. */
const TOO_LARGE = /^RangeError|^MongoInvalidArgumentError: Document is larger/;
const CONFLICT_RETRY = { initialMs: 10, maxMs: 500 };
const CONFLICTS_MAX = 10;
/** The batch size for retrying documents that violated a unique index. Small, as one failure aborts the batch. */
const CHUNK_KEYS = 32;
/** A transaction must be short, so a large collection is emptied in several. */
const DELETIONS_MAX = 5_000;
/** Values that are read with these options keep their types when they are written back. */
const EXACT = { promoteValues: false, bsonRegExp: true };

interface StoredOffset {
  readonly _id: { pipeline: string; topicId: string; partition: number };
  readonly topic: string;
  readonly offset: number;
  /** The MongoDB session of the worker that last took this partition over. */
  readonly session: ClientSession['id'];
  /** Incremented by each transaction, so that MongoDB locks this document even if `offset` stays the same. */
  readonly writes: number;
}

/** A record that waits for a unique index conflict to clear. It is stored in the offsets collection. */
interface DeferredDocument extends Pick<StoredDeferredRecord, 'bytes'> {
  readonly _id: { pipeline: string; topicId: string; deferred: string };
}

export class CollectionWriter implements TableWriter<MongoSinkRow> {
  offset: number;
  readonly #connection: MongoConnection;
  readonly #target: Collection;
  readonly #offsets: Collection<StoredOffset>;
  readonly #deferred: Collection<DeferredDocument>;
  readonly #session: ClientSession;
  readonly #partition: SinkPartition;
  readonly #id: StoredOffset['_id'];

  constructor(
    connection: MongoConnection,
    target: Collection,
    pipeline: string,
    from: SinkPartition,
  ) {
    this.#connection = connection;
    this.#target = target;
    this.#offsets = connection.db.collection(OFFSETS_COLLECTION);
    this.#deferred = connection.db.collection(OFFSETS_COLLECTION, { promoteBuffers: true });
    this.#session = connection.client.startSession();
    this.#partition = from;
    this.#id = { pipeline, topicId: from.topicId, partition: from.partition };
    this.offset = from.offset;
  }

  readonly deferred: ConstraintDeferredRecordStore<MongoSinkRow> = {
    chunkKeys: CHUNK_KEYS,
    ids: () =>
      this.#deferred
        .find(this.#filterForKind('deferred'), { projection: { _id: 1 } })
        .map(({ _id }) => _id.deferred)
        .toArray(),
    read: (ids) =>
      this.#deferred
        .find({ '_id.deferred': { $in: ids } })
        .map(({ _id, bytes }) => ({ id: _id.deferred, bytes }))
        .toArray(),
    identify: (rows) => this.#identify(rows),
    write: (rows, records, nextOffset) => this.write(rows, nextOffset, records),
    apply: (groups, { vacate }) => this.#apply(groups, vacate),
  };

  /** Takes the partition over and loads its offset. Afterwards, no earlier writer can commit. */
  async claim(): Promise<void> {
    const [_id, { topic, offset, signal }] = [this.#id, this.#partition];
    // Kill the previous owner's session, or its open transaction could hold locks for a minute.
    const last = await this.#offsets.findOne({ _id }, { signal });
    if (last?.session) await this.#connection.db.admin().command({ killSessions: [last.session] });
    const claim = { $set: { session: this.#session.id }, $setOnInsert: { topic, offset } };
    const stored = await this.#offsets.findOneAndUpdate({ _id }, claim, { upsert: true });
    this.offset = stored?.offset ?? offset;
  }

  async write(
    rows: readonly MongoSinkRow[],
    nextOffset: number,
    deferred: readonly StoredDeferredRecord[] = [],
  ): Promise<void> {
    const session = this.#session;
    const documents = deferred.map(({ id, bytes }) => ({ _id: this.#deferredId(id), bytes }));
    await this.#transact(nextOffset, async () => {
      try {
        if (rows.length > 0)
          await this.#target.bulkWrite(bulkOperationsOf(writesOf(rows)), { session });
        if (documents.length > 0) await this.#deferred.insertMany(documents, { session });
        return true;
      } catch (error) {
        throw classified(error);
      }
    });
  }

  async storedOffsets(): Promise<PartitionOffsets> {
    const stored = await this.#offsets.find(this.#filterForKind('partition')).toArray();
    return new Map(stored.map(({ _id, offset }) => [_id.partition, offset]));
  }

  /** Empties the collection, in several transactions if needed. The last transaction also stores `offsets`. */
  async truncate(offsets: PartitionOffsets): Promise<boolean> {
    const [session, { topic, partition: own }] = [this.#session, this.#partition];
    let isEmpty = false;
    const deleteSome = async (): Promise<true> => {
      for (const partition of offsets.keys())
        await this.#offsets.updateOne(
          { _id: { ...this.#id, partition } },
          { $inc: { writes: 1 } },
          { session },
        );
      const options = { session, projection: { _id: 1 }, limit: DELETIONS_MAX, ...EXACT };
      const ids = await this.#target
        .find({}, options)
        .map(({ _id }) => _id)
        .toArray();
      isEmpty = ids.length < DELETIONS_MAX;
      await this.#target.deleteMany(isEmpty ? {} : { _id: { $in: ids } }, { session });
      if (!isEmpty) return true;
      await this.#deferred.deleteMany(this.#filterForKind('deferred'), { session });
      for (const [partition, offset] of offsets)
        await this.#offsets.updateOne(
          { _id: { ...this.#id, partition } },
          { $set: { topic, offset } },
          { session, upsert: true },
        );
      return true;
    };
    try {
      while (!isEmpty) await this.#transact(this.offset, deleteSome);
    } catch (error) {
      if (mongoErrorCode(error) !== WRITE_CONFLICT) throw error;
      // Other partitions' writes keep aborting our transaction. Fence their writers by clearing the
      // session ids stored with their offsets. They then fail and back off, and we can retry.
      const others = { ...this.#filterForKind('partition'), _id: { $ne: this.#id } };
      await this.#offsets.updateMany(others, { $unset: { session: 1 } });
      return false;
    }
    this.offset = offsets.get(own) ?? this.offset;
    return true;
  }

  close(): Promise<void> {
    return this.#session.endSession();
  }

  /** Gives rows the same identity if MongoDB finds their ids equal: 1 and 1.0, or "Ann" and "ann" by collation. */
  async #identify(rows: readonly MongoSinkRow[]): Promise<(string | undefined)[]> {
    const filters = new Map(writesOf(rows).map(({ identity, filter }) => [identity, filter]));
    const identities = [...filters.keys()];
    const { collation } = await this.#target.options();
    // Let MongoDB group the ids, passed as literals. An aggregation needs an input document to
    // produce output, so it runs on the offsets collection, which is never empty.
    const stages = [
      { $limit: 1 },
      { $project: { id: { $literal: [...filters.values()].map(({ _id }) => _id.$eq) } } },
      { $unwind: { path: '$id', includeArrayIndex: 'at' } },
      { $group: { _id: '$id', places: { $push: '$at' } } },
      { $match: { 'places.1': { $exists: true } } },
    ];
    const shared = new Map<string | undefined, string | undefined>();
    for await (const { places } of this.#offsets.aggregate<{ places: [number, ...number[]] }>(
      stages,
      { collation },
    ))
      for (const at of places) shared.set(identities[at], identities[places[0]]);
    return rows.map(({ write }) => shared.get(write?.identity) ?? write?.identity);
  }

  async #apply(
    groups: readonly DeferredRecordsOfKey<MongoSinkRow>[],
    vacate: boolean,
  ): Promise<Map<number, unknown> | undefined> {
    const session = this.#session;
    const ids = groups.flatMap((group) => group.ids.map((id) => this.#deferredId(id)));
    const refused = new Map<number, unknown>();
    const isCommitted = await this.#transact(this.offset, async () => {
      const { deletedCount } = await this.#deferred.deleteMany({ _id: { $in: ids } }, { session });
      if (deletedCount < ids.length) return false;
      const steps: { at: number; operation: AnyBulkWriteOperation }[] = [];
      for (const [at, { rows }] of groups.entries()) {
        const writes = writesOf(rows);
        const operations = vacate ? await this.#reinsertion(writes) : bulkOperationsOf(writes);
        for (const operation of operations) steps.push({ at, operation });
      }
      steps.sort((a, b) => Number('deleteOne' in b.operation) - Number('deleteOne' in a.operation));
      try {
        const operations = steps.map(({ operation }) => operation);
        if (operations.length > 0) await this.#target.bulkWrite(operations, { session });
        return true;
      } catch (cause) {
        const error = classified(cause);
        if (!(error instanceof RefusedError)) throw error;
        const { MongoBulkWriteError } = this.#connection.mongodb;
        const [first] = cause instanceof MongoBulkWriteError ? [cause.writeErrors].flat() : [];
        refused.set(steps[first?.index ?? 0]?.at ?? 0, error);
        return false;
      }
    }).catch((error: unknown) => {
      if (mongoErrorCode(error) !== WRITE_CONFLICT) throw error;
      return false;
    });
    return isCommitted || refused.size > 0 ? refused : undefined;
  }

  /** Returns operations that delete the document and insert it again with `writes` applied. */
  async #reinsertion(writes: readonly DocumentWrite[]): Promise<AnyBulkWriteOperation[]> {
    const [first] = writes;
    if (first === undefined) return [];
    const { filter } = first;
    const old = writes.every(({ isPartial }) => isPartial)
      ? await this.#target.findOne(filter, { session: this.#session, ...EXACT })
      : null;
    const kept = old === null ? [] : [{ ...first, isPartial: false, fields: old }];
    return [{ deleteOne: { filter } }, ...bulkOperationsOf([...kept, ...writes])];
  }

  /**
   * Runs `work` and stores `nextOffset` in one transaction, which commits if `work` returns true.
   * After a write conflict with another transaction, `work` is run again.
   */
  async #transact(nextOffset: number, work: () => Promise<boolean>): Promise<boolean> {
    const [session, { signal }] = [this.#session, this.#partition];
    const mine: Document = { _id: this.#id, offset: this.offset, session: session.id };
    const move = { $set: { offset: nextOffset }, $inc: { writes: 1 } };
    for (let conflicts = 0; ; conflicts++) {
      session.startTransaction();
      try {
        const moved = await this.#offsets.updateOne(mine, move, { session });
        if (moved.matchedCount === 0) throw new Error('another worker has written this partition');
        if (!(await work())) return false;
        signal.throwIfAborted();
        await session.commitTransaction();
        this.offset = nextOffset;
        return true;
      } catch (error) {
        if (mongoErrorCode(error) !== WRITE_CONFLICT || conflicts === CONFLICTS_MAX)
          this.#connection.explain(error);
      } finally {
        if (session.inTransaction()) await session.abortTransaction();
      }
      await sleep(backoffMs(CONFLICT_RETRY, conflicts, { float: Math.random }), undefined, {
        signal,
      });
    }
  }

  #filterForKind(kind: 'partition' | 'deferred'): Document {
    const { pipeline, topicId } = this.#id;
    return { '_id.pipeline': pipeline, '_id.topicId': topicId, [`_id.${kind}`]: { $exists: true } };
  }

  #deferredId(deferred: string): DeferredDocument['_id'] {
    return { pipeline: this.#id.pipeline, topicId: this.#id.topicId, deferred };
  }
}

const writesOf = (rows: readonly MongoSinkRow[]): DocumentWrite[] =>
  rows.flatMap(({ write }) => write ?? []);

function classified(error: unknown): unknown {
  if (TOO_LARGE.test(String(error)))
    return new RefusedError('it is larger than the 16 MiB that MongoDB takes');
  if (mongoErrorCode(error) === DUPLICATE_KEY) return new ConflictError(errorMessageOf(error));
  // With a case-insensitive collation, a write for the `_id` "ann" fails if "Ann" is stored, since
  // `_id` is immutable. A later record may delete "Ann", so report a conflict, which is retried.
  if (mongoErrorCode(error) === IMMUTABLE_FIELD && errorMessageOf(error).includes("'_id'"))
    return new ConflictError(errorMessageOf(error));
  return REFUSALS.has(mongoErrorCode(error)) ? new RefusedError(errorMessageOf(error)) : error;
}
