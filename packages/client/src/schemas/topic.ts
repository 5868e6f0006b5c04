/** `defineTopic`, which gives a topic its schemas. Its result has no state, so several clients can share it. */
import { errorMessageOf } from '@relevo/base/errors';
import type { RecordKeyOrValuePart } from '@relevo/schema/framing';
import { adaptStandardSchemaForTopic } from '@relevo/schema/json/standard';
import type { TypedSchema } from '@relevo/schema/typed-schema';
import { RelevoError } from '@relevo/client-connection/errors';
import {
  checkOptionNames,
  checkedBoolean,
  invalidArgument,
  checkedChoice,
  checkedString,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import type { ProducerRecord } from '../producer/producer-options.ts';
import { string } from '../serializers.ts';
import type { Serializer } from '../serializers.ts';
import { schemaWarnerOf } from './warnings.ts';

/**
 * The format of keys or values: a Standard Schema that can export JSON Schema (such as zod's), the
 * result of `avro`, `protobuf` or `jsonSchema`, or a serializer.
 */
export type DataFormat =
  | Parameters<typeof adaptStandardSchemaForTopic>[0]
  | TypedSchema<never, unknown>
  | Serializer<never, unknown>;

export interface TopicOptions<
  Key = DataFormat,
  Value = DataFormat,
  Tombstones = boolean,
  Takes = 'input' | 'output',
> {
  /** The schema or serializer of the values. */
  readonly value: Value;
  /** The schema or serializer of the keys. With a schema, each record needs a key. Default: UTF-8 text, or null. */
  readonly key?: Key;
  /** Whether null values (tombstones) are allowed although the value has a schema. Default: false. */
  readonly tombstones?: Tombstones;
  /** Default: `TOPIC-key`. */
  readonly keySubject?: string;
  /** Default: `TOPIC-value`. */
  readonly valueSubject?: string;
  /**
   * Whether to register the schemas automatically. With false, sends fail with RESOURCE_NOT_FOUND
   * unless they are already registered. Default: true.
   */
  readonly register?: boolean;
  /** Whether the schema id is written before the payload or in a header. Consumers accept both. Default: payload. */
  readonly schemaIdIn?: 'payload' | 'header';
  /**
   * If the schema has transforms (cents to euros, say), whether you send their `input` (cents) or
   * `output` (euros). Default: input, but a field is refused once this process has read converted values.
   */
  readonly takes?: Takes;
  /**
   * With `canonical`, the keys `{ a, b }` and `{ b, a }` get the same bytes and partition. The
   * choice is fixed when the topic's first key schema is registered. Default: canonical, unless
   * that could move existing keys to other partitions.
   */
  readonly keyForm?: 'canonical' | 'as-sent';
}

/** How the keys or the values of a topic are written and read. It has either `schema` or `serializer`. */
export interface TopicPart<In = never, Out = unknown> {
  readonly name: RecordKeyOrValuePart;
  readonly schema: TypedSchema<In, Out> | undefined;
  readonly serializer: Serializer<In, Out> | undefined;
  readonly subject: string;
  readonly isNullable: boolean;
}

/** The result of `defineTopic`. Readers get `Key` and `Value`; writers give `KeyInput` and `ValueInput`. */
export interface Topic<
  Key = unknown,
  Value = unknown,
  KeyInput = never,
  ValueInput = never,
  Name = string,
> {
  readonly name: string & Name;
  readonly key: TopicPart<KeyInput, Key>;
  readonly value: TopicPart<ValueInput, Value>;
  readonly register: boolean;
  readonly schemaIdIn: 'payload' | 'header';
  readonly takes?: 'input' | 'output' | undefined;
  readonly keyForm?: 'canonical' | 'as-sent' | undefined;
}

/** The keys that readers of a topic get: `TopicKey<typeof orders>`. */
export type TopicKey<Of extends Topic> = Of extends Topic<infer Key> ? Key : never;
/** The values that readers of a topic get: `TopicValue<typeof orders>`. */
export type TopicValue<Of extends Topic> = Of extends Topic<unknown, infer Value> ? Value : never;

/** The input type of a topic's key or value. For a union of topics, it is the type that all of them accept. */
type Accepted<Part> = [Part] extends [TopicPart<infer In>] ? In : never;

/** A record to send to a topic from `defineTopic`. */
export type TopicRecord<To extends Topic> = Omit<
  ProducerRecord<never, never>,
  'topic' | 'key' | 'value'
> & {
  readonly topic: To;
  readonly key?: Accepted<To['key']>;
  readonly value: Accepted<To['value']>;
} & (null extends Accepted<To['key']> ? unknown : { readonly key: unknown });

/** A tuple of records to send, in which each record is type-checked against its own topic. */
export type TypeCheckedRecordTuple<To extends readonly Topic[]> = readonly [
  ...{ [At in keyof To]: TopicRecord<To[At]> },
];

/**
 * Improves the compiler's errors for `send`. If no overload matches, TypeScript reports only the
 * last one. With this as its parameter type, the error points at the record's wrong field. It is
 * `Untyped` if `To` is not a topic from `defineTopic`.
 */
export type Reported<To, Untyped> = unknown extends To
  ? Untyped
  : [To] extends [Topic]
    ? TopicRecord<To> | readonly TopicRecord<To>[]
    : Untyped;

type TypesOf<Format> = Format extends {
  readonly '~standard': {
    readonly types?: { readonly input: infer In; readonly output: infer Out } | undefined;
  };
}
  ? [In, Out]
  : Format extends TypedSchema<infer In, infer Out>
    ? [In, Out]
    : Format extends Serializer<infer In, infer Out>
      ? [In, Out]
      : never;

type Tombstone<IsAllowed> = IsAllowed extends true ? null : never;

/** The parts of a record that a topic's schemas encode and decode. */
export interface RecordKeyValueAndHeaders<Data = unknown> {
  readonly key: Data;
  readonly value: Data;
  readonly headers: readonly (readonly [name: string, value: Uint8Array | null])[];
}

export const TOMBSTONE_HINT = '; to allow null, define the topic with { tombstones: true }';
/** Marks the results of `defineTopic`. `instanceof` would fail if the client comes from another bundle. */
const TOPIC = Symbol.for('relevo.topic');
const NAMES: OptionNames<TopicOptions> = {
  value: true,
  key: true,
  tombstones: true,
  keySubject: true,
  valueSubject: true,
  register: true,
  schemaIdIn: true,
  takes: true,
  keyForm: true,
};

/**
 * Gives a topic its types and schemas. Use the result in place of the name in `send`, `consumer`, `queue`, `processor`,
 * `createTopic` and streams. Throws INVALID_ARGUMENT, or INVALID_SCHEMA if a Standard Schema has no JSON Schema.
 */
export function defineTopic<
  Value extends DataFormat,
  Key extends DataFormat = typeof string,
  Tombstones extends boolean = false,
  Takes extends 'input' | 'output' = 'input',
  Name extends string = string,
>(
  name: Name | (string & {}),
  options: TopicOptions<Key, Value, Tombstones, Takes>,
): Topic<
  TypesOf<Key>[1],
  TypesOf<Value>[1] | Tombstone<Tombstones>,
  TypesOf<Key>[0],
  TypesOf<Value>[[Takes] extends ['output'] ? 1 : 0] | Tombstone<Tombstones>,
  Name
>;
export function defineTopic(name: string, options: TopicOptions): Topic {
  checkedString('the name of a topic', name);
  checkOptionNames('topic definition', options, NAMES);
  const {
    key = string,
    value,
    tombstones = false,
    register = true,
    schemaIdIn = 'payload',
    takes,
    keyForm,
  } = options;
  const { keySubject = `${name}-key`, valueSubject = `${name}-value` } = options;
  return Object.freeze({
    [TOPIC]: true,
    name,
    key: partOf(name, 'key', key, checkedString('keySubject', keySubject), false),
    value: partOf(
      name,
      'value',
      value,
      checkedString('valueSubject', valueSubject),
      checkedBoolean('tombstones', tombstones),
    ),
    register: checkedBoolean('register', register),
    schemaIdIn: checkedChoice('schemaIdIn', schemaIdIn, ['payload', 'header']),
    ...(takes !== undefined && { takes: checkedChoice('takes', takes, ['input', 'output']) }),
    ...(keyForm !== undefined && {
      keyForm: checkedChoice('keyForm', keyForm, ['canonical', 'as-sent']),
    }),
  });
}

export const isTopicDefinition = (topic: unknown): topic is Topic =>
  typeof topic === 'object' && topic !== null && TOPIC in topic;

function partOf(
  topic: string,
  name: RecordKeyOrValuePart,
  given: DataFormat,
  subject: string,
  isNullable: boolean,
): TopicPart {
  const part = { name, subject, isNullable, schema: undefined, serializer: undefined };
  const format: DataFormat = Object(given);
  if ('schemaType' in format) return { ...part, schema: format };
  if ('serialize' in format && 'deserialize' in format) return { ...part, serializer: format };
  if (!('~standard' in format)) {
    const right =
      'a Standard Schema, a serializer, or the result of avro(…), protobuf(…) or jsonSchema(…)';
    throw invalidArgument(name, right, given);
  }
  try {
    return { ...part, schema: adaptStandardSchemaForTopic(format, schemaWarnerOf(topic, name)) };
  } catch (cause) {
    throw new RelevoError('INVALID_SCHEMA', `subject "${subject}": ${errorMessageOf(cause)}`, {
      cause,
    });
  }
}
