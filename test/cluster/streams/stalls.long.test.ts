/** A stream application that does not move says why, in the `health()` and the metrics of its client. */
import { Relevo, serializers } from '@relevo/client';
import { streams } from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { pause, until } from '../../lib/wait.ts';

let cluster;
let relevo: Relevo;
const opened: { close(): Promise<unknown> }[] = [];
const json = { value: serializers.json() };
const never = (): Promise<never> => new Promise(() => undefined);
const LONG = { timeout: 120_000 };

beforeAll(async () => {
  cluster = await startCluster({ brokers: 1 });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'error' });
});

afterAll(async () => {
  await Promise.all(opened.map((each) => each.close()));
  await relevo?.close();
  await cluster?.stop();
});

/** Creates the topic, with the values 0, 1 and 2 for the key "alice". */
async function fill(topic: string): Promise<void> {
  await relevo.admin.createTopic({ topic, partitions: 1, config: { 'retention.ms': -1 } });
  await relevo.producer(json).send([0, 1, 2].map((value) => ({ topic, key: 'alice', value })));
}

/** Runs an application with a client of its own. */
async function launch(id: string, build, options = {}) {
  const warnings: Record<string, unknown>[] = [];
  const warn = (event, fields) => void warnings.push({ event, ...fields });
  const logger = { debug() {}, info() {}, warn, error: warn };
  const client = await Relevo.connect({ bootstrap: cluster.bootstrap, logger });
  const app = streams({ id, state: 'memory', ...options });
  build(app);
  const outcome = app.run(client).catch((error) => error.code);
  opened.push({ close: () => client.close({ timeoutMs: 1_000 }) });
  const part = () => client.health().readers.find(({ name }) => name.includes(`group "${id}"`));
  const reports = (cause: string | undefined) =>
    until(`the cause ${cause}`, () => part()?.problems[0]?.cause === cause && part(), {
      everyMs: 100,
      deadlineMs: 50_000,
      state: () => client.health(),
    });
  return { app, client, outcome, warnings, reports };
}

const counting = (id: string) => (app) => app.stream(id).groupByKey().count('n');
const hangingAt1 = (value) => (String(value) === '1' ? never() : Promise.resolve(String(value)));

describe.concurrent('a stream application', () => {
  test.for([
    ['mapAsync', (app, id) => app.stream(id).mapAsync(hangingAt1)],
    [
      'deserialize',
      (app, id) => app.stream(id, { value: { deserialize: hangingAt1 } }).peek(() => {}),
    ],
    ['serialize', (app, id) => app.stream(id).to('out', { value: { serialize: hangingAt1 } })],
  ] as const)('names a call of %s that hangs, and its record', LONG, async ([call, build]) => {
    await fill(call);
    const { client, reports } = await launch(call, (app) => build(app, call));
    const { oldestUnfinishedMs, problems } = await reports('hanging');
    expect(problems[0]).toMatchObject({ call, topic: call, partition: 0, offset: 1 });
    expect(oldestUnfinishedMs).toBeGreaterThanOrEqual(30_000);
    expect(client.metrics().lag[0].records).toBeGreaterThanOrEqual(2);
    expect(client.health().isLive).toBe(true);
    expect(client.health({ hangingMs: 30_000 })).toMatchObject({ isLive: false, isReady: false });
    expect(JSON.stringify([client.health(), client.metrics()])).not.toMatch(/alice|"key"/);
    const reported = await until('its report at the brokers', async () => {
      const [member] = (await relevo.admin.describeGroup(call)).members;
      return member?.report?.problems[0];
    });
    expect(reported).toMatchObject({ cause: 'hanging', call, topic: call, offset: 1 });
  });

  test('names a global table whose deserializer hangs', LONG, async () => {
    await Promise.all([fill('global'), fill('rows')]);
    const { reports } = await launch('global', (app) => {
      app.globalTable('rows', { value: { deserialize: hangingAt1 } });
      counting('global')(app);
    });
    const { problems } = await reports('hanging');
    expect(problems[0]).toMatchObject({ call: 'deserialize', topic: 'rows' });
  });

  test('names a record that keeps failing, and logs the stack once', LONG, async () => {
    await fill('failing');
    const retry = { attempts: 1_000, initialMs: 100, maxMs: 100 };
    const charge = async (_, { key }) => Promise.reject(new TypeError(`no card for ${key}`));
    const { client, reports, warnings } = await launch('failing', (app) =>
      app.stream('failing').mapAsync(charge, { retry }),
    );
    const { problems } = await reports('failing');
    expect(problems).toMatchObject([{ call: 'mapAsync', offset: 0 }]);
    expect(JSON.stringify(client.health())).not.toContain('alice');
    expect(warnings.flatMap(({ stack }) => stack ?? [])).toEqual([expect.stringMatching(/charge/)]);
  });

  test('that a record has stopped names the step and the offset, and no key', async () => {
    await fill('stopped');
    const { client, outcome } = await launch('stopped', (app) =>
      app.stream('stopped').peek((_, { key }) => JSON.parse(key)),
    );
    expect(await outcome).toBe('HANDLER_FAILED');
    const problems = [{ cause: 'stopped', call: 'peek', topic: 'stopped', offset: 0 }];
    expect(client.health()).toMatchObject({ isLive: false, readers: [{ problems }] });
    expect(JSON.stringify(client.health())).not.toContain('alice');
  });

  test('whose topology is refused is live, but not ready until another runs', async () => {
    await fill('refused');
    const first = await launch('refused', counting('refused'));
    await first.app.ready();
    await first.app.close();
    const { client, outcome } = await launch('refused', (app) =>
      app.stream('refused').groupByKey().count('renamed'),
    );
    expect(await outcome).toBe('INVALID_ARGUMENT');
    expect(client.health()).toMatchObject({
      isLive: true,
      isReady: false,
      reasons: [expect.stringMatching(/does not fit its stored state/)],
      readers: [{ state: 'failed', problems: [{ cause: 'refused' }] }],
    });
    const mended = streams({ id: 'refused', state: 'memory' });
    counting('refused')(mended);
    void mended.run(client);
    expect(client.health().readers).toMatchObject([{ state: 'starting' }]);
    await mended.ready();
    expect(client.health()).toMatchObject({ isReady: true, readers: [{ problems: [] }] });
  });

  test('that is superseded says so until the newer one leaves, unlike a spare', LONG, async () => {
    await fill('old');
    const old = [await launch('old', counting('old')), await launch('old', counting('old'))];
    await Promise.all(old.map(({ app }) => app.ready()));
    const next = await launch('old', (app) => {
      const keyed = app.stream('old').groupByKey();
      return [keyed.count('n'), keyed.count('added')];
    });
    for (const { client, reports, warnings } of old) {
      await reports('superseded');
      expect(client.health()).toMatchObject({ isLive: true, isReady: false });
      expect(warnings.filter(({ event }) => /superseded/.test(String(event)))).toHaveLength(1);
    }
    await next.app.ready();
    expect(next.client.health().isReady).toBe(true);
    await next.app.close();
    // There is one partition, so one of the two is a spare.
    for (const { client, reports } of old) {
      await reports(undefined);
      expect(client.health().isReady).toBe(true);
    }
  });

  test('has no problem while instances restart in turn and a backlog shrinks', LONG, async () => {
    await relevo.admin.createTopic({ topic: 'rolling', partitions: 4 });
    const keys = Array.from({ length: 400 }, (_, n) => `k${n}`);
    await relevo.producer(json).send(keys.map((key) => ({ topic: 'rolling', key, value: 1 })));
    const build = (app) =>
      app
        .stream('rolling')
        .mapAsync((value) => pause(25).then(() => value), { concurrency: 1 })
        .groupByKey()
        .count('n');
    const all = [await launch('rolling', build)];
    const problems: unknown[] = [];
    const probe = (): void => {
      for (const { client } of all)
        problems.push(...client.health().readers.flatMap((each) => each.problems));
    };
    const probing = setInterval(probe, 50);
    try {
      for (const round of [0, 1, 2]) {
        all.push(await launch('rolling', build));
        await all[round + 1].app.ready();
        await all[round].app.close();
        expect(all[round].client.health().readers).toEqual([]);
      }
      await until('no lag', async () => {
        const { partitions } = await relevo.admin.describeGroup('rolling');
        return partitions.length === 4 && partitions.every(({ lag }) => lag === 0);
      });
    } finally {
      clearInterval(probing);
    }
    expect(problems).toEqual([]);
  });

  /** Lets an application count the three records, and closes it. Returns the name of its changelog. */
  async function counted(id: string): Promise<string> {
    await fill(id);
    const { app } = await launch(id, counting(id));
    await until('the count', async () => (await app.store('n').get('alice')) === 3);
    await app.close();
    return `${id}.n.changelog`;
  }

  test('whose changelog has lost records is refused, and stays live', LONG, async () => {
    const topic = await counted('expired');
    await relevo.admin.alterTopicConfig({ topic, set: { 'cleanup.policy': 'compact,delete' } });
    await relevo.admin.deleteRecords({ topic, partitions: [0], before: 1 });
    await relevo.admin.alterTopicConfig({ topic, set: { 'cleanup.policy': 'compact' } });
    const { client, outcome } = await launch('expired', counting('expired'));
    expect(await outcome).toBe('INVALID_ARGUMENT');
    const readers = [
      { problems: [{ cause: 'refused', message: expect.stringMatching(/were deleted/) }] },
    ];
    expect(client.health()).toMatchObject({ isLive: true, isReady: false, readers });
  });

  test('says why it cannot restore its state, and stays live', LONG, async () => {
    const topic = await counted('restoring');
    await relevo.producer({ transactionTimeoutMs: 100_000 }).transaction(async (tx) => {
      await tx.send({ topic, key: 'open', value: null });
      await relevo.producer().send({ topic, key: 'later', value: null });
      await relevo.producer(json).send({ topic: 'restoring', key: 'alice', value: 3 });
      const { client, reports } = await launch('restoring', counting('restoring'));
      const { problems } = await reports('unavailable');
      expect(problems).toMatchObject([{ call: 'the restore of the state', topic }]);
      expect(client.health({ hangingMs: 30_000 }).isLive).toBe(true);
    });
  });
});
