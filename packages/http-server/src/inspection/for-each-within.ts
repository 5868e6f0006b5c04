import type { Timers } from '@relevo/base/ports';

/**
 * Works on `concurrency` items at a time, so that a slow one does not hold up an overview. After
 * `ms` it resolves and starts no more. The work that has begun then ends unobserved.
 */
export async function forEachWithin<Item>(
  items: readonly Item[],
  { timers, ms, concurrency }: { timers: Timers; ms: number; concurrency: number },
  work: (item: Item) => Promise<unknown>,
): Promise<void> {
  const left = items.toReversed();
  const lane = async (): Promise<void> => {
    for (let item = left.pop(); item !== undefined; item = left.pop()) await work(item);
  };
  const late = Promise.withResolvers<void>();
  const timer = timers.after(ms, () => late.resolve());
  try {
    await Promise.race([late.promise, Promise.all(Array.from({ length: concurrency }, lane))]);
  } finally {
    timer.cancel();
    left.length = 0;
  }
}
