/** The permits that a broker has got in one answer of the share coordinator, and the jobs that have used them. */
import { offsetsInRange, offsetRangeSize } from '@relevo/coordination/shares/offset-ranges';
import type { OffsetRange } from '@relevo/coordination/shares/share-types';

/**
 * A job must be sent within this time after the poll for its permit. Otherwise jobs that wait
 * behind a stalled write or in a frozen broker would all start together.
 */
export const RATE_PERMIT_TTL_MS = 700;
/** The most time that a slow broker can ask for on top of `RATE_PERMIT_TTL_MS`. */
export const RATE_PERMIT_EXTENSION_MAX_MS = 10_000;

export class RateLimitPermitGrant {
  readonly id: string;
  readonly polledMs: number;
  readonly extensionMs: number;
  /** How many of the permits the broker has given back to the coordinator. */
  returned = 0;
  unused: number;
  /** The offsets of the jobs that were sent with these permits, by share partition. */
  readonly #sent = new Map<object, Set<number>>();

  constructor(id = '', count = 0, polledMs = 0, extensionMs = 0) {
    this.id = id;
    this.unused = count;
    this.polledMs = polledMs;
    this.extensionMs = extensionMs;
  }

  get expiresMs(): number {
    return this.polledMs + RATE_PERMIT_TTL_MS + this.extensionMs;
  }

  use(share: { permittedMs: number }, locked: readonly OffsetRange[]): void {
    this.unused -= countOffsetsInRanges(locked);
    share.permittedMs = this.polledMs;
  }

  /** Notes which of the `locked` jobs were `sent`. The permits of the others are unused again. */
  settle(share: object, locked: readonly OffsetRange[], sent: readonly OffsetRange[]): void {
    this.unused += countOffsetsInRanges(locked) - countOffsetsInRanges(sent);
    const offsets = this.#sent.get(share) ?? new Set();
    for (const offset of sent.flatMap(offsetsInRange)) offsets.add(offset);
    this.#sent.set(share, offsets);
  }

  /** Frees the permits of jobs that a worker has returned without starting them. */
  giveBack(share: object, jobs: OffsetRange): void {
    for (const offset of offsetsInRange(jobs))
      if (this.#sent.get(share)?.delete(offset)) this.unused++;
  }
}

export const countOffsetsInRanges = (ranges: readonly OffsetRange[]): number =>
  ranges.reduce((sum, range) => sum + offsetRangeSize(range), 0);
