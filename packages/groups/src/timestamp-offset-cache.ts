/**
 * Finds where to start counting lag for a group that has no committed offset. The broker cannot
 * know whether the consumer started at the beginning of the log or at its end. Either way, it reads
 * the records that arrived after the partition was assigned to it, so lag counts from the first of
 * those.
 */
import { ApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type {
  PartitionLogBounds,
  PartitionOfTopic,
  GroupReadPosition,
} from './partition-backlog-client.ts';
import type { LogOffsetLookup } from './log-offset-lookup.ts';

/** The most offset-by-timestamp requests to partition leaders in one computation of consumer lag. */
const LOOK_UPS_MAX = 100;

interface Arrival {
  /**
   * The first offset at or after the requested time, or -1 if there was none below `highWatermark`.
   */
  readonly offset: number;
  readonly highWatermark: number;
}

export class TimestampOffsetCache {
  readonly #offsets: Pick<LogOffsetLookup, 'find'>;
  /** Caches offset-by-timestamp lookups, by partition and timestamp, during one computation of consumer lag. */
  #known = new Map<string, Arrival>();
  #earlier: ReadonlyMap<string, Arrival> = new Map();
  #lookUps = 0;

  constructor(offsets: Pick<LogOffsetLookup, 'find'>) {
    this.#offsets = offsets;
  }

  startRound(): void {
    this.#earlier = this.#known;
    this.#known = new Map();
    this.#lookUps = 0;
  }

  /**
   * Finds the position of the first record at or after the time `fromMs`. Returns undefined if
   * there is none, if the look-up fails, or if this computation of lag has used up its look-ups.
   */
  async find(
    { topic, partition }: PartitionOfTopic,
    { logStartOffset, highWatermark }: PartitionLogBounds,
    fromMs: number,
  ): Promise<GroupReadPosition | undefined> {
    if (logStartOffset >= highWatermark) return undefined;
    const name = `${partitionName(topic, partition)}@${fromMs}`;
    let arrival = this.#known.get(name) ?? this.#earlier.get(name);
    if (arrival === undefined || (arrival.offset < 0 && arrival.highWatermark !== highWatermark)) {
      if (this.#lookUps++ >= LOOK_UPS_MAX) return undefined;
      try {
        arrival = { offset: await this.#offsets.find(topic, partition, fromMs), highWatermark };
      } catch (error) {
        // A failed look-up is not cached, so the next computation of lag asks again.
        if (error instanceof ApiError) return undefined;
        throw error;
      }
    }
    this.#known.set(name, arrival);
    if (arrival.offset < 0) return undefined;
    return { topic, partition, offset: Math.max(arrival.offset, logStartOffset) };
  }
}
