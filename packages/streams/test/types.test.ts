/** The compiler checks this file: the last test runs it. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { serializers, stringHeaders } from '@relevo/client';
import { session, streams, tumbling, within } from '@relevo/streams';
import type { SinkOptions, Stream, Table, Windowed } from '@relevo/streams';
import { expect, expectTypeOf, test } from 'vitest';

type OrderId = `order-${string}`;
type CustomerId = `customer-${string}`;
interface Order {
  customer: CustomerId;
  cents: number;
}

declare function typesOf<Value, Key extends string | null>(
  stream: Stream<Value, Key>,
): [Value, Key];
declare const orders: Stream<Order, OrderId | null>;
declare const payments: Stream<number, OrderId | null>;
declare const names: Table<string, CustomerId>;
declare const states: Table<boolean, OrderId>;
declare const forNames: SinkOptions<string, CustomerId>;
const both = <Left, Right>(left: Left, right: Right): [Left, Right] => [left, right];

/** @public Only compiled. */
export function typesFlow(): void {
  const app = streams({ id: 'shop' });
  const byCustomer = orders.keyBy((order) => order.customer);
  const totals = byCustomer.mapAsync(async (order) => order.cents).groupByKey();
  expectTypeOf(typesOf(app.stream<Order>('in', { tombstones: true }))).toEqualTypeOf<
    [Order | null, string | null]
  >();
  expectTypeOf(typesOf(byCustomer.join(names, both))).toEqualTypeOf<
    [[Order, string], CustomerId]
  >();
  expectTypeOf(typesOf(byCustomer.leftJoin(names, both))).toEqualTypeOf<
    [[Order, string | undefined], CustomerId]
  >();
  expectTypeOf(typesOf(orders.join('j', payments, within('1m', { grace: 0 }), both))).toEqualTypeOf<
    [[Order, number], OrderId]
  >();
  expectTypeOf(
    typesOf(orders.outerJoin('j', payments, within('1m', { grace: 0 }), both)),
  ).toEqualTypeOf<[[Order | undefined, number | undefined], OrderId | null]>();
  expectTypeOf(typesOf(totals.count('n').leftJoin(names, both).toStream())).toEqualTypeOf<
    [[number, string | undefined] | null, CustomerId]
  >();
  expectTypeOf(
    typesOf(totals.window(tumbling('1m', { grace: 0 })).reduce('most', Math.max)),
  ).toEqualTypeOf<[Windowed<number, CustomerId>, CustomerId]>();
  expectTypeOf(typesOf(names.toStream().filter((name) => name !== null))).toEqualTypeOf<
    [string, CustomerId]
  >();
  expectTypeOf(app.store(totals.count('n')).get('customer-1')).toEqualTypeOf<
    Promise<number | undefined>
  >();
}

/** @public Only compiled. */
export function optionsAreTyped(): void {
  const app = streams({
    id: 'shop',
    onError: (_, { step }) => (step === 'read' ? 'skip' : 'stop'),
  });
  const global = app.globalTable<string, CustomerId>('names');
  expectTypeOf(typesOf(orders.leftJoin(global, (order) => order.customer, both))).toEqualTypeOf<
    [[Order, string | undefined], OrderId | null]
  >();
  expectTypeOf(typesOf(names.toStream().join(global, (_, name) => name))).toEqualTypeOf<
    [string, CustomerId]
  >();
  expectTypeOf(app.store(global).get('customer-1')).toEqualTypeOf<Promise<string | undefined>>();
  const awaited = app.stream('in', {
    value: { deserialize: async (bytes: Buffer) => bytes.length },
  });
  expectTypeOf(typesOf(awaited)).toEqualTypeOf<[number, string | null]>();
  expectTypeOf(typesOf(app.stream('in', { value: serializers.json<Order>() }))).toEqualTypeOf<
    [Order, string | null]
  >();
  const sums = awaited
    .storedAs(serializers.double)
    .groupByKey()
    .window(tumbling('1m', { grace: 0 }))
    .aggregate('sums', {
      initial: () => 0,
      add: (sum, n) => sum + n,
      storedAs: serializers.double,
    });
  expectTypeOf(app.store(sums).range('k', { from: new Date() })).toEqualTypeOf<
    Promise<Windowed<number>[]>
  >();
  orders
    .peek(console.log)
    .mapAsync((order, { signal }) => fetch(order.customer, { signal }), { timeout: '1s' })
    .to('out', {
      value: { serialize: (response) => response.text() },
      headers: (response, record) => ({ ...stringHeaders(record), url: response.url }),
    });
  names.to('out', forNames);
  // @ts-expect-error -- the row may be deleted
  names.to('out', { timestamp: (name) => name.length });
  // @ts-expect-error -- the table has other keys
  orders.join(global, (_, { key }) => key, both);
  // @ts-expect-error -- the table has other keys
  orders.join(global, both);
  // @ts-expect-error -- an order is no number
  orders.storedAs(serializers.double);
}

/** @public Only compiled. */
export function mistakes(): void {
  // @ts-expect-error -- the table has other keys
  orders.join(names, both);
  // @ts-expect-error -- the stream has other keys
  orders.outerJoin('j', names.toStream(), within('1m', { grace: 0 }), both);
  // @ts-expect-error -- the stream has other keys
  orders.leftJoin('j', names.toStream(), within('1m', { grace: 0 }), both);
  // @ts-expect-error -- the tables have different keys
  states.join(names, both);
  // @ts-expect-error -- two streams need a window
  orders.join(payments, both);
  // @ts-expect-error -- this is no window for a join
  orders.join('j', payments, tumbling('1m', { grace: 0 }), both);
  // @ts-expect-error -- a table is not joined with a stream
  states.join(orders, both);
  // @ts-expect-error -- the row may be missing
  orders.leftJoin(states, (_, state: boolean) => state);
  const sessions = orders.groupByKey().window(session('1m', { grace: 0 }));
  // @ts-expect-error -- sessions need merge
  sessions.aggregate('s', { initial: () => 0, add: (sum) => sum });
  // @ts-expect-error -- a promise is no answer
  orders.filter(async () => true);
  // @ts-expect-error -- an object is no key
  orders.groupBy((order) => order);
  // @ts-expect-error -- a window needs a grace
  tumbling('1m');
  // @ts-expect-error -- and so does a join
  within('1m', { late: 'late' });
  // @ts-expect-error -- there is no such unit
  tumbling('1 minute', { grace: 0 });
}

test('types flow through a chain, and a wrong join does not compile', () => {
  const tsc = join(import.meta.dirname, '../../../node_modules/typescript/bin/tsc');
  const options = '--ignoreConfig --noEmit --strict --skipLibCheck --module nodenext --types node';
  const { status, stdout } = spawnSync(
    process.execPath,
    [tsc, ...options.split(' '), import.meta.filename],
    { encoding: 'utf8' },
  );
  expect({ status, stdout }).toEqual({ status: 0, stdout: '' });
}, 60_000);
