/** Chooses the partition of a record, like Kafka's clients. */
import { utf8Encode } from '@relevo/base/bytes';
import type { Clock, Random } from '@relevo/base/ports';
import { murmur2, murmur2OfAscii, partitionForHash } from '@relevo/record/murmur2';
import type { TopicView } from '@relevo/client-connection/cluster-view';
import { RelevoError } from '@relevo/client-connection/errors';

/** A record's explicit partition number, or the custom partitioner that picks one. */
export interface PartitionOrPartitioner {
  readonly partition: number | undefined;
  /** Calls the user's partitioner. It is undefined if there is none, or if the user has chosen the partition. */
  readonly choose: ((partitionCount: number) => number | undefined) | undefined;
}

/** How many random partitions are tried to find one with a leader. */
const PROBES = 8;
/** How many partitions after a stalled one are tried in its place. */
const STALLED_SKIPS_MAX = 64;

/**
 * Returns the record's explicit partition, or the one that the user's partitioner picks, or
 * undefined if neither gives one. Throws if the topic has no such partition.
 */
export function explicitPartition(
  { name, partitionCount }: TopicView,
  record: PartitionOrPartitioner,
): number | undefined {
  const { partition = record.choose?.(partitionCount) } = record;
  if (partition === undefined || partition < partitionCount) return partition;
  throw new RelevoError(
    'UNKNOWN_TOPIC_OR_PARTITION',
    `topic "${name}" has partitions 0 to ${partitionCount - 1}, not ${partition}`,
  );
}

/** Murmur2 of the key's bytes. */
export const keyHash = (key: Uint8Array | string): number =>
  typeof key === 'string' ? (murmur2OfAscii(key) ?? murmur2(utf8Encode(key))) : murmur2(key);

export const partitionForKey = (key: Uint8Array | string, partitionCount: number): number =>
  partitionForHash(keyHash(key), partitionCount);

/** Records without a key switch to another partition after this time, even if they have not filled a batch. */
export const STICKY_PARTITION_MAX_MS = 100;

/**
 * Records without a key go to one partition until it has received about one full batch (possibly in several
 * smaller ones). Then another one is chosen at random, preferably with a leader (KIP-480, KIP-794). This
 * gives few full batches instead of many small ones, and a slow broker does not get more records than
 * others. With little traffic the partition changes after a time limit, so that all partitions get records.
 * A stalled partition is left out, if another one is not stalled.
 */
export class StickyPartitioner {
  readonly #random: Random;
  readonly #clock: Clock;
  readonly #batchBytes: number;
  readonly #isStalled: (partition: number) => boolean;
  #current = -1;
  #sinceMs = 0;
  #bytes = 0;

  constructor(
    ports: { readonly random: Random; readonly clock: Clock },
    batchBytes: number,
    isStalled: (partition: number) => boolean = () => false,
  ) {
    this.#isStalled = isStalled;
    this.#random = ports.random;
    this.#clock = ports.clock;
    this.#batchBytes = batchBytes;
  }

  get(topic: TopicView): number {
    const leader = topic.partitions[this.#current]?.leader;
    if (leader === undefined || leader < 0) this.#choose(topic);
    return this.#current;
  }

  /** Counts a finished batch, and moves on to another partition once this one has had enough bytes or time. */
  sealed(partition: number, batchBytes: number): void {
    if (partition !== this.#current) return;
    this.#bytes += batchBytes;
    const stayedMs = this.#clock.monotonicMs() - this.#sinceMs;
    if (this.#bytes >= this.#batchBytes || stayedMs >= STICKY_PARTITION_MAX_MS) this.#current = -1;
  }

  #choose(topic: TopicView): void {
    this.#bytes = 0;
    this.#sinceMs = this.#clock.monotonicMs();
    const hasLeader = (at: number): boolean => (topic.partitions[at]?.leader ?? -1) >= 0;
    for (let probe = 0; probe < PROBES; probe++) {
      this.#current = Math.floor(this.#random.float() * topic.partitionCount);
      if (hasLeader(this.#current)) break;
    }
    if (!this.#isStalled(this.#current)) return;
    for (let skips = 1; skips < Math.min(topic.partitionCount, STALLED_SKIPS_MAX); skips++) {
      const next = (this.#current + skips) % topic.partitionCount;
      if (!hasLeader(next) || this.#isStalled(next)) continue;
      this.#current = next;
      return;
    }
  }
}
