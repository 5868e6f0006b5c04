/** Decodes a record's key or value as UTF-8 text. */
import { isUtf8 } from 'node:buffer';
import type { Buffer } from 'node:buffer';

export function decodeUtf8WithoutBom(bytes: Buffer): string {
  const text = decodeUtf8(bytes, 'value');
  return text[0] === '\ufeff' ? text.slice(1) : text;
}

/** Decodes UTF-8. Throws for invalid bytes, because different bytes must not become the same text. */
export function decodeUtf8(bytes: Buffer, option: string): string {
  const text = bytes.toString();
  if (!text.includes('\ufffd') || isUtf8(bytes)) return text;
  throw new TypeError(
    `the ${option} is not UTF-8; give the source a serializer as the option ${option}`,
  );
}
