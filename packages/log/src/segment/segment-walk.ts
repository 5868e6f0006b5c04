import type { BatchHeader } from '@relevo/record/batch-header';
import { scanBatchesSteps } from './batch-scan.ts';
import type { BatchScanOptions } from './batch-scan.ts';
import { LOG_SUFFIX } from '../files/file-names.ts';
import { LogError } from '../files/log-error.ts';
import type { TransactionMarker } from './markers.ts';
import type { Segment } from './segment.ts';
import type { DiskIoSteps } from '../files/steps.ts';

/** Builds the error for corruption in synced data. Such data is never truncated automatically. */
export const corruptionError = (place: string, what: string): LogError =>
  new LogError(
    'corrupt',
    `${place} is damaged: ${what}. Nothing was truncated. If there is another in-sync replica, the log is ` +
      'copied again from there. If not, restore the file, or a backup of the directory',
  );

/**
 * Calls `visit` with the header of each batch in a segment, from byte `position` on. Throws a
 * LogError at a damaged batch. `checks` selects the batches that are also read in full to verify
 * their CRC: all batches (`crc32c`), or only transaction markers (`markerCrc32c`).
 */
export function* walkBatchHeaders(
  segment: Segment,
  position: number,
  visit: (header: BatchHeader, marker: TransactionMarker | undefined) => void,
  checks: Pick<BatchScanOptions, 'crc32c' | 'markerCrc32c'> = {},
): DiskIoSteps<void> {
  const options = { file: segment.file(), from: position, to: segment.sizeBytes, ...checks };
  const end = yield* scanBatchesSteps(options, (header, _, marker) => {
    visit(header, marker);
  });
  if (end.error === undefined) return;
  throw corruptionError(`${segment.path(LOG_SUFFIX)} at byte ${end.position}`, end.error.message);
}
