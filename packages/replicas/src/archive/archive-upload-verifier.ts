/**
 * Verifies a tiered log's uploads before their local segments are deleted (invariant B1). The
 * leader reads the uploads back from the object store, and replaces damaged ones from its disk.
 * Followers delete only what their leader has deleted.
 */
import { archiveUnavailableError } from '@relevo/archive/archive-object-store-client';
import { firstUploadDamage } from '@relevo/archive/verify-upload';
import type { VerifiedUploadSpan } from '@relevo/archive/verify-upload';
import { Semaphore } from '@relevo/base/semaphore';
import { supportsFolderHistory } from '@relevo/controller/cluster/features';
import { hasRemoteOnlyRecords } from '@relevo/controller/parts/archive';
import type { Partition } from '../partition.ts';
import type { ArchiveUploadDeps } from './archive-parts.ts';
import type { PartitionArchiveUploader } from './uploader.ts';

/** Uploaded segments are verified and then deleted locally in steps of this size, to free disk space early. */
const STEP_BYTES = 64 * 1024 * 1024;

export interface ArchiveUploadVerifierDeps extends ArchiveUploadDeps {
  readonly applyRetention: (partition: Partition) => void;
  /** Returns the offset up to which the partition's records may currently be uploaded. */
  readonly uploadLimitOf: (partition: Partition) => number;
  readonly reportDamage: (partition: Partition, damage: VerifiedUploadSpan) => void;
}

export class ArchiveUploadVerifier {
  /** The offset below which uploads were just verified, so that local segments may be deleted. Otherwise 0. */
  verifiedUpTo = 0;
  /** The size of the segments that local retention would delete once their uploads are verified. */
  bytesAwaitingVerification = 0;
  readonly #uploader: PartitionArchiveUploader;
  readonly #deps: ArchiveUploadVerifierDeps;
  readonly #turns = new Semaphore(1);
  #damage: string | undefined;

  constructor(uploader: PartitionArchiveUploader, deps: ArchiveUploadVerifierDeps) {
    this.#uploader = uploader;
    this.#deps = deps;
  }

  /** The damage that waits for its repair. */
  get damage(): string | undefined {
    return this.#damage ?? this.#uploader.lostManifest;
  }

  get isDue(): boolean {
    const { leads, partition } = this.#uploader;
    if (!leads || !partition.knowsLatest) return false;
    return this.damage !== undefined || this.#nextVerifyEnd() > partition.localLogStartOffset;
  }

  /** Repairs known damage in the object store. If there is none, verifies the uploads of the oldest local segments. */
  run(): Promise<void> {
    return this.#turns.run(() => {
      this.#uploader.checkLeads();
      return this.damage === undefined ? this.#releaseLocalSegments() : this.#repair();
    });
  }

  /** Replaces damaged uploads from the local log. Local retention deletes nothing until that is done. */
  repair(problem: string): Promise<void> {
    this.#damage ??= problem;
    return this.#turns.run(() => {
      this.#uploader.checkLeads();
      // Set `#damage` again: another repair may have cleared it while this one was queued.
      this.#damage ??= problem;
      return this.#repair();
    });
  }

  async #releaseLocalSegments(): Promise<void> {
    const { partition } = this.#uploader;
    const { image, catalog } = this.#deps;
    const generation = image().archive?.generation;
    // Fail if the object store has lost this cluster's registration object. The remedy for that,
    // `relevo backup reset`, discards all uploads, so the local segments must not be deleted.
    await catalog.checkRegistered(generation ?? 'none');
    this.#uploader.checkLeads();
    const end = this.#nextVerifyEnd();
    const damage = await this.#check(partition.localLogStartOffset, end);
    // A copy of the disks from before these uploads must be able to tell that they are no garbage.
    if (damage === undefined && supportsFolderHistory(image())) await this.#deps.recordHistory();
    this.#uploader.checkLeads();
    // Keep the local segments if `relevo backup reset` has discarded all uploads during the check.
    if (generation !== image().archive?.generation) return;
    this.#damage ??= damage?.problem;
    if (this.damage !== undefined) return;
    this.bytesAwaitingVerification = 0;
    this.verifiedUpTo = end;
    this.#deps.applyRetention(partition);
    this.verifiedUpTo = 0;
  }

  async #repair(): Promise<void> {
    const uploader = this.#uploader;
    const { partition } = uploader;
    const { catalog, image, reportDamage } = this.#deps;
    const { pointer, localLogStartOffset: start } = partition;
    // Check that the object store is the right one and is mounted, or all uploads would seem lost.
    await catalog.checkRegistered(image().archive?.generation ?? 'none');
    for (let from: number = start; from < pointer.endOffset;) {
      const damage = await this.#check(from, pointer.endOffset);
      if (damage === undefined) break;
      await this.#uploadAgain(damage);
      from = damage.endOffset;
    }
    const { lostManifest: problem } = uploader;
    if (problem !== undefined)
      await this.#uploadAgain({ startOffset: Infinity, endOffset: Infinity, bytes: 0, problem });
    await uploader.exclusively(() => uploader.dropLostProducers());
    // Check whether the damage extends to records that are no longer on the local disk. Those
    // cannot be uploaded again, so just report it.
    const lost = await this.#check(start - 1, start);
    if (lost) reportDamage(partition, lost);
    this.#damage = undefined;
    uploader.lostManifest = undefined;
  }

  /** Replaces a damaged offset range in the object store with the records from the local log. */
  #uploadAgain({ startOffset, endOffset, problem: why }: VerifiedUploadSpan): Promise<void> {
    const uploader = this.#uploader;
    const { partition } = uploader;
    const { logger, uploadLimitOf } = this.#deps;
    return uploader.exclusively(async () => {
      const { pointer, localLogStartOffset, name } = partition;
      if (!hasRemoteOnlyRecords(pointer)) return;
      const from = Math.max(Math.min(startOffset, pointer.endOffset), localLogStartOffset);
      const upTo = uploadLimitOf(partition);
      if (upTo < pointer.endOffset)
        throw archiveUnavailableError('its leader does not know yet what is committed');
      if (from >= Math.min(upTo, endOffset)) return;
      await uploader.uploadAgain({ startOffset: from, endOffset }, upTo);
      uploader.lostManifest = undefined;
      logger.warn('repaired damaged uploads from the disk', { partition: name, from, why });
    });
  }

  async #check(from: number, endOffset: number): Promise<VerifiedUploadSpan | undefined> {
    const { manifest, startOffset } = this.#uploader.partition.pointer;
    const span = { startOffset: Math.max(from, startOffset), endOffset };
    const damage = await firstUploadDamage(this.#deps, manifest, span);
    this.#uploader.checkLeads();
    return damage;
  }

  /** Returns the end offset of the next uploaded segments to verify, so that local retention can delete them. */
  #nextVerifyEnd(): number {
    const { log, pointer } = this.#uploader.partition;
    let end = 0;
    let leftBytes = hasRemoteOnlyRecords(pointer)
      ? Math.min(this.bytesAwaitingVerification, STEP_BYTES)
      : 0;
    if (leftBytes === 0) return end;
    for (const { nextOffset, sizeBytes } of log.segments) {
      if (leftBytes <= 0 || nextOffset > pointer.endOffset) break;
      end = nextOffset;
      leftBytes -= sizeBytes;
    }
    return end;
  }
}
