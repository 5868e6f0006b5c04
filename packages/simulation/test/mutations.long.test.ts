/**
 * Every mutation in MUTATIONS.md is caught. If a change of timing has made the seed of a row useless,
 * other seeds are tried. `npm run simulate -- --repin` writes them into the table.
 */
import { readFileSync } from 'node:fs';
import { runJob } from '@relevo/simulation/tools/job';
import { SEEDS_MAX, catchingSeed, mutationRows } from '@relevo/simulation/tools/mutation-table';
import { describe, expect, test } from 'vitest';

const SEARCH_MS = 300_000;
const rows = mutationRows(readFileSync(new URL('../MUTATIONS.md', import.meta.url), 'utf8'));

describe('known bugs are caught', () => {
  test.each(rows.map((row) => [row.mutation, row] as const))(
    '%s',
    async (mutation, row) => {
      const seed = await catchingSeed(row, runJob);
      expect(seed).toBeLessThanOrEqual(SEEDS_MAX);
      if (seed !== row.seed)
        console.warn(`${mutation}: caught by seed ${seed}, not by ${row.seed}`);
    },
    SEARCH_MS,
  );
});
