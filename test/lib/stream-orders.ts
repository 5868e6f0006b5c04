/** Orders that are joined with their customers behind a repartition topic. Each order says which version it must meet. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { serializers } from '@relevo/client';
import type { Relevo, Serializer } from '@relevo/client';
import { LineProcess } from './line-process.ts';
import { ROOT } from './paths.ts';
import { pause } from './wait.ts';

export const json: { readonly value: Serializer<unknown, unknown> } = { value: serializers.json() };
const CUSTOMERS = 10;
const START_MS = Date.now() - 86_400_000;

/** An instance in its own process, with the library of this checkout. */
export function startInstance(
  id: string,
  brokers: readonly string[],
  checkout: string = ROOT,
): LineProcess {
  // A program that is given as text finds its packages from the working directory.
  const program = readFileSync(join(import.meta.dirname, 'stream-orders-app.mjs'), 'utf8');
  const args = ['--input-type=module', '--eval', program, 'app', id, brokers.join()];
  return new LineProcess(process.execPath, args, { cwd: checkout });
}

/** With `everyMs`, the records come one by one, with the clock's time. Among ten positions, three change a customer, and seven are orders. */
export async function writeOrders(
  relevo: Relevo,
  id: string,
  from: number,
  to: number,
  { padding = '', everyMs }: { readonly padding?: string; readonly everyMs?: number } = {},
): Promise<void> {
  for (const name of ['orders', 'customers', 'out'])
    await relevo.admin.createTopic({ topic: `${id}-${name}`, partitions: 3, ifNotExists: true });
  const versions = new Map<string, number>();
  const records = Array.from({ length: to }, (_, at) => {
    const customer = `c${((at * 7_919) % 101) % CUSTOMERS}`;
    const timestamp = START_MS + at;
    if (at % 10 < 3) {
      versions.set(customer, at);
      return { topic: `${id}-customers`, key: customer, value: at, timestamp };
    }
    const value = { at, customer, wanted: versions.get(customer) ?? -1, padding };
    return { topic: `${id}-orders`, key: `o${at}`, value, timestamp };
  });
  const producer = relevo.producer(json);
  if (everyMs === undefined) {
    for (let at = from; at < to; at += 1_000) await producer.send(records.slice(at, at + 1_000));
  } else {
    for (const record of records.slice(from)) {
      await producer.send({ ...record, timestamp: Date.now() });
      await pause(everyMs);
    }
  }
  await producer.close();
}

/** Waits until this many different orders have a result. */
export async function readResults(
  relevo: Relevo,
  id: string,
  count: number,
  onResult?: (delayMs: number) => void,
): Promise<{ wrong: number; repeated: number }> {
  const seen = new Set<number>();
  const found = { wrong: 0, repeated: 0 };
  for await (const { value, timestamp } of relevo.consumer({
    topics: [`${id}-out`],
    from: 'earliest',
    value: serializers.json<{ at: number; isRight: boolean }>(),
  })) {
    if (value === null) continue;
    onResult?.(Date.now() - timestamp);
    found.wrong += Number(!value.isRight);
    found.repeated += Number(seen.has(value.at));
    if (seen.add(value.at).size === count) break;
  }
  return found;
}
