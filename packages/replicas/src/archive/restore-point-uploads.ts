/**
 * A broker's part in creating a restore point. It briefly holds (freezes) its high watermarks to
 * get a snapshot that is consistent across partitions, and then uploads the tails: the newest
 * records, which are not in the object store yet.
 *
 *     prepared ──hold──> high watermarks stand still ──upload──> tails are being uploaded ──> done
 *
 * The controller asks for the upload once all brokers have frozen their high watermarks. A broker
 * refuses if its freeze has timed out by then. So the backup succeeds only if all freezes
 * overlapped, and it holds the committed records of one moment (invariant B2). Appends and
 * replication go on during a freeze; only acknowledgements wait.
 */
import { backupTailsFolder, uniqueObjectKey } from '@relevo/archive/keys';
import { totalManifestEntryBytes } from '@relevo/archive/manifest';
import {
  runWithConcurrencyLimit,
  archiveUnavailableError,
} from '@relevo/archive/archive-object-store-client';
import { createRateLimiter } from '@relevo/archive/rate-limit';
import { BackupTailWriter, reusedBackupBlocks } from '@relevo/archive/tails';
import { defined } from '@relevo/base/assert';
import { timeoutPlusConnectLatency } from '@relevo/base/connect-latency';
import { sleep } from '@relevo/base/sleep';
import type { PointStep, UploadedPoint } from '@relevo/rpc/gen/cluster/archive';
import type { PartitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import type { Partition } from '../partition.ts';
import type { ArchiveUploadDeps } from './archive-parts.ts';
import type { PartitionArchiveUploader } from './uploader.ts';
import { HIGH_WATERMARK_PAUSE_MAX_MS } from '../high-watermark-pauses.ts';

const IMAGE_POLL_MS = 10;
const IMAGE_WAIT_MS = 2000;
const PARTITIONS_AT_ONCE = 4;
/**
 * A backup reads this many partitions per second, so that it does not slow down producers. The rate
 * is raised if the backup would otherwise take more than `SPREAD_S` seconds.
 */
const PARTITIONS_PER_S = 50;
const SPREAD_S = 10;
/**
 * A restore point uploads this many partitions before the rate limit `PARTITIONS_PER_S` applies.
 */
const UNPACED = 32;
/** How long the deletion of records waits for a running backup to read them. After that, the backup fails. */
const YIELD_MS = 2000;

/**
 * A partition's leader epoch, high watermark and last stable offset at the moment of a restore
 * point.
 */
interface Mark {
  readonly uploader: PartitionArchiveUploader;
  readonly leaderEpoch: number;
  readonly end: number;
  readonly stable: number;
  backup?: Promise<PartitionBackup>;
}

interface Attempt {
  readonly id: string;
  readonly all: readonly Mark[];
  /**
   * The partitions whose records this restore point has yet to read, each with its offsets at the
   * moment of the restore point.
   */
  readonly marks: Map<Partition, Mark>;
  readonly tails: BackupTailWriter;
}

interface EarlierTail extends PartitionBackup {
  readonly pointId: string;
  /**
   * The version of the partition's pointer at the time of this earlier upload. The pointer is the
   * metadata entry that says which records are in the object store.
   */
  readonly version: number;
  readonly removedBelow: number;
  /** When the partition was last backed up without reusing the previous backup's objects, in monotonic ms. */
  readonly sinceMs: number;
}

export class RestorePointUploads {
  readonly #parts: ArchiveUploadDeps;
  readonly #uploaderOf: (partition: Partition) => PartitionArchiveUploader;
  /**
   * What earlier backups have uploaded of each partition, so that the next backup can reuse it. Up
   * to two are kept: the latest backup, which may have failed, and the last successful one before
   * it.
   */
  readonly #earlierUploads = new WeakMap<PartitionArchiveUploader, readonly EarlierTail[]>();
  #prepared = '';
  #attempt: Attempt | undefined;
  #endHold: (() => void) | undefined;

  constructor(
    parts: ArchiveUploadDeps,
    uploaderOf: (partition: Partition) => PartitionArchiveUploader,
  ) {
    this.#parts = parts;
    this.#uploaderOf = uploaderOf;
  }

  /**
   * The partition's last stable offset at the time of the running backup, or Infinity if no backup
   * is waiting to read the partition. Uploads and compaction must not pass this offset.
   */
  limitOf(partition: Partition): number {
    return this.#attempt?.marks.get(partition)?.stable ?? Infinity;
  }

  /**
   * Lets a running backup read the partition now, before records are deleted from it. The wait is
   * limited: if the read takes too long, the backup fails and the deletion proceeds.
   */
  async readBeforeDeletion(partition: Partition): Promise<void> {
    const attempt = this.#attempt;
    const mark = attempt?.marks.get(partition);
    if (attempt === undefined || mark === undefined) return;
    // Ignore an error here. The backup awaits the same promise, and reports the error.
    const read = this.#backupOf(attempt, mark).catch(() => undefined);
    await Promise.race([
      read,
      sleep(this.#parts.timers, timeoutPlusConnectLatency(this.#parts, YIELD_MS)),
    ]);
    attempt.marks.delete(partition);
  }

  /** The first step of a backup. Makes the slow checks now, because the next step blocks all acks=all producers. */
  async prepare({ pointId, metadataIndex, allowPartial }: PointStep): Promise<void> {
    const { image, timers, catalog } = this.#parts;
    for (let waitedMs = 0; image().index < metadataIndex; waitedMs += IMAGE_POLL_MS) {
      if (waitedMs >= timeoutPlusConnectLatency(this.#parts, IMAGE_WAIT_MS))
        throw archiveUnavailableError('it does not have the latest metadata');
      await sleep(timers, IMAGE_POLL_MS);
    }
    await catalog.checkRegistered(image().archive?.generation ?? 'none');
    this.#partitionOffsets(allowPartial);
    this.#prepared = pointId;
  }

  hold({ pointId: id, allowPartial }: PointStep): void {
    const { image, holds, options, random, crc32c, put, localId } = this.#parts;
    if (id !== this.#prepared) throw archiveUnavailableError('it is not prepared for this point');
    this.#prepared = '';
    this.cancel();
    const scope = defined(image().archive, 'the archive of a point');
    const newKey = (): string =>
      uniqueObjectKey(`${backupTailsFolder(scope.generation)}${id}-${localId}`, scope, random);
    const tails = new BackupTailWriter(options.rangeBytes, { newKey, crc32c, put });
    const marks = this.#partitionOffsets(allowPartial);
    this.#attempt = { id, all: [...marks.values()], marks, tails };
    this.#endHold = holds.hold(() => this.cancel());
  }

  async upload({ pointId }: PointStep): Promise<UploadedPoint> {
    const attempt = this.#attempt;
    if (attempt?.id !== pointId || this.#endHold === undefined)
      throw archiveUnavailableError(
        `the brokers did not all answer within ${timeoutPlusConnectLatency(this.#parts, HIGH_WATERMARK_PAUSE_MAX_MS)} ms`,
      );
    this.#release();
    try {
      const backups: PartitionBackup[] = [];
      const pace = createRateLimiter(this.#parts, () =>
        Math.max(PARTITIONS_PER_S, attempt.all.length / SPREAD_S),
      );
      const add = async (mark: Mark): Promise<void> => {
        if (backups.length >= UNPACED) await pace(1);
        backups.push(await this.#backupOf(attempt, mark));
      };
      await runWithConcurrencyLimit(attempt.all, add, PARTITIONS_AT_ONCE);
      const bytes = backups.reduce(
        (sum, one) => sum + one.manifestBytes + totalManifestEntryBytes(one.tail),
        0,
      );
      return { partitions: await attempt.tails.finish(backups), bytes };
    } finally {
      this.cancel(pointId);
    }
  }

  /** Ends this broker's work on a backup (restore point), and lets the paused high watermarks advance again. */
  cancel(pointId: string | undefined = this.#attempt?.id): void {
    if (pointId === this.#prepared) this.#prepared = '';
    if (pointId !== this.#attempt?.id) return;
    this.#attempt?.marks.clear();
    this.#attempt = undefined;
    this.#release();
  }

  #release(): void {
    this.#endHold?.();
    this.#endHold = undefined;
  }

  /**
   * Returns the leader epoch, high watermark and last stable offset of each partition led here. If
   * a partition's high watermark is not reliable yet, as after an election, this throws. With
   * `allowPartial`, it skips that partition instead.
   */
  #partitionOffsets(allowPartial: boolean): Map<Partition, Mark> {
    const { image, table, localId } = this.#parts;
    const marks = new Map<Partition, Mark>();
    for (const { id, name, partitions } of image().topicsById.values()) {
      partitions.forEach(({ leader, leaderEpoch }, number) => {
        if (leader !== localId) return;
        const partition = table.find(id, number);
        if (partition?.leader?.replica.leaderEpoch !== leaderEpoch || !partition.knowsLatest) {
          if (allowPartial) return;
          throw archiveUnavailableError(
            `it does not know yet what is committed in ${name}-${number}`,
          );
        }
        const { highWatermark: end, lastStableOffset: stable } = partition;
        marks.set(partition, { uploader: this.#uploaderOf(partition), leaderEpoch, end, stable });
      });
    }
    return marks;
  }

  #backupOf(attempt: Attempt, mark: Mark): Promise<PartitionBackup> {
    mark.backup ??= mark.uploader.exclusively(() => this.#read(attempt, mark));
    return mark.backup;
  }

  async #read({ id, marks, tails }: Attempt, mark: Mark): Promise<PartitionBackup> {
    const { uploader, leaderEpoch, end, stable } = mark;
    const { partition } = uploader;
    const { topicId, name, log } = partition;
    const check = (): void => {
      uploader.checkLeads();
      if (!marks.has(partition))
        throw archiveUnavailableError(`the upload of ${name} was interrupted`);
    };
    for (check(); uploader.dueBytes(stable) > 0; check()) await uploader.upload(stable);

    const { uploaded, removedBelow } = uploader;
    const { version } = partition.pointer;
    const { manifest, startOffset, endOffset: manifestEnd } = uploaded;
    // Reuse an earlier backup's uploads only if that backup is listed in the cluster metadata.
    // Otherwise it has failed or expired, and its objects may be garbage collected.
    const { points } = this.#parts.image();
    const earlier = this.#earlierUploads.get(uploader)?.find(({ pointId }) => points.has(pointId));
    const nowMs = this.#parts.clock.monotonicMs();
    // Limit for how long backups keep reusing the objects of earlier ones. An object is kept whole
    // while any part of it is reused, so records deleted from the logs could survive in it forever.
    const isContinued =
      earlier?.version === version &&
      nowMs - earlier.sinceMs < this.#parts.options.refreshMs &&
      earlier.removedBelow === removedBelow &&
      earlier.manifest?.key === manifest?.key;
    const usable = isContinued
      ? earlier.tail.filter(({ endOffset }) => endOffset > manifestEnd)
      : [];
    const tail = reusedBackupBlocks(usable, end);
    const from = Math.max(tail.at(-1)?.endOffset ?? manifestEnd, log.localLogStartOffset);
    for (let offset = from; offset < end; check()) {
      const block = await tails.add(topicId, await uploader.read(offset, end));
      tail.push(block);
      offset = block.endOffset;
    }
    if (uploader.removedBelow !== removedBelow || manifestEnd > end)
      throw archiveUnavailableError(`${name} has changed during its upload`);
    marks.delete(partition);

    const backup: PartitionBackup = {
      topicId,
      partition: partition.number,
      leaderEpoch,
      startOffset,
      endOffset: end,
      stableOffset: stable,
      tail,

      manifest,
      manifestEnd,
      manifestBytes: uploaded.bytes,
      manifestEpoch: uploaded.lastEpoch,
      gapsBelow: log.gapsBelow,
      isCompacted: log.config.isCompacted && !partition.pointer.isTiered,
    };
    this.#earlierUploads.set(uploader, [
      {
        ...backup,
        pointId: id,
        version,
        removedBelow,
        sinceMs: isContinued ? earlier.sinceMs : nowMs,
      },
      ...(earlier ? [earlier] : []),
    ]);
    return backup;
  }
}
