/** Messages made from the schema: random ones, and examples that are always the same. */
import { uuidFromBytes } from '@relevo/base/ids';
import type { MessageCodec } from '@relevo/kafka-protocol/wire';
import * as fc from 'fast-check';
import { kebabCase } from '../generate.ts';
import { parseVersions, readSchema, versionsWithin } from '../schema.ts';
import type { SchemaField, SchemaMessage } from '../schema.ts';

type Value = Readonly<Record<string, unknown>>;

/** A message in one of its versions. */
export interface MessageVersion {
  readonly schema: SchemaMessage;
  readonly version: number;
  readonly codec: MessageCodec<unknown>;
}

async function codecOf({ name }: SchemaMessage): Promise<MessageCodec<unknown>> {
  const module = (await import(`@relevo/kafka-protocol/gen/${kebabCase(name)}`)) as Record<
    string,
    unknown
  >;
  return module[`${name}Codec`] as MessageCodec<unknown>;
}

export const MESSAGE_VERSIONS: readonly MessageVersion[] = (
  await Promise.all(
    readSchema().map(async (schema) => {
      const codec = await codecOf(schema);
      const [min, max] = parseVersions(schema.validVersions) ?? [0, -1];
      return Array.from({ length: max - min + 1 }, (_, i) => ({ schema, version: min + i, codec }));
    }),
  )
).flat();

/** Relevo's own records have higher types. */
export const isOfKafka = ({ schema }: MessageVersion): boolean => (schema.apiKey ?? 0) < 10_000;

/** Relevo's own fields in Kafka's records have higher tags. Kafka skips them. */
export const isOwnField = ({ tag = 0 }: SchemaField): boolean => tag >= 100;

const lowerFirst = (text: string): string => text.charAt(0).toLowerCase() + text.slice(1);

/** The fields that the version has. */
const fieldsIn = (fields: readonly SchemaField[], version: number): readonly SchemaField[] =>
  fields.filter(({ versions }) => versionsWithin(versions, [version, version]) !== undefined);

const structOf = (message: SchemaMessage, field: SchemaField): readonly SchemaField[] =>
  field.fields ??
  message.commonStructs?.find(({ name }) => field.type.endsWith(name))?.fields ??
  [];

/** Only with the fields that the version has. */
export function arbitraryOf({ schema, version }: MessageVersion): fc.Arbitrary<Value> {
  return arbitraryStruct(schema, schema.fields, version);
}

const arbitraryStruct = (
  message: SchemaMessage,
  fields: readonly SchemaField[],
  version: number,
): fc.Arbitrary<Value> =>
  fc.record(
    Object.fromEntries(
      fieldsIn(fields, version).map((field) => [
        lowerFirst(field.name),
        arbitraryField(message, field, version),
      ]),
    ),
  );

function arbitraryField(
  message: SchemaMessage,
  field: SchemaField,
  version: number,
): fc.Arbitrary<unknown> {
  const item = arbitraryItem(message, field, version);
  const value = field.type.startsWith('[]') ? fc.array(item, { maxLength: 3 }) : item;
  return versionsWithin(field.nullableVersions, [version, version]) === undefined
    ? value
    : fc.option(value, { nil: null });
}

function arbitraryItem(
  message: SchemaMessage,
  field: SchemaField,
  version: number,
): fc.Arbitrary<unknown> {
  switch (field.type.replace('[]', '')) {
    case 'int8':
      return fc.integer({ min: -128, max: 127 });
    case 'uint16':
      return fc.integer({ min: 0, max: 65_535 });
    case 'int16':
      return fc.integer({ min: -32_768, max: 32_767 });
    case 'float64':
      return fc.double({ noNaN: true });
    case 'bool':
      return fc.boolean();
    case 'int32':
      return fc.oneof(fc.integer(), fc.integer({ min: -1, max: 300 }));
    case 'int64':
      return fc.oneof(fc.maxSafeInteger(), fc.integer({ min: -1, max: 300 }));
    case 'string':
      return fc.oneof(
        { weight: 7, arbitrary: fc.string({ unit: 'grapheme' }) },
        // With two bytes of length in the flexible encoding.
        { weight: 1, arbitrary: fc.string({ minLength: 126, maxLength: 130 }) },
      );
    case 'bytes':
    case 'records':
      return fc.uint8Array({ maxLength: 20 });
    case 'uuid':
      return fc.uint8Array({ minLength: 16, maxLength: 16 }).map(uuidFromBytes);
    default:
      return arbitraryStruct(message, structOf(message, field), version);
  }
}

// ------------------------------------------------------------------------------------------
// examples

/** `full`: every field has a value of its own. `empty`: every field is null, empty or zero. */
export const SHAPES = ['full', 'empty'] as const;
export type Shape = (typeof SHAPES)[number];

/** Needs two bytes for its length in the flexible encoding. */
const LONG_TEXT_LENGTH = 130;

/** Relevo's own fields with their defaults, with which they take no bytes. */
export const ownDefaultsOf = ({ schema }: MessageVersion): Value =>
  Object.fromEntries(
    schema.fields.filter(isOwnField).map(({ name, type }) => [name, type === 'string' ? '' : 0]),
  );

/** An example with the fields that the version has in Kafka. It has the same values in all versions. */
export function exampleOf({ schema, version }: MessageVersion, shape: Shape): Value {
  let count = 0;
  const struct = (fields: readonly SchemaField[]): Value => {
    const values = new Map(fields.map((field) => [field, valueOf(field)]));
    return Object.fromEntries(
      fieldsIn(fields, version).map((field) => [lowerFirst(field.name), values.get(field)]),
    );
  };
  const valueOf = (field: SchemaField): unknown => {
    const isNull = versionsWithin(field.nullableVersions, [version, version]) !== undefined;
    if (shape === 'empty' && isNull) return null;
    if (!field.type.startsWith('[]')) return itemOf(field);
    return shape === 'empty' ? [] : [itemOf(field), itemOf(field)];
  };
  const itemOf = (field: SchemaField): unknown => {
    const number = shape === 'empty' ? 0 : ++count;
    switch (field.type.replace('[]', '')) {
      case 'bool':
        return number > 0;
      case 'int8':
        return 0 - (number % 128);
      case 'float64':
        // Kafka's reader of JSON refuses a whole number here.
        return number + 0.25;
      case 'uint16':
        return number * 257;
      case 'int16':
      case 'int32':
        return number % 2 === 0 ? number * 100 : -number;
      case 'int64':
        return number % 2 === 0 ? number * 2 ** 40 : -number;
      case 'string':
        return number === 0 ? '' : `ü${number}`.padEnd(count === 1 ? LONG_TEXT_LENGTH : 0, '.');
      case 'bytes':
      case 'records':
        return new Uint8Array(number % 5).fill(number);
      case 'uuid':
        return uuidFromBytes(new Uint8Array(16).fill(number));
      default:
        return struct(structOf(schema, field));
    }
  };
  return struct(schema.fields.filter((field) => !isOwnField(field)));
}

/** Kafka's form in JSON: bytes are Base64. */
export const toJson = (value: unknown): string =>
  JSON.stringify(value, (_, part: unknown) =>
    part instanceof Uint8Array ? Buffer.from(part).toString('base64') : part,
  );
