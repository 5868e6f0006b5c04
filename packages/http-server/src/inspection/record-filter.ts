/** Decides whether a record is a match of a search. */
import { Buffer } from 'node:buffer';
import { defined } from '@relevo/base/assert';
import { bytesEqual, utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { guessTypedKey, typedKeyOf } from '@relevo/domain/typed-key';
import type { SearchFilter } from '@relevo/node/peers/calls/search';
import type { RecordCursor } from '@relevo/record/records';
import type { RecordTest } from '@relevo/services/relay/decoded-batches';
import { unquoteJsonString } from '../stateless/record-codec.ts';
import type { DecodedKeyOrValue, SchemaDecodedRecord } from '../stateless/record-codec.ts';
import { jsonFieldEquals } from './field-filter.ts';
import type { RecordScanVisitor } from './throttled-partition-scanner.ts';

const BACKSLASH = 0x5c;
const ESCAPE = /\\(?:u[\da-fA-F]{4}|["\\/bfnrt])/g;
/** The characters that JSON can write with an escape other than `\u`. */
const SHORTLY_ESCAPED = /["\\/\b\f\n\r\t]/;
/** Up to this length, a loop searches a key sooner than a native call begins. */
const SHORT_KEY_BYTES = 64;
const INTEGER_OR_UUID = /^(-?\d{1,19}|[\da-f-]{36})$/;

export interface RecordMatcher extends Pick<RecordScanVisitor, 'guard' | 'isCandidate'> {
  /** Whether the record matches. If the filter fails on it, returns a string that says why. */
  readonly matches: (record: SchemaDecodedRecord) => boolean | string;
}

type Test = (bytes: Uint8Array | undefined) => boolean;

/** Compiles a search filter. Rejects with INVALID_REQUEST for an invalid CEL expression. */
export async function compileSearchFilter(filter: SearchFilter): Promise<RecordMatcher> {
  const { key, header, text, ignoreCase, cel, sinceMs = -Infinity, beforeMs = Infinity } = filter;
  const expression =
    cel === undefined ? undefined : (await import('./cel-filter.ts')).compileCel(cel);
  const isKey = equalTo(key);
  const isHeaderValue = equalTo(header?.value);
  const hasText = containing(text, ignoreCase);
  const hasTypedKey = typedKeyContaining(text);
  const matchesParsed: RecordMatcher['matches'] = (record) => {
    const verdict = filter.field === undefined || jsonFieldEquals(record, filter.field);
    return verdict === true ? (expression?.matches(record) ?? true) : verdict;
  };
  return {
    guard: expression?.guard,
    isCandidate: candidateTest(filter),
    matches: (record) =>
      record.timestampMs >= sinceMs &&
      record.timestampMs < beforeMs &&
      (isKey(record.key) || isKey(textBytes(record.decoded?.key))) &&
      (header === undefined ||
        record.headers.some((one) => one.key === header.key && isHeaderValue(one.value))) &&
      (text === undefined ||
        hasText(textBytes(record.decoded?.value) ?? record.value) ||
        hasText(textBytes(record.decoded?.key) ?? record.key) ||
        hasTypedKey(record.key) ||
        record.headers.some(({ value }) => hasText(value))) &&
      matchesParsed(record),
  };
}

const textBytes = (part: DecodedKeyOrValue | undefined): Uint8Array | undefined =>
  part?.json === undefined ? undefined : Buffer.from(unquoteJsonString(part.json));

function equalTo(text: string | undefined): Test {
  if (text === undefined) return () => true;
  const wanted = utf8Encode(text);
  const lower = text.toLowerCase();
  const mayBeTyped = INTEGER_OR_UUID.test(lower);
  return (bytes) =>
    bytes !== undefined &&
    (bytesEqual(bytes, wanted) ||
      (mayBeTyped && typedKeyOf(bytes)?.text === lower) ||
      (bytes.includes(BACKSLASH) && unescaped(utf8Decode(bytes)) === text));
}

function containing(text: string | undefined, ignoreCase: boolean): Test {
  if (text === undefined) return () => true;
  if (ignoreCase) {
    const wanted = folded(text);
    return (bytes) => {
      if (bytes === undefined) return false;
      const stored = utf8Decode(bytes);
      return (
        folded(stored).includes(wanted) ||
        (stored.includes('\\') && folded(unescaped(stored)).includes(wanted))
      );
    };
  }
  const [wanted, escape] = [Buffer.from(text), escapeIn(text)];
  return (bytes) =>
    bytes !== undefined &&
    (includes(bytes, wanted) ||
      (includes(bytes, escape) && unescaped(utf8Decode(bytes)).includes(text)));
}

/** What the stored form of `text` contains if JSON has escaped any of its characters. */
const escapeIn = (text: string): Buffer => Buffer.from(SHORTLY_ESCAPED.test(text) ? '\\' : '\\u');

const indexOf = (bytes: Uint8Array, wanted: Buffer, from = 0): number =>
  Buffer.prototype.indexOf.call(bytes, wanted, from);
const includes = (bytes: Uint8Array, wanted: Buffer): boolean => indexOf(bytes, wanted) >= 0;

/** Rules out the stored records that cannot match `key` or `text`, before they are taken from their batch. */
function candidateTest({ key, text, ignoreCase }: SearchFilter): RecordTest | undefined {
  const wanted = key ?? (ignoreCase ? undefined : text);
  if (wanted === undefined) return undefined;
  const has = key === undefined ? inRecord : inKey;
  const [hasWanted, hasEscape] = [has(Buffer.from(wanted)), has(escapeIn(wanted))];
  // Only `\u` can hide the characters that have no short escape.
  const [plain = ''] = wanted.split(SHORTLY_ESCAPED).toSorted((a, b) => b.length - a.length);
  const [hasPlain, hasCodeEscape] = [has(Buffer.from(plain)), has(escapeIn(plain))];
  const isTypedKey = key === undefined ? typedKeyContaining(text) : equalTo(key);
  const mayBeTyped = /^[\da-f-]+$/i.test(wanted);
  return (cursor) =>
    hasWanted(cursor) ||
    (hasEscape(cursor) && (hasPlain(cursor) || hasCodeEscape(cursor))) ||
    (mayBeTyped && isTypedKey(cursor.key ?? undefined));
}

/** Whether `wanted` begins in the cursor's record. One search up to the next hit answers for all records before that. */
function inRecord(wanted: Buffer): RecordTest {
  let searched: RecordCursor | undefined;
  let hit = -1;
  return (cursor) => {
    if (cursor !== searched || (hit >= 0 && hit < cursor.start))
      hit = indexOf(cursor.bytes, wanted, cursor.start);
    searched = cursor;
    return hit >= 0 && hit < cursor.end;
  };
}

function inKey(wanted: Buffer): RecordTest {
  return (cursor) => {
    const { bytes, keyAt, keyLength } = cursor;
    if (keyLength > SHORT_KEY_BYTES) return includes(defined(cursor.key, 'the key'), wanted);
    for (let at = keyAt; at + wanted.length <= keyAt + keyLength; at++) {
      let equal = 0;
      while (equal < wanted.length && bytes[at + equal] === wanted[equal]) equal++;
      if (equal === wanted.length) return true;
    }
    return false;
  };
}

function typedKeyContaining(text = ''): Test {
  if (!/^[\da-f-]{1,36}$/i.test(text)) return () => false;
  const lower = text.toLowerCase();
  return (bytes) => bytes !== undefined && guessTypedKey(bytes)?.text.includes(lower) === true;
}

/**
 * Lower-cases text for a case-insensitive search. Greek Σ becomes ς at the end of a word and σ
 * elsewhere, so ς is replaced with σ to let a part of a word match.
 */
const folded = (text: string): string => text.toLowerCase().replaceAll('ς', 'σ');

/** Decodes JSON escapes such as `\u00e9` inside double-quoted strings. The text as a whole need not be JSON. */
function unescaped(text: string): string {
  let isQuoted = false;
  let quote = text.indexOf('"');
  return text.replace(ESCAPE, (escape, at: number) => {
    for (; quote >= 0 && quote < at; quote = text.indexOf('"', quote + 1)) isQuoted = !isQuoted;
    if (quote === at + 1) quote = text.indexOf('"', quote + 1);
    return isQuoted ? (JSON.parse(`"${escape}"`) as string) : escape;
  });
}
