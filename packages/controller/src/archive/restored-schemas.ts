/**
 * The schemas that come back with a single topic, if some were deleted permanently after the
 * backup: those of its subjects, and those that they refer to. A deleted schema's id is never
 * given to another one, so they keep the ids that the records name.
 */
import { ApiError } from '@relevo/base/errors';
import {
  SCHEMA_CONTEXT_SETTING,
  parseSchemaContextSetting,
  qualifySchemaReferences,
  schemaContextOfSubject,
  unqualifiedSubject,
} from '@relevo/domain/schema-contexts';
import type { TopicFromRestorePoint } from '../commands.ts';
import type { ClusterImage, LiveTopic } from '../image.ts';
import type { SchemaVersion, SchemasState } from '../parts/schemas.ts';
import type { MetadataRecord } from '../records.ts';
import { replayMetadataRecords } from '../replay.ts';
import {
  hasSubject,
  requireSubjectVersion,
  schemaOfSubjectVersion,
  schemasByIdOrDigest,
  subjectNames,
  subjectVersionsOf,
} from '../schemas/lookups.ts';
import { RegistryError } from '../schemas/registry-error.ts';
import { planSchemaChange } from '../schemas/schema-commands.ts';
import { topicSettings } from '../settings/topic-config.ts';

/** Returns no records if the cluster has all the schemas. Throws if one of them cannot be added. */
export function restoredSchemaRecords(
  image: ClusterImage,
  { source, name, registry }: TopicFromRestorePoint,
): MetadataRecord[] {
  if (registry === undefined) return [];
  // Each version follows those that it refers to, and maps to its subject in this cluster.
  const needed = new Map<SchemaVersion, string>();
  const need = (version: SchemaVersion, subject: string): void => {
    if (needed.get(version) === subject) return;
    const { context, references } = schemaOfSubjectVersion(registry, version);
    for (const to of qualifySchemaReferences(context, references))
      need(requireSubjectVersion(registry, to, true), to.subject);
    needed.set(version, subject);
  };
  for (const [subject, renamed] of subjectsOf(registry, source, name))
    for (const version of subjectVersionsOf(registry, subject, true)) need(version, renamed);
  const isStored = ({ id, subject }: SchemaVersion): boolean =>
    schemasByIdOrDigest(image, id, schemaContextOfSubject(subject)).some(({ text }) => text !== '');
  if (needed.keys().every(isStored)) return [];

  let state = image;
  return [...needed].flatMap(([one, subject]) => {
    const { id, version } = one;
    const own = subjectVersionsOf(image, subject, true).find((each) => each.version === version);
    if (own?.id === id && isStored(one)) return [];
    const schema = schemaOfSubjectVersion(registry, one);
    // A subject that this cluster uses keeps its latest version. Deleted versions stay readable.
    const deleted = one.deleted || subjectVersionsOf(image, subject).length > 0;
    const value = { schema, version, deleted, settings: new Map(), lastId: 0 };
    try {
      const { records } = planSchemaChange(state, { subject, change: { case: 'copy', value } });
      state = replayMetadataRecords(state, records, image).image;
      return records;
    } catch (error) {
      if (!(error instanceof RegistryError)) throw error;
      throw new ApiError(
        'POLICY_VIOLATION',
        `nothing was restored: the records of "${source.name}" need schema ${id}, which was deleted permanently, and version ` +
          `${version} of "${subject}" cannot take it (${error.message}); for a subject of the topic, another name for the topic helps too`,
      );
    }
  });
}

/** Returns the subjects of a topic, each with the name that it has once the topic is called `newName`. */
function subjectsOf(
  registry: SchemasState,
  { name, config }: LiveTopic,
  newName: string,
): (readonly [string, string])[] {
  const { confluentKeySubjectNameStrategy, confluentValueSubjectNameStrategy } =
    topicSettings(config);
  const strategies = `${confluentKeySubjectNameStrategy} ${confluentValueSubjectNameStrategy}`;
  const named = parseSchemaContextSetting(config.get(SCHEMA_CONTEXT_SETTING));
  return subjectNames(registry).flatMap((subject) => {
    const [context, plain] = [schemaContextOfSubject(subject), unqualifiedSubject(subject)];
    // A topic that names no context uses another one only if the default context lacks the subject.
    if (context !== (named ?? '') && (named !== undefined || hasSubject(registry, plain)))
      return [];
    // The name of a record has no hyphen.
    const end = plain.slice(plain.lastIndexOf('-') + 1);
    const isOfTopic =
      plain === `${name}-${end}` &&
      (end === 'key' || end === 'value' || strategies.includes('TopicRecordNameStrategy'));
    if (isOfTopic) return [[subject, `${context}${newName}-${end}`]];
    return plain === end && /\bRecordNameStrategy/.test(strategies) ? [[subject, subject]] : [];
  });
}
