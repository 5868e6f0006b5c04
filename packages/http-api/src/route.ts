/** The type that defines an HTTP API route, and the zod schemas that several routes share. */
import { RECORD_ID_LENGTH_MAX } from '@relevo/domain/record-ids';
import { z } from 'zod';
import { WAIT_MAX_MS } from './limits.ts';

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

export const number = z.number();
export const string = z.string();
export const boolean = z.boolean();
export const ids = z.array(number);
export const emptyObjectSchema = z.object({});

/** A string in a request. Lone surrogates are rejected, because they cannot be encoded as UTF-8. */
export const text = string
  .max(32_767)
  .refine((given) => !/\p{Surrogate}/u.test(given), 'has half of a surrogate pair');
/** Text that is short enough to fit into a URL. */
export const urlSafeLengthText = text.max(1_024);
export const name = urlSafeLengthText.min(1);
export const jobId = text.min(1).max(RECORD_ID_LENGTH_MAX);
export const index = z.int32().min(0);
export const offset = z.int().min(0);
export const flag = boolean.default(false);
export const executeFlagSchema = flag.describe('False: only show what would happen.');
export const waitMs = z
  .int()
  .min(0)
  .max(WAIT_MAX_MS)
  .default(0)
  .describe('How long to wait if there is nothing yet.');

export const settingValues = z.record(text, z.union([text, number, boolean])).default({});
export const settingChanges = {
  set: settingValues,
  unset: z.array(name).default([]).describe('Settings that go back to their defaults.'),
};

export const problemDetailsSchema = z
  .object({
    title: string,
    status: number,
    code: string.describe("Relevo's error code."),
    detail: string.describe('What happened, and what to do.'),
    retriable: boolean,
  })
  .meta({ title: 'Problem' });

export const warningsListSchema = z
  .array(string)
  .optional()
  .describe('What was done as asked, but was probably not meant. Missing if there is nothing.');

export const valueEncodingSchema = z
  .enum(['json', 'text', 'base64'])
  .default('json')
  .describe('How values are shown. Bytes that are not JSON fall back to text, and then to base64.');

export const decodeFlagSchema = flag.describe(
  'Turn keys and values that have a schema id into JSON.',
);

const decodedWith = z
  .object({
    id: number,
    type: string,
    subject: string,
    version: number,
    name: string.optional().describe('The name of the Avro record or Protobuf message.'),
  })
  .meta({ title: 'RecordSchema' })
  .optional();
const decodeError = string
  .optional()
  .describe('Why it could not be decoded, and is shown as it is stored.');
export const SCHEMA_DECODING_PARAMETERS = {
  keySchema: decodedWith,
  keyError: decodeError,
  valueSchema: decodedWith,
  valueError: decodeError,
};

const encoding = z.literal('base64').optional();
const header = z
  .object({ key: string, value: string.nullable(), valueEncoding: encoding })
  .meta({ title: 'RecordHeader' });

export const apiRecordSchema = z
  .object({
    topic: string,
    partition: number,
    offset: number,
    timestamp: number.describe('Ms since 1970.'),
    key: string.nullable(),
    keyEncoding: encoding,
    value: z
      .unknown()
      .describe(
        'A string is text, or a number that a double would round. null is a tombstone. Anything else is the stored JSON.',
      ),
    valueEncoding: encoding,
    headers: z.array(header),
    ...SCHEMA_DECODING_PARAMETERS,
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
    headers: z.union([z.record(string, string.nullable()), z.array(header)]).optional(),
    partition: index.optional().describe('Default: chosen by the key.'),
    timestamp: z
      .union([offset, z.iso.datetime({ offset: true })])
      .optional()
      .describe('Ms since 1970, or a time with its zone. Default: now.'),
  })
  .meta({ title: 'NewRecord' });

export const skippedRangesSchema = z
  .array(
    z
      .object({
        partition: index,
        from: offset.optional().describe('Missing, like `to`, if the offsets are not known.'),
        to: offset.optional().describe('The offset after the last.'),
        reason: z.enum(['openTransaction', 'aborted', 'deleted', 'unavailable', 'afterEndTime']),
        detail: string,
      })
      .meta({ title: 'SkippedOffsets' }),
  )
  .describe('The parts of the logs that were left out, and why.');

export const jobStatusSchema = z.object({
  offset: number,
  state: z.enum(['unknown', 'waiting', 'delayed', 'held', 'accepted', 'failed', 'done']),
  isCancelled: boolean.optional().describe('True for a `done` job that was cancelled.'),
  mayHaveFailed: boolean
    .optional()
    .describe('True for a `done` job that may be a forgotten failure.'),
  attempts: number.describe('0: none, or not known any more.'),
  deliverAtMs: number.optional(),
  finishedAtMs: number.optional().describe('Known as long as the outcome of the job.'),
  copyOffset: number.optional().describe('Where a retry or a redrive has written the job again.'),
  holder: string.optional(),
  progress: string.optional(),
  result: string.optional(),
  error: string.optional(),
});
