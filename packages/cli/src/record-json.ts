/**
 * Records as JSON lines: what `consume --json` prints and `produce --format json` reads, without loss.
 *
 *     {"topic":"orders","partition":0,"offset":7,"timestamp":1795248000000,
 *      "key":"k1","value":"/w==","valueEncoding":"base64","headers":[{"key":"source","value":"web"}]}
 *
 * Bytes that are not UTF-8 are base64, and a field `…Encoding` says so. null is null: as a value it is a
 * tombstone.
 */
import { isUtf8 } from 'node:buffer';
import { messageOf } from '@relevo/base/errors';
import { printable } from '@relevo/base/printable';
import { recordIn, type JsonRecord } from '@relevo/http-api/record-json';
import { CommandError } from './exit-codes.ts';

export type ShownHeader = readonly [name: string, value: Uint8Array | null];

export interface ShownRecord {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly ShownHeader[];
}

export function recordJson(record: ShownRecord): Readonly<Record<string, unknown>> {
  return {
    topic: record.topic,
    partition: record.partition,
    offset: record.offset,
    timestamp: record.timestamp,
    ...bytesJson('key', record.key),
    ...bytesJson('value', record.value),
    headers: record.headers.map(([key, value]) => ({ key, ...bytesJson('value', value) })),
  };
}

export function bytesJson(
  name: string,
  bytes: Uint8Array | null,
): Readonly<Record<string, unknown>> {
  if (bytes === null) return { [name]: null };
  // TextDecoder would drop a byte order mark; Buffer keeps it.
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (isUtf8(bytes)) return { [name]: buffer.toString('utf8') };
  return { [name]: buffer.toString('base64'), [`${name}Encoding`]: 'base64' };
}

/** Parses one line. Undefined: the line is blank. */
export function parseRecordJson(line: Uint8Array, lineNumber: number): JsonRecord | undefined {
  const fail = (why: string): CommandError =>
    new CommandError(`line ${lineNumber}: ${printable(why)}`);
  if (!isUtf8(line)) throw fail('not JSON, because it is not UTF-8 text');
  const text = Buffer.from(line.buffer, line.byteOffset, line.byteLength).toString('utf8').trim();
  if (text === '') return undefined;
  if (text.startsWith('[') || text === '{') {
    const [what, filter] =
      text === '{' ? ['an object on several lines', '.'] : ['a JSON array', "'.[]'"];
    throw fail(
      `the line must be an object like {"value":"paid"}, but begins ${what}; jq -c ${filter} converts the file`,
    );
  }
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (thrown) {
    throw fail(`not JSON (${messageOf(thrown)}); --format json needs one object per line`);
  }
  try {
    return recordIn('the line', parsed, () => text);
  } catch (thrown) {
    if (thrown instanceof TypeError) throw fail(thrown.message);
    throw thrown;
  }
}
