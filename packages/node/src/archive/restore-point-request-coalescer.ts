/**
 * Lets requests for a restore point that wait at the same time share the next one. Otherwise,
 * clients that time out and ask again would queue points faster than they are made.
 *
 * A request never joins a point that has begun, which may lack records that were acknowledged
 * before the request.
 */
import type { RestorePointHead } from '@relevo/archive/restore-point-catalog';
import type { Semaphore } from '@relevo/base/semaphore';

export class RestorePointRequestCoalescer {
  readonly #turns: Semaphore;
  readonly #make: (allowPartial: boolean) => Promise<RestorePointHead>;
  /** The points that wait for their turn, by whether they may be partial. */
  readonly #waiting = new Map<boolean, Promise<RestorePointHead>>();

  constructor(turns: Semaphore, make: (allowPartial: boolean) => Promise<RestorePointHead>) {
    this.#turns = turns;
    this.#make = make;
  }

  next(allowPartial: boolean): Promise<RestorePointHead> {
    const point =
      this.#waiting.get(allowPartial) ??
      this.#turns.run(() => {
        this.#waiting.delete(allowPartial);
        return this.#make(allowPartial);
      });
    this.#waiting.set(allowPartial, point);
    return point;
  }
}
