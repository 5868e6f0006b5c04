/** Truncations and unique indexes in a MongoDB target. */
import { afterAll, beforeAll, onTestFinished, test as anyTest } from 'vitest';
import { MONGOD, mongodb, startMongodb } from '../../lib/servers/mongodb.ts';
import { expectToFollow, movingAddress } from './by-hand.ts';
import { editedSinkTests } from './edited-sink-suite.ts';
import { connectStage } from './stage.ts';
import { put, reaches, tableSinkTests, truncation, uniqueIndexTests } from './table-sink-suite.ts';

const test = anyTest.skipIf('missing' in MONGOD);
const stage = connectStage();
let server;
beforeAll(async () => {
  server = await startMongodb(stage.directory);
});
afterAll(() => server?.close());

const collection = (name) => server.client.db('shop').collection(name);
const target = {
  create: (name) => collection(name).createIndex({ email: 1 }, { unique: true }),
  rows: (name) =>
    collection(name)
      .find()
      .map(({ _id, ...fields }) => ({ ...fields, id: _id }))
      .toArray(),
  sink: (name, settings = {}) => ({
    name,
    topics: name,
    sink: { kind: 'mongodb', url: server.url, database: 'shop', ...settings },
  }),
};

tableSinkTests(test, stage, target);
uniqueIndexTests(test, stage, target);

const databaseOf = (isElsewhere) => (isElsewhere ? 'elsewhere' : 'shop');
editedSinkTests(test, stage, {
  create: (name, isElsewhere) => server.client.db(databaseOf(isElsewhere)).createCollection(name),
  drop: (name) => collection(name).drop(),
  count: (name, isElsewhere) =>
    server.client.db(databaseOf(isElsewhere)).collection(name).countDocuments(),
  sink: (name, isElsewhere) =>
    target.sink(name, { collection: name, database: databaseOf(isElsewhere) }).sink,
});

test('a collection that takes several transactions to empty is truncated', async () => {
  await collection('large').insertMany(Array.from({ length: 11_000 }, () => ({})));
  await stage.write('large', [truncation(0, 1), put(1, {}, 2)], 3);
  const worker = await stage.start(target.sink('large', { onTruncate: 'apply' }));
  await reaches(worker, () => collection('large').find().limit(2).toArray(), [{ _id: 1, id: 1 }]);
});

test("Debezium's placeholder for bytes keeps the field", async () => {
  const photo = btoa('__debezium_unavailable_value');
  await stage.write('photos', [put(0, { photo: 'AA==' }), put(0, { photo, n: 2 })]);
  const worker = await stage.start(target.sink('photos'));
  await reaches(worker, () => target.rows('photos'), [{ id: 0, photo: 'AA==', n: 2 }]);
});

test('a direct connection leaves a secondary when its address leads to the primary', async () => {
  const secondary = await startMongodb(stage.directory);
  onTestFinished(() => secondary.close());
  const direct = new mongodb.MongoClient(`${secondary.url}/?directConnection=true`);
  await direct.db('admin').command({ replSetStepDown: 3_600, force: true });
  await direct.close();
  const address = await movingAddress(secondary.port);
  const url = `mongodb://root:hunter2@${address.host}/?directConnection=true`;
  await expectToFollow(stage, { kind: 'mongodb', url, database: 'shop' }, /not .*primary/, () =>
    address.moveTo(server.port),
  );
});
