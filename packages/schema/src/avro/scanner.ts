/**
 * Checks Avro's binary encoding without building values.
 *
 *     int, long, enum    a zigzag varint            bytes, string   length:long  data
 *     float, double      little-endian              union           index:int  value
 *     record             its fields, in order       array, map      block…  0
 *     block              count:long  item…   or   -count:long  size:long  item…
 *
 * If the whole schema is `bytes`, Confluent's serializers leave out the length.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import type { AvroType } from './avro-type.ts';
import { AVRO_DECIMAL_BYTES_MAX, decimalDigitsInBytes } from './logical-types.ts';
import type { AvroDecimalType } from './logical-types.ts';
import { AvroTraversal } from './walk.ts';

/**
 * The most values that a payload of this size may hold. The limit is needed because an Avro null
 * takes no bytes, so a 4-byte payload could declare an array of a million nulls.
 */
export const avroPayloadValuesMax = (bytes: number): number => 1000 + 16 * bytes;
export const TOO_MANY_AVRO_VALUES_MESSAGE = 'the payload has too many values that take no bytes';

/** For strings of at least this many bytes, Node's `isUtf8` is faster than a JavaScript loop. */
const NATIVE_UTF8_BYTES = 96;
const CUT = 'the payload ends inside this value';

export class AvroPayloadScanner extends AvroTraversal {
  protected readonly bytes: Uint8Array;
  protected readonly root: AvroType;
  protected at = 0;
  #valuesLeft: number;
  #buffer: Buffer | undefined;

  constructor(root: AvroType, bytes: Uint8Array, steps: number) {
    super(steps);
    this.root = root;
    this.bytes = bytes;
    this.#valuesLeft = avroPayloadValuesMax(bytes.length);
  }

  /** Throws a `PayloadError` unless the bytes are exactly one value. */
  check(): void {
    this.skip(this.root);
    this.end();
  }

  protected get buffer(): Buffer {
    const { bytes } = this;
    return (this.#buffer ??= Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
  }

  protected skip(type: AvroType): void {
    if (type.kind === 'union') type = this.choice(type.branches, 'union');
    switch (type.kind) {
      case 'string':
        return void this.utf8(this.long());
      case 'int':
        return void this.int();
      case 'long':
        return void this.long();
      case 'double':
        return void this.take(8);
      case 'float':
        return void this.take(4);
      case 'boolean':
        return void this.boolean();
      case 'enum':
        return void this.choice(type.symbols, 'enum');
      case 'record':
        this.count(type.fields.length);
        for (const field of type.fields) {
          this.enter(field.name);
          this.skip(field.type);
          this.depth--;
        }
        return;
      case 'array':
      case 'map':
        return this.blocks(type);
      case 'bytes':
      case 'fixed': {
        const start = this.take(this.lengthOf(type));
        if (type.logical?.family === 'decimal') this.#checkPrecision(start, type.logical);
        return;
      }
      default:
    }
  }

  /** Moves through an encoded array or map, and calls `read` for each item. Without `read`, items are skipped. */
  protected blocks(type: AvroType, read?: () => void): void {
    for (let index = 0, count; (count = this.long()) !== 0;) {
      const size = count < 0 ? this.long() : 0;
      const start = this.at;
      for (let left = Math.abs(count); left > 0; left--) {
        this.count(1);
        this.enter(index++);
        if (read) read();
        else {
          if (type.kind === 'map') this.utf8(this.long());
          this.skip(type.items);
        }
        this.depth--;
      }
      if (count < 0 && this.at - start !== size) this.fail('a block states a wrong size');
    }
  }

  protected count(values: number): void {
    if ((this.#valuesLeft -= values) < 0) this.fail(TOO_MANY_AVRO_VALUES_MESSAGE);
    this.spend(values);
  }

  protected end(): void {
    const left = this.bytes.length - this.at;
    if (left > 0) this.fail(`${left} ${left === 1 ? 'byte follows' : 'bytes follow'} the value`);
  }

  /** Reads a zigzag varint. The result is exact if it is a safe integer. */
  protected long(): number {
    const first = this.bytes[this.at++] ?? this.fail(CUT);
    if (first < 0x80) return (first >> 1) ^ -(first & 1);
    let half = (first & 0x7f) >> 1;
    for (let length = 2, weight = 64; ; length++, weight *= 128) {
      const byte = this.bytes[this.at++] ?? this.fail(CUT);
      if (length === 10 && byte > 1) this.fail('a number has more than 64 bits');
      half += (byte & 0x7f) * weight;
      if (byte < 0x80) return first & 1 ? -half - 1 : half;
    }
  }

  protected int(): number {
    const start = this.at;
    const value = this.long();
    if ((value | 0) !== value || this.at - start > 5) this.fail('an int has more than 32 bits');
    return value | 0;
  }

  protected boolean(): boolean {
    const byte = this.bytes[this.at++] ?? this.fail(CUT);
    return byte > 1 ? this.fail('a boolean is neither 0 nor 1') : byte === 1;
  }

  protected choice<T>(choices: readonly T[], of: string): T {
    return choices[this.int()] ?? this.fail(`the index is out of range for this ${of}`);
  }

  protected lengthOf(type: AvroType): number {
    if (type.kind === 'fixed') return type.size;
    return type === this.root && type.kind === 'bytes' ? this.bytes.length : this.long();
  }

  /** Moves past `length` bytes, and returns where they start. */
  protected take(length: number): number {
    const start = this.at;
    if (length < 0) this.fail('a length is negative');
    if (length > this.bytes.length - start) this.fail(CUT);
    this.at = (start + length) | 0;
    return start;
  }

  /** Moves past `length` bytes, and returns where they start. Throws if they are not valid UTF-8. */
  protected utf8(length: number): number {
    const start = this.take(length);
    const { bytes, at: end } = this;
    if (length < NATIVE_UTF8_BYTES) {
      let bits = 0;
      for (let at = start; at < end; at++) bits |= bytes[at] ?? 0;
      if (bits < 0x80) return start;
    }
    this.spend(6);
    return isUtf8(bytes.subarray(start, end)) ? start : this.fail('a string is not valid UTF-8');
  }

  /** Reads the bytes from `start` to the current position as a decimal's unscaled value. */
  protected unscaled(start: number): bigint {
    const length = this.at - start;
    if (length > AVRO_DECIMAL_BYTES_MAX)
      this.fail(`a decimal has more than ${AVRO_DECIMAL_BYTES_MAX} bytes`);
    this.spend(30 + 3 * length);
    return BigInt.asIntN(length * 8, BigInt(`0x0${this.buffer.toString('hex', start, this.at)}`));
  }

  #checkPrecision(start: number, { precision, name }: AvroDecimalType): void {
    if (this.at - start <= AVRO_DECIMAL_BYTES_MAX) {
      // Estimate the number of digits from the leading bytes, which usually avoids building a
      // bigint.
      let [at, leading] = [start + 1, ((this.bytes[start] ?? 0) << 24) >> 24];
      if (decimalDigitsInBytes(this.at - start) < precision) return;
      while (at < this.at && Math.abs(leading) < 2 ** 16)
        leading = leading * 256 + (this.bytes[at++] ?? 0);
      if (Math.log10(Math.abs(leading) + 2) + (this.at - at) * Math.log10(256) < precision) return;
    }
    if (String(this.unscaled(start)).replace('-', '').length > precision)
      this.fail(`the number has too many digits for ${name}`);
  }
}
