import { expect, test } from 'vitest';
import { resolveConfig } from '@relevo/node/config/node-config';

const MIB = 1024 * 1024;
const file = {
  'cluster.id': 'test',
  'node.id': 1,
  'log.dir': 'data',
  'listener.grpc': '127.0.0.1:9093',
  'controller.quorum.voters': '1@127.0.0.1:9093',
};
const KEYS = [
  'fetch.memory.max.bytes',
  'archive.cache.bytes',
  'log.cleaner.dedupe.buffer.size',
  'log.young.bytes.max',
] as const;

test.each([
  [Infinity, [384, 64, 32, 32]],
  [1024, [384, 64, 32, 32]],
  [512, [148, 25, 13, 13]],
  [256, [30, 5, 3, 3]],
  [64, [24, 4, 2, 2]],
])('the default budgets in %d MiB of memory', (mib, budgets) => {
  const config = resolveConfig({ file, memoryBytes: mib * MIB });
  expect(KEYS.map((key) => config[key] / MIB)).toEqual(budgets);
});

test('a budget that is set does not shrink', () => {
  const flags = { 'fetch.memory.max.bytes': `${500 * MIB}` };
  const config = resolveConfig({ file, flags, memoryBytes: 256 * MIB });
  expect(config['fetch.memory.max.bytes']).toBe(500 * MIB);
});
