/**
 * When a collection or a restore suspects that objects have left the store, the audit finds the
 * partitions that lack them. It reports these as damage, so that their leaders upload them again.
 */
import { archiveUnavailableError } from '@relevo/archive/archive-object-store-client';
import { findMissingUploads } from '@relevo/archive/missing-uploads';
import { uuid } from '@relevo/base/ids';
import type { RestorePointChange } from '@relevo/controller/parts/archive';
import type { DamagedSpan } from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveDeps } from './archive-deps.ts';
import type { ObjectStoreScrubber } from './object-store-scrubber.ts';
import { readPartitionBackups } from './scrubbing.ts';

export class UploadAudit {
  readonly #deps: ArchiveDeps;
  readonly #health: ObjectStoreScrubber;
  /** The number of suspicions that no audit has followed up yet. */
  #suspicions = 0;
  /** The last point that was found to lack objects. */
  #damagedPoint: string | undefined;
  /** Whether the point after it may lack them too, because it began before they were replaced. */
  #doubtsNextPoint = false;
  /** Whether a rival is the cause of the present suspicions, or of the repairs that followed them. */
  #followsRival = false;

  constructor(deps: ArchiveDeps, health: ObjectStoreScrubber) {
    this.#deps = deps;
    this.#health = health;
  }

  get isDue(): boolean {
    if (this.#suspicions > 0) return true;
    return this.#doubtsNextPoint && this.#lastPoint?.id !== this.#damagedPoint;
  }

  suspect(): void {
    this.#suspicions++;
  }

  /** A rival has probably deleted something, so points wait until that is known and replaced. */
  suspectRival(): void {
    this.#followsRival = true;
    this.suspect();
  }

  /** Rejects if a new point might refer to what a rival has deleted. A partial one waits for no leader. */
  checkMayAddPoints(allowPartial: boolean): void {
    this.#followsRival &&= this.#suspicions > 0 || (this.#health.isRepairing && !allowPartial);
    if (this.#followsRival)
      throw archiveUnavailableError(
        'uploads that another cluster may have deleted are being checked and replaced: try again',
      );
  }

  /** No collection may run meanwhile, because what it deletes would look lost. */
  async run(): Promise<void> {
    const suspicions = this.#suspicions;
    if (suspicions > 0) await this.#auditPointers();
    const isWhole = await this.#auditLastPoint();
    this.#doubtsNextPoint = !isWhole && (suspicions > 0 || this.#health.isRepairing);
    this.#suspicions -= suspicions;
  }

  async #auditPointers(): Promise<void> {
    const { objects, image, logger } = this.#deps;
    const logs = [...image().pointers].flatMap(([topicId, ofTopic]) =>
      [...ofTopic].map(([partition, pointer]) => ({
        ...pointer,
        topicId,
        partition,
        manifestEnd: pointer.endOffset,
        tail: [],
      })),
    );
    const missing = [...(await findMissingUploads(objects, logs))];
    const spansOf = (isTiered: boolean): DamagedSpan[] =>
      missing.flatMap(([log, spans]) => (log.isTiered === isTiered ? spans : []));
    if (missing.length === 0) return;
    await this.#health.noteDamaged(undefined, spansOf(false));
    this.#health.noteUnreadable(spansOf(true));
    logger.warn('uploads are missing from the store: let no lifecycle rule expire its objects', {
      partitions: missing.length,
      why: missing[0]?.[1][0]?.problem,
    });
  }

  /** Returns whether the last point has all its objects. */
  async #auditLastPoint(): Promise<boolean> {
    const { objects, image } = this.#deps;
    const point = this.#lastPoint;
    if (point === undefined) return true;
    const backups = await readPartitionBackups(this.#deps, point);
    // The records of a purged topic may have been erased on purpose.
    const live = backups?.filter(({ topicId }) => image().storedTopics.has(uuid(topicId)));
    const missing = [...(await findMissingUploads(objects, live ?? []))];
    if (backups !== undefined && missing.length === 0) return true;
    // Leaders reuse a tail for the next point, until they are told that it is lost.
    const tails = missing.flatMap(([{ manifestEnd }, spans]) =>
      spans.filter(({ endOffset }) => endOffset > manifestEnd),
    );
    await this.#health.noteDamaged(point.id, point.id === this.#damagedPoint ? [] : tails);
    this.#damagedPoint = point.id;
    return false;
  }

  get #lastPoint(): RestorePointChange | undefined {
    return [...this.#deps.image().points.values()].at(-1);
  }
}
