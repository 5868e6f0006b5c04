/** Read-only lookups in the schema registry of an image. */
import { defined } from '@relevo/base/assert';
import {
  GLOBAL_SETTINGS_SCHEMA_CONTEXT,
  schemaContextOfSubject,
  qualifySchemaReferences,
} from '@relevo/domain/schema-contexts';
import { bucketedMapEntries, bucketedMapGet } from '../parts/buckets.ts';
import { sortedByKey } from '../parts/part.ts';
import { GLOBAL_SETTINGS_SUBJECT } from '../parts/schemas.ts';
import type {
  SchemaEntry,
  SchemaReference,
  SchemaVersion,
  SchemasState,
} from '../parts/schemas.ts';
import { RegistryError } from './registry-error.ts';

export const LATEST_SCHEMA_VERSION = -1;

/** The allowed values of each setting of a subject. The first value is the default. */
export const SUBJECT_SETTINGS = {
  compatibility: [
    'BACKWARD',
    'BACKWARD_TRANSITIVE',
    'FORWARD',
    'FORWARD_TRANSITIVE',
    'FULL',
    'FULL_TRANSITIVE',
    'NONE',
  ],
  mode: ['READWRITE', 'READONLY', 'READONLY_OVERRIDE', 'IMPORT'],
  normalize: ['false', 'true'],
} as const;

export type SubjectSettingName = keyof typeof SUBJECT_SETTINGS;

export interface SubjectSettings extends Readonly<Record<SubjectSettingName, string>> {
  /** The names of the settings that are set on the subject itself, and not inherited from the defaults. */
  readonly own: readonly string[];
  readonly context: string;
}

export function subjectSettingsOf(
  { subjectSettings }: SchemasState,
  subject: string,
): SubjectSettings {
  const own = bucketedMapGet(subjectSettings, subject);
  const inherited = [schemaContextOfSubject(subject), GLOBAL_SETTINGS_SCHEMA_CONTEXT];
  const first = (scopes: readonly string[], name: string): string | undefined =>
    scopes.map((scope) => bucketedMapGet(subjectSettings, scope)?.get(name)?.value).find(Boolean);
  const valueOf = (name: SubjectSettingName): string =>
    first([subject, ...inherited], name) ?? SUBJECT_SETTINGS[name][0];
  const isOverridden = [...inherited, GLOBAL_SETTINGS_SUBJECT].some(
    (scope) => first([scope], 'mode') === 'READONLY_OVERRIDE',
  );
  return {
    compatibility: valueOf('compatibility'),
    mode: isOverridden ? 'READONLY_OVERRIDE' : valueOf('mode'),
    normalize: valueOf('normalize'),
    own: [...(own?.keys() ?? [])]
      .filter((name) => name !== SUBJECT_MIRROR_SETTING && name !== SUBJECT_ERASED_SETTING)
      .sort(),
    context: schemaContextOfSubject(subject),
  };
}

/** Whether someone has set a compatibility level for the subject, its context or the whole registry. */
export const hasChosenCompatibility = (state: SchemasState, subject: string): boolean =>
  [subject, schemaContextOfSubject(subject), GLOBAL_SETTINGS_SCHEMA_CONTEXT].some((scope) =>
    subjectSettingsOf(state, scope).own.includes('compatibility'),
  );

/** The name of an internal setting of a schema subject. It records which mirror has copied the subject. */
export const SUBJECT_MIRROR_SETTING = 'mirror';

export const mirrorOfSubject = ({ subjectSettings }: SchemasState, subject: string): string =>
  bucketedMapGet(subjectSettings, subject)?.get(SUBJECT_MIRROR_SETTING)?.value ?? '';

/** The name of an internal setting of a subject. It marks a permanent deletion, which running producers do not know of. */
export const SUBJECT_ERASED_SETTING = 'erased';

export const hasErasedVersion = ({ subjectSettings }: SchemasState, subject: string): boolean =>
  bucketedMapGet(subjectSettings, subject)?.has(SUBJECT_ERASED_SETTING) === true;

export const subjectNames = ({ subjects }: SchemasState): string[] =>
  bucketedMapEntries(subjects).map(([name]) => name);

/** The highest id that a schema has or had, or 0. The next id may be far above it, after a mirror has skipped ids. */
export const highestSchemaId = ({ schemas }: SchemasState): number =>
  bucketedMapEntries(schemas).reduce((highest, [id]) => Math.max(highest, id), 0);

export const hasSubject = ({ subjects }: SchemasState, subject: string): boolean =>
  bucketedMapGet(subjects, subject) !== undefined;

/** The versions of a subject, in ascending order. */
export const subjectVersionsOf = (
  state: SchemasState,
  subject: string,
  withDeleted = false,
): SchemaVersion[] =>
  sortedByKey(bucketedMapGet(state.subjects, subject) ?? [])
    .map(([, version]) => version)
    .filter(({ deleted }) => withDeleted || !deleted);

/** Like `subjectVersionsOf`, but throws if there are none. */
export function requireSubjectVersions(
  state: SchemasState,
  subject: string,
  withDeleted = false,
): SchemaVersion[] {
  const versions = subjectVersionsOf(state, subject, withDeleted);
  if (versions.length > 0) return versions;
  throw new RegistryError('noSubject', `Subject '${subject}' not found.`);
}

export function requireSubjectVersion(
  state: SchemasState,
  { subject, version }: Omit<SchemaReference, 'name'>,
  withDeleted = false,
): SchemaVersion {
  const named = bucketedMapGet(state.subjects, subject)?.get(version);
  if (named !== undefined && (withDeleted || !named.deleted)) return named;
  const latest = requireSubjectVersions(state, subject, withDeleted).at(-1);
  if (version === LATEST_SCHEMA_VERSION && latest !== undefined) return latest;
  throw new RegistryError('noVersion', `Version ${version} not found.`);
}

export const schemaOfSubjectVersion = (
  state: SchemasState,
  { id, subject }: Pick<SchemaVersion, 'id' | 'subject'>,
): SchemaEntry =>
  defined(
    bucketedMapGet(state.schemas, id)?.get(schemaContextOfSubject(subject)),
    'the schema of a version',
  );

/**
 * Returns the registry entries whose id, GUID or digest is `name`, including permanently deleted
 * ones, which have no text. Without a `context`, it searches all of them. Several results in one
 * context mean that one schema has several ids.
 */
export function schemasByIdOrDigest(
  state: SchemasState,
  name: number | string,
  context?: string,
): SchemaEntry[] {
  const ids =
    typeof name === 'number'
      ? [name]
      : [...(bucketedMapGet(state.schemasByGuid, name)?.keys() ?? [])];
  return ids
    .sort((a, b) => a - b)
    .flatMap((id) => sortedByKey(bucketedMapGet(state.schemas, id) ?? []).map(([, one]) => one))
    .filter((one) => [one.id, one.guid, one.digest].includes(name))
    .filter((one) => context === undefined || one.context === context);
}

/** Returns the subject versions, including soft-deleted ones, whose schema has the id, GUID or digest `name`. */
export const versionsUsingSchema = (
  state: SchemasState,
  name: number | string,
  context?: string,
): SchemaVersion[] =>
  schemasByIdOrDigest(state, name, context).flatMap((schema) =>
    sortedByKey(bucketedMapGet(state.schemaUses, schema.id) ?? [])
      .map(([, version]) => version)
      .filter(({ subject }) => schemaContextOfSubject(subject) === schema.context),
  );

/**
 * Returns the schema versions, including soft-deleted ones, that reference any of the given
 * `versions` of `subject`.
 */
export function schemaReferrersOf(
  state: SchemasState,
  subject: string,
  versions: ReadonlySet<number>,
): SchemaVersion[] {
  const isWanted = (to: SchemaReference): boolean =>
    to.subject === subject && versions.has(to.version);
  return bucketedMapEntries(state.schemas)
    .flatMap(([, byContext]) => sortedByKey(byContext))
    .filter(([context, { references }]) =>
      qualifySchemaReferences(context, references).some(isWanted),
    )
    .flatMap(([context, { id }]) => versionsUsingSchema(state, id, context));
}
