/**
 * A retry or a redrive writes a copy of a failed job to the job's partition. The copy is only for
 * the queue or group in which the job has failed, so the partition's other readers pass over it.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { COPY_FOR_HEADER, JOB_ORIGIN_HEADER } from '@relevo/domain/queue-headers';
import { BatchError } from './batch-error.ts';
import { readBatchHeader } from './batch-header.ts';
import { RecordCursor } from './records.ts';

export const COPY_FOR_HEADER_NAME_BYTES: Uint8Array = utf8Encode(COPY_FOR_HEADER);

/** A copy may exceed `max.message.bytes` by this much, which is room for its headers with the longest names. */
export const COPY_HEADERS_BYTES_MAX = 4_096;

/** Who reads which partition. `group` is empty for a consumer without one. */
export interface PartitionReaderId {
  readonly topic: string;
  readonly partition: number;
  readonly group: string;
}

/** Returns the value of the header `relevo-copy-for`. */
export const copyFor = ({ topic, partition, group }: PartitionReaderId): string =>
  `${topic}:${partition}:${group}`;

/**
 * Whether a reader passes over a record with this value of the header. One that names another
 * partition does not count: somebody has forwarded the record with its headers.
 */
export function isCopyForOthers(
  header: Uint8Array | null | undefined,
  reader: PartitionReaderId,
): boolean {
  if (!header) return false;
  const named = utf8Decode(header);
  return named !== copyFor(reader) && named.startsWith(copyFor({ ...reader, group: '' }));
}

/** Whether a batch, which need not be valid, consists of one uncompressed copy. */
export function isBatchOfOneCopy(batch: Uint8Array): boolean {
  try {
    const header = readBatchHeader(batch);
    if (header.recordCount !== 1 || header.compression !== 'none') return false;
    const cursor = new RecordCursor(batch, 0, header);
    return cursor.next() && cursor.headers.some(([name]) => name === JOB_ORIGIN_HEADER);
  } catch (error) {
    if (error instanceof BatchError) return false;
    throw error;
  }
}
