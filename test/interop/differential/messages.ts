/** Kafka's messages as plain data, with the schema that describes them. */
import { ZERO_UUID } from '@relevo/base/ids';
import { versionsWithin } from '../../../packages/kafka-protocol/schema.ts';
import type { SchemaField, SchemaMessage } from '../../../packages/kafka-protocol/schema.ts';
import { MESSAGE_VERSIONS } from '../../../packages/kafka-protocol/test/examples.ts';
import type { MessageVersion } from '../../../packages/kafka-protocol/test/examples.ts';

export type Message = Readonly<Record<string, unknown>>;

export interface Field {
  readonly name: string;
  /** Of the value, or of each item of a list. */
  readonly type: string;
  readonly isList: boolean;
  readonly isNullable: boolean;
  readonly byDefault: string | undefined;
  /** Undefined: not a struct. */
  readonly fields: readonly Field[] | undefined;
}

/** One direction of an API in one version. */
export interface Shape extends MessageVersion {
  readonly fields: readonly Field[];
}

const SHAPES = new Map<string, Shape[]>();
for (const each of MESSAGE_VERSIONS) {
  const { schema, version } = each;
  const shape = { ...each, fields: fieldsOf(schema, schema.fields, version) };
  SHAPES.set(schema.name, [...(SHAPES.get(schema.name) ?? []), shape]);
}

function fieldsOf(schema: SchemaMessage, all: readonly SchemaField[], version: number): Field[] {
  const has = (versions?: string): boolean =>
    versionsWithin(versions, [version, version]) !== undefined;
  return all
    .filter(({ versions }) => has(versions))
    .map((field) => {
      const type = field.type.replace('[]', '');
      const inner = field.fields ?? schema.commonStructs?.find(({ name }) => name === type)?.fields;
      return {
        name: field.name.charAt(0).toLowerCase() + field.name.slice(1),
        type,
        isList: type !== field.type,
        isNullable: has(field.nullableVersions),
        byDefault: field.default,
        fields: inner && fieldsOf(schema, inner, version),
      };
    });
}

/** The last versions that brokers announce, or that are meant for clients, where the schema has more. */
const NEWEST: Readonly<Record<string, number>> = { InitProducerId: 5, AddPartitionsToTxn: 3 };

export const versionsOf = (api: string): readonly number[] =>
  (SHAPES.get(`${api}Request`) ?? [])
    .map(({ version }) => version)
    .filter((version) => version <= (NEWEST[api] ?? Infinity));

/** `version`: default the newest. */
export function shapeOf(api: string, side: 'Request' | 'Response', version?: number): Shape {
  const wanted = version ?? versionsOf(api).at(-1);
  const shape = SHAPES.get(api + side)?.find((each) => each.version === wanted);
  if (shape === undefined) throw new Error(`there is no ${api}${side} in version ${wanted}`);
  return shape;
}

/** With exactly the given fields. Missing ones get their defaults. */
export const completed = (fields: readonly Field[], message: Message): Message =>
  Object.fromEntries(fields.map((field) => [field.name, valueOf(field, message[field.name])]));

function valueOf(field: Field, given: unknown): unknown {
  const { type, isList, isNullable, byDefault, fields } = field;
  if ((given ?? null) === null) {
    if (isNullable) return null;
    if (isList) return [];
    if (fields !== undefined) return completed(fields, {});
    if (type.includes('int')) return Number(byDefault ?? 0);
    if (type === 'bool') return byDefault === 'true';
    return type === 'uuid' ? ZERO_UUID : type === 'string' ? '' : new Uint8Array(0);
  }
  if (fields === undefined) return given;
  return isList
    ? (given as Message[]).map((item) => completed(fields, item))
    : completed(fields, given as Message);
}

/** The values of all fields with this name, at any depth. */
export function valuesOf(value: unknown, name: string): unknown[] {
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return [];
  return Object.entries(value).flatMap(([key, inner]) =>
    key === name ? [inner as unknown] : valuesOf(inner, name),
  );
}

export const errorsOf = (response: Message): readonly unknown[] =>
  ['errorCode', 'partitionErrorCode'].flatMap((name) => valuesOf(response, name)).filter(Boolean);
