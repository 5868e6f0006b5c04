/** Promise-based sleep functions that use the injected `Timers` instead of the global `setTimeout`. */
import type { Clock, Timers } from './ports.ts';

/** Resolves after `delayMs` (≥ 0). It always sets a timer, also for 0, and cannot be cancelled. */
export const sleep = (timers: Timers, delayMs: number): Promise<void> =>
  new Promise((resume) => void timers.after(delayMs, resume));

/** Resolves on the next turn of the event loop, without the delay of a timer. */
export const nextTurn = (timers: Timers): Promise<void> =>
  new Promise((resume) => timers.soon(resume));

/** Sleeps for `delayMs`. If that is below 1 ms, or negative, it only yields until the next event-loop turn. */
export const sleepOrYield = (timers: Timers, delayMs: number): Promise<void> =>
  delayMs < 1 ? nextTurn(timers) : sleep(timers, delayMs);

/** A timer can fire this much before its time. */
const EARLY_MS = 5;

/**
 * Shortens a delay of a second or more, so that it ends on a whole second. Periodic timers then
 * share one wake-up of the process, and their messages share a write.
 */
export function alignDelayToSecond(clock: Clock, delayMs: number): number {
  if (delayMs < 1_000) return delayMs;
  const nowMs = clock.monotonicMs();
  return Math.ceil(Math.floor((nowMs + delayMs + EARLY_MS) / 1_000) * 1_000 - nowMs);
}
