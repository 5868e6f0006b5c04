/**
 * Compares a schema that a client submits with its subject's versions, in one snapshot of the
 * registry.
 */
import { utf8Encode } from '@relevo/base/bytes';
import type { Cryptography } from '@relevo/base/ports';
import type { InterruptibleWork } from '@relevo/base/event-loop-time-budget';
import { SUBJECT_LENGTH_MAX } from '@relevo/controller/parts/schemas';
import type {
  SchemaReference,
  SchemaVersion,
  SchemasState,
  StoredSchema,
} from '@relevo/controller/parts/schemas';
import {
  LATEST_SCHEMA_VERSION,
  hasChosenCompatibility,
  requireSubjectVersion,
  schemaOfSubjectVersion,
  subjectSettingsOf,
  subjectVersionsOf,
} from '@relevo/controller/schemas/lookups';
import { RegistryError, invalidSchemaError } from '@relevo/controller/schemas/registry-error';
import {
  schemaContextOfSubject,
  qualifiedSubject,
  qualifySchemaReferences,
} from '@relevo/domain/schema-contexts';
import { schemaGuidFromBytes } from '@relevo/schema/framing';
import { SCHEMA_IMPORTS_MAX, SCHEMA_BYTES_MAX } from '@relevo/schema/limits';
import { schemaForCompatibilityCheck, schemaFindingText } from '@relevo/schema/schema';
import type { SchemaFinding, Schema } from '@relevo/schema/schema';
import {
  jsonWithSortedKeysAndNoNulls,
  isEquivalentSchemaMetadataJson,
  withConfluentVersion,
} from './contracts.ts';
import { transitiveSchemaReferences, parseSchemaWithReferences } from './parsed-schemas.ts';
import type { ReferencedSchema, ParsedSchemaCache } from './parsed-schemas.ts';
import { judgeTypedEdit } from './typed-edit.ts';
import type { SchemaFindings } from './typed-edit.ts';

const FINDINGS_MAX = 100;
const REASON_LENGTH_MAX = 400;
const GUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/;

/** A schema that a client wants to register, look up or check. See `NewSchema` in schemas.proto. */
export interface NewSchema extends Omit<StoredSchema, 'digest' | 'context' | 'unchecked'> {
  readonly subject: string;
  readonly version: number;
  readonly normalize: boolean;
  readonly typed?: boolean;
}

export interface SchemaSearchOptions {
  readonly isLookUp?: boolean;
  readonly withDeleted?: boolean;
}

export class SubmittedSchema {
  readonly state: SchemasState;
  /**
   * The client's schema, with its texts in canonical form, and with references to "latest" resolved
   * to version numbers.
   */
  readonly #canonical: NewSchema & Pick<StoredSchema, 'context'>;
  readonly #schema: Schema;
  #equivalent: SchemaVersion | undefined;

  /** Parses a client's schema and resolves its references. Call `checkUsable` afterwards to report parse errors. */
  constructor(
    state: SchemasState,
    request: NewSchema,
    settings?: Record<'mode' | 'normalize', string>,
  ) {
    checkLimits(request);
    const { mode, normalize } = settings ?? subjectSettingsOf(state, request.subject);
    const context = schemaContextOfSubject(request.subject);
    const references = request.references.map((to) =>
      resolved(state, context, to, mode === 'IMPORT'),
    );
    const source = { type: request.type, text: request.text, context, references };
    const { schema } = parseSchemaWithReferences(state, source, { mayBeUnchecked: true });
    const isNormalized = !schema.unchecked && (request.normalize || normalize === 'true');
    this.state = state;
    this.#schema = schema;
    this.#canonical = {
      ...request,
      context,
      text: isNormalized ? schema.normalized() : schema.canonical,
      references,
      metadata: jsonWithSortedKeysAndNoNulls('metadata', request.metadata),
      ruleSet: jsonWithSortedKeysAndNoNulls('ruleSet', request.ruleSet),
    };
    checkLimits(this.#canonical);
  }

  /**
   * Throws INVALID_SCHEMA if the schema cannot be parsed. A schema that is being imported is
   * exempt. So is one that is already registered, because producers register their schema again at
   * each start.
   */
  checkUsable({ withDeleted }: SchemaSearchOptions): void {
    const { unchecked } = this.#schema;
    if (unchecked && this.#canonical.id === 0 && this.registered(withDeleted) === undefined)
      throw invalidSchemaError(unchecked.reason);
  }

  /** All schemas that the client's schema references, directly or indirectly. */
  get imports(): ReferencedSchema[] {
    return transitiveSchemaReferences(this.state, this.#canonical);
  }

  /** Returns the subject's latest version that equals the submitted schema, or undefined if there is none. */
  registered(withDeleted = false): SchemaVersion | undefined {
    const { text, references } = this.#canonical;
    const same = this.#eligible(
      withDeleted,
      (stored) =>
        [text, this.#schema.canonical].includes(stored.text) &&
        this.#keyOf(stored.references) === this.#keyOf(references),
    );
    return same[0] ?? this.#equivalent;
  }

  /**
   * Searches the subject for a version that differs from the submitted schema only in form, and
   * remembers it as the match. For example, Java's generated Avro classes inline referenced
   * schemas. Meaningless differences in order are ignored too, if the request is only a lookup or
   * the stored version was imported without validation.
   */
  *findEquivalent(
    parsed: ParsedSchemaCache,
    { isLookUp = false, withDeleted = false }: SchemaSearchOptions,
  ): InterruptibleWork<void> {
    if (this.registered(withDeleted) !== undefined) return;
    const key = this.#keyOf(this.#canonical.references);
    const mayBeInlined = key === '' && this.#schema.resolved !== undefined;
    const textOf = (schema: Schema): string => schema.resolved?.(true) ?? schema.normalized();
    let own: string | undefined;
    for (const one of this.#eligible(withDeleted, ({ references, unchecked }) =>
      this.#keyOf(references) === key ? isLookUp || unchecked !== '' : mayBeInlined,
    )) {
      own ??= textOf(this.#schema);
      yield;
      const old = parsed.get(this.state, schemaOfSubjectVersion(this.state, one));
      yield;
      if (textOf(old) !== own) continue;
      this.#equivalent = one;
      return;
    }
  }

  #keyOf(references: readonly SchemaReference[]): string {
    return keyOf(qualifySchemaReferences(this.#canonical.context, references));
  }

  /**
   * Returns the subject's versions that could equal the client's schema: those that pass
   * `isWanted`, and agree with each type, version, id, GUID, metadata or rules field that the
   * client has set. The newest come first, and soft-deleted ones last.
   */
  #eligible(withDeleted: boolean, isWanted: (stored: StoredSchema) => boolean): SchemaVersion[] {
    const offer = this.#canonical;
    const versions = subjectVersionsOf(this.state, offer.subject, withDeleted).slice(
      offer.version === LATEST_SCHEMA_VERSION ? -1 : 0,
    );
    const matches = versions.filter((one) => {
      const stored = schemaOfSubjectVersion(this.state, one);
      return (
        stored.type === offer.type &&
        isWanted(stored) &&
        (offer.version <= 0 || offer.version === one.version) &&
        (['id', 'guid'] as const).every(
          (field) => !offer[field] || offer[field] === stored[field],
        ) &&
        (['metadata', 'ruleSet'] as const).every(
          (field) => !offer[field] || isEquivalentSchemaMetadataJson(offer[field], stored[field]),
        )
      );
    });
    return matches.reverse().sort((a, b) => Number(a.deleted) - Number(b.deleted));
  }

  /**
   * Returns the schema in its stored form. If it has no metadata or rules, it inherits those of the
   * subject's latest version. Otherwise registering it could drop a rule that makes clients encrypt
   * fields.
   */
  toStored({ hash }: Cryptography): StoredSchema {
    const { state } = this;
    const { subject, context, id, guid, type, text, references, ...own } = this.#canonical;
    const latest = id === 0 ? subjectVersionsOf(state, subject).at(-1) : undefined;
    const inherited = latest === undefined ? own : schemaOfSubjectVersion(state, latest);
    const next = (subjectVersionsOf(state, subject, true).at(-1)?.version ?? 0) + 1;
    const metadata =
      id === 0
        ? withConfluentVersion(
            own.metadata || inherited.metadata,
            next,
            own.version === LATEST_SCHEMA_VERSION,
          )
        : own.metadata;
    const ruleSet = own.ruleSet || inherited.ruleSet;
    const targets = qualifySchemaReferences(context, references).map(
      (to) => schemaOfSubjectVersion(state, requireSubjectVersion(state, to, true)).digest,
    );
    const identity = JSON.stringify([type, text, keyOf(references), targets, metadata, ruleSet]);
    const digest = schemaGuidFromBytes(hash('sha256', utf8Encode(identity)).subarray(0, 16));
    const unchecked = this.#schema.unchecked?.reason.slice(0, REASON_LENGTH_MAX) ?? '';
    return { context, id, guid, digest, type, text, references, metadata, ruleSet, unchecked };
  }

  /**
   * Lists the submitted schema's incompatibilities with the subject's existing versions, according
   * to the subject's compatibility level. If `only` is given, it compares with just that version.
   */
  *incompatibilities(parsed: ParsedSchemaCache, only?: SchemaVersion): InterruptibleWork<string[]> {
    const own = schemaForCompatibilityCheck(this.#schema);
    const { compatibility: level } = subjectSettingsOf(this.state, this.#canonical.subject);
    if (level === 'NONE') return [];
    const all = only ? [only] : subjectVersionsOf(this.state, this.#canonical.subject);
    const found: string[] = [];
    for (const one of all.slice(level.endsWith('TRANSITIVE') ? 0 : -1).reverse()) {
      if (this.#schema.unchecked && one.id === this.registered()?.id) continue;
      const old = schemaForCompatibilityCheck(
        parsed.get(this.state, schemaOfSubjectVersion(this.state, one)),
      );
      const name = `version ${one.version}`;
      if (typeof own === 'string') return [`it ${own}`];
      if (typeof old === 'string')
        return [`${name} ${old}: compare them yourself, and set the level NONE to go on`];
      if (old.type !== own.type) return [`${name} is ${old.type}, not ${own.type}`];
      yield;
      if (!level.startsWith('FORWARD'))
        found.push(...texts(`it cannot read ${name}`, own.incompatibilities(old)));
      yield;
      if (!level.startsWith('BACKWARD'))
        found.push(...texts(`${name} cannot read it`, old.incompatibilities(own)));
      if (found.length > 0) break;
      yield;
    }
    return found;
  }

  /**
   * Lists warnings about using the submitted schema to read data written with earlier versions. A
   * warning that applies to several versions is listed once, for the newest of them.
   */
  *warnings(parsed: ParsedSchemaCache, only?: SchemaVersion): InterruptibleWork<string[]> {
    const found = new Map<string, string>();
    const comparable = yield* this.#comparableVersions(parsed, only);
    const versions = [...comparable.values()];
    for (const [version, old] of comparable) {
      for (const text of this.#schema.warnings(old, { versions }).map(schemaFindingText))
        if (found.has(text) || found.size < FINDINGS_MAX)
          found.set(text, `data of version ${version}: ${text}`);
      yield;
    }
    return [...found.values()];
  }

  /** Judges the submitted schema as the definition of a typed topic. See `typed-edit.ts`. */
  *typedFindings(parsed: ParsedSchemaCache): InterruptibleWork<SchemaFindings> {
    const { state } = this;
    const { subject } = this.#canonical;
    const { compatibility } = subjectSettingsOf(state, subject);
    const found: SchemaFindings = { incompatibilities: [], warnings: [] };
    if (compatibility === 'NONE') return found;
    found.incompatibilities.push(...(yield* this.incompatibilities(parsed)));
    const level = hasChosenCompatibility(state, subject) ? compatibility : undefined;
    const comparable = yield* this.#comparableVersions(parsed);
    const edit = { schema: this.#schema, versions: [...comparable.values()], level };
    for (const [version, old] of [...comparable].reverse()) {
      if (found.incompatibilities.length > 0) break;
      const more = yield* judgeTypedEdit(edit, old, version);
      found.incompatibilities.push(...more.incompatibilities.slice(0, FINDINGS_MAX));
      found.warnings.push(...more.warnings.slice(0, FINDINGS_MAX - found.warnings.length));
    }
    return found;
  }

  /** Parses the subject's versions that have the submitted schema's format, and returns them by their numbers. */
  *#comparableVersions(
    parsed: ParsedSchemaCache,
    only?: SchemaVersion,
  ): InterruptibleWork<Map<number, Schema>> {
    const found = new Map<number, Schema>();
    for (const one of only ? [only] : subjectVersionsOf(this.state, this.#canonical.subject)) {
      const old = schemaForCompatibilityCheck(
        parsed.get(this.state, schemaOfSubjectVersion(this.state, one)),
      );
      yield;
      if (typeof old !== 'string' && old.type === this.#schema.type) found.set(one.version, old);
    }
    return found;
  }

  /**
   * Runs the stricter checks that apply only to new schemas, not to imported or already registered
   * schemas. `text` is the schema as the user wrote it, with its line breaks. If `text` is empty,
   * nothing is checked.
   */
  checkStrictly(text: string): void {
    if (text !== '')
      parseSchemaWithReferences(this.state, { ...this.#canonical, text }, { strict: true });
  }
}

const texts = (context: string, findings: readonly SchemaFinding[]): string[] =>
  findings.slice(0, FINDINGS_MAX).map((finding) => `${context}: ${schemaFindingText(finding)}`);

const keyOf = (references: readonly SchemaReference[]): string =>
  references
    .map((to) => JSON.stringify([to.name, to.subject, to.version]))
    .sort()
    .join();

function checkLimits({ text, metadata, ruleSet, references, id, guid }: NewSchema): void {
  if (text.trim() === '') throw new RegistryError('invalidSchema', 'Empty schema');
  const all = [text, metadata, ruleSet, ...references.map(({ name }) => name)].join('');
  if (all.length > SCHEMA_BYTES_MAX || utf8Encode(all).length > SCHEMA_BYTES_MAX)
    throw invalidSchemaError(
      `with its metadata and rules it has more than ${SCHEMA_BYTES_MAX} bytes: split it, and use references`,
    );
  if (/\p{Surrogate}/u.test(all)) throw invalidSchemaError('it has half of a surrogate pair');
  if (references.length > SCHEMA_IMPORTS_MAX)
    throw invalidSchemaError(`it refers to more than ${SCHEMA_IMPORTS_MAX} others`);
  if (references.some(({ name }) => name === '' || name.length > SUBJECT_LENGTH_MAX))
    throw invalidSchemaError(
      `the name of a reference must have 1 to ${SUBJECT_LENGTH_MAX} characters`,
    );
  if (id < 0) throw invalidSchemaError('its id must be positive');
  if (guid !== '' && (id === 0 || !GUID.test(guid)))
    throw invalidSchemaError('a GUID must be a UUID in lower case, and come with an id');
}

function resolved(
  state: SchemasState,
  context: string,
  { name, subject, version }: SchemaReference,
  withDeleted: boolean,
): SchemaReference {
  const to = { subject: qualifiedSubject(context, subject), version };
  try {
    return { name, subject, version: requireSubjectVersion(state, to, withDeleted).version };
  } catch (error) {
    if (!(error instanceof RegistryError)) throw error;
    throw invalidSchemaError(
      `No schema reference found for subject "${to.subject}" and version ${to.version}: register it first`,
    );
  }
}
