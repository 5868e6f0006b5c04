/** Formats binary record keys as text: big-endian integers, as Kafka's serializers write them, and UUIDs. */
import { utf8Decode } from '@relevo/base/bytes';

export interface TypedRecordKey {
  readonly type: 'int32' | 'int64' | 'uuid';
  readonly text: string;
}

/** Guesses a key's type from its length: 4 bytes are an int32, 8 an int64, and 16 a UUID. */
export function typedKeyOf(bytes: Uint8Array): TypedRecordKey | undefined {
  const view = (): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  if (bytes.length === 4) return { type: 'int32', text: String(view().getInt32(0)) };
  if (bytes.length === 8) return { type: 'int64', text: String(view().getBigInt64(0)) };
  if (bytes.length !== 16) return undefined;
  return { type: 'uuid', text: bytes.toHex().replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-') };
}

/** Guesses that a key is an int32, int64 or UUID from its length. Returns undefined if it is printable text. */
export const guessTypedKey = (bytes: Uint8Array): TypedRecordKey | undefined =>
  bytes.length <= 16 &&
  bytes.some((byte) => byte < 0x20 || byte > 0x7e) &&
  /(?![\t\n\r])[\p{Cc}\ufffd]/u.test(utf8Decode(bytes))
    ? typedKeyOf(bytes)
    : undefined;
