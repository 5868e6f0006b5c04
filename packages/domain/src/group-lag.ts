/** Sums and formats consumer lag. Brokers, the CLI and the web console share this code, to show the same figures. */

export interface PartitionLag {
  /** The number of unread records. Undefined if there is no committed offset, or the leader did not answer. */
  readonly lag?: number | undefined;
  /** Set if only an upper bound of the unread records is known. */
  readonly maxLag?: number | undefined;
  readonly lagMs?: number | undefined;
  readonly stall?: object | undefined;
  readonly blockedBy?: object | undefined;
}

export interface TotalLag {
  /** The total number of unread records in the partitions that have a committed offset. */
  readonly lag: number;
  /** An upper bound for the total lag, set only if `lag` is not exact. Unreachable partitions are not included. */
  readonly maxLag: number | undefined;
  /** The age of the oldest record that is known to be unread. */
  readonly lagMs: number;
  readonly stalls: number;
  readonly blockedPartitions: number;
  /** Partitions that have records, but no commit. */
  readonly uncommittedPartitions: number;
  /** Partitions whose leader did not answer. */
  readonly unavailablePartitions: number;
}

/** A group's lag as a broker reports it. Fields are missing if the broker is older, or has not measured them yet. */
export type ReportedLag = { readonly [Key in keyof TotalLag]?: number | undefined };

export function totalLag(partitions: readonly PartitionLag[]): TotalLag {
  const sum = (pick: (at: PartitionLag) => number | boolean): number =>
    partitions.reduce((total, at) => total + Number(pick(at)), 0);
  const isBound = partitions.some(({ maxLag = 0 }) => maxLag > 0);
  return {
    lag: sum((at) => at.lag ?? 0),
    maxLag: isBound ? sum((at) => at.maxLag ?? at.lag ?? 0) : undefined,
    lagMs: partitions.reduce((most, at) => Math.max(most, at.lagMs ?? 0), 0),
    stalls: sum((at) => at.stall !== undefined),
    blockedPartitions: sum((at) => at.blockedBy !== undefined),
    uncommittedPartitions: sum(({ lag, maxLag = 0 }) => lag === undefined && maxLag > 0),
    unavailablePartitions: sum((at) => (at.lag ?? at.maxLag) === undefined),
  };
}

interface Blocker {
  readonly transactionalId?: string | undefined;
  readonly producerId: number;
  readonly firstOffset: number;
  readonly sinceMs: number;
}

/** Lists the open transactions that block these partitions. `places` has texts such as `orders-0 at offset 7`. */
export function blockingTransactions(
  partitions: readonly { topic: string; partition: number; blockedBy?: Blocker | undefined }[],
): (Blocker & { places: string[] })[] {
  const found = new Map<number, Blocker & { places: string[] }>();
  for (const { topic, partition, blockedBy } of partitions) {
    if (blockedBy === undefined) continue;
    const { places = [], sinceMs = Infinity } = found.get(blockedBy.producerId) ?? {};
    places.push(`${topic}-${partition} at offset ${blockedBy.firstOffset}`);
    found.set(blockedBy.producerId, {
      ...blockedBy,
      places,
      sinceMs: Math.min(sinceMs, blockedBy.sinceMs),
    });
  }
  return [...found.values()];
}

/** Formats the lag of a partition or a total. Returns undefined if not even a bound is known. */
export function lagText(
  { lag, maxLag, unavailablePartitions = 0 }: ReportedLag,
  format: (records: number) => string,
): string | undefined {
  if (unavailablePartitions > 0) return lag && !maxLag ? `at least ${format(lag)}` : undefined;
  if (lag !== undefined) return maxLag ? `up to ${format(maxLag)}` : format(lag);
  if (maxLag === undefined) return undefined;
  return maxLag === 0 ? format(0) : `no commit yet, up to ${format(maxLag)} unread`;
}

/** Formats the age of the oldest unread record. Returns undefined if records may be unread, but no age is known. */
export function lagTimeText(
  { lag, lagMs, uncommittedPartitions = 0, unavailablePartitions = 0 }: ReportedLag,
  format: (ms: number) => string,
): string | undefined {
  const isPartial = lag === undefined || uncommittedPartitions + unavailablePartitions > 0;
  if (!lagMs) return lag === 0 && !isPartial ? format(0) : undefined;
  return isPartial ? `at least ${format(lagMs)}` : format(lagMs);
}
