/** Reads a file chunk by chunk, and joins a record that a copytruncate rotation split across two files. */
import { Buffer } from 'node:buffer';
import { crc32 } from 'node:zlib';
import type { SourceRecord } from '../../connector.ts';
import { FileChunk, detectEncoding } from './chunk.ts';
import { FILE_FINGERPRINT_WINDOW_BYTES, fileFingerprintBeforeOffset } from './content.ts';
import type { SourceFileReader, SourceFileStat } from './content.ts';
import { guessDelimiter, parseCsvRow } from './csv.ts';
import { FileEntryParser, isWholeJson } from './entry-parser.ts';
import type { FileTailFlushMode } from './entry-parser.ts';
import type { FileReadCursor, TailedFileCheckpoint } from './position.ts';
import type { FileSourceSettings } from './settings.ts';

/** The longest unfinished line to store with a file's read position, which is committed as a single record. */
const CARRIED_BYTES_MAX = 256 * 1024;
const HEADER_BYTES = 4096;
const NO_HEADER = 'the file was truncated, and has lost its header; set "columns"';

interface ChunkRead {
  readonly records: SourceRecord[];
  /** The new cursor, or undefined if it has not moved. */
  readonly cursor?: FileReadCursor;
  readonly isLast: boolean;
  readonly isDrained: boolean;
  readonly hasSplitLine?: boolean;
}

/** Reads and parses the next chunk. Returns undefined if the bytes before the cursor have been overwritten. */
export async function readSourceFileChunk(
  content: SourceFileReader,
  file: SourceFileStat,
  position: TailedFileCheckpoint,
  settings: FileSourceSettings,
  { bytesMax, flush }: { bytesMax: number; flush: FileTailFlushMode },
): Promise<ChunkRead | undefined> {
  const { path, cursor: stored } = position;
  if (content.isPacked && stored?.offset === file.size && (!stored.carried || stored.cut))
    return { records: [], isLast: true, isDrained: true };
  const key = Buffer.from(`${settings.host}:${path}`);
  const cursor = stored?.offset ? stored : await firstCursor(content, file, stored, settings);
  if (stored && carriedOf(stored).length > 0 && !stored.cut && !cursor.carried) {
    // The file was truncated in mid-line, and then started afresh. Emit the partial line as it is.
    const chunk = new FileChunk(carriedOf(stored), stored.encoding);
    const { records } = new FileEntryParser(chunk, { ...stored }, settings, key, 'line');
    return { records, cursor: cursorAfterFileTruncation(stored), isLast: false, isDrained: false };
  }
  const { offset, checksum } = cursor;
  const start = Math.min(offset, FILE_FINGERPRINT_WINDOW_BYTES);
  const length = Math.max(0, Math.min(bytesMax, file.size - offset));
  const bytes = await content.read(offset - start, start + length);
  if (stored?.offset && stored.fingerprint !== fileFingerprintBeforeOffset(bytes, start))
    return undefined;
  const [carried, fresh] = [carriedOf(cursor), bytes.subarray(start)];
  const all = carried.length > 0 ? Buffer.concat([carried, fresh]) : fresh;
  const isLast = offset + fresh.length >= file.size;
  const [chunk, state] = [new FileChunk(all, cursor.encoding), { ...cursor }];
  const sent = cursor.cut === 'unended' ? carried.length / chunk.unitBytes : 0;
  const entries = new FileEntryParser(
    chunk,
    state,
    settings,
    key,
    isLast ? flush : 'nothing',
    sent,
  );
  if (entries.at <= sent && !isLast && fresh.length === settings.maxEntrySize) entries.refuseAll();
  const isDrained = isLast && (entries.at === chunk.units.length || entries.isAtHeader);
  if (entries.at <= sent) return { records: [], isLast, isDrained };
  const taken = entries.at * chunk.unitBytes;
  const used = Math.max(0, taken - carried.length);
  const isKept = state.cut === 'unended' && settings.format !== 'lines';
  const kept = isKept
    ? all.subarray(entries.lastStart * chunk.unitBytes, taken)
    : carried.subarray(taken);
  // A file that outgrows its first size is taken for a log, and we wait longer for its last
  // newline. If our last read ended without a newline, it may be a re-saved document, so measure
  // anew.
  const firstSize = cursor.cut === 'unended' ? file.size : (cursor.firstSize ?? file.size);
  const moved: FileReadCursor = {
    ...state,
    offset: offset + used,
    fingerprint: fileFingerprintBeforeOffset(bytes, start + used),
    carried: carry(kept, offset + used),
    firstSize: entries.hasSplitLine ? 0 : firstSize,
    checksum:
      checksum?.to === offset && used > 0
        ? { ...checksum, to: offset + used, value: crc32(fresh.subarray(0, used), checksum.value) }
        : checksum,
  };
  const { records, hasSplitLine } = entries;
  return { records, cursor: moved, isLast, isDrained, hasSplitLine };
}

/** Resets a cursor to offset 0 after its file was truncated. Keeps the CSV header and the line count. */
export const cursorAfterFileTruncation = (cursor: FileReadCursor): FileReadCursor => ({
  ...cursor,
  offset: 0,
  fingerprint: fileFingerprintBeforeOffset(Buffer.alloc(0), 0),
  needsHole: true,
  cut: undefined,
  carried: undefined,
  checksum: undefined,
});

/**
 * logrotate's copytruncate can split a line between the copy and the emptied live file. Moves the
 * line's first part from the copy's cursor to the live file's cursor, and returns both cursors.
 */
export async function carryOverLineSplitByRotation(
  content: SourceFileReader,
  file: SourceFileStat,
  { cursor: stored }: TailedFileCheckpoint,
  settings: FileSourceSettings,
): Promise<[own: FileReadCursor, next: FileReadCursor]> {
  const cursor = stored?.offset ? stored : await firstCursor(content, file, stored, settings);
  const next = { ...cursorAfterFileTruncation(cursor), needsHole: settings.skipLines > 0 };
  if (cursor.cut) return [cursor, next];
  const rest = await content.read(cursor.offset, file.size - cursor.offset);
  const carried = carry(Buffer.concat([carriedOf(cursor), rest]), 0);
  if (carried === undefined) return [cursor, next];
  const end = await content.markAt(file.size);
  return [
    { ...cursor, ...end, carried: undefined },
    { ...next, carried },
  ];
}

/**
 * Returns the cursor for starting to read a file, past any zero bytes and BOM. `earlier` is the
 * cursor from before a truncation. Its CSV header and partial line are kept if the text continues.
 */
async function firstCursor(
  content: SourceFileReader,
  file: SourceFileStat,
  earlier: FileReadCursor | undefined,
  settings: FileSourceSettings,
): Promise<FileReadCursor> {
  let hole = await content.leadingZeros(file);
  // In UTF-16, the last of these zero bytes may be the first half of a character.
  const even = detectEncoding(await content.read(hole - (hole % 2), 4), settings.encoding);
  if (even.encoding.startsWith('utf-16')) hole -= hole % 2;
  const head = await content.read(hole, HEADER_BYTES);
  const { encoding, markBytes } = detectEncoding(head, settings.encoding);
  const isContinued =
    earlier !== undefined &&
    (hole > 0 || !(earlier.needsHole || markBytes > 0 || beginsAnew(head, earlier, settings)));
  const offset = hole + markBytes;
  const needsHeader = hole > 0 && settings.format === 'csv' && settings.columns === undefined;
  const lacksHeader =
    needsHeader &&
    firstFields(new FileChunk(head, encoding), settings).some((field) => /^\s*-?\d/.test(field));
  return {
    ...(isContinued
      ? earlier
      : { lines: 0, encoding, headerError: lacksHeader ? NO_HEADER : undefined }),
    ...(await content.markAt(offset)),
    carried: isContinued ? carry(carriedOf(earlier), offset) : undefined,
    checksum: { from: offset, to: offset, value: 0 },
  };
}

/** Guesses whether a truncated file now holds a new document, for example because it repeats the CSV header. */
function beginsAnew(head: Buffer, earlier: FileReadCursor, settings: FileSourceSettings): boolean {
  const chunk = new FileChunk(head, earlier.encoding);
  if (settings.format === 'jsonl')
    return isWholeJson(new FileChunk(carriedOf(earlier), earlier.encoding).units);
  const fields = firstFields(chunk, settings);
  const names = earlier.columns?.filter(Boolean) ?? [];
  const repeated = names.filter((name) => fields.some((field) => field.trim() === name));
  return names.length > 0 && (repeated.length >= names.length / 2 || /^"?sep=/i.test(chunk.units));
}

const firstFields = (chunk: FileChunk, { delimiter }: FileSourceSettings): readonly string[] =>
  parseCsvRow(chunk, 0, delimiter ?? guessDelimiter(chunk.units, 0)).fields;

/** Returns the partial line that is saved in the cursor. It is empty if the cursor has moved since the save. */
const carriedOf = ({ carried, offset }: FileReadCursor): Buffer =>
  Buffer.from(carried?.before === offset ? carried.base64 : '', 'base64');

const carry = (bytes: Buffer, before: number): FileReadCursor['carried'] =>
  bytes.length > 0 && bytes.length <= CARRIED_BYTES_MAX
    ? { base64: bytes.toString('base64'), before }
    : undefined;
