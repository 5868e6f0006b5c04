/**
 * The schema registry's part of the cluster metadata. Schemas are stored as text and never parsed
 * here, so a release with a stricter parser can still load them.
 *
 * A permanently deleted schema loses its text, but keeps its id and hash. So its id is never given
 * to another schema, and registering it again returns the old id.
 *
 * All contexts (namespaces) take new ids from one counter. Only imported schemas, which bring their
 * own ids, can make one id mean different schemas in two contexts.
 */
import { assert, defined } from '@relevo/base/assert';
import { schemaContextOfSubject } from '@relevo/domain/schema-contexts';
import { bucketedMapEntries, bucketedMapGet, bucketedMapWith } from './buckets.ts';
import type { BucketedMap } from './buckets.ts';
import { validateTextLength } from './limits.ts';
import { sortedByKey } from './part.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

export const SUBJECT_LENGTH_MAX = 1024;
/** The pseudo subject under which the schema registry stores its global default settings. */
export const GLOBAL_SETTINGS_SUBJECT = '';
/** The fixed overhead that each schema, version and setting adds to the size of the registry. */
const ENTRY_SIZE = 100;

export interface SchemaReference {
  readonly name: string;
  readonly subject: string;
  readonly version: number;
}

export interface StoredSchema {
  /** The registry context (namespace) of the schema. It is also the default context of the schema's references. */
  readonly context: string;
  readonly id: number;
  /** The schema's GUID. It equals `digest`, unless the schema was imported with another GUID. */
  readonly guid: string;
  /**
   * A hash of the schema's type, text, references, metadata and rule set, and of the digests of the
   * referenced schemas.
   */
  readonly digest: string;
  readonly type: string;
  /** The schema's source text; empty once its last version has been deleted permanently. */
  readonly text: string;
  readonly references: readonly SchemaReference[];
  readonly metadata: string;
  readonly ruleSet: string;
  /** The parse error, if the schema was imported although it could not be parsed. Otherwise empty. */
  readonly unchecked: string;
}

export interface SchemaEntry extends StoredSchema {
  readonly kind: 'schemaEntry';
}

export interface SchemaVersion {
  readonly kind: 'schemaVersion';
  readonly subject: string;
  readonly version: number;
  readonly id: number;
  /** Whether the version is soft-deleted. */
  readonly deleted: boolean;
  readonly removed: boolean;
}

export interface SubjectSetting {
  readonly kind: 'subjectSetting';
  readonly subject: string;
  readonly name: string;
  /** The setting's new value. An empty string resets it, so that the subject uses the registry's default. */
  readonly value: string;
}

export interface SchemaIdCounterRecord {
  readonly kind: 'schemaIds';
  readonly last: number;
}

export type SchemaRegistryMetadataRecord =
  | SchemaEntry
  | SchemaVersion
  | SubjectSetting
  | SchemaIdCounterRecord;

/** A map of maps, none of which is empty. */
type Nested<Outer extends string | number, Inner, Value> = BucketedMap<
  Outer,
  ReadonlyMap<Inner, Value>
>;

export interface SchemasState {
  readonly lastSchemaId: number;
  /** The schemas by id and context. */
  readonly schemas: Nested<number, string, SchemaEntry>;
  readonly subjects: Nested<string, number, SchemaVersion>;
  readonly subjectSettings: Nested<string, string, SubjectSetting>;
  /** The schema ids for each GUID and each digest. An import can give one schema several ids. */
  readonly schemasByGuid: Nested<string, number, true>;
  /** For each schema id, the subject versions that use it, in all contexts. */
  readonly schemaUses: Nested<number, string, SchemaVersion>;
  /** The approximate size of all stored schemas, versions and settings, in characters. */
  readonly registrySize: number;
}

const recordsIn = <Outer extends string | number, Inner extends string | number, Value>(
  map: Nested<Outer, Inner, Value>,
): Value[] =>
  bucketedMapEntries(map).flatMap(([, inner]) => sortedByKey(inner).map(([, record]) => record));

export const SCHEMA_METADATA_FIELDS: MetadataFieldDefinitions<
  SchemasState,
  SchemaRegistryMetadataRecord
> = {
  lastSchemaId: {
    empty: 0,
    snapshot: ({ lastSchemaId: last }) => (last === 0 ? [] : [{ kind: 'schemaIds', last }]),
  },
  schemas: { empty: new Map(), snapshot: ({ schemas }) => recordsIn(schemas) },
  subjects: { empty: new Map(), snapshot: ({ subjects }) => recordsIn(subjects) },
  subjectSettings: { empty: new Map(), snapshot: (state) => recordsIn(state.subjectSettings) },
  schemasByGuid: { empty: new Map(), snapshot: () => [] },
  schemaUses: { empty: new Map(), snapshot: () => [] },
  registrySize: { empty: 0, snapshot: () => [] },
};

export const SCHEMA_METADATA_RECORDS: MetadataRecordDefinitions<
  SchemaRegistryMetadataRecord,
  MetadataPartDraft<SchemasState>
> = {
  schemaIds: {
    parse: ({ last }) => ({ kind: 'schemaIds', last }),
    validate: () => undefined,
    replay: ({ last }, { state }) => void (state.lastSchemaId = Math.max(state.lastSchemaId, last)),
  },
  schemaEntry: {
    parse: (fields) => ({ ...fields, kind: 'schemaEntry' }),
    validate: ({ id, guid }) =>
      id < 1 ? 'its id is not positive' : validateTextLength('its GUID', guid, 1),
    replay(record, draft) {
      const { state } = draft;
      const { id, context, guid, digest } = record;
      const before = bucketedMapGet(state.schemas, id)?.get(context);
      const isSame = before === undefined || (before.digest === digest && before.guid === guid);
      assert(isSame, 'a schema id keeps its meaning', { id });
      state.schemas = withNested(draft, state.schemas, [id, context], record);
      for (const key of new Set([guid, digest]))
        state.schemasByGuid = withNested(draft, state.schemasByGuid, [key, id], true);
      state.lastSchemaId = Math.max(state.lastSchemaId, id);
      state.registrySize += schemaRegistryEntrySizeOf(record) - schemaRegistryEntrySizeOf(before);
    },
  },
  schemaVersion: {
    parse: (fields) => ({ ...fields, kind: 'schemaVersion' }),
    validate: ({ subject, version }) =>
      version < 1
        ? 'it is not positive'
        : validateTextLength('its subject', subject, 1, SUBJECT_LENGTH_MAX),
    replay(record, draft) {
      const { state } = draft;
      const { subject, version, id } = record;
      defined(
        bucketedMapGet(state.schemas, id)?.get(schemaContextOfSubject(subject)),
        'the schema of a version',
      );
      const before = bucketedMapGet(state.subjects, subject)?.get(version);
      assert((before?.id ?? id) === id, 'a version keeps its schema', { subject, version });
      const after = record.removed ? undefined : record;
      state.subjects = withNested(draft, state.subjects, [subject, version], after);
      state.schemaUses = withNested(draft, state.schemaUses, [id, `${subject} ${version}`], after);
      state.registrySize += schemaRegistryEntrySizeOf(after) - schemaRegistryEntrySizeOf(before);
    },
  },
  subjectSetting: {
    parse: (fields) => ({ ...fields, kind: 'subjectSetting' }),
    validate: ({ subject }) => validateTextLength('its subject', subject, 0, SUBJECT_LENGTH_MAX),
    replay(record, draft) {
      const { state } = draft;
      const { subject, name } = record;
      const before = bucketedMapGet(state.subjectSettings, subject)?.get(name);
      const after = record.value === '' ? undefined : record;
      state.subjectSettings = withNested(draft, state.subjectSettings, [subject, name], after);
      state.registrySize += schemaRegistryEntrySizeOf(after) - schemaRegistryEntrySizeOf(before);
    },
  },
};

/** What a schema, version or setting adds to the size of the registry, in characters. */
export function schemaRegistryEntrySizeOf(
  record: StoredSchema | { readonly subject: string } | undefined,
): number {
  if (record === undefined) return 0;
  if ('subject' in record) return ENTRY_SIZE + record.subject.length;
  const { text, metadata, ruleSet, references, context, unchecked } = record;
  const names = references.reduce((sum, one) => sum + one.name.length + one.subject.length, 0);
  const texts = [text, metadata, ruleSet, context, unchecked];
  return texts.reduce((sum, { length }) => sum + length, ENTRY_SIZE + names);
}

function withNested<Outer extends string | number, Inner, Value>(
  draft: MetadataPartDraft<SchemasState>,
  map: Nested<Outer, Inner, Value>,
  [outer, key]: readonly [Outer, Inner],
  value: Value | undefined,
): Nested<Outer, Inner, Value> {
  const before = bucketedMapGet(map, outer);
  const inner = before === undefined ? new Map<Inner, Value>() : draft.writable(before);
  if (value === undefined) inner.delete(key);
  else inner.set(key, value);
  return bucketedMapWith(draft, map, outer, inner.size === 0 ? undefined : inner);
}
