/**
 * Takes a resume token, copies each collection in the order of `_id`, and then follows the changes after the token. The copy
 * need not be of one moment: whatever changes meanwhile comes again afterwards. So it can also continue where it stopped.
 */
import type { Buffer } from 'node:buffer';
import { messageOf } from '@relevo/base/errors';
import type { ChangeStream, Document, FindOptions } from 'mongodb';
import type { SourceBatch, SourceRecord } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import { bufferOf, parseJson } from '../../values.ts';
import { codeOf } from './connection.ts';
import type { Connection } from './connection.ts';
import { Envelopes, OPS, PROJECTION, timeOf } from './envelope.ts';
import type { ChangeEvent } from './envelope.ts';
import { BsonReader } from './from-bson.ts';
import { toBson } from './to-bson.ts';

/** Stored under `STREAM`. */
interface StreamPosition {
  readonly token?: unknown;
  /** The collections that the last event names. A stream resumes only if its filter lets that event through. */
  readonly last?: readonly string[];
}

/** Stored under the name of the collection. */
interface CopyPosition {
  readonly uuid?: string;
  readonly isCopied?: boolean;
  readonly done?: number;
  /** The last `_id`, as Extended JSON. */
  readonly id?: string | undefined;
}

export type Position = StreamPosition & CopyPosition;
type Batches = AsyncIterable<SourceBatch<Position>>;

interface Settings {
  readonly name: string;
  readonly collections: readonly string[];
  readonly copy: boolean;
  readonly images: boolean;
}

/** No collection can have this name. */
const STREAM = '$stream';
const BATCH_BYTES = 1024 * 1024;
const CURSOR_DOCUMENTS = 2_000;
const AWAIT_MS = 500;
const BEGIN_ANEW = 'begin anew with "relevo connect reset", and empty its topics and their targets';
/** By the server's error code. */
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

export class Capture {
  readonly #connection: Connection;
  readonly #settings: Settings;
  readonly #signal: AbortSignal;
  readonly #collections: ReadonlyMap<string, Envelopes>;

  constructor(connection: Connection, settings: Settings, signal: AbortSignal) {
    this.#connection = connection;
    this.#settings = settings;
    this.#signal = signal;
    this.#collections = new Map(
      settings.collections.map((each) => [each, new Envelopes(connection, settings.name, each)]),
    );
  }

  async *read(stored: ReadonlyMap<string, Position>): Batches {
    const start = stored.get(STREAM) ?? (await this.#now());
    const copies = new Map<string, CopyPosition>();
    for (const name of this.#collections.keys()) {
      const uuid = await this.#identify(name);
      const copy = stored.get(name) ?? { uuid, isCopied: !this.#settings.copy };
      if (copy.uuid !== uuid) throw replaced(name);
      copies.set(name, copy);
    }
    // A collection that is no longer named misses changes, so it needs a new copy if it comes back.
    const forgotten = Object.fromEntries([...stored.keys()].map((name) => [name, null]));
    yield {
      records: [],
      positions: { ...forgotten, ...Object.fromEntries(copies), [STREAM]: start },
    };
    yield* this.#copyAll(copies);
    try {
      yield* this.#follow(start);
    } catch (error) {
      const why = CANNOT_RESUME.get(codeOf(error));
      if (why === undefined) throw error;
      throw new FatalError(`${why}; ${BEGIN_ANEW}. MongoDB says: ${messageOf(error)}`);
    }
  }

  async *check(reached: string): AsyncIterable<string> {
    await this.#now();
    yield `${reached}, and may follow its changes`;
    for (const name of this.#collections.keys()) {
      await this.#identify(name);
      yield `"${name}" has about ${await this.#count(name)} documents`;
    }
  }

  async *sample(count: number): AsyncIterable<SourceRecord> {
    let limit = count;
    for (const [name, envelopes] of this.#collections) {
      if (limit === 0) return;
      for await (const document of this.#find(name, { limit })) {
        limit--;
        yield envelopes.copied(document).record;
      }
    }
  }

  async *#copyAll(copies: ReadonlyMap<string, CopyPosition>): Batches {
    let [done, total] = [0, 0];
    for (const [name, copy] of copies) {
      done += copy.done ?? 0;
      total += copy.isCopied ? (copy.done ?? 0) : await this.#count(name);
    }
    for (const [name, envelopes] of this.#collections) {
      const copy = copies.get(name);
      if (copy?.isCopied !== false) continue;
      for await (const batch of this.#copy(name, envelopes, copy)) {
        done += batch.records.length;
        yield {
          ...batch,
          position: `first copy of ${name}`,
          progress: { done, total: Math.max(done, total) },
        };
      }
    }
  }

  async *#copy(name: string, envelopes: Envelopes, from: CopyPosition): Batches {
    const { client, db } = this.#connection;
    // After this call, the session's reads wait until a majority has all that is before the token.
    const session = client.startSession({ causalConsistency: true });
    await db.command({ ping: 1 }, { session });
    const order = { sort: { _id: 1 }, hint: { _id: 1 }, ...this.#lowerBound(from.id) } as const;
    let { id, done = 0 } = from;
    let bytes = 0;
    const records: SourceRecord[] = [];
    const batch = (isCopied: boolean): SourceBatch<Position> => {
      [bytes, done] = [0, done + records.length];
      return { records: records.splice(0), positions: { [name]: { ...from, id, done, isCopied } } };
    };
    for await (const document of this.#find(name, { ...order, session, readConcern: 'majority' })) {
      const copied = envelopes.copied(document);
      if (copied.id === from.id) continue;
      id = copied.id;
      records.push(copied.record);
      bytes += copied.record.value?.length ?? 0;
      if (bytes >= BATCH_BYTES) yield batch(false);
    }
    // A cursor that was closed ends like one that is complete.
    this.#signal.throwIfAborted();
    await session.endSession();
    yield batch(true);
  }

  /** `$gt` would find only ids of the same type. An id that the driver cannot express makes the copy begin again. */
  #lowerBound(id: string | undefined): { min?: Document } {
    if (id === undefined) return {};
    const { mongodb } = this.#connection;
    try {
      const min = { _id: toBson(mongodb, parseJson(id), true) };
      const sent = new BsonReader(mongodb, bufferOf(mongodb.BSON.serialize(min))).document();
      return sent.id === id ? { min } : {};
    } catch {
      return {};
    }
  }

  async *#follow(start: StreamPosition): Batches {
    const stream = this.#watch(start);
    let { last = [] } = start;
    let stored = JSON.stringify(start.token);
    while (!this.#signal.aborted) {
      const records: SourceRecord[] = [];
      let [bytes, lagMs] = [0, 0];
      let token: unknown;
      let gone: string | undefined;
      do {
        const event = await stream.tryNext();
        if (event !== null) {
          const names = namesOf(event);
          if (!(event.operationType in OPS))
            gone = names.find((name) => this.#collections.has(name));
          if (gone !== undefined) break;
          const changed = this.#collections.get(event.ns?.coll ?? '')?.changed(event) ?? [];
          records.push(...changed);
          bytes += changed[0]?.value?.length ?? 0;
          [last, lagMs] = [names, Math.max(0, Date.now() - timeOf(event))];
        }
        // It also advances without events, which keeps it within the oplog.
        token = stream.resumeToken;
      } while (stream.bufferedCount() > 0 && bytes < BATCH_BYTES);
      this.#signal.throwIfAborted();
      const reached = token ? JSON.stringify(token) : stored;
      const positions = reached === stored ? {} : { [STREAM]: { token, last } };
      stored = reached;
      yield {
        records,
        positions,
        position: 'following changes',
        lag: { amount: lagMs, unit: 'ms' },
      };
      if (gone !== undefined) throw replaced(gone);
    }
  }

  async #now(): Promise<StreamPosition> {
    const stream = this.#watch({});
    const event = await stream.tryNext();
    const token = stream.resumeToken;
    await stream.close();
    if (!token) throw new Error('MongoDB has sent no resume token');
    return { token, last: event === null ? [] : namesOf(event) };
  }

  #watch({ token, last = [] }: StreamPosition): ChangeStream<Document, ChangeEvent> {
    const { db } = this.#connection;
    const names = { $in: [...this.#collections.keys(), ...last] };
    const $or = ['ns', 'to'].map((side) => ({
      [`${side}.db`]: db.databaseName,
      [`${side}.coll`]: names,
    }));
    const options = {
      ...(token !== undefined && { resumeAfter: token }),
      ...(this.#settings.images
        ? { fullDocument: 'required', fullDocumentBeforeChange: 'whenAvailable' }
        : { fullDocument: 'updateLookup' }),
      batchSize: CURSOR_DOCUMENTS,
      maxAwaitTimeMS: AWAIT_MS,
      fieldsAsRaw: { documents: true },
    };
    return db.watch([{ $match: { $or } }, { $project: PROJECTION }], options);
  }

  #find(name: string, options: FindOptions): AsyncIterable<Buffer> {
    return this.#connection.db
      .collection(name)
      .find<Buffer>({}, { ...options, raw: true, batchSize: CURSOR_DOCUMENTS });
  }

  #count(name: string): Promise<number> {
    return this.#connection.db.collection(name).estimatedDocumentCount();
  }

  /** The UUID of a collection whose changes can be followed. */
  async #identify(name: string): Promise<string> {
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
    return found.info.uuid.toString('hex');
  }
}

const namesOf = ({ ns, to }: ChangeEvent): string[] =>
  [ns?.coll, to?.coll].filter((name) => name !== undefined);

const replaced = (name: string): FatalError =>
  new FatalError(
    `the collection "${name}" was dropped, renamed or replaced; take it out of "collections", or ${BEGIN_ANEW}`,
  );
