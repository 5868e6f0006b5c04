import type { Ports } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';

/** Returns a function that resolves when so many bytes, or other units, are allowed. */
export function rateLimit(
  { clock, timers }: Pick<Ports, 'clock' | 'timers'>,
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
