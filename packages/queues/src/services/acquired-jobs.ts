/** Decodes the record batches that a share consumer has acquired into single records (jobs). */
import { ApiError } from '@relevo/base/errors';
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import type { DeliveredJobWireRecord } from '@relevo/client-core/work/leader-messages';
import type { AcknowledgeAction, Acknowledgement } from '@relevo/coordination/shares/share-types';
import type { AcquiredRecords } from '@relevo/node/peers/calls/queues';
import { BatchError } from '@relevo/record/batch-error';
import { readBatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { openRecordCursor } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import { receiveLimitAdvice } from '@relevo/services/core/request-limits';
import { maxEncodedRecordBytes } from '@relevo/services/relay/consumed-messages';
import { consumedRecordAtBatchCursor } from '@relevo/services/relay/decoded-batches';
import { withoutCopyMark } from '@relevo/services/relay/own-records';
import { JOB_MESSAGE_TARGET_BYTES } from './queue-stream.ts';

/** The largest job that fits into a message of this size, with room for the rest of the message. */
const jobBytesIn = (messageBytes: number): number =>
  Math.max(messageBytes - 2 * JOB_MESSAGE_TARGET_BYTES, messageBytes / 2);
const JOB_BYTES_MAX = jobBytesIn(RPC_MESSAGE_BYTES_MAX);

export interface DecodedJobs {
  readonly runs: readonly {
    readonly attempt: number;
    readonly records: readonly DeliveredJobWireRecord[];
  }[];
  readonly bytes: number;
  /**
   * The acknowledgements for acquired records that were not decoded into jobs. Most give the
   * records back to the queue.
   */
  readonly rest: readonly Acknowledgement[];
  /**
   * Set if decoding stopped at a job that is too large for this worker, but not for other workers.
   */
  readonly tooLarge?: ApiError;
}

/**
 * Decodes acquired batches into jobs. Stops when the jobs have `bytesMax`, because compressed
 * records can be much larger than their batch.
 */
export async function decodeJobs(
  { at: { partition }, batches, ranges }: AcquiredRecords,
  { bytesMax, receiveBytesMax }: { readonly bytesMax: number; readonly receiveBytesMax: number },
  codecs: Pick<CompressionCodecs, 'decompress'>,
): Promise<DecodedJobs> {
  const runs: { attempt: number; records: DeliveredJobWireRecord[] }[] = [];
  let bytes = 0;
  let index = 0;
  /** The offset of the next acquired record to decode. */
  let next = ranges[0]?.firstOffset ?? Infinity;
  /**
   * Ends decoding early. Returns the decoded jobs, and acknowledgements for the other acquired
   * records: `action` for the first of them, and `giveBack` (make available again) for the rest.
   */
  const stop = (action: AcknowledgeAction = { type: 'giveBack' }): DecodedJobs => {
    const rest: Acknowledgement[] =
      next === Infinity ? [] : [{ ...action, firstOffset: next, lastOffset: next }];
    for (const { firstOffset, lastOffset } of ranges) {
      if (lastOffset > next)
        rest.push({ type: 'giveBack', firstOffset: Math.max(firstOffset, next + 1), lastOffset });
    }
    return { runs, bytes, rest };
  };
  try {
    for (const { at } of batchesOf(batches)) {
      if (bytes >= bytesMax) return stop();
      const header = readBatchHeader(batches, at);
      if (header.nextOffset <= next) continue;
      const cursor = await openRecordCursor(batches, at, codecs, DECOMPRESSED_BYTES_MAX);
      for (let range = ranges[index]; range !== undefined && cursor.next(); range = ranges[index]) {
        if (cursor.offset !== next) continue;
        if (bytes >= bytesMax) return stop();
        const record = withoutCopyMark(
          consumedRecordAtBatchCursor(cursor, {
            partition,
            leaderEpoch: header.partitionLeaderEpoch,
          }),
        );
        const size = maxEncodedRecordBytes(record);
        if (size > JOB_BYTES_MAX) {
          const reason = `the job has about ${size} bytes uncompressed, but workers can get at most ${JOB_BYTES_MAX}`;
          return stop({ type: 'reject', reason });
        }
        if (size > jobBytesIn(receiveBytesMax)) {
          const job = `the job at offset ${next} of partition ${partition} has about ${size} bytes`;
          const message = `${job}, but ${receiveLimitAdvice(receiveBytesMax)}`;
          return { ...stop(), tooLarge: new ApiError('MESSAGE_TOO_LARGE', message) };
        }
        bytes += size;
        const run = runs.at(-1);
        if (run?.attempt === range.deliveryCount) run.records.push(record);
        else runs.push({ attempt: range.deliveryCount, records: [record] });
        next = next < range.lastOffset ? next + 1 : (ranges[++index]?.firstOffset ?? Infinity);
      }
    }
    return stop({ type: 'release', error: 'the record of the job is not in the log' });
  } catch (error) {
    if (!(error instanceof BatchError)) throw error;
    return stop({ type: 'release', error: `the job cannot be read: ${error.message}` });
  }
}
