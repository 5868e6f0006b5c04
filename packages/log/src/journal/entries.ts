/**
 * The format of the journal's files: a sequence of entries.
 *
 *     magic          u32   none of its bytes is zero
 *     length         u32   of the whole entry
 *     crc32c         u32   of everything after this field
 *     length before  u32   length of the previous entry; 0 for the first in a file
 *     log before     u32   crc32c of the key of the previous entry
 *     kind           u8    1: records of a journal-backed log, 2: release, 3: a copy of an append
 *     key length     u16
 *     position       u32   position of the records in their segment
 *     key                  `topic-id topic partition`
 *     segment        i64   only in kind 3: its base offset
 *     records
 *     end            u8    never zero
 *
 * An entry whose position is below the current end of its log replaces everything from there on.
 * A release cancels all earlier entries of its log.
 *
 * A power cut loses whole sectors, which read as zeros or are beyond the end of the file. Entries
 * never start or end with a zero byte. So a gap between valid entries is *torn* if one of its
 * sectors is all zeros or the file ends in it, and *damaged* otherwise. If the gap has the length
 * of one entry, the next entry shows which log it belonged to. Otherwise it may have been any log.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { partitionName, uuid } from '@relevo/base/ids';
import type { Offset, Uuid } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import { crc32c as crcOf } from '@relevo/record/crc32c';
import { int32At, int64At, setInt16, setInt32, setInt64, uint32At } from '@relevo/record/ints';

const MAGIC = 0x52594c31;
const LENGTH_AT = 4;
const CRC_AT = 8;
const LENGTH_BEFORE_AT = 12;
const LOG_BEFORE_AT = 16;
const KIND_AT = 20;
const KEY_LENGTH_AT = 21;
const POSITION_AT = 23;
const HEADER_BYTES = 27;
const SEGMENT_BYTES = 8;
const END = 0xa5;
const KINDS = [undefined, 'journalBacked', 'release', 'append'] as const;
/** The size of a journal entry's fixed fields: its header and its end byte. */
const ENTRY_OVERHEAD = HEADER_BYTES + 1;
const SECTOR_BYTES = 512;

export interface JournalLogKey {
  /** The partition name, such as `orders-3`. */
  readonly name: string;
  readonly topic: string;
  readonly partition: number;
  readonly topicId: Uuid;
}

export interface EncodedJournalLogKey {
  readonly bytes: Uint8Array;
  readonly crc: number;
}

export function encodeJournalLogKey({
  topicId,
  topic,
  partition,
}: JournalLogKey): EncodedJournalLogKey {
  const bytes = utf8Encode(`${topicId} ${topic} ${partition}`);
  return { bytes, crc: crcOf(bytes) };
}

export interface JournalEntry {
  readonly kind: 'journalBacked' | 'release' | 'append';
  /** The base offset of the segment with the records. Only set in entries of kind `append`. */
  readonly segment?: Offset | undefined;
  readonly position: number;
  readonly records: Uint8Array;
}

export const JOURNAL_RELEASE_ENTRY: JournalEntry = {
  kind: 'release',
  position: 0,
  records: new Uint8Array(0),
};

/** Encodes the entries of one file. */
export class JournalEntryWriter {
  readonly #crc32c: Crc32c;
  #bytes: Uint8Array = new Uint8Array(0);
  #length = 0;
  #lengthBefore = 0;
  #logBefore = 0;

  constructor(crc32c: Crc32c) {
    this.#crc32c = crc32c;
  }

  /** The number of bytes that were encoded since the last `take`. */
  get length(): number {
    return this.#length;
  }

  add(key: EncodedJournalLogKey, { kind, segment, position, records }: JournalEntry): void {
    const at = this.#length;
    const keyEnd = at + HEADER_BYTES + key.bytes.length;
    const recordsAt = segment === undefined ? keyEnd : keyEnd + SEGMENT_BYTES;
    const end = recordsAt + records.length + 1;
    if (end > this.#bytes.length) {
      const grown = new Uint8Array(2 * end);
      grown.set(this.#bytes);
      this.#bytes = grown;
    }
    const bytes = this.#bytes;
    setInt32(bytes, at, MAGIC);
    setInt32(bytes, at + LENGTH_AT, end - at);
    setInt32(bytes, at + LENGTH_BEFORE_AT, this.#lengthBefore);
    setInt32(bytes, at + LOG_BEFORE_AT, this.#logBefore);
    bytes[at + KIND_AT] = KINDS.indexOf(kind);
    setInt16(bytes, at + KEY_LENGTH_AT, key.bytes.length);
    setInt32(bytes, at + POSITION_AT, position);
    bytes.set(key.bytes, at + HEADER_BYTES);
    if (segment !== undefined) setInt64(bytes, keyEnd, segment);
    bytes.set(records, recordsAt);
    bytes[end - 1] = END;
    setInt32(bytes, at + CRC_AT, this.#crc32c(bytes.subarray(at + LENGTH_BEFORE_AT, end)));
    this.#length = end;
    this.#lengthBefore = end - at;
    this.#logBefore = key.crc;
  }

  /**
   * Returns the encoded entries and empties the writer. The result is valid until the next `add`.
   */
  take(): Uint8Array {
    const taken = this.#bytes.subarray(0, this.#length);
    this.#length = 0;
    return taken;
  }
}

/** A byte range of a journal file without a valid entry: torn by a power cut, or damaged. */
export interface InvalidJournalRange {
  readonly isTorn: boolean;
  /**
   * Identifies the log whose journal entry was in this invalid byte range: the `crc32c` of its key
   * (topic id, topic and partition). Undefined if it may be any log.
   */
  readonly key: number | undefined;
  /** A best-effort decoding of the damaged journal entry. Any of its fields may be wrong. */
  readonly remains?: { readonly log: JournalLogKey; readonly entry: JournalEntry } | undefined;
}

export interface JournalEntryVisitor {
  entry(key: JournalLogKey, entry: JournalEntry): void;
  bad(place: InvalidJournalRange): void;
}

/** Reads a journal file. The entries are views of it. */
export function scanJournalEntries(
  file: Uint8Array,
  crc32c: Crc32c,
  visitor: JournalEntryVisitor,
): void {
  const keys = new Map<string, JournalLogKey | undefined>();
  for (let at = 0; at < file.length;) {
    const found = entryAt(file, at, crc32c);
    if (found !== undefined && !keys.has(found.key)) keys.set(found.key, decodeKey(found.key));
    const key = found && keys.get(found.key);
    if (found !== undefined && key !== undefined) {
      visitor.entry(key, found.entry);
      at = found.end;
      continue;
    }
    const next = nextEntry(file, at + 1, crc32c);
    const to = next ?? file.length;
    const isOne = next !== undefined && uint32At(file, next + LENGTH_BEFORE_AT) === to - at;
    const unchecked = entryAt(file.subarray(0, to), at);
    // The next entry may be invalid too, and yet have reached the sector that this one lacks.
    const end = unchecked && int32At(file, unchecked.end) === MAGIC ? unchecked.end : to;
    const isTorn =
      lacksSector(file, at, to) ||
      lacksSector(file, at, end) ||
      (next === undefined && endsWithin(file, at));
    const log = unchecked && decodeKey(unchecked.key);
    const remains = unchecked && log && { log, entry: unchecked.entry };
    visitor.bad({ isTorn, key: isOne ? uint32At(file, next + LOG_BEFORE_AT) : undefined, remains });
    at = to;
  }
}

/** The length of the whole, valid entries at the start of `piece`. */
export function validJournalPrefixBytes(piece: Uint8Array, crc32c: Crc32c): number {
  let at = 0;
  for (let found; (found = entryAt(piece, at, crc32c));) at = found.end;
  return at;
}

/** Reads the length field of the journal entry at the start of `piece`, without validating it. */
export const declaredJournalEntryBytes = (piece: Uint8Array): number => uint32At(piece, LENGTH_AT);

interface FoundEntry {
  readonly key: string;
  readonly entry: JournalEntry;
  readonly end: number;
}

function entryAt(file: Uint8Array, at: number, crc32c?: Crc32c): FoundEntry | undefined {
  const end = at + uint32At(file, at + LENGTH_AT);
  const kind = KINDS[file[at + KIND_AT] ?? 0];
  if (int32At(file, at) !== MAGIC || end > file.length || kind === undefined) return undefined;
  const keyEnd = at + HEADER_BYTES + (uint32At(file, at + KEY_LENGTH_AT) >>> 16);
  const recordsAt = kind === 'append' ? keyEnd + SEGMENT_BYTES : keyEnd;
  const crc = uint32At(file, at + CRC_AT);
  if (recordsAt >= end || (crc32c && crc32c(file.subarray(at + LENGTH_BEFORE_AT, end)) !== crc))
    return undefined;
  const entry = {
    kind,
    segment: kind === 'append' ? (int64At(file, keyEnd) as Offset) : undefined,
    position: uint32At(file, at + POSITION_AT),
    records: file.subarray(recordsAt, end - 1),
  };
  return { key: utf8Decode(file.subarray(at + HEADER_BYTES, keyEnd)), entry, end };
}

function decodeKey(text: string): JournalLogKey | undefined {
  const match = /^([A-Za-z0-9_-]{22}) (\S+) (\d+)$/.exec(text);
  const [, id, topic, partition] = match ?? [];
  if (id === undefined || topic === undefined) return undefined;
  const number = Number(partition);
  return { name: partitionName(topic, number), topic, partition: number, topicId: uuid(id) };
}

function nextEntry(file: Uint8Array, from: number, crc32c: Crc32c): number | undefined {
  const first = MAGIC >>> 24;
  for (let at = file.indexOf(first, from); at !== -1; at = file.indexOf(first, at + 1)) {
    if (entryAt(file, at, crc32c) !== undefined) return at;
  }
  return undefined;
}

/**
 * Whether the journal entry at byte position `from` is cut off by the end of the file. Skips
 * leading zeros, which a write that was lost in a power cut leaves behind.
 */
function endsWithin(file: Uint8Array, from: number): boolean {
  let at = from;
  while (file[at] === 0) at++;
  if (file.length - at < ENTRY_OVERHEAD) return true;
  return int32At(file, at) === MAGIC && uint32At(file, at + LENGTH_AT) > file.length - at;
}

function lacksSector(file: Uint8Array, from: number, to: number): boolean {
  for (let at = from; at < to;) {
    const end = Math.min(to, (Math.floor(at / SECTOR_BYTES) + 1) * SECTOR_BYTES);
    if (file.subarray(at, end).every((byte) => byte === 0)) return true;
    at = end;
  }
  return false;
}
