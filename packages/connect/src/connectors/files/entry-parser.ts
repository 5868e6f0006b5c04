/** Parses a chunk of a file into records. An incomplete last record is left to be parsed with the next chunk. */
import { errorMessageOf } from '@relevo/base/errors';
import type { SourceRecord } from '../../connector.ts';
import type { FileChunk } from './chunk.ts';
import { guessDelimiter, csvRowToJsonConverter, parseCsvRow } from './csv.ts';
import type { FileSourceSettings } from './settings.ts';

/** The parser's state, carried from one chunk of a file to the next. */
export interface FileParserState {
  /** The number of line endings read so far. */
  lines: number;
  /** Why the last record ended in the middle of a line, if it did. */
  cut?: 'unended' | 'too large' | undefined;
  delimiter?: string;
  columns?: readonly string[];
  /** The header has a space after each delimiter. */
  isSpaced?: boolean;
  headerError?: string | undefined;
}

/**
 * What to emit from the end of a file that may still grow. `nothing`: only records known to be
 * complete. `entry`: also one that looks complete, like a stack trace. `line`: even a partial line.
 */
export type FileTailFlushMode = 'nothing' | 'entry' | 'line';

export class FileEntryParser {
  readonly records: SourceRecord[] = [];
  /** The number of the chunk's code units that have been consumed. */
  at: number;
  lastStart = 0;
  /** Whether a line that was already sent as complete turned out to continue. */
  hasSplitLine = false;
  /** Whether parsing stopped at a CSV header whose newline has not been written yet. */
  isAtHeader = false;
  readonly #chunk: FileChunk;
  readonly #state: FileParserState;
  readonly #settings: FileSourceSettings;
  readonly #key: Buffer;
  readonly #flush: FileTailFlushMode;
  #objectOf: ReturnType<typeof csvRowToJsonConverter> | undefined;

  /** Parses the chunk into `records`, and updates `state`. Skips the first `sent` characters, emitted earlier. */
  constructor(
    chunk: FileChunk,
    state: FileParserState,
    settings: FileSourceSettings,
    key: Buffer,
    flush: FileTailFlushMode,
    sent = 0,
  ) {
    this.at = sent;
    this.#chunk = chunk;
    this.#state = state;
    this.#settings = settings;
    this.#key = key;
    this.#flush = flush;
    for (let before = -1; before < this.at && this.at < chunk.units.length;) {
      before = this.at;
      if (state.cut !== undefined || state.lines < settings.skipLines) this.#skipLine();
      else this.#takeEntry();
    }
  }

  /** Emits the whole chunk as one invalid record. Used when a record is longer than the `maxEntrySize` setting. */
  refuseAll(): void {
    this.#refuse(this.#chunk.units.length, TOO_LARGE);
    this.#advancePastLine(this.#chunk.units.length);
    this.#state.cut = 'too large';
  }

  #takeEntry(): void {
    if (this.#settings.format === 'csv') this.#takeRow();
    else this.#takeLines();
  }

  /** Consumes a leading line that the `skipLines` setting ignores, or the remainder of a partly consumed line. */
  #skipLine(): void {
    const end = this.#lineEnd(this.at);
    if (end < 0) return;
    const { cut } = this.#state;
    this.#state.cut = undefined;
    if (cut === 'too large') this.#refuse(end, TOO_LARGE);
    if (cut === 'unended' && this.#withoutCarriageReturn(end) > this.at)
      return this.#takeSplitLine(end);
    this.#advancePastLine(end);
  }

  /**
   * Handles a line that we emitted before it had a newline, and to which more text was then
   * appended. For CSV and JSON, emits an error record, and then the complete row if possible.
   */
  #takeSplitLine(end: number): void {
    const { format, skipLines } = this.#settings;
    const rest = this.#chunk.value(this.at, this.#withoutCarriageReturn(end));
    const isPadding = format === 'jsonl' && this.#chunk.units.slice(this.at, end).trim() === '';
    if (isPadding || this.#state.lines < skipLines) return this.#advancePastLine(end);
    this.hasSplitLine = true;
    if (format === 'lines') this.#add(rest);
    else this.#refuse(end, SPLIT + (this.at > 0 ? SENT_AGAIN : ''));
    if (this.at === 0) return this.#advancePastLine(end);
    this.#state.lines -= this.#chunk.units.slice(0, this.at).split('\n').length - 1;
    this.at = 0;
    this.#takeEntry();
  }

  #takeLines(): void {
    const { entryStart, format, keepCarriageReturn } = this.#settings;
    const { units } = this.#chunk;
    let end = entryStart === undefined ? this.#lineEnd(this.at) : this.#entryEnd(entryStart);
    if (
      end < 0 &&
      format === 'jsonl' &&
      this.#flush === 'entry' &&
      isWholeJson(units.slice(this.at))
    )
      end = units.length;
    if (end < 0) return;
    const to = keepCarriageReturn ? end : this.#withoutCarriageReturn(end);
    if (format === 'lines') this.#add(this.#chunk.value(this.at, to));
    else this.#addJson(to);
    this.#advancePastLine(end);
  }

  #addJson(end: number): void {
    const text = this.#chunk.text(this.at, end)?.trim();
    if (text === '') return;
    if (text === undefined) return this.#refuse(end, 'it is not UTF-8; set "encoding"');
    try {
      JSON.parse(text);
      this.#add(text);
    } catch (error) {
      this.#refuse(end, `it is not JSON (${errorMessageOf(error)})`);
    }
  }

  #takeRow(): void {
    const state = this.#state;
    const { units } = this.#chunk;
    const delimiter = this.#settings.delimiter ?? state.delimiter ?? guessDelimiter(units, this.at);
    const {
      fields,
      end,
      error = state.headerError,
    } = parseCsvRow(this.#chunk, this.at, delimiter, state.isSpaced);
    const columns = this.#settings.columns ?? state.columns;
    if (end === units.length && this.#flush !== 'line') return;
    // Always wait for the CSV header's newline. The header is not a record, so that delays nothing.
    this.isAtHeader = end === units.length && columns === undefined && error === undefined;
    if (this.isAtHeader) return;
    // Excel names the delimiter in a first line such as `sep=;`.
    const named =
      state.lines === 0 ? /^"?sep=(.)"?$/i.exec(units.slice(this.at, end))?.[1] : undefined;
    if (named !== undefined) state.delimiter = named;
    else if (error !== undefined || fields.some((field) => field.trim() !== '')) {
      state.delimiter = delimiter;
      if (columns === undefined) {
        state.columns = fields.map((name) => name.trim());
        state.isSpaced = fields.length > 1 && fields.slice(1).every((name) => name[0] === ' ');
        state.headerError = error && `in the header, ${error}`;
      }
      try {
        if (error !== undefined) this.#refuse(end, error);
        else if (columns !== undefined)
          this.#add((this.#objectOf ??= csvRowToJsonConverter(columns))(fields));
      } catch (misfit) {
        this.#refuse(end, errorMessageOf(misfit));
      }
    }
    this.#advancePastLine(units.startsWith('\r\n', end) ? end + 1 : end);
  }

  /** Returns the index at which the line that starts at `from` ends, or -1 if it has not ended yet. */
  #lineEnd(from: number): number {
    const { units } = this.#chunk;
    let end = units.indexOf('\n', from);
    if (end < 0 && this.#settings.format === 'csv') end = units.indexOf('\r', from);
    return end < 0 && this.#flush === 'line' ? units.length : end;
  }

  #entryEnd(entryStart: RegExp): number {
    const { units } = this.#chunk;
    let end = this.#lineEnd(this.at);
    while (end >= 0 && end + 1 < units.length) {
      const next = this.#lineEnd(end + 1);
      if (next < 0 && this.#flush === 'nothing') return -1;
      const to = this.#withoutCarriageReturn(next < 0 ? units.length : next);
      if (entryStart.test(this.#chunk.text(end + 1, to) ?? units.slice(end + 1, to))) return end;
      end = next;
    }
    return this.#flush === 'nothing' ? -1 : end;
  }

  #withoutCarriageReturn(end: number): number {
    return end > this.at && this.#chunk.units[end - 1] === '\r' ? end - 1 : end;
  }

  /** Advances past the line ending at `end`, and counts the lines on the way. */
  #advancePastLine(end: number): void {
    const { units } = this.#chunk;
    for (let at = this.at; (at = units.indexOf('\n', at) + 1) > 0 && at <= end;)
      this.#state.lines++;
    if (end === units.length) this.#state.cut = 'unended';
    else this.#state.lines++;
    this.lastStart = this.at;
    this.at = Math.min(end + 1, units.length);
  }

  #add(value: Uint8Array | string): void {
    this.records.push({ key: this.#key, value });
  }

  #refuse(end: number, why: string): void {
    const error = `${this.#key.toString()}, line ${this.#state.lines + 1}: ${why}`;
    this.records.push({ key: this.#key, value: this.#chunk.bytes(this.at, end), error });
  }
}

/** Whether the text is a complete JSON object or array. A number does not count, because it might continue. */
export function isWholeJson(text: string): boolean {
  try {
    return typeof JSON.parse(text) === 'object';
  } catch {
    return false;
  }
}

const SPLIT =
  'the line went on after a pause, so the record before is cut short; raise "lineEndTimeout"';
const SENT_AGAIN = '. With a dead-letter topic, the whole line is sent next';
const TOO_LARGE = 'the entry does not end within "maxEntrySize"; raise that, or correct the file';
