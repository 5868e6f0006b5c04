import { checkPipeline } from '@relevo/connect';
import { DEBEZIUM_UNAVAILABLE_VALUE } from '@relevo/connect/changes';
import { describe, expect, onTestFinished, test } from 'vitest';
import { postgresPrograms } from '../../lib/servers/postgres.ts';
import { until } from '../../lib/wait.ts';
import { postgresStage } from './postgres-stage.ts';

/** Too large to stay in its row. */
const LARGE = `(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 400) n)`;

const failure = (name) => (call, text) =>
  expect(call).rejects.toMatchObject({ name, message: expect.stringContaining(text) });
const [expectFatal, expectRefused, expectRetried] = ['FatalError', 'RefusedError', 'Error'].map(
  failure,
);

describe.skipIf(postgresPrograms() === undefined)('PostgreSQL', () => {
  const { stage, sql, connect, urlOf, source, sink, reader, writer, check, verify, connectorOf } =
    postgresStage();
  const table = (name, rows = 0) =>
    sql(
      `CREATE TABLE ${name} (id int PRIMARY KEY, note text); INSERT INTO ${name} SELECT n, repeat('x', 200) FROM generate_series(1, ${rows}) n`,
    );
  const rowsOf = async (name) =>
    (await sql(`SET extra_float_digits = 3; SELECT t::text FROM ${name} t ORDER BY 1`)).map(
      ({ t }) => t,
    );
  const holds = async (query, ...values) => (await sql(query, ...values)).length > 0;
  const follow = async (document, earlier?) => (await reader(document, earlier)).following();
  const slotHas = (name, condition) =>
    holds(`SELECT FROM pg_replication_slots WHERE slot_name = 'relevo_${name}' AND ${condition}`);
  const differences = async (document) =>
    (await verify(document)).differences.map(({ kind, what }) => `${kind} ${what}`).sort();

  /** Runs the statements that `check` asks for, until it passes. */
  async function adviceFor(document) {
    const advice = [];
    for (
      let error;
      (error = await check(document).then(
        () => undefined,
        (why) => why,
      ));
    ) {
      const [, statement] = error.message.split('run: ');
      if (statement === undefined || advice.push(statement) > 9) throw error;
      await sql(statement);
    }
    return advice.map((statement) => statement.split(' ', 2).join(' '));
  }

  describe('in', () => {
    test("rows and changes come in Debezium's envelope", async () => {
      await table('plain', 1);
      const read = await follow(source('plain'));
      await sql(`UPDATE plain SET note = 'b'; UPDATE plain SET id = 2; DELETE FROM plain; TRUNCATE plain;
        ALTER TABLE plain ADD big int8, ADD price numeric, ADD at timestamptz, ADD bytes bytea, ADD list int[], ADD doc jsonb;
        INSERT INTO plain VALUES (3, NULL, 9007199254740993, 1.50, '2026-01-02 03:04:05.123456Z', '\\x00ff', '{1,NULL}', '[1]')`);
      expect((await read.upTo(3)).ops()).toEqual([
        'r1',
        'u1',
        'd1',
        '-1',
        'c2',
        'd2',
        '-2',
        't',
        'c3',
      ]);
      const [number, now] = [expect.any(Number), expect.closeTo(Date.now(), -6)];
      expect(read.records.at(-1)).toEqual({
        topic: 'plain.public.plain',
        key: { id: 3 },
        value: {
          before: null,
          after: {
            id: 3,
            note: null,
            big: 9007199254740993n,
            price: '1.50',
            at: '2026-01-02 03:04:05.123456+00',
            bytes: 'AP8=',
            list: [1, null],
            doc: '[1]',
          },
          source: {
            connector: 'postgresql',
            name: 'plain',
            db: 'postgres',
            schema: 'public',
            table: 'plain',
            snapshot: 'false',
            ts_ms: now,
            txId: number,
            lsn: number,
          },
          op: 'c',
          ts_ms: now,
        },
      });
    });

    test('an unchanged large value is marked, unless the key changes or the old row is sent', async () => {
      await table('large');
      const [{ note }] = await sql(`INSERT INTO large VALUES (1, ${LARGE}) RETURNING note`);
      const read = await follow(source('large', { copy: false }));
      await sql(
        `UPDATE large SET id = 1; UPDATE large SET id = 2; ALTER TABLE large REPLICA IDENTITY FULL; UPDATE large SET id = 2; INSERT INTO large VALUES (3)`,
      );
      expect((await read.upTo(3)).ops()).toEqual(['u1', 'd1', '-1', 'c2', 'u2', 'c3']);
      expect(read.records.flatMap(({ value }) => value?.after?.note ?? [])).toEqual([
        DEBEZIUM_UNAVAILABLE_VALUE,
        note,
        note,
      ]);
      expect(read.records[4].key).toEqual({ id: 2 });
    });

    test('a transaction whose commit directly follows a confirmed one is not lost', async () => {
      await table('adjacent');
      const first = await follow(source('adjacent'));
      const [one, two] = [await connect(), await connect()];
      await two.query('BEGIN; INSERT INTO adjacent VALUES (2)');
      await one.query('INSERT INTO adjacent VALUES (1)');
      await (await first.upTo(1)).until(() => first.positions.get('log').count === 0);
      await two.query('COMMIT');
      await until('the confirmation', () =>
        slotHas('adjacent', `confirmed_flush_lsn >= '${first.positions.get('log').lsn}'`),
      );
      await sql('INSERT INTO adjacent VALUES (3)');
      expect((await (await reader(source('adjacent'), first)).upTo(3)).ops()).toEqual([
        'c1',
        'c2',
        'c3',
      ]);
    });

    test('a transaction that was received but not committed in Relevo is not confirmed', async () => {
      await table('received');
      const first = await follow(source('received'));
      await sql('INSERT INTO received VALUES (1)');
      await until('the change', async () => (await first.next()).records.length > 0);
      await first.next();
      const now = new Date();
      await until('a status message', () =>
        holds(
          `SELECT FROM pg_stat_replication WHERE application_name = 'relevo_received' AND reply_time > $1`,
          now,
        ),
      );
      await sql('INSERT INTO received VALUES (2)');
      expect((await (await reader(source('received'), first)).upTo(2)).ops()).toEqual(['c1', 'c2']);
    });

    test('a slot on quiet tables does not hold the log back', async () => {
      await table('quiet');
      const read = await follow(source('quiet'));
      await table('busy', 1000);
      const [{ lsn }] = await sql('SELECT pg_switch_wal() AS lsn');
      await read.until(() =>
        sql('CHECKPOINT').then(() => slotHas('quiet', `restart_lsn > '${lsn}'`)),
      );
      await sql('INSERT INTO quiet VALUES (1)');
      expect((await (await reader(source('quiet'), read)).upTo(1)).ops()).toEqual(['c1']);
    });

    test('successors take the slot in the middle of a huge transaction, and each change comes once', async () => {
      await table('huge');
      let read = await follow(source('huge'));
      await sql(`INSERT INTO huge SELECT n, repeat('x', 500) FROM generate_series(1, 3000) n`);
      for (const count of [500, 1500]) {
        await read.until(() => read.records.length > count);
        expect(read.records.length).toBeLessThan(3000);
        read = await reader(source('huge'), read);
      }
      expect((await read.upTo(3000)).ops()).toEqual(
        Array.from({ length: 3000 }, (_, n) => `c${n + 1}`),
      );
    });

    test('after an interrupted copy, the final state is exact', async () => {
      await table('halted', 3000);
      await sql('ANALYZE halted');
      const first = await (
        await reader(source('halted'))
      ).until(({ progress }) => progress?.total === 3000);
      expect(first.records.length).toBeLessThan(3000);
      await sql(
        `DELETE FROM halted WHERE id IN (1, 3000); UPDATE halted SET note = 'new' WHERE id = 2`,
      );
      const second = await follow(source('halted'), first);
      await sql('INSERT INTO halted VALUES (9999)');
      const state = new Map(
        (await second.upTo(9999)).records.map(({ key, value }) => [key.id, value?.after]),
      );
      expect([...state.values()].filter(Boolean)).toEqual(
        await sql('SELECT * FROM halted ORDER BY id'),
      );
    });

    test('a table that is added later is copied, with its partitions and without repeats', async () => {
      await table('early', 1);
      await sql(
        `CREATE TABLE late (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF late DEFAULT; INSERT INTO late VALUES (2)`,
      );
      await table('prepared');
      const first = await follow(source('early'));
      await sql(
        'ALTER PUBLICATION relevo_early ADD TABLE prepared; INSERT INTO prepared VALUES (3); INSERT INTO early VALUES (4)',
      );
      const second = await follow(
        source('early', { tables: ['early', 'late', 'prepared'] }),
        first,
      );
      await sql('INSERT INTO part VALUES (5)');
      expect((await second.upTo(5)).ops()).toEqual(['r1', 'r2', 'r3', 'c4', 'c5']);
      expect(second.records[4].topic).toBe('early.public.late');
      const withoutLate = await follow(source('early'), second);
      await sql('INSERT INTO late VALUES (6); INSERT INTO early VALUES (7)');
      const again = await follow(source('early', { tables: 'late' }), await withoutLate.upTo(7));
      expect(again.ops().slice(5)).toEqual(['c7', 'r2', 'r5', 'r6']);
    });

    test.each([
      ['gone', `SELECT pg_drop_replication_slot('relevo_gone')`],
      ['advanced', `SELECT pg_replication_slot_advance('relevo_advanced', pg_current_wal_lsn())`],
      ['dropped', 'DROP TABLE dropped; CREATE TABLE dropped (id int PRIMARY KEY)'],
    ])(
      'it stops if its slot or table is %s, and begins anew after a reset',
      async (name, damage) => {
        await table(name);
        const first = await follow(source(name));
        await first.close();
        await until('a free slot', () => slotHas(name, 'NOT active'));
        await sql(`INSERT INTO ${name} VALUES (1); DELETE FROM ${name}`);
        await sql(`${damage}; INSERT INTO ${name} VALUES (2)`);
        await expectFatal(follow(source(name), first), `s ${name}`);
        await (await connectorOf(source(name))).reset();
        expect(await sql(`SELECT FROM pg_publication WHERE pubname = 'relevo_${name}'`)).toEqual(
          [],
        );
        expect((await follow(source(name))).ops()).toEqual(['r2']);
      },
    );

    test("it leaves another pipeline's slot alone", async () => {
      await table('taken');
      await follow(source('taken'));
      await expectFatal(follow(source('taken')), 'this pipeline has not created it');
      expect(await slotHas('taken', 'active')).toBe(true);
    });

    test('a table without a replica identity is refused, and can still be updated', async () => {
      await sql('CREATE TABLE bare AS SELECT 1 AS id');
      await expectFatal(follow(source('bare')), 'ALTER TABLE bare REPLICA IDENTITY FULL');
      expect(await sql('UPDATE bare SET id = 2 RETURNING id')).toEqual([{ id: 2 }]);
    });

    test('outbox rows and messages become events, unless they are rolled back', async () => {
      await sql(
        'CREATE TABLE outbox (id int PRIMARY KEY, aggregatetype text, aggregateid text, type text, payload jsonb)',
      );
      const document = source('outbox', {
        tables: undefined,
        outboxTable: 'outbox',
        outboxPrefix: 'events',
      });
      const emit = (id, { prefix = 'events', inTransaction = true } = {}) =>
        `SELECT pg_logical_emit_message(${inTransaction}, '${prefix}', '{"aggregatetype":"user","aggregateid":"${id}","payload":[9007199254740993]}')`;
      const first = await follow(document);
      await sql(`BEGIN; ${emit('undone')}; ROLLBACK; ${emit('other', { prefix: 'other' })};
        INSERT INTO outbox VALUES (1, 'order', 'a', 'Paid', '{"n": 1}'); UPDATE outbox SET type = 'x'; DELETE FROM outbox; ${emit('b')}`);
      await sql(`${emit('c', { inTransaction: false })}; SELECT pg_switch_wal()`);
      await first.until(() => first.records.length >= 3);
      await sql(`SELECT pg_logical_emit_message(true, 'events', 'nonsense')`);
      const { records } = await (
        await reader(document, first)
      ).until((batch) => batch.records.length > 0);
      expect(records).toMatchObject([
        { topic: 'outbox.event.order', key: 'a', value: { n: 1 } },
        { topic: 'outbox.event.user', key: 'b', value: [9007199254740993n] },
        { key: 'c' },
        { value: 'nonsense', error: expect.stringContaining('aggregatetype') },
      ]);
      expect(String(records[0].headers)).toBe('id,1,type,Paid');
    });

    test('check leaves nothing behind, and its statements give a user all that it needs', async () => {
      await table('guarded', 3);
      expect(await check(source('guarded'))).toContainEqual(
        expect.stringContaining('about 3 rows'),
      );
      expect(await (await connectorOf(source('guarded'))).sample(2)).toMatchObject([
        { key: '{"id":1}' },
        { key: '{"id":2}' },
      ]);
      await sql('CREATE USER reader; ALTER TABLE guarded ENABLE ROW LEVEL SECURITY');
      const document = source('guarded', { url: urlOf('reader') });
      expect(await adviceFor(document)).toEqual([
        'ALTER ROLE',
        'GRANT SELECT',
        'ALTER ROLE',
        'CREATE PUBLICATION',
      ]);
      expect((await follow(document, await follow(document))).ops()).toEqual(['r1', 'r2', 'r3']);
    });

    test('a frozen server ends the attempt', async () => {
      await table('silent');
      const read = await follow(
        source('silent', { timeout: '2s' }),
        await follow(source('silent')),
      );
      const [{ pid }] = await sql(
        `SELECT active_pid AS pid FROM pg_replication_slots WHERE slot_name = 'relevo_silent'`,
      );
      process.kill(pid, 'SIGSTOP');
      onTestFinished(() => void process.kill(pid, 'SIGCONT'));
      await expectRetried(read.upTo(1), 'has not answered in 2000 ms');
    });

    test('verify follows truncations and tables without a key', async () => {
      await table('cut', 20);
      await sql(
        'CREATE TABLE bag AS SELECT n % 2 AS n FROM generate_series(1, 4) n; ALTER TABLE bag REPLICA IDENTITY FULL',
      );
      const document = {
        ...source('cut', { tables: ['cut', 'bag'] }),
        topic: 'both',
        partitions: 3,
      };
      const worker = await stage.start(document);
      await stage.read('both', 24);
      await sql(
        'TRUNCATE cut; INSERT INTO cut SELECT generate_series(1, 9); UPDATE bag SET n = 7 WHERE n = 0',
      );
      await stage.read('both', 36);
      await worker.stop();
      await sql(
        `INSERT INTO bag VALUES (7); DELETE FROM cut WHERE id = 1; UPDATE cut SET note = '' WHERE id = 2`,
      );
      expect(await differences(document)).toEqual([
        'different public.cut (id)=(2): note',
        'extra public.cut (id)=(1)',
        'missing public.bag (n)=(7)',
      ]);
      await sql('ALTER TABLE cut RENAME note TO remark');
      expect(await differences(document)).toContain('different public.cut: no record has "remark"');
    });
  });

  describe('out', () => {
    const records = (...pairs) =>
      pairs.map(([key, value]) => ({ key, value: value && JSON.stringify(value) }));

    test('records upsert, tombstones delete, refused ones become dead letters, and verify names later changes', async () => {
      await sql(
        `CREATE TABLE users (id int PRIMARY KEY, name varchar(3) NOT NULL, n int DEFAULT 5)`,
      );
      await stage.write(
        'users',
        records(
          ['1', { name: 'a', n: 1 }],
          ['1', { n: null }],
          ['2', { id: 2, name: 'b' }],
          ['02', null],
          ['3', { name: 'c', n: 1 }],
          ['{"id":3}', null],
          ['3', { name: `');` }],
          ['4', { name: 'long' }],
          ['5', { n: 1 }],
          ['6', { name: 'f', 'x"; --': 1 }],
          ['7', { name: '\0' }],
          ['8', [1]],
          ['9', { name: 'end' }],
        ),
      );
      const document = { ...sink('users'), onError: { deadLetterTopic: 'refused' } };
      const worker = await stage.start(document);
      await until('the last row', () => holds('SELECT FROM users WHERE id = 9'));
      await worker.stop();
      expect(await rowsOf('users')).toEqual(['(1,a,)', `(3,"');",5)`, '(9,end,5)']);
      expect(
        (await stage.read('refused')).map(({ key }) => Buffer.from(key).toString()).sort(),
      ).toEqual(['4', '5', '6', '7', '8']);
      await sql(`UPDATE users SET n = 2 WHERE id = 1; UPDATE users SET id = 10 WHERE id = 9`);
      expect(await differences(document)).toEqual([
        'different public.users (id)=(1): n',
        'extra public.users (id)=(10)',
        'missing public.users (id)=(9)',
      ]);
    });

    test('check and verify notice fields that do not fit the table', async () => {
      await sql('CREATE TABLE narrow (id int PRIMARY KEY, email text, n text)');
      await stage.write('narrow', records(['1', { email: 'a' }], ['2', { n: 'two' }]));
      const worker = await stage.start(sink('narrow'));
      await until('the last row', () => holds('SELECT FROM narrow WHERE id = 2'));
      await worker.stop();
      await sql('ALTER TABLE narrow DROP email');
      expect(await differences(sink('narrow'))).toEqual([
        'different public.narrow has no column "email"',
      ]);
      await sql('ALTER TABLE narrow ALTER n TYPE int USING 2');
      const { findings } = await checkPipeline(stage.relevo, await stage.pipeline(sink('narrow')));
      expect(findings.filter(({ level }) => level === 'failed').map(({ text }) => text)).toEqual([
        expect.stringContaining('no column "email"'),
        expect.stringContaining('"two"'),
      ]);
    });

    test('insert keeps equal records, and verify counts them', async () => {
      await sql('CREATE TABLE visits (id serial PRIMARY KEY, page jsonb)');
      await stage.write(
        'visits',
        records([null, { page: 'a' }], [null, { page: 'a', other: 1 }], [null, { page: [1] }]),
      );
      const document = sink('visits', { mode: 'insert', unknownFields: 'ignore' });
      const worker = await stage.start(document);
      await until('the last row', () => holds('SELECT FROM visits WHERE id = 3'));
      await worker.stop();
      expect(await sql('SELECT page FROM visits ORDER BY id')).toEqual([
        { page: 'a' },
        { page: 'a' },
        { page: [1] },
      ]);
      await sql(`INSERT INTO visits (page) VALUES ('[1]')`);
      expect(await differences(document)).toEqual(['duplicate public.visits (page)=([1])']);
    });

    test('rows and offsets commit together, and only for the latest writer', async () => {
      await sql('CREATE TABLE fenced (n int)');
      const document = sink('fenced', { mode: 'insert' });
      const first = await writer(document);
      await first.write([{ n: 0 }], 1);
      await expectRefused(first.write([{ n: 1 }, { n: 'x' }], 3), 'invalid input');
      const second = await writer(document);
      expect(second.offset).toBe(1);
      await expectRetried(first.write([{ n: 1 }], 2), 'taken the partition over');
      await sql('ALTER TABLE fenced ADD m int');
      await second.write([{ n: 1, m: 2 }], 2);
      await sql(`UPDATE relevo_offsets SET next_offset = 1 WHERE pipeline = 'fenced'`);
      await expectRetried(second.write([{ n: 2 }], 3), 'lost commits');
      expect(await rowsOf('fenced')).toEqual(['(0,)', '(1,2)']);
      await (await connectorOf(document)).reset();
      expect((await writer(document)).offset).toBe(0);
    });

    test('a writer that is stuck in its transaction does not block its successor', async () => {
      await table('stuck');
      const first = await writer(sink('stuck'));
      await (await connect()).query('BEGIN; INSERT INTO stuck VALUES (1)');
      const outcome = first.write([{ id: 1 }], 1).catch(String);
      await until('the writer to wait', () => holds('SELECT FROM pg_locks WHERE NOT granted'));
      await (await writer(sink('stuck', { timeout: '10s' }))).write([{ id: 2 }], 1);
      expect(await outcome).toContain('terminating connection');
      expect(await rowsOf('stuck')).toEqual(['(2,)']);
    });

    test("check's statements give a user all that it needs", async () => {
      await sql(
        'CREATE USER writer; CREATE TABLE closed (id int); REVOKE CREATE ON SCHEMA public FROM PUBLIC',
      );
      await expectFatal(check(sink('absent')), 'there is no table absent');
      await expectFatal(check(sink('closed')), 'an upsert needs a key');
      const document = sink('closed', {
        url: urlOf('writer'),
        key: 'id',
        offsetsTable: 'public.own',
      });
      expect(await adviceFor(document)).toEqual([
        'GRANT SELECT,',
        'CREATE UNIQUE',
        'CREATE TABLE',
        'GRANT SELECT,',
      ]);
      await (await writer(document)).write([{ id: 1 }, { id: 1 }], 2);
      expect(await rowsOf('closed')).toEqual(['(1)']);
    });
  });

  test('a table that goes in and out through a topic, over TLS, is identical', async () => {
    const columns = [
      ['int8', '-9223372036854775808', '9007199254740993'],
      ['numeric', '12345678901234567890.123456789012345678900', 'NaN'],
      ['float8[]', '{0.30000000000000004,-0,1e300,5e-324,NaN,-Infinity}', '[0:1]={1,2}'],
      ['timestamptz', '2026-01-02 03:04:05.123456+02', 'infinity'],
      ['date', '0044-03-15 BC', '2026-01-02'],
      ['interval', '-1 year 2 days -00:00:00.000001', '0'],
      ['bytea', '\\x00ff5c', ''],
      ['bytea[]', '{"\\\\x00ff",NULL}', '{}'],
      ['text', '\ufeff\t\n\r\b\f\v\\ "\' é😀', '\\N'],
      ['text[]', '{{"a,b","{\\"\\\\}"},{NULL,"NULL"}}', '{""," \n"}'],
      ['json', '{"a": 1.0,  "a": 12345678901234567890}', 'null'],
      ['jsonb[]', '{"[1]","\\"1\\"","null",NULL}', '{"{}"}'],
      ['bool', 't', 'f'],
      ['char(3)', 'ab', ''],
      ['bit(3)', '101', '000'],
      ['box[]', '{(1,1),(0,0);(2,2),(1,1)}', '{}'],
      ['blob', '\\x01', '\\x'],
      ['blob[]', '{"\\\\x01"}', '{}'],
      ['pair', '(1,"a b")', '(,)'],
      ['tstzrange', '[2026-01-02,)', 'empty'],
    ];
    const [from, to] = ['"Odd ""one"""."a.b; $1"', '"Odd ""one"""."given"'];
    await sql(`CREATE SCHEMA "Odd ""one"""; CREATE DOMAIN blob AS bytea; CREATE TYPE pair AS (a int, b text);
      CREATE TABLE ${from} (${columns.map(([type]) => `"${type}" ${type}`).join()}, gone int,
        "I""d" int8 GENERATED BY DEFAULT AS IDENTITY (START 9007199254740993), "__proto__" text DEFAULT 'p', n int, large text NOT NULL,
        twice int GENERATED ALWAYS AS (n * 2) STORED, PRIMARY KEY ("__proto__", "I""d") INCLUDE (n));
      ALTER TABLE ${from} DROP gone; CREATE TABLE ${to} (LIKE ${from} INCLUDING ALL); ALTER TABLE ${to} ALTER "__proto__" DROP DEFAULT`);
    const insert = async () => {
      for (const n of [1, 2, 3])
        await sql(
          `INSERT INTO ${from} VALUES (${columns.map((_, at) => `$${at + 1}`).join()}, DEFAULT, DEFAULT, ${n}, ${LARGE})`,
          ...columns.map((column) => column[n]),
        );
    };
    const tls = `${urlOf('postgres')}?sslmode=verify-full`;
    await expect(check(sink('out', { url: tls }))).rejects.toThrow('certificate');
    const url = `${tls}&sslrootcert=${stage.directory}/ca.pem`;
    const topics = 'in.Odd__one_.a.b___1';
    const documents = [
      { ...source('in', { url, tables: from }), partitions: 6 },
      { ...sink('out', { url, table: to }), topics },
    ];
    await insert();
    const workers = [await stage.start(documents[0])];
    await stage.read(topics, 3);
    workers.push(await stage.start(documents[1]));
    const expectCopy = async () => {
      const rows = await rowsOf(from);
      await Promise.race([
        expect.poll(() => rowsOf(to), { timeout: 30_000 }).toEqual(rows),
        ...workers.map(({ ended }) => ended),
      ]);
    };
    await insert();
    await expectCopy();
    await sql(
      `UPDATE ${from} SET n = n + 10; UPDATE ${from} SET "I""d" = -"I""d" WHERE n = 11; DELETE FROM ${from} WHERE n = 13`,
    );
    await expectCopy();
    await Promise.all(workers.map(({ stop }) => stop()));
    for (const document of documents)
      expect(await verify(document)).toMatchObject({ counts: { equal: 4 }, differences: [] });
  });
});
