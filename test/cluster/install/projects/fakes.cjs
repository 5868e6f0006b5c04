/**
 * A user's tests that fake and mock beside a shared cluster. Each runner's file calls these with its own functions.
 * `fakes` has by name a function that installs a fake, and returns one that lets an hour pass, if it can.
 */
const { deepStrictEqual, ok } = require('node:assert');
const crypto = require('node:crypto');
const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');

/** Longer than the usual ticks of brokers and clients, so that they set their next timers under the fake. */
const MOMENT_MS = 1200;
const timeout = 30_000;

const refuse = () => {
  throw new Error('this function is mocked');
};

/** `replace(object, name, value)` is the runner's way to mock a method. */
exports.mocks = (replace) => () => {
  replace(Math, 'random', () => 0.5);
  replace(performance, 'now', () => 0);
  replace(crypto, 'randomBytes', (length) => Buffer.alloc(length));
  replace(crypto, 'randomUUID', () => 'always-the-same');
  replace(fs, 'existsSync', () => true);
  for (const name of ['mkdirSync', 'renameSync', 'readdirSync']) replace(fs, name, refuse);
  replace(fs.promises, 'rename', refuse);
  for (const name of ['fetch', 'setTimeout', 'setImmediate']) replace(globalThis, name, () => {});
};

exports.besideSharedCluster = ({ test, before, after, load, fakes, restore }) => {
  let libraries, cluster, relevo, consumer, worker;
  const sent = [];

  before(async () => {
    libraries = await load();
    cluster = await libraries.startCluster();
    relevo = await libraries.Relevo.connect({ bootstrap: cluster.bootstrap });
    for (const topic of ['orders', 'jobs'])
      await relevo.admin.createTopic({ topic, partitions: 1 });
    const options = { group: 'billing', topics: ['orders'], from: 'earliest' };
    consumer = relevo.consumer(options)[Symbol.asyncIterator]();
    worker = relevo.queue({ group: 'mailer', topics: ['jobs'] })[Symbol.asyncIterator]();
    await useSharedClients('first');
  }, timeout);

  after(async () => {
    restore();
    await relevo?.close({ timeoutMs: 1000 });
    await cluster?.stop();
  }, timeout);

  async function useSharedClients(value) {
    await relevo.producer().transaction((tx) => tx.send({ topic: 'orders', value }));
    sent.push(value);
    deepStrictEqual(String((await consumer.next()).value.value), value);
    await relevo.producer().send({ topic: 'jobs', value, deliverAt: Date.now() });
    const { value: job } = await worker.next();
    deepStrictEqual(String(job.value), value);
    await job.accept();
    deepStrictEqual(await read(relevo, 'orders', sent.length), sent);
  }

  for (const [name, install] of Object.entries(fakes)) {
    const whileFaked = (work) => async () => {
      try {
        await work(install());
      } finally {
        restore();
      }
    };
    test(
      `${name}: for a moment, in a test that never touches Relevo`,
      whileFaked(async (passAnHour) => {
        await sleep(MOMENT_MS);
        passAnHour?.();
      }),
      timeout,
    );
    test(`${name}: a later test works`, () => useSharedClients(`after ${name}`), timeout);
    test(
      `${name}: the shared cluster and its clients work meanwhile`,
      whileFaked(async () => {
        await cluster.restart(await cluster.partitionLeader('orders', 0));
        await useSharedClients(`during ${name}`);
      }),
      timeout,
    );
    test(
      `${name}: a new cluster works meanwhile`,
      whileFaked(() => useNewCluster(libraries)),
      timeout,
    );
  }
  test('the last test works', () => useSharedClients('last'), timeout);
};

/** As with a setup file that turns the fakes on for all tests. */
exports.loadedUnderFakes = ({ test, load, install, restore, worksMeanwhile = true }) =>
  test(
    'works if it was loaded while timers were faked',
    async () => {
      install();
      const libraries = await load();
      if (worksMeanwhile) await useNewCluster(libraries);
      restore();
      await useNewCluster(libraries);
    },
    2 * timeout,
  );

async function useNewCluster({ Relevo, startCluster, streams }) {
  const cluster = await startCluster({ brokers: 1, secure: true });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, ...cluster.credentials });
  for (const topic of ['in', 'out']) await relevo.admin.createTopic({ topic, partitions: 1 });
  const app = streams({ id: 'copy', state: 'memory' });
  app.stream('in').to('out');
  const running = app.run(relevo);
  const receipt = await relevo.producer({ compression: 'lz4' }).send({ topic: 'in', value: '7' });
  ok(Math.abs(receipt.timestamp - Date.now()) < timeout, 'records have the date of the test');
  deepStrictEqual(await read(relevo, 'out', 1), ['7']);
  await app.close();
  await running;
  await relevo.close();
  await cluster.stop();
}

async function read(relevo, topic, count) {
  const values = [];
  for await (const { value } of relevo.consumer({ topics: [topic], from: 'earliest' }))
    if (values.push(String(value)) === count) break;
  return values;
}
