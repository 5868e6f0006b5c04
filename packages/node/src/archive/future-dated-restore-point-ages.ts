/**
 * Counts the age of restore points that are dated in the future (`base/src/future-dates.ts`). The
 * counts are saved in the metadata now and then, so that the next controller goes on from there.
 */
import { FutureTimestampAgeTracker, isFutureDate } from '@relevo/base/future-dates';
import type { RestorePointChange } from '@relevo/controller/parts/archive';
import type { ArchiveDeps } from './archive-deps.ts';
import type { ArchiveTask } from './archive-tasks.ts';

const [SAVE_INTERVAL_MIN_MS, SAVE_INTERVAL_MAX_MS] = [1_000, 600_000];
const SAVES_PER_RETENTION = 10;

export class FutureDatedRestorePointAges {
  readonly task: ArchiveTask;
  readonly #deps: ArchiveDeps;
  readonly #dates = new FutureTimestampAgeTracker<string>();

  constructor(deps: ArchiveDeps) {
    this.#deps = deps;
    this.task = {
      what: 'save the age of a restore point that is dated in the future',
      isDue: () => this.#unsaved().length > 0,
      run: () => this.#save(),
    };
  }

  /** The cluster's restore points, oldest first, with `countedMs` as of now. */
  points(): RestorePointChange[] {
    const { image, clock } = this.#deps;
    const { points } = image();
    const now = { wallMs: clock.wallMs(), monotonicMs: clock.monotonicMs() };
    this.#dates.keepOnly(points);
    return [...points.values()].map((point) => {
      const countedMs = this.#dates.elapsedSinceSeenMs(
        point.id,
        point.timeMs,
        now,
        point.countedMs,
      );
      return countedMs === 0 ? point : { ...point, countedMs: Math.floor(countedMs) };
    });
  }

  async #save(): Promise<void> {
    const { controller, image } = this.#deps;
    for (const record of this.#unsaved())
      await controller.execute({ kind: 'changeArchive', scope: image().archive, record });
  }

  /** The points whose counts are due to be saved. A count that the date has overtaken is not needed. */
  #unsaved(): RestorePointChange[] {
    const { image, clock, settings } = this.#deps;
    const retentionMs = settings.current['backup.retention.ms'];
    const intervalMs = Math.min(
      SAVE_INTERVAL_MAX_MS,
      Math.max(SAVE_INTERVAL_MIN_MS, retentionMs / SAVES_PER_RETENTION),
    );
    return this.points().filter(
      ({ id, timeMs, countedMs }) =>
        countedMs > (image().points.get(id)?.countedMs ?? 0) + intervalMs &&
        isFutureDate(timeMs + countedMs, clock.wallMs()),
    );
  }
}
