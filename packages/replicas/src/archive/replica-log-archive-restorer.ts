/**
 * Loads a log from the object store before its replica leads. That is needed in two cases:
 *
 *   - A restored partition loads the newest records of its restore point, or all records if it is
 *     compacted. Followers then copy as usual. Every replica has a prefix of the same batches, so
 *     after a failover the next leader resumes the load at its own log end.
 *   - After an unclean election, the object store is authoritative: a log that lacks uploaded
 *     records restarts at the offset where the uploads end.
 *
 * If a mirror has truncated the log, the removed records are first dropped from the store's index.
 */
import { readPartitionBackupBatches } from '@relevo/archive/backups';
import {
  errorMessageOrRethrow,
  archiveUnavailableError,
} from '@relevo/archive/archive-object-store-client';
import { defined } from '@relevo/base/assert';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { Semaphore } from '@relevo/base/semaphore';
import { sleep } from '@relevo/base/sleep';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import type { ArchivePointer } from '@relevo/controller/parts/archive';
import { manifestListsTruncatedRecords } from '@relevo/controller/mirrors/rewinds';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import {
  decodeProducerSnapshot,
  encodeProducerSnapshot,
} from '@relevo/log/producers/producer-snapshot';
import { NO_COORDINATOR_EPOCH } from '@relevo/log/segment/markers';
import { patchBaseOffsetAndEpoch } from '@relevo/record/batch-header';
import { encodeControlBatch } from '@relevo/record/control-batch';
import { ManifestCodec, PartitionSeedCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type {
  Extent,
  PartitionBackup,
  TransactionOutcomes,
} from '@relevo/rpc/gen/cluster/archive-objects';
import type { Partition } from '../partition.ts';
import { appendFromLeader } from '../replication/leader-parts.ts';
import { isLogConsistentWithArchive } from './archive-parts.ts';
import type { ArchiveUploadDeps } from './archive-parts.ts';
import { truncateArchivedLog } from './rewound-uploads.ts';

const AT_ONCE = 16;
const RETRY_MS = 1000;

interface StoreLoad {
  readonly leaderEpoch: number;
  isDone: boolean;
  problem?: string;
}

/**
 * Returns the log that is being loaded from the object store. Throws if the replica is no longer
 * about to lead, so call it again after each `await`.
 */
type OwnLog = () => PartitionLog;

export class ReplicaLogArchiveRestorer {
  readonly #deps: ArchiveUploadDeps;
  readonly #storeLoads = new WeakMap<Partition, StoreLoad>();
  readonly #slots = new Semaphore(AT_ONCE);
  #closed = false;

  constructor(deps: ArchiveUploadDeps) {
    this.#deps = deps;
  }

  /**
   * Whether the log needs nothing from the object store, so that the replica may lead. If not, this
   * starts the load, and the replica has no role until `ready` is called.
   */
  isReady(partition: Partition, leaderEpoch: number, ready: () => void): boolean {
    const known = this.#storeLoads.get(partition);
    if (known?.leaderEpoch === leaderEpoch) return known.isDone;
    const { pointer } = partition;
    if (
      pointer.seed === undefined &&
      !manifestListsTruncatedRecords(pointer) &&
      !lacksUploads(partition)
    )
      return true;
    const storeLoad = { leaderEpoch, isDone: false };
    this.#storeLoads.set(partition, storeLoad);
    partition.becomeIdle();
    void this.#run(partition, storeLoad, ready);
    return false;
  }

  problemOf(partition: Partition): string | undefined {
    return this.#storeLoads.get(partition)?.problem;
  }

  close(): void {
    this.#closed = true;
  }

  async #run(partition: Partition, storeLoad: StoreLoad, ready: () => void): Promise<void> {
    const { image, timers, logger } = this.#deps;
    const { topicId, number, name } = partition;
    const isWanted = (): boolean =>
      !this.#closed &&
      partition.isOpen &&
      partition.failure === undefined &&
      liveOrSoftDeletedPartitionOf(image(), topicId, number)?.leaderEpoch === storeLoad.leaderEpoch;
    const log: OwnLog = () => {
      if (isWanted()) return partition.log;
      throw archiveUnavailableError(`this broker is no longer to lead ${name}`);
    };
    while (isWanted() && !storeLoad.isDone) {
      try {
        if (manifestListsTruncatedRecords(partition.pointer))
          await this.#slots.run(() =>
            truncateArchivedLog(this.#deps, partition, storeLoad.leaderEpoch),
          );
        await this.#slots.run(() => this.#fill(partition, log));
        // Sync outside `#slots`, which limits the concurrent loads, so that many logs can share one
        // fsync.
        await log().sync();
        if (!isWanted()) break;
        partition.logLoaded();
        storeLoad.isDone = true;
        ready();
      } catch (error) {
        const why = errorMessageOrRethrow(error);
        if (!isWanted()) break;
        storeLoad.problem = `${name} cannot be loaded: ${why}`;
        logger.warn('could not load a partition from the store; will retry', {
          partition: name,
          why,
        });
        await sleep(timers, RETRY_MS);
      }
    }
    delete storeLoad.problem;
  }

  async #fill(partition: Partition, log: OwnLog): Promise<void> {
    const { pointer } = partition;
    // Truncating at the log end removes no records. It only drops a leader epoch in which this
    // replica led but wrote nothing.
    log().truncateTo(log().logEndOffset);
    if (pointer.seed !== undefined) await this.#restore(partition, pointer.seed, log);
    log();
    if (lacksUploads(partition)) await this.#restartAfter(partition, pointer, log);
  }

  async #restore(partition: Partition, seed: Extent, log: OwnLog): Promise<void> {
    const { objects, clock } = this.#deps;
    const { backup: stored, outcomes } = await objects.decode(seed, PartitionSeedCodec);
    const backup = defined(stored, 'the partition of a seed');
    const { isCompacted, startOffset, manifestEnd, endOffset, leaderEpoch } = backup;
    const root = await objects.decode(backup.manifest, ManifestCodec);
    const producers = await objects.read(isCompacted ? undefined : root.producers);
    const tailStart = Math.max(manifestEnd, backup.tail[0]?.startOffset ?? endOffset);
    const start = (isCompacted ? startOffset : tailStart) as Offset;
    if (log().lastRecordEpoch > leaderEpoch) return;
    if (start > 0 && log().logEndOffset <= start) {
      await log().prepareForAppends();
      log().truncateFullyAndStartAt(start, producers);
      partition.logLoaded();
    }
    const gapsBelow = Math.min(Math.max(backup.gapsBelow, root.gapsBelow), endOffset);
    if (gapsBelow > start) await log().allowGapsBelow(gapsBelow as Offset);
    const blocks = readPartitionBackupBatches(objects, backup, log().logEndOffset);
    for await (const { block, batches } of blocks) {
      if (!log().acceptsNow(batches.length)) await log().prepareForAppends();
      if (block.endsMs > Math.max(block.maxTimestamp, 0))
        log().learnArrivals([{ offset: block.startOffset, atMs: block.endsMs }]);
      appendFromLeader(log(), batches, clock.wallMs(), leaderEpoch as LeaderEpoch);
    }
    if (log().logEndOffset < endOffset)
      throw archiveUnavailableError(
        `its point ends at offset ${log().logEndOffset}, not ${endOffset}`,
      );
    log().deleteRecordsBefore(start);
    if (outcomes !== undefined) this.#endTransactions(log(), backup, outcomes);
  }

  /**
   * Appends markers for the transactions that were open at the restore point. The markers get the
   * leader epoch stored in the restore point. Reusing that epoch is safe, because every replica
   * that becomes leader writes identical markers.
   */
  #endTransactions(
    log: PartitionLog,
    backup: PartitionBackup,
    outcomes: TransactionOutcomes,
  ): void {
    const { crc32c, clock } = this.#deps;
    const leaderEpoch = backup.leaderEpoch as LeaderEpoch;
    for (const [producerId, { firstOffset }] of [...log.transactions.open]) {
      if (firstOffset >= backup.endOffset) continue;
      const type = outcomes.committed.includes(producerId) ? 'commit' : 'abort';
      const { epoch } = defined(log.producers.entryOf(producerId), 'the producer of a transaction');
      const marker = encodeControlBatch(
        { type, coordinatorEpoch: NO_COORDINATOR_EPOCH },
        { producerId, producerEpoch: epoch, timestampMs: outcomes.timeMs },
        crc32c,
      );
      patchBaseOffsetAndEpoch(marker, 0, { baseOffset: log.logEndOffset, leaderEpoch });
      log.appendAsFollower(marker, clock.wallMs());
    }
  }

  async #restartAfter(partition: Partition, pointer: ArchivePointer, log: OwnLog): Promise<void> {
    const { objects, crc32c, logger } = this.#deps;
    const root = await objects.decode(pointer.manifest, ManifestCodec);
    const known = decodeProducerSnapshot(await objects.read(root.producers), crc32c) ?? [];
    // Mark all producers' transactions as closed. The object store already records whether each
    // uploaded transaction was aborted, and no marker will arrive to close one in the new, empty
    // log.
    const producers = known.map((entry) => ({ ...entry, openFrom: undefined }));
    logger.warn('the store has records that this leader lacks: its log starts again after them', {
      partition: partition.name,
      endedAt: log().logEndOffset,
      startsAt: pointer.endOffset,
    });
    log().truncateFullyAndStartAt(
      pointer.endOffset as Offset,
      encodeProducerSnapshot(producers, crc32c),
    );
    partition.logLoaded();
  }
}

const lacksUploads = (partition: Partition): boolean =>
  partition.pointer.isTiered && !isLogConsistentWithArchive(partition, partition.pointer);
