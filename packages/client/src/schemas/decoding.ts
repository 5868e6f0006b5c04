/**
 * Decodes records of topics from `defineTopic`. Creating a record's decoder needs the schema
 * registry; running it does not. Any error except `SchemaPending` means that the record is invalid.
 */
import type { Buffer } from 'node:buffer';
import { SCHEMA_ID_HEADERS, stripSchemaIdPrefix, schemaIdOf } from '@relevo/schema/framing';
import type { SchemaFinding, PayloadWithoutSchemaId, SchemaSource } from '@relevo/schema/schema';
import type { SchemaDefinition, TypedSchema } from '@relevo/schema/typed-schema';
import { RelevoError } from '@relevo/client-connection/errors';
import { SchemaPending } from './registry.ts';
import type { SchemaRegistryClient } from './registry.ts';
import { TOMBSTONE_HINT } from './topic.ts';
import type { RecordKeyValueAndHeaders, Topic, TopicPart } from './topic.ts';
import { schemaWarnerOf } from './warnings.ts';

/** Takes a raw record, and returns the function that decodes it. */
export type RecordDecoderFactory<Decoded = RecordKeyValueAndHeaders> = (
  record: RecordKeyValueAndHeaders<Buffer | null> & { readonly topic: string },
) => () => Decoded;

type AnySchema = TypedSchema<never, unknown>;
type Reader = (payload: PayloadWithoutSchemaId) => unknown;
/** The schema that a record was written with: a registered one, the reader's own definition, or `PLAIN_JSON`. */
type Writer = SchemaSource | SchemaDefinition;

const PLAIN_JSON: Writer = { text: '', imports: [] };
const readers = new WeakMap<AnySchema, WeakMap<Writer, Reader>>();

export function recordDecoder(
  topic: Topic,
  record: RecordKeyValueAndHeaders<Buffer | null>,
  registry: SchemaRegistryClient,
): (() => RecordKeyValueAndHeaders) & { readonly topic: Topic } {
  const key = keyOrValueDecoder(topic.key, record, registry, topic.name);
  const value = keyOrValueDecoder(topic.value, record, registry, topic.name);
  const decode = (): RecordKeyValueAndHeaders => ({
    key: key(),
    value: value(),
    headers: withoutSchemaIdHeaders(topic, record.headers),
  });
  decode.topic = topic;
  return decode;
}

/** Returns the decoder for a key or value. Without a registry, the data is assumed to be in the local schema. */
export function keyOrValueDecoder(
  { name, subject, schema, serializer, isNullable }: TopicPart,
  record: RecordKeyValueAndHeaders<Buffer | null>,
  registry: SchemaRegistryClient | undefined,
  topic: string,
): () => unknown {
  const bytes = record[name];
  if (bytes === null && isNullable) return () => null;
  if (schema === undefined) return () => serializer?.deserialize(bytes);
  if (bytes === null)
    return failing(`the ${name} is null${name === 'value' ? TOMBSTONE_HINT : ''}`);
  const { schemaType: type } = schema;
  const header =
    record.headers.findLast(([each]) => each === SCHEMA_ID_HEADERS[name])?.[1] ?? undefined;
  const id = schemaIdOf(bytes, header);
  if (id === undefined) {
    if (type !== 'JSON') return failing(`the ${name} has no schema id`);
    const warn = (finding: SchemaFinding): void => schemaWarnerOf(topic, name)(finding);
    return () => readerOf(schema, PLAIN_JSON, warn)({ bytes, message: [] });
  }
  const writer =
    registry === undefined ? schema.definition : registry.writerSchema(id, topic, subject);
  if (writer === undefined) return failing(`the ${name} names schema ${id}, which does not exist`);
  if ('type' in writer && writer.type !== type)
    return failing(`the ${name} is ${writer.type} (schema ${id}), not ${type}`);
  return () => readerOf(schema, writer)(stripSchemaIdPrefix(type, bytes, header));
}

/** Removes the schema id headers. They describe the encoded bytes, so they would be wrong if forwarded later. */
export function withoutSchemaIdHeaders(
  { key, value }: Topic,
  headers: RecordKeyValueAndHeaders['headers'],
): RecordKeyValueAndHeaders['headers'] {
  if (headers.length === 0) return headers;
  return headers.filter(
    ([name]) =>
      !(key.schema && name === SCHEMA_ID_HEADERS.key) &&
      !(value.schema && name === SCHEMA_ID_HEADERS.value),
  );
}

const failing = (message: string) => (): never => {
  throw new RelevoError('SERIALIZATION_FAILED', message);
};

function readerOf(
  schema: AnySchema,
  writer: Writer,
  warn?: (finding: SchemaFinding) => void,
): Reader {
  const known = readers.get(schema)?.get(writer);
  if (known !== undefined) return known;
  const source = 'imports' in writer ? writer : { text: writer.text, imports: importsOf(writer) };
  const read = schema.reader(writer === PLAIN_JSON ? undefined : source, warn);
  const reader: Reader = (payload) => {
    try {
      return read(payload);
    } catch (cause) {
      // A SchemaError means that the application's schema is unusable, not that the record is
      // invalid. Compare by name, because `instanceof` fails if the class is bundled twice.
      if (!(cause instanceof Error && cause.name === 'SchemaError')) throw cause;
      throw new SchemaPending(
        Promise.reject(new RelevoError('INVALID_SCHEMA', cause.message, { cause })),
      );
    }
  };
  readers.set(schema, (readers.get(schema) ?? new WeakMap()).set(writer, reader));
  return reader;
}

const importsOf = (
  { references }: SchemaDefinition,
  seen = new Set<string>(),
): SchemaSource['imports'] =>
  references.flatMap(({ name, definition }) =>
    seen.has(name)
      ? []
      : [...importsOf(definition, seen.add(name)), { name, text: definition.text }],
  );
