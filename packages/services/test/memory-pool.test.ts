import { MemoryPool } from '#compiled/core/memory-pool';
import { expect, test } from 'vitest';

const MIB = 1024 * 1024;

/** A pool that eight stalled readers have filled. */
function fullPool(graceMs = 3_000) {
  let nowMs = 0;
  const due: (() => void)[] = [];
  const soon = (run: () => void) => (due.push(run), { cancel: () => undefined });
  const pool = new MemoryPool(
    { bytesMax: 256 * MIB, graceMs },
    {
      clock: { monotonicMs: () => nowMs, wallMs: () => nowMs },
      timers: { soon, after: (_, run) => soon(run) },
    },
  );
  const reclaimed: number[] = [];
  const readers = Array.from({ length: 8 }, (_, index) => {
    const reservation = pool.reservation();
    reservation.set(32 * MIB);
    reservation.stalled(() => (reclaimed.push(index), reservation.release()));
    return reservation;
  });
  const pass = (ms: number): void => {
    nowMs += ms;
    for (const run of due.splice(0)) run();
  };
  return { pool, readers, reclaimed, pass };
}

test('reads shrink in a full pool, and large claims do not keep small ones out', () => {
  const { pool, readers } = fullPool();
  expect(pool.readBytes).toBe(MIB / 4);
  expect([8 * MIB, MIB].map((bytes) => pool.reservation().trySet(bytes))).toEqual([false, true]);
  for (const reader of readers) reader.release();
  expect(pool.readBytes).toBeGreaterThan(7 * MIB);
  expect(pool.reservation().trySet(300 * MIB)).toBe(true);
});

test('only what others need is reclaimed, after the grace; the oldest get a minute to finish', async () => {
  const { pool, reclaimed, pass } = fullPool();
  const room = pool.reservation().wait(32 * MIB);
  pass(2_999);
  expect(reclaimed).toEqual([]);
  pass(1);
  expect(await room).toBe(true);
  pass(60_000);
  expect(reclaimed).toEqual([2]);
  void pool.reservation().wait(32 * MIB);
  pass(250);
  expect(reclaimed).toEqual([2, 0]);
});

test('without a grace, a read displaces the oldest stalled claim at once', () => {
  const { pool, readers, reclaimed } = fullPool(0);
  readers[0]?.resumed();
  expect(pool.reservation().trySet(8 * MIB)).toBe(true);
  expect(reclaimed).toEqual([1]);
});

test('a reader that has taken much does not wait behind all others', async () => {
  const { pool, readers, pass } = fullPool(Infinity);
  const waits = [0, 0, 9, 0].map((rank) => pool.reservation(() => rank).wait(32 * MIB));
  for (const reader of readers.slice(0, 2)) reader.release();
  pass(5_000);
  expect(await Promise.all(waits)).toEqual([true, false, true, false]);
});

test('the oldest and the newest waiter take turns, and the others give up in time', async () => {
  const { pool, readers, pass } = fullPool(Infinity);
  const waits = Array.from({ length: 4 }, () => pool.reservation().wait(32 * MIB));
  for (const reader of readers.slice(0, 2)) reader.release();
  pass(5_000);
  expect(await Promise.all(waits)).toEqual([true, false, false, true]);
  expect([pool.waiting, pool.bytes]).toEqual([0, 256 * MIB]);
});
