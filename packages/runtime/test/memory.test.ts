import { expect, onTestFinished, test } from 'vitest';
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

test("the pool does not hand out memory that the application's Buffers share", () => {
  const { poolSize } = Buffer;
  onTestFinished(() => void (Buffer.poolSize = poolSize));
  Buffer.poolSize = MIB / 4;
  const memory = new NodeBufferPool();
  const own: Buffer[] = [];
  for (let round = 0; round < 60; round++) {
    own.push(Buffer.allocUnsafe(8_000).fill(1));
    const bytes = memory.acquire(40_000);
    // The whole block comes back in a later array, so all of it must belong to the pool.
    memory.release(bytes);
    new Uint8Array(bytes.buffer).fill(2);
  }
  expect(own.filter((bytes) => bytes.includes(2)).length).toBe(0);
});

test('the pool does not keep memory that it has not allocated', () => {
  const memory = new NodeBufferPool();
  const foreign = new Uint8Array(MIB);
  memory.release(foreign.subarray(0, MIB / 2));
  expect(memory.acquire(MIB).buffer === foreign.buffer).toBe(false);
});
