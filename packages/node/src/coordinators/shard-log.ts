/** Reads the log of a coordinator's partition from its start to its end. */
import { ERROR_CODE_TABLE, ApiError } from '@relevo/base/errors';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import type { Timers } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import type { CoordinatorStateShard } from '@relevo/coordination/shard';
import { readBatchHeader } from '@relevo/record/batch-header';
import type { CompressionCodecs } from '@relevo/record/compression';
import { decodeControlBatch } from '@relevo/record/control-batch';
import { RecordCursor, openRecordCursor } from '@relevo/record/records';
import { batchesOf, endOffsetOf } from '@relevo/record/validate';
import type { PartitionAddress, PartitionIo } from '@relevo/replicas/partition-io';
import type { CoordinatorLoadTimeSlicer } from './load-time-slicer.ts';

const READ_BYTES = 1024 * 1024;
/** Limit for the size of one batch after decompression. */
const DECOMPRESSED_MAX = 64 * 1024 * 1024;
const RETRY_MS = 20;
const NOTHING: Uint8Array = new Uint8Array(0);

export interface ShardLogDeps {
  readonly timers: Timers;
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
  readonly partitions: PartitionIo;
  readonly slices: CoordinatorLoadTimeSlicer;
}

export interface CoordinatorLogOffsetRange {
  readonly at: PartitionAddress;
  readonly leaderEpoch: LeaderEpoch;
  readonly from: Offset;
  readonly to: Offset;
}

/**
 * Replays all records and transaction markers of a coordinator's log into its state (`shard`), and
 * returns the number of records. Ends early when `isWanted` returns false. Rejects on a read error.
 */
export async function replayCoordinatorLog(
  deps: ShardLogDeps,
  part: CoordinatorLogOffsetRange,
  shard: Pick<CoordinatorStateShard<never, unknown, unknown>, 'replay' | 'replayMarker'>,
  isWanted: () => boolean,
): Promise<number> {
  let position = part.from;
  let count = 0;
  let reading = read(deps, part, position, isWanted);
  while (position < part.to) {
    const batches = await reading;
    if (batches instanceof ApiError) throw batches;
    if (batches.length === 0) break;
    const from = position;
    position = endOffsetOf(batches) ?? part.to;
    // Read the next batches while the current ones are replayed.
    if (position < part.to) reading = read(deps, part, position, isWanted);
    let slice = await deps.slices.next();
    for (const { at } of batchesOf(batches)) {
      const header = readBatchHeader(batches, at);
      const { producerId, producerEpoch } = header;
      // Skip empty batches. Even a control batch can be empty: compaction may remove its marker
      // once the transaction's records are gone.
      if (header.recordCount === 0 || header.baseOffset >= part.to) continue;
      if (header.isControl) {
        const control = decodeControlBatch(batches, at);
        if (control.type !== 'commit' && control.type !== 'abort') continue;
        const { type: result, coordinatorEpoch } = control;
        shard.replayMarker?.({ producerId, producerEpoch, result, coordinatorEpoch });
        continue;
      }
      const cursor =
        header.compression === 'none'
          ? new RecordCursor(batches, at, header)
          : await openRecordCursor(batches, at, deps.codecs, DECOMPRESSED_MAX);
      while (cursor.next()) {
        const { offset, timestamp: timestampMs, key, value } = cursor;
        if (offset < from || offset >= part.to || key === null) continue;
        if (!isWanted()) return count;
        shard.replay({ key, value }, { offset, timestampMs, producerId, producerEpoch });
        count += 1;
        if (slice.isOver()) slice = await deps.slices.next();
      }
    }
  }
  return count;
}

/**
 * Reads batches from `offset` on, with retries. The result is empty if there are no more, or
 * `isWanted` returns false. An error is returned, never thrown.
 */
async function read(
  { partitions, timers }: ShardLogDeps,
  { at, leaderEpoch }: CoordinatorLogOffsetRange,
  offset: Offset,
  isWanted: () => boolean,
): Promise<Uint8Array | ApiError> {
  const options = { offset, leaderEpoch, maxBytes: READ_BYTES, atLeastOne: true } as const;
  while (isWanted()) {
    const outcome = await partitions.read(at, { ...options, upTo: 'logEnd' });
    if (outcome.kind === 'records') return outcome.batches;
    if (outcome.kind === 'diverging') break;
    const { code, message } = outcome;
    if (!ERROR_CODE_TABLE[code].retriable) return new ApiError(code, message);
    await sleep(timers, RETRY_MS);
  }
  return NOTHING;
}
