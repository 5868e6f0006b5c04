import { z } from 'zod';
import {
  booleanSchema,
  decodeFlagSchema,
  executeFlagSchema,
  nonNegativeInt32Schema,
  resourceNameSchema,
  numberSchema,
  recordOffsetSchema,
  apiRecordSchema,
  urlLengthLimitedStringSchema,
  stringSchema,
  wellFormedStringSchema,
  valueEncodingSchema,
} from '../route.ts';
import type { Route } from '../route.ts';

const group = urlLengthLimitedStringSchema.describe(
  'The queue or group. Empty: consumers without a group.',
);
const errorId = stringSchema
  .regex(/^[\da-f]{20}$/, 'is not an errorId from the list of dead letters')
  .optional()
  .describe('Only those with this error.');
const errorContains = wellFormedStringSchema
  .min(1)
  .max(200)
  .optional()
  .describe('Only those whose error contains this text. Case matters.');

const settling = {
  input: z.strictObject({
    topic: resourceNameSchema,
    group,
    errorId,
    errorContains,
    letters: z
      .array(z.strictObject({ partition: nonNegativeInt32Schema, offset: recordOffsetSchema }))
      .min(1)
      .max(500)
      .optional()
      .describe('Only those at these places in the dead-letter topic, if they still wait.'),
    ends: z
      .array(recordOffsetSchema)
      .optional()
      .describe('From a preview: only those that it has counted, and none that came later.'),
    limit: z.int().min(1).optional(),
    execute: executeFlagSchema,
  }),
  output: z.object({
    topics: z.array(z.object({ topic: stringSchema, count: numberSchema })),
    isComplete: booleanSchema.describe(
      'False: the limit or the time was reached, so there may be more.',
    ),
    ends: z
      .array(numberSchema)
      .optional()
      .describe('In a preview: for each partition, the offset before which it has counted.'),
  }),
};

export const DEAD_LETTER_ROUTES = {
  listDeadLetters: {
    method: 'GET',
    path: '/v1/topics/{topic}/dead-letters',
    summary: 'The dead letters in this topic that were not sent back or discarded, by their error',
    input: z.strictObject({
      topic: resourceNameSchema,
      group: urlLengthLimitedStringSchema.optional().describe('Only those of this queue or group.'),
      errorContains,
    }),
    output: z.object({
      errors: z
        .array(
          z.object({
            group: stringSchema.describe('Empty: from a consumer without a group.'),
            topic: stringSchema.describe('Where they came from.'),
            error: stringSchema.describe(
              'They all have exactly this error. It is cut to 500 characters.',
            ),
            errorId: stringSchema.describe('Stands for the topic and the whole error.'),
            count: numberSchema,
            firstMs: numberSchema,
            lastMs: numberSchema,
            examples: z.array(z.object({ partition: numberSchema, offset: numberSchema })),
          }),
        )
        .describe('The 500 most frequent.'),
      groups: z
        .array(
          z.object({
            group: stringSchema,
            count: numberSchema,
            redriveId: stringSchema.describe(
              'The group and transactional id whose ACLs a retry or discard needs.',
            ),
          }),
        )
        .describe('The totals, which include errors that are not listed.'),
      isComplete: booleanSchema.describe('False: there may be more.'),
      notes: z.array(stringSchema).describe('What is missing, and why.'),
    }),
  },
  readDeadLetters: {
    method: 'GET',
    path: '/v1/topics/{topic}/dead-letters/records',
    summary: 'A page of waiting dead letters with their keys and data, by partition and offset',
    input: z.strictObject({
      topic: resourceNameSchema,
      group,
      errorId,
      errorContains,
      cursor: stringSchema.optional().describe('From an earlier answer.'),
      limit: z.int().min(1).max(1_000).default(100),
      values: valueEncodingSchema,
      decode: decodeFlagSchema,
    }),
    output: z.object({
      letters: z.array(
        apiRecordSchema.extend({
          origin: z.object({ topic: stringSchema, partition: numberSchema, offset: numberSchema }),
          error: stringSchema,
          errorId: stringSchema,
          attempts: numberSchema.describe('0: unknown.'),
        }),
      ),
      cursor: stringSchema.optional().describe('Missing: there are no more.'),
    }),
  },
  redriveDeadLetters: {
    method: 'POST',
    path: '/v1/topics/{topic}/dead-letters/redrive',
    summary:
      'Send all or some dead letters of a queue or group back to where they came from, each exactly once',
    input: settling.input.extend({
      to: z
        .array(resourceNameSchema)
        .max(500)
        .optional()
        .describe(
          'Where ACLs are enforced, letters go back only to topics that the group reads, and to these.',
        ),
    }),
    output: settling.output.extend({
      withheld: settling.output.shape.topics
        .optional()
        .describe('These keep waiting, unless `to` names their topic.'),
    }),
  },
  discardDeadLetters: {
    method: 'POST',
    path: '/v1/topics/{topic}/dead-letters/discard',
    summary:
      'Leave all or some dead letters out of lists and redrives. Their records stay in the topic',
    ...settling,
  },
} as const satisfies Record<string, Route>;
