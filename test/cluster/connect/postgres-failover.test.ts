/** PostgreSQL is read-only for a while, as in its own failover. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { postgresPrograms, startPostgres } from '../../lib/servers/postgres.ts';
import { until } from '../../lib/wait.ts';
import { movingAddress } from './by-hand.ts';
import { connectStage } from './stage.ts';

describe.skipIf(postgresPrograms() === undefined)('a failover of PostgreSQL', () => {
  const stage = connectStage();
  let primary, standby;
  beforeAll(async () => {
    [primary, standby] = await Promise.all([startPostgres(), startPostgres()]);
    for (const server of [primary, standby])
      for (const table of ['frozen', 'moved', 'origin', 'silent'])
        await server.query(`CREATE TABLE ${table} (id int PRIMARY KEY)`);
    const [{ data_directory: data }] = await standby.query('SHOW data_directory');
    writeFileSync(join(data, 'standby.signal'), '');
    await standby.crash();
  });
  afterAll(() => [primary, standby].forEach((server) => server?.stop()));

  const urlOf = ({ host }) => `postgres://postgres@${host}/postgres`;
  const sink = (name, url) => ({
    name,
    topics: name,
    sink: { kind: 'postgres', url, table: name },
  });
  const untilRows = (table, count) =>
    until(`${count} rows`, async () => (await primary.query(`TABLE ${table}`)).length === count, {
      everyMs: 200,
      state: () => stage.lines.at(-1),
    });
  const untilLogged = (text: RegExp) =>
    until(`${text} in the log`, () => text.test(stage.lines.join()), { state: () => stage.lines });

  test('the sink goes on when the database takes writes again', async () => {
    await stage.write('frozen', [{ value: '{"id":1}' }]);
    await stage.start(sink('frozen', primary.url));
    await untilRows('frozen', 1);
    const admin = await primary.connect();
    await admin.query('ALTER DATABASE postgres SET default_transaction_read_only = on');
    await admin.query(
      `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'relevo%'`,
    );
    await stage.write('frozen', [{ value: '{"id":2}' }]);
    await untilLogged(/"frozen"[^}]*read-only transaction/);
    await admin.query('ALTER DATABASE postgres RESET default_transaction_read_only');
    await admin.end();
    await untilRows('frozen', 2);
  });

  test('the sink leaves a standby when its address leads to the primary', async () => {
    const address = await movingAddress(standby.port);
    await stage.write('moved', [{ value: '{"id":1}' }]);
    await stage.start(sink('moved', urlOf(address)));
    await untilLogged(/"moved"[^}]*read-only transaction/);
    address.moveTo(primary.port);
    await untilRows('moved', 1);
  });

  test('the source notices connections that have fallen silent, and goes on', async () => {
    const address = await movingAddress(primary.port);
    const { statuses } = await stage.start({
      name: 'silent',
      topic: 'silent',
      source: { kind: 'postgres', url: urlOf(address), tables: 'silent', timeout: '3s' },
    });
    await until('the stream', () => statuses.at(-1)?.position?.startsWith('LSN'));
    address.silence();
    await primary.query('INSERT INTO silent VALUES (1)');
    expect(await stage.read('silent', 1)).toHaveLength(1);
    await untilLogged(/"silent"[^}]*has not answered/);
  });

  test('the source waits at a standby, and does not take its slot for lost', async () => {
    const address = await movingAddress(primary.port);
    const document = {
      name: 'origin',
      topic: 'origin',
      source: { kind: 'postgres', url: urlOf(address), tables: 'origin' },
    };
    await primary.query('INSERT INTO origin VALUES (1)');
    const first = await stage.start(document);
    await stage.read('origin', 1);
    await until('the stream', () => first.statuses.at(-1)?.position?.startsWith('LSN'));
    await first.stop();
    address.moveTo(standby.port);
    const { ended } = await stage.start(document);
    await Promise.race([ended, untilLogged(/is a standby/)]);
    address.moveTo(primary.port);
    await primary.query('INSERT INTO origin VALUES (2)');
    expect(await stage.read('origin', 2)).toHaveLength(2);
  });
});
