/** Loads the user's local schemas: from schema files, or from code that exports topic definitions. */
import { readFile } from 'node:fs/promises';
import { parse, resolve } from 'node:path';
import { errorMessageOf } from '@relevo/base/errors';
import { decodeTextFile } from '@relevo/base/text-files';
import type { RegisteredSchema, SchemasAdmin } from '@relevo/client';
import {
  schemaContextOfSubject,
  qualifiedSubject,
  unqualifiedSubject,
} from '@relevo/domain/schema-contexts';
import type { RecordKeyOrValuePart } from '@relevo/schema/framing';
import { parseSubjectVersionSelector } from '@relevo/schema/json-records';
import type { SchemaType } from '@relevo/schema/schema';
import type { SchemaDefinition, TypedSchema } from '@relevo/schema/typed-schema';
import { CommandError, usageError } from '../exit-codes.ts';

const MODULE = /\.[cm]?[jt]sx?$/i;
const TYPES: Readonly<Record<string, SchemaType>> = {
  '.avsc': 'AVRO',
  '.proto': 'PROTOBUF',
  '.json': 'JSON',
};

export interface SchemaFileFlags {
  readonly subject?: string;
  readonly topic?: string;
  readonly type?: SchemaType;
  readonly reference?: readonly string[];
}

export interface CandidateSchema {
  readonly subject: string;
  readonly type: SchemaType;
  readonly text: string;
  readonly references: readonly {
    readonly name: string;
    readonly to: CandidateSchema | RegisteredSchema;
  }[];
  /** The topics known to use this schema. Absent if it was loaded only because another schema references it. */
  uses?: readonly SubjectTopicAndPart[];
}

export interface SubjectTopicAndPart {
  readonly topic: string;
  readonly part: RecordKeyOrValuePart;
  /** The `keyForm` option of a topic defined in the user's code. Schema files have only `topic` and `part`. */
  readonly keyForm?: unknown;
  readonly schemaIdIn?: unknown;
  readonly hasMaps?: boolean | undefined;
  readonly reader?: TypedSchema<unknown>['reader'];
}

/** Parses a subject named `TOPIC-key` or `TOPIC-value`. Returns undefined for any other name. */
export function parseSubjectName(subject: string): SubjectTopicAndPart | undefined {
  const [, topic, part] = /^([\w.-]+)-(key|value)$/.exec(unqualifiedSubject(subject)) ?? [];
  return topic === undefined ? undefined : { topic, part: part === 'key' ? part : 'value' };
}

/** Loads the schemas in the files. Each comes after the schemas that it refers to. */
export async function loadCandidateSchemas(
  files: readonly string[],
  options: SchemaFileFlags,
  schemas: SchemasAdmin,
): Promise<CandidateSchema[]> {
  const found = new Map<string, CandidateSchema>();
  const add = (candidate: CandidateSchema): CandidateSchema => {
    const known = found.get(candidate.subject) ?? candidate;
    if (known.text !== candidate.text)
      throw usageError(
        `there are two different schemas for the subject ${known.subject}; give one at a time`,
      );
    found.set(known.subject, known);
    return known;
  };
  const addDefined = (
    subject: string,
    type: SchemaType,
    { text, references }: SchemaDefinition,
  ): CandidateSchema =>
    add({
      subject,
      type,
      text,
      references: references.map((each) => ({
        name: each.name,
        to: addDefined(
          qualifiedSubject(schemaContextOfSubject(subject), each.subject),
          type,
          each.definition,
        ),
      })),
    });
  for (const file of files) {
    if (!MODULE.test(file)) add(await fromFile(file, options, schemas));
    else if ((options.subject ?? options.topic ?? options.type ?? options.reference) !== undefined)
      throw usageError(
        '--subject, --topic, --type and --reference are for schema files, not for modules',
      );
    else
      for (const { subject, schema, ...use } of await fromModule(file)) {
        const candidate = addDefined(
          await schemas.qualify(subject, use.topic),
          schema.schemaType,
          schema.definition,
        );
        const { hasMaps, reader } = schema;
        candidate.uses = [...(candidate.uses ?? []), { ...use, hasMaps, reader }];
      }
  }
  return [...found.values()];
}

async function fromFile(
  file: string,
  options: SchemaFileFlags,
  schemas: SchemasAdmin,
): Promise<CandidateSchema> {
  const text = await readFile(file).then(decodeTextFile).catch(unreadable(file));
  const { name: stem, ext } = parse(file);
  const { type = TYPES[ext.toLowerCase()] } = options;
  if (type === undefined) throw usageError(`name the format of ${file} with --type`);
  // Use the file name as the subject only if it looks like `orders-value`. Any other name is
  // probably not an existing subject, so the compatibility check would have nothing to compare
  // with, and always pass.
  const {
    subject: named = options.topic ? `${options.topic}-value` : parseSubjectName(stem) && stem,
  } = options;
  if (named === undefined)
    throw usageError(`name the subject of ${file} with --topic or --subject`);
  const use = parseSubjectName(named);
  const { topic = use?.topic } = options;
  const subject = topic === undefined ? named : await schemas.qualify(named, topic);
  const references = [];
  for (const given of options.reference ?? []) {
    const [name = '', target = name] = given.split(/=(.*)/s);
    const chosen = parseSubjectVersionSelector(target);
    references.push({
      name,
      to: await schemas.get({
        subject: qualifiedSubject(schemaContextOfSubject(subject), chosen.subject),
        version: chosen.version ?? 0,
      }),
    });
  }
  return {
    subject,
    type,
    text,
    references,
    uses: topic === undefined ? [] : [{ topic, part: use?.part ?? 'value' }],
  };
}

interface TopicPart {
  readonly subject: string;
  readonly schema: TypedSchema<unknown>;
}

/** Runs a module and returns its typed topics, also those inside an exported object or array. */
async function fromModule(file: string): Promise<(TopicPart & SubjectTopicAndPart)[]> {
  const { createJiti } = await import('jiti');
  const exported = await createJiti(import.meta.url, { fsCache: false })
    .import(resolve(file))
    .catch(unreadable(file));
  const values = new Set(membersOf(exported).flatMap((each) => [each, ...membersOf(each)]));
  const parts = [...values].filter(isObject).flatMap((each) =>
    (['key', 'value'] as const).flatMap((part) => {
      const { name: topic, [part]: typed, keyForm, schemaIdIn } = each;
      return typeof topic === 'string' && isTopicPart(typed)
        ? [{ topic, part, keyForm, schemaIdIn, subject: typed.subject, schema: typed.schema }]
        : [];
    }),
  );
  if (parts.length > 0) return parts;
  throw new CommandError(`${file} exports no topic with a schema; export what defineTopic returns`);
}

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null;

const membersOf = (value: unknown): unknown[] => (isObject(value) ? Object.values(value) : []);

/** A structural check. `instanceof` would fail, because the user's code imports its own copy of the SDK. */
const isTopicPart = (value: unknown): value is TopicPart =>
  isObject(value) && isObject(value['schema']) && 'schemaType' in value['schema'];

const unreadable =
  (file: string) =>
  (error: unknown): never => {
    throw new CommandError(`cannot load ${file}: ${errorMessageOf(error)}`);
  };
