/**
 * Verifies the files of the write-ahead journal in the background. New logs also hold their records
 * in memory, so damage that is found before a restart loses nothing. Only files written by this
 * process are verified, because a crash may have left older files half-written.
 */
import { DiskError } from '@relevo/base/ports';
import type { Crc32c, Disk } from '@relevo/base/ports';
import { validJournalPrefixBytes, declaredJournalEntryBytes } from './entries.ts';
import type { JournalFile } from './journal-file.ts';

/** How many bytes of the journal are verified per second. A full file takes about four minutes. */
const PIECE_BYTES = 128 * 2 ** 10;

export class JournalScrub {
  readonly #disk: Disk;
  readonly #crc32c: Crc32c;
  /** The number of the file that is being read, and the position of its next entry. */
  #number = 0;
  #position = 0;
  #isReading = false;

  constructor(disk: Disk, crc32c: Crc32c) {
    this.#disk = disk;
    this.#crc32c = crc32c;
  }

  /** Verifies the next chunk of the journal (`files`, oldest first). Returns the chunk's file if it is damaged. */
  async next(files: readonly JournalFile[]): Promise<JournalFile | undefined> {
    const file = files.find(({ number }) => number >= this.#number) ?? files[0];
    if (file === undefined || this.#isReading) return undefined;
    const from = file.number === this.#number ? this.#position : 0;
    const leftBytes = file.writtenBytes - from;
    this.#isReading = true;
    try {
      const bytes = await this.#intactFrom(file.path, from, leftBytes);
      const isLast = bytes === leftBytes;
      this.#number = isLast ? file.number + 1 : file.number;
      this.#position = isLast ? 0 : from + bytes;
      return bytes > 0 || isLast ? undefined : file;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return error.lacksDescriptors ? undefined : file;
    } finally {
      this.#isReading = false;
    }
  }

  async #intactFrom(path: string, from: number, leftBytes: number): Promise<number> {
    const file = this.#disk.open(path, 'readOnly');
    try {
      let piece = await file.read(from, Math.min(leftBytes, PIECE_BYTES));
      const firstBytes = declaredJournalEntryBytes(piece);
      if (firstBytes > piece.length && firstBytes <= leftBytes)
        piece = await file.read(from, firstBytes);
      return validJournalPrefixBytes(piece, this.#crc32c);
    } finally {
      file.close();
    }
  }
}
