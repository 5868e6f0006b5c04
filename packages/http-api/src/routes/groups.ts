import { z } from 'zod';
import { RECORDS_MAX } from '../limits.ts';
import {
  boolean,
  decodeFlagSchema,
  executeFlagSchema,
  ids,
  index,
  name,
  emptyObjectSchema,
  number,
  offset,
  apiRecordSchema,
  skippedRangesSchema,
  string,
  valueEncodingSchema,
  waitMs,
} from '../route.ts';
import type { Route } from '../route.ts';

const lag = {
  lag: number
    .optional()
    .describe('Unread records, in partitions with a commit. Not exact if there is a `maxLag`.'),
  maxLag: number
    .optional()
    .describe(
      'Present if only an upper bound of the unread records is known: a partition has no commit yet, or some offsets may hold no record.',
    ),
  lagMs: number.optional().describe('The age of the oldest record that is known to be unread.'),
};
const totalLag = {
  ...lag,
  stalls: number,
  blockedPartitions: number.optional().describe('They wait for an open transaction.'),
  uncommittedPartitions: number.optional().describe('They have records, but no commit yet.'),
  unavailablePartitions: number
    .optional()
    .describe('Their leader did not answer, so they count neither in `lag` nor in `maxLag`.'),
};
const trend = {
  lagPerSecond: number
    .optional()
    .describe('How the lag has changed in the last minute. Below 0, it shrinks.'),
  caughtUpInMs: number.optional().describe('At that pace.'),
};
const summary = { group: string, type: string, state: string, coordinator: number };

export const unansweredBrokersSchema = ids.describe(
  'These did not answer, so their part is missing.',
);

export const consumerHealthReportSchema = z
  .object({
    oldestUnfinishedMs: number.describe(
      "The age of the oldest unfinished work in the member's process.",
    ),
    problems: z
      .array(
        z.object({
          cause: string.describe('Such as `hanging` or `failing`.'),
          forMs: number,
          call: string.optional().describe('The call that holds things up.'),
          topic: string.optional(),
          partition: number.optional(),
          offset: number.optional(),
        }),
      )
      .describe('The main one first.'),
    isPaused: boolean,
    pausedPartitions: z.array(string).describe('Empty if all are paused.'),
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
      group: name,
      topic: name,
      start: z
        .enum(['earliest', 'latest'])
        .default('earliest')
        .describe('For a group that is new to the topic.'),
      limit: z.int().min(1).max(RECORDS_MAX).default(100),
      leaseMs: z.int().min(100).max(3_600_000).default(30_000),
      waitMs,
      values: valueEncodingSchema,
      decode: decodeFlagSchema,
    }),
    output: z.object({
      records: z.array(apiRecordSchema),
      token: string.optional().describe('Missing without records.'),
      skipped: skippedRangesSchema.optional(),
    }),
  },
  commitRecords: {
    method: 'POST',
    path: '/v1/groups/{group}/commit',
    summary: 'Commit the records of one take, through any broker',
    input: z.strictObject({ group: name, token: string }),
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
          members: number,
          topics: z.array(string),
          cause: string.optional().describe('Of the main problem that its members report.'),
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
    input: z.strictObject({ topic: name }),
    output: z.object({
      consumers: z.array(
        z.object({
          kind: z.enum(['group', 'queue', 'application', 'pipeline']),
          name: string,
          state: string,
          members: number,
          ...totalLag,
        }),
      ),
      notes: z.array(string).describe('What could not be found out.'),
    }),
  },
  describeGroup: {
    method: 'GET',
    path: '/v1/groups/{group}',
    summary: 'Members, owners, lag, stalls and rebalances of a group',
    input: z.strictObject({ group: name }),
    output: z.object({
      ...summary,
      ...trend,
      ...totalLag,
      history: z.array(
        z.object({ timeMs: number, lag: number, maxLag: lag.maxLag, lagMs: number }),
      ),
      members: z.array(
        z.object({
          memberId: string,
          instanceId: string.optional(),
          clientId: string,
          host: string,
          joinedMs: number,
          silentMs: number,
          isDisconnected: boolean,
          report: consumerHealthReportSchema,
        }),
      ),
      partitions: z.array(
        z.object({
          topic: string,
          partition: number,
          committedOffset: number.optional(),
          metadata: string.optional().describe('What was committed with the offset.'),
          endOffset: number.optional(),
          ...lag,
          memberId: string.optional(),
          assignedMs: number,
          reason: string.describe('Why that member has it.'),
          stall: z.object({ sinceMs: number, offset: number }).optional(),
          blockedBy: z
            .object({
              transactionalId: string
                .optional()
                .describe('Missing if no coordinator names it, or you may not describe it.'),
              producerId: number,
              firstOffset: number,
              sinceMs: number,
            })
            .optional()
            .describe('The open transaction that members with read_committed cannot get past.'),
        }),
      ),
      rebalances: z.array(
        z.object({
          startedMs: number,
          tookMs: number.optional(),
          reason: string,
          movedPartitions: number,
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
      group: name,
      topics: z
        .array(z.strictObject({ topic: name, partitions: z.array(index).default([]) }))
        .max(1_000)
        .default([])
        .describe('Default: all that have an offset.'),
      to: z.union(
        [
          z.enum(['earliest', 'latest']),
          z.strictObject({ offset }),
          z.strictObject({ timestamp: offset }),
          z.strictObject({ shiftBy: z.int() }),
          z
            .strictObject({
              offsets: z.array(z.strictObject({ topic: name, partition: index, offset })).min(1),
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
          topic: string,
          partition: number,
          before: number.optional(),
          after: number,
          error: string.optional(),
          note: string.optional(),
        }),
      ),
    }),
  },
  deleteGroup: {
    method: 'DELETE',
    path: '/v1/groups/{group}',
    summary: 'Delete a group that has no members, with its offsets',
    input: z.strictObject({ group: name }),
    output: emptyObjectSchema,
  },
} as const satisfies Record<string, Route>;
