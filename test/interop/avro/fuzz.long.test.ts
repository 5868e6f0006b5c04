import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, test } from 'vitest';

test('no Avro schema or payload crashes a call, stalls it, or takes 384 MiB of heap', () => {
  const args = [
    '--max-old-space-size=384',
    '--single-threaded-gc',
    '--import',
    'tsx',
    join(import.meta.dirname, 'fuzz.ts'),
  ];
  const output = execFileSync(process.execPath, args, { encoding: 'utf8', timeout: 240_000 });
  console.log(output);
  const { slowestMs, jsonParseMs, counts } = JSON.parse(output);
  // The limit is a second, and grows on a machine that is slow or busy.
  const limitMs = Math.max(1000, 4 * jsonParseMs);
  expect(Math.max(...Object.values<number>(slowestMs))).toBeLessThan(limitMs);
  expect(Math.min(...Object.values<number>(counts))).toBeGreaterThan(1000);
}, 250_000);
