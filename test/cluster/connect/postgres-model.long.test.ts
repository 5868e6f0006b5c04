/**
 * Random histories of a table, which goes through a source, a topic and a sink while their workers are stopped and killed.
 * The target must end equal. The source may stop only after a statement that changes rows without events.
 */
import { Prng } from '@relevo/simulation/prng';
import { describe, test } from 'vitest';
import { historySeeds } from '../../lib/history-seeds.ts';
import { postgresPrograms } from '../../lib/servers/postgres.ts';
import { LARGE, replicaStage } from './postgres-replica.ts';

const STEPS = 40;
const SHARDS = 3;
/** SQLSTATEs of a random statement that the source table refuses: a duplicate, or a row without a partition. */
const REFUSED = ['23505', '23514'];

/** Each key is made from the number N. Its spellings are equal for PostgreSQL. */
const KEYS = [
  { type: 'int', spellings: ['N'] },
  { type: 'int', spellings: ['N'], isDeferrable: true },
  { type: 'citext', spellings: [`'User' || N`, `'user' || N`, `'USER' || N`] },
  { type: 'uuid', spellings: ['md5(N::text)::uuid'] },
  { type: 'numeric', spellings: ['N', 'N * 1.0', 'N * 1.00'] },
  { type: 'text COLLATE blind', spellings: [`'José' || N`, `'jose' || N`] },
  { type: 'interval', spellings: [`N * interval '1 day'`, `N * interval '24 hours'`] },
  { type: 'text', spellings: [`'it''s \\ ' || N`] },
  { type: 'citext', spellings: [`'A' || N`, `'a' || N`], isDeferrable: true },
];

function generatorOf(seed: number) {
  const random = new Prng(seed);
  const below = (end: number) => Math.floor(random.float() * end);
  const pick = (choices) => choices[below(choices.length)];
  const { type, spellings, isDeferrable } = KEYS[seed % KEYS.length];
  const [isPlain, isPartitioned, isUnique] = [seed % 2 === 0, below(3) === 0, below(2) === 0];
  const isFull = isDeferrable || below(4) === 0;
  const size = pick([12, 60, 900]);
  const key = isPartitioned || below(3) === 0 ? 'shard, id' : 'id';
  const idOf = (n: string) => pick(spellings).replace('N', `(${n})`);
  const some = () => `n % ${pick([3, 7, size])} = ${below(3)}`;
  const columns = `id ${type}, shard int, n int, price bigint CHECK (price >= 0), email text, body text NOT NULL,
    ${isUnique ? `UNIQUE (${isPartitioned ? 'shard, ' : ''}email),` : ''} PRIMARY KEY (${key})`;
  const identity = (table: string) => (isFull ? `ALTER TABLE ${table} REPLICA IDENTITY FULL;` : '');
  const insert = (from: number, count: number) => `INSERT INTO t (id, shard, n, price, email, body)
    SELECT ${idOf('m')}, m % ${SHARDS}, m, ${below(99)}, 'e' || m, CASE m % 5 WHEN 0 THEN ${LARGE} ELSE 'small' END
    FROM generate_series(${from}, ${from + count}) m WHERE NOT EXISTS (SELECT FROM t WHERE n = m OR email = 'e' || m)`;
  const move = (to: string, where: string) =>
    `UPDATE t SET n = ${to}, id = ${idOf(to)} WHERE ${where}`;
  const partition = (shard: number) =>
    `CREATE TABLE p${shard} PARTITION OF t FOR VALUES IN (${shard}); ${identity(`p${shard}`)}`;
  const detached = new Set<number>();
  let added = 0;

  const writes = [
    () => insert(below(size), 9),
    () => insert(0, 12),
    () => `UPDATE t SET price = price + 1 WHERE ${some()}`,
    () => `UPDATE t SET body = ${pick([LARGE, `'short'`])} || ${below(99)} WHERE n = ${below(12)}`,
    () => `UPDATE t SET shard = (shard + 1) % ${SHARDS} WHERE ${some()}`,
    () => `DELETE FROM t WHERE ${some()}`,
    () => move('n', some()),
    () =>
      isDeferrable ? move(pick(['n + 1', `${size} - n`]), 'true') : move(`n + ${size}`, some()),
    (a = below(6), b = a + 3) =>
      [
        [`e${a}`, 'free'],
        [`e${b}`, `e${a}`],
        ['free', `e${b}`],
      ]
        .map(([from, to]) => `UPDATE t SET email = '${to}' WHERE email = '${from}'`)
        .join('; '),
  ];
  const write = () => Array.from({ length: pick([1, 1, 4]) }, () => pick(writes)()).join('; ');
  const addColumn = (rest: string) =>
    `ALTER TABLE target ADD c${++added} float8; COMMIT; ALTER TABLE t ADD c${added} float8 ${rest}`;
  const alterations = [
    () => ({ sql: 'TRUNCATE t' }),
    () => ({ sql: `TRUNCATE t; ${insert(0, 20)}` }),
    () => ({ sql: addColumn(pick(['', 'DEFAULT 7'])) }),
    () => ({ sql: addColumn('DEFAULT random()'), mayStop: true }),
    () => ({ sql: 'VACUUM FULL t', mayStop: isPartitioned || added > 0 }),
    () => ({
      sql: `ALTER TABLE t ALTER price TYPE ${pick(['int', 'bigint'])} USING price * 3`,
      mayStop: true,
    }),
  ];
  const alterPartition = (shard = below(SHARDS)) => {
    if (detached.delete(shard)) {
      const missing = Array.from(
        { length: added },
        (_, n) => `, ADD IF NOT EXISTS c${n + 1} float8`,
      );
      return {
        sql: `ALTER TABLE t ALTER price TYPE bigint; ALTER TABLE p${shard} ALTER price TYPE bigint${missing.join('')};
          ALTER TABLE t ATTACH PARTITION p${shard} FOR VALUES IN (${shard})`,
        mayStop: true,
      };
    }
    const detach = `ALTER TABLE t DETACH PARTITION p${shard}`;
    const sql = pick([
      detach,
      detach,
      `TRUNCATE p${shard}`,
      `DROP TABLE p${shard}; ${partition(shard)}`,
    ]);
    if (sql === detach) detached.add(shard);
    return { sql, mayStop: true };
  };
  return {
    below,
    pick,
    partitions: pick([1, 3, 3]),
    settings: !isPlain && below(3) === 0 ? { onAlter: 'copy' } : {},
    creation: `CREATE TABLE target (${columns} ${isDeferrable ? pick(['', 'DEFERRABLE']) : ''});
      CREATE TABLE t (${columns} ${isDeferrable ? 'DEFERRABLE INITIALLY DEFERRED' : ''}) ${isPartitioned ? 'PARTITION BY LIST (shard)' : ''};
      ${identity('t')} ${isPartitioned ? [0, 1, 2].map(partition).join('') : ''} ${insert(0, size)}`,
    statement: (): { sql: string; mayStop?: boolean } => {
      if (isPlain || below(6) > 0) return { sql: write() };
      return isPartitioned && below(2) === 0 ? alterPartition() : pick(alterations)();
    },
  };
}

describe.skipIf(postgresPrograms() === undefined)('PostgreSQL to PostgreSQL', () => {
  const replicaOf = replicaStage();

  test.concurrent.for(historySeeds(3))(
    'history %i ends with an equal target',
    async (seed, { expect, onTestFinished }) => {
      const { below, pick, creation, statement, ...options } = generatorOf(seed);
      const replica = await replicaOf(`history${seed}`, { ...options, onTestFinished });
      const killed = {
        side: pick(['source', 'source', 'sink']),
        step: pick([0, below(STEPS - 3)]),
      };
      let stopsAllowed = 0;
      try {
        await replica.sql(creation);
        if (killed.step > 0 || killed.side === 'sink') await replica.settle();
        for (let step = 0; step < STEPS; step++) {
          if (step === killed.step) await replica.startProcess(killed.side);
          if (step === killed.step + 3) await replica.stop(killed.side);
          const { sql, mayStop } = statement();
          if (mayStop && options.settings.onAlter === undefined) stopsAllowed++;
          await replica.sql(sql).catch((error) => {
            if (!REFUSED.includes(error.code)) throw error;
            replica.history.push('-- refused');
          });
          if (below(8) === 0) await replica[pick(['start', 'stop'])](pick(['source', 'sink']));
          if (below(25) === 0) await replica.settle();
        }
        await replica.settle();
        expect(replica.stops.slice(stopsAllowed)).toEqual([]);
        const { differences } = await replica.verify('source');
        // It also reports a new column that is empty, and so in no record yet.
        expect(differences.filter(({ what }) => !what.includes('no record has'))).toEqual([]);
      } catch (error) {
        const history = replica.history.map((line) =>
          line.replaceAll(LARGE, 'LARGE').replace(/\s+/g, ' '),
        );
        throw new Error([error.message, JSON.stringify(options), ...history].join('\n'), {
          cause: error,
        });
      }
    },
  );
});
