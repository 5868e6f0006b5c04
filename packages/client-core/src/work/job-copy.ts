/** A retry or a redrive writes a failed job to its partition again. This file makes and reads the origin of such a copy. */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import {
  COPY_FOR_HEADER,
  DELIVER_AT_HEADER,
  JOB_ORIGIN_HEADER,
} from '@relevo/domain/queue-headers';
import { copyFor } from '@relevo/record/job-copies';
import type { DeadLetter } from './dead-letter.ts';

type Placed = Pick<DeadLetter, 'topic' | 'partition' | 'offset' | 'headers'>;

/** A job that has failed. Its offset is -1 if a dead letter does not name it. */
export interface FailedRecord extends Placed, Pick<DeadLetter, 'reader'> {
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
 * Returns the headers of a failed job's copy. In a compacted topic the copy replaces its job, so it
 * is for all readers: one that starts later would otherwise lose the key.
 */
export function jobCopyHeaders(
  job: FailedRecord,
  { isCompacted }: { readonly isCompacted: boolean },
): Placed['headers'] {
  const own = job.headers.filter(({ key }) => key !== DELIVER_AT_HEADER && key !== COPY_FOR_HEADER);
  if (job.offset < 0) return own;
  const marked = [
    ...own.filter(({ key }) => key !== JOB_ORIGIN_HEADER),
    { key: JOB_ORIGIN_HEADER, value: utf8Encode(originalJobPositionId(job)) },
  ];
  if (isCompacted || job.reader === '') return marked;
  const value = utf8Encode(copyFor({ ...job, group: job.reader }));
  return [...marked, { key: COPY_FOR_HEADER, value }];
}
