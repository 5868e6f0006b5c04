import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import { BatchError } from '@relevo/record/batch-error';
import {
  ATTRIBUTES_AT,
  CONTROL_BIT,
  patchBaseOffsetAndEpoch,
  patchLogAppendTime,
  readBatchHeader,
  batchSizeAt,
} from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { int16At } from '@relevo/record/ints';
import type { BatchLimits } from '@relevo/record/validate';
import { TIMESTAMP_AFTER_MAX_MS } from '../files/log-config.ts';
import type { LogConfig } from '../files/log-config.ts';
import { LogError } from '../files/log-error.ts';

interface Place {
  readonly baseOffset: Offset;
  readonly leaderEpoch: LeaderEpoch;
  /** The latest leader epoch in the log. */
  readonly latestEpoch: number;
  /** The size limit for this batch. Default: the log's `maxMessageBytes`. */
  readonly maxBytes: number | undefined;
}

/** Derives the limits for validating a producer's batch from the topic's settings and the current time. */
export const batchValidationLimitsOf = (
  config: LogConfig,
  wallMs: number,
  maxBytes: number,
): BatchLimits => ({
  maxBytes,
  records: 'whole',
  needsKeys: config.isCompacted,
  decompressedRecordBytesMax: config.decompressedRecordBytesMax,
  wallMs,
  earliestMs: wallMs - (config.timestampBeforeMaxMs ?? Infinity),
  latestMs: wallMs + (config.timestampAfterMaxMs ?? TIMESTAMP_AFTER_MAX_MS),
  logAppendTimeMs: config.timestampType === 'LogAppendTime' ? wallMs : undefined,
});

/**
 * Prepares a producer's batch for the log: sets base offset, leader epoch and, if the topic uses
 * it, the log append time in place. Throws a LogError: `oldLeaderEpoch`, `tooLarge`, `badBatch`.
 */
export function prepareBatchForLeaderAppend(
  batch: Uint8Array,
  place: Place,
  nowMs: number,
  config: LogConfig,
  crc32c: Crc32c,
): BatchHeader {
  const { leaderEpoch, latestEpoch, maxBytes = config.maxMessageBytes } = place;
  if (leaderEpoch < latestEpoch) {
    const message = `leader epoch ${leaderEpoch} is older than the latest, ${latestEpoch}`;
    throw new LogError('oldLeaderEpoch', message);
  }
  // Control batches are exempt from the size limit: no setting may keep a transaction from ending.
  if (batch.length > maxBytes && (int16At(batch, ATTRIBUTES_AT) & CONTROL_BIT) === 0) {
    const message = `the batch has ${batch.length} bytes, max.message.bytes is ${maxBytes}`;
    throw new LogError('tooLarge', message);
  }
  try {
    readBatchHeader(batch);
    if (batchSizeAt(batch) !== batch.length) {
      throw new BatchError(
        'BAD_LENGTH',
        `its length field says ${batchSizeAt(batch)} bytes, but it has ${batch.length}`,
      );
    }
    patchBaseOffsetAndEpoch(batch, 0, place);
    if (config.timestampType === 'LogAppendTime') patchLogAppendTime(batch, 0, nowMs, crc32c);
    return readBatchHeader(batch);
  } catch (error) {
    if (!(error instanceof BatchError)) throw error;
    throw new LogError('badBatch', `invalid batch: ${error.message}`, { cause: error });
  }
}
