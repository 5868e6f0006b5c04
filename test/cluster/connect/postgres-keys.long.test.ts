/** A target stays equal if its key gets a wider type, or is another unique column than that of the records. */
import { Prng } from '@relevo/simulation/prng';
import { describe, expect, test } from 'vitest';
import { historySeeds } from '../../lib/history-seeds.ts';
import { postgresPrograms } from '../../lib/servers/postgres.ts';
import { replicaStage } from './postgres-replica.ts';

/** Each type has equal values with different texts. PostgreSQL gives the unequal numbers 1 and -1 the same hash. */
const KEY_TYPES = [
  ['citext', ['e#', 'E#']],
  ['text COLLATE blind', ['e#', 'É#', 'è#']],
  ['numeric', ['#', '#.0', '-#']],
  ['interval', ['# days 24 hours', '# days -24 hours', '# days']],
] as const;

describe.skipIf(postgresPrograms() === undefined)('a copy of a PostgreSQL table', () => {
  const replicaOf = replicaStage();

  test('goes on when its key is widened between writes', async ({ onTestFinished }) => {
    const replica = await replicaOf('widened', { onTestFinished });
    await replica.sql(`CREATE TABLE t (id serial PRIMARY KEY, n int); CREATE TABLE target (LIKE t INCLUDING INDEXES);
      INSERT INTO t (n) SELECT generate_series(1, 30)`);
    await replica.settle();
    for (let round = 0; round < 60; round++) {
      await replica.sql(`UPDATE t SET n = n + 1; DELETE FROM t WHERE id = ${round / 4}`);
      for (const table of round === 20 ? ['target', 't'] : [])
        await replica.sql(`ALTER TABLE ${table} ALTER id TYPE bigint`);
    }
    await replica.sql('INSERT INTO t VALUES (9007199254740993, 0)');
    await replica.settle();
    expect(replica.stops).toEqual([]);
    const places = (await replica.records()).map(
      ({ key, partition }) => `${String(key)} ${partition}`,
    );
    expect(new Set(places).size).toBe(31);
  });

  test.for(historySeeds(4))(
    'by another unique column follows deletions, changes and swaps: history %i',
    async (seed, { onTestFinished }) => {
      const random = new Prng(seed);
      const replica = await replicaOf(`emails${seed}`, {
        sinkSettings: { key: 'email' },
        onTestFinished,
      });
      const id = ['PRIMARY KEY', '', 'GENERATED ALWAYS AS IDENTITY'][seed % 3];
      const [type, spellings] = KEY_TYPES[seed % KEY_TYPES.length];
      await replica.sql(`CREATE TABLE t (id int PRIMARY KEY, email ${type} UNIQUE DEFERRABLE, n int); ALTER TABLE t REPLICA IDENTITY FULL;
      CREATE TABLE target (id int ${id}, email ${type} UNIQUE, n int);
      INSERT INTO t SELECT n, replace('${spellings[0]}', '#', n::text)::${type}, 0 FROM generate_series(1, 8) n`);
      await replica.settle();
      for (const round of ['live', 'backlog', 'truncated', 'backlog']) {
        if (round === 'backlog') await replica.stop('sink');
        if (round === 'truncated') await replica.sql('TRUNCATE t');
        for (let n = 0; n < 120; n++) {
          const [one, other] = [random.integer(1, 12), random.integer(1, 12)];
          const email = `'${random.pick(spellings).replace('#', String(other))}'`;
          const isFree = `NOT EXISTS (SELECT FROM t WHERE email = ${email})`;
          await replica.sql(
            random.pick([
              `DELETE FROM t WHERE id = ${one} OR email = ${email}; INSERT INTO t VALUES (${one}, ${email}, ${n})`,
              `DELETE FROM t WHERE id = ${one} AND n % 2 = 0`,
              `UPDATE t SET n = ${n} WHERE id = ${one}`,
              `UPDATE t SET email = ${email} WHERE id = ${one} AND ${isFree}`,
              `UPDATE t SET email = o.email FROM t o WHERE (t.id, o.id) IN ((${one}, ${other}), (${other}, ${one}))`,
            ]),
          );
        }
        await replica.settle();
      }
      // Verify reads up to the group's offsets, which follow those in the target.
      await expect
        .poll(() => replica.verify('sink'), { timeout: 30_000, interval: 500 })
        .toMatchObject({ differences: [] });
    },
  );
});
