/** The scalar types, their ranges, and their literals in .proto text. */
import { Buffer, isUtf8 } from 'node:buffer';
import { ScalarType } from '@bufbuild/protobuf';
import { WireType } from '@bufbuild/protobuf/wire';

export type ProtoScalarTypeName = Lowercase<keyof typeof ScalarType>;
export type ProtoScalarValue = number | bigint | boolean | string | Uint8Array;

export const PROTO_SCALAR_TYPES: ReadonlyMap<string, number> = new Map(
  Object.entries(ScalarType).flatMap(([name, type]) =>
    typeof type === 'number' ? [[name.toLowerCase(), type]] : [],
  ),
);

// Using the names as object keys makes V8 intern them, which speeds up later string comparisons.
const NAMES = new Map(
  Object.entries(Object.fromEntries(PROTO_SCALAR_TYPES)).map(([name, type]) => [
    type,
    name as ProtoScalarTypeName,
  ]),
);

/** Returns the name of a scalar type, or `bytes` for any other type. */
export const protoScalarTypeNameOf = (type: number): ProtoScalarTypeName =>
  NAMES.get(type) ?? 'bytes';

export function wireTypeOf(scalar: ProtoScalarTypeName): WireType {
  if (scalar === 'string' || scalar === 'bytes') return WireType.LengthDelimited;
  if (scalar === 'float' || scalar.endsWith('fixed32')) return WireType.Bit32;
  return scalar === 'double' || scalar.endsWith('fixed64') ? WireType.Bit64 : WireType.Varint;
}

/** Returns a bigint for 64-bit types and a number for 32-bit types, or undefined if `value` is out of range. */
export function toProtoInteger(
  scalar: ProtoScalarTypeName,
  value: bigint,
): number | bigint | undefined {
  const bits = scalar.endsWith('64') ? 64 : 32;
  const isUnsigned = scalar.startsWith('uint') || scalar.startsWith('fixed');
  if (value !== (isUnsigned ? BigInt.asUintN(bits, value) : BigInt.asIntN(bits, value)))
    return undefined;
  return bits === 64 ? value : Number(value);
}

export const isWellFormedUnicode = (text: string): boolean => !/\p{Surrogate}/u.test(text);

/** Formats a number. A float gets only the digits that it needs, so that 0.1 stays 0.1. */
export function protoNumberText(scalar: ProtoScalarTypeName, value: number): string {
  for (let digits = 6; scalar === 'float' && value !== 0 && digits <= 9; digits++) {
    const short = Number(value.toPrecision(digits));
    if (Math.fround(short) === value) return String(short);
  }
  return Object.is(value, -0) ? '-0.0' : String(value);
}

/** A literal is a word or a number as it was written, or the bytes of a string. */
export type ProtoLiteral = string | Buffer;

/** Returns undefined if the literal is no value of the type. */
export function scalarFromProtoLiteral(
  scalar: ProtoScalarTypeName,
  literal: ProtoLiteral,
): ProtoScalarValue | undefined {
  if (typeof literal !== 'string') {
    if (scalar === 'bytes') return literal;
    return scalar === 'string' && isUtf8(literal) ? literal.toString() : undefined;
  }
  if (scalar === 'string' || scalar === 'bytes') return undefined;
  if (scalar === 'bool')
    return /^([tT]rue|[fF]alse|[tf01])$/.test(literal) ? /^[tT1]/.test(literal) : undefined;
  const sign = literal.startsWith('-') ? -1 : 1;
  const digits = literal
    .replace(/^-/, '')
    .replace(/^0(?=\d+$)/, '0o')
    .toLowerCase();
  if (scalar !== 'float' && scalar !== 'double') {
    return /^(\d+|0o[0-7]+|0x[\da-f]+)$/.test(digits)
      ? toProtoInteger(scalar, BigInt(sign) * BigInt(digits))
      : undefined;
  }
  const size = /^inf(inity)?$/.test(digits) ? Infinity : Number(digits.replace(/^([^x]+)f$/, '$1'));
  if (Number.isNaN(size) && digits !== 'nan') return undefined;
  return scalar === 'float' ? Math.fround(sign * size) : sign * size;
}

export function scalarToProtoLiteral(scalar: ProtoScalarTypeName, value: ProtoScalarValue): string {
  if (typeof value === 'number')
    return protoNumberText(scalar, value).replace('Infinity', 'inf').toLowerCase();
  if (typeof value === 'string') return quoteProtoString(value);
  if (typeof value !== 'object') return String(value);
  return `"${Buffer.from(value)
    .toString('latin1')
    .replace(/[^ -~]|["'\\]/g, octal)}"`;
}

export const quoteProtoString = (text: string): string =>
  `"${text
    .replace(/["\\]/g, '\\$&')
    .replaceAll('\n', '\\n')
    .replace(/[^ -\uffff]/g, octal)}"`;

const OCTALS = Array.from({ length: 256 }, (_, code) => `\\${code.toString(8).padStart(3, '0')}`);
const octal = (character: string): string => OCTALS[character.charCodeAt(0)] ?? character;

const ESCAPE =
  /\\(?:([0-7]{1,3})|[xX]([\da-fA-F]{1,2})|((?:u[dD][89abAB][\da-fA-F]{2}\\)?u[\da-fA-F]{4}|U00(?:0[\da-fA-F]|10)[\da-fA-F]{4})|(.?))/g;

/** Returns the bytes of what stands between quotes, or undefined if an escape is invalid. */
export function unescapeProtoString(text: string): Buffer | undefined {
  const bytesOf = (unicode: string): string => Buffer.from(unicode).toString('latin1');
  let isValid = true;
  const bytes = bytesOf(text).replace(
    ESCAPE,
    (_, base8?: string, base16?: string, unicode?: string, letter?: string) => {
      if (base8 !== undefined) return String.fromCharCode(parseInt(base8, 8));
      if (base16 !== undefined) return String.fromCharCode(parseInt(base16, 16));
      if (unicode !== undefined)
        return bytesOf(
          String.fromCodePoint(...unicode.split('\\').map((code) => parseInt(code.slice(1), 16))),
        );
      const character = letter
        ? '\x07\b\f\n\r\t\v\\\'"?'['abfnrtv\\\'"?'.indexOf(letter)]
        : undefined;
      isValid &&= character !== undefined;
      return character ?? '';
    },
  );
  return isValid ? Buffer.from(bytes, 'latin1') : undefined;
}
