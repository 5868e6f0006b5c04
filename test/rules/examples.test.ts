/**
 * The TypeScript examples in users' pages compile against the built packages. Each block is a module of its own. One that imports
 * nothing from Relevo is an excerpt, and gets the usual imports. `CONTEXT` declares the reader's own code.
 */
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { ROOT } from '../lib/paths.ts';
import { inUsersProject } from './compiler.ts';
import { CODE_BLOCK, USERS_PAGE, lineAt, readPages } from './pages.ts';

const CONTEXT = `
import type { GroupConsumer, Producer, Queue, Relevo, DefaultData, DefaultInput } from 'relevo/client';
import type { StoredTable, Stream, StreamsApp } from 'relevo/streams';
declare global {
  type OrderId = string & { brand: 'order' };
  type CustomerId = string & { brand: 'customer' };
  interface Order { customer: CustomerId; product: string; tenant: string; total: number; paidAt: number; url: string }
  interface Payment { cents: number }
  interface Invoice { cents: number }
  interface Customer { email: string }
  interface Product { price: number }
  class Decimal { constructor(value: string | number); plus(other: Decimal): Decimal }

  const relevo: Relevo;
  const producer: Producer<DefaultInput, DefaultInput>;
  const consumer: GroupConsumer<DefaultData, Order | null>;
  const queue: Queue<DefaultData, { to: string } | null>;
  const app: StreamsApp;
  const orders: Stream<Order, OrderId>;
  const readings: Stream<number, string>;
  const events: Stream<{ cents: number }, string>;
  const balances: StoredTable<number, string>;
  const password: string;
  const server: import('node:http').Server;

  function bill(order: Order, options?: { signal: AbortSignal }): Promise<void>;
  function invoiceFor(order: Order): Promise<Invoice>;
  function sendEmail(mail: { to: string } | null): Promise<{ messageId: string }>;
  function sumOf(records: readonly object[]): string;
  function isValid(value: DefaultData): boolean;
  function trySending(value: DefaultData): Promise<boolean>;
  function buildApp(): StreamsApp;
}`;
/** NestJS is no dependency of the workspace. test/interop/migration-guides.long.test.ts compiles with its real types. */
const UNTYPED = "declare module '@nestjs/*'; declare module 'rxjs';";
const USUAL_IMPORTS = `
import { Relevo, RelevoError, serializers, stringHeaders } from 'relevo/client';
import { bigintJson, hopping, session, streams, tumbling, within } from 'relevo/streams';
import { startCluster } from 'relevo/testing';`;

/** These show that the types are real and strict, and that a whole program gets no imports. */
const MISTAKES = [
  "relevo.consumer({ groupId: 'billing', topics: ['orders'] });",
  'for await (const { value } of consumer) await bill(value);',
  'orders.map((order) => order.totl);',
  "import { Relevo } from 'relevo/client'; serializers.json();",
  'const = 1;',
];

const blocks = [...readPages()]
  .filter(([path]) => USERS_PAGE.test(path))
  .flatMap(([path, page]) =>
    [...page.matchAll(CODE_BLOCK)].map(({ groups, index }) => ({
      path,
      line: lineAt(page, index),
      ...groups,
    })),
  );
const examples = blocks.filter(({ language }) => /^(?:m?ts|typescript)$/.test(language));
const context = { path: 'CONTEXT', line: 0, code: CONTEXT };
const mistakes = MISTAKES.map((code) => ({ path: 'mistake', line: 0, code }));
const errors = new Map<object, string[]>();

beforeAll(() => {
  const all = [context, ...examples, ...mistakes];
  const file = (index: number): string => join(ROOT, `example-${index}.mts`);
  const sources = all.map(
    ({ code }, index) =>
      [file(index), code.includes("'relevo/") ? code : code + USUAL_IMPORTS] as const,
  );
  inUsersProject(new Map(sources).set(join(ROOT, 'untyped.d.ts'), UNTYPED), ({ program }) => {
    expect(program.getProgramDiagnostics()).toEqual([]);
    for (const [index, example] of all.entries()) {
      const { path, line, code } = example;
      const found = [
        ...program.getSyntacticDiagnostics(file(index)),
        ...program.getSemanticDiagnostics(file(index)),
      ];
      errors.set(
        example,
        found.map(({ pos, text }) => `${path}:${line + lineAt(code, pos)}: ${text}`),
      );
    }
  });
});

test('every example compiles', () => {
  expect(examples.length).toBeGreaterThan(20);
  expect([context, ...examples].flatMap((example) => errors.get(example))).toEqual([]);
});

test.each(mistakes)('$code does not compile', (mistake) => {
  expect(errors.get(mistake)?.length).toBeGreaterThan(0);
});

test('examples import relevo/…, not the packages of the workspace', () => {
  const scoped = blocks.filter(({ code }) => code.includes("'@relevo/"));
  expect(scoped.map(({ path, line }) => `${path}:${line}`)).toEqual([]);
});
