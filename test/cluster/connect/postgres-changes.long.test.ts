/** Keys, alterations and interruptions after which the records of a source must still give the table. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkPipeline, resetPipeline } from '@relevo/connect';
import { sinkRowOf } from '@relevo/connect/changes';
import { decode, encode } from '@relevo/connect/values';
import { beforeAll, describe, expect, test } from 'vitest';
import { postgresPrograms } from '../../lib/servers/postgres.ts';
import { LARGE } from './postgres-replica.ts';
import { postgresStage } from './postgres-stage.ts';

describe.skipIf(postgresPrograms() === undefined)('a PostgreSQL source', () => {
  const { stage, sql, connectorOf, urlOf, source, sink, writer, reader, check, verify } =
    postgresStage();
  beforeAll(() =>
    sql(`CREATE EXTENSION citext;
      CREATE COLLATION blind (provider = icu, locale = 'und-u-ks-level1', deterministic = false)`),
  );
  const follow = async (document, earlier?) => (await reader(document, earlier)).following();
  const rowsOf = async (name) =>
    (await sql(`SELECT to_json(t) AS row FROM ${name} t ORDER BY id`)).map(({ row }) => row);

  /** Reads all that is committed now, and returns the rows that the records leave. */
  async function replayed(read) {
    const [{ lsn }] = await sql('SELECT pg_current_wal_flush_lsn() AS lsn');
    const hasPassed = async () =>
      (await sql('SELECT WHERE $1::pg_lsn >= $2', read.positions.get('log').lsn, lsn)).length > 0;
    await read.until(({ lag }) => lag !== undefined && hasPassed());
    const rows = new Map();
    for (const { key, value } of read.records)
      if (value?.op === 't') rows.clear();
      else rows.set(key.id, sinkRowOf({ value: encode(value) }));
    return [...rows.values()].filter(Boolean).sort((a, b) => a.id - b.id);
  }

  test('rows may share a deferrable key until the commit, also if a successor takes over', async () => {
    await sql(`CREATE TABLE shifted (id int PRIMARY KEY DEFERRABLE INITIALLY DEFERRED, n int);
      ALTER TABLE shifted REPLICA IDENTITY FULL; INSERT INTO shifted SELECT n, n FROM generate_series(1, 600) n`);
    let read = await follow(source('shifted'));
    await sql(`INSERT INTO shifted VALUES (1, 0), (1, 1); DELETE FROM shifted WHERE n = 0 OR ctid = '(0,1)';
      UPDATE shifted SET id = id + 1 WHERE id > 2; INSERT INTO shifted VALUES (2, 0); DELETE FROM shifted WHERE n = 0`);
    for (const op of ['d9', 'c9'])
      read = await reader(source('shifted'), await read.until(() => read.ops().includes(op)));
    expect(await replayed(read)).toEqual(await rowsOf('shifted'));
    expect(new Set(read.ops()).size).toBe(read.records.length);
  });

  test('its target may have the same deferrable key', async () => {
    await sql(
      'CREATE TABLE twin (id int PRIMARY KEY DEFERRABLE, n int); INSERT INTO twin VALUES (1, 0)',
    );
    const rows = [1, 2].map((id) => ({ id, n: id }));
    await (await writer(sink('twin'))).write(rows, 2);
    expect(await rowsOf('twin')).toEqual(rows);
  });

  test('equal keys with different texts go to one partition', async () => {
    const kinds = [
      ['citext', `'User' || n`, 'lower(id)'],
      ['numeric', 'n * 10', 'id * 1.00'],
      ['text COLLATE blind', `'José' || n`, `'jose' || n`],
      ['interval', `n * interval '1 day'`, `n * interval '24 hours'`],
      ['jsonb', 'to_jsonb(n)', 'to_jsonb(n * 1.0)'],
      ['numeric[]', 'ARRAY[n]', 'ARRAY[n * 1.0]'],
    ];
    const tables = kinds.map((_, at) => `spelled${at}`);
    for (const [at, [type, first]] of kinds.entries())
      await sql(`CREATE TABLE ${tables[at]} (id ${type} PRIMARY KEY, n int);
        INSERT INTO ${tables[at]} SELECT ${first}, n FROM generate_series(1, 20) n`);
    await stage.start({ ...source('spelled', { tables }), topic: 'spelled', partitions: 3 });
    await stage.read('spelled', 120);
    await sql(kinds.map((kind, at) => `UPDATE ${tables[at]} SET id = ${kind[2]};`).join(''));
    const places = (await stage.read('spelled', 480)).flatMap(({ partition, value }) => {
      const { after, source } = decode(value) ?? {};
      return after ? [{ table: source.table, n: after.n, partition }] : [];
    });
    expect(new Set(places.map((place) => JSON.stringify(place))).size).toBe(120);
    const ofCitext = places.filter(({ table }) => table === tables[0]);
    expect(new Set(ofCitext.map(({ partition }) => partition)).size).toBe(3);
  });

  test('children by INHERITS must be listed, or left out with ONLY', async () => {
    await sql('CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1)');
    const first = await follow(source('parent'));
    await sql(`CREATE TABLE child (PRIMARY KEY (id)) INHERITS (parent);
      INSERT INTO child VALUES (2); INSERT INTO parent VALUES (3)`);
    for (const call of [() => replayed(first), check, verify])
      await expect(call(source('parent'))).rejects.toThrow('inherit from public.parent');
    await check(source('parent', { tables: 'ONLY parent' }));
    const both = await reader(source('parent', { tables: ['parent', 'child'] }), first);
    expect(await replayed(both)).toEqual(await rowsOf('parent'));
  });

  /** Runs the statements between two runs of a source. `@` is a table with the partitions `@1` and `@2`. */
  let count = 0;
  async function altered(statements: string) {
    const name = `altered${++count}_`;
    const run = (text) => sql(text.replaceAll('@', name));
    await run(`CREATE TYPE @_size AS ENUM ('s');
      CREATE TABLE @ (id int PRIMARY KEY, price int NOT NULL, size @_size DEFAULT 's') PARTITION BY RANGE (id);
      CREATE TABLE @1 PARTITION OF @ FOR VALUES FROM (0) TO (10); CREATE TABLE @2 PARTITION OF @ FOR VALUES FROM (10) TO (20);
      INSERT INTO @ VALUES (1, 1), (11, 1)`);
    const first = await follow(source(name));
    await first.close();
    for (const statement of `${statements}; INSERT INTO @ VALUES (9, 9)`.split(';'))
      await run(statement);
    return { name, resume: (settings?) => reader(source(name, settings), first) };
  }
  const THIRD = 'CREATE TABLE @3 PARTITION OF @ DEFAULT; INSERT INTO @ VALUES (21, 1)';

  test.each([
    ['ALTER TABLE @ ALTER price TYPE int USING price * 100', 'was rewritten'],
    ['ALTER TABLE @ ALTER price TYPE bigint USING price * 100', 'was rewritten'],
    [
      'UPDATE @ SET price = 2 WHERE id = 11; ALTER TABLE @ DETACH PARTITION @2; ALTER TABLE @ ADD n int',
      'was detached or dropped',
    ],
    [`${THIRD}; DROP TABLE @3`, 'was detached or dropped'],
    ['TRUNCATE @; INSERT INTO @ VALUES (12, 1); TRUNCATE @2', 'was truncated'],
    ['ALTER TABLE @ DROP CONSTRAINT @_pkey, ADD PRIMARY KEY (id, price)', 'key has changed'],
    [`ALTER TYPE @_size RENAME VALUE 's' TO 'small'`, 'enum was renamed'],
  ])('it stops after %s, and a new copy gives the table', async (statements, cause) => {
    const { name, resume } = await altered(statements);
    await expect(replayed(await resume())).rejects.toThrow(cause);
    expect(await replayed(await resume({ onAlter: 'copy' }))).toEqual(await rowsOf(name));
  });

  test.each([
    ['ALTER TABLE @ ADD tax int DEFAULT 7', 2],
    ['ALTER TABLE @ DROP size; ALTER TABLE @ ADD size int', 2],
    ['ALTER TABLE @ RENAME price TO cost', 2],
    [
      'CREATE TABLE @3 (LIKE @); INSERT INTO @3 VALUES (21, 1); ALTER TABLE @ ATTACH PARTITION @3 DEFAULT',
      2,
    ],
    [THIRD, 1],
    ['ALTER TABLE @ ALTER price SET DEFAULT 1; VACUUM FULL @', 1],
    ['TRUNCATE @; TRUNCATE @; ALTER TABLE @ ADD tax int', 1],
  ])('it goes on after %s, and has copied the table %i times', async (statements, copies) => {
    const { name, resume } = await altered(statements);
    const read = await resume();
    expect(await replayed(read)).toEqual(await rowsOf(name));
    expect(read.ops().filter((op) => op === 'r1')).toHaveLength(copies);
  });

  /** Runs the statements between two runs of a source, whose table `@` has 40 rows. */
  async function widened(
    type: string,
    statements: string,
    { wasCopiedByOlder = false, pipeline = {} } = {},
  ) {
    const name = `widened${++count}`;
    await sql(`CREATE TABLE ${name} (id ${type} PRIMARY KEY, n int, note text, at timestamptz DEFAULT now(), ok bool DEFAULT true);
      INSERT INTO ${name} SELECT ${type === 'uuid' ? 'md5(n::text)::uuid' : 'n'}, n, E'a\\tb' FROM generate_series(0, 39) n`);
    let first = await follow(source(name));
    if (wasCopiedByOlder) {
      // Stored positions have this text, so another one would count as a changed key.
      expect(first.positions.get(`public.${name}`).shape.key).toBe('id 0 t 23 f');
      const added = ['sample', 'type', 'untypedKey'];
      const older = JSON.stringify([...first.positions], (field, value) =>
        added.includes(field) ? undefined : value,
      );
      first = await follow(source(name), { ...first, positions: JSON.parse(older) });
    }
    await first.close();
    for (const statement of statements.split(';')) await sql(statement.replaceAll('@', name));
    return { name, read: await reader({ ...source(name), ...pipeline }, first) };
  }
  const WIDEN = 'ALTER TABLE @ ALTER id TYPE bigint';
  const idsAndNumbers = (rows) => rows.map(({ id, n }) => `${id} ${n}`).sort();

  test.each([
    ['int', WIDEN, {}],
    ['int', WIDEN, { wasCopiedByOlder: true }],
    [
      'int',
      `UPDATE @ SET n = 1; DELETE FROM @ WHERE id < 3; ${WIDEN}; DELETE FROM @ WHERE id < 9; UPDATE @ SET n = 2`,
      {},
    ],
    ['int', `TRUNCATE @; ${WIDEN}`, {}],
    ['smallint', `ALTER TABLE @ ALTER id TYPE int; UPDATE @ SET n = 1; ${WIDEN}`, {}],
    ['int', 'CREATE DOMAIN @_id AS bigint; ALTER TABLE @ ALTER id TYPE @_id', {}],
    ['uuid', 'ALTER TABLE @ ALTER id TYPE text; UPDATE @ SET n = 1', {}],
    ['varchar(9)', 'ALTER TABLE @ ALTER id TYPE text', {}],
    ['numeric(9, 2)', 'ALTER TABLE @ ALTER id TYPE numeric(12, 2)', {}],
  ])('a widened key of type %s needs no copy: %s %j', async (type, statements, options) => {
    const { name, read } = await widened(type, statements, options);
    expect(idsAndNumbers(await replayed(read))).toEqual(idsAndNumbers(await sql(`TABLE ${name}`)));
    await sql(`DELETE FROM ${name}`);
    expect(await replayed(read)).toEqual([]);
    expect(read.ops().filter((op) => op[0] === 'r')).toHaveLength(40);
  });

  test.each([
    `${WIDEN} USING id + 1`,
    `${WIDEN} USING id * 100; UPDATE @ SET n = 1`,
    `DELETE FROM @ WHERE id < 30; ${WIDEN} USING id * 100; INSERT INTO @ VALUES (99, 1)`,
    `${WIDEN}, ALTER n TYPE int USING nullif(n, 39)`,
    'ALTER TABLE @ ALTER id TYPE numeric',
    'ALTER TABLE @ ALTER n TYPE bigint USING n * 100; INSERT INTO @ VALUES (99, 1)',
  ])('a widened column with other values stops it: %s', async (statements) => {
    const { read } = await widened('int', statements);
    await expect(read.until(() => false)).rejects.toThrow(/was rewritten|key has changed/);
    expect(read.ops()).not.toContain('c99');
  });

  test('a widened column outside the key is copied again', async () => {
    const { name, read } = await widened(
      'int',
      'ALTER TABLE @ ALTER n TYPE bigint USING nullif(n, 39)',
    );
    await read.until(() => read.records.length === 80);
    expect(idsAndNumbers(await replayed(read))).toEqual(idsAndNumbers(await sql(`TABLE ${name}`)));
  });

  test('a widened key that is encoded stops it', async () => {
    const { read } = await widened('int', WIDEN, { pipeline: { encode: 'key' } });
    await expect(replayed(read)).rejects.toThrow('to other partitions');
  });

  test('after a widening, the status asks for verify, which finds a key outside the sample', async () => {
    await sql(
      'CREATE TABLE missed (id int PRIMARY KEY); INSERT INTO missed SELECT generate_series(1, 40)',
    );
    const { statuses } = await stage.start(source('missed'));
    await stage.read('missed.public.missed', 40);
    await sql('ALTER TABLE missed ALTER id TYPE bigint USING id + id / 40');
    await expect
      .poll(() => JSON.stringify(statuses.at(-1)), { timeout: 20_000 })
      .toContain('relevo connect verify');
    expect((await verify(source('missed'))).counts).toMatchObject({ missing: 1, extra: 1 });
  });

  test.each(['', 'INSERT INTO @ VALUES (11, 1);'])(
    'a widened column does not hide a truncated partition: %s',
    async (refill) => {
      // The rows of the new partition fill the sample, so it lacks the row 19.
      const { resume } =
        await altered(`CREATE TABLE @0 PARTITION OF @ DEFAULT; INSERT INTO @ SELECT generate_series(-20, -1), 1;
      INSERT INTO @ VALUES (19, 1); TRUNCATE @2; ${refill} ALTER TABLE @ ALTER price TYPE bigint`);
      await expect((await resume()).until(() => false)).rejects.toThrow('no longer give the table');
    },
  );

  test('partitions that log less of an old row than their table are named, also nested and later ones', async () => {
    await sql(`CREATE TABLE tree (id int PRIMARY KEY, n int NOT NULL) PARTITION BY RANGE (id); ALTER TABLE tree REPLICA IDENTITY FULL;
      CREATE TABLE leaf1 PARTITION OF tree FOR VALUES FROM (0) TO (10);
      CREATE TABLE bough PARTITION OF tree DEFAULT PARTITION BY LIST (id); CREATE TABLE leaf2 PARTITION OF bough FOR VALUES IN (11)`);
    const warningOf = async () =>
      (await check(source('tree'))).find((each) => each.warning)?.warning;
    expect(await warningOf()).toContain(': public.leaf1, public.leaf2. Run');
    const read = await follow(source('tree'));
    expect(stage.lines.join()).toContain(await warningOf());
    await sql('CREATE TABLE leaf3 (LIKE tree); ALTER TABLE bough ATTACH PARTITION leaf3 DEFAULT');
    await sql('INSERT INTO tree VALUES (1, 1), (2, 3), (12, 1); DELETE FROM tree WHERE id = 2');
    expect(await replayed(read)).toEqual(await rowsOf('tree'));
    expect(stage.lines.join()).toContain('ALTER TABLE public.leaf3 REPLICA IDENTITY FULL');
    await sql((await warningOf()).split('Run: ')[1]);
    expect(await warningOf()).toBeUndefined();
    await sql('UPDATE tree SET n = 2');
    await read.until(() => read.ops().includes('u12'));
    expect(read.records.at(-1).value.before).toEqual({ id: 12, n: 1 });

    await sql(`ALTER TABLE tree REPLICA IDENTITY DEFAULT; CREATE UNIQUE INDEX by_n ON leaf1 (n);
      ALTER TABLE leaf1 REPLICA IDENTITY USING INDEX by_n; ALTER TABLE leaf2 REPLICA IDENTITY DEFAULT`);
    expect(await warningOf()).toContain(': public.leaf1. Run');
    await sql('INSERT INTO tree VALUES (3, 3)');
    await read.upTo(3);
    await sql('DELETE FROM tree WHERE id = 3');
    await expect(replayed(read)).rejects.toThrow('without its key');
  });

  test.each(['missing', 'foreign'])(
    'a sink refuses to delete or move a row if its table of owners is %s',
    async (kind) => {
      const name = `${kind}_notes`;
      await sql(`CREATE TABLE ${name} (id int, email text PRIMARY KEY); CREATE ROLE ${name} LOGIN;
      REVOKE CREATE ON SCHEMA public FROM PUBLIC`);
      const open = async (user: string) => {
        const connector = await connectorOf(
          sink(name, { url: urlOf(user), offsetsTable: kind + '_offsets' }),
        );
        const { signal } = new AbortController();
        const opened = await connector.open({
          topic: 't',
          topicId: 'id',
          partition: 0,
          offset: 0,
          signal,
        });
        return (op: string, lsn: number) => {
          const moved = { ...row, email: 'b' };
          const [before, after] = { c: [null, row], u: [row, moved], d: [row, null] }[op];
          const value = encode({
            op,
            before,
            after,
            source: { connector: 'postgresql', lsn },
            ts_ms: 0,
          });
          return opened.write([connector.convert({ key: encode({ id: 1 }), value })], lsn);
        };
      };
      const row = { id: 1, email: 'a' };
      const writeAsAdministrator = await open('postgres');
      if (kind === 'foreign') await writeAsAdministrator('c', 1);
      await sql(`GRANT ALL ON ${name}, ${kind}_offsets TO ${name}`);
      const write = await open(name);
      await write('c', 2);
      expect(await rowsOf(name)).toEqual([row]);
      expect(stage.lines.join()).toContain(`${kind}_offsets_owners TO ${name}`);
      await expect(write('u', 3)).rejects.toThrow('let an administrator run');
      const refusal = await write('d', 3).catch((error) => error);
      await sql(refusal.message.split('run: ')[1]);
      await write('d', 3);
      expect(await rowsOf(name)).toEqual([]);
    },
  );

  test.each([
    ['other', 'badge'],
    ['wider', 'id, badge'],
  ])(
    "Debezium's 0 for a column that was not logged is refused in the %s key, but a real 0 is not",
    async (kind, key) => {
      const name = `${kind}_badges`;
      await sql(`CREATE TABLE ${name} (id int, badge int, PRIMARY KEY (${key}))`);
      const connector = await connectorOf(sink(name));
      const { signal } = new AbortController();
      const opened = await connector.open({
        topic: 't',
        topicId: 'id',
        partition: 0,
        offset: 0,
        signal,
      });
      let lsn = 0;
      const changeOf = (op: string, id: number, badge: number) => {
        const [before, after] = op === 'd' ? [{ id, badge }, null] : [null, { id, badge }];
        const origin = { version: '3.0.0.Final', connector: 'postgresql', lsn: ++lsn };
        const value = encode({ op, before, after, source: origin });
        return connector.convert({ key: encode({ id }), value });
      };
      const write = (op, id, badge) => opened.write([changeOf(op, id, badge)], lsn);
      await write('c', 1, 7);
      await write('c', 2, 0);
      await expect(write('d', 1, 0)).rejects.toThrow(/Debezium.*FULL/);
      if (kind === 'wider') {
        const batchOf = (badge) => [
          changeOf('c', 3, badge),
          changeOf('d', 3, 0),
          changeOf('c', 3, 5),
        ];
        await expect(opened.write(batchOf(7), lsn)).rejects.toThrow(/Debezium.*FULL/);
        await opened.write(batchOf(0), lsn);
        await write('d', 3, 5);
        // Debezium repeats changes after a restart.
        await write('d', 3, 0);
      } else {
        const id = crypto.randomUUID();
        await opened.deferred.write([], [{ id, bytes: Buffer.of(1) }], ++lsn);
        const groups = [{ ids: [id], rows: [changeOf('d', 1, 0)] }];
        expect([...(await opened.deferred.apply(groups, { vacate: false })).keys()]).toEqual([0]);
      }
      await write('d', 2, 0);
      expect(await rowsOf(name)).toEqual([{ id: 1, badge: 7 }]);
    },
  );

  test('with onAlter: ignore, it only warns', async () => {
    const read = await (await altered('DROP TABLE @2')).resume({ onAlter: 'ignore' });
    expect((await replayed(read)).map(({ id }) => id)).toEqual([1, 9, 11]);
    expect(stage.lines.at(-1)).toContain('was detached or dropped');
  });

  test('run and check name a rewrite before units are mixed, and a reset removes rows that went meanwhile', async () => {
    await sql(
      'CREATE TABLE cents (id int PRIMARY KEY, price numeric); INSERT INTO cents VALUES (1, 1), (2, 2)',
    );
    const [document, topic] = [{ ...source('cents'), partitions: 1 }, 'cents.public.cents'];
    const worker = await stage.start(document);
    await stage.read(topic, 2);
    await sql(
      'ALTER TABLE cents ALTER price TYPE int USING price * 100; INSERT INTO cents VALUES (3, 300)',
    );
    await expect(worker.ended).rejects.toThrow('was rewritten');
    const { findings } = await checkPipeline(stage.relevo, await stage.pipeline(document));
    expect(findings[0]).toEqual({
      level: 'failed',
      text: expect.stringContaining('was rewritten'),
    });
    await sql('DELETE FROM cents WHERE id = 1');
    await resetPipeline(stage.relevo, await stage.pipeline(document), { execute: true });
    await stage.start({ ...document, topic });
    expect((await stage.read(topic, 5)).map(({ value }) => decode(value).op).join('')).toBe(
      'rrtrr',
    );
    expect(await verify(document)).toMatchObject({ counts: { equal: 2 }, differences: [] });
  });

  test('an interrupted copy goes on inside the table, and no record needs a large value that was never sent', async () => {
    await sql(`CREATE TABLE books (id int, shelf text, n int, body text NOT NULL, PRIMARY KEY (shelf, id));
      INSERT INTO books SELECT n, '''\\' || n % 2, 0, CASE WHEN n > 2990 THEN ${LARGE} ELSE repeat('x', 99) END FROM generate_series(1, 3000) n`);
    const first = await (await reader(source('books'))).until(({ records }) => records.length > 0);
    await sql('UPDATE books SET n = 1 WHERE id > 2990; DELETE FROM books WHERE id IN (2, 2999)');
    const read = await reader(source('books'), first);
    await replayed(read);
    await sql(`UPDATE books SET id = 4000 WHERE id = 3000; UPDATE books SET n = 2 WHERE id = 4000;
      DELETE FROM books WHERE id = 4000`);
    await replayed(read);
    const rows = new Map();
    for (const { key, value } of read.records) {
      const row = sinkRowOf({ value: encode(value) });
      if (row === null) rows.delete(key.id);
      else expect(rows.set(key.id, { ...rows.get(key.id), ...row }).get(key.id).body).toBeDefined();
    }
    expect([...rows.values()].sort((a, b) => a.id - b.id)).toEqual(await rowsOf('books'));
    expect(read.ops().filter((op) => op[0] === 'r')).toHaveLength(2999);
  });

  test('the interrupted copy of a table without a key is replaced, not repeated', async () => {
    await sql(
      'CREATE TABLE bag AS SELECT generate_series(1, 600) AS n; ALTER TABLE bag REPLICA IDENTITY FULL',
    );
    const first = await (await reader(source('bag'))).until(({ records }) => records.length > 0);
    await sql('DELETE FROM bag WHERE n = 1');
    const read = await follow(source('bag'), first);
    await sql('INSERT INTO bag VALUES (0)');
    await read.until(() => read.ops().includes('c'));
    expect(read.ops().join('')).toMatch(/^r+tr{599}c$/);
  });

  test('a copy goes on in the order of a type that is not in the search path', async () => {
    await sql(`CREATE TABLE names (id citext PRIMARY KEY); CREATE USER pathless SUPERUSER; ALTER USER pathless SET search_path = '';
      INSERT INTO names SELECT letter || n FROM unnest('{a,B}'::text[]) letter, generate_series(1, 300) n`);
    const document = source('names', { url: urlOf('pathless'), tables: 'public.names' });
    const first = await (await reader(document)).until(({ records }) => records.length > 0);
    expect((await follow(document, first)).records).toHaveLength(600);
  });

  test.each(['', 'async'])('timers run while a slow %s transform works', async (kind) => {
    const name = `slow${kind}`;
    await sql(
      `CREATE TABLE ${name} (id int PRIMARY KEY); INSERT INTO ${name} SELECT generate_series(1, 20)`,
    );
    writeFileSync(
      join(stage.directory, `${name}.mjs`),
      `let waiting = 0;
      export default ${kind} (record) => {
        setTimeout(() => waiting--);
        for (const end = Date.now() + 10; Date.now() < end; );
        return { ...record, value: { waiting: ++waiting } };
      };`,
    );
    await stage.start({ ...source(name), topic: name, transform: `./${name}.mjs` });
    const waiting = (await stage.read(name, 20)).map(({ value }) => decode(value).waiting);
    expect(Math.max(...waiting)).toBeLessThan(6);
  });
});
