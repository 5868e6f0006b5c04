/** The counters behind `Relevo.metrics`. */
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { PartHealth } from './health/health.ts';

/** Upper bounds of the histogram of acknowledgement times, ms. */
const BOUNDS_MS = [
  1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 30_000,
] as const;

/** Counters start at 0 when the client connects. */
export interface ClientMetrics {
  /** Whether a broker can be reached, see `Relevo.status`. */
  readonly isConnected: boolean;
  readonly recordsAcknowledged: number;
  /** The size of the acknowledged records before compression. */
  readonly bytesAcknowledged: number;
  /** Records whose `send` was rejected, or whose delivery failed, after they were accepted. */
  readonly recordsFailed: number;
  /** Batches that were sent again. */
  readonly batchesRepeated: number;
  /** The size of the produced records that are waiting to be acknowledged. */
  readonly bufferedBytes: number;
  /** Time from the first record of a batch to its acknowledgement, per batch. */
  readonly acknowledgements: AcknowledgementTimes;
  readonly recordsConsumed: number;
  /** Size of fetched records, compressed as in the log. */
  readonly bytesFetched: number;
  /** Offsets that were no longer in the log when a consumer got to them, see `onGap`. */
  readonly offsetsSkipped: number;
  /** The number of records that consumers have not finished, for each partition where it is known. */
  readonly lag: readonly (TopicPartition & { readonly records: number })[];
  /** Whether each reader moves, and if not, why. It is the same as `readers` of `Relevo.health`. */
  readonly readers: readonly PartHealth[];
}

export interface AcknowledgementTimes {
  readonly count: number;
  readonly sumMs: number;
  /** A cumulative histogram: `count` is the number of batches that were acknowledged within `upToMs`. */
  readonly buckets: readonly { readonly upToMs: number; readonly count: number }[];
}

export class ClientMetricCounters {
  recordsAcknowledged = 0;
  bytesAcknowledged = 0;
  recordsFailed = 0;
  batchesRepeated = 0;
  recordsConsumed = 0;
  bytesFetched = 0;
  offsetsSkipped = 0;
  #count = 0;
  #sumMs = 0;
  readonly #buckets: number[] = BOUNDS_MS.map(() => 0);

  acknowledged(records: number, bytes: number, tookMs: number): void {
    this.recordsAcknowledged += records;
    this.bytesAcknowledged += bytes;
    this.#count++;
    this.#sumMs += tookMs;
    const bucket = BOUNDS_MS.findIndex((bound) => tookMs <= bound);
    if (bucket >= 0) this.#buckets[bucket] = (this.#buckets[bucket] ?? 0) + 1;
  }

  times(): AcknowledgementTimes {
    let count = 0;
    const buckets = BOUNDS_MS.map((upToMs, index) => {
      count += this.#buckets[index] ?? 0;
      return { upToMs, count };
    });
    return { count: this.#count, sumMs: this.#sumMs, buckets };
  }
}
