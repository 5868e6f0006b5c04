/** What one client knows of the registry: the ids of its own schemas, and the schemas that records were written with. */
import { assert } from '@relevo/base/assert';
import { schemaContextOfSubject, qualifiedSubject } from '@relevo/domain/schema-contexts';
import type { RecordFieldInput } from '@relevo/record/batch-builder';
import { SCHEMA_ID_HEADERS, encodeSchemaIdPrefix } from '@relevo/schema/framing';
import type { SchemaId } from '@relevo/schema/framing';
import type { SchemaType } from '@relevo/schema/schema';
import type { SchemaDefinition } from '@relevo/schema/typed-schema';
import { RelevoError } from '@relevo/client-connection/errors';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import { AdminRpcCaller } from '../admin-rpc-caller.ts';
import type { AdminCallOptions } from '../admin-options.ts';
import type { OffsetLookupDeps } from '../offset-lookup.ts';
import { checkKeysStayPut } from './first-key-schema.ts';
import { firstKeySchemaMetadata, hasAmbiguousKeyEncoding, keyCanonicalizerOf } from './keys.ts';
import type { KeyedRecordInput } from './keys.ts';
import { SchemasAdmin, undefinedIfNotFound } from './schemas-admin.ts';
import type { RegisteredSchema, SchemaQuery, SubjectVersion } from './schemas-admin.ts';
import type { RecordKeyValueAndHeaders, Topic, TopicPart } from './topic.ts';

export type SchemaRegistryClientDeps = OffsetLookupDeps;

/** The timeout of one request to the schema registry. */
const ATTEMPT = { timeoutMs: 20_000 };
const WRITERS_MAX = 1_000;
/** How long an unknown schema id is cached as missing. It is short, because the schema may be imported later. */
const UNKNOWN_ID_MS = 5_000;
const AS_SENT =
  "the topic has its keys as they are sent, so write their properties in one order everywhere; { keyForm: 'as-sent' } turns this warning off";

/** Thrown if a record's schema is still loading or unusable. The record may be valid, so it must not be skipped. */
export class SchemaPending extends Error {
  override readonly name = 'SchemaPending';
  /** Resolves when decoding can be retried. Rejects on a permanent error, such as a denied read of the schema. */
  readonly loading: Promise<void>;

  constructor(loading: Promise<void>) {
    super('the schema is not available');
    this.loading = loading;
  }
}

/** Tests the error's name and not its class, because streams can run on a client from another bundle. */
export const isSchemaPending = (error: unknown): error is SchemaPending =>
  error instanceof Error && error.name === 'SchemaPending';

const registries = new WeakMap<ClientMetadataManager, SchemaRegistryClient>();

export function schemaRegistryOf(deps: SchemaRegistryClientDeps): SchemaRegistryClient {
  const { ports, metadata, connections } = deps;
  const registry =
    registries.get(metadata) ?? new SchemaRegistryClient({ ports, metadata, connections });
  registries.set(metadata, registry);
  return registry;
}

export class SchemaRegistryClient {
  readonly #deps: SchemaRegistryClientDeps;
  readonly #admin: SchemasAdmin;
  readonly #loading = new Map<string, SchemaPending>();
  #cache = new SchemaCache('');

  constructor(deps: SchemaRegistryClientDeps) {
    this.#deps = deps;
    this.#admin = new SchemasAdmin(new AdminRpcCaller(deps));
  }

  /** Fills the schema ids into an encoded record. Returns false if they are not known yet; call `register` then. */
  writeIds(
    record: RecordKeyValueAndHeaders<RecordFieldInput> & KeyedRecordInput,
    topic: Topic,
  ): boolean {
    if (record.canonicalKey !== undefined) this.#currentCache().keyForms.get(topic)?.(record);
    return this.#writeId(record, topic, topic.key) && this.#writeId(record, topic, topic.value);
  }

  /** Finds the ids of a topic's schemas, and registers them if the definition allows that. */
  async register(
    topic: Topic,
    options: AdminCallOptions = ATTEMPT,
    { isEmpty = false }: { readonly isEmpty?: boolean } = {},
  ): Promise<void> {
    const call = { ...options, topic: topic.name };
    const { ids, keyForms } = this.#currentCache();
    for (const part of [topic.key, topic.value]) {
      const { schema, subject } = part;
      if (schema === undefined) continue;
      const isFixed =
        topic.register &&
        part === topic.key &&
        (await undefinedIfNotFound(this.#admin.get({ subject, ...call }))) !== undefined;
      const method = topic.register && !isFixed ? 'register' : 'lookUp';
      if (part === topic.key && method === 'register' && !isEmpty)
        await checkKeysStayPut(this.#deps, this.#admin, topic, options);
      const hasForms = part === topic.key && hasAmbiguousKeyEncoding(schema);
      const metadata =
        hasForms && method === 'register'
          ? await firstKeySchemaMetadata(this.#admin, { subject, ...call }, topic, () => isEmpty)
          : '';
      const finding = this.#finder(method, schema.schemaType, call)(
        subject,
        schema.definition,
        metadata,
      );
      const found = await (isFixed ? undefinedIfNotFound(finding) : finding);
      if (found === undefined) {
        const message = `subject "${subject}" has another schema; a new version changes the bytes of the keys, and so their partitions and what compaction keeps; if you want that, add it with "relevo schema register"`;
        throw new RelevoError('INCOMPATIBLE_SCHEMA', message);
      }
      if (hasForms) {
        const registered = await this.#admin.get({
          id: found.id,
          preferredSubject: subject,
          ...call,
        });
        const warn = (): void => this.#deps.ports.logger.warn(AS_SENT, { topic: topic.name });
        keyForms.set(topic, keyCanonicalizerOf(topic, registered, warn));
      }
      ids.set(
        part,
        encodeSchemaIdPrefix(topic.schemaIdIn === 'header' ? found.guid : found.id, []),
      );
    }
  }

  /** Returns the schema with this id, or undefined if there is none. Throws `SchemaPending` while it is loading. */
  writerSchema(
    id: SchemaId,
    topic: string,
    preferredSubject: string,
  ): RegisteredSchema | undefined {
    if (typeof id === 'number' && id <= 0) return undefined;
    // Ids are unique only within a registry context (a namespace), which topic and subject select.
    const key = `${id} ${topic} ${preferredSubject}`;
    const known = this.#currentCache().writers.get(key);
    if (typeof known === 'object') return known;
    if (known !== undefined && this.#deps.ports.clock.monotonicMs() < known) return undefined;
    const query = { ...(typeof id === 'number' ? { id } : { guid: id }), topic, preferredSubject };
    const pending = this.#loading.get(key) ?? new SchemaPending(this.#load(key, query));
    this.#loading.set(key, pending);
    throw pending;
  }

  /** Logs a retriable error, and throws any other. */
  logIfRetriable(error: unknown): void {
    if (!(error instanceof RelevoError && error.retriable)) throw error;
    this.#deps.ports.logger.warn('waiting for the schema registry', { why: error.message });
  }

  async #load(key: string, query: SchemaQuery): Promise<void> {
    const { writers } = this.#currentCache();
    try {
      const schema = await undefinedIfNotFound(
        this.#admin.get({ ...query, serialized: true, ...ATTEMPT }),
      );
      const [oldest = key] = writers.keys();
      if (writers.size >= WRITERS_MAX) writers.delete(oldest);
      writers.set(key, schema ?? this.#deps.ports.clock.monotonicMs() + UNKNOWN_ID_MS);
    } catch (error) {
      this.logIfRetriable(error);
    } finally {
      this.#loading.delete(key);
    }
  }

  /** Returns a function that registers or looks up a schema, after doing so once for each schema that it references. */
  #finder(
    method: 'register' | 'lookUp',
    type: SchemaType,
    call: AdminCallOptions,
  ): (subject: string, definition: SchemaDefinition, metadata: string) => Promise<SubjectVersion> {
    const versions = new Map<string, SubjectVersion>();
    const find = async (
      subject: string,
      { text, references: needed }: SchemaDefinition,
      metadata = '',
    ): Promise<SubjectVersion> => {
      const references = [];
      for (const { definition, ...reference } of needed) {
        const target = qualifiedSubject(schemaContextOfSubject(subject), reference.subject);
        const key = `${target}\n${definition.text}`;
        const found = versions.get(key) ?? (await find(target, definition));
        versions.set(key, found);
        references.push({ ...reference, version: found.version });
      }
      return this.#admin[method]({
        subject,
        type,
        text,
        references,
        metadata,
        typed: true,
        ...call,
      });
    };
    return find;
  }

  #writeId(
    record: RecordKeyValueAndHeaders<RecordFieldInput>,
    { schemaIdIn }: Topic,
    part: TopicPart,
  ): boolean {
    if (part.schema === undefined || record[part.name] === null) return true;
    const id = this.#currentCache().ids.get(part);
    if (id === undefined) return false;
    const room =
      schemaIdIn === 'payload'
        ? record[part.name]
        : record.headers.find(([name]) => name === SCHEMA_ID_HEADERS[part.name])?.[1];
    assert(typeof room === 'object' && room !== null, 'an encoded record has room for its ids');
    room.set(id);
    return true;
  }

  /** Returns the schema cache. It is emptied if the cluster was replaced, as schema ids differ between clusters. */
  #currentCache(): SchemaCache {
    const { clusterId } = this.#deps.metadata.view;
    if (this.#cache.clusterId !== clusterId) this.#cache = new SchemaCache(clusterId);
    return this.#cache;
  }
}

class SchemaCache {
  readonly clusterId: string;
  readonly ids = new WeakMap<TopicPart, Uint8Array>();
  readonly keyForms = new WeakMap<Topic, (record: KeyedRecordInput) => void>();
  /** Caches the schemas of consumed records. If an id was not found, its entry is the monotonic time to ask again. */
  readonly writers = new Map<string, RegisteredSchema | number>();

  constructor(clusterId: string) {
    this.clusterId = clusterId;
  }
}
