import { BatchError } from '@relevo/record/batch-error';
import { readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { verifyCrc } from '@relevo/record/validate';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import type { CompactionGaps } from '../files/gaps.ts';
import { LogError } from '../files/log-error.ts';

/**
 * Checks the batches that a leader sent and returns their headers. They must be complete, have
 * valid CRCs and continue the log (invariant L1: offsets rise, only compaction leaves gaps, and
 * leader epochs never decrease). Throws a LogError.
 */
export function checkFollowerBatches(
  bytes: Uint8Array,
  after: {
    readonly logEndOffset: Offset;
    readonly latestEpoch: LeaderEpoch;
    /** The leader's current epoch: no record can have a later one. */
    readonly leaderEpoch: LeaderEpoch;
    readonly gaps: CompactionGaps;
  },
  crc32c: Crc32c,
): BatchHeader[] {
  const headers: BatchHeader[] = [];
  let expected = after.logEndOffset;
  let epoch = after.latestEpoch;
  let at = 0;
  while (at < bytes.length) {
    const header = headerAt(bytes, at, crc32c);
    if (!after.gaps.allow(expected, header.baseOffset, header.nextOffset)) {
      const message = `the leader sent base offset ${header.baseOffset}, expected ${expected}`;
      throw new LogError('notNext', message);
    }
    if (header.partitionLeaderEpoch < epoch) {
      const message = `the batch at offset ${expected} has leader epoch ${header.partitionLeaderEpoch}, the one before has ${epoch}`;
      throw new LogError('oldLeaderEpoch', message);
    }
    if (header.partitionLeaderEpoch > after.leaderEpoch) {
      const { partitionLeaderEpoch } = header;
      const message = `the batch at offset ${expected} has leader epoch ${partitionLeaderEpoch}, but the leader's is ${after.leaderEpoch}`;
      throw new LogError('badBatch', message);
    }
    headers.push(header);
    expected = header.nextOffset;
    epoch = header.partitionLeaderEpoch;
    at += header.sizeInBytes;
  }
  return headers;
}

function headerAt(bytes: Uint8Array, at: number, crc32c: Crc32c): BatchHeader {
  try {
    const header = readBatchHeader(bytes, at);
    const size = header.sizeInBytes;
    if (size > bytes.length - at)
      throw new BatchError('TRUNCATED', `its length field says ${size} bytes`);
    if (verifyCrc(bytes, at, size, crc32c)) return header;
    throw new BatchError('BAD_CRC', 'CRC mismatch');
  } catch (error) {
    if (!(error instanceof BatchError)) throw error;
    const message = `the leader sent an invalid batch (at byte ${at}): ${error.message}`;
    throw new LogError('badBatch', message, { cause: error });
  }
}

/**
 * Splits the leader's batches into groups that can each be appended to one segment. `fits` tests
 * whether the active segment has room, so append each group before asking for the next. A group has
 * at least one batch, even if that batch does not fit.
 */
export function* splitBatchesBySegment(
  batches: Uint8Array,
  headers: readonly BatchHeader[],
  fits: (bytes: number, lastOffset: Offset) => boolean,
): Generator<{ readonly bytes: Uint8Array; readonly headers: readonly BatchHeader[] }> {
  let from = 0;
  let to = 0;
  let run: BatchHeader[] = [];
  for (const header of headers) {
    const bytes = to - from + header.sizeInBytes;
    if (run.length > 0 && !fits(bytes, header.lastOffset)) {
      yield { bytes: batches.subarray(from, to), headers: run };
      run = [];
      from = to;
    }
    run.push(header);
    to += header.sizeInBytes;
  }
  if (run.length > 0) yield { bytes: batches.subarray(from, to), headers: run };
}
