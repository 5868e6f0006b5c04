/** Parses and validates requests to the Confluent-compatible schema registry API. */
import { validationTextOf } from '@relevo/base/validation-text';
import { LATEST_SCHEMA_VERSION } from '@relevo/controller/schemas/lookups';
import { RegistryError } from '@relevo/controller/schemas/registry-error';
import { SCHEMA_ID_MAX } from '@relevo/controller/schemas/schema-commands';
import {
  schemaContextPrefixOf,
  schemaContextOfSubject,
  qualifiedSubject,
  withoutDefaultSchemaContext,
} from '@relevo/domain/schema-contexts';
import type { NewSchema } from '@relevo/services/schemas/submitted-schema';
import type { SubjectSettingsUpdate } from '@relevo/services/schemas/schema-changes';
import type { FastifyRequest } from 'fastify';
import { z } from 'zod';
import { checkNoBodyOnDelete, parseJsonObject, jsonBodyBytesToString } from '../bodies.ts';
import { HttpError } from '../problems.ts';

/** A boolean query parameter in any letter case, because Python clients write `False`. */
const flag = z.stringbool().default(false);
/** An unsupported option. `false` is accepted, because clients also send options that are off. */
const off = z.literal(false, 'it is not supported').optional();
const offFlag = flag.refine((isWanted) => !isWanted, 'it is not supported');
const object = z
  .looseObject({})
  .transform((value) => JSON.stringify(value))
  .default('');

const QUERY = z.strictObject({
  deleted: flag,
  deletedOnly: flag,
  permanent: flag,
  latestOnly: flag,
  normalize: flag,
  verbose: flag,
  defaultToGlobal: flag,
  force: flag,
  aliases: flag,
  deletedAsNegative: flag,
  referenceFormat: z.string().default(''),
  contextPrefix: z.string().default(''),
  subjectPrefix: z.string().optional(),
  offset: z.coerce.number().int().min(0).default(0),
  limit: z.coerce.number().int().default(-1),
  format: z.enum(['serialized', 'resolved', 'default']).optional(),
  // For a lookup by schema id: the subject to prefer if several subjects have a schema with that
  // id.
  subject: z.string().default(''),
  fetchMaxId: offFlag,
  recursive: offFlag,
  key: z.union([z.string(), z.array(z.string())]).default([]),
  value: z.union([z.string(), z.array(z.string())]).default([]),
});

/**
 * The query parameters of a GET. Unknown ones are ignored, because KafkaJS's registry client sends
 * some. Those marked `off` are Confluent features that Relevo lacks, and are refused.
 */
const READ_QUERY = z.object({
  ...QUERY.shape,
  findTags: off,
  ruleType: off,
  resourceType: off,
  associationType: off,
  lifecycle: off,
});

const SCHEMA = z.strictObject({
  schema: z.string().default(''),
  schemaType: z.string().default('AVRO'),
  references: z
    .array(
      z.object({
        name: z.string(),
        subject: z.string(),
        version: z.int32().default(LATEST_SCHEMA_VERSION),
      }),
    )
    .default([]),
  metadata: object,
  ruleSet: object,
  id: z
    .int32()
    .refine((id) => id > 0 || id === -1, 'must be positive')
    .default(-1),
  version: z.int32().min(LATEST_SCHEMA_VERSION).default(0),
  guid: z.string().default(''),
  // Also accept fields that only responses need, because tools post back schemas that they have
  // read.
  subject: z.string().optional(),
  unchecked: z.string().optional(),
  ts: z.number().optional(),
  deleted: off,
  propagateSchemaTags: off,
});

const CONFIG = z.strictObject({
  compatibility: z.string().optional(),
  // Responses use this name for `compatibility`, and clients send back what they have read.
  compatibilityLevel: z.string().optional(),
  normalize: z.boolean().optional(),
  validateFields: off,
  validateRules: off,
  validateNewSchemas: z.literal(true, 'it cannot be switched off').optional(),
});

const MODE = z.strictObject({ mode: z.string() });

type Flag =
  | 'deleted'
  | 'deletedOnly'
  | 'deletedAsNegative'
  | 'permanent'
  | 'latestOnly'
  | 'normalize'
  | 'verbose'
  | 'defaultToGlobal'
  | 'force';

/**
 * The parsed path, query and body of a schema registry request. Path parameters that the route does
 * not have are "" or 0.
 */
export interface RegistryInput extends Readonly<Record<Flag, boolean>> {
  readonly subject: string;
  readonly version: number;
  readonly id: number;
  readonly guid: string;
  /** The prefix by which to filter subjects, including the schema context. Undefined if there is no filter. */
  readonly subjectPrefix: string | undefined;
  readonly referenceFormat: string;
  readonly offset: number;
  readonly limit: number;
  readonly serialized: boolean;
  readonly resolved: boolean;
  readonly preferredSubject: string;
  readonly contextPrefix: string;
  /** The `?key=…&value=…` pairs of the query. They select schemas by their metadata properties. */
  readonly properties: readonly (readonly [string, string | undefined])[];
  readonly body: Uint8Array;
}

export function parseRegistryInput(request: FastifyRequest, body: Uint8Array): RegistryInput {
  checkNoBodyOnDelete(request.method, body);
  // Convert parameter names to camel case: Python writes `deleted_only` and `reference_format`.
  const parameters = Object.entries(request.query ?? {}).map(
    ([name, text]) =>
      [name.replace(/_(.)/, (_, letter: string) => letter.toUpperCase()), text] as const,
  );
  const { format, key, value, ...query } = checked(
    request.method === 'GET' ? READ_QUERY : QUERY,
    Object.fromEntries(parameters),
    400,
  );
  const {
    context: named,
    subject = '',
    version,
    id = '0',
    guid = '',
  } = z.record(z.string(), z.string()).parse({ ...Object(request.params) });
  if (!/^-?\d{1,10}$/.test(id))
    throw new RegistryError('noSchema', 'Schema not found: an id is a number');
  const context = schemaContextPrefixOf(named ?? '.');
  if (schemaContextOfSubject(context) !== context)
    throw new HttpError(400, 'the name of a context cannot have a colon');
  // Accept `:.name` as a short form of the schema context `:.name:`.
  const inContext = (name: string): string =>
    withoutDefaultSchemaContext(qualifiedSubject(context, name.replace(/^:\.[^:]*$/, '$&:')));
  return {
    ...query,
    subjectPrefix:
      (named ?? query.subjectPrefix) &&
      qualifiedSubject(context || ':.:', query.subjectPrefix ?? ''),
    body,
    guid,
    id: Number(id),
    subject: inContext(subject),
    version: version === undefined ? 0 : versionOf(version),
    deleted: query.deleted || query.deletedOnly || query.deletedAsNegative,
    resolved: format === 'resolved',
    preferredSubject: inContext(query.subject),
    serialized: format === 'serialized',
    properties: [key].flat().map((name, at) => [name, [value].flat()[at]]),
  };
}

const bodyOf = ({ body }: RegistryInput): Readonly<Record<string, unknown>> =>
  parseJsonObject(jsonBodyBytesToString(body));

/** Parses the body of `PUT /config`. A null value removes that setting. */
export function parseConfigBody(input: RegistryInput): SubjectSettingsUpdate {
  const body = bodyOf(input);
  const {
    compatibilityLevel: level,
    compatibility = level,
    normalize,
  } = checked(CONFIG, body, 422);
  if (level !== undefined && level !== compatibility)
    throw new HttpError(422, 'compatibility and compatibilityLevel differ: send only one');
  return {
    subject: input.subject,
    compatibility: compatibility ?? (body['compatibility'] === null ? '' : undefined),
    normalize: body['normalize'] === null ? '' : normalize?.toString(),
  };
}

export function parseModeBody(input: RegistryInput): SubjectSettingsUpdate {
  const body = bodyOf(input);
  const { mode } = checked<{ mode?: string | undefined }>(
    body['mode'] === null ? MODE.partial() : MODE,
    body,
    422,
  );
  return { subject: input.subject, force: input.force, mode: mode ?? '' };
}

export function parseSchemaBody(input: RegistryInput): NewSchema {
  const {
    schema: text,
    schemaType: type,
    references,
    id,
    guid,
    unchecked: _,
    ...rest
  } = checked(SCHEMA, bodyOf(input), 422);
  return {
    ...rest,
    text,
    type,
    id: Math.max(id, 0),
    guid: guid.toLowerCase(),
    references:
      schemaContextOfSubject(input.subject) === ''
        ? references.map((to) => ({ ...to, subject: withoutDefaultSchemaContext(to.subject) }))
        : references,
    subject: input.subject,
    normalize: input.normalize,
  };
}

/**
 * Validates `fields`, or throws an HttpError with `status`. Null, empty strings and empty lists are
 * dropped first, because clients send them for the fields that they do not use.
 */
function checked<Value>(shape: z.ZodType<Value>, fields: object, status: number): Value {
  const isUsed = (value: unknown): boolean =>
    value !== null && value !== '' && !(Array.isArray(value) && value.length === 0);
  const result = shape.safeParse(
    Object.fromEntries(Object.entries(fields).filter(([, value]) => isUsed(value))),
    { error: validationTextOf },
  );
  if (result.success) return result.data;
  const causes = result.error.issues.map((issue) =>
    issue.code === 'unrecognized_keys'
      ? `this registry does not support ${issue.keys.join(', ')}: leave it out`
      : `${issue.path.join('.')}: ${issue.message}`,
  );
  throw new HttpError(status, causes.join('; '));
}

function versionOf(text: string): number {
  if (/^(latest|-1)$/i.test(text)) return LATEST_SCHEMA_VERSION;
  if (/^0*[1-9]\d*$/.test(text) && Number(text) <= SCHEMA_ID_MAX) return Number(text);
  throw new RegistryError(
    'invalidVersion',
    `The specified version '${text.slice(0, 40)}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string "latest"`,
  );
}
