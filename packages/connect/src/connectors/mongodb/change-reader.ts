/**
 * Reads a change stream in batches. The server answers only at a matching change or at the end of the oplog, which can take
 * minutes after a downtime. So the stream has its own client without a socket timeout, and pings show that the server lives.
 */
import { Buffer } from 'node:buffer';
import { onAbort } from '@relevo/client/internal';
import type { AbstractCursor, ChangeStream, Document, MongoClient } from 'mongodb';
import { RAW_BSON_AGGREGATE_OPTIONS } from './connection.ts';
import type { MongoConnection, MongoDriver } from './connection.ts';
import { CHANGE_STREAM_PROJECTION, changeTimeMs } from './envelope.ts';
import type { MongoChangeEvent, ResumeToken } from './envelope.ts';

interface Settings {
  readonly collections: readonly string[];
  readonly images: boolean;
  readonly timeout: number;
  /** The token to resume after. Without one, the stream starts at the current time. */
  readonly token: ResumeToken | undefined;
}

type Stream = ChangeStream<Document, MongoChangeEvent>;
type Cursor = Pick<Stream, 'tryNext' | 'bufferedCount' | 'close'>;

const RAW_DOCUMENTS = { fieldsAsRaw: { documents: true } };
const CURSOR_EVENTS = 2_000;
const AWAIT_MS = 500;

export class ChangeStreamReader {
  readonly #connection: MongoConnection;
  readonly #timeoutMs: number;
  readonly #signal: AbortSignal;
  readonly #client: MongoClient;
  readonly #stream: Stream;
  readonly #cursor: Cursor;
  readonly #openedMs = Date.now();
  #isCatchingUp: boolean;
  #lastEvent: ResumeToken | undefined;

  constructor(connection: MongoConnection, settings: Settings, signal: AbortSignal) {
    const { collections, images, timeout, token } = settings;
    const { databaseName } = connection.db;
    this.#connection = connection;
    this.#timeoutMs = timeout;
    this.#signal = signal;
    this.#isCatchingUp = token !== undefined;
    this.#client = connection.createClient({ socketTimeoutMS: 0 });
    const $or = ['ns', 'to'].map((side) => ({
      [`${side}.db`]: databaseName,
      [`${side}.coll`]: { $in: collections },
    }));
    const isEarlierDriver = !('bufferedCount' in connection.mongodb.ChangeStream.prototype);
    const options = {
      ...(token !== undefined && { resumeAfter: restored(token) }),
      ...(images
        ? { fullDocument: 'required', fullDocumentBeforeChange: 'whenAvailable' }
        : { fullDocument: 'updateLookup' }),
      batchSize: CURSOR_EVENTS,
      maxAwaitTimeMS: AWAIT_MS,
      ...(isEarlierDriver ? { raw: true } : RAW_DOCUMENTS),
    };
    this.#stream = this.#client
      .db(databaseName)
      .watch([{ $match: { $or } }, { $project: CHANGE_STREAM_PROJECTION }], options);
    this.#cursor = isEarlierDriver ? innerCursor(connection.mongodb, this.#stream) : this.#stream;
  }

  /** The resume token after the last batch. MongoDB advances it even while no events arrive. */
  get token(): ResumeToken | undefined {
    const token = this.#stream.resumeToken as ResumeToken | null;
    // In older drivers, `resumeToken` can lag behind the last event, so return the later of the
    // two. Tokens can be compared as strings.
    return token && token._data > (this.#lastEvent?._data ?? '') ? token : this.#lastEvent;
  }

  /** The events of the server's next answer, which may be none. */
  async next(): Promise<MongoChangeEvent[]> {
    const events: MongoChangeEvent[] = [];
    let event = await this.#tryNextWithTimeout();
    if (event === null || changeTimeMs(event) >= this.#openedMs) this.#isCatchingUp = false;
    while (event !== null) {
      events.push(event);
      this.#lastEvent = event._id;
      event = this.#cursor.bufferedCount() > 0 ? await this.#cursor.tryNext() : null;
    }
    return events;
  }

  /** Closes the client and also the stream, which the driver would otherwise reconnect to resume. */
  async close(): Promise<void> {
    await Promise.all([this.#cursor.close(), this.#client.close()]);
  }

  async #tryNextWithTimeout(): Promise<MongoChangeEvent | null> {
    this.#signal.throwIfAborted();
    const answer = this.#cursor.tryNext();
    for (;;) {
      const event = await within(answer, this.#timeoutMs, this.#signal);
      this.#signal.throwIfAborted();
      if (event !== undefined) return event;
      if (!this.#isCatchingUp)
        throw new Error(`MongoDB has not answered within ${this.#timeoutMs} ms`);
      await this.#connection.db.command({ ping: 1 });
      this.#signal.throwIfAborted();
    }
  }
}

const restored = (token: ResumeToken): object =>
  typeof token._typeBits === 'string'
    ? { ...token, _typeBits: Buffer.from(token._typeBits, 'base64') }
    : token;

/**
 * Reads a change stream through its private cursor, for older MongoDB drivers. Their public API
 * does not show where a batch ends, and before 6.6 it ignores `fieldsAsRaw`. The private cursor
 * does not resume after an error, so the worker then restarts from its last commit.
 */
function innerCursor({ BSON }: MongoDriver, stream: Stream): Cursor {
  const cursor = Reflect.get(stream, 'cursor') as AbstractCursor<Buffer> & { options?: object };
  if (cursor.options !== undefined) Object.assign(cursor.options, RAW_BSON_AGGREGATE_OPTIONS);
  return {
    bufferedCount: () => cursor.bufferedCount(),
    // Do not close a cursor that an error has killed: driver 5.0 would leave a rejection unhandled.
    close: () => (cursor.killed ? Promise.resolve() : stream.close()),
    async tryNext() {
      const bytes = await cursor.tryNext();
      return bytes && (BSON.deserialize(bytes, RAW_DOCUMENTS) as MongoChangeEvent);
    },
  };
}

/** Waits for `work`, but resolves to undefined after `ms` or when `signal` is aborted. */
async function within<Value>(
  work: Promise<Value>,
  ms: number,
  signal: AbortSignal,
): Promise<Value | undefined> {
  const over = Promise.withResolvers<undefined>();
  const end = (): void => over.resolve(undefined);
  const [timer, stopListening] = [setTimeout(end, ms), onAbort(signal, end)];
  try {
    return await Promise.race([work, over.promise]);
  } finally {
    clearTimeout(timer);
    stopListening();
  }
}
