/** Canonical key encoding, which gives equal keys equal bytes. The registry says whether a topic uses it. */
import { Buffer } from 'node:buffer';
import type { RecordFieldInput } from '@relevo/record/batch-builder';
import { withSchemaIdPrefix } from '@relevo/schema/framing';
import {
  CANONICAL_KEYS_METADATA,
  hasCanonicalKeys,
  jsonKeyCanonicalizer,
  schemaTextWithAllReferences,
  withSortedMaps,
} from '@relevo/schema/key-form';
import type { PayloadWithoutSchemaId, SchemaSource } from '@relevo/schema/schema';
import type { TypedSchema } from '@relevo/schema/typed-schema';
import { undefinedIfNotFound } from './schemas-admin.ts';
import type { SchemaQuery, SchemasAdmin } from './schemas-admin.ts';
import type { Topic } from './topic.ts';

export interface KeyedRecordInput {
  key: RecordFieldInput;
  /** The key, encoded with its properties in a fixed order. It replaces `key` if the topic uses canonical keys. */
  canonicalKey?: PayloadWithoutSchemaId | undefined;
}

type AnySchema = TypedSchema<never, unknown>;

const SCALARS: readonly unknown[] = ['string', 'number', 'integer', 'boolean'];
const known = new WeakMap<object, boolean>();

/** Whether equal keys of this schema can encode differently, because of the order of properties or map entries. */
export function hasAmbiguousKeyEncoding(
  schema: Pick<AnySchema, 'schemaType' | 'definition' | 'hasMaps'>,
): boolean {
  if (schema.schemaType !== 'JSON') return schema.hasMaps === true;
  if (!known.has(schema))
    known.set(schema, !SCALARS.includes(JSON.parse(schema.definition.text.trim()).type));
  return known.get(schema) === true;
}

/**
 * Returns the registry metadata for a topic's first key schema. It enables canonical encoding
 * (equal keys get equal bytes), unless that could move existing keys to other partitions.
 */
export async function firstKeySchemaMetadata(
  schemas: Pick<SchemasAdmin, 'get'>,
  query: SchemaQuery & { readonly subject: string },
  { keyForm, schemaIdIn }: { readonly keyForm?: unknown; readonly schemaIdIn?: unknown },
  isEmpty: () => boolean | Promise<boolean>,
): Promise<string> {
  if (keyForm !== undefined) return keyForm === 'canonical' ? CANONICAL_KEYS_METADATA : '';
  const deleted = await undefinedIfNotFound(schemas.get({ ...query, deleted: true }));
  if (deleted !== undefined) return deleted.metadata;
  // With the schema id in a header, keys keep the bytes that they had before the topic got a
  // schema. Reordering their properties would change their partitions, so do it only for an empty
  // topic.
  return schemaIdIn === 'payload' || (await isEmpty()) ? CANONICAL_KEYS_METADATA : '';
}

export function canonicalKeyOf(schema: AnySchema, key: never): PayloadWithoutSchemaId | undefined {
  if (!hasAmbiguousKeyEncoding(schema)) return undefined;
  return schema.encode(schema.hasMaps ? withSortedMaps(key) : key);
}

/** Returns a function that puts a key's properties in canonical order, if the registered key schema asks for that. */
export function keyCanonicalizerOf(
  { schemaIdIn, keyForm }: Topic,
  registered: SchemaSource & { readonly type: string; readonly metadata: string },
  warn?: () => void,
): (record: KeyedRecordInput) => void {
  const isCanonical = hasCanonicalKeys(registered.metadata);
  const ordered = registered.type === 'JSON' ? jsonKeyCanonicalizer(registered) : undefined;
  let mayWarn = keyForm !== 'as-sent';
  return (record) => {
    const { canonicalKey } = record;
    if (canonicalKey === undefined || !(isCanonical || mayWarn)) return;
    record.canonicalKey = undefined;
    const payload = ordered?.(canonicalKey) ?? canonicalKey;
    const bytes = schemaIdIn === 'payload' ? withSchemaIdPrefix(0, payload) : payload.bytes;
    if (isCanonical) record.key = bytes;
    else if (!Buffer.from(record.key ?? '').equals(bytes)) {
      mayWarn = false;
      warn?.();
    }
  };
}

/** Encodes the key as a new topic would, with properties in a fixed order. For tests without a schema registry. */
export function withCanonicalKey<Encoded extends KeyedRecordInput & { readonly definition: Topic }>(
  record: Encoded,
): Encoded {
  const { definition: topic, canonicalKey } = record;
  if (!topic.key.schema || !canonicalKey || topic.keyForm === 'as-sent') return record;
  const { schemaType: type, definition } = topic.key.schema;
  keyCanonicalizerOf(topic, {
    ...schemaTextWithAllReferences(definition),
    type,
    metadata: CANONICAL_KEYS_METADATA,
  })(record);
  return record;
}
