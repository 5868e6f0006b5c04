/** Follows one open file, whatever its name becomes: notices that it was overwritten, and decides when its last line is complete. */
import { defined } from '@relevo/base/assert';
import type { ClientLogger } from '@relevo/client';
import type { SourceRecord } from '../../connector.ts';
import type { SourceFileReader, SourceFileStat, FingerprintedFileOffset } from './content.ts';
import type { FileTailFlushMode } from './entry-parser.ts';
import { fileReadOffsetOf } from './position.ts';
import type { TailedFileCheckpoint } from './position.ts';
import { carryOverLineSplitByRotation, readSourceFileChunk } from './read-chunk.ts';
import type { FileSourceSettings } from './settings.ts';
import type { OpenWriterDetector } from './open-writers.ts';

const CHUNK_BYTES = 120 * 1024;
/**
 * To detect overwritten bytes, a file is reread and its checksum verified. Up to SMALL_BYTES, that
 * happens after every change. Above LARGE_BYTES, it happens only while the file is not changing.
 */
const [SMALL_BYTES, LARGE_BYTES] = [1024 * 1024, 64 * 1024 * 1024];
/** Unless a file is small, the next check of its checksum waits this many times as long as the last one took. */
const COMPARISON_FACTOR = 50;

export interface FileTailDeps {
  readonly logger: ClientLogger;
  readonly writers: OpenWriterDetector;
}

interface Seen extends SourceFileStat {
  readonly sinceMs: number;
  readonly hasGrown: boolean;
  quietMs: number;
  /** The `flush` mode of the last read, if it found no records. That read is not repeated until the file changes. */
  fruitless?: FileTailFlushMode | undefined;
  isCompared?: boolean;
  /** Whether the unterminated last line is held back because a writer has the file open. */
  isHeld?: boolean;
}

export class FileTail {
  position: TailedFileCheckpoint;
  /** The bytes that were left to read after the last `read`. */
  unreadBytes = 0;
  /** Whether the file has been read to its current end. */
  isDrained = false;
  /** Whether the part of the file that we already read was truncated or overwritten. If so, reading stops. */
  isOverwritten = false;
  /** Whether the last listing had the file under another path, or not at all. */
  isRenamed = false;
  /** When the file last appeared in a directory listing or yielded records. Used to close files that are gone. */
  aliveAtMs: number = Date.now();
  readonly id: string;
  readonly content: SourceFileReader;
  readonly #settings: FileSourceSettings;
  readonly #deps: FileTailDeps;
  /** When we began waiting for this rotated file's incomplete last record to be finished. */
  #heldSinceMs: number | undefined;
  #seen: Seen | undefined;
  #pinned: FingerprintedFileOffset | undefined;
  #nextComparisonMs = 0;
  /** Whether some process had this CSV file open for writing when we first saw the file grow. */
  #wasKeptOpen: boolean | undefined;
  #hasWarned = false;

  constructor(
    id: string,
    content: SourceFileReader,
    position: TailedFileCheckpoint,
    settings: FileSourceSettings,
    deps: FileTailDeps,
  ) {
    this.id = id;
    this.content = content;
    this.position = position;
    this.#settings = settings;
    this.#deps = deps;
  }

  /** Whether this file (say app.log.1) must be read further before newer ones (app.log), to keep lines in order. */
  get mustBeReadFirst(): boolean {
    const writtenOnMs = (this.#seen?.sinceMs ?? 0) - (this.#heldSinceMs ?? Infinity);
    return !this.isDrained && !this.#seen?.isHeld && writtenOnMs < this.#settings.flushAfter;
  }

  /** Whether the file may have been truncated, so we must scan its folder for a rotated copy before reading on. */
  get needsListing(): boolean {
    return (
      this.isOverwritten || (fileReadOffsetOf(this.position) === 0 && this.#pinned === undefined)
    );
  }

  /** Whether the file is deleted, fully read, and apparently no longer written to. */
  async isAbandoned(): Promise<boolean> {
    const seen = this.#seen;
    if (!seen?.isDeleted || seen.quietMs < this.#settings.flushAfter) return false;
    return this.isDrained && (await this.content.state()).version === seen.version;
  }

  /** If reading has not begun yet, remembers a hash of the file's last bytes, to detect a later truncation. */
  async pinFingerprint(): Promise<void> {
    if (fileReadOffsetOf(this.position) === 0) this.#pinned = await this.content.end();
  }

  /** Stats the file. The next `read` goes no further than the size found here. */
  async stat(): Promise<void> {
    const [before, nowMs] = [this.#seen, Date.now()];
    const state = await this.content.state();
    // When the file last changed. Prefer our own clock, because the mtime may come from a file
    // server's clock. The mtime is used only when we see the file for the first time.
    const sinceMs = Math.min(Date.now(), before ? Infinity : state.modifiedMs);
    const hasGrown = state.size > (before?.size ?? Infinity);
    const seen =
      before?.version === state.version ? before : { ...state, sinceMs, hasGrown, quietMs: 0 };
    seen.quietMs = this.#settings.follow ? nowMs - seen.sinceMs : Infinity;
    this.#seen = seen;
  }

  /** Reads more records, or returns undefined if it cannot. If this file is app.log.1, `next` is app.log. */
  async read(next: FileTail | undefined): Promise<SourceRecord[] | undefined> {
    const seen = defined(this.#seen, 'the state of a file');
    const isRotated = next !== undefined && this.isRenamed;
    const heir = this.position.isCopy && !next?.position.cursor ? next : undefined;
    if (!this.isRenamed) await this.#detectOverwrite(seen);
    const isUnpinned =
      fileReadOffsetOf(this.position) === 0 && !this.#pinned?.offset && seen.size > 0;
    if (this.isOverwritten || isUnpinned) {
      this.isDrained = false;
      return undefined;
    }
    const isQuiet = !heir && seen.quietMs >= this.#settings.flushAfter;
    let records = await this.#readEntries(seen, isQuiet ? 'entry' : 'nothing');
    if (!records && heir) records = await this.#handOver(seen, heir);
    if (!records && !this.isDrained && (await this.#hasLineEnded(seen, isRotated)))
      records = await this.#readEntries(seen, 'line');
    if (records) this.aliveAtMs = Date.now();
    else this.content.release();
    if (this.isDrained) this.#heldSinceMs = undefined;
    else if (!records && next) this.#heldSinceMs ??= Date.now();
    this.unreadBytes = Math.max(0, seen.size - fileReadOffsetOf(this.position));
    return records;
  }

  async #readEntries(seen: Seen, flush: FileTailFlushMode): Promise<SourceRecord[] | undefined> {
    if (seen.fruitless === flush || seen.fruitless === 'line') return undefined;
    const { content, position } = this;
    const { maxEntrySize, format } = this.#settings;
    if (seen.hasGrown && format === 'csv') this.#wasKeptOpen ??= await this.#hasWriter(seen);
    for (const bytesMax of [Math.min(CHUNK_BYTES, maxEntrySize), maxEntrySize]) {
      const read = await readSourceFileChunk(content, seen, position, this.#settings, {
        bytesMax,
        flush,
      });
      this.isDrained = false;
      if (read === undefined) this.isOverwritten = true;
      if (fileReadOffsetOf(position) === 0 && this.#pinned && !(await content.has(this.#pinned)))
        this.#pinned = undefined;
      if (read === undefined || this.needsListing) return undefined;
      this.isDrained = read.isDrained;
      if (read.cursor === undefined && read.isLast) break;
      if (read.cursor === undefined) continue;
      if (read.hasSplitLine)
        this.#warn(
          'a line went on after a pause, and became two records; raise "lineEndTimeout" or "flushAfter"',
        );
      const { modifiedMs, size } = seen;
      const version = seen.isCompared ? seen.version : undefined;
      this.position = { ...position, cursor: read.cursor, modifiedMs, size, version };
      seen.fruitless = undefined;
      return read.records;
    }
    seen.fruitless = flush;
    return undefined;
  }

  async #handOver(seen: Seen, heir: FileTail): Promise<SourceRecord[] | undefined> {
    if (this.needsListing) return undefined;
    const [own, cursor] = await carryOverLineSplitByRotation(
      this.content,
      seen,
      this.position,
      this.#settings,
    );
    this.position = { ...this.position, cursor: own, isCopy: false };
    heir.position = { ...heir.position, cursor };
    seen.fruitless = undefined;
    return [];
  }

  /** Guesses whether a last line without a newline is complete, as when the file is idle and no writer has it open. */
  async #hasLineEnded(seen: Seen, isRotated: boolean): Promise<boolean> {
    const { flushAfter, lineEndTimeout, lineEndDefaults, follow } = this.#settings;
    const { firstSize = seen.size } = this.position.cursor ?? {};
    const isAppended = seen.size > firstSize && !this.#wasKeptOpen;
    const pauseMs =
      isRotated || seen.isDeleted || this.content.isPacked
        ? flushAfter
        : (lineEndTimeout ?? lineEndDefaults[isAppended ? 'appended' : 'saved']);
    if (this.needsListing || seen.quietMs < pauseMs) return false;
    const isForced = follow && seen.quietMs >= (lineEndTimeout ?? Infinity);
    seen.isHeld = !isForced && (await this.#hasWriter(seen));
    if (!seen.isHeld) return (await this.content.state()).version === seen.version;
    if (!this.#hasWarned)
      this.#warn('the last line has no end, and waits while a program has the file open');
    this.#hasWarned = true;
    return false;
  }

  #hasWriter({ sinceMs }: Seen): Promise<boolean> {
    return this.#deps.writers.isOpenForWriting(this.id, this.position.realPath, sinceMs);
  }

  /** Rereads the part of the file that was already emitted, and sets `isOverwritten` if its checksum has changed. */
  async #detectOverwrite(seen: Seen): Promise<void> {
    const { cursor, version } = this.position;
    seen.isCompared ||=
      !cursor?.offset || (version === seen.version && cursor.checksum?.to === cursor.offset);
    if (!cursor || seen.isCompared) return;
    const { checksum = { from: 0, to: 0, value: 0 } } = cursor;
    const [bytes, startedMs] = [cursor.offset - checksum.from, performance.now()];
    if (bytes > LARGE_BYTES && seen.quietMs < this.#settings.flushAfter) return;
    if (bytes > SMALL_BYTES && seen.hasGrown && startedMs < this.#nextComparisonMs) return;
    seen.isCompared = true;
    const empty = { from: checksum.from, to: checksum.from, value: 0 };
    this.isOverwritten ||=
      !(await this.content.has(cursor)) ||
      (await this.content.extended(empty, checksum.to)).value !== checksum.value;
    this.#nextComparisonMs = startedMs + COMPARISON_FACTOR * (performance.now() - startedMs);
    if (this.isOverwritten || checksum.to === cursor.offset) return;
    // In a position stored by an older release, the checksum may not cover all bytes read. Extend
    // it.
    const whole = await this.content.extended(checksum, cursor.offset);
    this.position = { ...this.position, cursor: { ...cursor, checksum: whole } };
  }

  #warn(text: string): void {
    this.#deps.logger.warn(text, {
      path: this.position.path,
      offset: fileReadOffsetOf(this.position),
    });
  }
}
