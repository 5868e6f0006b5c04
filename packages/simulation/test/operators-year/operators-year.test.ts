import { expect, test } from 'vitest';
import { runYear } from './run.ts';

test("a few operators' years reach restores, losses and erasures", async () => {
  const missing = new Set([
    'clusters restored',
    'topics restored',
    'only copies given up',
    'erasure checked everywhere',
  ]);
  for (let seed = 1; seed <= 20 && missing.size > 0; seed++)
    for (const state of Object.keys(await runYear(seed))) missing.delete(state);
  expect([...missing]).toEqual([]);
});

test.each([
  ['a lost producer snapshot spoils no later point', 10_015],
  ['an erasure warns of a topic that only a pinned point has', 10_099],
  ['a topic is restored through the published copy of a damaged head', 10_208],
  ['a topic is erased from an object with a damaged directory', 10_239],
  ['a trimmed range leaves the store when the rest of it is deleted', 30_191],
])('%s', async (_, seed) => {
  expect((await runYear(seed))['points intact']).toBeGreaterThan(0);
});
