import type { InjectableIoPorts } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';

/**
 * Creates a rate limiter. Await the returned function with the number of bytes, or other units,
 * that are about to be used.
 */
export function createRateLimiter(
  { clock, timers }: Pick<InjectableIoPorts, 'clock' | 'timers'>,
  bytesPerSecond: () => number,
): (bytes: number) => Promise<void> {
  let nextMs = 0;
  return async (bytes) => {
    const nowMs = clock.monotonicMs();
    const waitMs = Math.max(0, nextMs - nowMs);
    nextMs = nowMs + waitMs + (1000 * bytes) / bytesPerSecond();
    if (waitMs >= 1) await sleep(timers, waitMs);
  };
}
