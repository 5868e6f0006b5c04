/** MongoDB in and out, with a real replica set. */
import { DEBEZIUM_UNAVAILABLE_VALUE } from '@relevo/connect/changes';
import { afterAll, beforeAll, test as anyTest, expect, onTestFinished } from 'vitest';
import { MONGOD, mongodb, startMongodb } from '../../lib/servers/mongodb.ts';
import { until } from '../../lib/wait.ts';
import { checkOf, connectorOf, holdingProxy, writerOf } from './by-hand.ts';
import { connectStage } from './stage.ts';

if ('missing' in MONGOD) console.warn(`MongoDB is NOT tested: ${MONGOD.missing}`);
const test = anyTest.skipIf('missing' in MONGOD);
const { BSON, Binary, Decimal128, Double, ObjectId } = mongodb;
const stage = connectStage();
let server;
let db;
beforeAll(async () => {
  server = await startMongodb(
    stage.directory,
    '--oplogSize=20',
    '--syncdelay=1',
    '--setParameter=minSnapshotHistoryWindowInSeconds=0',
  );
  db = server.client.db('shop');
});
afterAll(() => server?.close());

const common = () => ({ kind: 'mongodb', url: server.url, database: 'shop' });
const source = (name, settings = {}) => ({
  name,
  partitions: 1,
  source: { ...common(), collections: name, ...settings },
});
const sink = (name, settings = {}) => ({ name, topics: name, sink: { ...common(), ...settings } });
const all = (name, options = {}) =>
  db
    .collection(name)
    .find({}, { sort: { _id: 1 }, ...options })
    .toArray();
const parsed = ({ value }) => JSON.parse(String(value));

/** Reads until `isEnough`, and stores the positions as a worker does. */
async function read(
  document,
  positions,
  isEnough = (_events, batch) => batch.lag?.amount === 0 && batch.records.length === 0,
) {
  const events = [];
  for await (const batch of (await connectorOf(stage, document)).read(
    positions,
    AbortSignal.timeout(60_000),
  )) {
    events.push(...batch.records.map(parsed));
    for (const [name, position] of Object.entries(batch.positions))
      if (position === null) positions.delete(name);
      else positions.set(name, JSON.parse(JSON.stringify(position)));
    if (isEnough(events, batch)) break;
  }
  return events;
}
const atLeast = (count) => (events) => events.length >= count;

test('all types go from one collection to another byte for byte, in the copy and as changes', async () => {
  const fields = {
    numbers: [1, 1n, 2n ** 63n - 1n, 0.1, -0, NaN, -Infinity, 5e-324, new Decimal128('1.10')],
    wholeDoubles: [0, 1, 2 ** 40, 2 ** 62, 1e21].map((each) => new Double(each)),
    binary: [Buffer.of(0, 255), new mongodb.UUID(), new Binary(Buffer.of(1), 2)],
    times: [new Date(1), new Date(-1), new mongodb.Timestamp({ t: 2 ** 32 - 1, i: 2 })],
    code: [
      new mongodb.BSONRegExp('a"', 'ix'),
      new mongodb.Code('f'),
      new mongodb.Code('f', { a: 1n }),
    ],
    rest: [
      null,
      true,
      'é\0😀',
      new mongodb.MinKey(),
      new mongodb.MaxKey(),
      new mongodb.BSONSymbol('s'),
    ],
    $set: { 'a.b': '$numbers', link: { $ref: 'fs.files', $id: 1 }, no: { $oid: 'x', more: 1 } },
    names: new Map([
      ['_bsontype', 'Long'],
      ['__proto__', 'x'],
    ]),
  };
  const types = db.collection('types');
  await types.insertMany([new ObjectId(), 5, '5', { a: 1n }].map((_id) => ({ _id, ...fields })));
  await stage.start(source('types'));
  const topics = 'types.shop.types';
  expect(String((await stage.read(topics, 4))[1].key)).toBe('{"id":"\\"5\\""}');
  await types.insertOne({ _id: 2n ** 60n + 1n, ...fields });
  await types.updateOne({ _id: '5' }, { $unset: { rest: 1 } });
  await types.deleteOne({ _id: 5 });
  await expect((await stage.start({ ...sink('plain'), topics })).ended).rejects.toThrow(
    'extendedJson: true',
  );
  await stage.start({ ...sink('twin', { collection: 'twin', extendedJson: true }), topics });
  const last = (await stage.read(topics, 8))[7];
  await until(
    'the last offset',
    async () => (await all('relevo_offsets')).some(({ offset }) => offset > last.offset),
    { state: () => stage.lines },
  );
  const bytes = async (name) =>
    (await all(name, { raw: true })).map((each) => each.toString('latin1'));
  expect(await bytes('twin')).toEqual(await bytes('types'));
});

test('a first copy continues across the types of _id, and what changed meanwhile follows', async () => {
  const ids = [1, 2, 3, 'a', 'B', 'c', 'D', new ObjectId()];
  const mixed = await db.createCollection('mixed', { collation: { locale: 'en' } });
  await mixed.insertMany(ids.map((_id) => ({ _id, text: 'x'.repeat(400_000) })));
  const [positions, events, progress] = [new Map(), [], []];
  const oneBatch = (_events, batch) => batch.progress && progress.push(batch.progress);
  events.push(...(await read(source('mixed'), positions, oneBatch)));
  await mixed.insertOne({ _id: 0 });
  events.push(...(await read(source('mixed'), positions, oneBatch)));
  events.push(...(await read(source('mixed'), positions, atLeast(3))));
  expect(events.map(({ after }) => BSON.EJSON.parse(after)._id)).toEqual([...ids, 0]);
  expect(progress).toEqual([
    { done: 3, total: 8 },
    { done: 6, total: 9 },
  ]);
});

test.each([false, true])(
  'each change comes once after a restart, with images: %s',
  async (images) => {
    const document = source(`images-${images}`, { images, copy: false });
    const items = await db.createCollection(document.name, {
      changeStreamPreAndPostImages: { enabled: images },
    });
    const positions = new Map();
    await items.insertOne({ _id: 1, n: 1, old: 1 });
    expect(await read(document, positions)).toEqual([]);
    await items.updateOne({ _id: 1 }, { $set: { n: 2 }, $unset: { old: 1 } });
    await items.deleteOne({ _id: 1 });
    const events = await read(document, positions, atLeast(3));
    const after = images ? '{"_id":1,"n":2}' : null;
    const updateDescription = { updatedFields: '{"n":2}', removedFields: ['old'] };
    expect(events).toMatchObject([
      { op: 'u', after, updateDescription },
      { op: 'd', before: after },
      null,
    ]);
    expect(await read(document, positions)).toEqual([]);
    const writer = await writerOf(stage, sink(`to-${images}`, { extendedJson: true }));
    await writer.write([{ id: '1' }, events[0]]);
    expect(await all(`to-${images}`)).toHaveLength(Number(images));
  },
);

test('a collection that is replaced stops the pipeline, until it is taken out', async () => {
  for (const name of ['kept', 'gone', 'next']) await db.collection(name).insertOne({});
  const both = source('kept', { collections: ['kept', 'gone'] });
  const { ended } = await stage.start(both);
  await stage.read('kept.shop.gone', 1);
  await db.collection('gone').insertOne({});
  await db.renameCollection('next', 'gone', { dropTarget: true });
  await expect(ended).rejects.toThrow('"gone" was dropped, renamed or replaced');
  await expect((await stage.start(both)).ended).rejects.toThrow('"gone" was dropped');
  await db.collection('kept').insertOne({});
  await stage.start(source('kept'));
  expect((await stage.read('kept.shop.kept', 2)).map(parsed)).toMatchObject([
    { op: 'r' },
    { op: 'c' },
  ]);
});

test('a quiet pipeline outlives the oplog; one that was stopped says that changes are lost', async () => {
  const quiet = await db.createCollection('quiet');
  const positions = new Map();
  await read(source('quiet'), positions);
  const stopped = new Map(positions);
  const { operationTime } = await db.command({ ping: 1 });
  await until('the oplog to turn over', async () => {
    await db.collection('noise').insertOne({ bytes: Buffer.alloc(7_000_000) });
    await read(source('quiet'), positions);
    return (await server.client.db('local').collection('oplog.rs').findOne()).ts.gt(operationTime);
  });
  await quiet.insertOne({});
  expect(await read(source('quiet'), positions, atLeast(1))).toMatchObject([{ op: 'c' }]);
  await expect(read(source('quiet'), stopped)).rejects.toMatchObject({
    name: 'FatalError',
    message: expect.stringMatching(/changes are lost.*relevo connect reset/),
  });
});

test('plain JSON and envelopes are upserted, and operators stay data', async () => {
  await db.createCollection('json', { validator: { bad: { $exists: false } } });
  const envelope = (op, after) => JSON.stringify({ op, after, source: {} });
  const refused = [
    ['{"id":{"$ne":1}}', '{}'],
    ['{"$ne":null}', null],
    ['{"a":{"$gt":1},"b":1}', '{}'],
    ['[1]', '{}'],
    ['b', '{"bad":1}'],
    [null, '{}'],
    ['c', 'text'],
    ['d', '{"a\\u0000":1}'],
    ['e', `{"n":${'1'.repeat(40)}}`],
  ];
  const records = [
    ['a', '{"old":1}'],
    [
      'a',
      '{"n":9007199254740993,"d":0.12345678901234567891,"f":1.50,"$inc":{"$oid":"$n"},"a.b":1}',
    ],
    ['{"id":1}', envelope('c', { big: 'kept', n: 1 })],
    ['{"id":1}', envelope('u', { big: DEBEZIUM_UNAVAILABLE_VALUE, n: 2 })],
    ['{"id":2}', '{}'],
    ['{"id":2}', envelope('d', null)],
    [Buffer.of(255), null],
    [Buffer.of(255), '{}'],
    ...refused,
    [null, '{"_id":"last"}'],
  ];
  await stage.write(
    'json',
    records.map(([key, value]) => ({ key, value })),
  );
  await stage.start({ ...sink('json'), onError: { deadLetterTopic: 'refused' } });
  await until('the last one', async () => (await all('json')).some(({ _id }) => _id === 'last'), {
    state: () => stage.lines,
  });
  expect(await all('json', { useBigInt64: true, promoteBuffers: true })).toEqual([
    { _id: 1, big: 'kept', n: 2 },
    {
      _id: 'a',
      n: 9007199254740993n,
      d: new Decimal128('0.12345678901234567891'),
      f: 1.5,
      $inc: { $oid: '$n' },
      'a.b': 1,
    },
    { _id: 'last' },
    { _id: Buffer.of(255) },
  ]);
  expect(await stage.read('refused')).toHaveLength(refused.length);
});

test.each(['startTransaction', 'stale', 'commitTransaction'])(
  'a worker that is frozen at "%s" blocks nobody, and changes nothing later',
  async (text) => {
    const name = `frozen${text.length}`;
    const proxy = await holdingProxy(server.port, text);
    const url = `mongodb://root:hunter2@${proxy.host}/?directConnection=true`;
    const old = [
      ['a', { v: 'stale' }],
      ['b', { v: 'stale' }],
    ];
    const late = (await writerOf(stage, sink(name, { url }))).write(...old);
    await proxy.holds();
    const next = await writerOf(stage, sink(name, { timeout: '10s' }));
    await next.write(...old, ['a', { v: 'new' }], ['b', null]);
    proxy.release();
    await expect(late).rejects.toThrow(/another worker|aborted/);
    expect(await all(name)).toEqual([{ _id: 'a', v: 'new' }]);
    expect((await writerOf(stage, sink(name))).offset).toBe(4);
    await next.sink.reset();
    expect((await writerOf(stage, sink(name))).offset).toBe(0);
  },
);

test('check says what is missing, and the roles that it names are enough', async () => {
  await db.collection('rights').insertMany([{}, {}, {}]);
  const admin = server.client.db('admin');
  await admin.command({ createUser: 'ann', pwd: 'hunter2', roles: [] });
  const ann = { url: server.url.replace('root', 'ann'), tls: server.tls };
  for (const [role, document] of [
    ['read', source('rights', ann)],
    ['readWrite', sink('rights', ann)],
  ] as const) {
    await expect(checkOf(stage, document)).rejects.toThrow(`role: "${role}", db: "shop"`);
    await admin.command({ grantRolesToUser: 'ann', roles: [{ role, db: 'shop' }] });
    expect(await checkOf(stage, document)).toContain('replica set "rs"');
  }
  for (const login of [{}, ann, ann])
    await (await writerOf(stage, sink('rights', login))).write(['a', {}]);
  expect(
    await (await connectorOf(stage, source('rights', ann))).sample(2, AbortSignal.timeout(60_000)),
  ).toHaveLength(2);
  const check = (settings) => expect(checkOf(stage, source('rights', settings))).rejects;
  await check({ url: server.url.replace('hunter2', 'wrong') }).toThrow('refuses the login');
  await check({ collections: 'typo' }).toThrow('no collection "typo"');
  await check({ collections: ['订单', '用户'] }).toThrow('the same topic');
  await check({ images: true }).toThrow('collMod');
  await check({ tls: {}, timeout: '2s' }).toThrow('certificate');
});

test('calls to a frozen server end, and the pipelines go on afterwards', async () => {
  await db.collection('ice').insertOne({ _id: 1 });
  await stage.start(source('ice', { timeout: '1s' }));
  await stage.read('ice.shop.ice', 1);
  server.signal('SIGSTOP');
  onTestFinished(() => server.signal('SIGCONT'));
  await stage.start({
    ...sink('thawed', { timeout: '1s', extendedJson: true }),
    topics: 'ice.shop.ice',
  });
  for (const name of ['"ice"', '"thawed"'])
    await until(`a retry of ${name}`, () =>
      stage.lines.some((line) => line.startsWith('will try again') && line.includes(name)),
    );
  server.signal('SIGCONT');
  await db.collection('ice').insertOne({ _id: 2 });
  await until('both', async () => (await all('ice.shop.ice')).length === 2, {
    state: () => stage.lines,
  });
  expect(await stage.read('ice.shop.ice')).toHaveLength(2);
});

test.each([16, 18])('a document of %i MiB is refused, not tried for ever', async (mib) => {
  const { write } = await writerOf(stage, sink('huge'));
  const outcome = await write(['a', { text: 'x'.repeat(mib << 20), n: 1 }]).catch(String);
  expect(outcome).toMatch(/^RefusedError/);
});
