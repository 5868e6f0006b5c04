/** Changes the schema registry; `controller/src/schemas/schema-commands.ts` explains how broker and controller share the work. */
import { ApiError } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import { sleepOrYield } from '@relevo/base/sleep';
import { GLOBAL_SETTINGS_SUBJECT } from '@relevo/controller/parts/schemas';
import type { SchemasState } from '@relevo/controller/parts/schemas';
import {
  LATEST_SCHEMA_VERSION,
  SUBJECT_SETTINGS,
  requireSubjectVersion,
  requireSubjectVersions,
  subjectSettingsOf,
} from '@relevo/controller/schemas/lookups';
import type { SubjectSettingName, SubjectSettings } from '@relevo/controller/schemas/lookups';
import { RegistryError } from '@relevo/controller/schemas/registry-error';
import {
  subjectStateFingerprintOf,
  checkSubjectMode,
  planSchemaChange,
} from '@relevo/controller/schemas/schema-commands';
import type { SchemaChange, SchemaChangeAnswer } from '@relevo/controller/schemas/schema-commands';
import { unqualifiedSubject } from '@relevo/domain/schema-contexts';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { Caller } from '../core/caller.ts';
import { withFailoverRetries } from '../core/failover-retries.ts';
import type { RetryDeps } from '../core/failover-retries.ts';
import type { SubmittedSchema, NewSchema } from './submitted-schema.ts';
import { checkSubjectName, toVersionedSchema } from './schema-service.ts';
import type { SchemaService, SchemaServiceDeps, VersionedSchema } from './schema-service.ts';
import { refuseTypedEdit } from './typed-edit.ts';

/** How long a change of the registry is retried while concurrent changes keep making it stale. */
const CONTENTION_MAX_MS = 10_000;

export interface SchemaRegistryWriterDeps
  extends SchemaServiceDeps, RetryDeps, Pick<InjectableIoPorts, 'cryptography'> {
  readonly schemas: SchemaService;
  readonly controller: ControllerAdminClient;
}

export interface DeleteSchemaVersionRequest {
  readonly subject: string;
  /** The version to delete, or 0 for all versions of the subject. */
  readonly version: number;
  readonly permanent: boolean;
}

/** A change of a subject's settings. An omitted setting is left unchanged, and '' resets one to its default. */
export type SubjectSettingsUpdate = {
  readonly [Name in SubjectSettingName]?: string | undefined;
} & {
  readonly subject: string;
  readonly force?: boolean;
};

export class SchemaRegistryWriter {
  readonly #deps: SchemaRegistryWriterDeps;

  constructor(deps: SchemaRegistryWriterDeps) {
    this.#deps = deps;
  }

  /**
   * Registers a schema, or returns its existing version. Producers call this at each start, so a
   * schema that the subject already has needs only the right to read, and is not audited.
   */
  async registerSchema(caller: Caller, request: NewSchema): Promise<VersionedSchema> {
    const { access, schemas } = this.#deps;
    const { subject } = request;
    const examine = (): Promise<SubmittedSchema> =>
      withFailoverRetries(this.#deps, () => schemas.candidate(caller, request));
    const first = await examine();
    const known = first.registered();
    if (known !== undefined) return toVersionedSchema(first.state, known);
    access.check(caller, 'registerSchema', 'subject', subject);
    const details = { subject };
    const adding = this.#untilDecided(async (attempt) => {
      const added = await this.#add(caller, request, attempt === 0 ? first : await examine());
      Object.assign(details, { id: added?.id, version: added?.version });
      return added;
    });
    return access.audited(caller, 'registerSchema', details, adding);
  }

  async deleteVersions(
    caller: Caller,
    request: DeleteSchemaVersionRequest,
  ): Promise<{ readonly versions: readonly number[] }> {
    const { access } = this.#deps;
    const { subject, permanent } = request;
    checkSubjectName(subject);
    access.check(caller, 'deleteSchemas', 'subject', subject);
    const details = { ...request };
    const deleting = this.#untilDecided(async () => {
      const state = await this.#current();
      const versions = deletedBy(state, request);
      if (request.version === LATEST_SCHEMA_VERSION)
        details.version = versions[0] ?? LATEST_SCHEMA_VERSION;
      const value = { versions, permanent, basis: subjectStateFingerprintOf(state, subject) };
      return (
        (await this.#propose(caller, { subject, change: { case: 'deletion', value } })) && {
          versions,
        }
      );
    });
    return access.audited(caller, 'deleteSchemas', details, deleting);
  }

  async alterSubjectSettings(
    caller: Caller,
    request: SubjectSettingsUpdate,
  ): Promise<SubjectSettings> {
    const { access } = this.#deps;
    const { subject, force = false } = request;
    const isDefaults = unqualifiedSubject(subject) === '';
    if (subject !== GLOBAL_SETTINGS_SUBJECT) checkSubjectName(subject, { orContext: true });
    if (!isDefaults) access.check(caller, 'alterSettings', 'subject', subject);
    const values = checkedSettings(request);
    // Changing the registry's defaults needs a cluster-level ACL. So does IMPORT mode, which lets a
    // client choose schema ids, because those are shared between subjects.
    if (isDefaults || values.get('mode') === 'IMPORT')
      access.check(caller, 'alterSettings', 'cluster');
    const changing = this.#untilDecided(async () => {
      await this.#current();
      return this.#propose(caller, {
        subject,
        change: { case: 'settings', value: { values, force } },
      });
    });
    await access.audited(caller, 'alterSubjectSettings', request, changing);
    return subjectSettingsOf(await this.#current(), subject);
  }

  async #add(
    caller: Caller,
    request: NewSchema,
    candidate: SubmittedSchema,
  ): Promise<VersionedSchema | undefined> {
    const { threadBudget, parsed, cryptography } = this.#deps;
    const { subject, id } = request;
    const { state } = candidate;
    const known = candidate.registered();
    if (known !== undefined) return toVersionedSchema(state, known);
    checkSubjectMode(state, subject, id);
    if (id === 0) {
      await threadBudget.step(caller, 'schema check', () => candidate.checkStrictly(request.text));
      const found = await threadBudget.run(
        caller,
        'schema check',
        candidate.incompatibilities(parsed),
      );
      if (found.length > 0) {
        throw new RegistryError(
          'incompatible',
          `Schema being registered is incompatible with an earlier schema for subject "${subject}", details: ` +
            `[${found.slice(0, 5).join('; ')}]. The level is ${subjectSettingsOf(state, subject).compatibility}`,
        );
      }
      if (request.typed === true) {
        const work = candidate.typedFindings(parsed);
        refuseTypedEdit(subject, await threadBudget.run(caller, 'schema check', work));
      }
    }
    const schema = candidate.toStored(cryptography);
    const value = {
      schema,
      version: Math.max(request.version, 0),
      basis: subjectStateFingerprintOf(state, subject, schema.references),
    };
    const answer = await this.#propose(caller, { subject, change: { case: 'addition', value } });
    return answer && { ...schema, ...answer, subject, deleted: false };
  }

  /** Sends a change to the controller. Returns undefined if the registry has changed meanwhile. */
  async #propose(caller: Caller, change: SchemaChange): Promise<SchemaChangeAnswer | undefined> {
    const { image, controller } = this.#deps;
    if (planSchemaChange(image(), change).response.isStale) return undefined;
    const answer = await controller.for(caller).alterSchemas(change);
    return answer.isStale ? undefined : answer;
  }

  async #untilDecided<Result>(
    attempt: (count: number) => Promise<Result | undefined>,
  ): Promise<Result> {
    const { clock, timers, random } = this.#deps;
    const endMs = clock.monotonicMs() + CONTENTION_MAX_MS;
    for (let count = 0; clock.monotonicMs() < endMs; count++) {
      const result = await attempt(count);
      if (result !== undefined) return result;
      await sleepOrYield(timers, backoffMs(FAILOVER_RETRY, count, random));
    }
    throw new ApiError('REQUEST_TIMED_OUT', 'others keep changing this subject: try again');
  }

  async #current(): Promise<SchemasState> {
    await withFailoverRetries(this.#deps, () => this.#deps.freshness.untilCurrent());
    return this.#deps.image();
  }
}

/**
 * Returns the version numbers that the request deletes. Throws if it permanently deletes a version
 * that was not soft-deleted first.
 */
function deletedBy(state: SchemasState, request: DeleteSchemaVersionRequest): number[] {
  const { subject, version, permanent } = request;
  const isWhole = version === 0;
  const named = isWhole
    ? requireSubjectVersions(state, subject, true)
    : [requireSubjectVersion(state, request, permanent || version !== LATEST_SCHEMA_VERSION)];
  const live = named.filter(({ deleted }) => !deleted);
  const name = `Subject '${subject}'${isWhole ? '' : ` Version ${named[0]?.version}`}`;
  if (permanent && live.length > 0)
    throw new RegistryError(
      isWhole ? 'subjectNotDeleted' : 'versionNotDeleted',
      `${name} was not deleted first before being permanently deleted`,
    );
  if (!permanent && live.length === 0)
    throw new RegistryError(
      isWhole ? 'subjectDeleted' : 'versionDeleted',
      `${name} was soft deleted. Set permanent=true to delete permanently`,
    );
  return (permanent ? named : live).map((one) => one.version);
}

function checkedSettings(change: SubjectSettingsUpdate): Map<string, string> {
  const values = new Map<string, string>();
  for (const name of ['compatibility', 'mode', 'normalize'] as const) {
    const given = change[name]?.toLowerCase();
    if (given === undefined) continue;
    const value = ['', ...SUBJECT_SETTINGS[name]].find((known) => known.toLowerCase() === given);
    if (value === undefined) {
      const message = `Invalid ${name === 'compatibility' ? 'compatibility level' : name}. Valid values are ${SUBJECT_SETTINGS[name].join(', ')}`;
      throw new RegistryError(name === 'mode' ? 'invalidMode' : 'invalidLevel', message);
    }
    values.set(name, value);
  }
  return values;
}
