/** `admin.schemas`: the schema registry. */
import { qualifiedSubject } from '@relevo/domain/schema-contexts';
import * as wire from '@relevo/rpc/gen/client/schemas';
import {
  isLibraryGeneratedJsonSchema,
  findVersionDerivedFromSameSchema,
  replacesDefaults,
} from '@relevo/schema/json/derived/versions';
import { SCHEMA_TYPES } from '@relevo/schema/schema';
import type { SchemaType } from '@relevo/schema/schema';
import { RelevoError } from '@relevo/client-connection/errors';
import {
  checkedBoolean,
  invalidArgument,
  checkedArray,
  checkedChoice,
  checkedString,
  checkedInteger,
} from '@relevo/client-connection/options';
import type { AdminRpcCaller } from '../admin-rpc-caller.ts';
import { checkAdminCallOptions, checkTopicNameIsString } from '../admin-options.ts';
import type { AdminCallOptions } from '../admin-options.ts';
import type { GroupsAdminRpcCall } from '../groups-admin.ts';

export type SubjectSummary = wire.SubjectSummary;
export type SubjectVersion = wire.SubjectVersion;
export type SubjectSettings = wire.SubjectSettings;
export type SchemaReference = wire.SchemaReference;
export type SchemaCheck = wire.CheckSchemaResponse;
export type SchemaViolations = wire.ListViolationsResponse;

export interface RegisteredSchema extends wire.RegisteredSchema {
  readonly type: SchemaType;
}

export interface SubjectsQuery extends Partial<wire.ListSubjectsRequest>, AdminCallOptions {}

/** Give `subject`, `guid` or `id`. */
export interface SchemaQuery extends Partial<wire.GetSchemaRequest>, AdminCallOptions {}

export interface NewSchema extends Partial<wire.NewSchema>, AdminCallOptions {
  readonly subject: string;
  readonly type: SchemaType;
  readonly text: string;
}

export interface SchemaDeletion extends Partial<wire.DeleteVersionsRequest>, AdminCallOptions {
  readonly subject: string;
}

/** Omitted settings are unchanged, and empty ones are reset. Without `subject`, the registry's defaults change. */
export interface SubjectChange
  extends Partial<wire.AlterSubjectSettingsRequest>, AdminCallOptions {}

const methods = wire.SchemasService;
const LATEST = -1;
const INT32_MAX = 2 ** 31 - 1;

/**
 * Manages schemas. Calls reject with RESOURCE_NOT_FOUND for an unknown subject, version or id, and
 * with SUBJECT_AUTHORIZATION_FAILED if the user lacks a right.
 */
export class SchemasAdmin {
  readonly #calls: AdminRpcCaller;

  /** Created by `Admin`. */
  constructor(calls: AdminRpcCaller) {
    this.#calls = calls;
  }

  /** The subjects that the caller may read, by name. */
  async list(query: SubjectsQuery = {}): Promise<readonly SubjectSummary[]> {
    const request = checked('list', query, wire.listSubjectsRequest);
    return (await this.#read(methods.listSubjects, request, 'listing subjects', query)).subjects;
  }

  /** Returns a schema, along with the schemas that it references. For a subject, the default is the latest version. */
  async get(query: SchemaQuery): Promise<RegisteredSchema> {
    const request = checked('get', query, wire.getSchemaRequest);
    const { subject, guid, id } = request;
    const what = `reading ${subject === '' ? `schema ${guid || id}` : `subject "${subject}"`}`;
    const schema = await this.#read(methods.getSchema, request, what, query);
    return { ...schema, type: checkedChoice('type', schema.type as SchemaType, SCHEMA_TYPES) };
  }

  /**
   * Adds the schema to a subject unless it is there, and returns its version. Rejects with
   * INVALID_SCHEMA or INCOMPATIBLE_SCHEMA. A generated JSON Schema (from zod, say) also matches a
   * version that differs only cosmetically, as in descriptions. If that match is the latest
   * version, the new text is still added where possible.
   */
  async register(schema: NewSchema): Promise<SubjectVersion> {
    const request = checkedSchema('register', schema);
    const what = `registering a schema in subject "${schema.subject}"`;
    // Do not wait for a controller: registering a known schema needs none.
    const add = (): Promise<SubjectVersion> =>
      this.#calls.anywhere(methods.registerSchema, request, what, schema);
    if (!isDefinition(request)) return add();
    const known = await undefinedIfNotFound(this.#find(request, schema));
    if (known === undefined) return add();
    if (!known.isRenewable) return known.version;
    return add().catch((error: unknown) => {
      // If adding fails, as in a read-only subject, use the existing version with the same meaning.
      if (error instanceof RelevoError && !schema.signal?.aborted) return known.version;
      throw error;
    });
  }

  /**
   * Finds the subject's version that has this schema, or rejects with RESOURCE_NOT_FOUND. A schema
   * generated from zod, Valibot or ArkType matches even if descriptions or library versions differ.
   */
  async lookUp(schema: NewSchema): Promise<SubjectVersion> {
    return (await this.#find(checkedSchema('lookUp', schema), schema)).version;
  }

  /** Checks a schema's compatibility as `register` would, or only against `version`. It registers nothing. */
  async check(schema: NewSchema): Promise<SchemaCheck> {
    const request = checkedSchema('check', schema);
    const what = `checking a schema against subject "${schema.subject}"`;
    return this.#read(methods.checkSchema, request, what, schema);
  }

  /** Deletes `version`, or all versions. Returns their numbers, or `[]` if a retry found them already deleted. */
  async delete(deletion: SchemaDeletion): Promise<readonly number[]> {
    const request = checked('delete', deletion, wire.deleteVersionsRequest);
    const what = `deleting from subject "${checkedString('subject', request.subject)}"`;
    if (request.version === LATEST) {
      // Resolve "latest" first, or a retry after a lost answer would delete a second version.
      const { permanent = false, ...query } = deletion;
      const { version } = await this.get({ ...query, version: 0, deleted: permanent });
      return this.delete({ ...deletion, version });
    }
    const answer = await this.#calls.change(
      methods.deleteVersions,
      request,
      what,
      deletion,
      'RESOURCE_NOT_FOUND',
    );
    return answer?.versions ?? [];
  }

  /** Returns a subject's settings. For no subject, or only a context such as `:.prod:`, it returns the defaults. */
  async settings(subject = '', options: AdminCallOptions = {}): Promise<SubjectSettings> {
    const request = checked('settings', { ...options, subject }, wire.getSubjectSettingsRequest);
    return this.#read(methods.getSubjectSettings, request, 'reading subject settings', options);
  }

  /** Prefixes a subject with the registry context of `topic`, as in `:.prod:orders-value`. The topic need not exist. */
  async qualify(subject: string, topic: string, options: AdminCallOptions = {}): Promise<string> {
    const query = { ...options, topic };
    return qualifiedSubject((await this.settings(subject, query)).context, subject);
  }

  async alter(change: SubjectChange): Promise<SubjectSettings> {
    const request = checked('alter', change, wire.alterSubjectSettingsRequest);
    const what = 'changing subject settings';
    return this.#calls.call(methods.alterSubjectSettings, request, what, change);
  }

  /** Lists the producers that have sent records that failed the topic's schema validation. */
  async violations(topic: string, options: AdminCallOptions = {}): Promise<SchemaViolations> {
    checkTopicNameIsString(topic);
    checkAdminCallOptions('call of schemas.violations', options);
    const what = `listing the schema violations of topic "${topic}"`;
    return this.#read(methods.listViolations, { topic }, what, options);
  }

  /**
   * Finds the subject's version that has this schema. `isRenewable` means that the match is the
   * latest version, and differs only cosmetically, as in its descriptions.
   */
  async #find(
    request: wire.NewSchema,
    call: AdminCallOptions,
  ): Promise<{ version: SubjectVersion; isRenewable: boolean }> {
    const what = `looking up a schema in subject "${request.subject}"`;
    const exact = this.#read(methods.lookUpSchema, request, what, call);
    if (isDefinition(request) && (await undefinedIfNotFound(exact)) === undefined) {
      const { context } = await this.#read(methods.getSubjectSettings, request, what, call);
      const subject = qualifiedSubject(context, request.subject);
      const query = wire.listSubjectsRequest({ prefix: subject });
      const { subjects } = await this.#read(methods.listSubjects, query, what, call);
      const all = [];
      for (const version of subjects.find((each) => each.subject === subject)?.versions ?? []) {
        const one = wire.getSchemaRequest({ subject, version: version.version });
        const stored = await undefinedIfNotFound(this.#read(methods.getSchema, one, what, call));
        if (stored?.type === 'JSON') all.unshift({ version, text: stored.text });
      }
      const found = findVersionDerivedFromSameSchema(request.text, all);
      if (found) {
        // A default may differ from host to host, and must not add a version for each.
        const isRenewable = found === all[0] && !replacesDefaults(request.text, found.text);
        return { version: found.version, isRenewable };
      }
    }
    return { version: await exact, isRenewable: false };
  }

  readonly #read: GroupsAdminRpcCall = (...args) => this.#calls.read(...args);
}

export const undefinedIfNotFound = <Found>(call: Promise<Found>): Promise<Found | undefined> =>
  call.catch((error: unknown) => {
    if (error instanceof RelevoError && error.code === 'RESOURCE_NOT_FOUND') return undefined;
    throw error;
  });

/** Whether this is a JSON Schema generated from a library such as zod, with no id, references or other extras. */
const isDefinition = (schema: wire.NewSchema): boolean =>
  schema.type === 'JSON' &&
  isLibraryGeneratedJsonSchema(schema.text) &&
  !(schema.id || schema.version || schema.metadata || schema.ruleSet || schema.references[0]);

/** Builds a gRPC request from the options. Each option must have the name and type of one of its fields. */
function checked<Request extends object>(
  method: string,
  given: NoInfer<Partial<Request>> & AdminCallOptions,
  make: (given?: Partial<Request>) => Request,
): Request {
  const defaults = Object.entries(make());
  const names = Object.fromEntries(defaults.map(([name]) => [name, true as const]));
  checkAdminCallOptions(`call of schemas.${method}`, given, names);
  for (const [name, empty] of defaults) {
    const value = Reflect.get(given as object, name);
    if (value === undefined) continue;
    if (typeof empty === 'number') checkedInteger(name, value, LATEST, INT32_MAX);
    else if (typeof empty === 'boolean') checkedBoolean(name, value);
    else if (Array.isArray(empty)) checkedArray(name, value);
    else if (typeof value !== 'string') throw invalidArgument(name, 'a string', value);
  }
  return make(given);
}

function checkedSchema(method: string, schema: NewSchema): wire.NewSchema {
  const request = checked(method, schema, wire.newSchema);
  checkedString('subject', schema.subject);
  checkedChoice('type', schema.type, SCHEMA_TYPES);
  const references = request.references.map((each) => checked(method, each, wire.schemaReference));
  return { ...request, references };
}
