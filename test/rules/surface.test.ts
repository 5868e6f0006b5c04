/**
 * test/rules/surface/entries.txt is a snapshot of the public surface, so that a change to it shows in a diff.
 * `RELEVO_REWRITE=1 npx vitest run test/rules/surface.test.ts` writes it again.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { callEntries } from './surface/calls.ts';
import { compiledEntries } from './surface/compiled.ts';
import {
  commandEntries,
  protoEntries,
  recordEntries,
  routeEntries,
  settingEntries,
} from './surface/loaded.ts';
import { readWorkspace } from './tidy-rules.ts';

const root = resolve(import.meta.dirname, '..', '..');
const LIST = join(root, 'test/rules/surface/entries.txt');
const files = readWorkspace(root);
const productSources = [...files].flatMap(([path, text]) =>
  /^packages\/(base|domain|node|services|groups|transactions|queues|mqtt|kafka-server|http-server|server|mirrors|replicas|quorum|runtime|client|streams)\/src\/.*\.ts$/.test(
    path,
  )
    ? text
    : [],
);

/** From the source, because a broker creates many metrics only when it first needs them. */
const metricEntries = (): string[] =>
  productSources.flatMap((text) =>
    [...text.matchAll(/'(relevo_\w+)'/g)].map(([, name]) => `metric ${name}`),
  );

function packageEntries(): string[] {
  const { bin, exports } = JSON.parse(files.get('package.json') ?? '') as Record<string, object>;
  return Object.keys({ ...bin, ...exports }).map((name) => `package ${name}`);
}

let listed = readFileSync(LIST, 'utf8').split('\n').filter(Boolean);
let found: ReadonlySet<string>;

beforeAll(async () => {
  found = new Set([
    ...packageEntries(),
    ...compiledEntries(root),
    ...recordEntries(),
    ...(await commandEntries()),
    ...settingEntries(listed),
    ...protoEntries(),
    ...callEntries(),
    ...metricEntries(),
    ...(await routeEntries()),
  ]);
  if (process.env['RELEVO_REWRITE'] !== '1') return;
  listed = [...found].toSorted();
  writeFileSync(LIST, `${listed.join('\n')}\n`);
});

test('nothing was removed or changed', () => {
  const lost = listed.filter((entry) => !found.has(entry));
  const advice =
    'programs may use these: if users gain by the break, give its upgrade step in CHANGELOG.md, ' +
    'and run this with RELEVO_REWRITE=1';
  expect(lost, advice).toEqual([]);
});

test('all that is new is in the list', () => {
  const known = new Set(listed);
  const added = [...found].filter((entry) => !known.has(entry));
  expect(added, 'RELEVO_REWRITE=1 adds these').toEqual([]);
});

test('no name of a metric is put together, which would hide it from the list', () => {
  expect(productSources.flatMap((text) => text.match(/`relevo_\w*\$\{/g) ?? [])).toEqual([]);
});
