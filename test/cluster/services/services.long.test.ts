/**
 * Three services that use only what the manual shows run through a rolling restart of brokers with default timeouts.
 *
 *     api.mjs ─► PostgreSQL's outbox ─► relevo connect ─► outbox.event.order ─► worker.mjs ─► PDF files
 *     api.mjs ─► views
 *     function.mjs, bundled ─► payments ─► api.mjs ─► PostgreSQL's orders
 */
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Relevo, serializers } from '@relevo/client';
import { build } from 'esbuild';
import { afterAll, beforeAll, expect, onTestFailed, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { ROOT } from '../../lib/paths.ts';
import { freePorts } from '../../lib/ports.ts';
import { startPostgres } from '../../lib/servers/postgres.ts';
import { pause, until } from '../../lib/wait.ts';

interface Order {
  readonly id: number;
  readonly customer: string;
  readonly renderMs: number;
}

const EVENTS = 'outbox.event.order';
const KUBERNETES_GRACE_MS = 30_000;
/** Longer than a broker waits for the answer to a ping. */
const LONG_BLOCK_MS = 20_000;
const ORDER_EVERY_MS = 100;
const CUSTOMERS = Array.from({ length: 11 }, (_, index) => `customer-${index}`);

let cluster: TestCluster;
let postgres: Awaited<ReturnType<typeof startPostgres>>;
let relevo: Relevo;
let apiPort: number;
let workerPort: number;
const programs: LineProcess[] = [];
const log: string[] = [];
const orders: Order[] = [];
/** These are placed next. */
const largeOrders: Partial<Order>[] = [];
/** What the workers have printed about each order, such as "started accepted". */
const histories = new Map<number, string>();

const pathOf = (name: string): string => join(cluster.directory, name);
const sourceOf = (name: string): string => join(import.meta.dirname, `${name}.mjs`);
const note = (text: string): void => void log.push(`${new Date().toISOString()} ${text.trim()}`);
const historyOf = ({ id }: Order): string => histories.get(id) ?? '';

// The services import `relevo/client`, which is the package that users install from git.
beforeAll(
  () => promisify(execFile)(process.execPath, [join(ROOT, 'scripts/pack.mjs'), '--folders']),
  300_000,
);

beforeAll(async () => {
  [cluster, postgres] = await Promise.all([TestCluster.start(), startPostgres()]);
  [apiPort = 0, workerPort = 0] = await freePorts(2);
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'error' });
  for (const topic of [EVENTS, 'views', 'payments', 'invoices-failed'])
    await relevo.admin.createTopic({ topic, partitions: 3 });
  await postgres.query(`
    CREATE TABLE orders (id integer PRIMARY KEY, paid boolean);
    CREATE TABLE outbox (id uuid PRIMARY KEY, aggregatetype text, aggregateid text, type text, payload jsonb)`);
  const source = { kind: 'postgres', url: postgres.url, outboxTable: 'outbox' };
  writeFileSync(pathOf('outbox.yaml'), JSON.stringify({ name: 'shop-events', source }));
  mkdirSync(pathOf('invoices'));
  // The cluster's folder is outside the workspace, so the bundle finds no node_modules.
  await build({
    entryPoints: [sourceOf('function')],
    bundle: true,
    platform: 'node',
    format: 'esm',
    outfile: pathOf('function.mjs'),
  });
});

afterAll(async () => {
  for (const program of programs) program.signal('SIGKILL');
  await relevo?.close({ timeoutMs: 1000 });
  postgres?.stop();
  await cluster?.destroy();
});

test('the outputs of an API, a worker and a function are exact after a rolling restart', async () => {
  onTestFailed(() => console.log(log.join('\n')));
  const brokers = cluster.bootstrap.join(',');
  const outbox = command('connect', 'run', pathOf('outbox.yaml'));
  const api = start('api', [sourceOf('api'), brokers, String(apiPort), postgres.url]);
  const busyFunction = start('function', [pathOf('function.mjs'), brokers]);
  const idleFunction = start('idle function', [pathOf('function.mjs'), brokers]);
  let worker = startWorker();
  await untilReady();
  await until('the source to run', () => log.some((line) => line.includes('shop-events: running')));
  for (const customer of CUSTOMERS) await buy(idleFunction, { customer });

  const shop = { isOpen: true };
  const sell = async (): Promise<void> => {
    while (shop.isOpen) {
      await buy(busyFunction, largeOrders.shift());
      await pause(ORDER_EVERY_MS);
    }
  };
  const operate = async (): Promise<void> => {
    // While leaders stay, neither a long block nor a SIGTERM during it repeats the job.
    const large = await blockWorker(1, LONG_BLOCK_MS);
    await shutDown(worker);
    expect(historyOf(large)).toBe('started accepted');
    worker = startWorker();
    await untilReady();
    await restartBrokers();
  };
  await Promise.all([sell(), operate()].map((work) => work.finally(() => (shop.isOpen = false))));
  // Every broker has restarted since this instance was frozen.
  for (const customer of CUSTOMERS) await buy(idleFunction, { customer });

  await untilAllIsDone();
  await untilReady();
  await Promise.all([api, worker, busyFunction, idleFunction, outbox].map(shutDown));
  await expectExactOutputs();
}, 420_000);

/** Each broker stops while the worker is blocked by one of its jobs. */
async function restartBrokers(): Promise<void> {
  for (const broker of cluster.brokers) {
    await untilCanStop(broker.id);
    await blockWorker(broker.id, broker.id === 2 ? LONG_BLOCK_MS : 2000);
    note(`restarting broker ${broker.id}`);
    expect(await broker.stop()).toBe(0);
    broker.start();
    await probe(workerPort, '/livez');
  }
  await untilCanStop(1);
}

/** Resolves when the worker has started a large invoice, from a partition that this broker leads. */
async function blockWorker(brokerId: number, renderMs: number): Promise<Order> {
  const customer = await until(
    `broker ${brokerId} to lead a customer's partition`,
    async () => {
      const { partitions } = await relevo.admin.describeTopic(EVENTS);
      const events = await read(EVENTS);
      return events.find(({ partition }) => partitions[partition]?.leader === brokerId)?.value
        ?.customer;
    },
    { everyMs: 500 },
  );
  const first = orders.length;
  largeOrders.push({ customer, renderMs });
  return until('the worker to start the large invoice', () =>
    orders.slice(first).find((order) => order.renderMs === renderMs && historyOf(order) !== ''),
  );
}

async function untilAllIsDone(): Promise<void> {
  await until('all invoices', () => orders.every((order) => historyOf(order) !== ''));
  for (const { topic, partition, offset } of await read(EVENTS)) {
    const job = { topic, partition, offset };
    const { state } = await relevo.admin.queues.waitForJob('invoices', job, { timeoutMs: 60_000 });
    expect(state).toBe('done');
  }
  await until('all payments', async () => {
    const paid = await postgres.query('SELECT FROM orders WHERE paid');
    return paid.length === orders.length;
  });
}

async function expectExactOutputs(): Promise<void> {
  // The sort is stable, so each customer's records must be in order.
  const byCustomer = (all: (Order | null)[]) =>
    all.toSorted((a, b) => String(a?.customer).localeCompare(String(b?.customer)));
  for (const topic of [EVENTS, 'views', 'payments']) {
    const values = (await read(topic)).map(({ value }) => value);
    expect(byCustomer(values), topic).toEqual(byCustomer(orders));
  }
  expect(await read('invoices-failed')).toEqual([]);
  const files = readdirSync(pathOf('invoices'));
  expect(files.toSorted()).toEqual(orders.map(({ id }) => `${id}.pdf`).toSorted());
  for (const order of orders) {
    const pdf = readFileSync(pathOf(`invoices/${order.id}.pdf`), 'latin1');
    expect(pdf).toContain(`(Invoice ${order.id} for ${order.customer})`);
    // A new leader may repeat the work, or the answer to an accept may be lost. But an accept is final.
    expect(historyOf(order), `order ${order.id}`).toMatch(/accepted|unknown/);
    expect(historyOf(order), `order ${order.id}`).not.toMatch(/accepted.*(started|accepted)/);
  }
}

/** A customer looks, orders and pays. No request is retried, so none may fail. */
async function buy(payments: LineProcess, wish: Partial<Order> = {}): Promise<void> {
  const order = {
    id: orders.length,
    customer: `customer-${orders.length % CUSTOMERS.length}`,
    renderMs: 20,
    ...wish,
  };
  const body = JSON.stringify(order);
  orders.push(order);
  const post = async (path: string, status: number): Promise<void> => {
    const response = await fetch(`http://127.0.0.1:${apiPort}${path}`, { method: 'POST', body });
    expect(response.status, await response.text()).toBe(status);
  };
  const pay = async (): Promise<void> => {
    // A platform freezes a function between its calls.
    payments.signal('SIGCONT');
    expect(await payments.ask(body)).toBe('recorded');
    payments.signal('SIGSTOP');
  };
  await post('/orders', 201);
  // The second click is rolled back, and its event with it.
  if (order.id % 10 === 0) await post('/orders', 409);
  await Promise.all([post('/views', 201), pay(), probe(apiPort, '/livez')]);
}

function start(name: string, args: string[], onLine?: (line: string) => void): LineProcess {
  const onErrors = (text: string): void => note(`${name}: ${text}`);
  const options = { cwd: cluster.directory, onErrors, onLine: onLine ?? onErrors };
  const program = new LineProcess(process.execPath, args, options);
  programs.push(program);
  return program;
}

function startWorker(): LineProcess {
  const args = [cluster.bootstrap.join(','), String(workerPort), pathOf('invoices')];
  return start('worker', [sourceOf('worker'), ...args], (line) => {
    const [id, event] = line.split(' ');
    histories.set(Number(id), `${histories.get(Number(id)) ?? ''} ${event}`.trim());
  });
}

function command(...args: string[]): LineProcess {
  return start('relevo', [cluster.cli, ...args, '--bootstrap', cluster.bootstrap.join(',')]);
}

async function untilCanStop(id: number): Promise<void> {
  const program = command('cluster', 'can-stop', String(id), '--wait');
  await program.ended();
  expect(program.exitCode).toBe(0);
}

/** The services never call `process.exit`, so the SDK must leave nothing open. */
async function shutDown(program: LineProcess): Promise<void> {
  program.signal('SIGCONT');
  program.signal('SIGTERM');
  await until('the exit', () => program.exitCode !== null, { deadlineMs: KUBERNETES_GRACE_MS });
  await program.ended();
  expect(program.exitCode).toBe(0);
}

/** Like the kubelet, this uses a new connection each time. */
async function probe(port: number, path: string): Promise<true> {
  const response = await fetch(`http://127.0.0.1:${port}${path}`, {
    headers: { connection: 'close' },
  });
  expect(response.status, await response.text()).toBe(200);
  return true;
}

async function untilReady(): Promise<void> {
  for (const port of [apiPort, workerPort])
    await until('a service to be ready', () => probe(port, '/readyz'), { everyMs: 200 });
}

async function read(topic: string) {
  const ends = await relevo.admin.listOffsets({ topic });
  const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
  const value = serializers.json<Order>();
  const records = [];
  for await (const record of relevo.consumer({ partitions, from: 'earliest', value }))
    records.push(record);
  return records;
}
