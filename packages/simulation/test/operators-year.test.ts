import { expect, test } from 'vitest';
import { runYear } from './operators-year/run.ts';

test("a few operators' years reach restores, losses and erasures", async () => {
  const reached = {};
  for (const seed of [1, 2, 3, 4]) Object.assign(reached, await runYear(seed));
  expect(Object.keys(reached)).toEqual(
    expect.arrayContaining([
      'clusters restored',
      'topics restored',
      'only copies given up',
      'erasure checked everywhere',
    ]),
  );
});
