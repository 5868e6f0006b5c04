import { QUEUE_STATUSES } from '@relevo/domain/queue-summary';
import { z } from 'zod';
import { HTTP_RECORDS_PER_REQUEST_MAX } from '../limits.ts';
import {
  booleanSchema,
  decodeFlagSchema,
  executeFlagSchema,
  numericIdListSchema,
  nonNegativeInt32Schema,
  resourceNameSchema,
  emptyObjectSchema,
  numberSchema,
  recordOffsetSchema,
  apiRecordSchema,
  skippedRangesSchema,
  stringSchema,
  valueEncodingSchema,
  longPollWaitMsSchema,
} from '../route.ts';
import type { Route } from '../route.ts';

const lag = {
  lag: numberSchema
    .optional()
    .describe('Unread records, in partitions with a commit. Not exact if there is a `maxLag`.'),
  maxLag: numberSchema
    .optional()
    .describe(
      'Present if only an upper bound of the unread records is known: a partition has no commit yet, or some offsets may hold no record.',
    ),
  lagMs: numberSchema
    .optional()
    .describe('The age of the oldest record that is known to be unread.'),
};
const totalLag = {
  ...lag,
  stalls: numberSchema,
  blockedPartitions: numberSchema.optional().describe('They wait for an open transaction.'),
  uncommittedPartitions: numberSchema.optional().describe('They have records, but no commit yet.'),
  unavailablePartitions: numberSchema
    .optional()
    .describe('Their leader did not answer, so they count neither in `lag` nor in `maxLag`.'),
};
const trend = {
  lagPerSecond: numberSchema
    .optional()
    .describe('How the lag has changed in the last minute. Below 0, it shrinks.'),
  caughtUpInMs: numberSchema.optional().describe('At that pace.'),
};
const summary = {
  group: stringSchema,
  type: stringSchema,
  state: stringSchema,
  coordinator: numberSchema,
};

export const unansweredBrokersSchema = numericIdListSchema.describe(
  'These did not answer, so their part is missing.',
);

export const consumerHealthReportSchema = z
  .object({
    oldestUnfinishedMs: numberSchema.describe(
      "The age of the oldest unfinished work in the member's process.",
    ),
    problems: z
      .array(
        z.object({
          cause: stringSchema.describe('Such as `hanging` or `failing`.'),
          forMs: numberSchema,
          call: stringSchema.optional().describe('The call that holds things up.'),
          topic: stringSchema.optional(),
          partition: numberSchema.optional(),
          offset: numberSchema.optional(),
        }),
      )
      .describe('The main one first.'),
    isPaused: booleanSchema,
    pausedPartitions: z.array(stringSchema).describe('Empty if all are paused.'),
  })
  .optional()
  .describe(
    'What the member has last said about its progress. Missing: it has nothing to report, or sends no reports.',
  );

export const GROUP_ROUTES = {
  takeRecords: {
    method: 'POST',
    path: '/v1/groups/{group}/take',
    summary:
      'Take the next records of a group. Nobody else gets records of their partitions until you commit, or the lease ends',
    input: z.strictObject({
      group: resourceNameSchema,
      topic: resourceNameSchema,
      start: z
        .enum(['earliest', 'latest'])
        .optional()
        .describe(
          'For a group that is new to the topic. Missing: `earliest`, but a group without any offsets is refused if the topic has records.',
        ),
      onOutOfRange: z
        .enum(['error', 'earliest'])
        .default('error')
        .describe(
          'If records were deleted before the group has read them: answer 410, or go on after them and name them in `skipped`.',
        ),
      temporary: booleanSchema
        .optional()
        .describe(
          'The group is forgotten when it has not committed for offsets.retention.minutes. By default its offsets last as long as the topic.',
        ),
      limit: z.int().min(1).max(HTTP_RECORDS_PER_REQUEST_MAX).default(100),
      leaseMs: z.int().min(100).max(3_600_000).default(30_000),
      waitMs: longPollWaitMsSchema,
      values: valueEncodingSchema,
      decode: decodeFlagSchema,
    }),
    output: z.object({
      records: z.array(apiRecordSchema),
      token: stringSchema.optional().describe('Missing without records.'),
      skipped: skippedRangesSchema.optional(),
    }),
  },
  commitRecords: {
    method: 'POST',
    path: '/v1/groups/{group}/commit',
    summary: 'Commit the records of one take, through any broker',
    input: z.strictObject({ group: resourceNameSchema, token: stringSchema }),
    output: emptyObjectSchema,
  },
  listGroups: {
    method: 'GET',
    path: '/v1/groups',
    summary: 'The consumer groups that you may see, with their lag as it was last measured',
    input: z.strictObject({}),
    output: z.object({
      groups: z.array(
        z.object({
          ...summary,
          members: numberSchema,
          topics: z.array(stringSchema),
          cause: stringSchema.optional().describe('Of the main problem that its members report.'),
          ...totalLag,
          ...trend,
        }),
      ),
      missingBrokers: unansweredBrokersSchema,
    }),
  },
  listConsumers: {
    method: 'GET',
    path: '/v1/topics/{topic}/consumers',
    summary:
      'The groups, queues, stream applications and pipelines that read a topic, with their lag in it',
    input: z.strictObject({ topic: resourceNameSchema }),
    output: z.object({
      consumers: z.array(
        z.object({
          kind: z.enum(['group', 'queue', 'application', 'pipeline']),
          name: stringSchema,
          state: stringSchema,
          status: z.enum(QUEUE_STATUSES).optional().describe('How a queue is doing in this topic.'),
          members: numberSchema,
          ...totalLag,
        }),
      ),
      notes: z.array(stringSchema).describe('What could not be found out.'),
    }),
  },
  describeGroup: {
    method: 'GET',
    path: '/v1/groups/{group}',
    summary: 'Members, owners, lag, stalls and rebalances of a group',
    input: z.strictObject({ group: resourceNameSchema }),
    output: z.object({
      ...summary,
      ...trend,
      ...totalLag,
      history: z.array(
        z.object({
          timeMs: numberSchema,
          lag: numberSchema,
          maxLag: lag.maxLag,
          lagMs: numberSchema,
        }),
      ),
      members: z.array(
        z.object({
          memberId: stringSchema,
          instanceId: stringSchema.optional(),
          clientId: stringSchema,
          host: stringSchema,
          joinedMs: numberSchema,
          silentMs: numberSchema,
          isDisconnected: booleanSchema,
          report: consumerHealthReportSchema,
        }),
      ),
      partitions: z.array(
        z.object({
          topic: stringSchema,
          partition: numberSchema,
          committedOffset: numberSchema.optional(),
          metadata: stringSchema.optional().describe('What was committed with the offset.'),
          endOffset: numberSchema.optional(),
          ...lag,
          memberId: stringSchema.optional(),
          assignedMs: numberSchema,
          reason: stringSchema.describe('Why that member has it.'),
          stall: z.object({ sinceMs: numberSchema, offset: numberSchema }).optional(),
          blockedBy: z
            .object({
              transactionalId: stringSchema
                .optional()
                .describe('Missing if no coordinator names it, or you may not describe it.'),
              producerId: numberSchema,
              firstOffset: numberSchema,
              sinceMs: numberSchema,
            })
            .optional()
            .describe('The open transaction that members with read_committed cannot get past.'),
        }),
      ),
      rebalances: z.array(
        z.object({
          startedMs: numberSchema,
          tookMs: numberSchema.optional(),
          reason: stringSchema,
          movedPartitions: numberSchema,
        }),
      ),
    }),
  },
  resetGroup: {
    method: 'POST',
    path: '/v1/groups/{group}/reset',
    summary:
      'Move the offsets of a group that has no members. A preview also works while it has some',
    input: z.strictObject({
      group: resourceNameSchema,
      topics: z
        .array(
          z.strictObject({
            topic: resourceNameSchema,
            partitions: z.array(nonNegativeInt32Schema).default([]),
          }),
        )
        .max(1_000)
        .default([])
        .describe('Default: all that have an offset.'),
      to: z.union(
        [
          z.enum(['earliest', 'latest']),
          z.strictObject({ offset: recordOffsetSchema }),
          z.strictObject({ timestamp: recordOffsetSchema }),
          z.strictObject({ shiftBy: z.int() }),
          z
            .strictObject({
              offsets: z
                .array(
                  z.strictObject({
                    topic: resourceNameSchema,
                    partition: nonNegativeInt32Schema,
                    offset: recordOffsetSchema,
                  }),
                )
                .min(1),
            })
            .describe('An offset for each partition, such as those of a preview.'),
        ],
        {
          error:
            'must be "earliest", "latest", {"offset":N}, {"timestamp":MS}, {"shiftBy":N} or {"offsets":[…]}',
        },
      ),
      execute: executeFlagSchema,
    }),
    output: z.object({
      offsets: z.array(
        z.object({
          topic: stringSchema,
          partition: numberSchema,
          before: numberSchema.optional(),
          after: numberSchema,
          error: stringSchema.optional(),
          note: stringSchema.optional(),
        }),
      ),
    }),
  },
  deleteGroup: {
    method: 'DELETE',
    path: '/v1/groups/{group}',
    summary: 'Delete a group that has no members, with its offsets',
    input: z.strictObject({ group: resourceNameSchema }),
    output: emptyObjectSchema,
  },
} as const satisfies Record<string, Route>;
