/** Decides whether a record is a match of a search. */
import { Buffer } from 'node:buffer';
import { bytesEqual, utf8Decode, utf8Encode } from '@relevo/base/bytes';
import type { ConsumedRecord } from '../relay/records.ts';
import type { Visitor } from './scanner.ts';

/** A record must pass all parts that are set. */
export interface Filter {
  readonly key?: string | undefined;
  readonly header?: { readonly key: string; readonly value?: string | undefined } | undefined;
  readonly text?: string | undefined;
  readonly ignoreCase: boolean;
  readonly cel?: string | undefined;
}

export interface Matcher extends Pick<Visitor, 'guard'> {
  /** A text says why the expression has failed. */
  readonly matches: (record: ConsumedRecord) => boolean | string;
}

type Test = (bytes: Uint8Array | undefined) => boolean;

/** Rejects with INVALID_REQUEST for a wrong expression. */
export async function matcherOf({ key, header, text, ignoreCase, cel }: Filter): Promise<Matcher> {
  const expression =
    cel === undefined ? undefined : (await import('./cel-filter.ts')).compileCel(cel);
  const isKey = equalTo(key);
  const isHeaderValue = equalTo(header?.value);
  const hasText = containing(text, ignoreCase);
  return {
    guard: expression?.guard,
    matches: (record) =>
      isKey(record.key) &&
      (header === undefined ||
        record.headers.some((one) => one.key === header.key && isHeaderValue(one.value))) &&
      (hasText(record.value) ||
        hasText(record.key) ||
        record.headers.some(({ value }) => hasText(value))) &&
      (expression?.matches(record) ?? true),
  };
}

function equalTo(text: string | undefined): Test {
  if (text === undefined) return () => true;
  const wanted = utf8Encode(text);
  return (bytes) => bytes !== undefined && bytesEqual(bytes, wanted);
}

function containing(text: string | undefined, ignoreCase: boolean): Test {
  if (text === undefined) return () => true;
  const lower = text.toLowerCase();
  if (ignoreCase)
    return (bytes) => bytes !== undefined && utf8Decode(bytes).toLowerCase().includes(lower);
  const wanted = Buffer.from(text);
  return (bytes) =>
    bytes !== undefined &&
    Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).includes(wanted);
}
