/** Sets the wall clock of the test's own process. Its monotonic clock and its timers go on. */
import { onTestFinished } from 'vitest';

/** Moves `Date.now()` by `stepMs`, until the test ends. */
export function stepClock(stepMs: number): void {
  const { now } = Date;
  Date.now = (): number => now() + stepMs;
  onTestFinished(() => void (Date.now = now));
}
