import { REPLACED_JOB_STATES } from '@relevo/domain/record-ids';
import { z } from 'zod';
import { HTTP_RECORDS_PER_REQUEST_MAX, RECORD_SEARCH_BUDGET_MAX_MS } from '../limits.ts';
import {
  booleanSchema,
  decodeFlagSchema,
  defaultFalseFlagSchema,
  numericIdListSchema,
  nonNegativeInt32Schema,
  jobIdSchema,
  jobStatusSchema,
  resourceNameSchema,
  newRecordSchema,
  numberSchema,
  recordOffsetSchema,
  apiRecordSchema,
  urlLengthLimitedStringSchema,
  skippedRangesSchema,
  stringSchema,
  wellFormedStringSchema,
  valueEncodingSchema,
  longPollWaitMsSchema,
  warningsListSchema,
} from '../route.ts';
import type { Route } from '../route.ts';

const START =
  '`earliest`, `latest`, an offset, `-N` for the last N records of each partition, a time with its zone, or `@` and ms since 1970.';
const partitions = z.array(nonNegativeInt32Schema).optional().describe('Default: all.');
const cursor = stringSchema
  .optional()
  .describe('From an earlier answer. It replaces `from` and `partitions`.');
const until = stringSchema
  .optional()
  .describe(
    'A time with its zone. Only records with an earlier timestamp are returned. Repeat it with a cursor.',
  );
const isolation = z.enum(['read_committed', 'read_uncommitted']).default('read_committed');
const reading = {
  topic: resourceNameSchema,
  partitions,
  cursor,
  isolation,
  values: valueEncodingSchema,
  decode: decodeFlagSchema,
};
const schemaId = nonNegativeInt32Schema
  .min(1)
  .optional()
  .describe('For `encode`: use this schema instead.');
const message = resourceNameSchema
  .optional()
  .describe('For `encode`: a Protobuf message. Default: the first.');

export const RECORD_ROUTES = {
  writeRecords: {
    method: 'POST',
    path: '/v1/topics/{topic}/records',
    summary: 'Write records. The answer comes when every in-sync replica has them on disk',
    headers: {
      'Idempotency-Key':
        'Up to 255 characters. A repeat writes nothing, and gets the first receipts.',
      traceparent: 'W3C Trace Context. It becomes a header of each record that has none.',
      tracestate: 'It is stored with `traceparent`.',
    },
    input: z.strictObject({
      topic: resourceNameSchema,
      raw: defaultFalseFlagSchema.describe('The body is one value, whatever its type.'),
      split: z
        .enum(['lines', 'items'])
        .optional()
        .describe('Each line of the body, or each item of its JSON array, is one value.'),
      key: urlLengthLimitedStringSchema.optional().describe('For a raw or split body.'),
      keepHeaders: urlLengthLimitedStringSchema
        .optional()
        .describe(
          'The request headers to store in each record, such as `ce-*,content-type`. Logins and cookies are never stored.',
        ),
      partition: nonNegativeInt32Schema.optional().describe('For records that name none.'),
      jobId: jobIdSchema
        .optional()
        .describe('The name of the only record. Nothing is written while a job has that name.'),
      replaceIn: resourceNameSchema
        .optional()
        .describe('With `jobId`: cancel the job with that name in this queue, and write this one.'),
      tokens: defaultFalseFlagSchema.describe(
        'Add a token for `relevo verify receipt` to each receipt.',
      ),
      encode: defaultFalseFlagSchema.describe(
        'Encode JSON with the latest schemas of the subjects TOPIC-key and TOPIC-value.',
      ),
      keySchemaId: schemaId,
      valueSchemaId: schemaId,
      keyMessage: message,
      valueMessage: message,
      schemaIdIn: z
        .enum(['payload', 'header'])
        .optional()
        .describe(
          'Where `encode` puts schema ids. Default: payload, but keys of a topic that sets `schema.id.required=false` need the choice.',
        ),
    }),
    content: {
      'application/json': z.strictObject({
        records: z.array(newRecordSchema).min(1).max(HTTP_RECORDS_PER_REQUEST_MAX),
      }),
      'application/x-ndjson': stringSchema.describe('One record per line.'),
      'application/octet-stream': stringSchema.describe(
        'One value. So is a body of any other type.',
      ),
    },
    output: z.object({
      receipts: z.array(
        z
          .object({
            partition: numberSchema,
            offset: numberSchema,
            leaderEpoch: numberSchema,
            timestamp: numberSchema,
            syncedOn: numericIdListSchema,
            token: stringSchema.optional(),
            isRepeat: booleanSchema
              .optional()
              .describe('With `jobId`: this is the job of another send.'),
            replaced: z
              .enum(REPLACED_JOB_STATES)
              .optional()
              .describe('With `replaceIn`: what the earlier job was. `waiting`: it never runs.'),
          })
          .meta({ title: 'Receipt' }),
      ),
      warnings: warningsListSchema,
    }),
  },
  readRecords: {
    method: 'GET',
    path: '/v1/topics/{topic}/records',
    summary: 'Read a page of records. They are in order within each partition',
    input: z.strictObject({
      ...reading,
      from: stringSchema.default('earliest').describe(START),
      limit: z.int().min(1).max(HTTP_RECORDS_PER_REQUEST_MAX).default(100),
      waitMs: longPollWaitMsSchema,
    }),
    output: z.object({
      records: z.array(apiRecordSchema),
      cursor: stringSchema,
      atEnd: booleanSchema.describe('No records were left.'),
      skipped: skippedRangesSchema.optional(),
    }),
  },
  readNewestRecords: {
    method: 'GET',
    path: '/v1/topics/{topic}/records/newest',
    summary: 'Page back from the newest record. The partitions are merged by timestamp',
    input: z.strictObject({
      topic: resourceNameSchema,
      partitions,
      until,
      cursor,
      limit: z.int().min(1).max(1_000).default(100),
      values: valueEncodingSchema,
      decode: decodeFlagSchema,
    }),
    output: z.object({
      records: z.array(apiRecordSchema),
      skipped: skippedRangesSchema,
      cursor: stringSchema.optional().describe('Missing: there are no older records.'),
    }),
  },
  emptyTopic: {
    method: 'DELETE',
    path: '/v1/topics/{topic}/records',
    summary: 'Delete all records. The topic keeps its settings, and its offsets go on',
    input: z.strictObject({ topic: resourceNameSchema, partitions }),
    output: z.object({
      deleted: z.array(z.object({ partition: numberSchema, from: numberSchema, to: numberSchema })),
    }),
  },
  followRecords: {
    method: 'GET',
    path: '/v1/topics/{topic}/events',
    summary:
      'Follow a topic. Each `message` has a record; `ready` comes first, and `problem` ends the stream',
    headers: {
      'Last-Event-ID': 'Continue after this event, on any broker. An id is also a cursor.',
    },
    isStream: true,
    input: z.strictObject({
      ...reading,
      from: stringSchema.default('latest').describe(START),
      lastEventId: stringSchema
        .optional()
        .describe('In place of the header `Last-Event-ID`, as polyfills of EventSource send it.'),
    }),
    output: apiRecordSchema,
  },
  searchRecords: {
    method: 'POST',
    path: '/v1/topics/{topic}/search',
    summary:
      'Find the records that pass all given filters. Repeat the request with the cursor to go on',
    input: z.strictObject({
      topic: resourceNameSchema,
      key: wellFormedStringSchema
        .optional()
        .describe('The whole key. An integer or a UUID also finds its binary form.'),
      header: z
        .strictObject({ key: wellFormedStringSchema, value: wellFormedStringSchema.optional() })
        .optional(),
      text: resourceNameSchema
        .optional()
        .describe('A part of the key, the value or the value of a header.'),
      field: z
        .strictObject({ path: resourceNameSchema, value: urlLengthLimitedStringSchema })
        .optional()
        .describe(
          'A field of a JSON or decoded value, such as `items.sku`, and what it must equal.',
        ),
      ignoreCase: defaultFalseFlagSchema.describe('For `text`.'),
      cel: wellFormedStringSchema
        .min(1)
        .max(2_000)
        .optional()
        .describe(
          'A CEL expression with key, typedKey, value (parsed if it is JSON), text, headers, partition, offset and timestamp.',
        ),
      from: z.union([stringSchema, z.int()]).default('earliest').describe(START),
      until,
      partitions,
      cursor,
      limit: z.int().min(1).max(1_000).default(100),
      budgetMs: z.int().min(1).max(RECORD_SEARCH_BUDGET_MAX_MS).default(1_000),
      values: valueEncodingSchema,
      decode: decodeFlagSchema,
    }),
    output: z.object({
      records: z.array(apiRecordSchema),
      covered: z
        .array(
          z.object({
            partition: numberSchema,
            from: numberSchema,
            to: numberSchema,
            end: numberSchema,
            error: stringSchema.optional(),
          }),
        )
        .describe(
          'All matches from `from` up to `to` were returned, now or before, except in `skipped`. `end`: where the readable log ended when the search began.',
        ),
      skipped: skippedRangesSchema,
      scannedRecords: numberSchema.describe('In this request, like the next two.'),
      scannedBytes: numberSchema,
      celErrors: numberSchema.describe(
        'Records for which the expression or `field` failed, for example for lack of a field. They do not match.',
      ),
      celError: stringSchema.optional(),
      decodeErrors: numberSchema
        .optional()
        .describe('Records that could not be decoded. The filters saw their stored bytes.'),
      decodeError: stringSchema.optional(),
      cursor: stringSchema.optional().describe('Missing: the search is complete.'),
    }),
  },
  traceRecord: {
    method: 'GET',
    path: '/v1/topics/{topic}/partitions/{partition}/records/{offset}',
    summary: 'A record, and what became of it',
    input: z.strictObject({
      topic: resourceNameSchema,
      partition: nonNegativeInt32Schema,
      offset: recordOffsetSchema,
      deadLetterTopic: resourceNameSchema
        .optional()
        .describe('Also look here. Brokers know only the dead-letter topics of queues.'),
      values: valueEncodingSchema,
      decode: decodeFlagSchema,
    }),
    output: z.object({
      record: apiRecordSchema,
      transaction: z
        .object({
          state: z.enum(['open', 'committed', 'aborted', 'unknown']),
          producerId: numberSchema,
          transactionalId: stringSchema.optional(),
        })
        .optional(),
      groups: z.array(
        z.object({ group: stringSchema, committedOffset: numberSchema, hasPassed: booleanSchema }),
      ),
      queues: z.array(jobStatusSchema.extend({ queue: stringSchema })),
      deadLetters: z.array(
        z.object({
          topic: stringSchema,
          partition: numberSchema,
          offset: numberSchema,
          group: stringSchema,
          error: stringSchema,
          attempts: numberSchema,
        }),
      ),
      notes: z.array(stringSchema).describe('What could not be found out.'),
    }),
  },
} as const satisfies Record<string, Route>;
