/** Keeps a schema's transforms (such as zod's) from being applied again when a consumed value is produced. */
import { Buffer } from 'node:buffer';
import { SCHEMA_ID_HEADERS, stripSchemaIdPrefix, schemaIdOf } from '@relevo/schema/framing';
import type { RecordKeyOrValuePart } from '@relevo/schema/framing';
import {
  hasSeenSameTypeSchemaTransform,
  recordSchemaTransformOrigin,
  schemaTransformOriginOf,
} from '@relevo/schema/json/parse-origins';
import type { SchemaTransformOrigin } from '@relevo/schema/json/parse-origins';
import { PayloadError } from '@relevo/schema/schema';
import type { PayloadWithoutSchemaId } from '@relevo/schema/schema';
import type { RecordKeyValueAndHeaders, Topic, TopicPart } from './topic.ts';

/** A consumed key and value, each before and after its schema's transforms (such as zod's `.transform()`) ran. */
export type ValuesBeforeAndAfterTransform = {
  readonly [Part in RecordKeyOrValuePart]?: SchemaTransformOrigin | undefined;
} & {
  /** True if the application's code has returned the value to produce; false if the consumed value is just copied. */
  readonly isRemade?: boolean;
};

/** Finds out how schema transforms have changed a record's key and value. Returns undefined if they have not. */
export function appliedSchemaTransformsOf(
  topic: Topic,
  record: RecordKeyValueAndHeaders<Uint8Array | null>,
  decoded: Omit<RecordKeyValueAndHeaders, 'headers'>,
): ValuesBeforeAndAfterTransform | undefined {
  const key = partReading(topic.key, record, decoded.key);
  const value = partReading(topic.value, record, decoded.value);
  return key || value ? { key, value } : undefined;
}

function partReading(
  { name, schema }: TopicPart,
  { [name]: bytes, headers }: RecordKeyValueAndHeaders<Uint8Array | null>,
  output: unknown,
): SchemaTransformOrigin | undefined {
  if (schema?.inputOf === undefined || bytes === null) return undefined;
  if (typeof output === 'object') return schemaTransformOriginOf(output);
  const header = headers.findLast(([each]) => each === SCHEMA_ID_HEADERS[name])?.[1] ?? undefined;
  const isPlain = schemaIdOf(bytes, header) === undefined;
  const json = isPlain ? bytes : stripSchemaIdPrefix('JSON', bytes, header).bytes;
  return recordSchemaTransformOrigin(output, JSON.parse(Buffer.from(json).toString()));
}

/**
 * Returns the key or value to encode. If it was consumed through a schema transform (cents to
 * euros, say), this reverses the transform. Throws a `PayloadError`.
 */
export function undoSchemaTransform(
  part: TopicPart,
  data: unknown,
  { takes }: Topic,
  read: ValuesBeforeAndAfterTransform | undefined,
): unknown {
  const { name, schema } = part;
  const reading = read?.[name];
  if (schema?.inputOf === undefined) return data;
  const source = reading?.input;
  if (name === 'value' && takes !== undefined)
    return takes === 'input' ? data : schema.inputOf(data, { kind: takes, source });
  if (reading === undefined) return data;
  // Always reverse a key's transform. Streams rebuild keys from text, so we cannot tell by identity
  // whether this is still the consumed key.
  if (name === 'key') return schema.inputOf(data, { kind: 'read', source });
  // A number that user code returns may equal the consumed one by chance, and be in the other unit.
  const isInDoubt = typeof data !== 'object' && read?.isRemade === true && reading.keepsType;
  const isCopy = Object.is(data, reading.output) && !isInDoubt;
  return schema.inputOf(data, { kind: isCopy ? 'read' : 'derived', source });
}

const REMEDIES = {
  value: "define the topic with { takes: 'output' } to keep the value",
  key: 'write with a definition whose key has no transform to keep the key',
};

/**
 * Throws a `PayloadError` if a schema transform (cents to euros, say) may be applied twice. Once
 * this process has read converted values, nothing tells an input from a value computed from them.
 */
export function refuseDoubleTransform(
  { takes }: Topic,
  part: TopicPart,
  data: unknown,
  payload: PayloadWithoutSchemaId,
): void {
  const isDecided = part.name === 'key' ? takes === 'input' : takes !== undefined;
  if (isDecided || !hasSeenSameTypeSchemaTransform()) return;
  const conversion = part.schema?.conversionOf?.(data, payload);
  if (conversion === undefined) return;
  const message = `may come from a value that was read, which its transform would convert a second time; ${REMEDIES[part.name]}, or set { takes: 'input' } to convert it`;
  throw new PayloadError({ path: conversion.path, message });
}
