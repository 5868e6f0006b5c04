/**
 * Decodes strings as Kafka does: bytes that are not UTF-8 become U+FFFD. That character has three
 * bytes, so a string may be three times as long when it is stored or sent back.
 */

// A byte order mark stays, as a normal character.
const decoder = new TextDecoder('utf-8', { fatal: false, ignoreBOM: true });

export function decodeText(bytes: Uint8Array): string {
  const text = decoder.decode(bytes);
  return text.includes('\uFFFD') ? decoder.decode(withShortSurrogates(bytes)) : text;
}

/**
 * Replaces each surrogate code point, which is invalid in UTF-8, with the single invalid byte 0xff.
 * It then decodes to one U+FFFD, as in Java, instead of three.
 */
function withShortSurrogates(bytes: Uint8Array): Uint8Array {
  const result = new Uint8Array(bytes.length);
  let length = 0;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] ?? 0;
    const isSurrogate = byte === 0xed && ((bytes[at + 1] ?? 0) & 0xe0) === 0xa0;
    result[length++] = isSurrogate ? 0xff : byte;
    if (isSurrogate) at += ((bytes[at + 2] ?? 0) & 0xc0) === 0x80 ? 2 : 1;
  }
  return result.subarray(0, length);
}
