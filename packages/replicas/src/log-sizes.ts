import type { Partition } from './partition.ts';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';

/**
 * The records of a partition that are past their retention limit, but that the leader keeps because
 * a consumer group has not read them yet.
 */
export interface BytesRetainedForLaggingGroups {
  readonly bytes: number;
  /**
   * The slowest of the consumer groups whose unread records delay retention. Empty if it is
   * unknown, or if no group delays retention.
   */
  readonly group: string;
}

export const NOTHING_RETAINED_FOR_GROUPS: BytesRetainedForLaggingGroups = { bytes: 0, group: '' };

export interface LogSize {
  readonly partition: number;
  /** Size of the record batches, without indexes. */
  readonly sizeBytes: number;
  readonly logStartOffset: number;
  readonly logEndOffset: number;
  /**
   * Whether the log is known to have no offset gaps and no transactions, so that the difference of
   * two offsets is a number of records.
   */
  readonly isContiguous: boolean;
  /** Why the log cannot be used or is not open yet; empty: it is in use. */
  readonly unavailable: string;
  /**
   * Bytes that are past the retention limit, but are not deleted because a consumer group has not
   * read them yet. See `Retention.kept`.
   */
  readonly keptBytes: number;
  readonly keptFor: string;
}

export interface TopicLogSizes {
  readonly topic: string;
  readonly partitions: readonly LogSize[];
}

/**
 * Returns the sizes of this broker's logs for the topics in `names`, or for all topics if it is
 * empty.
 */
export function collectTopicLogSizes(
  table: LocalReplicaRegistry,
  names: ReadonlySet<string>,
  keptOf: (partition: Partition) => BytesRetainedForLaggingGroups = () =>
    NOTHING_RETAINED_FOR_GROUPS,
): readonly TopicLogSizes[] {
  const byTopic = new Map<string, LogSize[]>();
  for (const partition of table.values()) {
    const { topic, number, failure, isOpen } = partition;
    if (partition.isHidden || (names.size > 0 && !names.has(topic))) continue;
    const sizes = byTopic.getOrInsert(topic, []);
    const unavailable = failure ?? (isOpen ? '' : 'the log is being opened');
    if (unavailable === '') {
      const { sizeBytes, logEndOffset, contiguousFrom } = partition.log;
      const logStartOffset = partition.logStartOffset;
      const { bytes: keptBytes, group: keptFor } = keptOf(partition);
      const log = { sizeBytes, logStartOffset, logEndOffset, keptBytes, keptFor };
      sizes.push({
        partition: number,
        ...log,
        isContiguous: contiguousFrom <= logStartOffset,
        unavailable,
      });
    } else {
      const nothing = {
        sizeBytes: 0,
        logStartOffset: 0,
        logEndOffset: 0,
        keptBytes: 0,
        keptFor: '',
      };
      sizes.push({ partition: number, ...nothing, isContiguous: false, unavailable });
    }
  }
  return [...byTopic].map(([topic, partitions]) => ({ topic, partitions }));
}

/**
 * Estimates the size of the local log from `offset` on. Within a segment, records count as equally
 * large.
 */
export function estimateLogBytesFromOffset({ log }: Partition, offset: number): number {
  let bytes = 0;
  for (const { baseOffset, nextOffset, sizeBytes } of log.segments) {
    if (nextOffset <= Math.max(offset, baseOffset)) continue;
    bytes += sizeBytes * Math.min(1, (nextOffset - offset) / (nextOffset - baseOffset));
  }
  return Math.round(bytes);
}
