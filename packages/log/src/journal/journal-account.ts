/**
 * What one log has in the journal. An entry is *needed* until the log's own files durably have its
 * records. It is *live*, so that a start would replay it, until it is released or its file is deleted.
 */
import { concatBytes } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import { isDiskError } from '../files/log-error.ts';
import { RELEASE, encodeKey } from './entries.ts';
import type { EncodedKey, Entry, LogKey } from './entries.ts';
import type { JournalFile } from './journal-file.ts';
import type { JournalFiles } from './journal-files.ts';
import type { AppendEnd, FoundLog } from './journal-reader.ts';

export class JournalAccount {
  readonly log: LogKey;
  /** Counted up by the owner of the journal, and reset by each entry. */
  idleSteps = 0;
  /** The tail of a closed log, if it could not be written. It is replayed when the log is opened. */
  leftOver: Entry | undefined;
  readonly #files: JournalFiles;
  /** Those with live entries, by name. */
  readonly #accounts: Map<string, JournalAccount>;
  #key: EncodedKey | undefined;
  /** File numbers: of the oldest needed entry, the first one since `flushBegins`, and the last one. */
  #neededFrom = Infinity;
  #neededAfterFlush = Infinity;
  #lastFile = 0;
  #entries = 0;
  #lastAppend: AppendEnd | undefined;
  /** Where the entries since the last `sync` end, by file. */
  #unsynced: { readonly file: JournalFile; end: number }[] = [];

  constructor(log: LogKey, files: JournalFiles, accounts: Map<string, JournalAccount>) {
    this.log = log;
    this.#files = files;
    this.#accounts = accounts;
  }

  /** The number of the oldest file with a needed entry; Infinity: there is none. */
  get neededFrom(): number {
    return this.#neededFrom;
  }
  get lastFile(): number {
    return this.#lastFile;
  }
  get acceptsAppends(): boolean {
    return this.#files.acceptsAppends;
  }
  get isLive(): boolean {
    return this.#lastFile >= this.#files.oldestNumber;
  }
  /** Undefined: no copy of an append is live. */
  get lastAppend(): AppendEnd | undefined {
    return this.isLive ? this.#lastAppend : undefined;
  }

  /** Released entries count as live here: their release may be only in the page cache. */
  adopt({ neededFrom, lastFile, lastAppend }: FoundLog): void {
    this.#neededFrom = neededFrom;
    this.#lastFile = lastFile;
    this.#lastAppend = lastAppend;
    this.#accounts.set(this.log.name, this);
  }

  /**
   * Records of a young log, which follow `before`. They have no other place, so they are written at
   * once. A new file gets the whole log, because the end of the last one may not be synced. Throws a
   * DiskError.
   */
  write(before: Uint8Array, records: Uint8Array): void {
    if (this.#files.active().number === this.#lastFile)
      this.#add({ kind: 'journalBacked', position: before.length, records });
    else this.#add({ kind: 'journalBacked', position: 0, records: concatBytes([before, records]) });
  }

  /** Copies what was appended to a segment. False: the segment itself must be synced. */
  copy(segment: Offset, position: number, records: Uint8Array): boolean {
    try {
      this.#add({ kind: 'append', segment, position, records });
      return true;
    } catch (error) {
      if (error instanceof DiskError) return false;
      throw error;
    }
  }

  /** Makes the entries since the last call durable. Rejects with a DiskError. */
  sync(): Promise<unknown> {
    const unsynced = this.#unsynced;
    const first = unsynced[0];
    this.#unsynced = [];
    if (first !== undefined && unsynced.length === 1) return first.file.syncTo(first.end);
    return Promise.all(unsynced.map(({ file, end }) => file.syncTo(end)));
  }

  syncNow(): void {
    for (const { file, end } of this.#unsynced.splice(0)) file.syncNowTo(end);
  }

  /** A sync of the log's own files begins. It covers all entries so far. */
  flushBegins(): void {
    this.#neededAfterFlush = Infinity;
    this.#unsynced = [];
  }

  flushed(): void {
    this.#neededFrom = this.#neededAfterFlush;
  }

  /** No entry so far is needed, or may be replayed. Durable when this resolves; rejects with a DiskError. `retries`: once, in the next file. */
  async release(retries = true): Promise<void> {
    const entries = this.#entries;
    const attempt = async (): Promise<void> => {
      const file = this.#appendRelease();
      await file?.syncTo(file.sizeBytes);
    };
    await attempt().catch((error: unknown) => {
      if (!retries || entries !== this.#entries || !isDiskError(error, 'IO')) throw error;
      return attempt();
    });
    if (entries === this.#entries) this.#lastFile = 0;
  }

  /** Like `release`, but blocking. */
  releaseNow(): void {
    const file = this.#appendRelease();
    file?.syncNowTo(file.sizeBytes);
    this.#lastFile = 0;
  }

  /** For entries that do no harm if they are replayed. */
  releaseLater(): void {
    this.release(false).catch((error: unknown) => {
      if (!(error instanceof DiskError)) throw error;
    });
  }

  #appendRelease(): JournalFile | undefined {
    this.flushBegins();
    this.flushed();
    if (!this.isLive) return undefined;
    const file = this.#files.active();
    file.append((this.#key ??= encodeKey(this.log)), RELEASE);
    return file;
  }

  #add(entry: Entry): void {
    const file = this.#files.active();
    if (this.#lastFile !== file.number) this.#accounts.set(this.log.name, this);
    // Before the write: one that fails may still leave the entry.
    this.#lastFile = file.number;
    this.#entries++;
    const { segment, position, records } = entry;
    this.#lastAppend =
      segment === undefined ? undefined : { segment, end: position + records.length };
    file.append((this.#key ??= encodeKey(this.log)), entry);
    if (entry.kind === 'journalBacked') file.write();
    this.idleSteps = 0;
    this.#neededFrom = Math.min(this.#neededFrom, file.number);
    this.#neededAfterFlush = Math.min(this.#neededAfterFlush, file.number);
    const last = this.#unsynced.at(-1);
    if (last?.file === file) last.end = file.sizeBytes;
    else this.#unsynced.push({ file, end: file.sizeBytes });
  }
}
