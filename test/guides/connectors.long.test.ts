/** The guides of the connectors, with real servers. Cassandra's is in test/cluster/connect/cassandra.long.test.ts, which has a node. */
import { expect, onTestFinished } from 'vitest';
import { DuckDb } from '../lib/duckdb.ts';
import { freePorts } from '../lib/ports.ts';
import { filesIn } from '../lib/servers/file-store.ts';
import { startMinio } from '../lib/servers/minio.ts';
import { startMongodb } from '../lib/servers/mongodb.ts';
import { postgresPrograms, startPostgres } from '../lib/servers/postgres.ts';
import { WAIT, followGuide } from './reader.ts';
import type { Reader } from './reader.ts';

followGuide('docs/connectors/files.md', async (reader) => {
  await reader.startCluster();
  const minio = await startMinio(reader.home, 'eu-central-1');
  onTestFinished(async () => void (await minio.kill()));
  Object.assign(reader.env, minio.environment);
  reader.replace('shop-archive', minio.sink('').bucket);
  await reader.upTo('run archive.yaml');
  await expect.poll(() => minio.download('orders').then(filesIn), WAIT).toHaveLength(1);
  await reader.toTheEnd();

  const db = await DuckDb.open();
  onTestFinished(() => db.close());
  const rows = await db.query(`FROM '${await minio.download('orders')}/*/*.parquet'`);
  expect(rows).toMatchObject([{ id: '7', price: '19.90' }]);
});

followGuide('docs/connectors/http.md', async (reader) => {
  await reader.startCluster();
  const [port] = await freePorts(1);
  reader.replace(8080, port);
  await reader.toTheEnd();
});

followGuide('docs/connectors/mongodb.md', async (reader) => {
  await reader.startCluster();
  const { url, client, close } = await startMongodb(reader.home);
  onTestFinished(async () => void (await close()));
  reader.replace('mongodb://localhost:27017', url);
  await reader.toTheEnd();
  const copy = client.db('reports').collection('orders');
  await expect.poll(() => copy.find().toArray(), WAIT).toEqual([{ _id: 7, item: 'cake' }]);
});

followGuide('docs/connectors/postgres.md', async (reader) => {
  const { url, query } = await startWithPostgres(reader);
  reader.replace('postgres://postgres@localhost:5432/postgres', url);
  const source = await reader.keepRunning('run from-postgres.yaml');
  const outbox = await reader.keepRunning('run outbox.yaml');
  const streaming = () => query("SELECT FROM pg_stat_replication WHERE state = 'streaming'");
  await expect.poll(streaming, WAIT).toHaveLength(2);
  await query(reader.take('INSERT INTO outbox'));

  await reader.upTo('run to-postgres.yaml');
  const copy = () => query('TABLE reports.orders');
  await expect.poll(copy, WAIT).toEqual([{ id: 7, total: '24.90' }]);
  await reader.upTo('connect verify');

  const widening = reader.take('ALTER TABLE');
  await query(`SET search_path = reports; ${widening}`);
  await query(widening);
  await query('INSERT INTO orders VALUES (5000000000, 1)');
  await expect.poll(copy, WAIT).toContainEqual({ id: '5000000000', total: '1' });

  await Promise.all([source.stop(), outbox.stop()]);
  await reader.toTheEnd();
  expect(await query('TABLE pg_replication_slots')).toEqual([]);
});

followGuide('docs/connectors/tables.md', async (reader) => {
  const { url, query } = await startWithPostgres(reader);
  reader.env.POSTGRES_URL = url;
  await reader.upTo('connect run');
  await expect.poll(() => query('TABLE customers'), WAIT).toEqual([{ name: 'anna', city: 'Oslo' }]);
  await reader.toTheEnd();
});

followGuide('docs/schemas/tools.md', async (reader) => {
  const { cluster } = await reader.startCluster();
  await reader.upTo('schemas.ts --check');
  expect(await reader.own('cat src/schemas.ts')).toContain('OrdersValueSchema');

  // An empty cluster imports the registry of the first one.
  await reader.startCluster();
  reader.replace('https://registry.example.com', cluster.httpUrl);
  reader.write('secret.txt', 'secret', 0o600);
  await reader.upTo('schema import');

  reader.env.RELEVO_BOOTSTRAP = cluster.bootstrap.join();
  await reader.toTheEnd();
});

async function startWithPostgres(reader: Reader) {
  await reader.startCluster();
  const server = await startPostgres();
  onTestFinished(server.stop);
  reader.install('psql', `exec "${postgresPrograms()}/psql" "$@"`);
  return server;
}
