/**
 * The event time of one input partition: its highest timestamp, ignoring outliers. With `lateness:
 * 'lenient'`, it never passes the wall clock. With `'plain'`, every timestamp counts unless it is
 * far in the future, so that clock skew changes no result.
 *
 * An idle partition's event time keeps advancing, at a distance behind the wall clock. The distance
 * is the smallest "delay" among the partitions that feed the same operators, where a delay is the
 * wall-clock time minus the event time at a partition's last record. So old data works too.
 */
import { NO_TIME } from '../operators/operator.ts';
import type { Settings } from '../options.ts';
import { AHEAD_RUN_MAX } from './look-ahead.ts';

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
  /** The wall-clock time at which the last record with a credible timestamp was read. */
  lastReadMs: number;
  /** The last credible timestamp that was read. */
  #lastMs: number;
  /** The timestamp used to order this partition's last record among those of the task's other inputs. */
  orderMs: number;
  /** The highest timestamp that has not advanced event time yet, because slightly older records came after it. */
  highestMs: number;
  /** How many records in a row were ahead of the wall clock. */
  #run: number;
  readonly #jumpMaxMs: number;
  readonly #isPlain: boolean;

  constructor(metadata: string | undefined, jumpMaxMs: number, lateness?: Settings['lateness']) {
    const {
      time = NO_TIME,
      last = NO_TIME,
      lastRead = NO_TIME,
      delay,
      order = time,
      highest = NO_TIME,
      run = 0,
    }: Stored = parseMetadata(metadata);
    this.#isPlain = lateness === 'plain';
    // In 'plain' mode, event time is the highest timestamp seen. The committed `time` can be lower
    // than that if the application last ran in 'lenient' mode.
    this.timeMs = this.#isPlain ? Math.max(time, order, highest) : time;
    this.delayMs = delay ?? Infinity;
    this.lastReadMs = lastRead;
    this.#lastMs = last;
    this.orderMs = order;
    this.highestMs = highest;
    this.#run = run;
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
      run: this.#run,
    } satisfies Stored);
  }

  /** Advances event time for the next record's timestamp. It is idempotent until `read` consumes that record. */
  see(timestamp: number, wallMs: number): void {
    if (timestamp > wallMs + this.#jumpMaxMs) return;
    if (this.#isPlain) return this.raise(timestamp);
    const lowerMs = Math.min(timestamp, this.#lastMs);
    if (lowerMs > wallMs && this.#run < AHEAD_RUN_MAX) return;
    const agreedMs = Math.max(this.timeMs, Math.min(lowerMs, wallMs));
    const higherMs = this.#run > 0 ? timestamp : Math.max(timestamp, this.#lastMs);
    this.timeMs =
      higherMs <= Math.min(wallMs, agreedMs + this.#jumpMaxMs)
        ? Math.max(agreedMs, higherMs)
        : agreedMs;
  }

  /** Advances event time to `timeMs`, without checking whether that is an outlier. */
  raise(timeMs: number): void {
    this.timeMs = Math.max(this.timeMs, timeMs);
  }

  /** Called at the partition's end. Advances event time to the highest timestamp, as no older record is waiting. */
  reachEnd(): void {
    if (this.highestMs <= this.timeMs) return;
    this.timeMs = this.highestMs;
    this.delayMs = this.lastReadMs - this.timeMs;
  }

  read(timestamp: number, wallMs: number): void {
    if (timestamp > wallMs + this.#jumpMaxMs) return;
    this.#lastMs = timestamp;
    this.#run = timestamp > wallMs ? this.#run + 1 : 0;
    this.lastReadMs = wallMs;
    if (this.timeMs !== NO_TIME) this.delayMs = wallMs - this.timeMs;
  }

  /** Advances the time of a partition that has had no record since the wall-clock time `quietSinceMs`. */
  idle(quietSinceMs: number, peersDelayMs: number): void {
    // The last timestamp was held back as a possible outlier. No record has followed, so accept it.
    if (this.#lastMs > this.timeMs) this.delayMs = this.lastReadMs - this.#lastMs;
    this.timeMs = Math.max(
      this.timeMs,
      quietSinceMs - Math.max(0, Math.min(this.delayMs, peersDelayMs)),
    );
  }
}
