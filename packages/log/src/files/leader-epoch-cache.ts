/**
 * The start offset of each leader epoch in the log (KIP-101), in order. All of it can be rebuilt
 * from the batches, except for an epoch whose leader has not written anything yet. The file
 * `leader-epoch-checkpoint` has a line `epoch startOffset` for each.
 */
import { assert } from '@relevo/base/assert';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { decodeCheckpoint, encodeCheckpoint } from './checkpoint-file.ts';

export interface EpochEntry {
  readonly epoch: LeaderEpoch;
  readonly startOffset: Offset;
}

export class LeaderEpochCache {
  #entries: EpochEntry[] = [];
  /** Counts changes, to tell whether the file is up to date. */
  #version = 0;

  /** Reads a file's content. Undefined if it is damaged. */
  static decode(bytes: Uint8Array): LeaderEpochCache | undefined {
    const cache = new LeaderEpochCache();
    for (const line of decodeCheckpoint(bytes) ?? [undefined]) {
      const [epoch, startOffset] =
        /^(\d+) (\d+)$/
          .exec(line ?? '')
          ?.slice(1)
          .map(Number) ?? [];
      if (epoch === undefined || startOffset === undefined) return undefined;
      const last = cache.#entries.at(-1);
      if (last !== undefined && (epoch <= last.epoch || startOffset <= last.startOffset)) {
        return undefined;
      }
      cache.#entries.push({ epoch: epoch as LeaderEpoch, startOffset: startOffset as Offset });
    }
    return cache;
  }

  /** Builds a cache from `entries`, which must be in offset order, and marks it as not yet saved. */
  static of(entries: readonly EpochEntry[]): LeaderEpochCache {
    const cache = new LeaderEpochCache();
    for (const { epoch, startOffset } of entries) cache.begin(epoch, startOffset);
    // Mark the cache as changed, because the checkpoint file may lack some of these entries.
    cache.#version++;
    return cache;
  }

  encoded(): Uint8Array {
    return encodeCheckpoint(
      this.#entries.map(({ epoch, startOffset }) => `${epoch} ${startOffset}`),
    );
  }

  get version(): number {
    return this.#version;
  }

  get entries(): readonly EpochEntry[] {
    return this.#entries;
  }

  /** The latest leader epoch; -1 if there is none. */
  get latestEpoch(): LeaderEpoch {
    return this.#entries.at(-1)?.epoch ?? NO_LEADER_EPOCH;
  }

  /**
   * Starts `epoch` at `startOffset`, unless it is the current one. Leader epochs in a log must
   * never decrease (invariant L1).
   */
  begin(epoch: LeaderEpoch, startOffset: Offset): void {
    const latest = this.latestEpoch;
    if (epoch === latest || epoch === NO_LEADER_EPOCH) return;
    assert(epoch > latest, 'leader epochs never decrease', { epoch, latest });
    // If the previous epoch starts at this offset too, it has no records, so remove it.
    this.truncateTo(startOffset);
    // Most logs have one epoch, and `push` would reserve room for 16 more.
    if (this.#entries.length === 0) this.#entries = [{ epoch, startOffset }];
    else this.#entries.push({ epoch, startOffset });
    this.#version++;
  }

  /**
   * Returns the largest epoch up to `asked` and the offset after its last record, which is
   * `logEndOffset` for the latest epoch. If the log has no epoch that old: `asked` itself, and the
   * start offset of the oldest epoch (KIP-101, KIP-279).
   */
  endOffset(
    asked: LeaderEpoch,
    logEndOffset: Offset,
  ): { readonly epoch: LeaderEpoch; readonly endOffset: Offset } {
    const next = this.#entries.findIndex(({ epoch }) => epoch > asked);
    const floor = next === -1 ? this.#entries.at(-1) : this.#entries[next - 1];
    const after = next === -1 ? undefined : this.#entries[next];
    return { epoch: floor?.epoch ?? asked, endOffset: after?.startOffset ?? logEndOffset };
  }

  /** The epoch of the record at `offset`; -1 if it is before the first entry. */
  epochAt(offset: number): LeaderEpoch {
    for (let at = this.#entries.length - 1; at >= 0; at--) {
      const entry = this.#entries[at];
      if (entry !== undefined && entry.startOffset <= offset) return entry.epoch;
    }
    return NO_LEADER_EPOCH;
  }

  /** Removes the epochs that start at or after `endOffset`. */
  truncateTo(endOffset: Offset): void {
    while ((this.#entries.at(-1)?.startOffset ?? -1) >= endOffset) {
      this.#entries.pop();
      this.#version++;
    }
  }

  /** Removes epochs that end before `startOffset`. The epoch that contains it now starts there. */
  advanceStart(startOffset: Offset): void {
    const kept = this.#entries.filter((entry) => entry.startOffset > startOffset);
    const epoch = this.epochAt(startOffset);
    if (epoch !== NO_LEADER_EPOCH) kept.unshift({ epoch, startOffset });
    if (
      kept.length === this.#entries.length &&
      kept[0]?.startOffset === this.#entries[0]?.startOffset
    ) {
      return;
    }
    this.#entries = kept;
    this.#version++;
  }

  clear(): void {
    if (this.#entries.length > 0) this.#version++;
    this.#entries = [];
  }
}
