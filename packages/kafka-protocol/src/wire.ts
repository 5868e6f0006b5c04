/**
 * The encoding of Kafka's messages. The generated codecs in `gen/` use it. Encoding takes two
 * passes: the first adds up the sizes, the second writes into a single allocation. 64-bit integers
 * are numbers; values beyond 2^53 are refused in messages that we write, and read as the nearest safe
 * integer.
 *
 * A message is a sequence of fields without names:
 *
 *     classic                                    flexible (KIP-482)
 *     string   int16 length, UTF-8; null: -1     varint length + 1, UTF-8; null: 0
 *     bytes    int32 length, bytes; null: -1     varint length + 1, bytes; null: 0
 *     list     int32 count, items; null: -1      varint count + 1, items; null: 0
 *     struct   its fields                        its fields, then the tagged fields:
 *                                                varint count, then for each: varint tag, varint size, value
 *
 * See https://kafka.apache.org/protocol
 */
import { utf8Length } from '@relevo/base/bytes';
import { allocateUnsafe } from '@relevo/base/allocation';
import { bytesOfUuid, uuidFromBytes } from '@relevo/base/ids';
import { checkResponseBytes } from './client-limits.ts';
import { varintSize } from './sizes.ts';
import { decodeText } from './text.ts';
import { MalformedMessage } from './versioned.ts';
import type { MessageCodec } from './versioned.ts';

const TWO_32 = 2 ** 32;
const INT16_MAX = 2 ** 15 - 1;
const VARINT_BYTES_MAX = 5;
const UUID_BYTES = 16;

const textEncoder = new TextEncoder();

/** For texts up to this size, a loop over ASCII is faster than the decoder. */
const SHORT_TEXT_BYTES = 32;

export const NO_BYTES: Uint8Array = new Uint8Array(0);

/** Throws if a field is null in a message version in which it is not nullable. */
export function required<Value>(value: Value | null, field: string): Value {
  if (value === null) throw new RangeError(`${field} cannot be null in this version`);
  return value;
}

// --------------------------------------------------------------------------------------------
// encoder

/**
 * Encodes in two passes. The first stores the sizes of strings and tagged fields in the order in
 * which the second needs them, so that none is calculated twice.
 */
export class Encoder {
  readonly #sizes: number[] = [];
  #nextSize = 0;
  #bytes: Uint8Array = NO_BYTES;
  #at = 0;
  #flexible = false;
  /** Record batches that are sent as separate buffers to avoid a copy, each with its byte position in the message. */
  #apart: { readonly at: number; readonly records: Uint8Array }[] | undefined;
  #apartBytes = 0;

  // The first pass of encoding: these methods calculate the message's size.

  /** Starts a new message. With `keepsRecords`, record batches are copied into it instead of staying separate. */
  reset(flexible: boolean, keepsRecords: boolean): void {
    this.#sizes.length = 0;
    this.#nextSize = 0;
    this.#flexible = flexible;
    this.#apart = keepsRecords ? undefined : [];
    this.#apartBytes = 0;
  }

  /** The part of the calculated size that is record batches which are not copied into the message. */
  get uncopiedBatchBytes(): number {
    return this.#apartBytes;
  }

  stringSize(text: string | null): number {
    if (text === null) return this.#flexible ? 1 : 2;
    const size = utf8Length(text);
    this.#sizes.push(size);
    if (this.#flexible) return varintSize(size + 1) + size;
    if (size > INT16_MAX) {
      throw new RangeError(`a text of ${size} bytes is too long: up to ${INT16_MAX} are possible`);
    }
    return 2 + size;
  }

  bytesSize(bytes: Uint8Array | null): number {
    return this.#countSize(bytes) + (bytes?.length ?? 0);
  }

  recordsSize(records: Uint8Array | null): number {
    if (this.#apart !== undefined && records !== null) this.#apartBytes += records.length;
    return this.bytesSize(records);
  }

  listSize<Item>(
    list: readonly Item[] | null,
    size: (item: Item, encoder: Encoder, version: number) => number,
    version: number,
  ): number {
    let total = this.#countSize(list);
    if (list !== null) for (const item of list) total += size(item, this, version);
    return total;
  }

  /** Reserves a slot in `#sizes` for a tagged field whose size is not known yet. Returns its index for `close`. */
  open(): number {
    return this.#sizes.push(0) - 1;
  }

  /** Saves a tagged field's size at `place`, an index from `open`. Returns the size including its length prefix. */
  close(place: number, size: number): number {
    this.#sizes[place] = size;
    return varintSize(size) + size;
  }

  #countSize(list: { readonly length: number } | null): number {
    if (!this.#flexible) return 4;
    return list === null ? 1 : varintSize(list.length + 1);
  }

  // The second pass of encoding: these methods write the bytes.

  start(bytes: Uint8Array, at = 0): void {
    this.#bytes = bytes;
    this.#at = at;
  }

  finish(): Uint8Array {
    const bytes = this.#bytes;
    this.#bytes = NO_BYTES;
    if (this.#at !== bytes.length) {
      throw new RangeError(
        `the message changed during encoding: expected ${bytes.length} bytes, wrote ${this.#at}`,
      );
    }
    return bytes;
  }

  /** Returns the encoded message as a list of buffers, in which record batches are separate, uncopied entries. */
  finishParts(): readonly Uint8Array[] {
    const apart = this.#apart ?? [];
    const bytes = this.finish();
    const parts: Uint8Array[] = [];
    let from = 0;
    for (const { at, records } of apart) {
      if (at > from) parts.push(bytes.subarray(from, at));
      parts.push(records);
      from = at;
    }
    if (from < bytes.length) parts.push(bytes.subarray(from));
    return parts;
  }

  int8(value: number): void {
    if ((value << 24) >> 24 !== value) throw new RangeError(`${value} is not an 8-bit integer`);
    this.#bytes[this.#at++] = value;
  }

  bool(value: boolean): void {
    this.#bytes[this.#at++] = value ? 1 : 0;
  }

  int16(value: number): void {
    if ((value << 16) >> 16 !== value) throw new RangeError(`${value} is not a 16-bit integer`);
    this.#bytes[this.#at++] = value >> 8;
    this.#bytes[this.#at++] = value;
  }

  uint16(value: number): void {
    if ((value & 0xffff) !== value)
      throw new RangeError(`${value} is not an unsigned 16-bit integer`);
    this.#bytes[this.#at++] = value >> 8;
    this.#bytes[this.#at++] = value;
  }

  int32(value: number): void {
    if ((value | 0) !== value) throw new RangeError(`${value} is not a 32-bit integer`);
    this.#word(value);
  }

  int64(value: number): void {
    if (!Number.isSafeInteger(value)) throw new RangeError(`${value} is not an integer up to 2^53`);
    const high = Math.floor(value / TWO_32);
    this.#word(high);
    this.#word(value - high * TWO_32);
  }

  float64(value: number): void {
    new DataView(this.#bytes.buffer, this.#bytes.byteOffset).setFloat64(this.#at, value);
    this.#at += 8;
  }

  varint(value: number): void {
    let rest = value;
    while (rest > 0x7f) {
      this.#bytes[this.#at++] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
    }
    this.#bytes[this.#at++] = rest;
  }

  /** Writes the size of the tagged field that follows. */
  tagged(tag: number): void {
    this.varint(tag);
    this.varint(this.#takeSize());
  }

  string(text: string | null): void {
    if (text === null) {
      if (this.#flexible) this.varint(0);
      else this.int16(-1);
      return;
    }
    const size = this.#takeSize();
    if (this.#flexible) this.varint(size + 1);
    else this.int16(size);
    const at = this.#at;
    if (size === text.length) {
      for (let i = 0; i < size; i++) this.#bytes[at + i] = text.charCodeAt(i);
    } else {
      textEncoder.encodeInto(text, this.#bytes.subarray(at, at + size));
    }
    this.#at = at + size;
  }

  bytes(value: Uint8Array | null): void {
    this.#count(value);
    if (value === null) return;
    this.#bytes.set(value, this.#at);
    this.#at += value.length;
  }

  records(value: Uint8Array | null): void {
    if (this.#apart === undefined || value === null) {
      this.bytes(value);
      return;
    }
    this.#count(value);
    if (value.length > 0) this.#apart.push({ at: this.#at, records: value });
  }

  list<Item>(
    list: readonly Item[] | null,
    write: (item: Item, encoder: Encoder, version: number) => void,
    version: number,
  ): void {
    this.#count(list);
    if (list !== null) for (const item of list) write(item, this, version);
  }

  /** Writes an id of 22 characters of URL-safe base64. */
  uuid(text: string): void {
    this.#bytes.set(bytesOfUuid(text), this.#at);
    this.#at += UUID_BYTES;
  }

  #count(list: { readonly length: number } | null): void {
    if (this.#flexible) this.varint(list === null ? 0 : list.length + 1);
    else this.#word(list === null ? -1 : list.length);
  }

  #word(value: number): void {
    const at = this.#at;
    this.#bytes[at] = value >>> 24;
    this.#bytes[at + 1] = value >>> 16;
    this.#bytes[at + 2] = value >>> 8;
    this.#bytes[at + 3] = value;
    this.#at = at + 4;
  }

  #takeSize(): number {
    const size = this.#sizes[this.#nextSize++];
    if (size === undefined) throw new RangeError('the message changed during encoding');
    return size;
  }
}

// --------------------------------------------------------------------------------------------
// decoder

/** Reads fields. Throws a MalformedMessage if the input is truncated or has wrong lengths. */
export class Decoder {
  readonly #bytes: Uint8Array;
  readonly #flexible: boolean;
  #at: number;
  /** How many more items of lists and tagged fields are allowed. */
  #items: number;

  constructor(bytes: Uint8Array, flexible: boolean, start = 0, itemsMax: number = Infinity) {
    this.#bytes = bytes;
    this.#flexible = flexible;
    this.#at = start;
    this.#items = itemsMax;
  }

  get position(): number {
    return this.#at;
  }

  int8(): number {
    return ((this.#bytes[this.#advance(1)] ?? 0) << 24) >> 24;
  }

  bool(): boolean {
    return this.#bytes[this.#advance(1)] !== 0;
  }

  int16(): number {
    const at = this.#advance(2);
    return (((this.#bytes[at] ?? 0) << 24) >> 16) | (this.#bytes[at + 1] ?? 0);
  }

  uint16(): number {
    return this.int16() & 0xffff;
  }

  int32(): number {
    return this.#word(this.#advance(4));
  }

  /** Reads an int64, clamped to the safe integers, because clients send the largest int64 for "no limit". */
  int64(): number {
    const at = this.#advance(8);
    const value = this.#word(at) * TWO_32 + (this.#word(at + 4) >>> 0);
    return Math.max(Number.MIN_SAFE_INTEGER, Math.min(value, Number.MAX_SAFE_INTEGER));
  }

  float64(): number {
    return new DataView(this.#bytes.buffer, this.#bytes.byteOffset).getFloat64(this.#advance(8));
  }

  varint(): number {
    let value = 0;
    for (let group = 0; group < VARINT_BYTES_MAX; group++) {
      const byte = this.#bytes[this.#advance(1)] ?? 0;
      value |= (byte & 0x7f) << (7 * group);
      if (byte < 0x80) return value >>> 0;
    }
    throw new MalformedMessage(
      `the varint before ${this.#at} has more than ${VARINT_BYTES_MAX} bytes`,
    );
  }

  string(): string {
    return this.nullableString() ?? this.#refuseNull();
  }

  nullableString(): string | null {
    const length = this.#flexible ? this.varint() - 1 : this.int16();
    if (length < 0) return null;
    const start = this.#advance(length);
    return this.#text(start, start + length);
  }

  /** Returns a view, not a copy. */
  bytes(): Uint8Array {
    return this.nullableBytes() ?? this.#refuseNull();
  }

  /** Returns a view, not a copy. */
  nullableBytes(): Uint8Array | null {
    const length = this.#count();
    if (length < 0) return null;
    const start = this.#advance(length);
    return this.#bytes.subarray(start, start + length);
  }

  /** Returns a view, not a copy. */
  records(): Uint8Array {
    return this.bytes();
  }

  /** Returns a view, not a copy. */
  nullableRecords(): Uint8Array | null {
    return this.nullableBytes();
  }

  list<Item>(read: (decoder: Decoder, version: number) => Item, version: number): readonly Item[] {
    return this.nullableList(read, version) ?? this.#refuseNull();
  }

  nullableList<Item>(
    read: (decoder: Decoder, version: number) => Item,
    version: number,
  ): readonly Item[] | null {
    const count = this.#count();
    if (count < 0) return null;
    // Each item takes at least one byte, so reject a count above the remaining bytes before
    // allocating.
    if (count > this.#bytes.length - this.#at) {
      throw new MalformedMessage(`a list of ${count} items at ${this.#at} is truncated`);
    }
    this.#countItems(count);
    const items: Item[] = [];
    for (let i = 0; i < count; i++) items.push(read(this, version));
    return items;
  }

  uuid(): string {
    const at = this.#advance(UUID_BYTES);
    return uuidFromBytes(this.#bytes.subarray(at, at + UUID_BYTES));
  }

  /** Reads the size of a tagged field. Returns its end. */
  end(): number {
    this.#countItems(1);
    const size = this.varint();
    const end = this.#advance(size) + size;
    this.#at = end - size;
    return end;
  }

  /** Checks that a tagged field, or the message, ended where it should. */
  close(end: number): void {
    if (this.#at !== end) {
      throw new MalformedMessage(`${this.#at} bytes were read, but the value ends at ${end}`);
    }
  }

  skipTo(end: number): void {
    this.#at = end;
  }

  /** Skips tagged fields, all unknown. */
  skipTagged(): void {
    for (let left = this.varint(); left > 0; left--) {
      this.varint();
      this.#at = this.end();
    }
  }

  #countItems(count: number): void {
    this.#items -= count;
    if (this.#items >= 0) return;
    throw new MalformedMessage('the message has too many list items: split it into several');
  }

  #count(): number {
    return this.#flexible ? this.varint() - 1 : this.int32();
  }

  #word(at: number): number {
    const bytes = this.#bytes;
    return (
      ((bytes[at] ?? 0) << 24) |
      ((bytes[at + 1] ?? 0) << 16) |
      ((bytes[at + 2] ?? 0) << 8) |
      (bytes[at + 3] ?? 0)
    );
  }

  #advance(length: number): number {
    const at = this.#at;
    if (length > this.#bytes.length - at) {
      throw new MalformedMessage(
        `a value of ${length} bytes at ${at} is truncated: the message has only ${this.#bytes.length} bytes`,
      );
    }
    this.#at = at + length;
    return at;
  }

  #refuseNull(): never {
    throw new MalformedMessage(`the value before ${this.#at} cannot be null`);
  }

  #text(from: number, to: number): string {
    if (to - from > SHORT_TEXT_BYTES) return this.#longText(from, to);
    let text = '';
    for (let i = from; i < to; i++) {
      const byte = this.#bytes[i] ?? 0;
      if (byte >= 0x80) return this.#longText(from, to);
      text += String.fromCharCode(byte);
    }
    return text;
  }

  #longText(from: number, to: number): string {
    return decodeText(this.#bytes.subarray(from, to));
  }
}

// The generated codecs use the functions below for the items of lists of primitive values.

export const sizeInt8 = (): number => 1;
export const writeInt8 = (item: number, encoder: Encoder): void => encoder.int8(item);
export const readInt8 = (decoder: Decoder): number => decoder.int8();

export const sizeInt32 = (): number => 4;
export const writeInt32 = (item: number, encoder: Encoder): void => encoder.int32(item);
export const readInt32 = (decoder: Decoder): number => decoder.int32();

export const sizeInt64 = (): number => 8;
export const writeInt64 = (item: number, encoder: Encoder): void => encoder.int64(item);
export const readInt64 = (decoder: Decoder): number => decoder.int64();

export const sizeString = (item: string, encoder: Encoder): number => encoder.stringSize(item);
export const writeString = (item: string, encoder: Encoder): void => encoder.string(item);
export const readString = (decoder: Decoder): string => decoder.string();

// ---------------------------------------------------------------------------------------------
// codecs

export interface KafkaMessageCodecDefinition<Message> {
  readonly versions: readonly [min: number, max: number];
  /** The first version with the flexible encoding; Infinity: none. */
  readonly flexibleFrom: number;
  size(message: Message, encoder: Encoder, version: number): number;
  write(message: Message, encoder: Encoder, version: number): void;
  read(decoder: Decoder, version: number): Message;
}

export type { MessageCodec };

/** Encoding is synchronous and never nested, so one encoder is enough. */
const encoder = new Encoder();

export function messageCodec<Message>(
  format: KafkaMessageCodecDefinition<Message>,
): MessageCodec<Message> {
  const { versions, flexibleFrom } = format;
  const [min, max] = versions;
  const knows = (version: number): boolean => version >= min && version <= max;

  const assertKnown = (version: number): void => {
    if (!knows(version)) throw new RangeError(`version ${version} is not one of ${min} to ${max}`);
  };

  const encode = (prefix: number | undefined, message: Message, version: number): Uint8Array => {
    assertKnown(version);
    encoder.reset(version >= flexibleFrom, true);
    const size = format.size(message, encoder, version);
    encoder.start(allocateUnsafe(prefix === undefined ? size : 2 + size));
    if (prefix !== undefined) encoder.int16(prefix);
    format.write(message, encoder, version);
    return encoder.finish();
  };

  const decoderOf = (
    bytes: Uint8Array,
    start: number,
    version: number,
    itemsMax?: number,
  ): Decoder => {
    if (!knows(version)) {
      throw new MalformedMessage(`version ${version} is not one of ${min} to ${max}`);
    }
    return new Decoder(bytes, version >= flexibleFrom, start, itemsMax);
  };

  return {
    versions,
    flexibleFrom,
    sizeOf: (message, version) => {
      encoder.reset(version >= flexibleFrom, true);
      return format.size(message, encoder, version);
    },
    encodeParts: (room, message, version) => {
      assertKnown(version);
      encoder.reset(version >= flexibleFrom, false);
      const size = room + format.size(message, encoder, version);
      checkResponseBytes(size - encoder.uncopiedBatchBytes);
      encoder.start(allocateUnsafe(size - encoder.uncopiedBatchBytes), room);
      format.write(message, encoder, version);
      return encoder.finishParts();
    },
    encode: (message, version) => encode(undefined, message, version),
    encodeAfter: encode,
    decode: (bytes, version) => {
      const decoder = decoderOf(bytes, 0, version);
      const message = format.read(decoder, version);
      decoder.close(bytes.length);
      return message;
    },
    decodeFrom: (bytes, start, version, itemsMax) =>
      format.read(decoderOf(bytes, start, version, itemsMax), version),
  };
}

/** For generated code that fills in tagged fields. */
export type Mutable<Message> = { -readonly [Field in keyof Message]: Message[Field] };
