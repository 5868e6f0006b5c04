/**
 * Shrinks the journal files that only offline logs still need. An offline log cannot move its
 * entries into its own files, so they must stay in the journal. Each file is rewritten with only
 * the entries that must stay, oldest file first.
 *
 * A torn or damaged file may be kept whole, because the next start must examine it again. Such a
 * file still has obsolete entries of online logs. So the `release` entries in later files, which
 * tell recovery to ignore the obsolete entries, are kept as well.
 */
import type { Crc32c, Disk } from '@relevo/base/ports';
import { parentDirectoryOf, readFile, replaceFileDurably } from '../files/checkpoint-file.ts';
import { JournalEntryWriter, encodeJournalLogKey, scanJournalEntries } from './entries.ts';
import type { JournalLogKey } from './entries.ts';
import type { StoredJournalFile } from './journal-reader.ts';

export interface OfflineLogJournalExtent {
  readonly log: JournalLogKey;
  /** The number of the last journal file with an entry of the log. */
  readonly lastFile: number;
}

const NOTHING = new Uint8Array(0);

export class OfflineLogJournalCompactor {
  /** The number of the last journal file that was rewritten to contain only what offline logs need. */
  compactedTo = 0;
  readonly #disk: Disk;
  readonly #crc32c: Crc32c;
  readonly #offline: ReadonlySet<string>;
  readonly #lastFile: number;
  /**
   * The online logs with obsolete entries in a damaged journal file that was kept unchanged. The
   * later entries that cancel them must be kept too, or a restart would replay the obsolete ones.
   */
  #unreleased: ReadonlySet<string> = new Set();

  constructor(offline: readonly OfflineLogJournalExtent[], disk: Disk, crc32c: Crc32c) {
    this.#disk = disk;
    this.#crc32c = crc32c;
    this.#offline = new Set(offline.map(({ log }) => idOf(log)));
    this.#lastFile = offline.reduce((max, { lastFile }) => Math.max(max, lastFile), 0);
  }

  isFor(offline: readonly OfflineLogJournalExtent[]): boolean {
    const isKnown = ({ log, lastFile }: OfflineLogJournalExtent): boolean =>
      this.#offline.has(idOf(log)) && lastFile <= this.#lastFile;
    return offline.length === this.#offline.size && offline.every(isKnown);
  }

  /**
   * Durably rewrites a journal file so that it contains only what offline logs need. Call it oldest
   * file first, once no online log needs the file. `isOwn` is true if this process wrote the file.
   * Returns the new size, or 0 if the file was deleted. Can be retried after a DiskError.
   */
  async compact({ number, path }: StoredJournalFile, isOwn: boolean): Promise<number> {
    const disk = this.#disk;
    const hasNothing = isOwn && number > this.#lastFile && this.#unreleased.size === 0;
    const bytes = hasNothing ? NOTHING : (readFile(disk, path) ?? NOTHING);
    const { kept, unreleased } = this.#select(bytes, number);
    if (kept.length === 0) {
      disk.remove(path);
      await disk.syncDirectory(parentDirectoryOf(path));
    } else if (kept !== bytes) await replaceFileDurably(disk, path, kept);
    this.#unreleased = unreleased;
    this.compactedTo = number;
    return kept.length;
  }

  #select(bytes: Uint8Array, number: number): { kept: Uint8Array; unreleased: Set<string> } {
    const writer = new JournalEntryWriter(this.#crc32c);
    const unreleased = new Set(this.#unreleased);
    // A damaged journal file may have to be kept unchanged (`stays`). It then still has obsolete
    // entries, and `unreleased` collects the logs that they belong to. The later entries that
    // cancel them must be kept too, or a restart would replay the obsolete ones.
    const whole = { stays: false, unreleased: new Set(unreleased) };
    scanJournalEntries(bytes, this.#crc32c, {
      entry: (log, entry) => {
        const id = idOf(log);
        const isOffline = this.#offline.has(id);
        if (isOffline || (entry.kind === 'release' && unreleased.delete(id)))
          writer.add(encodeJournalLogKey(log), entry);
        if (!isOffline) whole.unreleased.add(id);
      },
      bad: ({ isTorn, remains }) => {
        // Keep a corrupt file unchanged, so that the next start detects the corruption again. A
        // file that is merely half-written (`isTorn`) is kept only if an offline log has entries in
        // it or in a later file. Otherwise every power cut would leave one more file behind.
        whole.stays ||= !isTorn || number <= this.#lastFile;
        if (remains !== undefined) whole.unreleased.add(idOf(remains.log));
      },
    });
    return whole.stays
      ? { kept: bytes, unreleased: whole.unreleased }
      : { kept: writer.take(), unreleased };
  }
}

const idOf = ({ topicId, name }: JournalLogKey): string => `${topicId} ${name}`;
