/** The JSON, text and hex views of a value. */
import { guessTypedKey, typedKeyOf, type TypedRecordKey } from '@relevo/domain/typed-key';
import type { ApiRecord } from '@relevo/http-api/api';

export interface JsonSyntaxToken {
  readonly kind: 'name' | 'string' | 'literal' | 'mark';
  readonly text: string;
}

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;
const INDENTS_MAX = 40;
const ROW_BYTES = 16;

export function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Indents JSON, or its beginning. Only white space changes, so numbers keep all their digits. */
export function indentJson(json: string): JsonSyntaxToken[] {
  let depth = 0;
  const newLine = (step: number): string =>
    `\n${'  '.repeat(Math.max(0, Math.min((depth += step), INDENTS_MAX)))}`;
  return (json.match(TOKEN) ?? []).map((text, index, all): JsonSyntaxToken => {
    if (text === '{' || text === '[') return { kind: 'mark', text: text + newLine(1) };
    if (text === '}' || text === ']') return { kind: 'mark', text: newLine(-1) + text };
    if (text === ',') return { kind: 'mark', text: text + newLine(0) };
    if (text === ':') return { kind: 'mark', text: ': ' };
    if (all[index + 1] === ':') return { kind: 'name', text };
    return { kind: text.startsWith('"') ? 'string' : 'literal', text };
  });
}

export const bytesOf = (text: string, encoding: 'base64' | undefined): Uint8Array =>
  encoding === 'base64'
    ? Uint8Array.from(atob(text), (character) => character.charCodeAt(0))
    : new TextEncoder().encode(text);

/** Decodes a record's binary key for display. Returns undefined if the key should be shown as it is. */
export function decodeBinaryKeyForDisplay(
  { key, keyEncoding, keySchema }: ApiRecord,
  format: string,
): TypedRecordKey | undefined {
  if (key === null || keySchema || format === 'raw') return undefined;
  return (format === 'typed' ? typedKeyOf : guessTypedKey)(bytesOf(key, keyEncoding));
}

export const hex = (bytes: Uint8Array): string =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');

export function hexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += ROW_BYTES) {
    const row = bytes.subarray(at, at + ROW_BYTES);
    const letters = String.fromCharCode(...row).replace(/[^ -~]/g, '.');
    lines.push(`${at.toString(16).padStart(6, '0')}  ${hex(row).padEnd(ROW_BYTES * 3)} ${letters}`);
  }
  return lines.join('\n');
}
