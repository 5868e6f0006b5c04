/**
 * Uploads a partition's records to the object store during one leader epoch, and updates the
 * archive pointer, the metadata entry that says what is uploaded. A new leader can rely on that
 * pointer at once, because after an election the controller accepts no updates from earlier epochs.
 */
import { uploadedRangeObjectKey } from '@relevo/archive/keys';
import type { ClusterFolderAndGcRound } from '@relevo/archive/keys';
import { totalManifestEntryBytes } from '@relevo/archive/manifest';
import {
  concatManifests,
  manifestSuffix,
  trimOldestUploadedRange,
  truncatedManifestRoot,
  withoutLostProducerSnapshot,
} from '@relevo/archive/manifest-edits';
import {
  isObjectMissingOrDamaged,
  archiveUnavailableError,
  undefinedIfObjectLost,
} from '@relevo/archive/archive-object-store-client';
import { ARCHIVE_BLOCK_BYTES, ArchiveRangeWriter } from '@relevo/archive/range-writer';
import type { BatchBlock } from '@relevo/archive/range-writer';
import type { OffsetSpan } from '@relevo/archive/verify-upload';
import { assert, defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import { Semaphore } from '@relevo/base/semaphore';
import { hasRemoteOnlyRecords } from '@relevo/controller/parts/archive';
import type { ArchivePointer } from '@relevo/controller/parts/archive';
import { LogError } from '@relevo/log/files/log-error';
import { endOffsetOf } from '@relevo/record/validate';
import { manifest as emptyManifest } from '@relevo/rpc/gen/cluster/archive-objects';
import type { Manifest, ManifestEntry } from '@relevo/rpc/gen/cluster/archive-objects';
import type { LeaderRole } from '../leader-role.ts';
import { estimateLogBytesFromOffset } from '../log-sizes.ts';
import type { Partition } from '../partition.ts';
import { isLogConsistentWithArchive } from './archive-parts.ts';
import type { ArchiveUploadDeps } from './archive-parts.ts';

/**
 * How many objects a leader uploads before it commits them to the cluster metadata, if the latency
 * between nodes is high. A commit then takes longer than an upload, so with one commit per object a
 * backlog would only grow.
 */
const DISTANT_RANGES_PER_COMMIT = 16;

/**
 * Describes a partition's records in the object store: their index (the manifest), offset range,
 * last leader epoch and size.
 */
export type ArchivedLogSummary = Pick<
  ArchivePointer,
  'manifest' | 'startOffset' | 'endOffset' | 'lastEpoch' | 'bytes'
>;

export class PartitionArchiveUploader {
  readonly partition: Partition;
  /** The error message, while the partition's index in the object store is missing or damaged. */
  lostManifest: string | undefined;
  readonly #role: LeaderRole;
  readonly #parts: ArchiveUploadDeps;
  readonly #jobs = new Semaphore(1);
  readonly #commits = new Semaphore(1);
  /**
   * Whether the controller is being asked to mark the partition as tiered. If it agrees, the log
   * start offset in that request becomes the one that clients see. So local retention must not
   * delete any records until the answer arrives.
   */
  #isTiering = false;
  #uploadsTo = Infinity;
  /** Caches the last lookup of the nearest batch boundary at or below an offset. */
  #cachedBatchBoundary = { offset: 0, boundary: 0 };
  /** The time since which records have been waiting for their upload to the object store. */
  #waitingSinceMs: number | undefined;

  constructor(partition: Partition, role: LeaderRole, parts: ArchiveUploadDeps) {
    this.partition = partition;
    this.#role = role;
    this.#parts = parts;
  }

  get leads(): boolean {
    return this.partition.leader === this.#role;
  }

  /**
   * Whether the log start for clients is kept in the cluster metadata (the archive pointer), as for
   * tiered logs. It must then be advanced there instead of in the local log.
   */
  get startsInPointer(): boolean {
    return this.#isTiering || hasRemoteOnlyRecords(this.partition.pointer);
  }

  /** The offset at which the upload in progress ends, or Infinity if nothing is being uploaded. */
  get uploadsTo(): number {
    return this.#uploadsTo;
  }

  /**
   * Describes the partition's records in the object store, after which the next upload continues.
   * If they are only a backup and no longer match the log, the result is empty, so uploading starts
   * over.
   */
  get uploaded(): ArchivedLogSummary {
    const { partition } = this;
    const { pointer, log, logStartOffset } = partition;
    if (hasRemoteOnlyRecords(pointer)) return pointer;
    const fits =
      pointer.manifest !== undefined &&
      pointer.endOffset > logStartOffset &&
      isLogConsistentWithArchive(partition, pointer) &&
      this.removedBelow <= pointer.endOffset &&
      !(log.config.isCompacted && pointer.bytes > 2 * log.sizeBytes);
    return fits
      ? archivedLogSummaryWithStartOffset(pointer, logStartOffset)
      : emptyArchivedLogSummary(logStartOffset);
  }

  /**
   * The offset below which compaction may have removed tombstones or transaction markers. A backup
   * that ends below this offset must start over, because it may have missed those records.
   */
  get removedBelow(): number {
    const { tombstonesRemovedBelow, markersRemovedBelow } = this.partition.log.compaction;
    return Math.max(tombstonesRemovedBelow, markersRemovedBelow);
  }

  /** Caps an upload's end offset, to exclude records of a mirrored topic that a cluster failover may truncate. */
  #capAtRewindFloor(end: number): number {
    const { rewindFloor: offset, log } = this.partition;
    if (end <= offset) return end;
    try {
      if (offset !== this.#cachedBatchBoundary.offset)
        this.#cachedBatchBoundary = { offset, boundary: log.boundaryBelow(offset as Offset) };
    } catch (error) {
      // The log reports a read error itself. Keep the previous batch boundary as the upload limit.
      if (!(error instanceof LogError)) throw error;
    }
    return Math.min(offset, this.#cachedBatchBoundary.boundary);
  }

  /** About how many bytes below `end` are due for upload. */
  dueBytes(end: number): number {
    const upTo = this.#capAtRewindFloor(end);
    const { partition } = this;
    const { clock, options } = this.#parts;
    const from = Math.max(this.uploaded.endOffset, partition.localLogStartOffset);
    if (from >= upTo) return 0;
    const nowMs = clock.monotonicMs();
    this.#waitingSinceMs ??= nowMs;
    const bytes = Math.max(
      1,
      estimateLogBytesFromOffset(partition, from) - estimateLogBytesFromOffset(partition, upTo),
    );
    // Upload as soon as a closed segment has records that are not uploaded. Local retention may
    // have rolled the segment in order to delete it, and cannot do so before the upload.
    const hasRolled = partition.isTiered && from < (partition.log.segments.at(-1)?.baseOffset ?? 0);
    const isOld = nowMs - this.#waitingSinceMs >= options.rangeMs;
    return bytes >= options.rangeBytes || hasRolled || isOld ? bytes : 0;
  }

  /** The time until the next upload is due, assuming that no more records are appended. */
  get dueInMs(): number {
    const { clock, options } = this.#parts;
    const { localLogStartOffset, logEndOffset } = this.partition;
    if (Math.max(this.uploaded.endOffset, localLogStartOffset) >= logEndOffset) return Infinity;
    if (this.#capAtRewindFloor(logEndOffset) < logEndOffset) return 0;
    return (this.#waitingSinceMs ?? -Infinity) + options.rangeMs - clock.monotonicMs();
  }

  /**
   * Runs `job` under this partition's archive lock, so that uploads, retention and restore points
   * take turns. Rejects if the leadership is over.
   */
  exclusively<Result>(job: () => Promise<Result>): Promise<Result> {
    return this.#jobs.run(() => {
      this.checkLeads();
      return job();
    });
  }

  /**
   * Uploads the next part of the log to the object store, at most to the offset `end`, which must
   * not be above the last stable offset. Call it within `exclusively`.
   */
  async upload(end: number): Promise<void> {
    const upTo = this.#capAtRewindFloor(end);
    const { partition } = this;
    const scope = this.#scope;
    const { manifest: replaced } = partition.pointer;
    const before = this.uploaded;
    let after = before;
    let rangesLeft = this.#parts.roundTripMs ? DISTANT_RANGES_PER_COMMIT : 1;
    this.#uploadsTo = upTo;
    try {
      // Keep uploading to the end of the log's compacted part before committing. A backup that
      // ended earlier could hold a value whose tombstone is compacted away before it gets uploaded.
      do after = await this.#parts.slots.run(() => this.#addRange(after, upTo, scope));
      while (
        after.endOffset < Math.min(upTo, this.#compactedBelow()) ||
        (--rangesLeft > 0 && this.#fillsRange(after.endOffset, upTo))
      );
    } catch (error) {
      if (isObjectMissingOrDamaged(error) && hasRemoteOnlyRecords(partition.pointer))
        this.lostManifest = error.message;
      else if (isObjectMissingOrDamaged(error)) await this.restartBackup();
      throw error;
    } finally {
      this.#uploadsTo = Infinity;
    }
    await this.commit((now) => {
      const isOvertaken = before.manifest !== undefined && this.removedBelow > before.endOffset;
      if (now.manifest?.key !== replaced?.key || (isOvertaken && !now.isTiered)) return undefined;
      const isTiered = hasRemoteOnlyRecords(now) || partition.isTiered;
      return { ...archivedLogSummaryWithStartOffset(after, partition.logStartOffset), isTiered };
    }, scope);
    this.#waitingSinceMs = undefined;
  }

  /** Discards the partition's backup, so that the whole log is uploaded again. Does nothing for tiered data. */
  restartBackup(): Promise<void> {
    return this.commit((now) =>
      hasRemoteOnlyRecords(now) ? undefined : emptyArchivedLogSummary(0),
    );
  }

  /**
   * Uploads the `damaged` offset range again from the local log. If the objects after that range
   * cannot be reused, their records are uploaded again too, at most to offset `upTo`. A single
   * metadata update then switches to the new objects. The caller must hold the `exclusively` lock.
   */
  async uploadAgain(damaged: OffsetSpan, upTo: number): Promise<void> {
    const { objects, clock, slots, put } = this.#parts;
    const scope = this.#scope;
    const { pointer, log } = this.partition;
    const root = await truncatedManifestRoot(objects, pointer, damaged.startOffset, clock.wallMs());
    // Reuse the objects after the damaged range, unless compaction has changed that range in the
    // local log. The re-uploaded batches might then not end exactly where the next object begins.
    const rest =
      damaged.startOffset < log.gapsBelow
        ? undefined
        : await undefinedIfObjectLost(manifestSuffix(objects, pointer, damaged.endOffset));
    const limit = rest?.startOffset ?? Math.max(this.#capAtRewindFloor(upTo), pointer.endOffset);
    const kept = {
      ...pointer,
      endOffset: damaged.startOffset,
      bytes: totalManifestEntryBytes(root.entries),
    };
    let after = await slots.run(() => this.#addRange(kept, limit, scope, root));
    while (after.endOffset < Math.min(limit, pointer.endOffset))
      after = await slots.run(() => this.#addRange(after, limit, scope));
    if (rest !== undefined) {
      const joined = await concatManifests(objects, after, rest, this.#newKey(scope, limit));
      await Promise.all(joined.objects.map(put));
      after = { ...pointer, manifest: joined.manifest };
    }
    await this.#replace(pointer, after, scope);
  }

  /**
   * If the uploaded producer state snapshot is missing or damaged, removes the reference to it,
   * which would make restores fail. The caller must hold the `exclusively` lock.
   */
  async dropLostProducers(): Promise<void> {
    const { objects, put } = this.#parts;
    const scope = this.#scope;
    const { pointer } = this.partition;
    const root = await withoutLostProducerSnapshot(
      objects,
      pointer,
      this.#newKey(scope, pointer.endOffset),
    );
    if (root === undefined) return;
    await Promise.all(root.objects.map(put));
    await this.#replace(pointer, { ...pointer, manifest: root.manifest }, scope);
  }

  /** Rewrites the oldest upload, `first`, without its deleted batches. Call it within `exclusively`. */
  async trim(pointer: ArchivePointer, first: ManifestEntry): Promise<void> {
    const { objects, clock, slots, put } = this.#parts;
    const scope = this.#scope;
    const target = { key: this.#newKey(scope, pointer.startOffset), nowMs: clock.wallMs() };
    const manifest = await slots.run(async () => {
      const trimmed = await trimOldestUploadedRange(objects, pointer, first, target);
      await Promise.all(trimmed.objects.map(put));
      return trimmed.manifest;
    });
    await this.#replace(pointer, { ...pointer, manifest }, scope);
  }

  /**
   * Reads at least one batch from the local log. Rejects if this leadership is over, because the
   * log may be truncated then. Pooled buffers are added to `taken`, for the caller to release.
   */
  async read(
    from: number,
    upTo: number,
    bytesMax: number = ARCHIVE_BLOCK_BYTES,
    taken: Uint8Array[] = [],
  ): Promise<BatchBlock> {
    this.checkLeads();
    const { log, name } = this.partition;
    const { memory } = this.#parts;
    let last: Uint8Array = new Uint8Array(0);
    const allocate = (length: number): Uint8Array => (last = memory.acquire(length));
    const range = { from: from as Offset, upTo: upTo as Offset };
    const read = await log.readInto({ ...range, maxBytes: bytesMax, atLeastOne: true, allocate });
    assert(read !== undefined, 'an upload always gets memory');
    this.checkLeads();
    const end = endOffsetOf(read);
    if (end === undefined || from < log.localLogStartOffset)
      throw archiveUnavailableError(`offset ${from} of ${name} was deleted during its upload`);
    // Copy a small result: a view would keep the whole read buffer in memory.
    const batches = 2 * read.length < read.buffer.byteLength ? new Uint8Array(read) : read;
    if (batches === read) taken.push(last);
    else memory.release(last);
    const aborted = log.transactions.aborted.between(from, end);
    return { startOffset: from, batches, aborted, arrivedMs: log.arrivals.latestMs(from, end) };
  }

  /**
   * Asks the controller to update the partition's archive pointer, the metadata entry that says
   * which records are in the object store. Does nothing if `change` returns undefined, and rejects
   * if the controller refuses. After an upload, `scope` names the garbage collection round in which
   * that upload began.
   */
  commit(
    change: (current: ArchivePointer) => Partial<ArchivePointer> | undefined,
    scope?: ClusterFolderAndGcRound,
  ): Promise<void> {
    const { partition } = this;
    return this.#commits.run(async () => {
      this.checkLeads();
      const current = partition.pointer;
      const changed = change(current);
      if (changed === undefined) return;
      const pointer = { ...current, ...changed, version: current.version + 1 };
      this.#isTiering = pointer.isTiered;
      await this.#parts.propose({
        topicId: partition.topicId,
        partition: partition.number,
        pointer,
        leaderEpoch: this.#role.replica.leaderEpoch,
        generation: (scope ?? this.#scope).generation,
        round: scope?.round,
      });
      this.#isTiering = false;
      this.checkLeads();
      const { version, manifest, startOffset } = partition.pointer;
      const isSame = manifest?.key === pointer.manifest?.key && startOffset === pointer.startOffset;
      if (!isSame || version !== pointer.version)
        throw new ApiError(
          'LEADER_NOT_AVAILABLE',
          `${partition.name} has changed meanwhile: try again`,
        );
      this.deleteBelowLogStart();
    });
  }

  /** A tiered partition's log start offset is kept in the cluster metadata. Deletes the local records below it. */
  deleteBelowLogStart(): void {
    const { logStartOffset, localLogStartOffset, highWatermark, log } = this.partition;
    if (logStartOffset <= localLogStartOffset || logStartOffset > highWatermark) return;
    log.deleteRecordsBefore(logStartOffset);
    this.#role.boundsMoved();
  }

  checkLeads(): void {
    if (this.leads) return;
    const message = `this broker no longer leads ${this.partition.name}`;
    throw new ApiError('NOT_LEADER_OR_FOLLOWER', message);
  }

  get #scope(): ClusterFolderAndGcRound {
    return defined(this.#parts.image().archive, 'the archive of an upload');
  }

  #replace(
    before: ArchivePointer,
    after: ArchivedLogSummary,
    scope: ClusterFolderAndGcRound,
  ): Promise<void> {
    return this.commit(({ manifest, startOffset, isTiered }) => {
      if (manifest?.key === before.manifest?.key && isTiered === before.isTiered)
        return archivedLogSummaryWithStartOffset(after, startOffset);
      throw archiveUnavailableError(`${this.partition.name} has changed during its upload`);
    }, scope);
  }

  #newKey(scope: ClusterFolderAndGcRound, offset: number): string {
    const { topicId, number: partition } = this.partition;
    const { leaderEpoch } = this.#role.replica;
    return uploadedRangeObjectKey(
      scope,
      { topicId, partition, offset, leaderEpoch },
      this.#parts.random,
    );
  }

  #compactedBelow(): number {
    this.checkLeads();
    return this.partition.log.gapsBelow;
  }

  #fillsRange(from: number, upTo: number): boolean {
    const { partition } = this;
    if (from >= upTo || from < partition.localLogStartOffset) return false;
    return (
      estimateLogBytesFromOffset(partition, from) - estimateLogBytesFromOffset(partition, upTo) >=
      this.#parts.options.rangeBytes
    );
  }

  /**
   * Uploads the next records as one object, starting at `before.endOffset`, and adds it to the
   * manifest (the index of the uploads). `edited` is a manifest to use instead of the stored one.
   */
  async #addRange(
    before: ArchivedLogSummary,
    upTo: number,
    scope: ClusterFolderAndGcRound,
    edited?: Manifest,
  ): Promise<ArchivedLogSummary> {
    const { objects, remote, options, clock, crc32c, memory, put } = this.#parts;
    const root =
      edited ??
      (before.manifest
        ? await remote.page(before.manifest)
        : emptyManifest({ refreshedMs: clock.wallMs() }));
    const producers = await objects.read(root.producers);
    this.checkLeads();
    const { log } = this.partition;
    let offset = Math.max(before.endOffset, log.localLogStartOffset);
    const range = new ArchiveRangeWriter(this.#newKey(scope, offset), root, producers, crc32c);
    const taken: Uint8Array[] = [];
    const blockBytes = Math.min(ARCHIVE_BLOCK_BYTES, options.rangeBytes >> 2);
    do offset = range.add(await this.read(offset, upTo, blockBytes, taken), clock.wallMs());
    while (offset < upTo && range.object.length < options.rangeBytes);
    const { startOffset } = before;
    const bytes = before.bytes + range.object.length;
    const { manifest, objects: finished } = range.finish({
      startOffset,
      gapsBelow: log.gapsBelow,
      knowsProducer: (id) => log.producers.knows(id),
    });
    await Promise.all(finished.map(put));
    for (const block of taken) memory.release(block);
    return { manifest, startOffset, endOffset: offset, lastEpoch: range.lastEpoch, bytes };
  }
}

export const emptyArchivedLogSummary = (offset: number): ArchivedLogSummary => ({
  manifest: undefined,
  startOffset: offset,
  endOffset: offset,
  lastEpoch: -1,
  bytes: 0,
});

/**
 * Returns the description of a partition's uploaded records with its start moved up to `offset`.
 * Its size in bytes may be too high until retention next runs.
 */
export function archivedLogSummaryWithStartOffset(
  uploaded: ArchivedLogSummary,
  offset: number,
): ArchivedLogSummary {
  if (offset <= uploaded.startOffset) return uploaded;
  return offset < uploaded.endOffset
    ? { ...uploaded, startOffset: offset }
    : emptyArchivedLogSummary(offset);
}
