/** A PostgreSQL source with slow transforms, with a huge transaction, and with the positions of an earlier version. */
import { partitionForKey } from '@relevo/client/internal';
import { describe, expect, onTestFinished, test } from 'vitest';
import { postgresPrograms } from '../../lib/servers/postgres.ts';
import { until } from '../../lib/wait.ts';
import { earlierWriter, hasCommit } from '../../upgrade/earlier-version.ts';
import { replicaStage } from './postgres-replica.ts';

/** The last version that partitioned all keys by their text. */
const BY_TEXT = '245b8e306bb355ef2a65a570421a74eafcd83b22';
const BLOCKING = `const cell = new Int32Array(new SharedArrayBuffer(4));
  export default (record) => (Atomics.wait(cell, 0, 0, 10), record);`;

describe.skipIf(postgresPrograms() === undefined)('PostgreSQL to PostgreSQL', () => {
  const replicaOf = replicaStage({ 'group.consumer.session.timeout.ms': 6_000 });

  test('workers with a slow transform stay members, and a killed copy repeats no row', async () => {
    const replica = await replicaOf('slow', { partitions: 1, onTestFinished });
    await replica.sql(`CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE target (LIKE t INCLUDING ALL);
      INSERT INTO t SELECT generate_series(1, 2000)`);
    await replica.startProcess('source', { code: BLOCKING });
    await until('a part of the copy', async () => (await replica.records()).length >= 1000, {
      everyMs: 500,
    });
    await replica.stop('source');
    expect((await replica.records()).length).toBeLessThan(2000);
    await replica.startProcess('sink', { code: BLOCKING });
    await replica.settle();
    expect(await replica.records()).toHaveLength(2000);
  });

  test('a transaction that is too large for a deferrable key stops the source', async () => {
    const replica = await replicaOf('huge', { onTestFinished });
    await replica.sql(`CREATE TABLE target (id int PRIMARY KEY, body text);
      CREATE TABLE t (LIKE target, PRIMARY KEY (id) DEFERRABLE); ALTER TABLE t REPLICA IDENTITY FULL`);
    await replica.settle();
    await replica.sql(`INSERT INTO t SELECT generate_series(1, 280), repeat('x', 500000);
      DELETE FROM t WHERE id > 1`);
    await replica.settle();
    expect(replica.stops).toEqual(['too large for its deferrable key']);
  });

  test.skipIf(!hasCommit(BY_TEXT))(
    'the keys of an earlier version keep their partitions until a new copy',
    async () => {
      const earlier = earlierWriter(BY_TEXT);
      onTestFinished(() => earlier.remove());
      const replica = await replicaOf('upgraded', { onTestFinished });
      await replica.sql(`CREATE TABLE t (id citext PRIMARY KEY, n int); CREATE TABLE target (LIKE t INCLUDING ALL);
      INSERT INTO t SELECT 'User' || generate_series(1, 60), 0`);
      for (let round = 0; round < 2; round++) {
        await replica.startProcess('source', { program: [earlier.cli] });
        await replica.settle();
        await replica.stop('source');
        await replica.sql('UPDATE t SET n = n + 1');
        await replica.settle();
      }
      const records = await replica.records();
      expect(records).toHaveLength(180);
      expect(records.filter(({ key, partition }) => partition !== partitionForKey(key, 3))).toEqual(
        [],
      );
      await replica.sql('UPDATE t SET id = lower(id)');
      await replica.settle();
      await replica.sql('UPDATE t SET id = upper(id)');
      await replica.settle();
      expect(replica.stops).toEqual(['another spelling']);
    },
  );
});
