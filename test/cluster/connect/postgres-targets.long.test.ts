/** Pipeline files that are copied, edited or renamed, or run against a second cluster. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { resetPipeline } from '@relevo/connect';
import pg from 'pg';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { ROOT } from '../../lib/paths.ts';
import { postgresPrograms } from '../../lib/servers/postgres.ts';
import { until } from '../../lib/wait.ts';
import { RELEASES, earlierWriter, hasCommit } from '../../upgrade/earlier-version.ts';
import { editedSinkTests, expectRefusal, findingsOf, writeRows } from './edited-sink-suite.ts';
import { postgresStage } from './postgres-stage.ts';
import { connectStage } from './stage.ts';
import { reaches } from './table-sink-suite.ts';

describe.skipIf(postgresPrograms() === undefined)('PostgreSQL', () => {
  const { stage, sql, source, sink, urlOf } = postgresStage();
  const second = connectStage();
  const url = (isElsewhere = false) =>
    isElsewhere ? urlOf('postgres').replace(/(:\d+)(\/\w*)?/, '$1/elsewhere') : urlOf('postgres');
  async function sqlIn(isElsewhere, text) {
    const client = new pg.Client(url(isElsewhere));
    await client.connect();
    return (await client.query(text).finally(() => client.end())).rows;
  }
  const create = (table, isElsewhere = false) =>
    sqlIn(isElsewhere, `CREATE TABLE ${table} (id int PRIMARY KEY)`);
  const count = async (table, isElsewhere = false) =>
    (await sqlIn(isElsewhere, `SELECT FROM ${table}`)).length;
  const slots = async (name) =>
    (await sql(`SELECT slot_name FROM pg_replication_slots WHERE slot_name ~ $1`, name)).map(
      (row) => row.slot_name,
    );
  const reset = async (at, document, options = {}) =>
    resetPipeline(at.relevo, await at.pipeline(document), { execute: true, ...options });
  const hasLogged = (pattern) => () => stage.lines.some((line) => pattern.test(line));
  /** Runs a source until its topic has this many records. */
  async function capture(document, records, at = stage) {
    const worker = await at.start(document);
    const topic = document.topic ?? `${document.name}.public.${document.source.tables}`;
    await Promise.race([at.read(topic, records), worker.ended]);
    await worker.stop();
  }
  async function fill(name, rows) {
    const worker = await stage.start(sink(name));
    await reaches(worker, () => count(name), rows);
    return worker;
  }
  beforeAll(() => sql('CREATE DATABASE elsewhere'));

  editedSinkTests(test, stage, {
    create,
    count,
    drop: (table) => sql(`DROP TABLE ${table}`),
    sink: (table, isElsewhere) => ({ kind: 'postgres', url: url(isElsewhere), table }),
  });

  test('a new login, address or spelling, and a mended typo, need no person', async () => {
    await create('same');
    await writeRows(stage, 'same', 0, 10);
    const typo = await stage.start(sink('same', { table: 'smae' }));
    await expect(typo.ended).rejects.toThrow('there is no table');
    const first = await fill('same', 10);
    await sql(`CREATE ROLE ann SUPERUSER LOGIN`);
    const other = urlOf('ann:hunter2').replace('127.0.0.1', 'localhost');
    const edited = sink('same', { url: other, table: 'Public."same"' });
    expect(await findingsOf(stage, edited, 'warning')).toBe('');
    const next = await stage.start(edited);
    await reaches(next, () => next.statuses.length > 0, true);
    await first.stop();
    await writeRows(stage, 'same', 10, 20);
    await reaches(next, () => count('same'), 20);
    const stored = (await stage.read('same.connect-status')).map(({ value }) => String(value));
    expect(stored.join()).not.toContain('hunter2');
  });

  test('a restored dump takes over without a question, but shares no work with its original', async () => {
    await create('dumped');
    await writeRows(stage, 'dumped', 0, 10);
    await (await fill('dumped', 10)).stop();
    const rows = await sql(
      `SELECT json_agg(o)::text FROM relevo_offsets o WHERE pipeline = 'dumped'`,
    );
    await sqlIn(
      true,
      `CREATE TABLE dumped (id int PRIMARY KEY); INSERT INTO dumped SELECT generate_series(0, 9);
       CREATE TABLE IF NOT EXISTS relevo_offsets (pipeline text, topic_id text, partition int, topic text, next_offset bigint, writer uuid, PRIMARY KEY (pipeline, topic_id, partition));
       INSERT INTO relevo_offsets SELECT * FROM json_populate_recordset(NULL::relevo_offsets, '${rows[0].json_agg}')`,
    );
    await writeRows(stage, 'dumped', 10, 12);
    const original = await fill('dumped', 12);
    const copy = await stage.start(sink('dumped', { url: url(true) }));
    await reaches(copy, hasLogged(/stands by.*"dumped"/), true);
    await writeRows(stage, 'dumped', 12, 50);
    await reaches(original, () => count('dumped'), 50);
    await original.stop();
    await reaches(copy, () => count('dumped', true), 50);
  });

  test.each([
    ['tables', 'twins_a', (name) => sink(name, { table: `${name}_2` }), false],
    ['databases', 'twins_b', (name) => sink(name, { url: url(true) }), true],
  ])(
    'of two %s whose workers start together, one gets all',
    async (_, name, other, isElsewhere) => {
      const table = isElsewhere ? name : `${name}_2`;
      await Promise.all([create(name), create(table, isElsewhere), writeRows(stage, name, 0, 100)]);
      await Promise.all([stage.start(sink(name)), stage.start(other(name))]);
      const counts = async () => [await count(name), await count(table, isElsewhere)];
      await until('all rows', async () => (await counts()).reduce((a, b) => a + b) >= 100);
      expect((await counts()).sort((a, b) => a - b)).toEqual([0, 100]);
    },
  );

  test('a URL that ends in ?user=app@corp tells its database from another', async () => {
    await sql('CREATE ROLE "app@corp" SUPERUSER LOGIN');
    const fileOf = (isElsewhere) => sink('corp', { url: `${url(isElsewhere)}?user=app@corp` });
    await Promise.all([create('corp'), create('corp', true), writeRows(stage, 'corp', 0, 10)]);
    const original = await stage.start(fileOf(false));
    await reaches(original, () => count('corp'), 10);
    await reaches(
      original,
      async () => (await findingsOf(stage, fileOf(true), 'failed')) !== '',
      true,
    );
    const accepted = await expectRefusal(stage, fileOf(true), /database is new/);
    expect(await findingsOf(stage, accepted, 'warning')).toContain('stands by');
    const moved = await stage.start(accepted);
    await reaches(moved, hasLogged(/stands by.*"corp"/), true);
    await writeRows(stage, 'corp', 10, 110);
    await reaches(original, () => count('corp'), 110);
    await original.stop();
    await writeRows(stage, 'corp', 110, 114);
    await reaches(moved, () => count('corp', true), 4);
  });

  test('an edited outboxPrefix is refused, so that the old one can deliver its events', async () => {
    const fileOf = (outboxPrefix) => ({
      name: 'events',
      topic: 'events',
      source: { kind: 'postgres', url: url(), outboxPrefix },
    });
    const emit = (prefix) =>
      sql(`SELECT pg_logical_emit_message(true, '${prefix}', '{"aggregatetype":"a","payload":1}')`);
    const first = await stage.start(fileOf('old'));
    await until('the stream', () => first.statuses.at(-1)?.position?.startsWith('LSN'));
    await first.stop();
    await emit('old');
    const accepted = await expectRefusal(
      stage,
      fileOf('new'),
      /reads the outbox prefix new in place of the outbox prefix old/,
    );
    await capture(fileOf('old'), 1);
    await emit('new');
    await capture(accepted, 2);

    // Release 0.5 stored no prefix among the targets.
    const targets = [{ role: 'writes', kind: 'topic', name: 'events' }];
    const value = JSON.stringify({ version: 100, id: 'earlier', targets });
    await stage.write('events.connect-status', [{ key: 'targets/earlier', value }]);
    await emit('new');
    await capture(fileOf('new'), 3);
    await expectRefusal(stage, fileOf('newer'), /in place of the outbox prefix new\b/);
  });

  test("a source's topic or table cannot be replaced in silence, and an added table warns", async () => {
    await sql(`CREATE TABLE fed (id int PRIMARY KEY); CREATE TABLE fed_2 (LIKE fed INCLUDING ALL);
      INSERT INTO fed VALUES (1), (2)`);
    await capture({ ...source('fed'), topic: 'fed-a' }, 2);
    const otherTable = { ...source('fed', { tables: 'fed_2' }), topic: 'fed-a' };
    await expectRefusal(stage, otherTable, /reads the table fed_2 in place of the table fed/);
    const edited = { ...source('fed'), topic: 'fed-b' };
    const accepted = await expectRefusal(stage, edited, /topic fed-b in place of the topic fed-a/);
    await sql('INSERT INTO fed VALUES (3); INSERT INTO fed_2 VALUES (1)');
    await capture(accepted, 1);
    const added = { ...source('fed', { tables: ['fed', 'fed_2'] }), topic: 'fed-b' };
    expect(await findingsOf(stage, added, 'warning')).toContain('also reads the table fed_2');
    await capture(added, 2);
    expect(await stage.read('fed-b')).toHaveLength(2);
  });

  test("the production file at a second cluster cannot drop production's slot by mistake", async () => {
    await sql('CREATE TABLE live (id int PRIMARY KEY); INSERT INTO live VALUES (1)');
    const production = source('live');
    await capture(production, 1);
    const expectProtection = async () => {
      const { message } = await (await second.start(production)).ended.catch((error) => error);
      await expect(reset(second, production)).rejects.toThrow(/relevo_live.*--drop-unrecorded/);
      expect(message).toMatch(/slot relevo_live.*another cluster/);
      expect(await findingsOf(second, production, 'failed')).toContain('another cluster');
      expect(await slots('live')).toEqual(['relevo_live']);
    };
    await expectProtection();

    // The second cluster has positions under that name too, but for a database of its own.
    await sqlIn(true, 'CREATE TABLE live (id int PRIMARY KEY); INSERT INTO live VALUES (1)');
    await capture(source('live', { url: url(true), slot: 'staging' }), 1, second);
    await expect(reset(second, production)).rejects.toThrow('--drop-unrecorded');
    await sql('INSERT INTO live VALUES (2)');
    await capture(production, 2);
    expect(await reset(second, production, { dropUnrecorded: true })).toContain(
      'replication slot relevo_live',
    );
    expect(await slots('live')).toEqual([]);
  });

  test("a reset at a second cluster keeps the offsets of production's sink", async () => {
    await create('kept');
    await writeRows(stage, 'kept', 0, 10);
    await (await fill('kept', 10)).stop();
    await expect(reset(second, sink('kept'))).rejects.toThrow(/another cluster.*--drop-unrecorded/);
    expect(await sql(`SELECT FROM relevo_offsets WHERE pipeline = 'kept'`)).toHaveLength(2);
    await sql('DROP TABLE kept');
    await reset(stage, sink('kept'));
  });

  test('the slot that a new name leaves behind is named, and the advice drops it', async () => {
    await sql('CREATE TABLE named (id int PRIMARY KEY); INSERT INTO named VALUES (1)');
    await capture(source('named'), 1);
    await until(
      'an idle slot',
      async () =>
        (
          await sql(
            `SELECT FROM pg_replication_slots WHERE slot_name = 'relevo_named' AND NOT active`,
          )
        ).length > 0,
    );
    const renamed = { ...source('named'), name: 'named-2' };
    const advice = /slot relevo_named is .* keeps \d+ \w+ of the log.*old \\?"name/;
    expect(await findingsOf(stage, renamed, 'warning')).toMatch(advice);
    await capture(renamed, 1);
    expect(hasLogged(advice)()).toBe(true);
    await reset(stage, source('named'));
    expect(await slots('named')).toEqual(['relevo_named_2']);

    const otherSlot = { ...source('named', { slot: 'named_3' }), name: 'named-2' };
    await expect((await stage.start(otherSlot)).ended).rejects.toThrow('slot: relevo_named_2');
    await reset(stage, otherSlot);
    expect(await slots('named')).toEqual([]);
  });

  test.runIf(hasCommit(RELEASES[20]))(
    'positions of a release that stored no targets are taken over while it runs, and it can take them back',
    async () => {
      const earlier = earlierWriter(RELEASES[20]);
      onTestFinished(() => earlier.remove());
      await sql('CREATE TABLE old (id int PRIMARY KEY); CREATE TABLE old_copy (id int)');
      const documents = [
        { ...source('old'), topic: 'old', partitions: 2 },
        { ...sink('old_copy', { mode: 'insert' }), topics: 'old' },
      ];
      const file = join(stage.directory, 'old.yaml');
      writeFileSync(file, documents.map((each) => JSON.stringify(each)).join('\n---\n'));
      const startEarlier = () => {
        const words = [earlier.cli, 'connect', 'run', file, '-b', String(stage.bootstrap)];
        const child = spawn(process.execPath, words, { cwd: ROOT, stdio: 'ignore' });
        onTestFinished(() => void child.kill('SIGKILL'));
        return () => (child.kill('SIGTERM'), once(child, 'exit'));
      };
      let rows = 0;
      const flows = async () => {
        await sql(`INSERT INTO old SELECT generate_series(${rows + 1}, ${(rows += 20)})`);
        await expect.poll(() => count('old_copy'), { timeout: 60_000 }).toBe(rows);
      };
      const stopEarlier = startEarlier();
      await flows();
      const logged = stage.lines.length;
      for (const each of documents) expect(await findingsOf(stage, each, 'failed')).toBe('');
      const workers = await Promise.all(documents.map((each) => stage.start(each)));
      await reaches(workers[1], () => workers[1].statuses.length > 0, true);
      await flows();
      expect(await stopEarlier()).toEqual([0, null]);
      await flows();
      await Promise.all(workers.map((each) => each.stop()));
      expect(stage.lines.slice(logged).join('\n')).not.toMatch(/targets|stands by/);

      const stopAgain = startEarlier();
      await flows();
      expect(await stopAgain()).toEqual([0, null]);
      await expectRefusal(stage, { ...documents[0], topic: 'new' }, /in place of the topic old/);
      await reset(stage, documents[0]);
      expect(await slots('relevo_old')).toEqual([]);
    },
  );
});
