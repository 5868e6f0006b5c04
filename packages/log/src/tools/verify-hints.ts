/**
 * The part of `verify-log.ts` that checks the files that can be rebuilt: producer snapshots,
 * transaction indexes and `.recovery` files.
 */
import type { Crc32c, Disk } from '@relevo/base/ports';
import { verifiedTxnIndexEntries } from '../producers/aborted-files.ts';
import { readFile } from '../files/checkpoint-file.ts';
import {
  RECOVERY_START_FILE_SUFFIX,
  PRODUCER_SNAPSHOT_FILE_SUFFIX,
  TRANSACTION_INDEX_SUFFIX,
  offsetFileName,
  fileOffsetsOf,
} from '../files/file-names.ts';
import { decodeProducerSnapshotSteps } from '../producers/producer-snapshot.ts';
import type { StoredProducerSnapshot } from '../producers/producer-snapshot.ts';
import { decodeRecoveryStart } from '../files/recovery-start.ts';
import { runStepsBlocking } from '../files/steps.ts';

/**
 * Checks a log's producer snapshots, `.txnindex` and `.recovery` files, and yields a path and a
 * message for each problem. Skips `.txnindex` files that end below the offset `neededFrom`.
 */
export function* validateLogAuxiliaryFiles(
  directory: string,
  neededFrom: number,
  { disk, crc32c }: { readonly disk: Disk; readonly crc32c: Crc32c },
): Generator<readonly [path: string, message: string]> {
  const pathOf = (at: number, suffix: string): string =>
    `${directory}/${offsetFileName(at, suffix)}`;
  let latest: StoredProducerSnapshot | undefined;
  for (const at of fileOffsetsOf(disk, directory, PRODUCER_SNAPSHOT_FILE_SUFFIX)) {
    const path = pathOf(at, PRODUCER_SNAPSHOT_FILE_SUFFIX);
    const bytes = readFile(disk, path);
    if (bytes === undefined) continue;
    const snapshot = runStepsBlocking(decodeProducerSnapshotSteps(bytes, crc32c));
    if (snapshot !== undefined) latest = snapshot;
    else yield [path, 'damaged (CRC mismatch); it will be rebuilt from an older one and the log'];
  }
  for (const index of latest?.indexes ?? []) {
    const path = pathOf(index.baseOffset, TRANSACTION_INDEX_SUFFIX);
    const bytes = readFile(disk, path);
    if (
      index.lastOffset < neededFrom ||
      verifiedTxnIndexEntries(index, bytes, crc32c) !== undefined
    )
      continue;
    const what = bytes === undefined ? 'missing' : 'it does not match the producer snapshot';
    yield [path, `${what}; it will be rebuilt from the log at the next start`];
  }
  for (const at of fileOffsetsOf(disk, directory, RECOVERY_START_FILE_SUFFIX)) {
    const path = pathOf(at, RECOVERY_START_FILE_SUFFIX);
    const bytes = readFile(disk, path);
    if (bytes === undefined || decodeRecoveryStart(at, bytes, crc32c) !== undefined) continue;
    yield [path, 'damaged (CRC mismatch); after a crash the whole segment will be read'];
  }
}
