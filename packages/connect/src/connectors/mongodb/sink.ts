/** MongoDB as a sink: its settings, and its checks. */
import type { Collection } from 'mongodb';
import { z } from 'zod';
import { sinkRowChangeOf } from '../../changes.ts';
import type { ConnectorFactory, SinkPartition } from '../../connector.ts';
import { driver } from '../../drivers.ts';
import { FatalError } from '../../errors.ts';
import { parseConnectorSettings, booleanSetting } from '../../pipeline/settings.ts';
import { CONSTRAINT_CONFLICT_TIMEOUT_SETTING, ON_TRUNCATE_SETTING } from '../../table-sink.ts';
import type { TableSink } from '../../table-sink.ts';
import { pipelineResourcesOf } from '../../targets/targets.ts';
import type { SinkDatabaseIdentity, ConnectorWithResources } from '../../targets/targets.ts';
import {
  MONGO_CONNECTION_SETTINGS,
  MongoConnection,
  mongoErrorCode,
  mongoCollectionNameSetting,
} from './connection.ts';
import { parseJsonKeepingOrder } from './to-bson.ts';
import { OFFSETS_COLLECTION, CollectionWriter } from './writer.ts';
import { documentWriteOf } from './writes.ts';
import type { MongoSinkRow } from './writes.ts';

export const TEMPLATE = `# Keeps the last value of each key in a MongoDB collection. Tombstones delete.
name: orders-to-mongodb
topics: [orders]
sink:
  kind: mongodb
  url: \${MONGODB_URL} # mongodb://USER:PASSWORD@HOST:27017, a replica set
  database: shop
  # collection: orders # default: the name of the topic
  # extendedJson: true # for records that come from MongoDB
  # onTruncate: apply # empty the collection when the source table is truncated
# For documents that MongoDB refuses. Default: stop.
# onError: { deadLetterTopic: orders-refused }
`;

const SETTINGS = z.strictObject({
  ...MONGO_CONNECTION_SETTINGS,
  collection: mongoCollectionNameSetting.optional(),
  extendedJson: booleanSetting.default(false),
  onTruncate: ON_TRUNCATE_SETTING,
  conflictTimeout: CONSTRAINT_CONFLICT_TIMEOUT_SETTING,
});

const NAMESPACE_EXISTS = 48;

export const create: ConnectorFactory<TableSink<MongoSinkRow> & ConnectorWithResources> = (
  given,
  context,
) => {
  const { collection, extendedJson, onTruncate, conflictTimeout, ...settings } =
    parseConnectorSettings(SETTINGS, given);
  const connection = new MongoConnection(driver('mongodb', context), settings, 'readWrite');
  const { mongodb, client, db, explain } = connection;
  const { srvHost, hosts } = client.options;
  return {
    targets: pipelineResourcesOf('writes', 'collection', [collection ?? 'of each topic']),
    database: {
      address: () => `${srvHost ?? hosts.join()} ${settings.database}`,
      inspect: (topics) =>
        inspect(connection, collection ? [collection] : topics, context.name).catch(explain),
    },
    tableOptions: {
      onTruncate,
      conflictTimeoutMs: conflictTimeout,
      hasTablePerTopic: collection === undefined,
    },
    convert(record) {
      const change = sinkRowChangeOf(
        record,
        onTruncate,
        extendedJson ? parseJsonKeepingOrder : undefined,
      );
      return change.op === 't'
        ? change
        : { ...change, write: documentWriteOf(mongodb, change, extendedJson) };
    },
    open: (partition) =>
      open(connection, db.collection(collection ?? partition.topic), context.name, partition).catch(
        explain,
      ),
    check: () => check(connection, collection).catch(explain),
    async reset() {
      await db
        .collection(OFFSETS_COLLECTION)
        .deleteMany({ '_id.pipeline': context.name })
        .catch(explain);
    },
    close: () => client.close(),
  };
};

async function open(
  connection: MongoConnection,
  target: Collection,
  pipeline: string,
  partition: SinkPartition,
): Promise<CollectionWriter> {
  const { db } = connection;
  await connection.connect();
  await connection.requirePrimary();
  if (!(await exists(connection, target.collectionName)))
    await db.createCollection(target.collectionName).catch((error: unknown) => {
      if (mongoErrorCode(error) !== NAMESPACE_EXISTS) throw error;
    });
  const writer = new CollectionWriter(connection, target, pipeline, partition);
  await writer.claim().catch(async (error: unknown) => {
    await writer.close();
    throw error;
  });
  return writer;
}

async function inspect(
  connection: MongoConnection,
  collections: readonly string[],
  pipeline: string,
): Promise<SinkDatabaseIdentity> {
  const { db } = connection;
  await connection.connect();
  await connection.requirePrimary();
  const idOf = async (name: string): Promise<string | undefined> => {
    const [found] = await db.listCollections({ name }, { nameOnly: false }).toArray();
    return found?.info?.uuid?.toString('hex');
  };
  const tableIds: Record<string, string> = {};
  for (const name of collections.toSorted()) tableIds[name] = (await idOf(name)) ?? '';
  const topicIds: string[] = await db
    .collection(OFFSETS_COLLECTION)
    .distinct('_id.topicId', { '_id.pipeline': pipeline, offset: { $gt: 0 } });
  return { id: await idOf(OFFSETS_COLLECTION), tableIds, topicIds };
}

async function exists({ db }: MongoConnection, name: string): Promise<boolean> {
  const [found] = await db.listCollections({ name }, { nameOnly: false }).toArray();
  if (found && (found.type !== 'collection' || found.options?.['capped']))
    throw new FatalError(
      `"${name}" is a view, a time series or capped; choose an ordinary collection`,
    );
  return found !== undefined;
}

async function check(
  connection: MongoConnection,
  collection: string | undefined,
): Promise<string[]> {
  const found = [await connection.connect()];
  for (const name of collection === undefined
    ? [OFFSETS_COLLECTION]
    : [collection, OFFSETS_COLLECTION]) {
    // `explain` needs the same rights as the write, so it tests them without writing.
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
