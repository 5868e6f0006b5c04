/** Plans `schema import`: finds the schema versions to add or delete, and conflicts that would prevent that. */
import { errorMessageOf } from '@relevo/base/errors';
import type { RegisteredSchema, SchemaQuery, SchemasAdmin, SubjectSummary } from '@relevo/client';
import { schemaContextOfSubject, qualifySchemaReferences } from '@relevo/domain/schema-contexts';
import { exactJsonText, parseExactJson } from '@relevo/schema/exact-json';
import { parseImportedSchema } from '@relevo/schema/formats';
import { undefinedIfNotFound } from '@relevo/schema/json-records';
import {
  SCHEMA_IMPORTS_MAX,
  SCHEMA_BYTES_MAX,
  SCHEMA_WITH_IMPORTS_BYTES_MAX,
} from '@relevo/schema/limits';
import { subjectVersionText, type RemoteSchemaVersion } from '@relevo/schema/remote-registry';
import { SCHEMA_TYPES, SchemaError } from '@relevo/schema/schema';
import type { SchemaSource, SchemaType } from '@relevo/schema/schema';

const NUMBER_MAX = 2 ** 31 - 1;

export interface SchemaImportPlan {
  /** The schema versions to register, in the order in which to register them. */
  readonly additions: readonly NewVersion[];
  readonly deletions: readonly RemoteSchemaVersion[];
  readonly problems: readonly string[];
  /** The schema versions that Relevo cannot parse but imports anyway, each with the reason. */
  readonly unchecked: readonly string[];
}

type NewVersion = RemoteSchemaVersion & { readonly type: SchemaType };
type Content = Pick<RemoteSchemaVersion, 'type' | 'text' | 'references' | 'metadata' | 'ruleSet'>;

export async function planSchemaImport(
  schemas: SchemasAdmin,
  versions: readonly RemoteSchemaVersion[],
  subjects: readonly SubjectSummary[],
): Promise<SchemaImportPlan> {
  const here = new Map(
    subjects.flatMap(({ subject, versions: all }) =>
      all.map((each) => [subjectVersionText({ subject, ...each }), each] as const),
    ),
  );
  const sources = new Map<string, SchemaSource>();
  const identities = new Map<string, string>();
  const deleted = new Set<string>();
  const additions: NewVersion[] = [];
  const deletions: RemoteSchemaVersion[] = [];
  const problems: string[] = [];
  const unchecked: string[] = [];
  for (const given of versions) {
    const context = schemaContextOfSubject(given.subject);
    const remote = { ...given, references: qualifySchemaReferences(context, given.references) };
    const [name, { id }] = [subjectVersionText(remote), remote];
    const existing = here.get(name);
    try {
      const source = sourceOf(remote, sources);
      sources.set(name, source);
      const type = SCHEMA_TYPES.find((each) => each === remote.type);
      if (type === undefined) throw new SchemaError(`the type ${remote.type} is not supported`);
      checkLimits(remote, source);
      const schema = parseImportedSchema(type, source);
      if (schema.unchecked) unchecked.push(`${name}: ${schema.unchecked.reason}`);
      const identity = identityOf({ ...remote, text: schema.canonical });
      if (!identities.has(context + id)) await checkId(schemas, remote, identity);
      else if (identities.get(context + id) !== identity)
        throw new SchemaError(`another schema there has its id ${id}`);
      identities.set(context + id, identity);
      if (remote.deleted) deleted.add(name);
      else if (remote.references.some((each) => deleted.has(subjectVersionText(each))))
        throw new SchemaError('it refers to a deleted version');
      if (existing === undefined) additions.push({ ...given, type });
      else if (existing.id !== id)
        throw new SchemaError(`it has the id ${id} there, but ${existing.id} here`);
      else if (existing.deleted && !remote.deleted)
        throw new SchemaError('it was deleted here, but not there');
      if (remote.deleted && existing?.deleted !== true) deletions.unshift(remote);
    } catch (thrown) {
      if (!(thrown instanceof SchemaError)) throw thrown;
      problems.push(`${name}: ${thrown.message}`);
    }
  }
  const changed = new Set([...additions, ...deletions].map(({ subject }) => subject));
  // Fetch each subject's settings only to validate its name: the broker rejects an invalid one.
  for (const subject of changed) await schemas.settings(subject);
  for (const context of new Set([...changed].map(schemaContextOfSubject)))
    if ((await schemas.settings(context)).mode === 'READONLY_OVERRIDE')
      problems.push(
        `${context || 'this registry'} is in the mode READONLY_OVERRIDE; see "relevo schema settings"`,
      );
  return { additions, deletions, problems, unchecked };
}

function checkLimits(
  { id, version, text, metadata, ruleSet }: RemoteSchemaVersion,
  { imports }: SchemaSource,
): void {
  if (text.trim() === '') throw new SchemaError('it is empty');
  const size = imports.reduce((sum, each) => sum + each.text.length, text.length);
  if (imports.length > SCHEMA_IMPORTS_MAX || size > SCHEMA_WITH_IMPORTS_BYTES_MAX)
    throw new SchemaError(
      `it may refer to ${SCHEMA_IMPORTS_MAX} others, and have ${SCHEMA_WITH_IMPORTS_BYTES_MAX} bytes with them`,
    );
  if (Math.min(id, version) < 1 || Math.max(id, version) > NUMBER_MAX)
    throw new SchemaError(`its id and version must be from 1 to ${NUMBER_MAX}`);
  if (Buffer.byteLength(text + metadata + ruleSet) > SCHEMA_BYTES_MAX)
    throw new SchemaError(`with its metadata and rules it has more than ${SCHEMA_BYTES_MAX} bytes`);
}

/** Throws a `SchemaError` if this cluster already uses an imported schema's id or GUID for a different schema. */
async function checkId(
  schemas: SchemasAdmin,
  { id, guid, subject }: RemoteSchemaVersion,
  identity: string,
): Promise<void> {
  const context = schemaContextOfSubject(subject);
  const find = (query: SchemaQuery): Promise<RegisteredSchema | 'erased' | undefined> =>
    schemas
      .get({ ...query, preferredSubject: context })
      .then((found) => (schemaContextOfSubject(found.subject) === context ? found : undefined))
      .catch((error: unknown) =>
        errorMessageOf(error).includes('deleted permanently')
          ? 'erased'
          : undefinedIfNotFound(error),
      );
  const [byId, byGuid] = await Promise.all([
    find({ id }),
    guid === '' ? undefined : find({ guid }),
  ]);
  for (const [name, found] of [
    [`id ${id}`, byId],
    ['GUID', byGuid],
  ] as const)
    if (typeof found === 'object' && identityOf(found) !== identity)
      throw new SchemaError(
        `its ${name} belongs to another schema here, ${subjectVersionText(found)}`,
      );
  if (byId === 'erased' && byGuid !== 'erased')
    throw new SchemaError(`its id ${id} belongs to a schema that was deleted permanently here`);
  if (typeof byId === 'object' && guid !== '' && byId.guid !== guid)
    throw new SchemaError(`its id ${id} has another GUID here`);
}

function sourceOf(
  { text, references }: RemoteSchemaVersion,
  earlier: ReadonlyMap<string, SchemaSource>,
): SchemaSource {
  const imports = references.flatMap((reference) => {
    const found = earlier.get(subjectVersionText(reference));
    if (found === undefined)
      throw new SchemaError(
        `it refers to ${subjectVersionText(reference)}, which is not part of the import`,
      );
    return [...found.imports, { name: reference.name, text: found.text }];
  });
  return { text, imports: [...new Map(imports.map((each) => [each.name, each])).values()] };
}

const identityOf = ({ type, text, references, metadata, ruleSet }: Content): string =>
  JSON.stringify([
    ...[type, text, references.map((each) => [each.name, subjectVersionText(each)].join()).sort()],
    ...[metadata, ruleSet].map(
      (json) => json && exactJsonText(parseExactJson(json), { sorted: true }),
    ),
  ]);
