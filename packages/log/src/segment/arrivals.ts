/**
 * Says when records with old timestamps arrived, because retention counts from the later of the two.
 * A log whose records are on time has no entries, and no file.
 *
 * An entry dates all records from its offset to the next entry. The leader dates it a little ahead,
 * so that it also covers the batches that follow. Followers copy the entries with the batches, and
 * the object store keeps their dates, so neither a failover nor a move nor a restore makes a record
 * younger. Compaction keeps offsets, and so need not know of them.
 *
 * The file `arrival-checkpoint` has a line `OFFSET MS` for each entry. It is durable before the
 * records count as synced.
 */
import { isFutureDate } from '@relevo/base/future-dates';
import type { Disk, Logger } from '@relevo/base/ports';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  readFileIfReadable,
  replaceFileDurably,
} from '../files/checkpoint-file.ts';
import { ARRIVALS_FILE } from '../files/file-names.ts';
import type { LogOnlineStateTracker } from './log-online-state-tracker.ts';

/** The most by which an entry is dated ahead, and by which a timestamp that is on time lies behind. */
export const ARRIVAL_TOLERANCE_MAX_MS = 60_000;
const TOLERANCE_MIN_MS = 1000;
/** With more entries, the closest two are merged. A date is then late by at most 1/250 of the log's span. */
const ENTRIES_MAX = 500;
const NONE: readonly Arrival[] = [];

/** The records from `offset` to the next entry count as arrived at `atMs`, in wall time. */
export interface Arrival {
  readonly offset: number;
  readonly atMs: number;
}

interface ArrivalsHost {
  readonly disk: Disk;
  readonly directory: string;
  readonly startOffset: number;
  readonly health: Pick<LogOnlineStateTracker, 'state'>;
}

export class Arrivals {
  #entries: readonly Arrival[];
  #saved: readonly Arrival[];

  constructor(entries: readonly Arrival[] = NONE) {
    this.#entries = this.#saved = entries;
  }

  /** Reads a log's file. If it is damaged, all records count as arrived when it was last written. */
  static read(disk: Disk, directory: string, logger: Logger): Arrivals {
    const path = `${directory}/${ARRIVALS_FILE}`;
    const bytes = readFileIfReadable(disk, path);
    const entries = (bytes && decodeCheckpoint(bytes))?.map((line) => {
      const [offset = 0, atMs = 0] = line.split(' ').map(Number);
      return { offset, atMs };
    });
    if (entries !== undefined) return new Arrivals(entries);
    logger.warn('the arrival times of a log are damaged: retention counts from their last write', {
      path,
    });
    const file = disk.open(path, 'readOnly');
    try {
      return new Arrivals([{ offset: 0, atMs: file.modifiedMs?.() ?? 0 }]);
    } finally {
      file.close();
    }
  }

  get isEmpty(): boolean {
    return this.#entries.length === 0;
  }

  get isSaved(): boolean {
    return this.#saved === this.#entries;
  }

  /** The entries that date the offsets from `from` up to, but not including, `to`. */
  within(from: number, to: number): readonly Arrival[] {
    const entries = this.#entries;
    if (this.isEmpty || from >= to) return NONE;
    const first = entries.findLastIndex(({ offset }) => offset <= from);
    return entries.slice(
      Math.max(first, 0),
      entries.findLastIndex(({ offset }) => offset < to) + 1,
    );
  }

  /** The latest arrival of the offsets from `from` up to `to`, or -1 if their timestamps tell it. */
  latestMs(from: number, to: number): number {
    if (this.isEmpty) return -1;
    return this.within(from, to).reduce((latest, { atMs }) => Math.max(latest, atMs), -1);
  }

  /** Notes that a leader receives a batch with this maximum timestamp, which begins at `offset`. */
  note(offset: number, timestampMs: number, nowMs: number, retentionMs: number): void {
    const share = retentionMs < 0 ? Infinity : Math.max(retentionMs / 100, TOLERANCE_MIN_MS);
    const toleranceMs = Math.min(share, ARRIVAL_TOLERANCE_MAX_MS);
    const lastMs = this.#entries.at(-1)?.atMs ?? -1;
    const isLate = timestampMs < nowMs - toleranceMs && this.latestMs(offset, offset + 1) < nowMs;
    // The entry of a clock that was ahead must not keep later records too.
    if (isLate || isFutureDate(lastMs, nowMs + ARRIVAL_TOLERANCE_MAX_MS))
      this.#add({ offset, atMs: Math.ceil(nowMs + toleranceMs) });
  }

  /** Takes over the entries of batches that are about to be copied to the log end, `end`. */
  learn(end: number, entries: readonly Arrival[]): void {
    for (const { offset, atMs } of entries) {
      const last = this.#entries.at(-1);
      const from = Math.max(offset, end);
      if (last === undefined || last.offset < offset) this.#add({ offset, atMs });
      else if (last.atMs !== atMs || last.offset > from) this.#add({ offset: from, atMs });
    }
  }

  /** Writes the file, without the entries of deleted records. Rejects with a DiskError. */
  async save({ disk, directory, startOffset, health }: ArrivalsHost): Promise<void> {
    const entries = (this.#entries = this.within(startOffset, Infinity));
    const bytes = encodeCheckpoint(entries.map(({ offset, atMs }) => `${offset} ${atMs}`));
    // The directory of a log that is deleted meanwhile is renamed.
    const isOpen = (): boolean => health.state === 'online';
    await replaceFileDurably(disk, `${directory}/${ARRIVALS_FILE}`, bytes, isOpen);
    this.#saved = entries;
  }

  /** Entries from the new one's offset on belong to records that were truncated. */
  #add(entry: Arrival): void {
    const entries = [...this.#entries.filter(({ offset }) => offset < entry.offset), entry];
    this.#entries = entries.length > ENTRIES_MAX ? mergeClosest(entries) : entries;
  }
}

/** Merges the two neighbours that cover the shortest time. Both get the later date, so none expires early. */
function mergeClosest(entries: readonly Arrival[]): readonly Arrival[] {
  const spans = entries.map((_, at) =>
    Math.abs((entries[at + 1]?.atMs ?? Infinity) - (entries[at - 1]?.atMs ?? -Infinity)),
  );
  const at = spans.indexOf(Math.min(...spans));
  const pair = entries.slice(at, at + 2);
  const offset = Math.min(...pair.map((entry) => entry.offset));
  return entries.toSpliced(at, 2, { offset, atMs: Math.max(...pair.map(({ atMs }) => atMs)) });
}
