/** The permits that a broker has got in one answer of the share coordinator, and the jobs that have used them. */
import { offsetsOf, sizeOf } from '@relevo/coordination/shares/offset-ranges';
import type { OffsetRange } from '@relevo/coordination/shares/share-types';

/**
 * A job must be sent within this time after the poll for its permit. Otherwise jobs that wait
 * behind a stalled write or in a frozen broker would all start together.
 */
export const PERMIT_LIFE_MS = 700;

export class Permits {
  readonly id: string;
  readonly expiresMs: number;
  unused: number;
  /** The offsets of the jobs that were sent with these permits, by share partition. */
  readonly #sent = new Map<object, Set<number>>();

  constructor(id: string, count: number, polledMs: number) {
    this.id = id;
    this.unused = count;
    this.expiresMs = polledMs + PERMIT_LIFE_MS;
  }

  use(share: { permittedMs: number }, locked: readonly OffsetRange[]): void {
    this.unused -= jobsIn(locked);
    share.permittedMs = this.expiresMs - PERMIT_LIFE_MS;
  }

  /** Notes which of the `locked` jobs were `sent`. The permits of the others are unused again. */
  settle(share: object, locked: readonly OffsetRange[], sent: readonly OffsetRange[]): void {
    this.unused += jobsIn(locked) - jobsIn(sent);
    const offsets = this.#sent.get(share) ?? new Set();
    for (const offset of sent.flatMap(offsetsOf)) offsets.add(offset);
    this.#sent.set(share, offsets);
  }

  /** Frees the permits of jobs that a worker has returned without starting them. */
  giveBack(share: object, jobs: OffsetRange): void {
    for (const offset of offsetsOf(jobs)) if (this.#sent.get(share)?.delete(offset)) this.unused++;
  }
}

export const jobsIn = (ranges: readonly OffsetRange[]): number =>
  ranges.reduce((sum, range) => sum + sizeOf(range), 0);
