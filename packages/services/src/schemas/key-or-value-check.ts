/**
 * Validates the keys or the values of one batch against their schemas, using one snapshot of the
 * schema registry.
 */
import { utf8Encode } from '@relevo/base/bytes';
import type { InterruptibleWork } from '@relevo/base/event-loop-time-budget';
import type { ClusterImage } from '@relevo/controller/image';
import {
  schemaContextForDecodingRecord,
  schemaContextOfTopic,
  contextsUsingSchema,
} from '@relevo/controller/schemas/contexts';
import {
  hasSubject,
  schemaOfSubjectVersion,
  versionsUsingSchema,
  subjectVersionsOf,
} from '@relevo/controller/schemas/lookups';
import { SCHEMA_CONTEXT_SETTING, unqualifiedSubject } from '@relevo/domain/schema-contexts';
import type { RecordCursorView } from '@relevo/replicas/partition-io';
import {
  SCHEMA_ID_HEADERS,
  repairMissingProtobufIndexes,
  stripSchemaIdPrefix,
  schemaIdOf,
} from '@relevo/schema/framing';
import type { RecordKeyOrValuePart, SchemaId } from '@relevo/schema/framing';
import { SCHEMA_PAYLOAD_BYTES_MAX } from '@relevo/schema/limits';
import { PayloadError, schemaFindingText } from '@relevo/schema/schema';
import type { PayloadWithoutSchemaId, Schema } from '@relevo/schema/schema';
import type { SubjectReadCheck } from '../core/schema-rights.ts';
import { transitiveSchemaReferences } from './parsed-schemas.ts';
import type { ParsedSchemaCache } from './parsed-schemas.ts';

/**
 * A JSON payload without a schema id is tried against this many of the subject's latest versions.
 */
const PLAIN_VERSIONS_MAX = 20;
/** How many parsed schemas are cached while one batch is validated. Each record could use a different schema. */
const REMEMBERED_MAX = 8;
const HIDDEN = 'to learn why, you need the right to read the schema and those that it refers to';
const HEADERS = {
  key: utf8Encode(SCHEMA_ID_HEADERS.key),
  value: utf8Encode(SCHEMA_ID_HEADERS.value),
};

export interface KeyOrValueSchemaRule {
  readonly topic: string;
  readonly part: RecordKeyOrValuePart;
  /** Whether invalid records are refused. If not, they are only counted. */
  readonly refuses: boolean;
  /** The subject name strategy, as the name of Confluent's class without its package. */
  readonly strategy: string;
  readonly requiresId: boolean;
}

export interface SchemaMismatch {
  readonly message: string;
  /** Whether a schema version that this broker has not heard of yet could make the record valid. */
  readonly dependsOnRegistry: boolean;
}

interface Named {
  readonly schema: Schema;
  /** The subjects under which this schema is registered and not deleted, without any `:.context:` prefix. */
  readonly subjects: ReadonlySet<string>;
  /** Whether the producer may read the schema and its references, so that an error may quote them. */
  readonly isShown: () => boolean;
}

export class KeyOrValueSchemaCheck {
  readonly rule: KeyOrValueSchemaRule;
  readonly #state: ClusterImage;
  readonly #parsed: ParsedSchemaCache;
  readonly #mayRead: SubjectReadCheck;
  readonly #subject: string;
  /** The registry namespace in which to look up records' schema ids. If undefined, it is chosen separately per id. */
  readonly #context: string | undefined;
  readonly #named = new Map<SchemaId, Named>();
  #latest: ReturnType<typeof subjectVersionsOf> | undefined;

  constructor(
    rule: KeyOrValueSchemaRule,
    state: ClusterImage,
    parsed: ParsedSchemaCache,
    mayRead: SubjectReadCheck,
  ) {
    this.#mayRead = mayRead;
    this.rule = rule;
    this.#state = state;
    this.#parsed = parsed;
    this.#subject = `${rule.topic}-${rule.part}`;
    const isOpen = rule.strategy === 'TopicNameStrategy' && !hasSubject(state, this.#subject);
    this.#context = schemaContextOfTopic(state, rule.topic) ?? (isOpen ? undefined : '');
  }

  /**
   * Checks the record's key or value, and returns the mismatch if it is invalid. A tombstone or a
   * missing key always passes.
   */
  *check(record: RecordCursorView): InterruptibleWork<SchemaMismatch | undefined> {
    const { part } = this.rule;
    const data = record[part];
    if (data === null) return undefined;
    if (data.length > SCHEMA_PAYLOAD_BYTES_MAX)
      return this.#mismatch(
        `has more than ${SCHEMA_PAYLOAD_BYTES_MAX} bytes, which is too much to check`,
      );
    const header = (record.hasHeaders ? record.lastHeader(HEADERS[part]) : null) ?? undefined;
    const id = schemaIdOf(data, header);
    if (id === undefined) {
      if (header === undefined) return yield* this.#checkPlain(data);
      return this.#mismatch(`has no schema id in the header ${SCHEMA_ID_HEADERS[part]}`);
    }
    const named = this.#named.get(id) ?? (yield* this.#load(id));
    if (named === undefined)
      return this.#mismatch(
        versionsUsingSchema(this.#state, id).some(({ deleted }) => !deleted)
          ? `names schema ${id}, which is not in the topic's context: see ${SCHEMA_CONTEXT_SETTING}`
          : `names schema ${id}, which is not registered here, or is deleted`,
        true,
      );
    const mismatch = this.#checkFramed(id, named, data, header);
    if (mismatch === undefined || named.isShown()) return mismatch;
    return this.#mismatch(
      `is not valid here with schema ${id}: ${HIDDEN}`,
      mismatch.dependsOnRegistry,
    );
  }

  #checkFramed(
    id: SchemaId,
    { schema, subjects }: Named,
    data: Uint8Array,
    header: Uint8Array | undefined,
  ): SchemaMismatch | undefined {
    let payload: PayloadWithoutSchemaId;
    try {
      const asFramed = stripSchemaIdPrefix(schema.type, data, header);
      payload = repairMissingProtobufIndexes(asFramed, schema);
      if (payload !== asFramed && this.rule.requiresId)
        return this.#mismatch(
          'has no message indexes after its schema id, and the topic has schema.id.required',
        );
    } catch (error) {
      if (!(error instanceof PayloadError)) throw error;
      return this.#mismatch(`is malformed: ${error.message}`);
    }
    const subject = this.#subjectFor(schema, payload);
    if (subject === undefined)
      return this.#mismatch(
        `has no record name in schema ${id}, which ${this.rule.strategy} needs`,
      );
    if (!subjects.has(subject))
      return this.#mismatch(
        `names schema ${id}, which is no version of the subject "${subject}"`,
        true,
      );
    const finding = schema.check(payload);
    return finding && this.#mismatch(`does not fit schema ${id}: ${schemaFindingText(finding)}`);
  }

  #searchContext(id: SchemaId): string {
    if (contextsUsingSchema(this.#state, id, this.#subject).length === 0) return '';
    return schemaContextForDecodingRecord(
      this.#state,
      id,
      { topic: this.rule.topic, subject: this.#subject },
      this.#mayRead,
    );
  }

  *#load(id: SchemaId): InterruptibleWork<Named | undefined> {
    const uses = versionsUsingSchema(
      this.#state,
      id,
      this.#context ?? this.#searchContext(id),
    ).filter(({ deleted }) => !deleted);
    if (uses[0] === undefined) return undefined;
    const stored = schemaOfSubjectVersion(this.#state, uses[0]);
    const schema = this.#parsed.get(this.#state, stored);
    const isShown = (): boolean =>
      uses.some(({ subject }) => this.#mayRead(subject)) &&
      transitiveSchemaReferences(this.#state, stored).every(({ subject }) =>
        this.#mayRead(subject),
      );
    const named = {
      schema,
      isShown,
      subjects: new Set(uses.map(({ subject }) => unqualifiedSubject(subject))),
    };
    if (this.#named.size === REMEMBERED_MAX) this.#named.clear();
    this.#named.set(id, named);
    yield;
    return named;
  }

  /**
   * Checks a payload without a schema id against the subject's latest JSON schemas. If none fits,
   * returns the mismatch with the latest version.
   */
  *#checkPlain(bytes: Uint8Array): InterruptibleWork<SchemaMismatch | undefined> {
    if (this.rule.requiresId)
      return this.#mismatch('has no schema id, and the topic has schema.id.required');
    this.#latest ??= subjectVersionsOf(this.#state, (this.#context ?? '') + this.#subject)
      .slice(-PLAIN_VERSIONS_MAX)
      .reverse();
    let why: string | undefined;
    for (const { id, version } of this.#latest) {
      const named = this.#named.get(id) ?? (yield* this.#load(id));
      if (named?.schema.type !== 'JSON') break;
      const finding = named.schema.check({ bytes, message: [] });
      if (finding === undefined) return undefined;
      why ??= `does not fit version ${version} of "${this.#subject}": ${named.isShown() ? schemaFindingText(finding) : HIDDEN}`;
      yield;
    }
    why ??=
      this.#latest.length === 0
        ? `has no schema id, and the subject "${this.#subject}" has no schema: register one`
        : `has no schema id: encode it with a schema of "${this.#subject}"`;
    return this.#mismatch(why, true);
  }

  #subjectFor(schema: Schema, { message }: PayloadWithoutSchemaId): string | undefined {
    const { strategy, topic } = this.rule;
    if (strategy === 'TopicNameStrategy') return this.#subject;
    const name = schema.recordName(message);
    return name === undefined || strategy === 'RecordNameStrategy' ? name : `${topic}-${name}`;
  }

  #mismatch(predicate: string, dependsOnRegistry = false): SchemaMismatch {
    return { message: `the ${this.rule.part} ${predicate}`, dependsOnRegistry };
  }
}
