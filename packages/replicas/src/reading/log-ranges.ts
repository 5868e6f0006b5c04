/**
 * One interface for reading batches from either part of a partition: the object store or the local
 * disk. The caller must check whether this replica may serve the read.
 *
 *     logStartOffset          localLogStartOffset          logEndOffset
 *           ├── remote: object store ──┼──── local: the disk ────┤
 */
import { PendingObjectStoreLoad } from '@relevo/archive/loading';
import { sliceBatches } from '@relevo/archive/archived-log-reader';
import type { Offset } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import { LogError } from '@relevo/log/files/log-error';
import { NO_ABORTED_TRANSACTIONS } from '@relevo/record/batch-filter';
import type { AbortedTransaction } from '@relevo/record/batch-filter';
import { endOffsetOf } from '@relevo/record/validate';
import type { ExcessClientLatencyMonitor } from '@relevo/replication/excess-client-latency-monitor';
import type { TieredStorageReader } from '../archive/tiered-storage-reader.ts';
import { skipEmptyBatches } from '../empty-batches.ts';
import type { SkipEmptyBatchesOptions } from '../empty-batches.ts';
import type { PartitionReadOptions } from '../partition-io.ts';
import type { Partition } from '../partition.ts';

export interface LogRangeReader {
  /**
   * Reads whole batches from `options.offset` on, and none that ends above `end`. Returns a promise
   * only while it reads the disk. Fails with a LogError or a StoreError.
   */
  read(
    partition: Partition,
    options: PartitionReadOptions,
    end: Offset,
  ): LogRangeReadResult | Promise<LogRangeReadResult>;
}

export type LogRangeReadResult =
  /** `aborted` lists the aborted transactions that overlap the batches, if the read is `stable`. */
  | {
      readonly kind: 'batches';
      readonly batches: Uint8Array;
      readonly aborted: readonly AbortedTransaction[];
    }
  | { readonly kind: 'loading'; readonly loading: PendingObjectStoreLoad }
  /** `PartitionReadOptions.allocate` has refused to provide memory for the batches. */
  | { readonly kind: 'noMemory' }
  /** The read found only empty batches before `nextOffset`, and the reader asked to skip those. */
  | { readonly kind: 'onlyEmpty'; readonly nextOffset: Offset }
  /** Local retention has deleted the segment during the read, but the object store has the records. */
  | { readonly kind: 'movedToStore' }
  /** The log has changed during the read, so the batches or their aborted transactions may be outdated. */
  | { readonly kind: 'stale' };

const NOTHING: Uint8Array = new Uint8Array(0);

export interface LocalLogReaderDeps {
  readonly clock: Clock;
  readonly latency: ExcessClientLatencyMonitor;
}

export class LocalLogReader implements LogRangeReader {
  readonly #deps: LocalLogReaderDeps;

  constructor(deps: LocalLogReaderDeps) {
    this.#deps = deps;
  }

  read(
    partition: Partition,
    options: PartitionReadOptions,
    end: Offset,
  ): LogRangeReadResult | Promise<LogRangeReadResult> {
    const { offset, maxBytes, atLeastOne, allocate, skipsEmpty, upTo, through } = options;
    const { leader, follower } = partition;
    const read: SkipEmptyBatchesOptions['read'] = (from) =>
      through
        ? through.cache.read(partition.log, { from, maxBytes, upTo: end, atLeastOne }, through)
        : partition.log.readInto({ from, maxBytes, upTo: end, atLeastOne, allocate });
    let batches = read(offset as Offset);
    if (skipsEmpty !== undefined) batches = skipEmptyBatches(batches, { skipsEmpty, end, read });
    if (batches === undefined) return { kind: 'noMemory' };
    if (!(batches instanceof Promise)) return withLocalAborts(partition, options, batches);
    const { clock, latency } = this.#deps;
    const askedMs = clock.monotonicMs();
    return batches.then(
      (bytes): LogRangeReadResult => {
        if (bytes === undefined) return { kind: 'noMemory' };
        const nowMs = clock.monotonicMs();
        latency.observe(nowMs - askedMs, nowMs);
        // The index of aborted transactions may have lost entries during the read: a change of
        // leadership may truncate the log, and retention trims the index.
        const mayLackAborts =
          upTo === 'stable' &&
          (partition.leader !== leader ||
            !partition.isOpen ||
            offset < partition.localLogStartOffset);
        if (mayLackAborts || partition.follower !== follower) return { kind: 'stale' };
        return withLocalAborts(partition, options, bytes);
      },
      (error: unknown): LogRangeReadResult => {
        const isDeleted = error instanceof LogError && error.kind === 'outOfRange';
        if (isDeleted && partition.pointer.isTiered) return { kind: 'movedToStore' };
        throw error;
      },
    );
  }
}

/**
 * Reads the offsets that are only in the object store. Each read is served from one cached block,
 * which lists its own aborted transactions.
 */
export class RemoteLogReader implements LogRangeReader {
  readonly #remote: TieredStorageReader;

  constructor(remote: TieredStorageReader) {
    this.#remote = remote;
  }

  read(partition: Partition, options: PartitionReadOptions, end: Offset): LogRangeReadResult {
    const { offset, maxBytes, atLeastOne, allocate, skipsEmpty, upTo } = options;
    const block = this.#remote.blockAt(partition, offset);
    if (block instanceof PendingObjectStoreLoad) return { kind: 'loading', loading: block };
    const cached = sliceBatches(block.batches, offset, { upTo: end, maxBytes, atLeastOne });
    const nextOffset = endOffsetOf(cached);
    if (nextOffset === undefined)
      return { kind: 'batches', batches: NOTHING, aborted: NO_ABORTED_TRANSACTIONS };
    const copy = allocate ? allocate(cached.length) : new Uint8Array(cached.length);
    if (copy === undefined) return { kind: 'noMemory' };
    copy.set(cached);
    // Even a tiered topic can have batches without records, if it used to be a compacted topic.
    const batches = skipsEmpty
      ? skipEmptyBatches(copy, { skipsEmpty, end, read: () => undefined })
      : copy;
    if (!(batches instanceof Uint8Array)) return { kind: 'onlyEmpty', nextOffset };
    if (upTo !== 'stable') return { kind: 'batches', batches, aborted: NO_ABORTED_TRANSACTIONS };
    const aborted = block.aborted.filter(
      (transaction) => transaction.firstOffset < nextOffset && transaction.lastOffset >= offset,
    );
    return { kind: 'batches', batches, aborted };
  }
}

const withLocalAborts = (
  partition: Partition,
  { offset, upTo }: PartitionReadOptions,
  batches: Uint8Array,
): LogRangeReadResult => ({
  kind: 'batches',
  batches,
  aborted: upTo === 'stable' ? abortedIn(partition, offset, batches) : NO_ABORTED_TRANSACTIONS,
});

/** Lists the aborted transactions that overlap `batches`, which were read from offset `from` on. */
function abortedIn(
  { log }: Partition,
  from: number,
  batches: Uint8Array,
): readonly AbortedTransaction[] {
  const { aborted } = log.transactions;
  if (aborted.parts.length === 0) return NO_ABORTED_TRANSACTIONS;
  return aborted.between(from, endOffsetOf(batches) ?? from);
}
