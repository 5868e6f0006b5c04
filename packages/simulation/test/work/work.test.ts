/** The product does as much work as `counts.txt` says. `RELEVO_REWRITE=1` writes the counts that have moved. */
import { readFileSync, writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { COUNTS, countWork, countsFrom } from './counting.ts';
import type { Count, Counts } from './counting.ts';
import { LOADS } from './loads.ts';
import type { Load } from './loads.ts';

const FILE = new URL('counts.txt', import.meta.url);
const REWRITES = process.env['RELEVO_REWRITE'] === '1';
/** Any seed must give the same counts. */
const SEED = Number(process.env['RELEVO_WORK_SEED'] ?? 1);

/** A count may differ from the file by this share. A rewrite leaves it alone then, so small steps add up to a failure. */
const TOLERANCE = 0.04;
/** It may also differ by this much in a whole load, because a heartbeat can fall on either side of a window's end. */
const strayOf = (count: Count): number => (count.endsWith('bytes') ? 1_000 : 8);

const ADVICE = `The work of the product has changed. If that is a mistake, mend it. If it is wanted, run
  RELEVO_REWRITE=1 npx vitest run packages/simulation/test/work
and say in the commit of counts.txt what the work is for, or what has saved it`;

const table = readTable();

test.each(LOADS)('the work of $name', async (load) => {
  const counted = await countWork(load, SEED);
  const known = table.get(load.name) ?? countsFrom(() => NaN);
  const moved = COUNTS.filter((count) => !isClose(load, count, known[count], counted[count]));
  if (REWRITES) {
    const row = countsFrom((count) => (moved.includes(count) ? counted : known)[count]);
    writeTable(table.set(load.name, row));
    return;
  }
  const lines = moved.map((count) => {
    const [from, to] = [known[count], counted[count]];
    const share = from > 0 ? ` (${to > from ? '+' : ''}${Math.round(100 * (to / from - 1))}%)` : '';
    return `${load.name}: ${count} went from ${print(from)} to ${print(to)}${share}`;
  });
  expect(moved, [...lines, ADVICE].join('\n')).toEqual([]);
});

function isClose({ records }: Load, count: Count, known: number, counted: number): boolean {
  return Math.abs(counted - known) <= Math.max(TOLERANCE * known, strayOf(count) / records);
}

function print(value: number): string {
  return String(value >= 100 ? Math.round(value) : Number(value.toPrecision(3)));
}

function readTable(): Map<string, Counts> {
  const [, ...lines] = readFileSync(FILE, 'utf8').trim().split('\n');
  return new Map(
    lines.map((line) => {
      const [name = '', ...cells] = line.split(/ {2,}/);
      return [name, countsFrom((count) => Number(cells[COUNTS.indexOf(count)]))];
    }),
  );
}

/** Columns have fixed widths, so that a diff shows only the loads that have moved. */
function writeTable(rows: ReadonlyMap<string, Counts>): void {
  const line = (name: string, cell: (count: Count) => string): string =>
    name.padEnd(28) +
    COUNTS.map((count) => `  ${cell(count).padStart(Math.max(6, count.length))}`).join('');
  const lines = LOADS.flatMap(({ name }) => {
    const row = rows.get(name);
    return row === undefined ? [] : [line(name, (count) => print(row[count]))];
  });
  writeFileSync(FILE, `${[line('for each record', (count) => count), ...lines].join('\n')}\n`);
}
