/**
 * Changes the schema registry, with optimistic concurrency. The controller parses no schemas. A
 * broker checks compatibility and tries the change on its own image. It then sends the change with
 * its basis, the registry state that the check depended on. If that state has changed, or the
 * controller refuses the change, the broker must catch up and start again. Repeating a change
 * succeeds.
 */
import { ApiError } from '@relevo/base/errors';
import {
  GLOBAL_SETTINGS_SCHEMA_CONTEXT,
  schemaContextOfSubject,
  qualifySchemaReferences,
  unqualifiedSubject,
} from '@relevo/domain/schema-contexts';
import { KEPT_WORK_LEVEL, METADATA_VERSION, finalizedFeatureLevel } from '../cluster/features.ts';
import type { ClusterImage } from '../image.ts';
import { bucketedMapGet } from '../parts/buckets.ts';
import { isTopicStillMirrored, topicsOfMirror } from '../parts/mirrors.ts';
import { GLOBAL_SETTINGS_SUBJECT, schemaRegistryEntrySizeOf } from '../parts/schemas.ts';
import type {
  SchemaEntry,
  SchemaRegistryMetadataRecord,
  SchemaReference,
  SchemaVersion,
  SchemasState,
  StoredSchema,
} from '../parts/schemas.ts';
import { validateMetadataRecord } from '../records.ts';
import type { LiveTopic } from '../metadata/topic-image.ts';
import { topicOfSubject } from './contexts.ts';
import {
  SUBJECT_ERASED_SETTING,
  requireSubjectVersion,
  mirrorOfSubject,
  schemaReferrersOf,
  schemaOfSubjectVersion,
  schemasByIdOrDigest,
  subjectSettingsOf,
  subjectNames,
  versionsUsingSchema,
  subjectVersionsOf,
} from './lookups.ts';
import { RegistryError } from './registry-error.ts';

/**
 * The highest schema id and version number. Records have four bytes for an id, and Java's clients
 * read versions as `int`.
 */
export const SCHEMA_ID_MAX: number = 2 ** 31 - 1;
const SUBJECT_VERSIONS_MAX = 20_000;
/**
 * Limit for the size of the schema registry, in characters. Every node keeps the registry in
 * memory, and every snapshot copies it.
 */
const REGISTRY_SIZE_MAX = 64 * 2 ** 20;

export interface SchemaVersionAddition {
  /** The schema to register. If its id is 0 or its GUID is empty, the controller chooses one. */
  readonly schema: StoredSchema | undefined;
  /** The number of the new version; 0 means the subject's next one. */
  readonly version: number;
  readonly basis: string;
}

export interface SubjectVersionsDeletion {
  readonly versions: readonly number[];
  readonly permanent: boolean;
  readonly basis: string;
}

export interface SubjectSettingsChange {
  readonly values: ReadonlyMap<string, string>;
  readonly force: boolean;
}

/**
 * A schema version, subject settings, or both, that a mirror copies from its source registry. The
 * copy is applied even if the subject is in a read-only mode.
 */
export interface MirroredSubjectCopy {
  readonly schema: StoredSchema | undefined;
  readonly version: number;
  readonly deleted: boolean;
  readonly settings: ReadonlyMap<string, string>;
  /** Schema ids up to this one are reserved for the mirror's source cluster. */
  readonly lastId: number;
}

export interface SchemaChange {
  readonly subject: string;
  readonly change:
    | { readonly case: 'addition'; readonly value: SchemaVersionAddition }
    | { readonly case: 'deletion'; readonly value: SubjectVersionsDeletion }
    | { readonly case: 'settings'; readonly value: SubjectSettingsChange }
    | { readonly case: 'copy'; readonly value: MirroredSubjectCopy }
    | { readonly case: undefined };
}

export interface SchemaChangeAnswer {
  readonly isStale: boolean;
  /** The number of the newly registered schema version. Set only if the request registered a schema. */
  readonly version: number;
  readonly id: number;
  readonly guid: string;
}

interface Plan {
  readonly records: readonly SchemaRegistryMetadataRecord[];
  readonly response: SchemaChangeAnswer;
}

const DONE: SchemaChangeAnswer = { isStale: false, version: 0, id: 0, guid: '' };
const STALE: Plan = { records: [], response: { ...DONE, isStale: true } };

export function subjectStateFingerprintOf(
  state: SchemasState,
  subject: string,
  references: readonly SchemaReference[] = [],
): string {
  const versions = [
    ...subjectVersionsOf(state, subject),
    ...qualifySchemaReferences(schemaContextOfSubject(subject), references).map((to) =>
      bucketedMapGet(state.subjects, to.subject)?.get(to.version),
    ),
  ];
  // The broker and the controller must build identical JSON here, even if they run different
  // versions. So list the settings explicitly, which leaves out any that a later version adds.
  const { compatibility, mode, normalize, own } = subjectSettingsOf(state, subject);
  return JSON.stringify([
    { compatibility, mode, normalize, own },
    versions.map((one) => one && [one.version, one.id, +one.deleted]),
  ]);
}

export function decideAlterSchemas(
  image: ClusterImage,
  change: SchemaChange,
): Plan & { readonly atomic: boolean } {
  try {
    // Deleting a subject with many versions may take several metadata log entries, so it is not
    // atomic.
    return { ...planSchemaChange(image, change), atomic: change.change.case !== 'deletion' };
  } catch (error) {
    if (error instanceof RegistryError) return { ...STALE, atomic: true };
    throw error;
  }
}

/**
 * Returns the records and the answer for a change of the schema registry. Throws if the change is
 * refused.
 */
export function planSchemaChange(image: ClusterImage, { subject, change }: SchemaChange): Plan {
  if (change.case === undefined) throw new ApiError('INVALID_REQUEST', 'the change is empty');
  if (change.case === 'deletion') return planDeletion(image, subject, change.value);
  const plan =
    change.case === 'addition'
      ? planAddition(image, subject, change.value)
      : change.case === 'copy'
        ? planCopy(image, subject, change.value)
        : planSettings(image, subject, change.value);
  let growth = 0;
  for (const record of plan.records) {
    const invalid = validateMetadataRecord(record);
    if (invalid !== undefined)
      throw new ApiError('INVALID_REQUEST', `invalid ${record.kind}: ${invalid}`);
    if (record.kind === 'schemaIds') continue;
    // Changing a subject's existing settings is exempt from the registry's size limit. Otherwise a
    // full registry in READONLY mode could never be made writable again.
    const isKnown =
      subject === GLOBAL_SETTINGS_SUBJECT ||
      bucketedMapGet(image.subjectSettings, subject) !== undefined;
    if (record.kind !== 'subjectSetting' || !isKnown) growth += schemaRegistryEntrySizeOf(record);
  }
  if (growth === 0 || image.registrySize + growth <= REGISTRY_SIZE_MAX) return plan;
  throw notPermitted(
    `The registry holds at most ${REGISTRY_SIZE_MAX / 2 ** 20} MiB: delete unused versions permanently`,
  );
}

/**
 * Throws unless the subject's mode allows registering a schema: IMPORT requires an explicit `id`,
 * READWRITE forbids it, and read-only modes allow nothing. 0 means that the client gave no id.
 */
export function checkSubjectMode(state: SchemasState, subject: string, id: number): void {
  const isImport = writableMode(state, subject) === 'IMPORT';
  if (id > 0 && !isImport)
    throw notPermitted(
      `Subject ${subject} is not in import mode: leave out the id, or set the mode IMPORT`,
    );
  if (id === 0 && isImport)
    throw notPermitted(
      `Subject ${subject} is not in read-write mode: give an id, or set the mode READWRITE`,
    );
}

function writableMode(state: SchemasState, subject: string): string {
  const { mode } = subjectSettingsOf(state, subject);
  if (!mode.startsWith('READONLY')) return mode;
  throw notPermitted(`Subject ${subject} is in read-only mode: set the mode READWRITE first`);
}

/**
 * Whether the subject belongs to a topic that was created in this cluster, or that was mirrored and
 * has been promoted. Mirrors do not change such subjects.
 */
export function isLocalSubject(image: ClusterImage, subject: string): boolean {
  const topic = topicOf(image, subject);
  const entry = topic && image.mirroredTopics.get(topic.id);
  return (
    topic !== undefined && !(entry && (isTopicStillMirrored(entry) || entry.phase === 'rejoining'))
  );
}

const topicOf = (image: ClusterImage, subject: string): LiveTopic | undefined =>
  image.topicsByName.get(topicOfSubject(image, subject) ?? '');

function planCopy(state: ClusterImage, subject: string, copy: MirroredSubjectCopy): Plan {
  const { schema, version, deleted, settings, lastId } = copy;
  const records: SchemaRegistryMetadataRecord[] = [];
  for (const [name, value] of settings)
    records.push({ kind: 'subjectSetting', subject, name, value });
  if (lastId > state.lastSchemaId) records.push({ kind: 'schemaIds', last: lastId });
  if (schema === undefined) return { records, response: DONE };
  for (const reference of qualifySchemaReferences(schema.context, schema.references))
    requireSubjectVersion(state, reference, true);
  const { id } = schema;
  const entry = entryFor(state, schema);
  const known = bucketedMapGet(state.subjects, subject)?.get(version);
  if (known !== undefined && known.id !== id) records.push(...strand(state, known, id));
  if (!isStored(state, entry)) records.push(entry);
  if (known?.id !== id || known.deleted !== deleted)
    records.push({ kind: 'schemaVersion', subject, version, id, deleted, removed: false });
  return { records, response: DONE };
}

/**
 * Handles a local schema version, `own`, whose version number the mirror's source cluster uses for
 * another schema. If the topic's diverging local records were saved in a separate topic, `own` is
 * moved to that topic's subject, so that they stay readable. Otherwise this throws.
 */
function strand(
  image: ClusterImage,
  own: SchemaVersion,
  id: number,
): SchemaRegistryMetadataRecord[] {
  const { subject, version } = own;
  const topic = topicOf(image, subject);
  const cut = topic && image.mirroredTopics.get(topic.id)?.cut;
  if (
    topic &&
    cut?.timeline &&
    schemaReferrersOf(image, subject, new Set([version])).length === 0
  ) {
    const saved =
      schemaContextOfSubject(subject) +
      cut.savedTopic +
      unqualifiedSubject(subject).slice(topic.name.length);
    if (!bucketedMapGet(image.subjects, saved)?.has(version))
      return [
        { ...own, subject: saved },
        { ...own, deleted: true, removed: true },
      ];
  }
  throw notPermitted(
    `it has the id ${id} there, but ${own.id} here: delete this version permanently here`,
  );
}

function planAddition(
  state: ClusterImage,
  subject: string,
  { schema, version: wanted, basis }: SchemaVersionAddition,
): Plan {
  if (schema === undefined) throw new ApiError('INVALID_REQUEST', 'the schema is missing');
  const entry = entryFor(state, schema);
  const { id, guid } = entry;
  const versions = subjectVersionsOf(state, subject, true);
  const same = versions.findLast(
    (one) => one.id === id && !one.deleted && [0, one.version].includes(wanted),
  );
  if (same !== undefined)
    return { records: [], response: { ...DONE, id, guid, version: same.version } };
  if (basis !== subjectStateFingerprintOf(state, subject, schema.references)) return STALE;
  checkSubjectMode(state, subject, schema.id);
  // A mirrored subject accepts no local versions: the source would give the same version number to
  // another schema.
  const mirror = mirrorOfSubject(state, subject);
  if (topicsOfMirror(state, mirror).some(isTopicStillMirrored) && !isLocalSubject(state, subject))
    throw notPermitted(
      `Subject ${subject} is copied by mirror "${mirror}": register the schema at the source, or promote the mirror first`,
    );
  const next = (versions.at(-1)?.version ?? 0) + 1;
  const version = wanted || next;
  if (schema.id === 0 && version !== next)
    throw new RegistryError(
      'invalidSchema',
      `Version is not one more than previous version: the next one is ${next}`,
    );
  if (versions.some((one) => one.version === version && one.id !== id))
    throw notPermitted(
      `Version ${version} of ${subject} has another schema: delete it permanently first`,
    );
  if (version > SCHEMA_ID_MAX || versions.length >= SUBJECT_VERSIONS_MAX)
    throw notPermitted(
      `A subject has at most ${SUBJECT_VERSIONS_MAX} versions, with numbers up to ${SCHEMA_ID_MAX}: delete some of ${subject} permanently`,
    );
  const added: SchemaVersion = {
    kind: 'schemaVersion',
    subject,
    version,
    id,
    deleted: false,
    removed: false,
  };
  const records = isStored(state, entry) ? [added] : [entry, added];
  return { records, response: { ...DONE, id, guid, version } };
}

const isStored = (state: SchemasState, { id, context }: SchemaEntry): boolean =>
  Boolean(schemasByIdOrDigest(state, id, context)[0]?.text);

/**
 * The record for a schema, with its id and GUID. Equal schemas of one context share an id.
 */
function entryFor(state: SchemasState, schema: StoredSchema): SchemaEntry {
  const [known] = schemasByIdOrDigest(state, schema.id || schema.digest, schema.context);
  const id = known?.id ?? (schema.id || freeId(state));
  const guid = schema.guid || (known?.guid ?? schema.digest);
  const clash = [id, guid, schema.digest]
    .flatMap((name) => schemasByIdOrDigest(state, name, schema.context))
    .find((other) => other.digest !== schema.digest || (other.id === id && other.guid !== guid));
  if (clash === undefined) return { ...schema, kind: 'schemaEntry', id, guid };
  throw notPermitted(
    `Overwrite new schema with id ${id} is not permitted. This cluster has given id ${clash.id} and GUID ${clash.guid} ` +
      'to another schema, and records may use them: import into a cluster that has not',
  );
}

/** Returns the next schema id. If an import has taken the maximum id, searches downwards for an unused one. */
function freeId({ lastSchemaId, schemas }: SchemasState): number {
  let id = Math.min(lastSchemaId + 1, SCHEMA_ID_MAX);
  while (bucketedMapGet(schemas, id) !== undefined) id--;
  return id;
}

function planDeletion(
  state: ClusterImage,
  subject: string,
  { versions, permanent, basis }: SubjectVersionsDeletion,
): Plan {
  const numbers = new Set(versions);
  const all = subjectVersionsOf(state, subject, true);
  const doomed = new Set(
    all.filter((one) => numbers.has(one.version) && one.deleted === permanent).reverse(),
  );
  if (doomed.size === 0) return { records: [], response: DONE };
  if (basis !== subjectStateFingerprintOf(state, subject)) return STALE;
  writableMode(state, subject);
  // Look for a schema that references a version being deleted. Soft-deleted schemas can still be
  // read, so their references block a permanent deletion too.
  const referrer = schemaReferrersOf(state, subject, numbers).find(
    (one) => !doomed.has(one) && (permanent || !one.deleted),
  );
  if (referrer !== undefined) {
    const advice = `delete the versions with the schema id ${referrer.id}${permanent ? ' permanently' : ''} first`;
    throw new RegistryError(
      'referenced',
      `One or more references exist to the schema of subject ${subject}: ${advice}`,
    );
  }
  const records: Plan['records'][number][] = [...doomed].map((one) => ({
    ...one,
    deleted: true,
    removed: permanent,
  }));
  if (!permanent) return { records, response: DONE };
  // The mark comes first, because a large deletion is not atomic.
  if (finalizedFeatureLevel(state.features, METADATA_VERSION) >= KEPT_WORK_LEVEL)
    records.unshift({
      kind: 'subjectSetting',
      subject,
      name: SUBJECT_ERASED_SETTING,
      value: 'true',
    });
  for (const id of new Set([...doomed].map((one) => one.id))) {
    if (
      versionsUsingSchema(state, id, schemaContextOfSubject(subject)).every((one) =>
        doomed.has(one),
      )
    )
      records.push({
        ...schemaOfSubjectVersion(state, { id, subject }),
        text: '',
        references: [],
        metadata: '',
        ruleSet: '',
        unchecked: '',
      });
  }
  if (doomed.size === all.length)
    for (const name of subjectSettingsOf(state, subject).own)
      records.push({ kind: 'subjectSetting', subject, name, value: '' });
  return { records, response: DONE };
}

function planSettings(
  state: SchemasState,
  subject: string,
  { values, force }: SubjectSettingsChange,
): Plan {
  if (!values.has('mode')) writableMode(state, subject);
  if (
    values.get('mode') === 'IMPORT' &&
    !force &&
    subjectSettingsOf(state, subject).mode !== 'IMPORT'
  ) {
    const scope =
      unqualifiedSubject(subject) === ''
        ? subjectNames(state).filter((name) =>
            [schemaContextOfSubject(name), GLOBAL_SETTINGS_SCHEMA_CONTEXT].includes(subject),
          )
        : [subject];
    if (scope.some((name) => subjectVersionsOf(state, name).length > 0))
      throw notPermitted(
        'Cannot import since found existing subjects: use force to import beside them',
      );
  }
  return {
    records: [...values].map(([name, value]) => ({ kind: 'subjectSetting', subject, name, value })),
    response: DONE,
  };
}

const notPermitted = (message: string): RegistryError => new RegistryError('notPermitted', message);
