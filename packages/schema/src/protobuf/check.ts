/**
 * Validates a Protobuf payload by scanning its bytes. Simply decoding it would miss errors, because
 * decoders skip unknown fields and truncate numbers that are too large for their field.
 */
import { isUtf8 } from 'node:buffer';
import { WireType } from '@bufbuild/protobuf/wire';
import { SCHEMA_NESTING_DEPTH_MAX, SCHEMA_PAYLOAD_BYTES_MAX } from '../limits.ts';
import type { SchemaFinding } from '../schema.ts';
import {
  isInRanges,
  isRepeatedProtoField,
  isPackableProtoField,
  ProtoMessageLayout,
  protoFieldTypeName,
} from './layout.ts';
import type { ProtoFieldLayout } from './layout.ts';

/** The maximum number of fields in a payload. A packed list counts as one field. */
const FIELDS_MAX = 1_000_000;
/** For strings of at least this many bytes, Node's `isUtf8` is faster than a JavaScript loop. */
const LONG_STRING_BYTES = 96;
const CUT = 'the data ends inside the field';
const NO_FIELDS = new ProtoMessageLayout();
const { Varint, Bit64, LengthDelimited, StartGroup, EndGroup, Bit32 } = WireType;

/** How strictly to check: `writer` refuses unknown fields and enum values, and `reader` skips them. */
type Role = 'writer' | 'reader';

export function checkProtobufPayload(
  layout: ProtoMessageLayout | undefined,
  bytes: Uint8Array,
  role: Role,
): SchemaFinding | undefined {
  if (layout === undefined)
    return { path: '', message: 'the schema has no message with these indexes' };
  if (bytes.length > SCHEMA_PAYLOAD_BYTES_MAX)
    return { path: '', message: `the payload has more than ${SCHEMA_PAYLOAD_BYTES_MAX} bytes` };
  return new ProtobufPayloadValidator(bytes, role).check(layout);
}

/** Validates one Protobuf payload. Most private methods return an error message, or undefined if all is well. */
export class ProtobufPayloadValidator {
  fieldCount = 0;
  readonly #bytes: Uint8Array;
  readonly #isWriter: boolean;
  #at = 0;
  /** The low and the high 32 bits of the last varint, as signed integers. */
  #low = 0;
  #high = 0;
  #packedIndex = 0;
  #path = '';

  constructor(bytes: Uint8Array, role: Role) {
    this.#bytes = bytes;
    this.#isWriter = role === 'writer';
  }

  check(layout: ProtoMessageLayout): SchemaFinding | undefined {
    const message = this.#message(layout, this.#bytes.length, 0, 1);
    return message === undefined ? undefined : { path: this.#path.slice(1), message };
  }

  /** Validates a message's fields. `group` is its field number if it is encoded as a proto2 group, or else 0. */
  #message(
    layout: ProtoMessageLayout,
    end: number,
    group: number,
    depth: number,
  ): string | undefined {
    if (depth > SCHEMA_NESTING_DEPTH_MAX)
      return `messages are nested more than ${SCHEMA_NESTING_DEPTH_MAX} deep`;
    const start = this.#at;
    const seen = layout.required.length > 0 ? new Set<ProtoFieldLayout>() : undefined;
    while (this.#at < end || group !== 0) {
      if (++this.fieldCount > FIELDS_MAX) return `the payload has more than ${FIELDS_MAX} fields`;
      const tagAt = this.#at;
      let problem = this.#varint(end);
      if (problem !== undefined) return problem;
      const number = this.#low >>> 3;
      const wireType: WireType = this.#low & 7;
      if (number === 0 || this.#high !== 0 || this.#at - tagAt > 5)
        return 'a field number is invalid';
      if (wireType === EndGroup && number === group) break;
      const field = layout.byNumber.get(number);
      if (field === undefined) {
        if (this.#isWriter && layout !== NO_FIELDS && !isInRanges(layout.extensionRanges, number)) {
          return `${layout.name} has no field with the number ${number}`;
        }
        problem = this.#skip(wireType, number, end, depth);
        if (problem !== undefined) return problem;
        continue;
      }
      if (wireType === field.wireType) problem = this.#value(field, end, depth);
      else if (wireType === LengthDelimited && isPackableProtoField(field))
        problem = this.#packed(field, end);
      else
        problem = `expected ${protoFieldTypeName(field)}, but the data has wire type ${wireType}`;
      if (problem !== undefined) {
        const index = isRepeatedProtoField(field)
          ? `[${this.#itemIndex(field, start, tagAt)}]`
          : '';
        this.#path = `.${field.name}${index}${this.#path}`;
        return problem;
      }
      if (field.label === 'required') seen?.add(field);
    }
    return seen === undefined || seen.size === layout.required.length
      ? undefined
      : this.#missing(layout, seen);
  }

  #missing(layout: ProtoMessageLayout, seen: Set<ProtoFieldLayout>): string {
    this.#path = `.${layout.required.find((field) => !seen.has(field))?.name}`;
    return 'the required field is missing';
  }

  #value(field: ProtoFieldLayout, end: number, depth: number): string | undefined {
    const { wireType, message } = field;
    if (wireType === Varint) return this.#varint(end) ?? this.#checkNumberRange(field);
    if (wireType === StartGroup)
      return this.#message(message ?? NO_FIELDS, end, field.number, depth + 1);
    if (wireType !== LengthDelimited) return this.#advance(wireType === Bit32 ? 4 : 8, end);
    if (!this.#readLengthPrefix(end)) return CUT;
    const start = this.#at;
    if (message !== undefined) return this.#message(message, start + this.#low, 0, depth + 1);
    this.#at += this.#low;
    return field.scalar === 'bytes' || this.#isText(start, this.#at)
      ? undefined
      : 'the string is not UTF-8';
  }

  #checkNumberRange(field: ProtoFieldLayout): string | undefined {
    const low = this.#low;
    const high = this.#high;
    const { scalar } = field;
    let fits = true;
    if (scalar === 'int32') fits = high === low >> 31;
    else if (scalar === 'bool') fits = high === 0 && low >>> 1 === 0;
    else if (scalar === 'uint32' || scalar === 'sint32') fits = high === 0;
    if (field.enum?.open === false && this.#isWriter) fits &&= field.enum.value[low] !== undefined;
    return fits ? undefined : `the number is out of range for ${protoFieldTypeName(field)}`;
  }

  #packed(field: ProtoFieldLayout, end: number): string | undefined {
    if (!this.#readLengthPrefix(end)) return CUT;
    const listEnd = this.#at + this.#low;
    for (let index = 0; this.#at < listEnd; index++) {
      const problem = this.#value(field, listEnd, 0);
      if (problem === undefined) continue;
      this.#packedIndex = index;
      return problem;
    }
    return undefined;
  }

  #skip(wireType: WireType, number: number, end: number, depth: number): string | undefined {
    if (wireType === Varint) return this.#varint(end);
    if (wireType === Bit32 || wireType === Bit64)
      return this.#advance(wireType === Bit32 ? 4 : 8, end);
    if (wireType === StartGroup) return this.#message(NO_FIELDS, end, number, depth + 1);
    if (wireType !== LengthDelimited) return `field ${number} has an invalid wire type`;
    return this.#readLengthPrefix(end) ? this.#advance(this.#low, end) : CUT;
  }

  /** Finds the index of the list item that failed, by scanning the already validated bytes again. */
  #itemIndex(field: ProtoFieldLayout, start: number, end: number): number {
    let index = this.#packedIndex;
    this.#packedIndex = this.fieldCount = 0;
    for (this.#at = start; this.#at < end;) {
      this.#varint(end);
      const number = this.#low >>> 3;
      if (number === field.number) index++;
      this.#skip(this.#low & 7, number, end, 0);
    }
    return index;
  }

  #advance(count: number, end: number): string | undefined {
    this.#at += count;
    return this.#at > end ? CUT : undefined;
  }

  /** Reads a length prefix, and returns whether that many bytes remain before `end`. */
  #readLengthPrefix(end: number): boolean {
    return this.#varint(end) === undefined && this.#high === 0 && this.#low >>> 0 <= end - this.#at;
  }

  #varint(end: number): string | undefined {
    let low = 0;
    let high = 0;
    for (let at = this.#at, shift = 0; at < end; shift += 7) {
      const byte = this.#bytes[at++] ?? 0;
      if (shift < 32) low |= (byte & 0x7f) << shift;
      if (shift >= 28) {
        if (shift === 63 && byte > 1) return 'a number has more than 64 bits';
        high |= shift === 28 ? (byte & 0x7f) >> 4 : (byte & 0x7f) << (shift - 32);
      }
      if (byte >= 0x80) continue;
      this.#at = at;
      this.#low = low;
      this.#high = high;
      return undefined;
    }
    return CUT;
  }

  #isText(start: number, end: number): boolean {
    const bytes = this.#bytes;
    let at = start;
    if (end - start < LONG_STRING_BYTES) while (at < end && (bytes[at] ?? 0) < 0x80) at++;
    return at === end || isUtf8(new Uint8Array(bytes.buffer, bytes.byteOffset + at, end - at));
  }
}

/** Keeps the message types for which the bytes are valid, or the first candidate if there is none. */
export function likelyProtobufMessageTypes(
  candidates: ProtoMessageLayout[],
  bytes: Uint8Array,
): ProtoMessageLayout[] {
  if (candidates.length < 2) return candidates;
  const fitting = candidates.filter(
    (one) => checkProtobufPayload(one, bytes, 'writer') === undefined,
  );
  return fitting.length > 0 ? fitting : candidates.slice(0, 1);
}
