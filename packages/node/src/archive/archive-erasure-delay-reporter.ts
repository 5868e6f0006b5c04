/** Lists the reasons why deleted records may stay in the object store for longer than `erasure.deadline.ms`. */
import { relatedClusterFolders } from '@relevo/archive/folders';
import { uuid } from '@relevo/base/ids';
import { restorePointAgeMs } from '@relevo/controller/archive/point-expiry';
import type { ArchiveDeps } from './archive-deps.ts';
import type { ArchiveTask } from './archive-tasks.ts';
import type { FutureDatedRestorePointAges } from './future-dated-restore-point-ages.ts';
import { shortenRetentionPauses } from './pointer-edits.ts';

export class ArchiveErasureDelayReporter {
  readonly task: ArchiveTask;
  readonly #deps: ArchiveDeps;
  readonly #ages: FutureDatedRestorePointAges;
  #folders: readonly string[] = [];
  #isCurrent = false;

  constructor(deps: ArchiveDeps, ages: FutureDatedRestorePointAges) {
    this.#deps = deps;
    this.#ages = ages;
    this.task = {
      what: 'review what holds erased records',
      isDue: () => this.#deadlineMs >= 0 && deps.image().archive !== undefined && !this.#isCurrent,
      run: () => shortenRetentionPauses(deps).then(() => this.#reloadFolders()),
    };
  }

  get problems(): string[] {
    if (this.#deadlineMs < 0) return [];
    const { clock, settings } = this.#deps;
    const { 'backup.retention.ms': retentionMs, 'archive.gc.interval.ms': graceMs } =
      settings.current;
    const holds = this.#folders.map(
      (folder) =>
        `the folder ${folder} has copies from a restore or a reset, or pins them: see "relevo backup folders"`,
    );
    const [oldest] = this.#ages.points();
    if (oldest !== undefined && restorePointAgeMs(oldest, clock.wallMs()) > retentionMs + graceMs)
      holds.push(
        `the point ${oldest.id} cannot expire: make a later whole one with "relevo backup create"`,
      );
    return holds.map((hold) => `erasure: ${hold}`);
  }

  /** Marks the cached list of the object store's folders as stale, so that it is read again. */
  invalidate(): void {
    this.#isCurrent = false;
  }

  async #reloadFolders(): Promise<void> {
    const { archive, clusterId = '', storedTopics, deletedTopics } = this.#deps.image();
    this.#folders = await relatedClusterFolders(
      this.#deps.objects,
      { generation: archive?.generation ?? '', clusterId },
      (id) => storedTopics.has(uuid(id)) || deletedTopics.has(uuid(id)),
    );
    this.#isCurrent = true;
  }

  get #deadlineMs(): number {
    return this.#deps.settings.current['erasure.deadline.ms'];
  }
}
