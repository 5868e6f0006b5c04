import {
  JOB_DELAY_MAX_MS,
  JOB_RESULT_BYTES_MAX,
  LISTABLE_OR_DELETED_STATES,
} from '@relevo/domain/queue-headers';
import { QUEUE_STATUSES } from '@relevo/domain/queue-summary';
import { z } from 'zod';
import {
  booleanSchema,
  decodeFlagSchema,
  SCHEMA_DECODING_RESPONSE_FIELDS,
  defaultFalseFlagSchema,
  nonNegativeInt32Schema,
  jobStatusSchema,
  jobIdSchema,
  resourceNameSchema,
  emptyObjectSchema,
  numberSchema,
  recordOffsetSchema,
  apiRecordSchema,
  settingChangeSchemaFields,
  stringSchema,
  wellFormedStringSchema,
  valueEncodingSchema,
  longPollWaitMsSchema,
} from '../route.ts';
import type { Route } from '../route.ts';
import { unansweredBrokersSchema, consumerHealthReportSchema } from './groups.ts';

const JOBS_PER_TAKE_MAX = 1_000;

const held = {
  queue: resourceNameSchema,
  token: stringSchema.describe('From the job. It works on any broker.'),
};
const oneJob = {
  queue: resourceNameSchema,
  topic: resourceNameSchema,
  partition: nonNegativeInt32Schema.optional(),
  offset: recordOffsetSchema.optional(),
  jobId: jobIdSchema
    .optional()
    .describe('The name of the job, in place of `partition` and `offset`.'),
};
const stored = wellFormedStringSchema
  .max(JOB_RESULT_BYTES_MAX)
  .optional()
  .describe('Up to 16 KiB as UTF-8.');
const lockMs = numberSchema.describe('Finish or extend the job within this time.');
const settings = z.array(
  z.object({
    name: stringSchema,
    value: stringSchema,
    isDefault: booleanSchema,
    warning: stringSchema.optional(),
  }),
);
const warnings = z
  .array(stringSchema)
  .optional()
  .describe('Settings that may not work as you expect.');
const deadLetters = z
  .object({
    count: numberSchema.describe('Those that were not sent back or discarded.'),
    isComplete: booleanSchema.describe('False: there may be more, and `reason` says why.'),
    reason: stringSchema.optional(),
  })
  .optional()
  .describe('Missing: the queue has no dead-letter topic.');
const summary = {
  state: stringSchema.describe("The share group's state. It only says whether there are workers."),
  status: z.enum(QUEUE_STATUSES).describe('How the queue is doing.'),
  backlog: z
    .object({
      unfinished: numberSchema.describe('Waiting, held and delayed jobs.'),
      waiting: numberSchema,
      held: numberSchema,
      delayed: numberSchema,
      isComplete: booleanSchema.describe('False: a leader did not answer, so there may be more.'),
    })
    .optional()
    .describe('Of all partitions that you may see. Missing: the status is `unknown`.'),
  deadLetters,
};
const preview = apiRecordSchema
  .pick({ timestamp: true, key: true, keyEncoding: true, valueEncoding: true })
  .extend({
    value: stringSchema.nullable(),
    isCut: booleanSchema,
    jobId: stringSchema.optional(),
    ...SCHEMA_DECODING_RESPONSE_FIELDS,
  })
  .optional()
  .describe('Missing: the record is deleted, or was not reached in time.');

export const QUEUE_ROUTES = {
  takeJobs: {
    method: 'POST',
    path: '/v1/queues/{queue}/take',
    summary: 'Lock the next jobs of a topic. The first take creates the queue',
    input: z.strictObject({
      queue: resourceNameSchema,
      topic: resourceNameSchema,
      limit: z.int().min(1).max(JOBS_PER_TAKE_MAX).default(1),
      waitMs: longPollWaitMsSchema,
      values: valueEncodingSchema,
      decode: decodeFlagSchema,
    }),
    output: z.object({
      jobs: z.array(
        apiRecordSchema.extend({
          token: stringSchema,
          attempt: numberSchema,
          lockMs,
          jobId: stringSchema.optional(),
          origin: stringSchema.describe(
            'An idempotency key. It stays the same when the job is retried or redriven.',
          ),
        }),
      ),
      warnings,
    }),
  },
  extendJob: {
    method: 'POST',
    path: '/v1/queues/{queue}/extend',
    summary: 'Start the lock of a job again',
    input: z.strictObject({ ...held, progress: stored }),
    output: emptyObjectSchema,
  },
  acceptJob: {
    method: 'POST',
    path: '/v1/queues/{queue}/accept',
    summary: 'The job is done',
    input: z.strictObject({ ...held, result: stored }),
    output: emptyObjectSchema,
  },
  acceptJobs: {
    method: 'POST',
    path: '/v1/queues/{queue}/accept-all',
    summary: 'These jobs are done. Each is accepted or refused by itself',
    input: z.strictObject({
      queue: held.queue,
      tokens: z.array(held.token).max(JOBS_PER_TAKE_MAX),
    }),
    output: z.object({
      refused: z
        .array(
          z.object({
            token: stringSchema,
            code: stringSchema,
            detail: stringSchema,
            retriable: z.boolean(),
          }),
        )
        .describe('The jobs for which `accept` would have failed, each with that error.'),
    }),
  },
  releaseJob: {
    method: 'POST',
    path: '/v1/queues/{queue}/release',
    summary: 'The attempt has failed. The job comes again if it has attempts left',
    input: z.strictObject({
      ...held,
      error: wellFormedStringSchema.optional(),
      delayMs: recordOffsetSchema
        .max(JOB_DELAY_MAX_MS)
        .optional()
        .describe('Default: the back-off of the queue.'),
    }),
    output: emptyObjectSchema,
  },
  rejectJob: {
    method: 'POST',
    path: '/v1/queues/{queue}/reject',
    summary: 'The job cannot be done. It goes to the dead-letter topic, if the queue has one',
    input: z.strictObject({ ...held, reason: wellFormedStringSchema.optional() }),
    output: emptyObjectSchema,
  },
  postponeJob: {
    method: 'POST',
    path: '/v1/queues/{queue}/postpone',
    summary:
      'The job cannot run yet. It comes again after the delay, and the attempt does not count',
    input: z.strictObject({ ...held, delayMs: recordOffsetSchema.max(JOB_DELAY_MAX_MS) }),
    output: emptyObjectSchema,
  },
  getJob: {
    method: 'GET',
    path: '/v1/queues/{queue}/job',
    summary: 'State, progress and result of one job',
    input: z.strictObject({
      ...oneJob,
      waitMs: longPollWaitMsSchema.describe('How long to wait until the job is finished.'),
    }),
    output: jobStatusSchema.extend({ partition: numberSchema }),
  },
  cancelJob: {
    method: 'POST',
    path: '/v1/queues/{queue}/cancel',
    summary: 'A waiting or delayed job never runs. The worker of a running one is told to stop',
    input: z.strictObject(oneJob),
    output: z.object({
      outcome: z
        .enum(['cancelled', 'running', 'finished'])
        .describe('`running`: it is not retried, but can still be accepted. `finished`: too late.'),
    }),
  },
  retryJob: {
    method: 'POST',
    path: '/v1/queues/{queue}/retry',
    summary: 'Write a failed job to its partition again. A repeat returns the same copy',
    input: z.strictObject(oneJob),
    output: z.object({
      partition: numberSchema,
      offset: numberSchema.describe('Of the copy.'),
      isRepeat: booleanSchema.describe('An earlier retry or redrive has made the copy.'),
    }),
  },
  listQueues: {
    method: 'GET',
    path: '/v1/queues',
    summary: 'The queues that you may see',
    input: z.strictObject({}),
    output: z.object({
      queues: z.array(z.object({ queue: stringSchema, ...summary, workers: numberSchema })),
      missingBrokers: unansweredBrokersSchema,
    }),
  },
  createQueue: {
    method: 'PUT',
    path: '/v1/queues/{queue}',
    summary: 'Create a queue before its first worker. An existing one keeps its progress',
    input: z.strictObject({
      queue: resourceNameSchema,
      topics: z.array(resourceNameSchema).min(1),
      set: settingChangeSchemaFields.set,
    }),
    output: emptyObjectSchema,
  },
  describeQueue: {
    method: 'GET',
    path: '/v1/queues/{queue}',
    summary: 'Workers, jobs by state, and settings of a queue',
    input: z.strictObject({ queue: resourceNameSchema }),
    output: z.object({
      ...summary,
      failed: numberSchema
        .optional()
        .describe('Failed and deleted jobs in the topics that you may read. Missing: not known.'),
      workers: z.array(
        z.object({
          memberId: stringSchema,
          clientId: stringSchema,
          host: stringSchema,
          topics: z.array(stringSchema),
          report: consumerHealthReportSchema,
        }),
      ),
      partitions: z.array(
        z.object({
          topic: stringSchema,
          partition: numberSchema,
          startOffset: numberSchema,
          unfinished: numberSchema
            .optional()
            .describe('Waiting, held and delayed jobs. Missing: the leader did not answer.'),
          held: numberSchema,
          delayed: numberSchema,
          stall: z
            .object({
              cause: stringSchema.describe('`postponed`, `failing`, `holding` or `unavailable`.'),
              forMs: numberSchema,
              offset: numberSchema,
              waiting: numberSchema.describe(
                'The jobs behind it, among those that the leader has read.',
              ),
              deliverAtMs: numberSchema.optional(),
              holder: stringSchema.optional(),
              key: stringSchema
                .optional()
                .describe(
                  'Its first 1,024 bytes, read as UTF-8. Missing also if you may not read the topic.',
                ),
            })
            .optional()
            .describe('The job that holds up the whole partition.'),
        }),
      ),
      settings: settings.describe('Empty if you may not see them.'),
    }),
  },
  peekJobs: {
    method: 'GET',
    path: '/v1/queues/{queue}/jobs',
    summary:
      'The first unfinished jobs, the first in one state, or those with a name. Nothing is locked',
    input: z.strictObject({
      queue: resourceNameSchema,
      topic: resourceNameSchema.optional().describe('It needs `partition`.'),
      partition: nonNegativeInt32Schema
        .optional()
        .describe('Default: those of all topics. They share the limit.'),
      jobId: jobIdSchema
        .optional()
        .describe('Only the job with this name, from each topic that has one.'),
      limit: z.int().min(1).max(1_000).default(100),
      state: z.enum(LISTABLE_OR_DELETED_STATES).optional(),
      fromOffset: recordOffsetSchema
        .optional()
        .describe('The lowest offset to list. It needs `partition`.'),
      preview: defaultFalseFlagSchema.describe(
        "Add each job's name, and the first 256 characters of its key and value.",
      ),
      decode: decodeFlagSchema,
    }),
    output: z.object({
      jobs: z.array(
        jobStatusSchema.extend({ topic: stringSchema, partition: numberSchema, preview }),
      ),
      gaps: z
        .array(stringSchema)
        .optional()
        .describe('The topics and partitions that could not be read, and why.'),
    }),
  },
  alterQueueSettings: {
    method: 'PATCH',
    path: '/v1/queues/{queue}/settings',
    summary: 'Change settings of a queue',
    input: z.strictObject({ queue: resourceNameSchema, ...settingChangeSchemaFields }),
    output: z.object({ settings, warnings }),
  },
  deleteQueue: {
    method: 'DELETE',
    path: '/v1/queues/{queue}',
    summary: 'Delete a queue that has no workers. Its topics stay',
    input: z.strictObject({ queue: resourceNameSchema }),
    output: emptyObjectSchema,
  },
} as const satisfies Record<string, Route>;
