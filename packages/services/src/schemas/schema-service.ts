/**
 * Reads the schema registry. The schema of an id never changes, so a request for a known id is
 * answered at once. Other requests wait until this broker's metadata is current, because a client
 * may just have changed the registry through another broker.
 */
import { BROKER_INTERNAL_WORK_CLIENT } from '@relevo/base/event-loop-time-budget';
import type { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import type { ClusterImage } from '@relevo/controller/image';
import { SUBJECT_LENGTH_MAX } from '@relevo/controller/parts/schemas';
import type { SchemaVersion, SchemasState, StoredSchema } from '@relevo/controller/parts/schemas';
import {
  schemaContextForDecodingRecord,
  contextsUsingSchema,
  subjectInTopicContext,
} from '@relevo/controller/schemas/contexts';
import {
  LATEST_SCHEMA_VERSION,
  requireSubjectVersion,
  requireSubjectVersions,
  schemaReferrersOf,
  schemaOfSubjectVersion,
  schemasByIdOrDigest,
  subjectSettingsOf,
  subjectNames,
  versionsUsingSchema,
  subjectVersionsOf,
} from '@relevo/controller/schemas/lookups';
import type { SubjectSettings } from '@relevo/controller/schemas/lookups';
import { RegistryError } from '@relevo/controller/schemas/registry-error';
import {
  GLOBAL_SETTINGS_SCHEMA_CONTEXT,
  schemaContextOfSubject,
  qualifiedSubject,
  qualifySchemaReferences,
  unqualifiedSubject,
} from '@relevo/domain/schema-contexts';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { SchemaId } from '@relevo/schema/framing';
import type { Schema, SchemaSource } from '@relevo/schema/schema';
import { authorizationError } from '../core/access.ts';
import type { TopicLookupDeps } from '../core/access.ts';
import type { Caller } from '../core/caller.ts';
import { authorizeSchemaReferences, subjectReadCheckFor } from '../core/schema-rights.ts';
import type { SubjectReadCheck } from '../core/schema-rights.ts';
import { SubmittedSchema } from './submitted-schema.ts';
import type { NewSchema, SchemaSearchOptions } from './submitted-schema.ts';
import { transitiveSchemaReferences, loadSchemaParsers } from './parsed-schemas.ts';
import type { ReferencedSchema, ParsedSchemaCache } from './parsed-schemas.ts';

export interface SchemaServiceDeps extends TopicLookupDeps {
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
  readonly parsed: ParsedSchemaCache;
  readonly threadBudget: EventLoopTimeBudget;
}

/** A version of a subject, together with its schema. */
export type VersionedSchema = StoredSchema & Pick<SchemaVersion, 'subject' | 'version' | 'deleted'>;

export interface SubjectSummary {
  readonly subject: string;
  readonly type: string;
  readonly versions: readonly VersionedSchema[];
  readonly settings: SubjectSettings;
}

export interface SchemaQuery {
  readonly id?: number;
  readonly guid?: string;
  readonly subject?: string;
  readonly version?: number;
  readonly deleted?: boolean;
  readonly serialized?: boolean;
  readonly resolved?: boolean;
  /**
   * For a lookup by schema id: the subject whose name and version to return, if the schema is
   * registered under several. The id is looked up in this subject's registry context (namespace).
   */
  readonly preferredSubject?: string;
  /** The topic being read or written. It selects the registry context (namespace), unless the subject names one. */
  readonly topic?: string;
}

export interface CompatibilityVerdict {
  readonly compatibility: string;
  readonly incompatibilities: readonly string[];
  readonly warnings: readonly string[];
}

export class SchemaService {
  readonly #deps: SchemaServiceDeps;

  constructor(deps: SchemaServiceDeps) {
    this.#deps = deps;
  }

  async listSubjects(
    caller: Caller,
    { prefix = '', deleted = false }: { readonly prefix?: string; readonly deleted?: boolean },
  ): Promise<{ readonly subjects: readonly SubjectSummary[] }> {
    const state = await this.#current();
    const subjects = subjectNames(state).flatMap((subject) => {
      if (!hasPrefix(subject, prefix) || !this.#mayRead(caller, subject)) return [];
      const versions = subjectVersionsOf(state, subject, deleted).map((one) =>
        toVersionedSchema(state, one),
      );
      const type = versions.at(-1)?.type;
      return type === undefined
        ? []
        : { subject, type, versions, settings: subjectSettingsOf(state, subject) };
    });
    return { subjects };
  }

  /** Returns the request with its subject qualified by the registry context (namespace) that its topic uses. */
  async qualifyByTopicContext<Request extends SchemaQuery>(request: Request): Promise<Request> {
    const { topic, subject } = request;
    if (!topic || !subject) return request;
    return { ...request, subject: subjectInTopicContext(await this.#current(), topic, subject) };
  }

  async versions(
    caller: Caller,
    subject: string,
    withDeleted: boolean,
  ): Promise<VersionedSchema[]> {
    const state = await this.#authorizeReadAndRefresh(caller, subject);
    return requireSubjectVersions(state, subject, withDeleted).map((one) =>
      toVersionedSchema(state, one),
    );
  }

  /** Returns one schema. Rights on the schemas that it references are needed only if the query asks to inline them. */
  async getText(caller: Caller, query: SchemaQuery): Promise<VersionedSchema> {
    const [state, found] = await this.#find(caller, query);
    return this.formatted(caller, found, query, state);
  }

  /** Returns the schema with its text converted as the query asks: with references inlined, or binary in base64. */
  async formatted(
    caller: Caller,
    found: VersionedSchema,
    query: SchemaQuery,
    state: SchemasState = this.#deps.image(),
  ): Promise<VersionedSchema> {
    if (query.resolved === true) this.#readableImports(caller, state, found);
    return { ...found, text: await this.#textOf(state, found, query) };
  }

  async getSchema(caller: Caller, query: SchemaQuery): Promise<VersionedSchema & SchemaSource> {
    const [state, found] = await this.#find(caller, query);
    const imports = [];
    for (const one of this.#readableImports(caller, state, found)) {
      imports.push({ name: one.name, text: await this.#textOf(state, one, query) });
    }
    const references = qualifySchemaReferences(found.context, found.references);
    return { ...found, references, imports, text: await this.#textOf(state, found, query) };
  }

  /**
   * Returns a parsed schema, with which the broker can encode and decode records. Callers should do
   * that through `EventLoopTimeBudget`, so that they do not block the event loop.
   */
  async parsed(
    caller: Caller,
    name: SchemaId,
    place: Pick<SchemaQuery, 'topic' | 'preferredSubject'>,
  ): Promise<VersionedSchema & { readonly schema: Schema }> {
    const [state, found] = await this.#find(caller, {
      ...place,
      ...(typeof name === 'number' ? { id: name } : { guid: name }),
    });
    this.#readableImports(caller, state, found);
    return { ...found, schema: await this.#parse(state, found) };
  }

  /** Lists the subject versions under which a schema is registered, omitting subjects the caller may not read. */
  async uses(caller: Caller, query: SchemaQuery): Promise<SchemaVersion[]> {
    await this.#current();
    const [state, { id, guid, context }] = await this.#find(caller, query);
    const all = query.guid
      ? versionsUsingSchema(state, guid)
      : versionsUsingSchema(state, id, context);
    return all.filter(({ subject }) => this.#mayRead(caller, subject));
  }

  /** Returns the ids of the schemas that reference the subject version named in `query`. */
  async referrers(caller: Caller, query: SchemaQuery): Promise<number[]> {
    const [state, { subject, version }] = await this.#find(caller, {
      ...query,
      deleted: query.version !== LATEST_SCHEMA_VERSION,
    });
    const all = schemaReferrersOf(state, subject, new Set([version]));
    return [
      ...new Set(
        all.filter(({ deleted }) => query.deleted === true || !deleted).map(({ id }) => id),
      ),
    ];
  }

  async lookUpSchema(
    caller: Caller,
    request: NewSchema,
    withDeleted = false,
  ): Promise<VersionedSchema> {
    const candidate = await this.candidate(
      caller,
      { ...request, id: 0, guid: '', version: 0 },
      { isLookUp: true, withDeleted },
    );
    const found = candidate.registered(withDeleted);
    if (found !== undefined) return toVersionedSchema(candidate.state, found);
    requireSubjectVersions(candidate.state, request.subject, withDeleted);
    throw new RegistryError(
      'noSchema',
      `Schema not found: no version of '${request.subject}' has it`,
    );
  }

  async checkSchema(caller: Caller, request: NewSchema): Promise<CompatibilityVerdict> {
    const { threadBudget, parsed } = this.#deps;
    const { subject, version } = request;
    const candidate = await this.candidate(caller, { ...request, id: 0, guid: '', version: 0 });
    const { state } = candidate;
    const { compatibility } = subjectSettingsOf(state, subject);
    const isFirst =
      version === LATEST_SCHEMA_VERSION && subjectVersionsOf(state, subject).length === 0;
    const only = version === 0 || isFirst ? undefined : requireSubjectVersion(state, request);
    const isNew = candidate.registered() === undefined;
    if (isNew)
      await threadBudget.step(caller, 'schema check', () => candidate.checkStrictly(request.text));
    if (request.typed === true && isNew && only === undefined) {
      const found = await threadBudget.run(caller, 'schema check', candidate.typedFindings(parsed));
      return { compatibility, ...found };
    }
    // A schema that is already registered counts as compatible, because registering it again would
    // return its existing version without a check. It is checked anyway if the request names a
    // version to compare with.
    const incompatibilities =
      isNew || only
        ? await threadBudget.run(caller, 'schema check', candidate.incompatibilities(parsed, only))
        : [];
    return {
      compatibility,
      incompatibilities,
      warnings: await threadBudget.run(caller, 'schema check', candidate.warnings(parsed, only)),
    };
  }

  /**
   * Returns a subject's settings, or a context's defaults. Reading the defaults needs no
   * authorization, because they are visible in the settings of any subject anyway.
   */
  async getSubjectSettings(
    caller: Caller,
    query: { readonly subject: string; readonly topic?: string },
  ): Promise<SubjectSettings> {
    const { subject } = await this.qualifyByTopicContext(query);
    const state = await (unqualifiedSubject(subject) === ''
      ? this.#current()
      : this.#authorizeReadAndRefresh(caller, subject));
    return subjectSettingsOf(state, subject);
  }

  /**
   * Authorizes and parses a schema that a client has submitted. If the request has metadata or
   * rules but no schema text, the text of the subject's latest version is used.
   */
  async candidate(
    caller: Caller,
    given: NewSchema,
    search: SchemaSearchOptions = {},
  ): Promise<SubmittedSchema> {
    const { access, threadBudget, parsed } = this.#deps;
    const state = await this.#authorizeReadAndRefresh(caller, given.subject);
    const latest =
      given.text === '' &&
      given.metadata + given.ruleSet !== '' &&
      subjectVersionsOf(state, given.subject).at(-1);
    const { type, text, references } = latest ? schemaOfSubjectVersion(state, latest) : given;
    const request = { ...given, type, text, references };
    for (const { subject } of qualifySchemaReferences(
      schemaContextOfSubject(given.subject),
      references,
    ))
      access.check(caller, 'readSchemas', 'subject', subject);
    await loadSchemaParsers();
    const candidate = await threadBudget.step(
      caller,
      'schema check',
      () => new SubmittedSchema(state, request),
    );
    authorizeSchemaReferences(access, caller, candidate.imports);
    await threadBudget.run(caller, 'schema check', candidate.findEquivalent(parsed, search));
    candidate.checkUsable(search);
    return candidate;
  }

  async #find(caller: Caller, query: SchemaQuery): Promise<[SchemasState, VersionedSchema]> {
    const {
      subject = '',
      version = 0,
      guid = '',
      id = 0,
    } = await this.qualifyByTopicContext(query);
    if (subject !== '') {
      const state = await this.#authorizeReadAndRefresh(caller, subject);
      return [
        state,
        toVersionedSchema(
          state,
          requireSubjectVersion(
            state,
            { subject, version: version || LATEST_SCHEMA_VERSION },
            query.deleted,
          ),
        ),
      ];
    }
    const name = guid.toLowerCase() || id;
    const preferred = unqualifiedSubject(query.preferredSubject ?? '');
    const rank = (one: SchemaVersion): number =>
      (unqualifiedSubject(one.subject) === preferred ? 0 : 2) + Number(one.deleted);
    const { access } = this.#deps;
    const mayRead = subjectReadCheckFor(access, caller);
    const readable = (state: ClusterImage): SchemaVersion | undefined =>
      versionsUsingSchema(state, name, contextFor(state, name, query, mayRead))
        .sort((a, b) => rank(a) - rank(b))
        .find((one) => this.#mayRead(caller, one.subject));
    const known = this.#deps.image();
    // If several registry namespaces have a schema with this id, a topic setting decides between
    // them. That setting may just have changed, so the metadata must be refreshed.
    const isShared = Boolean(query.topic) && schemasByIdOrDigest(known, id).length > 1;
    const state = isShared || readable(known) === undefined ? await this.#current() : known;
    const context = contextFor(state, name, query, mayRead);
    const use = readable(state) ?? versionsUsingSchema(state, name, context)[0];
    if (use === undefined) {
      const why =
        schemasByIdOrDigest(state, name, context).length > 0
          ? ': it was deleted permanently. If it is registered again, it gets this id back'
          : '';
      throw new RegistryError('noSchema', `Schema ${String(name).slice(0, 40)} not found${why}`);
    }
    // Throw an error that names only the schema id, so that the subject's name is not revealed to
    // the caller.
    if (access.refusal(caller, 'readSchemas', 'subject', use.subject))
      throw authorizationError('readSchemas', 'subject', `(that of schema ${name})`);
    return [state, toVersionedSchema(state, use)];
  }

  #readableImports(caller: Caller, state: SchemasState, stored: StoredSchema): ReferencedSchema[] {
    const imports = transitiveSchemaReferences(state, stored);
    authorizeSchemaReferences(this.#deps.access, caller, imports);
    return imports;
  }

  async #textOf(
    state: SchemasState,
    stored: StoredSchema,
    { serialized, resolved }: SchemaQuery,
  ): Promise<string> {
    if (resolved === true) return (await this.#parse(state, stored)).resolved?.() ?? stored.text;
    if (serialized !== true || stored.type !== 'PROTOBUF') return stored.text;
    return (await this.#parse(state, stored)).serialized?.() ?? stored.text;
  }

  async #parse(state: SchemasState, stored: StoredSchema): Promise<Schema> {
    await loadSchemaParsers();
    return this.#deps.threadBudget.step(BROKER_INTERNAL_WORK_CLIENT, 'schema parsing', () =>
      this.#deps.parsed.get(state, stored),
    );
  }

  #mayRead(caller: Caller, subject: string): boolean {
    return this.#deps.access.allows(caller, 'readSchemas', 'subject', subject);
  }

  #authorizeReadAndRefresh(caller: Caller, subject: string): Promise<ClusterImage> {
    checkSubjectName(subject);
    this.#deps.access.check(caller, 'readSchemas', 'subject', subject);
    return this.#current();
  }

  async #current(): Promise<ClusterImage> {
    await this.#deps.freshness.untilCurrent();
    return this.#deps.image();
  }
}

export const toVersionedSchema = (
  state: SchemasState,
  { id, subject, version, deleted }: SchemaVersion,
): VersionedSchema => ({
  ...schemaOfSubjectVersion(state, { id, subject }),
  subject,
  version,
  deleted,
});

/** Returns the registry context (namespace) in which to look up a schema id or GUID, or undefined for any. */
function contextFor(
  image: ClusterImage,
  name: SchemaId,
  { topic, preferredSubject: subject = '' }: SchemaQuery,
  mayRead: SubjectReadCheck,
): string | undefined {
  const isGuid = typeof name === 'string';
  if (isGuid && new Set(schemasByIdOrDigest(image, name).map(({ digest }) => digest)).size < 2)
    return undefined;
  if (topic) return schemaContextForDecodingRecord(image, name, { topic, subject }, mayRead);
  return (
    schemaContextOfSubject(subject) ||
    (contextsUsingSchema(image, name, subject)[0] ?? (isGuid ? undefined : ''))
  );
}

function hasPrefix(subject: string, prefix: string): boolean {
  if (prefix.startsWith(':*:')) return unqualifiedSubject(subject).startsWith(prefix.slice(3));
  return (
    subject.startsWith(prefix) ||
    (prefix.startsWith(':.:') && qualifiedSubject(':.:', subject).startsWith(prefix))
  );
}

/** Throws unless `subject` is a valid name. `orContext` also allows a bare namespace prefix, such as `:.prod:`. */
export function checkSubjectName(
  subject: string,
  { orContext = false }: { readonly orContext?: boolean } = {},
): void {
  const isName =
    subject !== '' &&
    subject.length <= SUBJECT_LENGTH_MAX &&
    !/[\p{Cc}\p{Surrogate}]/u.test(subject);
  const name = unqualifiedSubject(subject);
  const isPlaced =
    name === ''
      ? orContext
      : !/^:[.*]/.test(name) && schemaContextOfSubject(subject) !== GLOBAL_SETTINGS_SCHEMA_CONTEXT;
  if (isName && isPlaced) return;
  const advice = isName
    ? 'Name a subject in a context like :.prod:orders-value'
    : `Use 1 to ${SUBJECT_LENGTH_MAX} characters, and no control characters`;
  throw new RegistryError(
    'invalidSubject',
    `The specified subject ${JSON.stringify(subject.slice(0, 100))} is not valid. ${advice}`,
  );
}
