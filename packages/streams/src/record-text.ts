/** Decodes a record's key as UTF-8 text. */
import { isUtf8 } from 'node:buffer';
import type { Buffer } from 'node:buffer';

/** Decodes UTF-8. Throws for invalid bytes, because different bytes must not become the same text. */
export function decodeUtf8Key(bytes: Buffer): string {
  const text = bytes.toString();
  if (!text.includes('\ufffd') || isUtf8(bytes)) return text;
  throw new TypeError('the key is not UTF-8; give the source a serializer as the option key');
}
