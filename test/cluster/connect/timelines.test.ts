/** Connectors, streams, redrives and receipts through a promotion or a restore. */
import { once } from 'node:events';
import { appendFileSync, readFileSync, readdirSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { resetPipeline, verifyPipeline } from '@relevo/connect';
import { DEAD_LETTER_HEADERS } from '@relevo/domain/queue-headers';
import { streams, tumbling } from '@relevo/streams';
import { describe, expect, onTestFinished, test } from 'vitest';
import { relevo as command } from '../../../packages/cli/test/host.ts';
import { postgresPrograms } from '../../lib/servers/postgres.ts';
import { until } from '../../lib/wait.ts';
import { postgresStage } from './postgres-stage.ts';
import { connectStage } from './stage.ts';

/** The events of the stream applications are from 1970, and retention would delete them. */
const KEEPING = { 'log.retention.ms': -1 };
const [old, next] = [connectStage(KEEPING), connectStage(KEEPING)];
const range = (from, end) => Array.from({ length: end - from }, (_, at) => from + at);
const orders = (from, end) =>
  range(from, end).map((id) => ({ key: `${id}`, value: JSON.stringify({ id }) }));
const reaches = (read, expected) =>
  expect.poll(read, { timeout: 20_000, interval: 100 }).toEqual(expected);
const timelineOf = async (topic) => (await next.relevo.admin.describeTopic(topic)).timeline.id;

/** Copies the topics and groups whose names begin with `name`. */
async function mirror(name, topics = [`${name}.*`]) {
  const { mirrors } = next.relevo.admin;
  const source = { bootstrap: old.kafkaBootstrap };
  const plan = await mirrors.create(name, { source, options: { topics, groups: [`${name}.*`] } });
  for (const { name: topic } of plan.topics) {
    const endAt = async (site) => (await site.relevo.admin.listOffsets({ topic }))[0].offset;
    await until('the copy', async () => (await endAt(next)) === (await endAt(old)));
  }
  return {
    promote: (only = []) => mirrors.promote(name, { execute: true, quietMs: 1, topics: only }),
  };
}

/** The old site goes on after the promotion, as it does when it is cut off in a failover. */
function sinkTests(prefix, targetOf) {
  test('100 orders, a promotion and one more are 101, although the group is behind', async () => {
    const name = `${prefix}_moved`;
    const { document, ids } = await targetOf(name);
    await old.write(name, orders(0, 60));
    const first = await old.start(document);
    await reaches(ids, range(0, 60));
    await first.stop();
    await old.write(name, orders(60, 100));
    await (await mirror(name)).promote();
    const left = await old.start(document);
    await reaches(ids, range(0, 100));

    await next.write(name, orders(100, 101));
    const worker = await next.start(document);
    await reaches(ids, range(0, 101));
    await old.write(name, orders(900, 901));
    await expect(left.ended).rejects.toThrow('has taken the target over');
    await worker.stop();
    expect(await ids()).toEqual(range(0, 101));
    expect(await verifyPipeline(next.relevo, await next.pipeline(document))).toMatchObject({
      counts: { equal: 101 },
      differences: [],
    });
  });

  test('it stops if the target is beyond the fork, and skips nothing once that is accepted', async () => {
    const name = `${prefix}_forked`;
    const { document, ids } = await targetOf(name);
    await old.write(name, orders(0, 7));
    await (await mirror(name)).promote();
    await old.write(name, orders(7, 10));
    const first = await old.start(document);
    await reaches(ids, range(0, 10));
    await first.stop();

    await next.write(name, orders(10, 15));
    await expect((await next.start(document)).ended).rejects.toThrow(/offsets 7 to 9 .*acceptFork/);
    const worker = await next.start({ ...document, acceptFork: await timelineOf(name) });
    await reaches(ids, range(0, 15));
    await worker.stop();
    const { counts } = await verifyPipeline(next.relevo, await next.pipeline(document));
    expect(counts).toMatchObject({ equal: 12, extra: 3, missing: 0, different: 0, duplicate: 0 });
  });

  test('it reads a copy through its promotion', async () => {
    const name = `${prefix}_early`;
    const { document, ids } = await targetOf(name);
    await old.write(name, orders(0, 3));
    const { promote } = await mirror(name);
    const worker = await next.start(document);
    await reaches(ids, range(0, 3));
    await promote();
    await next.write(name, orders(3, 5));
    await reaches(ids, range(0, 5));
    await worker.stop();
    await next.write(name, orders(5, 6));
    await next.start(document);
    await reaches(ids, range(0, 6));
  });
}

describe.skipIf(postgresPrograms() === undefined)('PostgreSQL', () => {
  const { sql, sink, source } = postgresStage();
  const idsIn = (name) => async () =>
    (await sql(`SELECT id FROM ${name} ORDER BY id`)).map(({ id }) => id);
  sinkTests('pg', async (name) => {
    await sql(`CREATE TABLE ${name} (id int)`);
    return { document: sink(name, { mode: 'insert' }), ids: idsIn(name) };
  });

  test('a record that waits for a constraint is applied at the new site', async () => {
    await sql(
      'CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1); CREATE TABLE child (id int PRIMARY KEY REFERENCES parent)',
    );
    await old.write('child', orders(0, 2));
    const worker = await old.start(sink('child'));
    await reaches(idsIn('child'), [1]);
    await worker.stop();
    await (await mirror('child')).promote();
    await sql('INSERT INTO parent VALUES (0)');
    await next.start(sink('child'));
    await reaches(idsIn('child'), [0, 1]);
  });

  const reset = async (site, document, options = {}) =>
    resetPipeline(site.relevo, await site.pipeline(document), { execute: true, ...options });

  test('a reset at a copy leaves the slot and the offsets to the original', async () => {
    const from = { ...source('spared'), topic: 'spared' };
    const to = { ...sink('spared_out'), topics: 'spared' };
    await sql(`CREATE TABLE spared (id int PRIMARY KEY); CREATE TABLE spared_out (LIKE spared INCLUDING ALL);
      INSERT INTO spared VALUES (1)`);
    const runOld = async (ids) => {
      const workers = [await old.start(from)];
      await old.read('spared', 1);
      workers.push(await old.start(to));
      await reaches(idsIn('spared_out'), ids);
      for (const worker of workers) await worker.stop();
    };
    const expectRefusals = async () => {
      for (const document of [from, to])
        await expect(reset(next, document)).rejects.toThrow(/another cluster.*--drop-unrecorded/);
    };
    await runOld([1]);
    const { promote } = await mirror('spared');
    await expectRefusals();
    await promote();
    await expectRefusals();
    // With a slot of its own, the copy can start again.
    await reset(next, { ...from, source: { ...from.source, slot: 'spared_copy' } });
    await sql('INSERT INTO spared VALUES (2)');
    await runOld([1, 2]);
    expect(await reset(next, from, { dropUnrecorded: true })).toContain(
      'replication slot relevo_spared',
    );
  });

  describe('at a restored cluster', () => {
    const settings = { 'archive.store': join(old.directory, 'slots') };
    const [original, restored] = [connectStage(settings), connectStage(settings)];

    test('a source takes the slot only if it is told that the original is gone', async () => {
      const [taken, left] = ['taken', 'left_alone'].map((name) => ({
        ...source(name),
        topic: name,
      }));
      for (const document of [taken, left]) {
        const { name } = document;
        await sql(`CREATE TABLE ${name} (id int PRIMARY KEY); INSERT INTO ${name} VALUES (1)`);
      }
      for (const document of [taken, left]) {
        const worker = await original.start(document);
        await original.read(document.topic, 1);
        await worker.stop();
      }
      const point = await original.relevo.admin.backups.create();
      await restored.relevo.admin.backups.restoreCluster(point.id);
      await sql('INSERT INTO taken VALUES (2); INSERT INTO left_alone VALUES (2)');
      const refusalOf = async (document) => {
        const { ended } = await restored.start(document);
        const hasRun = restored.read(document.topic, 2).then(() => 'it has run', String);
        return Promise.race([ended.catch(String), hasRun]);
      };

      expect(await refusalOf(left)).toMatch(
        /slot relevo_left_alone.*another "slot".*connect reset/,
      );
      const running = await original.start(left);
      await original.read('left_alone', 2);
      const readers = () =>
        sql(`SELECT active_pid FROM pg_replication_slots WHERE slot_name = 'relevo_left_alone'`);
      const before = await readers();
      expect(await refusalOf(left)).toMatch(/another "slot"|another name with "slot"/);
      expect(await readers()).toEqual(before);
      await running.stop();

      const acceptFork = JSON.parse((await refusalOf(taken)).split('acceptFork: ')[1]);
      const worker = await restored.start({ ...taken, acceptFork });
      await restored.read('taken', 2);
      await worker.stop();
      await sql('INSERT INTO taken VALUES (3)');
      await restored.start(taken);
      expect(await restored.read('taken', 3)).toHaveLength(3);
    });
  });

  test('a source keeps the partitions of its keys at the new site', async () => {
    const document = { ...source('grown'), topic: 'grown', partitions: 1 };
    await sql('CREATE TABLE grown (id int PRIMARY KEY); INSERT INTO grown VALUES (0)');
    const first = await old.start(document);
    await old.read('grown', 1);
    await first.stop();
    await old.relevo.admin.createPartitions('grown', 4);
    await (await mirror('grown')).promote();
    await sql('INSERT INTO grown SELECT generate_series(1, 20)');
    await next.start(document);
    const records = await next.read('grown', 21);
    expect(records.filter(({ partition }) => partition > 0)).toHaveLength(0);
  });

  test('a source goes on at the new site, and stops where its slot has passed it', async () => {
    const document = { ...source('changes'), topic: 'changes' };
    await sql('CREATE TABLE changes (id int PRIMARY KEY); INSERT INTO changes VALUES (1)');
    const first = await old.start(document);
    await old.read('changes', 1);
    await first.stop();
    await (await mirror('changes')).promote();
    await sql('INSERT INTO changes VALUES (2)');
    const [{ lsn }] = await sql('SELECT pg_current_wal_lsn() AS lsn');
    const second = await next.start(document);
    expect((await next.read('changes', 2)).map(({ key }) => JSON.parse(key).id)).toEqual([1, 2]);
    const passed = `SELECT FROM pg_replication_slots WHERE slot_name = 'relevo_changes' AND confirmed_flush_lsn >= $1`;
    await reaches(() => sql(passed, lsn), [{}]);
    await second.stop();
    await expect((await old.start(document)).ended).rejects.toThrow('before a failover');
    await expect(reset(old, document)).rejects.toThrow('--drop-unrecorded');
    expect(await reset(next, document)).toContain('replication slot relevo_changes');
  });
});

function fileTarget(name) {
  const sink = { kind: 'files', path: old.directory, folders: '', maxAge: '50ms' };
  const folder = join(old.directory, name);
  const ids = () =>
    readdirSync(folder)
      .flatMap((file) => readFileSync(join(folder, file), 'utf8').trim().split('\n'))
      .map((line) => JSON.parse(line).value.id)
      .sort((a, b) => a - b);
  return { document: { name, topics: name, sink }, ids };
}

describe('a file sink', () => sinkTests('files', fileTarget));

test('an HTTP receiver knows the repeats by their keys, and takes no new record for one', async () => {
  const byKey = new Map();
  const server = createServer(({ headers }, response) => {
    if (!byKey.has(headers['idempotency-key']))
      byKey.set(headers['idempotency-key'], Number(headers['relevo-key']));
    response.end();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const url = `http://127.0.0.1:${server.address().port}`;
  await old.write('hooks', orders(0, 2));
  await (await mirror('hooks')).promote();
  for (const [site, id] of [
    [old, 2],
    [next, 3],
  ]) {
    await site.write('hooks', orders(id, id + 1));
    await site.start({ name: 'hooks', topics: 'hooks', sink: { kind: 'http', url } });
    await reaches(() => [...byKey.values()], range(0, id + 1));
  }
});

test('a file source goes on after its last line', async () => {
  const path = join(old.directory, 'lines.log');
  const document = { name: 'lines', source: { kind: 'files', paths: path, follow: false } };
  appendFileSync(path, 'a\n');
  await (
    await old.start(document)
  ).ended;
  await (await mirror('lines')).promote();
  appendFileSync(path, 'b\n');
  await (
    await next.start(document)
  ).ended;
  expect((await next.read('lines')).map(({ value }) => String(value))).toEqual(['a', 'b']);
  expect(next.lines.join()).toMatch(/positions were moved[^}]*"lines"/);
});

/** Writes events with these times, and runs until it has counted `total`. */
async function count(site, id, times, total, { value = 'a', ...options } = {}) {
  await site.write(
    id,
    times.map((timestamp) => ({ key: 'k', value: JSON.stringify(value), timestamp })),
  );
  const app = streams({ id, stateDir: join(old.directory, 'state'), idle: false, ...options });
  const grouped = app.stream(id).groupBy(String);
  grouped.count('all');
  grouped
    .window(tumbling('1s', { grace: 0 }))
    .count('seconds')
    .to(`${id}-out`);
  try {
    await Promise.all([
      app.run(site.relevo),
      app.ready().then(async () => {
        await reaches(() => app.store('all').get(value), total);
        if (times.at(-1) > 1_000) await site.read(`${id}-out`, 1);
        await app.close();
      }),
    ]);
  } finally {
    await app.close();
  }
}

describe('a stream application', () => {
  test('goes on with its table and window, without what the old site has counted since', async () => {
    await count(old, 'counts', [1, 2], 2);
    await (await mirror('counts')).promote();
    await count(old, 'counts', [3, 4, 5], 5);
    await count(next, 'counts', [6, 5_000], 4);
    const [{ value }] = await next.read('counts-out');
    expect(JSON.parse(value)).toMatchObject({ start: 0, value: 3 });
  });

  test('stops if its own topics were left behind', async () => {
    await count(old, 'bare', [1], 1);
    await (await mirror('bare', ['bare'])).promote();
    await expect(count(next, 'bare', [2], 2)).rejects.toThrow('without its state');
  });

  test('stops if its topics have not forked together', async () => {
    await count(old, 'torn', [1], 1);
    const { promote } = await mirror('torn');
    await promote(['torn', 'torn.all.changelog']);
    await expect(count(next, 'torn', [2], 2)).rejects.toThrow(
      /one moment .*torn\.seconds.*acceptFork/,
    );
    await promote();
    await count(next, 'torn', [3], 3);
  });
});

test('a dead letter that was sent back is not sent back again', async () => {
  const { group, topic, partition } = DEAD_LETTER_HEADERS;
  const letter = { value: 'job', headers: { [group]: 'jobs', [topic]: 'jobs', [partition]: '0' } };
  const redrive = async (site) => {
    await site.write('jobs-dead', [letter]);
    await site.relevo.admin.queues.create('jobs', {
      topics: ['jobs'],
      set: { 'errors.deadletterqueue.topic.name': 'jobs-dead' },
    });
    return (await site.relevo.admin.queues.redrive('jobs')).redriven;
  };
  await old.write('jobs', orders(0, 1));
  expect(await redrive(old)).toBe(1);
  await (await mirror('jobs')).promote();
  expect([await redrive(next), await redrive(next)]).toEqual([1, 1]);
});

test('a receipt verifies at the copy, and is lost beyond the fork', async () => {
  const send = (site) =>
    site.relevo.producer({ receiptTokens: true }).send({ topic: 'paid', value: 'same' });
  const verdicts = async (...receipts) =>
    (await next.relevo.admin.verifyReceipts(receipts)).map(({ verdict }) => verdict);
  const { topicId } = await old.relevo.admin.createTopic({ topic: 'paid', partitions: 1 });
  const kept = await send(old);
  const { promote } = await mirror('paid');
  expect(await timelineOf('paid')).toBe(topicId);
  expect(await verdicts(kept)).toEqual(['verified']);
  await promote();
  const receipts = [kept, await send(old), await send(old), await send(next)];
  expect(await verdicts(...receipts)).toEqual(['verified', 'lost', 'lost', 'verified']);

  const env = { RELEVO_BOOTSTRAP: String(next.bootstrap) };
  expect((await command(['topic', 'describe', 'paid'], { env })).stdout).toContain(
    `timeline ${await timelineOf('paid')}\n  left ${topicId} at offsets 1\n`,
  );
});

describe('a restore', () => {
  const settings = { ...KEEPING, 'archive.store': join(old.directory, 'store') };
  const [lost, restored] = [connectStage(settings), connectStage(settings)];

  test('of a cluster keeps the topic ids, but nothing trusts what came after the point', async () => {
    const { document, ids } = fileTarget('sales');
    await lost.write('sales', orders(0, 2));
    await count(lost, 'sums', [1], 1);
    const point = await lost.relevo.admin.backups.create();
    const receipt = await lost.relevo
      .producer({ receiptTokens: true })
      .send({ topic: 'sales', ...orders(2, 3)[0] });
    await count(lost, 'sums', [2], 2);
    const worker = await lost.start(document);
    await reaches(ids, range(0, 3));
    await worker.stop();

    await restored.relevo.admin.backups.restoreCluster(point.id);
    expect(await restored.relevo.admin.verifyReceipts([receipt])).toMatchObject([
      { verdict: 'lost' },
    ]);
    await expect((await restored.start(document)).ended).rejects.toThrow('offsets 2 to 2');
    // The changelog grows past the position of the state directory, with another key.
    for (const total of [1, 2])
      await count(restored, 'sums', [3], total, { value: 'b', state: 'memory' });
    await count(restored, 'sums', [4, 5, 6], 4);
  });

  test('of a topic under another name leaves the position of the original alone', async () => {
    const [original, copy] = [fileTarget('items'), fileTarget('before')];
    const { backups } = lost.relevo.admin;
    await lost.write('items', orders(0, 2));
    await backups.restoreTopic((await backups.create()).id, { topic: 'items', as: 'before' });
    await lost.start({ ...original.document, topics: ['items', 'before'] });
    await reaches(copy.ids, range(0, 2));
    await lost.write('items', orders(2, 3));
    await reaches(original.ids, range(0, 3));
  });

  test('of an input alone stops its application until that is accepted', async () => {
    const [{ admin }, topic] = [lost.relevo, 'input'];
    await count(lost, topic, [1], 1);
    const point = await admin.backups.create();
    await count(lost, topic, [2], 2);
    await admin.deleteTopic(topic);
    await admin.backups.restoreTopic(point.id, { topic, groups: 'point' });
    await expect(count(lost, topic, [3], 3)).rejects.toThrow('at one moment');
    await count(lost, topic, [4], 4, {
      acceptFork: (await admin.describeTopic(topic)).timeline.id,
    });
  });

  test('of a topic under its name lets its sink go on without a gap or a repetition', async () => {
    const [{ admin }, topic] = [lost.relevo, 'sunk'];
    const { document, ids } = fileTarget(topic);
    await lost.write(topic, orders(0, 2));
    const worker = await lost.start(document);
    await reaches(ids, range(0, 2));
    await worker.stop();
    await lost.write(topic, orders(2, 4));
    const point = await admin.backups.create();
    await admin.deleteTopic(topic);
    await admin.backups.restoreTopic(point.id, { topic, groups: 'point' });
    await lost.start(document);
    await reaches(ids, range(0, 4));
  });

  test('of a changelog alone stops its application until the fork is accepted', async () => {
    const [{ admin }, topic] = [lost.relevo, 'part.all.changelog'];
    await count(lost, 'part', [1], 1);
    const point = await admin.backups.create();
    await admin.deleteTopic(topic);
    await admin.backups.restoreTopic(point.id, { topic });
    await expect(count(lost, 'part', [2], 2)).rejects.toThrow('at one moment');
    await count(lost, 'part', [3], 3, {
      acceptFork: (await admin.describeTopic(topic)).timeline.id,
    });
  });
});
