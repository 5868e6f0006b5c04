/**
 * Encodes the cursors and tokens that HTTP clients send back in later requests. They are not
 * signed, because they hold no secret and grant no permission.
 *
 *     cursor   TOPIC_ID.all.P_OFFSET_EPOCH.P_OFFSET_EPOCH…   `some` in place of `all`: new partitions are not read
 *     others   JSON in base64url
 */
import { Buffer } from 'node:buffer';
import {
  nonNegativeInt32Schema,
  recordOffsetSchema,
  urlLengthLimitedStringSchema,
  skippedRangesSchema,
} from '@relevo/http-api/route';
import { parseTime } from '@relevo/http-api/time';
import type {
  SearchedOffsetRange,
  SearchSkippedOffsetRange,
} from '@relevo/node/peers/calls/search';
import type { LeasedOffsetRanges } from '@relevo/node/peers/calls/stateless';
import { z } from 'zod';
import type { DeadLetterCursor } from '../inspection/dead-letter-reader.ts';
import type { JobLock } from '../stateless/http-queue-worker.ts';
import type { PageCursorPositions, RecordPageStart } from '../stateless/record-pager.ts';
import { invalidRequestError } from './problems.ts';

export interface TopicReadCursor {
  readonly topicId: string;
  readonly isWhole: boolean;
  readonly positions: PageCursorPositions;
}

export const encodeCursor = ({ topicId, isWhole, positions }: TopicReadCursor): string =>
  [
    topicId,
    isWhole ? 'all' : 'some',
    ...[...positions].map(([partition, at]) => `${partition}_${at.offset}_${at.leaderEpoch}`),
  ].join('.');

export function parseCursor(text: string): TopicReadCursor {
  const [topicId = '', scope, ...parts] = text.split('.');
  if (parts.length === 0 || !parts.every((part) => /^\d{1,9}_\d{1,15}_(-1|\d{1,9})$/.test(part)))
    throw damaged('cursor');
  const numbers = parts.map((part) => part.split('_').map(Number));
  const positions = new Map(
    numbers.map(([partition = 0, next = 0, leaderEpoch = -1]) => [
      partition,
      { offset: next, leaderEpoch },
    ]),
  );
  return { topicId, isWhole: scope === 'all', positions };
}

/** The N of `from=-N`, which asks for the last N records. Undefined for any other start. */
export const parseLastRecordsCount = (from: string): number | undefined =>
  /^-\d{1,15}$/.test(from) ? Number(from.slice(1)) : undefined;

/** Parses `from`. For `-N` it gives the whole log, which `offsetRangesToRead` then narrows. */
export function parseFromQueryParam(from: string): RecordPageStart {
  if (from === 'earliest' || from === 'latest') return from;
  if (parseLastRecordsCount(from) !== undefined) return 'earliest';
  if (/^\d{1,15}$/.test(from)) return { offset: Number(from) };
  const timestampMs = timeIn(from);
  if (timestampMs !== undefined) return { timestampMs };
  throw invalidRequestError(
    'from: use earliest, latest, an offset, -N for the last N, a time such as 2026-11-21T08:00:00Z, or @ and ms since 1970',
  );
}

export function parseUntilQueryParam(until: string | undefined): number | undefined {
  const timestampMs = until === undefined ? undefined : timeIn(until);
  if (until === undefined || timestampMs !== undefined) return timestampMs;
  throw invalidRequestError(
    'until: use a time with its zone such as 2026-11-21T08:00:00Z, or @ and ms since 1970',
  );
}

function timeIn(text: string): number | undefined {
  // Restore the + of a zone offset, which a query string turns into a space. A time of day must
  // name its zone, because the broker's zone says nothing about the caller's.
  const time = text.replace(/(:[\d.]+) (\d\d:?\d\d)$/, '$1+$2');
  const ms = /^(@\d+|[\d-]+)$|:[\d.]+(Z|[+-][\d:]+)$/i.test(time) ? parseTime(time) : undefined;
  return ms && Math.max(0, ms);
}

interface Token<Value> {
  write(value: Value): string;
  read(text: string): Value;
}

const token = <Value>(name: string, schema: z.ZodType<Value>): Token<Value> => ({
  write: (value) => Buffer.from(JSON.stringify(schema.parse(value))).toString('base64url'),
  read: (text) => {
    try {
      return schema.parse(JSON.parse(Buffer.from(text, 'base64url').toString()));
    } catch {
      throw damaged(name);
    }
  },
});

const damaged = (name: string): Error =>
  invalidRequestError(`the ${name} is damaged, or belongs to another route: send it as you got it`);

export const TAKEN_RECORDS_TOKEN: Token<LeasedOffsetRanges> = token(
  'token',
  z.object({
    id: urlLengthLimitedStringSchema,
    group: urlLengthLimitedStringSchema,
    topic: urlLengthLimitedStringSchema,
    topicId: urlLengthLimitedStringSchema,
    spans: z.array(
      z.object({
        partition: nonNegativeInt32Schema,
        from: recordOffsetSchema,
        to: recordOffsetSchema,
        committedMs: z.int(),
      }),
    ),
    temporary: z.boolean().optional(),
  }),
);

export const DEAD_LETTER_CURSOR: Token<DeadLetterCursor> = token(
  'cursor',
  z.object({
    topicId: urlLengthLimitedStringSchema,
    partition: nonNegativeInt32Schema,
    offset: recordOffsetSchema,
  }),
);

export const JOB_LOCK_TOKEN: Token<JobLock> = token(
  'token',
  z.object({
    member: urlLengthLimitedStringSchema,
    topicId: urlLengthLimitedStringSchema,
    partition: nonNegativeInt32Schema,
    offset: recordOffsetSchema,
  }),
);

export const SEARCH_CURSOR: Token<{
  readonly topicId: string;
  readonly covered: readonly SearchedOffsetRange[];
  /** The offset ranges that earlier requests of this search could not read, each with the reason. */
  readonly skipped: readonly SearchSkippedOffsetRange[];
  readonly from: string;
}> = token(
  'cursor',
  z.object({
    topicId: urlLengthLimitedStringSchema,
    covered: z.array(
      z.object({
        partition: nonNegativeInt32Schema,
        from: recordOffsetSchema,
        to: recordOffsetSchema,
        end: recordOffsetSchema,
      }),
    ),
    skipped: skippedRangesSchema.default([]),
    from: z.string().default('earliest'),
  }),
);
