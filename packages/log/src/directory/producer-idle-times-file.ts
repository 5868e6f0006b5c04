/**
 * The file `producer-ages` records how long ago each log's batches were written, so that producers'
 * idle times survive a restart. It has a line of JSON per log. It stores durations, not dates, so
 * neither a clock jump nor broker downtime counts as idle time.
 *
 * The file is not synced, because losing it only delays the expiry of producers. It is durably
 * deleted before a truncation, because new batches will reuse the offsets and must not look old.
 */
import { DiskError } from '@relevo/base/ports';
import type { Clock, Disk, Logger } from '@relevo/base/ports';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  readFileIfReadable,
  replaceFile,
} from '../files/checkpoint-file.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import { FEW_PRODUCERS_PER_LOG_THRESHOLD } from '../producers/producer-budget.ts';
import type { ProducerStateMemoryBudget } from '../producers/producer-budget.ts';
import { OffsetWriteTimeSamples } from '../producers/offset-write-time-samples.ts';
import type { OffsetAge } from '../producers/offset-write-time-samples.ts';

const SAVES_PER_MIN_AGE = 15;
const SAVE_INTERVAL_MAX_MS = 60_000;
/** The file `producer-ages` is skipped while producer state takes less memory than this and none was evicted. */
const STATE_BYTES_MIN = 256 * 1024;

interface ProducerIdleTimesFileDeps {
  readonly disk: Disk;
  readonly logger: Logger;
  readonly clock: Pick<Clock, 'monotonicMs'>;
}

export class ProducerIdleTimesFile {
  /** When each log's batches were written, by partition name. Includes logs that are not open yet. */
  readonly histories: Map<string, OffsetWriteTimeSamples> = new Map();
  readonly budget: ProducerStateMemoryBudget;
  readonly #root: string;
  readonly #path: string;
  readonly #deps: ProducerIdleTimesFileDeps;
  #dueMs = -Infinity;
  #isDiscarded = false;

  constructor(root: string, budget: ProducerStateMemoryBudget, deps: ProducerIdleTimesFileDeps) {
    this.budget = budget;
    this.#root = root;
    this.#path = `${root}/producer-ages`;
    this.#deps = deps;
    const bytes = deps.disk.exists(this.#path)
      ? readFileIfReadable(deps.disk, this.#path)
      : undefined;
    for (const line of (bytes && decodeCheckpoint(bytes)) ?? []) {
      // The cast is safe, because the CRC was checked.
      const [name, saved] = JSON.parse(line) as [string, OffsetAge[]];
      this.histories.set(name, new OffsetWriteTimeSamples().learn(saved, deps.clock.monotonicMs()));
    }
  }

  /**
   * Call it every second. From time to time, it records which offset each log has reached, and
   * saves these samples. After a restart, they show how long ago each producer wrote its last
   * batch.
   */
  step(logs: ReadonlyMap<string, PartitionLog>, isStored: (name: string) => boolean): void {
    const { disk, clock, logger } = this.#deps;
    const { evictedCount: forgotten, minAgeMs, usedBytes } = this.budget;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    if (usedBytes < STATE_BYTES_MIN && forgotten.idle + forgotten.overflow === 0) return;
    this.#dueMs = nowMs + Math.min(minAgeMs / SAVES_PER_MIN_AGE, SAVE_INTERVAL_MAX_MS);
    for (const [name, { producers, logEndOffset }] of logs) {
      if (producers.history === undefined && producers.size < FEW_PRODUCERS_PER_LOG_THRESHOLD)
        continue;
      producers.history ??= new OffsetWriteTimeSamples();
      producers.history.mark(logEndOffset, nowMs);
      producers.history.downsample(nowMs);
      this.histories.set(name, producers.history);
    }
    const gone = [...this.histories.keys()].filter((name) => !logs.has(name) && !isStored(name));
    try {
      // Durably delete the old file if it lists deleted logs. Otherwise a power cut could bring it
      // back, and a new log with the same name would inherit the old log's producer ages.
      if (gone.length > 0) this.discardFile();
      for (const name of gone) this.histories.delete(name);
      const lines = [...this.histories].map(([name, one]) =>
        JSON.stringify([name, one.ages(nowMs)]),
      );
      this.#isDiscarded = false;
      replaceFile(disk, this.#path, encodeCheckpoint(lines));
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      logger.warn('could not save the ages of producers', { why: error.message });
    }
  }

  /** Durably deletes the file `producer-ages`. A later call of `step` writes it again. Throws a DiskError. */
  discardFile(): void {
    if (this.#isDiscarded) return;
    this.#deps.disk.remove(this.#path);
    this.#deps.disk.syncDirectoryNow(this.#root);
    this.#isDiscarded = true;
    this.#dueMs = -Infinity;
  }
}
