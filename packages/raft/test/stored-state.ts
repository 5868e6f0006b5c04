import { logIndex, term } from '@relevo/base/ids';
import type { RaftConfiguration } from '#compiled/configuration';
import type { RecoveredRaftState } from '#compiled/core';
import type { RaftLogEntry, RaftStateSnapshot } from '#compiled/messages';
import type { HardState, RaftReady } from '#compiled/ready';

/** The durable state of a replica. */
export class StoredState {
  hardState: HardState = { term: term(0), vote: undefined, commit: logIndex(0) };
  snapshot: RaftStateSnapshot | undefined;
  entries: RaftLogEntry[] = [];

  /** The last index of the stored log. */
  get lastIndex(): number {
    return this.entries.at(-1)?.index ?? this.snapshot?.index ?? 0;
  }

  /**
   * Writes a Ready in the order that `RaftReady` requires. `steps` stops early, like a crash: the hard
   * state, the snapshot, the truncation and each entry are one step.
   */
  write(ready: RaftReady, steps = Infinity): void {
    const acts: (() => void)[] = [];
    const { hardState, snapshot, truncateFrom } = ready;
    if (hardState !== undefined) acts.push(() => (this.hardState = hardState));
    if (snapshot !== undefined) {
      acts.push(() => {
        this.snapshot = snapshot;
        this.entries = [];
      });
    }
    if (truncateFrom !== undefined) acts.push(() => this.truncate(truncateFrom));
    for (const entry of ready.entries) acts.push(() => this.append(entry));
    acts.slice(0, steps).forEach((act) => act());
  }

  truncate(from: number): void {
    this.entries = this.entries.filter((entry) => entry.index < from);
  }

  append(entry: RaftLogEntry): void {
    if (entry.index !== this.lastIndex + 1) {
      throw new Error(`storage got entry ${entry.index} after ${this.lastIndex}`);
    }
    this.entries.push(entry);
  }

  /** Stores a snapshot of the state machine and drops the log that it covers. */
  compact(snapshot: RaftStateSnapshot): void {
    this.snapshot = snapshot;
    this.entries = this.entries.filter((entry) => entry.index > snapshot.index);
  }

  /** True if the entry or a snapshot that covers it is stored. */
  has(index: number, term: number): boolean {
    if ((this.snapshot?.index ?? 0) >= index) return true;
    return this.entries.some((entry) => entry.index === index && entry.term === term);
  }

  recovered(bootstrap: RaftConfiguration): RecoveredRaftState {
    const { hardState, snapshot, entries } = this;
    return { hardState, snapshot, entries: [...entries], bootstrap };
  }
}
