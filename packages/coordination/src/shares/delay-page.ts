/**
 * The delayed jobs among 64 consecutive offsets. A page has the same bytes in memory and on disk, about 7 per job. For
 * each job, in order of offset:
 *
 *     int8     offset within the page
 *     varlong  its time, minus that of the job before
 *     varint   delivery count
 *     varint   hash of the key, `NO_KEY` or `UNKNOWN_KEY`
 */
import { ByteReader, ByteWriter } from '@relevo/base/bytes';

const PAGE_OFFSETS = 64;

export interface DelayedJob {
  readonly offset: number;
  /** Ms since 1970. */
  readonly dueMs: number;
  readonly deliveryCount: number;
  readonly key: number;
}

export const pageOf = (offset: number): number => Math.floor(offset / PAGE_OFFSETS);

const writer = new ByteWriter();

/** Returns a view that is valid until the next call. */
export function encodePage(jobs: readonly DelayedJob[]): Uint8Array {
  writer.reset();
  let beforeMs = 0;
  for (const { offset, dueMs, deliveryCount, key } of jobs) {
    writer.int8(offset % PAGE_OFFSETS).varlong(dueMs - beforeMs);
    writer.varint(deliveryCount).varint(key);
    beforeMs = dueMs;
  }
  return writer.written();
}

export function decodePage(page: number, bytes: Uint8Array): DelayedJob[] {
  const reader = new ByteReader(bytes);
  const jobs: DelayedJob[] = [];
  let dueMs = 0;
  while (reader.remaining > 0) {
    const offset = page * PAGE_OFFSETS + reader.int8();
    dueMs += reader.varlong();
    jobs.push({ offset, dueMs, deliveryCount: reader.varint(), key: reader.varint() });
  }
  return jobs;
}
