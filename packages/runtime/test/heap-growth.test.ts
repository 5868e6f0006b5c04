import { HeapGrowth } from '@relevo/runtime/heap-growth';
import { expect, test } from 'vitest';

test('the heap may grow far for a minute after many collections', () => {
  const growth = new HeapGrowth();
  let nowMs = 0;
  const after = (collections: number, everyMs: number): number | undefined =>
    Array.from({ length: collections }, () => growth.collected((nowMs += everyMs))).at(-1);
  expect(after(6, 100)).toBe(35);
  expect(after(20, 5_000)).toBe(35);
  expect(after(12, 200)).toBe(300);
  expect(after(25, 2_000)).toBe(300);
  expect(after(15, 2_000)).toBe(35);
});
