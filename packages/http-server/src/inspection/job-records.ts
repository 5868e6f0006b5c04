/** Reads the records of listed jobs, so that people can tell the jobs apart. */
import { ApiError } from '@relevo/base/errors';
import type { Clock } from '@relevo/base/ports';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type { PartitionAddress } from '@relevo/services/core/topic-metadata-service';
import type { SchemaDecodedRecord } from '../stateless/record-codec.ts';
import type { ThrottledPartitionScanner } from './throttled-partition-scanner.ts';

const READ_BYTES = 256 * 1024;
const READ_MS = 1_500;

/** Yields a partition's records at the sorted `offsets`. Skips deleted records, and stops after a time limit. */
export async function* readRecordsAtOffsets(
  { scanner, clock }: { readonly scanner: ThrottledPartitionScanner; readonly clock: Clock },
  at: PartitionAddress,
  offsets: readonly number[],
  decode: (records: readonly ConsumedRecord[]) => Promise<readonly SchemaDecodedRecord[]>,
): AsyncGenerator<SchemaDecodedRecord> {
  const untilMs = clock.monotonicMs() + READ_MS;
  const wanted = new Set(offsets);
  let readTo = 0;
  for (const offset of offsets) {
    if (offset < readTo || clock.monotonicMs() >= untilMs) continue;
    try {
      const { records, next } = await scanner.throttled(async () =>
        scanner.decode(await scanner.read(at, offset, 'committed', READ_BYTES), offset),
      );
      const jobs = records.filter((record) => wanted.has(record.offset));
      const decoded = await decode(jobs);
      readTo = jobs[decoded.length]?.offset ?? next;
      yield* decoded;
    } catch (error) {
      if (!(error instanceof ApiError) || error.code !== 'OFFSET_OUT_OF_RANGE') throw error;
    }
  }
}
