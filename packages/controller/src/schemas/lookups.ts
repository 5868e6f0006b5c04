/** Read-only lookups in the schema registry of an image. */
import { defined } from '@relevo/base/assert';
import { GLOBAL_CONTEXT, contextOf, qualifyReferences } from '@relevo/domain/schema-contexts';
import { entriesIn, valueIn } from '../parts/buckets.ts';
import { sortedByKey } from '../parts/part.ts';
import { ALL_SUBJECTS } from '../parts/schemas.ts';
import type {
  SchemaEntry,
  SchemaReference,
  SchemaVersion,
  SchemasState,
} from '../parts/schemas.ts';
import { RegistryError } from './registry-error.ts';

export const LATEST_VERSION = -1;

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

export function settingsOf({ subjectSettings }: SchemasState, subject: string): SubjectSettings {
  const own = valueIn(subjectSettings, subject);
  const inherited = [contextOf(subject), GLOBAL_CONTEXT];
  const first = (scopes: readonly string[], name: string): string | undefined =>
    scopes.map((scope) => valueIn(subjectSettings, scope)?.get(name)?.value).find(Boolean);
  const valueOf = (name: SubjectSettingName): string =>
    first([subject, ...inherited], name) ?? SUBJECT_SETTINGS[name][0];
  const isOverridden = [...inherited, ALL_SUBJECTS].some(
    (scope) => first([scope], 'mode') === 'READONLY_OVERRIDE',
  );
  return {
    compatibility: valueOf('compatibility'),
    mode: isOverridden ? 'READONLY_OVERRIDE' : valueOf('mode'),
    normalize: valueOf('normalize'),
    own: [...(own?.keys() ?? [])].filter((name) => name !== COPIED_BY_SETTING).sort(),
    context: contextOf(subject),
  };
}

/** The name of an internal setting of a schema subject. It records which mirror has copied the subject. */
export const COPIED_BY_SETTING = 'mirror';

export const mirrorOf = ({ subjectSettings }: SchemasState, subject: string): string =>
  valueIn(subjectSettings, subject)?.get(COPIED_BY_SETTING)?.value ?? '';

export const subjectNames = ({ subjects }: SchemasState): string[] =>
  entriesIn(subjects).map(([name]) => name);

export const hasSubject = ({ subjects }: SchemasState, subject: string): boolean =>
  valueIn(subjects, subject) !== undefined;

/** The versions of a subject, in ascending order. */
export const versionsOf = (
  state: SchemasState,
  subject: string,
  withDeleted = false,
): SchemaVersion[] =>
  sortedByKey(valueIn(state.subjects, subject) ?? [])
    .map(([, version]) => version)
    .filter(({ deleted }) => withDeleted || !deleted);

/** Like `versionsOf`, but throws if there are none. */
export function existingVersions(
  state: SchemasState,
  subject: string,
  withDeleted = false,
): SchemaVersion[] {
  const versions = versionsOf(state, subject, withDeleted);
  if (versions.length > 0) return versions;
  throw new RegistryError('noSubject', `Subject '${subject}' not found.`);
}

export function existingVersion(
  state: SchemasState,
  { subject, version }: Omit<SchemaReference, 'name'>,
  withDeleted = false,
): SchemaVersion {
  const named = valueIn(state.subjects, subject)?.get(version);
  if (named !== undefined && (withDeleted || !named.deleted)) return named;
  const latest = existingVersions(state, subject, withDeleted).at(-1);
  if (version === LATEST_VERSION && latest !== undefined) return latest;
  throw new RegistryError('noVersion', `Version ${version} not found.`);
}

export const schemaOf = (
  state: SchemasState,
  { id, subject }: Pick<SchemaVersion, 'id' | 'subject'>,
): SchemaEntry =>
  defined(valueIn(state.schemas, id)?.get(contextOf(subject)), 'the schema of a version');

/**
 * Returns the registry entries whose id, GUID or digest is `name`, including permanently deleted
 * ones, which have no text. Without a `context`, it searches all of them. Several results in one
 * context mean that one schema has several ids.
 */
export function schemasNamed(
  state: SchemasState,
  name: number | string,
  context?: string,
): SchemaEntry[] {
  const ids =
    typeof name === 'number' ? [name] : [...(valueIn(state.schemasByGuid, name)?.keys() ?? [])];
  return ids
    .sort((a, b) => a - b)
    .flatMap((id) => sortedByKey(valueIn(state.schemas, id) ?? []).map(([, one]) => one))
    .filter((one) => [one.id, one.guid, one.digest].includes(name))
    .filter((one) => context === undefined || one.context === context);
}

/** Returns the subject versions, including soft-deleted ones, whose schema has the id, GUID or digest `name`. */
export const versionsUsingSchema = (
  state: SchemasState,
  name: number | string,
  context?: string,
): SchemaVersion[] =>
  schemasNamed(state, name, context).flatMap((schema) =>
    sortedByKey(valueIn(state.schemaUses, schema.id) ?? [])
      .map(([, version]) => version)
      .filter(({ subject }) => contextOf(subject) === schema.context),
  );

/**
 * Returns the schema versions, including soft-deleted ones, that reference any of the given
 * `versions` of `subject`.
 */
export function referrersOf(
  state: SchemasState,
  subject: string,
  versions: ReadonlySet<number>,
): SchemaVersion[] {
  const isWanted = (to: SchemaReference): boolean =>
    to.subject === subject && versions.has(to.version);
  return entriesIn(state.schemas)
    .flatMap(([, byContext]) => sortedByKey(byContext))
    .filter(([context, { references }]) => qualifyReferences(context, references).some(isWanted))
    .flatMap(([context, { id }]) => versionsUsingSchema(state, id, context));
}
