/**
 * Reads and lookups for the offsets of a partition that are only in the object store. All may fail
 * with a StoreError.
 */
import { PendingObjectStoreLoad, untilLoadedFromObjectStore } from '@relevo/archive/loading';
import { isObjectMissingOrDamaged } from '@relevo/archive/archive-object-store-client';
import type { BatchBlock } from '@relevo/archive/range-writer';
import { sliceBatches } from '@relevo/archive/archived-log-reader';
import type { ArchivedLogReader } from '@relevo/archive/archived-log-reader';
import { ApiError } from '@relevo/base/errors';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { hasRemoteOnlyRecords } from '@relevo/controller/parts/archive';
import { LeaderEpochCache } from '@relevo/log/files/leader-epoch-cache';
import type { EpochEntry } from '@relevo/log/files/leader-epoch-cache';
import type { TimestampedOffset } from '@relevo/log/segment/time-lookup';
import type { EpochEnd } from '@relevo/replication/divergence';
import type { Partition } from '../partition.ts';
import type { ArchiveUploadVerifierDeps } from './archive-upload-verifier.ts';

export class TieredStorageReader {
  readonly #remote: ArchivedLogReader;
  readonly #reportDamage: ArchiveUploadVerifierDeps['reportDamage'];

  constructor(remote: ArchivedLogReader, reportDamage: ArchiveUploadVerifierDeps['reportDamage']) {
    this.#remote = remote;
    this.#reportDamage = reportDamage;
  }

  /**
   * Returns the cached block that contains `offset`, or starts to load it, and reads ahead. Copy
   * its bytes before any `await`, because their memory is reused.
   */
  blockAt(partition: Partition, offset: number): BatchBlock | PendingObjectStoreLoad {
    try {
      return this.#remote.block(partition.pointer, offset, partition);
    } catch (error) {
      const span = { startOffset: offset, endOffset: offset + 1, bytes: 0 };
      if (isObjectMissingOrDamaged(error))
        this.#reportDamage(partition, { ...span, problem: error.message });
      throw error;
    }
  }

  /** Returns a copy of the uploaded batch that contains `offset`. */
  batchAt({ pointer }: Partition, offset: number): Promise<BatchBlock> {
    return untilLoadedFromObjectStore(() => {
      const block = this.#remote.block(pointer, offset);
      if (block instanceof PendingObjectStoreLoad) return block;
      return { ...block, batches: sliceBatches(block.batches, offset, { maxBytes: 0 }).slice() };
    });
  }

  /**
   * Like `PartitionLog.offsetForTimestamp`, but searches the object store as well as the local log.
   */
  async offsetForTimestamp(
    partition: Partition,
    wanted: number | 'latest',
    upTo: Offset,
  ): Promise<TimestampedOffset | undefined> {
    const { log, pointer, localLogStartOffset, logStartOffset, name } = partition;
    const isRemote = logStartOffset < localLogStartOffset;
    let found = await log.offsetForTimestamp(wanted, upTo);
    // The search covers the local log, and the object store below the offset `searchedBelow`. If
    // retention has meanwhile moved the local log start above that offset, the records in between
    // would be missed. The client must then retry.
    const searchedBelow = isRemote
      ? Math.max(pointer.endOffset, localLogStartOffset)
      : localLogStartOffset;
    const hasSkipped =
      hasRemoteOnlyRecords(partition.pointer) && log.localLogStartOffset > searchedBelow;
    if (hasSkipped || (found?.offset ?? logStartOffset) < logStartOffset)
      throw new ApiError(
        'OFFSET_NOT_AVAILABLE',
        `${name} has changed during the search: try again`,
      );
    if (!isRemote) return found;
    const sinceMs =
      wanted === 'latest'
        ? Math.max(await this.#remote.latestTimestamp(pointer), found?.timestamp ?? 0)
        : wanted;
    found = (await this.#remote.firstRecordSince(pointer, sinceMs)) ?? found;
    return found !== undefined && found.offset < upTo ? found : undefined;
  }

  /**
   * Returns where a leader epoch ends. Epochs from before the local log start are looked up in the
   * manifest, because the local log has forgotten them.
   */
  endOfEpoch(partition: Partition, epoch: LeaderEpoch): EpochEnd | PendingObjectStoreLoad {
    const { manifest, isTiered, lastEpoch, endOffset } = partition.pointer;
    const local = partition.endOffsetForEpoch(epoch);
    if (
      !isTiered ||
      !manifest ||
      epoch >= lastEpoch ||
      local.endOffset > partition.localLogStartOffset
    )
      return local;
    const root = this.#remote.peekPage(manifest);
    if (root instanceof PendingObjectStoreLoad) return root;
    // Safe cast: the epochs were taken from batches, and the manifest has passed its checksum.
    const epochs = LeaderEpochCache.of(root.epochs as readonly EpochEntry[]);
    return epochs.endOffset(epoch, endOffset as Offset);
  }
}
