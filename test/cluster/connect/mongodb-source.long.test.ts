/** MongoDB's source with shards, large changes, equal ids, a long oplog and earlier drivers. */
import { mkdtempSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { partitionForKey } from '@relevo/client/internal';
import { createPipeline, runPipeline } from '@relevo/connect';
import { afterAll, beforeAll, test as anyTest, describe, expect, onTestFinished } from 'vitest';
import { LineProcess } from '../../lib/line-process.ts';
import { ROOT } from '../../lib/paths.ts';
import {
  MONGOD,
  folderWithDriver,
  mongodb,
  startMongodb,
  startShardedMongodb,
} from '../../lib/servers/mongodb.ts';
import { until } from '../../lib/wait.ts';
import { earlierWriter, hasCommit } from '../../upgrade/earlier-version.ts';
import { connectStage } from './stage.ts';

const test = anyTest.skipIf('missing' in MONGOD);
const BEFORE_CANONICAL_IDS = '245b8e30';
const MIB = 1024 * 1024;
const stage = connectStage();
let replicaSet;
let sharded;
beforeAll(async () => {
  replicaSet = await startMongodb(stage.directory, '--setParameter=enableTestCommands=1');
  sharded = await startShardedMongodb(stage.directory);
  await sharded.client.db('admin').command({ enableSharding: 'shop', primaryShard: 'config' });
});
afterAll(() => Promise.all([replicaSet?.close(), sharded?.close()]));

const bytesOf = async (collection) =>
  Buffer.concat(await collection.find({}, { raw: true, sort: { _id: 1 } }).toArray());
const logged = (pattern: RegExp) =>
  until(`a line with ${pattern}`, () => stage.lines.some((line) => pattern.test(line)));

/** A collection, and the two pipelines that copy it. */
async function copyOf(server, name: string, { partitions = 1, ...settings } = {}) {
  const db = server.client.db('shop');
  const changeStreamPreAndPostImages = { enabled: settings.images === true };
  const items = await db.createCollection(name, { changeStreamPreAndPostImages });
  if (server === sharded) await server.shard(items);
  const copy = db.collection(`${name}-copy`);
  const common = { kind: 'mongodb', url: server.url, database: 'shop' };
  const source = { ...common, collections: name, ...settings };
  const sink = { ...common, collection: copy.collectionName, extendedJson: true };
  const pipelines = [
    { name, topic: name, partitions, source },
    { name: `${name}-out`, topics: name, sink },
  ];
  await stage.relevo.admin.createTopic({
    topic: name,
    partitions,
    config: { 'max.message.bytes': 32 * MIB },
  });
  return {
    items,
    copy,
    pipelines,
    start: () => Promise.all(pipelines.map((each) => stage.start(each))),
    events: async () => (await stage.read(name)).map(({ value }) => JSON.parse(String(value))),
    /** The new document shows that the earlier changes have arrived. */
    untilEqual: async () => {
      await items.insertOne({});
      const isEqual = async () => (await bytesOf(items)).equals(await bytesOf(copy));
      await until('an equal copy', isEqual, { everyMs: 300, state: () => stage.lines.slice(-2) });
    },
  };
}

/** Starts a source, and stops it at the first batch with `count` records. It stores the positions as a worker does. */
async function readBatch(connector, positions, count = 1) {
  for await (const batch of connector.read(positions, AbortSignal.timeout(60_000))) {
    for (const [name, position] of Object.entries(batch.positions))
      positions.set(name, JSON.parse(JSON.stringify(position)));
    if (batch.records.length >= count) return batch.records;
  }
  throw new Error('the source has ended');
}

async function failPoint(name: string, mode, data): Promise<void> {
  const admin = replicaSet.client.db('admin');
  onTestFinished(() => admin.command({ configureFailPoint: name, mode: 'off' }));
  await admin.command({ configureFailPoint: name, mode, data });
}

test.each([false, true])(
  'a document outlives changes of its shard key, with images: %s',
  async (images) => {
    const { items, start, untilEqual, events } = await copyOf(sharded, `moved-${images}`, {
      images,
    });
    await items.insertMany([1, 2, 3].map((_id) => ({ _id, zone: 1 })));
    await start();
    await untilEqual();
    const move = (_id, zone, options = {}) =>
      items.updateOne({ _id, zone: 1 }, { $set: { zone } }, options);
    await move(1, 2);
    await move(2, 12);
    await untilEqual();
    const updates = (await events()).filter((event) => event?.op === 'u');
    expect(updates).toMatchObject([{ after: '{"_id":1,"zone":2}' }]);
    // The earlier writes on the old shard put its deletion after the insertion on the new one.
    await sharded.client.withSession((session) =>
      session.withTransaction(async () => {
        await items.insertMany([{ zone: 1 }, { zone: 1 }], { session });
        await move(3, 13, { session });
      }),
    );
    await untilEqual();
  },
);

test('an _id that two shards have stops the source, and the advice gives an equal target', async () => {
  const { items, pipelines, start, untilEqual } = await copyOf(sharded, 'twice');
  const insertTwice = (_id) => items.insertMany([1, 11].map((zone) => ({ _id, zone })));
  // The first batch of the copy ends between the two documents.
  await items.insertMany(Array.from({ length: 499 }, (_, n) => ({ _id: -n, zone: 1 })));
  await insertTwice(1);
  const { connector } = await stage.pipeline(pipelines[0]);
  const positions = new Map();
  await readBatch(connector, positions);
  await expect(readBatch(connector, positions)).rejects.toThrow(/two shards .* _id 1\b/);
  const [copying] = await start();
  await expect(copying.ended).rejects.toThrow(/two shards .* _id 1\b/);
  await items.deleteMany({ zone: 11 });
  const following = await stage.start(pipelines[0]);
  await untilEqual();
  await insertTwice(2);
  await expect(following.ended).rejects.toThrow(/two shards .* _id 2\b/);
  await items.deleteMany({ zone: 11 });
  await stage.start(pipelines[0]);
  await untilEqual();
});

test('with onDuplicateId: ignore, both documents of an _id are sent', async () => {
  const { items, pipelines } = await copyOf(sharded, 'both', { onDuplicateId: 'ignore' });
  await stage.start(pipelines[0]);
  for (const _id of [1, 2]) {
    await items.insertMany([1, 11].map((zone) => ({ _id, zone })));
    await stage.read('both', 2 * _id);
  }
  const documents = (await stage.read('both')).map(({ value }) => JSON.parse(String(value)).after);
  expect(new Set(documents).size).toBe(4);
});

test.each([
  { mib: 8.5, isSharded: false, images: false, omitted: ['updateDescription'] },
  { mib: 6, isSharded: false, images: true, omitted: ['updateDescription'] },
  { mib: 15.9, isSharded: true, images: true, omitted: ['before', 'updateDescription'] },
])('an update of a field of $mib MiB arrives', async ({ mib, isSharded, images, omitted }) => {
  const server = isSharded ? sharded : replicaSet;
  const { items, start, untilEqual, events } = await copyOf(server, `large${mib * 10}`, { images });
  await items.insertOne({ _id: 1, zone: 11, text: 'a'.repeat(mib * MIB) });
  await start();
  await untilEqual();
  await items.updateOne({ _id: 1 }, { $set: { text: 'b'.repeat(mib * MIB) } });
  await untilEqual();
  expect((await events()).find(({ op }) => op === 'u').source.omitted).toEqual(omitted);
});

test('ids that are equal in another type keep their order on three partitions', async () => {
  const { items, start, untilEqual } = await copyOf(replicaSet, 'equal', { partitions: 3 });
  const ids = Array.from({ length: 20 }, (_, n) => n);
  await items.insertMany(ids.map((n) => ({ _id: BigInt(n) })));
  await start();
  await untilEqual();
  for (const _id of ids) await items.replaceOne({ _id }, { _id, isReplaced: true });
  await untilEqual();
  await items.deleteMany();
  await items.insertMany(ids.map((n) => ({ _id: new mongodb.Double(n) })));
  await untilEqual();
});

test('a record that waits for a unique value is not overtaken by an equal id', async () => {
  const { items, copy, start, untilEqual } = await copyOf(replicaSet, 'waiting');
  await copy.createIndex({ email: 1 }, { unique: true, sparse: true });
  await start();
  await untilEqual();
  await copy.insertOne({ _id: 'holder', email: 'a' });
  const offsets = replicaSet.client.db('shop').collection('relevo_offsets');
  const deferred = () => offsets.countDocuments({ '_id.deferred': { $exists: true } });
  await items.insertOne({ _id: 1n, email: 'a' });
  await until('a deferred record', async () => (await deferred()) > 0);
  await items.replaceOne({ _id: 1 }, { _id: 1, email: 'b' });
  await until('no deferred record', async () => (await deferred()) === 0);
  await copy.deleteOne({ _id: 'holder' });
  await untilEqual();
});

anyTest.skipIf('missing' in MONGOD || !hasCommit(BEFORE_CANONICAL_IDS))(
  'a pipeline of an earlier version keeps its position and its partitions',
  async () => {
    const { items, pipelines, start, untilEqual } = await copyOf(replicaSet, 'kept', {
      partitions: 3,
    });
    await items.insertMany(Array.from({ length: 20 }, (_, n) => ({ _id: n % 2 ? n : BigInt(n) })));
    const earlier = earlierWriter(BEFORE_CANONICAL_IDS);
    onTestFinished(() => earlier.remove());
    const file = join(mkdtempSync(join(stage.directory, 'earlier-')), 'kept.yaml');
    symlinkSync(join(ROOT, 'packages/connect/node_modules'), join(file, '../node_modules'));
    writeFileSync(file, JSON.stringify(pipelines[0]));
    const args = [earlier.cli, 'connect', 'run', file, '-b', String(stage.bootstrap)];
    const worker = new LineProcess(process.execPath, args);
    await stage.read('kept', 20);
    worker.signal('SIGTERM');
    await worker.ended();
    await items.updateMany({}, { $set: { n: 1 } });
    const [source] = await start();
    await untilEqual();
    const records = await stage.read('kept');
    expect(records).toHaveLength(41);
    expect(records.filter(({ key, partition }) => partition !== partitionForKey(key, 3))).toEqual(
      [],
    );
    await logged(/equal ids.*relevo connect reset.*"kept"/);
    await items.replaceOne({ _id: 2 }, { _id: 2, n: 2 });
    await expect(source.ended).rejects.toThrow(/two partitions.*relevo connect reset/);
  },
);

test('a stream resumes after the change of a document whose _id is a 64-bit integer', async () => {
  const { items, pipelines } = await copyOf(replicaSet, 'typed', { copy: false });
  const { connector } = await stage.pipeline(pipelines[0]);
  const positions = new Map();
  await readBatch(connector, positions, 0);
  await items.insertMany([1n, 2n].map((_id) => ({ _id, text: 'x'.repeat(MIB) })));
  for (const id of ['1', '2'])
    expect((await readBatch(connector, positions)).map(({ key }) => key)).toEqual([
      expect.stringContaining(id),
    ]);
});

test('a search through the oplog may take longer than the timeout', async () => {
  const { pipelines, start, untilEqual } = await copyOf(replicaSet, 'late', { timeout: '1s' });
  const [source] = await start();
  await untilEqual();
  await source.stop();
  const noise = replicaSet.client.db('other').collection('noise');
  await noise.insertMany(Array.from({ length: 3_000 }, () => ({})));
  await noise.updateMany({}, { $set: { n: 1 } });
  // The server now needs a millisecond for each entry.
  const admin = replicaSet.client.db('admin');
  const { was } = await admin.command({ setParameter: 1, internalQueryExecYieldIterations: 10 });
  onTestFinished(() => admin.command({ setParameter: 1, internalQueryExecYieldIterations: was }));
  const delay = { waitForMillis: 10, namespace: 'local.oplog.rs' };
  await failPoint('setYieldAllLocksWait', 'alwaysOn', delay);
  await stage.start(pipelines[0]);
  await untilEqual();
});

test('a first copy of small documents continues after any id', async () => {
  const { items, pipelines } = await copyOf(replicaSet, 'small');
  const ids = Array.from({ length: 1_200 }, (_, n) => new Map().set('2', n).set('1', 0));
  await items.insertMany(ids.map((_id) => ({ _id })));
  const { connector } = await stage.pipeline(pipelines[0]);
  const positions = new Map();
  for (const size of [500, 500, 200])
    expect((await readBatch(connector, positions)).length).toBe(size);
});

describe.each(['5.0.0', '6.0.0', '6.22.0', '7.0.0', '7.10.1'])('the driver %s', (version) => {
  async function running(server, suffix: string) {
    const copy = await copyOf(server, `driver-${version.replaceAll('.', '-')}-${suffix}`);
    const list = [new mongodb.Double(1), new mongodb.Decimal128('1.10'), new mongodb.UUID()];
    await copy.items.insertOne({ _id: 1n, zone: 1, list });
    const stopping = new AbortController();
    for (const document of copy.pipelines) {
      const pipeline = await createPipeline(document, folderWithDriver(version));
      await pipeline.connector.check(stopping.signal);
      const ended = runPipeline(stage.relevo, pipeline, { signal: stopping.signal });
      onTestFinished(() => (stopping.abort(), ended));
    }
    await copy.untilEqual();
    return copy;
  }

  test('copies each change once, although the server loses the cursor', async () => {
    const { items, untilEqual, events } = await running(replicaSet, 'once');
    await failPoint('failCommand', { times: 1 }, { failCommands: ['getMore'], errorCode: 43 });
    for (let n = 0; n < 5; n++) await items.updateOne({ _id: 1n }, { $set: { n } });
    await untilEqual();
    expect((await events()).filter(({ op }) => op === 'u')).toHaveLength(5);
  });

  test('follows a change of the shard key', async () => {
    const { items, untilEqual } = await running(sharded, 'moved');
    await items.updateOne({ _id: 1n, zone: 1 }, { $set: { zone: 2 } });
    await untilEqual();
  });
});

test('a driver that cannot work is named before anything runs', async () => {
  const { pipelines } = await copyOf(replicaSet, 'ancient');
  await expect(createPipeline(pipelines[0], folderWithDriver('3.7.4'))).rejects.toThrow(
    /"mongodb" 3\.7\.4.*npm install mongodb@8/,
  );
});
