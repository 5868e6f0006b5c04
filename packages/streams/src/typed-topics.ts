/** Decodes and encodes the records of topics that were declared with `defineTopic`. */
import { Buffer } from 'node:buffer';
import { createHash } from 'node:crypto';
import { errorMessageOf } from '@relevo/base/errors';
import { RelevoError, defineTopic, serializers } from '@relevo/client';
import type { Topic } from '@relevo/client';
import {
  encodeRecordWithPlaceholderSchemaIds,
  isTopicDefinition,
  recordSchemaTransformOrigin,
  keyOrValueDecoder,
  appliedSchemaTransformsOf,
} from '@relevo/client/internal';
import type { ValuesBeforeAndAfterTransform, SchemaRegistryClient } from '@relevo/client/internal';
import type { StateStoreCodec } from './codec.ts';
import { StateStoreCodecError, rememberSourceBytes, rememberClassInstanceBytes } from './codec.ts';
import type { DeserializedFields, RecordBytes } from './deserialization.ts';
import { serializeOutput } from './output-format.ts';
import { decodeUtf8Key } from './record-text.ts';
import { decodeStoredValue, encodeStoredValue, recordKeyToText } from './values.ts';

export const topicNameOf = (topic: string | Topic): string =>
  isTopicDefinition(topic) ? topic.name : topic;

/** Whether the topic's keys are plain strings. Only then does hashing a key's text give its partition. */
export const hasTextKeys = ({ key }: Topic): boolean => key.serializer === serializers.string;

/** Decodes a record's key and value. Throws if they are invalid, or `SchemaPending` while a schema is being fetched. */
export function decodeRecordKeyAndValue(
  topic: Topic,
  record: RecordBytes,
  registry: SchemaRegistryClient | undefined,
): DeserializedFields {
  const key =
    record.key &&
    (hasTextKeys(topic)
      ? decodeUtf8Key(record.key)
      : keyOrValueDecoder(topic.key, record, registry, topic.name)());
  const value =
    record.value && (keyOrValueDecoder(topic.value, record, registry, topic.name)() ?? null);
  if (topic.value.serializer && record.value) rememberClassInstanceBytes(value, record.value);
  if (topic.value.schema?.schemaType === 'JSON' && record.value)
    rememberSourceBytes(value, record.value);
  return {
    key: textOfKey(key),
    value,
    read: appliedSchemaTransformsOf(topic, record, { key, value }),
  };
}

const textOfKey = (key: unknown): string | null =>
  recordKeyToText(typeof key === 'object' && key !== null ? serializeOutput(key) : key);

/**
 * Prevents a key from being transformed twice, by the input topic's schema and again by the output
 * topic's. After a store or a repartition topic, the original key is no longer known, so this
 * computes it by reversing the transform. Throws if that is impossible.
 */
export function withKeyMarkedAsTransformed(
  event: DeserializedFields,
  key: unknown,
  { name, key: { schema } }: Topic,
  sources: readonly (Topic | undefined)[],
): ValuesBeforeAndAfterTransform | undefined {
  const { read } = event;
  if (read?.key || !sources.every((source) => source?.key.schema)) return read;
  const conversion = schema?.conversionOf?.(key);
  if (!conversion || textOfKey(key) !== event.key) return read;
  if (
    sources.some((source) => source?.key.schema?.conversionOf?.(key)?.output !== conversion.output)
  )
    return read;
  try {
    return {
      ...read,
      key: recordSchemaTransformOrigin(key, schema?.inputOf?.(key, { kind: 'output' })),
    };
  } catch (cause) {
    const field = conversion.path && `${conversion.path} in `;
    const message = `${field}the key for topic "${name}" would be converted a second time; use a codec such as z.codec() in place of its transform, or undo the transform in the option key of to, and define the topic with { takes: 'input' }`;
    throw new RelevoError('SERIALIZATION_FAILED', message, { cause });
  }
}

/**
 * Returns the serializer for a typed topic's values in state stores. Stored values must stay
 * readable after a schema change, without the registry. JSON and Protobuf are stored as bytes. Avro
 * bytes are unreadable without their original schema, so Avro values are stored decoded.
 */
export function typedTopicStateStoreCodec({
  name,
  value: { schema, serializer },
}: Topic): StateStoreCodec {
  if (schema === undefined) return serializer && { kind: 'source', serializer };
  const topic = defineTopic(name, { value: schema });
  const write = (value: unknown): Buffer =>
    Buffer.from(
      encodeRecordWithPlaceholderSchemaIds(topic, { key: null, value, headers: [] }).value ?? '',
    );
  const read = (bytesOf: () => Buffer): unknown => {
    try {
      return decodeRecordKeyAndValue(
        topic,
        { offset: 0, key: null, value: bytesOf(), headers: [] },
        undefined,
      ).value;
    } catch (cause) {
      const message = `a stored value of topic "${name}" does not fit its definition (${errorMessageOf(cause)}); undo that change, or use relevo streams reset`;
      throw new StateStoreCodecError(message, { cause });
    }
  };
  if (schema.schemaType !== 'AVRO') {
    const asBytes = { serialize: write, deserialize: (bytes: Buffer) => read(() => bytes) };
    return schema.schemaType === 'JSON'
      ? { kind: 'source', serializer: asBytes, topic }
      : { kind: 'storedAs', serializer: asBytes };
  }
  const version = createHash('sha256')
    .update(JSON.stringify(schema.definition))
    .digest('base64')
    .slice(0, 8);
  const deserialize = (bytes: Buffer): unknown => {
    const text = String(bytes);
    const value = decodeStoredValue(text.slice(version.length));
    return text.startsWith(version) ? value : read(() => write(value));
  };
  return {
    kind: 'storedAs',
    serializer: { serialize: (value) => version + encodeStoredValue(value), deserialize },
  };
}
