/** A simple model of a log: one record per batch, and gaps where compaction has removed some. */
import { assert } from '@relevo/base/assert';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import type { EpochEnd, EpochHistory, ReportedLogPosition } from '#compiled/divergence';

export interface Entry {
  readonly epoch: LeaderEpoch;
  readonly value: number;
}

const GAP: Entry = { epoch: -1 as LeaderEpoch, value: -1 };

/** Whether a log has the record at this offset, or had it before compaction. */
export const holds = (log: ToyLog, offset: number, { value }: Entry): boolean =>
  log.entries[offset] === GAP || log.entries[offset]?.value === value;

/** A log that loses its unsynced part when the broker crashes. */
export class ToyLog implements EpochHistory, ReportedLogPosition {
  readonly localLogStartOffset: Offset = 0 as Offset;
  entries: Entry[] = [];
  durable: readonly Entry[] = [];
  syncedEnd = 0;

  get logEndOffset(): Offset {
    return this.entries.length as Offset;
  }
  get endOffset(): Offset {
    return this.logEndOffset;
  }
  get lastEpoch(): LeaderEpoch {
    return this.entries.at(-1)?.epoch ?? (-1 as LeaderEpoch);
  }
  endOffsetForEpoch(asked: LeaderEpoch): EpochEnd {
    const at = this.entries.findLastIndex((entry) => entry !== GAP && entry.epoch <= asked);
    const found = this.entries[at];
    if (found === undefined) return { epoch: asked, endOffset: this.localLogStartOffset };
    return { epoch: found.epoch, endOffset: (at + 1) as Offset };
  }
  /** The records by offset, without the gaps. */
  records(): [offset: number, entry: Entry][] {
    return [...this.entries.entries()].filter(([, entry]) => entry !== GAP);
  }
  sync(): void {
    this.durable = [...this.entries];
    this.syncedEnd = this.entries.length;
  }
  truncate(to: number): void {
    this.entries = this.entries.slice(0, to);
    assert(this.entries.at(-1) !== GAP, 'without an unclean election, no truncation ends in a gap');
    this.syncedEnd = Math.min(this.syncedEnd, to);
  }
  /**
   * Removes records below `upTo`, but neither the last one there nor the last one of a leader epoch.
   */
  compact(upTo: number, keeps: (offset: number) => boolean): void {
    const stays = (offset: number): boolean => {
      const next = this.entries.slice(offset + 1).find((entry) => entry !== GAP);
      return offset >= upTo - 1 || next?.epoch !== this.entries[offset]?.epoch;
    };
    const left = this.entries.map((entry, at) => (stays(at) || keeps(at) ? entry : GAP));
    this.durable = this.durable.map((entry, at) => (left[at] === GAP ? GAP : entry));
    this.entries = left;
  }
  /** `kept`: unsynced entries had reached the disk. Otherwise only synced ones are left. */
  crash(kept: boolean): void {
    if (!kept) this.entries = [...this.durable];
    this.sync();
  }
}
