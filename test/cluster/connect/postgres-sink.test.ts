/** Truncations, unique indexes and wider keys in a PostgreSQL target. */
import { setTimeout as sleep } from 'node:timers/promises';
import { resetPipeline } from '@relevo/connect';
import { describe, expect, test } from 'vitest';
import { postgresPrograms } from '../../lib/servers/postgres.ts';
import { postgresStage } from './postgres-stage.ts';
import {
  expectWiderKeyToWork,
  postgresTarget,
  reaches,
  uniqueIndexTests,
} from './table-sink-suite.ts';

describe.skipIf(postgresPrograms() === undefined)('a PostgreSQL target', () => {
  const { stage, sql, source, sink, verify } = postgresStage();
  const { target, textOf } = postgresTarget(sql, sink);

  uniqueIndexTests(test, stage, target);

  test('its key may be wider than that of the records', async () => {
    await sql('CREATE TABLE wide (id int, email text, PRIMARY KEY (email, id))');
    await expectWiderKeyToWork(stage, target);
  });

  test('a sink that starts after its topic has expired stops, and its advice gives a whole table', async () => {
    await sql(`CREATE TABLE early (id int PRIMARY KEY); CREATE TABLE tardy (id int PRIMARY KEY);
      INSERT INTO early VALUES (1), (2)`);
    const from = { ...source('early'), topic: 'tardy', partitions: 1 };
    const copying = await stage.start(from);
    await stage.read('tardy', 2);
    const [{ offset: before }] = await stage.relevo.admin.listOffsets({ topic: 'tardy' });
    await sql('INSERT INTO early VALUES (3)');
    await stage.read('tardy', 3);
    await stage.relevo.admin.deleteRecords({ topic: 'tardy', before });
    const { ended } = await stage.start(sink('tardy'));
    const error = await Promise.race([ended.catch((thrown) => thrown), sleep(10_000)]);
    expect(error?.message).toMatch(/would lack rows.*offsets 0 to \d+ of tardy-0/);
    expect(await textOf('tardy')()).toBeFalsy();

    await copying.stop();
    await resetPipeline(stage.relevo, await stage.pipeline(from), { execute: true });
    await stage.start(from);
    await stage.follow(error);
    const worker = await stage.start(sink('tardy', { onTruncate: 'apply' }));
    await reaches(worker, textOf('tardy'), '(1)(2)(3)');
  });

  test('a truncation gets through a compacted topic, and verify follows it', async () => {
    await sql(
      'CREATE TABLE origin (id int PRIMARY KEY); CREATE TABLE packed (id int PRIMARY KEY); INSERT INTO origin VALUES (4), (5), (6)',
    );
    await stage.relevo.admin.createTopic({
      topic: 'packed',
      partitions: 3,
      config: { 'cleanup.policy': 'compact' },
    });
    const documents = [
      { ...source('origin'), topic: 'packed' },
      sink('packed', { onTruncate: 'apply' }),
    ];
    const workers = await Promise.all(documents.map((each) => stage.start(each)));
    await reaches(workers[1], textOf('packed'), '(4)(5)(6)');
    await sql('TRUNCATE origin; INSERT INTO origin VALUES (7), (8), (9)');
    await reaches(workers[0], textOf('packed'), '(7)(8)(9)');
    for (const document of documents)
      await reaches(workers[1], () => verify(document), {
        counts: expect.objectContaining({ equal: 3 }),
        differences: [],
      });
  });
});
