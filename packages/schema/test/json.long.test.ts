import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { judgePairs, judgePatterns, judgePayloads } from './json-generators.ts';

test('in 500 pairs, ajv accepts every old value after a change that is called compatible', () => {
  const totals = judgePairs(500);
  console.log(totals);
  expect(totals.compatible).toBeGreaterThan(350);
  expect(totals.oldValues).toBeGreaterThan(25_000);
  // For most refusals, a value shows that they were needed.
  expect(totals.refuted / totals.refused).toBeGreaterThan(0.6);
});

test('the check agrees with ajv on whole, cut and damaged payloads of 500 schemas', () => {
  const totals = judgePayloads(500);
  console.log(totals);
  expect(Math.min(totals.accepted, totals.refused)).toBeGreaterThan(4000);
});

test('2,500 patterns match what RegExp matches', () => {
  expect(judgePatterns(2500)).toBeGreaterThan(12_000);
});

function runWorstCases(names: string[] = []) {
  const script = fileURLToPath(new URL('json-worst-cases.mjs', import.meta.url));
  const output = execFileSync(
    process.execPath,
    ['--max-old-space-size=256', '--single-threaded-gc', script, ...names],
    { encoding: 'utf8', timeout: 240_000 },
  );
  console.log(output);
  return output
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
}

const isSlow = ({ ms, limitMs }) => Math.max(...ms) >= limitMs;

test('no schema or payload takes more than about a second of CPU, or a heap of 256 MiB', () => {
  const cases = runWorstCases();
  expect(cases.at(-1)?.name).toBe('random keywords');
  // A shared host adds to the CPU time, so the best of three rounds counts. Each has a new process, with cold caches.
  let slow = cases.filter(isSlow);
  for (let round = 2; round <= 3 && slow.length > 0; round++)
    slow = runWorstCases(slow.map(({ name }) => name)).filter(isSlow);
  expect(slow).toEqual([]);
  expect(
    cases.filter(({ name, messages }) => name.startsWith('ordinary') && messages.length > 0),
  ).toEqual([]);
}, 250_000);
