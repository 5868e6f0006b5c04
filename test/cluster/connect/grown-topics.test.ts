/** A source's topic gets more partitions. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { LineProcess } from '../../lib/line-process.ts';
import { postgresPrograms } from '../../lib/servers/postgres.ts';
import { until } from '../../lib/wait.ts';
import { RELEASES, earlierWriter, hasCommit } from '../../upgrade/earlier-version.ts';
import { postgresStage } from './postgres-stage.ts';
import { reaches } from './table-sink-suite.ts';

describe.skipIf(postgresPrograms() === undefined)('a topic of changes that grows', () => {
  const { stage, sql, source, sink } = postgresStage();
  const partitionsOf = async (topic, count, from = 0) => {
    const records = await stage.read(topic, count);
    const later = records.filter(({ value }) => JSON.parse(value).after.version >= from);
    return [...new Set(later.map(({ partition }) => partition))];
  };
  const createTable = (name, rows) =>
    sql(
      `CREATE TABLE ${name} (id int PRIMARY KEY, version int); INSERT INTO ${name} SELECT generate_series(1, ${rows}), 0`,
    );
  const update = (name) => sql(`UPDATE ${name} SET version = version + 1`);
  const logged = (text) => until(text, () => stage.lines.some((line) => line.includes(text)));

  test('a sink that is behind gets the last value of each row, and keys move once it has caught up', async () => {
    await createTable('stock', 3_000);
    await createTable('stock_copy', 0);
    const document = { ...source('stock'), topic: 'stock', partitions: 1 };
    const copy = { ...sink('stock_copy'), topics: 'stock' };
    const versions = () => sql('SELECT version, count(*)::int FROM stock_copy GROUP BY 1');
    const [first, second] = [await stage.start(document), await stage.start(document)];
    const early = await stage.start(copy);
    await reaches(early, versions, [{ version: 0, count: 3_000 }]);
    await early.stop();
    await update('stock');
    await stage.read('stock', 6_000);
    await stage.relevo.admin.createPartitions('stock', 4);
    await update('stock');
    await stage.read('stock', 9_000);
    await first.stop();
    await update('stock');
    expect(await partitionsOf('stock', 12_000)).toEqual([0]);
    await second.stop();

    const third = await stage.start(document);
    await update('stock');
    expect(await partitionsOf('stock', 15_000)).toEqual([0]);
    await logged('To use all, set "keyPartitions: 4"');
    await third.stop();

    await stage.start({ ...document, keyPartitions: 4 });
    await update('stock');
    await logged('the group stock_copy.connect is behind');
    expect(await stage.read('stock')).toHaveLength(15_000);
    await reaches(await stage.start(copy), versions, [{ version: 5, count: 3_000 }]);
    expect(await partitionsOf('stock', 18_000, 5)).toEqual([0, 1, 2, 3]);
  });

  test('a topic that is created again is used whole', async () => {
    await createTable('again', 50);
    const document = { ...source('again'), topic: 'again', partitions: 1 };
    const first = await stage.start(document);
    await stage.read('again', 50);
    await first.stop();
    await stage.relevo.admin.deleteTopic('again');
    await stage.relevo.admin.createTopic({ topic: 'again', partitions: 3 });
    await stage.start(document);
    await update('again');
    expect(await partitionsOf('again', 50)).toEqual([0, 1, 2]);
  });

  test('a source without positions keeps its count too', async () => {
    const code = `export default ({ version }) => ({ async *read(positions) {
      if (positions.size > 0) throw new Error('it has stored no positions');
      const value = JSON.stringify({ after: { version } });
      yield { records: Array.from({ length: 50 }, (_, id) => ({ key: 'k' + id, value })) };
    } });`;
    writeFileSync(join(stage.directory, 'pushed.mjs'), code);
    for (const version of [0, 1]) {
      const document = { name: 'pushed', partitions: 2, source: { kind: './pushed.mjs', version } };
      await (
        await stage.start(document)
      ).ended;
      await stage.relevo.admin.createPartitions('pushed', 4 + version);
    }
    expect(await partitionsOf('pushed', 100)).toEqual([0, 1]);
  });

  test.runIf(hasCommit(RELEASES[20]))(
    'the positions of an earlier release keep the count that they find, and that release can take over again',
    async () => {
      const earlier = earlierWriter(RELEASES[20]);
      onTestFinished(() => earlier.remove());
      await createTable('kept', 50);
      const [document, topic] = [{ ...source('kept'), partitions: 2 }, 'kept.public.kept'];
      const file = join(earlier.folder, 'kept.yaml');
      writeFileSync(file, JSON.stringify(document));
      const runEarlier = async (count) => {
        const args = [earlier.cli, 'connect', 'run', file, '-b', stage.bootstrap.join()];
        const worker = new LineProcess(process.execPath, args);
        onTestFinished(() => worker.signal('SIGKILL'));
        expect(await stage.read(topic, count)).toHaveLength(count);
        worker.signal('SIGTERM');
        await worker.ended();
      };
      await runEarlier(50);
      const worker = await stage.start(document);
      await until('the takeover', () => worker.statuses.some(({ position }) => position));
      await stage.relevo.admin.createPartitions(topic, 5);
      await update('kept');
      const records = await stage.read(topic, 100);
      expect(new Set(records.map(({ key, partition }) => [key, partition].join())).size).toBe(50);
      await worker.stop();
      await update('kept');
      await runEarlier(150);
    },
  );
});
