import { expect, test } from 'vitest';
import { NodeBufferPool } from '@relevo/runtime/memory';

const MIB = 1024 * 1024;

test('a large array that was given back is used again for one of a similar length', () => {
  const memory = new NodeBufferPool();
  const first = memory.acquire(MIB - 100);
  memory.release(first);
  const second = memory.acquire(MIB);
  expect(second).toHaveLength(MIB);
  expect(second.buffer).toBe(first.buffer);
  expect(memory.acquire(MIB).buffer).not.toBe(first.buffer);
});

test('a free block that is much too large or too small is not used', () => {
  const memory = new NodeBufferPool();
  const large = memory.acquire(4 * MIB);
  memory.release(large);
  expect(memory.acquire(MIB).buffer).not.toBe(large.buffer);
  expect(memory.acquire(8 * MIB).buffer).not.toBe(large.buffer);
});
