/**
 * Compacts a closed log directly on disk, for tests. The log must be marked as allowing offset
 * gaps: see `gaps.ts` in `@relevo/log`.
 */
import { ByteReader, concatBytes } from '@relevo/base/bytes';
import type { Disk } from '@relevo/base/ports';
import { readFile, replaceFileDurablyBlocking } from '@relevo/log/files/checkpoint-file';
import {
  LOG_SUFFIX,
  OFFSET_INDEX_SUFFIX,
  RECOVERY_START_FILE_SUFFIX,
  TIME_INDEX_SUFFIX,
  offsetFileName,
  parseOffsetFileName,
} from '@relevo/log/files/file-names';
import { listSegmentBaseOffsets } from '@relevo/log/tools/verify-log';
import {
  BATCH_LENGTH_AT,
  BATCH_OVERHEAD,
  LOG_OVERHEAD,
  MAX_TIMESTAMP_AT,
  RECORD_COUNT_AT,
  leaderEpochAt,
  maxTimestampAt,
  recordCountAt,
  writeCrc,
} from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import { setInt32, setInt64 } from '@relevo/record/ints';
import { decodeRecords } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';

export interface SimulatedLogCompactionOptions {
  readonly disk: Disk;
  /** The directory of the log. */
  readonly directory: string;
  /** Whether the record with this offset stays. */
  readonly keeps: (offset: number) => boolean;
  /** The number of consecutive segments that are merged into one file. Default: 1. */
  readonly merged?: number;
}

/** Compacts all segments of a closed log except the last, which a broker would still write to. */
export function simulateCompactionOfClosedLog({
  disk,
  directory,
  keeps,
  merged = 1,
}: SimulatedLogCompactionOptions): void {
  const pathOf = (base: number, suffix: string): string =>
    `${directory}/${offsetFileName(base, suffix)}`;
  const bases = listSegmentBaseOffsets(disk, directory).slice(0, -1);
  for (let from = 0; from < bases.length; from += merged) {
    const group = bases.slice(from, from + merged);
    const batches = group.flatMap((base) => batchesIn(disk, pathOf(base, LOG_SUFFIX)));
    const [first = 0] = group;
    for (const base of group) {
      disk.remove(pathOf(base, OFFSET_INDEX_SUFFIX));
      disk.remove(pathOf(base, TIME_INDEX_SUFFIX));
      if (base !== first) disk.remove(pathOf(base, LOG_SUFFIX));
    }
    replaceFileDurablyBlocking(
      disk,
      pathOf(first, LOG_SUFFIX),
      concatBytes(compactBatches(batches, keeps)),
    );
  }
  // Delete the recovery files, because the positions in them no longer match the batches.
  for (const { name } of disk.list(directory)) {
    if (parseOffsetFileName(name)?.suffix === RECOVERY_START_FILE_SUFFIX)
      disk.remove(`${directory}/${name}`);
  }
  disk.syncDirectoryNow(directory);
}

/**
 * Compacts the batches of a segment. Batches that become empty are dropped, except the last one of
 * each leader epoch.
 */
export function compactBatches(
  batches: readonly Uint8Array[],
  keeps: (offset: number) => boolean,
): Uint8Array[] {
  return batches.flatMap((batch, index) => {
    const next = batches[index + 1];
    const isLast = next === undefined || leaderEpochAt(next) !== leaderEpochAt(batch);
    const left = withRecords(batch, keeps);
    return recordCountAt(left) > 0 || isLast ? [left] : [];
  });
}

/** The uncompressed batch with only these records. Its offsets and its producer stay the same. */
function withRecords(batch: Uint8Array, keeps: (offset: number) => boolean): Uint8Array {
  const reader = new ByteReader(batch, BATCH_OVERHEAD);
  const parts = [batch.subarray(0, BATCH_OVERHEAD)];
  const timestamps: number[] = [];
  for (const { offset, timestamp } of decodeRecords(batch)) {
    const from = reader.position;
    const length = reader.varint();
    reader.skip(length);
    if (!keeps(offset)) continue;
    parts.push(batch.subarray(from, reader.position));
    timestamps.push(timestamp);
  }
  const bytes = concatBytes(parts);
  // As in Kafka, a batch that loses all its records keeps its maximum timestamp.
  const maxTimestamp = timestamps.length === 0 ? maxTimestampAt(batch) : Math.max(...timestamps);
  setInt32(bytes, BATCH_LENGTH_AT, bytes.length - LOG_OVERHEAD);
  setInt32(bytes, RECORD_COUNT_AT, timestamps.length);
  setInt64(bytes, MAX_TIMESTAMP_AT, maxTimestamp);
  writeCrc(bytes, 0, bytes.length, crc32c);
  return bytes;
}

function batchesIn(disk: Disk, path: string): Uint8Array[] {
  const bytes = readFile(disk, path) ?? new Uint8Array(0);
  return [...batchesOf(bytes)].map(({ at, sizeInBytes }) => bytes.subarray(at, at + sizeInBytes));
}
