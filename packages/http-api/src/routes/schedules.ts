import { SCHEDULE_CATCH_UP_POLICIES } from '@relevo/domain/schedules';
import { z } from 'zod';
import {
  booleanSchema,
  resourceNameSchema,
  numberSchema,
  urlLengthLimitedStringSchema,
  stringSchema,
} from '../route.ts';
import type { Route } from '../route.ts';

const schedule = z.object({
  topic: stringSchema,
  name: stringSchema,
  everyMs: numberSchema.optional(),
  cron: stringSchema.optional(),
  timeZone: stringSchema.optional(),
  catchUp: z
    .enum(SCHEDULE_CATCH_UP_POLICIES)
    .describe('Which ticks are written when they are over a minute late.'),
  owner: stringSchema.describe('The user with whose rights the records are written.'),
  nextMs: numberSchema.describe('The planned time of the first unwritten tick, in ms since 1970.'),
  problem: stringSchema.optional().describe('Why the schedule cannot write now.'),
  warning: stringSchema.optional().describe('Why the timing is probably not what was meant.'),
});

export const SCHEDULE_ROUTES = {
  listSchedules: {
    method: 'GET',
    path: '/v1/schedules',
    summary: 'Your own schedules, and those of topics that you may delete',
    input: z.strictObject({
      topic: urlLengthLimitedStringSchema.default('').describe('Default: all topics.'),
    }),
    output: z.object({ schedules: z.array(schedule) }),
  },
  removeSchedule: {
    method: 'DELETE',
    path: '/v1/schedules/{topic}/{name}',
    summary: 'Remove a schedule',
    input: z.strictObject({ topic: resourceNameSchema, name: resourceNameSchema }),
    output: z.object({ removed: booleanSchema.describe('False if you have no such schedule.') }),
  },
} as const satisfies Record<string, Route>;
