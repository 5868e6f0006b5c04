import { z } from 'zod';
import {
  boolean,
  decodeFlagSchema,
  executeFlagSchema,
  index,
  name,
  number,
  offset,
  apiRecordSchema,
  urlSafeLengthText,
  string,
  text,
  valueEncodingSchema,
} from '../route.ts';
import type { Route } from '../route.ts';

const group = urlSafeLengthText.describe('The queue or group. Empty: consumers without a group.');
const errorId = string
  .regex(/^[\da-f]{20}$/, 'is not an errorId from the list of dead letters')
  .optional()
  .describe('Only those with this error.');
const errorContains = text
  .min(1)
  .max(200)
  .optional()
  .describe('Only those whose error contains this text. Case matters.');

const settling = {
  input: z.strictObject({
    topic: name,
    group,
    errorId,
    errorContains,
    letters: z
      .array(z.strictObject({ partition: index, offset }))
      .min(1)
      .max(500)
      .optional()
      .describe('Only those at these places in the dead-letter topic, if they still wait.'),
    ends: z
      .array(offset)
      .optional()
      .describe('From a preview: only those that it has counted, and none that came later.'),
    limit: z.int().min(1).optional(),
    execute: executeFlagSchema,
  }),
  output: z.object({
    topics: z.array(z.object({ topic: string, count: number })),
    isComplete: boolean.describe('False: the limit or the time was reached, so there may be more.'),
    ends: z
      .array(number)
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
      topic: name,
      group: urlSafeLengthText.optional().describe('Only those of this queue or group.'),
      errorContains,
    }),
    output: z.object({
      errors: z
        .array(
          z.object({
            group: string.describe('Empty: from a consumer without a group.'),
            topic: string.describe('Where they came from.'),
            error: string.describe(
              'They all have exactly this error. It is cut to 500 characters.',
            ),
            errorId: string.describe('Stands for the topic and the whole error.'),
            count: number,
            firstMs: number,
            lastMs: number,
            examples: z.array(z.object({ partition: number, offset: number })),
          }),
        )
        .describe('The 500 most frequent.'),
      groups: z
        .array(
          z.object({
            group: string,
            count: number,
            redriveId: string.describe(
              'The group and transactional id whose ACLs a retry or discard needs.',
            ),
          }),
        )
        .describe('The totals, which include errors that are not listed.'),
      isComplete: boolean.describe('False: there may be more.'),
      notes: z.array(string).describe('What is missing, and why.'),
    }),
  },
  readDeadLetters: {
    method: 'GET',
    path: '/v1/topics/{topic}/dead-letters/records',
    summary: 'A page of waiting dead letters with their keys and data, by partition and offset',
    input: z.strictObject({
      topic: name,
      group,
      errorId,
      errorContains,
      cursor: string.optional().describe('From an earlier answer.'),
      limit: z.int().min(1).max(1_000).default(100),
      values: valueEncodingSchema,
      decode: decodeFlagSchema,
    }),
    output: z.object({
      letters: z.array(
        apiRecordSchema.extend({
          origin: z.object({ topic: string, partition: number, offset: number }),
          error: string,
          errorId: string,
          attempts: number.describe('0: unknown.'),
        }),
      ),
      cursor: string.optional().describe('Missing: there are no more.'),
    }),
  },
  redriveDeadLetters: {
    method: 'POST',
    path: '/v1/topics/{topic}/dead-letters/redrive',
    summary:
      'Send all or some dead letters of a queue or group back to where they came from, each exactly once',
    input: settling.input.extend({
      to: z
        .array(name)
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
