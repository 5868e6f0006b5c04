import { DiskError } from '@relevo/base/ports';
import type { JournalFile } from './journal-file.ts';

/** The byte position in a journal file at which a log's entries end. */
export interface JournalEntriesEnd {
  readonly file: JournalFile;
  end: number;
}

interface Member {
  roundSynced(): void;
}

/** One sync of the journal that makes the appends of many logs durable. See `PartitionLog.joinRound`. */
export class JournalSyncRound {
  readonly #members: Member[] = [];
  /** How many bytes of each journal file must become durable. There are two files after a roll. */
  readonly #ends = new Map<JournalFile, number>();

  add(member: Member, entries: readonly JournalEntriesEnd[]): void {
    this.#members.push(member);
    for (const { file, end } of entries)
      this.#ends.set(file, Math.max(end, this.#ends.get(file) ?? 0));
  }

  /** Syncs the journal. Resolves to false if that fails: each log must then be synced by itself. */
  async run(): Promise<boolean> {
    try {
      await Promise.all([...this.#ends].map(([file, end]) => file.syncTo(end)));
    } catch (error) {
      if (error instanceof DiskError) return false;
      throw error;
    }
    for (const member of this.#members) member.roundSynced();
    return true;
  }
}
