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
import type { PayloadWithoutSchemaId } from '@relevo/schema/schema';
import type { RecordKeyValueAndHeaders, Topic, TopicPart } from './topic.ts';
import { schemaWarnerOf } from './warnings.ts';

/** A consumed key and value, each before and after its schema's transforms (such as zod's `.transform()`) ran. */
export type ValuesBeforeAndAfterTransform = {
  readonly [Part in RecordKeyOrValuePart]?: SchemaTransformOrigin | undefined;
} & {
  /** True if the application's code has returned the value to produce; false if the consumed value is just copied. */
  readonly isRemade?: boolean;
  /** Whether user code sets the output field at `path` to the same value whatever the input record is. */
  readonly isConstant?: (value: unknown, path: readonly (string | number)[]) => boolean;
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
  { name: topic, takes }: Topic,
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
  const isConstant = (path: readonly (string | number)[]): boolean =>
    read?.isConstant?.(data, path) === true;
  const isEqual = Object.is(data, reading.output);
  const isInDoubt =
    isEqual && typeof data !== 'object' && read?.isRemade === true && !takesBareCopies.has(part);
  if (isInDoubt && isConstant([])) return data;
  const input = schema.inputOf(data, { kind: isEqual ? 'read' : 'derived', source, isConstant });
  if (isInDoubt) {
    takesBareCopies.add(part);
    if (reading.keepsType && input !== data)
      schemaWarnerOf(topic, name)({ path: '', message: BARE_COPY });
  }
  return input;
}

/** The warning for a produced number or string that equals the consumed one, and is thus assumed to be a copy. */
const BARE_COPY =
  "equals the value that was read, so it counts as a copy, and is not converted again; if it is a new value, define the topic with { takes: 'input' }, and otherwise with { takes: 'output' }";

/**
 * The value schemas for which user code is known to copy a consumed primitive to its output, rather
 * than return an equal constant. It is cached, because finding out runs that code a second time.
 */
const takesBareCopies = new WeakSet<TopicPart>();

const warned = new WeakSet<TopicPart>();

/** Warns if a schema transform (cents to euros, say) may be applied twice, because a consumed value is produced. */
export function warnOfDoubleTransform(
  { name, takes }: Topic,
  part: TopicPart,
  data: unknown,
  payload: PayloadWithoutSchemaId,
): void {
  const isDecided = part.name === 'key' ? takes === 'input' : takes !== undefined;
  if (isDecided || !hasSeenSameTypeSchemaTransform() || warned.has(part)) return;
  const conversion = part.schema?.conversionOf?.(data, payload);
  if (conversion === undefined) return;
  warned.add(part);
  const remedy =
    part.name === 'key' ? 'undo the transform first' : "define the topic with { takes: 'output' }";
  const message = `its transform will convert it; if it comes from a value that was read, that is the second time, so ${remedy}; otherwise set { takes: 'input' }`;
  schemaWarnerOf(name, part.name)({ path: conversion.path, message });
}
