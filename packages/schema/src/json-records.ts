/** Converts keys and values to and from JSON, for tools that know no schema beforehand. The formats are loaded on first use. */
import { Buffer, isUtf8 } from 'node:buffer';
import {
  SCHEMA_ID_HEADERS,
  withSchemaIdPrefix,
  stripSchemaIdPrefix,
  schemaIdOf,
} from './framing.ts';
import type { RecordKeyOrValuePart, SchemaId } from './framing.ts';
import { PayloadError } from './schema.ts';
import type { PayloadWithoutSchemaId, Schema, SchemaSource, SchemaType } from './schema.ts';

const CACHED_SCHEMAS_MAX = 1_000;

type Query = ({ readonly id: number } | { readonly guid: string } | SubjectQuery) & {
  readonly topic: string;
  readonly preferredSubject?: string;
};

interface SubjectQuery {
  readonly subject: string;
  readonly version?: number;
}

/** Fetches a schema from the registry. It rejects with RESOURCE_NOT_FOUND only if the schema is certainly absent. */
export type GetSchema = (
  query: Query,
) => Promise<
  SchemaSource & { readonly id: number; readonly type: SchemaType; readonly metadata?: string }
>;

export interface RawRecord extends Readonly<Record<RecordKeyOrValuePart, Uint8Array | null>> {
  readonly topic: string;
  readonly headers: readonly (readonly [name: string, value: Uint8Array | null])[];
}

interface Writer {
  readonly id: number;
  readonly schema: Schema;
  readonly source: SchemaSource;
  readonly metadata?: string | undefined;
}

/** Splits a key or value into schema and payload, if it has an id. Throws a `PayloadError` for an unknown id. */
export type SchemaPayloadSplitter = (
  record: RawRecord,
  part: RecordKeyOrValuePart,
) => (Writer & { readonly payload: PayloadWithoutSchemaId }) | undefined;

/** A `catch` handler that turns RESOURCE_NOT_FOUND into undefined, and rethrows every other error. */
export function undefinedIfNotFound(error: unknown): undefined {
  if (!(error instanceof Error && 'code' in error && error.code === 'RESOURCE_NOT_FOUND'))
    throw error;
}

/** The schemas that records were written with. */
export class WriterSchemaCache {
  readonly #get: GetSchema;
  readonly #cache = new Map<string, Writer>();

  constructor(get: GetSchema) {
    this.#get = get;
  }

  /** Fetches the records' schemas up front, so that a registry failure is not mistaken for a bad record. */
  async load(
    records: readonly RawRecord[],
    parts: readonly RecordKeyOrValuePart[],
  ): Promise<SchemaPayloadSplitter> {
    const writers = new Map<string, Writer | undefined>();
    for (const record of records)
      for (const part of parts) {
        const id = idOf(record, part);
        if (id === undefined) continue;
        const key = keyOf(record.topic, part, id);
        if (!writers.has(key)) writers.set(key, await this.#find(record.topic, part, id));
      }
    return (record, part) => {
      const [id, data] = [idOf(record, part), record[part]];
      if (id === undefined || data === null) return undefined;
      const writer = writers.get(keyOf(record.topic, part, id));
      if (writer === undefined)
        throw new PayloadError({
          path: '',
          message: `the registry has no schema with the id ${id}`,
        });
      return {
        ...writer,
        payload: stripSchemaIdPrefix(writer.schema.type, data, headerOf(record, part)),
      };
    };
  }

  async #find(
    topic: string,
    part: RecordKeyOrValuePart,
    id: SchemaId,
  ): Promise<Writer | undefined> {
    if (typeof id === 'number' && id <= 0) return undefined;
    const name = typeof id === 'number' ? { id } : { guid: id };
    const query = { ...name, topic, preferredSubject: `${topic}-${part}` };
    const key = keyOf(topic, part, id);
    const writer =
      this.#cache.get(key) ?? (await writerOf(this.#get, query).catch(undefinedIfNotFound));
    if (this.#cache.size >= CACHED_SCHEMAS_MAX) this.#cache.clear();
    if (writer !== undefined) this.#cache.set(key, writer);
    return writer;
  }
}

/** Removes the header `__key_schema_id` or `__value_schema_id`, for a key or value that was re-encoded. */
export const withoutSchemaIdHeader = <Header extends readonly [string, unknown]>(
  headers: readonly Header[],
  part: RecordKeyOrValuePart,
): Header[] => headers.filter(([name]) => name !== SCHEMA_ID_HEADERS[part]);

/** Reads `SUBJECT@VERSION#MESSAGE`, of which each piece may be left out. */
export function parseSubjectVersionSelector(
  text: string,
): SubjectQuery & { readonly message?: string } {
  const [, subject = '', version, message] =
    /^(.*?)(?:@([1-9]\d{0,8}|latest))?(?:#([\w.]+))?$/s.exec(text) ?? [];
  return {
    subject,
    ...(version !== undefined && version !== 'latest' && { version: Number(version) }),
    ...(message !== undefined && { message }),
  };
}

/** Encodes JSON text or a plain string with a schema, and prepends the schema id. Throws a `PayloadError`. */
export type SchemaEncoder = (data: Uint8Array | string) => Uint8Array;

/** Returns an encoder for the schema that `choice` names as `SUBJECT@VERSION#MESSAGE`. */
export async function schemaEncoderFor(
  get: GetSchema,
  topic: string,
  part: RecordKeyOrValuePart,
  choice: string,
): Promise<SchemaEncoder> {
  const { message, ...query } = parseSubjectVersionSelector(choice);
  const { id, schema, metadata } = await writerOf(get, {
    ...query,
    topic,
    subject: query.subject || `${topic}-${part}`,
  });
  const { hasCanonicalKeys, encodeRecordKeyFromJson } = await import('./key-form.ts');
  const isCanonical = part === 'key' && hasCanonicalKeys(metadata);
  const encode = (json: string): Uint8Array =>
    withSchemaIdPrefix(
      id,
      isCanonical ? encodeRecordKeyFromJson(schema, json, message) : schema.fromJson(json, message),
    );
  return (data) => {
    if (typeof data !== 'string' && !isUtf8(data))
      throw new PayloadError({ path: '', message: 'it is not UTF-8 text' });
    const text = typeof data === 'string' ? data : Buffer.from(data).toString();
    try {
      return encode(text);
    } catch (error) {
      // Retry as an unquoted string, unless the text looks like malformed JSON.
      if (!(error instanceof PayloadError) || /^\s*["[{]/.test(text)) throw error;
      return encode(JSON.stringify(text));
    }
  };
}

async function writerOf(get: GetSchema, query: Query): Promise<Writer> {
  const found = await get(query);
  const { parseSchema } = await import('./formats.ts');
  const schema = parseSchema(found.type, found);
  return { id: found.id, metadata: found.metadata, schema, source: found };
}

/** The cache key includes the topic, because topics can use different registry contexts with the same ids. */
const keyOf = (topic: string, part: RecordKeyOrValuePart, id: SchemaId): string =>
  `${topic} ${part} ${id}`;

const headerOf = ({ headers }: RawRecord, part: RecordKeyOrValuePart): Uint8Array | undefined =>
  headers.findLast(([name]) => name === SCHEMA_ID_HEADERS[part])?.[1] ?? undefined;

function idOf(record: RawRecord, part: RecordKeyOrValuePart): SchemaId | undefined {
  const data = record[part];
  return data === null ? undefined : schemaIdOf(data, headerOf(record, part));
}
