/**
 * Implements the settings `decode` and `encode`, which convert between registry schemas and JSON.
 * Schemas are fetched before records are converted, so that a registry failure restarts the task
 * instead of being handled as a bad record by `onError`.
 */
import type { Admin } from '@relevo/client';
import type { RecordKeyOrValuePart } from '@relevo/schema/framing';
import {
  WriterSchemaCache,
  schemaEncoderFor,
  undefinedIfNotFound,
  withoutSchemaIdHeader,
} from '@relevo/schema/json-records';
import type { SchemaEncoder } from '@relevo/schema/json-records';
import { PayloadError } from '@relevo/schema/schema';
import type { SinkRecord, SourceRecord } from '../connector.ts';
import { FatalError, RefusedError } from '../errors.ts';
import type { Pipeline, SourcePipeline } from '../pipeline/pipeline.ts';
import { bufferOf } from '../values.ts';

const PARTS = ['key', 'value'] as const;
const WRITERS = new WeakMap<Admin, WriterSchemaCache>();

/** Fetches the schemas that these records use, and returns a function that decodes any one of them to JSON. */
export async function loadSchemaDecoderFor(
  admin: Admin,
  pipeline: Pipeline,
  records: readonly SinkRecord[],
): Promise<(record: SinkRecord) => SinkRecord | RefusedError> {
  const parts = PARTS.filter((part) =>
    pipeline.direction === 'sink'
      ? pipeline.decode?.includes(part)
      : pipeline.encode?.[part] !== undefined,
  );
  if (parts.length === 0) return (record) => record;
  const writers = WRITERS.get(admin) ?? new WriterSchemaCache((query) => admin.schemas.get(query));
  WRITERS.set(admin, writers);
  const unframe = await writers.load(records, parts);
  return ({ topic, partition, offset, timestamp, key, value, headers }) => {
    const record = { topic, partition, offset, timestamp, key, value, headers };
    for (const part of parts) {
      try {
        const found = unframe(record, part);
        if (found === undefined) continue;
        const json = found.schema.toJson(found.payload, { asRow: true });
        record[part] = bufferOf(json.startsWith('"') ? String(JSON.parse(json)) : json);
        record.headers = withoutSchemaIdHeader(record.headers, part);
      } catch (error) {
        return refusal(`its ${part} cannot be decoded`, error);
      }
    }
    return record;
  };
}

/** Decodes schema-encoded records to JSON. A record that cannot be decoded is returned unchanged. */
export async function decodeSchemaRecordsIfPossible(
  admin: Admin,
  pipeline: Pipeline,
  records: readonly SinkRecord[],
): Promise<SinkRecord[]> {
  const decode = await loadSchemaDecoderFor(admin, pipeline, records);
  return records.map((record) => {
    const decoded = decode(record);
    return decoded instanceof RefusedError ? record : decoded;
  });
}

type Encodable = Required<Pick<SourceRecord, 'topic' | 'key' | 'value' | 'headers'>>;
type Encoders = readonly (readonly [RecordKeyOrValuePart, SchemaEncoder])[];

export class SourceRecordSchemaEncoder {
  readonly #pipeline: SourcePipeline;
  readonly #admin: Admin;
  readonly #topics = new Map<string, { readonly encoders: Encoders; readonly batch: object }>();

  constructor(pipeline: SourcePipeline, admin: Admin) {
    this.#pipeline = pipeline;
    this.#admin = admin;
  }

  /**
   * Encodes a record with its topic's cached schemas. Returns undefined if the caller must `load`
   * them first: none are cached, or the record does not fit and they were cached before this batch.
   */
  cached<Given extends Encodable>(record: Given, batch: object): Given | RefusedError | undefined {
    if (this.#pipeline.encode === undefined) return record;
    const known = this.#topics.get(record.topic);
    const result = known && encoded(record, known.encoders);
    return result instanceof RefusedError && known?.batch !== batch ? undefined : result;
  }

  async load<Given extends Encodable>(record: Given, batch: object): Promise<Given | RefusedError> {
    const { topic } = record;
    const encoders: Encoders[number][] = [];
    for (const part of PARTS) {
      const choice = this.#pipeline.encode?.[part];
      if (choice === undefined) continue;
      const encode = await schemaEncoderFor(
        (query) => this.#admin.schemas.get(query),
        topic,
        part,
        choice,
      ).catch(undefinedIfNotFound);
      if (encode === undefined)
        throw new FatalError(
          `the schema "${choice || `${topic}-${part}`}" for the ${part}s of "${topic}" does not exist; add it with "relevo schema register SCHEMA_FILE --subject SUBJECT"`,
        );
      encoders.push([part, encode]);
    }
    this.#topics.set(topic, { encoders, batch });
    return encoded(record, encoders);
  }
}

function encoded<Given extends Encodable>(given: Given, encoders: Encoders): Given | RefusedError {
  let record = given;
  for (const [part, encode] of encoders) {
    const data = record[part];
    try {
      if (data !== null)
        record = {
          ...record,
          [part]: encode(data),
          headers: withoutSchemaIdHeader(record.headers, part),
        };
    } catch (error) {
      return refusal(`its ${part} does not fit the schema`, error);
    }
  }
  return record;
}

function refusal(what: string, error: unknown): RefusedError {
  if (error instanceof PayloadError) return new RefusedError(`${what}: ${error.message}`);
  throw error;
}
