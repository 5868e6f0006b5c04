/**
 * The time of one input partition: its highest credible timestamp. It never passes the wall clock.
 *
 * A partition's delay is how far its time was behind the wall clock at its last record. When it is quiet, its time is the wall
 * clock less the least delay among the partitions that it is combined with. So it runs at the speed of the wall clock from
 * where the records have left it, whether these are live or years old.
 */
import { NO_TIME } from '../operators/operator.ts';

/** Committed as the metadata of the partition's offset. */
interface Stored {
  readonly time?: number;
  readonly last?: number;
  readonly lastRead?: number;
  readonly delay?: number | null;
}

/** Offsets that were reset or imported have no metadata, or another program's. */
export function parseMetadata(metadata: string | undefined): object {
  try {
    return Object(JSON.parse(metadata ?? ''));
  } catch {
    return {};
  }
}

export class PartitionClock {
  timeMs: number;
  delayMs: number;
  /** On the wall clock: when the last credible record was read. */
  lastReadMs: number;
  /** Its timestamp. */
  #lastMs: number;
  readonly #jumpMaxMs: number;

  constructor(metadata: string | undefined, jumpMaxMs: number) {
    const {
      time = NO_TIME,
      last = NO_TIME,
      lastRead = NO_TIME,
      delay,
    }: Stored = parseMetadata(metadata);
    this.timeMs = time;
    this.delayMs = delay ?? Infinity;
    this.lastReadMs = lastRead;
    this.#lastMs = last;
    this.#jumpMaxMs = jumpMaxMs;
  }

  get metadata(): string {
    return JSON.stringify({
      time: this.timeMs,
      last: this.#lastMs,
      lastRead: this.lastReadMs,
      delay: this.delayMs,
    } satisfies Stored);
  }

  /** Moves time for the next record. It can be repeated, also after a restart, until `read`. */
  see(timestamp: number, wallMs: number): void {
    if (timestamp > wallMs + this.#jumpMaxMs) return;
    const agreedMs = Math.max(this.timeMs, Math.min(timestamp, this.#lastMs, wallMs));
    const higherMs = Math.max(timestamp, this.#lastMs);
    this.timeMs =
      higherMs <= Math.min(wallMs, agreedMs + this.#jumpMaxMs)
        ? Math.max(agreedMs, higherMs)
        : agreedMs;
  }

  read(timestamp: number, wallMs: number): void {
    if (timestamp > wallMs + this.#jumpMaxMs) return;
    this.#lastMs = timestamp;
    this.lastReadMs = wallMs;
    if (this.timeMs !== NO_TIME) this.delayMs = wallMs - this.timeMs;
  }

  /** There has been no record since `quietSinceMs` on the wall clock. */
  idle(quietSinceMs: number, peersDelayMs: number): void {
    // No record has contradicted the last one.
    if (this.#lastMs > this.timeMs) this.delayMs = this.lastReadMs - this.#lastMs;
    this.timeMs = Math.max(
      this.timeMs,
      quietSinceMs - Math.max(0, Math.min(this.delayMs, peersDelayMs)),
    );
  }
}
