import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import { BatchError } from '@relevo/record/batch-error';
import {
  ATTRIBUTES_AT,
  CONTROL_BIT,
  patchBatch,
  patchLogAppendTime,
  readBatchHeader,
  sizeInBytesAt,
} from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { int16At } from '@relevo/record/ints';
import { TIMESTAMP_AFTER_MAX_MS } from './log-config.ts';
import type { LogConfig } from './log-config.ts';
import { LogError } from './log-error.ts';

interface Place {
  readonly baseOffset: Offset;
  readonly leaderEpoch: LeaderEpoch;
  /** Of the log. */
  readonly latestEpoch: number;
  /** Default: `maxMessageBytes`. */
  readonly maxBytes: number | undefined;
}

/**
 * Prepares a producer's batch for the log: sets base offset, leader epoch and, if the topic uses
 * it, the log append time in place. Throws a LogError: `oldLeaderEpoch`, `tooLarge`,
 * `badBatch`, `badTimestamp`.
 */
export function prepareBatch(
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
  // No setting may keep a transaction from ending.
  if (batch.length > maxBytes && (int16At(batch, ATTRIBUTES_AT) & CONTROL_BIT) === 0) {
    const message = `the batch has ${batch.length} bytes, max.message.bytes is ${maxBytes}`;
    throw new LogError('tooLarge', message);
  }
  try {
    checkTimestamp(readBatchHeader(batch), nowMs, config);
    if (sizeInBytesAt(batch) !== batch.length) {
      throw new BatchError(
        'BAD_LENGTH',
        `its length field says ${sizeInBytesAt(batch)} bytes, but it has ${batch.length}`,
      );
    }
    patchBatch(batch, 0, place);
    if (config.timestampType === 'LogAppendTime') patchLogAppendTime(batch, 0, nowMs, crc32c);
    return readBatchHeader(batch);
  } catch (error) {
    if (!(error instanceof BatchError)) throw error;
    throw new LogError('badBatch', `invalid batch: ${error.message}`, { cause: error });
  }
}

function checkTimestamp(header: BatchHeader, nowMs: number, config: LogConfig): void {
  if (config.timestampType === 'LogAppendTime' || header.isControl) return;
  if (header.timestampType !== 'createTime') {
    throw new LogError(
      'badTimestamp',
      'the topic uses create times, but the batch has log append times',
    );
  }
  const aheadMs = header.maxTimestamp - nowMs;
  const aheadMaxMs = config.timestampAfterMaxMs ?? TIMESTAMP_AFTER_MAX_MS;
  if (aheadMs > aheadMaxMs) {
    const message = `a timestamp is ${aheadMs} ms ahead of the leader's clock, the limit is ${aheadMaxMs}`;
    throw new LogError('badTimestamp', `${message} (message.timestamp.after.max.ms)`);
  }
  const behindMs = nowMs - header.baseTimestamp;
  if (behindMs > (config.timestampBeforeMaxMs ?? Infinity)) {
    const message = `a timestamp is ${behindMs} ms behind the leader's clock, the limit is ${config.timestampBeforeMaxMs}`;
    throw new LogError('badTimestamp', `${message} (message.timestamp.before.max.ms)`);
  }
}
