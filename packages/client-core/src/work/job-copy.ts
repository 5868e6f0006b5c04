/** A retry or a redrive writes a failed job to its partition again. This file makes and reads the origin of such a copy. */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { DELIVER_AT_HEADER, JOB_ORIGIN_HEADER } from '@relevo/domain/queue-headers';
import { BatchBuilder } from '@relevo/record/batch-builder';
import type { HeaderInput } from '@relevo/record/batch-builder';
import type { DeadLetter } from './dead-letter.ts';

const MEASURE = new BatchBuilder();

type Placed = Pick<DeadLetter, 'topic' | 'partition' | 'offset' | 'headers'>;

/** A job that has failed. Its offset is -1 if a dead letter does not name it. */
export interface FailedRecord extends Placed {
  readonly key: Uint8Array | undefined;
  readonly value: Uint8Array | undefined;
}

/** Says that the job at `offset` has a copy at `copyOffset` of the same partition. */
export interface JobCopyOffsetLink extends Omit<Placed, 'headers'> {
  readonly copyOffset: number;
}

/**
 * Returns `TOPIC:PARTITION:OFFSET` of the first job that this one is a copy of, or else of the job
 * itself. A header that names another partition does not count: a handler has passed it on to a new job.
 */
export function originalJobPositionId({ topic, partition, offset, headers }: Placed): string {
  const prefix = `${topic}:${partition}:`;
  const value = headers.findLast(({ key }) => key === JOB_ORIGIN_HEADER)?.value;
  const named = value === undefined ? '' : utf8Decode(value);
  const isCopy = named.startsWith(prefix) && /^\d{1,15}$/.test(named.slice(prefix.length));
  return isCopy ? named : prefix + offset;
}

/**
 * Returns the headers of a failed job's copy. The origin is left out if it alone would make the copy
 * larger than `batchBytesMax`, because such a job could never run again, and would stop every redrive.
 */
export function jobCopyHeaders(job: FailedRecord, batchBytesMax: number): Placed['headers'] {
  const own = job.headers.filter(({ key }) => key !== DELIVER_AT_HEADER);
  if (job.offset < 0) return own;
  const marked = [
    ...own.filter(({ key }) => key !== JOB_ORIGIN_HEADER),
    { key: JOB_ORIGIN_HEADER, value: utf8Encode(originalJobPositionId(job)) },
  ];
  const fits = (headers: Placed['headers']): boolean => {
    const pairs = headers.map(({ key, value }): HeaderInput => [key, value ?? null]);
    return MEASURE.sizeAfter(job.key ?? null, job.value ?? null, pairs, 0) <= batchBytesMax;
  };
  return fits(marked) || !fits(own) ? marked : own;
}
