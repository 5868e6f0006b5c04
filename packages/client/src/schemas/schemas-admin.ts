/** `admin.schemas`: the schema registry. */
import * as wire from '@relevo/rpc/gen/client/schemas';
import { SCHEMA_TYPES } from '@relevo/schema/schema';
import type { SchemaType } from '@relevo/schema/schema';
import { explainOldBroker } from '../admin-calls.ts';
import type { AdminCalls } from '../admin-calls.ts';
import { checkCall, checkTopic } from '../admin-options.ts';
import type { AdminCallOptions } from '../admin-options.ts';
import type { Call } from '../groups-admin.ts';
import { flag, invalid, list, oneOf, text, wholeWithin } from '../options.ts';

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

/** An absent setting stays, and an empty one is inherited again. Without `subject`, the defaults change. */
export interface SubjectChange
  extends Partial<wire.AlterSubjectSettingsRequest>, AdminCallOptions {}

const methods = wire.SchemasService;
const LATEST = -1;
const INT32_MAX = 2 ** 31 - 1;

/** Calls reject with RESOURCE_NOT_FOUND for an unknown subject, version or id, and with SUBJECT_AUTHORIZATION_FAILED. */
export class SchemasAdmin {
  readonly #calls: AdminCalls;

  /** Created by `Admin`. */
  constructor(calls: AdminCalls) {
    this.#calls = calls;
  }

  /** The subjects that the caller may read, by name. */
  async list(query: SubjectsQuery = {}): Promise<readonly SubjectSummary[]> {
    const request = checked('list', query, wire.listSubjectsRequest);
    return (await this.#read(methods.listSubjects, request, 'listing subjects', query)).subjects;
  }

  /** A schema with all that it refers to. For a subject, the default is its latest version. */
  async get(query: SchemaQuery): Promise<RegisteredSchema> {
    const request = checked('get', query, wire.getSchemaRequest);
    const { subject, guid, id } = request;
    const what = `reading ${subject === '' ? `schema ${guid || id}` : `subject "${subject}"`}`;
    const schema = await this.#read(methods.getSchema, request, what, query);
    return { ...schema, type: oneOf('type', schema.type as SchemaType, SCHEMA_TYPES) };
  }

  /** Returns the version that has this schema, and adds one if there is none. Rejects with INVALID_SCHEMA or INCOMPATIBLE_SCHEMA. */
  async register(schema: NewSchema): Promise<SubjectVersion> {
    const request = checkedSchema('register', schema);
    const what = `registering a schema in subject "${schema.subject}"`;
    // A known schema needs no controller.
    return this.#calls.anywhere(methods.registerSchema, request, what, schema).catch(explain);
  }

  /** Like `register`, but rejects with RESOURCE_NOT_FOUND instead of adding a version. */
  async lookUp(schema: NewSchema): Promise<SubjectVersion> {
    const request = checkedSchema('lookUp', schema);
    const what = `looking up a schema in subject "${schema.subject}"`;
    return this.#read(methods.lookUpSchema, request, what, schema);
  }

  /** Compares a schema with the versions that `register` would compare it with, or with `version`. */
  async check(schema: NewSchema): Promise<SchemaCheck> {
    const request = checkedSchema('check', schema);
    const what = `checking a schema against subject "${schema.subject}"`;
    return this.#read(methods.checkSchema, request, what, schema);
  }

  /** Deletes `version`, or all versions, and returns their numbers. The list is empty if the first answer was lost. */
  async delete(deletion: SchemaDeletion): Promise<readonly number[]> {
    const request = checked('delete', deletion, wire.deleteVersionsRequest);
    const what = `deleting from subject "${text('subject', request.subject)}"`;
    if (request.version === LATEST) {
      // A repeat after a lost answer would otherwise delete a second version.
      const { permanent = false, ...query } = deletion;
      const { version } = await this.get({ ...query, version: 0, deleted: permanent });
      return this.delete({ ...deletion, version });
    }
    const answer = await this.#calls
      .change(methods.deleteVersions, request, what, deletion, 'RESOURCE_NOT_FOUND')
      .catch(explain);
    return answer?.versions ?? [];
  }

  /** The settings of a subject. Without one: the defaults for all subjects. */
  async settings(subject = '', options: AdminCallOptions = {}): Promise<SubjectSettings> {
    const request = checked('settings', { ...options, subject }, wire.getSubjectSettingsRequest);
    return this.#read(methods.getSubjectSettings, request, 'reading subject settings', options);
  }

  async alter(change: SubjectChange): Promise<SubjectSettings> {
    const request = checked('alter', change, wire.alterSubjectSettingsRequest);
    const what = 'changing subject settings';
    return this.#calls.call(methods.alterSubjectSettings, request, what, change).catch(explain);
  }

  /** Who has sent invalid records to a topic that counts or refuses them. */
  async violations(topic: string, options: AdminCallOptions = {}): Promise<SchemaViolations> {
    checkTopic(topic);
    checkCall('call of schemas.violations', options);
    const what = `listing the schema violations of topic "${topic}"`;
    return this.#read(methods.listViolations, { topic }, what, options);
  }

  readonly #read: Call = (...args) => this.#calls.read(...args).catch(explain);
}

const explain = (error: unknown): never => explainOldBroker(error, 'keep schemas');

/** Makes a request. Its defaults tell the valid names and their types. */
function checked<Request extends object>(
  method: string,
  given: NoInfer<Partial<Request>> & AdminCallOptions,
  make: (given?: Partial<Request>) => Request,
): Request {
  const defaults = Object.entries(make());
  const names = Object.fromEntries(defaults.map(([name]) => [name, true as const]));
  checkCall(`call of schemas.${method}`, given, names);
  for (const [name, empty] of defaults) {
    const value = Reflect.get(given as object, name);
    if (value === undefined) continue;
    if (typeof empty === 'number') wholeWithin(name, value, LATEST, INT32_MAX);
    else if (typeof empty === 'boolean') flag(name, value);
    else if (Array.isArray(empty)) list(name, value);
    else if (typeof value !== 'string') throw invalid(name, 'a string', value);
  }
  return make(given);
}

function checkedSchema(method: string, schema: NewSchema): wire.NewSchema {
  const request = checked(method, schema, wire.newSchema);
  text('subject', schema.subject);
  oneOf('type', schema.type, SCHEMA_TYPES);
  const references = request.references.map((each) => checked(method, each, wire.schemaReference));
  return { ...request, references };
}
