/** The type that defines an HTTP API route, and the zod schemas that several routes share. */
import { RECORD_ID_LENGTH_MAX } from '@relevo/domain/record-ids';
import { z } from 'zod';
import { HTTP_LONG_POLL_MAX_MS } from './limits.ts';

export interface Route {
  readonly method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
  /** The URL path. A placeholder `{name}` refers to a field of `input`. */
  readonly path: string;
  readonly summary: string;
  /** The fields that are not in the path: a query for GET, DELETE and routes with `content`, otherwise a JSON body. */
  readonly input: z.ZodObject;
  /** The schema of the 200 response. Fields that are not in the schema are not sent. */
  readonly output: z.ZodType;
  /** The schemas of the request body by media type, for a route that reads its body itself. */
  readonly content?: Readonly<Record<string, z.ZodType>>;
  /** Optional request headers, each with its meaning. */
  readonly headers?: Readonly<Record<string, string>>;
  /** The answer is a stream of server-sent events, each with an `output`. */
  readonly isStream?: true;
  /** Whether the route can be called without authentication. */
  readonly isOpen?: true;
}

export const hasJsonBody = ({ method, content }: Route): boolean =>
  method !== 'GET' && method !== 'DELETE' && content === undefined;

export const numberSchema = z.number();
export const stringSchema = z.string();
export const booleanSchema = z.boolean();
export const numericIdListSchema = z.array(numberSchema);
export const emptyObjectSchema = z.object({});

/** A string in a request. Lone surrogates are rejected, because they cannot be encoded as UTF-8. */
export const wellFormedStringSchema = stringSchema
  .max(32_767)
  .refine((given) => !/\p{Surrogate}/u.test(given), 'has half of a surrogate pair');
/** Text that is short enough to fit into a URL. */
export const urlLengthLimitedStringSchema = wellFormedStringSchema.max(1_024);
export const resourceNameSchema = urlLengthLimitedStringSchema.min(1);
export const jobIdSchema = wellFormedStringSchema.min(1).max(RECORD_ID_LENGTH_MAX);
export const nonNegativeInt32Schema = z.int32().min(0);
export const recordOffsetSchema = z.int().min(0);
export const defaultFalseFlagSchema = booleanSchema.default(false);
export const executeFlagSchema = defaultFalseFlagSchema.describe(
  'False: only show what would happen.',
);
export const longPollWaitMsSchema = z
  .int()
  .min(0)
  .max(HTTP_LONG_POLL_MAX_MS)
  .default(0)
  .describe('How long to wait if there is nothing yet.');

export const settingValuesSchema = z
  .record(wellFormedStringSchema, z.union([wellFormedStringSchema, numberSchema, booleanSchema]))
  .default({});
export const settingChangeSchemaFields = {
  set: settingValuesSchema,
  unset: z
    .array(resourceNameSchema)
    .default([])
    .describe('Settings that go back to their defaults.'),
};

export const problemDetailsSchema = z
  .object({
    title: stringSchema,
    status: numberSchema,
    code: stringSchema.describe("Relevo's error code."),
    detail: stringSchema.describe('What happened, and what to do.'),
    retriable: booleanSchema,
  })
  .meta({ title: 'Problem' });

export const warningsListSchema = z
  .array(stringSchema)
  .optional()
  .describe('What was done as asked, but was probably not meant. Missing if there is nothing.');

export const valueEncodingSchema = z
  .enum(['json', 'text', 'base64'])
  .default('json')
  .describe('How values are shown. Bytes that are not JSON fall back to text, and then to base64.');

export const decodeFlagSchema = defaultFalseFlagSchema.describe(
  'Turn keys and values that have a schema id into JSON.',
);

const decodedWith = z
  .object({
    id: numberSchema,
    type: stringSchema,
    subject: stringSchema,
    version: numberSchema,
    name: stringSchema.optional().describe('The name of the Avro record or Protobuf message.'),
  })
  .meta({ title: 'RecordSchema' })
  .optional();
const decodeError = stringSchema
  .optional()
  .describe('Why it could not be decoded, and is shown as it is stored.');
export const SCHEMA_DECODING_RESPONSE_FIELDS = {
  keySchema: decodedWith,
  keyError: decodeError,
  valueSchema: decodedWith,
  valueError: decodeError,
};

const encoding = z.literal('base64').optional();
const header = z
  .object({ key: stringSchema, value: stringSchema.nullable(), valueEncoding: encoding })
  .meta({ title: 'RecordHeader' });

export const apiRecordSchema = z
  .object({
    topic: stringSchema,
    partition: numberSchema,
    offset: numberSchema,
    timestamp: numberSchema.describe('Ms since 1970.'),
    key: stringSchema.nullable(),
    keyEncoding: encoding,
    value: z
      .unknown()
      .describe(
        'A string is text, or a number that a double would round. null is a tombstone. Anything else is the stored JSON.',
      ),
    valueEncoding: encoding,
    headers: z.array(header),
    ...SCHEMA_DECODING_RESPONSE_FIELDS,
  })
  .meta({ title: 'StoredRecord' });

export const newRecordSchema = z
  .object({
    key: z.unknown().optional(),
    keyEncoding: encoding,
    value: z
      .unknown()
      .describe(
        'A string is stored as text, and other JSON as it is written. null is a tombstone.',
      ),
    valueEncoding: encoding,
    headers: z.union([z.record(stringSchema, stringSchema.nullable()), z.array(header)]).optional(),
    partition: nonNegativeInt32Schema.optional().describe('Default: chosen by the key.'),
    timestamp: z
      .union([recordOffsetSchema, z.iso.datetime({ offset: true })])
      .optional()
      .describe('Ms since 1970, or a time with its zone. Default: now.'),
  })
  .meta({ title: 'NewRecord' });

export const skippedRangesSchema = z
  .array(
    z
      .object({
        partition: nonNegativeInt32Schema,
        from: recordOffsetSchema
          .optional()
          .describe('Missing, like `to`, if the offsets are not known.'),
        to: recordOffsetSchema.optional().describe('The offset after the last.'),
        reason: z.enum(['openTransaction', 'aborted', 'deleted', 'unavailable', 'afterEndTime']),
        detail: stringSchema,
      })
      .meta({ title: 'SkippedOffsets' }),
  )
  .describe('The parts of the logs that were left out, and why.');

export const jobStatusSchema = z.object({
  offset: numberSchema,
  state: z.enum([
    'unknown',
    'waiting',
    'delayed',
    'held',
    'accepted',
    'failed',
    'deleted',
    'done',
    'forgotten',
  ]),
  isCancelled: booleanSchema.optional().describe('True for a `done` job that was cancelled.'),
  attempts: numberSchema.describe('0: none, or not known any more.'),
  deliverAtMs: numberSchema.optional(),
  finishedAtMs: numberSchema.optional().describe('Known as long as the outcome of the job.'),
  copyOffset: numberSchema
    .optional()
    .describe('Where a retry or a redrive has written the job again.'),
  holder: stringSchema.optional(),
  progress: stringSchema.optional(),
  result: stringSchema.optional(),
  error: stringSchema.optional(),
});
