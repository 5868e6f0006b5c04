import { z } from 'zod';
import { boolean, name, number, string } from '../route.ts';
import type { Route } from '../route.ts';

const offset = number.describe('-1: unknown.');
const lag = number.describe('The offsets that are still to be copied. -1: unknown.');

const partition = z.object({
  partition: number,
  startOffset: offset,
  endOffset: offset,
  sourceEndOffset: offset,
  sourceSeenMs: number,
  lag,
  skipped: number.describe('The source deleted this many offsets before they were read.'),
  isStopped: boolean,
  problem: string,
  aborted: z.array(z.object({ producerId: number, firstOffset: number })),
});

const moment = z.object({ timeMs: number, isExact: boolean }).optional();

const topic = z.object({
  name: string,
  state: string.describe('mirroring, paused, stopped, promoting, promoted, rejoining or deleted.'),
  problem: string,
  lag,
  stranded: number.describe('After a promotion, only the source has this many offsets.'),
  partitions: z.array(partition),
  handover: z
    .object({ moment, savedTopic: string, savedRecords: number, notes: z.array(string) })
    .optional()
    .describe('What its last promotion, failover or rejoin has done.'),
});

const mirror = z
  .object({
    name: string,
    bootstrap: z.array(string),
    sourceClusterId: string,
    state: string.describe('mirroring, paused, promoting or promoted.'),
    problems: z.array(string),
    warnings: z.array(string),
    lag,
    bytesPerSecond: number,
    timeLeftMs: number.describe('-1: the lag is unknown, or does not shrink.'),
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
    input: z.strictObject({ mirror: name }),
    output: mirror,
  },
} as const satisfies Record<string, Route>;
