/**
 * Tracks the event time of one input partition: its highest timestamp, ignoring outliers. If
 * `lateness` is 'lenient', it never passes the wall clock. If it is 'plain', only timestamps far in
 * the future are ignored, so that clock skew changes no result.
 *
 * An idle partition's event time keeps advancing. It stays as far behind the wall clock as the most
 * advanced partition that feeds the same operators. For example, while the others replay data that
 * is a day old, it stays a day behind too.
 */
import { NO_EVENT_TIME } from '../operators/operator.ts';
import type { ResolvedStreamsSettings } from '../options.ts';
import { TIMESTAMP_OUTLIER_RUN_MAX } from './look-ahead.ts';

/** The clock's state, which is committed as the metadata of the partition's offset. */
interface Stored {
  readonly time?: number;
  readonly last?: number;
  readonly lastRead?: number;
  readonly delay?: number | null;
  readonly order?: number;
  readonly highest?: number;
  readonly run?: number;
}

/** Parses an offset's metadata leniently: a reset or imported offset has none, or another program's. */
export function parseEventTimeOffsetMetadata(metadata: string | undefined): object {
  try {
    return Object(JSON.parse(metadata ?? ''));
  } catch {
    return {};
  }
}

export class PartitionEventTimeClock {
  timeMs: number;
  delayMs: number;
  /** The wall-clock time at which the last record was read. Records dated far in the future do not count. */
  lastReadMs: number;
  /** The timestamp of the last record that was read. Records dated far in the future do not count. */
  #lastMs: number;
  /** The timestamp used to order this partition's last record among those of the task's other inputs. */
  orderMs: number;
  /** The highest timestamp that was followed by slightly older ones. Event time reaches it once we catch up. */
  highestMs: number;
  /** How many records in a row were ahead of the wall clock. */
  #futureRecordsInARow: number;
  readonly #jumpMaxMs: number;
  readonly #isPlain: boolean;

  constructor(
    metadata: string | undefined,
    jumpMaxMs: number,
    lateness?: ResolvedStreamsSettings['lateness'],
  ) {
    const {
      time = NO_EVENT_TIME,
      last = NO_EVENT_TIME,
      lastRead = NO_EVENT_TIME,
      delay,
      order = time,
      highest = NO_EVENT_TIME,
      run = 0,
    }: Stored = parseEventTimeOffsetMetadata(metadata);
    this.#isPlain = lateness === 'plain';
    // With `lateness: 'plain'`, event time is the highest timestamp seen. A previous run with
    // 'lenient' may have committed a lower event time, so take the maximum of the saved times.
    this.timeMs = this.#isPlain ? Math.max(time, order, highest) : time;
    this.delayMs = delay ?? Infinity;
    this.lastReadMs = lastRead;
    this.#lastMs = last;
    this.orderMs = order;
    this.highestMs = highest;
    this.#futureRecordsInARow = run;
    this.#jumpMaxMs = jumpMaxMs;
  }

  get metadata(): string {
    return JSON.stringify({
      time: this.timeMs,
      last: this.#lastMs,
      lastRead: this.lastReadMs,
      delay: this.delayMs,
      order: this.orderMs,
      highest: this.highestMs,
      run: this.#futureRecordsInARow,
    } satisfies Stored);
  }

  /** Advances event time for the record that is about to be processed. Repeating the call is harmless. */
  observeRecord(timestamp: number, wallMs: number): void {
    if (timestamp > wallMs + this.#jumpMaxMs) return;
    if (this.#isPlain) return this.advanceTo(timestamp);
    const lowerMs = Math.min(timestamp, this.#lastMs);
    if (lowerMs > wallMs && this.#futureRecordsInARow < TIMESTAMP_OUTLIER_RUN_MAX) return;
    const agreedMs = Math.max(this.timeMs, Math.min(lowerMs, wallMs));
    const higherMs = this.#futureRecordsInARow > 0 ? timestamp : Math.max(timestamp, this.#lastMs);
    this.timeMs =
      higherMs <= Math.min(wallMs, agreedMs + this.#jumpMaxMs)
        ? Math.max(agreedMs, higherMs)
        : agreedMs;
  }

  /** Advances event time to `timeMs`, without checking whether that is an outlier. */
  advanceTo(timeMs: number): void {
    this.timeMs = Math.max(this.timeMs, timeMs);
  }

  /** Called when all records are read. Advances event time to a timestamp that older records had held back. */
  reachEnd(): void {
    if (this.highestMs <= this.timeMs) return;
    this.timeMs = this.highestMs;
    this.delayMs = this.lastReadMs - this.timeMs;
  }

  read(timestamp: number, wallMs: number): void {
    if (timestamp > wallMs + this.#jumpMaxMs) return;
    this.#lastMs = timestamp;
    this.#futureRecordsInARow = timestamp > wallMs ? this.#futureRecordsInARow + 1 : 0;
    this.lastReadMs = wallMs;
    if (this.timeMs !== NO_EVENT_TIME) this.delayMs = wallMs - this.timeMs;
  }

  /** Advances the time of a partition that has had no record since the wall-clock time `quietSinceMs`. */
  advanceWhileIdle(quietSinceMs: number, peersDelayMs: number): void {
    // If the last timestamp looked like an outlier, it has not advanced event time. No later record
    // has contradicted it, so trust it now.
    if (this.#lastMs > this.timeMs) this.delayMs = this.lastReadMs - this.#lastMs;
    this.timeMs = Math.max(
      this.timeMs,
      quietSinceMs - Math.max(0, Math.min(this.delayMs, peersDelayMs)),
    );
  }
}
