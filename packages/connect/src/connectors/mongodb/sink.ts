/**
 * Writes documents and the partition's offset in one transaction. It commits only if the stored offset is still the one
 * that this writer knows, so a worker that was replaced cannot write an old record.
 */
import { messageOf } from '@relevo/base/errors';
import type { ClientSession, Collection, Document } from 'mongodb';
import { z } from 'zod';
import type { ConnectorFactory, Sink, SinkPartition, SinkWriter } from '../../connector.ts';
import { driver } from '../../drivers.ts';
import { FatalError, RefusedError } from '../../errors.ts';
import { checked, flag } from '../../pipeline/settings.ts';
import { CONNECTION, Connection, codeOf, collectionName } from './connection.ts';
import { operationsOf, writeOf } from './writes.ts';
import type { Write } from './writes.ts';

export const TEMPLATE = `# Keeps the last value of each key in a MongoDB collection. Tombstones delete.
name: orders-to-mongodb
topics: [orders]
sink:
  kind: mongodb
  url: \${MONGODB_URL} # mongodb://USER:PASSWORD@HOST:27017, a replica set
  database: shop
  # collection: orders # default: the name of the topic
  # extendedJson: true # for records that come from MongoDB
# For documents that MongoDB refuses. Default: stop.
# onError: { deadLetterTopic: orders-refused }
`;

const SETTINGS = z.strictObject({
  ...CONNECTION,
  collection: collectionName.optional(),
  extendedJson: flag.default(false),
});

const OFFSETS = 'relevo_offsets';
const NAMESPACE_EXISTS = 48;
/** The server's codes for what is wrong with a document. */
const REFUSALS = new Set(
  Object.values({
    value: [2, 14, 15],
    id: [52, 53, 54, 55, 56, 57, 61, 66],
    validation: [121],
    index: [171, 11000, 13026, 13027, 16746, 16755, 16766, 17261, 17262],
    size: [10334, 17419, 17420],
  }).flat(),
);
/** The driver's own errors have no code. From 17 MiB on, it overruns its buffer. */
const TOO_LARGE = /^RangeError|^MongoInvalidArgumentError: Document is larger/;

interface StoredOffset {
  readonly _id: { pipeline: string; topicId: string; partition: number };
  readonly topic: string;
  readonly offset: number;
  /** The session of the last writer. */
  readonly session: ClientSession['id'];
}

export const create: ConnectorFactory<Sink<Write>> = (given, context) => {
  const { collection, extendedJson, ...settings } = checked(SETTINGS, given);
  const connection = new Connection(driver('mongodb', context), settings, 'readWrite');
  const { mongodb, client, db, explain } = connection;
  return {
    convert: (record) => writeOf(mongodb, record, extendedJson),
    open: (partition) =>
      open(connection, db.collection(collection ?? partition.topic), context.name, partition).catch(
        explain,
      ),
    check: () => check(connection, collection).catch(explain),
    async reset() {
      await db.collection(OFFSETS).deleteMany({ '_id.pipeline': context.name }).catch(explain);
    },
    close: () => client.close(),
  };
};

async function open(
  connection: Connection,
  target: Collection,
  pipeline: string,
  { topic, topicId, partition, offset: committed, signal }: SinkPartition,
): Promise<SinkWriter<Write>> {
  const { client, db } = connection;
  await connection.connect();
  if (!(await exists(connection, target.collectionName)))
    await db.createCollection(target.collectionName).catch((error: unknown) => {
      if (codeOf(error) !== NAMESPACE_EXISTS) throw error;
    });
  const offsets = db.collection<StoredOffset>(OFFSETS);
  const _id = { pipeline, topicId, partition };
  // The open transaction of a dead or frozen worker would keep its locks for a minute.
  const last = await offsets.findOne({ _id }, { signal });
  if (last?.session) await db.admin().command({ killSessions: [last.session] });
  const session = client.startSession();
  const claim = { $set: { session: session.id }, $setOnInsert: { topic, offset: committed } };
  const stored = await offsets
    .findOneAndUpdate({ _id }, claim, { upsert: true })
    .catch(async (error: unknown) => {
      await session.endSession();
      throw error;
    });
  let offset = stored?.offset ?? committed;
  return {
    offset,
    async write(writes, nextOffset) {
      session.startTransaction();
      try {
        const mine: Document = { _id, offset, session: session.id };
        const moved = await offsets.updateOne(mine, { $set: { offset: nextOffset } }, { session });
        if (moved.matchedCount === 0) throw new Error('another worker has written this partition');
        if (writes.length > 0)
          await target.bulkWrite(operationsOf(writes), { session }).catch(refuse);
        signal.throwIfAborted();
        await session.commitTransaction();
        offset = nextOffset;
      } catch (error) {
        if (session.inTransaction()) await session.abortTransaction();
        connection.explain(error);
      }
    },
    close: () => session.endSession(),
  };
}

function refuse(error: unknown): never {
  if (TOO_LARGE.test(String(error)))
    throw new RefusedError('it is larger than the 16 MiB that MongoDB takes');
  throw REFUSALS.has(codeOf(error)) ? new RefusedError(messageOf(error)) : error;
}

async function exists({ db }: Connection, name: string): Promise<boolean> {
  const [found] = await db.listCollections({ name }, { nameOnly: false }).toArray();
  if (found && (found.type !== 'collection' || found.options?.['capped']))
    throw new FatalError(
      `"${name}" is a view, a time series or capped; choose an ordinary collection`,
    );
  return found !== undefined;
}

async function check(connection: Connection, collection: string | undefined): Promise<string[]> {
  const found = [await connection.connect()];
  for (const name of collection === undefined ? [OFFSETS] : [collection, OFFSETS]) {
    // To explain a write takes the same rights as to do it.
    for (const explain of [
      { update: name, updates: [{ q: { _id: 0 }, u: {}, upsert: true }] },
      { delete: name, deletes: [{ q: { _id: 0 }, limit: 1 }] },
    ])
      await connection.db.command({ explain, verbosity: 'queryPlanner' });
    found.push(
      `may write "${name}"${(await exists(connection, name)) ? '' : ', which will be created'}`,
    );
  }
  return found;
}
