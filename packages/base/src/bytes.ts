/**
 * Big-endian readers and writers, and Kafka's varints (zig-zag, base 128, least significant group
 * first). Input is not trusted: a read past the end throws a `BytesError`.
 */
export class BytesError extends Error {
  override readonly name = 'BytesError';
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export const utf8Encode = (text: string): Uint8Array => encoder.encode(text);
export const utf8Decode = (bytes: Uint8Array): string => decoder.decode(bytes);
/** Writes `text` to `into` as UTF-8. If the returned `read` is below `text.length`, the buffer was too small. */
export const utf8EncodeInto = (
  text: string,
  into: Uint8Array,
): { readonly read: number; readonly written: number } => encoder.encodeInto(text, into);

const SLAB_BYTES = 64 * 1024;
let slab = new Uint8Array(0);

/**
 * Like `utf8Encode`, but several times faster for a short text, because many results share a buffer.
 * Use it only for bytes that are soon copied: a result that is kept holds that whole buffer in memory.
 */
export function utf8EncodeShared(text: string): Uint8Array {
  const bytesMax = 3 * text.length;
  if (bytesMax > SLAB_BYTES / 8) return encoder.encode(text);
  if (bytesMax > slab.length) slab = new Uint8Array(SLAB_BYTES);
  const bytes = slab.subarray(0, encoder.encodeInto(text, slab).written);
  slab = slab.subarray(bytes.length);
  return bytes;
}

const TWO_32 = 2 ** 32;

/** Size of a text in UTF-8. */
export function utf8Length(text: string): number {
  let length = text.length;
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit < 0x80) continue;
    length += unit < 0x800 ? 1 : 2;
    // A surrogate pair has two units and takes four bytes. Half of one is written as U+FFFD, in
    // three bytes.
    if (unit >= 0xd800 && unit < 0xdc00 && isLowSurrogate(text.charCodeAt(i + 1))) i++;
  }
  return length;
}

const isLowSurrogate = (unit: number): boolean => unit >= 0xdc00 && unit < 0xe000;

export class ByteReader {
  readonly bytes: Uint8Array;
  readonly #view: DataView;
  /** Index in `bytes` of the next byte to read. */
  position: number;
  readonly end: number;

  constructor(bytes: Uint8Array, start = 0, end: number = bytes.length) {
    this.bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.position = start;
    this.end = end;
  }

  get remaining(): number {
    return this.end - this.position;
  }

  #advance(length: number): number {
    const at = this.position;
    if (length < 0 || length > this.end - at) {
      throw new BytesError(`cannot read ${length} bytes at ${at}: only ${this.end - at} left`);
    }
    this.position = at + length;
    return at;
  }

  int8(): number {
    return this.#view.getInt8(this.#advance(1));
  }

  uint8(): number {
    return this.#view.getUint8(this.#advance(1));
  }

  int16(): number {
    return this.#view.getInt16(this.#advance(2));
  }

  int32(): number {
    return this.#view.getInt32(this.#advance(4));
  }

  uint32(): number {
    return this.#view.getUint32(this.#advance(4));
  }

  /** A 64-bit integer as a number. Throws if it is not exact (beyond 2^53). */
  int64(): number {
    const at = this.#advance(8);
    const value = this.#view.getInt32(at) * TWO_32 + this.#view.getUint32(at + 4);
    if (!Number.isSafeInteger(value)) throw new BytesError(`64-bit value at ${at} is above 2^53`);
    return value;
  }

  /** Fast path: returns the next byte if it is a complete varint, else -1. */
  #oneByteVarint(): number {
    const byte = this.position < this.end ? (this.bytes[this.position] ?? -1) : -1;
    if (byte >= 0x80 || byte < 0) return -1;
    this.position++;
    return byte;
  }

  /** Kafka's VARINT: a zig-zag 32-bit integer of at most five bytes. */
  varint(): number {
    const first = this.#oneByteVarint();
    if (first >= 0) return (first >>> 1) ^ -(first & 1);
    let value = 0;
    for (let shift = 0; shift < 35; shift += 7) {
      const byte = this.uint8();
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return (value >>> 1) ^ -(value & 1);
    }
    throw new BytesError(`varint at ${this.position} has more than five bytes`);
  }

  /** Kafka's VARLONG as a number. Throws if it is not exact (beyond 2^53). */
  varlong(): number {
    const first = this.#oneByteVarint();
    if (first >= 0) return (first >>> 1) ^ -(first & 1);
    let value = 0;
    let scale = 1;
    for (let count = 0; count < 10; count++) {
      const byte = this.uint8();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        const decoded = value % 2 === 0 ? value / 2 : -(value + 1) / 2;
        if (!Number.isSafeInteger(decoded)) break;
        return decoded;
      }
      scale *= 128;
    }
    throw new BytesError(`varlong at ${this.position} is too long`);
  }

  /** The next `length` bytes, without copying. */
  view(length: number): Uint8Array {
    const at = this.#advance(length);
    return this.bytes.subarray(at, at + length);
  }

  utf8(length: number): string {
    return decoder.decode(this.view(length));
  }

  skip(length: number): void {
    this.#advance(length);
  }
}

/** Encoded size of a zig-zag 32-bit varint. */
export function varintSize(value: number): number {
  let rest = ((value << 1) ^ (value >> 31)) >>> 0;
  let size = 1;
  while (rest > 0x7f) {
    rest >>>= 7;
    size++;
  }
  return size;
}

/** Encoded size of a zig-zag varlong. */
export function varlongSize(value: number): number {
  let rest = value >= 0 ? value * 2 : -value * 2 - 1;
  let size = 1;
  while (rest > 0x7f) {
    rest = Math.floor(rest / 128);
    size++;
  }
  return size;
}

/** Writes to a buffer that doubles when it is full. */
export class ByteWriter {
  #bytes: Uint8Array;
  #view: DataView;
  #length = 0;

  constructor(capacity = 256) {
    this.#bytes = new Uint8Array(capacity);
    this.#view = new DataView(this.#bytes.buffer);
  }

  get length(): number {
    return this.#length;
  }

  /** The bytes written so far, without copying. Valid until the next write or `reset`. */
  written(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** A copy of the bytes written so far. */
  finish(): Uint8Array {
    return this.#bytes.slice(0, this.#length);
  }

  reset(length = 0): void {
    this.#length = length;
  }

  /** Adds room for `length` bytes and returns the position of the first. */
  reserve(length: number): number {
    const at = this.#length;
    const needed = at + length;
    if (needed > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(needed, this.#bytes.length * 2));
      grown.set(this.#bytes.subarray(0, at));
      this.#bytes = grown;
      this.#view = new DataView(grown.buffer);
    }
    this.#length = needed;
    return at;
  }

  int8(value: number): this {
    const at = this.reserve(1);
    this.#view.setInt8(at, value);
    return this;
  }

  int16(value: number): this {
    const at = this.reserve(2);
    this.#view.setInt16(at, value);
    return this;
  }

  int32(value: number): this {
    const at = this.reserve(4);
    this.#view.setInt32(at, value);
    return this;
  }

  uint32(value: number): this {
    const at = this.reserve(4);
    this.#view.setUint32(at, value);
    return this;
  }

  int64(value: number): this {
    const at = this.reserve(8);
    this.setInt64(at, value);
    return this;
  }

  setInt32(at: number, value: number): void {
    this.#view.setInt32(at, value);
  }

  setUint32(at: number, value: number): void {
    this.#view.setUint32(at, value);
  }

  setInt64(at: number, value: number): void {
    this.#view.setInt32(at, Math.floor(value / TWO_32));
    this.#view.setUint32(at + 4, value - Math.floor(value / TWO_32) * TWO_32);
  }

  varint(value: number): this {
    let rest = ((value << 1) ^ (value >> 31)) >>> 0;
    let at = this.reserve(5);
    const bytes = this.#bytes;
    while (rest > 0x7f) {
      bytes[at++] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
    }
    bytes[at++] = rest;
    this.#length = at;
    return this;
  }

  varlong(value: number): this {
    let rest = value >= 0 ? value * 2 : -value * 2 - 1;
    let at = this.reserve(10);
    const bytes = this.#bytes;
    while (rest > 0x7f) {
      bytes[at++] = (rest % 128) | 0x80;
      rest = Math.floor(rest / 128);
    }
    bytes[at++] = rest;
    this.#length = at;
    return this;
  }

  raw(bytes: Uint8Array): this {
    const at = this.reserve(bytes.length);
    this.#bytes.set(bytes, at);
    return this;
  }

  /** Writes UTF-8 without a length prefix. Returns the number of bytes. */
  utf8(text: string): number {
    const start = this.#length;
    this.reserve(text.length * 3);
    const { written } = encoder.encodeInto(text, this.#bytes.subarray(start));
    this.#length = start + written;
    return written;
  }
}

export function bytesEqual(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

export function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}
