import { spawnSync } from 'node:child_process';
import { HeapGrowthTuner } from '@relevo/runtime/heap-growth-tuner';
import { expect, test } from 'vitest';

function heap() {
  const growth = new HeapGrowthTuner();
  let nowMs = 0;
  return (everyMs: number, liveMib: number[]) =>
    liveMib.map((mib) => growth.afterFullGc((nowMs += everyMs), mib * 2 ** 20)).at(-1);
}
const times = (count: number, mib: number): number[] => Array.from({ length: count }, () => mib);

test('the heap may grow far for a minute after a few collections in a row', () => {
  const after = heap();
  expect(after(5_000, times(20, 40))).toBe(35);
  expect(after(200, times(4, 40))).toBe(300);
  expect(after(2_000, times(25, 40))).toBe(300);
  expect(after(2_000, times(15, 40))).toBe(35);
});

test('the heap may grow far while state is loaded, but that does not make a broker busy', () => {
  const after = heap();
  expect(after(100, [10, 14, 19, 26, 35, 47])).toBe(300);
  expect(after(100, [47])).toBe(35);
});

test('a large heap does not grow fourfold', () => {
  expect(heap()(200, times(12, 160))).toBe(100);
  expect(heap()(200, times(12, 800))).toBe(35);
});

test('the young generation stays small beside a small heap, and V8 knows all flags', () => {
  const program = `
    import { setImmediate as nextTurn } from 'node:timers/promises';
    import { getHeapSpaceStatistics } from 'node:v8';
    import { adaptHeapGrowth } from '@relevo/runtime/heap-growth-tuner';
    adaptHeapGrowth();
    const numbers = Array.from({ length: 1000 }, () => 0);
    const recent = [];
    for (let count = 0; count < 3e4; count++) {
      recent[count % 2000] = numbers.slice();
      if (count % 50 === 0) await nextTurn();
    }
    console.log(getHeapSpaceStatistics().find((one) => one.space_name === 'new_space').space_size);`;
  const { stdout, stderr } = spawnSync(
    process.execPath,
    ['--max-old-space-size=96', '--input-type=module', '--eval', program],
    { cwd: import.meta.dirname, encoding: 'utf8' },
  );
  expect(stderr).toBe('');
  expect(Number.parseInt(stdout, 10) / 2 ** 20).toBeLessThanOrEqual(32);
});
