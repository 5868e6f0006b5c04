/**
 * Checks a batch that was read from disk, before it is returned to a reader (invariant L5: a
 * damaged batch is never served or replicated).
 */
import {
  CRC_AT,
  LEADER_EPOCH_AT,
  RECORD_BATCH_MAGIC,
  MAGIC_AT,
  baseOffsetAt,
  offsetAfterBatchAt,
} from '@relevo/record/batch-header';
import { int32At, int8At, uint32At } from '@relevo/record/ints';
import { verifyCrc } from '@relevo/record/validate';
import type { Crc32c } from '@relevo/base/ports';
import type { CompactionGaps } from '../files/gaps.ts';

const OFFSET_BYTES = 8;

export interface StoredBatchValidationContext {
  readonly crc32c: Crc32c;
  /** The expected leader epoch of the record at an offset; -1 if unknown. */
  readonly epochAt: (offset: number) => number;
}

/**
 * Returns what is wrong with the batch of `size` bytes at `at`, if anything. The CRC does not cover
 * the base offset: the caller must compare it with the batch before.
 */
export function validateStoredBatch(
  bytes: Uint8Array,
  at: number,
  size: number,
  { crc32c, epochAt }: StoredBatchValidationContext,
): string | undefined {
  if (!verifyCrc(bytes, at, size, crc32c)) {
    return `CRC mismatch, the header says ${uint32At(bytes, at + CRC_AT)}`;
  }
  const magic = int8At(bytes, at + MAGIC_AT);
  if (magic !== RECORD_BATCH_MAGIC) return `magic is ${magic}, expected ${RECORD_BATCH_MAGIC}`;
  const epoch = int32At(bytes, at + LEADER_EPOCH_AT);
  const known = epochAt(baseOffsetAt(bytes, at));
  if (known < 0 || epoch === known) return undefined;
  return `its leader epoch is ${epoch}, expected ${known}`;
}

/**
 * Checks the base offset of the batch at position `at`, which the CRC does not cover. It must equal
 * `end`, the offset after the previous batch. Where compaction may have left a gap, it may be
 * higher, as long as the batch does not overlap the next batch in `bytes`.
 */
export function isPlausibleBaseOffset(
  end: number,
  bytes: Uint8Array,
  at: number,
  size: number,
  gaps: CompactionGaps,
): boolean {
  const base = baseOffsetAt(bytes, at);
  const next = offsetAfterBatchAt(bytes, at);
  if (base === end || !gaps.allow(end, base, next)) return base === end;
  const after = at + size;
  return bytes.length < after + OFFSET_BYTES || baseOffsetAt(bytes, after) >= next;
}
