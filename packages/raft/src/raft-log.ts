/**
 * The log in memory: everything after the last compaction.
 *
 *     base        persisted       offered        last
 *      |  durable here  |  being written  |  not yet in a Ready  |
 *
 * A truncation moves both marks back. Writes in progress for the removed entries then no longer
 * count, even if entries with the same index and term are appended again.
 */
import { assert, defined } from '@relevo/base/assert';
import { logIndex, term as toTerm, type LogIndex, type Term } from '@relevo/base/ids';
import type { RaftLogEntry } from './messages.ts';

/** Position of an entry. */
export interface RaftEntryId {
  readonly index: LogIndex;
  readonly term: Term;
}

export class RaftLog {
  /** The entry before the first one in memory. */
  #base: RaftEntryId;
  #entries: RaftLogEntry[];
  #persistedIndex: LogIndex;
  #offeredIndex: LogIndex;
  #truncateFrom: LogIndex | undefined;
  /** The pending disk writes, oldest first. Each makes the log durable up to its `lastIndex`. */
  #writes: { lastIndex: number }[] = [];

  /** `entries` must already be on disk. `base` is the index and term of the entry just before them. */
  constructor(base: RaftEntryId, entries: readonly RaftLogEntry[]) {
    this.#base = base;
    this.#entries = [];
    this.#persistedIndex = base.index;
    this.#offeredIndex = base.index;
    for (const entry of entries) this.append(entry);
    this.#persistedIndex = this.lastIndex;
    this.#offeredIndex = this.lastIndex;
  }

  get base(): RaftEntryId {
    return this.#base;
  }

  get lastIndex(): LogIndex {
    return this.#entries.at(-1)?.index ?? this.#base.index;
  }

  get lastTerm(): Term {
    return this.#entries.at(-1)?.term ?? this.#base.term;
  }

  /** The log is durable up to here. */
  get persistedIndex(): LogIndex {
    return this.#persistedIndex;
  }

  /** True if the next Ready will have something to write. */
  get hasUnwrittenChanges(): boolean {
    return this.#offeredIndex < this.lastIndex || this.#truncateFrom !== undefined;
  }

  /** Undefined for compacted entries and for those past the end. */
  termAt(index: LogIndex): Term | undefined {
    if (index === this.#base.index) return this.#base.term;
    return this.#entries[index - this.#base.index - 1]?.term;
  }

  /** True if the other log is at least as up to date as this one (Raft paper, 5.4.1). */
  isCoveredBy(other: RaftEntryId): boolean {
    if (other.term !== this.lastTerm) return other.term > this.lastTerm;
    return other.index >= this.lastIndex;
  }

  append(entry: RaftLogEntry): void {
    assert(entry.index === this.lastIndex + 1, 'the log has no gaps', {
      index: entry.index,
      lastIndex: this.lastIndex,
    });
    assert(entry.term >= this.lastTerm, 'terms never decrease along the log', {
      index: entry.index,
      term: entry.term,
      lastTerm: this.lastTerm,
    });
    this.#entries.push(entry);
  }

  /** Removes the entries from `index` on. */
  truncateFrom(index: LogIndex): void {
    assert(
      index > this.#base.index && index <= this.lastIndex,
      'only entries in memory are truncated',
      {
        index,
        base: this.#base.index,
        lastIndex: this.lastIndex,
      },
    );
    this.#entries.length = index - this.#base.index - 1;
    if (index <= this.#offeredIndex) {
      this.#offeredIndex = this.lastIndex;
      this.#truncateFrom = index;
    }
    if (index <= this.#persistedIndex) this.#persistedIndex = this.lastIndex;
    for (const write of this.#writes) write.lastIndex = Math.min(write.lastIndex, index - 1);
  }

  /** Entries `from` to `to` (inclusive), up to `bytesMax` but at least one if there is one. */
  slice(from: LogIndex, to: LogIndex, bytesMax: number): readonly RaftLogEntry[] {
    assert(from > this.#base.index, 'only entries in memory are read', {
      from,
      base: this.#base.index,
    });
    const start = from - this.#base.index - 1;
    const limit = to - this.#base.index;
    let bytes = 0;
    let end = start;
    while (end < limit) {
      const entry = this.#entries[end];
      if (entry === undefined) break;
      bytes += entry.data.length;
      if (bytes > bytesMax && end > start) break;
      end++;
    }
    return this.#entries.slice(start, end);
  }

  /**
   * Helps to find where two logs diverge. The other log's entry at `index` has `term`, so none of
   * its earlier entries has a higher term. Returns our last entry up to `index` with at most that
   * term.
   */
  findConflictByTerm(index: LogIndex, term: Term): RaftEntryId {
    let at = Math.min(index, this.lastIndex);
    while (at > this.#base.index && defined(this.termAt(logIndex(at)), 'a term held') > term) at--;
    const found = logIndex(at);
    return { index: found, term: this.termAt(found) ?? toTerm(0) };
  }

  /** Returns the log changes since the last call, to be written to disk. Call `onWriteDone` once they are synced. */
  takeChangesToWrite(): { truncateFrom: LogIndex | undefined; entries: readonly RaftLogEntry[] } {
    const truncateFrom = this.#truncateFrom;
    const entries = this.#entries.slice(this.#offeredIndex - this.#base.index);
    this.#truncateFrom = undefined;
    this.#offeredIndex = this.lastIndex;
    this.#writes.push({ lastIndex: this.#offeredIndex });
    return { truncateFrom, entries };
  }

  /** Call it when the oldest pending disk write has been synced. Advances `persistedIndex`. */
  onWriteDone(): void {
    const { lastIndex } = defined(this.#writes.shift(), 'a write under way');
    assert(lastIndex <= this.#offeredIndex, 'only what was offered is durable', { lastIndex });
    if (lastIndex > this.#persistedIndex) this.#persistedIndex = logIndex(lastIndex);
  }

  /** Empties the log when a snapshot from the leader is installed. `base` is the snapshot's last entry. */
  restore(base: RaftEntryId): void {
    this.#base = base;
    this.#entries = [];
    this.#persistedIndex = base.index;
    this.#offeredIndex = base.index;
    this.#truncateFrom = undefined;
    for (const write of this.#writes) write.lastIndex = 0;
  }

  /** Drops the entries up to `index`. */
  compactTo(index: LogIndex): void {
    if (index <= this.#base.index) return;
    assert(index <= this.#persistedIndex, 'only durable entries are compacted', { index });
    const term = defined(this.termAt(index), `the term of entry ${index}`);
    this.#entries.splice(0, index - this.#base.index);
    this.#base = { index, term };
  }
}
