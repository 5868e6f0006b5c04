/** Checks that a JavaScript value has the structure and types that protobuf-es expects for a message. */
import { isUint8Array } from 'node:util/types';
import { ScalarType } from '@bufbuild/protobuf';
import type { DescField, DescMessage } from '@bufbuild/protobuf';
import { FeatureSet_FieldPresence as Presence, isWrapperDesc } from '@bufbuild/protobuf/wkt';
import { SCHEMA_NESTING_DEPTH_MAX } from '../limits.ts';
import { joinDottedName } from './layout.ts';
import { toProtoInteger, isWellFormedUnicode, protoScalarTypeNameOf } from './scalars.ts';
import { throwPayloadError } from './values.ts';

/** Returns how protobuf-es represents a field's value: a Struct as JSON, and a wrapper like Int32Value unboxed. */
export function protobufEsFieldShape({
  message,
  scalar,
  parent,
  fieldKind,
  oneof,
}: DescField): DescMessage | ScalarType | 'json' {
  if (message === undefined) return scalar ?? ScalarType.INT32;
  if (message.typeName === 'google.protobuf.Struct' && parent.typeName !== 'google.protobuf.Value')
    return 'json';
  return fieldKind === 'message' && !oneof && isWrapperDesc(message)
    ? message.fields[0].scalar
    : message;
}

export const isLongAsString = (field: DescField): boolean =>
  'longAsString' in field && field.longAsString;

/** Throws unless the value fits the message. protobuf-es would silently drop unknown properties and coerce types. */
export function checkValueFitsProtobufMessage(
  desc: DescMessage,
  value: unknown,
  path: string,
  depth: number,
): void {
  if (depth > SCHEMA_NESTING_DEPTH_MAX)
    throwPayloadError(path, `messages are nested more than ${SCHEMA_NESTING_DEPTH_MAX} deep`);
  if (!isPlain(value) || (value['$typeName'] ?? desc.typeName) !== desc.typeName)
    throwPayloadError(path, `expected ${desc.typeName}`);
  for (const [name, item] of Object.entries(value)) {
    if (item == null || name === '$typeName' || name === '$unknown') continue;
    const at = joinDottedName(path, name);
    const oneof = desc.oneofs.find(({ localName }) => localName === name);
    const field = Object.hasOwn(desc.field, name) ? desc.field[name] : undefined;
    if (oneof !== undefined) {
      if (!isPlain(item) || !('case' in item)) throwPayloadError(at, 'expected { case, value }');
      if (item['case'] === undefined) continue;
      const chosen = oneof.fields.find(({ localName }) => localName === item['case']);
      validateValue(
        chosen ?? throwPayloadError(at, 'the oneof has no such case'),
        item['value'],
        `${at}.value`,
        depth,
      );
    } else if (field === undefined || field.oneof)
      throwPayloadError(at, `${desc.typeName} has no such property`);
    else if (field.fieldKind === 'list' || field.fieldKind === 'map') {
      if (field.fieldKind === 'list' ? !Array.isArray(item) : !isPlain(item))
        throwPayloadError(at, `expected a ${field.fieldKind}`);
      Object.entries(item).forEach(([key, each], index) => {
        if (field.fieldKind === 'map' && !isMapKey(field.mapKey, key))
          throwPayloadError(
            `${at}[${index}]`,
            `expected a valid ${protoScalarTypeNameOf(field.mapKey)} as the key`,
          );
        validateValue(field, each, `${at}[${index}]`, depth);
      });
    } else validateValue(field, item, at, depth);
  }
  for (const { presence, localName } of desc.fields) {
    if (presence === Presence.LEGACY_REQUIRED && value[localName] == null)
      throwPayloadError(joinDottedName(path, localName), 'the required field is missing');
  }
}

const isPlain = (value: unknown): value is Record<string, unknown> =>
  Object.prototype.toString.call(value) === '[object Object]';

const isMapKey = (type: ScalarType, key: string): boolean =>
  type === ScalarType.BOOL ? key === 'true' || key === 'false' : isScalar(type, key, true);

function validateValue(field: DescField, value: unknown, path: string, depth: number): void {
  const shape = protobufEsFieldShape(field);
  if (typeof shape === 'object') checkValueFitsProtobufMessage(shape, value, path, depth + 1);
  else if (shape === 'json' ? !isPlain(value) : !isScalar(shape, value, isLongAsString(field))) {
    throwPayloadError(
      path,
      `expected a valid ${field.enum?.typeName ?? (shape === 'json' ? 'object' : protoScalarTypeNameOf(shape))}`,
    );
  }
}

function isScalar(type: ScalarType, value: unknown, acceptsDigits: boolean): boolean {
  if (type === ScalarType.STRING) return typeof value === 'string' && isWellFormedUnicode(value);
  if (type === ScalarType.BYTES) return isUint8Array(value);
  if (type === ScalarType.BOOL) return typeof value === 'boolean';
  if (type === ScalarType.DOUBLE) return typeof value === 'number';
  if (type === ScalarType.FLOAT)
    return (
      typeof value === 'number' && Number.isFinite(value) === Number.isFinite(Math.fround(value))
    );
  const isInteger =
    typeof value === 'string'
      ? acceptsDigits && /^-?\d+$/.test(value)
      : typeof value === 'bigint' || Number.isSafeInteger(value);
  return (
    isInteger && toProtoInteger(protoScalarTypeNameOf(type), BigInt(String(value))) !== undefined
  );
}
