/** The input of `streams-app.mjs`, and a plain model of its results. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { serializers, type Relevo } from '@relevo/client';
import { atExit } from '../lib/at-exit.ts';
import { until } from '../lib/wait.ts';

export const APP = join(import.meta.dirname, 'streams-app.mjs');
const MINUTE = 60_000;
const START = Date.UTC(2023, 10, 14);
const CUSTOMERS = 7;
export const ORDERS = Array.from({ length: 1_500 }, (_, number) => ({
  partition: number % 3,
  timestamp: START + number * 1_000,
  value: { number, customer: number % CUSTOMERS },
}));
/** These only move time, so that all windows close. */
export const ENDS = [0, 1, 2].map((partition) => ({
  partition,
  timestamp: START + 40 * MINUTE,
  value: {},
}));
const json = { value: serializers.json() };
const countryOf = (customer) => `country-${customer % 3}`;

export function expectedResults(): string[] {
  const sums = new Map();
  const results: string[] = [];
  for (const { timestamp, value } of ORDERS) {
    const { number, customer } = value;
    const window = `sum ${countryOf(customer)} ${timestamp - (timestamp % MINUTE)}`;
    sums.set(window, (sums.get(window) ?? 0) + number);
    results.push(reminderOf(number));
    if (number % 2 === 0)
      results.push(`pair ${number} ${ORDERS[number + CUSTOMERS]?.value.number}`);
  }
  return [...results, ...[...sums].map((entry) => entry.join(' '))];
}

const reminderOf = (number) =>
  `reminder ${number % CUSTOMERS} ${ORDERS[number].timestamp + 90_000}`;

/** Creates the topics of the application `id`. */
export async function createShop(relevo: Relevo, id: string): Promise<void> {
  for (const name of ['orders', 'customers', 'results'])
    await relevo.admin.createTopic({ topic: `${id}-${name}`, partitions: 3 });
  const topic = `${id}-customers`;
  await relevo.producer(json).send(
    Array.from({ length: CUSTOMERS }, (_, key) => ({
      topic,
      key: `${key}`,
      value: countryOf(key),
    })),
  );
}

/** Writes the orders of the application `id`, and collects its results. */
export function openShop(relevo: Relevo, id: string) {
  const results: string[] = [];
  const consumer = relevo.consumer({ topics: [`${id}-results`], from: 'earliest', ...json });
  const reading = (async () => {
    for await (const { value } of consumer) results.push(value);
  })();
  return {
    results,
    order: (records) =>
      relevo.producer(json).send(records.map((record) => ({ topic: `${id}-orders`, ...record }))),
    hasReached: (number) => until(`order ${number}`, () => results.includes(reminderOf(number))),
    close: () => consumer.close().then(() => reading),
  };
}

/** Runs a program with Node.js, and keeps what it prints. */
export function runNode(args: readonly string[]) {
  const child = spawn(process.execPath, args);
  const forget = atExit(() => child.kill('SIGKILL'));
  const running = { child, log: '', exited: once(child, 'exit').finally(forget) };
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (data) => (running.log += data));
  return running;
}

export async function startApp(program: string, settings: object) {
  const app = runNode([program, JSON.stringify(settings)]);
  await until('the instance', () => /^ready$/m.test(app.log), { state: () => app.log });
  return app;
}
