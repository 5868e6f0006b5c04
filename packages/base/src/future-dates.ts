/**
 * A clock that was ahead leaves dates in the future. Whatever waits for such a date to grow old,
 * such as a restore point or a job's back-off, counts from when that was noticed.
 *
 * The count runs on the monotonic clock, and the date is never rewritten. For the date may be right
 * and this clock behind, and a rewritten date would then look very old once the clock is mended.
 * A count can never exceed the true age.
 */

/** Clocks that are right may differ by this much. */
const TOLERANCE_MS = 10_000;

/** Whether a date of something that has already happened shows that some clock was or is wrong. */
export const isFutureDate = (dateMs: number, wallMs: number): boolean =>
  dateMs > wallMs + TOLERANCE_MS;

export class FutureTimestampAgeTracker<Key> {
  /** Each key's future date, and when it was noticed, on the monotonic clock. */
  readonly #noticed = new Map<Key, { readonly dateMs: number; atMs: number }>();

  /**
   * Returns the time since the date of `key` was first seen to lie in the future, or 0 if it never
   * was. `storedMs` is a count that has survived a restart, and that goes on.
   */
  elapsedSinceSeenMs(
    key: Key,
    dateMs: number,
    now: { readonly wallMs: number; readonly monotonicMs: number },
    storedMs = 0,
  ): number {
    let noticed = this.#noticed.get(key);
    if (noticed?.dateMs !== dateMs) {
      if (storedMs === 0 && !isFutureDate(dateMs, now.wallMs)) return 0;
      noticed = { dateMs, atMs: now.monotonicMs };
      this.#noticed.set(key, noticed);
    }
    noticed.atMs = Math.min(noticed.atMs, now.monotonicMs - storedMs);
    return now.monotonicMs - noticed.atMs;
  }

  /** Forgets the keys that are gone. */
  keepOnly(present: { has(key: Key): boolean }): void {
    for (const key of this.#noticed.keys()) if (!present.has(key)) this.#noticed.delete(key);
  }
}
