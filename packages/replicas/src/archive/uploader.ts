/**
 * The uploads of one leadership, and all changes that it makes to its partition's pointer. A leader knows what is uploaded
 * from its first moment, because the controller accepts no pointer of an earlier epoch after the election.
 */
import { rangeKey } from '@relevo/archive/keys';
import type { Scope } from '@relevo/archive/keys';
import { isLost, unavailable } from '@relevo/archive/objects';
import { BLOCK_BYTES, RangeWriter } from '@relevo/archive/range-writer';
import type { Block } from '@relevo/archive/range-writer';
import { assert, defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import { isMutated } from '@relevo/base/mutations';
import { Semaphore } from '@relevo/base/semaphore';
import { hasRemotePart } from '@relevo/controller/parts/archive';
import type { ArchivePointer } from '@relevo/controller/parts/archive';
import { endOffsetOf } from '@relevo/record/validate';
import { manifest as emptyManifest } from '@relevo/rpc/gen/cluster/archive-objects';
import type { LeaderRole } from '../leader-role.ts';
import { bytesFrom } from '../log-sizes.ts';
import type { Partition } from '../partition.ts';
import { continuesUploads } from './archive-parts.ts';
import type { ArchiveParts } from './archive-parts.ts';

/** Between distant nodes a commit takes longer than an upload, so with one for each range a backlog would only grow. */
const DISTANT_RANGES_PER_COMMIT = 16;

/** The part of a pointer that describes its manifest. */
export type Uploaded = Pick<
  ArchivePointer,
  'manifest' | 'startOffset' | 'endOffset' | 'lastEpoch' | 'bytes'
>;

export class Uploader {
  readonly partition: Partition;
  readonly #role: LeaderRole;
  readonly #parts: ArchiveParts;
  readonly #jobs = new Semaphore(1);
  readonly #commits = new Semaphore(1);
  /** The outcome of a proposal is open that would fix the log start for clients. Until then it must not move here. */
  #isTiering = false;
  #uploadsTo = Infinity;
  /** Since when there are records to upload. */
  #waitingSinceMs: number | undefined;

  constructor(partition: Partition, role: LeaderRole, parts: ArchiveParts) {
    this.partition = partition;
    this.#role = role;
    this.#parts = parts;
  }

  get leads(): boolean {
    return this.partition.leader === this.#role;
  }

  /** Whether the log start for clients moves by a change of the pointer, and not by one of the local log. */
  get startsInPointer(): boolean {
    return this.#isTiering || hasRemotePart(this.partition.pointer);
  }

  /** Where the running upload ends; Infinity: there is none. */
  get uploadsTo(): number {
    return this.#uploadsTo;
  }

  /** What the next range continues. A mere backup starts over if it no longer fits the log. */
  get uploaded(): Uploaded {
    const { partition } = this;
    const { pointer, log, logStartOffset } = partition;
    if (hasRemotePart(pointer)) return pointer;
    const fits =
      pointer.manifest !== undefined &&
      pointer.endOffset > logStartOffset &&
      continuesUploads(partition, pointer) &&
      this.removedBelow <= pointer.endOffset &&
      !(log.config.isCompacted && pointer.bytes > 2 * log.sizeBytes);
    return fits ? startingAt(pointer, logStartOffset) : nothingAt(logStartOffset);
  }

  /** A copy of the log that ends below this offset cannot be continued: it might never get a tombstone or a marker. */
  get removedBelow(): number {
    const { tombstonesRemovedBelow, markersRemovedBelow } = this.partition.log.compaction;
    if (isMutated('backup-lacks-tombstones')) return 0;
    return Math.max(tombstonesRemovedBelow, markersRemovedBelow);
  }

  /** About how many bytes below `upTo` are due for upload. */
  dueBytes(upTo: number): number {
    const { partition } = this;
    const { clock, options } = this.#parts;
    const from = Math.max(this.uploaded.endOffset, partition.localLogStartOffset);
    if (from >= upTo) return 0;
    const nowMs = clock.monotonicMs();
    this.#waitingSinceMs ??= nowMs;
    const bytes = Math.max(1, bytesFrom(partition, from) - bytesFrom(partition, upTo));
    // Local retention rolls the segments that it wants to delete.
    const hasRolled = partition.isTiered && from < (partition.log.segments.at(-1)?.baseOffset ?? 0);
    const isOld = nowMs - this.#waitingSinceMs >= options.rangeMs;
    return bytes >= options.rangeBytes || hasRolled || isOld ? bytes : 0;
  }

  /** Uploads, retention and restore points take turns. */
  exclusively<Result>(job: () => Promise<Result>): Promise<Result> {
    return this.#jobs.run(() => {
      this.checkLeads();
      return job();
    });
  }

  /** Uploads the next ranges below `upTo`, which must be stable. Call it `exclusively`. */
  async upload(upTo: number): Promise<void> {
    const { partition } = this;
    const scope = this.#scope;
    const { manifest: replaced } = partition.pointer;
    const before = this.uploaded;
    let after = before;
    let rangesLeft = this.#parts.roundTripMs ? DISTANT_RANGES_PER_COMMIT : 1;
    this.#uploadsTo = upTo;
    try {
      // Only a copy of all that was compacted can be continued.
      do after = await this.#parts.slots.run(() => this.#addRange(after, upTo, scope));
      while (
        after.endOffset < Math.min(upTo, this.#compactedBelow()) ||
        (--rangesLeft > 0 && this.#fillsRange(after.endOffset, upTo))
      );
    } catch (error) {
      if (isLost(error) && hasRemotePart(partition.pointer)) {
        const otherwise = `delete the records before offset ${before.endOffset}, so that uploads go on`;
        throw unavailable(`${error.message}. If there is no copy, ${otherwise}`);
      }
      if (isLost(error)) await this.commit(() => nothingAt(0));
      throw error;
    } finally {
      this.#uploadsTo = Infinity;
    }
    await this.commit((now) => {
      const isOvertaken = before.manifest !== undefined && this.removedBelow > before.endOffset;
      if (now.manifest?.key !== replaced?.key || (isOvertaken && !now.isTiered)) return undefined;
      const isTiered = hasRemotePart(now) || partition.isTiered;
      return { ...startingAt(after, partition.logStartOffset), isTiered };
    }, scope);
    this.#waitingSinceMs = undefined;
  }

  /**
   * Batches of the local log, at least one. Rejects if this leadership is over, because the log may be truncated then.
   * `taken` gets their memory, to be given back.
   */
  async read(
    from: number,
    upTo: number,
    bytesMax: number = BLOCK_BYTES,
    taken: Uint8Array[] = [],
  ): Promise<Block> {
    this.checkLeads();
    const { log, name } = this.partition;
    const { memory } = this.#parts;
    let last: Uint8Array = new Uint8Array(0);
    const allocate = (length: number): Uint8Array => (last = memory.take(length));
    const range = { from: from as Offset, upTo: upTo as Offset };
    const read = await log.readInto({ ...range, maxBytes: bytesMax, atLeastOne: true, allocate });
    assert(read !== undefined, 'an upload always gets memory');
    this.checkLeads();
    const end = endOffsetOf(read);
    if (end === undefined || from < log.localLogStartOffset)
      throw unavailable(`offset ${from} of ${name} was deleted during its upload`);
    // A view would keep all that the log has read in memory.
    const batches = 2 * read.length < read.buffer.byteLength ? new Uint8Array(read) : read;
    if (batches === read) taken.push(last);
    else memory.give(last);
    return { startOffset: from, batches, aborted: log.transactions.aborted.between(from, end) };
  }

  /**
   * Changes the pointer, unless `change` returns undefined. Rejects if the controller refuses. `scope`: that in which
   * the upload of a new manifest began.
   */
  commit(
    change: (current: ArchivePointer) => Partial<ArchivePointer> | undefined,
    scope?: Scope,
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
      this.followStart();
    });
  }

  /** Deletes locally what the pointer has deleted. */
  followStart(): void {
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

  get #scope(): Scope {
    return defined(this.#parts.image().archive, 'the archive of an upload');
  }

  #compactedBelow(): number {
    this.checkLeads();
    return this.partition.log.gapsBelow;
  }

  #fillsRange(from: number, upTo: number): boolean {
    const { partition } = this;
    if (from >= upTo || from < partition.localLogStartOffset) return false;
    return (
      bytesFrom(partition, from) - bytesFrom(partition, upTo) >= this.#parts.options.rangeBytes
    );
  }

  async #addRange(before: Uploaded, upTo: number, scope: Scope): Promise<Uploaded> {
    const { objects, remote, options, random, clock, crc32c, memory, put } = this.#parts;
    const root = before.manifest ? await remote.page(before.manifest) : emptyManifest();
    const producers = await objects.read(root.producers);
    this.checkLeads();
    const { topicId, number: partition, log } = this.partition;
    const { leaderEpoch } = this.#role.replica;
    let offset = Math.max(before.endOffset, log.localLogStartOffset);
    const key = rangeKey(scope, { topicId, partition, offset, leaderEpoch }, random);
    const range = new RangeWriter(key, root, producers, crc32c);
    const taken: Uint8Array[] = [];
    const blockBytes = Math.min(BLOCK_BYTES, options.rangeBytes >> 2);
    do offset = range.add(await this.read(offset, upTo, blockBytes, taken), clock.wallMs());
    while (offset < upTo && range.object.length < options.rangeBytes);
    const { startOffset } = before;
    const bytes = before.bytes + range.object.length;
    const manifest = range.finish({
      startOffset,
      gapsBelow: log.gapsBelow,
      knowsProducer: (id) => log.producers.knows(id),
    });
    await put(range.object);
    for (const block of taken) memory.give(block);
    return { manifest, startOffset, endOffset: offset, lastEpoch: range.lastEpoch, bytes };
  }
}

const nothingAt = (offset: number): Uploaded => ({
  manifest: undefined,
  startOffset: offset,
  endOffset: offset,
  lastEpoch: -1,
  bytes: 0,
});

/** Without the records below `offset`. The size is corrected by the next look of retention. */
export function startingAt(uploaded: Uploaded, offset: number): Uploaded {
  if (offset <= uploaded.startOffset) return uploaded;
  return offset < uploaded.endOffset ? { ...uploaded, startOffset: offset } : nothingAt(offset);
}
