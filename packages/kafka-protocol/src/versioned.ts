/**
 * Kafka's messages have versions. A version decides which fields a message has, and whether it has
 * the flexible encoding with compact lengths and tagged fields (KIP-482).
 */
export interface VersionedCodec<Message> {
  /** The versions that the codec knows, both included. */
  readonly versions: readonly [min: number, max: number];
  /**
   * Fields that the version does not have are left out. Throws a RangeError for an unknown version,
   * or a value that does not fit its field.
   */
  encode(message: Message, version: number): Uint8Array;
  /**
   * Fields that the version does not have get their defaults. Byte strings are views of `bytes`,
   * not copies. Throws a MalformedMessage if the bytes are not such a message.
   */
  decode(bytes: Uint8Array, version: number): Message;
}

export class MalformedMessage extends Error {
  override readonly name = 'MalformedMessage';
}

export interface MessageCodec<Message> extends VersionedCodec<Message> {
  /** The number of bytes that `encode` would allocate. */
  sizeOf(message: Message, version: number): number;
  /** Writes an int16 before the message, into the same allocation. */
  encodeAfter(prefix: number, message: Message, version: number): Uint8Array;
  /** Decodes the message at byte `start`, ignoring trailing bytes. `itemsMax`, if set, limits its total list items. */
  decodeFrom(bytes: Uint8Array, start: number, version: number, itemsMax?: number): Message;
  /** The first version with the flexible encoding; Infinity: none. */
  readonly flexibleFrom: number;
  /**
   * Encodes the message as a list of buffers, so that record batches are not copied. The first
   * `room` bytes are left free for a header. Throws a MalformedMessage if it is too large.
   */
  encodeParts(room: number, message: Message, version: number): readonly Uint8Array[];
}
