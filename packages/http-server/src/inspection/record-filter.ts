/** Decides whether a record is a match of a search. */
import { Buffer } from 'node:buffer';
import { bytesEqual, utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { guessTypedKey, typedKeyOf } from '@relevo/domain/typed-key';
import type { SearchFilter } from '@relevo/node/peers/calls/search';
import { unquoteJsonString } from '../stateless/record-codec.ts';
import type { DecodedKeyOrValue, SchemaDecodedRecord } from '../stateless/record-codec.ts';
import { jsonFieldEquals } from './field-filter.ts';
import type { RecordScanVisitor } from './throttled-partition-scanner.ts';

const BACKSLASH = 0x5c;
const QUOTE_OR_ESCAPE = /"|\\(?:u[\da-fA-F]{4}|["\\/bfnrt])/g;
const INTEGER_OR_UUID = /^(-?\d{1,19}|[\da-f-]{36})$/;

export interface RecordMatcher extends Pick<RecordScanVisitor, 'guard'> {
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
  const wanted = Buffer.from(text);
  return (bytes) => {
    if (bytes === undefined) return false;
    const stored = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    return (
      stored.includes(wanted) ||
      (stored.includes(BACKSLASH) && unescaped(stored.toString()).includes(text))
    );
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
  return text.replace(QUOTE_OR_ESCAPE, (token) => {
    if (token === '"') isQuoted = !isQuoted;
    else if (isQuoted) return JSON.parse(`"${token}"`) as string;
    return token;
  });
}
