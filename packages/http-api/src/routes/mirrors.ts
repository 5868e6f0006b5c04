import { z } from 'zod';
import { booleanSchema, resourceNameSchema, numberSchema, stringSchema } from '../route.ts';
import type { Route } from '../route.ts';

const offset = numberSchema.describe('-1: unknown.');
const lag = numberSchema.describe('The offsets that are still to be copied. -1: unknown.');

const partition = z.object({
  partition: numberSchema,
  startOffset: offset,
  endOffset: offset,
  sourceEndOffset: offset,
  sourceSeenMs: numberSchema,
  lag,
  skipped: numberSchema.describe('The source deleted this many offsets before they were read.'),
  isStopped: booleanSchema,
  problem: stringSchema,
  aborted: z.array(z.object({ producerId: numberSchema, firstOffset: numberSchema })),
});

const moment = z.object({ timeMs: numberSchema, isExact: booleanSchema }).optional();

const topic = z.object({
  name: stringSchema,
  state: stringSchema.describe(
    'mirroring, paused, stopped, promoting, promoted, rejoining or deleted.',
  ),
  problem: stringSchema,
  lag,
  stranded: numberSchema.describe('After a promotion, only the source has this many offsets.'),
  failoverCut: numberSchema
    .optional()
    .describe(
      'A failover would cut this many offsets. -1: unknown. Absent: the topic is outside the moment.',
    ),
  partitions: z.array(partition),
  handover: z
    .object({
      moment,
      savedTopic: stringSchema,
      savedRecords: numberSchema,
      notes: z.array(stringSchema),
    })
    .optional()
    .describe('What its last promotion, failover or rejoin has done.'),
});

const mirror = z
  .object({
    name: stringSchema,
    bootstrap: z.array(stringSchema),
    sourceClusterId: stringSchema,
    state: stringSchema.describe('mirroring, paused, promoting or promoted.'),
    problems: z.array(stringSchema),
    warnings: z.array(stringSchema),
    lag,
    bytesPerSecond: numberSchema,
    timeLeftMs: numberSchema.describe('-1: the lag is unknown, or does not shrink.'),
    topics: z.array(topic),
    moment: moment.describe('A failover would go back to this moment.'),
  })
  .meta({ title: 'Mirror' });

export const MIRROR_ROUTES = {
  listMirrors: {
    method: 'GET',
    path: '/v1/mirrors',
    summary: 'List the mirrors and their topics, without partitions',
    input: z.strictObject({}),
    output: z.object({ mirrors: z.array(mirror) }),
  },
  describeMirror: {
    method: 'GET',
    path: '/v1/mirrors/{mirror}',
    summary: 'The state, lag and problems of a mirror and its partitions',
    input: z.strictObject({ mirror: resourceNameSchema }),
    output: mirror,
  },
} as const satisfies Record<string, Route>;
