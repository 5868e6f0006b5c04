/**
 * Converts between Protobuf bytes and Protobuf's standard JSON. We use protobuf-es's converter only
 * for Timestamp, Duration and FieldMask. It has no limit on its running time, and its errors leak
 * user data and do not say which field is wrong.
 */
import { Buffer } from 'node:buffer';
import { fromBinary, fromJson, toBinary, toJsonString } from '@bufbuild/protobuf';
import type { DescMessage } from '@bufbuild/protobuf';
import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import {
  AnySchema,
  DurationSchema,
  FieldMaskSchema,
  TimestampSchema,
} from '@bufbuild/protobuf/wkt';
import {
  decimalDigitsAndExponentOf,
  ExactNumber,
  isJsonObject,
  parseExactJson,
} from '../exact-json.ts';
import type { Json, JsonObject } from '../exact-json.ts';
import { SCHEMA_NESTING_DEPTH_MAX, SCHEMA_PAYLOAD_BYTES_MAX } from '../limits.ts';
import { PayloadError } from '../schema.ts';
import { WELL_KNOWN_PROTO_FILES } from './built-in.ts';
import { checkProtobufPayload } from './check.ts';
import {
  protoEnumNumberByName,
  isRepeatedProtoField,
  joinDottedName,
  protoFieldTypeName,
} from './layout.ts';
import type { ProtoFieldLayout, ProtoMessageLayout, ProtoMessageLayouts } from './layout.ts';
import { toProtoInteger, isWellFormedUnicode, protoNumberText } from './scalars.ts';
import type { ProtoScalarValue } from './scalars.ts';
import {
  createStepBudget,
  protoScalarAsBytes,
  COPIED_BYTES_PER_WORK_STEP,
  throwPayloadError,
  isProtoZeroValue,
  readProtobufFields,
  writeNestedProtoMessage,
  writeProtoScalar,
  protoFieldZeroValue,
} from './values.ts';
import type { SpendWorkBudget } from './values.ts';

const VALUES_MAX = 100_000;
const NULL_VALUE = 'google.protobuf.NullValue';
const NUMBER = /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i;
const STRING_FORMS = new Map<string, DescMessage>(
  [TimestampSchema, DurationSchema, FieldMaskSchema].map((desc) => [desc.name, desc]),
);

/** Returns the short name of a well-known type with a JSON form of its own. */
const specialName = ({ desc }: ProtoMessageLayout): string | undefined =>
  desc &&
  WELL_KNOWN_PROTO_FILES.has(desc.file.proto.name) &&
  /\/(any|duration|field_mask|struct|timestamp|wrappers)$/.test(desc.file.name)
    ? desc.name
    : undefined;

/** The base of the JSON encoder and decoder. Each instance converts one value, within a work budget. */
class Conversion {
  protected readonly spend: SpendWorkBudget = createStepBudget(
    VALUES_MAX,
    () =>
      new PayloadError({ path: '', message: `the JSON form may have about ${VALUES_MAX} values` }),
  );
  readonly #layouts: ProtoMessageLayouts;

  constructor(layouts: ProtoMessageLayouts) {
    this.#layouts = layouts;
  }

  protected enter(path: string, depth: number): void {
    this.spend(1);
    if (depth > SCHEMA_NESTING_DEPTH_MAX)
      throwPayloadError(path, `messages are nested more than ${SCHEMA_NESTING_DEPTH_MAX} deep`);
  }

  protected packedType(url: string): ProtoMessageLayout | undefined {
    return this.#layouts.get(url.slice(url.lastIndexOf('/') + 1));
  }
}

export class ProtobufToJsonDecoder extends Conversion {
  readonly #asRow: boolean;

  constructor(layouts: ProtoMessageLayouts, asRow: boolean) {
    super(layouts);
    this.#asRow = asRow;
  }

  /** Converts a message to JSON text. The bytes must have passed `checkProtobufPayload`. */
  message(layout: ProtoMessageLayout, bytes: Uint8Array, path = '', depth = 1): string {
    this.enter(path, depth);
    const found = readProtobufFields(layout, bytes, this.spend, (message) =>
      throwPayloadError(path, message),
    );
    const special = specialName(layout);
    if (special === 'Any') return this.#any(bytes, path, depth);
    const stringForm = STRING_FORMS.get(special ?? '');
    if (stringForm !== undefined) {
      this.spend(3 + bytes.length / 8);
      try {
        return toJsonString(stringForm, fromBinary(stringForm, bytes));
      } catch (error) {
        throwPayloadError(path, `the value is no valid ${layout.name}`, error);
      }
    }
    this.spend(layout.fields.length / 32);
    const members = [];
    for (const field of layout.fields) {
      const values = found.get(field);
      const isUnset = !values && (field.label === 'optional' || field.desc.kind === 'extension');
      if (isUnset && (special || !this.#asRow)) continue;
      if (special === 'Value' && field.scalar === 'double' && !Number.isFinite(values?.[0]))
        throwPayloadError(path, `the number in a ${layout.name} must be finite`);
      const text = isUnset
        ? this.#unset(field)
        : this.#field(field, values ?? [], joinDottedName(path, field.name), depth);
      // Well-known types like Int32Value or Struct become just their field's value, not an object.
      if (special !== undefined) return text;
      const name = this.#asRow
        ? field.name
        : ([field.desc.jsonName, field.name].find((each) => layout.byName.get(each) === field) ??
          throwPayloadError(
            joinDottedName(path, field.name),
            'another field has the same JSON name',
          ));
      this.spend((values ? 0 : 0.5) + name.length / 128);
      members.push(`${JSON.stringify(name)}:${text}`);
    }
    return special === undefined ? `{${members.join()}}` : 'null';
  }

  #unset(field: ProtoFieldLayout): string {
    const { desc } = field;
    if (desc.oneof || !Object.hasOwn(desc.proto, 'defaultValue')) return 'null';
    this.spend(desc.proto.defaultValue.length / 16);
    return desc.fieldKind === 'scalar'
      ? scalarToJson(field, desc.getDefaultValue() ?? '')
      : JSON.stringify(desc.proto.defaultValue);
  }

  #field(field: ProtoFieldLayout, values: ProtoScalarValue[], path: string, depth: number): string {
    if (!isRepeatedProtoField(field)) return this.#value(field, values[0], path, depth);
    const entry = field.label === 'map' ? field.message : undefined;
    if (entry === undefined)
      return `[${values.map((value, at) => this.#value(field, value, `${path}[${at}]`, depth)).join()}]`;
    const members = new Map<string, string>();
    for (const [at, bytes] of values.entries()) {
      const found = readProtobufFields(entry, protoScalarAsBytes(bytes), this.spend, (message) =>
        throwPayloadError(path, message),
      );
      const [key = '', value] = entry.fields.map((part) =>
        this.#value(part, found.get(part)?.[0], `${path}[${at}].${part.name}`, depth + 1),
      );
      members.set(key, `${key.startsWith('"') ? key : `"${key}"`}:${value}`);
    }
    return `{${[...members.values()].join()}}`;
  }

  #value(
    field: ProtoFieldLayout,
    value: ProtoScalarValue | undefined,
    path: string,
    depth: number,
  ): string {
    const text = field.message
      ? this.message(field.message, protoScalarAsBytes(value), path, depth + 1)
      : scalarToJson(field, value ?? protoFieldZeroValue(field));
    this.spend(text.length / (field.message ? COPIED_BYTES_PER_WORK_STEP : 128));
    return text;
  }

  #any(bytes: Uint8Array, path: string, depth: number): string {
    if (bytes.length === 0) return '{}';
    const { typeUrl, value } = fromBinary(AnySchema, bytes);
    const head = `{"@type":${JSON.stringify(typeUrl)}`;
    const layout = this.packedType(typeUrl);
    if (layout === undefined) return `${head},"@bytes":"${Buffer.from(value).toString('base64')}"}`;
    this.spend(value.length / 64);
    const finding = checkProtobufPayload(layout, value, 'writer');
    if (finding !== undefined)
      throwPayloadError(finding.path ? joinDottedName(path, finding.path) : path, finding.message);
    const text = this.message(layout, value, path, depth + 1);
    if (specialName(layout) !== undefined) return `${head},"value":${text}}`;
    return text === '{}' ? `${head}}` : `${head},${text.slice(1)}`;
  }
}

function scalarToJson(field: ProtoFieldLayout, value: ProtoScalarValue): string {
  if (typeof value === 'object') return `"${Buffer.from(value).toString('base64')}"`;
  if (typeof value === 'bigint') return `"${value}"`;
  if (typeof value !== 'number') return JSON.stringify(value);
  if (field.enum?.typeName === NULL_VALUE && value === 0) return 'null';
  if (field.enum !== undefined) return JSON.stringify(field.enum.value[value]?.name ?? value);
  return Number.isFinite(value) ? protoNumberText(field.scalar, value) : `"${value}"`;
}

export class JsonToProtobufEncoder extends Conversion {
  readonly #writer = new BinaryWriter();

  encode(layout: ProtoMessageLayout, text: string): Uint8Array {
    if (text.length > SCHEMA_PAYLOAD_BYTES_MAX)
      throwPayloadError('', `the JSON has more than ${SCHEMA_PAYLOAD_BYTES_MAX} characters`);
    try {
      // Allow twice the depth, because a repeated message field nests twice in JSON: `[{ … }]`.
      this.#message(layout, parseExactJson(text, 2 * SCHEMA_NESTING_DEPTH_MAX, VALUES_MAX), '', 1);
    } catch (error) {
      if (error instanceof SyntaxError)
        throwPayloadError('', `invalid JSON: ${error.message}`, error);
      throw error;
    }
    const bytes = this.#writer.finish();
    const finding = checkProtobufPayload(layout, bytes, 'writer');
    if (finding !== undefined) throw new PayloadError(finding);
    return bytes;
  }

  #message(layout: ProtoMessageLayout, json: Json, path: string, depth: number): void {
    this.enter(path, depth);
    const special = specialName(layout);
    const stringForm = STRING_FORMS.get(special ?? '');
    if (stringForm !== undefined) return this.#string(stringForm, json, path);
    const only =
      special &&
      special !== 'Any' &&
      (special === 'Value' ? layout.byName.get(`${kindOf(json)}_value`) : layout.fields[0]);
    if (only) return this.#field(only, json, path, depth);
    if (!isJsonObject(json)) throwPayloadError(path, `expected an object for ${layout.name}`);
    if (special === 'Any') return this.#any(json, path, depth);
    const given = new Map<object, [ProtoFieldLayout, Json]>();
    for (const name of Object.keys(json)) {
      const value = json[name] ?? null;
      const field =
        layout.byName.get(name) ??
        throwPayloadError(
          joinDottedName(path, name.slice(0, 100)),
          `${layout.name} has no such field`,
        );
      this.spend(0.25);
      if (
        value === null &&
        (isRepeatedProtoField(field) ||
          ![NULL_VALUE, 'google.protobuf.Value'].includes(protoFieldTypeName(field)))
      )
        continue;
      const { oneof } = field.desc;
      if (given.has(oneof ?? field))
        throwPayloadError(joinDottedName(path, name), `${(oneof ?? field).name} is already set`);
      given.set(oneof ?? field, [field, value]);
    }
    for (const field of layout.required)
      if (!given.has(field))
        throwPayloadError(joinDottedName(path, field.name), 'the required field is missing');
    // Write fields by number, as other encoders do, so that equal keys get the same partition.
    for (const [field, value] of [...given.values()].sort(([a], [b]) => a.number - b.number))
      this.#field(field, value, joinDottedName(path, field.name), depth);
  }

  #field(field: ProtoFieldLayout, json: Json, path: string, depth: number): void {
    const writer = this.#writer;
    const [key, value] = field.message?.fields ?? [];
    if (field.label === 'map' && key && value) {
      if (!isJsonObject(json)) throwPayloadError(path, 'expected an object');
      for (const [at, name] of Object.keys(json).entries()) {
        writeNestedProtoMessage(writer, field, () => {
          const isBool = key.scalar === 'bool' && (name === 'true' || name === 'false');
          this.#value(key, isBool ? name === 'true' : name, `${path}[${at}].key`, depth);
          this.#value(value, json[name] ?? null, `${path}[${at}].value`, depth + 1);
        });
      }
    } else if (!isRepeatedProtoField(field)) this.#value(field, json, path, depth);
    else if (!Array.isArray(json)) throwPayloadError(path, 'expected an array');
    else if (field.desc.fieldKind === 'list' && field.desc.packed && json.length > 0) {
      writer.tag(field.number, WireType.LengthDelimited).fork();
      json.forEach((item, at) =>
        writeProtoScalar(writer, field, this.#scalar(field, item, `${path}[${at}]`)),
      );
      writer.join();
    } else json.forEach((item, at) => this.#value(field, item, `${path}[${at}]`, depth));
  }

  #value(field: ProtoFieldLayout, json: Json, path: string, depth: number): void {
    const { message } = field;
    if (message !== undefined)
      return writeNestedProtoMessage(this.#writer, field, () =>
        this.#message(message, json, path, depth + 1),
      );
    const value = this.#scalar(field, json, path);
    if (field.label === 'implicit' && field.desc.fieldKind !== 'map' && isProtoZeroValue(value))
      return;
    writeProtoScalar(this.#writer.tag(field.number, field.wireType), field, value);
  }

  #scalar(field: ProtoFieldLayout, json: Json, path: string): ProtoScalarValue {
    this.spend(1);
    return (
      scalarFromJson(field, json) ??
      throwPayloadError(
        path,
        `expected ${field.scalar === 'bytes' ? 'base64' : `a valid ${protoFieldTypeName(field)}`}`,
      )
    );
  }

  #string(desc: DescMessage, json: Json, path: string): void {
    const expected = `expected a ${desc.typeName} as a valid string`;
    if (typeof json !== 'string') throwPayloadError(path, expected);
    this.spend(3 + json.length / 8);
    // protobuf-es would accept "5 seconds", and turn 30 February into a day of March.
    if (desc === DurationSchema && !/^-?\d+(\.\d{1,9})?s$/.test(json))
      throwPayloadError(path, expected);
    if (
      desc === TimestampSchema &&
      new Date(json.slice(0, 10)).getUTCDate() !== Number(json.slice(8, 10))
    )
      throwPayloadError(path, expected);
    try {
      this.#writer.raw(toBinary(desc, fromJson(desc, json)));
    } catch (error) {
      throwPayloadError(path, expected, error);
    }
  }

  #any(json: JsonObject, path: string, depth: number): void {
    const count = Object.keys(json).length;
    if (count === 0) return;
    this.spend(count);
    const { '@type': url, ...fields } = json;
    if (typeof url !== 'string') throwPayloadError(path, 'expected the URL of a type in "@type"');
    const layout = this.packedType(url);
    const sole = (name: string): Json | undefined => (count === 2 ? fields[name] : undefined);
    this.#writer
      .tag(1, WireType.LengthDelimited)
      .string(url)
      .tag(2, WireType.LengthDelimited)
      .fork();
    if (layout === undefined)
      this.#writer.raw(
        fromBase64(sole('@bytes')) ??
          throwPayloadError(
            path,
            'the schema lacks this type, so expected only "@type" and "@bytes"',
          ),
      );
    else {
      const value = specialName(layout) === undefined ? fields : sole('value');
      if (value === undefined) throwPayloadError(path, 'expected only "@type" and "value"');
      this.#message(layout, value, path, depth + 1);
    }
    this.#writer.join();
  }
}

function kindOf(json: Json): string {
  if (typeof json !== 'object') return typeof json === 'boolean' ? 'bool' : typeof json;
  return json === null
    ? 'null'
    : Array.isArray(json)
      ? 'list'
      : isJsonObject(json)
        ? 'struct'
        : 'number';
}

function fromBase64(json: Json | undefined): Uint8Array | undefined {
  if (typeof json !== 'string') return undefined;
  const digits = json.replace(/==?$/, '');
  return /[^\w+/-]/.test(digits) || digits.length % 4 === 1
    ? undefined
    : Buffer.from(digits, 'base64');
}

function scalarFromJson(
  { scalar, enum: values }: ProtoFieldLayout,
  json: Json,
): ProtoScalarValue | undefined {
  if (scalar === 'bytes') return fromBase64(json);
  if (scalar === 'string')
    return typeof json === 'string' && isWellFormedUnicode(json) ? json : undefined;
  if (scalar === 'bool') return typeof json === 'boolean' ? json : undefined;
  if (values?.typeName === NULL_VALUE && json === null) return 0;
  if (values && typeof json === 'string') return protoEnumNumberByName(values, json);
  if (values?.open === false && (typeof json !== 'number' || !values.value[json])) return undefined;
  const isFloat = scalar === 'float' || scalar === 'double';
  if (isFloat && (json === 'NaN' || json === 'Infinity' || json === '-Infinity'))
    return Number(json);
  const number = typeof json === 'string' && NUMBER.test(json) ? new ExactNumber(json) : json;
  if (typeof number !== 'number' && !(number instanceof ExactNumber)) return undefined;
  if (isFloat) {
    const double = typeof number === 'number' ? number : Number(number.text);
    const value = scalar === 'float' ? Math.fround(double) : double;
    return Number.isFinite(value) ? value : undefined;
  }
  if (typeof number === 'number')
    return Number.isInteger(number) ? toProtoInteger(scalar, BigInt(number)) : undefined;
  const { sign, digits, exponent } = decimalDigitsAndExponentOf(number);
  if (exponent < 0 || digits.length + exponent > 20) return undefined;
  return toProtoInteger(scalar, BigInt(sign) * BigInt(digits + '0'.repeat(exponent)));
}
