/**
 * Converts keys and values to and from JSON by their schemas. The work runs in time slices. In both
 * directions the output can be far larger than the input, so its bytes are counted as it is
 * produced.
 */
import { isUtf8 } from 'node:buffer';
import { utf8Decode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { EventLoopTimeBudget, InterruptibleWork } from '@relevo/base/event-loop-time-budget';
import {
  KEPT_WORK_LEVEL,
  METADATA_VERSION,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import type { ClusterImage } from '@relevo/controller/image';
import { versionsUsingSchema } from '@relevo/controller/schemas/lookups';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import {
  SCHEMA_ID_HEADERS,
  encodeSchemaIdPrefix,
  withSchemaIdPrefix,
  repairMissingProtobufIndexes,
  stripSchemaIdPrefix,
  schemaIdOf,
} from '@relevo/schema/framing';
import type { RecordKeyOrValuePart, SchemaId } from '@relevo/schema/framing';
import { hasCanonicalKeys, encodeRecordKeyFromJson } from '@relevo/schema/key-form';
import { PayloadError } from '@relevo/schema/schema';
import type { PayloadWithoutSchemaId } from '@relevo/schema/schema';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { MemoryReservation } from '@relevo/services/core/memory-pool';
import type { KeyAndValueSchemaIds } from '@relevo/services/relay/idempotent-sends';
import type { RecordToProduce } from '@relevo/services/relay/records';
import { allowsPlainKeys } from '@relevo/services/schemas/schema-id-check';
import type { SchemaService } from '@relevo/services/schemas/schema-service';

const PARTS = ['key', 'value'] as const;
/** Time limit for decoding a response's records. It is short, so that share group locks do not expire meanwhile. */
const PAGE_MS = 500;
const PAGE_JSON_BYTES = 4 * 1024 * 1024;
/**
 * The most parsed schemas that are cached while one page of records is decoded, counted separately
 * for keys and values. Without a limit, one page could hold every schema of the registry.
 */
const WRITERS_MAX = 32;
const ENCODED_BYTES_MAX = 32 * 1024 * 1024;

type ByPart<Value> = { [Part in RecordKeyOrValuePart]?: Value | undefined };
type Writer = Awaited<ReturnType<SchemaService['parsed']>>;

/** A key or value, decoded by its schema. It has either `json` and `schema`, or `error`. */
export interface DecodedKeyOrValue {
  readonly json?: string;
  readonly schema?: Pick<Writer, 'id' | 'subject' | 'version'> & {
    readonly type: string;
    readonly name: string | undefined;
  };
  readonly error?: string;
}

export interface SchemaDecodedRecord extends ConsumedRecord {
  /** The decoded key and value. Each is absent if it names no schema. */
  readonly decoded?: ByPart<DecodedKeyOrValue>;
}

export interface RecordDecodeOptions {
  readonly topic: string;
  /** Whether to decode the records by their schemas. By default they are left as they are. */
  readonly decode?: boolean;
  /** The memory reservation to which the size of the decoded JSON is added. */
  readonly reservation?: MemoryReservation;
  /** Time limit for the work of decoding. Waits for schemas do not count. */
  readonly budgetMs?: number;
}

export interface RecordBeforeSchemaEncoding extends RecordToProduce {
  /**
   * Set for a key or value that the client sent as a string or as raw bytes, instead of as a JSON
   * value. Raw bytes are not encoded with a schema.
   */
  readonly forms?: ByPart<'string' | 'bytes'> | undefined;
}

interface Encoding {
  readonly topic: string;
  readonly ids: KeyAndValueSchemaIds;
  readonly messages: ByPart<string>;
  /** Undefined means that the client has not chosen. */
  readonly schemaIdIn: 'payload' | 'header' | undefined;
  readonly reservation: MemoryReservation;
}

interface PageState {
  readonly records: SchemaDecodedRecord[];
  /**
   * The writer schemas that were looked up, by id. If a schema is not available to the caller, its
   * entry is an error message.
   */
  readonly writers: Record<RecordKeyOrValuePart, Map<SchemaId, Writer | string>>;
  /**
   * Whether this broker's metadata is known to be newer than the records being decoded. A schema id
   * that it lacks then does not exist, and the controller need not be asked. That saves many calls
   * when arbitrary binary data happens to look like schema ids.
   */
  isCurrent: boolean;
  bytes: number;
  workMs: number;
}

export interface SchemaRecordCodecDeps extends Pick<InjectableIoPorts, 'clock'> {
  readonly access: AccessControl;
  readonly image: () => ClusterImage;
  readonly threadBudget: EventLoopTimeBudget;
  readonly schemas: SchemaService;
  readonly fetchBudget: FetchMemoryBudget;
}

export class SchemaRecordCodec {
  readonly #deps: SchemaRecordCodecDeps;

  constructor(deps: SchemaRecordCodecDeps) {
    this.#deps = deps;
  }

  /**
   * Decodes records to JSON by their schemas. At a time or size limit it returns only the first
   * records, at least one, and the caller must deliver the rest later. Rejects with a retriable
   * error if a schema cannot be looked up right now.
   */
  async decode(
    caller: Caller,
    records: readonly ConsumedRecord[],
    options: RecordDecodeOptions,
  ): Promise<readonly SchemaDecodedRecord[]> {
    if (!options.decode) return records;
    const { clock, threadBudget } = this.#deps;
    const endMs = clock.monotonicMs() + PAGE_MS;
    const page: PageState = {
      records: [],
      writers: { key: new Map(), value: new Map() },
      isCurrent: false,
      bytes: 0,
      workMs: 0,
    };
    for (;;) {
      const missing = await threadBudget.run(
        caller,
        'record conversion',
        this.#fill(page, records, options),
      );
      if (missing === undefined || (page.records.length > 0 && clock.monotonicMs() >= endMs))
        return page.records;
      const [part, id] = missing;
      const writer = await this.#writerSchema(caller, id, options.topic, part).catch(
        (error: unknown) => {
          if (!(error instanceof ApiError) || error.retriable) throw error;
          page.isCurrent ||= error.code === 'RESOURCE_NOT_FOUND';
          return error.message;
        },
      );
      if (page.writers[part].size === WRITERS_MAX) page.writers[part].clear();
      page.writers[part].set(id, writer);
    }
  }

  /**
   * Encodes the keys and values that `options.ids` has a schema for. Rejects with INVALID_RECORD if
   * one does not fit its schema.
   */
  async encode(
    caller: Caller,
    records: readonly RecordBeforeSchemaEncoding[],
    options: Encoding,
  ): Promise<RecordToProduce[]> {
    this.#deps.access.check(caller, 'produce', 'topic', options.topic);
    if (options.schemaIdIn === undefined) this.#checkKeysTakeIds(records, options);
    options.reservation.release();
    const encoded = [...records];
    for (const part of PARTS) {
      const id = options.ids[part];
      if (id === undefined) continue;
      const writer = await this.#writerSchema(caller, id, options.topic, part);
      await this.#deps.threadBudget.run(
        caller,
        'record conversion',
        this.#encodeInPlace(encoded, part, writer, options),
      );
    }
    return encoded;
  }

  /** Throws if the topic's keys may lack an id in front, because the same key with one reaches another partition. */
  #checkKeysTakeIds(
    records: readonly RecordBeforeSchemaEncoding[],
    { topic, ids }: Encoding,
  ): void {
    const { features, topicsByName } = this.#deps.image();
    // Clients can name their choice only once all brokers know the parameter.
    if (finalizedFeatureLevel(features, METADATA_VERSION) < KEPT_WORK_LEVEL) return;
    const found = topicsByName.get(topic);
    if (ids.key === undefined || found === undefined || !allowsPlainKeys(found)) return;
    if (records.some(({ key, forms }) => key !== undefined && forms?.key !== 'bytes'))
      throw new ApiError(
        'INVALID_REQUEST',
        `nothing was written: "${topic}" sets schema.id.required=false, so it is not known where its keys have their schema id, which decides their partition: add schemaIdIn=header, or schemaIdIn=payload if they begin with it`,
      );
  }

  /**
   * Decodes records and appends them to `page`. If a record needs a schema that is not loaded yet,
   * it stops and returns that schema's id. Returns undefined when the page is complete.
   */
  *#fill(
    page: PageState,
    records: readonly ConsumedRecord[],
    { reservation, budgetMs = PAGE_MS }: RecordDecodeOptions,
  ): InterruptibleWork<[RecordKeyOrValuePart, SchemaId] | undefined> {
    const { clock, image, fetchBudget } = this.#deps;
    for (const record of records.slice(page.records.length)) {
      const startMs = clock.monotonicMs();
      const decoded: ByPart<DecodedKeyOrValue> = {};
      for (const part of PARTS) {
        const data = record[part];
        const header = record.headers.findLast(({ key }) => key === SCHEMA_ID_HEADERS[part])?.value;
        const id = data && schemaIdOf(data, header);
        // Skip data without a schema id. No schema has the id 0, but the leading zero bytes of a
        // small binary integer look like it.
        if (data === undefined || id === undefined || id === 0) continue;
        const writer = page.writers[part].get(id);
        if (
          writer === undefined &&
          (!page.isCurrent || versionsUsingSchema(image(), id).length > 0)
        )
          return [part, id];
        decoded[part] =
          typeof writer === 'object'
            ? toJson(writer, data, header)
            : { error: writer ?? `Schema ${id} not found` };
      }
      const bytes = decodedRecordJsonBytes({ decoded });
      page.bytes += bytes;
      if (
        page.records.length > 0 &&
        page.bytes > Math.min(PAGE_JSON_BYTES, fetchBudget.responses.readBytes)
      )
        break;
      if (reservation !== undefined) this.#reserveMemory(reservation, bytes, page.bytes);
      page.records.push({ ...record, decoded });
      page.workMs += clock.monotonicMs() - startMs;
      if (page.workMs >= budgetMs) break;
      yield;
    }
    return undefined;
  }

  *#encodeInPlace(
    records: RecordBeforeSchemaEncoding[],
    part: RecordKeyOrValuePart,
    writer: Writer,
    { messages, schemaIdIn, reservation }: Encoding,
  ): InterruptibleWork<void> {
    const { schema } = writer;
    const isCanonical = part === 'key' && hasCanonicalKeys(writer.metadata);
    const encode = (json: string): PayloadWithoutSchemaId =>
      isCanonical
        ? encodeRecordKeyFromJson(schema, json, messages.key)
        : schema.fromJson(json, messages[part]);
    for (const [at, record] of records.entries()) {
      const [json, form] = [record[part], record.forms?.[part]];
      if (json === undefined || form === 'bytes') continue;
      const payload = fromJson(encode, json, form === 'string');
      if (payload instanceof PayloadError)
        throw new ApiError(
          'INVALID_RECORD',
          `nothing was written: records.${at}: the ${part} ${mismatch(writer, payload)}`,
        );
      const bytes = reservation.bytes + payload.bytes.length;
      if (bytes > ENCODED_BYTES_MAX)
        throw new ApiError(
          'MESSAGE_TOO_LARGE',
          `nothing was written: the encoded records have more than ${ENCODED_BYTES_MAX} bytes: send fewer at a time`,
        );
      this.#reserveMemory(reservation, payload.bytes.length, bytes);
      // Remove any schema id header, which readers would prefer to the id in the encoded data.
      const headers = record.headers?.filter(({ key }) => key !== SCHEMA_ID_HEADERS[part]) ?? [];
      if (schemaIdIn === 'header') {
        const value = encodeSchemaIdPrefix(writer.guid, payload.message);
        headers.push({ key: SCHEMA_ID_HEADERS[part], value });
      }
      const data = schemaIdIn === 'header' ? payload.bytes : withSchemaIdPrefix(writer.id, payload);
      records[at] = { ...record, headers, [part]: data };
      yield;
    }
  }

  /**
   * Returns the parsed schema with this id, with its subject and version. If the schema is
   * registered under several subjects, `TOPIC-key` or `TOPIC-value` is preferred.
   */
  async #writerSchema(
    caller: Caller,
    id: SchemaId,
    topic: string,
    part: RecordKeyOrValuePart,
  ): Promise<Writer> {
    const subject = `${topic}-${part}`;
    const writer = await this.#deps.schemas.parsed(caller, id, {
      topic,
      preferredSubject: subject,
    });
    return {
      ...writer,
      ...versionsUsingSchema(this.#deps.image(), writer.id).findLast(
        (use) => use.subject === writer.context + subject,
      ),
    };
  }

  /**
   * Reserves `addedBytes` more memory for encoded or decoded records. This always succeeds while
   * the request's `totalBytes` is within the size of one fetch. Beyond that, it throws THROTTLED if
   * memory is full.
   */
  #reserveMemory(reservation: MemoryReservation, addedBytes: number, totalBytes: number): void {
    if (totalBytes <= this.#deps.fetchBudget.responses.readBytes)
      reservation.set(reservation.bytes + addedBytes);
    else if (!reservation.trySet(reservation.bytes + addedBytes))
      throw new ApiError(
        'THROTTLED',
        'this broker has no memory to convert such large records now: try again later',
      );
  }
}

/** Estimates the bytes that a record's decoded JSON and schema names add to a response. */
export function decodedRecordJsonBytes({ decoded }: Pick<SchemaDecodedRecord, 'decoded'>): number {
  let bytes = 0;
  for (const part of PARTS) {
    const { json, error, schema } = decoded?.[part] ?? {};
    bytes +=
      (json ?? error ?? '').length + (schema?.subject.length ?? 0) + (schema?.name?.length ?? 0);
  }
  return bytes;
}

/** Unquotes a JSON string, so that it is shown and searched as plain text. Other JSON is returned unchanged. */
export const unquoteJsonString = (json: string): string =>
  json.startsWith('"') ? String(JSON.parse(json)) : json;

const mismatch = ({ subject, version }: Writer, { message }: PayloadError): string =>
  `does not fit version ${version} of "${subject}": ${message}`;

function toJson(
  writer: Writer,
  data: Uint8Array,
  header: Uint8Array | undefined,
): DecodedKeyOrValue {
  const { id, subject, version, schema } = writer;
  try {
    const { type } = schema;
    const payload = repairMissingProtobufIndexes(stripSchemaIdPrefix(type, data, header), schema);
    const json = schema.toJson(payload).trim();
    return {
      json,
      schema: { id, type, subject, version, name: schema.recordName(payload.message) },
    };
  } catch (error) {
    if (!(error instanceof PayloadError)) throw error;
    return { error: `it ${mismatch(writer, error)}` };
  }
}

/**
 * Encodes JSON or a string with the schema. If the schema rejects a string, the string is tried
 * again as JSON text. That lets clients write back what they have read: decoded keys are returned
 * as JSON text, and so are values with `values=text`.
 */
function fromJson(
  encode: (json: string) => PayloadWithoutSchemaId,
  data: Uint8Array,
  isString: boolean,
): PayloadWithoutSchemaId | PayloadError {
  if (!isUtf8(data)) return new PayloadError({ path: '', message: 'it is not UTF-8 text' });
  const text = utf8Decode(data);
  try {
    return encode(isString ? JSON.stringify(text) : text);
  } catch (error) {
    if (!(error instanceof PayloadError)) throw error;
    const mayBeJson = isString && /^\s*([[{]|(-?\d[\d.eE+-]*|true|false|null)\s*$)/.test(text);
    return mayBeJson ? fromJson(encode, data, false) : error;
  }
}
