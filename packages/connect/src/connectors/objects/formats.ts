/** The file sinks' output formats. Each turns a record into a line of text, and then a series of lines into a file. */
import { Buffer } from 'node:buffer';
import type { SinkRecord } from '../../connector.ts';
import { RefusedError } from '../../errors.ts';
import { bufferOf, decodeUtf8IfValid } from '../../values.ts';
import type { ByteChunkStream } from './store.ts';

const READ_BYTES = 1024 * 1024;
export const NEWLINE = 0x0a;

export type ByteRangeReader = (from: number, to: number) => Promise<Uint8Array>;

export interface ObjectSinkFileFormat {
  readonly extension: string;
  /** Formats a record as one line, without the line ending. */
  line(record: SinkRecord): Uint8Array | string;
  /** Turns lines into the content of a file. Each chunk of `lines` holds whole lines. */
  encode(lines: ByteChunkStream): ByteChunkStream;
  decode(size: number, read: ByteRangeReader): AsyncIterableIterator<Buffer>;
  /** Finds the record's offset at the start of its line, if the format has it. */
  readonly offsetPattern?: RegExp;
}

export const LINES_FORMAT: ObjectSinkFileFormat = {
  extension: 'txt',
  line({ value }) {
    if (value !== null && !value.includes(NEWLINE)) return value;
    const json = value && oneLineJson(decodeUtf8IfValid(value) ?? '');
    if (json) return json;
    throw new RefusedError(
      `${value ? 'a value with a line break' : 'a tombstone'} is not a line; use "format: jsonl"`,
    );
  },
  encode: (lines) => lines,
  async *decode(size, read) {
    let rest = Buffer.alloc(0);
    for (let at = 0; at < size; at += READ_BYTES) {
      rest = Buffer.concat([rest, await read(at, Math.min(size, at + READ_BYTES))]);
      for (let end; (end = rest.indexOf(NEWLINE)) >= 0; rest = rest.subarray(end + 1))
        yield rest.subarray(0, end);
    }
    if (rest.length > 0) yield rest;
  },
};

const timeOf = memoizeLast((ms) => new Date(ms).toISOString());

export const JSON_LINES_FORMAT: ObjectSinkFileFormat = {
  ...LINES_FORMAT,
  extension: 'jsonl',
  offsetPattern: /^\{"partition":\d+,"offset":(\d+),/,
  line: ({ partition, offset, timestamp, key, value, headers }) =>
    `{"partition":${partition},"offset":${offset},"timestamp":"${timeOf(timestamp)}",` +
    `${member('key', key)},${member('value', value, oneLineJson)},"headers":${headersJson(headers)}}`,
};

/** Formats headers as a JSON array rather than an object, because names may repeat. */
export const headersJson = (headers: SinkRecord['headers']): string =>
  headers.length === 0
    ? '[]'
    : `[${headers.map(([name, value]) => `{"name":${JSON.stringify(name)},${member('value', value)}}`).join()}]`;

/** Caches the last result of `textFor`, because neighbouring records often have the same time. */
export function memoizeLast(textFor: (time: number) => string): (time: number) => string {
  let last = { time: NaN, text: '' };
  return (time) => (time === last.time ? last : (last = { time, text: textFor(time) })).text;
}

function member(name: string, bytes: Uint8Array | null, embed?: typeof oneLineJson): string {
  if (bytes === null) return `"${name}":null`;
  const text = decodeUtf8IfValid(bytes);
  if (text === undefined) return `"${name}_base64":"${bufferOf(bytes).toString('base64')}"`;
  return `"${name}":${embed?.(text) ?? JSON.stringify(text)}`;
}

/** Replaces the line breaks in a JSON object or array with spaces. Returns undefined for any other text. */
function oneLineJson(text: string): string | undefined {
  const trimmed = text.trim();
  if (
    !(trimmed[0] === '{' && trimmed.endsWith('}')) &&
    !(trimmed[0] === '[' && trimmed.endsWith(']'))
  )
    return undefined;
  try {
    JSON.parse(text);
    return text.replace(/[\r\n]/g, ' ');
  } catch {
    return undefined;
  }
}
