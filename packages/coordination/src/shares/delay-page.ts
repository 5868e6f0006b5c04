/**
 * Encodes a page: a chunk of up to 64 delayed jobs, with about 7 bytes per job both in memory and on
 * disk. A page's number is the first offset that it covers. For each job, in order of offset:
 *
 *     varlong  its offset, minus the previous job's (for the first job, minus the page's number)
 *     varlong  its due time, minus the previous job's
 *     varint   delivery count
 *     varint   hash of the key, `NO_KEY_HASH` or `UNKNOWN_KEY_HASH`; a postponed job's hash has `POSTPONED_BIT` added
 *
 * The page's `delays` are stored beside it: a varlong for each job, with its `delayMs` or 0. They are
 * empty if no job has one.
 */
import { ByteReader, ByteWriter } from '@relevo/base/bytes';

export interface DelayedJob {
  readonly offset: number;
  /** When the job becomes due, in ms since 1970. */
  readonly dueMs: number;
  /** The length of the back-off or postponement that ends at `dueMs`. Undefined for other delays. */
  readonly delayMs?: number | undefined;
  readonly deliveryCount: number;
  readonly key: number;
  /** Whether a worker has postponed the job. It is stored only with a key's hash. */
  readonly isPostponed?: boolean;
}

/** Hashes of keys are below this number. */
const POSTPONED_BIT = 2 ** 30;

/** Whether a job has been with a worker. In a key-ordered queue, later jobs with its key then wait for it. */
export const wasJobStarted = (job: Pick<DelayedJob, 'deliveryCount' | 'isPostponed'>): boolean =>
  job.deliveryCount > 0 || job.isPostponed === true;

export const jobBlocksItsKey = (job: DelayedJob): boolean => wasJobStarted(job) && job.key >= 0;

const NO_DELAYS = new Uint8Array(0);
const [writer, delaysWriter] = [new ByteWriter(), new ByteWriter()];

/** Encodes a chunk of delayed jobs into a shared buffer. The result is valid only until the next call. */
export function encodeDelayedJobsPage(page: number, jobs: readonly DelayedJob[]): Uint8Array {
  writer.reset();
  let beforeOffset = page;
  let beforeMs = 0;
  for (const { offset, dueMs, deliveryCount, key, isPostponed } of jobs) {
    writer.varlong(offset - beforeOffset).varlong(dueMs - beforeMs);
    writer
      .varint(deliveryCount)
      .varint(isPostponed === true && key >= 0 ? key + POSTPONED_BIT : key);
    beforeOffset = offset;
    beforeMs = dueMs;
  }
  return writer.written();
}

/** Encodes the `delays` of a page. The result is valid only until the next call. */
export function encodeJobDelays(jobs: readonly DelayedJob[]): Uint8Array {
  if (jobs.every(({ delayMs }) => delayMs === undefined)) return NO_DELAYS;
  delaysWriter.reset();
  for (const { delayMs = 0 } of jobs) delaysWriter.varlong(delayMs);
  return delaysWriter.written();
}

export function decodeDelayedJobsPage(
  page: number,
  bytes: Uint8Array,
  delays: Uint8Array = NO_DELAYS,
): DelayedJob[] {
  const [reader, delaysReader] = [new ByteReader(bytes), new ByteReader(delays)];
  const jobs: DelayedJob[] = [];
  let offset = page;
  let dueMs = 0;
  while (reader.remaining > 0) {
    offset += reader.varlong();
    dueMs += reader.varlong();
    const [deliveryCount, key] = [reader.varint(), reader.varint()];
    const delayMs = delaysReader.remaining > 0 ? delaysReader.varlong() : 0;
    const job = { offset, dueMs, delayMs: delayMs > 0 ? delayMs : undefined, deliveryCount, key };
    jobs.push(
      job.key < POSTPONED_BIT ? job : { ...job, key: job.key - POSTPONED_BIT, isPostponed: true },
    );
  }
  return jobs;
}
