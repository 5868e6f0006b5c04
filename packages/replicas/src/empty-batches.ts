/**
 * Removes empty batches from what consumers fetch. Compaction keeps some batches even when all
 * their records are gone: the last batch of a segment or epoch, and a producer's last batches.
 * Replicas need these, but some Kafka clients cannot read them, so the fetch skips ahead until it
 * finds records. If it finds no records, it may return the last empty batch, which advances the
 * consumer's position to the end.
 */
import { concatBytes } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import { offsetAfterBatchAt, recordCountAt, batchSizeAt } from '@relevo/record/batch-header';

/**
 * The most reads that one fetch spends on skipping the empty batches of a partition. The consumer's
 * next fetch goes on from there.
 */
const READS_MAX = 256;

/** The batches that a read returns; undefined if the reader had no memory for them. */
type Batches = Uint8Array | undefined | Promise<Uint8Array | undefined>;

export interface EmptyBatchReadPolicy {
  readonly keepsLast: boolean;
  /** Called once per read from which batches without records were removed. */
  readonly onSkipped: () => void;
}

export interface SkipEmptyBatchesOptions {
  readonly skipsEmpty: EmptyBatchReadPolicy;
  /** The offset at which reading stops (exclusive). */
  readonly end: Offset;
  readonly read: (offset: Offset) => Batches;
}

/**
 * Removes the batches without records, and reads further if no others are left. `batches` must be
 * whole batches, as `further.read` returns them.
 */
export function skipEmptyBatches(
  batches: Batches,
  further: SkipEmptyBatchesOptions,
  reads = 1,
): Batches {
  if (batches === undefined) return undefined;
  if (batches instanceof Promise) {
    return batches.then((bytes) => skipEmptyBatches(bytes, further, reads));
  }
  const runs: Uint8Array[] = [];
  /** The byte positions of the start and end of the last empty batch found so far. */
  let [emptyAt, runAt] = [0, 0];
  for (let at = 0; at < batches.length; at += batchSizeAt(batches, at)) {
    if (recordCountAt(batches, at) > 0) continue;
    if (at > runAt) runs.push(batches.subarray(runAt, at));
    [emptyAt, runAt] = [at, at + batchSizeAt(batches, at)];
  }
  if (runAt === 0) return batches;
  further.skipsEmpty.onSkipped();
  if (runAt < batches.length) runs.push(batches.subarray(runAt));
  if (runs.length > 0) return concatBytes(runs);
  const next = offsetAfterBatchAt(batches, emptyAt);
  if (next >= further.end) return batches.subarray(further.skipsEmpty.keepsLast ? emptyAt : runAt);
  if (reads === READS_MAX) return batches.subarray(emptyAt);
  return skipEmptyBatches(further.read(next), further, reads + 1);
}
