/**
 * How `consume` prints a record. A format is text with fields; the letters are kcat's where it has them:
 *
 *     %o offset      %p partition   %t topic      %k key     %v value (also %s)
 *     %h headers     %T timestamp in ms           %d timestamp in ISO 8601
 *     %K key size in bytes, -1 for null     %S value size in bytes, -1 for null      %% a percent sign
 *
 * and the escapes of escapes.ts. Keys and values are written as raw bytes, but on a terminal their control
 * characters are escaped; null is written as nothing.
 */
import { concatBytes, utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { escapeControlCharacters } from '@relevo/base/printable';
import { unescapeBytes } from './escapes.ts';
import { usageError } from './exit-codes.ts';
import { recordJsonLine, type PrintableRecordHeader, type PrintableRecord } from './record-json.ts';
import { isoTime } from './time.ts';

type Field = (record: PrintableRecord) => Uint8Array;
export type RecordFormat = (record: PrintableRecord) => Uint8Array;

const NOTHING = new Uint8Array(0);

const FIELDS: Readonly<Record<string, Field>> = {
  o: (record) => utf8Encode(String(record.offset)),
  p: (record) => utf8Encode(String(record.partition)),
  t: (record) => utf8Encode(record.topic),
  k: (record) => record.key ?? NOTHING,
  v: (record) => record.value ?? NOTHING,
  s: (record) => record.value ?? NOTHING,
  h: (record) => headersText(record.headers),
  T: (record) => utf8Encode(String(record.timestamp)),
  d: (record) => utf8Encode(isoTime(record.timestamp)),
  K: (record) => utf8Encode(String(record.key?.length ?? -1)),
  S: (record) => utf8Encode(String(record.value?.length ?? -1)),
  '%': () => utf8Encode('%'),
};

/** Compiles a format; `json` means one JSON object per line. */
export function compileRecordFormat(
  text: string,
  { terminal = false }: { readonly terminal?: boolean } = {},
): RecordFormat {
  const shown = (field: Field, kept: string): Field =>
    terminal
      ? (record) => utf8Encode(escapeControlCharacters(utf8Decode(field(record)), kept))
      : field;
  if (text === 'json') {
    return shown((record) => utf8Encode(`${recordJsonLine(record)}\n`), '\n');
  }
  const fields: Field[] = [];
  for (const part of text.split(/(%.?)/su).filter((piece) => piece !== '')) {
    if (!part.startsWith('%')) {
      const literal = unescapeBytes(part);
      fields.push(() => literal);
      continue;
    }
    const field = FIELDS[part.slice(1)];
    if (field === undefined) {
      const known = Object.keys(FIELDS).map((letter) => `%${letter}`);
      throw usageError(`"${part}" in --format is not a valid field; use ${known.join(' ')}`);
    }
    fields.push(shown(field, '\t'));
  }
  return (record) => concatBytes(fields.map((field) => field(record)));
}

function headersText(headers: readonly PrintableRecordHeader[]): Uint8Array {
  const parts = headers.flatMap(([name, value], index) => [
    utf8Encode(`${index === 0 ? '' : ','}${name}=`),
    value ?? NOTHING,
  ]);
  return concatBytes(parts);
}
